"""What -adopt-dry-run says about passwords and TLS, against a real etcd."""

from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.etcd.finder import Finder
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.cluster.state.settings import TlsSettings
from etcdmesos.daemons.scheduler.adoption import inspect_cluster
from tests.cli.scheduler_setups import setup_of
from tests.cluster import make
from tests.support.real_etcd import enable_users, etcd_cluster
from tests.support.waiting import until

pytestmark = pytest.mark.real

ARTIFACTS = evolve(make.artifacts(etcd_version="3.5.30"), executor_uri="http://127.0.0.1:1/x/e")


def test_an_adoption_dry_run_requires_allow_mixed_versions_once_etcd_auth_is_enabled(
    tmp_path: Path,
) -> None:
    """The adopted cluster runs etcd 3.4, and the scheduler would add members with 3.5.

    The scheduler has credentials from the start, but those alone do not mean that authentication is
    enabled.
    """
    with etcd_cluster("3.4.23", 1, tmp_path) as cluster:
        url = cluster.members[0].client_url

        def dry_run(*flags: str):
            setup = setup_of(["-master=127.0.0.1:1", f"-adopt={url}", *flags])
            finder = Finder(user=EtcdUser(lambda: ("root", "secret")))
            return inspect_cluster(setup.settings(ARTIFACTS), finder)

        def is_refused() -> bool:
            possible, lines = dry_run()
            return not possible and "confirm with -allow-mixed-versions" in "".join(lines)

        until(lambda: dry_run().possible, "the dry run passes without authentication")
        enable_users("3.4.23", url, "root:secret")
        until(is_refused, "the dry run is refused")
        until(lambda: dry_run("-allow-mixed-versions").possible, "the confirmed dry run passes")


def test_an_adoption_dry_run_notes_that_tls_is_not_yet_enforced(tmp_path: Path) -> None:
    """The note does not block the adoption."""
    with etcd_cluster("3.5.30", 1, tmp_path) as cluster:
        flags = ["-master=127.0.0.1:1", f"-adopt={cluster.members[0].client_url}"]
        plain = setup_of(flags).settings(ARTIFACTS)
        settings = evolve(plain, tls=TlsSettings(lifetime=86400.0))

        def lines_if_possible():
            plan = inspect_cluster(settings, Finder())
            return plan.possible and plan.lines

        lines = until(lines_if_possible, "the dry run passes")
    assert "note: -ca-cert-file does not enforce TLS yet" in "".join(lines)
