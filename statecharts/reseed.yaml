# One reseed attempt.  The conditions and actions are in etcdmesos/cluster/reseed/decisions.py.
# `make statecharts` generates reseed.md from this file.
name: reseed
about: >
  After quorum is lost, the scheduler starts a new cluster from the best survivor.  It uses the same steps
  when the operator rolls a running cluster back to a backup.  The scheduler saves each stage, with
  everything that its commands need, before it sends them.  Another scheduler can therefore resume the
  reseed.  In each stage, `etcdmesos/cluster/reseed/stages.py` examines the whole model and decides which
  of the events below has occurred.

initial: none

states:
  none: No reseed is in progress.
  measuring: Each survivor that responds saves a snapshot.  The cluster is not changed.
  holding: Every reachable member stops etcd and keeps its data.
  copying: The best candidate has no snapshot of its whole log.  It takes one from a copy of its data, or fetches the backup.  A rollback does both, and keeps the first snapshot as its undo.
  extending: The best candidate applies the missing revisions from the change log to its snapshot.
  seeding: The seed member restores its snapshot as a new cluster.  The scheduler waits for that cluster to serve.
  releasing: The reseed was abandoned.  Members restart with their original data.

events:
  begun: Quorum is lost and a reseed is allowed, or the operator asks to roll back a running cluster.
  operator_requested: The operator asks to continue the reseed, although unreachable members may still be serving.
  measured: Every member that responds has saved a snapshot, failed, or timed out.
  hold_unconfirmed: Some executors have not confirmed in time that etcd is stopped.
  copy_needed: The best candidate has no snapshot yet.
  copied: The candidate now has a snapshot.
  undo_saved: The backup target has the last writes of the members that a rollback has stopped, or their data cannot be copied.
  extension_needed: The change log has revisions that the best candidate's snapshot lacks.
  extended: The candidate has extended its snapshot, or has stopped trying.
  backup_preferred: A verified backup, together with its change log, is newer than every survivor.
  backup_dropped: The candidate cannot fetch the snapshot that was built from a backup and the change log.
  candidate_failed: A member, a backup, or part of the change log cannot be used to seed the new cluster.
  seed_chosen: The best candidate is known.  All other members are dead, held, or declared lost under the reseed policy.
  seed_failed: The seed member failed to restore its snapshot, lost its data, or timed out without accepting any writes.
  seed_verified: The seed member is the only member and the leader of a new cluster, and commits writes.
  quorum_returned: The old cluster has regained quorum.
  majority_intact: A majority of the voters is held with its data, and has not been restarted since quorum was lost.
  abandoned: No member can become the seed member.
  release_unconfirmed: Some executors have not confirmed in time that etcd may run again.
  released: All members have been released.
  all_members_exited: All members have stopped during the reseed.
  cluster_restored: All members have stopped, and the cluster is restored from a backup instead.

