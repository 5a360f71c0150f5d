"""Runs one world from start to end.  Such a run is called a schedule.

First, faults are injected while the oracles check what happens.  Then all faults stop.  Within a
time limit, the cluster must become healthy, or report that it needs an operator.  Finally, a
cluster with volumes is uninstalled, which must leave nothing behind.
"""

import math
from collections import Counter
from collections.abc import Callable

from etcdmesos.cluster.corruption.schedule import MAX_STRETCH
from etcdmesos.cluster.migration.failures import adoption_retry_blocker
from etcdmesos.cluster.migration.members import uninstall_blocker
from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.state.events import UninstallAsked
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.why import why
from etcdmesos.simulation.engine.virtual_world import PICK_RANGE, inject_random_faults
from etcdmesos.simulation.faults import registered
from etcdmesos.simulation.invariants import ImpossibleWorld, Runaway, Violation
from etcdmesos.simulation.observers import outside_watch
from etcdmesos.simulation.options import Cores, Options
from etcdmesos.simulation.oracles.change_log import unrestorable_problem
from etcdmesos.simulation.oracles.corruption import corruption_problem
from etcdmesos.simulation.oracles.promises import (
    SEVERAL_DISASTERS,
    Loss,
    missing_writes,
    why_not_recovered,
)
from etcdmesos.simulation.oracles.writes import liveness_problem
from etcdmesos.simulation.outcome import Outcome, Report, Script
from etcdmesos.simulation.world import World

__all__ = ["Outcome", "Report", "Script", "healthy", "run", "run_scenario", "settle", "uninstall"]


STARTUP_TIMEOUT_SECONDS = 60.0
"""How long the first phase waits for a healthy cluster before faults begin anyway."""
SETTLE_TIMEOUT_SECONDS = 1500.0
"""The time limit for recovery.

It allows for a few abandoned bootstraps (180 s each), the pauses between them (up to 120 s), and
the wait for missing agents (600 s).
"""
POLL_SECONDS = 1.0
LAST_BACKUP_SECONDS = 120.0
UNINSTALL_TIMEOUT_SECONDS = 600.0
RESTORE_POINTS_TO_FETCH = 8
"""The number of past points in time that the operator fetches at the end of a run."""
STABLE_SECONDS = 4.0
"""A world counts as settled only if it is still settled after this time."""


def run(
    options: Options,
    cores: Cores | None = None,
    write: Callable[[str], object] | None = None,
    script: Script | None = None,
) -> Outcome:
    """Run the simulated world that `options` describes.

    `cores` is the code under test, by default the real one.  `write` receives each trace line.
    A `script` replaces the random faults.
    """
    world = World(options, cores, write)
    world.observer.harm.sees_all_faults = True
    world.counts_disasters = True

    def scenario() -> None:
        world.start()
        if script is None:
            _inject_faults(world)
        else:
            _follow(world, script)
        settle(world)
        _finish_migration(world)
        # With persistent volumes, also check that an uninstall leaves nothing behind.
        record = world.ledger.saved_record
        if (
            world.initial_settings.volumes
            and record is not None
            and record.framework_id
            and not uninstall_blocker(record)
        ):
            _wait_for_agents(world)
            uninstall(world)

    return run_scenario(world, scenario)


def run_scenario(world: World, scenario: Callable[[], None]) -> Outcome:
    """Call `scenario`, which drives `world`, and return the outcome with any violation."""
    violation = oracle = ""
    try:
        scenario()
    except Violation as error:
        violation = str(error)
        oracle = error.oracle
        world.say("violation", violation)
    except Runaway as error:
        violation = f"{error}"
        oracle = "it_does_not_spin"
    except ImpossibleWorld as error:
        violation = f"bug in the simulation itself: {error}"
        oracle = "the_world_is_possible"
    return Outcome(
        options=world.options,
        violation=violation,
        oracle=oracle,
        simulated_seconds=world.clock.now,
        steps=world.steps,
        faults=world.faults_injected,
        faults_skipped=world.faults_skipped,
        phases=world.ledger.phases,
        checks=world.ledger.checks,
        writes=world.workload.acknowledged,
        disasters=world.disasters(),
        missing_writes=world.missing_writes,
        not_recovered=world.not_recovered,
        script=Script(tuple(world.fault_times), world.healed_at or world.clock.now + POLL_SECONDS),
    )


