"""Where, and with which resources and options, members restart with their own data."""

import base64

import pytest
from attrs import evolve

from etcdmesos.cluster.queries.launch_config import (
    config_differences,
    current_launch_config,
    needs_replacement,
)
from etcdmesos.cluster.queries.restart_config import resource_choices
from etcdmesos.cluster.queries.revisions import highest_revision
from etcdmesos.cluster.rollout.running import outdated_voters
from etcdmesos.cluster.state.commands import Launch, ReadMasterState
from etcdmesos.cluster.state.events import CommandFailed, MasterStateRead, TaskUpdated
from etcdmesos.cluster.state.record import Record
from etcdmesos.mesos.tasks import Task, TaskState
from etcdmesos.protocol.member_spec import MemberSpec
from tests.cluster import make
from tests.cluster.stage import Stage


def test_an_oom_killed_member_restarts_with_twice_the_memory_if_the_agent_has_room() -> None:
    """The member had 2048 MiB, and the arguments are why it failed and what its agent offers.

    The helper also asserts that a rollout does not treat the restarted member as outdated.
    """
    assert memory_after_failure("REASON_CONTAINER_LIMITATION_MEMORY", "mem=8192") == 4096
    assert memory_after_failure("REASON_CONTAINER_LIMITATION_MEMORY", "mem=3000") == 2048
    assert memory_after_failure("REASON_EXECUTOR_TERMINATED", "mem=8192") == 2048


def memory_after_failure(reason: str, offered: str) -> float:
    """Fail etcd-1 for `reason`, offer the resources `offered`, and return its new memory."""
    stage = Stage()
    stage.play("given healthy\nrunning etcd-1 sandbox=/1")
    failure = make.status("etcd-1-1", TaskState.FAILED, uuid="u", reason=reason)
    stage.feed(TaskUpdated(status=failure))
    stage.play(f"offers a:{offered}")
    task = next(c for c in reversed(stage.issued_commands) if isinstance(c, Launch)).tasks[0]
    stage.play("""\
        starting etcd-1-2
        running etcd-1-2 sandbox=/1
        tick 1
        rollout start""")
    assert "no member differs from the current flags" in stage.lines[-2]
    return sum(r.amount for r in (*task.resources, *task.executor_resources) if r.name == "mem")


def test_a_member_restarted_with_its_old_etcd_version_keeps_its_old_etcd_options() -> None:
    """A scheduler with etcd 3.6 takes over, and has `kept` 3.5 for restarts.

    Then all members fail.  Option names differ between versions, and etcd exits on an unknown
    option.
    """
    stage = Stage()
    stage.play("""given healthy etcd=3.5.30 'etcd_options=["--experimental-x=1"]'""")
    # `sandbox=` reports where a member's data is, so that it can restart with that data.
    stage.play("running etcd-1 etcd-2 etcd-3 sandbox=/1")
    stage.play("""start etcd=3.6.14 kept=3.5.30 'etcd_options=["--x=1","--y=2"]'""")
    stage.play("""\
        record stored
        subscribed fw-1
        running etcd-1 etcd-2 etcd-3 reconciled
        state""")
    stage.play("failed etcd-1 etcd-2 etcd-3\noffers a b c")
    launched = [task for c in stage.issued_commands if isinstance(c, Launch) for task in c.tasks][
        -3:
    ]
    for task in launched:
        assert "--experimental-x=1" in MemberSpec.from_json(task.data).options
        assert "--x=1" not in MemberSpec.from_json(task.data).options
    assert stage.model is not None
    (changes, *_) = outdated_voters(stage.model).values()
    assert "without --experimental-x=1, with --x=1, with --y=2" in changes


