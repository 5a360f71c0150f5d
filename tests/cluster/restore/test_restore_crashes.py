"""A restore has the same result if the scheduler crashes at any save and another takes over.

Under any failures, it either restores an intact, permitted backup or leaves the members as they
were.
"""

from functools import partial

from attrs import evolve
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.backups.source import Source
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.restore import RestoreStage
from etcdmesos.cluster.state.settings import RestoreSettings
from etcdmesos.cluster.status.why import why
from tests.cluster import backed_up, make
from tests.cluster.crash_world import Crash
from tests.cluster.restore.restore_world import RestoreWorld
from tests.cluster.stage_backups import backup_settings

AUTO = RestoreSettings(automatic=True)


def cluster_to_restore(
    backups: dict[float, bool], settings: RestoreSettings, *, lost: bool = True
) -> RestoreWorld:
    """Return a lost or new cluster.  `backups` maps each backup's age to whether it is intact."""
    all_settings = make.settings(3, restore=settings, backups=backup_settings({"backups": "yes"}))
    return RestoreWorld(settings=all_settings, backups=backups, lost=lost)


def is_restored(model: Model) -> bool:
    return bool(model.record.restores)


def has_failed(model: Model) -> bool:
    restore = model.record.restore
    return restore is not None and restore.stage is RestoreStage.FAILED


def has_ended(model: Model) -> bool:
    return model.phase != "recovering" and (is_restored(model) or has_failed(model))


def outcome(record: Record) -> tuple[object, ...]:
    """Return the results that no crash may change.  Retries do change the generation."""
    last = record.restores[-1]
    return (
        last.source,
        last.revision,
        last.former_data_locations,
        len(record.members),
        record.restore,
    )


def test_a_restore_has_the_same_result_if_the_scheduler_crashes_at_any_state_write() -> None:
    """Each scenario runs once without a crash, and then with a crash at each save of the record.

    That save may or may not have been stored.  `{10.0: True}` is an intact backup that is 10 s old.
    The outcome is the restored backup, its revision and the number of members.
    """
    scenarios = (
        partial(cluster_to_restore, {10.0: True, 20.0: True}, AUTO),
        partial(
            cluster_to_restore,
            {10.0: False, 20.0: True},
            RestoreSettings(automatic=True, older=True),
        ),
        partial(cluster_to_restore, {10.0: True}, RestoreSettings(source=Source()), lost=False),
    )
    for new_world in scenarios:
        uninterrupted = new_world()
        assert uninterrupted.run_until(is_restored)
        stages = {r.restore.stage for r in uninterrupted.records if r.restore is not None}
        assert {
            RestoreStage.CHOOSING,
            RestoreStage.LAUNCHING,
            RestoreStage.FETCHING,
            RestoreStage.SEEDING,
        } <= stages
        for saves in range(1, len(uninterrupted.records) + 1):
            for stored in (True, False):
                world = new_world()
                world.crash = Crash(saves=saves, stored=stored)
                done = partial(
                    lambda world, model: world.crash is None and is_restored(model), world
                )
                assert world.run_until(done), f"crash at save {saves}: {world.model.record.restore}"
                assert outcome(world.model.record) == outcome(uninterrupted.model.record)
                assert [n.spec.name for n in world.nodes.values()] == [
                    m.name for m in world.model.record.members
                ]


def test_a_damaged_newest_backup_fails_the_restore_by_default() -> None:
    """The backup that is 10 s old is damaged, and the one that is 20 s old is intact.

    The record names the refused backup, and the next scheduler does not retry it.
    """
    world = cluster_to_restore({10.0: False, 20.0: True}, AUTO)
    assert world.run_until(has_ended)
    record = world.model.record
    assert record.restore is not None
    assert record.restore.refused == {backed_up.name_at(10.0): "is damaged"}
    assert [m.name for m in record.members] == ["etcd-1", "etcd-2", "etcd-3"]
    assert world.generations == []
    world.start()
    assert not world.run_until(lambda model: is_restored(model) or bool(world.generations), 500)
    assert world.model.phase == "lost"


@given(st.data())
def test_a_restore_under_random_faults_uses_an_intact_backup_or_gives_up(
    data: st.DataObject,
) -> None:
    """Inject lost messages, failed launches, bad disks, damaged backups and crashes.

    `backups` maps each age to whether that backup is intact.  `older` allows falling back to an
    older one.  The cluster is either `lost`, or new and to be created from a backup.
    """
    older, lost = data.draw(st.booleans(), label="older"), data.draw(st.booleans(), label="lost")
    ages = data.draw(st.lists(st.integers(1, 50), unique=True, max_size=3), label="ages")
    backups = {float(age): data.draw(st.integers(0, 2)) > 0 for age in ages}
    settings = RestoreSettings(automatic=True, older=older, source=None if lost else Source())
    world = cluster_to_restore(backups, settings, lost=lost)
    chances = iter(data.draw(st.lists(st.booleans(), max_size=40), label="fails"))
    world.next_operation_fails = lambda: next(chances, False)
    if data.draw(st.booleans(), label="crashes"):
        world.crash = Crash(saves=data.draw(st.integers(1, 12)), stored=data.draw(st.booleans()))
    assert world.run_until(has_ended), f"{world.model.phase}: {world.model.record.restore}"
    record = world.model.record
    newest_first = [age for age in sorted(backups) if older or age == min(backups)]
    intact = [age for age in newest_first if backups[age]]
    if is_restored(world.model):
        assert record.restores[-1].source == backed_up.name_at(intact[0])
        assert len(record.members) == 1
        assert record.generation == world.generations[-1]
        assert record.restores[-1].bump > 0
        return
    assert record.restore is not None
    assert not intact or record.restore.attempts == world.settings.restore.attempts
    assert [m.name for m in record.members] == (["etcd-1", "etcd-2", "etcd-3"] if lost else [])
    assert record.lost_members == ()
    assert world.model.phase == ("lost" if lost else "bootstrapping")


def test_a_restore_that_keeps_failing_stops_at_the_attempt_limit() -> None:
    """The waits double from 10 s up to 600 s, and a new scheduler does not reset the count.

    That scheduler takes over after three of the eight attempts.
    """
    world = cluster_to_restore({10.0: True}, AUTO)
    world.next_operation_fails = lambda: True
    assert world.run_until(
        lambda model: (r := model.record.restore) is not None and r.attempts == 3
    )
    world.start()
    assert world.run_until(has_failed)
    restore = world.model.record.restore
    assert restore is not None
    assert restore.attempts == world.settings.restore.attempts
    waits = [10.0, 20.0, 40.0, 80.0, 160.0, 320.0, 600.0]
    assert world.now >= sum(waits[3:])
    assert world.now <= sum(waits) + 1.0


def test_a_restore_waits_for_a_scheduler_that_has_etcdutl() -> None:
    """The first scheduler has no `restorer`, and the second one has etcdutl.

    The restore does not fail meanwhile, and the status names the missing tool.
    """
    world = cluster_to_restore({10.0: True}, RestoreSettings(source=Source()), lost=False)
    with_etcdutl = world.settings
    world.settings = evolve(with_etcdutl, artifacts=evolve(with_etcdutl.artifacts, restorer=None))
    world.start()
    assert not world.run_until(has_ended, 300)
    assert "no etcdutl" in why(world.model, world.now)
    world.settings = with_etcdutl
    world.start()
    assert world.run_until(is_restored)
