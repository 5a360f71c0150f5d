"""etcd-mesos-ctl restore -at for a whole cluster: asks the scheduler, and prints the revision."""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Any

from etcdmesos.backups.moment import Moment
from etcdmesos.backups.source import NoSuchBackup, Unsound
from etcdmesos.errors import EtcdMesosError

from . import operations, target
from .client import AdminClient, Refused
from .keys import snapshot_named
from .operations import CutShort, Status
from .output import Line, Output, Values

Told = Mapping[str, Any]
"""The fields of the request."""

JUST_NOW = 5.0
"""Seconds.  The scheduler may not have looked at the cluster since such a moment."""
_CHOICE = ("revision", "backup", "as_of", "caveat")


def restore_at(client: AdminClient, values: Values, output: Output, told: Told) -> None:
    """Restore to the moment of -at, or show what that would do.  Raises EtcdMesosError."""
    _require_moments(client)
    at = target.at_of(values, output)
    assert at is not None
    told = {**told, "at": values["at"].exact}
    if values["dry_run"]:
        _dry_run(client, values, output, told, at)
        return
    operations.confirm_restore(client, values, told)
    if at.time > time.time() - JUST_NOW and "://" not in told["source"]:  # noqa: TID251
        target.await_log(client, at, output)
    _restore(client, values, output, told, at)


def _require_moments(client: AdminClient) -> None:
    """An earlier scheduler would ignore `at` in a dry run, and describe another restore."""
    if not operations.accepts(client, "restore", "at"):
        raise Refused(
            "this scheduler is too old for -at: upgrade it, or write a snapshot with `backup fetch "
            "-at` and restore that file"
        )


def _dry_run(client: AdminClient, values: Values, output: Output, told: Told, at: Moment) -> None:
    """The scheduler's dry run, and the revision, for which the target has to be read."""
    found = {**operations.preview(client, "restore", told), "revision": None}
    if not found["refused"] and snapshot_named(told["source"], values) is None:
        with target.with_advice(values):
            said, choice = _choice_at_target(client, values, output, told["source"], at)
        found |= {**choice, "lines": [said, *found["lines"]]}
    output.show(found, map(Line, found["lines"]))
    if found["refused"]:
        raise Refused(f"{at} would not be restored")


def _choice_at_target(
    client: AdminClient, values: Values, output: Output, text: str, at: Moment
) -> tuple[str, dict[str, Any]]:
    """What the scheduler would choose.  Raises NoSuchBackup and Unsound if it would refuse."""
    folder = None
    try:
        place, name = target.of_source(client, values, text)
        folder = target.open_folder(client, place, output, at)
        plan = folder.plan(target.source_named(name, at))
    except EtcdMesosError as error:
        # The scheduler has its own credentials and keys, and the newest writes in its memory.
        if isinstance(error, NoSuchBackup | Unsound) and folder and not folder.behind:
            raise
        return f"the scheduler will choose the revision; this machine cannot: {error}", {}
    choice = {"backup": plan.base.name, "revision": plan.revision or plan.base.revision}
    return target.chosen(plan, at), choice


def _restore(client: AdminClient, values: Values, output: Output, told: Told, at: Moment) -> None:
    """Even without -wait, this returns only once the scheduler has chosen a revision."""
    before = client.get("status")
    said = client.ask_for("restore", told)
    output.note(said)
    restored, choice = operations.restored(before), dict[str, Any]()

    def chosen(status: Status) -> str | None:
        now = status["restore"] or {}
        if now.get("stage") == "failed" and now["source"].endswith(f" at {at}"):
            raise CutShort(now["failure"])
        if restored(status) is not None:
            last = status["restores"][-1]
            now = {**last, "backup": last["source"], "as_of": last["taken_at"]}
        elif not now.get("revision") or now == before["restore"]:
            return None
        choice.update({key: now.get(key, "") for key in _CHOICE})
        return "revision {revision} as of {as_of}, from backup {backup}".format_map(choice)

    text = operations.await_outcome(client, output, chosen, _failed_attempts)
    lines = [text, *([f"warning: {choice['caveat']}"] if choice["caveat"] else [])]
    if values["wait"]:
        for line in lines:
            output.note(line)
        said = operations.await_outcome(client, output, restored, operations.doing)
        lines = [said]
    output.show({"text": said, **choice}, map(Line, lines))


def _failed_attempts(status: Status) -> list[str]:
    now = status["restore"] or {}
    retried = now.get("stage") == "choosing" and now.get("failure")
    return [f"the scheduler will try again: {now['failure']}"] if retried else []
