"""Bad input gives a one-line error and exit status 2, and leaves no process running."""

import socket
from pathlib import Path

import pytest

from tests.end_to_end.schedulers import VERSION
from tests.end_to_end.stand import BIN, Daemon, processes_below
from tests.support.free_ports import free_port
from tests.support.real_etcd import binary
from tests.support.real_mesos import needed
from tests.support.waiting import LIMIT


def good_flags() -> dict[str, str]:
    return {
        "master": "127.0.0.1:1",
        "etcd-bin": str(binary(VERSION)),
        "executor-bin": str(BIN / "etcd-mesos-executor"),
        "admin-port": "0",
        "artifact-port": "0",
    }


def usage_error_of(program: str, *arguments: str) -> str:
    """Run `program`, assert that it exits with status 2, and return its one-line error."""
    daemon = Daemon(program, *arguments)
    try:
        output = daemon.read_to_the_end()
        assert daemon.process.wait(LIMIT) == 2
    finally:
        daemon.process.kill()
        daemon.end()
    lines = [line for line in output if not line.startswith("at=")]
    assert len(lines) == 1, lines
    return lines[0]


@pytest.mark.parametrize(
    ("flag", "value", "message"),
    [
        ("no-such-flag", "1", "no-such-flag"),
        ("master", "", "-master"),
        ("master", "nonsense:port", "nonsense:port"),
        ("master", "127.0.0.1:99999", "127.0.0.1:99999"),
        ("master", "http://x:5050/mesos", "http://x:5050/mesos"),
        ("cluster-size", "0", "-cluster-size=0"),
        ("cluster-size", "8", "-cluster-size=8"),
        ("cluster-size", "three", "-cluster-size: 'three'"),
        ("etcd-bin", "/nonexistent/etcd", "-etcd-bin"),
        ("etcd-bin", "/etc/passwd", "-etcd-bin=/etc/passwd: must be readable and executable"),
        ("etcd-bin", "/bin/true", "-etcd-bin=/bin/true: is not etcd"),
        ("executor-bin", "/nonexistent/executor", "-executor-bin"),
        ("etcd-option", "name=x", "-etcd-option=name=x"),
        ("etcd-option", "quota-backend-bytes=9999999999999", "quarter"),
        ("etcd-option", "enable-grpc-gateway=false", "enable-grpc-gateway"),
        ("adopt-accept", "everything", "quota, v2, peers"),
        ("adopt-accept", "quota", "needs -adopt"),
        ("sandbox-disk-limit", "-1", "-sandbox-disk-limit"),
        ("admin-port", "70000", "-admin-port"),
        ("zk-framework-persist", "relative/path", "-zk-framework-persist"),
        ("mesos-authentication-secret-file", "/nonexistent", "secret-file"),
    ],
)
def test_the_scheduler_exits_with_one_line_that_names_a_bad_flag(
    flag: str, value: str, message: str
) -> None:
    flags = {**good_flags(), flag: value}
    line = usage_error_of("etcd-mesos-scheduler", *(f"-{k}={v}" for k, v in flags.items()))
    assert line.startswith("etcd-mesos-scheduler: ")
    assert message in line


@pytest.mark.parametrize("flag", ["admin-port", "artifact-port"])
def test_the_scheduler_exits_with_one_line_that_names_a_port_in_use(flag: str) -> None:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        port = listener.getsockname()[1]
        flags = {**good_flags(), flag: str(port)}
        line = usage_error_of("etcd-mesos-scheduler", *(f"-{k}={v}" for k, v in flags.items()))
    assert str(port) in line


def test_etcd_mesos_local_reports_a_port_in_use_and_leaves_no_process_running(
    tmp_path: Path,
) -> None:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        port = listener.getsockname()[1]
        line = usage_error_of(
            "etcd-mesos-local", "-mesos-only", f"-master-port={port}", f"-work-dir={tmp_path}/run"
        )
    assert str(port) in line
    assert processes_below(tmp_path) == []


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["-mesos=fake"], "-mesos: 'fake' is not one of real, embedded"),
        (["-mesos=real", "-mesos-library=/nowhere"], "/nowhere/libmesos.so does not exist"),
        pytest.param(
            ["-mesos=real", "-masters=2", "-zk=zk://127.0.0.1:1/mesos"],
            "only the embedded Mesos can have several masters",
            marks=needed,
        ),
    ],
)
def test_requesting_an_unavailable_mesos_is_bad_usage(flags: list[str], message: str) -> None:
    """The program does not silently fall back to another Mesos."""
    assert message in usage_error_of("etcd-mesos-local", "-mesos-only", *flags)


def test_a_work_dir_with_unrelated_files_is_rejected_and_not_emptied(tmp_path: Path) -> None:
    (tmp_path / "precious").touch()
    line = usage_error_of("etcd-mesos-local", "-mesos-only", f"-work-dir={tmp_path}")
    assert str(tmp_path) in line
    assert (tmp_path / "precious").exists()


def test_a_work_dir_that_cannot_be_created_is_bad_usage() -> None:
    """The error names the flag."""
    line = usage_error_of("etcd-mesos-local", "-mesos-only", "-work-dir=/dev/null/x")
    assert line.startswith("etcd-mesos-local: -work-dir=/dev/null/x: ")


def test_the_executor_outside_mesos_names_the_missing_variables() -> None:
    """The executor starts without the MESOS_* environment variables that an agent would set."""
    assert "MESOS_" in usage_error_of("etcd-mesos-executor")


@pytest.mark.parametrize(
    ("flag", "value", "message"),
    [
        ("master", "", "-master is missing"),
        ("master", "http://x:5050/mesos", "http://x:5050/mesos"),
        ("etcd-bin", "/bin/true", "-etcd-bin=/bin/true: is not etcd"),
        ("front", "nginx", "-front: 'nginx' is"),
        ("data-dir", "/dev/null/x", "-data-dir=/dev/null/x"),
        ("listen-client-urls", "http://127.0.0.1", "must be http://host:port"),
    ],
)
def test_the_proxy_exits_with_one_line_that_names_a_bad_flag(
    flag: str, value: str, message: str
) -> None:
    flags = {
        "master": "127.0.0.1:1",
        "front": "gateway",
        "etcd-bin": str(binary(VERSION)),
        "listen-client-urls": f"http://127.0.0.1:{free_port()}",
        flag: value,
    }
    line = usage_error_of("etcd-mesos-proxy", *(f"-{k}={v}" for k, v in flags.items()))
    assert line.startswith("etcd-mesos-proxy: ")
    assert message in line
