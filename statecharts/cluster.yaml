# The cluster's life, as its scheduler sees it.  This file is the source: names resolve to Python
# callables of etcdmesos.cluster when it loads, and cluster.md (picture and table) is made from it.
name: cluster
about: >
  One etcd cluster, from its start through failures and repairs to its end.  Every event first updates
  the model, which holds everything known.  Then automatic transitions move to the state that fits the
  model.  Then the actions that the state lists under `reconcile` decide which commands to send: nothing
  else can be done in that state.

initial: recovering

states:
  recovering: The scheduler has just started, or lost Mesos or its record; it finds out how the members are, and changes nothing.
  bootstrapping: A new cluster is being started, all members at once; none has served yet.
  healthy: All wanted members serve, agree on a stable leader, and commit writes.
  degraded: A member is missing or unhealthy, or the cluster does not serve.
  reconfiguring: A member is being added, promoted or removed.
  reseeding: Quorum is lost, and a new cluster is being started from the best surviving member.
  restoring: A cluster is being made from a backup, as all members are dead, it is a new one, or the operator sets it back.
  paused: The operator wants nothing changed; the scheduler only watches the members and takes backups.
  closed: Writes are stopped for a move to another data centre; members are only restarted on their data.
  lost: All members have ended, and none can be restarted on its data yet; a backup has to be restored.
  uninstalling: The operator is ending the cluster; members are no longer replaced.

events:
  timer_fired: A plan's timer has expired, or the runtime has just started.
  record_loaded: The record was read.
  record_unavailable: The record could not be read.
  record_put_aside: The stored record was renamed, so there is none now.
  save_failed: A save was not confirmed.
  leadership_gained: This scheduler leads now, and may act.
  leadership_suspended: ZooKeeper is out of reach, so this scheduler may no longer lead.
  leadership_lost: Another scheduler may lead by now.
  leader_seen: Another scheduler leads.
  record_exposed: It was checked whether others can change the record in ZooKeeper.
  subscribed: The Mesos master accepted our subscription.
  disconnected: The subscription to the Mesos master was lost.
  framework_refused: The Mesos master refuses this framework for good.
  offers_received: Agents offer resources.
  offer_rescinded: An offer is void.
  task_updated: Mesos or an executor reports the state of a task.
  inverse_offers_received: Machines that run our tasks will go down for maintenance.
  inverse_offer_rescinded: An inverse offer is void.
  maintenance_read: The master's maintenance schedule was read.
  last_words_read: The end of an executor's stderr was read, as its task ended without a reason.
  agent_lost: The master has given an agent up.
  executor_lost: An agent says that an executor ended.
  executor_said: An executor sent a message.
  certificate_signed: A member's key was signed.
  master_state_read: The master's agents and frameworks of our name were read.
  member_probed: A member answered a health check.
  outsiders_found: A living cluster that is to be taken in was looked at.
  member_defragmented: A member has defragmented its database.
  writes_stopped: A member has applied the alarm that closes the cluster, and reports its revision.
  members_hashed: Members have reported the hashes of their data.
  members_listed: A quorum of etcd confirmed its member list.
  progress_made: A quorum committed a write.
  command_done: A command was carried out.
  command_failed: A command was certainly not carried out.
  command_unknown: A command may or may not have been carried out.
  stop_asked: This scheduler is asked to exit.
  uninstall_asked: The operator wants the cluster to end.
  catalogue_read: The list of backups was read.
  upload_prepared: The target is ready to take a backup.
  backup_verified: A backup was read back and is sound.
  backup_drilled: A backup was restored into a scratch etcd, or that failed.
  changes_read: The watch of the change log runs.
  changes_missed: The watched member has compacted the next revision.
  reading_failed: The watch has ended, or its member does not answer.
  log_opened: The folder of a backup takes segments of the change log.
  segment_stored: A segment of the change log was stored and read back.
  backup_checked: The backup to restore was read back and is sound.
  backup_damaged: The backup to restore is damaged or missing.
  snapshot_published: An executor can fetch the backup to restore.
  changes_found: It is known how far the change log extends the best survivor's snapshot.
  changes_published: An executor can fetch revisions of the change log.
  pause_asked: The operator wants nothing changed for a while.
  resume_asked: The operator wants the pause to end.
  reseed_asked: The operator wants a new cluster started from a surviving member.
  restore_asked: The operator wants the cluster made from a backup.
  close_asked: The operator wants writes stopped, and all of them stored at the backup target.
  reopen_asked: The operator wants a closed cluster to take writes again.
  restore_keys_asked: The operator begins or ends a restore of some keys.
  backup_asked: The operator wants a backup now.
  replace_asked: The operator wants a member replaced by a new one.
  restart_asked: The operator wants a member restarted on its data.
  resize_asked: The operator wants more members, or fewer.
  rollout_asked: The operator starts, pauses, resumes, stops or undoes a rollout.
  move_leader_asked: The operator wants another member to lead etcd.
  move_in_asked: The operator wants members here in place of those outside.
  move_out_asked: The operator wants members outside in place of those here.
  defrag_asked: The operator wants space freed in etcd.
  declare_dead_asked: The operator declares members dead of which Mesos has lost sight.
  release_asked: The operator wants the data of former members deleted.
  acknowledge_asked: The operator acknowledges that a reseed or restore may have lost writes.
  forget_asked: The operator wants the record put aside, as Mesos has removed the framework.

