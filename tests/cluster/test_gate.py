"""Only the gate stops members and discards data, and the invariants notice other attempts."""

import runpy
from contextlib import nullcontext
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.cluster.invariants.step import check_invariants
from etcdmesos.cluster.membership.removal import remove_from_record
from etcdmesos.cluster.queries import copies
from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.safety import acts, gate
from etcdmesos.cluster.state.commands import DeleteBackup, Kill, Launch
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.record import Leftover, Origin
from etcdmesos.errors import InvariantBroken
from etcdmesos.etcd.members import Alarm
from etcdmesos.etcd.raft_log import LogPosition
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.statemachine.step import Step, TimerFired
from tests.cluster import backed_up, make
from tests.cluster.setups import HELD_SURVIVOR, stage_after
from tests.cluster.stage import Stage

ROOT = Path(__file__).parents[2]
DAY = 86400.0


def test_the_lint_check_finds_code_that_creates_commands_to_kill_or_stop_members() -> None:
    """The check also sees through import aliases."""
    created_in = runpy.run_path(str(ROOT / "packaging" / "check_gate.py"))["created_in"]
    source = "from x import Kill as End\nEnd()\norders.Hold()\nisinstance(one, Shutdown)\n"
    assert list(created_in(source)) == [(2, "Kill"), (3, "Hold")]


def test_the_lint_check_finds_code_that_drops_former_members_data_or_disarms_alarms() -> None:
    checks = runpy.run_path(str(ROOT / "packaging" / "check_gate.py"))
    source = "x.update_record(leftovers=kept[-14:])\nevolve(x, released=True)\nc.DisarmAlarm()\n"
    assert list(checks["set_in"](source)) == [(1, "leftovers"), (2, "released")]
    assert list(checks["created_in"](source)) == [(3, "DisarmAlarm")]


def test_the_corrupt_alarm_is_not_disarmed_until_the_voters_data_matches() -> None:
    """A corrupt member was removed, and the remaining members have not been compared since.

    That blocks only the disarming of CORRUPT, not of NOSPACE.
    """
    stage = stage_after("given healthy")
    model = evolve(stage.model, record=evolve(stage.model.record, corrupt_removed="etcd-0"))
    assert not gate.allows(model, acts.DisarmEtcdAlarm(Alarm("0", "CORRUPT")), stage.now)
    assert gate.allows(model, acts.DisarmEtcdAlarm(Alarm("0", "NOSPACE")), stage.now)


def expired_leftover(stage: Stage, number: int = 9, **fields) -> Leftover:
    member = evolve(stage.model.record.members[0], name=f"etcd-{number}")
    return Leftover(
        member=member,
        cluster_id="c0",
        generation=0,
        shared_revision=5,
        since=0,
        keep_until=0,
        **fields,
    )


def test_removing_a_member_keeps_the_data_of_previously_removed_members() -> None:
    """The record has 30 former members (leftovers), and a corrupt member becomes the 31st."""
    stage = stage_after("given healthy")
    old = tuple(expired_leftover(stage, number, revision=6) for number in range(10, 40))
    model = evolve(stage.model, record=evolve(stage.model.record, leftovers=old))
    corrupt = evolve(model.record.members[1], corrupt=True, sandbox="/sandbox")
    after = remove_from_record(Context(model=model, event=TimerFired(), now=stage.now), corrupt)
    assert after.model.record.leftovers[:-1] == old


@pytest.mark.parametrize(
    ("fields", "dropped"),
    [
        ({}, False),
        ({"returned": True, "failure": "the disk is full"}, False),
        ({"returned": True, "revision": 6}, False),
        ({"returned": True, "revision": 6, "backup": "deleted since"}, False),
        ({"returned": True, "revision": 6, "backup": backed_up.name_at(60.0)}, True),
        ({"returned": True, "revision": 5}, True),
    ],
)
def test_a_former_members_data_is_deleted_only_if_no_writes_would_be_lost(fields, dropped) -> None:
    """The former member's retention has expired, and it shares revisions up to 5 with the cluster.

    Its data may go if it has no later revision, or if its backup is still listed, like the one that
    is 60 s old.  Data that was never read stays.
    """
    stage = stage_after("given healthy backups=yes", "catalogue 60")
    act = acts.DropLeftover(expired_leftover(stage, **fields))
    assert gate.allows(stage.model, act, stage.now) is dropped


