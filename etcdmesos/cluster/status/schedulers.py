"""Lists the running schedulers, and how their settings differ from the active scheduler's."""

from collections.abc import Iterator
from typing import Any

from etcdmesos.cluster.state.cluster_config import CLUSTER_FLAGS
from etcdmesos.cluster.state.contender import Contender
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind


def scheduler_list(model: Model) -> list[dict[str, Any]]:
    """Return the field `schedulers` of /v1/status.  The active scheduler comes first."""
    return [
        {
            "host": scheduler.host,
            "pid": scheduler.pid,
            "admin": scheduler.admin,
            "version": scheduler.version,
            "active": position == 0,
            "differences": list(_setting_differences(scheduler, model)),
        }
        for position, scheduler in enumerate(model.schedulers)
    ]


def _setting_differences(scheduler: Contender, model: Model) -> Iterator[dict[str, str]]:
    """Yield each setting in which `scheduler` differs from the active scheduler.

    A setting that only one of their versions has does not count, and neither does one that the
    record has.
    """
    active = model.schedulers[0]
    applied = () if model.record.config is None else CLUSTER_FLAGS
    for name, value in sorted(scheduler.settings.items()):
        active_value = active.settings.get(name, value)
        if value == active_value or name in applied:
            continue
        text = (
            f"has -{name}={value} (active: {active_value or 'not set'})"
            if value
            else f"lacks -{name}"
        )
        yield {"setting": name, "value": value, "active_value": active_value, "text": text}


def scheduler_history(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """Yield an entry for each standby that has stopped, as a warning if no standby is left."""
    if after.schedulers is before.schedulers or not (after.schedulers and after.may_change_record):
        return
    no_standby_left = len(after.schedulers) == 1
    for standby in before.schedulers[1:]:  # the first one is the active scheduler
        if standby not in after.schedulers:
            text = f"{'the only' if no_standby_left else 'a'} standby has stopped: {standby}"
            yield HistoryEntry(kind=HistoryKind.LEADERSHIP, text=text, warning=no_standby_left)
