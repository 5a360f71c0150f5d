"""This module binds `statecharts/cluster.yaml` to its conditions and actions.

`Controller.step(model, event, now)` is the only way in which a model changes.  It is inherited from
`statemachine/controller.py`, which runs each event through the chart.
"""

from collections.abc import Callable, Mapping
from typing import cast

from attrs import evolve

from etcdmesos.cluster import certificates, connections, outcomes, replies
from etcdmesos.cluster.backups import change_log, checks, drills, endings, schedule, survey
from etcdmesos.cluster.backups import observe as backups
from etcdmesos.cluster.backups import retention as backup_retention
from etcdmesos.cluster.closing import stages as closing
from etcdmesos.cluster.configuration import select_settings
from etcdmesos.cluster.corruption import alarm
from etcdmesos.cluster.defrag import running as defrag
from etcdmesos.cluster.health import hashing, lost_revisions, probes
from etcdmesos.cluster.health.availability import update_availability
from etcdmesos.cluster.invariants.step import FENCED_COMMANDS, check_invariants
from etcdmesos.cluster.leftovers import orders as leftover_orders
from etcdmesos.cluster.leftovers import plan as leftovers
from etcdmesos.cluster.leftovers import tasks as leftover_tasks
from etcdmesos.cluster.lifecycle import archive_record, pause, uninstall
from etcdmesos.cluster.lost_record import late_tasks
from etcdmesos.cluster.lost_record import plan as rebuild
from etcdmesos.cluster.membership import (
    bootstrap,
    expiry,
    leader_transfer,
    log_checks,
    maintenance,
    new_agents,
    notice,
    reconcile,
    relaunch,
    sandbox_check,
    slow_members,
)
from etcdmesos.cluster.membership.client_drain import drains_before_removal
from etcdmesos.cluster.membership.restartable import next_restart
from etcdmesos.cluster.migration import adoption
from etcdmesos.cluster.migration import stages as migration
from etcdmesos.cluster.observe import (
    copies,
    election,
    etcd,
    mesos,
    reports,
    store,
    tasks,
    unreported,
)
from etcdmesos.cluster.observe import expiry as expiry_reports
from etcdmesos.cluster.observe.pruning import prune_views
from etcdmesos.cluster.offers import offer_plan
from etcdmesos.cluster.queries.damage import (
    has_damaged_data,
    is_given_up,
)
from etcdmesos.cluster.queries.health import assess, can_elect_leader, health_unknown
from etcdmesos.cluster.queries.leftovers import former_survivors
from etcdmesos.cluster.queries.members import (
    all_members_exited,
    assumed_unreachable,
    is_unreachable,
)
from etcdmesos.cluster.queries.missing_data import is_searching_for_data
from etcdmesos.cluster.queries.own_data import members_expected_back, only_doubtful_data_is_left
from etcdmesos.cluster.queries.readiness import readiness_blocker, reconciliation_blocker
from etcdmesos.cluster.queries.recovery_attempt import seed_of
from etcdmesos.cluster.requests import handlers
from etcdmesos.cluster.reseed import newer, quorum_watch, retention
from etcdmesos.cluster.reseed import stages as reseeding
from etcdmesos.cluster.restore import observe as restore_results
from etcdmesos.cluster.restore import rollback, starting
from etcdmesos.cluster.restore import stages as restoring
from etcdmesos.cluster.rollout import running as rollout
from etcdmesos.cluster.safety import origin
from etcdmesos.cluster.safety.operations import Operation, in_progress, operation_blocker
from etcdmesos.cluster.state import events
from etcdmesos.cluster.state.commands import AnswerOperator
from etcdmesos.cluster.state.model import Context, Leadership, Model
from etcdmesos.cluster.state.phases import Phase
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.cluster.storage import agent_operations, volumes
from etcdmesos.cluster.tasks import stopping
from etcdmesos.statemachine import controller
from etcdmesos.statemachine.controller import functions_defined_in
from etcdmesos.statemachine.definition import Definition, read
from etcdmesos.statemachine.step import Exit, RecordLoaded, Step
from etcdmesos.statemachine.triggers import event_name

# The chart refers to the following conditions by name.


def scheduler_not_ready(context: Context) -> bool:
    """Return whether this scheduler lacks leadership, the record or a subscription to Mesos."""
    return readiness_blocker(context.model) is not None


def ready_and_reconciled(context: Context) -> bool:
    """Return whether this scheduler is ready, and the master has reported every recorded task.

    For a new cluster, the master's state must also have been read.
    """
    return not scheduler_not_ready(context) and reconciliation_blocker(context.model) is None


def unreported_without_quorum(context: Context) -> bool:
    """Return whether no quorum serves, and the master has yet to report a member's task."""
    model, now = context.model, context.now
    if not assumed_unreachable(model, model.record.members):
        return False
    health = assess(model, now)
    return not (
        health.serving or health_unknown(model, health, now) or can_elect_leader(model, now)
    )


