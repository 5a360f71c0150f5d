"""The events of one subscription, from pymesos' callbacks to the controller's vocabulary.

Callbacks only translate and post; one that cannot be read raises and is skipped by the caller.
Nothing is acknowledged, answered or decided here.
"""

from __future__ import annotations

import base64
import threading
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from attrs import evolve

from etcdmesos.cluster.state.events import (
    AgentLost,
    Disconnected,
    Event,
    ExecutorLost,
    ExecutorSaid,
    FrameworkRefused,
    InverseOfferRescinded,
    InverseOffersReceived,
    OfferRescinded,
    OffersReceived,
    Subscribed,
    TaskUpdated,
)
from etcdmesos.loggers import get_logger
from etcdmesos.mesos.offers import InverseOffer, Offer
from etcdmesos.mesos.tasks import TaskStatus
from etcdmesos.statemachine.ports import Post
from etcdmesos.untrusted_text import truncate_text

logger = get_logger(__name__)

Json = Mapping[str, Any]

OPERATION_REFUSED = ("OPERATION_ERROR", "OPERATION_FAILED", "OPERATION_DROPPED")
"""States of an operation that was not carried out, nor will be."""

MOST_SAID = 256 * 1024
"""Characters of an executor's message, in base64; reports take some thousand."""


class SubscriptionEvents:
    """Posts what one subscription brings; its end exactly once, and nothing after that.

    The methods with Mesos' old names are pymesos' Scheduler interface.
    """

    def __init__(
        self,
        post: Post[Event],
        decline_inverse: Callable[[Sequence[Json]], None],
        acknowledge_operation: Callable[[Json], None] | None = None,
    ) -> None:
        """`decline_inverse` is called with the ids of inverse offers that cannot be read,
        `acknowledge_operation` with the status of every operation that an agent repeats until then.
        Neither may block."""
        self._post = post
        self._decline_inverse = decline_inverse
        self._acknowledge_operation = acknowledge_operation
        self._not_reserved: dict[str, str] = {}
        self._lock = threading.Lock()
        self._ended = False
        self.established = False
        self._refused = False

    def ended(self, reason: str, *, not_ready: bool = False) -> None:
        """The subscription, or the attempt, is over.  Later calls and events are not posted."""
        with self._lock:
            if self._ended:
                return
            self._ended = True
            # An attempt that ended in FrameworkRefused has had its one event.
            if self.established or not self._refused:
                self._post(Disconnected(reason=reason, not_ready=not_ready))

    def _tell(self, event: Event) -> None:
        with self._lock:
            if not self._ended:
                self._post(event)

    # pymesos' callbacks

    def registered(self, driver: Any, _framework_id: Json, master_info: Json) -> None:
        self.reregistered(driver, master_info)

    def reregistered(self, driver: Any, _master_info: Json) -> None:
        event = Subscribed(
            framework_id=driver.framework_id,
            master=driver.master,
            secure=driver.secure,
            principal_refused=driver.principal_refused,
        )
        with self._lock:
            if not self._ended:
                self.established = True
                self._post(event)

    def error(self, _driver: Any, message: str) -> None:
        with self._lock:
            self._refused = True
        self._tell(FrameworkRefused(message=truncate_text(message)))

    def resourceOffers(self, _driver: Any, offers: Sequence[Json]) -> None:  # noqa: N802
        readable: list[Offer] = []
        for offer in offers:
            try:
                readable.append(Offer.from_json(offer))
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
            self._tell(OffersReceived(offers=tuple(readable)))

    def offerRescinded(self, _driver: Any, offer_id: Json) -> None:  # noqa: N802
        self._tell(OfferRescinded(offer_id=offer_id["value"]))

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
            self._tell(InverseOffersReceived(offers=tuple(readable)))
        if unreadable:
            self._decline_inverse(unreadable)

    def inverseOfferRescinded(self, _driver: Any, offer_id: Json) -> None:  # noqa: N802
        self._tell(InverseOfferRescinded(offer_id=str(offer_id["value"])))

    def statusUpdate(self, _driver: Any, status: Json) -> None:  # noqa: N802
        read = TaskStatus.from_json(status)
        if why := self._not_reserved.pop(read.task_id, ""):
            # Mesos itself says only that the task wants more than there is.
            read = evolve(read, message=why)
        self._tell(TaskUpdated(status=read))

    def operationStatusUpdate(self, _driver: Any, _status: Json) -> None:  # noqa: N802
        """Of what was to be reserved for a task.  Its own status follows, and says the rest."""
        status = _status  # programs written for a release know the argument by that name
        if status.get("uuid") and self._acknowledge_operation is not None:
            self._acknowledge_operation(status)
        operation, _, task_id = status.get("operation_id", {}).get("value", "").partition("-")
        if status["state"] in OPERATION_REFUSED:
            said = status.get("message", status["state"])
            # What follows is refused as well, as it needs the first.
            self._not_reserved.setdefault(task_id, f"Mesos refused to {operation} for it: {said}")

    def frameworkMessage(  # noqa: N802
        self, _driver: Any, executor_id: Json, agent_id: Json, data: str
    ) -> None:
        if len(data) > MOST_SAID:
            logger.warning(
                "skipped a message that is too long",
                extra={"executor": executor_id["value"], "characters": len(data)},
            )
            return
        event = ExecutorSaid(
            agent_id=agent_id["value"],
            executor_id=executor_id["value"],
            data=base64.b64decode(data, validate=True),
        )
        self._tell(event)

    def slaveLost(self, _driver: Any, agent_id: Json) -> None:  # noqa: N802
        self._tell(AgentLost(agent_id=agent_id["value"]))

    def executorLost(  # noqa: N802
        self, _driver: Any, executor_id: Json, agent_id: Json, status: int
    ) -> None:
        event = ExecutorLost(
            agent_id=agent_id["value"], executor_id=executor_id["value"], wait_status=int(status)
        )
        self._tell(event)

    def processHeartBeat(self, _driver: Any) -> None:  # noqa: N802
        """Nothing: the connection keeps the deadline."""
