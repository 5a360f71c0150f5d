"""Backups in the simulation: the backup target, and the ports that reach it.

The scheduler runs the real code of `adapters.backups` against a simulated Target.  The other
modules are counterparts of the real ports.  None of them makes decisions or injects faults.
"""
