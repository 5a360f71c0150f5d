# An attempt to reseed.  This file is the source: actions are found in
# etcdmesos/cluster/reseed/decisions.py, and reseed.md (picture and table) is made from it.
name: reseed
about: >
  After a loss of quorum, a new cluster is started from the best survivor.  In the same way a living
  cluster is set back to a backup, if the operator wants that.  The stage is on record, and
  so is everything its orders need, before any of them is sent: another scheduler goes on where this
  one ended.  In each stage `etcdmesos/cluster/reseed/stages.py` looks at the whole model and decides
  which of the events below has come.

initial: none

states:
  none: No attempt is on record.
  measuring: Survivors that answer save a snapshot; nothing is changed.
  holding: Every member that can be reached stops its etcd and keeps its data.
  copying: The best candidate has no snapshot; one is made from a copy of its data, or it fetches the backup.
  extending: The best candidate adds the revisions that only the change log has to its snapshot.
  seeding: The seed's snapshot is restored as a new cluster, which is watched until it serves.
  releasing: The attempt was given up; members start on their own data again.

events:
  begun: Quorum is lost, and a new cluster may be started; or a living cluster is to be set back.
  ordered: The operator wants the attempt to go on, though members out of reach may still serve.
  measured: Every member that answers has given a snapshot, or failed to in time.
  hold_unconfirmed: Some executors have not confirmed in time that etcd is stopped.
  copy_needed: The best candidate has no snapshot yet.
  copied: It has one.
  extension_needed: The change log has revisions that the best candidate's snapshot lacks.
  extended: The candidate has extended its snapshot, or no longer works on that.
  backup_preferred: A sound backup, with its change log, is newer than every survivor.
  backup_dropped: The snapshot that was made from a backup and the change log does not reach the candidate.
  candidate_failed: A member, a backup, or a part of the change log cannot be used for the seed.
  seed_chosen: All others are dead, held, or given up as the policy allows; the best candidate is known.
  seed_failed: The seed could not restore its snapshot, lost its data, or did not serve in time and took no writes.
  seed_verified: The seed is the only member and the leader of a new cluster, and commits writes.
  quorum_returned: The old quorum is back.
  given_up: No member can become the seed.
  release_unconfirmed: Some executors have not confirmed in time that etcd may run again.
  released: No member is held any more.
  nobody_left: Every member has ended while it was under way.
  cluster_restored: Every member has ended, and the cluster is made from a backup instead.

transitions:
  - {trigger: begun, source: [none, releasing], dest: holding, conditions: sets_back, before: record_attempt, why: "the cluster was backed up, and its members are not asked for snapshots"}
  - {trigger: begun, source: [none, releasing], dest: measuring, before: record_attempt, why: "survivors are asked for new snapshots, even if some have not confirmed their release"}
  - {trigger: ordered, source: [measuring, holding, copying, extending], before: record_order, why: the operator vouches for members out of reach}

  - {trigger: measured, source: measuring, dest: holding, why: etcd can only give a snapshot while it runs}
  - {trigger: hold_unconfirmed, source: holding, before: end_the_unconfirmed, why: "a member that may still vote is killed, and is no candidate"}
  - {trigger: candidate_failed, source: [holding, copying, extending], dest: holding, before: rule_out, why: the next best one is tried}
  - {trigger: backup_preferred, source: holding, before: choose_backup, why: the newest copy wins}
  - {trigger: copy_needed, source: holding, dest: copying, before: choose_candidate, why: the data itself is not touched}
  - {trigger: copied, source: copying, dest: holding, before: choose_again, why: another one may be better by now}
  - {trigger: backup_dropped, source: copying, dest: holding, before: drop_backup, why: all copies are compared again}
  - {trigger: extension_needed, source: holding, dest: extending, before: choose_to_extend, why: its first snapshot and its data are not changed}
  - {trigger: extended, source: extending, dest: holding, before: choose_again, why: the gate compares the new snapshot with all other copies}
  - {trigger: seed_chosen, source: holding, dest: seeding, before: choose_seed, why: no two clusters can serve from here on}

  - {trigger: seed_verified, source: seeding, dest: none, before: take_over, why: it is the cluster}
  - {trigger: seed_failed, source: seeding, dest: holding, before: put_seed_back, why: "the next one is tried, in a new generation"}

  - {trigger: quorum_returned, source: [measuring, holding, copying, extending], dest: releasing, before: [release, quorum_is_back], why: the cluster serves without our help}
  - {trigger: given_up, source: [measuring, holding, copying, extending], dest: releasing, before: [release, count_failure], why: members may form a quorum again}
  - {trigger: release_unconfirmed, source: releasing, before: leave_alone, why: a member that never answers is replaced as usual}
  - {trigger: released, source: releasing, dest: none, before: start_anew, why: all is as it was}
  - {trigger: nobody_left, source: [measuring, holding, copying, extending, releasing], dest: none, why: "members are restarted on their data, or a backup is restored"}
  - {trigger: cluster_restored, source: [measuring, holding, copying, extending, seeding, releasing], dest: none, why: there is no survivor}

impossible:
  - {trigger: begun, source: [measuring, holding, copying, extending, seeding], why: an attempt is already under way}
  - {trigger: ordered, source: [none, releasing], why: an attempt is begun instead}
  - {trigger: ordered, source: seeding, why: "it is refused, or the seed is abandoned first"}
  - {trigger: measured, source: [none, holding, copying, extending, seeding, releasing], why: no member was asked for a snapshot}
  - {trigger: [hold_unconfirmed, backup_preferred, copy_needed, extension_needed, seed_chosen], source: [none, measuring, copying, extending, seeding, releasing], why: a seed is chosen only while all are held}
  - {trigger: candidate_failed, source: [none, measuring, seeding, releasing], why: a seed is chosen only while all are held}
  - {trigger: [copied, backup_dropped], source: [none, measuring, holding, extending, seeding, releasing], why: no copy was asked for}
  - {trigger: extended, source: [none, measuring, holding, copying, seeding, releasing], why: no extension was asked for}
  - {trigger: [seed_verified, seed_failed], source: [none, measuring, holding, copying, extending, releasing], why: there is no seed}
  - {trigger: [quorum_returned, given_up], source: [none, seeding, releasing], why: "once a seed has started, the old quorum cannot be back"}
  - {trigger: [release_unconfirmed, released], source: [none, measuring, holding, copying, extending, seeding], why: no member is being released}
  - {trigger: nobody_left, source: seeding, why: the seed is restarted on its data or abandoned first}
  - {trigger: [nobody_left, cluster_restored], source: none, why: there is no attempt to end}
