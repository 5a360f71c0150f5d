"""The scheduler's Mesos port: it executes the controller's commands and posts Mesos events.

Commands run in order on one thread.  Each uses the subscription that was current when it was
submitted, and fails if that has ended.  The controller decides when to resubscribe, acknowledge
updates and answer offers.  On its own, the port only declines malformed inverse offers and
acknowledges operation statuses.
"""

import base64
import threading
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from attrs import evolve

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.mesos.connection import Limits, Subscription
from etcdmesos.adapters.mesos.events import SubscriptionEvents
from etcdmesos.adapters.mesos.framework import FrameworkDescription
from etcdmesos.adapters.mesos.http import AnswerLost, Credentials, NotSent
from etcdmesos.adapters.mesos.master_detection import MasterDetector
from etcdmesos.adapters.mesos.master_reading import (
    MasterReader,
    StateLimits,
    Unreadable,
    master_paths,
)
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state.events import (
    CommandDone,
    Disconnected,
    Event,
)
from etcdmesos.loggers import get_logger
from etcdmesos.mesos.master_state import CapabilitiesParser
from etcdmesos.mesos.resources import offer_operations
from etcdmesos.mesos.tasks import Task, TaskStatus, task_info
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.threads import OrderedWorker, Port, WorkerClosed

logger = get_logger(__name__)

_CLOSE_SECONDS = 2.0
_OPERATION_FEEDBACK = "AGENT_OPERATION_FEEDBACK"


