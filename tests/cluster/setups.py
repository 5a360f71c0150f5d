"""Run directives on a new stage, for tests that then inspect the stage or its model."""

from etcdmesos.cluster.state.model import Model
from tests.cluster.stage import Stage

ALL_SERVE = "etcd etcd-1 etcd-2 etcd-3"
"""The directive that lets all three members respond to probes."""

HELD_SURVIVOR = (
    "etcd etcd-3 leader=none progress=lost",
    "failed etcd-1 etcd-2",
    "tick 3",
    "report etcd-3 unheld snapshot=10",
    "tick 0.01",
    "report etcd-3 held commit=10 snapshot=10",
)
"""Two of three members fail, and the reseed stops the survivor after its snapshot."""

REBUILD_BESIDE_QUORUM = """\
    state fw-1=etcd-1-1,etcd-2-1,etcd-3-1
    subscribed fw-1
    state fw-1=etcd-1-1,etcd-2-1,etcd-3-1
    running etcd-1 etcd-2 etcd-3 reconciled
    copies
    tick 1"""
"""A rebuild finds three running members, and asks for their data."""


def stage_after(*directives: str) -> Stage:
    """Run `directives` on a new stage, and return the stage."""
    stage = Stage()
    stage.play("\n".join(directives))
    return stage


def model_and_time_after(story: str) -> tuple[Model, float]:
    """Run the directives in `story`, and return the resulting model and time."""
    stage = Stage()
    stage.play(story)
    assert stage.model is not None
    return stage.model, stage.now
