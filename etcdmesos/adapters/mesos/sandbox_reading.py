"""Reads files in sandboxes through the agents' HTTP interface, and changes nothing.

The master tells where each agent listens.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Generator
from typing import Any, TypeVar
from urllib.parse import urlencode

from attrs import evolve, frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.http.client import Cancellation, Limits, RequestFailed, Response, request
from etcdmesos.adapters.mesos.http import Credentials, MasterAddress, untrusted
from etcdmesos.adapters.mesos.master_detection import MasterDetector
from etcdmesos.adapters.mesos.master_reading import (
    MasterReader,
    StateLimits,
    Unreadable,
    agent_paths,
    authorization_header,
)
from etcdmesos.cluster.state.commands import Command, ListSandbox, ReadLastWords
from etcdmesos.cluster.state.events import Event, LastWordsRead, SandboxListed
from etcdmesos.errors import BadUsage
from etcdmesos.mesos.master_state import AgentAddressParser, summarize_stderr, virtual_sandbox_path
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.threads import OrderedWorker, Port

T = TypeVar("T")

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

    def entries(self, agent_id: str, path: str) -> tuple[str, ...]:
        """Return the names in a folder.  Raises Unreadable, as Missing for an unknown path."""
        query = urlencode({"path": path})
        return self._get_json(self._agent(agent_id), f"/files/browse?{query}", _parse_listing)

    def download(self, agent_id: str, path: str) -> Generator[bytes, None, None]:
        """A whole file, block by block.  Raises Unreadable, also while it is read."""
        agent = self._agent(agent_id)
        try:
            with request(
                "GET",
                f"{agent.url}/files/download?{urlencode({'path': path})}",
                limits=DOWNLOAD,
                headers=authorization_header(self._credentials),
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
        found = self._master.read(
            agent_paths(agent_id), AgentAddressParser(agent_id, by_name=secure)
        )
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
        return self._get_json(agent, f"/files/read?{query}", _parse_piece)

    def _get_json(self, agent: MasterAddress, target: str, parse: Callable[[Any], T]) -> T:
        """Request `target` from the agent, and `parse` its JSON.  Raises Unreadable."""
        try:
            with request(
                "GET",
                f"{agent.url}{target}",
                limits=Limits(total=SECONDS),
                headers={"Accept": "application/json", **authorization_header(self._credentials)},
                cancellation=self._cancellation,
                tls_identity=self._tls_identity,
            ) as answer:
                _check(agent, answer)
                # Agents pass on bytes that are no text.
                text = answer.body(_ANSWER_BYTES).decode("utf-8", "surrogateescape")
                return parse(json.loads(text))
        except (RequestFailed, BadUsage) as error:
            raise _no_answer(agent, error) from error
        except (AttributeError, KeyError, RecursionError, TypeError, ValueError) as error:
            raise Unreadable(f"the response from agent {agent.place} cannot be read") from error


def _parse_piece(body: Any) -> tuple[int, bytes]:
    return int(body["offset"]), body["data"].encode("utf-8", "surrogateescape")


def _parse_listing(body: Any) -> tuple[str, ...]:
    return tuple(entry["path"].rpartition("/")[2] for entry in body)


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

    def _interrupt_commands(self) -> None:
        self._sandboxes.close()

    def _carry_out(self, command: Command) -> Event:
        assert isinstance(command, ReadLastWords)
        status = command.status
        path = f"{virtual_sandbox_path(command.framework_id, status.executor_id)}/stderr"
        words = summarize_stderr(self._sandboxes.read(status.agent_id, path).text)
        return LastWordsRead(member=command.member, status=status, text=words)


class SandboxLister(Port):
    """A CommandPort that lists the sandboxes of exited members."""

    carries_out = (ListSandbox,)
    harmless = carries_out
    close_seconds = _CLOSE_SECONDS

    def __init__(self, sandboxes: Sandboxes, post: Post[Event]) -> None:
        super().__init__(post, OrderedWorker("sandbox-listing"))
        self._sandboxes = sandboxes

    def _interrupt_commands(self) -> None:
        self._sandboxes.close()

    def _carry_out(self, command: Command) -> Event:
        assert isinstance(command, ListSandbox)
        entries = self._sandboxes.entries(command.agent_id, command.path)
        return SandboxListed(task_id=command.task_id, entries=entries)
