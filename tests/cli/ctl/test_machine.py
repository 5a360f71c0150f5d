"""`etcd-mesos-ctl clusters -machine` succeeds only if every cluster has left the machine."""

import json
from contextlib import closing, suppress

import pytest
from attrs import evolve

from etcdmesos.cli import ctl
from etcdmesos.cluster.state.record import FormerMemberVolume, Leftover
from etcdmesos.cluster.tasks.labels import LEFTOVER, PREFIX
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.mesos.resources import Claim
from tests.adapters.locator.servers import Server, task
from tests.cli.ctl.masters import agent, framework, master_responses, write_cluster_folder
from tests.cli.ctl.operating import cluster_after
from tests.cluster import make
from tests.support.admin_stand import scheduler
from tests.support.task_states import STATES

NO_SCHEDULER = "http://127.0.0.1:1"


@pytest.fixture
def stage():
    """Yield cluster `c`, whose members are on host-a, host-b and host-c."""
    with cluster_after("given healthy") as running:
        running.admin = running.environment["ETCD_MESOS_ADMIN"]
        running.url = f"http://{running.admin}"
        yield running


@pytest.fixture
def mesos():
    with closing(Server({})) as server:
        yield server


@pytest.fixture
def blockers_on(mesos, capsys):
    """Return a function that checks a machine, and returns each blocker's kind and member."""

    def run(machine, responses, *arguments):
        mesos.bodies = responses
        command = ["clusters", "-o=json", f"-machine={machine}"]
        succeeded = False
        with suppress(EtcdMesosError):
            ctl.run([*command, *(arguments or [f"-master={mesos.address}"])], {})
            succeeded = True
        body = json.loads(capsys.readouterr().out)
        assert body["free"] == succeeded == (not body["blockers"])
        return [f"{blocker['kind']} {blocker['member']}".strip() for blocker in body["blockers"]]

    return run


def task_on(agent_id, number=1, **changes):
    return task(number, NO_SCHEDULER, slave_id=agent_id, **changes)


def test_a_machine_is_free_once_the_member_has_left_whatever_else_runs_there(
    stage, mesos, blockers_on
):
    """Agent d (host-d) has only a killed etcd task and the tasks of Marathon.

    One task is enough to see that a framework is not etcd, so the master never has to list all
    tasks of a large framework.
    """
    etcd_framework = framework(stage.url, task_on("d", 9, state="TASK_KILLED"), task_on("a"))
    web = {"id": "web", "state": "TASK_RUNNING", "slave_id": "d"}
    marathon = framework(NO_SCHEDULER, web, web, id="fw-2", name="marathon")
    agents = [agent("a"), agent("d", framework_ids=["fw-1", "fw-2"])]
    assert blockers_on("host-d", master_responses(etcd_framework, marathon, agents=agents)) == []
    assert sorted(mesos.asked) == [
        *("/slaves", "/state-summary"),
        *("/tasks?framework_id=fw-1&limit=1", "/tasks?framework_id=fw-1&limit=10000"),
        "/tasks?framework_id=fw-2&limit=1",
    ]


@pytest.mark.parametrize("machine", ["host-a", "HOST-A", "10.0.0.1"])
def test_a_member_is_reported_once_for_any_name_of_its_machine(stage, mesos, blockers_on, machine):
    """Both the scheduler and the master report etcd-1 on agent a, whose host name is host-a.

    The command has then found a blocker, so it does not read the long list at /slaves.
    """
    responses = master_responses(
        framework(stage.url, task_on("a")), agents=[agent("a", "10.0.0.1")]
    )
    assert blockers_on(machine, responses) == ["member etcd-1"]
    assert "/slaves" not in mesos.asked


def test_several_machines_are_free_only_if_each_is(stage, mesos, blockers_on):
    agents = [agent("a"), agent("d"), agent("e")]
    responses = master_responses(framework(stage.url, task_on("a")), agents=agents)
    then_host_d = ("-machine=host-d", f"-master={mesos.address}")
    assert blockers_on("host-a", responses, *then_host_d) == ["member etcd-1"]
    assert blockers_on("host-d,host-a", responses) == ["member etcd-1"]
    assert blockers_on("host-e", responses, *then_host_d) == []


