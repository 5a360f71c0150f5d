"""A simulated Mesos on the virtual clock: one leading master at a time, and agents on hosts.

`etcdmesos.local_mesos.model` defines the behaviour.  This package adds the network, the machines,
and the ports of schedulers and executors.  Messages are lost only when connections break or
processes die, and calls have the same outcomes as over TCP (see `network`).

Several live masters and real resource exhaustion are not simulated.

Start reading at `world.SimulatedMesos`.
"""
