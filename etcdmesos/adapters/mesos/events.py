"""Translates the pymesos callbacks of one subscription into the controller's events.

The callbacks make no decisions.  If an event is malformed, its callback raises, and the caller
skips the event.
"""

import base64
import threading
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from attrs import evolve

from etcdmesos.cluster.state import events as e
from etcdmesos.loggers import get_logger
from etcdmesos.mesos.offers import InverseOffer, Offer
from etcdmesos.mesos.operations import REFUSED, OperationStatus
from etcdmesos.mesos.tasks import TaskStatus
from etcdmesos.statemachine.ports import Post
from etcdmesos.untrusted_text import truncate_text

logger = get_logger(__name__)

Json = Mapping[str, Any]

MAX_MESSAGE_CHARS = 256 * 1024
"""The limit for an executor's base64 message.  A report has a few thousand characters."""


class SubscriptionEvents:
    """Posts the events of one subscription.  Its end is posted once, as the last event.

    The callback methods implement the Scheduler interface of pymesos.
    """

    def __init__(
        self,
        post: Post[e.Event],
        decline_inverse: Callable[[Sequence[Json]], None],
    ) -> None:
        """Store the callbacks, which must not block.

        `decline_inverse` receives the ids of malformed inverse offers.
        """
        self._post = post
        self._decline_inverse = decline_inverse
        self._operation_error_by_task: dict[str, str] = {}
        self._lock = threading.Lock()
        self._ended = False
        # Whether the master has accepted the subscription, and whether it has sent an ERROR.
        self.established = False
        self._refused = False

    def post_disconnected(self, reason: str, *, not_ready: bool = False) -> None:
        """Post Disconnected once, when a subscription ends or fails, and drop all later events."""
        with self._lock:
            if self._ended:
                return
            self._ended = True
            # If the master refused the SUBSCRIBE, FrameworkRefused was posted instead.
            if self.established or not self._refused:
                self._post(e.Disconnected(reason=reason, not_ready=not_ready))

    def _post_unless_ended(self, event: e.Event) -> None:
        """Send `event` to the controller, unless the subscription has ended."""
        with self._lock:
            if not self._ended:
                self._post(event)

    # pymesos' callbacks

    def registered(self, driver: Any, _framework_id: Json, master_info: Json) -> None:
        """Handle the first subscription in the same way as a later one."""
        self.reregistered(driver, master_info)

    def reregistered(self, driver: Any, _master_info: Json) -> None:
        """Tell the controller that the master has accepted the subscription."""
        event = e.Subscribed(
            framework_id=driver.framework_id,
            master=driver.master,
            secure=driver.secure,
            webui_url=driver.webui_url,
            principal_refused=driver.principal_refused,
        )
        with self._lock:
            if not self._ended:
                self.established = True
                self._post(event)

    def error(self, _driver: Any, message: str) -> None:
        """Tell the controller that the master has sent an ERROR event for the framework."""
        with self._lock:
            self._refused = True
        self._post_unless_ended(e.FrameworkRefused(message=truncate_text(message)))

    def resourceOffers(self, _driver: Any, offers: Sequence[Json]) -> None:  # noqa: N802
        readable: list[Offer] = []
        for offer in offers:
            try:
                readable.append(Offer.from_json(offer))
                # The parser drops all of an offer's resources if a label is not valid UTF-8.
                if not readable[-1].resources:
                    logger.warning(
                        "an agent is ignored: its resources have a label that is not UTF-8",
                        extra={"agent": readable[-1].hostname},
                    )
            except Exception as error:
                logger.warning(
                    "skipped an offer that could not be read", extra={"reason": repr(error)}
                )
        if readable:
            self._post_unless_ended(e.OffersReceived(offers=tuple(readable)))

    def offerRescinded(self, _driver: Any, offer_id: Json) -> None:  # noqa: N802
        self._post_unless_ended(e.OfferRescinded(offer_id=offer_id["value"]))

    def inverseOffers(self, _driver: Any, offers: Sequence[Json]) -> None:  # noqa: N802
        readable, unreadable = [], []
        for offer in offers:
            try:
                readable.append(InverseOffer.from_json(offer))
            except (KeyError, TypeError, ValueError) as error:
                unreadable.append(offer["id"])
                logger.warning(
                    "declined an inverse offer that could not be read",
                    extra={"reason": repr(error)},
                )
        if readable:
            self._post_unless_ended(e.InverseOffersReceived(offers=tuple(readable)))
        if unreadable:
            self._decline_inverse(unreadable)

    def inverseOfferRescinded(self, _driver: Any, offer_id: Json) -> None:  # noqa: N802
        self._post_unless_ended(e.InverseOfferRescinded(offer_id=str(offer_id["value"])))

    def statusUpdate(self, _driver: Any, status: Json) -> None:  # noqa: N802
        task_status = TaskStatus.from_json(status)
        if operation_error := self._operation_error_by_task.pop(task_status.task_id, ""):
            # After a failed reservation, Mesos only reports that the task lacks resources.
            task_status = evolve(task_status, message=operation_error)
        self._post_unless_ended(e.TaskUpdated(status=task_status))

    def operationStatusUpdate(self, _driver: Any, status: Json) -> None:  # noqa: N802
        """Post an operation's status, and save the error of a launch's for its task's update."""
        parsed = OperationStatus.from_json(status)
        operation, _, name = parsed.id.partition("-")
        task_id, precedes_launch, _ = name.partition("@")
        if precedes_launch and parsed.state in REFUSED:
            message = status.get("message", parsed.state)
            # Keep the first error.  The task's later operations fail only as a consequence.
            self._operation_error_by_task.setdefault(
                task_id, f"Mesos refused to {operation} for it: {message}"
            )
        self._post_unless_ended(e.OperationUpdated(status=parsed))

    def frameworkMessage(  # noqa: N802
        self, _driver: Any, executor_id: Json, agent_id: Json, data: str
    ) -> None:
        if len(data) > MAX_MESSAGE_CHARS:
            logger.warning(
                "skipped a message that is too long",
                extra={"executor": executor_id["value"], "characters": len(data)},
            )
            return
        event = e.ExecutorSaid(
            agent_id=agent_id["value"],
            executor_id=executor_id["value"],
            data=base64.b64decode(data, validate=True),
        )
        self._post_unless_ended(event)

    def slaveLost(self, _driver: Any, agent_id: Json) -> None:  # noqa: N802
        self._post_unless_ended(e.AgentLost(agent_id=agent_id["value"]))

    def executorLost(  # noqa: N802
        self, _driver: Any, executor_id: Json, agent_id: Json, status: int
    ) -> None:
        event = e.ExecutorLost(
            agent_id=agent_id["value"], executor_id=executor_id["value"], wait_status=int(status)
        )
        self._post_unless_ended(event)

    def processHeartBeat(self, _driver: Any) -> None:  # noqa: N802
        """Do nothing.  The connection tracks the heartbeat deadline."""
