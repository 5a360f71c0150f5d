"""Machines reboot with new addresses, and keep their names and disks."""

from functools import partial

from attrs import frozen

from etcdmesos.simulation.faults.base import Fault
from etcdmesos.simulation.faults.majorities import hosts_with_executors
lazy from etcdmesos.simulation.world import World


@frozen(kw_only=True)
class AddressesChanged(Fault):
    """Some or all of the members' machines lose power, and return with new addresses.  With an odd
    `pick`, their agents also get new IDs."""

    group = "disasters"

    def available(self, world: World) -> bool:
        # An address change during a reseed or restore can leave it waiting for an operator.
        record = world.ledger.saved_record
        no_recovery_in_progress = (
            record is not None and record.reseed is None and record.restore is None
        )
        return no_recovery_in_progress and bool(hosts_with_executors(world))

    def inject(self, world: World) -> None:
        """Reboot some members' machines with new addresses and, half the time, new agent IDs."""
        machines = hosts_with_executors(world)
        # `pick` is random.  Its lowest bit decides on new IDs, the rest how many machines to skip.
        new_id = self.pick % 2 == 1
        spared_count = self.pick // 2 % len(machines)
        for machine in machines[spared_count:]:
            world.mesos.power_off(machine)
            world.mesos.change_address(machine)
            power_on = partial(world.mesos.power_on, machine, new_id=new_id)
            world.undo_after(self.seconds, power_on)
