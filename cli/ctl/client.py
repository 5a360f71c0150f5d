"""A client of the schedulers' admin interface: it finds the active scheduler, and asks it.

Every request ends within SECONDS, however slowly an answer comes, unless it is a stream.  Callers
interpret the answers.
"""

from __future__ import annotations

import http.client
import json
import math
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any
from urllib.parse import urlencode

from attrs import frozen

from etcdmesos.adapters.certificates.identity import Identity, IdentityProvider
from etcdmesos.adapters.http.client import (
    Limits,
    NotConnected,
    RequestFailed,
    connected,
    request,
)
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.locator.holder import admin_of

SECONDS = 15.0
"""For one answer: a little more than a scheduler may take for a POST."""
SILENCE = 15.0
"""How long a stream may be silent; schedulers send something every 5 seconds."""
LOOK_AGAIN = 1.0
"""Seconds until the leader is looked for again, after its stream was cut."""
WITHOUT_HOLDER = 5.0
"""Seconds for which a standby is followed before the leader is looked for again."""
LONGEST_ANSWER = 64 * 1024 * 1024
"""Bytes.  A list of ten thousand backups has a few million."""
LEADER = "leader"
HTTPS = "https"
LEADER_SECONDS = 3.0
"""For the leader that a standby names: it may be out of this machine's reach."""


class NoAnswer(EtcdMesosError):
    """No scheduler gave a valid answer."""


class Refused(EtcdMesosError):
    """A scheduler refused a request, and says why."""


def addresses(text: str) -> str:
    """One or more schedulers, comma separated, each as host:port or https://host:port.  People
    write spaces after commas, and copy the address of the dashboard.  Raises ValueError."""
    return ",".join(_address(one.strip()) for one in text.split(","))


def _address(text: str) -> str:
    scheme, _, rest = text.rpartition("://")
    host, _, port = rest.rstrip("/").rpartition(":")
    if ":" in host and not (host.startswith("[") and host.endswith("]")):
        raise ValueError(f"'{text}' is not host:port; an IPv6 address needs brackets: [::1]:23400")
    is_host = host.isprintable() and not set(host) & set(" /@") and host != ""
    is_port = port.isascii() and port.isdecimal() and 0 < int(port) <= 65535
    if not (is_host and is_port and scheme.lower() in ("", "http", "https")):
        raise ValueError(f"'{text}' is not host:port")
    return f"https://{host}:{port}" if scheme.lower() == HTTPS else f"{host}:{port}"


@frozen
class Message:
    """One item of a stream: a status, an event, or why it was cut."""

    kind: str
    """status, event, repeat (of an event) or cut."""
    told: Any


@frozen
class Token:
    """The admin token; `given_by` is the flag or variable that it came from."""

    text: str = ""
    given_by: str = ""
    missing: str = "this command needs the token: set -token-file=FILE or ETCD_MESOS_TOKEN"
    """The error for a command that needs the token and has none."""


NO_TOKEN = Token()


