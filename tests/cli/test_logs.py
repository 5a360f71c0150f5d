"""What a daemon's log looks like."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from etcdmesos.adapters.admin.step_log import MINOR_REASON_SECONDS, WaitLogLimiter
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.loggers import get_logger
from tests.cli.logging_program import LOGGING_PROGRAM

ROTATING_PROGRAM = """
import logging, os, sys
from etcdmesos.cli.logs import configure_logging
configure_logging("daemon", ".")
for text in ("one", "two", "three"):
    logging.warning(text)
    if os.path.exists("daemon.log"):
        os.rename("daemon.log", f"{text}.log")
"""


def logged_lines(folder: Path, *line_format: str) -> list[str]:
    """Run the daemon and return its log lines, which must be equal on stderr and in the file."""
    command = [sys.executable, "-c", LOGGING_PROGRAM, folder, *line_format]
    result = subprocess.run(command, capture_output=True, check=True, timeout=60)
    file_text = (folder / "daemon.log").read_text()
    assert result.stderr.decode() == file_text
    return file_text.removesuffix("\n").split("\n")


@pytest.mark.parametrize("line_format", [(), ("logfmt",), ("json",)])
def test_each_entry_is_one_line_without_control_characters(
    line_format: tuple[str, ...], tmp_path: Path
) -> None:
    """The program logs three entries, two of them with line breaks and escape sequences.

    `logged_lines` also checks that stderr, which supervisors forward, equals the log file.
    """
    lines = logged_lines(tmp_path, *line_format)
    assert len(lines) == 3
    assert all(line.isprintable() for line in lines)


def test_the_default_log_format_is_stable(tmp_path: Path) -> None:
    """Existing scripts parse this format.  The test program's second entry is an INFO entry."""
    _, info_entry, _ = logged_lines(tmp_path)
    assert re.fullmatch(
        r'at=\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z level=INFO where=x msg=phase said="it serves"',
        info_entry,
    )


def test_logfmt_uses_the_conventional_keys(tmp_path: Path) -> None:
    """The program logs "phase" with the extra fields `said` and `code`.  `said` becomes `msg`."""
    _, info_entry, _ = logged_lines(tmp_path, "logfmt")
    assert re.fullmatch(
        r'ts=\S+Z level=info logger=x event=phase msg="it serves" code=all_healthy', info_entry
    )


def test_json_has_the_same_keys_as_logfmt(tmp_path: Path) -> None:
    """The program logs a warning with control characters, an INFO entry and an exception."""
    failed, info_entry, bug = map(json.loads, logged_lines(tmp_path, "json"))
    assert (failed["level"], failed["msg"], failed["reason"]) == (
        "warn",
        "failed",
        "a\nb\x1b[2K\x9b1A",
    )
    del info_entry["ts"]
    assert info_entry == {
        "level": "info",
        "logger": "x",
        "event": "phase",
        "msg": "it serves",
        "code": "all_healthy",
    }
    assert "ValueError" in bug["stacktrace"]


def test_any_formatter_prints_the_details_on_one_line(caplog: pytest.LogCaptureFixture) -> None:
    get_logger("x").warning("%s failed", "upload", extra={"said": "100%s\nfull", "disk": "a b"})
    assert caplog.messages == ["upload failed: 100%s\\nfull (disk=a b)"]
    [record] = caplog.records
    assert (record.msg, record.disk, record.pathname) == ("upload failed", "a b", __file__)


def test_a_wait_reason_is_logged_once_and_then_rate_limited() -> None:
    """Each reason is logged at most once in 600 s, even if two reasons alternate.

    The second argument is the time in seconds.  A reason that is not the first in the list counts
    only after it has lasted for MINOR_REASON_SECONDS.
    """
    waits = WaitLogLimiter()
    offers, backoff = Reason(Code.WAITING_FOR_OFFERS), Reason(Code.BOOTSTRAP_BACKOFF)
    starting = Reason(Code.MEMBER_STARTING, member="etcd-1")
    assert waits.should_log([offers], 0.0)
    assert waits.should_log([backoff], 1.0)
    assert not any(waits.should_log([(offers, backoff)[n % 2]], 2.0 + n) for n in range(500))
    assert waits.should_log([offers], 700.0)
    assert not waits.should_log([offers, starting], 701.0)
    assert waits.should_log([offers, starting], 701.0 + MINOR_REASON_SECONDS)


def test_the_log_file_is_reopened_after_logrotate_moves_it(tmp_path: Path) -> None:
    """The program logs "one", "two" and "three", and renames its log file after each entry.

    It gets no signal.  Without reopening, entries would go to a file that is soon deleted.
    """
    subprocess.run([sys.executable, "-c", ROTATING_PROGRAM], cwd=tmp_path, check=True, timeout=60)
    last_words = {path.name: path.read_text().split()[-1] for path in tmp_path.iterdir()}
    assert last_words == {"one.log": "msg=one", "two.log": "msg=two", "three.log": "msg=three"}


def test_a_full_disk_is_reported_once_on_stderr(tmp_path: Path) -> None:
    """The program logs "one", "two" and "three", here without renaming its log file.

    Tracebacks are omitted, because the journal may be on the same disk.
    """
    (tmp_path / "daemon.log").symlink_to("/dev/full")
    command = [sys.executable, "-c", ROTATING_PROGRAM.replace("os.rename", "print")]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, check=True, timeout=60)
    lines = [line.split(" msg=")[1] for line in result.stderr.decode().splitlines()]
    file, reason = f"{tmp_path}/daemon.log", '"No space left on device"'
    full = f'"a log file cannot be written" file={file} reason={reason}'
    assert lines == ["one", full, "two", "three"]