def _inject_faults(world: World) -> None:
    """Inject the faults that must be active from the start, and then the random ones.

    Unless `options.early` is set, wait for a healthy cluster in between.
    """
    for kind in (registered()[name] for name in world.options.faults):
        # `opens` marks a fault that is also injected once at the start of the run.
        if kind.opens:
            world.inject(kind(pick=world.seed, seconds=world.options.fault_seconds))
    if not world.options.early:
        wait_for_startup(world)
        world.run(world.options.first_writes * world.options.write_pause)
    limit = 1 if world.options.one_disaster else math.inf
    inject_random_faults(world, world.options, registered(), lambda f: world.disasters(f) <= limit)


def _follow(world: World, script: Script) -> None:
    """Inject each of the script's faults at its time, and run until its end."""
    for time, fault in script.faults:
        if time > world.clock.now:
            world.clock.run_until(time)
        world.inject(fault)
    world.clock.run_until(script.end)


def wait_for_startup(world: World) -> None:
    """Run a new world until its cluster is healthy, or until STARTUP_TIMEOUT_SECONDS."""
    world.clock.run_while(lambda: not healthy(world), STARTUP_TIMEOUT_SECONDS)


def healthy(world: World) -> bool:
    """Return whether the active scheduler reports a healthy cluster."""
    model = world.scheduler.model
    return model is not None and model.phase == "healthy"


def settle(world: World, within: float = SETTLE_TIMEOUT_SECONDS) -> None:
    """Stop all faults, and require a valid final state `within` seconds.  Raises Violation."""
    world.heal()
    _run_until_settled(world, until=world.clock.now + within)
    if world.options.database_keys and world.observer.damage.detectably_corrupt_voters():
        # A large database is compared less often, so its wrong value is found that much later.
        longest_interval = MAX_STRETCH * world.settings.compare_interval
        _run_until_settled(world, until=world.clock.now + longest_interval)
    world.check()
    settled = world.observer.final_state()
    if world.trace.on and settled.model is not None:
        world.say("at rest", f"{settled.model.phase}: {why(settled.model, settled.now)}")
    # Let the oracles check the final data, state and change log.
    world.missing_writes = _count_missing_writes(world)
    outside_watch.read_status(world, settled.model, settled.now)
    world.see(world.observer.final_data())
    world.see(settled)
    if (log := world.observer.log.final_state()) is not None:
        world.see(log)
        _fetch_restore_points(world)
    tried = outside_watch.try_write(world, copy_is_left=set(world.missing_writes) == {Loss.DOWN})
    world.see(tried)
    world.not_recovered = "" if tried.succeeded else why_not_recovered(world.ledger, tried)
    if settled.model is not None and liveness_problem(settled, settled.model):
        world.not_recovered = SEVERAL_DISASTERS  # in any other run, that was a violation


def _count_missing_writes(world: World) -> dict[str, int]:
    losses = missing_writes(world.ledger, world.observer.final_data()).values()
    return dict(Counter(loss.value for loss, _ in losses))


def _run_until_settled(world: World, until: float) -> None:
    """Run until the world is settled twice, STABLE_SECONDS apart, or the time is `until`."""
    while world.clock.now < until:
        model = world.scheduler.model
        if model is not None and adoption_retry_blocker(model) is not None:
            # The faults made the scheduler stop adopting an external cluster, so resume that.
            world.operator.resume()
        if _is_settled(world):
            world.run(STABLE_SECONDS)
            if _is_settled(world):
                return
        world.run(POLL_SECONDS)


def _fetch_restore_points(world: World) -> None:
    """Fetch the end of the change log and some past points in time, for the oracles to check."""
    world.operator.fetch()
    for _ in range(RESTORE_POINTS_TO_FETCH if world.ledger.acknowledged else 0):
        pick = world.observer.log.random.randrange(PICK_RANGE)
        world.operator.fetch(world.operator.choose_restore_moment(pick))


