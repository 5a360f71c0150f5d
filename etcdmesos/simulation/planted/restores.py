"""Planted bugs in restoring: when it begins, from what, and what is left if nothing comes of it."""

from __future__ import annotations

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
from etcdmesos.simulation.planted.registry import Action, planned_by, planted, scheduler_with


def _changing(name: str, change: Callable[[Context, Context], Context]) -> Cores:
    """Cores in which what an action came to is changed, if it had to do with a restore."""

    def act(context: Context) -> Context:
        done = ACTIONS[name](context)
        return done if done.model.record is context.model.record else change(context, done)

    return scheduler_with(actions={name: act})


def _believing(lies: dict[str, Any], *names: str, at: Callable[[Restore | None], bool]) -> Cores:
    """Cores in which these actions go by a record that says so, while the restore on it is such."""

    def lying(name: str) -> Action:
        def act(context: Context) -> Context:
            truth = context.model.record
            if not at(truth.restore):
                return ACTIONS[name](context)
            lied = evolve(truth, **lies)
            done = ACTIONS[name](context.update(record=lied))
            return done.update(record=truth) if done.model.record is lied else done

        return act

    return scheduler_with(actions={name: lying(name) for name in names})


def _given_up(restore: Restore | None) -> bool:
    return restore is not None and restore.stage is RestoreStage.FAILED


@planted("only_the_lost_are_restored")
def restores_though_members_live() -> Cores:
    """A requested restore starts without checking for running members that have newer data."""

    def act(context: Context) -> Context:
        event, model = context.event, context.model
        ours = isinstance(event, RestoreAsked) and model.store.loaded and not active_restore(model)
        if not ours or not restore_request_blocker(model):
            return ACTIONS["handle_restore"](context)
        return begin_restore(
            context, Source(), "the operator ordered it", older=False, by_operator=True
        )

    return scheduler_with(actions={"handle_restore": act})


@planted("the_living_are_set_back_when_asked")
def takes_the_last_backup_for_a_new_one() -> Cores:
    """No undo backup is taken before a restore over the running cluster if an older backup exists.
    The writes since that backup are lost."""

    def act(context: Context) -> Context:
        order, last = context.model.pending_rollback(), context.model.backups.last
        if order is not None and order.point is not None and last is not None:
            return stop_members(context, order.point, last.name)
        return ACTIONS["plan_rollback"](context)

    return scheduler_with(actions={"plan_rollback": act})


@planted("only_the_lost_are_restored")
def forgets_how_they_ended() -> Cores:
    """A restore saves the lost members from an older record, in which the last of them had not
    exited yet."""

    def change(_: Context, done: Context) -> Context:
        alive = tuple(
            evolve(member, tasks=tuple(evolve(task, ended="") for task in member.tasks))
            for member in done.model.record.lost_members
        )
        return done.update_record(lost_members=alive)

    return _changing("restore_if_lost", change)


@planted("only_what_was_read_back_is_restored")
def restores_what_nobody_read_back() -> Cores:
    """A backup is not verified again before it is restored."""

    def act(context: Context) -> Context:
        model, restore = context.model, context.model.record.restore
        catalogue = model.backups.catalogue
        if restore is None or restore.stage is not RestoreStage.CHOOSING or catalogue is None:
            return ACTIONS["plan_restore"](context)
        try:
            made = known_backup(model, restore.source)
        except (NoSuchBackup, DamagedBackup):
            return ACTIONS["plan_restore"](context)
        assert made is not None
        return accept_backup(context, restore, point_of(made))

    return scheduler_with(actions={"plan_restore": act})


@planted("older_ones_are_allowed")
def takes_the_one_before_unasked() -> Cores:
    """If the newest backup is damaged, the previous one is restored without permission."""

    def act(context: Context) -> Context:
        restore = context.model.record.restore
        if restore is None:
            return ACTIONS["handle_backup_damaged"](context)
        done = ACTIONS["handle_backup_damaged"](
            context.update_record(restore=evolve(restore, older=True))
        )
        made = done.model.record.restore
        return done.update_record(restore=made and evolve(made, older=restore.older))

    return scheduler_with(actions={"handle_backup_damaged": act})


@planted("attempts_to_restore_are_new")
def keeps_the_generation_of_the_lost() -> Cores:
    """A restored cluster keeps the generation and token of the lost cluster."""

    def act(context: Context) -> Context:
        record = context.model.record
        launching = record.restore is not None and record.restore.stage is RestoreStage.LAUNCHING
        if not launching or not record.generation:
            return ACTIONS["plan_restore"](context)
        before = record.generation - 1
        lied = evolve(record, generation=before, attempted_generation=before)
        done = ACTIONS["plan_restore"](context.update(record=lied))
        if done.model.record is lied:
            return done.update(record=record)
        return done.update_record(generation=record.generation)

    return scheduler_with(actions={"plan_restore": act})


@planted("orders_are_on_record")
def seeds_before_it_is_on_record() -> Cores:
    """The restore command is sent as soon as the backup is fetched, before that step is saved."""

    def change(before: Context, done: Context) -> Context:
        was, now, model = before.model.record.restore, done.model.record.restore, done.model
        fetched = was is not None and was.stage is RestoreStage.FETCHING
        if not fetched or now is None or now.stage is not RestoreStage.SEEDING or now.point is None:
            return done
        task = model.record.members[0].tasks[-1]
        order = seed_command(model, model.record.members[0], now.point.sha256, now.bump, done.now)
        assert order is not None
        data = orders.encode(order)
        return done.update_record(restore=was).emit(
            SendMessage(executor_id=task.executor_id, agent_id=task.agent_id, data=data)
        )

    return _changing("plan_restore", change)