@pytest.mark.parametrize(
    ("offered", "lacking"),
    [
        ("a:mem=1000", "mem < 2048"),
        ("a:ports=31001-31001", "port 31000 is unavailable and ports < 2"),
        ("b", ""),
        ("a:mem=1000 b", "mem < 2048"),
    ],
)
def test_the_status_names_the_resources_that_a_restart_lacks(offered: str, lacking: str) -> None:
    """The only member has failed on agent a, and needs 2048 MiB and its ports 31000 and 31001.

    The reason stays after the offer was declined, and when the cluster counts as lost.  A scheduler
    with a higher memory flag still asks only for the old amount.
    """
    stage = Stage()
    # A bare `etcd` means that no member responds to probes.
    # `sandbox=` reports where a member's data is, so that it can restart with that data.
    stage.play("""\
        given healthy size=1
        running etcd-1 sandbox=/1
        etcd
        failed etcd-1""")
    for wait in ("", "tick 60\n", "tick 600\n"):
        stage.play(f"{wait}offers {offered}\ntick 15")
        reason = f"too_little_offered(member=etcd-1, hostname=host-a, lacking={lacking})"
        assert (reason in stage.lines[-1]) is bool(lacking)
    assert stage.model is not None
    assert stage.model.phase == "lost"
    stage.play("""\
        start size=1 memory=8192
        record stored
        subscribed fw-1
        state""")
    stage.play("offers a:mem=1000")
    assert "lacking=mem < 2048" in stage.lines[-1]
    stage.play("offers a")
    assert "too_little_offered" not in stage.lines[-1]


def test_a_member_restarts_as_the_user_that_owns_its_data() -> None:
    """Another user could not read the data after a power cut.  A rollout replaces the member."""
    stage, members = Stage(), "etcd-1 etcd-2 etcd-3"
    # `sandbox=` reports where a member's data is, so that it can restart with that data.
    stage.play("given healthy task_user='\"old\"'\nrunning etcd-1 sandbox=/1")
    stage.play("start task_user='\"new\"'\nrecord stored\nsubscribed fw-1")
    stage.play(f"""\
        running {members} reconciled
        state
        etcd {members}
        tick 2""")
    stage.play("failed etcd-1\noffers a")
    (task,) = next(c for c in reversed(stage.issued_commands) if isinstance(c, Launch)).tasks
    assert (task.id, task.user) == ("etcd-1-2", "old")
    assert stage.model is not None
    wanted = current_launch_config(stage.model.record, stage.model.settings)
    member = stage.model.record.members[0]
    assert config_differences(stage.model, member, wanted) == ("user old -> new",)
    assert needs_replacement(stage.model, member, wanted)


def test_a_member_restarts_with_its_old_resources_if_the_new_do_not_fit() -> None:
    """All members fail before a rollout of 8192 MiB, and only agent c offers that much.

    The members on a and b restart with their 2048 MiB, and stay outdated.
    """
    stage = Stage()
    # `sandbox=` reports where a member's data is, so that it can restart with that data.
    stage.play("given healthy\nrunning etcd-1 etcd-2 etcd-3 sandbox=/1\nstart memory=8192")
    stage.play("""\
        record stored
        subscribed fw-1
        running etcd-1 etcd-2 etcd-3 reconciled
        state""")
    stage.play("failed etcd-1 etcd-2 etcd-3\noffers a:mem=3000 b:mem=3000 c:mem=9000")
    assert [task.id for task in last_launched_tasks(stage, 3)] == [
        "etcd-1-2",
        "etcd-2-2",
        "etcd-3-2",
    ]
    assert stage.model is not None
    assert outdated_voters(stage.model) == {
        "etcd-1": ("mem 2048 -> 8192",),
        "etcd-2": ("mem 2048 -> 8192",),
    }


def test_the_highest_revision_is_remembered_when_all_members_restart() -> None:
    """All members stop responding at revision 70, fail, and are launched again.

    If the data turns out to be gone, that revision shows operators how much a backup lacks.
    """
    stage = Stage()
    # `sandbox=` reports where a member's data is, so that it can restart with that data.
    stage.play("given healthy\nrunning etcd-1 etcd-2 etcd-3 sandbox=/1")
    stage.play("etcd etcd-1 etcd-2 etcd-3 revision=70\ntick 15")
    # A bare `etcd` means that no member responds to probes.
    stage.play("etcd\nfailed etcd-1 etcd-2 etcd-3\noffers a b c")
    assert stage.model is not None
    assert highest_revision(stage.model) == 70


def test_a_member_restarts_on_its_machine_after_a_hostname_change() -> None:
    """The machine of etcd-1 keeps its address, but returns as agent a2 with the hostname node-1.

    DNS may be down after a power cut, and peers know the member by its address.
    """
    stage = cluster_after_power_cut()
    stage.play("offers a:id=a2:name=node-1")
    assert [task.id for task in last_launched_tasks(stage, 1)] == ["etcd-1-2"]
    stage.play("starting etcd-1-2")
    assert stage.model is not None
    assert stage.model.record.members[0].hostname == "node-1"


