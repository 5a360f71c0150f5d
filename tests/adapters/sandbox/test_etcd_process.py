"""Tests of preparing, running and probing a real etcd, and of the executor's record."""

import os
import resource
import signal
import socket
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.processes.child_process import (
    CannotStart,
    child_environment,
    read_log_tail,
    rotate_log,
)
from etcdmesos.adapters.sandbox.etcd_process import (
    EtcdProcess,
    MemberProbe,
    etcd_version,
    prepare,
)
from etcdmesos.adapters.sandbox.files import is_full
from etcdmesos.adapters.sandbox.record import FILE, SandboxRecord
from etcdmesos.errors import RecordUnreadable, StoreUnavailable
from etcdmesos.executor import events as ev
from etcdmesos.executor.commands import Prepare, ProbeMember, SignalEtcd, StartEtcd
from etcdmesos.executor.crashes import MEMBER_REMOVED_MESSAGE
from etcdmesos.executor.model import ExecutorRecord, Held
from etcdmesos.executor.plans import member_arguments
from etcdmesos.statemachine.step import Event
from tests.adapters.mesos.executor_events import Posted
from tests.adapters.sandbox.etcd_helpers import is_serving, start_command_on_free_ports
from tests.executor.executor_process import process_exited
from tests.executor.world import SPEC
from tests.support.free_ports import free_port
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, binary, etcd_cluster
from tests.support.small_disk import fill, small_disk
from tests.support.waiting import until

pytestmark = pytest.mark.real

PREPARE = Prepare(data_directory="data/etcd-1", host="127.0.0.1", ports=(), room_bytes=1)


@pytest.fixture
def posted() -> Posted:
    return Posted()


@pytest.fixture
def process(posted: Posted, tmp_path: Path) -> Iterator[EtcdProcess]:
    process = EtcdProcess(posted, sandbox=tmp_path, binary=str(binary(VERSIONS[-1])))
    yield process
    process.close()


def write_script(folder: Path, text: str) -> str:
    path = folder / "program"
    path.write_text("#!/bin/sh\n" + text)
    path.chmod(0o755)
    return str(path)


# Preparing


@pytest.mark.parametrize("version", VERSIONS)
def test_prepare_creates_a_private_data_directory_and_reports_the_version(
    posted: Posted, tmp_path: Path, version: str
) -> None:
    process = EtcdProcess(posted, sandbox=tmp_path, binary=str(binary(version)))
    process.submit(evolve(PREPARE, ports=(free_port(), free_port())))
    assert posted.next(ev.EtcdPrepared).version == version
    assert (tmp_path / "data/etcd-1").stat().st_mode & 0o777 == 0o700
    process.close()


def test_prepare_fails_if_the_binary_is_not_etcd(posted: Posted, tmp_path: Path) -> None:
    """The version check runs before there is a task, and Prepare reports its failure."""
    process = EtcdProcess(posted, sandbox=tmp_path, binary=write_script(tmp_path, "echo hello"))
    process.submit(PREPARE)
    failed = posted.next(ev.CommandFailed)
    assert failed.command == PREPARE
    assert "program is not etcd" in failed.reason
    process.close()


def test_a_non_empty_data_directory_is_refused(tmp_path: Path) -> None:
    """A new member never starts on old data."""
    (tmp_path / "data/etcd-1/member").mkdir(parents=True)
    with pytest.raises(CannotStart, match="data/etcd-1 is not empty"):
        prepare(PREPARE, tmp_path)


def test_a_port_in_use_is_refused(tmp_path: Path) -> None:
    """This holds even if the listener has set SO_REUSEADDR."""
    with socket.socket() as other:
        other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        other.bind(("127.0.0.1", 0))
        other.listen()
        port = other.getsockname()[1]
        with pytest.raises(CannotStart, match=f"127.0.0.1:{port}: Address already in use"):
            prepare(evolve(PREPARE, ports=(port,)), tmp_path)


