"""Where agents enforce memory (cgroups/mem), large values kill no member."""

from __future__ import annotations

import errno
import os
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from etcdmesos.adapters.etcd.client import CHANNEL_OPTIONS, etcd3, grpc
from etcdmesos.adapters.sandbox.etcd_process import enforced_memory
from tests.end_to_end.schedulers import healthy, stand
from tests.end_to_end.stand import BIN, etcd_process, until
from tests.support.waiting import LIMIT

MIB = 1024 * 1024
LIMIT_BYTES = 400 * MIB
VALUE = 1_250_000
WRITES = 450
"""The writes total more than the memory limit, so they cannot all stay in memory."""


@contextmanager
def memory_group(limit):
    """Create a memory cgroup with `limit` bytes, and yield its folder."""
    root = Path("/sys/fs/cgroup")
    old = (root / "memory").is_dir()
    group = root / ("memory" if old else "") / f"etcd-mesos-test-{os.getpid()}"
    try:
        group.mkdir()
        (group / ("memory.limit_in_bytes" if old else "memory.max")).write_text(str(limit))
    except OSError as error:
        with suppress(OSError):
            group.rmdir()
        pytest.skip(f"no memory cgroup can be made here: {error}")
    try:
        yield group
    finally:
        until(lambda: removed(group), "whoever was killed in there has ended")


def removed(group):
    """Try to remove the cgroup.  Return False if it still has processes."""
    try:
        group.rmdir()
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise
        return False
    return True


def test_etcd_survives_writes_that_total_more_than_its_memory_limit(tmp_path):
    with memory_group(LIMIT_BYTES) as group:
        executor = tmp_path / "executor"
        executor.write_text(
            f'#!/bin/sh\necho $$ >{group}/cgroup.procs\nexec {BIN}/etcd-mesos-executor "$@"\n'
        )
        executor.chmod(0o755)
        with stand(tmp_path) as here:
            scheduler = here.scheduler("-cluster-size=1", f"-executor-bin={executor}")
            (member,) = healthy(scheduler)["members"]
            etcd = etcd_process(tmp_path, member["name"])
            address = member["clientURL"].removeprefix("http://")
            with grpc.insecure_channel(address, options=CHANNEL_OPTIONS) as channel:
                client = etcd3.etcdrpc.KVStub(channel)
                for number in range(WRITES):
                    key = str(number % 16).encode()
                    put = etcd3.etcdrpc.PutRequest(key=key, value=os.urandom(VALUE))
                    client.Put(put, timeout=LIMIT)
            assert etcd_process(tmp_path, member["name"]) == etcd


def test_enforced_memory_is_the_lowest_limit_of_a_cgroup_and_its_parents(tmp_path):
    """This holds for cgroups v1 and v2."""
    of_self = tmp_path / "of-self"
    old, new = tmp_path / "old", tmp_path / "new"
    for folder, limit in (
        (old / "memory/mesos/a", "9223372036854771712"),
        (new / "mesos/a", "max"),
    ):
        folder.mkdir(parents=True)
        name = "memory.max" if folder.is_relative_to(new) else "memory.limit_in_bytes"
        (folder / name).write_text(limit)
        (folder.parent / name).write_text("1000\n")
    (new / "cgroup.controllers").touch()
    of_self.write_text("5:cpu:/\n4:memory:/mesos/a\n0::/\n")
    assert enforced_memory(of_self, old) == 1000
    of_self.write_text("0::/mesos/a\n")
    assert enforced_memory(of_self, new) == 1000
    of_self.write_text("0::/\n")
    assert enforced_memory(of_self, new) == 0