class AdminClient:
    """Asks the schedulers of one cluster, at `where`: what `addresses` returns, or what finds
    their addresses anew."""

    def __init__(
        self,
        where: str | Callable[[], Sequence[str]],
        token: Token = NO_TOKEN,
        tls_identity: IdentityProvider | None = None,
    ) -> None:
        """With `tls_identity`, HTTPS is used."""
        self._tls_identity = tls_identity
        self._scheme = HTTPS if tls_identity else "http"
        self._addresses = where if callable(where) else partial(str.split, where, ",")
        self._token = token

    def of(self, where: str | Callable[[], Sequence[str]]) -> AdminClient:
        """The same for the schedulers of another cluster, which gets no token."""
        return AdminClient(where, tls_identity=self._tls_identity)

    def dashboard(self) -> str:
        """The address of the leader's, or of a standby's.  Raises NoAnswer."""
        return f"{self._url(self._found()[0])}/"

    def get(self, path: str) -> Any:
        """The leader's answer to a GET below /v1, decoded; a standby's if there is no leader.

        Raises NoAnswer and Refused.
        """
        return self._get(self._found()[0], f"/v1/{path}")

    def get_with_token(self, path: str, seconds: float = 0.0) -> Any:
        """The same for what needs the token; without one it is tried anyway."""
        address, headers = self._found()[0], {"Authorization": f"Bearer {self._token.text}"}
        asked = self._ask(
            address, f"/v1/{path}", headers=headers if self._token.text else None, seconds=seconds
        )
        return self._decoded(address, f"/v1/{path}", *asked)

    def require_token(self) -> None:
        """Raises BadUsage if there is no token."""
        if not self._token.text:
            raise BadUsage(self._token.missing)

    def download(self, path: str, seconds: float) -> Iterator[bytes]:
        """A file below /v1 that needs the token.  Raises BadUsage, NoAnswer and Refused."""
        self.require_token()
        address, headers = self._found()[0], {"Authorization": f"Bearer {self._token.text}"}
        url, limits = f"{self._url(address)}/v1/{path}", Limits(total=seconds, idle=4 * SECONDS)
        try:
            with request(
                "GET", url, limits=limits, headers=headers, tls_identity=self._tls_identity
            ) as answer:
                if answer.status != http.client.OK:
                    self._decoded(
                        address, f"/v1/{path}", answer.status, answer.body(LONGEST_ANSWER)
                    )
                yield from answer.blocks()
        except RequestFailed as error:
            raise NoAnswer(f"{address} did not send the whole file: {error}") from None

    def metrics(self) -> str:
        """What the leader tells Prometheus.  Raises NoAnswer."""
        address = self._found()[0]
        status, body = self._ask(address, "/metrics")
        if status != http.client.OK:
            raise NoAnswer(f"{address} answered {status} to /metrics")
        return body.decode(errors="replace")

    def ask_for(self, operation: str, told: Mapping[str, Any]) -> str:
        """Request `operation` from the leader, and return its answer.

        Raises BadUsage without a token, NoAnswer and Refused.
        """
        self.require_token()
        address, stats = self._found()
        if stats["role"] != LEADER:
            raise Refused(f"{address} is not the active scheduler: {stats['why']}")
        headers = {
            "Authorization": f"Bearer {self._token.text}",
            "Content-Type": "application/json",
        }
        path = f"/v1/operations/{operation}"
        return str(self._decoded(address, path, *self._ask(address, path, told, headers))["text"])

    def follow(self, only: str = "") -> Iterator[Message]:
        """An endless stream of statuses and events, or `only` one kind of them.

        When a scheduler ends, the next one is followed.  Raises NoAnswer if there is none at first.
        """
        address, stats = self._found()
        last: Mapping[str, str] = {"id": "", "time": ""}
        while True:
            holds = stats["role"] == LEADER
            query = {"only": only, "after": last["id"]}
            asked = urlencode({k: v for k, v in query.items() if v})
            url = f"{self._url(address)}/v1/watch?{asked}"
            try:
                for message in self._stream(url, math.inf if holds else WITHOUT_HOLDER):
                    if message.kind == "event":
                        if _is_told(message.told, last):
                            continue
                        last = message.told
                    yield message
            except RequestFailed as error:
                if holds:
                    yield Message("cut", f"{address}: {error}")
            address, stats = yield from self._found_again()

    def _found_again(self) -> Generator[Message, None, tuple[str, dict[str, Any]]]:
        while True:
            time.sleep(LOOK_AGAIN)
            try:
                return self._found()
            except NoAnswer as error:
                yield Message("cut", str(error))

    def _stream(self, url: str, seconds: float) -> Iterator[Message]:
        """Raises RequestFailed when it ends, and Refused."""
        with request(
            "GET", url, limits=Limits(total=seconds, idle=SILENCE), tls_identity=self._tls_identity
        ) as answer:
            if answer.status != http.client.OK:
                raise Refused(_detail(answer.body(LONGEST_ANSWER)) or f"status {answer.status}")
            kind = ""
            for line in _lines(answer.blocks()):
                name, _, value = line.partition(": ")
                if name == "event":
                    kind = value
                elif name == "data":
                    yield Message(kind, json.loads(value))
        raise RequestFailed("the stream ended")

    def _found(self) -> tuple[str, dict[str, Any]]:
        """The leader and its /stats, or the first standby's.  Raises NoAnswer."""
        standbys, failures = [], []
        for address in self._addresses():
            try:
                stats = self._stats(address)
            except (NoAnswer, Refused) as error:
                failures.append(str(error))
                continue
            if stats["role"] == LEADER:
                return address, stats
            standbys.append((address, stats))
        if not standbys:
            raise NoAnswer("; ".join(failures))
        return self._named_by(*standbys[0]) or standbys[0]

    def _named_by(self, standby: str, told: Mapping[str, Any]) -> tuple[str, dict[str, Any]] | None:
        """The leader that a standby names, if it answers.

        It gets the token, too: whoever can fake a standby, or what that knows from the record,
        could as well fake the leader.
        """
        named = admin_of(told.get("holder"))
        try:
            leader = addresses(named) if named else ""
            if not leader:
                return None
            if standby.startswith(HTTPS):
                leader = f"{HTTPS}://{leader}"
            stats = self._stats(leader, LEADER_SECONDS)
        except (ValueError, NoAnswer, Refused):
            return None
        return (leader, stats) if stats["role"] == LEADER else None

    def _stats(self, address: str, seconds: float = 0.0) -> dict[str, Any]:
        """Raises NoAnswer, and Refused."""
        stats = self._decoded(address, "/stats", *self._ask(address, "/stats", seconds=seconds))
        if not (isinstance(stats, dict) and {"role", "why"} <= stats.keys()):
            raise NoAnswer(f"{address} is not the admin interface of a scheduler")
        return stats

    def _get(self, address: str, path: str) -> Any:
        return self._decoded(address, path, *self._ask(address, path))

    def _url(self, address: str) -> str:
        return address if "://" in address else f"{self._scheme}://{address}"

    def _decoded(self, address: str, path: str, status: int, body: bytes) -> Any:
        if status == http.client.UNAUTHORIZED and self._token.text:
            raise Refused(
                f"the token is wrong: {self._token.given_by} does not match the "
                "-admin-token-file of the scheduler"
            )
        if detail := _detail(body):
            raise Refused(detail)
        try:
            if 200 <= status < 300:
                return json.loads(body)
        except ValueError:
            pass
        older = ": its scheduler is older than this program" if path.startswith("/v1") else ""
        raise NoAnswer(f"{address} answered {status} to {path}, without JSON{older}")

    def _ask(
        self,
        address: str,
        path: str,
        told: Mapping[str, Any] | None = None,
        headers: Mapping[str, str] | None = None,
        seconds: float = 0.0,
    ) -> tuple[int, bytes]:
        """Status and body of the answer: to a POST if something is `told`, else to a GET.

        It may take `seconds`, by default SECONDS."""
        method, sent = ("GET", b"") if told is None else ("POST", json.dumps(told).encode())
        url = f"{self._url(address)}{path}"
        try:
            with request(
                method,
                url,
                limits=Limits(total=seconds or SECONDS),
                headers=headers,
                body=sent,
                tls_identity=self._tls_identity,
            ) as answer:
                return answer.status, answer.body(LONGEST_ANSWER)
        except RequestFailed as error:
            advice = self._about_tls(url, error)
            raise NoAnswer(f"{address} does not answer: {error}{advice}") from None

    def _about_tls(self, url: str, error: RequestFailed) -> str:
        """What to do if one side speaks HTTPS and the other does not; "" for any other failure."""
        if url.startswith(HTTPS):
            if "certificate is not trusted" in str(error):
                return "; -admin-ca-file=FILE must be the scheduler's -ca-cert-file"
            plain = "wrong version number" in str(error)
            return ": it does not use HTTPS, so omit -admin-ca-file and https://" if plain else ""
        if isinstance(error, NotConnected) or not _speaks_tls(url):
            return ""
        return ": it uses HTTPS, so set -admin-ca-file=FILE to the scheduler's -ca-cert-file"


