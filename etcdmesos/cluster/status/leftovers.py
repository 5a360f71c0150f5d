"""The data of former members, for people and their tools."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from etcdmesos.cluster.leftovers.release import objection_to_release
from etcdmesos.cluster.leftovers.room import taking_room, with_kept_data
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.units import iso


def of_the_room(model: Model, now: float) -> Iterator[Reason]:
    """That kept data leaves no room for a new member."""
    if names := taking_room(model):
        kept = tuple(_kept(model, name, now) for name in names)
        yield Reason(Code.DATA_TAKES_ROOM, members=names, kept=kept, arguments=" ".join(names))


def _kept(model: Model, name: str, now: float) -> str:
    """What is kept of that member, where, and until when."""
    host = with_kept_data(model)[name]
    return f"the volume of {name} on {host} is kept until {kept_until(model, name, now)}"


def kept_until(model: Model, name: str, now: float) -> str:
    """Until when the data of that former member is kept: a time, or a condition."""
    until = next((one.until for one in model.record.volumes_left if one.member == name), None)
    if until is None:
        return "a day after the restore"
    return iso(until) if until > model.unix_time(now) else "a quorum serves"


def dry_run_of_release(model: Model, now: float, names: Sequence[str]) -> dict[str, Any]:
    """What the release of `names` would delete."""
    if refused := objection_to_release(model, names):
        return {"refused": refused, "lines": [f"nothing would be done: {refused}"]}
    lines = [f"{_kept(model, name, now)}, and would be deleted now" for name in names]
    return {"refused": "", "lines": [*lines, "writes that only this data has would be lost"]}
