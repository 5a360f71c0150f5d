"""Planted bugs in restoring a cluster, and in taking and deleting backups."""

from collections.abc import Callable
from typing import Any

from attrs import evolve

from etcdmesos.adapters.restore.checking import point_of
from etcdmesos.backups.manifest import Catalogue, origin_in, origin_of
from etcdmesos.backups.source import DamagedBackup, NoSuchBackup, Source
from etcdmesos.cluster.controller import ACTIONS
from etcdmesos.cluster.queries.recovery_attempt import active_restore
from etcdmesos.cluster.requests.restore import restore_request_blocker
from etcdmesos.cluster.restore.backup_choice import accept_backup
from etcdmesos.cluster.restore.permission import known_backup
from etcdmesos.cluster.restore.rollback import stop_members
from etcdmesos.cluster.restore.starting import begin_restore
from etcdmesos.cluster.safety.gate import seed_command
from etcdmesos.cluster.state.backups import BackupStage
from etcdmesos.cluster.state.commands import DeleteBackup, PrepareUpload, ReadCatalogue, SendMessage
from etcdmesos.cluster.state.events import RestoreAsked
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.restore import Restore, RestoreStage
from etcdmesos.protocol import orders
from etcdmesos.simulation.options import Cores
from tests.simulation.planted.registry import (
    Action,
    planted,
    scheduler_with,
    with_changed_result,
    with_membership_planner,
    with_unchanged_history,
)


def _with_changed_record(name: str, change: Callable[[Context, Context], Context]) -> Cores:
    """Return controllers in which `change(before, result)` falsifies the result of the scheduler
    action `name`.

    Results that leave the record unchanged are passed through.
    """

    def falsify(context: Context, result: Context) -> Context:
        return result if result.model.record is context.model.record else change(context, result)

    return with_changed_result(name, falsify)


def _with_false_record(
    overrides: dict[str, Any], *names: str, when: Callable[[Restore | None], bool]
) -> Cores:
    """Return controllers whose actions `names` see a record with `overrides` applied.

    This happens only while `when` returns True for the record's restore.
    """

    def wrap_action(name: str) -> Action:
        def action(context: Context) -> Context:
            real_record = context.model.record
            if not when(real_record.restore):
                return ACTIONS[name](context)
            false_record = evolve(real_record, **overrides)
            # Afterwards, put the real record back, unless the action has changed the false one.
            result = ACTIONS[name](context.update(record=false_record))
            return (
                result.update(record=real_record) if result.model.record is false_record else result
            )

        return action

    return scheduler_with(actions={name: wrap_action(name) for name in names})


def _has_failed(restore: Restore | None) -> bool:
    return restore is not None and restore.stage is RestoreStage.FAILED


@planted("only_the_lost_are_restored")
def restores_though_members_live() -> Cores:
    """Plant a bug: a requested restore is not refused although running members have newer data."""

    def action(context: Context) -> Context:
        event = context.event
        model = context.model
        can_start = (
            isinstance(event, RestoreAsked) and model.store.loaded and not active_restore(model)
        )
        if not can_start or not restore_request_blocker(model, context.now):
            return ACTIONS["handle_restore"](context)
        return begin_restore(
            context, Source(), "the operator ordered it", older=False, by_operator=True
        )

    return scheduler_with(actions={"handle_restore": action})


@planted("the_living_are_set_back_when_asked")
def takes_the_last_backup_for_a_new_one() -> Cores:
    """Plant a bug: a restore over the running cluster relies on an older backup for its undo
    instead of taking a new one, so the writes since that backup are lost."""

    def action(context: Context) -> Context:
        rollback = context.model.pending_rollback()
        last_backup = context.model.backups.last
        if rollback is not None and rollback.point is not None and last_backup is not None:
            return stop_members(context, rollback.point, last_backup.name)
        return ACTIONS["plan_rollback"](context)

    return scheduler_with(actions={"plan_rollback": action})


@planted("only_the_lost_are_restored")
def forgets_how_they_ended() -> Cores:
    """Plant a bug: a restore saves the lost members without their tasks' terminal states, which are
    the proof that they have exited."""

    def change(_: Context, result: Context) -> Context:
        alive = tuple(
            evolve(member, tasks=tuple(evolve(task, final_state="") for task in member.tasks))
            for member in result.model.record.lost_members
        )
        return result.update_record(lost_members=alive)

    return _with_changed_record("restore_if_lost", change)


