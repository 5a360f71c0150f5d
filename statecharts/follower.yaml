# The follower of the change log.  This file is the source: conditions and actions are found in
# etcdmesos/follower/controller.py, and follower.md (picture and table) is made from it.
name: follower
about: >
  The scheduler watches all keys on one member, and stores the changes in segments beside the newest
  backup.  Where the log cannot go on, the follower asks for a new backup, so there is never a silent
  gap.  It keeps reading meanwhile, so that the log can go on from that backup.

initial: waiting

states:
  waiting: There is no cluster to follow.
  opening: Changes are read into memory, until there is a backup and its folder is open.
  following: Changes are read and stored, and the newest backup and its log restore all of them.
  interrupted: Changes are read and stored, but the log needs a new backup.
  finishing: A reseed or restore has replaced the cluster; the rest of its changes are stored.

events:
  changes_read: The watch runs, and has reached this revision.
  changes_missed: The member has compacted the next revision.
  reading_failed: The watch has ended, or the member does not answer.
  read_changes_failed: The member could not be asked.
  read_changes_unknown: Its answer was lost.
  log_opened: The folder of a backup takes segments.
  open_log_failed: The target did not list the log, or did not take a copy.
  open_log_unknown: Its answer was lost.
  segment_stored: A segment was stored and read back.
  store_segment_failed: The target did not take a segment.
  store_segment_unknown: Its answer was lost.

transitions:
  - {trigger: [changes_read, changes_missed, reading_failed, read_changes_failed, read_changes_unknown, log_opened, open_log_failed, open_log_unknown, segment_stored, store_segment_failed, store_segment_unknown], source: '*', conditions: stale, why: it is about a former cluster}
  - {trigger: changes_read, source: '*', before: take_tail, why: a segment may be due}
  - {trigger: changes_missed, source: '*', before: take_miss, why: the watch starts again at the newest revision}
  - {trigger: [reading_failed, read_changes_failed, read_changes_unknown], source: '*', before: take_read_failure, why: what was read is stored at once}
  - {trigger: log_opened, source: '*', before: take_folder, why: segments follow this backup}
  - {trigger: segment_stored, source: '*', before: take_segment, why: its revisions can be restored}
  - {trigger: [open_log_failed, open_log_unknown, store_segment_failed, store_segment_unknown], source: '*', before: take_store_failure, why: it is tried again}

automatic:
  - {source: waiting, dest: opening, conditions: cluster_known, before: begin, why: a log belongs to one cluster}
  - {source: [opening, following, interrupted], dest: finishing, conditions: other_cluster, why: revisions jump at a reseed or restore}
  - {source: finishing, dest: waiting, conditions: finished, why: nothing more can be stored}
  - {source: [following, interrupted], dest: opening, conditions: newer_backup, why: segments are deleted with the backup that they follow}
  - {source: opening, dest: following, conditions: opened, why: segments can be stored}
  - {source: following, dest: interrupted, conditions: needs_backup, why: a restore would not be exact}
  - {source: interrupted, dest: following, conditions: needs_no_backup, why: the missing revisions were read after all}

reconcile:
  - {source: opening, actions: [read_changes, open_log], why: nothing may be missed while a backup is taken}
  - {source: following, actions: [read_changes, store_segment], why: a write is stored within the interval}
  - {source: interrupted, actions: [read_changes, store_segment, request_backup], why: the log goes on from the next backup}
  - {source: finishing, actions: store_segment, why: the old cluster can be restored to its last write}
