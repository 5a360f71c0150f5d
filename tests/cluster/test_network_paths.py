"""Members that run, but that the scheduler or Mesos cannot reach."""

import pytest
from attrs import evolve

from etcdmesos.cluster.safety.budget import disruption_blocker
from etcdmesos.cluster.state.commands import AddLearner
from etcdmesos.cluster.status.why import why
from tests.cluster.stage import Stage
from tests.cluster.story_files import opening_directives

PATH_BROKEN = "{} works with its peers, but the scheduler cannot reach it at {}"
ETCD_3_REFUSES = "http://10.0.0.99:31001 (connection refused)"
ETCD_4_REFUSES = "http://10.0.0.100:31001 (connection refused)"


def status_line(stage: Stage) -> str:
    assert stage.model is not None
    return why(stage.model, stage.now)


def first_member_behind_a_firewall(leader: str = "etcd-1") -> Stage:
    stage = Stage()
    stage.play("given started join_limit=10 member_timeout=20")
    stage.play("running etcd-1 etcd-2 etcd-3 healthy=true sandbox=/1")
    stage.play(f"etcd etcd-1 etcd-2 replicated=etcd-3 leader={leader}\ntick 5")
    assert f"etcd-3 does not answer at {ETCD_3_REFUSES}" in status_line(stage)
    stage.play("tick 40")
    assert PATH_BROKEN.format("etcd-3", ETCD_3_REFUSES) in status_line(stage)
    return stage


def test_an_unreachable_first_member_leaves_only_after_its_replacement_serves() -> None:
    """The scheduler has never reached etcd-3, but the leader replicates to it (`replicated`).

    So etcd-3 is removed only after the new etcd-4 is promoted.
    """
    stage = first_member_behind_a_firewall()
    assert "remove" not in stage.play("tick 200")
    assert "add learner etcd-4" in stage.play("offers d")
    stage.play("outcome done add learner\nstarting etcd-4")
    assert "remove" not in stage.play("etcd etcd-1 etcd-2 etcd-4 replicated=etcd-3\ntick 2")
    assert "remove etcd-3" in stage.play("outcome done promote\nrunning etcd-4\ntick 2")
    assert "all_members_healthy(size=3)" in stage.play("outcome done remove\ntick 5")


def test_a_first_member_stays_if_the_firewall_is_opened_in_time() -> None:
    """The scheduler has never reached etcd-3, which then responds before any offer arrives."""
    stage = first_member_behind_a_firewall()
    output = stage.play("etcd etcd-1 etcd-2 etcd-3\ntick 5\noffers d")
    assert output.endswith("why: all_members_healthy(size=3)")


def test_the_operator_can_remove_an_unreachable_first_member_without_a_spare_agent() -> None:
    """The scheduler has never reached etcd-3, and no agent has made an offer for a replacement."""
    assert "remove etcd-3" in first_member_behind_a_firewall().play("replace etcd-3")


@pytest.mark.parametrize("next_leader", ["etcd-1", "etcd-3"])
def test_an_unreachable_first_leader_is_restarted_once_and_replaced_as_a_follower(
    next_leader: str,
) -> None:
    """The scheduler has never reached the leader etcd-3, and three leader transfers fail.

    It restarts etcd-3 to force an election, but never a second time.  It adds a replacement only if
    another member wins.
    """
    stage = first_member_behind_a_firewall(leader="etcd-3")
    assert "kill etcd-3-1" in stage.play("outcome failed transfer\ntick 2\n" * 3)
    assert "launch etcd-3-2" in stage.play("""\
        killed etcd-3
        etcd etcd-1 etcd-2
        tick 3
        offers c""")
    stage.play(f"etcd etcd-1 etcd-2 replicated=etcd-3 leader={next_leader}")
    assert "scheduler_path_broken" in stage.play("running etcd-3-2 healthy=true\ntick 12")
    output = stage.play("tick 30\noffers d")
    assert "to restart" not in output
    assert ("add learner etcd-4" in output) is (next_leader == "etcd-1")


def test_an_unreachable_voter_is_restarted_only_while_all_others_are_seen_serving() -> None:
    """The scheduler cannot reach etcd-4, but the leader replicates to it.

    Its restart waits while etcd-5 is silent too.  `sandbox` reports where the member's data is,
    which a restart needs.
    """
    stage = Stage()
    stage.play("given healthy size=5\nrunning etcd-4 sandbox=/4")
    stage.play("etcd etcd-1 etcd-2 etcd-3 replicated=etcd-4\ntick 10")
    assert "kill" not in stage.play("restart etcd-4\ntick 10")
    assert "kill etcd-4" in stage.play("etcd etcd-1 etcd-2 etcd-3 etcd-5 replicated=etcd-4\ntick 5")


