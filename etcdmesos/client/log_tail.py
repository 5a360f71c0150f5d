"""Waits for the scheduler to store the last seconds of the change log."""

import time
from datetime import datetime

from etcdmesos.backups.moment import Moment
from etcdmesos.client.connection import Connection
from etcdmesos.client.status import Document

LOG_WAIT_SECONDS = 20.0
"""Seconds to wait for the newest writes to be stored: twice the default -change-log-interval."""
POLL_SECONDS = 0.25
REPORT_AFTER_SECONDS = 3.0
"""Seconds after which the wait is reported."""


def change_log_status(status: Document) -> Document | None:
    """Return the state of the change log, or None if the scheduler keeps none."""
    log: Document | None = (status.get("backups") or {}).get("change_log")
    return log


def window_end(window: Document) -> float:
    """Return the Unix time at which a restorable window ends."""
    return datetime.fromisoformat(window["until"]).timestamp()


def await_log(connection: Connection, at: Moment) -> Document:
    """Wait until the change log is stored up to `at`, and return the scheduler's status.

    Stop waiting after `LOG_WAIT_SECONDS`, or if the scheduler is not about to store more.
    """
    began, reported = time.monotonic(), False
    status = connection.get("status")
    now = connection.now()
    while _should_wait_for_log(status, at, now):
        waited = time.monotonic() - began
        if waited > LOG_WAIT_SECONDS:
            break
        if waited > REPORT_AFTER_SECONDS and not reported:
            connection.reporter.info("waiting for the newest writes to be stored in the change log")
            reported = True
        time.sleep(POLL_SECONDS)
        status = connection.get("status")
    return dict(status)


def _should_wait_for_log(status: Document, at: Moment, now: float) -> bool:
    """Return whether the stored change log ends before `at`, and waiting could change that."""
    log = change_log_status(status)
    if log is None or log["failure"] or not log["windows"] or at.time > now:
        return False
    # The stored log can grow only while the cluster serves, or writes await their upload.
    return bool(status["serving"] or log["unstored_seconds"]) and not log_reaches(log, at, now)


def log_reaches(log: Document, at: Moment, now: float) -> bool:
    """Return whether the stored log's newest period reaches the revision or the time of `at`.

    If `at` has no time, or one in the future, `now` is used.
    """
    if not log["windows"]:
        return False
    newest = log["windows"][-1]
    if 0 < at.revision <= newest["last_revision"]:
        return True
    return window_end(newest) >= min(at.time or now, now)
