"""Reads files in sandboxes through the agents' HTTP interface, and changes nothing.

Each agent's address is looked up at the master.
"""

import json
import math
import re
from collections.abc import Callable, Generator
from typing import Any
from urllib.parse import urlencode

from attrs import evolve, frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.http.client import Cancellation, Limits, RequestFailed, Response, request
from etcdmesos.adapters.mesos.http import Credentials, MasterAddress, certificate_hint
from etcdmesos.adapters.mesos.master_detection import MasterDetector
from etcdmesos.adapters.mesos.master_reading import (
    MasterReader,
    StateLimits,
    Unreadable,
    authorization_header,
    master_paths,
)
from etcdmesos.cluster.state.commands import Command, ListSandbox, ReadLastWords
from etcdmesos.cluster.state.events import Event, LastWordsRead, SandboxListed
from etcdmesos.errors import BadUsage
from etcdmesos.mesos.master_state import AgentAddressParser, summarize_stderr, virtual_sandbox_path
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.threads import OrderedWorker, Port

REQUEST_TIMEOUT = 5.0
"""Seconds allowed for each request to the master or an agent."""


DOWNLOAD_LIMITS = Limits(idle=30.0, total=math.inf)


CHUNK_BYTES = 16 * 1024
"""The bytes of a file that one request reads.  Agents return at most four times as much."""


MAX_TAIL_SCAN_BYTES = 16 * CHUNK_BYTES
"""How far back from the end of a file to search for lines that are not noise."""


_MAX_RESPONSE_BYTES = 8 * CHUNK_BYTES
"""The response size limit.  JSON escaping can expand one byte to six."""


_STATUS_HINTS = {
    401: "it rejects -mesos-authentication-principal and its secret",
    403: "its ACL access_sandboxes must allow this request",
    404: "the file is gone",
}
"""An explanation for each HTTP error status of an agent."""

LOG_FILES = {"executor": "stderr", "etcd": "etcd.log"}
"""The name of each process's log file in the sandbox."""
NOISE_LINES = re.compile(
    r".*(?:lease_revoke:<id:0+ ?>.*lease not found"
    r'|cannot find a user for permission check","user-name":"").*\n'
)
"""Lines of etcd's log that are left out, because they would hide the rest.

etcd logs one for each write probe.  If it has users, it also logs every anonymous request, and a
grpc-proxy sends 20 of those per second.
"""


class SandboxFileMissing(Unreadable):
    """There is no such file: it was not written yet, or Mesos has deleted it."""


@frozen(kw_only=True)
class FileChunk:
    """A part of a file."""

    text: str
    end: int
    """The byte offset at which the next chunk starts."""


class Sandboxes:
    """Reads a framework's sandboxes.  Thread-safe, and `close` cancels reads in progress."""

    def __init__(
        self,
        detector: MasterDetector,
        *,
        credentials: Credentials | None = None,
        tls_identity: IdentityProvider | None = None,
    ) -> None:
        self._detector = detector
        self._tls_identity = tls_identity
        self._credentials = credentials
        self._master = MasterReader(
            detector,
            credentials=credentials,
            limits=StateLimits(seconds=REQUEST_TIMEOUT),
            tls_identity=tls_identity,
        )
        self._cancellation = Cancellation()

    def read(
        self,
        agent_id: str,
        path: str,
        offset: int | None = None,
        noise: re.Pattern[str] | None = None,
    ) -> FileChunk:
        """Read one chunk of a file from `offset`, or its last whole lines if `offset` is None.

        Text that matches `noise` is removed.  If little of the tail remains, earlier lines are
        added.  Raises Unreadable, or its subclass SandboxFileMissing if the file does not exist.
        """
        agent = self._agent_address(agent_id)
        if offset is not None:
            chunk = self._read_chunk(agent, path, offset)
            return evolve(chunk, text=_strip_noise(noise, chunk.text))
        return self._read_tail(agent, path, noise)

    def _read_tail(
        self, agent: MasterAddress, path: str, noise: re.Pattern[str] | None
    ) -> FileChunk:
        """Read a file's last whole lines without `noise`, going further back if little remains."""
        # The offset -1 asks for the file's size.
        size, _ = self._read_bytes(agent, path, -1)
        begin = max(0, size - CHUNK_BYTES)
        last_chunk = self._read_chunk(agent, path, begin)
        text = last_chunk.text
        while True:
            # Drop the first line, which may be partial, unless it starts the file.
            filtered = _strip_noise(noise, text.partition("\n")[2] if begin else text)
            enough = noise is None or len(filtered) > CHUNK_BYTES // 2
            if enough or not begin or size - begin > MAX_TAIL_SCAN_BYTES:
                return evolve(last_chunk, text=filtered)
            end, begin = begin, max(0, begin - CHUNK_BYTES)
            _, data = self._read_bytes(agent, path, begin)
            text = data[: end - begin].decode(errors="replace") + text

    def entries(self, agent_id: str, path: str) -> tuple[str, ...]:
        """Return the names in a folder.  Raises Unreadable or SandboxFileMissing."""
        query = urlencode({"path": path})
        return self._get_json(
            self._agent_address(agent_id), f"/files/browse?{query}", _parse_listing
        )

    def download(self, agent_id: str, path: str) -> Generator[bytes]:
        """Yield a whole file block by block.  May raise Unreadable at any block."""
        agent = self._agent_address(agent_id)
        try:
            with request(
                "GET",
                f"{agent.url}/files/download?{urlencode({'path': path})}",
                limits=DOWNLOAD_LIMITS,
                headers=authorization_header(self._credentials),
                cancellation=self._cancellation,
                tls_identity=self._tls_identity,
            ) as response:
                _raise_for_status(agent, response)
                yield from response.blocks()
        except (RequestFailed, BadUsage) as error:
            raise _unreachable_error(agent, error) from error

    def close(self) -> None:
        """Cancel the current reads and all future reads, without blocking."""
        self._master.close()
        self._cancellation.cancel()

    def _agent_address(self, agent_id: str) -> MasterAddress:
        """Look up the agent's address at the master.  Raises Unreadable."""
        # With HTTPS, use the agent's hostname, because certificates are issued for names.
        secure = (self._detector.leader_address() or "").startswith("https://")
        paths = master_paths("/slaves", slave_id=agent_id)
        address = self._master.read(paths, AgentAddressParser(agent_id, by_name=secure))
        if not address:
            raise Unreadable(f"agent {agent_id} is not connected to the master")
        try:
            return evolve(MasterAddress.parse(address), secure=secure)
        except BadUsage as error:
            raise Unreadable(f"agent {agent_id}: {error}") from None

    def _read_chunk(self, agent: MasterAddress, path: str, offset: int) -> FileChunk:
        _, data = self._read_bytes(agent, path, offset)
        if len(data) == CHUNK_BYTES:  # a full chunk may end in the middle of a line
            data = data[: data.rfind(b"\n") + 1] or data
        return FileChunk(text=data.decode(errors="replace"), end=offset + len(data))

    def _read_bytes(self, agent: MasterAddress, path: str, offset: int) -> tuple[int, bytes]:
        """Call the agent's /files/read, and return the offset and data of the response.

        For the offset -1, the agent returns the file's size and no data.
        """
        query = urlencode({"path": path, "offset": offset, "length": CHUNK_BYTES})
        return self._get_json(agent, f"/files/read?{query}", _parse_chunk)

    def _get_json[T](self, agent: MasterAddress, target: str, parse: Callable[[Any], T]) -> T:
        """Request `target` from the agent, and `parse` its JSON.  Raises Unreadable."""
        try:
            with request(
                "GET",
                f"{agent.url}{target}",
                limits=Limits(total=REQUEST_TIMEOUT),
                headers={"Accept": "application/json", **authorization_header(self._credentials)},
                cancellation=self._cancellation,
                tls_identity=self._tls_identity,
            ) as response:
                _raise_for_status(agent, response)
                # Agents copy the file's bytes into the JSON even if they are not valid UTF-8.
                text = response.body(_MAX_RESPONSE_BYTES).decode("utf-8", "surrogateescape")
                return parse(json.loads(text))
        except (RequestFailed, BadUsage) as error:
            raise _unreachable_error(agent, error) from error
        except (AttributeError, KeyError, RecursionError, TypeError, ValueError) as error:
            raise Unreadable(f"the response from agent {agent.host_port} cannot be read") from error


