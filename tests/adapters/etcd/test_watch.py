"""The watch on real etcds with TLS and users, compared with what their databases hold."""

import signal
import threading
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.adapters.backups.change_log.log_clock import LogClock
from etcdmesos.adapters.backups.change_log.tail import Tail
from etcdmesos.adapters.certificates.identity import identity_from_files
from etcdmesos.adapters.etcd import etcdrpc, watch
from etcdmesos.adapters.etcd.client import grpc, member_client
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.adapters.etcd.watch import Watch
from etcdmesos.backups.changes import Revision, RevisionCompacted, Users
from etcdmesos.cli import ctl
from etcdmesos.errors import EtcdMesosError
from tests.adapters.etcd.watched_etcd import FAST_LOGIN, WatchedEtcd, run_tls_etcd
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, EtcdProcess, etcd_cluster
from tests.support.waiting import LIMIT, until

pytestmark = pytest.mark.real

rpc: Any = etcdrpc


@pytest.fixture(autouse=True)
def _long_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Lengthen the watch's timeouts for a loaded machine."""
    monkeypatch.setattr(watch, "LOOK_SECONDS", REQUEST_TIMEOUT)
    monkeypatch.setattr(watch, "_START_SECONDS", REQUEST_TIMEOUT)


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("certificates")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        ctl.run(["ca", "init"], {})
        ctl.run(["client-cert", "m", "-serves=127.0.0.1"], {})
        ctl.run(["client-cert", "root", "-as-user"], {})
    return folder


@pytest.fixture(params=VERSIONS)
def etcd(
    request: pytest.FixtureRequest, tmp_path: Path, certificates: Path
) -> Iterator[WatchedEtcd]:
    with run_tls_etcd(request.param, tmp_path, certificates) as member:
        yield member


def wait_for_failure(watcher: Watch) -> EtcdMesosError:
    def poll_error() -> EtcdMesosError | None:
        try:
            watcher.poll()
        except EtcdMesosError as error:
            return error
        return None

    error: EtcdMesosError = until(poll_error, "the watch fails")
    assert "\n" not in str(error)
    return error


def as_stored(revisions: Sequence[Revision]) -> list[tuple[bytes, bytes]]:
    """Return the keys and values that etcd's `key` bucket should hold for `revisions`."""
    return [
        (revision.number.to_bytes(8) + b"_" + index.to_bytes(8) + b"t" * deleted, entry)
        for revision in revisions
        for index, (deleted, entry) in enumerate(revision.changes)
    ]


def test_watch_delivers_exactly_what_etcd_stores(etcd: WatchedEtcd) -> None:
    """The watch gets a backlog larger than HTTP/2's window in one message, then live changes.

    `etcd.watch(after)` appends each revision above `after` to `etcd.delivered`.
    """
    etcd.enable_users()
    client, operations = etcd.client, etcd.client.transactions
    after = etcd.put("before")
    for n in range(18):
        etcd.put(f"large/{n}", "x" * 2**20)
    watcher = etcd.watch(after)
    watcher.poll()
    lease = client.lease(600, lease_id=-5)
    client.transaction([], [operations.put("a", "", lease=lease), operations.delete("before")], [])
    client.delete_prefix("large/")
    last = etcd.put("last")
    etcd.wait_for_revision(last)

    assert [revision.number for revision in etcd.delivered] == list(range(after + 1, last + 1))
    # The first entry in etcd's database is the put from before the watch.
    assert as_stored(etcd.delivered) == etcd.stored_entries(b"key")[1:]
    # The lease ID -5 is delivered as unsigned.  A TTL of 0 means that it was not looked up.
    assert [revision.leases for revision in etcd.delivered if revision.leases] == [
        ((2**64 - 5, 0),)
    ]
    assert watcher.poll()[0] == last  # the member's revision

    watcher.close()
    later_revisions: list[Revision] = []
    etcd.delivered, earlier_revisions = later_revisions, etcd.delivered
    etcd.watch(last)
    etcd.wait_for_revision(etcd.put("later"))
    assert earlier_revisions[-1].number == last  # the closed watch delivered nothing more


