"""Which members receive the write probes that show that a quorum commits."""

from attrs import evolve

from etcdmesos.cluster.state.commands import ProbeProgress
from etcdmesos.cluster.state.events import TimerFired
from tests.cluster import make
from tests.cluster.stage import Stage


def probed_members(story: str) -> set[str]:
    """Return the members that get a write probe after `story`, over a full rotation."""
    stage = Stage()
    for line in story.splitlines():
        stage.play(line)
    assert stage.model is not None
    members = set()
    for tries in range(6):
        model = evolve(stage.model, write_probe=evolve(stage.model.write_probe, tries=tries))
        step = make.CONTROLLER.step(model, TimerFired(), stage.now + 10)
        members |= {c.member for c in step.commands if isinstance(c, ProbeProgress)}
    return members


def test_write_probes_rotate_through_all_voters() -> None:
    """A failed probe may be the fault of the member that received it."""
    assert probed_members("given healthy") == {"etcd-1", "etcd-2", "etcd-3"}


def test_dead_members_get_no_write_probe() -> None:
    """The probe would time out, and until then the cluster would not count as serving."""
    assert probed_members("given healthy\nfailed etcd-2") == {"etcd-1", "etcd-3"}


def test_followers_of_a_dead_leader_get_no_write_probe() -> None:
    """They forward proposals to the dead leader until they have elected a new one."""
    assert probed_members("given healthy\nfailed etcd-1") == set()
    elected = """\
        given healthy
        failed etcd-1
        etcd etcd-2 etcd-3 leader=etcd-3 term=3
        tick 3"""
    assert probed_members(elected) == {"etcd-2", "etcd-3"}
