"""A rollout updates the members whose launch config differs from the settings.

`running.py` updates them one by one.  `undo.py` restores the former settings if that fails.
"""
