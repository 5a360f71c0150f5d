"""Former members whose data is kept, as it may have writes that the cluster lacks.

A reseed or restore leaves them behind (`choice.py`).  When one returns, its etcd is stopped and its
data is measured (`orders.py`), by a new task if its own has ended (`tasks.py`).  Its snapshot goes
to the backup target (`upload.py`), or else into its sandbox (`export.py`).  `release.py` lets it
go, and `plan.py` puts the steps in order.

Data that the record does not know is treated in the same way (`unknown.py`).

A member that was removed as corrupt is kept, too.  Its etcd exits by itself, and its data is
neither measured nor uploaded.
"""
