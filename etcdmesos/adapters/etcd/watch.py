"""Watches all keys of one member, and hands every revision to the change log.

The watch starts at the last revision that the caller has, and drops it.  etcd 3.4.23 silently
leaves out the deletes of a compacted revision, so that must never be the first one that counts.
"""

import contextlib
import threading
import time
from collections.abc import Callable, Generator, Sequence
from functools import partial
from itertools import chain

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.grpc_call import MessageTooLong, Rejected
from etcdmesos.adapters.etcd.grpc_stream import stream_batches
from etcdmesos.adapters.etcd.http import Deadline, GatewayError, Outcome
from etcdmesos.adapters.etcd.ttl_queue import TtlQueue
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.adapters.http.client import Cancellation
from etcdmesos.backups.changes import Revision, RevisionCompacted, Users
from etcdmesos.errors import EtcdMesosError
from etcdmesos.loggers import get_logger
lazy from etcdmesos.adapters.etcd.watched_member import WatchedMember

log = get_logger(__name__)

MESSAGE_BYTES_MAX = 64 * 1024 * 1024
"""One message holds a revision, or up to 1,000 of a backlog.  This is enough for a delete of a
million keys of 50 bytes.  A longer message raises RevisionCompacted."""
LOOK_SECONDS = 3.0
STALL_SECONDS = 15.0
"""How long the stream may be silent while the member has newer revisions."""
_START_SECONDS = 5.0
_LAST_REVISIONS_SECONDS = 0.5
"""How long `poll` waits after a failure, so that revisions that have arrived are delivered."""


class WatchFailed(EtcdMesosError):
    """The watch has ended or did not start.  A new watch can resume from the same revision."""


