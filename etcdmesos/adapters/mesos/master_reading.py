"""Reads from the leading Mesos master over HTTP, and parses each response while it arrives.

The reader follows redirects, and tries the paths that different Mesos versions use.  The caller
supplies the parser.  No request changes anything at the master.
"""

import contextlib
import math
import time
from collections.abc import Iterator, Mapping, Sequence
from email.utils import parsedate_to_datetime
from typing import Protocol
from urllib.parse import urlencode

from attrs import evolve, frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.http.client import (
    Cancellation,
    Limits,
    RequestFailed,
    Response,
    Silent,
    request,
)
from etcdmesos.adapters.http.connecting import SILENT_SECONDS
from etcdmesos.adapters.mesos.http import (
    AnswerLost,
    Credentials,
    MasterAddress,
    NotSent,
    certificate_hint,
    credentials_hint,
    https_hint,
    translate_request_errors,
)
from etcdmesos.adapters.mesos.master_detection import FixedMaster, MasterDetector
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.mesos.master_state import MasterState, QuotaParser, StateParser
from etcdmesos.mesos.possible_offers import OffersParser, only_volumes

MAX_TASKS = 10_000
"""This includes a cluster's completed tasks, of which a master remembers 1000 by default."""
_REDIRECTS_MAX = 3
_RETRY_SECONDS = 0.5


def master_paths(path: str, **query: str | int) -> tuple[str, ...]:
    """Return the paths to try for an endpoint, in order.  Proxies may only forward the second."""
    target = f"{path}?{urlencode(query, errors='replace')}" if query else path
    return (target, f"/master{target}")


STATE_PATHS = (*master_paths("/state"), "/state.json")  # Mesos < 1.8 has the last
SUMMARY_PATHS = master_paths("/state-summary")
SCHEDULE_PATHS = master_paths("/maintenance/schedule")
ROLES_PATHS = master_paths("/roles")
AGENTS_PATHS = master_paths("/slaves")
FLAGS_PATHS = master_paths("/flags")


class Unreadable(EtcdMesosError):
    """A read from a master or agent failed.  The message says why."""


class NotThere(Unreadable):
    """Every path returned 404: the master is too old, or the server is not a master."""


class _NoLeader(Unreadable):
    """The masters have no leader at the moment."""


class _LeaderSilent(Unreadable):
    """ZooKeeper or a redirect has named a leader whose machine is off."""


class StreamingParser[T](Protocol):
    """Parses a response body block by block."""

    def feed(self, data: bytes, /) -> None:
        """Parse the next block.

        On malformed input, this and `result` raise KeyError, TypeError, ValueError or
        RecursionError.
        """
        ...

    def result(self) -> T:
        """Return the parsed value."""
        ...


@frozen(kw_only=True)
class StateLimits:
    """The timeout and maximum body size of one read.  The body is streamed, not buffered."""

    seconds: float = 20.0
    body_bytes: int = 1024 * 1024 * 1024


def authorization_header(credentials: Credentials | None) -> Mapping[str, str]:
    """Build the Authorization header.  Call this per request, because the secret may change."""
    return {} if credentials is None else {"Authorization": credentials.authorization()}


