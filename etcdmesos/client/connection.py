"""Sends HTTP requests to the admin API of a cluster's active scheduler.

Every request except a stream ends within SECONDS, however slowly the response arrives.
"""

import contextlib
import http.client
import json
import math
import ssl
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any
from urllib.parse import urlencode, urlsplit

from attrs import field, frozen

from etcdmesos.adapters.certificates.identity import Identity, IdentityProvider
from etcdmesos.adapters.http import host_names
from etcdmesos.adapters.http.client import (
    TIME_HEADER,
    Limits,
    NotConnected,
    RequestFailed,
    open_connection,
    request,
)
from etcdmesos.adapters.http.connecting import is_silent, silent_last
from etcdmesos.adapters.own_token import read_own_token
from etcdmesos.client.errors import AnswerLost, InvalidRequest, NoAnswer, Refused
from etcdmesos.client.reporter import Reporter
from etcdmesos.client.status import LEADER, Document
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.members import bracket_ipv6
from etcdmesos.protocol.fixed_texts import leader_admin_address
from etcdmesos.untrusted_text import printable

SECONDS = 15.0
"""The timeout for one response.  It is a little longer than a scheduler may take for a POST."""
STREAM_IDLE_SECONDS = 15.0
"""How long a stream may be silent.  Schedulers send something every 5 seconds."""
MIN_CLOCK_OFFSET = 1.0
"""A smaller difference between two clocks may be only the delay of the response."""
RETRY_SECONDS = 1.0
"""The delay before the client looks for the leader again, after its stream has ended."""
STANDBY_SECONDS = 5.0
"""How long the client follows a standby before it looks for the leader again."""
MAX_RESPONSE_BYTES = 64 * 1024 * 1024
"""In bytes.  A list of ten thousand backups has a few million."""
HTTPS = "https"
LEADER_SECONDS = 3.0
"""The timeout for the leader that a standby names, which may be unreachable from here."""
OTHER_CA_ADVICE = "-admin-ca-file=FILE must be the scheduler's -ca-cert-file"

Schedulers = str | Callable[[], Sequence[str]]
"""The result of `normalize_addresses`, or a function that returns the current addresses."""


def admin_address(text: str) -> str:
    """Normalize a zk:// URL or a list of schedulers.  Raises ValueError."""
    scheme, mark, rest = text.strip().partition("://")
    return f"zk://{rest}" if mark and scheme.lower() == "zk" else normalize_addresses(text)


def normalize_addresses(text: str) -> str:
    """Normalize a comma-separated list to host:port or https://host:port.  Raises ValueError.

    People write spaces after commas, and copy the dashboard's URL.
    """
    return ",".join(_normalize_address(part.strip()) for part in text.split(","))


def _normalize_address(text: str) -> str:
    """Normalize one address to host:port or https://host:port.  Raises ValueError."""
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
    """One item of a stream: a status, an event, or the reason for an interruption."""

    kind: str
    """status, event, repeat (of an event) or cut."""
    body: Any


@frozen
class Accepted:
    """A scheduler's response to a request that it has accepted."""

    message: str
    request_id: str = ""
    """The request's ID in the history."""
    document: Document = field(default={}, repr=False, eq=False)
    """The whole response."""


@frozen
class Token:
    """The admin token, with the texts for errors about it."""

    text: str = field(default="", repr=False)
    origin: str = ""
    """The setting that the token came from."""
    missing_error: str = "this request needs the token: set token or token_file in ClientConfig"
    """The error for a request that needs the token and has none."""
    may_find: bool = False
    """Whether to use the token that a scheduler on this machine has made for itself."""

    def headers(self) -> dict[str, str]:
        return {"Authorization": f"Bearer {self.text}"} if self.text else {}


NO_TOKEN = Token(may_find=True)


