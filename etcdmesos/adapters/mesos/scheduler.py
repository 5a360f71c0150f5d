"""The Mesos scheduler port: carries out the controller's Mesos commands, posts what Mesos says.

Commands run on one thread, in the order they were submitted, each under the subscription that was
current at that moment: after it ended they fail, and never slip into a newer one.  Subscribing
again, acknowledging, answering offers: all of that is the controller's to command.  Done here
unasked is only to decline inverse offers that cannot be read, and to acknowledge operations.
"""

from __future__ import annotations

import base64
import threading
from collections.abc import Callable, Mapping, Sequence
from typing import Any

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
    agent_paths,
)
from etcdmesos.cluster.state.commands import (
    AcceptInverseOffers,
    Acknowledge,
    Command,
    Decline,
    DestroyVolumes,
    Kill,
    Launch,
    Reconcile,
    Revive,
    SendMessage,
    Shutdown,
    Subscribe,
    Suppress,
    Teardown,
)
from etcdmesos.cluster.state.events import (
    CommandDone,
    Disconnected,
    Event,
)
from etcdmesos.loggers import get_logger
from etcdmesos.mesos.master_state import CapabilitiesParser
from etcdmesos.mesos.resources import Resource
from etcdmesos.mesos.tasks import Task, TaskStatus, task_info
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.threads import OrderedWorker, Port, WorkerClosed

logger = get_logger(__name__)

_CLOSE_SECONDS = 2.0
_OPERATION_FEEDBACK = "AGENT_OPERATION_FEEDBACK"


