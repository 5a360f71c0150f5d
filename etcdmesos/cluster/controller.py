"""The entry to the core, `Controller.step(model, event, now)`, and what its chart can name.

Nothing else changes a model.  `statemachine/controller.py` takes events through the chart.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from attrs import evolve

from etcdmesos.cluster import (
    archive_record,
    certificates,
    connections,
    offer_plan,
    outcomes,
    pause,
    replies,
    uninstall,
    volumes,
)
from etcdmesos.cluster.backups import change_log, checks, drills, endings, schedule, survey
from etcdmesos.cluster.backups import observe as backups
from etcdmesos.cluster.backups import retention as backup_retention
from etcdmesos.cluster.closing import stages as closing
from etcdmesos.cluster.corruption import alarm, comparing
from etcdmesos.cluster.defrag import running as defrag
from etcdmesos.cluster.health import probes
from etcdmesos.cluster.health.availability import note_availability
from etcdmesos.cluster.health.space import keep_quota
from etcdmesos.cluster.invariants.step import FENCED, check
from etcdmesos.cluster.leftovers import orders as leftover_orders
from etcdmesos.cluster.leftovers import plan as leftovers
from etcdmesos.cluster.leftovers import tasks as leftover_tasks
from etcdmesos.cluster.lost_record import plan as rebuild
from etcdmesos.cluster.membership import (
    bootstrap,
    expiry,
    log_checks,
    maintenance,
    reconcile,
    relaunch,
    slow_leader,
)
from etcdmesos.cluster.membership.restartable import next_restart
from etcdmesos.cluster.migration import adoption
from etcdmesos.cluster.migration import stages as migration
from etcdmesos.cluster.observe import copies, election, etcd, mesos, reports, store, tasks
from etcdmesos.cluster.observe import expiry as expiry_reports
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.members import all_ended
from etcdmesos.cluster.queries.missing_data import is_looking
from etcdmesos.cluster.queries.own_data import members_awaited
from etcdmesos.cluster.queries.readiness import readiness_blocker, reconciliation_blocker
from etcdmesos.cluster.queries.recovery_attempt import seed_of
from etcdmesos.cluster.requests import handlers
from etcdmesos.cluster.reseed import newer, quorum_watch, retention
from etcdmesos.cluster.reseed import stages as reseeding
from etcdmesos.cluster.restore import observe as restore_results
from etcdmesos.cluster.restore import rollback, starting
from etcdmesos.cluster.restore import stages as restoring
from etcdmesos.cluster.rollout import running as rollout
from etcdmesos.cluster.rollout.undo import follow
from etcdmesos.cluster.safety import origin
from etcdmesos.cluster.safety.operations import Operation, in_progress, operation_blocker
from etcdmesos.cluster.state import events
from etcdmesos.cluster.state.model import Context, Leadership, Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.cluster.tasks import stopping
from etcdmesos.statemachine import controller
from etcdmesos.statemachine.controller import defined_in
from etcdmesos.statemachine.definition import Definition, read
from etcdmesos.statemachine.step import Exit, RecordLoaded, Step

# The conditions of `statecharts/cluster.yaml`: predicates on the model.


def links_lost(context: Context) -> bool:
    """This scheduler may not lead, lacks the record, or has no subscription to the master."""
    return readiness_blocker(context.model) is not None


def recovered(context: Context) -> bool:
    """Nothing is missing, the master has reported on every recorded task and, for a new cluster,
    its state has been read."""
    return not links_lost(context) and reconciliation_blocker(context.model) is None


def uninstalls(context: Context) -> bool:
    """The cluster is to end, and this scheduler has recovered."""
    if not context.model.record.uninstalling:
        return False
    return recovered(context) or (context.model.framework_is_over and not links_lost(context))


def to_end(context: Context) -> bool:
    """The operator's request to end this cluster is on record."""
    return context.model.record.uninstalling


def to_pause(context: Context) -> bool:
    """A pause is saved, and no more urgent operation is in progress."""
    model, now = context.model, context.now
    return model.pause(now) is not None and operation_blocker(model, Operation.PAUSE, now) is None


def pause_over(context: Context) -> bool:
    """The pause was ended, or its time is over."""
    return context.model.pause(context.now) is None


def closes(context: Context) -> bool:
    """The cluster is being closed, is closed, or the closed mark is still being removed."""
    return in_progress(context.model, Operation.CLOSURE, context.now)


def reopened(context: Context) -> bool:
    """Not closes."""
    return not closes(context)


def never_served(context: Context) -> bool:
    """No member of this cluster was ever seen serving."""
    return not context.model.record.served


def all_gone(context: Context) -> bool:
    """The cluster has served, all its members have ended, and none can be restarted on its data at
    once or is expected to be.  A lost cluster stays lost while a task looks for missing data."""
    model, now = context.model, context.now
    lost = model.record.members if model.phase == "lost" else ()
    looking = [m.name for m in lost if is_looking(model, m) and len(m.tasks) == 1]
    if not (model.record.served and all_ended(model, looking)) or seed_of(model.record) is not None:
        return False
    restart = next_restart(model, now)
    # Absent members were already waited for before a restore was deferred.
    awaited = model.record.deferred_restore is None and members_awaited(model, now)
    return not awaited and (restart is None or restart.member.data_gone)


