"""Where agents enforce memory (cgroups/mem), large values kill no member."""

import os
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from etcdmesos.adapters.etcd.client import CHANNEL_OPTIONS, etcd3, grpc
from etcdmesos.adapters.sandbox.etcd_process import enforced_memory
from tests.end_to_end.cgroups import try_remove_cgroup
from tests.end_to_end.schedulers import running_stand, wait_until_healthy
from tests.end_to_end.stand import BIN, etcd_process, until
from tests.support.waiting import LIMIT

MIB = 1024 * 1024
VALUE_BYTES = 1_250_000
PUTS = 450


@contextmanager
def memory_group(limit):
    """Create a memory cgroup with `limit` bytes, and yield its folder."""
    root = Path("/sys/fs/cgroup")
    is_v1 = (root / "memory").is_dir()
    group = root / ("memory" if is_v1 else "") / f"etcd-mesos-test-{os.getpid()}"
    try:
        group.mkdir()
        (group / ("memory.limit_in_bytes" if is_v1 else "memory.max")).write_text(str(limit))
    except OSError as error:
        with suppress(OSError):
            group.rmdir()
        pytest.skip(f"cannot create a memory cgroup: {error}")
    try:
        yield group
    finally:
        until(lambda: try_remove_cgroup(group), "the cgroup's processes have exited")


@pytest.mark.parametrize(("limit", "restarts"), [(400 * MIB, 0), (1024 * MIB, 1)])
def test_etcd_survives_writes_that_total_more_than_its_memory_limit(tmp_path, limit, restarts):
    """The executor runs in a cgroup of `limit` bytes, and 1.3 times as much is written to etcd.

    Below 1 GiB, etcd starts with a short raft log.  With 1 GiB it starts with a long log, and the
    executor restarts it once with a short log before the memory is full.
    """
    with memory_group(limit) as group:
        executor = tmp_path / "executor"
        executor.write_text(
            f'#!/bin/sh\necho $$ >{group}/cgroup.procs\nexec {BIN}/etcd-mesos-executor "$@"\n'
        )
        executor.chmod(0o755)
        with running_stand(tmp_path) as stand:
            scheduler = stand.start_scheduler("-cluster-size=1", f"-executor-bin={executor}")
            (member,) = wait_until_healthy(scheduler)["members"]
            address = member["clientURL"].removeprefix("http://")
            rpc = etcd3.etcdrpc
            put = rpc.PutRequest(key=b"key", value=os.urandom(VALUE_BYTES))
            # A branch that does not run fills the log, but not the database's quota.
            txn = rpc.TxnRequest(failure=[rpc.RequestOp(request_put=put)])
            with grpc.insecure_channel(address, options=CHANNEL_OPTIONS) as channel:
                client = rpc.KVStub(channel)
                for number in range(int(1.3 * limit / VALUE_BYTES)):
                    call, request = (client.Put, put) if number < PUTS else (client.Txn, txn)
                    with suppress(grpc.RpcError):
                        call(request, timeout=LIMIT, wait_for_ready=True)
                client.Put(put, timeout=LIMIT, wait_for_ready=True)
            log = Path(f"/proc/{etcd_process(tmp_path, member['name'])}/cwd/stderr").read_text()
            assert log.count("etcd is running as process") == 1 + restarts
            assert ("restarting etcd with a short raft log" in log) == bool(restarts)


def test_enforced_memory_is_the_lowest_limit_of_a_cgroup_and_its_parents(tmp_path):
    """In fake cgroup trees of v1 and v2, mesos/a is unlimited and its parent allows 1000 bytes.

    `own_cgroups` stands for /proc/self/cgroup.
    """
    own_cgroups = tmp_path / "of-self"
    v1_root, v2_root = tmp_path / "old", tmp_path / "new"
    # These two values mean "unlimited".
    for folder, limit in (
        (v1_root / "memory/mesos/a", "9223372036854771712"),
        (v2_root / "mesos/a", "max"),
    ):
        folder.mkdir(parents=True)
        name = "memory.max" if folder.is_relative_to(v2_root) else "memory.limit_in_bytes"
        (folder / name).write_text(limit)
        (folder.parent / name).write_text("1000\n")
    (v2_root / "cgroup.controllers").touch()
    own_cgroups.write_text("5:cpu:/\n4:memory:/mesos/a\n0::/\n")
    assert enforced_memory(own_cgroups, v1_root) == 1000
    own_cgroups.write_text("0::/mesos/a\n")
    assert enforced_memory(own_cgroups, v2_root) == 1000
    own_cgroups.write_text("0::/\n")
    # The root cgroup has no limit, which is reported as 0.
    assert enforced_memory(own_cgroups, v2_root) == 0
