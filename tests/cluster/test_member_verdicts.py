"""When a member counts as down, as dispensable, or as part of a quorum that is out of sight."""

import pytest
from attrs import evolve

from etcdmesos.cluster.backups.member_choice import member_to_back_up
from etcdmesos.cluster.corruption.schedule import comparable_voters
from etcdmesos.cluster.queries.addresses import has_new_address
from etcdmesos.cluster.queries.agreement import all_voters_agree, members_disagree
from etcdmesos.cluster.queries.failures import reason_to_replace
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.launch_config import READS_ONLY_KEY
from etcdmesos.cluster.queries.members import assumed_unreachable, leader_ended
from etcdmesos.cluster.queries.own_data import (
    CRASH_REPORT_SECONDS,
    is_down_with_data,
    return_deadline,
    start_blocked_until,
)
from etcdmesos.cluster.queries.quorum import may_be_quorum
from etcdmesos.cluster.queries.quorum_loss import unreachable_majority
from etcdmesos.cluster.queries.replication import is_dispensable, kept_until
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.record import (
    BY_DRAIN,
    BY_MOVE,
    BY_NO_ANSWER,
    BY_OPERATOR,
    ChangeKind,
    MembershipChange,
    Role,
    Step,
)
from etcdmesos.etcd.members import Alarm
from etcdmesos.mesos.tasks import TaskState
from tests.cluster import make
from tests.cluster.setups import ALL_SERVE, stage_after
from tests.cluster.story_files import opening_directives

TWO_SERVE = "etcd etcd-1 etcd-2\ntick 10"
ONE_ANSWERS = "etcd etcd-1 leader=none progress=lost\ntick 10"
REFUSED = {"failures": 1, "failure": "etcdserver: unhealthy cluster"}


def healthy_then(*directives):
    return stage_after("given healthy", "running etcd-1 etcd-2 etcd-3 sandbox=/s", *directives)


@pytest.mark.parametrize(
    ("story", "is_down"),
    [
        (f"{TWO_SERVE}\nfailed etcd-3", True),
        (f"{TWO_SERVE}\nrunning etcd-3 healthy=false", True),
        (f"{TWO_SERVE}\nrunning etcd-3 healthy=true", False),
        (f"{TWO_SERVE}\nunreachable etcd-3", False),
        (f'{TWO_SERVE}\nfailed etcd-3 ended="for good"', False),
        ("running etcd-3 healthy=false", False),
    ],
)
def test_a_restart_skips_the_quorum_check_only_if_nobody_sees_the_member_serve(story, is_down):
    model = healthy_then(story).model
    assert is_down_with_data(model, model.record.member("etcd-3")) == is_down


@pytest.mark.parametrize(
    ("story", "reason", "size", "membership", "expected"),
    [
        (ONE_ANSWERS, BY_OPERATOR, 3, {}, True),
        (TWO_SERVE, BY_NO_ANSWER, 3, REFUSED, True),
        (ALL_SERVE, BY_NO_ANSWER, 3, REFUSED, True),
        ("etcd etcd-1 etcd-3\ntick 10", BY_NO_ANSWER, 3, REFUSED, False),
        (TWO_SERVE, BY_NO_ANSWER, 3, {**REFUSED, "failures": 0}, False),
        (TWO_SERVE, BY_NO_ANSWER, 3, {**REFUSED, "failure": "timed out"}, False),
        (TWO_SERVE, BY_DRAIN, 3, REFUSED, False),
        (ALL_SERVE, BY_DRAIN, 3, {}, False),
        (TWO_SERVE, BY_DRAIN, 2, {}, True),
        (TWO_SERVE, BY_MOVE, 2, {}, False),
        (TWO_SERVE, "", 2, {}, False),
    ],
)
def test_a_member_leaves_without_a_successor_only_if_the_others_are_enough(
    story, reason, size, membership, expected
):
    """etcd-3 is to be replaced for `reason`.  `membership` says how the last change has failed."""
    stage = healthy_then(story)
    member = evolve(stage.model.record.member("etcd-3"), replace_reason=reason)
    model = evolve(
        stage.model,
        record=evolve(stage.model.record.with_member(member), target_size=size),
        membership=evolve(stage.model.membership, **membership),
    )
    assert is_dispensable(model, member, stage.now) == expected


@pytest.mark.parametrize(
    ("story", "may_serve"),
    [
        ("", True),
        ("unreachable etcd-2 etcd-3", True),
        ("running etcd-3 healthy=false\ndisconnected\ntick 2\nsubscribed fw-1", True),
        ("running etcd-3 healthy=false", False),
        ("unreachable etcd-2\nfailed etcd-3", False),
        ("etcd etcd-1 etcd-2 leader=none progress=lost\ntick 5", False),
    ],
)
def test_silent_members_may_be_a_quorum_unless_mesos_shows_that_they_are_down(story, may_serve):
    model = healthy_then(ONE_ANSWERS, *filter(None, [story])).model
    assert unreachable_majority(model) == (("etcd-2", "etcd-3") if may_serve else ())


