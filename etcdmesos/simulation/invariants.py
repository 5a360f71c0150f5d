"""What must always hold for etcd on Mesos, numbered.

What checks them is in `oracles`; nothing is checked here.  docs/invariants.md is made from this.
"""

from __future__ import annotations

import enum

from etcdmesos.simulation.judging import ImpossibleWorld, Runaway, Violation

__all__ = ["ImpossibleWorld", "Invariant", "Runaway", "Violation"]


class Invariant(enum.Enum):
    """By its number, which never changes.  B is for backups, H for healing, L for liveness, M for
    Mesos' API, E for the executor, C for the core."""

    NAMES = (
        "1",
        """A member's name and data are never used by another member: a removed member never comes
        back, a new one never starts on old data.""",
    )
    ONE_CHANGE = (
        "2",
        """At most one membership change is in flight; none but the removal of an unstarted or
        stalled member starts while a member is unstarted or an outcome is unknown.""",
    )
    LEARNERS = (
        "3",
        """Members added after the bootstrap join as learners and are promoted when caught up. A
        dead voter is removed before its replacement is added. A voter is removed only if the voters
        that remain healthy are a quorum of what remains.""",
    )
    SIZE = (
        "4",
        """etcd's list never holds more than cluster-size members (one more while a living one is
        moved). Nothing is launched while the tasks believed or possibly alive and still members,
        plus the pending ones, reach cluster-size. Never two members on one agent unless
        -single-instance-per-slave=false; pending ones count.""",
    )
    PLACES = ("4.1", "No launch breaks a placement constraint: those are hard.")
    INTENT = (
        "5",
        """Intent before effect: no launch, kill, add, remove, promote, hold or seed without the
        record that says so being durable. Takeover is sync, read, compare-and-set the record with
        epoch + 1, SUBSCRIBE, and only then act.""",
    )
    FENCED = (
        "5.1",
        """Record writes are fenced by version, Mesos calls by Mesos-Stream-Id, executor messages by
        epoch. At most one already released etcd call of a deposed scheduler may arrive late, and
        it is harmless: it names an exact member id, or adds only a learner.""",
    )
    FAILED_OVER = (
        "5.2",
        """Any number of schedulers; one acts, the rest stand by and take over. A second scheduler
        with the same name never kicks the first one off the master.""",
    )
    LINKS = (
        "6",
        """Without the Mesos master, the ZooKeeper session or a finished reconciliation, nothing is
        changed; but members that ended go on from their data before every other task was spoken
        of. A reconciled UNKNOWN is accounted for; it is not dead. Who ends asks for nothing
        else.""",
    )
    RESEED = (
        "7",
        """Reseed only after quorum has been gone without a break: no survivor reports a leader,
        no probe commits, and Mesos or the executors confirm it by a path other than the probes.
        Only time watched by a connected holder counts. Proven safe, it goes ahead once the dead
        voters' data is gone, or after -reseed-timeout. Not proven, with -reseed-policy=timeout
        it goes ahead after -reseed-timeout once Mesos reports every other such voter
        UNREACHABLE, LOST or UNKNOWN on an agent that is not registered, and says that a second
        cluster may serve; otherwise it waits for the operator. Every reseed says that
        acknowledged writes may be missing, and from which revision.""",
    )
    SEED = (
        "8",
        """Reseeding touches nothing it can't put back. Hold, then seed: any sign of the old quorum
        before the seed starts releases the holds. The seed's data directory is set aside by rename,
        never changed; the seed starts from a snapshot restored under a new token, so it has a new
        cluster id and no old member can join it. --force-new-cluster is only ever run on a copy.
        Announced only when it shows exactly one member, itself, and commits a probe. A failed seed
        is confirmed stopped before the next attempt, which is a new generation.""",
    )
    BOOTSTRAP = (
        "9",
        """A cluster that has ever served is never bootstrapped empty again, nor is one that a
        scheduler was waiting for. Before any bootstrap the scheduler reads the master's state and
        waits until the master has no recovered agents outstanding.""",
    )
    WRITES = ("10", "A write that etcd acknowledged survives the loss of any minority.")
    NEWEST_COPY = (
        "10.1",
        """An acknowledged write is missing only if faults destroyed every copy of it, or kept all
        of them unreachable for as long as the reseed policy waits, or an operator accepted the
        loss. No reseed or automatic restore replaces a majority whose data is intact and reachable.
        No revision is issued twice where the restore tool can raise revisions.""",
    )
    STRAYS = (
        "11",
        """A task the record does not know is never ignored. It is killed if it belongs to the past,
        unless it has the newest copy. One that is newer than the record stops all changes.""",
    )
    BACKUPS = (
        "12",
        """A backup counts only when its hash was verified at the destination; an older one is
        deleted only after that. One at a time, of a voter that has all that was published; a
        failing one blocks nothing else.""",
    )
    CHANGE_LOG = (
        "12.1",
        """The change log holds exactly what the cluster committed. A restored moment has every
        write up to it and none after it. A restore of the newest backup, and a reseed, lose no
        write that the log has. No segment is deleted that the newest backup needs. Once faults
        stop, every acknowledged write becomes restorable. An undisturbed follower stores few empty
        segments and requests few backups. A log that is marked as closed lacks no write.""",
    )
    SERVING = (
        "14",
        """A member that serves is not removed because Mesos lost sight of it. Nothing this product
        does leaves a cluster with fewer serving voters than before, except the step in which a
        member is exchanged for one that serves already, a shrink that the operator ordered, or one
        planned restart at a time that leaves a quorum.""",
    )
    RESTORE = (
        "B4",
        """Restored is only what is lost, or what the operator sets back once it was backed up; from
        a backup that counts, when asked or allowed to, and once: read back, fetched, verified,
        seeded under a new token, generation and cluster id. An older one only when that is allowed.
        A bad file can't loop; where nothing comes of it, all is as it was, nothing is begun empty,
        and why() says what was wrong.""",
    )
    REPLACED = (
        "H1",
        """An unreachable or silent member is replaced only after -member-timeout, while a quorum
        holds, and never let in again. A member that merely lost quorum is never killed for it.
        Unanswered for the grace period + 5 s, a KILL becomes a SHUTDOWN of the executor.""",
    )
    PAUSED = (
        "15",
        """While the scheduler is paused, no member is launched, killed, added, promoted or removed,
        and no reseed or restore begins; what was in flight is finished first.""",
    )
    VOLUMES = (
        "16",
        """A persistent volume is for one member, and for one task at a time; that of a removed
        member is never used again. A volume is destroyed only if it holds neither a listed member's
        data nor, for a day, acknowledged writes that the cluster lacks, or if an operator accepts
        the loss. An uninstall leaves no volume and no reservation.""",
    )
    DRAINED = (
        "17",
        """A member on an agent that is drained serves on until the scheduler ends its task, and the
        scheduler knows that another one is to take its place.""",
    )
    UNDONE = (
        "18",
        """While a rollout is undone, members are launched with what they had before it, and it is
        over once all have that again; nobody else gets what was given up.""",
    )
    MAINTENANCE = (
        "19",
        """A member on a machine that the maintenance schedule names is to leave it, whatever
        becomes of Mesos' inverse offers.""",
    )
    OUTSIDE = (
        "20",
        """Members outside are exchanged one for one, and the last one only on the operator's word.
        While one of them votes nothing is reseeded, as nobody here can hold it.""",
    )
    CORRUPTION = (
        "21",
        """A member is marked as corrupt only if its data differs from a majority's, or if etcd's
        alarm names it and no voter's data differs. It gives no backups, is a seed only if the
        operator names it, and is replaced. Its data is kept for a day. The CORRUPT alarm is
        disarmed only when no voter's data differs. No member is added while the voters are known to
        disagree.""",
    )
    HEALTHY = (
        "L1",
        "Healthy: as many voters as wanted serve, agree on a stable leader, and commit proposals.",
    )
    LIVENESS = (
        "L2",
        """Once faults stop and enough offers come, the cluster is healthy with N voters within a
        bounded number of steps.""",
    )
    WHY = ("L3", "At any moment why() gives, in one sentence, what it is waiting for.")
    OFFERS = ("M1", "An offer is used only while it stands: not rescinded, not used, not returned.")
    UPDATES = (
        "M2",
        """A status update is acknowledged after the model has taken it in and its effect is
        durable; it is kept and sent again until the agent has acknowledged it.""",
    )
    EXECUTOR = (
        "E1",
        """A terminal status goes out only after etcd has been reaped. There are never two etcds of
        one executor. RUNNING is said of a voter that knows a leader. A member that has run before
        starts on its own data or not at all; one that was launched to restore a backup never starts
        without it; one that is held, or was removed, does not start.""",
    )
    CORE = ("C", "The core raises nothing: an event that cannot be taken in is a bug.")

    def __init__(self, number: str, quote: str) -> None:
        self.number = number
        self.quote = " ".join(quote.split())

    def __str__(self) -> str:
        return f"invariant {self.number}"