@pytest.mark.parametrize("has_joined", [True, False])
def test_an_unreachable_learner_is_explained_and_tried_on_another_agent(has_joined: bool) -> None:
    """The new etcd-4 on agent d refuses probes until its timeout of 80 s, and is then removed.

    If it `has_joined`, the leader replicates to it, so the status blames the scheduler's network
    path.  The next learner goes to agent e.
    """
    stage = Stage()
    stage.play("given healthy learner_limit=80\nreplace etcd-3\noffers d")
    stage.play("outcome done add learner\nstarting etcd-4")
    if has_joined:
        stage.play("etcd etcd-1 etcd-2 etcd-3 etcd-4\netcd etcd-1 etcd-2 etcd-3 replicated=etcd-4")
    stage.play("tick 65")
    assert ETCD_4_REFUSES in status_line(stage)
    assert (PATH_BROKEN.format("etcd-4", ETCD_4_REFUSES) in status_line(stage)) is has_joined
    stage.play("""\
        tick 20
        outcome done remove
        killed etcd-4
        tick 30""")
    assert "etcd-5=adding@e" in stage.play("offers d e")
    stage.play("outcome done add learner")
    assert f"etcd-4 on host-d never served at {ETCD_4_REFUSES}" in status_line(stage)


@pytest.mark.parametrize(
    ("evidence", "adds"), [("replicated=etcd-4", True), ("leader=etcd-4", True), ("", False)]
)
def test_a_member_is_added_beside_a_silent_voter_only_if_its_peers_show_that_it_works(
    evidence: str, adds: bool
) -> None:
    """The voter etcd-4 is silent, and the dead etcd-5 needs a replacement.

    The `evidence` is that the leader replicates to etcd-4, or that the others name it as their
    leader.
    """
    stage = Stage()
    stage.play(f"given healthy size=5\netcd etcd-1 etcd-2 etcd-3 {evidence}")
    stage.play("failed etcd-5\noutcome done remove etcd-5\ntick 20")
    assert ("add learner etcd-6" in stage.play("offers f")) is adds


def refuse_addition(stage: Stage) -> str:
    """Answer as etcd does while it cannot connect to a voter, until the scheduler gives up."""
    output = stage.play("offers d")
    assert "add learner etcd-4" in output
    while stage.model.record.member("etcd-4") is not None:
        if stage.model.under_way(AddLearner):
            output += stage.play(
                "outcome failed add learner reason='etcdserver: unhealthy cluster'"
            )
        output += stage.play("tick 0.5")
    return output + stage.play("tick 2")


def test_a_first_member_leaves_first_if_its_peers_cannot_connect_to_it_either() -> None:
    """The scheduler has never reached etcd-3, and etcd refuses to add a replacement for it.

    So etcd-3 is removed first, and the next member is added on another agent than its own, c.
    """
    stage = first_member_behind_a_firewall()
    assert "remove etcd-3" in refuse_addition(stage)
    assert "etcd-5=adding@d" in stage.play("""\
        outcome done remove
        killed etcd-3
        offers c d
        tick 5""")


def test_an_addition_that_etcd_refuses_beside_an_unreachable_voter_is_not_repeated() -> None:
    """The scheduler cannot reach etcd-3, and etcd rejects every attempt to add a learner.

    The scheduler removes no member, and tries again only when etcd-3 responds.
    """
    stage = Stage()
    stage.play("""\
        given healthy
        etcd etcd-1 etcd-2 replicated=etcd-3
        tick 70
        replace etcd-2""")
    assert "remove" not in refuse_addition(stage)
    assert "add learner" not in stage.play("tick 30\noffers d\ntick 12")
    assert "unhealthy cluster" in status_line(stage)
    assert "add learner" in stage.play("""\
        etcd etcd-1 etcd-2 etcd-3
        tick 5
        offers d
        tick 12""")


@pytest.mark.parametrize(
    ("report", "evidence"),
    [("healthy=false", "leader=etcd-3"), ("healthy=true", "")],
    ids=["task", "peers"],
)
def test_a_silent_first_member_counts_as_hidden_only_if_its_task_and_its_peers_say_so(
    report: str, evidence: str
) -> None:
    """Either the executor of etcd-3 stops seeing it serve, or no peer shows that it works."""
    stage = Stage()
    stage.play("given started join_limit=10 member_timeout=20")
    stage.play("running etcd-1 etcd-2 etcd-3 healthy=true sandbox=/1")
    output = stage.play(f"etcd etcd-1 etcd-2 {evidence}\ntick 12\nrunning etcd-3 {report}\ntick 33")
    assert "(leaving)" not in output
    assert "to restart" not in output


