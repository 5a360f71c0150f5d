"""Release 0.2.2213 did not raise revisions with some tools.  Its records still work."""

from attrs import evolve

from tests.cluster.stage import Stage

CHOSEN = """\
given healthy backups=yes
etcd etcd-1 etcd-2 etcd-3 revision=70
tick 60
catalogue 1800
failed etcd-1 etcd-2 etcd-3
restore
tick 1
checked 1800
"""
RESTORED_AT_REVISION_9 = """\
tick 0.1
offers d
starting etcd-4 healthy=false
tick 0.1
lent
fetched etcd-4
tick 0.1
running etcd-4
restored etcd-4
etcd etcd-4 revision=9
report etcd-4 seeded
tick 1
"""


def test_a_cluster_that_was_restored_below_the_highest_revision_is_backed_up() -> None:
    stage = Stage()
    stage.play(CHOSEN)
    record = stage.model.record
    record = evolve(record, restore=evolve(record.restore, bump=0))
    stage.model = evolve(stage.model, record=record)
    stage.play(RESTORED_AT_REVISION_9)
    assert (stage.model.record.highest_revision, stage.model.record.restores[-1].bump) == (70, 0)
    output = stage.play("catalogue 1800\nbackup opened\nbackup sent revision=9")
    assert "count the backup of etcd-4 at 9" in output
