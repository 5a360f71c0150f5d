"""Planted bugs that misinterpret task states, status updates or health probes."""

from collections.abc import Callable

from attrs import evolve, frozen

from etcdmesos.cluster.controller import ACTIONS
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.commands import Acknowledge, ProbeMember
from etcdmesos.cluster.state.model import Context, Model, without
from etcdmesos.cluster.state.record import Record
from etcdmesos.etcd.errors import is_access_denied
from etcdmesos.etcd.members import MemberHealth
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.simulation.engine.network import CallFailure
from etcdmesos.simulation.options import Cores, real_cores
from etcdmesos.simulation.simulated.etcd.world import Done, EtcdClient
from etcdmesos.statemachine.step import CommandFailed, Event
from etcdmesos.statemachine.step import Step as CoreStep
from tests.simulation.planted.registry import (
    ClusterStep,
    change_commands,
    planted,
    scheduler_with,
    with_changed_result,
)

CONNECT_TIMEOUT_REASON = CallFailure.NO_CONNECTION.value


def _treat_as_failed(*states: TaskState) -> Callable[[ClusterStep], ClusterStep]:
    """Return a wrapper for the step function that turns these task states into TASK_FAILED."""

    def around(step: ClusterStep) -> ClusterStep:
        def misread(model: Model, event: Event, now: float) -> CoreStep[Model, Record]:
            if isinstance(event, e.TaskUpdated) and event.status.state in states:
                event = evolve(event, status=evolve(event.status, state=TaskState.FAILED))
            return step(model, event, now)

        return misread

    return around


@planted(
    "only_the_proven_dead_are_dead",
    "only_the_hopeless_are_given_up",
    "acknowledges_what_it_took_in",
)
def unreachable_is_dead() -> Cores:
    """Plant a bug: TASK_UNREACHABLE counts as terminal, although the task may still be running."""
    return scheduler_with(around=_treat_as_failed(TaskState.UNREACHABLE))


@planted(
    "only_the_proven_dead_are_dead",
    "only_the_hopeless_are_given_up",
    "acknowledges_what_it_took_in",
)
def unknown_is_dead() -> Cores:
    """Plant a bug: TASK_UNKNOWN counts as terminal, although the task may still be running."""
    return scheduler_with(around=_treat_as_failed(TaskState.UNKNOWN))


@planted("reseeds_only_when_quorum_is_gone", "serving_is_seen", "the_headline_is_true")
def a_refusal_is_silence() -> Cores:
    """Plant a bug: etcd's "access denied" counts as no response instead of a sign of life, so the
    scheduler and the executors repeatedly take down a cluster with authentication."""

    def denial_as_silence(event: Event) -> Event:
        if isinstance(event, e.CommandFailed) and is_access_denied(event.reason):
            return evolve(event, reason="no answer")
        return event

    def around(step: ClusterStep) -> ClusterStep:
        return lambda model, event, now: step(model, denial_as_silence(event), now)

    cores = scheduler_with(around=around)
    step = cores.executor_step
    return evolve(
        cores, executor_step=lambda model, event, now: step(model, denial_as_silence(event), now)
    )


@planted("acknowledges_what_it_took_in")
def acknowledges_before_taking_in() -> Cores:
    """Plant a bug: a recovering scheduler acknowledges status updates without processing them."""

    def handle(context: Context) -> Context:
        event = context.event
        assert isinstance(event, e.TaskUpdated)
        if context.model.phase == "recovering" and event.status.uuid:
            return context.emit(Acknowledge(status=event.status))
        return ACTIONS["handle_task_updated"](context)

    return scheduler_with(actions={"handle_task_updated": handle})


@planted("acknowledges_what_it_took_in")
def never_acknowledges_an_end() -> Cores:
    """Plant a bug: the scheduler never acknowledges a terminal status update."""

    def falsify(_context: Context, result: Context) -> Context:
        return change_commands(result, Acknowledge, lambda ack: None if ack.status.dead else ack)

    return with_changed_result("plan_connections", falsify)


@planted("strays_are_ended", "no_stray_survives")
def never_kills_strays() -> Cores:
    """Plant a bug: tasks that belong to no member run forever instead of being killed, as in the
    original etcd-mesos."""

    def plan(context: Context) -> Context:
        tasks = context.model.tasks
        result = ACTIONS["plan_kills"](
            context.update(tasks=without(tasks, *context.model.stray_tasks()))
        )
        return result.update(tasks=tasks)

    return scheduler_with(actions={"plan_kills": plan})


@planted("former_members_are_stopped")
def leftovers_keep_serving() -> Cores:
    """Plant a bug: a former member that returns after a reseed keeps serving instead of
    stopping."""
    return scheduler_with(actions={"hold_leftovers": lambda context: context})


