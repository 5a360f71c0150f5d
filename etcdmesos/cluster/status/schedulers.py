"""Lists the running schedulers, and how their settings differ from the active scheduler's."""

from collections.abc import Iterator
from typing import Any

from etcdmesos.cluster.configuration import size_flag_applies
from etcdmesos.cluster.queries.protections import weaker_protections_warning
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
    applied settings override.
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
        if name == "cluster-size" and _would_resize(model, value):
            text += ", which resizes the cluster if that scheduler starts first"
        yield {"setting": name, "value": value, "active_value": active_value, "text": text}


def _would_resize(model: Model, size: str) -> bool:
    """Return whether a standby's -cluster-size would change the size after a full stop."""
    record = model.record
    if not (record.served and size.isdecimal()) or int(size) == record.target_size:
        return False
    return size_flag_applies(record, int(size), stood_by=False)


def scheduler_history(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """Yield history entries for standbys that have stopped, and for weaker data protection.

    Protection is weaker if this scheduler lacks backup or reseed flags that an earlier one had.
    """
    if not after.may_change_record:
        return
    yield from _weaker_protection_history(before, after)
    yield from _stopped_standby_history(before, after)


def _weaker_protection_history(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """Yield the warning about weaker backup or reseed flags at a takeover, or when it changes."""
    was_active = before.may_change_record
    if was_active and after.record.protections is before.record.protections:
        return
    reason = weaker_protections_warning(after)
    if reason is None:
        return
    if was_active and reason == weaker_protections_warning(before):
        return  # already reported
    yield HistoryEntry(
        kind=HistoryKind.RECORD, text=str(reason), warning=True, reason=str(reason.code)
    )


def _stopped_standby_history(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """Yield an entry for each standby that has stopped, as a warning if no standby is left."""
    if after.schedulers is before.schedulers or not after.schedulers:
        return
    no_standby_left = len(after.schedulers) == 1
    for standby in before.schedulers[1:]:  # the first one is the active scheduler
        if standby not in after.schedulers:
            text = f"{'the only' if no_standby_left else 'a'} standby has stopped: {standby}"
            yield HistoryEntry(kind=HistoryKind.LEADERSHIP, text=text, warning=no_standby_left)