def test_all_members_of_one_machine_restart_after_a_hostname_change() -> None:
    """The machine keeps its address, but returns as agent a2 with the hostname node-1.

    Each offer restarts one member, even after the first member has recorded the new name.
    """
    stage, room = Stage(), "cpus=8:mem=32000:disk=100000"
    stage.play("given connected single_instance_per_agent=false")
    stage.play(f"offers a:{room}\nstarting etcd-1 etcd-2 etcd-3")
    # `sandbox=` reports where a member's data is, so that it can restart with that data.
    stage.play("running etcd-1 etcd-2 etcd-3 sandbox=/1\nfailed etcd-1 etcd-2 etcd-3")
    for number in (1, 2, 3):
        stage.play(f"offers a:id=a2:name=node-1:{room}")
        assert [task.id for task in last_launched_tasks(stage, 1)] == [f"etcd-{number}-2"]
        stage.play(f"starting etcd-{number}-2")


def test_a_member_restart_is_retried_if_another_host_took_its_ip_address() -> None:
    """All members have failed, and the hosts host-b and then host-z offer the address of etcd-1.

    The first is the machine of etcd-2, which restarts there.  On the unknown host-z, etcd-1 finds
    no data ("for good").  It is tried again when its own machine returns.
    """
    stage = cluster_after_power_cut()
    stage.play("offers a:id=b2:name=host-b")
    assert [task.id for task in last_launched_tasks(stage, 2)] == ["etcd-3-1", "etcd-2-2"]
    stage.play("offers a:id=a2:name=host-z")
    assert [task.id for task in last_launched_tasks(stage, 1)] == ["etcd-1-2"]
    gone = base64.b64encode(b'{"ended": "for good"}').decode()
    stage.feed(TaskUpdated(status=make.status("etcd-1-2", TaskState.FAILED, uuid="u", data=gone)))
    stage.play("tick 60\noffers a")
    assert [task.id for task in last_launched_tasks(stage, 1)] == ["etcd-1-3"]


@pytest.mark.parametrize("failing", ["etcd-1", "etcd-1 etcd-2 etcd-3"])
def test_a_restarted_member_keeps_its_quota_if_the_new_one_is_too_small(failing: str) -> None:
    """The database has 2 GiB, and a scheduler takes over that lowers the quota from 4 to 1 GiB.

    The smaller quota would stop all writes, so the members' second tasks keep 4 GiB.
    """
    stage, gib = Stage(), 1024**3
    # `sandbox=` reports where a member's data is, so that it can restart with that data.
    stage.play(f"given healthy quota_bytes={4 * gib}\nrunning etcd-1 etcd-2 etcd-3 sandbox=/1")
    stage.play(f"etcd etcd-1 etcd-2 etcd-3 db={2 * gib}\nstart quota_bytes={gib}")
    stage.play("""\
        record stored
        subscribed fw-1
        running etcd-1 etcd-2 etcd-3 reconciled
        state""")
    stage.play(f"""\
        tick 20
        rollout start
        failed {failing}
        offers a b c""")
    launched = last_launched_tasks(stage, len(failing.split()))
    assert [task.id for task in launched] == [f"{name}-2" for name in failing.split()]
    assert {MemberSpec.from_json(task.data).quota_bytes for task in launched} == {4 * gib}


def cluster_of_old_release(
    old_options: str, new_options: str, task_state: str = "running"
) -> Stage:
    """Return a cluster that release 4a3379c started, under a scheduler with `new_options`.

    That release did not record the members' launch configuration, but Mesos knows it.
    """
    stage = Stage()
    stage.play(f"given healthy {old_options}\nrunning etcd-1 etcd-2 etcd-3 sandbox=/1")
    assert stage.stored is not None
    stage.stored = without_launch_configs(stage.stored)
    stage.play(f"start {new_options}\nrecord stored\nsubscribed fw-1")
    stage.play(f"{task_state} etcd-1 etcd-2 etcd-3 reconciled\noffers a b c")
    state = make.master_state(others={"fw-1": ("etcd-1-1", "etcd-2-1", "etcd-3-1")})
    (framework,) = state.frameworks
    amounts = {"cpus": 0.9, "mem": 1984.0, "disk": 4096.0}
    framework = evolve(
        framework, user="old", tasks=[evolve(task, amounts=amounts) for task in framework.tasks]
    )
    assert stage.model is not None
    assert stage.model.under_way(ReadMasterState)
    number = stage.model.mesos.subscription_number
    stage.feed(MasterStateRead(state=evolve(state, frameworks=(framework,)), subscription=number))
    return stage