def test_an_unreachable_first_leader_is_not_restarted_if_its_data_could_not_be_found() -> None:
    """No executor has reported where its member's data is."""
    stage = Stage()
    stage.play("given started join_limit=10 member_timeout=20")
    stage.play("running etcd-1 etcd-2 etcd-3 healthy=true")
    output = stage.play("etcd etcd-1 etcd-2 replicated=etcd-3 leader=etcd-3\ntick 45")
    assert "to restart" not in output


def test_a_first_member_is_not_replaced_before_its_timeout() -> None:
    stage = Stage()
    stage.play("given started join_limit=10 member_timeout=40")
    stage.play("running etcd-1 etcd-2 etcd-3 healthy=true sandbox=/1")
    assert "(leaving)" not in stage.play("etcd etcd-1 etcd-2 replicated=etcd-3\ntick 35")
    assert "(leaving)" in stage.play("tick 20")


def test_a_voter_that_has_answered_before_is_not_replaced_for_a_broken_path() -> None:
    stage = Stage()
    stage.play("given healthy member_timeout=20\nrunning etcd-3 healthy=true")
    assert "(leaving)" not in stage.play("etcd etcd-1 etcd-2 replicated=etcd-3\ntick 45")


@pytest.mark.parametrize(
    ("evidence", "member", "corrupt", "allowed"),
    [
        ("replicated=etcd-4", "etcd-4", False, True),
        ("replicated=etcd-4", "etcd-4", True, False),
        ("replicated=etcd-4", "etcd-2", False, False),
        ("", "etcd-4", False, False),
    ],
)
def test_beside_a_silent_voter_only_that_one_may_stop_and_only_if_it_works_unseen(
    evidence: str, member: str, corrupt: bool, allowed: bool
) -> None:
    stage = Stage()
    stage.play(f"given healthy size=5\netcd etcd-1 etcd-2 etcd-3 etcd-5 {evidence}\ntick 10")
    record = stage.model.record
    record = record.with_member(evolve(record.member("etcd-4"), corrupt=corrupt))
    blocker = disruption_blocker(evolve(stage.model, record=record), stage.now, member)
    assert (blocker is None) is allowed


def test_no_member_is_added_beside_a_hidden_voter_that_has_just_exited() -> None:
    """The leader's last report still shows that etcd-4 works."""
    stage = Stage()
    stage.play("given healthy size=5\nrunning etcd-4 sandbox=/4")
    stage.play("etcd etcd-1 etcd-2 etcd-3 replicated=etcd-4")
    stage.play("failed etcd-5\noutcome done remove etcd-5\ntick 20")
    assert "add learner" not in stage.play("failed etcd-4\noffers f")


def test_no_member_is_added_beside_a_hidden_voter_while_writes_fail() -> None:
    stage = Stage()
    stage.play("given healthy size=5\netcd etcd-1 etcd-2 etcd-3 replicated=etcd-4")
    stage.play("failed etcd-5\noutcome done remove etcd-5\ntick 20")
    stage.play("etcd etcd-1 etcd-2 etcd-3 replicated=etcd-4 progress=lost\ntick 12")
    assert "decline f-1" in stage.play("offers f")


def test_an_external_member_is_added_only_when_every_voter_serves() -> None:
    stage = Stage()
    stage.play("given healthy\netcd etcd-1 etcd-2\ntick 10")
    assert "add learner" not in stage.play("move-out x=http://x:2380\ntick 3")
    assert "add learner x" in stage.play("etcd etcd-1 etcd-2 etcd-3\ntick 5")


@pytest.mark.parametrize(
    "event", ["etcd etcd-1 etcd-2 leader=none\ntick 2", "asleep 30", "tick 30"]
)
def test_an_unreported_task_stays_unreachable_while_a_quorum_may_serve(event: str) -> None:
    """An election or a stalled scheduler does not make the scheduler wait for the master again."""
    stage = Stage()
    stage.play(opening_directives("unreported_without_quorum", 1))
    assert "-> recovering" not in stage.play(event)


def test_a_member_that_never_served_can_be_declared_dead_if_the_master_stays_silent() -> None:
    stage = Stage()
    stage.play("given started\nstart\nrecord stored\nsubscribed fw-1\netcd\ntick 70")
    assert "answer accepted" in stage.play("declare-dead etcd-1")


def test_a_member_that_has_outlived_its_agent_is_replaced_after_its_restart_has_failed() -> None:
    """All members were silent, so etcd-2 was restarted on its new agent, where etcd still ran."""
    stage = Stage()
    stage.play("given healthy\nrunning etcd-1 etcd-2 etcd-3 sandbox=/1\netcd")
    stage.play("lost etcd-1 etcd-2 etcd-3\ntick 10\noffers b:id=b2\ntick 12")
    assert "old_tasks_hold_data" in stage.play("failed etcd-2-2")
    output = stage.play("etcd etcd-1 etcd-2 etcd-3\ntick 5\noffers b:id=b2")
    assert "member_unmanaged(member=etcd-2" in output
