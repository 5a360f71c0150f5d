"""What goes between a client and its calls: requests that are refused for a reason that passes are
sent again, elsewhere or with another token.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

import grpc

from etcdmesos.adapters.etcd.user import PAUSE_SECONDS
from etcdmesos.etcd.errors import is_access_denied, is_auth_disabled_error, login_may_help

WITH_LEADER = (("hasleader", "true"),)
"""Has a member refuse what it is asked while it knows no leader, and end a stream when it has known
none for some seconds."""
_NO_LEADER = "etcdserver: no leader"


class _Call(NamedTuple):
    """What gRPC wants to know of a call."""

    method: str
    timeout: float | None
    metadata: tuple[tuple[str, str], ...]
    credentials: Any
    wait_for_ready: bool | None
    compression: Any


def _with(details: Any, *metadata: tuple[str, str]) -> _Call:
    return _Call(
        details.method,
        details.timeout,
        (*(details.metadata or ()), *metadata),
        details.credentials,
        getattr(details, "wait_for_ready", None),
        getattr(details, "compression", None),
    )


class Members(
    grpc.UnaryUnaryClientInterceptor,  # type: ignore[misc]
    grpc.StreamStreamClientInterceptor,  # type: ignore[misc]
):
    """A channel to one member, which is left for the next when it knows no leader: gRPC stays with
    one that is cut off from the others, as that goes on to answer its pings.

    May be used from several threads.
    """

    def __init__(self, channels: Sequence[grpc.Channel]) -> None:
        """Each of them knows all members, and begins with another one."""
        self._channels = channels
        self._present = 0

    def __getattr__(self, name: str) -> Any:
        """What a channel has."""
        return getattr(self._channels[self._present], name)

    def close(self) -> None:
        """All of them."""
        for channel in self._channels:
            channel.close()

    def _is_left(self, number: int, said: str | None) -> bool:
        """Whether another member is to be asked instead of that channel's, which `said` this."""
        if _NO_LEADER not in (said or ""):
            return False
        if self._present == number:
            self._present = (number + 1) % len(self._channels)
        return True

    def intercept_unary_unary(
        self, continuation: Callable[[_Call, Any], Any], details: Any, request: Any
    ) -> Any:
        """A request with one answer."""
        for _ in self._channels:
            number = self._present
            call = continuation(_with(details, *WITH_LEADER), request)
            if not self._is_left(number, call.details()):
                return call
        return continuation(details, request)  # they elect one, and it waits for that

    def intercept_stream_stream(
        self, continuation: Callable[[_Call, Any], Any], details: Any, requests: Iterator[Any]
    ) -> Iterator[Any]:
        """Watches, which their owners begin again when they end; and leases."""
        if details.method.endswith("/Watch"):
            return self._watched(lambda: continuation(details, requests))
        return self._renewed(continuation, details, list(requests))

    def _watched(self, begin: Callable[[], Iterator[Any]]) -> Iterator[Any]:
        number = self._present
        try:
            yield from begin()
        except grpc.RpcError as error:
            self._is_left(number, error.details())
            raise

    def _renewed(
        self, continuation: Callable[[_Call, Any], Any], details: Any, sent: Sequence[Any]
    ) -> Iterator[Any]:
        for _ in self._channels:
            number = self._present
            try:
                yield from continuation(_with(details, *WITH_LEADER), iter(sent))
            except grpc.RpcError as error:
                if not self._is_left(number, error.details()):
                    raise
            else:
                return
        yield from continuation(details, iter(sent))


# Logging in.  etcd forgets a token at each member where it was not used for five minutes, so a
# client that goes over to another member is refused there.  Changes of users and passwords end
# tokens, too.  What was refused for its token was not carried out, and is sent again with a new
# one.


class WatchRefused(grpc.RpcError):  # type: ignore[misc]  # grpc ships no types
    """etcd does not begin a watch, or not for this token."""

    def __init__(self, details: str, *, again: bool = False) -> None:
        """`again`: it may be begun now."""
        super().__init__(details)
        self._details = details
        self.again = again

    def code(self) -> grpc.StatusCode:
        """As for any other call without access."""
        return grpc.StatusCode.PERMISSION_DENIED

    def details(self) -> str:
        """In etcd's words."""
        return self._details


