"""Finds, checks and serves the snapshots and revisions that a restore or a reseed needs.

Executors have no access to the target and no credentials: they download from the scheduler.
"""
