"""Logs in to etcd with a name and a password, and keeps the token up to date.

A login needs a quorum.  A token stays valid for `auth-token-ttl` after its last use.  A member that
lags behind the token's issuer blocks instead of rejecting it, and so does a member of another
cluster, for example after a reseed.  So a call without a response drops the token.  Members keep
tokens only in memory: a member that has joined or restarted since the login rejects the current
token, but all members accept the next one.

For each login, etcd computes a slow hash, which on a busy member may take longer than a probe's
timeout.  So only one login runs at a time, and it continues after its caller has timed out.
Otherwise, abandoned and repeated logins could keep etcd so busy that none of them finishes.
"""

import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from functools import partial

from etcdmesos.adapters.etcd.http import GatewayError, GatewayTimeout, Outcome
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.errors import login_may_help

Authenticate = Callable[[str, str], tuple[str, str]]
"""A function from name and password to a token and the cluster's ID.

The token is "" if authentication is disabled.
"""

TOKEN_SECONDS = 240.0
"""The age at which a token is replaced.

Commands to executors contain the token, which has the root role.  Each use extends its life, so it
can expire only once it is replaced.  Members still accept it for `auth-token-ttl` after that.
"""
LOGIN_PAUSE_SECONDS = 5.0
"""The pause after etcd has rejected the credentials, because each login costs it a slow hash."""


class LoginInProgress(GatewayTimeout):
    """etcd denied a call for want of a valid token, and the login has not finished in time.

    This says nothing about the credentials, so it does not count as a lack of access.
    """


class EtcdUser:
    """An etcd user and its current token.  It is thread-safe."""

    def __init__(
        self, credentials: Callable[[], tuple[str, str]], known: tuple[str, str] | None = None
    ) -> None:
        """Create a user whose name and password are read by `credentials` before each login.

        If that raises BadUsage, the previous credentials are used, which are `known` at first.  The
        file may be in the middle of a replacement, and a pipe can be read only once.
        """
        self._credentials = credentials
        self._last_credentials = known
        self._read_error_suffix = ""
        """Why the credentials could not be read.  It is appended to the error of a denied call."""
        self._token = ""
        self._cluster_id = ""
        """The ID of the cluster that issued the token."""
        self._token_issued_at = 0.0
        self._token_rejected = False
        """Whether a member has rejected the current token."""
        self._pause_until = 0.0
        """When logins may resume after a wrong password, by time.monotonic()."""
        self._login_error = GatewayError(Outcome.REFUSED, "")
        """The error with which etcd last rejected the credentials."""
        self._lock = threading.Lock()
        self._login: Future[str] = Future()
        """The latest login, which may be in progress.  Its result is the token."""
        self._login.set_result("")

    @property
    def token(self) -> str:
        """The current token, or "" if authentication is disabled or no login was needed yet."""
        return self._token

    def drop_token_unless_from(self, cluster_id: str) -> None:
        """Drop the login token if a cluster other than `cluster_id` issued it."""
        if self._cluster_id != cluster_id:
            self._token = ""

    def note_rejection(self, token: str, error: str) -> None:
        """Make the next call log in again, if `error` says that a member does not know `token`."""
        # A fresh token is kept for a while, because each login costs etcd a slow hash.
        pause_is_over = time.monotonic() >= self._token_issued_at + LOGIN_PAUSE_SECONDS
        if token == self._token and pause_is_over and login_may_help(error, token):
            self._token_rejected = True

    def call_with_token[T](
        self, call: Callable[[str], T], authenticate: Authenticate, seconds: float
    ) -> T:
        """Return `call(token)`.  If access is denied, log in within `seconds` and retry once.

        Raises LoginInProgress, and whatever `call` and `authenticate` raise.
        """
        try:
            token_is_old = time.monotonic() >= self._token_issued_at + TOKEN_SECONDS
            if self._token and (token_is_old or self._token_rejected):
                return call(self._renew_token(authenticate, None, seconds))
            return call(self._token)
        except GatewayError as error:
            if not error.lacks_access:
                if error.outcome is Outcome.UNKNOWN:
                    # The member may be blocked on a token that it does not know.
                    self._token = ""
                raise
            if time.monotonic() < self._pause_until:  # etcd has just rejected the credentials
                raise self._login_error from error
            # Use this login's own token, because another call's timeout may drop the current one.
            token = self._renew_token(authenticate, error, seconds)
        return call(token)

    def _renew_token(
        self, authenticate: Authenticate, access_error: GatewayError | None, seconds: float
    ) -> str:
        """Read the credentials again, start a login, and return the token to use.

        After an `access_error`, wait up to `seconds` for the login, and raise an error if it fails.
        Without one, the renewal is only a precaution, and its failure is ignored.
        """
        try:
            self._last_credentials = self._credentials()
            self._read_error_suffix = ""
        except BadUsage as error:
            self._read_error_suffix = f"; {error}"
        if self._last_credentials is None:
            if access_error is None:
                return self._token  # it may still work
            raise GatewayError(Outcome.REFUSED, f"{access_error}{self._read_error_suffix}")
        name, password = self._last_credentials
        login = self._start_or_join_login(lambda: authenticate(name, password))
        if access_error is None:
            if self._token_rejected:
                # A member does not know the current token, so a short wait is worthwhile.
                wait([login], seconds / 2)
            return self._token  # use the current token until the login finishes
        try:
            return login.result(max(0.0, seconds))
        except TimeoutError:
            raise LoginInProgress(Outcome.REFUSED, "no answer to the login yet") from None

    def _start_or_join_login(self, authenticate: Callable[[], tuple[str, str]]) -> Future[str]:
        """Return the login that is in progress, or start one in a new thread."""
        with self._lock:
            if self._login.done():
                self._login = Future()
                log_in = partial(self._log_in, authenticate, self._login)
                threading.Thread(target=log_in, name="etcd-login", daemon=True).start()
            return self._login

    def _log_in(self, authenticate: Callable[[], tuple[str, str]], login: Future[str]) -> None:
        """Get a token, and complete the future `login`.  Pause logins if the password is wrong."""
        try:
            token, self._cluster_id = authenticate()
            self._token = token
            self._token_issued_at = time.monotonic()
            self._token_rejected = False
        except Exception as error:
            if isinstance(error, GatewayError) and error.lacks_access:
                login_error = GatewayError(
                    error.outcome, f"{error}{self._read_error_suffix}", error.code
                )
                self._token = ""
                self._login_error = login_error
                self._pause_until = time.monotonic() + LOGIN_PAUSE_SECONDS
                login.set_exception(login_error)
            else:
                login.set_exception(error)
        else:
            login.set_result(token)
