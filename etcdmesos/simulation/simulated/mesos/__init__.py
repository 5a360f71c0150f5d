"""A simulated Mesos: one leading master at a time, agents on hosts, under the virtual clock.

The rules are those of `etcdmesos.local_mesos.model`; here are the network, the machines, and the
ports of schedulers and executors.  Messages are lost only as connections break or processes die,
and calls end like calls over TCP (`network`).

Left out: several live masters, and resources that run out for real.

Begin with `world.SimulatedMesos`.
"""
