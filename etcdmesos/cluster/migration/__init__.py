"""A migration adopts a running cluster from elsewhere, or moves a cluster out of Mesos.

An external member is in the record but has no task.  The scheduler cannot start or stop it, but
probes, replaces and removes it like any other member.
"""