def somebody_left(context: Context) -> bool:
    """Not all_gone."""
    return not all_gone(context)


def all_well(context: Context) -> bool:
    """All wanted members serve, agree on a stable leader, and commit writes."""
    # Those of a bootstrap that was given up may serve all the same, until their tasks have ended.
    return context.model.record.served and assess(context.model, context.now).healthy


def unwell(context: Context) -> bool:
    """Not all_well."""
    return not all_well(context)


def late_to_join(context: Context) -> bool:
    """The cluster has served, but members are dead, did not join in time, or more are wanted by
    now."""
    model = context.model
    # Whether it still serves does not matter: it is never given up once it has.
    if not model.record.served:
        return False
    dead = any(model.ended(member) for member in model.record.members)
    more = len(model.record.members) < model.record.target_size
    return dead or more or context.now >= model.attempt_since + model.settings.join_limit


def reconfigures(context: Context) -> bool:
    """A membership change is under way, or a learner has yet to be promoted."""
    return in_progress(context.model, Operation.MEMBERSHIP, context.now)


def settled(context: Context) -> bool:
    """No membership change is under way, and there is no learner."""
    return not reconfigures(context)


def reseeds(context: Context) -> bool:
    """A reseed is on record, and there is something left to do for it."""
    return in_progress(context.model, Operation.RESEED, context.now)


def reseed_over(context: Context) -> bool:
    """There is nothing left to do for a reseed."""
    return not reseeds(context)


def restores(context: Context) -> bool:
    """A restore is on record that was not given up."""
    return in_progress(context.model, Operation.RESTORE, context.now)


def restore_over(context: Context) -> bool:
    """No restore is under way."""
    return not restores(context)


def over_living(context: Context) -> bool:
    """The operator wants a backup restored although the cluster is alive."""
    return isinstance(context.event, events.RestoreAsked) and context.event.over_living


ACTIONS: Mapping[str, Callable[[Context], Context]] = defined_in(
    *handlers.MODULES,
    *(copies, election, etcd, expiry_reports, mesos, outcomes, reports, store, tasks),
    *(bootstrap, expiry, log_checks, maintenance, reconcile, relaunch, slow_leader),
    *(backup_retention, backups, change_log, checks, drills, endings, schedule, survey),
    *(newer, quorum_watch, reseeding, retention),
    *(restore_results, restoring, rollback, starting),
    *(leftover_orders, leftover_tasks, leftovers, rebuild, volumes),
    *(adoption, alarm, closing, comparing, defrag, migration, probes, rollout),
    *(archive_record, certificates, connections, offer_plan, origin, pause, replies),
    *(stopping, uninstall),
)
"""What `statecharts/cluster.yaml` has done; each is defined with its subject."""
CONDITIONS: Mapping[str, Callable[[Context], bool]] = globals()
"""What it asks: the functions above."""

CHART = "cluster"


class Controller(controller.Controller[Context, Model, Record]):
    """The cluster's chart and the step function on it.  Holds no state of the cluster."""

    context = Context
    check = staticmethod(check)
    """The check of each step's invariants; a subclass in the simulation does without it."""

    def __init__(self, definition: Definition | None = None) -> None:
        """Raises BadChart if the chart (by default the shipped one) has a mistake."""
        functions = {**vars(events), **CONDITIONS, **ACTIONS}
        super().__init__(definition or read(CHART), invariants=[self.check], functions=functions)

    def start(self, settings: Settings, now: float = 0.0) -> Model:
        """The model of a scheduler that starts at `now`, and knows nothing yet."""
        record = Record(
            cluster_name=settings.cluster_name,
            framework_name=settings.framework_name,
            target_size=settings.cluster_size,
        )
        return Model(
            settings=settings,
            phase=self.chart.definition.initial,
            phase_since=now,
            record=record,
            leadership=Leadership(held=not settings.elected),
        )

    def _finish(self, before: Model, context: Context) -> Step[Model, Record]:
        """The finished step, with a number for its save."""
        save, context = None, note_availability(keep_quota(follow(context)))
        exits = tuple(c for c in context.commands if isinstance(c, Exit))
        if exits:
            # Exit only; everything else is left to the next scheduler.
            return Step(model=context.model, commands=exits)
        stored = context.event.record if isinstance(context.event, RecordLoaded) else before.record

        record = context.model.record
        # etcd does not know schedulers, so only this protects it from an old one: its members are
        # changed right after a confirmed save, when no other scheduler can have taken over.
        fenced = any(isinstance(command, FENCED) for command in context.commands)
        written = record is not stored and record != stored
        if context.model.store.loaded and (written or fenced):
            save = evolve(record, sequence=record.sequence + 1)
            context = context.update(record=save)
        return Step(
            model=context.model, save=save, commands=context.commands, wake_at=context.wake_at
        )
