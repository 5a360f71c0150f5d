"""One cluster with TLS, and the applications that use it.

A run can create the hosts' network only once, so the cluster lasts for the whole run.
"""

import pytest

from tests.apps.apiserver import apiserver
from tests.apps.background import repeating
from tests.apps.database import Database
from tests.apps.etcd import Etcd
from tests.apps.kubernetes import Kubernetes
from tests.apps.patroni import patroni
from tests.apps.proxies import proxy_for
from tests.apps.run import AUTH, isolated
from tests.apps.users import kubernetes_flags, patroni_login
from tests.chaos.hosts import machines
from tests.end_to_end.credentials import CHEAP_LOGINS, Certificates, user_flag
from tests.end_to_end.schedulers import stand_on_master
from tests.support import real_mesos

HOSTS = 7
"""Three hosts are for the members, one is for a replacement, and three vanish."""

# The backup target has nothing to do with etcd's users, so one run is enough.
collect_ignore = ["test_real_hdfs.py"] if AUTH == "on" else []


@pytest.fixture(scope="session", autouse=True)
def own_network():
    if not isolated():
        pytest.fail("these tests need their own network: run `make test-apps`", pytrace=False)


@pytest.fixture
def no_thread_is_left():
    """Turn off the check after each module, because the scheduler's log is read across modules."""


@pytest.fixture(scope="session")
def etcd(tmp_path_factory):
    if not real_mesos.is_installed():
        pytest.fail("these tests need Apache Mesos: run `make mesos`", pytrace=False)
    folder = tmp_path_factory.mktemp("apps")
    print(f"\nauthentication is {AUTH}; after a failure, the logs are in {folder}")
    (folder / "backups").mkdir()
    flags = (
        f"-backup-url=file://{folder}/backups",
        "-member-timeout=20",
        "-reseed-timeout=20",
        "-sandbox-disk-limit=1024",
        "-certificate-domain=localhost",
    )
    if AUTH == "on":
        flags += (user_flag(folder), CHEAP_LOGINS)
    with (
        machines(folder, HOSTS, apart=True) as hosts,
        stand_on_master(folder, hosts.master) as stand,
    ):
        cluster = Etcd(stand, hosts, *flags, tls=Certificates.create(folder / "tls")).start()
        if AUTH == "on":
            cluster.add_history()
            cluster.enable_users()
        yield cluster
        lines = [line for scheduler in stand.schedulers for line in scheduler.daemon.drain()]
        (folder / "scheduler.log").write_text("\n".join(lines))


@pytest.fixture(scope="module")
def kubernetes(etcd):
    address = f"--advertise-address={etcd.stand.master.partition(':')[0]}"
    with (
        proxy_for("kubernetes", etcd) as front,
        apiserver(etcd.folder / "kubernetes", *kubernetes_flags(etcd, front), address) as server,
    ):
        clients = Kubernetes(server, etcd)
        with repeating(clients.writes.step), repeating(clients.informer.step):
            yield clients
            server.process.kill()  # closes the informer's watch


@pytest.fixture(scope="module")
def database(etcd):
    login = patroni_login(etcd)
    with (
        proxy_for("pg1", etcd) as first_proxy,
        proxy_for("pg2", etcd) as second_proxy,
        patroni(etcd.folder / "pg1", first_proxy, login) as first,
        patroni(etcd.folder / "pg2", second_proxy, login) as second,
    ):
        client = Database([first, second], etcd)
        with repeating(client.writes.step):
            yield client


@pytest.fixture
def report(kubernetes, database):
    """Print the disruption that the applications' clients saw during each test."""
    lists = kubernetes.informer.lists
    yield
    lists = kubernetes.informer.lists - lists
    print(f"\n  Kubernetes: {kubernetes.writes.report()}, {lists} expired watches")
    print(f"  PostgreSQL: {database.writes.report()}")
