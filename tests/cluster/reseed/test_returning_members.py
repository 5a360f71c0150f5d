"""What a reseed does about members that return, and about those of a cluster that was replaced."""

import pytest
from attrs import evolve

from etcdmesos.backups.source import Source
from etcdmesos.cluster.invariants.step import check_invariants
from etcdmesos.cluster.queries.leftovers import former_survivors
from etcdmesos.cluster.queries.recovery_attempt import command_fields
from etcdmesos.cluster.queries.seed_notes import reported_cluster_ids
from etcdmesos.cluster.safety import acts, gate
from etcdmesos.cluster.state import record
from etcdmesos.cluster.state.restore import Restore, RestoreStage
from etcdmesos.cluster.tasks.messages import executor_message
from etcdmesos.errors import InvariantBroken
from etcdmesos.protocol.orders import Release
from etcdmesos.statemachine.step import Step
from tests.cluster.setups import stage_after
from tests.cluster.stage import Stage
from tests.cluster.story_files import opening_directives

SURVIVOR_IS_HELD = "report etcd-1 held commit=10 snapshot=10\ntick 0.1"


def reseed_without_two_members() -> Stage:
    """Return a reseed that waits for etcd-1 to stop, while etcd-2 and etcd-3 are unreachable."""
    return stage_after(opening_directives("reseed_waits_for_a_returned_agent", 1))


def test_a_member_that_returns_without_data_does_not_end_the_reseed() -> None:
    """The location of the data of etcd-3 was never reported."""
    assert "seed etcd-1-1" in reseed_without_two_members().play(
        f"failed etcd-3\n{SURVIVOR_IS_HELD}"
    )


def test_a_corrupt_member_that_returns_does_not_count_towards_an_intact_majority() -> None:
    stage = reseed_without_two_members()
    record = stage.model.record
    corrupt = evolve(record.member("etcd-2"), corrupt=True)
    stage.model = evolve(stage.model, record=record.with_member(corrupt))
    assert "a majority has its data" not in stage.play(f"failed etcd-2\n{SURVIVOR_IS_HELD}")


def test_a_member_that_had_its_time_to_restart_does_not_end_the_reseed() -> None:
    """The task of etcd-2 has failed before the reseed, and its agent has made no offer since."""
    stage = stage_after("""\
        given healthy reseed_timeout=20 reseed_policy=timeout
        running etcd-2 sandbox=/b
        etcd etcd-1 leader=none progress=lost
        failed etcd-2 etcd-3
        tick 30
        report etcd-1 unheld snapshot=10
        tick 0.01""")
    assert "seed etcd-1-1" in stage.play(SURVIVOR_IS_HELD)


def after_takeover_with_members_declared_dead() -> Stage:
    """Return a cluster that lacks a quorum, 5 s after its new scheduler has subscribed."""
    stage = stage_after("""\
        given healthy
        running etcd-1 etcd-2 etcd-3 sandbox=/1
        etcd etcd-3 leader=none
        pause
        lost etcd-1 etcd-2
        tick 12
        declare-dead etcd-1 etcd-2
        start
        record stored
        subscribed fw-1
        running etcd-3 reconciled
        resume""")
    assert "data_may_turn_up" in stage.play("tick 5")
    return stage


def test_a_new_scheduler_restarts_members_that_were_declared_dead_if_their_agents_offer() -> None:
    output = after_takeover_with_members_declared_dead().play("offers a b\nstate\ntick 12")
    assert "launch etcd-1-2" in output
    assert "reseeding" not in output


def test_a_new_scheduler_waits_only_briefly_for_members_that_were_declared_dead() -> None:
    assert "-> reseeding" in after_takeover_with_members_declared_dead().play("tick 6")


def test_an_abandoned_reseed_lets_its_members_run_again() -> None:
    stage = stage_after(opening_directives("reseed_waits_for_a_returned_agent", 2))
    assert not gate.allows(stage.model, acts.HoldMember(stage.model.record.members[0]), stage.now)


def recalled_member() -> Stage:
    """Return an operator's reseed from etcd-2, which belonged to a cluster that was replaced."""
    story = opening_directives("former_members_need_consent", 3)
    return stage_after(story.replace("given launched", "given launched auto_reseed=false"))


def test_an_abandoned_reseed_keeps_the_member_of_a_replaced_cluster_stopped() -> None:
    stage = recalled_member()
    stage.play("report etcd-2 held commit=10\ntick 1")
    output = stage.play("report etcd-2 held commit=10 failed=measure reason=full\ntick 5")
    assert "reseed_abandoned" in output
    assert "hold etcd-2-1" in output
    assert " release " not in output
    model, (member,) = stage.model, stage.model.record.members
    release = Release(**command_fields(model, member), in_force=model.record.generation)
    with pytest.raises(InvariantBroken, match="held and released"):
        check_invariants(model, Step(model=model, commands=(executor_message(member, release),)))


