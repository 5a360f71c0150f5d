# The cluster's life cycle, as the scheduler sees it.  The names of conditions and actions resolve to
# functions in etcdmesos.cluster.  `make statecharts` generates cluster.md from this file.
name: cluster
about: >
  This chart describes one etcd cluster, from bootstrap through failures and repairs to uninstall.  Every
  event first updates the model, which holds everything that the scheduler knows.  Automatic transitions
  then move to the state that matches the model.  Finally, the state's `reconcile` actions decide which
  commands to send.  The scheduler can do nothing else in that state.

initial: recovering

states:
  recovering: The scheduler has just started, or has lost access to Mesos or its record.  It checks the members before it changes the cluster.
  bootstrapping: The scheduler is starting all members of a new cluster at once.  No member has served yet.
  healthy: All expected members are serving, agree on a stable leader, and commit writes.
  degraded: A member is missing or unhealthy, or the cluster is not serving.
  reconfiguring: A member is being added, promoted or removed.
  reseeding: Quorum is lost, and a new cluster is being started from the best surviving member.
  restoring: The cluster is being restored from a backup, because all members are dead, the cluster is new, or the operator requested a rollback.
  paused: The operator has paused all changes.  The scheduler only monitors the members and takes backups.
  closed: Writes are stopped for a move to another data centre.  Failed members are restarted with their data, but not replaced.
  lost: All members have stopped or have damaged data, and none can be restarted with its data yet.  The cluster must be restored from a backup.
  uninstalling: The operator is uninstalling the cluster.  Members are no longer replaced.