class MesosScheduler(Port):
    """A CommandPort for one framework.

    Subscribe ends in Subscribed, Disconnected or FrameworkRefused, within
    `limits.subscribe_seconds` of its turn.  Every other command ends, within twice
    `limits.call_seconds` of being submitted, in CommandDone (the master took the call),
    CommandFailed (not subscribed, not reached, refused) or CommandUnknown (the answer was lost).
    Resolving the master's name, if it is no address, comes on top; and for a launch that reserves
    resources, half of `limits.call_seconds` for each agent, to read its capabilities.

    An established subscription ends in exactly one Disconnected, after which nothing of it is
    posted any more.
    """

    carries_out = (
        Subscribe,
        Launch,
        DestroyVolumes,
        Decline,
        AcceptInverseOffers,
        Suppress,
        Revive,
        Acknowledge,
        Reconcile,
        Kill,
        Shutdown,
        SendMessage,
        Teardown,
    )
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
        """Connects to nothing yet: that takes a Subscribe.  `tls_identity` is for masters with
        HTTPS."""
        super().__init__(post, OrderedWorker("mesos-calls"))
        self._tls_identity = tls_identity
        self._detector = detector
        self._framework = framework
        self._credentials = credentials
        self._limits = limits or Limits()
        reading = StateLimits(seconds=self._limits.call_seconds / 2)
        self._reader = MasterReader(
            detector, credentials=credentials, limits=reading, tls_identity=tls_identity
        )
        self._lock = threading.Lock()
        self._subscription: Subscription | None = None
        self._subscription_events: SubscriptionEvents | None = None

    def submit(self, command: Command, /) -> None:
        """Begin `command`.  Returns at once and does not raise."""
        if isinstance(command, Subscribe):
            try:
                self._subscribe(command)
            except WorkerClosed:
                self._post(Disconnected(reason="the Mesos adapter is closed"))
            return
        with self._lock:  # so that none slips into a newer subscription
            subscription = self._subscription
            self._begin(command, lambda: _call(subscription, command, self._reader))

    def close(self) -> None:
        """End the subscription, not the framework, and all threads.  Takes 4 s at the very most."""
        super().close()
        if self._subscription is not None:
            self._subscription.join(_CLOSE_SECONDS)

    def _interrupt_commands(self) -> None:
        self._reader.close()
        self._end("the Mesos adapter was closed")

    def master_changed(self, leading: str) -> None:
        """End a subscription that was begun when another master than `leading` (host:port) led.

        The old one may live on, cut off from the others.  Callable from any thread, at once.
        """
        with self._lock:
            subscription = self._subscription
        if subscription is not None and subscription.leading not in (None, leading):
            self._end(f"the leading Mesos master is {leading} now")

    # Subscribing

    def _subscribe(self, command: Subscribe) -> None:
        self._end("closed in favour of a new subscription")
        events = SubscriptionEvents(
            self._post,
            lambda offer_ids: self._decline_inverse(subscription, offer_ids),
            lambda status: self._acknowledge_operation(subscription, status),
        )
        subscription = Subscription(
            detector=self._detector,
            framework=self._framework,
            framework_id=command.framework_id,
            credentials=self._credentials,
            events=events,
            limits=self._limits,
            tls_identity=self._tls_identity,
        )
        with self._lock:
            superseded = self._subscription
            self._worker.do(lambda: self._start(subscription, events, superseded))
            self._subscription, self._subscription_events = subscription, events

    def _end(self, reason: str) -> None:
        """End the current subscription, if any, and post its Disconnected."""
        with self._lock:
            subscription, events = self._subscription, self._subscription_events
        if subscription is not None and events is not None:
            subscription.stop(reason=reason)
            events.ended(reason)

    def _start(
        self,
        subscription: Subscription,
        events: SubscriptionEvents,
        superseded: Subscription | None,
    ) -> None:
        if superseded is not None:
            superseded.join(_CLOSE_SECONDS)
        try:
            subscription.start()
        except (OSError, RuntimeError) as error:
            events.ended(f"could not start the subscription: {error}")

    # Calls

    def _queue_timeout(self, _command: Command, /) -> float:
        return self._limits.call_seconds

    def _decline_inverse(
        self, subscription: Subscription, offer_ids: Sequence[Mapping[str, Any]]
    ) -> None:
        logger.debug("declining inverse offers", extra={"offers": [str(o) for o in offer_ids]})

        self._call_quietly(subscription, subscription.declineInverseOffer, list(offer_ids))

    def _acknowledge_operation(self, subscription: Subscription, status: Mapping[str, Any]) -> None:
        """Mesos repeats it until then, and does not call its agent drained.  How it went is in the
        status of the task that follows."""
        named = ("operation_id", "agent_id", "resource_provider_id")
        about = {name: status[name] for name in named if name in status}
        body = {**about, "uuid": status["uuid"]["value"]}
        self._call_quietly(
            subscription, subscription.send_call, "ACKNOWLEDGE_OPERATION_STATUS", body
        )

    def _call_quietly(
        self, subscription: Subscription, method: Callable[..., None], *arguments: object
    ) -> None:
        """A call that Mesos asks for again if it does not arrive."""

        def call() -> None:
            try:
                subscription.call(method, *arguments)
            except (NotSent, AnswerLost) as error:
                logger.debug("a call was not accepted", extra={"reason": str(error)})

        try:
            self._worker.do(call)
        except WorkerClosed:
            logger.debug("the adapter is closed: dropping a call")