def test_watch_finds_the_ttl_of_each_lease_that_still_exists(etcd: WatchedEtcd) -> None:
    """There are more leases than fit in one request, and one ID is granted twice.

    `tail` collects the revisions, and queues their leases for the watch to look up.
    """
    etcd.enable_users()
    for n in (*range(1, 121), -5):
        etcd.put(f"k{n}", lease=etcd.client.lease(600 + n, lease_id=n).id)
    etcd.client.revoke_lease(120)
    tail, user = Tail(etcd.cluster_id, 1, LogClock()), EtcdUser(lambda: ("root", "secret"))

    def ttls(last: int) -> list[tuple[int, int]]:
        until(lambda: (state := tail.state()).last == last and not state.awaits_ttls, "all TTLs")
        return [lease for revision in tail.as_segment().revisions for lease in revision.leases]

    # These are pairs of ID and TTL.  The revoked lease has the TTL 0, and -5 becomes unsigned.
    expected = [*((n, 600 + n) for n in range(1, 120)), (120, 0), (2**64 - 5, 595)]
    with closing(
        Watch(
            etcd.url,
            etcd.cluster_id,
            1,
            tail.add,
            tail.ttls,
            user=user,
            tls_identity=etcd.tls_identity,
        )
    ):
        assert ttls(etcd.put("unleased")) == expected
        etcd.client.revoke_lease(7)
        last = etcd.put("again", lease=etcd.client.lease(3600, lease_id=7).id)
        assert ttls(last) == [*expected, (7, 3600)]


def test_watch_detects_when_authentication_is_switched_on_or_off(
    etcd: WatchedEtcd, certificates: Path
) -> None:
    """The certificate names root, so etcd accepts its calls with authentication on or off.

    `poll` returns etcd's auth revision in `Users`.  Creating root has raised that to 4, and
    disabling authentication raises it again, but enabling does not.
    """
    root = identity_from_files(
        *(str(certificates / name) for name in ("ca.crt", "root.crt", "root.key"))
    )
    with closing(
        Watch(etcd.url, etcd.cluster_id, 1, etcd.delivered.extend, tls_identity=root)
    ) as watcher:
        assert watcher.poll()[1] == Users(4, enabled=False)
        etcd.enable_users()
        assert watcher.poll()[1] == Users(4, enabled=True)
        etcd.auth.AuthDisable(rpc.AuthDisableRequest(), REQUEST_TIMEOUT, etcd.client.metadata)
        assert watcher.poll()[1] == Users(5, enabled=False)


@pytest.mark.parametrize("tls", [False, True])
def test_watch_works_without_a_metrics_endpoint(
    tmp_path: Path, certificates: Path, tls: bool
) -> None:
    """--listen-client-http-urls moves /metrics away from the client URL.

    The auth revision is then unknown, which `Users` shows as 0.
    """
    ca, certificate, key = (str(certificates / name) for name in ("ca.crt", "m.crt", "m.key"))
    scheme, tls_identity = (
        ("https", identity_from_files(ca, certificate, key)) if tls else ("http", None)
    )
    options = [f"--cert-file={certificate}", f"--key-file={key}"] * tls
    options.append(f"--listen-client-http-urls={scheme}://127.0.0.1:0")
    with etcd_cluster("3.5.30", 0, tmp_path) as cluster:
        member = EtcdProcess("3.5.30", "m", cluster.folder)
        cluster.members.append(member)
        url = member.client_url = member.client_url.replace("http", scheme)
        member.start(f"m={member.peer_url}", options=options)
        with member_client(url, REQUEST_TIMEOUT, tls_identity) as client:
            header = until(lambda: client.put("a", "b"), "a write", ignoring=(Exception,)).header
        with closing(
            Watch(url, f"{header.cluster_id:x}", 1, lambda _: None, tls_identity=tls_identity)
        ) as watcher:
            assert watcher.poll() == (header.revision, Users(0, enabled=False))


def test_watch_detects_auth_changes_without_adding_raft_entries(etcd: WatchedEtcd) -> None:
    """`poll()[1]` is etcd's auth revision, and whether authentication is enabled.

    After each change it must match etcd's database, without a raft entry or a log line about users.
    """
    watcher = etcd.watch(1)

    def disable() -> None:
        etcd.auth.AuthDisable(rpc.AuthDisableRequest(), REQUEST_TIMEOUT, etcd.client.metadata)
        etcd.token, etcd.client.metadata = "", None

    seen = [watcher.poll()[1]]
    assert seen == [etcd.stored_users()]
    for change in (etcd.enable_users, lambda: etcd.add_user("other"), disable):
        change()
        status, log = etcd.gateway.status(), etcd.process.log()
        seen.append(watcher.poll()[1])
        assert etcd.gateway.status().commit_index == status.commit_index
        assert "user" not in etcd.process.log().removeprefix(log)
        assert seen[-1] == etcd.stored_users()
    assert [users.enabled for users in seen] == [False, True, True, False]
    assert len(set(seen)) == 4
    etcd.wait_for_revision(etcd.put("the stream goes on"))


def test_watch_fails_if_a_revision_that_it_needs_was_compacted(etcd: WatchedEtcd) -> None:
    """This includes a compacted delete, which etcd 3.4.23 would silently omit."""
    before = etcd.put("a")
    etcd.client.delete("a")
    etcd.client.compact(before + 1, physical=True)
    assert isinstance(wait_for_failure(etcd.watch(before)), RevisionCompacted)
    assert etcd.delivered == []
    etcd.watch(before + 1)
    etcd.wait_for_revision(etcd.put("b"))
    assert [revision.number for revision in etcd.delivered] == [before + 2]


