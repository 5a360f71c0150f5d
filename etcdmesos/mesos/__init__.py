"""Data types for Mesos: offers, resources, tasks, task statuses, the master's state, RecordIO.

These modules parse and build Mesos' JSON.  They do no I/O and make no decisions.  Sockets, drivers
and processes are in `etcdmesos.adapters` and `etcdmesos.local_mesos`, which both use these types.
"""
