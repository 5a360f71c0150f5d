"""A running cluster enables TLS, disables it or changes its CA, and loses no acknowledged write."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from tests.end_to_end.clusters import Cluster, cluster
from tests.end_to_end.credentials import CHEAP_LOGINS, Certificates, user_flag
from tests.end_to_end.proxies import Proxy, proxy
from tests.end_to_end.schedulers import OLD, VERSION, stand
from tests.end_to_end.stand import get, until
from tests.end_to_end.volumes import FLAGS
from tests.end_to_end.writer import Writer
from tests.support.fetching import released_executables
from tests.support.real_etcd import binary


@contextmanager
def writing(here: Cluster, identity: IdentityProvider | None = None) -> Iterator[None]:
    """Write to the current members during the block, with TLS if there is an `identity`."""

    def urls() -> list[str]:
        return [url.replace("http:", "https:") if identity else url for url in here.endpoints()]

    name = f"writer-{len(here.writers)}"
    with Writer(urls, here.user, identity, name, writes_per_connection=20) as writer:
        here.writers.append(writer)
        yield
    assert len(writer.acknowledged) > 50


def finish(here: Cluster, *words: str) -> None:
    """Run an operation, and wait until the cluster is healthy after it."""
    here.ctl(*words, "-wait", seconds=600)
    here.healthy()


def switch_everything_on(here: Cluster) -> None:
    """Start the cluster with an older etcd, users, persistent volumes and backups."""
    (here.folder / "backups").mkdir()
    here.flags += (
        *(*FLAGS, user_flag(here.folder), CHEAP_LOGINS, "-allow-mixed-versions"),
        f"-backup-url=file://{here.folder}/backups",
    )
    here.start(f"-etcd-bin={binary(OLD)}")
    here.enable_users()


def has_every_write(here: Cluster) -> None:
    with here.client() as client:
        assert [write for writer in here.writers for write in writer.missing(client)] == []


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("version", "back"),
    [
        ("present", False),
        pytest.param("present", True, marks=pytest.mark.long),
        pytest.param("released", False, marks=pytest.mark.long),
    ],
)
def test_enabling_and_disabling_tls_under_load_loses_no_write(tmp_path, version, back) -> None:
    """One rollout gives the members certificates, the clients switch, and another rollout changes
    the URLs.

    A cluster of this version also upgrades etcd and has all features on, so that their combination
    is tested.
    """
    tls = Certificates.create(tmp_path / "tls")
    flags = ("-cluster-name=mycluster", *tls.client_flags)
    with stand(tmp_path) as mesos, proxy(mesos.master, VERSION, "-front=tcp", *flags) as tcp:
        here = Cluster(mesos)
        if version == "released":
            here.start(executables=released_executables())
        else:
            switch_everything_on(here)
        here.flags += ("-plain-metrics",)
        here.start(*tls.scheduler_flags, "-tls-optional")
        with writing(here):
            finish(here, "rollout", "start")
        _serves(here, tcp)
        here.start(*tls.scheduler_flags)
        here.tls = tls
        with writing(here, here.identity):
            finish(here, "rollout", "start")
            if here.user:
                assert {member["version"] for member in here.members().values()} == {VERSION}
                with proxy(mesos.master, VERSION, *flags) as default:
                    _serves(here, default)
                finish(here, "resize", "5")
                finish(here, "backup", "now")
                finish(here, "resize", "3")
        assert [url.partition(":")[0] for url in here.urls.values()] == ["https"] * 3
        for target in json.loads(get(here.scheduler.admin, "/v1/targets")[1]):
            assert target["labels"]["__scheme__"] == "http"
            assert "etcd_mvcc_put_total" in get(target["targets"][0], "/metrics")[1]
        has_every_write(here)
        if here.user:
            assert "no leased key would change" in here.ctl("restore", "-over-living", "-dry-run")
            finish(here, "restore", "-over-living")
            first = here.writers[0].acknowledged[0].key
            assert here.value(first) == first
            revision = here.stats()["restores"][-1]["revision"]
            for writer in here.writers:  # the operator has undone the later writes
                writer.acknowledged = [w for w in writer.acknowledged if w.revision <= revision]
        _serves(here, tcp)
        if not back:
            return
        here.start(*tls.scheduler_flags, "-tls-optional")
        with writing(here, here.identity):
            finish(here, "rollout", "start")
        here.start()
        here.tls = None
        finish(here, "rollout", "start")
        has_every_write(here)
        _serves(here, tcp)


def _serves(here: Cluster, through: Proxy) -> None:
    get = (f"--user={here.user}", "get", "--prefix", "", "--count-only", "-w=fields")
    until(lambda: '"Count"' in through.etcdctl(*get).stdout, "the proxy serves")


@pytest.mark.long
def test_changing_the_ca_under_load_loses_no_write(tmp_path) -> None:
    """Members first trust both CAs, then get new certificates, and then trust only the new CA."""
    old, new = (Certificates.create(tmp_path / name) for name in ("old", "new"))
    both = tmp_path / "both.crt"
    both.write_bytes(b"".join((ca.folder / "ca.crt").read_bytes() for ca in (old, new)))
    with cluster(tmp_path, tls=old) as here:
        for flags, identity in (
            ((*old.scheduler_flags, f"-ca-cert-file={both}"), old.identity()),
            ((*new.scheduler_flags, f"-ca-cert-file={both}"), old.identity(trusting=both)),
            (new.scheduler_flags, new.identity(trusting=both)),
        ):
            here.start(*flags)
            with writing(here, identity):
                finish(here, "rollout", "start")
        here.tls = new
        has_every_write(here)
        outdated = old.identity(trusting=new.folder / "ca.crt")
        with pytest.raises(GatewayError):
            Gateway(here.endpoints()[0], 10.0, tls_identity=outdated).status()
