"""The cases of the record sweep, and how one is run.

After a reseed or restore, the record is replaced by an earlier version, or deleted.  At that moment
the old members' machines return, as they would with ZooKeeper's old majority.
"""

import itertools
import traceback
from collections.abc import Callable, Iterator, Mapping
from functools import cache

from attrs import astuple, evolve, frozen

from etcdmesos.cluster.state.settings import ReseedPolicy
from etcdmesos.errors import BadUsage
from etcdmesos.simulation import schedule
from etcdmesos.simulation.invariants import ImpossibleWorld, Invariant, Runaway, Violation
from etcdmesos.simulation.options import Cores, Options
from etcdmesos.simulation.sweep.operations import PLAIN
from etcdmesos.simulation.sweep.record_judge import JUDGE_ORACLES, RecordJudge, served_keys
from etcdmesos.simulation.sweep.recoveries import RECOVERIES, Recovered, recover
from etcdmesos.simulation.world import World

EXAMPLE = "record-reseed-cut/alone/volumes/no-backups/before/late"
MEMBERS = ("alone", "joined")
STORAGES = ("sandboxes", "volumes")
BACKUPS = ("no-backups", "backups")
SEED_ABSENCE_SECONDS: Mapping[str, float] = {
    "runs": 0.0,
    "reboots": 0.0,  # and so do all other machines
    "late": 30.0,  # only its agent is down
    "off": 150.0,
    "long-off": 1300.0,  # the scheduler's longest wait for a member is 1,200 s
}
"""What can happen to the seed when the record is replaced, and for how long it is away."""
RETURN_SECONDS = 30.0
"""The operator gives the seed's agent this long to register before taking any last resort."""
QUIET_SECONDS = 150.0
"""A case ends when a healthy cluster has not changed for this long.

That is more than Mesos needs to give up an agent, plus -member-timeout and -reseed-timeout.
"""
POLL_SECONDS = 5.0


@frozen
class Setup:
    """A recovery, and the world in which it happens."""

    operation: str
    members: str
    """Whether the seed is still alone when the record is replaced."""
    storage: str
    backups: str

    def options(self) -> Options:
        """Return the world's options."""
        spare_agents = 0 if self.members == "alone" else 2
        return evolve(
            PLAIN,
            agents=RECOVERIES[self.operation].agents_without_spares + spare_agents,
            static_clients=False,
            reseed_policy=ReseedPolicy.TIMEOUT,  # so that an old majority is left
            volume_size=4096.0 if self.storage == "volumes" else 0.0,
            backup_interval=1800.0 if self.backups == "backups" else 0.0,
        )

    def recover(self, world: World) -> Recovered:
        """Run the recovery in `world`, which is new and has this setup's options."""
        return recover(world, RECOVERIES[self.operation], seed_alone=self.members == "alone")


@frozen
class RecordCase:
    """One earlier version of the record after one recovery."""

    setup: Setup
    version: str
    seed_fate: str
    """A key of `SEED_ABSENCE_SECONDS`."""

    def __str__(self) -> str:
        return "/".join((*astuple(self.setup), self.version, self.seed_fate))


def parse(text: str) -> RecordCase:
    """Parse a case such as `EXAMPLE`.  Raises BadUsage."""
    parts = text.split("/")
    if len(parts) != 6:
        raise BadUsage(f"{text!r} is not a valid case: use the form {EXAMPLE}")
    operation, members, storage, backups, version, seed_fate = parts
    _check_choice(operation, tuple(RECOVERIES))
    _check_choice(members, MEMBERS)
    _check_choice(storage, STORAGES)
    _check_choice(backups, _backup_choices(operation))
    _check_choice(seed_fate, tuple(SEED_ABSENCE_SECONDS))
    setup = Setup(operation, members, storage, backups)
    _check_choice(version, _version_names(setup))
    return RecordCase(setup, version, seed_fate)


def _check_choice(value: str, choices: tuple[str, ...]) -> None:
    if value not in choices:
        raise BadUsage(f"{value!r} must be one of {', '.join(choices)}")


def _backup_choices(operation: str) -> tuple[str, ...]:
    return ("backups",) if RECOVERIES[operation].needs_backups else BACKUPS


@cache
def _version_names(setup: Setup) -> tuple[str, ...]:
    """Return the names of the versions that the record goes through in this recovery."""
    return tuple(setup.recover(World(setup.options(), oracles=False)).versions)