def test_the_master_is_read_once_for_several_machines(stage, mesos, blockers_on):
    """Each machine keeps its own result.  Only host-e has a volume, and host-x has no agent."""
    with_volume = agent("e", reserved_resources_full={"etcd": [volume("etcd-9.fw-0")]})
    agents = [agent("a"), agent("d"), with_volume]
    responses = master_responses(framework(stage.url, task_on("a")), agents=agents)
    blockers = blockers_on("host-a,host-d,HOST-E,host-x", responses)
    assert blockers == ["member etcd-1", "volume etcd-9", "unknown"]
    assert sorted(mesos.asked) == [
        *("/slaves", "/state-summary"),
        *("/tasks?framework_id=fw-1&limit=1", "/tasks?framework_id=fw-1&limit=10000"),
    ]


def test_a_member_between_two_tasks_blocks_its_machine(stage, blockers_on):
    """The task on host-a was killed, but the scheduler still has etcd-1 there."""
    stopped = framework(stage.url, task_on("a", state="TASK_KILLED"))
    assert blockers_on("host-a", master_responses(stopped, agents=[agent("a")])) == [
        "member etcd-1"
    ]


def test_a_task_that_its_scheduler_does_not_list_blocks_the_machine(stage, blockers_on):
    """The scheduler has no member on host-d, but the master lists two tasks there.

    A label marks the task of etcd-8 as the one that keeps a former member's data.
    """
    former = task_on("d", 8)
    former["labels"].append({"key": PREFIX + LEFTOVER, "value": "etcd-8"})
    etcd_framework = framework(stage.url, former, task_on("d", 9, state="TASK_STAGING"))
    blockers = blockers_on("host-d", master_responses(etcd_framework, agents=[agent("d")]))
    assert blockers == ["leftover etcd-8", "member etcd-9"]


@pytest.mark.parametrize("state", STATES)
def test_a_task_blocks_its_machine_only_if_it_may_run(stage, blockers_on, state):
    """`/tasks` also lists completed tasks, for as long as the master remembers them."""
    etcd_framework = framework(stage.url, task_on("d", 9, state=state))
    blockers = blockers_on("host-d", master_responses(etcd_framework, agents=[agent("d")]))
    assert blockers == ["member etcd-9"] * STATES[state].blocks_machine


def test_a_lost_task_blocks_until_its_agent_is_back_and_does_not_report_it(stage, blockers_on):
    lost, running = task_on("d", 9, state="TASK_LOST"), task_on("d", 9)
    away = master_responses(framework(stage.url, lost), agents=[agent("d", active=False)])
    assert blockers_on("host-d", away) == ["unknown"]
    back = master_responses(framework(stage.url, lost, running), agents=[agent("d")])
    assert blockers_on("host-d", back) == ["member etcd-9"]


@pytest.mark.parametrize(("released", "blockers"), [(False, ["leftover etcd-9"]), (True, [])])
def test_the_data_of_a_former_member_blocks_the_machine_until_it_is_released(
    stage, blockers_on, released, blockers
):
    leftover = Leftover(
        member=make.member(9, "d"),
        cluster_id="c0",
        generation=1,
        shared_revision=1,
        since=make.UNIX_START,
        keep_until=make.UNIX_START,
        released=released,
    )
    stage.model = evolve(stage.model, record=stage.model.record.with_leftovers(leftover))
    responses = master_responses(framework(stage.url, task_on("a")), agents=[agent("d")])
    assert blockers_on("host-d", responses) == blockers


def volume(name, **reservation):
    disk = {"name": "disk", "type": "SCALAR", "scalar": {"value": 512}, "role": "etcd"}
    return {**disk, "reservation": reservation, "disk": {"persistence": {"id": name}}}


