# The life cycle of one executor and its member.  The names of conditions and actions resolve to
# functions in etcdmesos.executor.  `make statecharts` generates executor.md from this file.
name: executor
about: >
  This chart describes one etcd member on one agent, from LAUNCH to its final status update.  Every event
  first updates the model, which holds everything that the executor knows.  Automatic transitions then
  move to the state that matches the model.  Finally, the state's `reconcile` actions decide which
  commands to send to the agent and to etcd.

initial: waiting

states:
  waiting: The executor has not received a task yet.
  preparing: The executor checks that etcd can start on this agent.  If the member has run before, the executor takes over its data.
  starting: etcd is starting, is not a voter yet, or has no leader yet.
  running: etcd has started and has served as a voter.
  restarting: etcd has crashed and will restart with its data after a delay.
  retired: The member was removed or its log is missing, so etcd is not restarted.  The data is kept until the scheduler releases it.
  holding: The executor is stopping etcd for a reseed, or moving the data of a failed seed aside.
  held: etcd stays stopped until the scheduler sends another command.
  measuring: The member is held.  The executor is taking a snapshot from a copy of the data, fetching a backup, or extending the snapshot.
  seeding: The member is held.  The executor is replacing its data with the chosen snapshot.
  stopping: The executor is stopping etcd.
  reporting: etcd has exited.  The agent has not acknowledged the final status update yet.
  ended: The agent has the task's final status, and the executor exits.

final: [ended]

events:
  timer_fired: A timer has expired, or the executor has just started.
  subscribed: The agent accepted the subscription.
  disconnected: The subscription to the agent was lost.
  task_launched: The agent has sent a task to the executor.
  kill_asked: The agent asks the executor to kill a task.
  shutdown_asked: The agent or a signal asks the executor to exit.
  update_acknowledged: The agent has stored a status update.
  update_refused: The agent has permanently rejected a status update.
  message_received: The scheduler sent a message.
  key_made: The member's private key was generated.
  expiry_read: The clock and the expiry of the member's certificates were read.
  etcd_prepared: etcd is ready to start on this agent.
  data_missing: The data that the member needs for its restart is missing.
  etcd_started: The etcd process has started.
  etcd_exited: The etcd process has exited and was reaped.
  member_probed: etcd answered a health check.
  snapshot_saved: A snapshot was saved in the sandbox.
  snapshot_extended: Revisions from the change log were applied to the snapshot, and the result was saved as a new snapshot.
  kept_removed: Old snapshots or data were deleted from the sandbox to free space.
  log_read: The executor has read the last position in the stopped member's log.
  seed_restored: The member's data was replaced with the snapshot.
  backup_moved: Part of a backup was uploaded.
  backup_sent: The whole backup was uploaded to its target.
  log_measured: The executor has measured the growth of etcd's raft log.
  log_searched: The executor has checked whether etcd 3.7 can start from the member's log.
  copy_read: The cluster id and the revision were read from the data directory.
  save_failed: The record was not saved.
  command_done: A command succeeded.
  command_failed: A command failed and did not take effect.
  command_unknown: The outcome of a command is unknown.

