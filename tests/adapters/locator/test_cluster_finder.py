"""Tests of ClusterFinder with real etcd: which servers it queries, and how often."""

import threading
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest
from starlette.applications import Starlette
from starlette.routing import Route

from etcdmesos.adapters.certificates.identity import Identity
from etcdmesos.adapters.http.server import HttpServer, Json
from etcdmesos.adapters.locator.cluster_finder import (
    ClusterFinder,
    ProxyFinder,
    admin_address,
)
from etcdmesos.adapters.locator.memory_file import MemoryFile
from etcdmesos.adapters.mesos.master_detection import FixedMaster
from etcdmesos.errors import BadUsage
from etcdmesos.locator.announcement import Advice
from etcdmesos.locator.choice import NotFound
from etcdmesos.locator.finder import LookupTarget
from tests.adapters.locator.servers import (
    FRAMEWORK,
    OLD_STATE,
    STATE,
    SUMMARY,
    TASKS,
    Server,
    id_of,
    master,
    scheduler,
    task,
    url_of,
)
from tests.locator.make import stats
from tests.support.free_ports import free_port
from tests.support.real_etcd import VERSIONS, EtcdCluster, etcd_cluster
from tests.support.waiting import LIMIT, until

pytestmark = pytest.mark.real


@pytest.fixture(scope="module", params=VERSIONS)
def etcd(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[EtcdCluster]:
    with etcd_cluster(request.param, 1, tmp_path_factory.mktemp("etcd")) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def other_etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdCluster]:
    token = "--initial-cluster-token=another"
    with etcd_cluster(VERSIONS[-1], 1, tmp_path_factory.mktemp("another"), token) as cluster:
        yield cluster


class Clock:
    def __init__(self) -> None:
        self.now = 0.0

    def __call__(self) -> float:
        return self.now


def make_finder(
    mesos_master: Server, *schedulers: Server, clock: Clock | None = None
) -> ClusterFinder:
    urls = tuple(f"http://{server.address}" for server in schedulers)
    target = LookupTarget(cluster_name="c", framework_name="etcd-c", admin_urls=urls)
    return ClusterFinder(
        target, FixedMaster(mesos_master.address), clock=clock or Clock(), random=lambda: 0.5
    )


def test_the_masters_summary_and_task_list_suffice_to_find_the_cluster(
    servers: list[Server], etcd: EtcdCluster
) -> None:
    """The stub master lists one task, for the real `etcd`.  No scheduler is running."""
    mesos_master = master(servers, etcd)
    cluster = make_finder(mesos_master).find()
    assert cluster.client_urls == (url_of(etcd),)
    assert cluster.cluster_id == id_of(etcd)
    assert mesos_master.asked == [SUMMARY, TASKS]  # /state-summary and /tasks


def test_the_master_is_read_only_once_while_the_scheduler_responds(
    servers: list[Server], etcd: EtcdCluster
) -> None:
    """The single read, of /state-summary and /tasks, gets the framework's ID.

    `master` and `scheduler` start stubs that describe the real `etcd`, and record the paths in
    `asked`.
    """
    mesos_master, admin_server = master(servers, etcd), scheduler(servers, etcd)
    finder = make_finder(mesos_master, admin_server)
    for _ in range(3):
        assert finder.find().client_urls == (url_of(etcd),)
    assert mesos_master.asked == [SUMMARY, TASKS]
    assert admin_server.asked == 3 * ["/stats"]


def test_all_lookups_share_one_connection_to_the_scheduler(servers, etcd) -> None:
    body, client_ports = scheduler(servers, etcd).bodies["/stats"], []

    async def get_stats(request):
        client_ports.append(request.client.port)
        return Json(body)

    app = Starlette(routes=[Route("/stats", get_stats)])
    with closing(HttpServer(app, "127.0.0.1", 0)) as admin:
        admin.start()
        mesos_master = master(servers, webui=f"http://127.0.0.1:{admin.port}")
        with closing(make_finder(mesos_master)) as finder:
            for _ in range(5):
                finder.find()
    assert client_ports == 5 * client_ports[:1]