@planted("strays_are_ended", "no_stray_survives", "it_ends_well")
def asks_once_to_end() -> Cores:
    """Plant a bug: the scheduler sends one KILL, and no SHUTDOWN if the KILL is lost or ignored."""

    def plan(context: Context) -> Context:
        never_retried = {
            task_id: evolve(kill, retry_at=1e12)
            for task_id, kill in context.model.pending_kills.items()
        }
        return ACTIONS["plan_kills"](context.update(pending_kills=never_retried))

    return scheduler_with(actions={"plan_kills": plan})


@planted("healthy_is_seen")
def a_quorum_is_healthy() -> Cores:
    """Plant a bug: the cluster counts as healthy when a quorum serves, instead of all members."""

    def quorum_serves(context: Context) -> bool:
        return assess(context.model, context.now).serving

    return scheduler_with(
        conditions={
            "cluster_is_healthy": quorum_serves,
            "cluster_is_unhealthy": lambda context: not quorum_serves(context),
        }
    )


@planted("healthy_is_seen", "serving_is_seen")
def a_leader_is_progress() -> Cores:
    """Plant a bug: a reported leader counts as proof of Raft progress, instead of a test write."""

    def falsify(context: Context, result: Context) -> Context:
        event = context.event
        assert isinstance(event, e.MemberProbed)
        if not event.health.leader:
            return result
        return result.update(
            write_probe=evolve(
                result.model.write_probe, committed_at=context.now, failing_since=None
            )
        )

    return with_changed_result("handle_member_probed", falsify)


@planted("serving_is_seen", "healthy_is_seen")
def one_answers_for_all() -> Cores:
    """Plant a bug: one member's good probe counts for all members, as in the original
    etcd-mesos."""

    def falsify(context: Context, result: Context) -> Context:
        event = context.event
        assert isinstance(event, e.MemberProbed)
        if not event.health.is_serving_voter:
            return result
        probed_view = result.model.member_view(event.member)
        views = {member.name: probed_view for member in result.model.record.members}
        return result.update(member_views={**result.model.member_views, **views})

    return with_changed_result("handle_member_probed", falsify)


@planted("healthy_is_seen", "serving_is_seen", "it_ends_well", "the_headline_is_true")
def health_never_ages() -> Cores:
    """Plant a bug: a member's last good probe never expires, so failed probes have no effect."""

    def falsify(context: Context, result: Context) -> Context:
        result = result.update_member_views(failing_since=None, latest_at=context.now)
        write_probe = evolve(result.model.write_probe, failing_since=None)
        if write_probe.committed_at is not None:
            write_probe = evolve(write_probe, committed_at=context.now)
        return result.update(write_probe=write_probe)

    return with_changed_result("handle_command_result", falsify)


@planted("it_ends_well", "the_headline_is_true")
def a_failed_probe_is_the_last() -> Cores:
    """Plant a bug: after a failed probe the scheduler stops probing the member instead of
    retrying."""

    def plan(context: Context) -> Context:
        for name, view in context.model.member_views.items():
            if view.failing_since is not None:
                context = context.update_member_view(name, next_probe_at=context.now + 3600.0)
        return ACTIONS["plan_probes"](context)

    return scheduler_with(actions={"plan_probes": plan})


@planted("healthy_is_seen", "serving_is_seen", "it_ends_well")
def only_a_refusal_is_silence() -> Cores:
    """Plant a bug: a probe whose connection times out repeats the last result instead of failing,
    so a machine that stops responding is not noticed."""

    def around(step: ClusterStep) -> ClusterStep:
        def misread(model: Model, event: Event, now: float) -> CoreStep[Model, Record]:
            if isinstance(event, CommandFailed) and isinstance(event.command, ProbeMember):
                last_health = model.member_view(event.command.member).latest
                if last_health is not None and CONNECT_TIMEOUT_REASON in event.reason:
                    event = e.MemberProbed(member=event.command.member, health=last_health)
            return step(model, event, now)

        return misread

    return scheduler_with(around=around)


@frozen
class _AnonymousStatusClient(EtcdClient):
    """Asks for a member's status without its user, and without a certificate that peers accept."""

    def status(self, url: str, done: Done[MemberHealth]) -> None:
        """Request the status without credentials, which is this class's deliberate bug."""
        anonymous = EtcdClient(self.network, self.source, self.timeout, certificate=False)
        anonymous.status(url, done)


@planted("it_ends_well", "healthy_is_seen", "serving_is_seen")
def asks_as_nobody_how_members_are() -> Cores:
    """Plant a bug: probes omit the user that Status requires and the certificate that the peer URL
    requires, so with authentication and TLS no member is ever seen serving."""
    return evolve(real_cores(), etcd_client=_AnonymousStatusClient)


@planted("it_ends_well")
def certifies_the_healthy_alone() -> Cores:
    """Plant a bug: a degraded cluster gets no certificates signed, so a replacement waits
    forever."""

    def handle(context: Context) -> Context:
        if context.model.phase not in ("bootstrapping", "healthy"):
            return context
        return ACTIONS["handle_certificate_request"](context)

    return scheduler_with(actions={"handle_certificate_request": handle})