@planted("only_what_was_read_back_is_restored")
def restores_what_nobody_read_back() -> Cores:
    """Plant a bug: a backup is restored without first being downloaded and verified."""

    def action(context: Context) -> Context:
        model = context.model
        restore = context.model.record.restore
        catalogue = model.backups.catalogue
        if restore is None or restore.stage is not RestoreStage.CHOOSING or catalogue is None:
            return ACTIONS["plan_restore"](context)
        try:
            manifest = known_backup(model, restore.source)
        except NoSuchBackup, DamagedBackup:
            return ACTIONS["plan_restore"](context)
        assert manifest is not None
        return accept_backup(context, restore, point_of(manifest))

    return scheduler_with(actions={"plan_restore": action})


@planted("older_ones_are_allowed")
def takes_the_one_before_unasked() -> Cores:
    """Plant a bug: if the newest backup is damaged, an older one is restored without permission."""

    def action(context: Context) -> Context:
        restore = context.model.record.restore
        if restore is None:
            return ACTIONS["handle_backup_damaged"](context)
        # Give the permission for this action only.
        result = ACTIONS["handle_backup_damaged"](
            context.update_record(restore=evolve(restore, allow_older=True))
        )
        new_restore = result.model.record.restore
        return result.update_record(
            restore=new_restore and evolve(new_restore, allow_older=restore.allow_older)
        )

    return scheduler_with(actions={"handle_backup_damaged": action})


@planted("attempts_to_restore_are_new")
def keeps_the_generation_of_the_lost() -> Cores:
    """Plant a bug: a restored cluster reuses the lost cluster's generation number and token,
    instead of getting new ones."""

    def action(context: Context) -> Context:
        record = context.model.record
        launching = record.restore is not None and record.restore.stage is RestoreStage.LAUNCHING
        if not launching or not record.generation:
            return ACTIONS["plan_restore"](context)
        # Show the action a lower generation, so that the next one it picks is the current one.
        previous_generation = record.generation - 1
        false_record = evolve(
            record, generation=previous_generation, attempted_generation=previous_generation
        )
        result = ACTIONS["plan_restore"](context.update(record=false_record))
        if result.model.record is false_record:
            return result.update(record=record)
        return result.update_record(generation=record.generation)

    return scheduler_with(actions={"plan_restore": action})


@planted("orders_are_on_record")
def seeds_before_it_is_on_record() -> Cores:
    """Plant a bug: the executor is told to restore its downloaded backup before that stage is saved
    in the record, instead of after."""

    def change(before: Context, result: Context) -> Context:
        previous = before.model.record.restore
        restore = result.model.record.restore
        model = result.model
        fetched = previous is not None and previous.stage is RestoreStage.FETCHING
        if (
            not fetched
            or restore is None
            or restore.stage is not RestoreStage.SEEDING
            or restore.point is None
        ):
            return result
        # The action has moved on to SEEDING.  Send its command, but keep FETCHING in the record.
        task = model.record.members[0].tasks[-1]
        command = seed_command(
            model, model.record.members[0], restore.point.sha256, restore.bump, result.now
        )
        assert command is not None
        data = orders.encode(command)
        return result.update_record(restore=previous).emit(
            SendMessage(executor_id=task.executor_id, agent_id=task.agent_id, data=data)
        )

    return _with_changed_record("plan_restore", change)


@planted("revisions_never_go_back")
def does_not_raise_revisions() -> Cores:
    """Plant a bug: a restore does not bump the revision, so clients see revisions go backwards."""

    def change(_: Context, result: Context) -> Context:
        restore = result.model.record.restore
        return result.update_record(restore=restore and evolve(restore, bump=0))

    return _with_changed_record("handle_backup_checked", change)


@planted("restores_are_told")
def does_not_tell_what_is_missing() -> Cores:
    """Plant a bug: a restore and its possibly lost writes are left out of the record's history."""
    return with_unchanged_history("plan_restore", "restores")


@planted("restores_are_wanted", "it_ends_well")
def restores_again_and_again() -> Cores:
    """Plant a bug: a failed restore is retried forever, instead of waiting for the operator."""
    return _with_false_record({"restore": None}, "restore_if_lost", when=_has_failed)


@planted("nothing_begins_empty")
def begins_empty_when_nothing_comes_of_it() -> Cores:
    """Plant a bug: a new cluster whose restore fails starts empty, instead of waiting."""
    return _with_false_record({"restore": None}, "plan_bootstrap", "plan_offers", when=_has_failed)


# Planted bugs in backups: their source, their scheduling and their retention.


LONG_TIME_SECONDS = 1e6
"""This is enough time to make every backup old."""