def test_a_recalled_member_gives_way_to_newer_data_that_returns_before_its_reseed() -> None:
    stage = stage_after(opening_directives("former_members_need_consent", 2))
    stage.play("reseed\ntick 1\ncopy etcd-2 revision=100\nrunning etcd-1")
    output = stage.play("report etcd-1 held commit=10 snapshot=1000000110\ntick 11")
    assert "only_former_members_left(members=etcd-1" in output
    assert stage.stored.reseed is None


def test_the_member_of_a_replaced_cluster_restarts_on_any_free_ports() -> None:
    output = recalled_member().play("failed etcd-2\ntick 1\noffers b:ports=32000-32999\ntick 12")
    assert "launch etcd-2-2@b:32000+32001" in output


def test_the_reports_of_an_abandoned_seed_no_longer_say_whose_data_its_member_has() -> None:
    """Its executor is told to go back to the old data, and may or may not have done so."""
    stage = stage_after(opening_directives("seed_with_writes_stays", 2))
    seed = stage.model.record.member("etcd-3")
    assert "c2" in reported_cluster_ids(stage.model, seed)
    stage.play("reseed\ntick 0.01")
    assert not reported_cluster_ids(stage.model, seed)


def test_a_reseed_waits_for_the_offer_of_an_agent_that_reports_a_member_declared_dead() -> None:
    stage = after_takeover_with_members_declared_dead()
    assert "reseeding" not in stage.play("failed etcd-1\ntick 20")
    assert "launch etcd-1-2" in stage.play("offers a\nstate\ntick 12")


def test_a_former_member_can_be_the_seed_although_an_old_record_shows_it_as_joining() -> None:
    stage = stage_after(opening_directives("former_members_need_consent", 2))
    (leftover,) = former_survivors(stage.model)
    joining = evolve(leftover, member=evolve(leftover.member, step=record.Step.JOINING))
    model = evolve(stage.model, record=evolve(stage.model.record, leftovers=(joining,)))
    assert former_survivors(model) == (joining,)


def test_a_member_whose_exit_is_reported_in_the_reseeds_first_second_is_restarted_first() -> None:
    stage = reseed_without_two_members()
    began = stage.model.unix_time(stage.now)
    reseed = evolve(stage.model.record.reseed, began=began)
    stage.model = evolve(stage.model, record=evolve(stage.model.record, reseed=reseed))
    assert "a majority has its data" in stage.play(f"failed etcd-2\n{SURVIVOR_IS_HELD}")


def test_a_reseed_searches_the_disk_of_a_member_that_returns_after_it_was_declared_dead() -> None:
    stage = after_takeover_with_members_declared_dead()
    assert "reseeding" in stage.play("tick 10\nreport etcd-3 unheld snapshot=10\ntick 0.01")
    assert "launch etcd-1-2" in stage.play("failed etcd-1\noffers a\nstate\ntick 1")


def test_a_reseed_finishes_although_a_restore_has_failed_before_it() -> None:
    stage = reseed_without_two_members()
    stage.play(SURVIVOR_IS_HELD)
    failed = Restore(source=Source(), stage=RestoreStage.FAILED, began=0, why="", generation=2)
    stage.model = evolve(stage.model, record=evolve(stage.model.record, restore=failed))
    stage.play("etcd etcd-1 revision=1000000200\nseeded etcd-1\nreport etcd-1 seeded\ntick 1")
    assert (stage.stored.generation, stage.stored.restore) == (2, None)


def test_a_seed_is_not_blamed_for_the_slow_fsyncs_before_its_outage() -> None:
    story = opening_directives("former_members_need_consent", 1)
    before, _, after = story.partition("etcd etcd-1 leader=none")
    stage = stage_after(f"{before}etcd etcd-1 etcd-2 etcd-3 fsync-etcd-1=300\ntick 30")
    assert stage.model.member_view("etcd-1").disk.slow
    stage.play(f"etcd etcd-1 fsync-etcd-1=300 leader=none{after}")
    assert stage.stored.reseeds
    assert not stage.model.member_view("etcd-1").disk.slow


def test_a_reseed_continues_once_a_member_that_was_added_to_its_seed_is_removed() -> None:
    story = opening_directives("former_members_need_consent", 1)
    stage = stage_after(story.replace("\nseeded etcd-1", "\nseeded etcd-1\nby-hand add x learner"))
    assert "seed_lists_others" in stage.play("tick 15")
    stage.play("by-hand remove x\ntick 15")
    assert stage.stored.reseeds