def cases(operation: str) -> Iterator[RecordCase]:
    """Yield the cases of one recovery."""
    for members, storage, backups in itertools.product(
        MEMBERS, STORAGES, _backup_choices(operation)
    ):
        setup = Setup(operation, members, storage, backups)
        for version, seed_fate in itertools.product(_version_names(setup), SEED_ABSENCE_SECONDS):
            yield RecordCase(setup, version, seed_fate)


def run(
    case: RecordCase, cores: Cores | None = None, write: Callable[[str], object] | None = None
) -> schedule.Outcome:
    """Run a recovery, replace the record, let the world settle, and return the outcome.

    `cores` is the code under test, by default the real one.  `write` gets the trace.
    """
    outcome = _run_in(World(case.setup.options(), cores, write), case)
    if outcome.oracle in ("", *JUDGE_ORACLES):
        return outcome
    # Another oracle has ended the run, which must not hide what becomes of the writes.
    rerun = _run_in(World(case.setup.options(), cores, oracles=False), case)
    verdict = rerun.violation.partition("\n")[0] or "every write is served, or kept and reported"
    return evolve(
        outcome,
        violation=f"{outcome.violation}\n  without that oracle: {verdict}",
        writes_to_old_data=rerun.writes_to_old_data,
    )


def _run_in(world: World, case: RecordCase) -> schedule.Outcome:
    judge: RecordJudge | None = None

    def scenario() -> None:
        nonlocal judge
        recovered = case.setup.recover(world)
        judge = RecordJudge(world, recovered.cluster_id)
        _replace_record(world, case, recovered)
        for _ in range(int(SEED_ABSENCE_SECONDS[case.seed_fate] / POLL_SECONDS)):
            world.run(POLL_SECONDS)
            judge.read_status()
        world.mesos.power_on(recovered.seed_host)
        world.mesos.start_agent(recovered.seed_host)
        world.run(RETURN_SECONDS)
        world.heal()  # from now on, the operator follows all advice, including last resorts
        _run_until_quiet(world)
        judge.check()
        schedule.settle(world)

    outcome = schedule.run_scenario(world, lambda: _report_exceptions(scenario))
    writes_to_old_data = judge.count_writes_to_old_data() if judge else 0
    world.say("clients", f"the old data has acknowledged {writes_to_old_data} more writes")
    return evolve(outcome, writes_to_old_data=writes_to_old_data)


def _report_exceptions(scenario: Callable[[], None]) -> None:
    """Call `scenario`, and turn an exception into a Violation, so that the sweep continues."""
    try:
        scenario()
    except Violation, Runaway, ImpossibleWorld:
        raise
    except Exception as error:
        raise Violation(Invariant.CORE, "nothing_raises", traceback.format_exc(-3)) from error


def _replace_record(world: World, case: RecordCase, recovered: Recovered) -> None:
    """Put the earlier record back, and bring back all machines except perhaps the seed's."""
    mesos = world.mesos
    world.say("fault", f"the record is now {case.version!r}; the seed: {case.seed_fate}")
    world.faults_injected["RecordReplaced"] = 1
    if case.seed_fate == "reboots":
        for agent in mesos.agents:
            mesos.power_off(agent)
    world.network.heal_all()
    for agent in mesos.agents:
        mesos.power_on(agent)
    if case.seed_fate == "late":
        mesos.kill_agent(recovered.seed_host)
    elif case.seed_fate in ("off", "long-off"):
        mesos.power_off(recovered.seed_host)
    # The master's election is in ZooKeeper, too.  A new master knows only the agents that return.
    mesos.fail_over(down=1.0)
    world.records.restore(recovered.versions[case.version])
    world.operator.rebuild_when_asked()


def _run_until_quiet(world: World) -> None:
    """Run until a healthy cluster has not changed for QUIET_SECONDS, or the time limit is over."""
    deadline = world.clock.now + schedule.SETTLE_TIMEOUT_SECONDS
    changed_at = world.clock.now
    previous = None
    while world.clock.now < min(deadline, changed_at + QUIET_SECONDS):
        world.run(POLL_SECONDS)
        record = world.ledger.saved_record
        current = record and (record.members, record.leftovers, record.former_volumes)
        if current != previous or not schedule.healthy(world) or served_keys(world) is None:
            changed_at = world.clock.now
        previous = current