def _speaks_tls(url: str) -> bool:
    """Whether the server of `url`, which begins with http://, speaks HTTPS, whoever it is."""
    anybody = Identity(authorities=b"", local=True)
    try:
        with connected(
            f"{HTTPS}{url.removeprefix('http')}",
            limits=Limits(total=LEADER_SECONDS),
            tls_identity=lambda: anybody,
        ):
            return True
    except RequestFailed:
        return False


def _detail(body: bytes) -> str:
    """The detail of a problem document; "" if `body` is none."""
    try:
        told = json.loads(body)
        return str(told["detail"]) if {"title", "status", "detail"} <= told.keys() else ""
    except (ValueError, TypeError, AttributeError):
        return ""


def _is_told(event: Mapping[str, str], last: Mapping[str, str]) -> bool:
    """Whether `event` happened before `last`: a scheduler that does not know that one sends all."""
    (origin, _, number), (before, _, told) = (one["id"].partition("-") for one in (event, last))
    if origin == before:
        return int(number) <= int(told)
    return event["time"] <= last["time"]


def _lines(blocks: Iterable[bytes]) -> Iterator[str]:
    rest = b""
    for block in blocks:
        *whole, rest = (rest + block).split(b"\n")
        for line in whole:
            yield line.decode(errors="replace")
