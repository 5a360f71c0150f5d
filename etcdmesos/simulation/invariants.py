"""What must always hold for etcd on Mesos, numbered.

The checks are in `oracles`.  docs/internals/invariants.md is generated from this file.
"""

import enum

from etcdmesos.simulation.judging import ImpossibleWorld, Runaway, Violation

__all__ = ["ImpossibleWorld", "Invariant", "Runaway", "Violation"]


class Invariant(enum.Enum):
    """Numbered by position, so add a new invariant at the end."""

    NAMES = """A member's name and data are never reused. A removed member never rejoins, and a new
        member never starts on old data."""
    ONE_CHANGE = """At most one membership change is in progress. While a member has not started or
        the outcome of a change is unknown, the only change allowed is the removal of an unstarted
        or stalled member."""
    LEARNERS = """After the bootstrap, new members join as learners and are promoted when they have
        caught up. A dead voter is removed before its replacement is added. A voter is removed only
        if a quorum of the remaining voters is healthy."""
    SIZE = """etcd's member list never exceeds the cluster size, except by one while a running
        member is replaced. No task is launched if the members' running, possibly running and
        pending tasks already reach that size. Two members, including pending ones, never share an
        agent unless -single-instance-per-slave=false."""
    INTENT = """Intent before effect: the scheduler saves every launch, kill, addition, removal,
        promotion, hold and seed in the record before it sends the command. A new scheduler acts
        only after it has synced and read the record, raised the epoch by one with a
        compare-and-set, and subscribed to Mesos, in that order."""
    LINKS = """The scheduler changes nothing without the Mesos master, a ZooKeeper session and a
        finished reconciliation. The exception is that members that have exited may restart with
        their data before the other tasks are reconciled. A task reported as UNKNOWN counts as
        reconciled, but not as dead. While a quorum serves, so does a task that the master has not
        reported for 15 s, and no reseed relies on that. A scheduler that is exiting sends no other
        command."""
    RESEED = """A reseed starts only after an uninterrupted loss of quorum: no survivor reports a
        leader, no probe commits, and Mesos or the executors confirm the loss independently of the
        probes. Time counts only while the active scheduler is connected. A reseed that is proven
        safe proceeds when the dead voters' data is gone, or after -reseed-timeout. With
        -reseed-policy=timeout, an unproven reseed proceeds after -reseed-timeout, and warns that a
        second cluster may be serving. Mesos must first report every voter that may still serve as
        UNREACHABLE, LOST, or UNKNOWN on an unregistered agent. Any other reseed waits for the
        operator. Every reseed reports the revision after which acknowledged writes may be
        missing."""
    SEED = """A reseed changes nothing that it cannot undo. It first holds the survivors, and
        releases them if there is any sign of the old quorum before the seed member starts. The seed
        member's data directory is renamed and never modified. The member starts from a snapshot
        restored with a new token, so it has a new cluster ID and no former member can join it.
        --force-new-cluster is run only on a copy. The seed member is announced only after it lists
        itself as the only member and commits a probe. A failed seed member is confirmed stopped
        before the next attempt, which uses a new generation."""
    BOOTSTRAP = """An empty cluster never replaces a cluster that has served, or one that a
        scheduler was waiting for. Before a bootstrap, the scheduler reads the master's state and
        waits until the master expects no more agents to register again. Without a record, it also
        waits while it sees backups of a cluster with its name that was never uninstalled or
        replaced."""
    WRITES = "A write that etcd acknowledged survives the loss of any minority."
    STRAYS = """A task that is not in the record is never ignored. An outdated task is killed,
        unless it has the newest copy of the data, or is first asked whose data it has. A task that
        is newer than the record blocks all changes."""
    BACKUPS = """A backup is valid only after its hash has been verified at the target. Older
        backups are deleted only after that. Backups are taken one at a time, from a voter that has
        every published revision. A failing backup blocks nothing else."""
    RESTORE = """A restore replaces only a lost cluster, or a running cluster at the operator's
        request and after an undo backup. It runs once, and only if requested or allowed by the
        flags. It reads back, fetches and verifies a valid backup, and starts it with a new token,
        generation and cluster ID. It falls back to an older backup only if that is allowed. A
        damaged file never causes endless retries. A failed restore changes nothing and starts no
        empty cluster, and the status gives the reason."""
    SERVING = """A serving member is not removed just because Mesos cannot reach it. etcd-mesos
        reduces the number of serving voters in only three cases: to remove a member whose
        replacement is already serving, to shrink the cluster at the operator's request, and for one
        planned restart at a time that leaves a quorum."""
    PAUSED = """While the scheduler is paused, no member is launched, killed, added, promoted or
        removed, and no reseed or restore starts. A change in progress finishes before the pause
        begins."""
    VOLUMES = """A persistent volume belongs to one member, and is used by one task at a time. A
        removed member's volume is never reused. Unless an operator accepts the loss, a volume is
        kept while it holds a listed member's data, or the last copy of acknowledged writes that the
        cluster lacks. Another owner's disk is never emptied. An uninstall leaves no other volume
        and no reservation."""
    DRAINED = """A member on a draining agent keeps serving until the scheduler stops its task. The
        scheduler marks that member for replacement."""
    UNDONE = """While a rollout is being undone, members are launched with their previous settings.
        The undo finishes when all members have those settings again. No further member gets the
        abandoned settings."""
    MAINTENANCE = """A member on a machine in the maintenance schedule is marked for replacement,
        regardless of Mesos' inverse offers."""
    OUTSIDE = """External members are replaced one at a time, and the last one only when the
        operator confirms. There is no reseed while an external member is a voter, because the
        scheduler cannot stop it."""
    CORRUPTION = """A member is marked as corrupt only if its data differs from a majority's, or if
        etcd's alarm names it and no voter's data differs. A corrupt member is replaced, and its
        data is kept for a day. It is not used for backups, and becomes a seed member only if the
        operator names it. The CORRUPT alarm is disarmed only when no voter's data differs. No
        member is added while the voters are known to disagree."""
    NEWEST_COPY = """An acknowledged write is lost only if faults destroyed every copy of it, if all
        copies were unreachable for as long as the reseed policy waits, or if an operator accepted
        the loss. No reseed or automatic restore replaces a majority whose data is intact and
        reachable. The last copy of such a write is never destroyed without an operator's consent.
        No revision is issued twice."""
    CHANGE_LOG = """The change log holds exactly what the cluster committed. A point-in-time restore
        has every write up to that point and none after it. Neither a reseed nor a restore of the
        newest backup loses a write that is in the log. Segments that the newest backup needs are
        never deleted. Once faults stop, every acknowledged write becomes restorable. Without
        faults, the scheduler stores few empty segments and requests few backups. A log that is
        marked as closed contains every write."""
    REPLACED = """An unreachable or silent member is replaced only after -member-timeout, and only
        while the cluster has a quorum. It never rejoins. A member is never killed just because it
        lost quorum. If a KILL is unanswered for the grace period plus 5 s, the scheduler sends a
        SHUTDOWN to the executor."""
    PLACES = "No launch violates a placement constraint."
    FENCED = """Record writes are fenced by version, Mesos calls by Mesos-Stream-Id, and executor
        messages by epoch. At most one etcd request from a previously active scheduler can arrive
        late. That request is harmless, because it names an exact member ID or only adds a
        learner."""
    FAILED_OVER = """Any number of schedulers can run. One is active, and the others are standbys
        that can take over. A second scheduler with the same name never disconnects the first from
        the master."""
    OFFERS = "An offer is never used after it has been rescinded, accepted or declined."
    UPDATES = """The scheduler acknowledges a status update only after it has processed the update
        and saved its effect. Only the end of a task whose sandbox may be needed waits longer. An
        executor resends each update until the agent acknowledges it."""
    EXECUTOR = """An executor sends a terminal status only after it has reaped etcd. It never runs
        two etcd processes at once. It reports RUNNING only for a voter that knows a leader. A
        member that has run before starts only with its own data. A member that was launched to
        restore a backup never starts without that backup. A held or removed member does not
        start."""
    CORE = "The core never raises an exception. An event that it cannot process is a bug."
    HEALTHY = """A cluster is reported healthy only if the configured number of voters are serving,
        agree on a stable leader, and commit proposals."""
    LIVENESS = """Once faults stop and enough offers arrive, the cluster becomes healthy at its
        configured size within a bounded number of steps."""
    WHY = "The scheduler can always say in one sentence what it is waiting for."
    HEADLINE = """What the first line of the status says about writes agrees with what clients
        experience, within the delay of the probes."""
    PROXY = """A proxy never serves any cluster but its own. Once faults stop, it serves
        whenever its cluster does."""
    STUCK = """A member that applies no writes does not count as serving, and no other voter is
        stopped for planned work meanwhile."""
    SLOW = """Only a member that really is slow is replaced, or loses the leadership, for slowness.
        Slow disks on all members cause no replacement and no reseed."""
    HARMLESS = """Without a fault or an operator's request, no client is disconnected, no member is
        stopped or removed, and the leadership is not moved, except for the daily check of a large
        database's leader. A large database and a heavy load are not faults."""
    ADVICE = """Once faults stop, an operator who does only what the status advises gets a cluster
        with the newest usable copy. An advised command is not refused."""
    APPLIED = """Members are launched with the applied settings, whichever scheduler is active,
        unless a rollout has failed or is being undone.  A member that restarts without a request
        keeps its options."""
    LOSSES_SHOWN = "The operator is told of every acknowledged write that the cluster has lost."
    ONE_CLUSTER = """One cluster serves. A replaced cluster accepts writes only if the operator took
        that risk by a policy or a command, and not once faults have stopped."""
    OTHERS = """Nothing that belongs to another framework is deleted or written to. Nothing we send
        aborts a Mesos master or agent."""

    def __init__(self, text: str) -> None:
        self.position = len(type(self).__members__) + 1
        """The place in the list, counted from 1, which the docs and violations show."""
        self.quote = " ".join(text.split())
        """The invariant's text on one line."""

    def __str__(self) -> str:
        return f"invariant {self.position}"