def can_resume_uninstall(context: Context) -> bool:
    """Return whether an uninstall is requested, and this scheduler knows enough to continue it."""
    if not context.model.record.uninstalling:
        return False
    if ready_and_reconciled(context):
        return True
    # Once the framework is removed, there are no tasks left to reconcile.
    return context.model.framework_uninstalled and not scheduler_not_ready(context)


def uninstall_requested(context: Context) -> bool:
    """Return whether the record has the operator's request to uninstall the cluster."""
    return context.model.record.uninstalling


def pause_can_start(context: Context) -> bool:
    """Return whether a pause is requested, and no more urgent operation is in progress."""
    model = context.model
    now = context.now
    return (
        model.active_pause(now) is not None
        and operation_blocker(model, Operation.PAUSE, now) is None
    )


def pause_ended(context: Context) -> bool:
    """Return whether the operator has ended the pause, or it has expired."""
    return context.model.active_pause(context.now) is None


def closing_or_closed(context: Context) -> bool:
    """Return whether the cluster is read-only for a move, or is entering or leaving that state."""
    return in_progress(context.model, Operation.CLOSURE, context.now)


def cluster_is_open(context: Context) -> bool:
    """Return whether the cluster is neither read-only for a move, nor changing to or from that."""
    return not closing_or_closed(context)


def never_served(context: Context) -> bool:
    """Return whether no member of this cluster has ever been seen serving."""
    return not context.model.record.served


def all_members_lost(context: Context) -> bool:
    """Return whether a cluster that has served has lost all its members.

    All members have exited or have damaged data.  None can restart with its data now, none is
    expected back soon, and no former member can take their place.
    """
    model = context.model
    now = context.now
    # A task does not count if it only searches for missing data, or only keeps damaged data.
    ignored = (*_members_that_only_search(model), *_members_with_unusable_data(model))
    if not model.record.served or not all_members_exited(model, ignored):
        return False
    if seed_of(model.record) is not None:
        return False  # A member has been chosen to start a new cluster.
    restart = next_restart(model, now)
    # Wait for absent members, unless a restore was postponed: they had their time before that.
    if model.record.deferred_restore is None and (
        members_expected_back(model, now) or former_survivors(model)
    ):
        return False
    can_restart_with_data = restart is not None and not restart.member.data_gone
    return not can_restart_with_data


def _members_with_unusable_data(model: Model) -> list[str]:
    """Return the names of the members that a restore could stop, or is stopping."""
    return [
        member.name
        for member in model.record.members
        if (is_given_up(member) or has_damaged_data(model, member))
        and not is_unreachable(model, member)
    ]


def _members_that_only_search(model: Model) -> list[str]:
    """Return the names of a lost cluster's members whose only task looks for their missing data.

    The cluster stays lost while such tasks run.
    """
    if model.phase != "lost":
        return []
    return [
        member.name
        for member in model.record.members
        if is_searching_for_data(model, member) and len(member.tasks) == 1
    ]


def any_member_survives(context: Context) -> bool:
    """Return whether a member may still be running, or may restart with its data."""
    return not all_members_lost(context)


def cluster_is_healthy(context: Context) -> bool:
    """Return whether all expected members serve, agree on a stable leader, and commit writes."""
    return context.model.record.served and assess(context.model, context.now).healthy


def cluster_is_unhealthy(context: Context) -> bool:
    """Return whether a member is missing or unhealthy, the leader is unstable, or writes fail."""
    return not cluster_is_healthy(context)


def served_but_incomplete(context: Context) -> bool:
    """Return whether a new cluster has served clients, but its bootstrap should wait no longer.

    That is the case if a member has exited, the target size has grown, or the join timeout is over.
    """
    model = context.model
    # Whether it still serves does not matter: a cluster that has served is never abandoned.
    if not model.record.served:
        return False
    member_exited = any(model.has_exited(member) for member in model.record.members)
    too_few = len(model.record.members) < model.record.target_size
    join_deadline = model.start_attempt_since + model.settings.join_limit
    return member_exited or too_few or context.now >= join_deadline


def membership_change_in_progress(context: Context) -> bool:
    """Return whether a member is being added, promoted, or drained and removed."""
    model = context.model
    now = context.now
    return in_progress(model, Operation.MEMBERSHIP, now) or drains_before_removal(model, now)


def no_membership_change(context: Context) -> bool:
    """Return whether no membership change is in progress, and there is no learner."""
    return not membership_change_in_progress(context)


def reseed_in_progress(context: Context) -> bool:
    """Return whether the record has a reseed that is not finished."""
    return in_progress(context.model, Operation.RESEED, context.now)


def no_reseed_in_progress(context: Context) -> bool:
    """Return whether no reseed is in progress."""
    return not reseed_in_progress(context)