transitions:
  # Observations update the model in every phase except `ended`.
  - {trigger: timer_fired, source: &living [waiting, preparing, starting, running, restarting, retired, holding, held, measuring, seeding, stopping, reporting], why: the plan is recomputed after every event}
  - {trigger: subscribed, source: *living, before: handle_subscribed, why: status updates can now be sent}
  - {trigger: disconnected, source: *living, before: handle_disconnected, why: the executor will subscribe again}
  - {trigger: update_acknowledged, source: *living, before: handle_update_acknowledged, why: the update does not need to be resent}
  - {trigger: update_refused, source: *living, before: drop_refused_update, why: the agent would also reject a retry}
  - {trigger: message_received, source: *living, before: handle_message, why: the scheduler's epoch is tracked in every phase}
  - {trigger: command_done, source: *living, before: handle_command_result, why: the command is no longer in progress}
  - {trigger: command_unknown, source: *living, before: handle_command_result, why: the next plan checks whether the command is still needed}

  - {trigger: backup_moved, source: *living, before: handle_backup_progress, why: the scheduler tracks the progress of the upload}
  - {trigger: backup_sent, source: *living, before: handle_backup_sent, why: the scheduler must verify the upload}

  - {trigger: log_measured, source: [starting, running], before: handle_log_measured, why: large values must not fill the memory}
  - {trigger: log_searched, source: *living, before: handle_log_searched, why: the scheduler is waiting for the result}

  - {trigger: copy_read, source: *living, before: report_copy, why: the scheduler is waiting for the result}

  - {trigger: expiry_read, source: *living, before: report_expiry, why: the scheduler warns before a certificate expires}
  - {trigger: key_made, source: *living, before: handle_key_made, why: the scheduler can now sign a certificate for the key}

  # From LAUNCH to serving.
  - {trigger: task_launched, source: waiting, dest: preparing, conditions: task_is_valid, before: accept_task, why: the task describes the member to run}
  - {trigger: task_launched, source: waiting, dest: reporting, before: refuse_task, why: the task is invalid}
  - {trigger: task_launched, source: [preparing, starting, running, restarting, retired, holding, held, measuring, seeding, stopping, reporting], before: refuse_second_task, why: "an executor runs only one member, and a second task must not disturb it"}
  - {trigger: etcd_prepared, source: preparing, dest: starting, before: handle_etcd_prepared, why: etcd can be started}
  - {trigger: command_failed, source: preparing, dest: reporting, conditions: preparation_failed, before: fail_preparation, why: etcd was never started}
  - {trigger: data_missing, source: preparing, dest: reporting, before: fail_data_missing, why: a member that starts without its data would forget its votes}
  - {trigger: etcd_started, source: [starting, holding, stopping], before: handle_etcd_started, why: the process can now be monitored and signalled}
  - {trigger: member_probed, source: *living, before: handle_member_probed, why: the run number identifies late responses from an earlier process}

  # Crashes.  An executor that holds data never terminates its task on its own.
  - {trigger: etcd_exited, source: [starting, running], dest: retired, conditions: logged_own_removal, before: retire_removed_member, why: a removed member can never rejoin}
  - {trigger: etcd_exited, source: holding, conditions: logged_own_removal, before: retire_removed_member, why: a removed member is not restarted when the hold ends}
  - {trigger: etcd_exited, source: [starting, running, holding], dest: reporting, conditions: [data_gone, nothing_to_keep], before: fail_data_gone, why: a member that starts without its log would forget its votes}
  - {trigger: etcd_exited, source: [starting, running], dest: retired, conditions: data_gone, before: retire_member_without_data, why: files left by a reseed may be the last copy of the data}
  - {trigger: etcd_exited, source: holding, conditions: data_gone, before: retire_member_without_data, why: files left by a reseed may be the last copy of the data}
  - {trigger: etcd_exited, source: [starting, running], dest: reporting, conditions: [restarts_used_up, nothing_to_keep], before: fail_after_crashes, why: etcd never ran long enough to write data}
  - {trigger: etcd_exited, source: [starting, running], dest: restarting, before: schedule_restart, why: "the data still exists, and any unexpected exit counts as a crash, even with status 0"}
  - {trigger: command_failed, source: starting, dest: reporting, conditions: [start_failed, restarts_used_up, nothing_to_keep], before: fail_after_crashes, why: etcd never ran long enough to write data}
  - {trigger: command_failed, source: starting, dest: restarting, conditions: start_failed, before: schedule_restart, why: the failure may be temporary}
  - {trigger: command_failed, source: seeding, dest: holding, conditions: restore_failed, before: fail_seed, why: the member's original data is moved back}
  - {trigger: command_failed, source: *living, before: handle_command_result, why: the next plan checks whether the command is still needed}

  # Reseed commands update the record and the model.  Automatic transitions then change the phase.
  - {trigger: snapshot_saved, source: [starting, running, restarting, retired, holding, held, measuring, seeding, stopping], before: handle_snapshot_saved, why: the scheduler compares snapshots to choose the seed member}
  - {trigger: snapshot_extended, source: [measuring, stopping], before: handle_snapshot_extended, why: the new snapshot contains writes that the member missed}
  - {trigger: kept_removed, source: *living, before: handle_kept_removed, why: the deleted files are no longer available}
  - {trigger: etcd_exited, source: holding, before: handle_requested_exit, why: etcd has stopped as requested}
  - {trigger: log_read, source: [holding, stopping], before: handle_log_read, why: the position shows how recent the member's data is}
  - {trigger: seed_restored, source: seeding, dest: holding, conditions: seed_cancelled, before: log_unneeded_seed, why: the scheduler sent a different command during the restore}
  - {trigger: seed_restored, source: seeding, dest: starting, before: become_seed, why: the member is now the only member of a new cluster}
  - {trigger: seed_restored, source: stopping, before: log_unneeded_seed, why: the restore started before the task was asked to stop}

  # Shutdown.
  - {trigger: kill_asked, source: [preparing, starting, running, restarting, retired, holding, held, measuring, seeding], conditions: [kill_is_for_own_task, agent_drained], before: mark_draining, why: "the scheduler replaces the member first, and then stops it"}
  - {trigger: kill_asked, source: [preparing, starting, running, restarting, retired, holding, held, measuring, seeding], dest: stopping, conditions: kill_is_for_own_task, before: stop_for_kill, why: the scheduler requested it}
  - {trigger: kill_asked, source: stopping, conditions: kill_is_for_own_task, before: shorten_grace_for_kill, why: a second kill may shorten the grace period}
  - {trigger: kill_asked, source: [preparing, starting, running, restarting, retired, holding, held, measuring, seeding, stopping], before: ignore_unknown_kill, why: the executor kills only its own task}
  - {trigger: shutdown_asked, source: [waiting, preparing, starting, running, restarting, retired, holding, held, measuring, seeding], dest: stopping, before: stop_for_shutdown, why: the executor will be killed soon if it does not exit}
  - {trigger: shutdown_asked, source: stopping, before: shorten_grace_for_shutdown, why: the agent's grace period starts now}
  - {trigger: etcd_exited, source: stopping, before: [handle_requested_exit, append_exit_status], why: etcd has stopped as requested}
  - {trigger: save_failed, source: *living, before: roll_back_record, why: a command takes effect only after it is saved}

automatic:
  - {source: [starting, running, restarting, retired], dest: holding, conditions: must_not_run, before: begin_holding, why: the hold is already saved in the record}
  - {source: starting, dest: retired, conditions: must_stay_down, why: "the hold has ended, but etcd must not restart"}
  - {source: starting, dest: running, conditions: serving, before: mark_serving, why: a voter that has a leader is serving}
  - {source: restarting, dest: starting, conditions: restart_due, why: the restart delay has passed}
  - {source: holding, dest: starting, conditions: may_run, before: end_hold, why: "the scheduler released the member, or the hold could not be saved"}
  - {source: holding, dest: held, conditions: hold_complete, why: "etcd has stopped, and its last log position is known"}
  - {source: held, dest: starting, conditions: may_run, before: end_hold, why: the scheduler released the member}
  - {source: held, dest: measuring, conditions: snapshot_work_requested, why: "the member provided no snapshot while it was running, a backup is being restored, or the change log has newer revisions"}
  - {source: held, dest: seeding, conditions: seed_requested, why: the new cluster starts from this member}
  - {source: measuring, dest: held, conditions: snapshot_work_finished, why: "the temporary copy is deleted, and its snapshot is kept"}
  - {source: [waiting, preparing, starting, running, restarting, retired, holding, held, measuring, seeding], dest: stopping, conditions: agent_lost, before: stop_without_agent, why: the agent will not let this executor reconnect}
  - {source: stopping, dest: ended, conditions: [etcd_stopped_and_data_idle, nothing_to_report], why: there is no task to report on}
  - {source: stopping, dest: reporting, conditions: etcd_stopped_and_data_idle, why: etcd's exit status is now known}
  - {source: reporting, dest: ended, conditions: final_update_acknowledged_or_timed_out, why: the agent has the task's final status}

reconcile:
  # The actions that may send commands to the agent and to etcd in each phase.
  - {source: waiting, actions: [keep_subscribed, send_due_update], why: the task arrives through the subscription}
  - {source: preparing, actions: [plan_certificate, plan_preparation, plan_backup, plan_reseed_report, plan_backup_report, plan_copy_report, keep_subscribed, send_due_update], why: prepare to start etcd before reporting any task status}
  - {source: starting, actions: [plan_certificate, plan_start, plan_probe, plan_log_memory, plan_snapshot, plan_removal, plan_seed_preparation, plan_status_update, plan_backup, plan_reseed_report, plan_backup_report, plan_copy_report, keep_subscribed, send_due_update], why: report TASK_STARTING as soon as etcd may be running}
  - {source: running, actions: [plan_certificate, plan_probe, plan_log_memory, plan_snapshot, plan_removal, plan_seed_preparation, plan_status_update, plan_backup, plan_log_check, plan_tool_download, plan_reseed_report, plan_backup_report, plan_copy_report, keep_subscribed, send_due_update], why: monitor etcd and report its health}
  - {source: restarting, actions: [plan_certificate, plan_restart, plan_seed_preparation, plan_status_update, plan_backup, plan_reseed_report, plan_backup_report, plan_copy_report, keep_subscribed, send_due_update], why: wait for the restart delay to pass}
  - {source: retired, actions: [plan_certificate, plan_seed_preparation, plan_status_update, plan_backup, plan_reseed_report, plan_backup_report, plan_copy_report, keep_subscribed, send_due_update], why: only the scheduler releases the data}
  - {source: holding, actions: [plan_certificate, plan_hold, plan_seed_preparation, plan_status_update, plan_backup, plan_reseed_report, plan_backup_report, plan_copy_report, keep_subscribed, send_due_update], why: "etcd is stopped first, then its data is examined"}
  - {source: held, actions: [plan_certificate, plan_removal, plan_seed_preparation, plan_status_update, plan_backup, plan_reseed_report, plan_backup_report, plan_copy_report, keep_subscribed, send_due_update], why: wait for the scheduler's next command}
  - {source: measuring, actions: [plan_certificate, plan_snapshot_work, plan_status_update, plan_backup, plan_reseed_report, plan_backup_report, plan_copy_report, keep_subscribed, send_due_update], why: work on one copy at a time}
  - {source: seeding, actions: [plan_certificate, plan_restore, plan_status_update, plan_backup, plan_reseed_report, plan_backup_report, plan_copy_report, keep_subscribed, send_due_update], why: restore the chosen snapshot}
  - {source: stopping, actions: [plan_backup, cancel_data_operation, plan_stop, plan_copy_report, keep_subscribed, send_due_update], why: "stop etcd gracefully, and kill it if it does not exit"}
  - {source: reporting, actions: [plan_final_update, plan_copy_report, keep_subscribed, send_due_update], why: resend the final status update until it is acknowledged}
  - {source: ended, actions: exit_executor, why: nothing is left to do}

ignored:
  - {trigger: log_measured, source: [waiting, preparing, restarting, retired, holding, held, measuring, seeding, stopping, reporting, ended], why: "etcd is not running, or is being stopped"}
  - {trigger: kill_asked, source: waiting, why: the agent itself handles a KILL that arrives before LAUNCH}
  - {trigger: [kill_asked, shutdown_asked], source: reporting, why: "etcd has already exited, and the final status is being reported"}
  - {trigger: [etcd_prepared, data_missing], source: [stopping, reporting], why: the preparation started before the task was asked to stop}
  - {trigger: snapshot_saved, source: reporting, why: "etcd has already exited, and the final status is being reported"}
  - {trigger: [timer_fired, subscribed, disconnected, task_launched, kill_asked, shutdown_asked, update_acknowledged, update_refused, message_received, key_made, expiry_read, kept_removed, etcd_prepared, data_missing, member_probed, backup_moved, backup_sent, log_searched, copy_read, snapshot_saved, save_failed, command_done, command_failed, command_unknown], source: ended, why: there is nothing left to report}

impossible:
  - {trigger: [etcd_prepared, data_missing], source: elsewhere, why: "the preparation runs only once, in the preparing state"}
  - {trigger: etcd_started, source: elsewhere, why: "etcd is launched only while starting, and the executor waits for the result"}
  - {trigger: etcd_exited, source: elsewhere, why: etcd is not running}
  - {trigger: snapshot_saved, source: elsewhere, why: etcd has not run yet}
  - {trigger: snapshot_extended, source: elsewhere, why: the executor waits for this result while measuring}
  - {trigger: log_read, source: elsewhere, why: the executor waits for this result while holding}
  - {trigger: seed_restored, source: elsewhere, why: the executor waits for this result while seeding}
