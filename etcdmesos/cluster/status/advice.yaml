# What to do about what the scheduler says: for `etcd-mesos-ctl explain`, and for the table in
# docs/troubleshooting.md, which `make statecharts` makes of this.  Links are as that page has them.

# By code.  Reasons that are missing here explain themselves, or pass by themselves.
reasons:
  waiting_for_record: >-
    Repair ZooKeeper.  If the record is damaged, [rebuild it](#the-record-is-lost).  If a newer version wrote it,
    install that version again
  waiting_for_master: Repair Mesos
  waiting_for_election: >-
    Repair ZooKeeper.  If it does not allow something, give the scheduler the [user](security.md#secrets) that the others
    have
  waiting_for_task_states: >-
    Agents register again after a master's failover.  For one that stays away the master waits
    `--agent_reregister_timeout` (10 minutes); until then no member is replaced and no backup is taken.  If its machine
    is off for good, [declare its member dead](#members-that-mesos-has-lost-sight-of)
  framework_removed: >-
    No scheduler ran for longer than `-failover-timeout-seconds`, so Mesos killed the members.  Copy the data that you
    need [before Mesos deletes it](mesos.md#how-long-a-sandbox-stays), and [free its
    volumes](mesos.md#what-a-removed-framework-leaves).  Then stop all other schedulers, or one of them
    begins an empty cluster; run `etcd-mesos-ctl forget` with the cluster's name, and start all with
    [`-restore-from=latest`](restoring.md)
  record_outdated: >-
    ZooKeeper, or the folder with the record, was restored from a backup.  Without a newer copy, [have it
    rebuilt](#the-record-is-lost)
  cluster_existed, origin_flag_missing: >-
    The scheduler [never starts an empty cluster](reliability.md#the-newest-copy-is-kept) in the place of one that it was waiting for.  The text names
    your choices
  data_needs_room, disks_full: >-
    No data is lost yet, so the scheduler does not reseed.  Free resources or disk space on these agents.  `etcd-mesos-ctl
    reseed` accepts the loss instead
  etcd_crashes: >-
    `etcd-mesos-ctl logs` shows why.  After a bad flag, restart the scheduler without it.  If the data is damaged,
    `etcd-mesos-ctl reseed` starts a new cluster from the newest copy that works
  copy_newer, copy_may_be_newer: >-
    The member with the newest copy cannot become the seed: `etcd-mesos-ctl logs` says why.  Repair that, or name another
    member with `etcd-mesos-ctl reseed -member`
  log_not_read: >-
    [The change log](reseeding.md#what-the-change-log-recovers) may have writes that no survivor has.  Repair the backup
    target, or give the scheduler the private key.  `etcd-mesos-ctl reseed` continues without the stored log
  seed_has_writes, seed_may_have_writes: >-
    The scheduler cannot verify the new cluster.  Repair the network or the agent.  `etcd-mesos-ctl reseed` discards the
    seed of a reseed with its writes, and tries the next member
  data_takes_room: >-
    Add an agent, or wait until the data is deleted.  If you do not need [the writes that it may
    have](reseeding.md#data-that-takes-the-room-of-a-new-member), run `etcd-mesos-ctl release` with the names in the text
  waiting_for_offers, too_few_offers, waiting_for_room: >-
    The text says what excludes agents: make room on them, lower `-sandbox-*-limit`, add agents, or loosen
    `-constraints`.  If it names nothing, there are fewer agents than members, and each runs one.  What is free on an agent
    and not offered is kept back [by Mesos](mesos.md#what-is-offered)
  framework_name_taken: >-
    If it is this very cluster, its record is lost: [rebuild it](#the-record-is-lost).  If it is another one, choose another
    name
  frameworks_hidden: Let the scheduler's principal see all frameworks, by [Mesos' ACLs](mesos.md#access-control-lists)
  waiting_for_agents: "Usually nothing: agents register again after the master has started"
  members_missing: >-
    The scheduler restarts a missing member on its data, or replaces it after `-member-timeout`
  foreign_members: "Somebody added a member by hand: `etcdctl member remove` it"
  no_survivor: >-
    No member answers, and Mesos has lost sight of them.  If they are dead,
    [declare them dead](#members-that-mesos-has-lost-sight-of)
  members_unseen: >-
    Let the scheduler's machine through to the ports that agents offer (31000 to 32000, unless `--resources` says
    otherwise).  Until then nothing is repaired
  quorum_lost, not_serving: See [a majority is lost](#a-majority-is-lost)
  waiting_for_own_data: >-
    Start the agents that it names, activate them again (`REACTIVATE_AGENT`), or make room on them: [the members' data is
    there](mesos.md#members-that-ended-and-their-data)
  too_little_offered: >-
    Free what else has it, lower `-sandbox-*-limit`, or mount the disk with its volume again: then the member goes on
    from its data.  Address and ports have to be the former ones, as the other members know them
  waiting_for_learner: "Nothing: if it does not catch up, another one is tried"
  not_taken_in: >-
    The lines below it say what is in the way; [`-adopt-dry-run`](migrating.md#look-first) says it at once
  outsider_refuses_peers: >-
    Restart the old members one by one with [the right options](migrating.md#look-first).  If only this machine is
    refused, give `-adopt-accept=peers`
  adoption_stopped: >-
    The cluster keeps serving.  If a trial handshake with an old member fails, `status` shows that, too
  last_outsider: Give your clients [the new addresses](discovery.md), then run `etcd-mesos-ctl move-in`
  start_outsider: "Start it with the command in `etcd-mesos-ctl status`, or take it back: `etcd-mesos-ctl replace NAME`"
  outsiders_vote: >-
    Nobody here can tell whether they serve.  Start them again; or end them for good, and
    [declare them dead](#members-that-mesos-has-lost-sight-of)
  moved_out: Stop all schedulers, then [delete the record](migrating.md#out-as-it-serves)
  reseeding: Nothing; [reseeding](reseeding.md) explains the stages
  all_members_gone: See [all members are dead](#all-members-are-dead)
  restoring: Nothing, unless it is `waiting_for_room`
  restore_given_up: "The backup could not be restored: name [another one](restoring.md)"

findings:
  data_loss:
    means: A reseed or an automatic restore may have lost acknowledged writes
    do: >-
      Read `etcd-mesos-ctl incidents`, and tell the cluster's users.  If former members return, you can [recover the
      writes](reseeding.md#recover-lost-writes).  Run `etcd-mesos-ctl acknowledge` to clear the warning
  no_quorum:
    means: A majority of the members is lost.  etcd takes no writes, and no member can be replaced
    do: See [a majority is lost](#a-majority-is-lost)
  dead, silent, starting:
    means: One member does not serve
    do: >-
      As long as the others are a quorum, the scheduler restarts it on its data or replaces it, and
      `etcd-mesos-ctl status` says what is in the way.  If it always happens on the same machine, check that machine.  If the member can't start, the text ends
      with its last output: see [what agents need](production.md#what-agents-need)
  out_of_reach:
    means: "Mesos has lost sight of a member: its agent is down, or cut off from the master"
    do: >-
      Repair the agent.  A member that answers serves on, but can't take backups or be reseeded until then.  One that
      does not is replaced after `-member-timeout`, if the others are a quorum
  learner:
    means: A learner's task ended, or etcd reports a voter as a learner
    do: Nothing
  no_leader, diverging_leaders:
    means: Members answer, but do not agree on a leader
    do: Check the network between members (peer ports), and look for clocks and disks that stall
  term_flapping:
    means: There are elections again and again, though no member started or ended
    do: >-
      Look for [slow disks](etcd.md#slow-disks) and a congested network, or raise
      [`heartbeat-interval`](etcd.md#options)
  stuck_commit_index:
    means: etcd has a leader, but commits no writes
    do: Check the network between members, and whether a majority of the disks is full
  stuck_applied_index:
    means: One member has fallen behind, or is stuck
    do: Check its disk, and its CPU share (`-sandbox-cpu-limit`)
  slow_disk:
    means: A member's fsyncs have taken 100 ms or more for a minute.  If it leads, the scheduler tries to move leadership
    do: Find what else uses that disk, or run `etcd-mesos-ctl replace NAME`; see [slow disks](etcd.md#slow-disks)
  near_quota:
    means: A member's database has 80 % of its quota or more.  At 100 % etcd refuses writes
    do: Delete keys, run `etcd-mesos-ctl defrag`, or raise [the quota](etcd.md#the-quota)
  nospace:
    means: The database has reached etcd's quota, so writes are refused
    do: "`etcd-mesos-ctl defrag`: see [the quota](etcd.md#the-quota)"
  corrupt:
    means: A member's data differs from that of the others, or etcd has raised CORRUPT
    do: If a majority agrees, the scheduler replaces the member and disarms the alarm.  Check that machine's disk and memory.  Otherwise see [corruption](corruption.md#if-no-majority-agrees)
  not_compared:
    means: The members' data could not be compared for ten minutes
    do: The text has each member's error; see [comparing the members](corruption.md#comparing-the-members)
  no_access:
    means: etcd refuses this scheduler.  The cluster serves, but nothing is repaired
    do: Give the scheduler [a user](etcd.md#users-and-roles), or [the authority](tls.md#the-authority) that members trust
  cluster_id_mismatch:
    means: Another cluster answers at a member's address
    do: Find out who else uses that host and port
  etcd_version:
    means: The etcd of `-etcd-bin` can't join the cluster, or can't run on the data of members that ended
    do: Start the scheduler with the version it names; see [which may join](etcd.md#another-version)
  mixed_versions:
    means: Authentication is enabled, and members run both etcd 3.4 and 3.5.  Members with 3.4 store new passwords as empty
    do: Finish the rollout or the adoption.  Then set again every password that was set meanwhile; see [3.4 to 3.5](etcd.md#another-version)
  quota:
    means: The database is larger than the quota of new members, so no member can be replaced
    do: Start the scheduler with a [quota](etcd.md#the-quota) as large as the members have
  record_exposed:
    means: Anybody who reaches ZooKeeper can overwrite the record, and this scheduler's user may not change that
    do: "`setAcl -R PATH digest:USER:HASH:cdrwa,world:anyone:r`, as a user of ZooKeeper who may do that"
  certificate:
    means: >-
      The authority expires soon; or it may not sign for a member's address, so that member cannot start
    do: Give the scheduler [another authority](tls.md#change-to-another-authority)
  principal:
    means: Mesos still knows the cluster without the principal that was given
    do: "[Add it](mesos.md#authentication) before masters demand one; until then all works"
  role:
    means: "`-mesos-role` was changed, and members have volumes that are reserved for the former role"
    do: >-
      Start the scheduler with the former role.  To change it, [roll members
      on](operating.md#roll-members-on-to-something-new) while all of them serve
  closed:
    means: Writes are stopped for a [move to another data centre](disaster-recovery.md), or a restored snapshot had that alarm
    do: >-
      Restore the cluster at the other site, or run `etcd-mesos-ctl reopen`.  The scheduler disarms the alarm of a
      snapshot by itself
  lost_writes:
    means: A member of the former cluster has returned with writes that the reseed or restore left behind
    do: "[List them, and put back the ones you need](reseeding.md#recover-lost-writes), within a day"
  memory:
    means: An agent killed a member for its memory, and the scheduler restarted it with more than `-sandbox-mem-limit`
    do: Raise `-sandbox-mem-limit` and begin a rollout.  Until then, every new member gets the lower limit
  backup:
    means: The last backup failed, or old ones cannot be deleted
    do: The text says what the target answered; see [stores](backups.md#stores)
  drill:
    means: The last restore drill has failed, or drills cannot be run on the scheduler's machine
    do: The text says why; see [restore drills](corruption.md#restore-drills)
  change_log:
    means: Recent writes are not in the change log, so a restore would lack them
    do: The text says why; see [the change log](change-log.md#when-it-cannot-go-on)

# What else `etcd-mesos-ctl status` shows.
figures:
  generation: "How often the cluster was begun anew: a reseed or a restore makes it one more."
  epoch: "How often a scheduler has taken the cluster over; only the one with the highest acts."
  revision: "How often etcd's keys were changed: the highest that any member has reported."
  serving: "The member agrees with a majority on who leads, and answers clients."

# What the events in /v1/events are about, by their kind.
events:
  availability: The verdict in the first line of the status has changed.
  phase: The cluster went on to another phase, and why.
  leader: Another member leads etcd.
  leadership: This scheduler began or ceased to lead, or could not tell for a while.
  master: The Mesos master, and this scheduler's subscription to it.
  record: The record could not be read or written, or was put aside.
  member: A member was added, started, joined or is leaving, counts as dead, or has to hand over leadership.
  order: An operator gave an order, or it has ended; with the name of the token that was shown.
  change: A change of etcd's member list began, or is over.
  reseed: A new cluster is started from a survivor.
  restore: The cluster is made from a backup.
  closure: The cluster is closed for a move to another data centre, or reopened.
  leftover: A former member has returned after a reseed or restore, its data is no longer kept, or its volume stays on an agent that was marked gone.
  backup: A backup was completed, failed or was deleted; or the change log needs one, or cannot be stored.
  defrag: Space was freed in etcd.
  task: What Mesos or an executor reports of a member's task.
  launch: A member's task is launched.
  end: This scheduler kills a task.
  failure: A command failed, or may have failed.

verdicts:
  healthy: Clients can write, and no member has failed.  Planned work may be in progress.
  at_risk: Clients can write, but a member has failed or has different data.
  down: Clients cannot write, as seen from the scheduler's machine.
  unknown: This scheduler cannot test writes, for example because it is a standby or has just started.
  starting: The cluster is being bootstrapped.
  closed: An operator has made the cluster read-only.
  uninstalled: The cluster has been uninstalled, or has moved out.
