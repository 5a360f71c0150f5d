# Closing a cluster for a move.  The actions are in etcdmesos/cluster/closing/decisions.py.
# `make statecharts` generates closure.md from this file.
name: closure
about: >
  `etcd-mesos-ctl close` stops all writes with an alarm, and then marks the change log as closed at the
  final revision.  `etcd-mesos-ctl reopen` undoes both steps in reverse order.  A restore that finds the
  closing mark therefore contains every write.  The scheduler saves each stage before it sends that
  stage's commands.

initial: none

states:
  none: The cluster accepts writes.
  stopping: The alarm is being raised.
  storing: Writes have stopped.  The scheduler stores the rest of the change log, and first takes a new backup if the log needs one.
  closed: The backup target has every write and the closing mark.
  unmarking: The closing mark is being removed from the backup target.
  resuming: The alarm is being disarmed.  Disarming requires a quorum, so the scheduler resumes repairs.

events:
  close_accepted: The operator asks to close the cluster.
  alarm_found: A quorum reports the closing alarm, but the record does not show the cluster as closed.
  stop_refused: etcd rejected the scheduler's request to raise the alarm.
  final_revision_read: A member that has applied the alarm reports a revision that differs from the saved revision.
  mark_stored: The backup target has every revision, the current users, and the closing mark.
  mark_outdated: The cluster has changes that are missing from the backup target.
  reopen_accepted: The operator asks to reopen the cluster.
  reopen_forced: The operator asks to reopen the cluster, even if the closing mark stays at the backup target.
  mark_removed: The newest segment at the backup target has no closing mark.
  alarm_disarmed: No serving member reports the alarm.

transitions:
  - {trigger: close_accepted, source: [none, unmarking, resuming], dest: stopping, before: record_closure, why: the request is saved so that another scheduler can resume it}
  - {trigger: close_accepted, source: [stopping, storing, closed], why: the command is safe to repeat}
  - {trigger: alarm_found, source: none, dest: stopping, before: record_closure, why: "the record was rebuilt, and the cluster stays closed"}
  - {trigger: stop_refused, source: stopping, dest: resuming, why: a later retry would stop writes unexpectedly}
  - {trigger: final_revision_read, source: [stopping, storing, closed], dest: storing, before: record_revision, why: no member applies a write after the alarm}
  - {trigger: mark_stored, source: storing, dest: closed, why: the other site can restore everything}
  - {trigger: mark_outdated, source: closed, dest: storing, why: the alarm does not block changes to users}
  - {trigger: reopen_accepted, source: [stopping, storing, closed], dest: unmarking, why: the mark must be removed before new writes are accepted}
  - {trigger: reopen_accepted, source: [unmarking, resuming], why: the command is safe to repeat}
  - {trigger: reopen_forced, source: [stopping, storing, closed, unmarking, resuming], dest: resuming, before: reset_absence_timers, why: the backup target may be down for a long time}
  - {trigger: mark_removed, source: unmarking, dest: resuming, before: reset_absence_timers, why: a restore no longer claims to have every write}
  - {trigger: alarm_disarmed, source: resuming, dest: none, why: the cluster accepts writes again}

impossible:
  - {trigger: alarm_found, source: [stopping, storing, closed, unmarking, resuming], why: the alarm is already in the record}
  - {trigger: stop_refused, source: [none, storing, closed, unmarking, resuming], why: the scheduler abandons only the first attempt to stop writes}
  - {trigger: final_revision_read, source: [none, unmarking, resuming], why: late responses are discarded}
  - {trigger: mark_stored, source: [none, stopping, closed, unmarking, resuming], why: the scheduler checks for this only while storing}
  - {trigger: mark_outdated, source: [none, stopping, storing, unmarking, resuming], why: the scheduler checks for this only while closed}
  - {trigger: [reopen_accepted, reopen_forced], source: none, why: the request is answered before it reaches this chart}
  - {trigger: mark_removed, source: [none, stopping, storing, closed, resuming], why: the scheduler checks for this only while unmarking}
  - {trigger: alarm_disarmed, source: [none, stopping, storing, closed, unmarking], why: the scheduler checks for this only while resuming}