@planted("backups_are_of_voters", "only_the_sound_count")
def backs_up_whoever_came_last() -> Cores:
    """Plant a bug: backups come from the newest member, even a learner, not an up-to-date voter."""

    def falsify(_: Context, result: Context) -> Context:
        run = result.model.backups.run
        if run is None or not any(
            isinstance(command, PrepareUpload) for command in result.commands
        ):
            return result
        members = [member for member in result.model.record.members if member.tasks]
        wrong = evolve(
            run, member=members[-1].name, task_id=members[-1].tasks[-1].id, min_revision=0
        )
        return result.update(backups=evolve(result.model.backups, run=wrong))

    return with_changed_result("plan_backups", falsify)


@planted("one_backup_at_a_time")
def forgets_the_one_under_way() -> Cores:
    """Plant a bug: after five seconds of silence from an executor, a second backup starts instead
    of waiting for the first."""

    def plan(context: Context) -> Context:
        view = context.model.backups
        run = view.run
        silent = (
            run is not None
            and run.stage is BackupStage.SENDING
            and context.now > run.last_activity_at + 5.0
        )
        if silent:
            context = context.update(backups=evolve(view, run=None, requested=True))
        return ACTIONS["plan_backups"](context)

    return scheduler_with(actions={"plan_backups": plan})


def _plan_retention_with(context: Context, catalogue: Catalogue) -> Context:
    """Run the action `plan_backup_retention` with `catalogue` in place of the real one."""
    view = context.model.backups
    misread = context.update(backups=evolve(view, catalogue=catalogue))
    result = ACTIONS["plan_backup_retention"](misread)
    kept = evolve(result.model.backups, catalogue=view.catalogue)
    return result.update(backups=kept)


@planted("old_ones_go_after_newer_ones_count")
def makes_room_for_the_next_one() -> Cores:
    """Plant a bug: the newest backup is deleted when the next is uploaded, before that is
    verified."""

    def falsify(_: Context, result: Context) -> Context:
        view = result.model.backups
        own_origin = origin_of(result.model.record.installation_id)
        manifests = view.catalogue.backups if view.catalogue is not None else ()
        names = [manifest.name for manifest in manifests if origin_in(manifest.name) == own_origin]
        uploaded = view.run is not None and view.run.stage is BackupStage.VERIFYING
        if not names or not uploaded or result.model.under_way(DeleteBackup):
            return result
        return result.ask(DeleteBackup(name=names[0]))

    return with_changed_result("plan_backups", falsify)


@planted("old_ones_go_after_newer_ones_count")
def an_hour_is_a_second() -> Cores:
    """Plant a bug: retention overestimates ages, as if by a wrong unit, and deletes recent
    backups."""

    def plan(context: Context) -> Context:
        catalogue = context.model.backups.catalogue
        if catalogue is None:
            return context
        return _plan_retention_with(
            context, evolve(catalogue, read_at=catalogue.read_at + LONG_TIME_SECONDS)
        )

    return scheduler_with(actions={"plan_backup_retention": plan})


@planted("others_are_unharmed", "old_ones_go_after_newer_ones_count")
def everything_there_is_ours() -> Cores:
    """Plant a bug: retention deletes the oldest backup even if it belongs to another framework."""

    def falsify(context: Context, result: Context) -> Context:
        view = result.model.backups
        settings = context.model.settings.backups
        busy = view.run is not None or result.model.under_way(ReadCatalogue, DeleteBackup)
        if view.catalogue is None or busy:
            return result
        if settings is None or len(view.catalogue.backups) < 2:
            return result
        oldest = view.catalogue.backups[-1]
        return result.ask(DeleteBackup(name=oldest.name))

    return with_changed_result("plan_backups", falsify)


@planted("it_ends_well", "healthy_is_seen")
def heals_after_a_good_backup() -> Cores:
    """Plant a bug: no member is replaced while backups fail, although repairs must not need
    them."""

    def plan(context: Context) -> Context:
        if context.model.backups.failures:
            return context
        return ACTIONS["plan_membership"](context)

    return with_membership_planner(plan)


@planted("backups_go_on")
def gives_backups_up() -> Cores:
    """Plant a bug: a failed backup is retried after more than a week instead of soon."""

    def falsify(context: Context, result: Context) -> Context:
        earlier_failures = context.model.backups.failures
        view = result.model.backups
        if view.failures <= earlier_failures or view.run is not None:
            return result
        return result.update(backups=evolve(view, due_at=context.now + LONG_TIME_SECONDS))

    return with_changed_result("plan_backups", falsify)
