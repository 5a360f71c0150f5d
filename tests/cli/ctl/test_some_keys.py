"""`etcd-mesos-ctl restore -prefix` in unusual setups."""

import json
import threading
from contextlib import closing
from functools import partial

import pytest

from etcdmesos.adapters.certificates.identity import identity_from_files
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.cli import ctl
from etcdmesos.client.connection import Connection
from etcdmesos.client.errors import KeyRestoreFailed, WaitTimeout
from etcdmesos.client.location import RepositoryConfig, with_folder
from tests.adapters.locator.servers import Server
from tests.support.real_etcd import REQUEST_TIMEOUT, EtcdProcess, etcd_cluster, etcdctl
from tests.support.waiting import until


@pytest.mark.real
def test_a_prefix_restore_works_while_members_accept_both_tls_and_plain_clients(
    tmp_path, monkeypatch
):
    """Members accept both TLS and plain clients, and advertise the plain URL.

    etcd 3.4 does not always respond at that URL.
    """
    monkeypatch.chdir(tmp_path)
    ctl.run(["ca", "init"], {})
    ctl.run(["client-cert", "m", "-serves=127.0.0.1"], {})
    files = {"ca-cert-file": "ca.crt", "cert-file": "m.crt", "key-file": "m.key"}
    etcd = EtcdProcess("3.4.23", "m", tmp_path)
    plain, secure = etcd.client_url, etcd.client_url.replace("http:", "https:")
    member = {"client_url": plain, "serving": True}
    status = {"role": "leader", "why": "", "cluster_name": "c", "members": [member]}
    options = (f"--listen-client-urls={plain},{secure}", "--trusted-ca-file=ca.crt")
    with closing(Server({"/stats": status, "/v1/status": status})) as scheduler:
        try:
            etcd.start(
                f"m={etcd.peer_url}", options=(*options, "--cert-file=m.crt", "--key-file=m.key")
            )
            until(lambda: leader_seen_at(secure, files))
            run_etcdctl = partial(
                etcdctl, "3.4.23", secure, "--cacert=ca.crt", "--cert=m.crt", "--key=m.key"
            )
            run_etcdctl("put", "/a", "1")
            run_etcdctl("snapshot", "save", "last week.db")
            run_etcdctl("del", "/a")
            flags = [f"-{name}={file}" for name, file in files.items()]
            source = f"file://{tmp_path}/last%20week.db"
            unattended = ("-prefix=/", "-yes", "-without-backup")
            ctl.run([f"-admin={scheduler.address}", "restore", source, *unattended, *flags], {})
            assert run_etcdctl("get", "/a", "--print-value-only") == "1\n"
            run_etcdctl("del", "/a")
            # The scheduler's file has the CA's key instead of a client certificate.
            (tmp_path / "s.yaml").write_text("ca-cert-file: ca.crt\nca-key-file: ca.key")
            flags = [f"-admin={scheduler.address}", "-config=s.yaml"]
            member["client_url"] = secure
            ctl.run(["restore", source, *unattended, *flags], {})
            assert run_etcdctl("get", "/a", "--print-value-only") == "1\n"
        finally:
            etcd.kill()


@pytest.mark.real
@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({}, "this command needs the token"),
        ({"backups": None}, "this scheduler takes no backups"),
        ({"outside": {"members": ["m"]}}, "external members cannot be backed up"),
    ],
)
def test_a_prefix_restore_changes_nothing_if_it_cannot_take_a_backup_first(
    tmp_path, changes, reason
):
    """`changes` alters the stub scheduler's status.  The command has no token in any case."""
    with etcd_cluster("3.5.30", 1, tmp_path / "etcd") as cluster:
        url = cluster.members[0].client_url
        run_etcdctl = partial(etcdctl, "3.5.30", url)
        run_etcdctl("put", "/a", "1")
        run_etcdctl("snapshot", "save", f"{tmp_path}/saved.db")
        run_etcdctl("del", "/a")
        members = [{"name": "m", "client_url": url, "serving": True}]
        status = {
            "role": "leader",
            "why": "",
            "members": members,
            "backups": {"taken": 1},
            **changes,
        }
        with closing(Server({"/stats": status, "/v1/status": status})) as scheduler:
            words = [f"-admin={scheduler.address}", "restore", f"file://{tmp_path}/saved.db"]
            words += ["-prefix=/", "-yes"]
            for flags in ([], ["-dry-run"]) if changes else ([],):
                with pytest.raises(KeyRestoreFailed, match=f"no key was changed: {reason}"):
                    ctl.run([*words, *flags], {})
            assert run_etcdctl("get", "/a", "--print-value-only") == ""
            ctl.run([*words, "-without-backup"], {})
        assert run_etcdctl("get", "/a", "--print-value-only") == "1\n"