def without_launch_configs(record: Record) -> Record:
    for member in record.members:
        (task,) = member.tasks
        record = record.with_member(evolve(member, tasks=(evolve(task, launch_config={}),)))
    return record


def cluster_after_power_cut() -> Stage:
    """Return a cluster whose members have all failed and left their data."""
    stage = Stage()
    stage.play("given healthy\nrunning etcd-1 etcd-2 etcd-3 sandbox=/1")
    stage.play("failed etcd-1 etcd-2 etcd-3")
    return stage


def last_launched_tasks(stage: Stage, count: int) -> list[Task]:
    return [task for c in stage.issued_commands if isinstance(c, Launch) for task in c.tasks][
        -count:
    ]


def test_a_member_whose_options_are_unknown_gets_the_current_ones_with_the_current_etcd() -> None:
    """An old release launched the members without recording their options, and had the same etcd.

    They fail twice, and each next task gets the new scheduler's option.
    """
    stage = cluster_of_old_release("", """'etcd_options=["--x=1"]'""")
    # A bare `etcd` means that no member responds to probes.
    stage.play("etcd")
    for tries in (1, 2):
        failing = " ".join(f"etcd-{number}-{tries}" for number in (1, 2, 3))
        stage.play(f"""\
            starting {failing}
            failed {failing}
            tick 30
            offers a b c""")
        for task in last_launched_tasks(stage, 3):
            assert task.id.endswith(f"-{tries + 1}")
            assert "--x=1" in MemberSpec.from_json(task.data).options


@pytest.mark.parametrize(("outage", "phase"), [(0, "degraded"), (600, "lost")])
@pytest.mark.parametrize(("line", "option"), [("tick 1", "--x=1"), ("restart etcd-1", "--x=2")])
def test_an_only_member_that_has_exited_gets_new_options_on_request(
    outage: int, phase: str, line: str, option: str
) -> None:
    """The member was launched with --x=1, and a scheduler with --x=2 takes over.

    After a failure the member keeps its old option, unless the operator requests the restart.
    """
    stage = Stage()
    # `sandbox=` reports where a member's data is, so that it can restart with that data.
    stage.play("""given healthy size=1 'etcd_options=["--x=1"]'\nrunning etcd-1 sandbox=/1""")
    stage.play("""start size=1 'etcd_options=["--x=2"]'""")
    stage.play("""\
        record stored
        subscribed fw-1
        running etcd-1 reconciled
        state""")
    # A bare `etcd` means that no member responds to probes.
    stage.play(f"etcd\nfailed etcd-1\ntick {outage}")
    assert stage.model is not None
    assert stage.model.phase == phase
    stage.play(f"{line}\noffers a")
    (task,) = last_launched_tasks(stage, 1)
    assert (task.id, MemberSpec.from_json(task.data).options[-1]) == ("etcd-1-2", option)


def test_a_failed_restart_is_retried_without_newly_added_etcd_options() -> None:
    """An old release launched etcd 3.4 without recording the options, and the new one has 3.5.

    The members keep 3.4, which may reject the current option.  So only the first restart tries it.
    """
    stage = cluster_of_old_release(
        "etcd=3.4.23", """etcd=3.5.30 kept=3.4.23 'etcd_options=["--x=1"]'"""
    )
    # A bare `etcd` means that no member responds to probes.
    stage.play("etcd")
    for tries in (1, 2, 3):
        failing = " ".join(f"etcd-{number}-{tries}" for number in (1, 2, 3))
        stage.play(f"""\
            starting {failing}
            failed {failing}
            tick 30
            offers a b c""")
        for task in last_launched_tasks(stage, 3):
            assert task.id.endswith(f"-{tries + 1}")
            assert ("--x=1" in MemberSpec.from_json(task.data).options) is (tries == 1)


