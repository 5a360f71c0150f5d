"""Finds, starts and stops child processes: etcd's programs, and the proxy's front."""
