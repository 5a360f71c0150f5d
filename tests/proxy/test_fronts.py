"""Tests of etcd's own fronts, run with the command lines that the proxy builds."""

import os
import re
import shutil
import signal
import subprocess
import time
import uuid
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import IO

import pytest
from attrs import evolve

from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd.http import Deadline, send_request
from etcdmesos.adapters.processes.front import FrontProcess
from etcdmesos.config.proxy import ProxyConfig
from etcdmesos.daemons.proxy import fronts
from etcdmesos.locator.choice import Cluster
from etcdmesos.proxy.model import (
    CheckFront,
    Front,
    FrontChecked,
    FrontExited,
    FrontKind,
    FrontStarted,
    SignalFront,
    StartFront,
)
from etcdmesos.statemachine.step import CommandDone, CommandFailed, Event
from tests.adapters.mesos.executor_events import Posted
from tests.cli.tls_files import proxy_tls_flags
from tests.support.free_ports import free_port
from tests.support.real_etcd import (
    ETCDCTL_TIMEOUT_FLAGS,
    REQUEST_TIMEOUT,
    VERSIONS,
    EtcdCluster,
    EtcdProcess,
    binary,
    enable_users,
    etcd_cluster,
    health_request_count,
    timeouts,
)
from tests.support.waiting import until

pytestmark = pytest.mark.real

ETCD_FRONTS = [kind for kind in FrontKind if kind is not FrontKind.TCP]
MakeFront = Callable[[str, FrontKind], tuple[Front, FrontProcess, Posted]]


@pytest.fixture
def make_front(tmp_path: Path) -> Iterator[MakeFront]:
    processes: list[FrontProcess] = []

    def make(version: str, kind: FrontKind) -> tuple[Front, FrontProcess, Posted]:
        address = f"127.0.0.1:{free_port()}"
        config = ProxyConfig(master="127.0.0.1:1", front=kind.value, listen_client_urls=address)
        etcd = binary(version)
        front = fronts.front_settings(config, etcd)
        posted = Posted()
        folder = tmp_path / "front"
        folder.mkdir(exist_ok=True)
        processes.append(FrontProcess(posted, folder=folder, binary=str(etcd), address=address))
        return front, processes[-1], posted

    yield make
    for process in processes:
        process.close()


def read_cluster(etcd: EtcdCluster) -> Cluster:
    return Cluster.of(Gateway(etcd.members[0].client_url, REQUEST_TIMEOUT).list_members())


def etcdctl(
    version: str,
    address: str,
    *arguments: str,
    seconds: float = REQUEST_TIMEOUT,
    value: bytes = b"",
) -> bool:
    """Run etcdctl with `value` on stdin, and return whether it succeeds."""
    process = subprocess.run(
        [str(binary(version, "etcdctl")), f"--endpoints={address}", *timeouts(seconds), *arguments],
        capture_output=True,
        input=value,
        env={**os.environ, "ETCDCTL_API": "3"},
        timeout=90,
        check=False,
    )
    return process.returncode == 0


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("kind", ETCD_FRONTS)
def test_each_kind_of_etcd_proxy_serves_clients_and_exits_on_sigterm(
    tmp_path: Path, make_front: MakeFront, version: str, kind: FrontKind
) -> None:
    """The v3 fronts also accept values above etcd's default size limit."""
    front, process, posted = make_front(version, kind)
    with etcd_cluster(version, 1, tmp_path / "etcd", "--max-request-bytes=4194304") as etcd:
        start = StartFront(run=1, arguments=front.arguments(read_cluster(etcd)))
        process.submit(start)
        posted.next(FrontStarted)
        until(lambda: _is_healthy(process, posted), "the front answers")
        if kind is not FrontKind.V2_PROXY:
            # etcd's own default is 1.5 MiB, etcdctl's 2.
            assert etcdctl(version, front.listen, "put", "key", value=b"x" * 1_900_000)
        process.submit(SignalFront(run=1, signal=signal.SIGTERM))
        events = {type(event): event for event in (posted.next(Event), posted.next(Event))}
        assert CommandDone in events
        exit_event = events[FrontExited]
        assert isinstance(exit_event, FrontExited)
        assert exit_event.wait_status in (0, 1, -signal.SIGTERM)  # depends on the front and version
        process.submit(SignalFront(run=1, signal=signal.SIGTERM))
        assert "has already exited" in posted.next(CommandFailed).reason


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("kind", ETCD_FRONTS)
def test_an_etcd_proxy_stays_healthy_with_authentication_and_its_checks_create_no_tokens(
    tmp_path: Path, make_front: MakeFront, version: str, kind: FrontKind
) -> None:
    """grpc-proxy's anonymous read is denied.  A front that reaches no member fails the check."""
    front, process, posted = make_front(version, kind)
    with etcd_cluster(version, 1, tmp_path / "etcd") as etcd:
        process.submit(StartFront(run=1, arguments=front.arguments(read_cluster(etcd))))
        posted.next(FrontStarted)
        until(lambda: _is_healthy(process, posted, kind), "the front answers")
        url = etcd.members[0].client_url
        enable_users(version, url, "root:secret")
        before = health_request_count(url)
        assert _is_healthy(process, posted, kind, has_users=read_cluster(etcd).has_users)
        assert health_request_count(url) == before
        if kind is not FrontKind.V2_PROXY:
            assert etcdctl(version, front.listen, "--user=root:secret", "put", "key", "value")
    assert not _is_healthy(process, posted, kind)


