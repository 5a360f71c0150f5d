"""-adopt-dry-run reports the blockers of a real etcd, and needs no Mesos."""

import subprocess
from pathlib import Path

import pytest

from tests.end_to_end.stand import BIN
from tests.support.free_ports import free_port
from tests.support.old_etcd import new_ca, old_member, old_tls
from tests.support.real_etcd import VERSIONS, binary
from tests.support.waiting import LIMIT


def test_the_dry_run_lists_what_blocks_an_adoption_and_the_operator_can_override_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The external member `m` has a quota of 8 GiB and trusts only the CA `old`.

    The scheduler would give new members a smaller quota and certificates from the CA `new`.
    -adopt-accept turns both blockers into notes.
    """
    options, tls_identity = old_tls(tmp_path)
    new_ca(tmp_path, "new")
    for key in tmp_path.glob("*.key"):
        key.chmod(0o600)
    monkeypatch.setenv("ETCD_QUOTA_BACKEND_BYTES", str(8 << 30))
    with old_member(tmp_path, VERSIONS[-1], *options, tls_identity=tls_identity) as member:
        monkeypatch.delenv("ETCD_QUOTA_BACKEND_BYTES")

        def dry_run(*flags: str) -> tuple[int, str]:
            command = [
                *(str(BIN / "etcd-mesos-scheduler"), f"-etcd-bin={binary(member.version)}"),
                *(f"-master=127.0.0.1:{free_port()}", "-address=127.0.0.1"),
                *("-admin-port=0", "-artifact-port=0", f"-adopt={member.client_url}"),
                *(
                    "-adopt-ca-file=old.crt",
                    "-adopt-cert-file=root.crt",
                    "-adopt-key-file=root.key",
                ),
                *("-ca-cert-file=new.crt", "-ca-key-file=new.key", "-adopt-dry-run", *flags),
            ]
            result = subprocess.run(
                command, cwd=tmp_path, capture_output=True, text=True, timeout=LIMIT, check=False
            )
            return result.returncode, result.stdout + result.stderr

        status, output = dry_run()
        assert status == 1, output
        assert "blocker: the quota would shrink from 8192.0 MiB" in output
        assert "blocker: a TLS handshake with m using a new member's certificate failed" in output
        status, output = dry_run("-adopt-accept=quota,peers")
        assert status == 0, output
        assert "note: the quota shrinks from 8192.0 MiB" in output
        assert "note: a TLS handshake with m using a new member's certificate failed" in output