def test_a_members_loopback_url_is_replaced_by_the_url_that_the_scheduler_reports(
    servers: list[Server], etcd: EtcdCluster
) -> None:
    """External members may advertise etcd's default, http://localhost:2379.

    At that address the proxy would connect to itself.  Here etcd advertises 127.0.0.1, and the stub
    scheduler reports 0.0.0.0 in its place.
    """
    url = url_of(etcd).replace("127.0.0.1", "0.0.0.0")
    reported_member = {"id": etcd.members[0].member_id(), "clientURL": url}
    admin_server = scheduler(servers, etcd, members=[reported_member])
    finder = make_finder(master(servers, etcd), admin_server)
    assert finder.find().client_urls == (url,)
    admin_server.bodies.clear()  # the scheduler stops responding
    assert finder.find().client_urls == (url,)


def test_the_schedulers_address_is_looked_up_once_at_the_mesos_master(
    servers: list[Server], etcd: EtcdCluster
) -> None:
    """The stub master lists no task, so only its web UI link can lead to the cluster.

    The link ends in /stats, as it does in the original project's Marathon file.
    """
    admin_server = scheduler(servers, etcd)
    mesos_master = master(servers, webui=f"http://{admin_server.address}/stats")
    finder = make_finder(mesos_master)
    cluster = finder.find()
    assert finder.find() == cluster
    assert mesos_master.asked == [SUMMARY, TASKS]  # one read for both lookups


def test_the_finder_asks_the_next_scheduler_if_the_first_is_a_standby(
    servers: list[Server], etcd: EtcdCluster
) -> None:
    """The stub master lists no task, so the member's URL can only come from a scheduler."""
    standby, admin_server = scheduler(servers, etcd, role="standby"), scheduler(servers, etcd)
    mesos_master = master(servers)
    assert make_finder(mesos_master, standby, admin_server).find().client_urls == (url_of(etcd),)
    assert mesos_master.asked == [SUMMARY, TASKS]  # a single read


def test_finding_a_tls_cluster_without_certificates_fails_and_asks_for_them(
    servers: list[Server], etcd: EtcdCluster
) -> None:
    """An "untrusted certificate" error would not say that a client certificate is required."""
    admin_server = scheduler(servers, etcd, members=[{"clientURL": "https://127.0.0.1:1"}])
    with pytest.raises(NotFound, match=r"https://127\.0\.0\.1:1: uses TLS: provide the CA"):
        make_finder(master(servers), admin_server).find()


def test_the_finder_follows_a_standbys_pointer_to_the_active_scheduler(
    servers: list[Server], etcd: EtcdCluster, other_etcd: EtcdCluster
) -> None:
    """A new cluster is found at once, without waiting for the next read of the master."""
    admin_server, clock = scheduler(servers, etcd), Clock()
    mesos_master = master(servers, etcd)
    finder = make_finder(mesos_master, admin_server, clock=clock)
    assert finder.find().cluster_id == id_of(etcd)
    admin_server.bodies.clear()  # the scheduler stops responding
    for clock.now in range(20):  # the reads of the master become rare
        finder.find()
    requests_before = len(mesos_master.asked)
    clock.now += 2
    leader = scheduler(servers, other_etcd)
    # The old scheduler returns as a standby.  `holder` names the active one.
    admin_server.bodies["/stats"] = stats(
        role="standby", holder=f"h, process 1, admin {leader.address}"
    )
    assert finder.find().cluster_id == id_of(other_etcd)
    assert len(mesos_master.asked) == requests_before


@pytest.mark.parametrize("path", [STATE, OLD_STATE])
def test_the_finder_reads_the_full_state_of_a_mesos_master_without_state_summary(
    servers: list[Server], etcd: EtcdCluster, path: str
) -> None:
    """Old masters have no /state-summary (a body of None gives 404), but /state or /state.json."""
    framework = {"id": "fw-1", "name": "etcd-c", "active": True, "tasks": [task(1, url_of(etcd))]}
    state = {"slaves": [], "frameworks": [framework]}
    mesos_master = master(servers, others={SUMMARY: None, path: state})
    assert make_finder(mesos_master).find().client_urls == (url_of(etcd),)
    assert mesos_master.asked[-1] == path