class Connection:
    """The admin API of one cluster.  Its requests raise NoAnswer and Refused."""

    def __init__(
        self,
        schedulers: Schedulers,
        token: Token = NO_TOKEN,
        tls_identity: IdentityProvider | None = None,
        reporter: Reporter | None = None,
        seconds: float = 0.0,
    ) -> None:
        """`schedulers` is "host:port,..." or a lookup function.  `tls_identity` enables HTTPS.

        `seconds` replaces SECONDS as the default timeout for one response.
        """
        self._seconds = seconds
        self.reporter = Reporter() if reporter is None else reporter
        self.on_scheduler: Callable[[Document], None] = lambda _stats: None
        """Gets the scheduler's /stats before each request, which it can prevent by raising."""
        self._tls_identity = tls_identity
        self._scheme = HTTPS if tls_identity else "http"
        self._addresses = schedulers if callable(schedulers) else partial(schedulers.split, ",")
        self._token = token
        self._awaited_holder = ""
        self.clock_offset = 0.0
        """The seconds by which the scheduler's clock was ahead of ours in its last response."""

    def now(self) -> float:
        """Return the Unix time on the scheduler's clock, or on ours until a scheduler answers."""
        return time.time() + self.clock_offset  # noqa: TID251

    def status_and_dashboard(self) -> tuple[Document, str]:
        """Return the leader's status and the URL of its dashboard, or else a standby's."""
        address, _ = self._find_scheduler()
        status = self._decode(address, "/v1/status", *self._request(address, "/v1/status"))
        return status, f"{self._url(address)}/"

    def get(self, path: str, *, with_token: bool = False, seconds: float = 0.0) -> Any:
        """Return the decoded response to a GET below /v1, from a standby if there is no leader.

        `with_token` sends the token if there is one.  `seconds` is the timeout; 0 means SECONDS.
        """
        address, stats = self._find_scheduler()
        path = f"/v1/{path}"
        address, token = self._token_for(address, stats) if with_token else (address, NO_TOKEN)
        headers = token.headers()
        response = self._request(address, path, headers=headers, seconds=seconds)
        return self._decode(address, path, *response)

    def dry_run(self, operation: str, fields: Document, *, seconds: float = 0.0) -> Document:
        """Return what the scheduler would do.  It checks the token, if there is one."""
        path = f"operations/{operation}/dry-run?{query_string(fields)}"
        self.await_takeover()
        return dict(self.get(path, with_token=True, seconds=seconds))

    def require_token(self) -> None:
        """Raise BadUsage if there is no token."""
        if not self._token.text:
            self._authorized(self.await_takeover)

    def _authorized(
        self, find: Callable[[], tuple[str, dict[str, Any]]]
    ) -> tuple[str, dict[str, Any], dict[str, str]]:
        """Return a scheduler's address, its /stats and the token's headers.  Raises BadUsage."""
        if not (self._token.text or self._token.may_find):
            raise BadUsage(self._token.missing_error)
        address, stats = find()
        address, token = self._token_for(address, stats)
        if not token.text:
            raise BadUsage(token.missing_error)
        return address, stats, token.headers()

    def _token_for(self, address: str, stats: Document) -> tuple[str, Token]:
        """Return the address at which to send a token to this scheduler, and that token."""
        match stats.get("own_token"):
            case {"file": str(file), "host": str(host)} if self._token.may_find:
                url = urlsplit(self._url(address))
                ip, port = host_names.addresses(url.hostname or "", url.port or 0)[0][-1][:2]
                where = printable(f"{file} on {host}")
                error = f"{self._token.missing_error}; the scheduler's token is in {where}"
                # Without TLS, nothing else keeps the name from leading to another host next time.
                address = address if url.scheme == HTTPS else f"{bracket_ipv6(ip)}:{port}"
                return address, Token(read_own_token(file, ip, port), missing_error=error)
        return address, self._token

    def download(self, path: str, seconds: float) -> Iterator[bytes]:
        """Yield the blocks of a file below /v1.  Raises BadUsage without a token."""
        address, _, headers = self._authorized(self._find_scheduler)
        url, limits = f"{self._url(address)}/v1/{path}", Limits(total=seconds, idle=4 * SECONDS)
        try:
            with request(
                "GET", url, limits=limits, headers=headers, tls_identity=self._tls_identity
            ) as response:
                if response.status != http.client.OK:
                    # This raises the error that the response describes.
                    self._decode(
                        address, f"/v1/{path}", response.status, response.body(MAX_RESPONSE_BYTES)
                    )
                yield from response.blocks()
        except RequestFailed as error:
            raise NoAnswer(f"{address} did not send the whole file: {error}") from None

    def metrics(self) -> str:
        """Return the leader's metrics in Prometheus' text format."""
        address, _ = self._find_scheduler()
        status, body = self._request(address, "/metrics")
        if status != http.client.OK:
            raise NoAnswer(f"{address} answered {status} to /metrics")
        return body.decode(errors="replace")

    def post(self, operation: str, fields: Document) -> str:
        """Request an operation, as `submit` does, but return only the response's message."""
        return self.submit(operation, fields).message

    def submit(self, operation: str, fields: Document, seconds: float = 0.0) -> Accepted:
        """Request an operation, and return the response.  Raises BadUsage without a token."""
        address, stats, headers = self._authorized(self.await_takeover)
        if stats["role"] != LEADER:
            raise Refused(f"{address} is not the active scheduler: {stats['why']}")
        headers = {**headers, "Content-Type": "application/json"}
        path = f"/v1/operations/{operation}"
        try:
            response = self._request(address, path, fields, headers, seconds)
            body = self._decode(address, path, *response)
        except NoAnswer as error:
            raise AnswerLost(str(error)) from None
        return Accepted(str(body["text"]), body.get("order", ""), body)

    def follow(self, only: str = "", deadline: float = math.inf) -> Iterator[Message]:
        """Yield statuses and events, or `only` one kind, until the monotonic time `deadline`.

        When a scheduler exits, the stream continues with the next one.  Raises NoAnswer if no
        scheduler responds at first.
        """
        scheduler: tuple[str, Document] | None = self._find_scheduler()
        last_event: Mapping[str, str] = {"id": "", "time": ""}
        while scheduler is not None:
            address, stats = scheduler
            is_leader = stats["role"] == LEADER
            fields = {"only": only, "after": last_event["id"]}
            query = query_string({name: value for name, value in fields.items() if value})
            url = f"{self._url(address)}/v1/watch?{query}"
            # Even at the deadline, leave time for the first message.
            remaining = max(deadline - time.monotonic(), RETRY_SECONDS)
            # Follow a standby only briefly, and then look for the leader again.
            seconds = remaining if is_leader else min(remaining, STANDBY_SECONDS)
            try:
                for message in self._stream(url, seconds):
                    if message.kind == "event":
                        if _is_duplicate(message.body, last_event):
                            continue
                        last_event = message.body
                    yield message
            except RequestFailed as error:
                if is_leader and time.monotonic() < deadline:
                    # Tell the caller that the stream was interrupted.
                    yield Message("cut", f"{address}: {error}")
            scheduler = yield from self._reconnect(deadline)

    def _reconnect(self, deadline: float) -> Generator[Message, None, tuple[str, Document] | None]:
        """Retry until a scheduler responds, and return its address and /stats; None at `deadline`.

        Each failure is yielded as a "cut" (interruption) message.
        """
        while time.monotonic() < deadline:
            time.sleep(RETRY_SECONDS)
            try:
                return self._find_scheduler()
            except NoAnswer as error:
                yield Message("cut", str(error))
        return None

    def _stream(self, url: str, seconds: float) -> Iterator[Message]:
        """Yield server-sent events.  Raises RequestFailed when the stream ends."""
        with request(
            "GET",
            url,
            limits=Limits(total=seconds, idle=STREAM_IDLE_SECONDS),
            tls_identity=self._tls_identity,
        ) as response:
            if response.status != http.client.OK:
                raise Refused(
                    _error_detail(response.body(MAX_RESPONSE_BYTES)) or f"status {response.status}"
                )
            kind = ""
            for line in _lines(response.blocks()):
                name, _, value = line.partition(": ")
                if name == "event":
                    kind = value
                elif name == "data":
                    yield Message(kind, json.loads(value))
        raise RequestFailed("the stream ended")

    def await_takeover(self) -> tuple[str, dict[str, Any]]:
        """Return a scheduler's address and /stats, for a request that a standby cannot serve.

        If the leader's machine is off, wait up to SECONDS until a standby has taken over.  Do that
        once for each leader, because it may only be behind a firewall.
        """
        address, stats = self._find_scheduler()
        holder = "" if stats["role"] == LEADER else stats.get("holder")
        leader = leader_admin_address(holder)
        if leader and holder != self._awaited_holder and is_silent(leader):
            self._awaited_holder = str(holder)
            self.reporter.busy(f"{leader} does not answer: waiting for a standby to take over")
            deadline = time.monotonic() + SECONDS
            while time.monotonic() < deadline and stats.get("phase") == "recovering":
                time.sleep(RETRY_SECONDS)
                address, stats = self._find_scheduler()
        return address, stats

    def _find_scheduler(self) -> tuple[str, dict[str, Any]]:
        """Return the address and the /stats of the scheduler that gets the next request."""
        address, stats = self._leader_or_standby()
        self.on_scheduler(stats)
        return address, stats

    def _leader_or_standby(self) -> tuple[str, dict[str, Any]]:
        """Return the address and the /stats of the leader, or else of the first standby."""
        standbys = list[tuple[str, dict[str, Any]]]()
        failures = []
        for address in silent_last(self._addresses()):
            if standbys and is_silent(address):
                continue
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
        return self._leader_via_standby(*standbys[0]) or standbys[0]

    def _leader_via_standby(
        self, standby: str, standby_stats: Document
    ) -> tuple[str, dict[str, Any]] | None:
        """Return the address and /stats of the leading scheduler that a standby points to, or None.

        The leader may be sent the admin token: an attacker who can fake a standby or the
        schedulers' saved state could also fake the leader.
        """
        leader_address = leader_admin_address(standby_stats.get("holder"))
        try:
            leader = normalize_addresses(leader_address) if leader_address else ""
            if not leader or is_silent(leader):
                return None
            if standby.startswith(f"{HTTPS}://"):
                leader = f"{HTTPS}://{leader}"
            stats = self._stats(leader, LEADER_SECONDS)
        except ValueError, NoAnswer, Refused:
            return None
        return (leader, stats) if stats["role"] == LEADER else None

    def _stats(self, address: str, seconds: float = 0.0) -> dict[str, Any]:
        """GET /stats, and check that a scheduler sent it.  A timeout of 0 means SECONDS."""
        stats = self._decode(address, "/stats", *self._request(address, "/stats", seconds=seconds))
        if not (isinstance(stats, dict) and {"role", "why"} <= stats.keys()):
            raise NoAnswer(f"{address} is not the admin interface of a scheduler")
        return stats

    def _url(self, address: str) -> str:
        return address if "://" in address else f"{self._scheme}://{address}"

    def _decode(self, address: str, path: str, status: int, body: bytes) -> Any:
        """Return the JSON body of a successful response, or else raise Refused or NoAnswer."""
        if status == http.client.UNAUTHORIZED and self._token.text:
            _, mark, where = _error_detail(body).partition("; ")
            other = "token of this scheduler" if where else "-admin-token-file of the scheduler"
            raise Refused(
                f"the token is wrong: {self._token.origin} does not match the {other}{mark}{where}"
            )
        if detail := _error_detail(body):
            if status == http.client.BAD_REQUEST:
                raise InvalidRequest(detail)
            # After its own timeout, the scheduler may still accept the request.
            raise (NoAnswer if status == http.client.GATEWAY_TIMEOUT else Refused)(detail)
        try:
            if 200 <= status < 300:
                return json.loads(body)
        except ValueError:
            pass
        raise NoAnswer(f"{address} answered {status} to {path}, without JSON")

    def _request(
        self,
        address: str,
        path: str,
        fields: Document | None = None,
        headers: Mapping[str, str] | None = None,
        seconds: float = 0.0,
    ) -> tuple[int, bytes]:
        """POST `fields`, or GET if they are None.  Return the response's status and body.

        The timeout is `seconds`, by default SECONDS.
        """
        method, sent = ("GET", b"") if fields is None else ("POST", json.dumps(fields).encode())
        url = f"{self._url(address)}{path}"
        try:
            with request(
                method,
                url,
                limits=Limits(total=seconds or self._seconds or SECONDS),
                headers=headers,
                body=sent,
                tls_identity=self._tls_identity,
            ) as response:
                with contextlib.suppress(KeyError, ValueError):
                    offset = float(response.headers[TIME_HEADER]) - time.time()  # noqa: TID251
                    self.clock_offset = offset if MIN_CLOCK_OFFSET < abs(offset) < math.inf else 0.0
                return response.status, response.body(MAX_RESPONSE_BYTES)
        except RequestFailed as error:
            advice = self._tls_advice(url, error) or _own_name_advice(url, error)
            raise NoAnswer(f"{address} does not answer: {error}{advice}") from None

    def _tls_advice(self, url: str, error: RequestFailed) -> str:
        """Return advice if the two sides disagree about TLS, or "" for any other failure."""
        if url.startswith(HTTPS):
            if "mismatch" in str(error):
                return "; set -admin to the scheduler's own address, and not to an alias"
            if isinstance(error.__cause__, ssl.SSLCertVerificationError):
                return f"; {OTHER_CA_ADVICE}"
            # This is OpenSSL's error when the server answers in plain HTTP.
            plain = "wrong version number" in str(error)
            return ": it does not use HTTPS, so omit -admin-ca-file and https://" if plain else ""
        if isinstance(error, NotConnected) or not _speaks_tls(url):
            return ""
        return ": it uses HTTPS, so set -admin-ca-file=FILE to the scheduler's -ca-cert-file"


