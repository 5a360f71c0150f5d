"""Uploads, lists, checks and rebuilds backups.

`target.py` defines what a backup target can do, `targets/` has the built-in ones, and `change_log/`
stores the revisions between two backups.  No module here decides when to back up or what to delete.
"""
