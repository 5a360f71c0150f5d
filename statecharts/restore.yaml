# One restore.  The conditions and actions are in etcdmesos/cluster/restore/decisions.py.
# `make statecharts` generates restore.md from this file.
name: restore
about: >
  A restore rebuilds a lost cluster, or creates a new one, from a backup.  The scheduler saves each stage
  before it sends that stage's commands, so another scheduler can resume the restore.  In each stage,
  `etcdmesos/cluster/restore/stages.py` examines the whole model and decides which of the events below has
  occurred.  While the record contains a restore, even a failed one, the scheduler never bootstraps an
  empty cluster.

initial: none

states:
  none: No restore is in progress.
  choosing: The scheduler finds and verifies the backup.  No task is launched yet.
  launching: The backup is verified.  The scheduler waits for an offer with enough resources for a member.
  fetching: One member is launched without data, and fetches the backup.
  seeding: The member restores the backup as a new cluster.  The scheduler waits for that cluster to serve.
  ending: The attempt failed, and its member is being killed.
  failed: The restore has failed, and the scheduler waits for the operator to retry it.

events:
  begun: A restore from a backup has started.
  backup_chosen: The backup passed verification.
  backup_refused: The backup is permanently damaged.
  backup_missing: There is no backup.
  check_failed: The backup could not be checked.
  data_returned: A lost member's agent has returned with the member's data, or the backup target shows that -restore-from was used before.
  cancelled: The operator has cancelled the restore.
  data_search_needed: The restore needs the room of volumes on which the last search found no data.
  placement_found: An agent has offered enough resources for the member.
  fetched: The member has fetched and verified the backup.
  member_failed: The member stopped, failed, or timed out.
  member_gone: The member has stopped, or Mesos has declared it lost.
  seed_verified: The seed member is the only member and the leader of a new cluster, and commits writes.

transitions:
  - {trigger: begun, source: [none, failed], dest: choosing, before: record_restore, why: the lost members are tracked separately until the restore finishes}

  - {trigger: backup_chosen, source: choosing, dest: launching, before: choose_backup, why: this backup will be restored}
  - {trigger: backup_refused, source: choosing, conditions: older_backup_allowed, before: refuse_backup, why: the scheduler tries the previous backup}
  - {trigger: backup_refused, source: choosing, dest: failed, before: [refuse_backup, abandon_restore], why: "an older backup loses more data, so the operator must decide"}
  - {trigger: backup_missing, source: choosing, dest: failed, before: abandon_restore, why: there is nothing to restore}
  - {trigger: check_failed, source: choosing, conditions: has_attempts_left, before: [count_failed_attempt, schedule_retry], why: the backup target may respond later}
  - {trigger: check_failed, source: choosing, dest: failed, before: [count_failed_attempt, abandon_restore], why: the retry limit was reached}

  - {trigger: data_returned, source: [choosing, launching], dest: none, before: revert_restore, why: that data is newer than the backup}
  - {trigger: cancelled, source: [choosing, launching], dest: none, before: revert_restore, why: no new member exists yet}
  - {trigger: data_search_needed, source: launching, dest: none, before: [defer_restore, revert_restore], why: a disk may have been mounted since the last search}
  - {trigger: placement_found, source: launching, dest: fetching, before: launch_member, why: the member starts without data}
  - {trigger: fetched, source: fetching, dest: seeding, why: the backup is in the member's sandbox}
  - {trigger: seed_verified, source: seeding, dest: none, before: make_seed_the_cluster, why: "the new cluster is serving, and the other members will join as learners"}

  - {trigger: member_failed, source: [fetching, seeding], dest: ending, before: begin_member_removal, why: the member has no data other than the backup}
  - {trigger: member_gone, source: ending, dest: choosing, conditions: has_attempts_left, before: [forget_member, count_failed_attempt, schedule_retry], why: the restore may succeed on another agent}
  - {trigger: member_gone, source: ending, dest: failed, before: [forget_member, count_failed_attempt, abandon_restore], why: the retry limit was reached}

impossible:
  - {trigger: begun, source: [choosing, launching, fetching, seeding, ending], why: a restore is already in progress}
  - {trigger: [backup_chosen, backup_refused, backup_missing, check_failed], source: [none, launching, fetching, seeding, ending, failed], why: no backup is being checked}
  - {trigger: [data_returned, cancelled], source: [none, fetching, seeding, ending, failed], why: "a new member was already launched, or no restore is in progress"}
  - {trigger: [placement_found, data_search_needed], source: [none, choosing, fetching, seeding, ending, failed], why: the scheduler is not waiting for an offer}
  - {trigger: fetched, source: [none, choosing, launching, seeding, ending, failed], why: no member is fetching a backup}
  - {trigger: seed_verified, source: [none, choosing, launching, fetching, ending, failed], why: there is no seed member}
  - {trigger: member_failed, source: [none, choosing, launching, ending, failed], why: no member is fetching or restoring a backup}
  - {trigger: member_gone, source: [none, choosing, launching, fetching, seeding, failed], why: no member is being killed}
