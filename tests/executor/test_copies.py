"""An executor tells every scheduler which copy of the data it holds."""

import base64
from contextlib import closing
from pathlib import Path

import pytest

from etcdmesos.adapters.sandbox.reseed import Reseed
from etcdmesos.etcd.members import ListedMember
from etcdmesos.executor import events as ev
from etcdmesos.executor.commands import Prepare, ReadCopy, RestoreSeed
from etcdmesos.protocol.orders import CopyReport, DescribeCopy
from etcdmesos.protocol.seed_note import ReplacedData, SeedNote
from tests.adapters.etcd.peers import post
from tests.adapters.mesos.executor_events import Posted
from tests.executor.phases import WORLD_BY_PHASE
from tests.executor.reseeds import held_world, seed
from tests.executor.world import CLUSTER_ID, SPEC, TASK, World
from tests.support.real_etcd import VERSIONS, binary, etcd_cluster
from tests.support.waiting import until

DESCRIBE = DescribeCopy(task_id=TASK, epoch=99)


@pytest.mark.parametrize("epoch", [1, 99])
@pytest.mark.parametrize(
    "phase", sorted(set(WORLD_BY_PHASE) - {"waiting", "preparing", "seeding", "ended"})
)
def test_the_executor_describes_its_etcd_data_to_any_scheduler_without_changing_state(
    phase: str, epoch: int
) -> None:
    """A scheduler with an old record has a low epoch, and needs the answer most.

    The simulated data directory has CLUSTER_ID and revision 7.  A "retired" member was removed.
    """
    world = WORLD_BY_PHASE[phase]()
    record = world.model.record
    world.order(DescribeCopy(task_id=TASK, epoch=epoch))
    world.complete(world.pending_of(ReadCopy)[0])
    world.complete(world.pending[-1])  # send the report
    assert world.model.record == record
    assert world.copy_reports == [
        CopyReport(
            task_id=TASK,
            epoch=record.epoch,
            generation=max(record.generation, SPEC.generation),
            cluster_id=CLUSTER_ID,
            revision=7,
            sandbox="/sandbox",
            down="removed" if phase == "retired" else "",
            reason="the member was removed from its cluster" if phase == "retired" else "",
        )
    ]


@pytest.mark.parametrize(("phase", "move"), [("preparing", Prepare), ("seeding", RestoreSeed)])
def test_the_executor_describes_its_etcd_data_only_after_a_directory_move_has_finished(
    phase: str, move: type[Prepare | RestoreSeed]
) -> None:
    """The data directory is empty for a moment, which must not be reported as missing data."""
    world = WORLD_BY_PHASE[phase]()
    world.order(DESCRIBE)
    assert world.pending_of(move)
    assert not world.pending_of(ReadCopy)
    world.settle()
    assert len(world.copy_reports) == 1


def test_the_data_directory_is_read_again_if_a_reseed_began_during_the_read() -> None:
    """The first read finds nothing, because the reseed is moving the data.  It is not reported."""
    world = held_world()
    world.order(DESCRIBE)
    world.order(seed(world))
    world.pending.remove(world.pending_of(ReadCopy)[0])
    world.feed(ev.CopyRead())  # the result for an empty directory
    world.settle()
    assert [report.cluster_id for report in world.copy_reports] == [CLUSTER_ID]


def test_the_seeds_note_is_reported() -> None:
    note = SeedNote(generation=2, revision=5, replaced={"old": ReplacedData(member_id="m")})
    world = WORLD_BY_PHASE["running"]()
    world.order(DESCRIBE)
    world.pending.remove(world.pending_of(ReadCopy)[0])
    world.feed(ev.CopyRead(cluster_id=CLUSTER_ID, revision=7, seed_note=note))
    world.settle()
    assert world.copy_reports.pop().seed_note == note


def test_the_executor_reports_having_no_etcd_data_after_an_invalid_task_launch() -> None:
    world = World()
    world.boot()
    world.feed(ev.TaskLaunched(task_id=TASK, data=b"{", task_info="{}"))
    world.order(DESCRIBE)
    world.complete(world.pending[-1])  # send the report
    assert [(report.cluster_id, report.revision) for report in world.copy_reports] == [("", 0)]


@pytest.mark.real
@pytest.mark.parametrize("version", VERSIONS)
def test_the_cluster_id_and_revision_are_read_from_the_data_directory(
    version: str, tmp_path: Path
) -> None:
    """They equal etcd's own for an empty, a large and a compacted database, and after a kill."""
    posted = Posted()
    adapter = Reseed(posted, sandbox=tmp_path, binary=str(binary(version)))

    def read_copy() -> ev.CopyRead:
        adapter.submit(ReadCopy(data_directory="m0/data"))
        return posted.next(ev.CopyRead)

    with closing(adapter):
        assert read_copy() == ev.CopyRead()  # no data directory exists yet
        with etcd_cluster(version, 1, tmp_path) as cluster:
            [member] = cluster.members
            cluster_id = member.status().cluster_id
            listed = ListedMember(
                id=member.member_id(),
                name=member.name,
                peer_urls=(member.peer_url,),
                client_urls=(member.client_url,),
                learner=False,
            )

            def assert_copy_reaches(revision: int) -> None:
                assert member.status().revision == revision
                expected = ev.CopyRead(cluster_id=cluster_id, revision=revision, members=(listed,))
                until(lambda: read_copy() == expected, f"revision {revision} is in the file")

            assert_copy_reaches(1)
            value = base64.b64encode(bytes(3000)).decode()
            for _ in range(40):
                post(member.client_url, "/v3/kv/put", {"key": "eA==", "value": value})
            assert_copy_reaches(41)
            post(member.client_url, "/v3/kv/deleterange", {"key": "eA=="})
            post(member.client_url, "/v3/kv/compaction", {"revision": 42, "physical": True})
            assert_copy_reaches(42)
            member.kill()
            assert read_copy() == ev.CopyRead(cluster_id=cluster_id, revision=42, members=(listed,))
            # With a damaged database, only the cluster ID is still known.
            (member.folder / "data/member/snap/db").write_bytes(b"\xff" * 9000)
            assert read_copy() == ev.CopyRead(cluster_id=cluster_id)
            # etcd receives a snapshot from its leader in such a file.
            (member.folder / "data/member/snap/tmp123").write_bytes(bytes(500))
            assert read_copy().incoming_bytes == 500
