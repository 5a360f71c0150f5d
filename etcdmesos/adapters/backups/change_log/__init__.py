"""Follows a cluster's revisions, and keeps them in memory and as segments at the backup target.

The decisions about the change log are in `etcdmesos.change_log`.
"""