def test_a_master_that_cannot_filter_tasks_is_asked_for_its_state(
    servers: list[Server], etcd: EtcdCluster
) -> None:
    """/tasks is asked for framework fw-1, but returns a task of fw-2.

    The master has thus ignored the filter, and its task list may be incomplete.
    """
    framework = {"id": "fw-1", "name": "etcd-c", "active": True, "tasks": [task(1, url_of(etcd))]}
    others = [task(9, "http://127.0.0.1:1", framework_id="fw-2")]
    bodies = {TASKS: {"tasks": others}, STATE: {"slaves": [], "frameworks": [framework]}}
    mesos_master = master(servers, others=bodies)
    assert make_finder(mesos_master).find().client_urls == (url_of(etcd),)
    assert mesos_master.asked == [SUMMARY, TASKS, STATE]


def test_if_two_clusters_respond_the_finder_uses_the_one_that_the_scheduler_reports(
    servers: list[Server], etcd: EtcdCluster, other_etcd: EtcdCluster
) -> None:
    """Old members may survive a reseed.

    The announced cluster is kept after the scheduler stops responding.
    """
    mesos_master = master(servers, etcd, other_etcd)
    with pytest.raises(NotFound, match="members of 2 clusters answer"):
        make_finder(mesos_master).find()
    for announced in (etcd, other_etcd):
        admin_server = scheduler(servers, announced)
        finder = make_finder(mesos_master, admin_server)
        cluster = finder.find()
        assert cluster.client_urls == (url_of(announced),)
        admin_server.bodies.clear()  # the scheduler stops responding
        assert finder.find() == cluster


def test_the_finder_never_returns_to_an_old_cluster_once_the_scheduler_reports_a_new_one(
    servers: list[Server], etcd: EtcdCluster, other_etcd: EtcdCluster
) -> None:
    """The old cluster, `etcd`, responds throughout, while the new one is unreachable at first."""
    admin_server = scheduler(servers, etcd)
    finder = make_finder(master(servers, etcd), admin_server)
    assert finder.find().cluster_id == id_of(etcd)
    unreachable_member = {"clientURL": "http://127.0.0.1:1"}
    admin_server.bodies["/stats"] |= {
        "cluster_id": id_of(other_etcd),
        "members": [unreachable_member],
    }
    with pytest.raises(NotFound, match="connection refused") as caught:
        finder.find()
    assert caught.value.outdated  # clients must leave the old cluster
    saved_bodies = dict(admin_server.bodies)
    admin_server.bodies.clear()  # the scheduler stops responding
    with pytest.raises(NotFound, match="has not announced"):
        finder.find()
    admin_server.bodies.update(saved_bodies)
    admin_server.bodies["/stats"] |= {"members": [{"clientURL": url_of(other_etcd)}]}
    cluster = finder.find()
    assert (cluster.cluster_id, cluster.client_urls) == (id_of(other_etcd), (url_of(other_etcd),))


def test_a_responding_cluster_is_not_used_if_the_scheduler_reports_another_cluster_id(
    servers: list[Server], etcd: EtcdCluster, other_etcd: EtcdCluster
) -> None:
    """The responding cluster may be a seed that the scheduler has not verified yet."""
    admin_server = scheduler(servers, etcd, cluster_id=id_of(other_etcd), why="verifies the seed")
    finder = make_finder(master(servers, etcd), admin_server)
    with pytest.raises(NotFound, match="has not announced"):
        finder.find()
    admin_server.bodies.clear()  # the scheduler stops responding
    for _ in range(2):
        with pytest.raises(NotFound, match="has not announced"):
            finder.find()


def test_the_cluster_is_not_used_during_a_reseed(servers: list[Server], etcd: EtcdCluster) -> None:
    """A member that responds meanwhile may be a seed that is abandoned later."""
    admin_server = scheduler(servers, etcd)
    finder = make_finder(master(servers), admin_server)
    cluster = finder.find()
    admin_server.bodies["/stats"] |= {"phase": "reseeding", "why": "holds"}
    with pytest.raises(NotFound, match="is replacing the cluster with a new one: holds") as caught:
        finder.find()
    assert caught.value.outdated  # clients must leave the cluster for now
    admin_server.bodies["/stats"] |= {"phase": "healthy"}
    assert finder.find() == cluster


