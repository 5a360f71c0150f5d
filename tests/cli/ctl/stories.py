"""Stories of a restore and a scheduler failover, for tests of etcd-mesos-ctl and the client."""

from tests.cli.ctl.operating import BACKED_UP
from tests.cluster.backed_up import name_at

BACKUP = name_at(7200)
"""The backup that the stories restore."""
UNDO_BACKUP = name_at(0)
"""The backup that the scheduler takes before the restore."""
RESTORE_STARTED = f"{BACKED_UP}\nset_back 7200\ntick 1"
FINISH_RESTORE = """\
checked 7200
prepared
tick 1
backup opened
backup sent
tick 1
backup counted
tick 1
report etcd-1 held commit=10
report etcd-2 held commit=11
report etcd-3 held commit=11
tick 0.1
report etcd-2 held commit=11 snapshot=11
backup opened
backup sent revision=101
backup counted
tick 0.1
lent
tick 0.1
fetched etcd-1
tick 0.1
report etcd-1 seeded
restored etcd-1
tick 1"""
RESTORED = f"{RESTORE_STARTED}\n{FINISH_RESTORE}\nkilled etcd-2 etcd-3\ntick 3"
SCHEDULER_FAILOVER = """\
start backups=yes
record stored
subscribed fw-1
state
running etcd-1 etcd-2 etcd-3 reconciled
tick 2"""
