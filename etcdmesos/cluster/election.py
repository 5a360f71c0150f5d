"""Which of the schedulers of one name may act: the rules of an election in ZooKeeper.

Every contender has an ephemeral znode, whose name ends in a number that ZooKeeper counts up.  The
contender with the lowest number holds the cluster.  The queue is read again and again, which also
notices a dead connection, and a process that stood still.

An election alone does not keep two schedulers from acting: one may stand still, and not know that
it was replaced.  Whatever that one still does is refused:

- its saves, as the record is written by compare-and-set, and its successor wrote it first;
- its calls to Mesos, as the successor's subscription ended its own (Mesos-Stream-Id);
- its orders, as executors obey none of a lower epoch than the highest they have seen.

etcd knows no schedulers, so its member list is changed only right after a confirmed save.  If the
process stands still between the two, that one call is late, and harmless: it names an exact member,
or adds only a learner.

There is no I/O here: `Election.look` asks questions, and whoever drives it answers them.  What
leadership means is not known here either: events are posted, and the controller decides.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable
from typing import Any, TypeVar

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

T = TypeVar("T")

_LOOKS_PER_TIMEOUT = 6
_SEQUENCE_DIGITS = 10


@frozen
class ListContenders:
    """Answered with the names of the znodes in the queue, in any order."""

    seconds: float
    """How long to wait for the answer; so in the questions below."""


@frozen
class ReadSession:
    """Answered with the session in which the znode `name` lives, None if there is none."""

    name: str
    seconds: float


@frozen
class ReadHolder:
    """Answered with what the contender `name` calls itself, None if it is gone."""

    name: str
    seconds: float


@frozen
class Stand:
    """A znode of ours is to be put into the queue."""


class Refused(EtcdMesosError):
    """ZooKeeper has answered, and does not do what it was asked for."""


Question = ListContenders | ReadSession | ReadHolder | Stand
Look = Generator[Question, Any, T]
"""Yields questions and is sent their answers.  An EtcdMesosError is thrown in where there is
none."""


def queue_of(names: Iterable[str]) -> list[str]:
    """Return the contenders' znodes among `names`, in the order in which they are elected."""
    standing = (name for name in names if name[-_SEQUENCE_DIGITS:].isdecimal())
    return sorted(standing, key=lambda name: int(name[-_SEQUENCE_DIGITS:]))


@define(eq=False)
class Election:
    """One scheduler's part.

    Posts LeadershipGained when first in the queue; LeadershipSuspended when ZooKeeper could not be
    asked, at the latest half the session's time-out after the last answer; LeadershipLost when the
    session expired, or its time-out has passed since the question that was last answered (nobody
    can be elected sooner), also when this process stood still meanwhile.  In between
    LeadershipGained again.  LeaderSeen names another holder at each change.  Who does not lead and
    is refused by ZooKeeper gets LeadershipLost, as nobody else would tell that it never will.
    """

    _name: str
    """What the names of our znodes begin with, and nobody else's."""
    _timeout: Callable[[], float]
    """After how many seconds without a word our session expires."""
    _session: Callable[[], int | None]
    """Our session, None while there is no connection."""
    _clock: Clock
    _post: Post[Event]
    unanswered: str = ""
    """Why ZooKeeper cannot be asked; "" while it answers."""
    _held_in: int | None = None
    """The session in which leadership was gained and not lost since."""
    _suspended: bool = False
    _heard_at: float = 0.0
    """When the last question was asked that was answered."""
    _holder: str | None = None

    def look(self) -> Look[float]:
        """Look how the queue stands; returns after how many seconds to look again."""
        asked_at = self._clock()
        # Before anything is asked: we may have stood still since the last look.
        self._give_up_if_too_late(asked_at)
        try:
            again = yield from self._look_at_queue(asked_at)
        except EtcdMesosError as error:
            reason = str(error)
            if isinstance(error, Refused) and self._held_in is None and reason != self.unanswered:
                self._post(LeadershipLost(reason=reason))
            self._suspend(reason)
            again = False
        return 0.0 if again else self._pause()

    def _pause(self) -> float:
        period = self._timeout() / _LOOKS_PER_TIMEOUT
        if self._held_in is None:
            return period
        return min(period, max(0.0, self._deadline - self._clock()))

    @property
    def _deadline(self) -> float:
        return self._heard_at + self._timeout()

    def _limit(self) -> float:
        """Seconds for one question: a holder has to know soon that there is no answer."""
        limit = self._timeout() / (_LOOKS_PER_TIMEOUT / 2)
        if self._held_in is None:
            return limit
        return max(0.0, min(limit, self._deadline - self._clock()))

    def _look_at_queue(self, asked_at: float) -> Look[bool]:
        """Whether to look again at once."""
        names: list[str] = yield ListContenders(self._limit())
        queue = queue_of(names)
        own = [name for name in queue if name.startswith(self._name)]
        session, mine = yield from self._find_mine(own)
        if self._held_in is not None and (mine is None or session != self._held_in):
            self._lose("its session with ZooKeeper expired, or its election znode was deleted")
        if mine is None:
            yield Stand()
            return True
        self._heard_at, self.unanswered = asked_at, ""
        if queue[0] == mine:
            self._hold(session)
            return False
        return not (yield from self._see(queue[0]))

    def _find_mine(self, own: list[str]) -> Look[tuple[int, str | None]]:
        """(our session, the first of `own` that lives in it).

        A server that is behind may still show what an expired session left.
        """
        for name in own:
            lives_in = yield ReadSession(name, self._limit())
            # Asked for after the answer: what was answered in an earlier session does not count.
            session = self._connected_session()
            if lives_in == session:
                return session, name
        return self._connected_session(), None

    def _connected_session(self) -> int:
        session = self._session()
        if session is None:
            raise EtcdMesosError("the connection to ZooKeeper was lost")
        return session

    # What comes of it

    def _hold(self, session: int) -> None:
        if self._held_in is not None and not self._suspended:
            return
        self._held_in, self._suspended, self._holder = session, False, None
        self._post(LeadershipGained())

    def _see(self, first: str) -> Look[bool]:
        """Whether the holder could be named; it may be gone just now."""
        holder: str | None = yield ReadHolder(first, self._limit())
        if holder is None:
            return False
        if self._held_in is not None:
            self._lose("another scheduler is ahead of it in the election queue")
        if holder != self._holder:
            self._holder = holder
            self._post(LeaderSeen(holder=holder))
        return True

    def _suspend(self, reason: str) -> None:
        self.unanswered = reason
        if self._held_in is None:
            return
        if not self._suspended:
            self._suspended = True
            self._post(LeadershipSuspended(reason=reason))
        self._give_up_if_too_late(self._clock())

    def _give_up_if_too_late(self, now: float) -> None:
        if self._held_in is not None and now >= self._deadline:
            self._lose(f"no answer from ZooKeeper for {self._timeout():g} s")

    def _lose(self, reason: str) -> None:
        self._held_in, self._suspended, self._holder = None, False, None
        self._post(LeadershipLost(reason=reason))
