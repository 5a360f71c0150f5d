# The life of one executor and its member.  This file is the source: names resolve to Python
# callables of etcdmesos.executor when it loads, and executor.md (picture and table) is made from it.
name: executor
about: >
  One etcd member on one agent, from LAUNCH to its last status update.  Every event first updates
  what is known.  Then automatic transitions find the state that fits.  Then what the state lists
  under `reconcile` works out, from everything known, what to ask of the agent and of etcd.

initial: waiting

states:
  waiting: No task has come yet.
  preparing: Finding out whether etcd can be started here, and taking over the data of a member that ran before.
  starting: etcd is starting, or has not joined as a voter with a leader yet.
  running: etcd has served as a voter since it was started.
  restarting: etcd has crashed and will be started again on its data after a pause.
  retired: The member was removed or its log is gone, so etcd is not restarted; the data is kept for the scheduler.
  holding: etcd is being stopped for a reseed, or the data of a failed seed is being put aside.
  held: etcd is stopped, and stays so until the scheduler orders something else.
  measuring: Held; etcd runs on a copy of the data to make a snapshot, a backup is being fetched, or the snapshot is being extended.
  seeding: Held; the chosen snapshot is being restored in the place of the data.
  stopping: etcd is being ended.
  reporting: etcd has ended; the last status update is not acknowledged yet.
  ended: The agent knows how the task ended; the executor exits.

final: [ended]

events:
  timer_fired: The moment a plan asked for has come, or the executor just started.
  subscribed: The agent accepted our subscription.
  disconnected: The subscription to the agent was lost.
  task_launched: The agent hands us a task.
  kill_asked: A task is to be killed.
  shutdown_asked: The agent or a signal asks the executor to exit.
  update_acknowledged: The agent has stored a status update.
  update_refused: The agent refused a status update for good.
  message_received: The scheduler sent a message.
  key_made: The member has a private key.
  etcd_prepared: etcd can be started here.
  data_missing: The data that the member was to be restarted on is gone.
  etcd_started: etcd's process runs.
  etcd_exited: etcd's process has ended and was reaped.
  member_probed: etcd answered a health check.
  snapshot_saved: A snapshot lies in the sandbox.
  snapshot_extended: The snapshot plus revisions of the change log was written as another snapshot.
  kept_removed: Something kept in the sandbox was deleted to make room.
  log_read: It was read how far the stopped member's log goes.
  seed_restored: The snapshot was restored in the place of the data.
  backup_moved: A part of a backup was sent.
  backup_sent: The whole backup was sent to its target.
  log_searched: Whether etcd 3.7 could go on from the log.
  copy_read: The cluster id and the revision were read from the data directory.
  save_failed: The record was not saved.
  command_done: A command was carried out.
  command_failed: A command was certainly not carried out.
  command_unknown: A command may or may not have been carried out.