class MesosScheduler(Port):
    """A CommandPort that connects one framework to the leading master.

    Subscribe results in Subscribed, Disconnected or FrameworkRefused within
    `limits.subscribe_seconds` of leaving the queue.  An established subscription ends with exactly
    one Disconnected, which is its last event.

    Any other command results in CommandDone (accepted), CommandFailed (not subscribed, unreachable
    or rejected) or CommandUnknown (response lost).  This takes at most twice `limits.call_seconds`,
    plus name resolution.  A launch that reserves resources may take another half of
    `limits.call_seconds` per agent, to read its capabilities.
    """

    carries_out = c.MESOS_CALLS
    close_seconds = _CLOSE_SECONDS

    def __init__(
        self,
        *,
        detector: MasterDetector,
        framework: FrameworkDescription,
        post: Post[Event],
        credentials: Credentials | None = None,
        limits: Limits | None = None,
        tls_identity: IdentityProvider | None = None,
    ) -> None:
        """Create the port.  It does not connect until it receives a Subscribe command."""
        super().__init__(post, OrderedWorker("mesos-calls"))
        self._tls_identity = tls_identity
        self._detector = detector
        self._framework = framework
        self._credentials = credentials
        self._limits = limits or Limits()
        read_limits = StateLimits(seconds=self._limits.call_seconds / 2)
        self._reader = MasterReader(
            detector, credentials=credentials, limits=read_limits, tls_identity=tls_identity
        )
        self._lock = threading.Lock()
        self._subscription: Subscription | None = None
        self._subscription_events: SubscriptionEvents | None = None

    def submit(self, command: c.Command, /) -> None:
        """Start `command` without blocking or raising."""
        if isinstance(command, c.Subscribe):
            try:
                self._subscribe(command)
            except WorkerClosed:
                self._post(Disconnected(reason="the Mesos adapter is closed"))
            return
        with self._lock:  # bind the command to the current subscription, never a newer one
            subscription = self._subscription
            self._begin(command, lambda: _send_command(subscription, command, self._reader))

    def close(self) -> None:
        """End the subscription and all threads within 4 s.  The framework stays registered."""
        super().close()
        if self._subscription is not None:
            self._subscription.join(_CLOSE_SECONDS)

    def _interrupt_commands(self) -> None:
        self._reader.close()
        self._end_subscription("the Mesos adapter was closed")

    def master_changed(self, leading: str) -> None:
        """End the subscription if it started under a different leader than `leading`.

        The old leader may be partitioned from the other masters and keep the stream open.  This
        method is thread-safe and does not block.
        """
        with self._lock:
            subscription = self._subscription
        if subscription is not None and subscription.initial_leader not in (None, leading):
            self._end_subscription(f"the leading Mesos master is {leading} now")

    def update_framework(self, *, failover_timeout: float, region_aware: bool) -> None:
        """Change the FrameworkInfo.  If it differs, end the subscription: the next one sends it."""
        updated = evolve(
            self._framework, failover_timeout_seconds=failover_timeout, region_aware=region_aware
        )
        if updated != self._framework:
            self._framework = updated
            self._end_subscription("the framework's settings have changed")

    # Subscribing

    def _subscribe(self, command: c.Subscribe) -> None:
        """Replace the current subscription, and queue the start of the new one."""
        self._end_subscription("closed in favour of a new subscription")
        events = SubscriptionEvents(
            self._post,
            lambda offer_ids: self._decline_inverse(subscription, offer_ids),
            lambda status: self._acknowledge_operation(subscription, status),
        )
        subscription = Subscription(
            detector=self._detector,
            framework=self._framework,
            framework_id=command.framework_id,
            suppressed=command.suppressed,
            credentials=self._credentials,
            events=events,
            limits=self._limits,
            tls_identity=self._tls_identity,
        )
        with self._lock:
            superseded = self._subscription
            self._worker.do(lambda: self._start_subscription(subscription, events, superseded))
            self._subscription, self._subscription_events = subscription, events

    def _end_subscription(self, reason: str) -> None:
        """End the current subscription, if any, and post its Disconnected."""
        with self._lock:
            subscription, events = self._subscription, self._subscription_events
        if subscription is not None and events is not None:
            subscription.stop(reason=reason)
            events.post_disconnected(reason)

    def _start_subscription(
        self,
        subscription: Subscription,
        events: SubscriptionEvents,
        superseded: Subscription | None,
    ) -> None:
        """Start `subscription`, after a short wait for the thread of the one that it replaces."""
        if superseded is not None:
            superseded.join(_CLOSE_SECONDS)
        try:
            subscription.start()
        except (OSError, RuntimeError) as error:
            events.post_disconnected(f"could not start the subscription: {error}")

    # Calls

    def _queue_timeout(self, _command: c.Command, /) -> float:
        """Return the seconds for which a command may wait in the queue before it fails."""
        return self._limits.call_seconds

    def _decline_inverse(
        self, subscription: Subscription, offer_ids: Sequence[Mapping[str, Any]]
    ) -> None:
        """Queue a call that declines inverse offers which could not be parsed."""
        logger.debug("declining inverse offers", extra={"offers": [str(o) for o in offer_ids]})

        self._call_best_effort(subscription, subscription.declineInverseOffer, list(offer_ids))

    def _acknowledge_operation(self, subscription: Subscription, status: Mapping[str, Any]) -> None:
        """Acknowledge an operation status.

        Until then, Mesos resends the status and does not consider the agent drained.  The
        controller learns the outcome from the task's next status update.
        """
        id_fields = ("operation_id", "agent_id", "resource_provider_id")
        ids = {name: status[name] for name in id_fields if name in status}
        body = {**ids, "uuid": status["uuid"]["value"]}
        self._call_best_effort(
            subscription, subscription.send_call, "ACKNOWLEDGE_OPERATION_STATUS", body
        )

    def _call_best_effort(
        self, subscription: Subscription, method: Callable[..., None], *arguments: object
    ) -> None:
        """Queue a call, and only log a failure.  Mesos repeats the event that prompted the call."""

        def call() -> None:
            try:
                subscription.call(method, *arguments)
            except (NotSent, AnswerLost) as error:
                logger.debug("a call was not accepted", extra={"reason": str(error)})

        try:
            self._worker.do(call)
        except WorkerClosed:
            logger.debug("the adapter is closed: dropping a call")