class MasterReader:
    """Reads from the leading master.  Any thread may `read` or `close`, but only one `state`."""

    def __init__(
        self,
        detector: MasterDetector,
        *,
        credentials: Credentials | None = None,
        limits: StateLimits | None = None,
        tls_identity: IdentityProvider | None = None,
    ) -> None:
        self._detector = detector
        self._tls_identity = tls_identity
        self._limits = limits or StateLimits()
        self._credentials = credentials
        self._cancellation = Cancellation()
        self._response_date = ""
        """The Date header of the last response, which shows the master's clock."""

    def read[T](self, paths: Sequence[str], parser: StreamingParser[T]) -> T:
        """Fetch and parse the first of `paths` that exists on the leading master.

        Takes at most `limits.seconds`, plus name resolution.  Raises Unreadable, or its subclass
        NotThere if no path exists.
        """
        try:
            self._fetch_from_leader(paths, parser)
            return parser.result()
        except (NotSent, AnswerLost, BadUsage) as error:
            raise Unreadable(str(error)) from error
        except (AttributeError, KeyError, RecursionError, TypeError, ValueError) as error:
            raise Unreadable(f"the master's state cannot be read: {error!r:.200}") from error

    def state(self, framework_name: str, role: str) -> MasterState:
        """Read the master's state, and the volumes and quota of `role`.  Raises Unreadable."""
        state = self.read(STATE_PATHS, StateParser(framework_name, role))
        state = state.without_overdue_agents(self.master_time())
        if role == "*":  # the default role has no volumes or quota
            return evolve(state, may_hide_volumes=False)
        with contextlib.suppress(NotThere):
            agents = self.read(AGENTS_PATHS, OffersParser(role))
            state = evolve(state, idle_volumes=only_volumes(agents))
        roles = QuotaParser(role)
        with contextlib.suppress(Unreadable):  # the quota is only used for diagnostics
            state = evolve(state, quota_left=self.read(ROLES_PATHS, roles))
        # If we may view our own role, the hidden reservations belong to other roles.
        return evolve(state, may_hide_volumes=False) if roles.saw_role else state

    def master_time(self) -> float:
        """Return the Unix time of the last response on the master's clock, or 0 if it had none."""
        try:
            return parsedate_to_datetime(self._response_date).timestamp()
        except ValueError:
            return 0.0

    def close(self) -> None:
        """Cancel the current read and all future reads, without blocking."""
        self._cancellation.cancel()

    def _fetch_from_leader(self, paths: Sequence[str], parser: StreamingParser[object]) -> None:
        """Fetch from the leader.  If its machine is off, wait for the masters to elect another."""
        deadline = time.monotonic() + self._limits.seconds
        is_electing = False
        while True:
            try:
                return self._fetch(paths, parser, deadline)
            except (_LeaderSilent, _NoLeader) as error:
                is_electing |= isinstance(error, _LeaderSilent)
                is_late = time.monotonic() + 2 * _RETRY_SECONDS > deadline
                if is_late or self._cancellation.cancelled or not is_electing:
                    raise
            time.sleep(_RETRY_SECONDS)

    def _fetch(
        self, candidate_paths: Sequence[str], parser: StreamingParser[object], deadline: float
    ) -> None:
        """Stream a response into `parser`.  Follow redirects, and try the next path after a 404."""
        leading = self._detector.leader_address()
        if leading is None:
            raise _NoLeader(self._detector.no_leader_reason())
        address = MasterAddress.parse(leading)
        paths = list(candidate_paths)
        redirects = 0
        while True:
            with self._get(address, paths[0], deadline, redirects) as response:
                if response.status == 200:
                    self._response_date = response.headers.get("date", "")
                    self._read_body(address, response, parser)
                    return
                if response.status == 404 and len(paths) > 1:
                    paths.pop(0)
                elif response.status == 404:
                    raise NotThere(f"{address} answered {response.summary()}")
                elif response.status == 307 and redirects < _REDIRECTS_MAX:
                    redirects += 1
                    address = address.redirect_target(response.headers.get("location", ""))
                elif response.status == 307:
                    raise Unreadable(
                        f"redirected more than {_REDIRECTS_MAX} times, last by {address}"
                    )
                else:
                    message = f"{address} answered {response.summary()}"
                    error_class = _NoLeader if response.status == 503 else Unreadable
                    raise error_class(message + credentials_hint(response.status))

    @contextlib.contextmanager
    def _get(
        self, address: MasterAddress, path: str, deadline: float, redirects: int
    ) -> Iterator[Response]:
        """Send a GET request and yield its response.  Add TLS hints to connection errors."""
        may_change = redirects > 0 or not isinstance(self._detector, FixedMaster)
        connect = SILENT_SECONDS if may_change else math.inf
        limits = Limits(total=deadline - time.monotonic(), connect=connect)
        answered = False
        try:
            with (
                translate_request_errors(address),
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
                ) as response,
            ):
                answered = True
                yield response
        except NotSent as error:
            if may_change and isinstance(error.__cause__, Silent):
                raise _LeaderSilent(str(error)) from error
            raise NotSent(f"{error}{certificate_hint(str(error))}") from error
        except AnswerLost as error:
            hint = "" if answered else https_hint(address, str(error))
            raise AnswerLost(f"{error}{hint}") from error

    def _read_body(
        self, address: MasterAddress, response: Response, parser: StreamingParser[object]
    ) -> None:
        received = 0
        try:
            for block in response.blocks():
                received += len(block)
                if received > self._limits.body_bytes:
                    raise Unreadable(
                        f"the state of {address} is larger than {self._limits.body_bytes} bytes"
                    )
                parser.feed(block)
        except RequestFailed as error:
            reason = f"the state of {address} was truncated after {received} bytes: {error}"
            raise Unreadable(reason) from error