def _call(subscription: Subscription | None, command: Command, reader: MasterReader) -> Event:
    """Make the call that `command` stands for.  Raises NotSent or AnswerLost."""
    if subscription is None:
        raise NotSent("not subscribed")
    call = subscription.call
    match command:
        case Launch(tasks=()):
            # pymesos would decline the offers instead.
            raise NotSent("there is no task to launch")
        case Launch(offer_ids=offer_ids, tasks=tasks):
            infos = [task_info(task, subscription.framework_id or "") for task in tasks]
            capable = _with_feedback(reader, tasks) if subscription.operation_feedback else ()
            first = [
                _with_id(operation, task) if task.agent_id in capable else operation
                for task in tasks
                for operation in (
                    *_operation("RESERVE", "resources", task.reserve),
                    *_operation("CREATE", "volumes", task.create),
                )
            ]
            if not first:
                call(subscription.launchTasks, _ids(offer_ids), infos)
            else:
                launch = {"type": "LAUNCH", "launch": {"task_infos": infos}}
                _accept(subscription, offer_ids, [*first, launch])
        case DestroyVolumes(offer_ids=offer_ids, volumes=volumes, reserved=reserved):
            operations = [
                *_operation("DESTROY", "volumes", volumes),
                *_operation("UNRESERVE", "resources", reserved),
            ]
            _accept(subscription, offer_ids, operations)
        case Decline(offer_ids=offer_ids, refuse_seconds=seconds):
            call(subscription.declineOffer, _ids(offer_ids), {"refuse_seconds": seconds})
        case AcceptInverseOffers(offer_ids=offer_ids):
            call(subscription.acceptInverseOffers, _ids(offer_ids))
        case Suppress():
            call(subscription.suppressOffers)
        case Revive():
            call(subscription.reviveOffers)
        case Acknowledge(status=status):
            # Without a uuid there is nothing to acknowledge: the master speaks for itself.
            if status.uuid:
                call(subscription.acknowledgeStatusUpdate, _acknowledgement(status))
        case Reconcile(tasks=tasks):
            # pymesos drops the agent ids, and the master then says UNKNOWN for UNREACHABLE.
            listed = [_task_on_agent(task_id, agent_id) for task_id, agent_id in tasks]
            call(subscription.send_call, "RECONCILE", {"tasks": listed})
        case Kill(task_id=task_id, agent_id=agent_id, grace_seconds=seconds):
            # pymesos sends no agent id, and a master that has failed over then cannot pass it on.
            policy = {"grace_period": {"nanoseconds": int(seconds * 1e9)}}
            body = {**_task_on_agent(task_id, agent_id), "kill_policy": policy}
            call(subscription.send_call, "KILL", body)
        case Shutdown(executor_id=executor_id, agent_id=agent_id):
            body = {"executor_id": {"value": executor_id}, "agent_id": {"value": agent_id}}
            call(subscription.send_call, "SHUTDOWN", body)
        case SendMessage(executor_id=executor_id, agent_id=agent_id, data=data):
            call(
                subscription.sendFrameworkMessage,
                {"value": executor_id},
                {"value": agent_id},
                base64.b64encode(data).decode("ascii"),
            )
        case Teardown():
            call(subscription.send_call, "TEARDOWN")
        case _:
            raise NotSent(f"the Mesos adapter does not support {type(command).__name__}")
    return CommandDone(command=command)


def _operation(kind: str, what: str, resources: Sequence[Resource]) -> list[dict[str, Any]]:
    """One operation on all `resources`; none if there are none."""
    if not resources:
        return []
    return [{"type": kind, kind.lower(): {what: [one.to_json() for one in resources]}}]


def _with_feedback(reader: MasterReader, tasks: Sequence[Task]) -> set[str]:
    """The agents, of those where `tasks` need operations, that are known to report on operations.

    The master drops an operation that has an id if its agent cannot.  Offers do not show an agent's
    capabilities, and these change when it is restarted, so they are read for each launch.
    """
    capable = set()
    try:
        for agent_id in sorted({task.agent_id for task in tasks if task.reserve or task.create}):
            capabilities = reader.read(agent_paths(agent_id), CapabilitiesParser(agent_id))
            if _OPERATION_FEEDBACK in capabilities:
                capable.add(agent_id)
    except Unreadable as error:
        logger.info("operations are sent without ids", extra={"reason": str(error)})
    return capable


def _with_id(operation: Mapping[str, Any], task: Task) -> dict[str, Any]:
    """`operation` with an id, so that Mesos reports its result."""
    return {**operation, "id": {"value": f"{operation['type'].lower()}-{task.id}"}}


def _accept(
    subscription: Subscription, offer_ids: Sequence[str], operations: Sequence[dict[str, Any]]
) -> None:
    """What is left of the offers comes again at once."""
    filters = {"refuse_seconds": 0}
    body = {"offer_ids": _ids(offer_ids), "operations": operations, "filters": filters}
    subscription.call(subscription.send_call, "ACCEPT", body)


def _ids(values: Sequence[str]) -> list[dict[str, str]]:
    return [{"value": value} for value in values]


def _task_on_agent(task_id: str, agent_id: str) -> dict[str, Any]:
    named: dict[str, Any] = {"task_id": {"value": task_id}}
    if agent_id:
        named["agent_id"] = {"value": agent_id}
    return named


def _acknowledgement(status: TaskStatus) -> dict[str, Any]:
    return {**_task_on_agent(status.task_id, status.agent_id), "uuid": status.uuid}