@pytest.mark.parametrize("users", [False, True])
def test_grpc_proxy_with_a_certificate_needs_full_urls_to_reach_members_without_tls(
    tmp_path: Path, make_front: MakeFront, users: bool
) -> None:
    """Given bare addresses, grpc-proxy tries TLS and fails its check.

    `by_scheme` gives it http:// URLs instead.
    """
    version, root = VERSIONS[-1], "root:secret"
    front, process, posted = make_front(version, FrontKind.GRPC_PROXY)
    files = (flag.partition("=")[2] for flag in proxy_tls_flags(tmp_path))
    tls = (
        f"--{option}={file}" for option, file in zip(("cacert", "cert", "key"), files, strict=True)
    )
    front = evolve(front, options=(*front.options, *tls))
    with etcd_cluster(version, 1, tmp_path / "etcd") as etcd:
        if users:
            enable_users(version, etcd.members[0].client_url, root)
        process.submit(StartFront(run=1, arguments=front.arguments(read_cluster(etcd))))
        posted.next(FrontStarted)
        until(partial(_responds, front), "the front answers")
        assert not _is_healthy(process, posted, run=1, has_users=users)
        process.submit(SignalFront(run=1, signal=signal.SIGTERM))
        assert {type(posted.next(Event)) for _ in range(2)} == {CommandDone, FrontExited}
        process.submit(
            StartFront(run=2, arguments=front.arguments(read_cluster(etcd), by_scheme=True))
        )
        posted.next(FrontStarted)
        until(partial(_is_healthy, process, posted, run=2, has_users=users), "the front is healthy")
        user = (f"--user={root}",) if users else ()
        assert etcdctl(version, front.listen, *user, "put", "key", "value")


def _responds(front: Front) -> bool:
    """Return whether the front responds to /health, healthy or not."""
    try:
        return bool(
            send_request(
                f"http://{front.listen}", "/health", Deadline.from_now(REQUEST_TIMEOUT)
            ).body
        )
    except GatewayError:
        return False


def _is_healthy(
    process: FrontProcess,
    posted: Posted,
    kind: FrontKind = FrontKind.GRPC_PROXY,
    *,
    run: int = 1,
    has_users: bool = False,
) -> bool:
    process.submit(CheckFront(run=run, kind=kind, has_users=has_users))
    return posted.next(FrontChecked).well


@pytest.mark.parametrize("version", VERSIONS)
def test_an_etcd_proxy_stays_healthy_while_etcd_is_out_of_space(
    tmp_path: Path, make_front: MakeFront, version: str
) -> None:
    """Under NOSPACE a member reports itself unhealthy, also through a front.

    Restarting the front would disconnect the clients that are deleting keys.
    """
    with etcd_cluster(version, 1, tmp_path / "etcd", "--quota-backend-bytes=65536") as etcd:
        while etcdctl(version, etcd.members[0].client_url, "put", "key", value=b"x" * 20_000):
            pass
        for kind in ETCD_FRONTS:
            front, process, posted = make_front(version, kind)
            process.submit(StartFront(run=1, arguments=front.arguments(read_cluster(etcd))))
            posted.next(FrontStarted)
            until(partial(_is_healthy, process, posted, kind), f"{kind} answers")
            process.close()