def test_an_s3_backup_url_is_read_from_the_schedulers_s3_endpoint_by_default():
    """The default is not AWS.  A flag overrides the scheduler's setting."""
    backups = {"target": "s3://b/x", "s3_endpoint": "http://store:9000", "s3_region": "eu-west-1"}
    from_flags = RepositoryConfig(backup_s3_region="eu-north-1")
    with closing(
        Server({"/stats": {"role": "leader", "why": ""}, "/v1/backups": backups})
    ) as scheduler:
        config = with_folder(Connection(scheduler.address), from_flags, "s3://other/etcd/prod")
    assert config == RepositoryConfig(
        backup_url="s3://other/etcd",
        cluster_name="prod",
        backup_s3_endpoint="http://store:9000",
        backup_s3_region="eu-north-1",
        backup_s3_addressing="",
    )


def test_an_s3_backup_url_is_read_from_the_restore_s3_endpoint_if_one_is_set():
    """The scheduler writes backups to west but restores from east.  A flag overrides both."""
    backups = {"s3_endpoint": "http://west", "restore_s3_endpoint": "http://east"}
    with closing(
        Server({"/stats": {"role": "leader", "why": ""}, "/v1/backups": backups})
    ) as scheduler:
        endpoints = [
            with_folder(Connection(scheduler.address), config, "s3://b/prod").backup_s3_endpoint
            for config in (RepositoryConfig(), RepositoryConfig(restore_s3_endpoint="http://north"))
        ]
    assert endpoints == ["http://east", "http://north"]


def leader_seen_at(url, files):
    """Return the leader's ID according to the member at `url`, or "" if it does not respond."""
    try:
        return (
            Gateway(url, REQUEST_TIMEOUT, tls_identity=identity_from_files(*files.values()))
            .status()
            .leader
        )
    except GatewayError:
        return ""


@pytest.mark.real
def test_lost_writes_waits_for_the_upload_and_its_dry_run_writes_nothing(tmp_path, capsys):
    with etcd_cluster("3.5.30", 1, tmp_path / "etcd") as cluster:
        url = cluster.members[0].client_url
        run_etcdctl = partial(etcdctl, "3.5.30", url)
        run_etcdctl("put", "/a", "1")
        run_etcdctl("snapshot", "save", f"{tmp_path}/saved.db")
        run_etcdctl("del", "/a")
        former = {"member": "old", "revision": 2, "base_revision": 1, "preparing": True}
        members = [{"name": "m", "client_url": url, "serving": True}]
        status = {"role": "leader", "why": "", "members": members, "leftovers": [former]}
        uploaded = {"preparing": False, "backup": f"file://{tmp_path}/saved.db"}
        with closing(Server({"/stats": status, "/v1/status": status})) as scheduler:
            words = [f"-admin={scheduler.address}", "lost-writes", "-put-back", "-all", "-o=json"]
            with pytest.raises(WaitTimeout, match="the data of old is being read"):
                ctl.run([*words, "-yes", "-timeout=1ms"], {})
            threading.Timer(0.5, former.update, [uploaded]).start()
            for dry_run, value in (("true", ""), ("false", "1\n")):
                capsys.readouterr()
                ctl.run([*words, "-yes"], {"ETCD_MESOS_DRY_RUN": dry_run})
                assert json.loads(capsys.readouterr().out)["changed"] is True
                assert run_etcdctl("get", "/a", "--print-value-only") == value
