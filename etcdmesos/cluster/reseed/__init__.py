"""A reseed recovers from the loss of a majority: it starts a new cluster from the newest copy.

`quorum_watch.py` tracks how long quorum has been lost, and the gate decides whether to reseed.
`stages.py` runs an attempt.  `orders.py` sends the commands to the executors, `seed.py` verifies
that the seed serves, and `decisions.py` applies each decision to the record.
"""