def _own_name_advice(url: str, error: RequestFailed) -> str:
    """Return advice if `url` has this machine's name, which Debian resolves to 127.0.1.1."""
    with suppress(OSError):
        if isinstance(error.__cause__, ConnectionRefusedError) and "//127." not in url:
            host = urlsplit(url).hostname or ""
            if host_names.addresses(host, 0)[0][-1][0] == "127.0.1.1":
                return f"; here, {host} is 127.0.1.1: set -admin to the scheduler's IP address"
    return ""


def _speaks_tls(url: str) -> bool:
    """Return whether the server at the http:// `url` uses HTTPS, with any certificate."""
    unverified = Identity(authorities=b"", local=True)
    try:
        with open_connection(
            f"{HTTPS}{url.removeprefix('http')}",
            limits=Limits(total=LEADER_SECONDS),
            tls_identity=lambda: unverified,
        ):
            return True
    except RequestFailed:
        return False


def _error_detail(body: bytes) -> str:
    """Return the `detail` of a JSON error response, or "" if `body` is something else."""
    try:
        problem = json.loads(body)
        return str(problem["detail"]) if {"title", "status", "detail"} <= problem.keys() else ""
    except ValueError, TypeError, AttributeError:
        return ""


def query_string(fields: Document) -> str:
    """Encode `fields` as a query string of the admin API."""
    texts = {name: str(v).lower() if isinstance(v, bool) else v for name, v in fields.items()}
    # A file's name may contain bytes that are not UTF-8.
    return urlencode(texts, doseq=True, errors="surrogateescape")


def _is_duplicate(event: Mapping[str, str], last: Mapping[str, str]) -> bool:
    """Return whether `event` is not newer than `last`.

    A scheduler that does not know `last` sends all its events.
    """
    # An ID is ORIGIN-NUMBER.  Numbers can be compared only within one origin.
    origin, _, number = event["id"].partition("-")
    last_origin, _, last_number = last["id"].partition("-")
    if origin == last_origin:
        return int(number) <= int(last_number)
    return event["time"] <= last["time"]


def _lines(blocks: Iterable[bytes]) -> Iterator[str]:
    """Yield the complete lines in a stream of byte blocks."""
    rest = b""
    for block in blocks:
        *whole, rest = (rest + block).split(b"\n")
        for line in whole:
            yield line.decode(errors="replace")
