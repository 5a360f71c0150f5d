"""Reads from the leading Mesos master over HTTP, while it arrives, and from sandboxes on agents.

Follows redirects to the leading master, and knows that masters of different age have things at
different paths.  What a body means is the reading's; nothing here changes anything at the master.
"""

from __future__ import annotations

import contextlib
import json
import re
import time
from collections.abc import Generator, Iterator, Mapping, Sequence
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
from etcdmesos.adapters.mesos.framework import MasterDetector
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
from etcdmesos.cluster.state.commands import Command, ReadLastWords
from etcdmesos.cluster.state.events import Event, LastWordsRead
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.mesos.master_state import (
    AgentReading,
    MasterState,
    QuotaReading,
    StateReading,
    last_words,
    sandbox_of,
)
from etcdmesos.mesos.possible_offers import OffersReading, only_volumes
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.threads import OrderedWorker, Port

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


def _authorization(credentials: Credentials | None) -> Mapping[str, str]:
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
        state = self.read(STATE_PATHS, StateReading(framework_name, role))
        if role != "*":  # which has neither
            with contextlib.suppress(NotThere):
                agents = self.read(AGENTS_PATHS, OffersReading(role))
                state = evolve(state, idle_volumes=only_volumes(agents))
            with contextlib.suppress(Unreadable):  # it only explains what happens
                left = self.read(ROLES_PATHS, QuotaReading(role))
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
                    headers={"Accept": "application/json", **_authorization(self._credentials)},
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


# Reads files in sandboxes, as agents show them over HTTP.
#
# The master says where an agent listens.  Nothing here changes anything anywhere.


SECONDS = 5.0
"""For each question, to the master and to an agent."""
DOWNLOAD = Limits(idle=30.0, total=3600.0)
PIECE_BYTES = 16 * 1024
"""Of a file, in one answer; agents give no more than four times that."""
LOOKED_THROUGH = 16 * PIECE_BYTES
"""Of a file, for lines that are no noise."""
_ANSWER_BYTES = 8 * PIECE_BYTES
"""In JSON a byte may take six."""
_CLOSE_SECONDS = 2.0

_REFUSALS = {
    401: "it rejects -mesos-authentication-principal and its secret",
    403: "its ACL access_sandboxes must allow this request",
    404: "the file is gone",
}
"""What the answers of agents mean, and what can be done about them."""


class Missing(Unreadable):
    """There is no such file: it was not written yet, or Mesos has deleted it."""


@frozen(kw_only=True)
class Piece:
    """Some of a file."""

    text: str
    end: int
    """In bytes: where the file goes on."""


