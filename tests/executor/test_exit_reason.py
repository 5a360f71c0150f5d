"""The reason for etcd's exit is extracted from its log, and is safe to display."""

import json
import subprocess
from pathlib import Path

import pytest

from etcdmesos.etcd.errors import MAX_ERROR_CHARACTERS, last_error_in_log, tool_error
from etcdmesos.executor.observe import describe_exit
from tests.support.free_ports import free_port
from tests.support.real_etcd import VERSIONS, binary
from tests.support.waiting import LIMIT


def run_failing_etcd(version: str, folder: Path, *options: str) -> str:
    """Run an etcd that cannot start, and return the description of its exit."""
    result = subprocess.run(
        [binary(version), "--logger=zap", "--log-outputs=stderr", *options],
        cwd=folder,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=LIMIT,
        check=False,
    )
    return describe_exit(result.returncode, result.stdout)


@pytest.mark.parametrize("version", VERSIONS)
def test_a_startup_error_is_extracted_without_stack_trace_or_usage(
    version: str, tmp_path: Path
) -> None:
    unknown = run_failing_etcd(version, tmp_path, "--nonsense=1")
    assert unknown == "exited with status 2 (flag provided but not defined: -nonsense)"
    contradiction = run_failing_etcd(version, tmp_path, "--heartbeat-interval=5000")
    assert contradiction.startswith("exited with status 1 (failed to verify flags: --election-tim")
    snapshots = tmp_path / "damaged" / "member" / "snap"
    snapshots.mkdir(parents=True)
    (snapshots / "db").write_bytes(b"x" * 65536)
    panic = run_failing_etcd(version, tmp_path, "--data-dir=damaged", *listen_flags())
    assert panic == "exited with status 2 (failed to open database: invalid database)"


def listen_flags() -> tuple[str, ...]:
    """Return the flags for a single-member cluster on free ports."""
    client, peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    return (
        "--name=new",
        f"--listen-client-urls={client}",
        f"--advertise-client-urls={client}",
        f"--listen-peer-urls={peer}",
        f"--initial-advertise-peer-urls={peer}",
        f"--initial-cluster=new={peer}",
    )


def test_a_logged_error_is_escaped_and_truncated() -> None:
    """Control characters must not reach the reader's terminal."""
    log = json.dumps({"level": "fatal", "msg": "no \x1b[31mpeer", "error": "y" * 999, "key": "s"})
    error = last_error_in_log(log)
    assert error.startswith(r"no \x1b[31mpeer: yyy")
    assert len(error) == MAX_ERROR_CHARACTERS


@pytest.mark.parametrize(
    ("length", "expected"),
    [
        (999, "failed to commit tx: write db: no space left on device"),
        (76, "failed to commit tx"),
        (30, "exited with status 1"),
    ],
)
def test_a_truncated_log_entry_is_reported_as_text_not_raw_json(length: int, expected: str) -> None:
    """A full disk can cut the entry off anywhere.

    999 characters keep the message and the error, 76 only the message, and 30 neither.
    """
    fatal = '{"level":"fatal","caller":"batch_tx.go:282","msg":"failed to commit tx",'
    fatal += '"error":"write db: no space left on device","stacktrace":"go.etcd.io'
    log = '{"level":"info","msg":"serving"}\n' + fatal[:length]
    assert expected in describe_exit(1, log)
    assert "{" not in describe_exit(1, log)


def test_the_exit_reason_omits_logged_errors_after_a_clean_exit_or_sigterm() -> None:
    """Every log contains old errors that are unrelated to the exit."""
    log = json.dumps({"level": "error", "msg": "failed to reach a peer", "error": "refused"})
    assert describe_exit(0, log) == "exited with status 0"
    assert describe_exit(-15, log) == "was killed by signal 15"
    assert describe_exit(1, "") == "exited with status 1"


@pytest.mark.parametrize("cause", ["panic: invalid page type", "fatal error: fault"])
def test_a_tool_that_crashes_is_quoted_with_the_cause_instead_of_its_stack(cause: str) -> None:
    output = f"opening\n{cause}\n\ngoroutine 1 [running]:\n\truntime/panic.go:1229 +0x48\n"
    assert tool_error(output) == cause
