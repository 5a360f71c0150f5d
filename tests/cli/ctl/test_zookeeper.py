"""-admin=zk://…: schedulers are found where they keep the record."""

import uuid
from contextlib import closing, contextmanager

import pytest
from kazoo.security import CREATOR_ALL_ACL

from etcdmesos.adapters.zookeeper.client import ZooKeeperSession, ZooKeeperUrl
from etcdmesos.adapters.zookeeper.election import Contender, Election
from etcdmesos.cli import ctl
from etcdmesos.client.errors import NoAnswer
from etcdmesos.errors import BadUsage, EtcdMesosError
from tests.adapters.locator.servers import Server
from tests.cli.ctl.masters import write_cluster_folder
from tests.support.admin_stand import scheduler
from tests.support.real_zookeeper import shared_servers
from tests.support.tls_front import tls_front
from tests.support.waiting import until

pytestmark = pytest.mark.real


@contextmanager
def registered(url, framework, address):
    """Register a scheduler at `address` in the election of `framework`."""
    parsed_url = ZooKeeperUrl.parse(url)
    with closing(ZooKeeperSession(parsed_url)) as session:
        contender = Contender(host="node1", pid=1, admin=address)
        path = f"{parsed_url.path}/{framework}"
        election = Election(session=session, path=path, contender=contender, post=lambda _: None)
        with closing(election):
            election.start()
            yield


def run_status(url):
    ctl.run(status_arguments(url), {})


def status_arguments(url):
    return [f"-admin={url}", "status"]


def ctl_succeeds(*arguments):
    try:
        ctl.run(arguments, {})
    except EtcdMesosError:
        return False
    return True


def test_ctl_finds_the_scheduler_that_is_registered_under_a_zookeeper_url(capsys, tmp_path):
    """If several clusters share the path, the operator must name one."""
    url = shared_servers(1).url(f"/ctl-{uuid.uuid4().hex}")
    with pytest.raises(NoAnswer, match="no scheduler is running: none is registered at zk://"):
        run_status(url)
    with scheduler() as running, registered(url, "etcd-c", running.address):
        until(lambda: ctl_succeeds(*status_arguments(url)), "its scheduler is found")
        with registered(url, "etcd-d", "127.0.0.1:1"):
            until(lambda: not ctl_succeeds(*status_arguments(url)), "two clusters are registered")
            with pytest.raises(BadUsage, match="add the /NAME of one: etcd-c, etcd-d"):
                run_status(url)
            (tmp_path / "s.yaml").write_text(f"zk-framework-persist: {url}\ncluster-name: c")
            assert ctl_succeeds(f"-config={tmp_path}/s.yaml", "status")
            capsys.readouterr()
            run_status(f"{url}/etcd-c")
    assert capsys.readouterr().out.startswith("c: unknown")


def test_the_clusters_command_lists_every_cluster_registered_under_a_zookeeper_path(capsys):
    """Two frameworks are registered, and the scheduler of etcd-d does not respond.

    Each row is split into the cluster's name, its status and the rest.
    """
    url = shared_servers(1).url(f"/ctl-{uuid.uuid4().hex}")

    def list_clusters():
        ctl.run([f"-admin={url}", "clusters"], {})
        return [line.split(maxsplit=2) for line in capsys.readouterr().out.splitlines()[1:]]

    with (
        scheduler() as running,
        registered(url, "etcd-c", running.address),
        registered(url, "etcd-d", "127.0.0.1:1"),
    ):
        until(lambda: len(list_clusters()) == 2, "both are registered")
        until(lambda: list_clusters()[0][:2] == ["c", "unknown"], "the first one answers")
        first, second = list_clusters()
    assert f"http://{running.address}/" in first[2]
    assert second[0] == "-"
    assert "etcd-c" in first[2]
    assert "etcd-d" in second[2]
    assert "127.0.0.1:1 does not answer" in second[2]


