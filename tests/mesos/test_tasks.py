"""The TaskInfo a member is launched with."""

import base64
import json

import attrs

from etcdmesos.cluster.placement.places import choose_placements
from etcdmesos.cluster.tasks.launch import initial_cluster, new_member, server_task
from etcdmesos.mesos.tasks import Task, task_info
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.protocol.orders import Tool
from tests.cluster import make
from tests.locator.make import listed, listing


def member_task() -> Task:
    settings = make.settings(1, etcd_options=("--snapshot-count=7",))
    (placement,) = choose_placements([make.offer("a-1")], 1, settings)
    member = new_member(placement, 1, 1, settings)
    record = make.record(member, size=1)
    return server_task(member, placement, record, settings)


def test_task_and_executor_resources_add_up_to_the_configured_amounts() -> None:
    """`member_task()` has the default amounts, and the offer's two lowest ports."""
    info = task_info(member_task(), "fw-1")
    sums: dict[str, float] = {}
    for part in (*info["resources"], *info["executor"]["resources"]):
        if part["type"] == "SCALAR":
            sums[part["name"]] = round(sums.get(part["name"], 0) + part["scalar"]["value"], 3)
    settings = make.settings()
    assert sums == {"cpus": settings.cpus, "mem": settings.memory, "disk": settings.disk}
    ports = [p for p in info["resources"] if p["name"] == "ports"]
    assert [p["ranges"]["range"] for p in ports] == [
        [{"begin": 31000, "end": 31000}, {"begin": 31001, "end": 31001}]
    ]


def test_executor_info_fetches_the_executor_and_etcd_and_says_where_to_get_etcdutl() -> None:
    """`member_task()` is the first task of etcd-1, whose settings have etcdutl at http://x/u.

    That tool is only named in the environment, and Mesos does not fetch it.
    """
    executor = task_info(member_task(), "fw-1")["executor"]
    assert executor["type"] == "CUSTOM"
    assert executor["framework_id"] == {"value": "fw-1"}
    assert executor["executor_id"] == {"value": "etcd-1-1"}
    assert [(u["output_file"], u["executable"]) for u in executor["command"]["uris"]] == [
        ("etcd-mesos-executor", True),
        ("etcd", True),
    ]
    variables = {v["name"]: v["value"] for v in executor["command"]["environment"]["variables"]}
    restorer = Tool(name="etcdutl", url="http://x/u", sha256="cd")
    assert Tool.parse(variables["ETCD_MESOS_RESTORE_TOOL"]) == restorer
    assert all(not uri["extract"] for uri in executor["command"]["uris"])


def test_the_command_names_a_user_only_if_one_is_configured() -> None:
    """Mesos never updates the framework's user, so each launch names it.

    An empty name would be an unknown account, so it is omitted.
    """
    task = attrs.evolve(member_task(), user="etcd")
    assert task_info(task, "fw-1")["executor"]["command"]["user"] == "etcd"
    assert "user" not in task_info(member_task(), "fw-1")["executor"]["command"]


def test_the_kill_policy_and_the_executor_get_the_same_grace_period() -> None:
    """15 s is the default grace period of the settings."""
    info = task_info(member_task(), "fw-1")
    assert info["kill_policy"]["grace_period"] == {"nanoseconds": 15 * 10**9}
    assert info["executor"]["shutdown_grace_period"] == {"nanoseconds": 15 * 10**9}


def test_only_the_peer_port_is_published_with_protocol_tcp() -> None:
    """Mesos-DNS builds `_etcd-server._tcp` from every port whose protocol is tcp."""
    discovery = task_info(member_task(), "fw-1")["discovery"]
    protocols = [(p["name"], p["protocol"]) for p in discovery["ports"]["ports"]]
    assert discovery["name"] == "etcd-server"
    assert protocols == [("peer", "tcp"), ("client", "client")]


def test_the_tasks_data_holds_the_member_spec() -> None:
    """`member_task()` launches etcd-1 as the only member, with the option --snapshot-count=7."""
    task = member_task()
    info = task_info(task, "fw-1")
    spec = MemberSpec.from_json(base64.b64decode(info["data"]))
    assert spec.name == "etcd-1"
    assert spec.options == ("--snapshot-count=7",)
    assert spec.initial_cluster == f"etcd-1={spec.peer_url}"
    assert spec.token == "c-fw-1-1"  # the cluster's name, the framework ID and the generation
    assert (spec.peer_port, spec.client_port) == (31000, 31001)


def test_task_labels_identify_the_cluster_the_member_and_its_client_port() -> None:
    """The master's state alone identifies the cluster, member, generation and address."""
    labels = {x["key"]: x["value"] for x in task_info(member_task(), "fw-1")["labels"]["labels"]}
    assert labels["etcd-mesos/cluster"] == "c"
    assert labels["etcd-mesos/member"] == "etcd-1"
    assert labels["etcd-mesos/generation"] == "1"
    assert labels["etcd-mesos/client-port"] == "31001"


def test_a_task_info_is_serializable_as_json() -> None:
    info = task_info(member_task(), "fw-1")
    assert json.loads(json.dumps(info, allow_nan=False)) == info


def test_initial_cluster_lists_every_members_peer_url_in_order() -> None:
    """`make.member(n, agent)` is etcd-n, whose peer address is 10.0.0.n:31000."""
    members = [make.member(1, "a"), make.member(2, "b", scheme="https")]
    assert initial_cluster(members) == "etcd-1=http://10.0.0.1:31000,etcd-2=https://10.0.0.2:31000"


def test_initial_cluster_prefers_the_peer_urls_from_etcds_member_list() -> None:
    """`etcdctl member update` changes them, and a member with different URLs cannot join."""
    members = [make.member(1, "a", id="1"), make.member(2, "b")]
    changed = listed(1, id="1", peer_urls=("http://one:1", "http://uno:1"))
    flag = initial_cluster(members, listing(changed))
    assert flag == "etcd-1=http://one:1,etcd-1=http://uno:1,etcd-2=http://10.0.0.2:31000"