transitions:
  # Facts are noted in every phase but the last.
  - {trigger: timer_fired, source: &living [waiting, preparing, starting, running, restarting, retired, holding, held, measuring, seeding, stopping, reporting], why: the plan is worked out again after every event}
  - {trigger: subscribed, source: *living, before: take_subscription, why: updates can be sent}
  - {trigger: disconnected, source: *living, before: note_disconnected, why: the plan subscribes again}
  - {trigger: update_acknowledged, source: *living, before: take_acknowledgement, why: it need not be sent again}
  - {trigger: update_refused, source: *living, before: drop_refused, why: the agent would refuse it again}
  - {trigger: message_received, source: *living, before: take_message, why: an order's epoch counts in every phase}
  - {trigger: command_done, source: *living, before: take_outcome, why: a command under way has ended}
  - {trigger: command_unknown, source: *living, before: take_outcome, why: the next plan looks again}

  - {trigger: backup_moved, source: *living, before: take_backup_progress, why: the scheduler has to know how far it is}
  - {trigger: backup_sent, source: *living, before: take_backup_sent, why: the scheduler has to verify it}

  - {trigger: log_searched, source: *living, before: take_log_search, why: the scheduler asked for it}

  - {trigger: copy_read, source: *living, before: report_copy, why: the scheduler asked for it}

  - {trigger: key_made, source: *living, before: take_key, why: the scheduler can sign for it}

  # From LAUNCH to serving.
  - {trigger: task_launched, source: waiting, dest: preparing, conditions: task_understood, before: take_task, why: this is the member to run}
  - {trigger: task_launched, source: waiting, dest: reporting, before: refuse_task, why: what it says cannot be run}
  - {trigger: task_launched, source: [preparing, starting, running, restarting, retired, holding, held, measuring, seeding, stopping, reporting], before: refuse_second_task, why: one executor runs one member; the first must not suffer for it}
  - {trigger: etcd_prepared, source: preparing, dest: starting, before: take_preparation, why: etcd can be started}
  - {trigger: command_failed, source: preparing, dest: reporting, conditions: preparation_failed, before: fail_preparation, why: etcd was never started}
  - {trigger: data_missing, source: preparing, dest: reporting, before: fail_data_missing, why: "started without it, it would have forgotten its votes"}
  - {trigger: etcd_started, source: [starting, holding, stopping], before: note_started, why: the process can be watched and signalled}
  - {trigger: member_probed, source: *living, before: take_health, why: an answer about an earlier process is told apart by its run}

  # Crashes.  An executor that holds data never ends its task by itself.
  - {trigger: etcd_exited, source: [starting, running], dest: retired, conditions: said_removed, before: note_removed, why: a removed member never comes back}
  - {trigger: etcd_exited, source: holding, conditions: said_removed, before: note_removed, why: it is not restarted after the hold}
  - {trigger: etcd_exited, source: [starting, running, holding], dest: reporting, conditions: [data_gone, nothing_to_keep], before: fail_data_gone, why: without its log it would have forgotten its votes}
  - {trigger: etcd_exited, source: [starting, running], dest: retired, conditions: data_gone, before: note_data_gone, why: what a reseed left may be the last copy}
  - {trigger: etcd_exited, source: holding, conditions: data_gone, before: note_data_gone, why: what a reseed left may be the last copy}
  - {trigger: etcd_exited, source: [starting, running], dest: reporting, conditions: [restarts_used_up, nothing_to_keep], before: fail_crashes, why: etcd has never come far enough to write data}
  - {trigger: etcd_exited, source: [starting, running], dest: restarting, before: schedule_restart, why: "the data is still there; an unasked exit 0 is a failure, too"}
  - {trigger: command_failed, source: starting, dest: reporting, conditions: [start_failed, restarts_used_up, nothing_to_keep], before: fail_crashes, why: etcd has never come far enough to write data}
  - {trigger: command_failed, source: starting, dest: restarting, conditions: start_failed, before: schedule_restart, why: what kept it from starting may pass}
  - {trigger: command_failed, source: seeding, dest: holding, conditions: restore_failed, before: fail_seed, why: the member's own data is put back}
  - {trigger: command_failed, source: *living, before: take_outcome, why: the next plan looks again}

  # Orders of a reseed: what they want is in the record and the model, and the phase follows.
  - {trigger: snapshot_saved, source: [starting, running, restarting, retired, holding, held, measuring, seeding, stopping], before: take_saved, why: the scheduler chooses the seed by it}
  - {trigger: snapshot_extended, source: [measuring, stopping], before: take_extended, why: it has writes that the member missed}
  - {trigger: kept_removed, source: *living, before: take_removed, why: it is not there any more}
  - {trigger: etcd_exited, source: holding, before: note_exit, why: it has ended as asked}
  - {trigger: log_read, source: [holding, stopping], before: take_log, why: it says how far the member's data goes}
  - {trigger: seed_restored, source: seeding, dest: holding, conditions: seed_unwanted, before: note_restored, why: another order came in the meantime}
  - {trigger: seed_restored, source: seeding, dest: starting, before: take_seed, why: "it is another cluster's only member now"}
  - {trigger: seed_restored, source: stopping, before: note_restored, why: it was ordered before the task was to end}

  # The end.
  - {trigger: kill_asked, source: [preparing, starting, running, restarting, retired, holding, held, measuring, seeding], conditions: [our_task, agent_drained], before: note_drain, why: "another member takes its place first, and then the scheduler ends it"}
  - {trigger: kill_asked, source: [preparing, starting, running, restarting, retired, holding, held, measuring, seeding], dest: stopping, conditions: our_task, before: stop_for_kill, why: the scheduler wants it so}
  - {trigger: kill_asked, source: stopping, conditions: our_task, before: hasten_kill, why: a second kill may leave less time}
  - {trigger: kill_asked, source: [preparing, starting, running, restarting, retired, holding, held, measuring, seeding, stopping], before: unknown_kill, why: only our own task is ours to kill}
  - {trigger: shutdown_asked, source: [waiting, preparing, starting, running, restarting, retired, holding, held, measuring, seeding], dest: stopping, before: stop_for_shutdown, why: whoever asks kills us soon}
  - {trigger: shutdown_asked, source: stopping, before: hasten_shutdown, why: the agent's grace period counts from now}
  - {trigger: etcd_exited, source: stopping, before: [note_exit, add_how_it_ended], why: it has ended as asked}
  - {trigger: save_failed, source: *living, before: save_failed, why: what is not durable was not ordered}

automatic:
  - {source: [starting, running, restarting, retired], dest: holding, conditions: must_not_run, before: begin_holding, why: the record says so already}
  - {source: starting, dest: retired, conditions: must_stay_down, why: a hold has ended}
  - {source: starting, dest: running, conditions: serving, before: note_serving, why: a voter that knows a leader serves}
  - {source: restarting, dest: starting, conditions: restart_due, why: the pause is over}
  - {source: holding, dest: starting, conditions: may_run, before: let_run, why: "released, or the hold could not be saved"}
  - {source: holding, dest: held, conditions: held_fast, why: "etcd is stopped, and it is known how far its log goes"}
  - {source: held, dest: starting, conditions: may_run, before: let_run, why: released}
  - {source: held, dest: measuring, conditions: copy_ordered, why: "the member could not be asked while it ran, a backup is to be restored, or the change log has more"}
  - {source: held, dest: seeding, conditions: seed_ordered, why: the new cluster starts from this member}
  - {source: measuring, dest: held, conditions: copy_over, why: "the copy is gone, its snapshot stays"}
  - {source: [waiting, preparing, starting, running, restarting, retired, holding, held, measuring, seeding], dest: stopping, conditions: agent_given_up, before: stop_without_agent, why: the agent will not take this executor back}
  - {source: stopping, dest: ended, conditions: [etcd_gone, nothing_to_report], why: there was no task}
  - {source: stopping, dest: reporting, conditions: etcd_gone, why: it is certain now how etcd ended}
  - {source: reporting, dest: ended, conditions: last_word_heard, why: the agent knows how it ended}

reconcile:
  # What may be asked of the agent and of etcd, phase by phase.
  - {source: waiting, actions: [keep_subscribed, plan_sending], why: the task comes over the subscription}
  - {source: preparing, actions: [plan_certificate, plan_preparation, plan_backup, plan_answer, plan_backup_report, plan_copy_report, keep_subscribed, plan_sending], why: nothing was said of the task yet}
  - {source: starting, actions: [plan_certificate, plan_start, plan_probe, plan_snapshot, plan_removal, plan_report, plan_backup, plan_answer, plan_backup_report, plan_copy_report, keep_subscribed, plan_sending], why: STARTING is said when etcd may have been started}
  - {source: running, actions: [plan_certificate, plan_probe, plan_snapshot, plan_removal, plan_report, plan_backup, plan_log_check, plan_tool, plan_answer, plan_backup_report, plan_copy_report, keep_subscribed, plan_sending], why: watch it and say how it is}
  - {source: restarting, actions: [plan_certificate, plan_restart, plan_report, plan_backup, plan_answer, plan_backup_report, plan_copy_report, keep_subscribed, plan_sending], why: wait until the pause is over}
  - {source: retired, actions: [plan_certificate, plan_report, plan_backup, plan_answer, plan_backup_report, plan_copy_report, keep_subscribed, plan_sending], why: only the scheduler releases the data}
  - {source: holding, actions: [plan_certificate, plan_hold, plan_report, plan_backup, plan_answer, plan_backup_report, plan_copy_report, keep_subscribed, plan_sending], why: "etcd is stopped first, then its data is examined"}
  - {source: held, actions: [plan_certificate, plan_removal, plan_report, plan_backup, plan_answer, plan_backup_report, plan_copy_report, keep_subscribed, plan_sending], why: only an order changes anything}
  - {source: measuring, actions: [plan_certificate, plan_copy, plan_report, plan_backup, plan_answer, plan_backup_report, plan_copy_report, keep_subscribed, plan_sending], why: one copy is run}
  - {source: seeding, actions: [plan_certificate, plan_restore, plan_report, plan_backup, plan_answer, plan_backup_report, plan_copy_report, keep_subscribed, plan_sending], why: one snapshot is restored}
  - {source: stopping, actions: [plan_backup, plan_cancel, plan_stop, plan_copy_report, keep_subscribed, plan_sending], why: "gently first, then by force"}
  - {source: reporting, actions: [plan_last_word, plan_copy_report, keep_subscribed, plan_sending], why: the last update is sent until it is acknowledged}
  - {source: ended, actions: leave, why: nothing is left to do}

ignored:
  - {trigger: kill_asked, source: waiting, why: the agent answers a KILL before LAUNCH itself}
  - {trigger: [kill_asked, shutdown_asked], source: reporting, why: "etcd has ended already, and its end is being reported"}
  - {trigger: [etcd_prepared, data_missing], source: [stopping, reporting], why: it was asked for before the task was to end}
  - {trigger: snapshot_saved, source: reporting, why: "etcd has ended already, and its end is being reported"}
  - {trigger: [timer_fired, subscribed, disconnected, task_launched, kill_asked, shutdown_asked, update_acknowledged, update_refused, message_received, key_made, kept_removed, etcd_prepared, data_missing, member_probed, backup_moved, backup_sent, log_searched, copy_read, snapshot_saved, save_failed, command_done, command_failed, command_unknown], source: ended, why: everything is said}

impossible:
  - {trigger: [etcd_prepared, data_missing], source: elsewhere, why: "it is asked for once, while preparing"}
  - {trigger: etcd_started, source: elsewhere, why: a start is asked for while starting and ends before anything else is done about it}
  - {trigger: etcd_exited, source: elsewhere, why: no etcd of ours runs}
  - {trigger: snapshot_saved, source: elsewhere, why: no etcd has run yet}
  - {trigger: snapshot_extended, source: elsewhere, why: it is waited for while measuring}
  - {trigger: log_read, source: elsewhere, why: it is waited for while holding}
  - {trigger: seed_restored, source: elsewhere, why: it is waited for while seeding}