def test_a_restarted_v2_proxy_forgets_its_former_members(
    tmp_path: Path, make_front: MakeFront
) -> None:
    """The v2 proxy stores its members on disk, and would otherwise keep using them.

    Both runs share a folder, but the first run's cluster is gone when the second starts.
    """
    front, process, posted = make_front(VERSIONS[-1], FrontKind.V2_PROXY)
    for run in (1, 2):
        with etcd_cluster(VERSIONS[-1], 1, tmp_path / f"etcd-{run}") as etcd:
            process.submit(StartFront(run=run, arguments=front.arguments(read_cluster(etcd))))
            posted.next(FrontStarted)
            until(partial(_is_healthy, process, posted, run=run), "the front answers")
            process.submit(SignalFront(run=run, signal=signal.SIGTERM))
            assert {type(posted.next(Event)) for _ in range(2)} == {CommandDone, FrontExited}


def test_grpc_proxy_syncs_its_member_list_in_etcd_3_5_but_not_in_3_4(make_front: MakeFront) -> None:
    """Debian's etcd 3.4.23 has no automatic sync, but 3.5.30 does."""
    syncs_members = {v: make_front(v, FrontKind.GRPC_PROXY)[0].syncs_members for v in VERSIONS}
    assert syncs_members == {VERSIONS[0]: False, VERSIONS[1]: True}
    assert not make_front(VERSIONS[-1], FrontKind.GATEWAY)[0].syncs_members


def test_grpc_proxy_with_auto_sync_sends_nothing_to_a_learner(
    tmp_path: Path, make_front: MakeFront
) -> None:
    """etcd's sync skips learners, which refuse nearly all requests, and adds new voters."""
    version = VERSIONS[-1]
    front, process, posted = make_front(version, FrontKind.GRPC_PROXY)
    with etcd_cluster(version, 1, tmp_path / "etcd") as etcd:
        process.submit(StartFront(run=1, arguments=front.arguments(read_cluster(etcd))))
        posted.next(FrontStarted)
        until(lambda: _is_healthy(process, posted), "the front answers")
        learner = etcd.add_learner()
        synced = time.monotonic() + 3.0  # the front syncs once a second
        while time.monotonic() < synced:
            assert etcdctl(version, front.listen, "get", "key")
        gateway = Gateway(etcd.members[0].client_url, REQUEST_TIMEOUT)
        until(lambda: _try_promote(gateway, learner.member_id()), "the learner is promoted")
        # The front needs a quorum, and so both voters, to read the new member list.  Freeze the
        # first voter only after the front has sent a read to the second.
        before = _read_count(learner)
        serves_read = partial(_serves_serializable_read, version, front)
        until(
            lambda: serves_read() and _read_count(learner) > before,
            "the front has sent a read to the new voter",
        )
        etcd.members[0].signal(signal.SIGSTOP)
        try:
            until(serves_read, "the second voter answers alone")
        finally:
            etcd.members[0].signal(signal.SIGCONT)


def test_a_watch_survives_a_frozen_member(tmp_path: Path, make_front: MakeFront) -> None:
    """This resembles a power loss, which closes no connections.

    The member whose count of watchers has risen serves the watch, and is the one to be frozen.
    """
    version = VERSIONS[-1]
    front, process, posted = make_front(version, FrontKind.GRPC_PROXY)
    log = tmp_path / "seen"
    with etcd_cluster(version, 3, tmp_path / "etcd") as etcd, open(log, "wb") as output:
        process.submit(StartFront(run=1, arguments=front.arguments(read_cluster(etcd))))
        posted.next(FrontStarted)
        # The front has one watch of its own.
        until(lambda: sum(map(_watch_count, etcd.members)), "the front answers")
        before = [_watch_count(member) for member in etcd.members]
        watcher = _start_watcher(version, front, output)
        try:
            until(
                lambda: _put_reaches_watcher(version, front.listen, log, b"before"),
                "the watch works",
            )
            after = [_watch_count(member) for member in etcd.members]
            watched = next(n for n in range(3) if after[n] > before[n])
            etcd.members[watched].signal(signal.SIGSTOP)
            others = ",".join(etcd.members[n].client_url for n in range(3) if n != watched)
            until(
                lambda: _put_reaches_watcher(version, others, log, b"after"), "the watch continues"
            )
        finally:
            watcher.kill()
            watcher.wait()


