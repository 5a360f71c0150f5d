"""Describes the cluster and the scheduler's decisions to operators and tools.  Decides nothing."""