class Login(
    grpc.UnaryUnaryClientInterceptor,  # type: ignore[misc]
    grpc.UnaryStreamClientInterceptor,  # type: ignore[misc]
    grpc.StreamStreamClientInterceptor,  # type: ignore[misc]
):
    """Goes between a channel and its calls.  May be used from several threads."""

    def __init__(self, authenticate: Callable[[], str]) -> None:
        """`authenticate` gets a token for name and password; it is called at once.  Raises
        grpc.RpcError, also later on, when those are refused."""
        self._authenticate = authenticate
        self._lock = threading.Lock()
        self._token = ""
        """ "" while etcd's users are off."""
        self._pause_until = 0.0
        self._refused: grpc.RpcError | None = None
        """With which name and password were refused last."""
        self._renew("")

    def _renew(self, refused: str) -> None:
        """Get another token than the one that was refused, unless somebody has."""
        with self._lock:
            if self._token != refused:
                return
            if self._refused is not None and time.monotonic() < self._pause_until:
                raise self._refused.with_traceback(None)
            try:
                self._token = self._authenticate()
            except grpc.RpcError as error:
                if not is_auth_disabled_error(error.details() or ""):
                    if is_access_denied(error.details() or ""):
                        self._refused, self._pause_until = error, time.monotonic() + PAUSE_SECONDS
                    raise
                self._token = ""

    def _forget(self, token: str) -> None:
        """A member that has applied less than the one that gave a token does not refuse it but
        waits; so does another cluster, such as a reseed makes."""
        with self._lock:
            if self._token == token:
                self._token = ""

    def _with(self, token: str, details: Any) -> _Call:
        return _with(details, *([("token", token)] if token else ()))

    def intercept_unary_unary(
        self, continuation: Callable[[_Call, Any], Any], details: Any, request: Any
    ) -> Any:
        """A request with one answer."""
        token = self._token
        call = continuation(self._with(token, details), request)
        if call.code() is grpc.StatusCode.DEADLINE_EXCEEDED:
            self._forget(token)
        if call.code() is grpc.StatusCode.OK or not login_may_help(call.details() or "", token):
            return call
        self._renew(token)
        return continuation(self._with(self._token, details), request)

    def intercept_unary_stream(
        self, continuation: Callable[[_Call, Any], Any], details: Any, request: Any
    ) -> Iterator[Any]:
        """A snapshot."""
        return self._answers(lambda call: continuation(call, request), details)

    def intercept_stream_stream(
        self, continuation: Callable[[_Call, Any], Any], details: Any, requests: Iterator[Any]
    ) -> Iterator[Any]:
        """Watches, which are one stream for as long as the client lives; and leases, each kept
        alive by a stream of its own with one request."""
        if details.method.endswith("/Watch"):
            return self._watched(lambda call: continuation(call, requests), details)
        sent = list(requests)
        return self._answers(lambda call: continuation(call, iter(sent)), details)

    def _answers(self, begin: Callable[[_Call], Iterator[Any]], details: Any) -> Iterator[Any]:
        token = self._token
        try:
            answers = begin(self._with(token, details))
            first = next(answers, None)
        except grpc.RpcError as error:
            if not login_may_help(error.details() or "", token):
                raise
            self._renew(token)
            answers = begin(self._with(self._token, details))
            first = next(answers, None)
        if first is not None:
            yield first
            yield from answers

    def _watched(self, begin: Callable[[_Call], Iterator[Any]], details: Any) -> Iterator[Any]:
        """The stream keeps the token that it began with, also when etcd has forgotten that: it ends
        then, as if it had been cut."""
        token = self._token
        for answer in begin(self._with(token, details)):
            if answer.created and answer.canceled and login_may_help(answer.cancel_reason, token):
                self._renew(token)
                raise WatchRefused(answer.cancel_reason, again=True)
            yield answer
