"""Which members receive the write probes that show that a quorum commits."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.state.commands import ProbeProgress
from etcdmesos.cluster.state.events import TimerFired
from tests.cluster import make
from tests.cluster.stage import Stage


def asked(story: str) -> set[str]:
    """Return the members that get a write probe after `story`, over a full rotation."""
    stage = Stage()
    for line in story.splitlines():
        stage.play(line)
    assert stage.model is not None
    found = set()
    for tries in range(6):
        model = evolve(stage.model, write_probe=evolve(stage.model.write_probe, tries=tries))
        step = make.CONTROLLER.step(model, TimerFired(), stage.now + 10)
        found |= {c.member for c in step.commands if isinstance(c, ProbeProgress)}
    return found


def test_write_probes_rotate_through_all_voters() -> None:
    """A failed probe may be the fault of the member that received it."""
    assert asked("given healthy") == {"etcd-1", "etcd-2", "etcd-3"}


def test_dead_members_get_no_write_probe() -> None:
    """The probe would time out, and until then the cluster would not count as serving."""
    assert asked("given healthy\nfailed etcd-2") == {"etcd-1", "etcd-3"}


def test_followers_of_a_dead_leader_get_no_write_probe() -> None:
    """They forward proposals to the dead leader until they have elected a new one."""
    assert asked("given healthy\nfailed etcd-1") == set()
    elected = "given healthy\nfailed etcd-1\netcd etcd-2 etcd-3 leader=etcd-3 term=3\ntick 3"
    assert asked(elected) == {"etcd-2", "etcd-3"}
