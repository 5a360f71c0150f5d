"""Runs the real executor's controller in a simulated container, with simulated adapters."""
