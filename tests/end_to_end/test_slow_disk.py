"""A leader's disk becomes slow, and recovers.  The cluster has TLS and users."""

from __future__ import annotations

import re
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.end_to_end.commands import run
from tests.end_to_end.stand import etcd_binary, etcd_process, get, local, stats, until
from tests.end_to_end.test_defrag import ctl
from tests.real_etcd import PATIENT, VERSIONS

DELAY_MS = 200


@contextmanager
def slow_disk(pid: int) -> Iterator[None]:
    """Delay each fdatasync of that process.  Skips the test if it may not be traced."""
    inject = f"--inject=fdatasync:delay_exit={DELAY_MS}ms"
    command = ["strace", "-f", "-o", "/dev/null", "--trace=fdatasync", inject, "-p", str(pid)]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as strace:
        try:
            assert strace.stderr is not None
            if "attached" not in (said := strace.stderr.readline()):
                pytest.skip(f"this user may not trace etcd: {said}")
            yield
        finally:
            strace.terminate()
            strace.communicate()


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("strace"), reason="needs strace")
@pytest.mark.parametrize("version", VERSIONS)
def test_leadership_moves_away_from_a_slow_disk(version: str, tmp_path: Path) -> None:
    """The finding names the member and its latency, and clears when the disk recovers."""
    secret = tmp_path / "etcd-user"
    secret.touch(0o600)
    secret.write_text("root:secret")
    flags = (f"-etcd-bin={etcd_binary(version)}", f"-etcd-credentials-file={secret}")
    with local(tmp_path, "-agents=3", "-tls", *flags) as daemon:
        admin = daemon.wait_for("dashboard: http://").split("/")[0]
        etcdctl = shlex.split(daemon.wait_for_part("--endpoints="))[:-2]
        for words in ("user add root:secret", "role add root", "user grant-role root root"):
            run(*etcdctl, *PATIENT, *words.split())
        run(*etcdctl, *PATIENT, "auth", "enable")
        leader = until(lambda: stats(admin)["leader"], "there is a leader")

        def found() -> dict[str, str]:
            findings = stats(admin)["findings"]
            return {one["member"]: one["text"] for one in findings if one["name"] == "slow_disk"}

        def latency(member: str) -> float:
            series = rf'^etcd_mesos_member_fsync_seconds{{.*member="{member}"}} (\S+)$'
            values = re.findall(series, get(admin, "/metrics")[1], re.MULTILINE)
            return float(values[0]) if values else 0.0

        with slow_disk(etcd_process(tmp_path, leader)):
            until(lambda: latency(leader), "the latency is measured")
            texts = until(found, "the disk is reported")
            assert list(texts) == [leader]
            assert re.fullmatch(rf"the disk of {leader} on .* takes \d+ ms", texts[leader])
            until(lambda: stats(admin)["leader"] not in ("", leader), "another member leads")
            assert "because the leader's disk is slow" in ctl(tmp_path, admin, "events")
            ctl(tmp_path, admin, "wait", "healthy")
        until(lambda: not found(), "the finding clears")
        assert stats(admin)["launched_servers"] == 3