def test_a_member_keeps_its_user_and_resources_after_a_scheduler_upgrade() -> None:
    """An old release launched the members as the user `old` with 2048 MiB, as the master reports.

    The agents have no room for 8192 MiB, and no other user can read the data.
    """
    stage = cluster_of_old_release("", """memory=8192 'task_user="new"'""")
    assert stage.model is not None
    wanted = current_launch_config(stage.model.record, stage.model.settings)
    assert all(
        needs_replacement(stage.model, member, wanted) for member in stage.model.record.members
    )
    stage.play("failed etcd-1 etcd-2 etcd-3\noffers a:mem=3000 b:mem=3000 c:mem=3000")
    assert_restarted_as_old_user(stage)


def test_a_member_that_died_during_a_scheduler_upgrade_keeps_its_settings() -> None:
    """The members of an old release ran as the user `old`, and failed while no scheduler ran."""
    stage = cluster_of_old_release("", """'task_user="new"'""", task_state="failed")
    stage.play("offers a b c")
    assert_restarted_as_old_user(stage)


@pytest.mark.parametrize("failure", ["failed etcd-1", "unknown etcd-1 etcd-2 etcd-3"])
def test_failed_reads_of_the_master_state_are_retried_slowly_unless_urgent(
    failure: str,
) -> None:
    """The record lacks the members' launch settings, so the scheduler asks the master for them.

    Each read can be expensive for the master.  Retries speed up once a member needs a restart.
    """
    stage = Stage()
    # `sandbox=` reports where a member's data is, so that it can restart with that data.
    stage.play("given healthy\nrunning etcd-1 etcd-2 etcd-3 sandbox=/1")
    assert stage.stored is not None
    stage.stored = without_launch_configs(stage.stored)
    stage.play("""\
        start
        record stored
        subscribed fw-1
        running etcd-1 etcd-2 etcd-3 reconciled""")
    assert count_failed_reads(stage, 900) < 15
    # A bare `etcd` means that no member responds to probes.
    stage.play(f"etcd\n{failure}")
    assert count_failed_reads(stage, 60) > 1


def count_failed_reads(stage: Stage, seconds: float) -> int:
    """Fail every read of the master's state for `seconds`, and return how many there were."""
    count, end = 0, stage.now + seconds
    while stage.now < end:
        stage.play("tick 5")
        assert stage.model is not None
        if (reading := stage.model.under_way(ReadMasterState)) is not None:
            count += 1
            stage.feed(CommandFailed(command=reading, reason="timed out"))
    return count


def assert_restarted_as_old_user(stage: Stage) -> None:
    launched = last_launched_tasks(stage, 3)
    assert [(task.id, task.user) for task in launched] == [
        (f"etcd-{number}-2", "old") for number in (1, 2, 3)
    ]


def test_a_member_keeps_its_etcd_quota_after_a_scheduler_upgrade() -> None:
    """An old release launched the members with a quota of 1 GiB, and did not record that.

    The new quota of 1 MiB is too small for the database, so their second tasks get 1 GiB again.
    """
    stage = cluster_of_old_release("", f"quota_bytes={1024**2}")
    stage.play(f"etcd etcd-1 etcd-2 etcd-3 db={512 * 1024**2}\ntick 20")
    stage.play("failed etcd-1 etcd-2 etcd-3\noffers a b c")
    for task in last_launched_tasks(stage, 3):
        assert (task.id[-2:], MemberSpec.from_json(task.data).quota_bytes) == ("-2", 1024**3)


def test_a_restarted_members_sandbox_disk_size_excludes_its_persistent_volume() -> None:
    """The master reports 4096 MiB of disk for the task, of which the volume is 3072 MiB.

    The member restarts with a sandbox of 1024 MiB, and with its former quota of 1 GiB.
    """
    stage = cluster_of_old_release("", f"disk=1024 quota_bytes={1024**2}")
    stage.play(f"etcd etcd-1 etcd-2 etcd-3 db={512 * 1024**2}\ntick 20")
    assert stage.model is not None
    member = evolve(stage.model.record.members[0], volume_size=3072.0)
    best = next(resource_choices(stage.model, member))
    assert (best.disk, best.quota_bytes) == (1024, 1024**3)


