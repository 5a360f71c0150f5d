"""etcd-mesos: runs an etcd cluster on Mesos and keeps it alive.

You can use these modules in your own programs:

    etcdmesos.discovery       finds a cluster, and follows it when its members move
    etcdmesos.statemachine    controllers as state machines that survive crashes
    etcdmesos.simulation      runs the scheduler through simulated failures

docs/library/names.md lists their public names.  None is imported here, so that the executor,
which must stay small and start quickly, pays only for what it uses.
"""

from etcdmesos import version

__version__ = version.VERSION