transitions:
  # Facts are noted in every phase.
  - {trigger: timer_fired, source: '*', why: the plan is worked out again after every event}
  - {trigger: record_loaded, source: recovering, before: take_record, why: from here on the record is ours}
  - {trigger: record_unavailable, source: recovering, before: note_record_unavailable, why: an unreadable record is not an empty one}
  - {trigger: save_failed, source: '*', before: note_save_failed, why: the stored record may be the old or the new one}
  - {trigger: record_put_aside, source: recovering, before: take_put_aside, why: the operator said so}
  - {trigger: leadership_gained, source: '*', before: take_leadership, why: "the record is read again before anything is done"}
  - {trigger: leadership_suspended, source: '*', before: suspend_leadership, why: changes stop at once; the subscription stays}
  - {trigger: leadership_lost, source: '*', before: lose_leadership, why: only one scheduler acts}
  - {trigger: leader_seen, source: '*', before: note_holder, why: people ask who acts}
  - {trigger: subscribed, source: recovering, before: take_subscription, why: tasks must be accounted for before anything is decided}
  - {trigger: disconnected, source: '*', before: note_disconnected, why: offers are void and nothing can be changed}
  - {trigger: framework_refused, source: '*', before: give_up_framework, why: another try would be refused as well}
  - {trigger: offers_received, source: '*', before: take_offers, why: the plan decides which are wanted}
  - {trigger: offer_rescinded, source: '*', before: drop_offer, why: a rescinded offer is never used}
  - {trigger: task_updated, source: '*', before: [take_task_update, take_leftover_status], why: a status is a fact in every phase}
  - {trigger: inverse_offers_received, source: '*', before: take_inverse_offers, why: members are replaced before their machines go down}
  - {trigger: inverse_offer_rescinded, source: '*', before: drop_inverse_offer, why: "the schedule says whether the window is off"}
  - {trigger: maintenance_read, source: '*', before: take_maintenance, why: members are replaced before their machines go down}
  - {trigger: last_words_read, source: '*', before: take_last_words, why: "it may say why the task ended"}
  - {trigger: agent_lost, source: '*', before: drop_offers_of_agent, why: its tasks are reported one by one}
  - {trigger: executor_said, source: '*', before: [take_message, take_leftover_report, take_backup_report, take_certificate_request], why: an executor reports how it stands}
  - {trigger: catalogue_read, source: '*', before: take_catalogue, why: it decides when the next backup is due and which old ones to delete}
  - {trigger: upload_prepared, source: '*', before: take_upload_target, why: an executor can be told}
  - {trigger: backup_verified, source: '*', before: take_verified, why: old backups may be deleted now}
  - {trigger: backup_drilled, source: '*', before: take_drill, why: the result is stored beside the backup}
  - {trigger: [changes_read, changes_missed, reading_failed, log_opened, segment_stored], source: '*', before: tell_follower, why: the follower has a chart of its own}
  - {trigger: backup_checked, source: '*', before: take_checked, why: it is what will be restored}
  - {trigger: backup_damaged, source: '*', before: take_damaged, why: "an older one may be restored instead"}
  - {trigger: snapshot_published, source: '*', before: take_published, why: the executor can be told where to fetch it}
  - {trigger: changes_found, source: '*', before: take_changes_found, why: the change log is a copy that may be newer than every survivor}
  - {trigger: changes_published, source: '*', before: take_changes_published, why: the executor can be told where to fetch them}
  - {trigger: master_state_read, source: '*', before: take_master_state, why: a bootstrap must know of other frameworks and agents}
  - {trigger: member_probed, source: '*', before: take_health, why: health is read in every phase}
  - {trigger: record_exposed, source: '*', before: note_exposure, why: the operator has to know of it}
  - {trigger: certificate_signed, source: '*', before: take_signed, why: its executor waits for it}
  - {trigger: outsiders_found, source: '*', before: take_found, why: "it is taken in once nothing stands in the way"}
  - {trigger: member_defragmented, source: '*', before: take_defragmented, why: the next member may have its turn}
  - {trigger: writes_stopped, source: '*', before: take_writes_stopped, why: that revision is the last one}
  - {trigger: members_hashed, source: '*', before: take_hashes, why: a member that differs from the majority is corrupt}
  - {trigger: members_listed, source: '*', before: take_listing, why: etcd's list is a fact in every phase}
  - {trigger: progress_made, source: '*', before: take_progress, why: health is read in every phase}
  - {trigger: command_done, source: '*', before: take_outcome, why: a command under way has ended}
  - {trigger: command_failed, source: '*', before: take_outcome, why: a command under way has ended}
  - {trigger: command_unknown, source: '*', before: take_outcome, why: the next plan looks again}
  - {trigger: stop_asked, source: '*', before: stop, why: the cluster goes on without this scheduler}

  # What an operator may ask for, and when.  `refuse` answers with the reason that stands here.
  - {trigger: uninstall_asked, source: '*', before: take_uninstall, why: a cluster can be ended at any time}
  - {trigger: forget_asked, source: '*', before: take_forget, why: "the framework may be over in any phase"}
  - {trigger: declare_dead_asked, source: '*', before: take_declare_dead, why: "any phase may wait for members that Mesos has lost sight of"}
  - {trigger: acknowledge_asked, source: '*', before: take_acknowledge, why: "it only clears a warning"}
  - {trigger: release_asked, source: '*', before: take_release, why: "that data may take the room for a restore, or for a new member"}
  - {trigger: pause_asked, source: [recovering, healthy, degraded, reconfiguring, reseeding, restoring, paused, lost], before: take_pause, why: "what is in flight is finished first"}
  - {trigger: resume_asked, source: '*', before: take_resume, why: "a pause may be on record in any phase"}
  - {trigger: restore_keys_asked, source: [recovering, bootstrapping, healthy, degraded, reconfiguring, reseeding, restoring, paused, closed, lost], before: take_restore_keys, why: "the client writes the keys, after a backup"}
  - {trigger: backup_asked, source: [recovering, bootstrapping, healthy, degraded, reconfiguring, reseeding, restoring, paused, closed, lost], before: take_backup_asked, why: it is taken as soon as a member can give one}
  - {trigger: close_asked, source: [healthy, degraded, reconfiguring, closed], before: take_close, why: "a quorum can prove the last revision"}
  - {trigger: reopen_asked, source: [recovering, bootstrapping, healthy, degraded, reconfiguring, reseeding, restoring, closed, lost], before: take_reopen, why: "a move can be called off at any stage"}
  - {trigger: replace_asked, source: [healthy, degraded, reconfiguring], before: take_replace, why: "its replacement is added first"}
  - {trigger: restart_asked, source: [healthy, degraded, reconfiguring], before: take_restart, why: "the others serve in the meantime"}
  - {trigger: resize_asked, source: [healthy, degraded, reconfiguring], before: take_resize, why: "members come and go one by one"}
  - {trigger: rollout_asked, source: [healthy, degraded, reconfiguring], before: take_rollout, why: "members are changed one by one"}
  - {trigger: move_leader_asked, source: [healthy, degraded, reconfiguring], before: take_move_leader, why: "a follower is ready to lead"}
  - {trigger: move_in_asked, source: [healthy, degraded, reconfiguring], before: take_move_in, why: "members are exchanged one by one"}
  - {trigger: move_out_asked, source: [healthy, degraded, reconfiguring], before: take_move_out, why: "members are exchanged one by one"}
  - {trigger: defrag_asked, source: [healthy, degraded, reconfiguring], before: take_defrag, why: "members are defragmented one by one, and do not answer meanwhile"}
  - {trigger: reseed_asked, source: [healthy, degraded, reconfiguring, reseeding], before: take_reseed, why: "a member may hold the data of a cluster that has lost its quorum"}
  - {trigger: restore_asked, source: [bootstrapping, lost], before: take_restore_asked, why: "no member is alive whose data could be newer than a backup"}
  - {trigger: restore_asked, source: [healthy, degraded, reconfiguring], conditions: over_living, before: take_set_back_asked, why: "the cluster is backed up first, which leads back"}

  # When it is refused.
  - {trigger: [replace_asked, restart_asked, resize_asked, rollout_asked, move_in_asked, move_out_asked, move_leader_asked, pause_asked, defrag_asked, reseed_asked, restore_asked], source: closed, before: refuse, why: "nothing is changed: etcd-mesos-ctl reopen allows writes and repairs again"}
  - {trigger: close_asked, source: [recovering, bootstrapping, reseeding, restoring, lost], before: refuse, why: "only a quorum that serves can prove the last revision"}
  - {trigger: pause_asked, source: bootstrapping, before: refuse, why: the cluster has not served yet}
  - {trigger: [replace_asked, restart_asked, resize_asked, rollout_asked, move_in_asked, move_out_asked], source: [bootstrapping, reseeding, restoring, lost], before: refuse, why: "members are changed one by one only while a quorum serves"}
  - {trigger: [replace_asked, restart_asked, resize_asked, rollout_asked, move_in_asked, move_out_asked, move_leader_asked, defrag_asked, reseed_asked, restore_asked, close_asked, reopen_asked], source: paused, before: refuse, why: "nothing is changed: etcd-mesos-ctl resume ends the pause"}
  - {trigger: [replace_asked, restart_asked, resize_asked, rollout_asked, move_in_asked, move_out_asked, move_leader_asked, pause_asked, backup_asked, restore_keys_asked, defrag_asked, reseed_asked, restore_asked, close_asked, reopen_asked], source: uninstalling, before: refuse, why: the cluster is being uninstalled}
  - {trigger: move_leader_asked, source: [recovering, bootstrapping, reseeding, restoring, lost], before: refuse, why: "it is not known whether a quorum follows a leader"}
  - {trigger: defrag_asked, source: [recovering, bootstrapping, reseeding, restoring, lost], before: refuse, why: "all members must serve first, as each stops answering while it is defragmented"}
  - {trigger: [replace_asked, restart_asked, resize_asked, rollout_asked, move_in_asked, move_out_asked, reseed_asked], source: recovering, before: refuse, why: it is not known yet which members are alive}
  - {trigger: reseed_asked, source: [bootstrapping, restoring, lost], before: refuse, why: there is no surviving member to start a new cluster from}
  - {trigger: restore_asked, source: restoring, before: refuse, why: "the status says how far it is"}
  - {trigger: restore_asked, source: [recovering, healthy, degraded, reconfiguring, reseeding], before: refuse, why: "members may be alive whose data is newer than any backup: only a lost cluster is restored, unless you say -over-living"}

automatic:
  # The cluster's life.
  - {source: [bootstrapping, healthy, degraded, reconfiguring, reseeding, restoring, paused, closed, lost, uninstalling], dest: recovering, conditions: links_lost, why: what is known may be out of date}
  - {source: recovering, dest: uninstalling, conditions: uninstalls, why: the operator's request is on record}
  - {source: [bootstrapping, healthy, degraded, reconfiguring, reseeding, restoring, paused, closed, lost], dest: uninstalling, conditions: to_end, why: the operator asked for it}
  - {source: recovering, dest: closed, conditions: [recovered, closes], why: "a closed cluster stays closed, even if its members are gone"}
  - {source: [healthy, degraded, reconfiguring], dest: closed, conditions: closes, why: the operator asked for it}
  - {source: closed, dest: degraded, conditions: reopened, why: "members may have failed while the cluster was closed"}
  - {source: [healthy, degraded, reconfiguring, reseeding, lost], dest: paused, conditions: to_pause, why: the operator asked for it}
  - {source: paused, dest: degraded, conditions: pause_over, before: end_pause, why: "the cluster may have changed during the pause"}
  - {source: recovering, dest: restoring, conditions: [recovered, restores], why: "the restore on record is continued"}
  - {source: recovering, dest: bootstrapping, conditions: [recovered, never_served], why: nothing was ever served}
  - {source: recovering, dest: lost, conditions: [recovered, all_gone], why: all members ended while no scheduler ran}
  - {source: recovering, dest: reseeding, conditions: [recovered, reseeds], why: "the attempt on record is continued"}
  - {source: recovering, dest: healthy, conditions: [recovered, all_well], why: all members are found serving}
  - {source: recovering, dest: degraded, conditions: recovered, why: "members are missing, or have not answered yet"}
  - {source: [bootstrapping, lost], dest: restoring, conditions: restores, why: a restore was recorded}
  - {source: lost, dest: degraded, conditions: somebody_left, why: "a member that Mesos reported as gone is running after all"}
  - {source: restoring, dest: lost, conditions: [restore_over, all_gone], why: "the restore was given up, and all members are still dead"}
  - {source: restoring, dest: bootstrapping, conditions: [restore_over, never_served], why: "the restore was given up, and no empty cluster is started instead"}
  - {source: restoring, dest: degraded, conditions: restore_over, why: "a restored member serves, and the others are missing"}
  - {source: bootstrapping, dest: healthy, conditions: all_well, why: all members serve}
  - {source: bootstrapping, dest: lost, conditions: all_gone, why: "all members ended, and one served or may have"}
  - {source: bootstrapping, dest: degraded, conditions: late_to_join, why: "the cluster has served, so missing members are replaced"}
  - {source: [healthy, degraded, reconfiguring, reseeding], dest: lost, conditions: all_gone, why: no member is left}
  - {source: [healthy, degraded, reconfiguring], dest: restoring, conditions: restores, why: the cluster is set back to a backup}
  - {source: [healthy, degraded, reconfiguring], dest: reseeding, conditions: reseeds, why: an attempt was recorded}
  - {source: reseeding, dest: degraded, conditions: reseed_over, why: "a new cluster serves, or the attempt was given up"}
  - {source: [healthy, degraded], dest: reconfiguring, conditions: reconfigures, why: a change was recorded}
  - {source: reconfiguring, dest: healthy, conditions: [settled, all_well], why: all members serve again}
  - {source: reconfiguring, dest: degraded, conditions: settled, why: "the change is over, and members are still missing"}
  - {source: healthy, dest: degraded, conditions: unwell, why: "a member is missing or unhealthy, or quorum is lost"}
  - {source: degraded, dest: healthy, conditions: all_well, why: all members serve again}

reconcile:
  # What may be asked of the outside, phase by phase.
  - {source: recovering, actions: [stop_watching, stop_timers, plan_putting_aside, plan_rebuild, note_existing_cluster, keep_links, plan_restarts, plan_probes, plan_offers, plan_change_log], why: "observe, and change nothing; but restart members that ended on their data, as a new master says nothing for minutes about agents that did not return"}
  - {source: bootstrapping, actions: [note_existing_cluster, keep_links, plan_volumes, restore_if_new, adopt_if_new, plan_bootstrap, plan_kills, plan_probes, plan_offers], why: "wait for enough offers, then start all members at once"}
  - {source: [healthy, degraded, reconfiguring], actions: [keep_links, plan_closing, hold_leftovers, release_leftovers, plan_volumes, plan_restarts, keep_leftovers, plan_maintenance, plan_corrupt_alarm, plan_comparison, plan_rollout, plan_move, plan_membership, watch_quorum, plan_retention, plan_log_checks, plan_descriptions, plan_kills, plan_probes, plan_offers, plan_setting_back, plan_change_log, plan_backups, plan_drills, plan_backup_retention, plan_defrag, relieve_slow_leader], why: "watch the members, replace lost ones, and kill strays"}
  - {source: reseeding, actions: [keep_links, hold_leftovers, restart_seed, plan_reseed, plan_descriptions, plan_kills, plan_probes, plan_offers, plan_change_log, plan_backups], why: "the attempt alone decides about members"}
  - {source: paused, actions: [keep_links, hold_leftovers, stop_watching, watch_pause, plan_descriptions, plan_kills, plan_probes, plan_offers, plan_comparison, plan_change_log, plan_backups, plan_drills, plan_backup_retention], why: "watch, and change nothing; but kill strays, as one could serve as a second cluster"}
  - {source: closed, actions: [keep_links, hold_leftovers, stop_watching, plan_restarts, plan_descriptions, plan_kills, plan_probes, plan_offers, plan_comparison, plan_change_log, plan_closing, plan_backups], why: "keep the data as it is; a member that restarts on its data still has the alarm"}
  - {source: lost, actions: [keep_links, hold_leftovers, watch, plan_restarts, plan_descriptions, plan_kills, plan_volumes, plan_offers, look_at_backups, plan_change_log, restore_if_lost], why: "restart members on their data, restore a backup, and kill strays"}
  - {source: restoring, actions: [keep_links, hold_leftovers, release_leftovers, plan_volumes, look_at_backups, plan_change_log, restart_seed, plan_restore, plan_descriptions, plan_kills, plan_probes, plan_offers], why: one member is made from the backup}
  - {source: uninstalling, actions: [keep_links, plan_uninstall, plan_kills, plan_volumes, plan_offers], why: "end its tasks, its framework and its record"}

ignored:
  - {trigger: executor_lost, source: '*', why: the status update of its task says the same}

impossible:
  - {trigger: [record_loaded, record_unavailable, record_put_aside, subscribed], source: [bootstrapping, healthy, degraded, reconfiguring, reseeding, restoring, paused, closed, lost, uninstalling], why: these are asked for only while recovering}
