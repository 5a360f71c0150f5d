"""gRPC interceptors that retry a rejected call on another member or with a new token."""

import threading
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

import grpc

from etcdmesos.adapters.etcd.user import LOGIN_PAUSE_SECONDS
from etcdmesos.etcd.errors import (
    NO_LEADER_ERROR,
    is_access_denied,
    is_auth_disabled_error,
    login_may_help,
)

REQUIRE_LEADER = (("hasleader", "true"),)
"""Metadata that makes a member reject calls while it has no leader.

It also ends a stream after some seconds without a leader.
"""


class _CallDetails(NamedTuple):
    """The fields of grpc.ClientCallDetails."""

    method: str
    timeout: float | None
    metadata: tuple[tuple[str, str], ...]
    credentials: Any
    wait_for_ready: bool | None
    compression: Any


def _with_metadata(details: Any, *metadata: tuple[str, str]) -> _CallDetails:
    return _CallDetails(
        details.method,
        details.timeout,
        (*(details.metadata or ()), *metadata),
        details.credentials,
        getattr(details, "wait_for_ready", None),
        getattr(details, "compression", None),
    )


class FailoverChannel(
    grpc.UnaryUnaryClientInterceptor,  # type: ignore[misc]
    grpc.StreamStreamClientInterceptor,  # type: ignore[misc]
):
    """A thread-safe channel that switches to the next member when the current one has no leader.

    gRPC itself would stay with a partitioned member, because that member still responds to pings.
    """

    def __init__(self, channels: Sequence[grpc.Channel]) -> None:
        """Wrap `channels`.  Each has all members' addresses, but tries a different one first."""
        self._channels = channels
        self._current_index = 0

    def __getattr__(self, name: str) -> Any:
        """Delegate to the current channel."""
        return getattr(self._channels[self._current_index], name)

    def close(self) -> None:
        for channel in self._channels:
            channel.close()

    def _fail_over_if_no_leader(self, index: int, error: str | None) -> bool:
        """Return whether `error` says "no leader", and if so, move on from the channel `index`."""
        if NO_LEADER_ERROR not in (error or ""):
            return False
        if self._current_index == index:  # another thread may have switched already
            self._current_index = (index + 1) % len(self._channels)
        return True

    def intercept_unary_unary(
        self, continuation: Callable[[_CallDetails, Any], Any], details: Any, request: Any
    ) -> Any:
        """Send a unary call to each member in turn, until one has a leader."""
        for _ in self._channels:
            index = self._current_index
            call = continuation(_with_metadata(details, *REQUIRE_LEADER), request)
            if not self._fail_over_if_no_leader(index, call.details()):
                return call
        # No member has a leader, so send a call that waits for the election.
        return continuation(details, request)

    def intercept_stream_stream(
        self,
        continuation: Callable[[_CallDetails, Any], Any],
        details: Any,
        requests: Iterator[Any],
    ) -> Iterator[Any]:
        """Add failover to a watch or a lease keep-alive."""
        if details.method.endswith("/Watch"):
            return self._watch_stream(lambda: continuation(details, requests))
        return self._keep_alive_stream(continuation, details, list(requests))

    def _watch_stream(self, open_stream: Callable[[], Iterator[Any]]) -> Iterator[Any]:
        """Yield a watch's responses.  Without a leader, switch members for the caller's retry."""
        index = self._current_index
        try:
            yield from open_stream()
        except grpc.RpcError as error:
            self._fail_over_if_no_leader(index, error.details())
            raise

    def _keep_alive_stream(
        self,
        continuation: Callable[[_CallDetails, Any], Any],
        details: Any,
        requests: Sequence[Any],
    ) -> Iterator[Any]:
        """Yield the keep-alive responses of the first member that has a leader."""
        for _ in self._channels:
            index = self._current_index
            try:
                yield from continuation(_with_metadata(details, *REQUIRE_LEADER), iter(requests))
            except grpc.RpcError as error:
                if not self._fail_over_if_no_leader(index, error.details()):
                    raise
            else:
                return
        # No member has a leader, so send a call that waits for the election.
        yield from continuation(details, iter(requests))


# Logins.  Each member forgets a token that it has not seen for `auth-token-ttl`, so it may reject a
# client that fails over to it.  Changes to users and passwords also invalidate tokens.  A call with
# a rejected token was not executed, so it is safe to retry with a new token.


class WatchRefused(grpc.RpcError):  # type: ignore[misc]  # grpc ships no types
    """etcd has rejected a watch, possibly because of its token."""

    def __init__(self, details: str, *, retryable: bool = False) -> None:
        """`retryable` means that the token has been renewed, so another attempt may succeed."""
        super().__init__(details)
        self._details = details
        self.retryable = retryable

    def code(self) -> grpc.StatusCode:
        """Return the same status code as any other denied call."""
        return grpc.StatusCode.PERMISSION_DENIED

    def details(self) -> str:
        """Return etcd's reason."""
        return self._details


