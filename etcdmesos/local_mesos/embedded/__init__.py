"""The embedded Mesos: a stand-in for Apache Mesos, for development only.

One master and N agents in one process that speak the v1 scheduler, executor and
operator APIs (JSON over RecordIO) as Apache Mesos 1.11 does, run real executor
processes in real sandboxes, and can be broken and healed over a control API.
What masters and agents decide is in `etcdmesos.local_mesos.model`; this package adds
their I/O.  Production uses Apache Mesos.  This package must not import the framework's
adapters or decisions.

    with running(work_dir, master_port=0, agent_port=0, agents=3) as mesos:
        mesos.master     # "127.0.0.1:PORT"
        mesos.control    # "http://127.0.0.1:PORT"

What it does not do
-------------------
- protobuf bodies: only application/json is spoken (Mesos takes both);
- authentication, authorization, ACLs, TLS, user switching;
- isolation: resources are accounted for, not enforced; containers are sessions, as with
  Mesos' posix launcher; no images, networks or nested containers; LAUNCH_GROUP is
  a TASK_ERROR, DEFAULT executors never register; no checks or health checks of command
  tasks and no max_completion_time;
- quota, weights, revocable resources, oversubscription, maintenance, inverse offers and
  resource providers: the only operations on resources are schedulers' RESERVE, UNRESERVE,
  CREATE and DESTROY; ACCEPT_INVERSE_OFFERS, DECLINE_INVERSE_OFFERS, REQUEST and
  UPDATE_FRAMEWORK are answered 202 and do nothing;
- fatal checks other than those on operations' resources and on executors' update UUIDs;
- a replicated registry: masters that contend in ZooKeeper (`zk`, `masters`) all run in one
  process, which refuses a path that another process's masters use; without ZooKeeper, a
  failover starts a new master at the same address;
- persistence across runs: a restart on the same work directory creates a new cluster;
- the executor of a command task is not a process of its own: executor_pid is the
  command's, and the agent counts no overhead for it;
- the web UI, /help, and operator API writes other than TEARDOWN and MARK_AGENT_GONE; its reads omit
  the offers and resources of frameworks, agents and roles (/state and /slaves have them);
- /flags and /metrics/snapshot return only a subset of what Mesos returns.
"""

from etcdmesos.local_mesos.embedded.mesos import EmbeddedMesos, running

__all__ = ["EmbeddedMesos", "running"]
