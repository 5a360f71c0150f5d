"""An answer that is older than a revision does not show that the cluster has lost it."""

from attrs import evolve

from etcdmesos.cluster.health.lost_revisions import check_revision
from etcdmesos.cluster.state.model import Context, WriteProbeView
from etcdmesos.cluster.state.observations import MemberView
from etcdmesos.statemachine.step import TimerFired
from tests.cluster import make
from tests.cluster.volume_records import record_with_members, subscribed_model


def model_after_probes(model, revision, answered_at, now):
    views = {}
    for member in model.record.members:
        health = evolve(make.health(member.name), revision=revision)
        views[member.name] = MemberView(latest=health, previous=health, latest_at=answered_at)
    model = evolve(model, member_views=views, write_probe=WriteProbeView(committed_at=now))
    return check_revision(Context(model=model, event=TimerFired(), now=now)).model


def test_only_later_answers_show_that_revisions_are_lost():
    """A quorum reports revision 13 at 10.0 s, and then all members' answers have only 12.

    Answers from before 10.0 s prove nothing.  Later ones save 13 as the lost revision.
    """
    model = model_after_probes(
        subscribed_model(record_with_members(1, 2, 3)), 13, answered_at=10.0, now=10.0
    )
    assert model_after_probes(model, 12, answered_at=9.9, now=10.1).record.lost_revision == 0
    assert model_after_probes(model, 12, answered_at=10.1, now=10.1).record.lost_revision == 13
