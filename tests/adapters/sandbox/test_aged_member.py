"""A reseed with every optional step fits on the disk of a member with a full log and database."""

import shutil
from contextlib import closing

import grpc
import pytest
from attrs import evolve

from etcdmesos.adapters.etcd import etcdrpc as rpc
from etcdmesos.adapters.sandbox import wal
from etcdmesos.adapters.sandbox.files import disk_usage, sha256_of
from etcdmesos.adapters.sandbox.reseed import Reseed
from etcdmesos.cluster.state.commands import PublishChanges
from etcdmesos.etcd import member_disk
from etcdmesos.etcd.disk_budget import DEFAULT_KEPT_LOG_FILES, MEBIBYTE, PROGRAMS_BYTES
from etcdmesos.executor import events as ev
from etcdmesos.executor.commands import Room, SaveSnapshot, WriteExtended
from etcdmesos.protocol.orders import Tool
from etcdmesos.statemachine.step import Event
from tests.adapters.mesos.executor_events import Posted
from tests.adapters.restore.changes_harness import (
    CLUSTER_ID,
    log_segment,
    run_changes_port,
    store_backup_with_log,
)
from tests.adapters.sandbox.disk_agent import ENFORCED_QUOTA_FLAGS
from tests.adapters.sandbox.disk_agent import agent as agent
from tests.adapters.sandbox.reseed_commands import DATA_DIRECTORY, RUN_COPY, restore_seed_command
from tests.executor.reseeds import extend
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, binary, etcd_cluster, wait_until_idle
from tests.support.waiting import LIMIT, until

pytestmark = pytest.mark.real
VERSION = VERSIONS[-1]


def fill_database_and_log(member, database_bytes):
    """Fill the database, and then the log with requests that change nothing."""
    with grpc.insecure_channel(member.client_url.removeprefix("http://")) as channel:
        call = rpc.KVStub(channel).Txn
        put = rpc.RequestOp(request_put=rpc.PutRequest(key=b"k", value=b"x" * 100_000))
        while member.status().db_size < database_bytes:
            call(rpc.TxnRequest(success=[put]), REQUEST_TIMEOUT)
        while len(wal.log_files(member.folder / "data")) < DEFAULT_KEPT_LOG_FILES:
            call(rpc.TxnRequest(failure=[put]), REQUEST_TIMEOUT)


def test_every_step_of_reseeding_from_a_long_running_member_fits_the_disk_limit(agent, tmp_path):
    """A member with a nearly full database and a full WAL is reseeded on a 1,024 MiB disk limit.

    The steps are a live snapshot, a snapshot of the stopped data, a replay of three logged
    revisions, and the restore.  A filler file stands for the other programs in the sandbox.
    """
    agent.flags = ENFORCED_QUOTA_FLAGS
    quota, posted = member_disk.quota(1024, 0, None), Posted()
    room = Room(limit=quota.disk.size)
    tool = tmp_path / "etcdutl"
    shutil.copy(binary(VERSION, tool.name), tool)
    (tmp_path / "other-programs").write_bytes(bytes(PROGRAMS_BYTES - tool.stat().st_size))
    with (
        etcd_cluster(VERSION, 1, tmp_path, "--backend-batch-limit=10") as cluster,
        closing(Reseed(posted, sandbox=tmp_path, binary=str(binary(VERSION)))) as reseed,
    ):
        [member] = cluster.members
        fill_database_and_log(member, quota.size - 4 * MEBIBYTE)

        def run_step(command, event_type, *spare):
            """Assert that `command` succeeds within the disk limit.  It may delete `spare`."""
            reseed.submit(evolve(command, room=evolve(room, spare=tuple(s.path for s in spare))))
            while isinstance(event := posted.next(Event), ev.KeptRemoved):
                pass
            assert isinstance(event, event_type), event
            assert disk_usage(tmp_path) < room.limit
            return event

        url = member.client_url
        wait_until_idle(url)
        saving = SaveSnapshot(
            generation=2, client_url=url, path="reseed/2/s", data_directory=DATA_DIRECTORY
        )
        live = run_step(saving, ev.SnapshotSaved).snapshot
        member.kill()
        copy = run_step(RUN_COPY, ev.SnapshotSaved).snapshot
        after, last = copy.revision, copy.revision + 3
        with run_changes_port(
            store_backup_with_log(tmp_path / "target"), log_segment(after, last)
        ) as changes_port:
            log = changes_port.execute(
                PublishChanges(cluster_id=CLUSTER_ID, after=after, last=last, seconds=LIMIT)
            )
            order = extend(revision=last, url=log.url)
            order = evolve(order, cluster_id=CLUSTER_ID, largest=int(0.8 * quota.size))
            writing = WriteExtended(order=order, snapshot=copy, path="reseed/2/e", quota=quota.size)
            extended = run_step(writing, ev.SnapshotExtended, live)
        restore = restore_seed_command(
            extended, Tool(name=tool.name, url="", sha256=sha256_of(tool)), member
        )
        run_step(restore, ev.SeedRestored, live, copy)
        member.start(f"m0={member.peer_url}")
        until(member.leader, "the seed serves")
        assert member.status().revision == last
        assert disk_usage(tmp_path) < room.limit
