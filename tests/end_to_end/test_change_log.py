"""The change log restores a cluster with TLS and users that takes 200 writes a second.

Restores are compared with the source cluster at the same revision, and with the acknowledged
writes.
"""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.adapters.etcd.client import etcd3
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.etcd.users import Users
from tests.end_to_end.change_logs import (
    ONLY_ROOT,
    State,
    backup_with,
    check_leases,
    logged_cluster,
    state_of,
    stored,
)
from tests.end_to_end.clusters import Cluster
from tests.end_to_end.credentials import ROOT
from tests.end_to_end.load import load
from tests.end_to_end.schedulers import names
from tests.end_to_end.stand import until
from tests.end_to_end.writer import PREFIX, Writer, connected
from tests.support.age_keys import Key
from tests.support.real_etcd import PATIENCE, EtcdProcess, binary, etcd_cluster
from tests.support.waiting import LIMIT

INTERVAL = 10.0
"""The default of -change-log-interval: the most seconds of writes that may be lost."""
rpc = etcd3.etcdrpc


def users_of(client: Any) -> set[str]:
    return set(rpc.AuthStub(client.channel).UserList(rpc.AuthUserListRequest(), PATIENCE).users)


def move_leader(here: Cluster) -> None:
    before = until(lambda: (said := here.stats())["leader"] and said, "a leader")
    [leader] = (one for one in before["members"] if one["leader"])
    other = next(one for one in before["members"] if not one["leader"])
    user = EtcdUser(lambda: ("root", "secret"))
    gateway = Gateway(leader["clientURL"], PATIENCE, user, here.identity)

    def moved() -> bool:
        with suppress(GatewayError):  # it may have handed over already
            gateway.move_leader(other["id"])
        return here.stats()["leader"] not in ("", leader["name"])

    until(moved, "another leader")


@contextmanager
def restored_copy(here: Cluster, at: str) -> Iterator[Any]:
    """Fetch the state at `at`, restore it with etcdctl into a separate etcd, and yield a client."""
    folder = here.folder / "fetched"
    with etcd_cluster(here.version, 0, folder) as etcd:
        member, file = EtcdProcess(here.version, "m", folder), folder / "snapshot.db"
        member.folder.mkdir(parents=True)
        key_flag = [flag for flag in here.flags if flag.startswith("-backup-private-key-file")]
        here.ctl("backup", "fetch", f"-at={at}", f"-to={file}", *key_flag)
        restore = (
            *(binary(here.version, "etcdctl"), "snapshot", "restore", file, "--name=m"),
            f"--data-dir={member.folder}/data",
            f"--initial-cluster=m={member.peer_url}",
            f"--initial-advertise-peer-urls={member.peer_url}",
        )
        subprocess.run(restore, check=True, timeout=LIMIT, env={"ETCDCTL_API": "3"})
        etcd.members.append(member)
        member.start(f"m={member.peer_url}", options=("--election-timeout=500",))
        with connected([member.client_url], ROOT) as client:
            yield client


def revision_of(client: Any) -> int:
    return int(client.get_response("any").header.revision)


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("version", "key"),
    [("3.5.30", Key.new()), ("3.4.23", None)],
    ids=["3.5.30-encrypted", "3.4.23"],
)
def test_point_in_time_restores_match_the_source_cluster_exactly(
    tmp_path: Path, version: str, key: Key | None
) -> None:
    with logged_cluster(tmp_path, version, key) as here:
        with load(here, name="first") as writer:
            moments = _create_restore_points(here, writer)
        states = [_check_fetch(here, writer, *moment) for moment in moments]
        _check_restore_to(here, writer, states[1])
        _check_restore_after_total_loss(here, states[1])
        files = (tmp_path / "backups").rglob("*.seg")
        assert any(PREFIX.encode() in one.read_bytes() for one in files) == (key is None)


def _create_restore_points(here: Cluster, writer: Writer) -> list[tuple[str, range, set[str]]]:
    """Return three restore points, each as (-at value, possible revisions, users).

    They lie before a user is added, after a leader change, and after a scheduler restart.
    """
    first = writer.wait_for(200).revision
    with here.client() as client:
        writer.wait_for(400)
        request = rpc.AuthUserAddRequest(name="shop", password="secret")
        rpc.AuthStub(client.channel).UserAdd(request, PATIENCE)
    base = backup_with(here, Users(ONLY_ROOT.revision + 1, enabled=True))

    move_leader(here)
    second = writer.wait_for(200).revision

    here.scheduler.kill()
    third = writer.wait_for(200).revision
    here.start()
    stored(here, third)
    now = datetime.now(UTC).isoformat()
    with here.client() as client:
        newest = revision_of(client)
    assert stored(here, writer.wait_for(50).revision) == base
    return [
        (str(first), range(first, first + 1), {"root"}),
        (str(second), range(second, second + 1), {"root", "shop"}),
        (now, range(third, newest + 1), {"root", "shop"}),
    ]


def _check_fetch(
    here: Cluster, writer: Writer, at: str, revisions: range, users: set[str]
) -> State:
    with restored_copy(here, at) as copy, here.client() as source:
        revision = revision_of(copy)
        assert revision in revisions
        state = state_of(source, revision)
        assert state_of(copy, revision) == state
        check_leases(copy, state, writer)
        assert users_of(copy) == users
    return state


def _check_restore_to(here: Cluster, writer: Writer, state: State) -> None:
    """Restore the cluster to `state`, and check its keys, leases and users.

    etcd 3.4.23 cannot bump revisions, so it can restore only a lost cluster.
    """
    raises_revisions = here.version != "3.4.23"
    if not raises_revisions:
        here.lose()
    living = ("-over-living",) if raises_revisions else ()
    here.ctl("restore", *living, f"-at={state.revision}", "-wait")
    here.healthy()
    with here.client() as client:
        found = state_of(client, 0)
        assert found.entries == state.entries
        if not raises_revisions:  # a bump compacts the history, which changes the hash
            assert found.hash == state.hash
        check_leases(client, state, writer)
        assert users_of(client) == {"root", "shop"}
        later = sorted(one for one in writer.acknowledged if one.revision > state.revision)
        assert writer.missing(client) == later


def _check_restore_after_total_loss(here: Cluster, kept: State) -> None:
    """Destroy all members, and assert that a restore loses at most INTERVAL seconds of writes."""
    base = stored(here, 1)
    with load(here, name="second") as writer:
        began = writer.wait_for(1).at
        until(lambda: writer.wait_for(1).at > began + 1.2 * INTERVAL, "enough writes")
        members = names(here.scheduler)
        assert stored(here, 1) == base
        here.scheduler.kill()
        here.destroy(*members)
    here.restart_scheduler()
    here.wait_for_phase("lost")
    here.ctl("restore", "-wait")
    here.healthy()

    with here.client() as client:
        missing, entries = writer.missing(client), state_of(client, 0).entries
    last = max(one.at for one in writer.acknowledged)
    seconds = last - min((one.at for one in missing), default=last)
    print(f"lost {len(missing)} of {len(writer.acknowledged)} writes, of {seconds:.1f} s")
    assert seconds <= INTERVAL
    assert missing == sorted(writer.acknowledged)[len(writer.acknowledged) - len(missing) :]
    assert [one for one in entries if one.mod_revision <= kept.revision] == kept.entries
