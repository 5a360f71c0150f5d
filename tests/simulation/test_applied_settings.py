"""Applied settings take effect in a running scheduler, and in its successors."""

import pytest
from attrs import evolve

from etcdmesos.cluster.state.constraints import parse
from etcdmesos.cluster.state.events import ReplaceAsked, ResizeAsked, RolloutAsked
from etcdmesos.simulation.faults.operations import APPLIED_OPTION, REDUCED_CPUS
from etcdmesos.simulation.faults.records import RecordLost
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.applied_settings import (
    apply_settings,
    finding_text,
    restart_with_flags,
    running_cluster,
)
from tests.simulation.scenarios.quorum_risks import (
    cpus,
    executors_by_member,
    phase,
    run_until,
    saved_record,
)

BACKUPS = {"backup_interval": 3600.0, "change_log_interval": 5.0}


def backup_count(world):
    return len(world.scheduler.model.backups.catalogue.backups)


def test_a_finding_lasts_from_the_change_until_the_rollout_and_reset_returns_to_the_flags():
    """Three members start with 1 CPU each.

    A new scheduler's flags change nothing until `config reset`.  Running members get a
    new CPU limit only through a rollout.
    """
    world = running_cluster()
    assert "sandbox-cpu-limit 1 -> 0.9 (needs a rollout)" in apply_settings(
        world, sandbox_cpu_limit=0.9, cluster_size=3
    )
    restart_with_flags(world, sandbox_cpu_limit=0.5, cluster_size=5)
    assert "etcd-3 (cpus 1 -> 0.9): run etcd-mesos-ctl rollout start" in finding_text(world)
    assert cpus(world) == [1.0] * 3
    world.operator.send(RolloutAsked, action="start")
    run_until(world, lambda: cpus(world) == [0.9] * 3 and saved_record(world).rollout is None)
    assert finding_text(world).endswith("config set cluster-size=5 sandbox-cpu-limit=0.5")

    world.operator.reset_config()
    run_until(world, lambda: cpus(world) == [0.9] * 3 + [0.5] * 2)  # the flags add two members
    assert "(cpus 0.9 -> 0.5)" in finding_text(world)


def test_a_successor_with_other_options_is_only_a_finding():
    """The new scheduler's flags have an etcd option that the running members lack."""
    world = running_cluster()
    restart_with_flags(world, etcd_option=(APPLIED_OPTION,))
    assert APPLIED_OPTION in finding_text(world)
    assert "rollout" not in finding_text(world)


def test_members_whose_spread_violates_a_new_constraint_are_replaced_as_advised():
    """All three members start in one zone, and the new constraint requires three zones."""
    world = running_cluster(agents=9, zones=3, constraints="@zone:CLUSTER")
    apply_settings(world, constraints=("@zone:GROUP_BY:3",))
    restart_with_flags(world, constraints=())
    # The oracles must check placements against the new constraint, too.
    world.ledger.settings = evolve(world.ledger.settings, constraints=parse("@zone:GROUP_BY:3"))
    for name in ("etcd-3", "etcd-2"):
        run_until(world, lambda: finding_text(world))
        assert finding_text(world).endswith(f"@zone:GROUP_BY:3: run etcd-mesos-ctl replace {name}")
        world.operator.send(ReplaceAsked, member=name)
        run_until(world, lambda name=name: saved_record(world).member(name) is None)
    assert finding_text(world) == ""


def test_a_change_stops_a_rollout_which_can_then_be_undone():
    """A rollout lowers the members' CPUs from 1.

    A change that does not affect the members' tasks lets it continue, but another CPU limit stops
    it.
    """
    world = running_cluster()
    apply_settings(world, sandbox_cpu_limit=REDUCED_CPUS)
    world.operator.send(RolloutAsked, action="start")
    run_until(world, lambda: REDUCED_CPUS in cpus(world) and phase(world) == "healthy")
    assert "rollout" not in apply_settings(world, sandbox_cpu_limit=REDUCED_CPUS, auto_defrag=True)
    assert saved_record(world).rollout.stop_reason == ""
    assert "this stops the rollout in progress" in apply_settings(world, sandbox_cpu_limit=0.5)
    assert saved_record(world).rollout.stop_reason == "the settings were changed"
    world.operator.undo_rollout()
    run_until(world, lambda: cpus(world) == [1.0] * 3)


