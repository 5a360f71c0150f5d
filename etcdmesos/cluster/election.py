"""These are the rules of the ZooKeeper election that picks the active scheduler of a cluster.

Every scheduler creates an ephemeral znode, whose name ends in a sequence number.  These znodes form
a queue, and the scheduler with the lowest number is active.  Each scheduler polls the queue, which
also detects a dead connection, and a stall of its own process.

An election alone does not keep two schedulers from acting: the active one may stall, and not notice
that it was replaced.  So whatever it does afterwards is rejected:

- Its saves fail, because the record is written by compare-and-set, and its successor wrote first.
- Its calls to Mesos fail, because its successor's subscription replaced its own (Mesos-Stream-Id).
- Its commands to executors are ignored, because they have seen a higher epoch.

etcd does not know about schedulers, so its member list is changed only right after a confirmed
save.  If the process stalls between the two, that one call arrives late.  This is harmless, because
the call names an exact member, or only adds a learner.

This module does no I/O: `Election.poll` yields requests, and an adapter sends back ZooKeeper's
responses.  The election only posts events, and the controller decides what follows from them.
"""

from collections.abc import Callable, Generator, Iterable
from typing import Any

from attrs import define, frozen

from etcdmesos.cluster.state.events import (
    Event,
    LeaderSeen,
    LeadershipGained,
    LeadershipLost,
    LeadershipSuspended,
)
from etcdmesos.errors import EtcdMesosError
from etcdmesos.statemachine.ports import Clock, Post

_POLLS_PER_SESSION_TIMEOUT = 6
_SEQUENCE_DIGITS = 10
"""ZooKeeper appends a number with this many digits to the name of a sequential znode."""


@frozen
class ListContenders:
    """This request returns the names of the znodes in the queue, in any order."""

    seconds: float
    """The request times out after this many seconds.  The requests below have the same field."""


@frozen
class ReadSession:
    """This request returns the session that owns the znode `name`, or None if the znode is gone."""

    name: str
    seconds: float


@frozen
class ReadSchedulerName:
    """This request returns the scheduler's name in the znode `name`, or None if it is gone."""

    name: str
    seconds: float


@frozen
class JoinQueue:
    """This request adds a znode for this scheduler to the queue."""


class RequestRejected(EtcdMesosError):
    """ZooKeeper is reachable, but has rejected a request."""


ElectionRequest = ListContenders | ReadSession | ReadSchedulerName | JoinQueue
type RequestGenerator[T] = Generator[ElectionRequest, Any, T]
"""This generator yields requests, and is sent their responses.  If a request fails, the adapter
throws an EtcdMesosError into it."""


def election_queue(names: Iterable[str]) -> list[str]:
    """Return the contenders' znodes among `names`, in the order in which they are elected."""
    sequential = (name for name in names if name[-_SEQUENCE_DIGITS:].isdecimal())
    return sorted(sequential, key=lambda name: int(name[-_SEQUENCE_DIGITS:]))


