"""`rebuild` makes a new record from what Mesos, etcd and the disks still have.

`remains.py` finds the framework, its tasks and its volumes.  If a quorum serves, it confirms the
member list.  Otherwise `reading.py` has every copy of the data read, without starting etcd on it,
and `choice.py` takes the list from the newest copy.  `building.py` makes the record, and `plan.py`
puts the steps in order.  The usual planners then restart the members, or reseed.
"""