def test_a_scheduler_that_is_still_starting_does_not_invalidate_the_last_found_cluster(
    servers: list[Server], etcd: EtcdCluster
) -> None:
    """The scheduler may still be loading its record."""
    admin_server = scheduler(servers, etcd)
    finder = make_finder(master(servers), admin_server)
    finder.find()
    admin_server.bodies["/stats"] |= {"cluster_id": "", "members": [], "why": "loads the record"}
    with pytest.raises(
        NotFound, match="has no cluster to announce yet: loads the record"
    ) as caught:
        finder.find()
    assert not caught.value.outdated  # clients may keep using the last cluster


@pytest.mark.parametrize(
    ("bodies", "message"),
    [
        ({SUMMARY: {"slaves": [], "frameworks": []}}, "has no framework etcd-c"),
        (
            {TASKS: {"tasks": []}},
            "framework etcd-c at the Mesos master .* has no running member yet",
        ),
        ({SUMMARY: None}, "answered 404"),
        ({SUMMARY: 7}, "cannot be read"),
    ],
)
def test_failing_to_find_the_cluster_gives_a_one_line_reason(
    servers: list[Server], bodies: dict[str, Any], message: str
) -> None:
    """`bodies` replaces the stub master's responses by path.

    None gives 404, and 7 is malformed.
    """
    mesos_master = master(servers, others=bodies)
    with pytest.raises(NotFound, match=message) as caught:
        make_finder(mesos_master).find()
    assert "\n" not in str(caught.value)


def test_reads_of_the_master_back_off_while_there_is_no_cluster(servers: list[Server]) -> None:
    """The delays are 1, 2, 4, 8 and then 10 s."""
    mesos_master, clock, read_times = master(servers), Clock(), []
    finder = make_finder(mesos_master, clock=clock)
    for second in range(40):
        clock.now = float(second)
        before = len(mesos_master.asked)
        with pytest.raises(NotFound):
            finder.find()
        if len(mesos_master.asked) > before:
            read_times.append(second)
    assert read_times == [0, 1, 3, 7, 15, 25, 35]


def test_the_error_names_an_unreachable_scheduler_as_well_as_the_master() -> None:
    """The scheduler's address may be wrong."""
    target = LookupTarget(cluster_name="c", framework_name="etcd-c", admin_urls=("127.0.0.1:2",))
    with pytest.raises(
        NotFound, match=r"127\.0\.0\.1:1.*; its scheduler: .* 127\.0\.0\.1:2: .+"
    ) as e:
        ClusterFinder(target, FixedMaster("127.0.0.1:1")).find()
    assert "127.0.0.1:2" in e.value.connection_errors
    assert "127.0.0.1:1" not in e.value.connection_errors  # the master has other TLS files


def test_the_error_names_an_unreachable_master() -> None:
    target = LookupTarget(cluster_name="c", framework_name="etcd-c")
    with pytest.raises(NotFound, match=r"could not connect to 127\.0\.0\.1:1"):
        ClusterFinder(target, FixedMaster("127.0.0.1:1")).find()


@pytest.mark.parametrize(
    "url", ["", "ftp://h:1", "http://h:x", "http://h/path", "http://", "http://h h:1"]
)
def test_a_malformed_admin_url_is_rejected(url: str) -> None:
    with pytest.raises(BadUsage):
        admin_address(url)
    target = LookupTarget(cluster_name="c", framework_name="etcd-c", admin_urls=(url,))
    with pytest.raises(NotFound, match="its scheduler: "):
        ClusterFinder(target, FixedMaster(f"127.0.0.1:{free_port()}")).find()


def test_the_admin_port_has_a_default() -> None:
    assert str(admin_address("http://h")) == str(admin_address("h")) == "h:23400"
    assert str(admin_address("http://[fd00::1]:80/")) == "[fd00::1]:80"


@pytest.mark.parametrize(
    "body", [{"cluster_name": "d"}, stats(cluster_name="d"), [], "text", stats(role="standby")]
)
def test_the_finder_ignores_stats_that_are_malformed_or_not_from_the_active_scheduler(
    servers: list[Server], body: Any
) -> None:
    """The finder looks for cluster "c".  The master lists no task, so no other source is left."""
    servers.append(Server({"/stats": body}))
    finder = make_finder(master(servers), servers[0])
    with pytest.raises(NotFound):
        finder.find()
    assert str(servers[0].address) in finder.scheduler_failure


