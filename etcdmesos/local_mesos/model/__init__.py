"""A model of a leading Mesos master and its agents, without sockets, processes or a clock.

The embedded Mesos adds HTTP and real processes to this model.
`etcdmesos.simulation.simulated.mesos` adds a virtual clock, network and machines.  Calls and events
are the JSON of the v1 API, as in Apache Mesos 1.11.

`master.Master` and `agent.Agent` consist of one component per subject.  They do all I/O through the
interfaces in `process` and through `tasks.Machine`.
"""