@define(eq=False)
class Election:
    """An instance takes part in the election for one scheduler, and posts these events.

    - LeadershipGained: the scheduler is first in the queue, or is confirmed after a suspension.
    - LeadershipSuspended: ZooKeeper does not respond to the active scheduler.  This is posted at
      most half a session timeout after the last response.
    - LeadershipLost: the session has expired, or a session timeout has passed since the last
      successful poll began, even if this process was stalled.  No other scheduler can be elected
      sooner.  A suspended scheduler waits twice as long.  A standby gets this event if ZooKeeper
      rejects its requests, because nothing else would show that it can never become active.
    - LeaderSeen: another scheduler is active.  This is posted whenever its name changes.
    """

    _name: str
    """The names of this scheduler's znodes, and of no others, start with this prefix."""
    _timeout: Callable[[], float]
    """This returns the session timeout in seconds."""
    _session: Callable[[], int | None]
    """This returns the current session's ID, or None while there is no connection."""
    _clock: Clock
    _post: Post[Event]
    last_error: str = ""
    """The last poll failed with this error.  It is "" while ZooKeeper responds."""
    _leading_session: int | None = None
    """Leadership was gained in this session.  It is None while this scheduler does not lead."""
    _suspended: bool = False
    _confirmed_at: float = 0.0
    """The last successful poll began at this time."""
    _other_leader: str | None = None
    """The last LeaderSeen event named this scheduler."""

    def poll(self) -> RequestGenerator[float]:
        """Poll the schedulers' election, post changes, and return the seconds to the next poll."""
        started_at = self._clock()
        # Check this before any request: the process may have been stalled since the last poll.
        self._lose_leadership_if_expired(started_at)
        try:
            repeat_now = yield from self._check_queue(started_at)
        except EtcdMesosError as error:
            reason = str(error)
            is_standby = self._leading_session is None
            if isinstance(error, RequestRejected) and is_standby and reason != self.last_error:
                # Nothing else would show that this standby can never become active.
                self._post(LeadershipLost(reason=reason))
            self._handle_poll_failure(reason)
            repeat_now = False
        return 0.0 if repeat_now else self._poll_delay()

    def _poll_delay(self) -> float:
        """Return the seconds until ZooKeeper is polled again.

        The active scheduler polls no later than the time at which its session could expire.
        """
        interval = self._timeout() / _POLLS_PER_SESSION_TIMEOUT
        if self._leading_session is None:
            return interval
        return min(interval, max(0.0, self._leadership_deadline - self._clock()))

    @property
    def _leadership_deadline(self) -> float:
        """Return the time at which this scheduler gives up, unless ZooKeeper confirms it.

        ZooKeeper can expire the session after one timeout.  A suspended scheduler changes nothing,
        so it waits for two: if the machine of ZooKeeper's leader is off, the other servers need
        about 10 s to notice, and then renew every session.
        """
        return self._confirmed_at + self._timeout() * (2 if self._suspended else 1)

    def _request_timeout(self) -> float:
        """Return the timeout of one request: two poll intervals, or until leadership expires.

        It is short because the active scheduler must notice soon that ZooKeeper does not respond.
        """
        timeout = self._timeout() / (_POLLS_PER_SESSION_TIMEOUT / 2)
        if self._leading_session is None:
            return timeout
        return max(0.0, min(timeout, self._leadership_deadline - self._clock()))

    def _check_queue(self, started_at: float) -> RequestGenerator[bool]:
        """Join the election's znode queue, see who leads, and return whether to repeat at once."""
        names: list[str] = yield ListContenders(self._request_timeout())
        queue = election_queue(names)
        znodes_with_own_name = [name for name in queue if name.startswith(self._name)]
        session, own_znode = yield from self._find_own_znode(znodes_with_own_name)
        if self._leading_session is not None and (
            own_znode is None or session != self._leading_session
        ):
            self._lose_leadership(
                "its session with ZooKeeper expired, or its election znode was deleted"
            )
        if own_znode is None:
            yield JoinQueue()
            return True
        self._confirmed_at = started_at
        self.last_error = ""
        if queue[0] == own_znode:
            self._gain_leadership(session)
            return False
        leader_found = yield from self._identify_leader(queue[0])
        return not leader_found  # If the leader has just left, this scheduler may be next.

    def _find_own_znode(self, candidates: list[str]) -> RequestGenerator[tuple[int, str | None]]:
        """Return the current session, and the first znode in `candidates` that it owns, or None.

        The name is not enough: a server that lags may still list the znode of an expired session.
        """
        for name in candidates:
            owner_session = yield ReadSession(name, self._request_timeout())
            # Read the session after the response, because it may have expired during the request.
            session = self._connected_session()
            if owner_session == session:
                return session, name
        return self._connected_session(), None

    def _connected_session(self) -> int:
        session = self._session()
        if session is None:
            raise EtcdMesosError("the connection to ZooKeeper was lost")
        return session

    def _gain_leadership(self, session: int) -> None:
        """Announce that this scheduler leads, if it was just elected or has regained ZooKeeper."""
        if self._leading_session is not None and not self._suspended:
            return
        self._leading_session = session
        self._suspended = False
        self._other_leader = None
        self._post(LeadershipGained())

    def _identify_leader(self, first_znode: str) -> RequestGenerator[bool]:
        """Read which other scheduler is first in the queue, and post LeaderSeen if it has changed.

        Return False if its znode has just disappeared.
        """
        leader: str | None = yield ReadSchedulerName(first_znode, self._request_timeout())
        if leader is None:
            return False
        if self._leading_session is not None:
            self._lose_leadership("another scheduler is ahead of it in the election queue")
        if leader != self._other_leader:
            self._other_leader = leader
            self._post(LeaderSeen(holder=leader))
        return True

    def _handle_poll_failure(self, reason: str) -> None:
        """Remember the error.  If this scheduler leads, suspend or give up its leadership."""
        self.last_error = reason
        if self._leading_session is None:
            return
        if not self._suspended:
            self._suspended = True
            self._post(LeadershipSuspended(reason=reason))
        self._lose_leadership_if_expired(self._clock())

    def _lose_leadership_if_expired(self, now: float) -> None:
        if self._leading_session is not None and now >= self._leadership_deadline:
            seconds = self._leadership_deadline - self._confirmed_at
            self._lose_leadership(f"no answer from ZooKeeper for {seconds:g} s")

    def _lose_leadership(self, reason: str) -> None:
        self._leading_session = None
        self._suspended = False
        self._other_leader = None
        self._post(LeadershipLost(reason=reason))
