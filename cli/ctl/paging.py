"""Tells from the scheduler's answers which alerts of docs/alerts.yaml would page.

Prometheus waits for minutes before some of them fire.  One look cannot, so they count at once.
"""

from collections.abc import Sequence
from datetime import datetime, timedelta

from etcdmesos.client.status import LEADER, Document
from etcdmesos.errors import EtcdMesosError

MAX_UNSTORED_SECONDS = 120
CRASH_LOOP_PERIOD = timedelta(minutes=10)


class WouldPage(EtcdMesosError):
    """The condition of an alert with `severity: page` holds."""


def conditions(status: Document, events: Sequence[Document], now: datetime) -> dict[str, bool]:
    """Return whether each paging alert about the cluster applies, by its name."""
    verdict, findings = status["verdict"]["state"], {item["name"] for item in status["findings"]}
    backups = status["backups"] or {}
    log, drill = backups.get("change_log"), backups.get("last_drill") or {"passed": True}
    is_active, since = status["role"] == LEADER, now - CRASH_LOOP_PERIOD
    # An event's ID begins with that of its scheduler process.  The first and the last one of the
    # period have not both started and ended in it.
    recent = (event for event in events if datetime.fromisoformat(event["time"]) > since)
    short_lived = len({event["id"].partition("-")[0] for event in recent}) - 2
    return {
        "EtcdClusterDoesNotServe": verdict == "down",
        "EtcdWritesRefused": "nospace" in findings,
        "EtcdDoesNotStart": verdict == "starting",
        "EtcdClusterAtRisk": verdict == "at_risk",
        "EtcdCorrupt": "corrupt" in findings,
        "EtcdDataMayBeMissing": "data_loss" in findings,
        "EtcdNobodyActs": not is_active,
        "EtcdSchedulerCrashLooping": short_lived > max(2, len(status["schedulers"])),
        "EtcdVerdictUnknown": is_active and verdict == "unknown",
        "EtcdChangeLogBehind": bool(log and log["unstored_seconds"] > MAX_UNSTORED_SECONDS),
        "EtcdWritesNotBackedUp": bool(backups.get("failures_in_a_row") and not log),
        "EtcdBackupDoesNotRestore": "drill" in findings and not drill["passed"],
        "EtcdBackupTargetChanged": "backup_target" in findings,
    }
