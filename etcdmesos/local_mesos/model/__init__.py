"""The rules of Mesos: what one leading master and its agents do.  No sockets, processes or clock.

Both software Mesoses are made of these: the embedded one, which adds HTTP and real processes, and
that of `etcdmesos.simulation.simulated.mesos`, which adds a virtual clock, network and machines.  What is
said is the JSON of the v1 API, as Apache Mesos 1.11 says it.

`master.Master` and `agent.Agent` are put together of parts, one for each subject.  What they need
of the world around them is given to them: `process` and `tasks.Machine` say what that is.
"""
