"""The oracles excuse only what was lost with the record, and only once."""

from attrs import evolve

from etcdmesos.simulation import facts as f
from etcdmesos.statemachine.step import RecordLoaded
from tests.simulation.oracles import make
from tests.simulation.oracles.replaced_records import REBUILT, rebuilt

LAUNCH = (make.stored(make.LAUNCHING), make.sent(make.launch()))


def test_cluster_generation_numbers_may_skip_only_after_state_recovery() -> None:
    """In `rebuilt()`, a rebuild of the record jumps from generation 1 to 101, which is allowed.

    An ordinary save that then jumps to 201 is not.
    """
    assert make.violation_of("served_is_for_ever", *rebuilt()) == ""
    later = make.stored(evolve(REBUILT, generation=201), process=2)
    assert "201 begins after 101" in make.violation_of("served_is_for_ever", *rebuilt(), later)


def test_oracle_rejects_rebuilt_scheduler_state_that_lists_a_running_member_as_dead() -> None:
    """The etcd of the task etcd-1-1 runs, but the rebuilt record says that the task is gone."""
    member = make.member(1)
    dead = evolve(member, tasks=(evolve(member.tasks[0], final_state="TASK_GONE"),))
    trace = (make.etcd_started(1), *rebuilt(evolve(REBUILT, members=(dead,))))
    assert "etcd-1-1 has exited" in make.violation_of("rebuilt_records_fit_what_runs", *trace)


def test_the_save_after_an_unsaved_rebuild_is_not_judged_as_a_rebuilt_record() -> None:
    """The rebuilt record is not saved, so the scheduler reloads the old one and claims it again.

    That save has the rebuilt record's epoch, but the old record's counters.
    """
    *unsaved, _ = rebuilt()
    claim = make.stored(evolve(make.SERVED, epoch=REBUILT.epoch), process=2)
    reloaded = make.stepped(RecordLoaded(record=make.SERVED), process=2)
    trace, oracle = (make.etcd_started(4), *unsaved), "rebuilt_records_fit_what_runs"
    assert make.violation_of(oracle, *trace, reloaded, claim) == ""
    assert "etcd-4 again" in make.violation_of(oracle, *trace, claim)


def test_a_task_id_forgotten_in_a_state_rollback_may_be_reused_once() -> None:
    """LAUNCH saves three tasks and launches them.

    The record is then rolled back to an empty one, so the scheduler cannot know their IDs.  Only a
    further launch of the same IDs is a violation.
    """
    trace = (*LAUNCH, f.RecordReplaced(record=make.record()), *LAUNCH)
    assert make.violation_of("launches_are_on_record", *trace) == ""
    assert "a second time" in make.violation_of("launches_are_on_record", *trace, *LAUNCH)


def test_reusing_a_known_task_id_after_a_state_rollback_is_a_violation() -> None:
    """LAUNCH saves the record LAUNCHING and launches its tasks.

    The rolled-back record still lists those tasks, so nothing excuses a second launch.
    """
    trace = (*LAUNCH, f.RecordReplaced(record=make.LAUNCHING), *LAUNCH)
    assert "a second time" in make.violation_of("launches_are_on_record", *trace)


def test_a_reused_task_id_is_detected_even_if_another_framework_ran_in_between() -> None:
    """LAUNCH saves the record LAUNCHING and launches its tasks.

    That record is lost, another framework saves its own, and then the first returns.  It lists the
    tasks, so a second launch is a violation.
    """
    other = make.stored(evolve(make.LAUNCHING, framework_id="other"))
    trace = (*LAUNCH, f.RecordReplaced(record=None), other, f.RecordReplaced(record=make.LAUNCHING))
    assert "a second time" in make.violation_of("launches_are_on_record", *trace, *LAUNCH)