@pytest.mark.parametrize("applied_before", [False, True])
def test_a_file_that_undoes_a_resize_is_pointed_out_once(applied_before):
    """A settings file with size 1 is applied after `resize 3`.

    The response lists the size under "these undo a later resize, config set or config unset".  The
    next file gets no such note.
    """
    world = running_cluster(size=1)
    if applied_before:
        apply_settings(world, cluster_size=1)
    world.operator.send(ResizeAsked, size=3)
    run_until(world, lambda: len(saved_record(world).members) == 3 and phase(world) == "healthy")
    assert "config unset: cluster-size 3 -> 1" in apply_settings(world, cluster_size=1)
    assert "applied the settings: cluster-size 1 -> 3" in apply_settings(world, cluster_size=3)


def test_the_size_flag_only_grows_a_cluster_and_only_until_a_command_has_set_the_size():
    world = running_cluster()
    for size in (5, 3):
        restart_with_flags(world, cluster_size=size)
        assert len(saved_record(world).members) == 5
    world.operator.send(ResizeAsked, size=4)
    run_until(world, lambda: saved_record(world).target_size == 4)
    for size in (3, 5):
        restart_with_flags(world, cluster_size=size)
        assert saved_record(world).target_size == 4
        assert finding_text(world).endswith(f"config set cluster-size={size}")


def test_a_cluster_that_fits_on_no_agents_starts_once_the_settings_fit():
    """Each member needs its own agent, so five members do not fit on three agents."""
    world = World(Options(seed=1, elected=False, agents=3, cluster_size=5))
    world.start()
    world.run(30.0)
    assert phase(world) == "bootstrapping"
    apply_settings(world, cluster_size=3)
    run_until(world, lambda: phase(world) == "healthy")


def test_a_shorter_backup_interval_does_not_wait_for_the_longer_one():
    """The interval drops from 3600 s to 60 s.  `run_until` fails after 400 simulated seconds."""
    world = running_cluster(**BACKUPS)
    before = backup_count(world)
    apply_settings(world, backup_interval=60.0)
    run_until(world, lambda: backup_count(world) >= before + 2)


def test_the_change_log_can_be_turned_off_and_on():
    """The cluster starts with a change log.

    The `follower` is the part of the scheduler that reads etcd's changes and stores that log.
    """
    world = running_cluster(**BACKUPS)
    assert "a restore can lack the writes of the last 1h" in apply_settings(
        world, change_log_interval=0.0
    )
    run_until(world, lambda: world.scheduler.model.follower.tail is None)  # it has stopped reading
    world.run(20.0)
    assert world.scheduler.model.follower.phase == "waiting"
    newest = max(write.revision for write in world.ledger.acknowledged.values())
    apply_settings(world)  # the original settings turn the log on again
    run_until(world, lambda: world.scheduler.model.follower.restorable_revision > newest)
    settle(world)


def test_settings_change_without_a_quorum_but_the_change_log_stays_on():
    """Two of three members lose power in a cluster that has a change log."""
    world = running_cluster(**BACKUPS)
    for name in ("etcd-1", "etcd-2"):
        world.mesos.power_off(executors_by_member(world)[name].container.host.name)
    world.run(15.0)
    assert "refused: -change-log-interval=0" in apply_settings(world, change_log_interval=0.0)
    assert saved_record(world).config.change_log_interval == 5.0
    assert "auto-reseed true -> false" in apply_settings(world, auto_reseed=False)
    world.run(400.0)  # long enough for an automatic reseed
    assert saved_record(world).reseeds == ()


def test_one_member_per_agent_is_refused_while_members_share_one():
    """Three members run on two agents.

    `config apply` refuses the setting, and a new scheduler's flag has no effect.
    """
    world = running_cluster(agents=2, single_instance=False)
    assert "refused: two members run on one agent" in apply_settings(
        world, single_instance_per_slave=True
    )
    restart_with_flags(world, single_instance_per_slave=True)
    assert not world.scheduler.model.settings.single_instance_per_agent


def test_a_quota_below_the_size_of_the_database_is_refused():
    world = running_cluster()
    assert "refused: no member can" in apply_settings(world, etcd_option=("quota-backend-bytes=1",))


def test_a_backup_carries_the_settings_through_a_loss_of_the_record():
    world = running_cluster(**BACKUPS)
    before = backup_count(world)
    apply_settings(world, auto_reseed=False, backup_keep="30d", member_timeout=90.0)
    applied = saved_record(world).config
    run_until(world, lambda: backup_count(world) > before)
    world.inject(RecordLost(pick=0, seconds=0.0))
    settle(world)
    assert saved_record(world).config == applied
