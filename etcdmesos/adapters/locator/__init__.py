"""Finds a cluster: asks its scheduler, the Mesos master and its members."""
