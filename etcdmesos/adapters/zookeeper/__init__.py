"""Shared ZooKeeper sessions, watching znodes, and the election of the active scheduler."""