@planted("revisions_never_go_back")
def does_not_raise_revisions() -> Cores:
    """Revisions continue from the backup's revision, although the restore tool can raise them."""

    def change(_: Context, done: Context) -> Context:
        restore = done.model.record.restore
        return done.update_record(restore=restore and evolve(restore, bump=0))

    return _changing("handle_backup_checked", change)


@planted("restores_are_told")
def does_not_tell_what_is_missing() -> Cores:
    """The record omits a successful restore and the writes that may be missing."""

    def change(before: Context, done: Context) -> Context:
        told = before.model.record.restores
        return done if done.model.record.restores == told else done.update_record(restores=told)

    return _changing("plan_restore", change)


@planted("failed_restores_change_nothing")
def forgets_who_was_lost() -> Cores:
    """When a backup turns out to be damaged, the scheduler forgets where the lost members' data
    is."""

    def change(_: Context, done: Context) -> Context:
        given_up = _given_up(done.model.record.restore)
        return done.update_record(members=()) if given_up else done

    return _changing("handle_backup_damaged", change)


@planted("restores_are_wanted", "it_ends_well")
def restores_again_and_again() -> Cores:
    """An abandoned restore is retried forever, because the cluster is still lost."""
    return _believing({"restore": None}, "restore_if_lost", at=_given_up)


@planted("nothing_begins_empty")
def begins_empty_when_nothing_comes_of_it() -> Cores:
    """A new cluster starts empty if its backup turns out to be damaged."""
    return _believing({"restore": None}, "plan_bootstrap", "plan_offers", at=_given_up)


# Planted bugs in backups: of whom they are taken, how many at once, what goes, and what waits.


LONG_AGO = 1e6
"""Seconds, in which every backup has grown old."""


@planted("backups_are_of_voters", "only_the_sound_count")
def backs_up_whoever_came_last() -> Cores:
    """Backups are taken from the newest member, even if it is a learner or lags behind."""

    def plan(context: Context) -> Context:
        done = ACTIONS["plan_backups"](context)
        run = done.model.backups.run
        if run is None or not any(isinstance(x, PrepareUpload) for x in done.commands):
            return done
        members = [m for m in done.model.record.members if m.tasks]
        wrong = evolve(
            run, member=members[-1].name, task_id=members[-1].tasks[-1].id, min_revision=0
        )
        return done.update(backups=evolve(done.model.backups, run=wrong))

    return scheduler_with(actions={"plan_backups": plan})


@planted("one_backup_at_a_time")
def forgets_the_one_under_way() -> Cores:
    """If an executor is silent for five seconds, the next backup starts while the first is still in
    progress."""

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


def _as_read(context: Context, catalogue: Catalogue) -> Context:
    """The plan, from a catalogue that is not the one that was read."""
    view = context.model.backups
    misread = context.update(backups=evolve(view, catalogue=catalogue))
    done = ACTIONS["plan_backup_retention"](misread)
    kept = evolve(done.model.backups, catalogue=view.catalogue)
    return done.update(backups=kept)


@planted("old_ones_go_after_newer_ones_count")
def makes_room_for_the_next_one() -> Cores:
    """The newest backup is deleted as soon as the next one is uploaded, before it is verified."""

    def plan(context: Context) -> Context:
        done = ACTIONS["plan_backups"](context)
        view, ours = done.model.backups, origin_of(done.model.record.framework_id)
        known = view.catalogue.backups if view.catalogue is not None else ()
        names = [manifest.name for manifest in known if origin_in(manifest.name) == ours]
        sent = view.run is not None and view.run.stage is BackupStage.VERIFYING
        if not names or not sent or done.model.under_way(DeleteBackup):
            return done
        return done.ask(DeleteBackup(name=names[0]))

    return scheduler_with(actions={"plan_backups": plan})


@planted("old_ones_go_after_newer_ones_count")
def an_hour_is_a_second() -> Cores:
    """Retention confuses milliseconds with seconds, so it treats recent backups as old."""

    def plan(context: Context) -> Context:
        catalogue = context.model.backups.catalogue
        if catalogue is None:
            return context
        return _as_read(context, evolve(catalogue, read_at=catalogue.read_at + LONG_AGO))

    return scheduler_with(actions={"plan_backup_retention": plan})


@planted("old_ones_go_after_newer_ones_count")
def everything_there_is_ours() -> Cores:
    """Retention checks only the cluster's name, so it also deletes another framework's backups."""

    def plan(context: Context) -> Context:
        done = ACTIONS["plan_backups"](context)
        view, keep = done.model.backups, context.model.settings.backups
        busy = view.run is not None or done.model.under_way(ReadCatalogue, DeleteBackup)
        if view.catalogue is None or busy:
            return done
        if keep is None or len(view.catalogue.backups) < 2:
            return done
        oldest = view.catalogue.backups[-1]
        return done.ask(DeleteBackup(name=oldest.name))

    return scheduler_with(actions={"plan_backups": plan})


@planted("it_ends_well", "healthy_is_seen")
def heals_after_a_good_backup() -> Cores:
    """No member is replaced while backups fail, so a lost backup target blocks all repairs."""

    def plan(context: Context) -> Context:
        if context.model.backups.failures:
            return context
        return ACTIONS["plan_membership"](context)

    return planned_by(plan)


@planted("backups_go_on")
def gives_backups_up() -> Cores:
    """After a backup fails, the retry delay doubles without a limit."""

    def plan(context: Context) -> Context:
        before = context.model.backups.failures
        done = ACTIONS["plan_backups"](context)
        view = done.model.backups
        if view.failures <= before or view.run is not None:
            return done
        return done.update(backups=evolve(view, due_at=context.now + LONG_AGO))

    return scheduler_with(actions={"plan_backups": plan})