def test_a_member_behind_a_nat_listens_on_its_agents_local_address(
    posted: Posted, process: EtcdProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An agent with --advertise_ip is offered under an address that its machine does not have.

    Here that address is 192.0.2.1, and LIBPROCESS_IP is the local one.  etcd still advertises the
    former.
    """
    monkeypatch.setenv("LIBPROCESS_IP", "127.0.0.5")
    spec = evolve(
        SPEC,
        host="192.0.2.1",
        peer_port=free_port(),
        client_port=free_port(),
        initial_cluster="",
        options=(f"--listen-metrics-urls=http://192.0.2.1:{free_port()}",),
    )
    spec = evolve(spec, initial_cluster=f"{spec.name}={spec.peer_url}")
    ports = (spec.peer_port, spec.client_port)
    process.submit(evolve(PREPARE, host=spec.host, ports=ports))
    spec = evolve(spec, listens_on=posted.next(ev.EtcdPrepared).listens_on)
    process.submit(StartEtcd(run=1, arguments=member_arguments(spec, PREPARE.data_directory)))
    posted.next(ev.EtcdStarted)
    assert spec.client_url == f"http://127.0.0.5:{spec.client_port}"
    gateway = Gateway(spec.client_url, REQUEST_TIMEOUT)
    until(lambda: is_serving(gateway), "etcd serves")
    assert gateway.list_members().members[0].client_urls == (spec.advertised_url,)


def test_etcd_is_not_started_in_a_container_that_lacks_the_agents_ip_address(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Such a container has its own network.

    Neither the offered address nor the agent's own, LIBPROCESS_IP, exists on this machine.
    """
    monkeypatch.setenv("LIBPROCESS_IP", "198.51.100.1")
    with pytest.raises(CannotStart, match=r"198\.51\.100\.1"):
        prepare(evolve(PREPARE, host="192.0.2.1", ports=(1,)), tmp_path)


def test_a_disk_without_room_for_the_quota_is_refused(tmp_path: Path) -> None:
    """The disk would fill up before etcd raises NOSPACE."""
    with pytest.raises(CannotStart, match="MiB free, but the quota is"):
        prepare(evolve(PREPARE, room_bytes=1 << 60), tmp_path)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        (None, "there is no etcd"),
        ("echo hello", "is not etcd"),
        ("echo etcd Version: 3.3.25", "3.3.25 is too old"),
        ("exit 1", "is not etcd"),
    ],
)
def test_a_missing_outdated_or_non_etcd_binary_is_refused(
    tmp_path: Path, text: str | None, reason: str
) -> None:
    path = write_script(tmp_path, text) if text is not None else str(tmp_path / "missing")
    with pytest.raises(CannotStart, match=reason):
        etcd_version(path)


def test_a_binary_that_is_not_executable_is_refused(tmp_path: Path) -> None:
    """The Mesos fetcher makes a file executable only on request."""
    path = tmp_path / "etcd"
    path.write_bytes(b"\x7fELF")
    path.chmod(0o644)
    with pytest.raises(CannotStart, match="not executable"):
        etcd_version(str(path))


def test_etcd_reads_no_options_from_the_environment() -> None:
    """ETCD_NAME and the like would contradict the arguments; etcd then refuses to start."""
    environment = {"PATH": "/bin", "ETCD_NAME": "x", "ETCD_MESOS_LOG_DIR": "y", "No_Proxy": "z"}
    assert child_environment(environment) == {"PATH": "/bin"}


# Running


def test_the_adapter_reports_when_etcd_starts_is_signalled_and_exits(
    process: EtcdProcess, posted: Posted
) -> None:
    """Signalling a process that has been reaped fails."""
    process.submit(start_command_on_free_ports())
    pid = posted.next(ev.EtcdStarted).pid
    process.submit(SignalEtcd(run=1, signal=signal.SIGKILL))
    exited = posted.exit_after_signal()
    assert exited.wait_status == -signal.SIGKILL
    assert process_exited(pid)
    process.submit(SignalEtcd(run=1, signal=signal.SIGTERM))
    assert posted.next(ev.CommandFailed).reason == "etcd has already exited"