@pytest.mark.parametrize(
    ("volume_id", "keep_seconds", "blockers"),
    [
        pytest.param("etcd-9.fw-1", 0, [], id="awaits destruction"),
        pytest.param("etcd-9.fw-1", 3600, ["volume etcd-9"], id="kept"),
        pytest.param("etcd-9.fw-0", 0, ["volume etcd-9"], id="of another cluster"),
    ],
)
def test_a_volume_on_a_drained_agent_blocks_only_if_it_may_be_needed(
    stage, blockers_on, volume_id, keep_seconds, blockers
):
    """The former member etcd-9 of framework fw-1 has left a volume that Mesos no longer offers."""
    former = FormerMemberVolume(
        member="etcd-9",
        framework_id="fw-1",
        size=512.0,
        agent_id="d",
        hostname="host-d",
        since=make.UNIX_START,
        keep_until=make.UNIX_START + keep_seconds,
    )
    stage.model = evolve(stage.model, record=evolve(stage.model.record, former_volumes=(former,)))
    reserved = {"etcd": [volume(volume_id)]}
    drained = agent("d", active=False, deactivated=True, reserved_resources_full=reserved)
    responses = master_responses(framework(stage.url, task_on("a")), agents=[drained])
    assert blockers_on("host-d", responses) == blockers


@pytest.mark.parametrize(("end", "blockers"), [("killed", []), ("unreachable", ["member etcd-1"])])
def test_an_uninstalled_cluster_blocks_only_if_its_members_may_still_run(
    stage, mesos, blockers_on, tmp_path, end, blockers
):
    stage.play(f"operator uninstall\ntick 1\nstate\netcd\n{end} etcd-1 etcd-2 etcd-3\ntick 120")
    if end == "killed":
        stage.play("outcome done tear")
    else:  # The uninstall waits for these members, but someone else removes the framework.
        stage.play("disconnected end of stream\ntick 1")
        stage.play("framework-refused Framework has been removed")
    path = write_cluster_folder(tmp_path / "c", stage.admin, "c", f"master: {mesos.address}")
    assert blockers_on("host-a", master_responses(agents=[agent("a")]), path) == blockers


@pytest.mark.parametrize(
    ("unreserved", "reserved", "blockers"),
    [
        pytest.param({"cpus": 4, "disk": 400}, {}, ["unknown"], id="hidden disk"),
        pytest.param({"cpus": 1, "disk": 900}, {}, [], id="hidden CPUs"),
        pytest.param({"cpus": 4, "disk": 400}, {"web": {"disk": 500}}, [], id="visible disk"),
    ],
)
def test_only_hidden_disk_may_have_volumes(blockers_on, unreserved, reserved, blockers):
    amounts = {"unreserved_resources": unreserved, "reserved_resources": reserved}
    responses = master_responses(agents=[agent("d", resources={"cpus": 4, "disk": 900}, **amounts)])
    assert blockers_on("host-d", responses) == blockers


def test_the_list_of_clusters_names_the_acls_that_hide_a_framework(mesos, capsys):
    mesos.bodies = master_responses(agents=[agent("d", framework_ids=["fw-2"])])
    ctl.run(["clusters", f"-master={mesos.address}"], {})
    output = " ".join(capsys.readouterr().out.split())
    assert output.startswith("no cluster is visible cannot tell whether this list is complete")
    assert "view_frameworks and view_tasks" in output


def test_the_volume_of_a_removed_framework_blocks_the_machine(blockers_on):
    """The master lists no framework, but host-d still has three volumes.

    Two belong to members: one has the scheduler's labels, and the other only an ID of the same
    form.
    """
    claim = Claim(framework_id="fw-0", cluster="c", member="etcd-1")
    own_volume = volume(claim.volume_id, labels=claim.to_json())
    reserved = {"etcd": [own_volume, volume("etcd-2.fw-0"), volume("postgres")]}
    responses = master_responses(agents=[agent("d", reserved_resources_full=reserved)])
    assert blockers_on("host-d", responses) == ["volume etcd-1", "volume etcd-2"]


