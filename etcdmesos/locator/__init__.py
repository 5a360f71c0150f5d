"""Works out a cluster's endpoints from the responses of the Mesos master, the scheduler and etcd.

There is no I/O here.  `etcdmesos.adapters.locator.cluster_finder` sends the requests, and
applications use `etcdmesos.discovery`.
"""