def test_restarting_a_member_does_not_wait_for_task_reconciliation() -> None:
    """After a power cut, all members are silent, and the machine of etcd-1 returns as agent a2.

    The master does not report on the old agent's task for ten minutes.  Each of two successive
    schedulers restarts the member anyway.
    """
    stage = Stage()
    # A bare `etcd` means that no member responds to probes.
    # `sandbox=` reports where a member's data is, so that it can restart with that data.
    stage.play("given healthy\nrunning etcd-1 etcd-2 etcd-3 sandbox=/1\netcd")
    for task in ("etcd-1-2", "etcd-1-3"):
        stage.play("""\
            start
            record stored
            subscribed fw-1
            etcd
            tick 20
            offers a:id=a2
            state""")
        assert [launched.id for launched in last_launched_tasks(stage, 1)] == [task]
        stage.play(f"failed {task}")


def test_machines_with_the_same_hostname_are_told_apart_by_their_ip_address() -> None:
    """All machines are named debian, and an offer's letter determines its address.

    The offer from b is matched to etcd-2, but is too small.  The one from d has no member's
    address, and launches nothing: the last launch is still the bootstrap's.
    """
    stage = Stage()
    # `sandbox=` reports where a member's data is, so that it can restart with that data.
    stage.play("given healthy\nrunning etcd-1 etcd-2 etcd-3 sandbox=/1")
    assert stage.model is not None
    record = stage.model.record
    clones = tuple(evolve(member, hostname="debian") for member in record.members)
    stage.model = evolve(stage.model, record=evolve(record, members=clones))
    stage.play("failed etcd-1 etcd-2 etcd-3\noffers b:name=debian:mem=1000")
    assert "lacking=mem < 2048" in stage.lines[-1]
    stage.play("offers d:name=debian")
    assert [task.id for task in last_launched_tasks(stage, 1)] == ["etcd-3-1"]


def test_a_member_restart_is_retried_if_another_host_took_its_hostname() -> None:
    """All members have failed, and another machine, at 10.0.0.100, has the hostname of etcd-1.

    The task there starts no etcd (`restores`), and finds no data ("for good").  When the real
    machine returns at 10.0.0.97, the member is restarted normally.
    """
    stage = cluster_after_power_cut()
    stage.play("offers d:name=host-a")
    spec = MemberSpec.from_json(last_launched_tasks(stage, 1)[0].data)
    assert (spec.name, spec.host, spec.restores) == ("etcd-1", "10.0.0.100", True)
    gone = base64.b64encode(b'{"ended": "for good"}').decode()
    stage.feed(TaskUpdated(status=make.status("etcd-1-2", TaskState.FAILED, uuid="u", data=gone)))
    stage.play("tick 60\noffers a")
    spec = MemberSpec.from_json(last_launched_tasks(stage, 1)[0].data)
    assert (spec.name, spec.host, spec.restores) == ("etcd-1", "10.0.0.97", False)


def test_a_new_scheduler_retries_a_member_restart_that_ran_on_the_wrong_host() -> None:
    """After a power cut, etcd-1 is launched on host-z, which has taken its address.

    The next scheduler learns that the task found no data ("for good").  It does not declare the
    data lost, and restarts the member when its own agent returns.
    """
    stage = cluster_after_power_cut()
    stage.play("offers a:id=a2:name=host-z")
    assert [task.id for task in last_launched_tasks(stage, 1)] == ["etcd-1-2"]
    stage.play("start\nrecord stored\nsubscribed fw-1")
    gone = base64.b64encode(b'{"ended": "for good"}').decode()
    stage.feed(TaskUpdated(status=make.status("etcd-1-2", TaskState.FAILED, uuid="u", data=gone)))
    stage.play("tick 60\noffers a")
    assert [task.id for task in last_launched_tasks(stage, 1)] == ["etcd-1-3"]


def test_a_restore_is_refused_while_exited_members_are_expected_back():
    """The only member has exited and left its data, so the scheduler waits 240 s for it."""
    stage = Stage()
    # `sandbox=` reports where a member's data is, so that it can restart with that data.
    stage.play("given healthy size=1 backups=yes\ncatalogue 60\nrunning etcd-1 sandbox=/1")
    # A bare `etcd` means that no member responds to probes.
    stage.play("""\
        etcd
        failed etcd-1
        tick 20
        restore""")
    assert stage.model.record.restore is None
    stage.play("tick 240\nrestore")
    assert stage.model.phase == "restoring"