def _finish_migration(world: World) -> None:
    """Move a half-migrated cluster into Mesos, because external members block an uninstall."""
    model = world.scheduler.model
    if model is not None and model.phase == "healthy" and model.record.move is not None:
        assert world.outsiders is not None
        world.outsiders.move_in()
        world.run(POLL_SECONDS)
        settle(world)


def _wait_for_agents(world: World) -> None:
    """Let all agents register again, because a rebuilt record may not know of their volumes."""
    outages = [world.observer.copies.reachability.outage(agent) for agent in world.mesos.agents]
    until = world.clock.now + STARTUP_TIMEOUT_SECONDS
    world.clock.run_while(lambda: any(outage.ongoing for outage in outages), until)


def uninstall(world: World) -> None:
    """Uninstall the cluster, and require that nothing is left.  Raises Violation."""
    began_at, until = world.clock.now, world.clock.now + UNINSTALL_TIMEOUT_SECONDS
    _, keys = world.observer.copies.serving_cluster()
    takes_backup = False
    while world.clock.now < until:
        record = world.ledger.saved_record
        if record is not None and record.uninstalled_by is not None:
            break
        if record is not None and not record.uninstalling:
            closure = record.closure  # an earlier fault may still reopen the cluster
            is_closing = closure is not None and closure.then_uninstall and not closure.reopening
            takes_backup = is_closing and world.clock.now < began_at + LAST_BACKUP_SECONDS
        if not (takes_backup or (record is not None and record.uninstalling)):
            # The second request follows the advice of a refusal, or of a backup that is stuck.
            name, is_first = world.settings.cluster_name, world.clock.now == began_at
            world.operator.send(UninstallAsked, cluster=name, without_backup=not is_first)
        # A deactivated agent offers no volumes, so the scheduler could only name them.
        for agent in filter(world.mesos.is_deactivated, world.mesos.agents):
            world.mesos.reactivate_agent(agent)
        world.operator.give_up_lost_agents()
        world.run(POLL_SECONDS)
    world.run(STABLE_SECONDS)
    world.check()
    last_keys = (key for key, write in world.ledger.acknowledged.items() if write.at >= began_at)
    promised = frozenset((*(keys or ()), *last_keys) if takes_backup else ())
    world.see(world.observer.state_after_uninstall(promised))


def _is_settled(world: World) -> bool:
    """Return whether the world has reached a valid final state.

    If it never does, the oracles report what is wrong.
    """
    model = world.scheduler.model
    if model is None:
        return False
    if world.proxy is not None and world.proxy.application.is_waiting():
        return False
    state = world.observer.final_state()
    if liveness_problem(state, model) or corruption_problem(state, model):
        return False
    is_operated = state.operator and not model.record.uninstalling
    if state.corrupt_alarm and is_operated:
        return False  # the operator has yet to disarm it
    must_recover = is_operated and not world.ledger.data.several_disasters
    if must_recover and not state.commits and set(_count_missing_writes(world)) == {Loss.DOWN}:
        return False
    if state.lost_majority and external_members(model.record):
        return False  # the operator may yet declare the external members dead, to recover
    # Exactly one scheduler must be active, and the cluster not closed to writes (`closure`).
    if state.leaders != 1 or model.record.closure is not None:
        return False
    log = world.observer.log.final_state()
    if log is not None and unrestorable_problem(world.ledger, log):
        return False
    no_stray_tasks = all(
        model.record.member_of_task(task) or _only_keeps_data(model, task) for task in state.alive
    )
    all_updates_delivered = not state.unsaid
    # While a lost record is being rebuilt, it cannot tell which tasks are strays.
    return (model.rebuilding or no_stray_tasks) and all_updates_delivered


def _only_keeps_data(model: Model, task_id: str) -> bool:
    """Return whether the task only keeps a former member's data beside a healthy cluster.

    Unless the data is damaged, it must have been measured, and backed up if backups are enabled.
    """
    leftover = model.record.leftover_of_task(task_id)
    if leftover is None or leftover.released or model.phase != "healthy":
        return False
    is_saved = model.settings.backups is None or bool(leftover.backup)
    return bool(leftover.removed_as_corrupt or leftover.failure or (leftover.revision and is_saved))