def test_watch_fails_on_an_oversized_message(
    etcd: WatchedEtcd, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The watch cannot get past that revision, so it fails as it does after a compaction."""
    monkeypatch.setattr(watch, "MESSAGE_BYTES_MAX", 10_000)
    watcher = etcd.watch(1)
    watcher.poll()
    etcd.wait_for_revision(small := etcd.put("small"))
    etcd.put("large", "x" * 10_000)
    assert isinstance(wait_for_failure(watcher), RevisionCompacted)
    assert [revision.number for revision in etcd.delivered] == [small]


def test_watch_reports_a_wrong_cluster_or_missing_permission(etcd: WatchedEtcd) -> None:
    """`etcd.watch(1)` watches all keys after revision 1, as root unless `user` is given.

    "" means no user, "other" has no role, and "unknown" does not exist.
    """
    etcd.put("a")
    assert "another cluster answers" in str(wait_for_failure(etcd.watch(1, cluster_id="1" * 16)))
    etcd.add_user("other")
    etcd.enable_users()
    assert "set -etcd-credentials-file" in str(wait_for_failure(etcd.watch(1, user="")))
    for user in ("other", "unknown"):
        assert "not allowed to watch all keys (etcdserver: " in str(
            wait_for_failure(etcd.watch(1, user=user))
        )
    assert etcd.delivered == []


def test_watch_fails_when_the_member_is_frozen_or_gone(
    etcd: WatchedEtcd, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`LOOK_SECONDS` is the timeout of a poll.  A dead member does not mean lost revisions."""
    watcher = etcd.watch(1)
    watcher.poll()
    etcd.process.signal(signal.SIGSTOP)
    monkeypatch.setattr(watch, "LOOK_SECONDS", 0.2)
    assert "no answer within 0.2 s" in str(wait_for_failure(watcher))
    etcd.process.kill()
    for old_or_new_watcher in (watcher, etcd.watch(1)):
        assert not isinstance(wait_for_failure(old_or_new_watcher), RevisionCompacted)


def test_watch_fails_if_etcd_has_a_new_revision_that_is_not_delivered(
    etcd: WatchedEtcd, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The callback blocks until `resume` is set, so the watch is stuck at its first revision.

    `STALL_SECONDS` of 0 tolerates no delay.  Even so, polls succeed while nothing is written.
    """
    monkeypatch.setattr(watch, "STALL_SECONDS", 0.0)
    resume = threading.Event()
    stuck = Watch(
        etcd.url, etcd.cluster_id, 1, lambda _: resume.wait(LIMIT), tls_identity=etcd.tls_identity
    )
    with closing(stuck):
        assert stuck.poll() == stuck.poll() == stuck.poll()
        etcd.put("a")
        assert "has not sent revision 2" in str(wait_for_failure(stuck))
        resume.set()


@pytest.mark.parametrize("version", VERSIONS)
def test_watch_continues_when_the_database_is_full(
    version: str, tmp_path: Path, certificates: Path
) -> None:
    with run_tls_etcd(version, tmp_path, certificates, "--quota-backend-bytes=200000") as etcd:
        etcd.enable_users()
        watcher = etcd.watch(1)
        watcher.poll()
        last = etcd.put("fits", "x" * 150_000)

        def is_full() -> bool:
            with suppress(grpc.RpcError):
                etcd.put("more", "x" * 9000)
            return bool(etcd.gateway.status().alarms)

        until(is_full, "the alarm NOSPACE")
        assert watcher.poll()[0] >= last


@pytest.mark.parametrize("version", VERSIONS)
def test_watch_needs_no_quorum(version: str, tmp_path: Path) -> None:
    """Killing the leader of two members leaves the watched follower without a quorum."""
    with etcd_cluster(version, 2, tmp_path, FAST_LOGIN) as cluster, ExitStack() as stack:
        leader = cluster.leading()
        etcd = WatchedEtcd(next(m for m in cluster.members if m is not leader), None, stack)
        etcd.add_root()
        etcd.enable_users()
        user = EtcdUser(lambda: ("root", "secret"))
        Gateway(etcd.url, REQUEST_TIMEOUT, user).check_read_access()  # logs in
        last = etcd.put("a", lease=etcd.client.lease(600, lease_id=7).id)
        leader.kill()
        watcher = Watch(etcd.url, etcd.cluster_id, 1, etcd.delivered.extend, user=user)
        stack.callback(watcher.close)
        etcd.wait_for_revision(last)
        # The revision is delivered with lease 7, whose TTL is unknown (0).
        assert [revision.leases for revision in etcd.delivered] == [((7, 0),)]
        assert watcher.poll() == (last, Users(4, enabled=True))  # 4 is the auth revision
