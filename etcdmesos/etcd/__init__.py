"""Data types and rules for etcd: members, errors, versions, hashes, and its files on disk.

The scheduler, the executors and cluster discovery all use these modules.  They do no I/O; the etcd
clients are in `etcdmesos.adapters`.
"""