@pytest.mark.parametrize("count", [1, 3])
def test_voters_of_a_healthy_cluster_are_not_killed(count: int) -> None:
    """The safety gate refuses the kills.  If the gate is bypassed, the invariant check raises."""
    stage = stage_after("given healthy")
    tasks = [member.tasks[-1] for member in stage.model.record.members[:count]]
    assert not any(gate.allows(stage.model, acts.StopTask.of(task), stage.now) for task in tasks)
    kills = tuple(Kill(task_id=task.id, agent_id=task.agent_id) for task in tasks)
    with pytest.raises(InvariantBroken, match="would be killed"):
        check_invariants(stage.model, Step(model=stage.model, commands=kills))


def test_retention_never_deletes_the_backup_needed_to_undo_a_restore() -> None:
    """The backup is kept although it has expired under -backup-keep."""
    stage = stage_after("given healthy backups=yes keep=1")
    undo_backup, other = backed_up.name_at(2 * DAY), backed_up.name_at(3 * DAY)
    record = evolve(
        stage.model.record, restores=(make.completed_restore(1, "etcd-1", undo_backup=undo_backup),)
    )
    catalogue = backed_up.catalogue(ages=(60.0, DAY, 2 * DAY, 3 * DAY))
    model = evolve(stage.model, record=record)
    model = evolve(model, backups=evolve(model.backups, catalogue=catalogue))
    assert gate.allows(model, acts.DeleteOldBackup(other), stage.now)
    assert not gate.allows(model, acts.DeleteOldBackup(undo_backup), stage.now)
    with pytest.raises(InvariantBroken, match="undoes a restore"):
        check_invariants(model, Step(model=model, commands=(DeleteBackup(name=undo_backup),)))


def test_reseeding_from_a_corrupt_member_is_allowed_only_if_the_operator_names_it() -> None:
    """A reseed has stopped the only survivor, etcd-3, which is then marked as corrupt.

    The safety gate refuses it as the seed, even if a planner proposes it.
    """
    stage = stage_after("given healthy backups=yes", *HELD_SURVIVOR)
    corrupt = evolve(stage.model.record.member("etcd-3"), corrupt=True)
    record = stage.model.record.with_member(corrupt)
    act = acts.ChooseSeed(
        corrupt, stage.model.task_view("etcd-3-1").recovery_report.snapshot, LogPosition()
    )
    refusal = gate.blocker(evolve(stage.model, record=record), act, stage.now)
    assert refusal.code is Code.ONLY_CORRUPT_LEFT
    named = evolve(record, reseed=evolve(record.reseed, requested_seed="etcd-3"))
    assert gate.allows(evolve(stage.model, record=named), act, stage.now)


def test_changes_count_as_backed_up_only_once_stored_and_not_while_only_in_memory() -> None:
    """The backup has revision 50, and the scheduler has the changes up to 130 in memory.

    `log-opened 120` then reports that the stored change log reaches revision 120.
    """
    stage = stage_after(
        "given healthy backups=yes change_log=10", "catalogue 60@50", "followed 130"
    )
    assert copies.newest_kept_revision(stage.model) == 50
    stage.play("log-opened 120")
    assert copies.newest_kept_revision(stage.model) == 120


@pytest.mark.parametrize(("revision", "killed"), [(50, True), (51, False)])
def test_without_a_quorum_a_stray_task_stays_for_one_write_that_no_backup_has(revision, killed):
    """All members are gone with their data, and the newest backup has revision 50.

    The task other-1 is not in the record, and its executor reports data at `revision`.
    """
    # A bare `etcd` means that no member responds to probes.
    stage = stage_after(
        "given healthy backups=yes",
        "catalogue 60@50",
        "etcd",
        "tick 8",
        'failed etcd-1 etcd-2 etcd-3 ended="for good"',
        "running other-1",
        f"copy other-1 revision={revision}",
    )
    assert any(isinstance(command, Kill) for command in stage.issued_commands) is killed


def test_the_last_intact_voter_is_not_removed_although_corrupt_ones_would_be_a_quorum() -> None:
    """Only etcd-2 and etcd-3 respond, and both are marked as corrupt.

    The silent etcd-1 is intact.
    """
    stage = stage_after("given healthy", "etcd etcd-2 etcd-3 leader=etcd-2", "tick 10")
    intact, *others = stage.model.record.members
    record = evolve(
        stage.model.record, members=(intact, *(evolve(m, corrupt=True) for m in others))
    )
    act = acts.RemoveFromCluster(make.listed(intact))
    refusal = gate.blocker(evolve(stage.model, record=record), act, stage.now)
    assert refusal.code is Code.REMOVAL_UNSAFE


