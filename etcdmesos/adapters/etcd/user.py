"""The user as whom a process asks etcd, and the token that etcd gave it for name and password.

Without a quorum etcd gives nobody a token; the last one is good for five minutes after it was last
used.  A member that has not applied as much as the one that gave it does not refuse a token but
waits: also one of another cluster, such as a reseed makes.  So whoever has no answer asks for a new
token the next time.  Members keep tokens in memory alone, so one that has joined or started since
then refuses the present one, and all of them take the next.

For each login etcd computes a slow hash, which may take a busy one longer than a probe may last.
So there is one login at a time, and it goes on when nobody waits for it any more; or logins that
are given up and begun again would keep etcd so busy that none is ever over.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from functools import partial
from typing import TypeVar

from etcdmesos.adapters.etcd.http import GatewayError, Outcome
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.errors import login_may_help

T = TypeVar("T")
Authenticate = Callable[[str, str], tuple[str, str]]
"""Gets a token for name and password, "" when users are off, and the id of the cluster."""

TOKEN_SECONDS = 240.0
"""After so long another token is asked for: orders to executors hold the present one, and what
orders hold must soon be of no use."""
PAUSE_SECONDS = 5.0
"""After etcd refused name and password: each attempt costs it a slow hash."""


class EtcdUser:
    """May be used from several threads."""

    def __init__(
        self, credentials: Callable[[], tuple[str, str]], known: tuple[str, str] | None = None
    ) -> None:
        """`credentials` reads name and password, each time anew.  It raises BadUsage; meanwhile
        those of before count, which are `known` at first: a file may just be replaced, and a pipe
        can be read only once."""
        self._credentials = credentials
        self._known = known
        self._unread = ""
        """Why there are no newer ones, for who is refused."""
        self._token = ""
        self._cluster_id = ""
        """Of the cluster that gave it."""
        self._given_at = 0.0
        self._refused_by_one = False
        """Whether a member does not know the present token."""
        self._pause_until = 0.0
        self._refused = GatewayError(Outcome.REFUSED, "")
        """With which name and password were refused last."""
        self._lock = threading.Lock()
        self._login: Future[None] = Future()
        """The last one."""
        self._login.set_result(None)

    @property
    def token(self) -> str:
        """The last one; "" while etcd's users are off, or before it was needed."""
        return self._token

    def meets(self, cluster_id: str) -> None:
        """A token of another cluster is of no use at this one, which may have taken its place."""
        if self._cluster_id != cluster_id:
            self._token = ""

    def is_refused(self, token: str, why: str) -> None:
        """A member did not take `token`: if it does not know it, the next call asks for another."""
        given_long_ago = time.monotonic() >= self._given_at + PAUSE_SECONDS
        if token == self._token and given_long_ago and login_may_help(why, token):
            self._refused_by_one = True

    def speaking(self, call: Callable[[str], T], authenticate: Authenticate, seconds: float) -> T:
        """What `call` returns, which is given a token; again with a new one if that is refused, and
        to be had within `seconds`.

        Raises what both raise, GatewayError among it.
        """
        try:
            old = time.monotonic() >= self._given_at + TOKEN_SECONDS
            if self._token and (old or self._refused_by_one):
                self._renew(authenticate, None, seconds)
            return call(self._token)
        except GatewayError as refusal:
            if refusal.outcome is Outcome.UNKNOWN and not refusal.lacks_access:
                self._token = ""
            if not refusal.lacks_access:
                raise
            if time.monotonic() < self._pause_until:
                raise self._refused from refusal
            self._renew(authenticate, refusal, seconds)
        return call(self._token)

    def _renew(
        self, authenticate: Authenticate, refusal: GatewayError | None, seconds: float
    ) -> None:
        try:
            self._known, self._unread = self._credentials(), ""
        except BadUsage as error:
            self._unread = f"; {error}"
        if self._known is None:
            if refusal is None:
                return  # the present token may do
            raise GatewayError(Outcome.REFUSED, f"{refusal}{self._unread}")
        name, password = self._known
        login = self._begun(lambda: authenticate(name, password))
        if refusal is None:
            if self._refused_by_one:
                wait([login], seconds / 2)
            return  # the present token does meanwhile
        try:
            login.result(max(0.0, seconds))
        except TimeoutError:
            raise refusal from None

    def _begun(self, authenticate: Callable[[], tuple[str, str]]) -> Future[None]:
        """The login under way, or a new one."""
        with self._lock:
            if self._login.done():
                self._login = Future()
                log_in = partial(self._log_in, authenticate, self._login)
                threading.Thread(target=log_in, name="etcd-login", daemon=True).start()
            return self._login

    def _log_in(self, authenticate: Callable[[], tuple[str, str]], login: Future[None]) -> None:
        try:
            self._token, self._cluster_id = authenticate()
            self._given_at, self._refused_by_one = time.monotonic(), False
        except Exception as error:
            if isinstance(error, GatewayError) and error.lacks_access:
                refused = GatewayError(error.outcome, f"{error}{self._unread}", error.code)
                self._token, self._refused = "", refused
                self._pause_until = time.monotonic() + PAUSE_SECONDS
                login.set_exception(refused)
            else:
                login.set_exception(error)
        else:
            login.set_result(None)
