"""The engine of every simulation: virtual time, a network, hosts and their processes.

It is independent of etcd and Mesos, so that `trial` can run any controller on it.
"""
