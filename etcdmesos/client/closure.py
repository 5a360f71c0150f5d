"""Waits until a cluster is closed or reopened, and says how another site can restore it."""

import time
from collections.abc import Callable

from attrs import frozen

from etcdmesos.client.connection import Accepted, Connection
from etcdmesos.client.errors import NoAnswer, OperationFailed, Refused
from etcdmesos.client.operation import Operation, poll_request, timeout_error
from etcdmesos.client.status import Document

POLL_SECONDS = 0.25
_S3_SETTINGS = ("endpoint", "region", "addressing")
_REOPENING_STAGES = ("unmarking", "resuming")


@frozen(kw_only=True)
class Handover:
    """What another site needs to restore a closed cluster."""

    revision: int
    restore_from: str
    restore_flags: tuple[str, ...]


class Closing(Operation):
    """A request to close the cluster.  It is complete when the backup target has every write."""

    def __init__(self, connection: Connection, accepted: Accepted, retry_for: float) -> None:
        """Track the `accepted` request to stop writes.  A step may fail for `retry_for` seconds."""
        super().__init__(accepted, self._await_closed)
        self._request_id = accepted.request_id
        self._connection, self._retry_for = connection, retry_for
        self._status: Document = {}

    def handover(self) -> Handover:
        """Wait until writes are stopped and stored, and return the flags to restore elsewhere."""
        self.wait()
        backups, cluster_name = self._status["backups"], self._status["cluster_name"]
        source = f"{backups['target'].rstrip('/')}/{cluster_name}/latest" if backups else ""
        target_info = self._connection.get("backups") if source.startswith("s3://") else {}
        s3_settings = {f"s3-{name}": target_info.get(f"s3_{name}") for name in _S3_SETTINGS}
        settings = {"from": source, **s3_settings}
        flags = tuple(f"-restore-{name}={value}" for name, value in settings.items() if value)
        revision = self._status["closure"]["revision"]
        return Handover(revision=revision, restore_from=source, restore_flags=flags)

    def _await_closed(self, deadline: float) -> str:
        """Wait until writes are stopped and all are at the backup target.  Return a summary."""
        advice = "the cluster is not safe to move yet: run close again to keep waiting, or reopen"
        self._status = _poll_until_done(
            self._connection, self._request_id, is_closed, self._retry_for, advice, deadline
        )
        # The request has succeeded, but the cluster may have changed since.  In that case wait
        # again, judging by the status alone (no request ID).
        if not is_closed(self._status):
            self._status = _poll_until_done(
                self._connection, "", is_closed, self._retry_for, advice, deadline
            )
        return str(self._status["closure"]["text"])


def await_reopened(
    connection: Connection, request_id: str, retry_for: float, deadline: float
) -> str:
    """Wait until a cluster whose writes were stopped accepts them again.  Return a summary."""
    advice = "writes are still stopped, and the scheduler keeps trying"
    _poll_until_done(connection, request_id, _is_reopened, retry_for, advice, deadline)
    return "the cluster is open"


def is_closed(status: Document) -> bool:
    """Return whether writes are stopped for a move, and the backup target has all of them.

    Raises OperationFailed if the request to close the cluster was cancelled.
    """
    closure = status["closure"]
    if closure is None or closure["stage"] in _REOPENING_STAGES:
        raise OperationFailed(
            "the cluster was not closed: it was reopened, or etcd did not let the scheduler's user "
            "raise an alarm; etcd-mesos-ctl events -type=closure shows which"
        )
    return closure["stage"] == "closed" and not (closure["failure"] or closure["checking_users"])


def _is_reopened(status: Document) -> bool:
    """Return whether writes are allowed again.

    Raises OperationFailed if they are stopped again.
    """
    closure = status["closure"]
    if closure is not None and closure["stage"] not in _REOPENING_STAGES:
        raise OperationFailed("the cluster was closed again")
    return closure is None


def _poll_until_done(
    connection: Connection,
    request_id: str,
    done: Callable[[Document], bool],
    retry_for: float,
    advice: str,
    deadline: float,
) -> Document:
    """Poll until a request to stop or resume writes has succeeded, and return the last status.

    If the scheduler does not know the request's ID, `done(status)` decides.  Raises
    OperationFailed, with `advice`, once a step has failed for `retry_for` seconds.  Time without an
    active scheduler does not count.
    """

    def result_from_status(status: Document) -> str | None:
        """Return an empty result once the request has succeeded, and None until then."""
        return "" if done(status) else None

    last_text, failing_since = "", None
    while True:
        failure = ""
        report: Callable[[str], None]
        try:
            status, get_result = poll_request(connection, request_id, result_from_status)
        except (NoAnswer, Refused) as error:
            text, report = f"{error}: trying again", connection.reporter.warning
        else:
            if status["phase"] == "uninstalling":
                raise OperationFailed("the cluster is being uninstalled")
            # Do not judge by the status of a scheduler that is still taking over.
            has_taken_over = status["phase"] != "recovering"
            if has_taken_over and get_result(status) is not None:
                return dict(status)
            progress = status["closure"] if has_taken_over else None
            text = progress["text"] if progress else status["why"]
            failure = progress["failure"] if progress else ""
            report = connection.reporter.info
        now = time.monotonic()
        failing_since = (failing_since or now) if failure else None
        if failing_since is not None and now - failing_since >= retry_for:
            raise OperationFailed(f"{text}; {advice}")
        if now >= deadline:
            raise timeout_error(text)
        if text != last_text:
            last_text = text
            report(text)
        time.sleep(POLL_SECONDS)
