"""Runs the real scheduler's controller on a simulated host, with simulated adapters."""