def test_retention_keeps_the_backup_of_a_former_member_until_that_is_released() -> None:
    """The expired backup may be deleted, unless a former member (leftover) refers to it."""
    stage = stage_after("given healthy backups=yes keep=1", f"catalogue 60 {DAY} {2 * DAY}")
    act = acts.DeleteOldBackup(backed_up.name_at(2 * DAY))
    assert gate.allows(stage.model, act, stage.now)
    record = evolve(stage.model.record, leftovers=(expired_leftover(stage, backup=act.name),))
    assert not gate.allows(evolve(stage.model, record=record), act, stage.now)


def test_no_voter_is_restarted_while_another_is_being_killed_but_still_serves() -> None:
    # `sandbox=` reports where a member's data is, so that it can restart with that data.
    stage = stage_after(
        "given healthy", "running etcd-2 sandbox=/sandbox", "restart etcd-2", "tick 5"
    )
    _, stopping, other = stage.model.record.members
    assert stage.model.is_being_killed(stopping)
    record = stage.model.record.with_member(evolve(other, restart_reason=stopping.restart_reason))
    act = acts.StopTask.of(other.tasks[-1])
    assert not gate.allows(evolve(stage.model, record=record), act, stage.now)


@pytest.mark.parametrize(("writes", "discarded"), [(0, True), (1, False)])
def test_the_unverified_seed_of_a_restore_stays_after_a_single_write(writes, discarded) -> None:
    """A lost cluster is restored on etcd-4 from a backup at revision 9, but no probe reaches it.

    Its executor reports the restored revision plus `writes`, which clients may have made.
    """
    # A bare `etcd` means that no member responds to probes.
    stage = stage_after("""\
        given healthy backups=yes
        etcd
        failed etcd-1 etcd-2 etcd-3
        tick 8
        restore
        tick 0.1
        checked 0 9
        tick 2
        offers d
        starting etcd-4
        tick 0.1
        lent
        fetched etcd-4
        report etcd-4 seeded
        tick 6""")
    revision = 9 + stage.model.record.restore.bump + writes
    stage.play(f"copy etcd-4 cluster_id=c2 generation=2 revision={revision}")
    act = acts.DiscardSeed(stage.model.record.member("etcd-4"), 0.0)
    assert gate.allows(stage.model, act, stage.now) is discarded


def test_the_invariants_notice_more_members_than_the_cluster_size() -> None:
    model = stage_after("given healthy").model
    members = (*model.record.members, make.member(4, "d"))
    after = evolve(model, record=evolve(model.record, members=members, next_member=5))
    with pytest.raises(InvariantBroken, match="exceed the cluster size"):
        check_invariants(model, Step(model=after))
    rebuilding = evolve(
        model.record, members=(), next_member=1, served=False, starts_from=Origin.REBUILT
    )
    check_invariants(evolve(model, record=rebuilding), Step(model=after))


@pytest.mark.parametrize(
    ("starts_etcd", "was_launched", "allowed"),
    [(False, False, True), (True, False, False), (False, True, False)],
)
def test_the_invariants_allow_a_former_member_only_a_new_task_that_starts_no_etcd(
    starts_etcd: bool, was_launched: bool, allowed: bool
) -> None:
    stage = stage_after("given healthy")
    launch = next(command for command in stage.issued_commands if isinstance(command, Launch))
    spec = evolve(
        MemberSpec.from_json(launch.tasks[0].data), data_from="/1", restores=not starts_etcd
    )
    launch = evolve(launch, tasks=(evolve(launch.tasks[0], id="etcd-9-1", data=spec.to_json()),))
    leftover = evolve(expired_leftover(stage), member=make.member(9, "z"))
    after = evolve(stage.model, record=stage.model.record.with_leftovers(leftover))
    step = Step(model=after, save=after.record, commands=(launch,))
    refusal = pytest.raises(InvariantBroken, match="is not a member")
    with nullcontext() if allowed else refusal:
        check_invariants(after if was_launched else stage.model, step)


def test_the_kill_of_a_member_is_not_repeated_during_a_pause() -> None:
    stage = stage_after("given healthy\netcd etcd-1 etcd-2")
    assert "kill etcd-3" in stage.play("running etcd-3 healthy=false down=crashing\ntick 12")
    stage.play("pause")
    assert "kill etcd-3" not in stage.play("tick 60")
    assert "kill etcd-3" in stage.play("resume\ntick 1")


def test_a_stray_that_the_master_finds_again_during_its_kill_is_killed_again() -> None:
    stage = stage_after("given healthy\nrunning old-1 agent=z\ncopy old-1")
    stage.play("gone old-1 agent=z reconciled\ntick 1\nrunning old-1 agent=z reconciled")
    assert "shutdown old-1" in stage.play("tick 30")
