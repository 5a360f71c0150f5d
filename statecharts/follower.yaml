# The follower, which writes the change log.  The conditions and actions are in
# etcdmesos/change_log/controller.py.  `make statecharts` generates follower.md from this file.
name: follower
about: >
  The follower is the part of the scheduler that writes the change log.  It watches all keys on one
  member, and stores the changes in segments next to the newest backup.  If the log cannot continue, the
  follower requests a new backup, so a gap never goes unnoticed.  It keeps reading while it waits, so that
  the log can continue from that backup.

initial: waiting

states:
  waiting: There is no cluster to follow.
  opening: Changes are buffered in memory until a backup exists and its folder is ready.
  following: Changes are read and stored.  All of them can be restored from the newest backup and its log.
  interrupted: Changes are read and stored, but the log needs a new backup.
  discarding: The changes in memory may be from a corrupt member, and are being dropped.
  finishing: A reseed or restore has replaced the cluster.  The old cluster's remaining changes are being stored.

events:
  changes_read: The watch is running and reports the revision that it has reached.
  changes_missed: The member has already compacted the next revision.
  reading_failed: The watch has stopped, or the member is not responding.
  read_changes_failed: The request to read changes from the member failed.
  read_changes_unknown: The outcome of the request to read changes is unknown.
  changes_discarded: The watch has stopped, and no changes are left in memory.
  discard_changes_failed: The request to drop the changes failed.
  log_opened: A backup's folder is ready for segments.
  open_log_failed: The backup target failed to list the log or to store a copy.
  open_log_unknown: The outcome of the request to open the log is unknown.
  segment_stored: A segment was stored and verified.
  store_segment_failed: The backup target failed to store a segment.
  store_segment_unknown: The outcome of the request to store a segment is unknown.

transitions:
  - {trigger: [changes_read, changes_missed, reading_failed, read_changes_failed, read_changes_unknown, log_opened, open_log_failed, open_log_unknown, segment_stored, store_segment_failed, store_segment_unknown], source: '*', conditions: is_about_former_cluster, why: the event belongs to a former cluster}
  - {trigger: changes_read, source: '*', before: handle_changes_read, why: a segment may be due}
  - {trigger: changes_missed, source: '*', before: handle_changes_missed, why: the watch starts again at the newest revision}
  - {trigger: [reading_failed, read_changes_failed, read_changes_unknown], source: '*', before: handle_read_failure, why: buffered changes are stored immediately}
  - {trigger: changes_discarded, source: '*', before: handle_changes_discarded, why: a reseed can no longer use them}
  - {trigger: discard_changes_failed, source: '*', why: the request is retried}
  - {trigger: log_opened, source: '*', before: handle_log_opened, why: new segments belong to this backup}
  - {trigger: segment_stored, source: '*', before: handle_segment_stored, why: the segment's revisions can now be restored}
  - {trigger: [open_log_failed, open_log_unknown, store_segment_failed, store_segment_unknown], source: '*', before: handle_store_failure, why: the request is retried}

automatic:
  - {source: waiting, dest: opening, conditions: cluster_known, before: start_following, why: a log belongs to one cluster}
  - {source: [opening, following, interrupted, finishing], dest: discarding, conditions: turned_off, why: the watch must end}
  - {source: discarding, dest: waiting, conditions: [turned_off, tail_discarded], before: start_following, why: only the lists of stored segments are kept}
  - {source: [opening, following, interrupted], dest: finishing, conditions: cluster_replaced, why: revisions jump at a reseed or restore}
  - {source: [opening, following, interrupted], dest: discarding, conditions: tail_is_suspect, why: a corrupt member may have another history}
  - {source: discarding, dest: waiting, conditions: tail_discarded, why: the changes are read again from an intact member}
  - {source: finishing, dest: waiting, conditions: former_log_finished, why: nothing more can be stored}
  - {source: [following, interrupted], dest: opening, conditions: has_newer_backup, why: segments are deleted together with their backup}
  - {source: [following, interrupted], dest: opening, conditions: backup_gone, why: segments cannot be restored without a backup}
  - {source: opening, dest: following, conditions: newest_folder_is_open, why: segments can be stored}
  - {source: following, dest: interrupted, conditions: needs_backup, why: a restore would not be exact}
  - {source: interrupted, dest: following, conditions: needs_no_backup, why: the missing revisions have now been read}

reconcile:
  - {source: opening, actions: [read_changes, open_log], why: no change may be missed while a backup is in progress}
  - {source: following, actions: [read_changes, store_segment], why: every write is stored within the configured interval}
  - {source: interrupted, actions: [read_changes, store_segment, request_backup], why: the log continues from the next backup}
  - {source: discarding, actions: discard_changes, why: suspect changes are neither stored nor restored}
  - {source: finishing, actions: store_segment, why: the old cluster can be restored to its last write}
