"""A fault that changes a member's data without any error."""

from typing import ClassVar

from attrs import frozen

from etcdmesos.simulation.faults.base import Fault, chosen
from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.simulation.simulated.etcd.state import CORRUPT
lazy from etcdmesos.simulation.world import World

ALARMS = ("none", "none", "none", "unnamed", "right", "wrong")
"""Whether etcd's own check raises CORRUPT, and which member it names."""
DAILY_CHECK_SECONDS = 300.0


@frozen(kw_only=True)
class DataDiffers(Fault):
    """One value changes on one member's disk, and stays wrong.  Sometimes etcd raises the CORRUPT
    alarm, which names that member, another member, or none."""

    group: ClassVar[str] = "damage"

    def available(self, world: World) -> bool:
        return bool(_etcds_with_keys(world))

    def inject(self, world: World) -> None:
        """Corrupt one value on one member, and sometimes raise etcd's CORRUPT alarm."""
        candidates = _etcds_with_keys(world)
        process = chosen(candidates, self.pick)
        process.corrupt_value(chosen(_keys_on_disk(process), self.pick))
        if world.options.database_keys:
            _move_damaged_leader_later(world)
        # `pick` is a random integer.  Dividing it makes this choice independent of the member.
        alarm = chosen(ALARMS, self.pick // len(candidates))
        others = [voter for voter in process.raft.state.voters if voter != process.member_id]
        if alarm == "none" or not others:
            return
        blamed_member_id = {
            "unnamed": 0,
            "right": process.member_id,
            "wrong": chosen(others, self.pick),
        }
        process.server.raise_alarm(CORRUPT, blamed_member_id[alarm])


def _move_damaged_leader_later(world: World) -> None:
    """Stand in for the daily comparison of a large database's leader, as no run lasts a day.

    The scheduler would move the leadership for it, too.  It still has to find the damage.
    """

    def move() -> None:
        etcds = _etcds_with_keys(world)
        damaged = [etcd for etcd in etcds if etcd.raft.state.corruptions_from(etcd.cluster_id)]
        # If all members have inherited the damage, no comparison can find it.
        if len(damaged) < len(etcds) and any(etcd.raft.leadership for etcd in damaged):
            world.operator.move_leader()
        _move_damaged_leader_later(world)

    world.clock.call_after(DAILY_CHECK_SECONDS, move)


def _etcds_with_keys(world: World) -> list[EtcdProcess]:
    return [process for process in world.etcd.processes if process.ready and _keys_on_disk(process)]


def _keys_on_disk(process: EtcdProcess) -> list[str]:
    assert process.directory is not None
    return sorted(process.directory.state().keys)