@pytest.mark.parametrize(
    ("story", "is_assumed"),
    [
        (f"{TWO_SERVE}\ntick 10", True),
        (TWO_SERVE, False),
        (f"{ONE_ANSWERS}\ntick 10", False),
        (f"{TWO_SERVE}\ndisconnected\ntick 10", False),
    ],
)
def test_an_unreported_task_counts_as_unreachable_only_after_a_wait_beside_a_quorum(
    story, is_assumed
):
    model = healthy_then(
        "disconnected\ntick 2\nsubscribed fw-1\nrunning etcd-1 etcd-2 reconciled", story
    ).model
    assert assumed_unreachable(model, model.record.members) == ["etcd-3-1"] * is_assumed


def test_no_task_is_assumed_unreachable_during_a_reseed():
    """The old members answer as a quorum again, but the reseed needs Mesos' word on them."""
    stage = healthy_then(ONE_ANSWERS, "tick 10\nunreachable etcd-2 etcd-3\nreseed")
    assert stage.stored.reseed
    stage.play(f"start\nrecord stored\nsubscribed fw-1\n{ALL_SERVE}\ntick 20")
    assert not assumed_unreachable(stage.model, stage.model.record.members)


@pytest.mark.parametrize(
    ("story", "names"),
    [
        (f"{ALL_SERVE} revision=9 revision_of_etcd-2=5 revision_of_etcd-3=5\ntick 60", {"etcd-1"}),
        ("unreachable etcd-2 etcd-3", {"etcd-1"}),
        ("unreachable etcd-1 etcd-2 etcd-3", {"etcd-2", "etcd-3"}),
    ],
)
def test_a_backup_comes_from_the_leader_if_the_others_lag_or_get_no_commands(story, names):
    stage = healthy_then(story, "tick 3")
    member = member_to_back_up(stage.model, assess(stage.model, stage.now), stage.now)
    assert member.name in names


def compared(options=""):
    stage = stage_after("given healthy compare_interval=20", f"{ALL_SERVE} {options}\ntick 30")
    assert stage.model.comparison.last_result.hashes
    return stage


def test_an_alarm_is_not_cleared_by_hashes_from_before_a_members_last_write():
    stage = compared("revision=5")
    stage.play(f"{ALL_SERVE} revision=5\nprobed etcd-2 revision=6 leader=etcd-1")
    model = stage.model
    assert all_voters_agree(model)
    repair_state = ((Alarm("id-2", "CORRUPT"),), ("etcd-1", "etcd-2", "etcd-3"))
    alarmed = evolve(model, comparison=evolve(model.comparison, repair_state=repair_state))
    assert not all_voters_agree(alarmed)


def test_members_no_longer_disagree_once_the_odd_one_has_left():
    model = compared("differs=etcd-2,etcd-3").model
    assert members_disagree(model)
    alone = evolve(model.record, members=model.record.members[:1])
    assert not members_disagree(evolve(model, record=alone))


@pytest.mark.parametrize("story", ["unreachable etcd-3", "running etcd-3"])
def test_a_member_that_serves_cannot_be_declared_dead(story):
    assert "answer refused" in healthy_then(story).play("declare-dead etcd-3")


def test_members_may_be_a_quorum_if_they_are_one_on_either_side_of_a_pending_removal():
    members = [make.member(n, agent) for n, agent in enumerate("abcd", 1)]
    change = MembershipChange(kind=ChangeKind.REMOVE, member="etcd-4", id="id-4", generation=1)
    assert may_be_quorum(make.record(*members, change=change), {"etcd-1", "etcd-2"})
    assert not may_be_quorum(make.record(*members), {"etcd-1", "etcd-2"})


@pytest.mark.parametrize(
    ("state", "has_ended"), [(TaskState.FAILED, True), (TaskState.GONE_BY_OPERATOR, False)]
)
def test_the_masters_word_does_not_prove_that_the_leader_has_exited(state, has_ended):
    model = healthy_then().model
    status = make.status("etcd-1-1", state, confirmed=True)
    model = evolve(model, tasks={**model.tasks, status.task_id: status})
    assert leader_ended(model, "id-1") == has_ended


@pytest.mark.parametrize(
    ("failure", "waits"),
    [
        ("error etcd-2-2", True),
        ("failed etcd-2-2 source=SOURCE_EXECUTOR", True),
        ("failed etcd-2-2 source=SOURCE_AGENT", False),
        ('failed etcd-2-2 source=SOURCE_EXECUTOR ended="for good"', False),
    ],
)
def test_a_reseed_waits_while_an_offered_agent_refuses_to_restart_a_member(failure, waits):
    stage = healthy_then(ONE_ANSWERS, "failed etcd-2 etcd-3\noffers b", failure)
    member = stage.model.record.member("etcd-2")
    assert (start_blocked_until(stage.model, member) > stage.now) == waits


@pytest.mark.parametrize(
    ("options", "seconds"), [((), 20.0), (("--snapshot-count=5",), CRASH_REPORT_SECONDS)]
)
def test_a_member_that_restarts_with_outdated_options_has_time_to_report_a_crash(options, seconds):
    stage = healthy_then(ONE_ANSWERS, "failed etcd-2 etcd-3\noffers b")
    settings = evolve(stage.model.settings, reseed_timeout=20.0, etcd_options=options)
    model = evolve(stage.model, settings=settings)
    assert return_deadline(model, model.record.member("etcd-2"), stage.now) == stage.now + seconds


