"""A member keeps its options when it restarts, unless the operator requests the restart."""

import pytest

from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.rollout.running import outdated_voters
from etcdmesos.cluster.state.commands import Launch
from etcdmesos.cluster.state.events import RestartAsked, RolloutAsked
from etcdmesos.cluster.status.forecast import forecast
from etcdmesos.cluster.status.why import reasons
from etcdmesos.cluster.tasks.launch import LEFTOVER_NAME
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.simulation.facts import CommandSent
from etcdmesos.simulation.simulated.etcd.boot import Boot
from tests.simulation.scenarios.applied_settings import apply_settings, running_cluster
from tests.simulation.scenarios.quorum_risks import (
    executors_by_member,
    phase,
    run_until,
    saved_record,
)
from tests.simulation.scenarios.returning_members import the_power_returns

SNAPSHOT_COUNT = 4321
OPTION = f"snapshot-count={SNAPSHOT_COUNT}"


@pytest.fixture
def break_option(monkeypatch):
    """Return a function that makes every later start of an etcd with OPTION fail."""
    load = Boot._load

    def load_or_exit(boot):
        if boot._process.options.snapshot_count == SNAPSHOT_COUNT:
            boot._process.exit(1, "open token.key: no such file or directory")
        else:
            load(boot)

    return lambda: monkeypatch.setattr(Boot, "_load", load_or_exit)


def launch_configs(world):
    return {member.name: member.launch_config for member in saved_record(world).members}


def members_with_option(world):
    return [
        name
        for name, config in launch_configs(world).items()
        if OPTION in config.get("options", "")
    ]


def member_hosts(world, names=None):
    executors = executors_by_member(world)
    return [executors[name].container.host.name for name in names or executors]


def cut_power(world, names=None):
    """Power these members' machines off for 5 s.  By default, all members are affected."""
    machines = member_hosts(world, names)
    for machine in machines:
        world.mesos.power_off(machine)
    world.run(5.0)
    for machine in machines:
        world.mesos.power_on(machine)
    world.run(10.0)


def reason_codes(world):
    return [reason.code for reason in reasons(world.scheduler.model, world.scheduler.now)]


def member_advised_to_restart(world):
    current = reasons(world.scheduler.model, world.scheduler.now)
    return next((r.about["member"] for r in current if r.code is Code.OPTIONS_KEPT), None)


def restart_advised_members(world):
    """Restart each member that the status names, until the cluster is healthy."""
    for _ in range(60):
        if name := member_advised_to_restart(world):
            world.operator.send(RestartAsked, member=name)
        world.run(2.0)
        if phase(world) == "healthy":
            return
    raise AssertionError([code.name for code in reason_codes(world)])


def cluster_with_option(size, **options):
    """Return a cluster whose members all have OPTION."""
    world = running_cluster(size=size, **options)
    apply_settings(world, etcd_option=(OPTION,))
    world.operator.send(RolloutAsked, action="start")
    run_until(world, lambda: members_with_option(world) and saved_record(world).rollout is None)
    world.run(world.settings.retry_most)  # the rollout's restarts no longer count as attempts
    return world


@pytest.mark.parametrize("size", [1, 3])
def test_settings_that_await_a_rollout_are_not_used_after_power_cuts(break_option, size):
    """The operator applies new settings, but starts no rollout.

    Members that restart must keep their old options.
    """
    world = running_cluster(size=size)
    before = launch_configs(world)
    break_option()  # an etcd with OPTION would now fail to start
    options = (OPTION, "quota-backend-bytes=100000000")
    apply_settings(world, etcd_option=options, auto_compaction_retention="30m", plain_metrics=True)
    differences = outdated_voters(world.scheduler.model)
    cut_power(world)
    cut_power(world)
    run_until(world, lambda: phase(world) == "healthy")
    # Each member is in its third task.
    assert {member.tasks[-1].id[-2:] for member in saved_record(world).members} == {"-3"}
    assert launch_configs(world) == before
    assert not any(member.metrics_port for member in saved_record(world).members)
    assert outdated_voters(world.scheduler.model) == differences


