"""A revoked certificate stays locked out, whatever happens to the members and the record."""

import http.client
import shutil
import ssl
from contextlib import closing

import pytest

from tests.end_to_end.clusters import running_cluster
from tests.end_to_end.commands import ctl
from tests.end_to_end.credentials import Certificates
from tests.end_to_end.stand import until
from tests.end_to_end.volumes import VOLUME_FLAGS
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, etcdctl


def connect(url, tls, name):
    context = ssl.create_default_context(cafile=tls.folder / "ca.crt")
    context.load_cert_chain(tls.folder / f"{name}.crt", tls.folder / f"{name}.key")
    address = url.removeprefix("https://")
    return http.client.HTTPSConnection(address, context=context, timeout=REQUEST_TIMEOUT)


def is_served(connection):
    try:
        connection.request("GET", "/version")
        return b"etcdserver" in connection.getresponse().read()
    except ConnectionError, ssl.SSLError:
        return False


def accepts(url, tls, name):
    with closing(connect(url, tls, name)) as connection:
        return is_served(connection)


def certificates_of_a_team(folder):
    tls = Certificates.create(folder)
    ctl("client-cert", "team", f"-into={folder}", *tls.scheduler_flags)
    return tls


def assert_locked_out(cluster):
    for url in cluster.endpoints():
        assert (accepts(url, cluster.tls, "client"), accepts(url, cluster.tls, "team")) == (
            True,
            False,
        )


@pytest.mark.parametrize("version", [VERSIONS[0], pytest.param(VERSIONS[1], marks=pytest.mark.ci)])
def test_a_revocation_ends_new_connections_at_once_and_open_ones_with_the_member(tmp_path, version):
    tls = certificates_of_a_team(tmp_path / "tls")
    with running_cluster(tmp_path, tls=tls, size=1, version=version) as cluster:
        [url], pids = cluster.endpoints(), cluster.etcd_pids()
        files = ("--cacert=ca.crt", "--cert=team.crt", "--key=team.key")
        team = [flag.replace("=", f"={tls.folder}/") for flag in files]
        etcdctl(version, url, *team, "put", "a", "1")
        with closing(connect(url, tls, "team")) as kept:
            assert is_served(kept)
            assert kept.sock is not None
            result = cluster.ctl_json("revoke", f"{tls.folder}/team.crt", "-wait", "-timeout=1m")
            assert_locked_out(cluster)
            with pytest.raises(AssertionError, match="deadline exceeded"):
                etcdctl(
                    version, url, *team, "--dial-timeout=1s", "--command-timeout=1s", "get", "a"
                )
            assert (is_served(kept), cluster.etcd_pids()) == (True, pids)
            [serial] = result["security"]["revoked"]
            assert cluster.ctl_json("revoke", serial.upper(), "-wait")["changed"] is False

            (tmp_path / "member.crt").write_text(ssl.get_server_certificate((kept.host, kept.port)))
            assert "rotate the CA" in cluster.ctl("revoke", f"{tmp_path}/member.crt", status=1)
            assert "a CA's" in cluster.ctl("revoke", f"{tls.folder}/ca.crt", status=2)

            cluster.ctl("replace", "etcd-1", "-wait")
            assert not is_served(kept)
        assert_locked_out(cluster)


def rebuild(cluster):
    """Delete the record of the stopped scheduler, and rebuild it."""
    shutil.rmtree(cluster.folder / "record")
    cluster.scheduler = cluster.stand.start_scheduler(*cluster.flags)
    cluster.scheduler.wait_for_rebuild_advice()
    cluster.ctl("rebuild", "-wait")
    cluster.wait_until_healthy()


def test_a_revocation_outlasts_a_replacement_a_reseed_and_a_rebuild_without_backups(tmp_path):
    tls = certificates_of_a_team(tmp_path / "tls")
    with running_cluster(tmp_path, tls=tls) as cluster:
        cluster.ctl("revoke", f"{tls.folder}/team.crt", "-wait")
        cluster.destroy("etcd-1")
        cluster.wait_until_healthy(without=["etcd-1"])
        assert_locked_out(cluster)

        cluster.destroy("etcd-2", "etcd-3")
        assert cluster.wait_until_healthy(without=["etcd-2", "etcd-3"])["reseeds"]
        assert_locked_out(cluster)

        cluster.scheduler.kill()
        rebuild(cluster)
        cluster.destroy(gone := min(cluster.members()))
        cluster.wait_until_healthy(without=[gone])
        assert_locked_out(cluster)


def test_backups_carry_a_revocation_past_a_power_cut_and_to_another_site(tmp_path):
    tls, target = certificates_of_a_team(tmp_path / "tls"), f"file://{tmp_path}/backups"
    flags = (*VOLUME_FLAGS, f"-backup-url={target}")
    with running_cluster(tmp_path / "east", *flags, tls=tls, size=1) as cluster:
        cluster.back_up()
        taken = cluster.backups()["taken"]
        cluster.ctl("revoke", f"{tls.folder}/team.crt", "-wait")
        until(lambda: cluster.backups()["taken"] > taken, "the revocation causes a backup")
        cluster.scheduler.kill()
        cluster.kill_executors("etcd-1")
        rebuild(cluster)
        assert_locked_out(cluster)
    source = f"-restore-from={target}/mycluster/latest"
    with running_cluster(tmp_path / "west", source, tls=tls, size=1) as cluster:
        assert_locked_out(cluster)
