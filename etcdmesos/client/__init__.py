"""The client library for the admin API, backups and key restores.  etcd-mesos-ctl is built on it.

Nothing here prints, prompts or exits: progress goes to a `Reporter`.  Imports take most of the time
of a short command, so `admin.py` imports the code for ZooKeeper and for backups only on demand.
"""