def test_an_exit_that_races_with_signals_is_reported_exactly_once(
    posted: Posted, tmp_path: Path
) -> None:
    """Ctrl-C reaches the whole process group, and is also forwarded to the exiting child."""
    process = EtcdProcess(posted, sandbox=tmp_path, binary="/bin/sleep")
    signal_count = 100
    for run in range(1, 31):
        process.submit(StartEtcd(run=run, arguments=("1000",)))
        os.kill(posted.next(ev.EtcdStarted).pid, signal.SIGTERM)
        for _ in range(signal_count):
            process.submit(SignalEtcd(run=run, signal=signal.SIGTERM))
        # Each signal posts one result, and the exit is posted somewhere among them.
        event_types = [type(posted.next(Event)) for _ in range(signal_count + 1)]
        assert event_types.count(ev.EtcdExited) == 1
    process.close()


def test_starting_a_missing_etcd_binary_fails_with_the_os_error(
    posted: Posted, tmp_path: Path
) -> None:
    process = EtcdProcess(posted, sandbox=tmp_path, binary="./missing")
    process.submit(StartEtcd(run=1, arguments=()))
    assert posted.next(ev.CommandFailed).reason == "No such file or directory"
    process.close()


def test_the_log_tail_covers_only_the_current_run(posted: Posted, tmp_path: Path) -> None:
    """A removal message from an earlier run must not count for the next one."""
    path = write_script(tmp_path, 'echo "run $1"; exit "$1"')
    process = EtcdProcess(posted, sandbox=tmp_path, binary=path)
    for run in (1, 2):
        process.submit(StartEtcd(run=run, arguments=(str(run),)))
        posted.next(ev.EtcdStarted)
        exited = posted.next(ev.EtcdExited)
        assert (exited.wait_status, exited.log_tail) == (run, f"run {run}\n")
    assert (tmp_path / "etcd.log").read_text() == "run 1\nrun 2\n"
    process.close()


def test_closing_the_adapter_kills_and_reaps_the_etcd_process(
    process: EtcdProcess, posted: Posted
) -> None:
    process.submit(start_command_on_free_ports())
    pid = posted.next(ev.EtcdStarted).pid
    process.close()
    assert process_exited(pid)


def test_the_executors_child_process_dies_when_the_executor_is_killed(tmp_path: Path) -> None:
    """PR_SET_PDEATHSIG requires a parent thread that lives as long as the process."""
    code = f"""
        import sys, time
        from pathlib import Path
        from etcdmesos.adapters.sandbox.etcd_process import EtcdProcess
        from etcdmesos.executor.commands import StartEtcd
        post = lambda event: print(getattr(event, "pid", event), flush=True)
        process = EtcdProcess(post, sandbox=Path({str(tmp_path)!r}), binary="/bin/sleep")
        process.submit(StartEtcd(run=1, arguments=("1000",)))
        time.sleep(1000)
    """
    with subprocess.Popen(
        [sys.executable, "-c", textwrap.dedent(code)], stdout=subprocess.PIPE
    ) as executor:
        assert executor.stdout is not None
        pid = int(executor.stdout.readline())
        os.kill(pid, 0)
        executor.kill()
    until(lambda: process_exited(pid), "the child is gone")


def test_etcds_output_log_is_rotated_while_its_writer_keeps_the_file_open(tmp_path: Path) -> None:
    """The log exceeds the limit of 99 bytes, so it is copied and truncated in place."""
    path = tmp_path / "etcd.log"
    with open(path, "ab", buffering=0) as writer:
        writer.write(b"a" * 100)
        rotate_log(path, 99)
        writer.write(b"b")
    assert path.read_bytes() == b"b"
    assert (tmp_path / "etcd.log.1").read_bytes() == b"a" * 100
    # The offset 100 dates from before the rotation, and is now beyond the end of the file.
    assert read_log_tail(path, 100) == "b"