class Watch:
    """A watch on all keys, which delivers whole, consecutive revisions above `after`.

    A background thread passes them to `on_revisions`, without times or TTLs.  A second thread
    fetches the TTLs that are queued in `ttls`.
    """

    def __init__(
        self,
        client_url: str,
        cluster_id: str,
        after: int,
        on_revisions: Callable[[Sequence[Revision]], None],
        ttls: TtlQueue | None = None,
        *,
        user: EtcdUser | None = None,
        tls_identity: IdentityProvider | None = None,
    ) -> None:
        """Start a thread that passes each revision above `after` to `on_revisions`.

        It also fetches the TTLs of the leases that are queued in `ttls`.
        """
        self._client_url = client_url
        self._tls_identity = tls_identity
        self._on_revisions = on_revisions
        self._ttls = ttls
        self._after = max(1, after)
        """Revision 1 is the empty database, and has no event."""
        self._last_revision = self._after
        """The last revision that has arrived."""
        self._member: WatchedMember | None = None
        """The member's client, or None until the stream is established."""
        self._failure: EtcdMesosError | None = None
        self._started = threading.Event()
        """The stream is established, or has failed."""
        self._ended = threading.Event()
        self._stalled_revision: int | None = None
        """The revision that the stream has stayed at while the member was ahead."""
        self._stalled_since = 0.0
        self._cancellation = Cancellation()
        self._delivery_lock = threading.Lock()
        run = partial(self._run, cluster_id, user)
        threading.Thread(target=run, name="etcd-watch", daemon=True).start()

    def poll(self) -> tuple[int, Users]:
        """Check that the watch works, and return the member's revision and authentication state.

        This takes up to about LOOK_SECONDS, and needs no quorum.  Raises RevisionCompacted if the
        next revision is unavailable, and another EtcdMesosError if the stream or the member has
        failed.  The watch is then unusable.
        """
        deadline = Deadline.from_now(LOOK_SECONDS)
        if not self._started.wait(LOOK_SECONDS):
            raise WatchFailed(f"the watch did not start within {LOOK_SECONDS:g} s")
        self._raise_if_failed()
        assert self._member is not None
        try:
            revision, users = self._member.read_state(deadline)
        except GatewayError:
            # If the stream is ending too, let it deliver its last revisions and its own error.
            self._ended.wait(_LAST_REVISIONS_SECONDS)
            self._raise_if_failed()
            raise
        self._raise_if_failed()
        self._check_progress(revision)
        return revision, users

    def close(self) -> None:
        """Stop the watch.  `on_revisions` is not called after this returns."""
        with self._delivery_lock:
            self._cancellation.cancel()

    def _raise_if_failed(self) -> None:
        if self._failure is not None:
            raise self._failure

    def _check_progress(self, revision: int) -> None:
        """Raise WatchFailed if the stream has been stuck below the member's `revision` too long."""
        last = self._last_revision
        now = time.monotonic()
        if revision <= last:
            self._stalled_revision = None
        elif self._stalled_revision != last:  # newly behind, or it has advanced: restart the clock
            self._stalled_revision = last
            self._stalled_since = now
        elif now - self._stalled_since > STALL_SECONDS:
            raise WatchFailed(
                f"the member has not sent revision {last + 1} for {STALL_SECONDS:g} s"
            )

    def _run(self, cluster_id: str, user: EtcdUser | None) -> None:
        """Run the watch in its thread, and save its final error for the next health check."""
        try:
            member = WatchedMember(self._client_url, cluster_id, user, self._tls_identity)
            with contextlib.closing(member):
                self._follow(member)
        except MessageTooLong:
            # Report this like a compaction, because the next revision cannot be received either.
            limit = f"{MESSAGE_BYTES_MAX // 2**20} MiB"
            self._failure = RevisionCompacted(
                f"the changes after revision {self._last_revision} exceed {limit}"
            )
        except EtcdMesosError as error:
            self._failure = _with_access_remedy(error, has_user=user is not None)
        except Exception as error:
            if not self._cancellation.cancelled:
                log.exception("the watch failed")
            self._failure = WatchFailed(f"the watch failed with {type(error).__name__}")
        self._started.set()
        self._ended.set()

    def _follow(self, member: WatchedMember) -> None:
        """Open the stream and deliver its revisions.  This ends only by raising an error."""
        responses, stream = member.with_token(partial(self._open_stream, member), _START_SECONDS)
        with contextlib.closing(stream):
            if self._ttls is not None:
                fetch_ttls = partial(member.serve_ttl_queue, self._ttls)
                threading.Thread(target=fetch_ttls, name="etcd-leases", daemon=True).start()
            self._member = member
            self._started.set()
            while not self._cancellation.cancelled:
                self._deliver(member, responses)
                responses = next(stream)
        raise WatchFailed("the watch was closed")

    def _open_stream(
        self, member: WatchedMember, token: str
    ) -> tuple[list[bytes], Generator[list[bytes]]]:
        """Wait until etcd accepts the watch, and return the first responses and the stream."""
        stream = stream_batches(
            self._client_url,
            "/etcdserverpb.Watch/Watch",
            member.watch_request(self._after),
            first_within=_START_SECONDS,
            max_message_bytes=MESSAGE_BYTES_MAX,
            user_token=token,
            tls_identity=self._tls_identity,
            cancellation=self._cancellation,
        )
        with contextlib.ExitStack() as cleanup:
            cleanup.callback(stream.close)
            try:
                responses = next(stream)
            except Rejected as error:
                # etcd itself has refused the call, so report it like any other refused request.
                raise GatewayError(Outcome.REFUSED, error.etcd_message) from error
            # Decoding raises an error if etcd has rejected the watch.
            member.decode_revisions(responses[0])
            cleanup.pop_all()  # success, so the stream stays open
        return responses, stream

    def _deliver(self, member: WatchedMember, responses: Sequence[bytes]) -> None:
        """Pass the revisions in `responses` to `on_revisions`, even if an error follows them.

        etcd never splits a revision between responses.  Raises RevisionCompacted at a gap.
        """
        revisions = list[Revision]()
        try:
            for revision in chain.from_iterable(map(member.decode_revisions, responses)):
                number, last = revision.number, self._last_revision + len(revisions)
                if number == last == self._after:
                    continue  # the watch starts at a revision that the caller already has
                if number != last + 1:
                    raise RevisionCompacted(
                        f"the member sent revision {number} instead of {last + 1}"
                    )
                revisions.append(revision)
        finally:
            with self._delivery_lock:
                if revisions and not self._cancellation.cancelled:
                    self._on_revisions(revisions)
            self._last_revision += len(revisions)


def _with_access_remedy(error: EtcdMesosError, *, has_user: bool) -> EtcdMesosError:
    """Add advice to `error` if etcd has denied access.  Return other errors unchanged."""
    if not (isinstance(error, GatewayError) and error.lacks_access):
        return error
    remedy = "check its password and root role" if has_user else "set -etcd-credentials-file"
    return WatchFailed(f"the scheduler is not allowed to watch all keys ({error}): {remedy}")
