"""Connects schedulers and executors to Mesos, and reads a master's state and agents' sandboxes."""
