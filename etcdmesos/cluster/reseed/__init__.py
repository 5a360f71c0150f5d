"""A reseed recovers from the loss of a majority: it starts a new cluster from the newest copy.

The seed is the member that restores that copy, as the first member of the new cluster.  To hold a
member is to stop its etcd and keep its data, and to release it is to let etcd start again.

`quorum_watch.py` tracks how long quorum has been lost, and the gate decides whether to reseed.
`stages.py` runs an attempt within the limits of `timeouts.py`.  `orders.py` sends the commands to
the executors, `newer.py` looks for a newer copy in the backups and the change log, and `seed.py`
verifies that the seed serves.  `decisions.py` applies each decision to the record, and `cutover.py`
the last one.  `undo.py` saves the last writes before a rollback, which runs as a reseed.
`retention.py` deletes what old attempts have left in sandboxes.
"""
