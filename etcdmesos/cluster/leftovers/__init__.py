"""These planners look after leftovers: former members whose data is kept.

A reseed or restore leaves behind members that may have writes which the new cluster lacks
(`choice.py`).  When such a member returns, its etcd is stopped and its data is measured
(`orders.py`): the executor takes a snapshot and reports its revision.  If the member's task has
exited, a new task does that (`tasks.py`).  The snapshot goes to the backup target (`upload.py`), or
else into the sandbox (`export.py`).  `release.py` discards the data when the gate allows it,
`room.py` finds data that blocks a new member, and `plan.py` puts the steps in order.

Data that the record does not know is treated in the same way (`cluster/storage/unknown_data.py`).

A member that was removed as corrupt is kept, too.  Its etcd exits by itself, and its data is
neither measured nor uploaded.
"""
