# A cluster that is closed for a move.  This file is the source: the actions are found in
# etcdmesos/cluster/closing/decisions.py, and closure.md (picture and table) is made from it.
name: closure
about: >
  `etcd-mesos-ctl close` stops all writes with an alarm, and then marks the change log as closed at the last
  revision.  `etcd-mesos-ctl reopen` undoes both, in the opposite order.  So a restore that finds the mark has every
  write.  Each stage is saved before its commands are sent.

initial: none

states:
  none: The cluster takes writes.
  stopping: The alarm is being raised.
  storing: Writes have stopped.  The rest of the log is stored, after a new backup if the log needs one.
  closed: The target has every write, and the mark.
  unmarking: The mark is being removed from the target.
  resuming: The alarm is being disarmed.  The scheduler repairs the cluster again, as that needs a quorum.

events:
  close_ordered: The operator wants the cluster closed.
  alarm_found: A quorum reports the closing alarm, and the record does not know of it.
  stop_refused: etcd does not let the scheduler raise the alarm.
  revision_proven: A member that has applied the alarm reports its revision, which is not the saved one.
  mark_stored: The target has every revision, the present users, and the mark.
  mark_withdrawn: The target lacks something that the cluster has.
  reopen_ordered: The operator wants writes again.
  reopen_forced: The operator wants writes again, even if the mark stays at the target.
  mark_removed: The newest segment at the target has no mark.
  alarm_disarmed: No member that serves reports the alarm.

transitions:
  - {trigger: close_ordered, source: [none, unmarking, resuming], dest: stopping, before: record_closure, why: the next scheduler goes on with it}
  - {trigger: close_ordered, source: [stopping, storing, closed], why: the command may be repeated}
  - {trigger: alarm_found, source: none, dest: stopping, before: record_closure, why: "the record was rebuilt, and the cluster stays closed"}
  - {trigger: stop_refused, source: stopping, dest: resuming, why: writes must not stop later by surprise}
  - {trigger: revision_proven, source: [stopping, storing, closed], dest: storing, before: record_revision, why: no member applies a write after the alarm}
  - {trigger: mark_stored, source: storing, dest: closed, why: the other site can restore everything}
  - {trigger: mark_withdrawn, source: closed, dest: storing, why: the alarm does not stop changes of users}
  - {trigger: reopen_ordered, source: [stopping, storing, closed], dest: unmarking, why: the mark must never claim too much}
  - {trigger: reopen_ordered, source: [unmarking, resuming], why: the command may be repeated}
  - {trigger: reopen_forced, source: [stopping, storing, closed, unmarking, resuming], dest: resuming, before: resume_repairs, why: the target may be down for long}
  - {trigger: mark_removed, source: unmarking, dest: resuming, before: resume_repairs, why: a restore no longer claims to have every write}
  - {trigger: alarm_disarmed, source: resuming, dest: none, why: the cluster takes writes again}

impossible:
  - {trigger: alarm_found, source: [stopping, storing, closed, unmarking, resuming], why: the record knows of the alarm}
  - {trigger: stop_refused, source: [none, storing, closed, unmarking, resuming], why: only the first stop is given up}
  - {trigger: revision_proven, source: [none, unmarking, resuming], why: a late answer is dropped}
  - {trigger: mark_stored, source: [none, stopping, closed, unmarking, resuming], why: it is awaited only while storing}
  - {trigger: mark_withdrawn, source: [none, stopping, storing, unmarking, resuming], why: it is watched only while closed}
  - {trigger: [reopen_ordered, reopen_forced], source: none, why: the request is answered before}
  - {trigger: mark_removed, source: [none, stopping, storing, closed, resuming], why: it is awaited only while unmarking}
  - {trigger: alarm_disarmed, source: [none, stopping, storing, closed, unmarking], why: it is awaited only while resuming}
