"""The scheduler's Mesos port: it executes the controller's commands and posts Mesos events.

Commands run in order on one thread.  Each uses the subscription that was current when it was
submitted, and fails if that has ended.  The controller decides when to resubscribe, acknowledge
updates and answer offers.  On its own, the port only declines malformed inverse offers.
"""

import base64
import threading
from collections.abc import Mapping, Sequence
from typing import Any

from attrs import evolve

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.mesos.connection import Limits, Subscription
from etcdmesos.adapters.mesos.events import SubscriptionEvents
from etcdmesos.adapters.mesos.framework import FrameworkDescription
from etcdmesos.adapters.mesos.http import AnswerLost, Credentials, NotSent
from etcdmesos.adapters.mesos.master_detection import MasterDetector
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state.events import (
    CommandDone,
    Disconnected,
    Event,
)
from etcdmesos.loggers import get_logger
from etcdmesos.mesos.operations import operation_reference
from etcdmesos.mesos.tasks import TaskStatus, task_info
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.threads import OrderedWorker, Port, WorkerClosed

logger = get_logger(__name__)

_CLOSE_SECONDS = 2.0


class MesosScheduler(Port):
    """A CommandPort that connects one framework to the leading master.

    Subscribe results in Subscribed, Disconnected or FrameworkRefused within
    `limits.subscribe_seconds` of leaving the queue.  An established subscription ends with exactly
    one Disconnected, which is its last event.

    Any other command results in CommandDone (accepted), CommandFailed (not subscribed, unreachable
    or rejected) or CommandUnknown (response lost).  This takes at most twice `limits.call_seconds`,
    plus name resolution.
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
            self._begin(command, lambda: _send_command(subscription, command))

    def close(self) -> None:
        """End the subscription and all threads within 4 s.  The framework stays registered."""
        super().close()
        if self._subscription is not None:
            self._subscription.join(_CLOSE_SECONDS)

    def _interrupt_commands(self) -> None:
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
        """Queue a call that declines inverse offers which could not be parsed.

        A failure is only logged, because Mesos repeats them.
        """
        logger.debug("declining inverse offers", extra={"offers": [str(o) for o in offer_ids]})

        def call() -> None:
            try:
                subscription.call(subscription.declineInverseOffer, list(offer_ids))
            except (NotSent, AnswerLost) as error:
                logger.debug("a call was not accepted", extra={"reason": str(error)})

        try:
            self._worker.do(call)
        except WorkerClosed:
            logger.debug("the adapter is closed: dropping a call")


def _send_command(subscription: Subscription | None, command: c.Command) -> Event:
    """Send the Mesos call for `command`.  Raises NotSent or AnswerLost."""
    if subscription is None:
        raise NotSent("not subscribed")
    call = subscription.call
    match command:
        case c.Launch(tasks=()):
            # pymesos would decline the offers instead.
            raise NotSent("there is no task to launch")
        case c.Launch(offer_ids=offer_ids, tasks=tasks):
            infos = [task_info(task, subscription.framework_id or "") for task in tasks]
            if command.operations:
                launch = {"type": "LAUNCH", "launch": {"task_infos": infos}}
                _accept_offers(subscription, command, launch)
            else:
                call(subscription.launchTasks, _ids_json(offer_ids), infos)
        case c.DestroyVolumes():
            _accept_offers(subscription, command)
        case c.AcknowledgeOperation(status=result):
            body = {**operation_reference(result.id, result.agent_id), "uuid": result.uuid}
            call(subscription.send_call, "ACKNOWLEDGE_OPERATION_STATUS", body)
        case c.ReconcileOperations(operations=operations):
            references = [operation_reference(*ids) for ids in operations]
            call(subscription.send_call, "RECONCILE_OPERATIONS", {"operations": references})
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


def _accept_offers(
    subscription: Subscription, command: c.Launch | c.DestroyVolumes, *then: dict[str, Any]
) -> None:
    """Send the command's operations, and `then` more.  The rest may be offered again at once."""
    body = {
        "offer_ids": _ids_json(command.offer_ids),
        "operations": [*(operation.to_json() for operation in command.operations), *then],
        "filters": {"refuse_seconds": 0},
    }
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
