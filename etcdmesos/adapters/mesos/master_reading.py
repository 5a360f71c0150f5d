"""Reads from the leading Mesos master over HTTP, and parses each answer while it arrives.

Follows redirects to the leading master, and knows that masters of different age have things at
different paths.  What a body means is the reading's; nothing here changes anything at the master.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Protocol, TypeVar
from urllib.parse import urlencode

from attrs import evolve, frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.http.client import (
    Cancellation,
    Limits,
    RequestFailed,
    Response,
    request,
)
from etcdmesos.adapters.mesos.http import (
    AnswerLost,
    Credentials,
    MasterAddress,
    NotSent,
    calling,
    perhaps_https,
    remedy,
    untrusted,
)
from etcdmesos.adapters.mesos.master_detection import MasterDetector
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.mesos.master_state import (
    MasterState,
    QuotaParser,
    StateParser,
)
from etcdmesos.mesos.possible_offers import OffersParser, only_volumes

T_co = TypeVar("T_co", covariant=True)
T = TypeVar("T")

STATE_PATHS = ("/state", "/master/state", "/state.json")
"""In this order: masters before 1.8 have the last one, and proxies may pass on only the second."""
SCHEDULE_PATHS = ("/maintenance/schedule", "/master/maintenance/schedule")
ROLES_PATHS = ("/roles", "/master/roles")
AGENTS_PATHS = ("/slaves", "/master/slaves")
FLAGS_PATHS = ("/flags", "/master/flags")
_REDIRECTS_MAX = 3


def agent_paths(agent_id: str) -> tuple[str, ...]:
    """Where a master shows that agent."""
    query = urlencode({"slave_id": agent_id})
    return tuple(f"{path}?{query}" for path in AGENTS_PATHS)


class Unreadable(EtcdMesosError):
    """Nothing could be read; the text says why."""


class NotThere(Unreadable):
    """The master has none of the paths: it is an older one, or no master."""


class Reading(Protocol[T_co]):
    """Makes sense of a body that comes in pieces."""

    def feed(self, data: bytes, /) -> None:
        """Take in the next bytes.  Raises KeyError, TypeError, ValueError or RecursionError, as
        `result` does, when they make no sense."""
        ...

    def result(self) -> T_co:
        """What was read."""
        ...


@frozen(kw_only=True)
class StateLimits:
    """`seconds` for one reading; `body_bytes` of the answer, of which no more than a piece is
    held."""

    seconds: float = 20.0
    body_bytes: int = 1024 * 1024 * 1024


def authorization_header(credentials: Credentials | None) -> Mapping[str, str]:
    """The header for one request: the secret may have changed since the last one."""
    return {} if credentials is None else {"Authorization": credentials.authorization()}


class MasterReader:
    """Reads, one thing at a time; `close` from another thread ends what is under way."""

    def __init__(
        self,
        detector: MasterDetector,
        *,
        credentials: Credentials | None = None,
        limits: StateLimits | None = None,
        tls_identity: IdentityProvider | None = None,
    ) -> None:
        """`tls_identity` is for masters with HTTPS."""
        self._detector = detector
        self._tls_identity = tls_identity
        self._limits = limits or StateLimits()
        self._credentials = credentials
        self._cancellation = Cancellation()

    def read(self, paths: Sequence[str], reading: Reading[T]) -> T:
        """What the leading master has at the first of `paths` that it knows.

        Takes `limits.seconds` at most (resolving the master's name comes on top).  Raises
        Unreadable, as NotThere when it knows none of them.
        """
        try:
            self._feed(paths, reading)
            return reading.result()
        except (NotSent, AnswerLost, BadUsage) as error:
            raise Unreadable(str(error)) from error
        except (AttributeError, KeyError, RecursionError, TypeError, ValueError) as error:
            raise Unreadable(f"the master's state cannot be read: {error!r:.200}") from error

    def state(self, framework_name: str, role: str) -> MasterState:
        """Read the master's state, and the volumes and quota of `role`.  Raises Unreadable."""
        state = self.read(STATE_PATHS, StateParser(framework_name, role))
        if role != "*":  # which has neither
            with contextlib.suppress(NotThere):
                agents = self.read(AGENTS_PATHS, OffersParser(role))
                state = evolve(state, idle_volumes=only_volumes(agents))
            with contextlib.suppress(Unreadable):  # it only explains what happens
                left = self.read(ROLES_PATHS, QuotaParser(role))
                state = evolve(state, quota_left=left)
        return state

    def close(self) -> None:
        """Give up what is under way, and what may come.  Does not block."""
        self._cancellation.cancel()

    def _feed(self, given: Sequence[str], reading: Reading[object]) -> None:
        deadline = time.monotonic() + self._limits.seconds
        leading = self._detector.leading()
        if leading is None:
            raise Unreadable(self._detector.why_none())
        address, paths, redirects = MasterAddress.parse(leading), list(given), 0
        while True:
            with self._asked(address, paths[0], deadline) as answer:
                if answer.status == 200:
                    self._read_body(address, answer, reading)
                    return
                if answer.status == 404 and len(paths) > 1:
                    paths.pop(0)
                elif answer.status == 404:
                    raise NotThere(f"{address} answered {answer.told()}")
                elif answer.status == 307 and redirects < _REDIRECTS_MAX:
                    redirects += 1
                    address = address.redirected(answer.headers.get("location", ""))
                elif answer.status == 307:
                    raise Unreadable(
                        f"redirected more than {_REDIRECTS_MAX} times, last by {address}"
                    )
                else:
                    said = f"{address} answered {answer.told()}"
                    raise Unreadable(said + remedy(answer.status))

    @contextlib.contextmanager
    def _asked(self, address: MasterAddress, path: str, deadline: float) -> Iterator[Response]:
        limits, answered = Limits(total=deadline - time.monotonic()), False
        try:
            with (
                calling(address),
                request(
                    "GET",
                    f"{address.url}{path}",
                    limits=limits,
                    headers={
                        "Accept": "application/json",
                        **authorization_header(self._credentials),
                    },
                    cancellation=self._cancellation,
                    tls_identity=self._tls_identity,
                ) as answer,
            ):
                answered = True
                yield answer
        except NotSent as error:
            raise NotSent(f"{error}{untrusted(str(error))}") from error
        except AnswerLost as error:
            hint = "" if answered else perhaps_https(address, str(error))
            raise AnswerLost(f"{error}{hint}") from error

    def _read_body(
        self, address: MasterAddress, answer: Response, reading: Reading[object]
    ) -> None:
        received = 0
        try:
            for block in answer.blocks():
                received += len(block)
                if received > self._limits.body_bytes:
                    raise Unreadable(
                        f"the state of {address} is larger than {self._limits.body_bytes} bytes"
                    )
                reading.feed(block)
        except RequestFailed as error:
            reason = f"the state of {address} was truncated after {received} bytes: {error}"
            raise Unreadable(reason) from error