class Sandboxes:
    """Those of one framework.  May be asked by several threads; `close` ends what is under way."""

    def __init__(
        self,
        detector: MasterDetector,
        *,
        credentials: Credentials | None = None,
        tls_identity: IdentityProvider | None = None,
    ) -> None:
        """`tls_identity` we are where Mesos speaks HTTPS."""
        self._detector, self._tls_identity = detector, tls_identity
        self._credentials = credentials
        self._master = MasterReader(
            detector,
            credentials=credentials,
            limits=StateLimits(seconds=SECONDS),
            tls_identity=tls_identity,
        )
        self._cancellation = Cancellation()

    def read(
        self,
        agent_id: str,
        path: str,
        offset: int | None = None,
        noise: re.Pattern[str] | None = None,
    ) -> Piece:
        """PIECE_BYTES of a file from `offset` on, or without one its last whole lines.

        What matches `noise` is left out; if that leaves little, earlier lines come, too.  Raises
        Unreadable, as Missing when there is no such file.
        """
        agent = self._agent(agent_id)
        if offset is not None:
            piece = self._piece(agent, path, offset)
            return evolve(piece, text=_without(noise, piece.text))
        size, _ = self._asked(agent, path, -1)
        begin = max(0, size - PIECE_BYTES)
        last = self._piece(agent, path, begin)
        text = last.text
        while True:
            told = _without(noise, text.partition("\n")[2] if begin else text)
            enough = noise is None or len(told) > PIECE_BYTES // 2
            if enough or not begin or size - begin > LOOKED_THROUGH:
                return evolve(last, text=told)
            end, begin = begin, max(0, begin - PIECE_BYTES)
            data = self._asked(agent, path, begin)[1][: end - begin]
            text = data.decode(errors="replace") + text

    def download(self, agent_id: str, path: str) -> Generator[bytes, None, None]:
        """A whole file, block by block.  Raises Unreadable, also while it is read."""
        agent = self._agent(agent_id)
        try:
            with request(
                "GET",
                f"{agent.url}/files/download?{urlencode({'path': path})}",
                limits=DOWNLOAD,
                headers=_authorization(self._credentials),
                cancellation=self._cancellation,
                tls_identity=self._tls_identity,
            ) as answer:
                _check(agent, answer)
                yield from answer.blocks()
        except (RequestFailed, BadUsage) as error:
            raise _no_answer(agent, error) from error

    def close(self) -> None:
        """Give up what is under way, and what may come.  Does not block."""
        self._master.close()
        self._cancellation.cancel()

    def _agent(self, agent_id: str) -> MasterAddress:
        # Certificates are for names.
        secure = (self._detector.leading() or "").startswith("https://")
        found = self._master.read(agent_paths(agent_id), AgentReading(agent_id, by_name=secure))
        if not found:
            raise Unreadable(f"agent {agent_id} is not connected to the master")
        try:
            return evolve(MasterAddress.parse(found), secure=secure)
        except BadUsage as error:
            raise Unreadable(f"agent {agent_id}: {error}") from None

    def _piece(self, agent: MasterAddress, path: str, offset: int) -> Piece:
        _, data = self._asked(agent, path, offset)
        if len(data) == PIECE_BYTES:  # there is more: the last line may be half of one
            data = data[: data.rfind(b"\n") + 1] or data
        return Piece(text=data.decode(errors="replace"), end=offset + len(data))

    def _asked(self, agent: MasterAddress, path: str, offset: int) -> tuple[int, bytes]:
        """The offset and the data of an agent's answer to /files/read; for the offset -1 that is
        the file's size, and nothing."""
        query = urlencode({"path": path, "offset": offset, "length": PIECE_BYTES})
        try:
            with request(
                "GET",
                f"{agent.url}/files/read?{query}",
                limits=Limits(total=SECONDS),
                headers={"Accept": "application/json", **_authorization(self._credentials)},
                cancellation=self._cancellation,
                tls_identity=self._tls_identity,
            ) as answer:
                _check(agent, answer)
                # Agents pass on bytes that are no text.
                told = json.loads(answer.body(_ANSWER_BYTES).decode("utf-8", "surrogateescape"))
                return int(told["offset"]), told["data"].encode("utf-8", "surrogateescape")
        except (RequestFailed, BadUsage) as error:
            raise _no_answer(agent, error) from error
        except (AttributeError, KeyError, RecursionError, TypeError, ValueError) as error:
            raise Unreadable(f"the response from agent {agent.place} cannot be read") from error


def _no_answer(agent: MasterAddress, error: Exception) -> Unreadable:
    return Unreadable(f"agent {agent.place} does not answer: {error}{untrusted(str(error))}")


def _check(agent: MasterAddress, answer: Response) -> None:
    """Raises Unreadable unless the agent sends the file."""
    if answer.status != 200:
        why = _REFUSALS.get(answer.status) or answer.excerpt()
        kind = Missing if answer.status == 404 else Unreadable
        raise kind(f"agent {agent.place} answered {answer.status}: {why}")


def _without(noise: re.Pattern[str] | None, text: str) -> str:
    return text if noise is None else noise.sub("", text)


class LastWordsReader(Port):
    """A CommandPort: what executors wrote last that never spoke to their agents."""

    carries_out = (ReadLastWords,)
    harmless = carries_out
    close_seconds = _CLOSE_SECONDS

    def __init__(self, sandboxes: Sandboxes, post: Post[Event]) -> None:
        super().__init__(post, OrderedWorker("last-words"))
        self._sandboxes = sandboxes

    def _break_off(self) -> None:
        self._sandboxes.close()

    def _carry_out(self, command: Command) -> Event:
        assert isinstance(command, ReadLastWords)
        status = command.status
        path = f"{sandbox_of(command.framework_id, status.executor_id)}/stderr"
        words = last_words(self._sandboxes.read(status.agent_id, path).text)
        return LastWordsRead(member=command.member, status=status, text=words)
