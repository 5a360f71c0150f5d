"""A restore creates a cluster from a backup.  The cluster is new, or replaces a lost one.

`permission.py` validates the request, `stages.py` runs the restore, and `decisions.py` applies each
decision to the record.  `rollback.py` restores a backup over a running cluster.
"""