def restore_in_progress(context: Context) -> bool:
    """Return whether the record has a restore that was not abandoned."""
    return in_progress(context.model, Operation.RESTORE, context.now)


def no_restore_in_progress(context: Context) -> bool:
    """Return whether no restore is in progress."""
    return not restore_in_progress(context)


def backup_may_replace_members(context: Context) -> bool:
    """Return whether no running member has data that is surely better than a backup."""
    return only_doubtful_data_is_left(context.model, context.now)


def rebuild_lacks_data(context: Context) -> bool:
    """Return whether a rebuild has found no data that is better than a backup."""
    return rebuild.has_no_data_to_rebuild_from(context.model, context.now)


def rollback_requested(context: Context) -> bool:
    """Return whether the event requests a restore over a running cluster (-over-living)."""
    return isinstance(context.event, events.RestoreAsked) and context.event.over_living


ACTIONS: Mapping[str, Callable[[Context], Context]] = functions_defined_in(
    *handlers.MODULES,
    *(copies, election, etcd, expiry_reports, mesos, outcomes, reports, store, tasks, unreported),
    *(bootstrap, expiry, leader_transfer, log_checks, maintenance, notice),
    *(reconcile, relaunch, slow_members),
    *(backup_retention, backups, change_log, checks, drills, endings, schedule, survey),
    *(newer, quorum_watch, reseeding, retention),
    *(restore_results, restoring, rollback, starting),
    *(leftover_orders, leftover_tasks, leftovers, late_tasks, rebuild, volumes),
    *(adoption, alarm, closing, defrag, hashing, migration, probes, rollout),
    *(archive_record, certificates, connections, offer_plan, origin, pause, replies),
    *(agent_operations, lost_revisions, new_agents, sandbox_check, stopping, uninstall),
)
"""The chart finds its actions here by name.  Each is defined in the module of its subject."""
CONDITIONS: Mapping[str, Callable[[Context], bool]] = globals()
"""The chart finds its conditions here by name.  They are the functions above."""

CHART = "cluster"


class Controller(controller.Controller[Context, Model, Record]):
    """The controller runs events through the cluster's chart.  All state is in the model."""

    context = Context
    check = staticmethod(check_invariants)
    """This checks the invariants of each step.  A subclass in the simulation turns it off."""

    def __init__(self, definition: Definition | None = None) -> None:
        """Load `definition`, or the shipped chart by default.  Raises BadChart if it is invalid."""
        functions = {**vars(events), **CONDITIONS, **ACTIONS}
        super().__init__(definition or read(CHART), invariants=[self.check], functions=functions)

    def start(self, settings: Settings, now: float = 0.0) -> Model:
        """Return the model of a scheduler that starts at `now`, and has observed nothing yet."""
        record = Record(
            cluster_name=settings.cluster_name,
            framework_name=settings.framework_name,
            target_size=settings.cluster_size,
        )
        return Model(
            settings=settings,
            phase=cast("Phase", self.chart.definition.initial),
            phase_since=now,
            record=record,
            # Without a leader election, this scheduler leads from the start.
            leadership=Leadership(held=not settings.elected),
        )

    def answer(self, model: Model, request: events.OperatorAsked, now: float) -> AnswerOperator:
        """Return the answer that `request` would get.  Nothing is saved or sent."""
        context = self._create_context(model, request, now)
        fired = self.chart.fire(model.phase, event_name(type(request)), context)
        return next(c for c in fired.context.commands if isinstance(c, AnswerOperator))

    def _build_step(self, before: Model, context: Context) -> Step[Model, Record]:
        """Build the step's result.  A record that must be saved gets the next sequence number."""
        save = None
        # First refresh the parts of the model that are derived from the rest of it.
        context = select_settings(prune_views(before, context))
        context = update_availability(context)  # healthy, at risk, down, etc.
        exits = tuple(c for c in context.commands if isinstance(c, Exit))
        if exits:
            # Save and send nothing else: the next scheduler decides again.
            return Step(model=context.model, commands=exits)
        # Compare with what the store has: the record just loaded, or else the one before this step.
        stored = context.event.record if isinstance(context.event, RecordLoaded) else before.record

        record = context.model.record
        # etcd cannot tell a replaced scheduler from the active one.  So a command that changes etcd
        # forces a save, even of an unchanged record.  The command is sent only after that save has
        # succeeded, which proves that no other scheduler has taken over.
        needs_fencing = any(isinstance(command, FENCED_COMMANDS) for command in context.commands)
        record_changed = record is not stored and record != stored
        if context.model.store.loaded and (record_changed or needs_fencing):
            save = evolve(record, sequence=record.sequence + 1)
            context = context.update(record=save)
        return Step(
            model=context.model, save=save, commands=context.commands, wake_at=context.wake_at
        )
