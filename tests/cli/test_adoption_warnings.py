"""What -adopt-dry-run says about passwords and TLS, against a real etcd."""

from __future__ import annotations

from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.cli import adoption, scheduler_flags, scheduler_settings
from etcdmesos.cluster.state.settings import TlsSettings
from tests.cluster import make
from tests.real_etcd import enable_users, etcd_cluster
from tests.waiting import until

pytestmark = pytest.mark.real

ARTIFACTS = evolve(make.artifacts(etcd_version="3.5.30"), executor_uri="http://127.0.0.1:1/x/e")


def test_the_dry_run_asks_for_a_confirmation_once_authentication_is_enabled(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Credentials alone do not mean that it is."""
    with etcd_cluster("3.4.23", 1, tmp_path) as cluster:
        url = cluster.members[0].client_url

        def dry_run(*flags: str) -> tuple[int, str]:
            values = scheduler_flags.parse(["-master=127.0.0.1:1", f"-adopt={url}", *flags], {})
            settings = scheduler_settings.settings(values, ARTIFACTS)
            status = adoption.dry_run(settings, EtcdUser(lambda: ("root", "secret")), None)
            return status, capsys.readouterr().out

        def refused() -> bool:
            status, said = dry_run()
            return status == 1 and "confirm with -allow-mixed-versions" in said

        until(lambda: dry_run()[0] == 0, "the dry run passes without authentication")
        enable_users("3.4.23", url, "root:secret")
        until(refused, "the dry run is refused")
        until(lambda: dry_run("-allow-mixed-versions")[0] == 0, "the confirmed dry run passes")


def test_the_dry_run_says_that_tls_is_not_enforced_on_a_plain_cluster(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """It is a note, not a blocker."""
    with etcd_cluster("3.5.30", 1, tmp_path) as cluster:
        flags = ["-master=127.0.0.1:1", f"-adopt={cluster.members[0].client_url}"]
        plain = scheduler_settings.settings(scheduler_flags.parse(flags, {}), ARTIFACTS)
        settings = evolve(plain, tls=TlsSettings(lifetime=86400.0))
        until(lambda: adoption.dry_run(settings, None, None) == 0, "the dry run passes")
    assert "note: -ca-cert-file does not enforce TLS yet" in capsys.readouterr().out