def _send_command(
    subscription: Subscription | None, command: c.Command, reader: MasterReader
) -> Event:
    """Send the Mesos call for `command`.  Raises NotSent or AnswerLost."""
    if subscription is None:
        raise NotSent("not subscribed")
    call = subscription.call
    match command:
        case c.Launch(tasks=()):
            # pymesos would decline the offers instead.
            raise NotSent("there is no task to launch")
        case c.Launch(offer_ids=offer_ids, tasks=tasks):
            _launch_tasks(subscription, offer_ids, tasks, reader)
        case c.DestroyVolumes(offer_ids=offer_ids, volumes=volumes, reserved=reserved):
            operations = [
                *offer_operations("DESTROY", "volumes", volumes),
                *offer_operations("UNRESERVE", "resources", reserved),
            ]
            _accept_offers(subscription, offer_ids, operations)
        case c.Decline(offer_ids=offer_ids, refuse_seconds=seconds):
            call(subscription.declineOffer, _ids_json(offer_ids), {"refuse_seconds": seconds})
        case c.AcceptInverseOffers(offer_ids=offer_ids):
            call(subscription.acceptInverseOffers, _ids_json(offer_ids))
        case c.Suppress():
            call(subscription.suppressOffers)
        case c.Revive():
            call(subscription.reviveOffers)
        case c.Acknowledge(status=status):
            # Updates that the master generates have no uuid, and need no acknowledgement.
            if status.uuid:
                call(subscription.acknowledgeStatusUpdate, _acknowledgement(status))
        case c.Reconcile(tasks=tasks):
            # pymesos drops the agent ids, and the master then says UNKNOWN for UNREACHABLE.
            references = [_task_reference(task_id, agent_id) for task_id, agent_id in tasks]
            call(subscription.send_call, "RECONCILE", {"tasks": references})
        case c.Kill(task_id=task_id, agent_id=agent_id, grace_seconds=seconds):
            # pymesos sends no agent id, and a master that has failed over then cannot pass it on.
            policy = {"grace_period": {"nanoseconds": int(seconds * 1e9)}}
            body = {**_task_reference(task_id, agent_id), "kill_policy": policy}
            call(subscription.send_call, "KILL", body)
        case c.Shutdown(executor_id=executor_id, agent_id=agent_id):
            body = {"executor_id": {"value": executor_id}, "agent_id": {"value": agent_id}}
            call(subscription.send_call, "SHUTDOWN", body)
        case c.SendMessage(executor_id=executor_id, agent_id=agent_id, data=data):
            call(
                subscription.sendFrameworkMessage,
                {"value": executor_id},
                {"value": agent_id},
                base64.b64encode(data).decode("ascii"),
            )
        case c.Teardown():
            call(subscription.send_call, "TEARDOWN")
        case _:
            raise NotSent(f"the Mesos adapter does not support {type(command).__name__}")
    return CommandDone(command=command)


def _launch_tasks(
    subscription: Subscription,
    offer_ids: Sequence[str],
    tasks: Sequence[Task],
    reader: MasterReader,
) -> None:
    """Launch `tasks` on the offers, after any reservations and volumes that they need."""
    infos = [task_info(task, subscription.framework_id or "") for task in tasks]
    # Only agents that report the results of operations may get operations with IDs.
    feedback_agents = (
        _agents_with_feedback(reader, tasks) if subscription.operation_feedback else ()
    )
    preparations: list[dict[str, Any]] = []
    for task in tasks:
        operations = offer_operations("RESERVE", "resources", task.reserve)
        operations += offer_operations("CREATE", "volumes", task.create)
        if task.agent_id in feedback_agents:
            operations = [_with_id(operation, task) for operation in operations]
        preparations += operations
    if preparations:
        launch = {"type": "LAUNCH", "launch": {"task_infos": infos}}
        _accept_offers(subscription, offer_ids, [*preparations, launch])
    else:
        subscription.call(subscription.launchTasks, _ids_json(offer_ids), infos)


def _agents_with_feedback(reader: MasterReader, tasks: Sequence[Task]) -> set[str]:
    """Return the agents that support operation feedback, among those where `tasks` need operations.

    The master drops an operation with an id if the agent lacks this capability.  Offers do not list
    capabilities, and an agent restart can change them, so they are read for each launch.
    """
    capable = set()
    try:
        for agent_id in sorted({task.agent_id for task in tasks if task.reserve or task.create}):
            paths = master_paths("/slaves", slave_id=agent_id)
            if _OPERATION_FEEDBACK in reader.read(paths, CapabilitiesParser(agent_id)):
                capable.add(agent_id)
    except Unreadable as error:
        logger.info("operations are sent without ids", extra={"reason": str(error)})
    return capable


def _with_id(operation: Mapping[str, Any], task: Task) -> dict[str, Any]:
    """Return `operation` with an id, so that Mesos reports its result."""
    return {**operation, "id": {"value": f"{operation['type'].lower()}-{task.id}"}}


def _accept_offers(
    subscription: Subscription, offer_ids: Sequence[str], operations: Sequence[dict[str, Any]]
) -> None:
    """Accept the offers with `operations`.  Unused resources may be offered again at once."""
    filters = {"refuse_seconds": 0}
    body = {"offer_ids": _ids_json(offer_ids), "operations": operations, "filters": filters}
    subscription.call(subscription.send_call, "ACCEPT", body)


def _ids_json(values: Sequence[str]) -> list[dict[str, str]]:
    return [{"value": value} for value in values]


def _task_reference(task_id: str, agent_id: str) -> dict[str, Any]:
    reference: dict[str, Any] = {"task_id": {"value": task_id}}
    if agent_id:
        reference["agent_id"] = {"value": agent_id}
    return reference


def _acknowledgement(status: TaskStatus) -> dict[str, Any]:
    """Return the fields with which an ACKNOWLEDGE call identifies the update `status`."""
    return {**_task_reference(status.task_id, status.agent_id), "uuid": status.uuid}