@pytest.mark.parametrize(("role", "is_given_up"), [(Role.LEARNER, True), (Role.VOTER, False)])
def test_only_a_learner_is_given_up_early_if_its_launch_is_lost(role, is_given_up):
    stage = healthy_then("unreachable etcd-3", TWO_SERVE, "tick 5")
    member = evolve(stage.model.record.member("etcd-3"), step=Step.LAUNCHING, role=role)
    assert bool(reason_to_replace(stage.model, member, stage.now)) == is_given_up


@pytest.mark.parametrize(
    ("story", "cluster_id", "saved_id"),
    [
        ("running etcd-3 healthy=true", "c1", "id-3"),
        ("running etcd-3 healthy=true", "c9", ""),
        ("running etcd-3 healthy=false", "c1", ""),
    ],
)
def test_a_silent_first_member_gets_its_id_from_its_own_clusters_list(story, cluster_id, saved_id):
    stage = stage_after("given started\nrunning etcd-1 etcd-2", TWO_SERVE, story)
    stage.feed(e.MembersListed(members=evolve(stage.etcd.list(), cluster_id=cluster_id)))
    assert stage.stored.member("etcd-3").id == saved_id


def test_a_silent_member_does_not_take_the_id_of_another_at_its_address():
    stage = healthy_then(TWO_SERVE, "running etcd-3 healthy=true")
    *others, third = stage.etcd.members
    stage.feed(e.MembersListed(members=make.listing(*others, evolve(third, id="id-9"))))
    assert "id-9" not in [member.id for member in stage.stored.members]


def test_data_is_not_compared_without_a_quorum_or_while_the_cluster_is_replaced():
    stage = healthy_then()
    assert comparable_voters(stage.model, stage.now)
    assert not comparable_voters(evolve(stage.model, phase="restoring"), stage.now)
    stage.play("etcd etcd-1\ntick 10")
    assert not comparable_voters(stage.model, stage.now)


def test_declare_dead_checks_every_member_that_it_names():
    stage = healthy_then("unreachable etcd-3", TWO_SERVE)
    assert "answer refused" in stage.play("declare-dead etcd-3 etcd-2")
    assert "answer accepted" in stage.play("declare-dead etcd-3")


def test_an_unreachable_task_that_searches_for_data_can_be_declared_dead():
    stage = stage_after(opening_directives("declare_dead_during_a_search", 1))
    stage.play("start\nrecord stored\nsubscribed fw-1\ntick 10\ndeclare-dead etcd-1")
    assert stage.stored.member("etcd-1").tasks[-1].final_state


@pytest.mark.parametrize(
    ("story", "answer"),
    [
        ("given healthy size=1", "answer refused"),
        ('given healthy size=1\netcd\nfailed etcd-1 ended="for good"', "has no usable data"),
        (
            "given healthy size=1\netcd\nrunning etcd-1 healthy=false sandbox=/a\ntick 10",
            "etcd-1 is down",
        ),
    ],
)
def test_the_only_member_is_restarted_only_if_it_is_down_with_its_data(story, answer):
    assert answer in stage_after(story).play("restart etcd-1")


def test_a_members_progress_does_not_delay_its_replacement_once_it_has_exited():
    stage = healthy_then("etcd etcd-1 etcd-2 replicated=etcd-3\ntick 10")
    assert kept_until(stage.model, stage.model.record.member("etcd-3"), stage.now) > stage.now
    stage.play("failed etcd-3")
    assert kept_until(stage.model, stage.model.record.member("etcd-3"), stage.now) < stage.now


def test_a_report_from_an_earlier_reseed_does_not_void_a_members_probe():
    stage = healthy_then(ONE_ANSWERS, "tick 10\nunreachable etcd-2 etcd-3\nreseed")
    stage.play(f"report etcd-1 held generation=1\n{ALL_SERVE}\nprobed etcd-1")
    assert "etcd-1" in assess(stage.model, stage.now).agreeing


@pytest.mark.parametrize("reason", ["", BY_OPERATOR])
def test_a_joining_learner_is_timed_like_a_voter_only_if_it_is_to_be_replaced(reason):
    stage = healthy_then(TWO_SERVE)
    member = evolve(
        stage.model.record.member("etcd-3"),
        step=Step.JOINING,
        role=Role.LEARNER,
        replace_reason=reason,
    )
    assert bool(reason_to_replace(stage.model, member, stage.now + 100)) == bool(reason)


@pytest.mark.parametrize(("config", "has_moved"), [({}, True), ({READS_ONLY_KEY: "true"}, False)])
def test_a_task_that_only_reads_the_data_gives_its_member_no_new_address(config, has_moved):
    model = healthy_then().model
    member = model.record.member("etcd-3")
    task = evolve(member.tasks[-1], new_ports=(1, 2), launch_config=config)
    assert has_new_address(model, evolve(member, tasks=(task,))) == has_moved