events:
  timer_fired: A timer has expired, or the scheduler has just started.
  record_loaded: The record was read.
  record_unavailable: The record could not be read.
  record_put_aside: The stored record was renamed, so the cluster now has no record.
  save_failed: The store did not confirm that the record was saved.
  leadership_gained: This scheduler has become the active scheduler.
  leadership_suspended: ZooKeeper is unreachable, so this scheduler might no longer be the active one.
  leadership_lost: Another scheduler may have become active.
  schedulers_seen: A scheduler has started or stopped.
  leader_seen: Another scheduler is active.
  endings_read: The record store lists earlier frameworks that have served, or were uninstalled or forgotten.
  record_exposed: The scheduler has checked whether other ZooKeeper clients can change the record.
  subscribed: The Mesos master accepted the subscription.
  disconnected: The subscription to the Mesos master was lost.
  framework_refused: The Mesos master has permanently rejected this framework.
  offers_received: Agents offer resources.
  offer_rescinded: Mesos has rescinded an offer.
  task_updated: Mesos or an executor reports the state of a task.
  inverse_offers_received: Machines that run this framework's tasks are scheduled for maintenance.
  inverse_offer_rescinded: Mesos has rescinded an inverse offer.
  maintenance_read: The master's maintenance schedule was read.
  last_words_read: A task stopped without reporting a reason, and the last lines of its executor's stderr were read.
  sandbox_listed: An agent listed the sandbox of a member that has exited.
  agent_lost: The master has declared an agent lost.
  executor_lost: An agent reports that an executor has exited.
  executor_said: An executor sent a message.
  certificate_signed: A member's certificate was signed.
  master_state_read: The master has listed its agents and all frameworks with this framework's name.
  agents_read: The master has listed the registrations and reservations of some agents.
  operation_updated: Mesos reports the state of an operation on reservations or volumes.
  member_probed: A member answered a health check.
  outsiders_found: The scheduler has inspected the running cluster that it will adopt.
  member_defragmented: A member has defragmented its database.
  writes_stopped: A member has applied the alarm that closes the cluster, and reports its revision.
  members_hashed: Members have reported the hashes of their data.
  members_listed: A quorum confirmed etcd's member list.
  progress_made: A quorum committed a write.
  command_done: A command succeeded.
  command_failed: A command failed and did not take effect.
  command_unknown: The outcome of a command is unknown.
  stop_asked: This scheduler was asked to exit.
  uninstall_asked: The operator asks to uninstall the cluster.
  restorable_checked: The backup target was checked for all that a restore of the newest moment needs.
  logs_listed: The log folders of older backups were listed.
  catalogue_read: The list of backups was read.
  upload_prepared: The backup target is ready for an upload.
  backup_verified: An uploaded backup passed verification.
  backup_drilled: A test restore of a backup into a temporary etcd has succeeded or failed.
  changes_read: The change log's watch is running.
  changes_discarded: The change log's revisions in memory were dropped as suspect.
  changes_missed: The watched member has already compacted the next revision.
  reading_failed: The watch has stopped, or the watched member is not responding.
  log_opened: A backup's folder is ready for change log segments.
  segment_stored: A change log segment was stored and verified.
  backup_checked: The backup to restore passed verification.
  backup_damaged: The backup to restore is damaged or missing.
  snapshot_published: An executor can fetch the backup to restore.
  changes_found: The scheduler has determined how far the change log can extend the best survivor's snapshot.
  changes_published: An executor can fetch revisions from the change log.
  pause_asked: The operator asks to pause all changes.
  resume_asked: The operator asks to resume after a pause.
  reseed_asked: The operator asks to start a new cluster from a surviving member.
  restore_asked: The operator asks to restore the cluster from a backup.
  cancel_restore_asked: The operator cancels the restore of a lost cluster.
  close_asked: The operator asks to stop writes and store all data at the backup target.
  reopen_asked: The operator asks to reopen a closed cluster for writes.
  restore_keys_asked: The operator starts or finishes a restore of selected keys.
  backup_asked: The operator requests an immediate backup.
  replace_asked: The operator asks to replace a member.
  restart_asked: The operator asks to restart a member with its data.
  resize_asked: The operator asks to change the number of members.
  rollout_asked: The operator starts, pauses, resumes, stops or undoes a rollout.
  move_leader_asked: The operator asks to transfer etcd's leadership to another member.
  move_in_asked: The operator asks to replace the external members with members on Mesos.
  move_out_asked: The operator asks to replace the members on Mesos with external members.
  defrag_asked: The operator asks to defragment etcd to free space.
  declare_dead_asked: The operator declares that members which Mesos cannot reach are dead.
  release_asked: The operator asks to delete the data of former members.
  acknowledge_asked: The operator acknowledges a possible loss of writes, or another backup target.
  revoke_asked: The operator revokes a client's certificate.
  apply_config_asked: The operator replaces the settings.
  set_config_asked: The operator changes some of the settings.
  unset_config_asked: The operator returns some of the settings to their defaults.
  reset_config_asked: The operator stores the active scheduler's own settings.
  rebuild_asked: The operator asks to rebuild a lost, damaged or outdated record.
  forget_asked: The operator asks to set the record aside, because Mesos has removed the framework.