def test_a_cluster_with_any_framework_name_and_no_scheduler_is_found(blockers_on):
    """The labels of its task on host-a show that "billing" is an etcd cluster.

    Its scheduler does not answer, so every machine also gets the blocker "unknown".
    """
    disconnected = framework(NO_SCHEDULER, task_on("a"), name="billing", connected=False)
    responses = master_responses(disconnected, agents=[agent("a"), agent("d")])
    assert blockers_on("host-a", responses) == ["unknown", "member etcd-1"]
    assert blockers_on("host-d", responses) == ["unknown"]


@pytest.mark.parametrize("standby", [True, False], ids=["standby", "empty record"])
def test_a_machine_is_not_free_if_the_scheduler_does_not_know_its_members(blockers_on, standby):
    """No task runs on host-d, but this scheduler cannot confirm that no member belongs there."""
    with scheduler(standby=standby) as running:
        etcd_framework = framework(f"http://{running.address}", task_on("a"))
        assert blockers_on("host-d", master_responses(etcd_framework, agents=[agent("d")])) == [
            "unknown"
        ]


@pytest.mark.parametrize(
    "responses",
    [
        pytest.param(master_responses(agents=[agent("a")]), id="unknown name"),
        pytest.param(master_responses(agents=[agent("d", active=False)]), id="disconnected agent"),
        pytest.param(master_responses(recovered=[agent("d")]), id="master failover"),
        pytest.param(
            master_responses(agents=[agent("d")], recovered=[{"id": "d2", "hostname": "host-d"}]),
            id="master failover, with two agents on the machine",
        ),
        pytest.param(
            master_responses(agents=[agent("d", framework_ids=["fw-2"])]), id="hidden framework"
        ),
        pytest.param(
            master_responses(
                framework("", name="billing"), agents=[agent("d", framework_ids=["fw-1"])]
            ),
            id="hidden tasks",
        ),
    ],
)
def test_a_machine_is_not_free_if_the_master_cannot_tell(blockers_on, responses):
    """agent("d") is on host-d, and the blocker "unknown" means that the check cannot decide."""
    assert blockers_on("host-d", responses) == ["unknown"]


def test_a_drained_agent_can_be_free(blockers_on):
    """A drained agent is inactive but still connected, so the master knows what it has."""
    assert (
        blockers_on("host-d", master_responses(agents=[agent("d", active=False, deactivated=True)]))
        == []
    )


def test_a_folder_names_the_master_and_the_scheduler_but_hides_no_other_cluster(
    stage, mesos, blockers_on, tmp_path
):
    """The folder gives the scheduler's address, so the framework's unusable URL does not matter.

    A second framework with the same name has no scheduler ("unknown") and a task on host-d.
    """
    path = write_cluster_folder(tmp_path / "c", stage.admin, "c", f"master: {mesos.address}")
    etcd_framework = framework("https://wiki/etcd", task_on("a"))
    assert blockers_on("host-d", master_responses(etcd_framework, agents=[agent("d")]), path) == []
    same_name = framework(NO_SCHEDULER, task_on("d"), id="fw-2")
    blockers = blockers_on(
        "host-d", master_responses(etcd_framework, same_name, agents=[agent("d")]), path
    )
    assert blockers == ["unknown", "member etcd-1"]


def test_the_cluster_of_a_folder_counts_even_if_the_master_does_not_list_it(
    stage, mesos, blockers_on, tmp_path
):
    """The master lists no framework, but the folder's scheduler has etcd-1 on host-a."""
    path = write_cluster_folder(tmp_path / "c", stage.admin, "c", f"master: {mesos.address}")
    assert blockers_on("host-a", master_responses(agents=[agent("a")]), path) == ["member etcd-1"]


@pytest.mark.parametrize(
    ("arguments", "error"),
    [(["-machine="], "-machine is empty"), (["-machine=host-d", "missing"], "cannot find")],
)
def test_an_empty_name_or_a_bad_folder_is_bad_usage(mesos, arguments, error):
    mesos.bodies = master_responses(agents=[agent("d")])
    with pytest.raises(BadUsage, match=error):
        ctl.run(["clusters", f"-master={mesos.address}", *arguments], {})