def test_etcds_output_log_is_truncated_even_if_there_is_no_space_to_copy_it(tmp_path: Path) -> None:
    """Only a short tail is kept, so that a partial copy does not use up the remaining space.

    RLIMIT_FSIZE makes the copy fail as a full disk would.  99 is the log's size limit in bytes.
    """
    path = tmp_path / "etcd.log"
    path.write_bytes(b"a" * 2_000_000 + b"the end")
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (1_500_000, before[1]))
    try:
        rotate_log(path, 99)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, before)
    assert path.read_bytes() == b""
    kept = (tmp_path / "etcd.log.1").read_bytes()
    assert len(kept) < 100_000
    assert kept.endswith(b"the end")


# Probing


@pytest.mark.parametrize("version", VERSIONS)
def test_only_the_removed_member_logs_its_removal(
    version: str, posted: Posted, tmp_path: Path
) -> None:
    """The member that remains does not log the words by which an executor detects a removal."""
    with etcd_cluster(version, 1, tmp_path) as cluster:
        voter = cluster.members[0]
        learner = cluster.add_learner()
        probe = MemberProbe(posted)
        probe.submit(ProbeMember(run=1, client_url=voter.client_url))
        health = posted.next(ev.MemberProbed).health
        assert health.is_serving_voter
        member_id = learner.member_id()
        assert learner.process is not None
        Gateway(voter.client_url, REQUEST_TIMEOUT).remove_member(member_id)
        learner.process.wait(60)
        assert MEMBER_REMOVED_MESSAGE in learner.log()
        assert MEMBER_REMOVED_MESSAGE not in voter.log()
        closed_url = f"http://127.0.0.1:{free_port()}"
        probe.submit(ProbeMember(run=1, client_url=closed_url))
        assert "refused" in posted.next(ev.CommandFailed).reason
        probe.close()


# The record


def test_the_executors_saved_state_is_loaded_again_from_the_sandbox(tmp_path: Path) -> None:
    store = SandboxRecord(tmp_path)
    assert store.load() is None
    store.save(ExecutorRecord(epoch=3, task_id="t"))
    assert SandboxRecord(tmp_path).load() == ExecutorRecord(epoch=3, task_id="t")


def test_the_executors_state_can_be_saved_on_a_full_disk(tmp_path: Path) -> None:
    """The state stays readable when it grows by the optional field `held`, and when it shrinks."""
    with small_disk(tmp_path / "disk", mebibytes=1) as disk:
        store = SandboxRecord(disk)
        store.save(ExecutorRecord(epoch=3))
        fill(disk / "filler")
        for held in (Held(epoch=4, generation=2), None):
            store.save(ExecutorRecord(epoch=4, held=held))
            assert store.load() == ExecutorRecord(epoch=4, held=held)


def test_a_disk_counts_as_full_if_it_has_no_room_for_another_wal_file(tmp_path: Path) -> None:
    """etcd allocates each file of its log, 64 MB, in advance."""
    with small_disk(tmp_path / "disk", mebibytes=65) as disk:
        assert not is_full(disk)
        (disk / "filler").write_bytes(bytes(2 << 20))
        assert is_full(disk)


def test_a_corrupt_executor_state_file_or_a_missing_sandbox_raises_an_error(tmp_path: Path) -> None:
    (tmp_path / FILE).write_text("{")
    with pytest.raises(RecordUnreadable):
        SandboxRecord(tmp_path).load()
    with pytest.raises(StoreUnavailable, match="No such file"):
        SandboxRecord(tmp_path / "missing").save(ExecutorRecord())