def test_the_task_that_keeps_a_former_members_data_has_that_members_options():
    """Two former members have returned after a reseed, and a task keeps the data of each.

    Such a task becomes the seed if no member is left, so it must not get the newly applied OPTION.
    """
    world = the_power_returns()
    apply_settings(world, etcd_option=(OPTION,))
    tasks = []

    def note_leftover_tasks(fact):
        if isinstance(fact, CommandSent) and isinstance(fact.command, Launch):
            tasks.extend(task for task in fact.command.tasks if task.name == LEFTOVER_NAME)

    world.listeners.append(note_leftover_tasks)
    machine = saved_record(world).leftovers[0].member.hostname
    world.mesos.power_off(machine)
    world.mesos.power_on(machine)
    run_until(world, lambda: tasks)
    assert f"--{OPTION}" not in MemberSpec.from_json(tasks[0].data).options


@pytest.mark.parametrize(("size", "down"), [(1, 1), (2, 1), (3, 2), (3, 3)])
def test_the_advised_restarts_end_an_outage_that_an_old_option_causes(break_option, size, down):
    """All members have an option that now makes etcd fail to start, and `down` of them reboot.

    The status advises restarts, which drop the option.  No reseed starts, even with a short
    timeout.
    """
    world = cluster_with_option(size, reseed_timeout=10.0)
    names = list(launch_configs(world))
    break_option()
    apply_settings(world)  # the settings no longer have the option
    cut_power(world, names[:down])
    world.run(200.0)
    # The status lists the advice before the crashes.
    assert reason_codes(world).index(Code.OPTIONS_KEPT) < reason_codes(world).index(
        Code.ETCD_CRASHES
    )
    assert "ctl restart" in forecast(world.scheduler.model, world.scheduler.now).text
    restart_advised_members(world)
    assert (list(launch_configs(world)), members_with_option(world)) == (names, names[down:])
    assert saved_record(world).reseeds == ()


def test_a_crashing_member_keeps_its_task_if_a_new_one_would_have_the_same_options(break_option):
    """All three members reboot, and crash on their option.

    The settings then drop it, but an automatic restart would keep it, so the scheduler launches no
    new tasks.
    """
    world = cluster_with_option(3)
    break_option()
    cut_power(world)
    world.run(60.0)
    members = saved_record(world).members
    apply_settings(world)
    world.run(60.0)
    assert saved_record(world).members == members


def test_a_rollout_that_was_started_during_the_outage_does_not_defeat_the_advice(break_option):
    """All three members reboot, and crash on their option.

    The settings then drop it, and a rollout starts.  The restarts that the status advises must
    still remove the option.
    """
    world = cluster_with_option(3)
    break_option()
    cut_power(world)
    world.run(60.0)
    apply_settings(world)
    world.operator.send(RolloutAsked, action="start")
    restart_advised_members(world)
    assert members_with_option(world) == []


@pytest.mark.parametrize("delay", [0.0, 70.0])
def test_the_advised_restart_prevents_a_replacement(break_option, delay):
    """etcd-1 crashes on an option that the settings no longer have.

    The operator restarts it `delay` seconds after the status advises that.  It then runs without
    the option, and is not replaced.
    """
    world = cluster_with_option(3)
    break_option()
    apply_settings(world)
    executors_by_member(world)["etcd-1"].etcd.kill()
    run_until(world, lambda: member_advised_to_restart(world))
    world.run(delay)
    restart_advised_members(world)
    assert list(launch_configs(world)) == ["etcd-1", "etcd-2", "etcd-3"]
    assert members_with_option(world) == ["etcd-2", "etcd-3"]


@pytest.mark.parametrize("reverts", [False, True])
def test_a_member_that_a_failed_rollout_updated_returns_to_its_former_options(
    break_option, reverts
):
    """A rollout gives the first member OPTION, with which etcd fails to start.

    The member must get its former options back, even if the operator applies other settings
    meanwhile (`reverts`).
    """
    world = running_cluster()
    before = launch_configs(world)
    break_option()
    apply_settings(world, etcd_option=(OPTION,), auto_compaction_retention="30m")
    world.operator.send(RolloutAsked, action="start")
    run_until(world, lambda: members_with_option(world))
    if reverts:
        apply_settings(world, auto_compaction_retention="1h")
    run_until(world, lambda: not members_with_option(world) and phase(world) == "healthy")
    assert launch_configs(world) == before