def test_the_folders_of_many_clusters_share_one_zookeeper_session(tmp_path):
    """A server accepts only 60 connections from one machine, which the schedulers also need.

    Ten folders lead to one stub scheduler, which counts ZooKeeper's sessions whenever it is asked.
    """
    url = shared_servers(1).url(f"/ctl-{uuid.uuid4().hex}")
    counts = []

    def sessions():
        return shared_servers(1).servers[0].four_letter_command("cons").count("sid=")

    def count_sessions(peer):
        counts.append(sessions())
        peer.answer("503 Service Unavailable", b"")

    record = f"zk-framework-persist: {url}"
    folders = [
        write_cluster_folder(tmp_path / str(n), "127.0.0.1:1", "c", record) for n in range(10)
    ]
    with closing(Server({})) as admin, registered(url, "etcd-c", admin.address):
        until(
            lambda: not ctl_succeeds(*status_arguments(url)) and admin.requests,
            "its scheduler is found",
        )
        admin.on_get = count_sessions
        before = sessions()
        ctl.run(["clusters", *folders], {})
    assert len(counts) == len(folders)
    assert max(counts) <= before + 1


def test_schedulers_are_found_through_a_zookeeper_with_mutual_tls(tmp_path, capsys):
    servers = shared_servers(1)
    path = f"/ctl-{uuid.uuid4().hex}"
    with (
        tls_front(servers.servers[0].address, tmp_path) as front,
        scheduler() as running,
        registered(servers.url(path), "etcd-c", running.address),
    ):
        files = (f"-zk-cert-file={front.cert_file}", f"-zk-key-file={front.key_file}")
        secure = status_arguments(f"zk://{front.address}{path}")
        trusted = f"-zk-ca-file={front.ca_file}"
        until(lambda: ctl_succeeds(*secure, trusted, *files), "its scheduler is found")
        with pytest.raises(BadUsage, match="-zk-cert-file needs -zk-ca-file"):
            ctl.run([*secure, *files], {})
    assert capsys.readouterr().out.startswith("c: unknown")


def test_the_mesos_masters_zookeeper_path_is_refused_as_a_scheduler_address():
    """The masters' path is easily confused with the schedulers' path."""
    parsed_url = ZooKeeperUrl.parse(shared_servers(1).url(f"/ctl-{uuid.uuid4().hex}"))
    with closing(ZooKeeperSession(parsed_url)) as session:
        session.send_request(lambda client: client.exists_async("/"), wait_seconds=60)
        # A Mesos master registers itself with such a znode.
        session.make_path(f"{parsed_url.path}/json.info_0000000001")
        with pytest.raises(BadUsage, match="Mesos masters are registered there"):
            run_status(parsed_url)


def test_an_acl_error_explains_how_to_pass_credentials():
    path = f"/ctl-{uuid.uuid4().hex}"
    with_credentials = ZooKeeperUrl.parse(shared_servers(1).url(path)).with_credentials(
        "u", "secret"
    )
    with closing(ZooKeeperSession(with_credentials)) as session:
        session.send_request(
            lambda zk: zk.create_async(path, acl=CREATOR_ALL_ACL), wait_seconds=30.0
        )
    with pytest.raises(NoAnswer, match=r"access control denied .* use zk://USER"):
        run_status(shared_servers(1).url(path))
    with pytest.raises(NoAnswer, match="no scheduler is running"):
        run_status(shared_servers(1).url(path).replace("zk://", "zk://u:secret@"))


def test_a_connection_error_names_the_url_and_masks_its_password(monkeypatch):
    monkeypatch.setattr("etcdmesos.client.zookeeper.CONNECT_SECONDS", 0.2)
    with pytest.raises(NoAnswer, match=r"zk://u:\*\*\*@127.0.0.1:1/x: no connection to ZooKeeper"):
        run_status("zk://u:secret@127.0.0.1:1/x")
    with pytest.raises(BadUsage, match="a path other than / is required"):
        run_status("zk://127.0.0.1:1")
