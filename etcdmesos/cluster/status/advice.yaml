# Advice for each status message.  advice.py reads it for `etcd-mesos-ctl explain` and for
# docs/reference/codes.md, which `make statecharts` generates.  Links are relative to docs/.

# By code.  Reasons that are neither here nor under a finding are self-explanatory or temporary.
reasons:
  waiting_for_record: >-
    Repair ZooKeeper.  If the record is damaged, [rebuild it](guide/runbooks.md#the-record-is-lost).  If a newer version wrote it,
    install that version again
  waiting_for_master: Check that a Mesos master is running, and that `-master` and the scheduler's credentials are correct
  clients_locked_out, authority_expired: >-
    A scheduler with a valid CA [recovers the members](guide/security.md#when-certificates-have-expired) with their data.  Do not
    reseed or restore
  certificate_not_renewed: >-
    The executor's log has the cause.  Check that the scheduler has the CA that the member trusts, and check the clocks
  revocation_ignored: >-
    Members of an earlier version need one rollout.  Turn off `-tls-optional`, and unset any `etcd-option=client-crl-file`, before
    that.  External members [never get the list](reference/security.md#revocation)
  expiry_unconfirmed: >-
    Start the scheduler with the CA that these members trust.  If their certificates have expired too, [restart them by
    hand](guide/security.md#when-certificates-have-expired)
  waiting_for_election: >-
    Repair ZooKeeper.  If it denies access, give this scheduler the same [user](reference/security.md#secret-files) as the other
    schedulers
  tasks_unreachable: >-
    Removing the framework now could abort the Mesos master.  [Bring the agents back, or mark them
    gone](guide/operating.md#if-the-uninstall-waits-for-an-agent)
  waiting_for_task_states: >-
    Agents register again after a master failover.  The master waits `--agent_reregister_timeout` (10 minutes) for a
    missing agent.  The scheduler waits with it only while no quorum serves.  If the machine is permanently
    off, or its agent was marked gone meanwhile,
    [run `etcd-mesos-ctl declare-dead`](guide/runbooks.md#members-that-mesos-has-lost-sight-of) for its member
  framework_removed: >-
    All schedulers were down for longer than `-failover-timeout-seconds`, so Mesos killed the members.  Run
    `etcd-mesos-ctl rebuild` [before Mesos deletes the
    sandboxes](guide/mesos.md#how-long-a-sandbox-is-kept).  It [restarts the members with their
    data](guide/mesos.md#recover-from-a-removed-framework).  Only if you do not need that data, [free the
    volumes](guide/mesos.md#clean-up-after-a-removed-framework)
  record_outdated: >-
    ZooKeeper, or the directory that holds the record, was restored from a backup.  If you have no newer copy, [rebuild
    the record](guide/runbooks.md#the-record-is-lost)
  cluster_existed, origin_flag_missing: >-
    The scheduler [never starts an empty cluster](reference/reseeding.md#the-newest-copy-is-kept) when it expects existing
    data.  Add the flag that an earlier scheduler had, or else [rebuild the record](guide/runbooks.md#the-record-is-lost).
    The message also says how to start empty
  origin_flag_may_be_old: >-
    The flag may be left over from the start of that cluster.  [Rebuild the record](guide/runbooks.md#the-record-is-lost),
    or confirm the source with the command in the message
  earlier_cluster_has_volumes: >-
    The volumes may be newer than any backup.  [Rebuild the record](guide/runbooks.md#the-record-is-lost) to use them.
    To give the data up instead, [free the
    volumes](guide/mesos.md#clean-up-after-a-removed-framework) before you start a new cluster
  volume_owner_unknown: >-
    The volumes [name no cluster](guide/mesos.md#statically-reserved-agents), and the master has forgotten their
    framework.  If they are this cluster's, [copy the newest data directory](guide/runbooks.md#the-record-is-lost).  Restart
    the scheduler with `-start-empty` as the message shows it
  disks_may_be_newer: Copy the newest data directory, and [restore that](guide/runbooks.md#find-data-on-the-agents-disks) instead
  data_hidden: >-
    Add the permission to the [Mesos ACLs](guide/mesos.md#access-control-lists), and restart the masters
  earlier_cluster_has_backups, origin_flag_used, beside_earlier_cluster: >-
    [Restore that cluster, or give it up](guide/runbooks.md#an-earlier-cluster-has-backups).  Neither deletes its backups
  checking_for_backups, target_not_checked: >-
    Repair the backup target.  Until it can be read, [no empty cluster
    starts](reference/scheduler.md#the-check-for-an-earlier-cluster).  Then the status names any earlier cluster's backups
  data_needs_room, disks_full: >-
    No data is lost yet, so the scheduler does not reseed.  Free resources or disk space on these agents.  `etcd-mesos-ctl
    reseed` accepts the loss instead
  restart_fails: >-
    The agent is reachable, but Mesos refuses the launch or the executor cannot start etcd, for example because another
    program uses the member's port.  The scheduler keeps retrying, and does not reseed or restore
  etcd_crashes: >-
    `etcd-mesos-ctl logs` shows why.  If a flag is the cause, [change it](guide/operating.md#change-settings), and run
    `etcd-mesos-ctl restart` for each of these members.  If the data is damaged,
    `etcd-mesos-ctl reseed` starts a new cluster from the newest usable copy.  If that fails and there is a backup,
    `etcd-mesos-ctl restore` uses it instead
  options_kept: >-
    A member [keeps its options](reference/members.md#the-options-of-a-restarted-member) when it restarts by itself.
    `etcd-mesos-ctl restart` gives it the current ones, and loses no data.  If etcd is down for another reason, such as a
    power cut, do not run it: the current options may be untested
  data_damaged, copy_set_aside, revisions_lost: See [databases are damaged](guide/runbooks.md#databases-are-damaged)
  agents_deactivated: >-
    A drained agent [stays deactivated](guide/runbooks.md#agents-have-lost-their-state), even after a reboot.  Its member restarts
    as soon as you reactivate it
  only_former_members_left, former_agents_deactivated, members_recalled: >-
    The cluster has neither a survivor nor a backup, so a reseed [uses its former
    members](reference/reseeding.md#when-only-former-members-are-left)
  copy_newer, copy_may_be_newer: >-
    The member with the newest data cannot become the seed member.  `etcd-mesos-ctl logs` shows why.  Fix the cause, or
    choose another member with `etcd-mesos-ctl reseed -member`
  log_not_read: >-
    [The change log](reference/reseeding.md#what-the-change-log-recovers) may have writes that no survivor has.  Repair the backup
    target, or give the scheduler the private key.  `etcd-mesos-ctl reseed` continues without a log that only may be newer
  newer_copy_unreadable: >-
    The cluster stays down rather than lose those writes.  Repair the backup target, or give the scheduler the private key.
    To accept the loss, run the command in the message
  seed_has_writes, seed_may_have_writes: >-
    The scheduler cannot verify the new cluster.  Repair the network or the agent.  During a reseed, `etcd-mesos-ctl
    reseed` discards the seed member and its writes, and tries the next member
  volume_doubtful: >-
    Mesos would empty the whole disk.  Correct the mounts, or save the files and [destroy the volume
    yourself](guide/runbooks.md#a-disk-has-another-owners-data)
  agent_needs_restart: >-
    [Restart the agent's process](guide/mesos.md#when-an-agent-registers-again), which leaves its tasks running
  data_takes_room: >-
    Add an agent, mount a missing disk, or wait until the time in the message.  If you do not need [the writes that it may
    contain](reference/reseeding.md#when-old-data-blocks-a-new-member), run `etcd-mesos-ctl release` with the names in the
    message
  waiting_for_offers, too_few_offers, waiting_for_room: >-
    The message says why agents are excluded.  Free resources on them, reactivate drained ones (`REACTIVATE_AGENT`),
    lower `-sandbox-*-limit`, add agents, or relax `-constraints`.
    If it gives no cause, there are too few agents: each member needs its own.  If an agent has free
    resources that are not offered, [Mesos is withholding them](guide/mesos.md#what-is-offered)
  framework_name_taken: >-
    If that framework runs this cluster, the record is lost: [rebuild it](guide/runbooks.md#the-record-is-lost).  If it
    runs another cluster, choose a different name
  frameworks_hidden: >-
    Allow the scheduler's principal to view all frameworks in the [Mesos ACLs](guide/mesos.md#access-control-lists)
  waiting_for_agents: >-
    Start the missing agents.  The master waits for them for at most its `--agent_reregister_timeout`.  If this cluster has
    run before, [rebuild its record](guide/runbooks.md#the-record-is-lost)
  members_missing: The scheduler restarts a missing member with its data, or replaces it after `-member-timeout`
  foreign_members: A member was added manually.  Remove it with `etcdctl member remove`
  foreign_voter_missing: >-
    A voter was added manually to a cluster of one.  Start it, and then remove it with `etcdctl member remove`.  If it cannot
    start, run `etcd-mesos-ctl reseed`
  no_survivor: >-
    Mesos cannot reach the members' agents.  If the members are dead, [declare them dead](guide/runbooks.md#members-that-mesos-has-lost-sight-of)
  members_unseen: >-
    Allow connections from the scheduler's machine to the ports that agents offer (31000 to 32000, unless set with
    `--resources`).  Until then, the scheduler cannot repair the cluster
  quorum_lost, not_serving: See [a majority is lost](guide/runbooks.md#a-majority-is-lost)
  waiting_for_own_data: >-
    The listed agents hold [the members' data](reference/members.md#restarting-members-with-their-data).  Start them, reactivate them
    (`REACTIVATE_AGENT`), or free resources on them
  too_little_offered: >-
    Free the missing resource, lower `-sandbox-*-limit`, or remount the disk that holds the volume.  The member then
    restarts with its data.  Without a quorum, taken ports can count as [a changed address](reference/members.md#when-an-address-changes)
  waiting_for_restarted: Usually no action is needed.  If the members do not start, `etcd-mesos-ctl logs` shows why
  address_changed: >-
    Its data is intact.  The scheduler [replaces the member, or reseeds](reference/members.md#when-an-address-changes) if
    the others have no quorum
  waiting_for_learner: No action is needed.  If the learner does not catch up, the scheduler replaces it
  not_taken_in: >-
    The next lines of the status list the blockers.  [`-adopt-dry-run`](guide/migrating.md#start-with-a-dry-run) reports them
    immediately
  outsider_refuses_peers: >-
    Restart the external members one by one with [the required options](guide/migrating.md#start-with-a-dry-run).  If they reject only
    the scheduler's machine, set `-adopt-accept=peers`
  adoption_stopped: >-
    The cluster keeps serving.  `status` also shows whether a test handshake with an external member fails
  last_outsider: Give your clients [the new addresses](guide/applications.md), then run `etcd-mesos-ctl move-in`
  start_outsider: >-
    Start the member with the command that `etcd-mesos-ctl status` shows, or remove it with `etcd-mesos-ctl replace
    NAME`
  outsiders_vote: >-
    The scheduler cannot tell whether these external members are serving.  Either restart them, or stop them permanently
    and [declare them dead](guide/runbooks.md#members-that-mesos-has-lost-sight-of)
  moved_out: No action is needed.  See [moving out](guide/migrating.md#move-a-running-cluster-out) for the last step
  reseeding: No action is needed.  See [reseeding](reference/reseeding.md) for the stages
  data_gone, looking_for_data, data_may_turn_up, leftover_not_found: >-
    If the agent started before its disk was mounted, mount the disk and restart the agent.  The scheduler [looks
    again](reference/members.md#data-that-turns-up-again)
  data_is_back: >-
    [Cancel the restore](guide/restoring.md#cancel-a-restore), unless you want the backup instead of the members' data
  all_members_gone: See [all members are dead](guide/runbooks.md#all-members-are-dead)
  restoring: >-
    No action is needed, unless the status also shows `waiting_for_room` or `previous_attempt_failed`
  previous_attempt_failed: >-
    The scheduler retries.  Fix the cause in the message.  If a restore cannot read its source, give the scheduler's user
    access to it.  If members keep failing, read `etcd-mesos-ctl events`, and check [what agents
    need](guide/production.md#what-agents-need)
  restore_given_up: The backup could not be restored.  Choose [another backup](guide/restoring.md)
  leadership_suspended, record_unavailable: >-
    If this lasts, check ZooKeeper and this scheduler's connection to it
  waiting_for_master_state: >-
    If this lasts, check that the master answers, and that its [ACLs](guide/mesos.md#access-control-lists) allow the
    scheduler's principal
  flag_ignored: >-
    The flag applies only to a new cluster.  To restore an existing cluster, use [`etcd-mesos-ctl
    restore`](guide/restoring.md)
  leftover_awaited, leftover_needs_room: >-
    If you need [those writes](guide/restoring.md#recover-lost-writes), start that agent or free resources on it
  leftover_unreadable: >-
    If you need those writes, copy the data from that path before you release it
  waiting_for_member_list, no_tasks_to_rebuild_from: >-
    Check `-cluster-name` and `-mesos-role`, and that the members' agents are running and reachable.  If no member's data
    can return, [restore a backup](guide/restoring.md)
  reading_copies: >-
    Start the members' agents and mount their disks.  Restart the scheduler to retry unreadable data now.
    Reactivate drained agents with the Mesos operator API's `REACTIVATE_AGENT`.
    If the agents have forgotten their volumes, [copy the data yourself](guide/runbooks.md#the-record-is-lost).
    If no member's data can return, [restore a backup](guide/restoring.md).  If there is no backup
    either, [uninstall the cluster](guide/operating.md#uninstall-a-cluster), and start empty
  unread_copies_need_consent, copies_outdated: >-
    Start the members' agents and mount their disks, so that [the rebuild](guide/runbooks.md#the-record-is-lost) can read
    every copy of the data
  all_members_died, too_few_started, member_never_served, member_backoff, waiting_for_other_agent: >-
    The scheduler retries.  If members keep failing, read `etcd-mesos-ctl events`, and check [what agents
    need](guide/production.md#what-agents-need)
  outsiders_not_found: >-
    Check the URLs in `-adopt` from the scheduler's machine.  With TLS, also check `-adopt-ca-file` and
    `-adopt-cert-file`
  paused: >-
    Failures are not repaired during a pause.  Run `etcd-mesos-ctl resume` when the work is done
  learner_timeout: >-
    If this repeats, check the new member's disk, and the network between its peer port and the leader's
  removal_unsafe: >-
    Repair the members that are not serving, or their agents.  Do not stop any other member
  waiting_to_defragment, defrag_failed, defrag_given_up: >-
    Check that all members answer and have [free disk space](reference/etcd.md#disk-space).  If the defragmentation has stopped,
    run `etcd-mesos-ctl defrag` again
  stopping_writes, storing_last_writes: >-
    If the step keeps failing, the message includes the error: see [if `close` fails](reference/restoring.md#if-close-fails)
  removing_closed_mark: >-
    If this keeps failing, repair the backup target.  `etcd-mesos-ctl reopen -force` skips the step, but a restore may
    then wrongly report that no writes are missing
  closing_alarm_left: If the message says that the scheduler cannot disarm it, run `etcdctl alarm disarm` as root
  no_restore_tool: >-
    Restart the scheduler with `-etcdutl-bin`, or with `-etcdctl-bin` for etcd 3.4
  second_cluster_possible, reconnect_first, reseed_timeout, members_may_serve: >-
    Find out whether the machines of the unreachable members are
    off.  Only if they are, [declare the members
    dead](guide/runbooks.md#members-that-mesos-has-lost-sight-of).  Otherwise, repair the network, because a reseed
    would lose their latest writes, and could leave two clusters serving
  copy_away: >-
    Start the listed machines and their agents, and the members restart with all writes.  The command in the message
    gives up the writes that only they have, so run it only [if they are gone](guide/runbooks.md#a-majority-is-lost)
  reseed_backoff, seed_failed: >-
    Fix the cause that `etcd-mesos-ctl events` shows.  If the scheduler is waiting to retry, run `etcd-mesos-ctl reseed`.
    For `unknown flag: --bump-revision`, restart the scheduler with the `-etcdctl-bin` or `-etcdutl-bin` of a recent etcd 3.5
  restore_failed_before, lost_again: >-
    First find the cause with `etcd-mesos-ctl incidents latest`, or the next restore may end the same way
  no_backup: >-
    Check `-backup-url` and `-cluster-name`.  Without a backup, [restore a member's data
    directory](guide/runbooks.md#all-members-are-dead)

# By name.  `reasons` lists the codes that have the same advice.
findings:
  data_loss:
    reasons: data_loss
    means: A reseed or an automatic restore may have lost acknowledged writes
    do: >-
      Read `etcd-mesos-ctl incidents`, and tell the cluster's users.  If former members return, you can [recover the
      writes](guide/restoring.md#recover-lost-writes).  Run `etcd-mesos-ctl acknowledge` to clear the warning
  backup_target:
    reasons: backup_target_changed, backups_stopped
    means: The active scheduler has another backup target than the cluster, or none
    do: >-
      Restart the scheduler with the flags that the message names.  If you [moved the
      backups](guide/backups.md#move-to-a-new-bucket), run `etcd-mesos-ctl acknowledge backup_target`
  clock:
    reasons: master_clock_differs
    means: The scheduler's clock differs from the Mesos master's by 5 s or more.  The change log has the scheduler's times
    do: Synchronize both clocks.  Until then, restore to a revision or a relative time
  configuration:
    reasons: members_outdated, rollout_requires_tls, rollout_disables_tls, member_misplaced, settings_differ
    means: What runs differs from what is configured
    do: >-
      Read `etcd-mesos-ctl config show`.  Then run the command in the message, or [set the right
      values](guide/operating.md#change-settings)
  no_quorum:
    means: A majority of the members is lost or unreachable.  The others accept no writes, and no member can be replaced
    do: See [a majority is lost](guide/runbooks.md#a-majority-is-lost)
  dead, silent, starting:
    reasons: member_dead, member_silent
    means: A member is not serving
    do: >-
      If the other members have quorum, the scheduler restarts the member with its data or replaces it.  `etcd-mesos-ctl
      status` shows any blocker.  If members keep failing on the same machine, check that machine.  If the member cannot
      start, the message includes its last output: see [what agents need](guide/production.md#what-agents-need)
  scheduler_path:
    reasons: scheduler_path_broken
    means: A member works with its peers, but the scheduler cannot reach its client port
    do: >-
      Allow connections from the scheduler's machine to the URL in the message.  If that is a loopback address, set the
      agent's `--ip`.  Until then, [planned work waits](reference/members.md#members-that-the-scheduler-cannot-reach).  To
      remove a follower anyway, run `etcd-mesos-ctl replace NAME`
  catching_up:
    reasons: member_catching_up
    means: A member is receiving a snapshot or missed writes from the leader
    do: No action is needed.  It stays as long as it [makes progress](reference/members.md#members-that-make-progress)
  out_of_reach:
    reasons: member_unreachable, agent_unreachable
    means: Mesos cannot reach a member's agent.  The agent is down or disconnected from the master
    do: >-
      Repair the agent.  Until then, a member that answers keeps serving, but cannot take backups or take part in a
      reseed.  A member that does not answer is replaced after `-member-timeout`, if the others have quorum
  last_copies:
    reasons: old_tasks_hold_data, data_left_behind
    means: There is no quorum, and Mesos will delete the sandboxes that hold the members' data
    do: Act at once; see [Mesos is about to delete the data](guide/runbooks.md#mesos-is-about-to-delete-the-data)
  unmanaged:
    reasons: member_unmanaged
    means: A member's agent has a new ID.  No command reaches the member, and the agent will delete its sandbox
    do: >-
      The scheduler adds a new member, and then removes this one.  Make sure that an agent has room; see [agents have lost
      their state](guide/runbooks.md#agents-have-lost-their-state)
  learner:
    means: A learner's task exited, or etcd reports a voter as a learner
    do: No action is needed
  no_leader, diverging_leaders:
    reasons: member_without_leader, member_disagrees
    means: Members answer, but do not agree on a leader
    do: Check the network between members (peer ports), and look for clocks and disks that stall
  term_flapping:
    reasons: term_flapping
    means: etcd keeps holding elections, although no member started or stopped
    do: >-
      Look for [slow disks](reference/slow-members.md) and a congested network, or raise
      [`heartbeat-interval`](reference/etcd.md#options)
  stuck_commit_index:
    reasons: no_progress
    means: etcd has a leader, but commits no writes
    do: Check the network between members, and whether a majority of the disks is full
  stuck_applied_index:
    reasons: member_behind, member_stuck
    means: A member is far behind, or applies no writes at all.  One that applies none is replaced after `-member-timeout`
    do: Check its disk, and its CPU share (`-sandbox-cpu-limit`); see [slow members](reference/slow-members.md)
  slow_disk:
    reasons: disk_slow, disks_too_slow
    means: A member's fsyncs keep taking 100 ms or more
    do: Find what else uses that disk, or run `etcd-mesos-ctl replace NAME`; see [slow members](reference/slow-members.md)
  slow_member:
    reasons: member_slow
    means: A member's etcd keeps responding much later than the others
    do: >-
      Check the CPU and memory of its machine, and its CPU share (`-sandbox-cpu-limit`); see
      [slow members](reference/slow-members.md)
  open_files:
    reasons: many_open_files, out_of_connections
    means: A member's open files have reached 80 % of the connections that etcd accepts.  At 100 % new clients cannot connect
    do: Restart the client that leaks connections, or [raise the limit](guide/runbooks.md#etcdmanyopenfiles)
  zone_majority:
    means: The loss of one zone would stop the cluster, and a zone with fewer members has room for one
    do: Run `etcd-mesos-ctl replace` for the member that the message names, which [spreads the members](reference/placement.md#zones)
  near_quota:
    reasons: quota_nearly_reached
    means: A member's database uses 80 % of its quota or more.  At 100 % etcd refuses writes
    do: Delete keys, run `etcd-mesos-ctl defrag`, or raise [the quota](reference/etcd.md#the-quota)
  reseed_space:
    means: A member's disk is too small to reseed its database.  If agents enforce disk limits, a reseed may fail
    do: Roll out the disk size in the message, or delete keys and run `etcd-mesos-ctl defrag`; see [disk space](reference/etcd.md#disk-space)
  nospace:
    reasons: alarm_nospace
    means: The database has reached etcd's quota, so writes are refused
    do: Run `etcd-mesos-ctl defrag`; see [the quota](reference/etcd.md#the-quota).  All members must be up
  corrupt:
    reasons: alarm_corrupt, member_corrupt, no_majority_agrees, waiting_for_equal_data
    means: A member's data differs from that of the others, etcd has raised CORRUPT, or the cluster has lost revisions
    do: If a majority agrees, the scheduler replaces the member and disarms the alarm.  Check that machine's disk and memory.  Otherwise see [corruption](reference/corruption.md#if-no-majority-agrees)
  not_compared:
    reasons: not_compared
    means: The members' data could not be compared for ten minutes, or a voter is repeatedly left out
    do: The message includes each member's error; see [comparing the members](reference/corruption.md#comparing-the-members)
  no_access:
    reasons: member_refuses, member_distrusts, serving_unknown
    means: etcd refuses this scheduler's requests.  The scheduler cannot repair the cluster, which may or may not serve other clients
    do: >-
      Give the scheduler [an etcd user](guide/security.md#users-and-roles), or see [when certificates are
      rejected](guide/security.md#when-certificates-are-rejected)
  auth_tokens:
    reasons: old_tokens_hang
    means: Clients with a password may hang after a reseed or restore, because etcd does not refuse their old tokens
    do: >-
      Restart any client that hangs; see
      [clients' tokens](guide/security.md#tokens-of-clients)
  cluster_id_mismatch:
    reasons: member_of_other_cluster, list_of_other_cluster
    means: Another cluster answers at a member's address
    do: Find out which process uses that host and port
  etcd_version:
    means: The etcd version in `-etcd-bin` cannot join the cluster, or cannot use the data of members that exited
    do: Start the scheduler with the version in the message; see [compatible versions](reference/etcd.md#upgrade-etcd)
  mixed_versions:
    reasons: etcd_versions_mixed
    means: >-
      Authentication is enabled, and members run both etcd 3.4 and 3.5.  The 3.4 members store new passwords as empty
    do: >-
      Finish the rollout or the adoption.  Then reset every password that was set while versions were mixed; see [3.4 to
      3.5](reference/etcd.md#upgrade-etcd)
  quota:
    means: The database is larger than the quota of new members, so no member can be replaced
    do: Start the scheduler with the same [quota](reference/etcd.md#the-quota) as the existing members
  record_exposed:
    reasons: record_exposed
    means: Any ZooKeeper client can overwrite the record, and this scheduler's user is not allowed to change the ACL
    do: >-
      Run `setAcl -R PATH digest:USER:HASH:cdrwa,world:anyone:r` as a ZooKeeper user who is allowed to change the ACL
  certificate:
    reasons: certificate_refused, authority_expires, member_expired, expired_before_reseed
    means: A certificate that the scheduler or a member uses expires soon or has expired, or the CA is not allowed to sign for a member's address
    do: >-
      [Renew the CA](guide/security.md#renew-the-ca) and run a rollout, or switch to [a new CA](guide/security.md#rotate-the-ca).  After
      [an expiry](guide/security.md#when-certificates-have-expired), a scheduler with a valid CA recovers the members
  proxy_certificate:
    reasons: proxy_certificate_expires, proxy_certificate_expired
    means: A proxy reports that its certificate, or its copy of the CA, expires within 30 days or has expired
    do: >-
      `etcd-mesos-ctl status -v` lists the proxies.  Give each [a new certificate](guide/security.md#renew-a-proxys-certificate) and the current
      `ca.crt`
  principal:
    means: The cluster is still registered with Mesos without the configured principal
    do: >-
      [Add the principal](guide/mesos.md#authentication) before the masters require one.  Until they do, the cluster works
      normally
  role:
    means: "`-mesos-role` was changed, and members have volumes that are reserved for the former role"
    do: >-
      Start the scheduler with the former role.  To change the role, [run a
      rollout](guide/operating.md#roll-out-changes) while all members are serving
  closed:
    means: >-
      Writes are stopped for a [move to another data centre](guide/restoring.md#disaster-recovery), or a restored snapshot contained the
      alarm of a closed cluster
    do: >-
      Restore the cluster at the other site, or run `etcd-mesos-ctl reopen`.  If the alarm came from a snapshot, the
      scheduler disarms it automatically
  lost_writes:
    means: A former member has returned with writes that were lost in a reseed or restore
    do: >-
      [List the writes and recover the ones you need](guide/restoring.md#recover-lost-writes), then `release` the member
  memory:
    means: >-
      An agent killed a member for exceeding its memory limit, and the scheduler restarted it with more than
      `-sandbox-mem-limit`
    do: Raise `-sandbox-mem-limit` and start a rollout.  Until then, every new member gets the lower limit
  backup:
    reasons: backup_failed, backup_check_failed, backups_not_checked, old_backups_kept
    means: The last backup failed, the newest one failed its [check](reference/backups.md#checks), or old ones cannot be deleted
    do: The message includes the backup target's error; see [stores](reference/backups.md#stores)
  drill:
    reasons: drill_failed
    means: The last restore drill has failed, or drills cannot be run on the scheduler's machine
    do: The message gives the cause; see [restore drills](reference/corruption.md#restore-drills)
  earlier_cluster:
    means: The backup target has backups of another cluster with the same framework name, which was never uninstalled
    do: "[Restore that cluster, or give it up](guide/runbooks.md#an-earlier-cluster-has-backups)"
  change_log:
    reasons: log_behind
    means: Recent writes are not in the change log, so a restore would lack them
    do: The message gives the cause; see [the change log](reference/change-log.md#gaps-in-the-log)

# How readers see a detail of a message, if its key under `about` is unclear.  CODE.KEY applies to one reason.
placeholders:
  answer: probe error
  arguments: names
  at: time
  because: cause
  cluster_existed.uninstall: cluster name
  data_takes_room.kept: former members
  excluded: excluded agents
  given: configured version
  has: own revision
  holder: name
  kept: seed revision
  lacking: resources
  least: minimum
  left: duration
  most: maximum
  origins: IDs
  outlook: forecast
  outsiders_option.given: configured value
  outsiders_txn_ops.given: configured value
  passed: last good backup
  placed: number
  places: locations
  raised: new limit
  ran: previous version
  rises: threshold
  runs: running version
  said: detail
  since: start time
  taken: backup version
  theirs: external value
  until: end time
  wanted: target size

# What else `etcd-mesos-ctl status` shows.
figures:
  generation: A counter that increases by one with each reseed or restore.
  epoch: How many times a scheduler has taken over the cluster.  Only the scheduler with the highest epoch is active.
  revision: etcd's counter of changes to keys.  This is the highest value that any member has reported.
  serving: The member follows the same leader as the majority, and answers clients.

# What the events in /v1/events are about, by their kind.
events:
  availability: The verdict in the first line of the status has changed.
  phase: The cluster entered another phase.  The event says why.
  leader: etcd has a new leader, or has lost its leader.
  leadership: >-
    This scheduler became active, stopped being active, or temporarily could not confirm that it was active.
  master: The Mesos master changed, or this scheduler's subscription to it did.
  record: The record could not be read or written, or was archived.
  member: A member was added, started, joined, is leaving, is considered dead, or must transfer leadership.
  order: An operator made a request, or a request ended.  The event names the token that was used.
  change: A change to etcd's member list started or finished.
  reseed: A new cluster is started from a survivor.
  restore: The cluster is restored from a backup.
  closure: The cluster is closed for a move to another data centre, or reopened.
  leftover: A former member has returned after a reseed or restore, its data is no longer kept, or its volume stays on an agent that was marked gone.
  backup: >-
    A backup completed, failed or was deleted.  Also reports that the change log needs a backup or cannot be stored.
  defrag: Space was freed in etcd.
  task: Mesos or an executor reported on a member's task.
  launch: A member's task is launched.
  end: This scheduler kills a task.
  failure: A command failed, or may have failed.

verdicts:
  healthy: Clients can write, and no member has failed.  Planned work may be in progress.
  at_risk: Clients can write, but a member has failed, is slow, or has different data; or the record is outdated.
  down: Clients cannot write from the scheduler's machine.  A majority that is only unreachable may still serve others.
  unknown: This scheduler cannot test writes, for example because it is a standby or has just started.
  starting: The cluster is being bootstrapped.
  closed: An operator has made the cluster read-only.
  uninstalled: The cluster has been uninstalled, or has moved out.