def test_a_tls_certificate_that_does_not_match_its_key_yet_is_a_retryable_error() -> None:
    """The certificate is replaced just before its key, so a retry can succeed."""

    def tls_identity() -> Identity:
        raise BadUsage("key.pem: does not match cert.pem")

    target = LookupTarget(
        cluster_name="c", framework_name="etcd-c", admin_urls=(f"https://127.0.0.1:{free_port()}",)
    )
    finder = ClusterFinder(
        target, FixedMaster(f"127.0.0.1:{free_port()}"), tls_identity=tls_identity
    )
    with pytest.raises(NotFound):
        finder.find()


def test_without_a_client_certificate_the_finder_gets_the_voters_from_the_scheduler(
    servers, other_etcd
) -> None:
    """With `tls_passthrough`, the finder cannot ask the members, which require TLS.

    The IDs are the positions in `changes`.  The learner (3) and the corrupt member (4) are left
    out.
    """
    url = f"https://127.0.0.1:{free_port()}"
    voter = {"name": "m", "role": "voter", "clientURL": url, "peerURL": url, "serving": True}
    leaving = {"leaving": "drain", "draining": True}
    changes = [{}, {"serving": False}, leaving, {"role": "learner"}, {"corrupt": True}]
    members = [{**voter, "id": str(number), **change} for number, change in enumerate(changes)]
    active = scheduler(servers, other_etcd, members=members)
    target = LookupTarget(cluster_name="c", framework_name="etcd-c", admin_urls=(active.address,))
    finder = ClusterFinder(target, FixedMaster(master(servers).address), tls_passthrough=True)
    assert [voter.id for voter in finder.find().voters] == ["0", "1", "2"]
    assert finder.advice == Advice(
        not_serving=frozenset("1"), leaving=frozenset("2"), draining=frozenset("2")
    )
    active.bodies.clear()  # the scheduler stops responding
    with pytest.raises(NotFound, match="needs a running scheduler") as failure:
        finder.find()
    assert not failure.value.outdated  # clients may keep using the last cluster


@pytest.mark.parametrize("scheduler_returns", [False, True])
def test_a_proxys_lookups_go_on_while_the_master_is_slow_and_use_its_answer_only_if_fresh(
    servers, other_etcd, tmp_path, scheduler_returns
) -> None:
    """The scheduler `former` stops, and the master is slow to name its `successor`.

    If `former` returns, one lookup leaves the master's late answer unused.  That answer is then too
    old, so the master must be asked for the framework a second time.
    """
    former, successor = scheduler(servers, other_etcd), scheduler(servers, other_etcd)
    mesos_master, clock = master(servers, other_etcd, webui=f"http://{former.address}"), Clock()
    target = LookupTarget(cluster_name="c", framework_name="etcd-c")
    file = MemoryFile(tmp_path, mesos_master.address, target)
    finder = ProxyFinder(target, FixedMaster(mesos_master.address), file, clock=clock)
    cluster = finder.find()

    answer, released = mesos_master.on_get, threading.Event()
    mesos_master.on_get = lambda peer: released.wait(LIMIT) and answer(peer)
    [framework] = mesos_master.bodies[FRAMEWORK]["frameworks"]
    framework["webui_url"] = f"http://{successor.address}"
    announcement = former.bodies.pop("/stats")  # `former` stops responding
    for clock.now in (100, 200):
        assert finder.find() == cluster
    released.set()
    # The read of the master runs in a thread of that name.
    until(lambda: "master" not in {thread.name for thread in threading.enumerate()})
    assert mesos_master.asked == [SUMMARY, TASKS, FRAMEWORK]

    if scheduler_returns:
        former.bodies["/stats"] = announcement
        clock.now += 10
        finder.find()
        former.bodies.clear()  # `former` stops again
        clock.now += 10
    until(lambda: finder.find() and successor.asked, "the new scheduler is asked")
    assert mesos_master.asked.count(FRAMEWORK) == (2 if scheduler_returns else 1)