transitions:
  # Observations update the model in every phase.
  - {trigger: timer_fired, source: '*', why: the plan is recomputed after every event}
  - {trigger: record_loaded, source: recovering, before: handle_record_loaded, why: this scheduler now owns the record}
  - {trigger: record_unavailable, source: recovering, before: handle_record_unavailable, why: an unreadable record must not be treated as empty}
  - {trigger: save_failed, source: '*', before: handle_save_failed, why: the stored record may be the old or the new one}
  - {trigger: record_put_aside, source: recovering, before: handle_record_archived, why: the operator requested it}
  - {trigger: leadership_gained, source: '*', before: handle_leadership_gained, why: the scheduler reloads the record before it acts}
  - {trigger: leadership_suspended, source: '*', before: handle_leadership_suspended, why: "the scheduler stops making changes immediately, but stays subscribed"}
  - {trigger: leadership_lost, source: '*', before: handle_leadership_lost, why: only one scheduler may be active}
  - {trigger: schedulers_seen, source: '*', before: handle_schedulers_seen, why: operators need to know whether a standby can take over}
  - {trigger: leader_seen, source: '*', before: handle_leader_seen, why: operators need to know which scheduler is active}
  - {trigger: subscribed, source: recovering, before: handle_subscribed, why: the scheduler must reconcile its tasks before it makes decisions}
  - {trigger: disconnected, source: '*', before: handle_disconnected, why: "all offers are invalid, and no changes are possible"}
  - {trigger: framework_refused, source: '*', before: handle_framework_refused, why: Mesos would also reject a retry}
  - {trigger: offers_received, source: '*', before: handle_offers_received, why: the plan decides which offers to accept}
  - {trigger: offer_rescinded, source: '*', before: drop_offer, why: a rescinded offer is never used}
  - {trigger: task_updated, source: '*', before: [handle_task_updated, handle_leftover_status], why: task status is tracked in every phase}
  - {trigger: inverse_offers_received, source: '*', before: handle_inverse_offers, why: members are replaced before their machines go down}
  - {trigger: inverse_offer_rescinded, source: '*', before: drop_inverse_offer, why: the schedule shows whether the maintenance was cancelled}
  - {trigger: maintenance_read, source: '*', before: handle_maintenance_read, why: members are replaced before their machines go down}
  - {trigger: last_words_read, source: '*', before: handle_executor_stderr, why: the output may explain why the task stopped}
  - {trigger: sandbox_listed, source: '*', before: handle_sandbox_listed, why: a member without data is replaced without trying a restart}
  - {trigger: agent_lost, source: '*', before: handle_agent_lost, why: Mesos reports each of the agent's tasks separately}
  - {trigger: executor_said, source: '*', before: [handle_executor_report, handle_leftover_report, handle_backup_report, handle_certificate_request], why: executors report their state in messages}
  - {trigger: restorable_checked, source: '*', before: handle_restorable_checked, why: a backup that cannot be restored is replaced at once}
  - {trigger: logs_listed, source: '*', before: handle_logs_listed, why: the restorable windows reach further back}
  - {trigger: catalogue_read, source: '*', before: [handle_catalogue_read, find_unended_timelines], why: the list determines when the next backup is due and which old backups to delete}
  - {trigger: upload_prepared, source: '*', before: handle_upload_prepared, why: an executor can now start the upload}
  - {trigger: backup_verified, source: '*', before: handle_backup_verified, why: old backups may be deleted now}
  - {trigger: backup_drilled, source: '*', before: handle_backup_drilled, why: the result is stored next to the backup}
  - {trigger: [changes_read, changes_missed, changes_discarded, reading_failed, log_opened, segment_stored], source: '*', before: forward_to_follower, why: the follower chart handles this event}
  - {trigger: backup_checked, source: '*', before: handle_backup_checked, why: this backup will be restored}
  - {trigger: backup_damaged, source: '*', before: handle_backup_damaged, why: an older backup may be restored instead}
  - {trigger: snapshot_published, source: '*', before: handle_snapshot_published, why: the scheduler can now send the backup's URL to the executor}
  - {trigger: changes_found, source: '*', before: handle_changes_found, why: the change log may have newer data than any survivor}
  - {trigger: changes_published, source: '*', before: handle_changes_published, why: the scheduler can now tell the executor where to fetch the revisions}
  - {trigger: master_state_read, source: '*', before: handle_master_state_read, why: a bootstrap must take other frameworks and the agents into account}
  - {trigger: agents_read, source: '*', before: handle_agents_read, why: an operation on an agent that is still registering can abort Mesos}
  - {trigger: operation_updated, source: '*', before: [retry_lost_release, handle_operation_updated], why: the agent's next operation waits for this result}
  - {trigger: member_probed, source: '*', before: [handle_member_probed, check_revision], why: health is tracked in every phase}
  - {trigger: endings_read, source: '*', before: handle_endings_read, why: only a cluster that has not ended blocks a new one}
  - {trigger: record_exposed, source: '*', before: handle_record_exposed, why: the operator must be warned if the record is unprotected}
  - {trigger: certificate_signed, source: '*', before: handle_certificate_signed, why: the member's executor is waiting for the certificate}
  - {trigger: outsiders_found, source: '*', before: handle_external_cluster_found, why: the cluster is adopted as soon as all preconditions are met}
  - {trigger: member_defragmented, source: '*', before: handle_member_defragmented, why: the next member can be defragmented}
  - {trigger: writes_stopped, source: '*', before: handle_writes_stopped, why: this is the cluster's final revision}
  - {trigger: members_hashed, source: '*', before: handle_members_hashed, why: a member that differs from the majority is corrupt}
  - {trigger: members_listed, source: '*', before: handle_members_listed, why: etcd's member list is tracked in every phase}
  - {trigger: progress_made, source: '*', before: [handle_progress_made, check_revision], why: health is tracked in every phase}
  - {trigger: command_done, source: '*', before: handle_command_result, why: the command is no longer in progress}
  - {trigger: command_failed, source: '*', before: handle_command_result, why: the command is no longer in progress}
  - {trigger: command_unknown, source: '*', before: handle_command_result, why: the next plan checks whether the command is still needed}
  - {trigger: stop_asked, source: '*', before: exit_scheduler, why: the cluster keeps running without this scheduler}

  # Operator requests, and the phases that accept them.
  - {trigger: uninstall_asked, source: '*', before: handle_uninstall, why: a cluster can be uninstalled at any time}
  - {trigger: rebuild_asked, source: '*', before: handle_rebuild, why: the record can be wrong in any phase}
  - {trigger: forget_asked, source: '*', before: handle_forget, why: Mesos can remove the framework in any phase}
  - {trigger: declare_dead_asked, source: '*', before: handle_declare_dead, why: unreachable members can block any phase}
  - {trigger: revoke_asked, source: '*', before: handle_revoke, why: a key can leak at any time}
  - {trigger: acknowledge_asked, source: '*', before: handle_acknowledge, why: it changes no member}
  - {trigger: [apply_config_asked, set_config_asked, unset_config_asked, reset_config_asked], source: [recovering, bootstrapping, healthy, degraded, reconfiguring, reseeding, restoring, paused, closed, lost], before: handle_config, why: a setting may be what keeps the cluster down}
  - {trigger: release_asked, source: '*', before: handle_release, why: a restore or a new member may need the resources that the data occupies}
  - {trigger: cancel_restore_asked, source: '*', before: handle_cancel_restore, why: the lost members may have returned with their data}
  - {trigger: pause_asked, source: [recovering, healthy, degraded, reconfiguring, reseeding, restoring, paused, lost], before: handle_pause, why: the operation in progress finishes first}
  - {trigger: resume_asked, source: '*', before: handle_resume, why: the record can contain a pause in any phase}
  - {trigger: restore_keys_asked, source: [recovering, bootstrapping, healthy, degraded, reconfiguring, reseeding, restoring, paused, closed, lost], before: handle_restore_keys, why: the client writes the keys after a backup is taken}
  - {trigger: backup_asked, source: [recovering, bootstrapping, healthy, degraded, reconfiguring, reseeding, restoring, paused, closed, lost], before: handle_backup_request, why: the backup starts as soon as a member can provide a snapshot}
  - {trigger: close_asked, source: [healthy, degraded, reconfiguring, closed], before: handle_close, why: a quorum can confirm the final revision}
  - {trigger: reopen_asked, source: [recovering, bootstrapping, healthy, degraded, reconfiguring, reseeding, restoring, closed, lost], before: handle_reopen, why: a move can be cancelled at any stage}
  - {trigger: replace_asked, source: [healthy, degraded, reconfiguring], before: handle_replace, why: the replacement is added before the member is removed}
  - {trigger: restart_asked, source: [healthy, degraded, reconfiguring, lost], before: handle_restart, why: "the other members keep serving during the restart, or the member is down already"}
  - {trigger: resize_asked, source: [healthy, degraded, reconfiguring], before: handle_resize, why: members are added or removed one at a time}
  - {trigger: rollout_asked, source: [healthy, degraded, reconfiguring], before: handle_rollout, why: members are updated one at a time}
  - {trigger: move_leader_asked, source: [healthy, degraded, reconfiguring], before: handle_move_leader, why: a follower is available to become the leader}
  - {trigger: move_in_asked, source: [healthy, degraded, reconfiguring], before: handle_move_in, why: members are replaced one at a time}
  - {trigger: move_out_asked, source: [healthy, degraded, reconfiguring], before: handle_move_out, why: members are replaced one at a time}
  - {trigger: defrag_asked, source: [healthy, degraded, reconfiguring], before: handle_defrag, why: "members are defragmented one at a time, because each stops responding until it is done"}
  - {trigger: reseed_asked, source: [healthy, degraded, reconfiguring, reseeding], before: handle_reseed, why: a surviving member may still have the data after quorum is lost}
  - {trigger: restore_asked, source: [bootstrapping, lost], before: handle_restore, why: no running member could have newer data than the backup}
  - {trigger: restore_asked, source: recovering, conditions: rebuild_lacks_data, before: handle_restore, why: a backup is the newest copy that is left}
  - {trigger: restore_asked, source: [degraded, reconfiguring], conditions: backup_may_replace_members, before: handle_restore, why: "the members are stopped once the backup has been read, and their data is kept"}
  - {trigger: restore_asked, source: [healthy, degraded, reconfiguring], conditions: rollback_requested, before: handle_rollback, why: the scheduler takes an undo backup first}

  # Rejected requests.  `refuse` sends the `why` text to the operator, after the name of the phase.
  - {trigger: [replace_asked, restart_asked, resize_asked, rollout_asked, move_in_asked, move_out_asked, move_leader_asked, pause_asked, defrag_asked, reseed_asked, restore_asked], source: closed, before: refuse, why: "changes are blocked: run etcd-mesos-ctl reopen to allow writes and repairs again"}
  - {trigger: close_asked, source: [recovering, bootstrapping, reseeding, restoring, lost], before: refuse, why: closing requires a working quorum to confirm the final revision}
  - {trigger: pause_asked, source: bootstrapping, before: refuse, why: the cluster has not started serving yet}
  - {trigger: [replace_asked, resize_asked, rollout_asked, move_in_asked, move_out_asked], source: [bootstrapping, reseeding, restoring, lost], before: refuse, why: changing members requires a working quorum}
  - {trigger: restart_asked, source: [bootstrapping, reseeding, restoring], before: refuse, why: changing members requires a working quorum}
  - {trigger: [replace_asked, restart_asked, resize_asked, rollout_asked, move_in_asked, move_out_asked, move_leader_asked, defrag_asked, reseed_asked, restore_asked, close_asked, reopen_asked], source: paused, before: refuse, why: "changes are blocked: run etcd-mesos-ctl resume first"}
  - {trigger: [replace_asked, restart_asked, resize_asked, rollout_asked, move_in_asked, move_out_asked, move_leader_asked, pause_asked, backup_asked, restore_keys_asked, defrag_asked, reseed_asked, restore_asked, close_asked, reopen_asked, apply_config_asked, set_config_asked, unset_config_asked, reset_config_asked], source: uninstalling, before: refuse, why: the cluster is being uninstalled}
  - {trigger: move_leader_asked, source: [recovering, bootstrapping, reseeding, restoring, lost], before: refuse, why: the scheduler cannot confirm that the cluster has a leader and a quorum}
  - {trigger: defrag_asked, source: [recovering, bootstrapping, reseeding, restoring, lost], before: refuse, why: "all members must be serving first, because each stops responding while it is defragmented"}
  - {trigger: [replace_asked, restart_asked, resize_asked, rollout_asked, move_in_asked, move_out_asked, reseed_asked], source: recovering, before: refuse, why: the scheduler does not know yet which members are running; try again when it does}
  - {trigger: reseed_asked, source: [bootstrapping, restoring, lost], before: refuse, why: there is no surviving member to start a new cluster from}
  - {trigger: restore_asked, source: restoring, before: refuse, why: "a restore is already in progress: etcd-mesos-ctl status shows its current step"}
  - {trigger: restore_asked, source: [recovering, healthy, degraded, reconfiguring, reseeding], before: refuse, why: "running members may have newer data than any backup: use -over-living if a quorum serves, or else follow etcd-mesos-ctl status"}

automatic:
  # The cluster's life cycle.
  - {source: [bootstrapping, healthy, degraded, reconfiguring, reseeding, restoring, paused, closed, lost, uninstalling], dest: recovering, conditions: scheduler_not_ready, why: the model may be out of date}
  - {source: [healthy, degraded, reconfiguring, paused, closed], dest: recovering, conditions: unreported_without_quorum, before: await_unreported_tasks, why: only Mesos can confirm that a member is lost}
  - {source: recovering, dest: uninstalling, conditions: can_resume_uninstall, why: the record contains an uninstall request}
  - {source: [bootstrapping, healthy, degraded, reconfiguring, reseeding, restoring, paused, closed, lost], dest: uninstalling, conditions: uninstall_requested, why: the operator requested it}
  - {source: recovering, dest: closed, conditions: [ready_and_reconciled, closing_or_closed], why: "a closed cluster stays closed, even if its members are gone"}
  - {source: [healthy, degraded, reconfiguring], dest: closed, conditions: closing_or_closed, why: the operator requested it}
  - {source: closed, dest: degraded, conditions: cluster_is_open, why: "members may have failed while the cluster was closed"}
  - {source: [healthy, degraded, reconfiguring, reseeding, lost], dest: paused, conditions: pause_can_start, why: the operator requested it}
  - {source: paused, dest: degraded, conditions: pause_ended, before: end_pause, why: "the cluster may have changed during the pause"}
  - {source: recovering, dest: restoring, conditions: [ready_and_reconciled, restore_in_progress], why: the scheduler resumes the saved restore}
  - {source: recovering, dest: bootstrapping, conditions: [ready_and_reconciled, never_served], why: the cluster has never served}
  - {source: recovering, dest: lost, conditions: [ready_and_reconciled, all_members_lost], why: all members stopped while no scheduler was running}
  - {source: recovering, dest: reseeding, conditions: [ready_and_reconciled, reseed_in_progress], why: the scheduler resumes the saved reseed}
  - {source: recovering, dest: healthy, conditions: [ready_and_reconciled, cluster_is_healthy], why: all members are serving}
  - {source: recovering, dest: degraded, conditions: ready_and_reconciled, why: members are missing or have not responded yet}
  - {source: [bootstrapping, lost], dest: restoring, conditions: restore_in_progress, why: a restore has started}
  - {source: lost, dest: degraded, conditions: any_member_survives, why: a member that Mesos reported as gone is still running}
  - {source: restoring, dest: lost, conditions: [no_restore_in_progress, all_members_lost], why: "the restore was abandoned, and all members are still dead"}
  - {source: restoring, dest: bootstrapping, conditions: [no_restore_in_progress, never_served], why: "the restore was abandoned, but the scheduler does not fall back to an empty cluster"}
  - {source: restoring, dest: degraded, conditions: no_restore_in_progress, why: "the restored member is serving, and the other members have not joined yet"}
  - {source: bootstrapping, dest: healthy, conditions: cluster_is_healthy, before: finish_bootstrap, why: all members are serving}
  - {source: bootstrapping, dest: lost, conditions: all_members_lost, before: finish_bootstrap, why: "all members have stopped, and at least one may have served clients"}
  - {source: bootstrapping, dest: degraded, conditions: served_but_incomplete, before: finish_bootstrap, why: "the cluster has already served, so missing members are replaced"}
  - {source: [healthy, degraded, reconfiguring, reseeding], dest: lost, conditions: all_members_lost, why: no member is left}
  - {source: [healthy, degraded, reconfiguring], dest: restoring, conditions: restore_in_progress, why: the cluster is being rolled back to a backup}
  - {source: [healthy, degraded, reconfiguring], dest: reseeding, conditions: reseed_in_progress, why: a reseed has started}
  - {source: reseeding, dest: degraded, conditions: no_reseed_in_progress, why: "the new cluster is serving, or the reseed was abandoned"}
  - {source: [healthy, degraded], dest: reconfiguring, conditions: membership_change_in_progress, why: a membership change has started}
  - {source: reconfiguring, dest: healthy, conditions: [no_membership_change, cluster_is_healthy], why: all members are serving again}
  - {source: reconfiguring, dest: degraded, conditions: no_membership_change, why: "the change has finished, but members are still missing"}
  - {source: healthy, dest: degraded, conditions: cluster_is_unhealthy, why: "a member is missing or unhealthy, or quorum is lost"}
  - {source: degraded, dest: healthy, conditions: cluster_is_healthy, why: all members are serving again}

reconcile:
  # The actions that may send commands in each phase.  They run from top to bottom after every event, and each
  # sees the model and the record as the earlier ones left them.  So the order is part of the design:
  #
  #   - plan_volumes precedes the launch of new members: Mesos does not offer the rest of a used offer for a while.
  #   - A planner that marks a member precedes the one that acts on the mark, so that both happen in one step.
  #   - If two operations could begin in the same step, the earlier one does, and the later one finds it in progress.
  #   - plan_offers follows every launch, because it declines the offers that are still unused.

  - source: recovering
    why: "make no changes except restarting stopped members with their data, because a new master takes minutes to report missing agents"
    actions:
      # Time in this phase counts towards no timeout.
      - reset_quorum_loss_timer
      - reset_stage_timers
      # Archive or rebuild the record first.  plan_connections waits while either is in progress.
      - plan_record_archiving
      - plan_rebuild
      - note_existing_cluster
      - plan_connections
      - assume_unreported_tasks_unreachable
      # Restart members with their data, and observe.
      - plan_restarts
      - plan_probes
      - plan_offers
      - plan_change_log

  - source: bootstrapping
    why: "wait for enough offers, then start all members at once"
    actions:
      - note_existing_cluster
      - plan_connections
      - plan_volumes
      # A restore, an adoption or an earlier cluster's backups must be noticed before an empty cluster starts.
      - restore_if_new
      - adopt_if_new
      - look_for_timelines
      - plan_endings
      - plan_bootstrap
      # Kill, probe and decline.
      - plan_kills
      - plan_probes
      - plan_offers

  - source: [healthy, degraded, reconfiguring]
    why: "monitor the members, replace lost ones, and kill stray tasks"
    actions:
      # Connect to the store and to Mesos.  Notice a closed cluster before other work starts.
      - plan_connections
      - save_admin_url
      - plan_closing
      # A move out may begin the uninstall, after which no former member gets a command.
      - plan_move
      # Stop former members, and release their data.  plan_volumes then destroys the released volumes.
      - keep_unknown_tasks
      - hold_leftovers
      - release_leftovers
      - plan_volumes
      # Restart members with their data.  They get their agents' offers before any other task does.
      - poll_certificate_expiry
      - restart_expired_members
      - plan_restarts
      - keep_leftovers
      # Mark the members to replace or restart, and hand over the leadership.
      - mark_members_of_new_agents
      - plan_maintenance
      - plan_corrupt_alarm
      - plan_leader_transfer
      - plan_rollout
      # Act on those marks, one change at a time.
      - plan_membership
      # Reseed as the last resort, after the restarts above have had their chance.
      - watch_quorum
      # Send the periodic requests to executors.
      - plan_reseed_cleanup
      - plan_log_checks
      - request_copy_reports
      # Kill, probe and decline, after everything that can launch or remove a member.
      - plan_kills
      - plan_probes
      - plan_offers
      # Continue a requested restore before a scheduled backup can start.
      - plan_rollback
      - plan_pending_restore
      # Back up.  Checks and listings read the change log's state, and retention waits for a backup that
      # has just begun.
      - plan_change_log
      - plan_backups
      - plan_checks
      - plan_log_listing
      - plan_drills
      - plan_backup_retention
      - plan_endings
      # Optional work comes last, because it gives way to whatever began above.  Its marks take effect in the next step.
      - plan_defrag
      - plan_slow_members
      - plan_comparison

  - source: reseeding
    why: only the reseed may change members
    actions:
      - plan_connections
      - hold_leftovers
      # Restart a stopped seed, and search for missing data, before the reseed decides without them.
      - restart_seed
      - retry_missing_data_before_seeding
      - plan_reseed
      # Observe, clean up and back up.
      - request_copy_reports
      - plan_kills
      - plan_probes
      - plan_offers
      - plan_change_log
      - plan_backups

  - source: paused
    why: "make no changes except killing stray tasks, which could form a second cluster"
    actions:
      - plan_connections
      - hold_leftovers
      # A pause does not count towards a reseed.
      - reset_quorum_loss_timer
      - set_pause_timer
      # Observe and clean up.
      - mark_members_of_new_agents
      - poll_certificate_expiry
      - request_copy_reports
      - plan_kills
      - plan_probes
      - plan_offers
      # Back up and compare.
      - plan_change_log
      - plan_backups
      - plan_checks
      - plan_log_listing
      - plan_drills
      - plan_backup_retention
      - plan_comparison

  - source: closed
    why: keep the data unchanged (a member that restarts with its data keeps the alarm)
    actions:
      - plan_connections
      - hold_leftovers
      - reset_quorum_loss_timer
      # Restart members with their data, observe and clean up.
      - poll_certificate_expiry
      - restart_expired_members
      - plan_restarts
      - mark_members_of_new_agents
      - request_copy_reports
      - plan_kills
      - plan_probes
      - plan_offers
      # plan_closing waits for the change log's closing mark, so here it follows plan_change_log.
      - plan_change_log
      - plan_closing
      - plan_last_backup
      - plan_backups
      - plan_checks
      - plan_log_listing
      - plan_comparison

  - source: lost
    why: "restart members with their data, restore a backup, and kill stray tasks"
    actions:
      - plan_connections
      - keep_unknown_tasks
      - hold_leftovers
      - track_quorum_loss
      # Here a restart gets an agent's offer even before plan_volumes does.
      - plan_restarts
      - keep_leftovers
      - request_copy_reports
      - plan_kills
      - plan_volumes
      - plan_offers
      # A restore is the last resort.  The operator's request precedes an automatic one.
      - plan_catalogue_only
      - plan_change_log
      - plan_pending_restore
      - restore_if_lost

  - source: restoring
    why: create the first member from the backup
    actions:
      - plan_connections
      - hold_leftovers
      - release_leftovers
      - plan_volumes
      # Bring the backup target's state up to date before the restore uses it.
      - plan_catalogue_only
      - plan_endings
      - plan_change_log
      - restart_seed
      - plan_restore
      # Observe and clean up.
      - request_copy_reports
      - plan_kills
      - plan_probes
      - plan_offers

  - source: uninstalling
    why: "kill the tasks, destroy the volumes, and remove the framework"
    actions:
      - plan_connections
      - plan_uninstall
      - plan_kills
      - plan_volumes
      - plan_offers

ignored:
  - {trigger: executor_lost, source: '*', why: the task's status update has the same information}

impossible:
  - {trigger: [record_loaded, record_unavailable, record_put_aside, subscribed], source: [bootstrapping, healthy, degraded, reconfiguring, reseeding, restoring, paused, closed, lost, uninstalling], why: the scheduler sends the corresponding command only while recovering}
