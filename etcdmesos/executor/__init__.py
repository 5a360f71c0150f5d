"""The decisions of the executor, which runs one etcd member on a Mesos agent.

`controller.Controller.step(model, event, now)` is the only entry point, as in `etcdmesos.cluster`.
It returns the next model, the record to save and the commands to send.  This package uses no clock,
randomness, threads or I/O, and imports nothing that does.
"""
