"""Watches all keys of one member, and hands every revision to the change log.

The watch starts at the last revision that the caller has, and drops it.  etcd 3.4.23 silently
leaves out the deletes of a compacted revision, so that must never be the first one that counts.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Generator, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.grpc_call import REFUSED, MessageTooLong
from etcdmesos.adapters.etcd.grpc_stream import batches
from etcdmesos.adapters.etcd.http import Deadline, GatewayError, Outcome
from etcdmesos.adapters.etcd.ttl_queue import TtlQueue
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.adapters.etcd.watch_messages import Answers, Received, request_from
from etcdmesos.adapters.etcd_files.protobuf import StreamFailed
from etcdmesos.adapters.http.client import Cancellation
from etcdmesos.backups.changes import Revision, RevisionCompacted, Users
from etcdmesos.errors import EtcdMesosError
from etcdmesos.loggers import get_logger

if TYPE_CHECKING:
    from etcdmesos.adapters.etcd.watched_member import WatchedMember

log = get_logger(__name__)

MESSAGE_BYTES_MAX = 64 * 1024 * 1024
"""One message holds a revision, or up to 1,000 of a backlog.  This is enough for a delete of a
million keys of 50 bytes.  A longer message raises RevisionCompacted."""
LOOK_SECONDS = 3.0
STALL_SECONDS = 15.0
"""How long the stream may be silent while the member has newer revisions."""
_START_SECONDS = 5.0
_LAST_REVISIONS_SECONDS = 0.5
"""How long a failed look waits for the revisions that have already arrived."""


class WatchFailed(EtcdMesosError):
    """The watch has ended or did not start.  A new one may go on from the same revision."""


class Watch:
    """A thread of its own calls `take` with whole, consecutive revisions above `after`.  They have
    no times and no TTLs.  Another thread asks for the TTLs in `ttls`."""

    def __init__(
        self,
        client_url: str,
        cluster_id: str,
        after: int,
        take: Callable[[Sequence[Revision]], None],
        ttls: TtlQueue | None = None,
        *,
        user: EtcdUser | None = None,
        tls_identity: IdentityProvider | None = None,
    ) -> None:
        """Returns at once."""
        self._client_url = client_url
        self._answers = Answers(cluster_id)
        self._tls_identity = tls_identity
        self._take = take
        self._ttls = ttls
        self._after = max(1, after)
        """Revision 1 is the empty database, and has no event."""
        self._last = self._after
        """The last revision that has arrived."""
        self._member: WatchedMember | None = None
        """Set once the stream is established."""
        self._failure: EtcdMesosError | None = None
        self._started = threading.Event()
        """The stream is established, or has failed."""
        self._ended = threading.Event()
        self._behind: tuple[int, float] | None = None
        """The revision that the stream has stayed at while the member was ahead, and since when."""
        self._closing = Cancellation()
        self._handing_over = threading.Lock()
        run = partial(self._run, cluster_id, user)
        threading.Thread(target=run, name="etcd-watch", daemon=True).start()

    def look(self) -> tuple[int, Users]:
        """The member's present revision and users, within about LOOK_SECONDS.  Needs no quorum.

        Raises RevisionCompacted if the next revision cannot be had, and another EtcdMesosError if
        the stream or the member has failed.  The watch is of no use after either.
        """
        deadline = Deadline.of(LOOK_SECONDS)
        if not self._started.wait(LOOK_SECONDS):
            raise WatchFailed(f"the watch did not start within {LOOK_SECONDS:g} s")
        self._raise_failure()
        assert self._member is not None
        try:
            revision, users = self._member.look(deadline)
        except GatewayError:
            self._ended.wait(_LAST_REVISIONS_SECONDS)
            self._raise_failure()
            raise
        self._raise_failure()
        self._check_progress(revision)
        return revision, users

    def close(self) -> None:
        """`take` is not called afterwards."""
        with self._handing_over:
            self._closing.cancel()

    def _raise_failure(self) -> None:
        if self._failure is not None:
            raise self._failure

    def _check_progress(self, revision: int) -> None:
        last, now = self._last, time.monotonic()
        if revision <= last:
            self._behind = None
        elif self._behind is None or self._behind[0] != last:
            self._behind = last, now
        elif now - self._behind[1] > STALL_SECONDS:
            raise WatchFailed(
                f"the member has not sent revision {last + 1} for {STALL_SECONDS:g} s"
            )

    def _run(self, cluster_id: str, user: EtcdUser | None) -> None:
        try:
            # Not at the top: gRPC takes long to import.
            from etcdmesos.adapters.etcd.watched_member import WatchedMember

            member = WatchedMember(self._client_url, cluster_id, user, self._tls_identity)
            with contextlib.closing(member):
                self._follow(member)
        except MessageTooLong:
            limit = f"{MESSAGE_BYTES_MAX // 2**20} MiB"
            self._failure = RevisionCompacted(
                f"the changes after revision {self._last} exceed {limit}"
            )
        except EtcdMesosError as error:
            self._failure = _explained(error, has_user=user is not None)
        except Exception as error:
            if not self._closing.cancelled:
                log.exception("the watch failed")
            self._failure = WatchFailed(f"the watch failed with {type(error).__name__}")
        self._started.set()
        self._ended.set()

    def _follow(self, member: WatchedMember) -> None:
        """Ends only by raising."""
        answers, stream = member.with_token(self._open, _START_SECONDS)
        with contextlib.closing(stream):
            if self._ttls is not None:
                asking = partial(member.ask_for_ttls, self._ttls)
                threading.Thread(target=asking, name="etcd-leases", daemon=True).start()
            self._member = member
            self._started.set()
            while not self._closing.cancelled:
                self._hand_over(answers)
                answers = next(stream)
        raise WatchFailed("the watch was closed")

    def _open(self, token: str) -> tuple[list[bytes], Generator[list[bytes], None, None]]:
        """The first answers and the stream, once etcd has accepted the watch."""
        stream = batches(
            self._client_url,
            "/etcdserverpb.Watch/Watch",
            request_from(self._after),
            first_within=_START_SECONDS,
            longest=MESSAGE_BYTES_MAX,
            user_token=token,
            tls_identity=self._tls_identity,
            cancellation=self._closing,
        )
        with contextlib.ExitStack() as unless_accepted:
            unless_accepted.callback(stream.close)
            try:
                answers = next(stream)
            except StreamFailed as error:
                if not str(error).startswith(REFUSED):
                    raise
                raise GatewayError(Outcome.REFUSED, str(error).removeprefix(REFUSED)) from error
            self._answers.revisions(answers[0])
            unless_accepted.pop_all()
        return answers, stream

    def _hand_over(self, answers: Sequence[bytes]) -> None:
        """Pass the revisions in `answers` to `take`, also those before a failure."""
        found = list[Revision]()
        try:
            for number, changes, leases in self._consecutive(answers):
                ttls = tuple([(lease, 0) for lease in leases])
                found.append(Revision(number, 0.0, tuple(changes), ttls))
        finally:
            with self._handing_over:
                if found and not self._closing.cancelled:
                    self._take(found)
            self._last += len(found)

    def _consecutive(self, answers: Sequence[bytes]) -> Iterator[Received]:
        """etcd never splits a revision between answers."""
        last = self._last
        for answer in answers:
            for revision in self._answers.revisions(answer):
                number = revision[0]
                if number == last == self._after:
                    continue
                if number != last + 1:
                    raise RevisionCompacted(
                        f"the member sent revision {number} instead of {last + 1}"
                    )
                last = number
                yield revision


def _explained(error: EtcdMesosError, *, has_user: bool) -> EtcdMesosError:
    if not (isinstance(error, GatewayError) and error.lacks_access):
        return error
    remedy = "check its password and root role" if has_user else "set -etcd-credentials-file"
    return WatchFailed(f"the scheduler is not allowed to watch all keys ({error}): {remedy}")
