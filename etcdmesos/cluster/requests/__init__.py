"""The requests that operators can make, with one file for each command or small group of commands.

A request is accepted or refused at once, with one line of text.  If it has to survive a failover,
its handler saves it in the record.  The planners then carry it out.  A command's file has:

- the precondition, `..._blocker`, which returns the `Reason` for refusing the request, or None;
- the handler, which is the chart's action for the request, and answers through `replies.py`;
- a description for the dry run, `dry_run_of_...`, unless the handler's answer says enough;
- the end condition, `..._result`, unless the request is complete as soon as it is accepted.  It
  decides both what the history records and when `etcd-mesos-ctl -wait` returns.

To add a command:

1. Add its event, a subclass of `OperatorAsked`, to `state/events.py`.
2. Write its file here, and list the module and the end condition in `handlers.py`.
3. Add transitions to `statecharts/cluster.yaml`: the handler in the phases that allow the request,
   and `refuse` in the others.
4. Add a row to `adapters/admin/operations.py`, a method to `client/admin.py`, and a command to
   `cli/ctl`.  The fields of its `Command` give it the dry run, the question and the waiting.
"""