def _parse_chunk(body: Any) -> tuple[int, bytes]:
    """Return the offset and the raw bytes in an agent's response to /files/read."""
    return int(body["offset"]), body["data"].encode("utf-8", "surrogateescape")


def _parse_listing(body: Any) -> tuple[str, ...]:
    """Return the file names, without their folders, in an agent's response to /files/browse."""
    return tuple(entry["path"].rpartition("/")[2] for entry in body)


def _unreachable_error(agent: MasterAddress, error: Exception) -> Unreadable:
    return Unreadable(
        f"agent {agent.host_port} does not answer: {error}{certificate_hint(str(error))}"
    )


def _raise_for_status(agent: MasterAddress, response: Response) -> None:
    """Raise SandboxFileMissing for a 404, and Unreadable for any other status except 200."""
    if response.status != 200:
        reason = _STATUS_HINTS.get(response.status) or response.excerpt()
        error_class = SandboxFileMissing if response.status == 404 else Unreadable
        raise error_class(f"agent {agent.host_port} answered {response.status}: {reason}")


def _strip_noise(noise: re.Pattern[str] | None, text: str) -> str:
    return text if noise is None else noise.sub("", text)


class StderrTailReader(Port):
    """A CommandPort that reads the end of stderr for executors that died before subscribing."""

    carries_out = (ReadLastWords,)
    harmless = carries_out

    def __init__(self, sandboxes: Sandboxes, post: Post[Event]) -> None:
        """Read dead executors' stderr (their "last words") from `sandboxes`, on its own thread."""
        super().__init__(post, OrderedWorker("last-words"))
        self._sandboxes = sandboxes

    def _interrupt_commands(self) -> None:
        self._sandboxes.close()

    def _carry_out(self, command: Command) -> Event:
        """Read the end of a dead executor's stderr, and return a summary as an event."""
        assert isinstance(command, ReadLastWords)
        status = command.status
        path = f"{virtual_sandbox_path(command.framework_id, status.executor_id)}/stderr"
        summary = summarize_stderr(self._sandboxes.read(status.agent_id, path).text)
        return LastWordsRead(member=command.member, status=status, text=summary)


class SandboxLister(Port):
    """A CommandPort that lists the sandboxes of exited members."""

    carries_out = (ListSandbox,)
    harmless = carries_out

    def __init__(self, sandboxes: Sandboxes, post: Post[Event]) -> None:
        super().__init__(post, OrderedWorker("sandbox-listing"))
        self._sandboxes = sandboxes

    def _interrupt_commands(self) -> None:
        self._sandboxes.close()

    def _carry_out(self, command: Command) -> Event:
        assert isinstance(command, ListSandbox)
        entries = self._sandboxes.entries(command.agent_id, command.path)
        return SandboxListed(task_id=command.task_id, entries=entries)