def test_the_gateway_keeps_watches_working_after_the_first_token_expires(
    tmp_path: Path, make_front: MakeFront
) -> None:
    """grpc-proxy would merge the watches under the first one's token, which expires."""
    version, root = VERSIONS[-1], "--user=root:secret"
    with etcd_cluster(version, 1, tmp_path / "etcd", "--auth-token-ttl=1") as etcd:
        enable_users(version, etcd.members[0].client_url, "root:secret")
        front, process, posted = make_front(version, FrontKind.GATEWAY)
        process.submit(StartFront(run=1, arguments=front.arguments(read_cluster(etcd))))
        posted.next(FrontStarted)
        until(lambda: etcdctl(version, front.listen, root, "get", "key"), "the front serves")
        watchers, logs = {}, [tmp_path / name for name in ("first", "second")]

        def watch_works(log: Path) -> bool:
            """Return whether the watch works.  Restart etcdctl if its token expired too early."""
            if log not in watchers or watchers[log].poll() is not None:
                with open(log, "wb") as output:
                    watchers[log] = _start_watcher(version, front, output, root)
            return _put_reaches_watcher(version, front.listen, log, log.name.encode(), root)

        try:
            for log in logs:
                until(partial(watch_works, log), log.name)
                time.sleep(3.0)  # polling a token would extend its lifetime
            for log in logs:
                until(
                    partial(_put_reaches_watcher, version, front.listen, log, b"later", root),
                    log.name,
                )
        finally:
            for watcher in watchers.values():
                watcher.kill()
                watcher.wait()


def _start_watcher(
    version: str, front: Front, output: IO[bytes], *flags: str
) -> subprocess.Popen[bytes]:
    program = [
        str(binary(version, "etcdctl")),
        f"--endpoints={front.listen}",
        *ETCDCTL_TIMEOUT_FLAGS,
        *flags,
    ]
    return subprocess.Popen([*program, "watch", "key"], stdout=output, env={"ETCDCTL_API": "3"})


def _put_reaches_watcher(
    version: str, endpoints: str, log: Path, value: bytes, *flags: str
) -> bool:
    """Write `value`, and return whether the watcher's `log` contains it."""
    etcdctl(version, endpoints, *flags, "put", "key", value.decode())
    return value in log.read_bytes()


def _watch_count(member: EtcdProcess) -> int:
    metrics = send_request(member.client_url, "/metrics", Deadline.from_now(REQUEST_TIMEOUT)).body
    match = re.search(rb"^etcd_debugging_mvcc_watcher_total (\d+)", metrics, re.MULTILINE)
    return int(match[1]) if match is not None else 0


def _try_promote(gateway: Gateway, member_id: str) -> bool:
    try:
        gateway.promote(member_id)
    except Exception:
        return False
    return True


def _read_count(member: EtcdProcess) -> int:
    """Return how many reads clients have sent to `member`."""
    metrics = send_request(member.client_url, "/metrics", Deadline.from_now(REQUEST_TIMEOUT)).body
    match = re.search(rb'(?m)^grpc_server_started_total\{grpc_method="Range",.*\} (\d+)', metrics)
    return int(match[1]) if match is not None else 0


def _serves_serializable_read(version: str, front: Front) -> bool:
    # Read a new key, because the front answers repeated reads from its cache.
    key = f"key-{uuid.uuid4()}"
    return etcdctl(version, front.listen, "get", key, "--consistency=s", seconds=2)


def test_a_proxy_process_that_cannot_start_is_reported_as_a_failed_command(tmp_path: Path) -> None:
    posted = Posted()
    process = FrontProcess(
        posted, folder=tmp_path, binary=str(tmp_path / "etcd"), address="127.0.0.1:1"
    )
    try:
        process.submit(StartFront(run=1, arguments=()))
        assert "No such file" in posted.next(CommandFailed).reason
        process.submit(CheckFront(run=1, kind=FrontKind.GATEWAY, has_users=False))
        assert not posted.next(FrontChecked).well
    finally:
        process.close()
    process.submit(StartFront(run=2, arguments=()))
    assert "closing" in posted.next(CommandFailed).reason


def test_a_proxy_process_starts_even_if_its_folder_was_deleted(tmp_path: Path) -> None:
    """Hosts delete entries of /tmp that are unused for days, such as a front's empty folder."""
    posted, folder = Posted(), tmp_path / "front"
    folder.mkdir()
    program = shutil.which("true")
    assert program
    process = FrontProcess(posted, folder=folder, binary=program, address="127.0.0.1:1")
    try:
        folder.rmdir()
        process.submit(StartFront(run=1, arguments=()))
        assert posted.next(FrontStarted).run == 1
    finally:
        process.close()