transitions:
  - {trigger: begun, source: [none, releasing], dest: holding, conditions: is_rollback, before: record_attempt, why: "the cluster was just backed up, and the last writes are saved after the members have stopped"}
  - {trigger: begun, source: [none, releasing], dest: measuring, before: record_attempt, why: "survivors are asked for new snapshots, even if some have not confirmed their release"}
  - {trigger: operator_requested, source: [measuring, holding, copying, extending], before: record_operator_request, why: the operator accepts the risk from unreachable members}

  - {trigger: measured, source: measuring, dest: holding, why: "etcd is stopped only now, because it must be running to provide a snapshot"}
  - {trigger: hold_unconfirmed, source: holding, before: rule_out_unconfirmed, why: a member that might still vote is killed and cannot be a candidate}
  - {trigger: candidate_failed, source: [holding, copying, extending], dest: holding, before: rule_out_candidate, why: the scheduler tries the next best candidate}
  - {trigger: backup_preferred, source: holding, before: choose_backup, why: the scheduler uses the newest copy of the data}
  - {trigger: copy_needed, source: holding, dest: copying, before: choose_member_to_copy, why: the original data is not modified}
  - {trigger: copied, source: copying, dest: holding, before: clear_choice, why: another candidate may now be better}
  - {trigger: undo_saved, source: [holding, copying], dest: holding, before: record_undo, why: a member may now fetch the backup to restore}
  - {trigger: backup_dropped, source: copying, dest: holding, before: drop_backup, why: all copies are compared again}
  - {trigger: extension_needed, source: holding, dest: extending, before: choose_member_to_extend, why: the candidate's original snapshot and data are not modified}
  - {trigger: extended, source: extending, dest: holding, before: clear_choice, why: the safety gate compares the new snapshot with all other copies}
  - {trigger: seed_chosen, source: holding, dest: seeding, before: choose_seed, why: the old cluster can no longer serve alongside the new one}

  - {trigger: seed_verified, source: seeding, dest: none, before: make_seed_the_cluster, why: the new cluster replaces the old one}
  - {trigger: seed_failed, source: seeding, dest: holding, before: discard_failed_seed, why: the scheduler tries the next candidate in a new generation}

  - {trigger: quorum_returned, source: [measuring, holding, copying, extending], dest: releasing, before: [release_members, clear_quorum_loss], why: the cluster has recovered without a reseed}
  - {trigger: majority_intact, source: holding, dest: releasing, before: [remember_restarts, release_members], why: "a restart cures an etcd that hangs, and loses no writes"}
  - {trigger: abandoned, source: [measuring, holding, copying, extending], dest: releasing, before: [release_members, count_failure], why: members may form a quorum again}
  - {trigger: release_unconfirmed, source: releasing, before: stop_awaiting_release, why: a member that never responds is replaced as usual}
  - {trigger: released, source: releasing, dest: none, before: reset_failure_timers, why: the cluster is back in its state from before the reseed}
  - {trigger: all_members_exited, source: [measuring, holding, copying, extending, releasing], dest: none, why: "members are restarted with their data, or a backup is restored"}
  - {trigger: cluster_restored, source: [measuring, holding, copying, extending, seeding, releasing], dest: none, why: there is no survivor}

impossible:
  - {trigger: begun, source: [measuring, holding, copying, extending, seeding], why: a reseed is already in progress}
  - {trigger: operator_requested, source: [none, releasing], why: the request starts a new reseed instead}
  - {trigger: operator_requested, source: seeding, why: "the request is rejected, or the seed member is abandoned first"}
  - {trigger: measured, source: [none, holding, copying, extending, seeding, releasing], why: no member was asked for a snapshot}
  - {trigger: [hold_unconfirmed, majority_intact, backup_preferred, copy_needed, extension_needed, seed_chosen], source: [none, measuring, copying, extending, seeding, releasing], why: a seed member is chosen only while all members are held}
  - {trigger: candidate_failed, source: [none, measuring, seeding, releasing], why: a seed member is chosen only while all members are held}
  - {trigger: [copied, backup_dropped], source: [none, measuring, holding, extending, seeding, releasing], why: no copy was requested}
  - {trigger: undo_saved, source: [none, measuring, extending, seeding, releasing], why: the undo is completed before a seed member is chosen}
  - {trigger: extended, source: [none, measuring, holding, copying, seeding, releasing], why: no extension was requested}
  - {trigger: [seed_verified, seed_failed], source: [none, measuring, holding, copying, extending, releasing], why: there is no seed member}
  - {trigger: [quorum_returned, abandoned], source: [none, seeding, releasing], why: the old quorum cannot return after a seed member has started}
  - {trigger: [release_unconfirmed, released], source: [none, measuring, holding, copying, extending, seeding], why: no member is being released}
  - {trigger: all_members_exited, source: seeding, why: the seed member is first restarted with its data or abandoned}
  - {trigger: [all_members_exited, cluster_restored], source: none, why: no reseed is in progress}
