"""A restore creates a cluster from a backup.  The cluster is new, or replaces a lost one.

`permission.py` validates the request, and `users.py` warns if the restore changes who has access.
`starting.py` begins the restore, `stages.py` runs it, and `orders.py` sends the commands to the
executor.  `observe.py` and `backup_choice.py` handle the results of checking and publishing the
backup.  `decisions.py` applies each decision to the record, and `cutover.py` the last one.
`rollback.py` restores a backup over a running cluster.
"""