class LoginInterceptor(
    grpc.UnaryUnaryClientInterceptor,  # type: ignore[misc]
    grpc.UnaryStreamClientInterceptor,  # type: ignore[misc]
    grpc.StreamStreamClientInterceptor,  # type: ignore[misc]
):
    """Adds a token to each call, and logs in again if etcd rejects it.  It is thread-safe."""

    def __init__(self, authenticate: Callable[[], str]) -> None:
        """Log in now by calling `authenticate`, which returns a token.

        Raises grpc.RpcError if etcd rejects the credentials, and so does a later call that logs in.
        """
        self._authenticate = authenticate
        self._lock = threading.Lock()
        self._token = ""
        """The current token, or "" while authentication is disabled."""
        self._pause_until = 0.0
        self._login_error: grpc.RpcError | None = None
        """The error with which etcd last rejected the credentials."""
        # There is no token yet, so this is the first login.
        self._renew_token("")

    def _renew_token(self, rejected_token: str) -> None:
        """Log in again, unless another thread has already replaced `rejected_token`.

        If the login is denied, its error is repeated for `LOGIN_PAUSE_SECONDS` without asking etcd.
        """
        with self._lock:
            if self._token != rejected_token:
                return
            if self._login_error is not None and time.monotonic() < self._pause_until:
                raise self._login_error.with_traceback(None)
            try:
                self._token = self._authenticate()
            except grpc.RpcError as error:
                details = error.details() or ""
                if is_auth_disabled_error(details):
                    self._token = ""  # no token is needed
                    return
                if is_access_denied(details):
                    self._login_error = error
                    self._pause_until = time.monotonic() + LOGIN_PAUSE_SECONDS
                raise

    def _drop_token(self, token: str) -> None:
        """Stop using `token` after a timeout, which the token may have caused.

        A member that lags behind the token's issuer blocks instead of rejecting it.  So does a
        member of another cluster, for example after a reseed.
        """
        with self._lock:
            if self._token == token:
                self._token = ""

    def _with_token(self, token: str, details: Any) -> _CallDetails:
        return _with_metadata(details, *([("token", token)] if token else ()))

    def intercept_unary_unary(
        self, continuation: Callable[[_CallDetails, Any], Any], details: Any, request: Any
    ) -> Any:
        """Send a unary call with the token, and retry once after a login if that may help."""
        token = self._token
        call = continuation(self._with_token(token, details), request)
        if call.code() is grpc.StatusCode.DEADLINE_EXCEEDED:
            self._drop_token(token)  # A member that lags behind the token's issuer blocks on it.
        if call.code() is grpc.StatusCode.OK or not login_may_help(call.details() or "", token):
            return call
        self._renew_token(token)
        return continuation(self._with_token(self._token, details), request)

    def intercept_unary_stream(
        self, continuation: Callable[[_CallDetails, Any], Any], details: Any, request: Any
    ) -> Iterator[Any]:
        """Add the token to a call with a streamed response, which is a snapshot."""
        return self._stream_with_login(lambda call: continuation(call, request), details)

    def intercept_stream_stream(
        self,
        continuation: Callable[[_CallDetails, Any], Any],
        details: Any,
        requests: Iterator[Any],
    ) -> Iterator[Any]:
        """Add the token to a watch or a lease keep-alive.

        All watches share one long-lived stream.  A keep-alive has its own stream with one request,
        so it can be sent again.
        """
        if details.method.endswith("/Watch"):
            return self._watch_stream(lambda call: continuation(call, requests), details)
        sent = list(requests)
        return self._stream_with_login(lambda call: continuation(call, iter(sent)), details)

    def _stream_with_login(
        self, open_stream: Callable[[_CallDetails], Iterator[Any]], details: Any
    ) -> Iterator[Any]:
        """Yield a stream's responses.  If the token is rejected, log in and open it once more."""
        token = self._token
        try:
            responses = open_stream(self._with_token(token, details))
            first = next(responses, None)
        except grpc.RpcError as error:
            if not login_may_help(error.details() or "", token):
                raise
            self._renew_token(token)
            responses = open_stream(self._with_token(self._token, details))
            first = next(responses, None)
        if first is not None:
            yield first
            yield from responses

    def _watch_stream(
        self, open_stream: Callable[[_CallDetails], Iterator[Any]], details: Any
    ) -> Iterator[Any]:
        """Yield the watch stream's responses, until etcd rejects a new watch for its token.

        A stream cannot change its token.  So log in again, and end the stream with WatchRefused.
        """
        token = self._token
        for response in open_stream(self._with_token(token, details)):
            if (
                response.created
                and response.canceled
                and login_may_help(response.cancel_reason, token)
            ):
                self._renew_token(token)
                raise WatchRefused(response.cancel_reason, retryable=True)
            yield response
