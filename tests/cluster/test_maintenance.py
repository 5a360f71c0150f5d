"""Maintenance, and the clock of the scheduler's machine."""

import pytest
from attrs import evolve

from etcdmesos.cluster.state.events import MaintenanceRead
from etcdmesos.cluster.state.record import FormerMemberVolume, Leftover, Pause
from etcdmesos.mesos.offers import MachineWindow, Unavailability
from tests.cluster.stage import Stage

NOON = 1_795_000_000.0


def test_a_member_leaves_before_maintenance_even_if_the_clock_was_corrected() -> None:
    """After a boot, the clock can be wrong by hours at first, here by two.

    The machine of etcd-2 goes down a minute after NOON, which is soon only by the corrected clock.
    """
    stage = Stage()
    stage.play(f"given healthy wall_clock={NOON - 7200}")
    machine = MachineWindow(
        hostname="host-b", window=Unavailability(start=NOON + 60, end=NOON + 3600)
    )

    def replace_reason_at(wall_clock: float) -> str:
        stage.feed(MaintenanceRead(machines=(machine,), wall_clock=wall_clock))
        assert stage.model is not None
        return stage.model.record.members[1].replace_reason

    assert replace_reason_at(NOON - 7200) == ""
    assert replace_reason_at(NOON) == "maintenance"


def test_a_clock_jump_does_not_shorten_the_retention_of_a_volume() -> None:
    """The clock jumps ahead by 100,000 s, so the end of the one-day retention moves by as much.

    A volume without a retention (`keep_until=0`) is unchanged.
    """
    stage = Stage()
    stage.play(f"given healthy wall_clock={NOON}")
    assert stage.model is not None
    retained = FormerMemberVolume(
        member="etcd-9",
        framework_id="fw",
        size=512.0,
        agent_id="z",
        hostname="host-z",
        since=NOON,
        keep_until=NOON + 86400,
    )
    record = evolve(
        stage.model.record, former_volumes=(retained, evolve(retained, member="x", keep_until=0.0))
    )
    stage.model = evolve(stage.model, record=record)
    stage.feed(MaintenanceRead(machines=(), wall_clock=NOON + 100_000))
    assert [volume.keep_until for volume in stage.model.record.former_volumes] == [
        NOON + 186_400,
        0.0,
    ]


@pytest.mark.parametrize("jump", [-100_000, 100_000])
def test_a_clock_jump_changes_neither_a_pause_nor_the_retention_of_a_former_member(jump) -> None:
    stage = Stage()
    stage.play(f"given healthy wall_clock={NOON}")
    record = stage.model.record
    leftover = Leftover(
        member=evolve(record.members[0], name="etcd-9"),
        cluster_id="former",
        generation=0,
        shared_revision=0,
        since=NOON,
        keep_until=NOON + 86400,
    )
    pause = Pause(since=NOON, until=NOON + 600)
    stage.model = evolve(stage.model, record=evolve(record, leftovers=(leftover,), pause=pause))

    def seconds_left():
        record, unix_now = stage.model.record, stage.model.unix_time(stage.now)
        return record.pause.until - unix_now, record.leftovers[0].keep_until - unix_now

    before = seconds_left()
    stage.feed(MaintenanceRead(machines=(), wall_clock=NOON + jump))
    assert seconds_left() == before
