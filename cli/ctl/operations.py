"""The requests that etcd-mesos-ctl sends to a scheduler, and their progress with -wait."""

from __future__ import annotations

import math
import shlex
import sys
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any
from urllib.parse import urlencode

from attrs import frozen

from etcdmesos.cli import flags as f
from etcdmesos.cli.logs import complain, say, without_seconds
from etcdmesos.cluster.status.entry import phase_and_why, step_in_words
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.units import shown_seconds

from .client import AdminClient, NoAnswer, Refused
from .confirmation import confirm, must_confirm
from .output import Line, Output, age, for_pasting

Values = Mapping[str, Any]
Status = Mapping[str, Any]
Outcome = Callable[[Status], str | None]
"""The result, by the present status; None while there is none yet.  Raises CutShort."""

Steps = Callable[[Status], list[str]]
"""The progress, in lines that are each printed once."""


def _during(phase: str) -> Steps:
    """The progress of the operation in progress in `phase`; other phases have other operations."""

    def steps(status: Status) -> list[str]:
        return doing(status) if status["phase"] == phase else []

    return steps


def _sent(status: Status) -> list[str]:
    backup = status["backups"]["under_way"]
    if backup is None:
        return []
    size = f", {backup['sent']} of {backup['size']} bytes" if backup["size"] else ""
    return [f"{backup['name'] or 'a backup'}: {backup['stage']}{size}"]


@frozen
class Asked:
    """One request to a scheduler."""

    operation: str
    told: Mapping[str, Any]
    outcome: Callable[[Status], Outcome] | None = None
    """Made from the status before the request; None if there is nothing to wait for."""
    steps: Steps = lambda _: []


class CutShort(EtcdMesosError):
    """The operation failed or was abandoned."""


def uninstall(client: AdminClient, values: Values, output: Output) -> None:
    """Remove the named cluster."""

    def ended(status: Status) -> str | None:
        return str(status["why"]) if status["reasons"][0]["reason"] == "uninstalled" else None

    told = {"cluster": values["name"]}
    if must_confirm(values):
        client.require_token()
        loss = f"This stops all members of cluster {values['name']}, and their data is lost."
        confirm(loss, [_newest_backup(client.get("status"))])
    _ask(
        client,
        values,
        output,
        Asked("uninstall", told, outcome=lambda _: ended, steps=_during("uninstalling")),
    )


def _newest_backup(status: Status) -> str:
    name, newest = status["cluster_name"], (status["backups"] or {}).get("newest")
    if newest is None:
        return f"the scheduler knows of no backup of cluster {name}"
    return f"the backups of cluster {name} are kept; the newest is {age(newest['taken_at'])} old"


def forget(client: AdminClient, values: Values, output: Output) -> None:
    """Put aside the record of the cluster of this name, which Mesos has removed."""
    if must_confirm(values):
        client.require_token()
        loss = (
            f"This abandons cluster {values['name']} and its data.  The next scheduler bootstraps "
            "a new cluster."
        )
        confirm(loss, [_newest_backup(client.get("status"))])
    _ask(client, values, output, Asked("forget", {"cluster": values["name"]}))


def reseed(client: AdminClient, values: Values, output: Output) -> None:
    """Start a new cluster from a survivor, or show what that would do."""
    told = {"member": values["member"]}
    loss = "Writes that the new cluster cannot recover are lost, even if they were acknowledged."
    _confirm(client, values, "reseed", told, loss)
    _ask(
        client, values, output, Asked("reseed", told, outcome=_reseeded, steps=_during("reseeding"))
    )


def declare_dead(client: AdminClient, values: Values, output: Output) -> None:
    """Declare members dead, or show what that would do."""
    told = {"members": list(values["name"])}
    loss = f"Writes that exist only on {', '.join(values['name'])} can be lost."
    _confirm(client, values, "declare-dead", told, loss)
    _ask(client, values, output, Asked("declare-dead", told))


def release(client: AdminClient, values: Values, output: Output) -> None:
    """Delete the data of former members, or show what that would do."""
    told = {"members": list(values["name"])}
    loss = f"This permanently deletes the data of {', '.join(values['name'])}."
    _confirm(client, values, "release", told, loss)
    _ask(client, values, output, Asked("release", told))


def restore(client: AdminClient, values: Values, output: Output, told: Mapping[str, Any]) -> None:
    """Restore a cluster from a backup, or show what that would do."""
    confirm_restore(client, values, told)
    _ask(client, values, output, Asked("restore", told, outcome=restored, steps=doing))


def confirm_restore(client: AdminClient, values: Values, told: Mapping[str, Any]) -> None:
    """Ask before a whole cluster is restored.  If it does not ask, it still warns of a repeat."""
    if must_confirm(values):
        loss = "This replaces all data: the cluster loses every write after the restored revision."
        _confirm(client, values, "restore", told, loss)
    elif values["over_living"] and not values["dry_run"]:
        client.require_token()
        with suppress(NoAnswer, Refused):  # the request itself reports these
            if warning := dry_run(client, "restore", told).get("already_restored"):
                complain(warning)


def pause(client: AdminClient, values: Values, output: Output) -> None:
    """Have the scheduler leave the cluster alone for a while."""
    seconds = math.ceil(values["for"])
    told = {"seconds": seconds, "reason": values["reason"]}
    _ask(client, values, output, Asked("pause", told, outcome=lambda _: _paused(seconds)))


def _paused(seconds: float) -> Outcome:
    over = time.monotonic() + seconds if seconds else math.inf

    def outcome(status: Status) -> str | None:
        if status["phase"] == "paused":
            return str(status["why"])
        if time.monotonic() > over:
            raise CutShort("the pause expired before the operation in progress finished")
        if not status.get("pause", "not told by earlier versions"):
            raise CutShort("an operator ended the pause before it began")
        return None

    return outcome


def acknowledge(client: AdminClient, values: Values, output: Output) -> None:
    """Clear the warning about writes that may be lost."""
    _ask(client, values, output, Asked("acknowledge", {}))


def resume(client: AdminClient, values: Values, output: Output) -> None:
    """End the pause."""
    _ask(client, values, output, Asked("resume", {}))


def replace(client: AdminClient, values: Values, output: Output) -> None:
    """Replace a member by a new one."""
    told = {"member": values["name"], "undo": values["undo"]}
    waited_for = None if values["undo"] else lambda _: _replaced(values["name"])
    _ask(client, values, output, Asked("replace", told, outcome=waited_for, steps=doing))


def _replaced(name: str) -> Outcome:
    def outcome(status: Status) -> str | None:
        leaving = {member["name"]: member["leaving"] for member in status["members"]}
        if not leaving.get(name, "gone"):
            raise CutShort(f"{name} stays in the cluster: the replacement was cancelled")
        done = name not in leaving and status["phase"] == "healthy"
        return f"{name} has been replaced" if done else None

    return outcome


def restart(client: AdminClient, values: Values, output: Output) -> None:
    """Restart a member on its data."""
    name = values["name"]

    def task_of(status: Status) -> str:
        return next((str(m["task"]) for m in status["members"] if m["name"] == name), "")

    def restarted(before: Status) -> Outcome:
        def outcome(status: Status) -> str | None:
            if not task_of(status):
                raise CutShort(f"{name} is no longer a member: it is being replaced")
            well = status["phase"] == "healthy" and task_of(status) != task_of(before)
            return f"{name} is serving again" if well else None

        return outcome

    _ask(client, values, output, Asked("restart", {"member": name}, outcome=restarted))


ROLLOUT_ACTIONS = ("start", "status", "pause", "resume", "stop", "undo")


def rollout(client: AdminClient, values: Values, output: Output) -> None:
    """Control a rollout, or show which members differ from the scheduler's flags."""
    action = values["action"]
    if action not in ROLLOUT_ACTIONS:
        raise BadUsage(f"rollout {action}: must be one of {', '.join(ROLLOUT_ACTIONS)}")
    if action == "status":
        found = client.get("operations/rollout/dry-run?action=start")
        output.show(found, map(Line, found["lines"]))
        return

    def rolled(status: Status) -> str | None:
        codes = {reason["reason"]: reason["text"] for reason in status["reasons"]}
        if "rollout_stopped" in codes:
            raise CutShort(codes["rollout_stopped"])
        if codes.keys() & {"rolling", "rollout_paused"} or status["phase"] != "healthy":
            return None
        if action == "undo":
            return "all members have been rolled back"
        if not client.get("operations/rollout/dry-run?action=start")["refused"]:
            raise CutShort("an operator stopped the rollout: members still differ from the flags")
        return "all members match the scheduler's flags"

    waited_for = (lambda _: rolled) if action in ("start", "resume", "undo") else None
    # Schedulers of earlier versions do not know the second field.
    told = {"action": action, **({"without_backup": True} if values["without_backup"] else {})}
    asked = Asked("rollout", told, outcome=waited_for, steps=_rolling)
    _ask(client, values, output, asked)


def _rolling(status: Status) -> list[str]:
    """The present step, and what the next one is waiting for."""
    waits = ("waiting_for_backup", "rollout_needs_backup")
    return [*doing(status), *(r["text"] for r in status["reasons"] if r["reason"] in waits)]


def resize(client: AdminClient, values: Values, output: Output) -> None:
    """Add or remove members."""
    try:
        size = f.whole_number(values["size"])
    except ValueError as error:
        raise BadUsage(f"resize: {error}") from None

    def resized(status: Status) -> str | None:
        if status["cluster_size"] != size:
            raise CutShort(f"a later resize changed the size to {status['cluster_size']} members")
        well = status["phase"] == "healthy" and len(status["members"]) == size
        return f"there are {size} members" if well else None

    asked = Asked("resize", {"size": size}, outcome=lambda _: resized, steps=doing)
    _ask(client, values, output, asked)


def doing(status: Status) -> list[str]:
    """The present step, whatever the phase."""
    return [] if status["under_way"] is None else [step_in_words(status["under_way"])]


def move_in(client: AdminClient, values: Values, output: Output) -> None:
    """Replace the external members with members on Mesos."""

    _ask(client, values, output, Asked("move-in", {}, outcome=lambda _: _inside, steps=doing))


def _inside(status: Status) -> str | None:
    outside = status["outside"]
    if outside is not None and outside["stage"] == "out":
        raise CutShort("the move-in was cancelled by etcd-mesos-ctl move-out")
    if status["phase"] != "healthy" or (outside is not None and outside["stage"]):
        return None
    left = [one["name"] for one in (outside or {"may_be_stopped": ()})["may_be_stopped"]]
    may = f"; you can now stop {', '.join(left)}" if left else ""
    return f"all members run on Mesos{may}"


def move_out(client: AdminClient, values: Values, output: Output) -> None:
    """Move the cluster out.  Stdout has only the command that starts the next external member."""
    told = {"member": values["member"] or ""}
    name = told["member"].partition("=")[0]
    if values["dry_run"] or not name:
        _ask(client, values, output, Asked("move-out", told))
        return

    seen = set[str]()

    def listed(status: Status) -> str | None:
        command = (status["outside"] or {"start": ""})["start"]
        names = {member["name"] for member in status["members"]}
        if name in seen - names:
            raise CutShort(f"{name} was not added: {status['why']}")
        seen.update(names)
        return str(command) if f"--name={name}" in shlex.split(command) else None

    complain(client.ask_for("move-out", told))
    command = await_outcome(client, output, listed, lambda _: [])
    if first := (client.get("status")["outside"] or {"certificate": ""})["certificate"]:
        complain(f"copy ca.crt to that machine, with the files that this command creates: {first}")
    if output.form != "table":
        output.show({"command": command}, [])
        return
    for line in for_pasting(command):
        say(line)


def move_leader(client: AdminClient, values: Values, output: Output) -> None:
    """Make another member the leader of etcd."""
    told = {"member": values["name"] or ""}
    _ask(client, values, output, Asked("move-leader", told, outcome=_led))


LEADS_WITHIN = 30.0
"""Seconds; etcd needs a moment, and the scheduler asks three times."""


def _led(before: Status) -> Outcome:
    limit = time.monotonic() + LEADS_WITHIN

    def outcome(status: Status) -> str | None:
        leader = status["leader"]
        if leader == before["leader"] and time.monotonic() > limit:
            raise CutShort(f"{leader} is still the leader: etcd did not transfer leadership")
        return f"{leader} is now the leader" if leader not in ("", before["leader"]) else None

    return outcome


def defrag(client: AdminClient, values: Values, output: Output) -> None:
    """Free space in etcd and show the result, or show what that would do."""

    def freed(status: Status) -> list[str]:
        return [one["text"] for one in (status["defrag"] or {"done": ()})["done"]]

    # If a run is in progress, this command only follows it.
    if must_confirm(values) and not (client.get("status")["defrag"] or {}).get("under_way"):
        _confirm(client, values, "defrag", {}, "This deletes all earlier revisions of every key.")
    asked = Asked("defrag", {}, outcome=_defragmented, steps=freed)
    _ask(client, {**values, "wait": True}, output, asked)


def backup_now(client: AdminClient, values: Values, output: Output) -> None:
    """Take a backup now."""
    _ask(client, values, output, Asked("backup", {}, outcome=backed_up, steps=_sent))


def accepts(client: AdminClient, operation: str, field: str) -> bool:
    """Whether the scheduler knows this field.  A dry run ignores fields that it does not know."""
    offered = client.get("operations")["operations"]
    return any(
        entry["name"] == operation and field in entry["parameters"]["properties"]
        for entry in offered
    )


def dry_run(client: AdminClient, operation: str, told: Mapping[str, Any]) -> dict[str, Any]:
    """What the scheduler would do."""
    return dict(client.get(f"operations/{operation}/dry-run?{_query(told)}"))


COMPARISON_SECONDS = 180.0
"""The scheduler reads the backup and the whole cluster."""


def preview(client: AdminClient, operation: str, fields: Mapping[str, Any]) -> dict[str, Any]:
    """The dry run.  For a restore over a running cluster, it also lists the leased keys."""
    found = dry_run(client, operation, fields)
    if found["refused"] or not found.get("over_living", fields.get("over_living")):
        return found
    try:
        if "over_living" not in found:
            raise Refused("this scheduler is too old: upgrade it")
        client.require_token()
        if sys.stderr.isatty():
            complain("comparing the leased keys of the backup and the cluster")
        path = f"operations/restore/leased-keys?{_query(fields)}"
        leased = client.get_with_token(path, COMPARISON_SECONDS)
        lines = leased.pop("lines")
    except (BadUsage, NoAnswer, Refused) as error:
        leased, lines = None, [f"warning: the leased keys could not be compared: {error}"]
    return {**found, "leased_keys": leased, "lines": [*found["lines"], *lines]}


def _confirm(
    client: AdminClient, values: Values, operation: str, told: Mapping[str, Any], loss: str
) -> None:
    """At an interactive shell, show the dry run and ask.  Raises Cancelled and Refused."""
    if not must_confirm(values):
        return
    client.require_token()
    found = preview(client, operation, told)
    # A restore reads the target again and honours -older, so it may find a backup after all.
    if found["refused"] and not (operation == "restore" and found["backup"] is None):
        raise Refused(found["refused"])
    confirm(loss, [f"warning: {found['refused']}"] if found["refused"] else found["lines"])


def _ask(client: AdminClient, values: Values, output: Output, asked: Asked) -> None:
    if values.get("dry_run"):
        found = preview(client, asked.operation, asked.told)
        output.show(found, map(Line, found["lines"]))
        return
    waits = asked.outcome is not None and values.get("wait")
    before = client.get("status") if waits else {}
    said = client.ask_for(asked.operation, asked.told)
    if asked.outcome is not None and waits:
        output.note(said)
        said = await_outcome(client, output, asked.outcome(before), asked.steps)
    output.show({"text": said}, [Line(said)])


HEALTHY = "healthy"
LOOK_AGAIN = 1.0
"""Seconds."""


class NotYet(EtcdMesosError):
    """What was waited for did not happen in time."""


def wait(client: AdminClient, values: Values, output: Output) -> None:
    """Return when the cluster is healthy.  Raises NotYet."""
    if values["state"] != HEALTHY:
        raise BadUsage(f"wait {values['state']}: must be {HEALTHY}")
    began, said = time.monotonic(), ""
    while True:
        try:
            status = client.get("status")
            if _well(status):
                output.show(status, [Line(str(status["why"]))])
                return
            now = ", ".join(phase_and_why(status))
        except (NoAnswer, Refused) as error:
            now = str(error)
        if values["timeout"] and time.monotonic() - began >= values["timeout"]:
            raise NotYet(f"not {HEALTHY} within {shown_seconds(values['timeout'])}: {now}")
        if without_seconds(now) != said:
            output.note(now)
            said = without_seconds(now)
        time.sleep(LOOK_AGAIN)


def _well(status: Status) -> bool:
    """Healthy, open, without corruption, and with no request left to be carried out."""
    complete = len(status["members"]) == status["cluster_size"]
    sound = all(finding["name"] not in ("corrupt", "closed") for finding in status["findings"])
    return status["phase"] == HEALTHY and complete and sound and status["under_way"] is None


def _query(fields: Mapping[str, Any]) -> str:
    texts = {name: str(v).lower() if isinstance(v, bool) else v for name, v in fields.items()}
    # A file's name may hold bytes that are not UTF-8.
    return urlencode(texts, doseq=True, errors="surrogateescape")


def await_outcome(client: AdminClient, output: Output, outcome: Outcome, steps: Steps) -> str:
    """The result; prints the progress in the meantime."""
    said = set[str]()
    for message in client.follow("status"):
        if message.kind == "cut":
            complain(f"{message.told}: trying again")
            continue
        if message.told["phase"] == "recovering":
            continue  # this scheduler has yet to find out how things stand
        for line in steps(message.told):
            if without_seconds(line) not in said:
                output.note(line)
                said.add(without_seconds(line))
        if (text := outcome(message.told)) is not None:
            return text
    raise AssertionError("a stream of statuses has no end")


def restore_in_progress(status: Status) -> Mapping[str, Any] | None:
    """The `restore` of the status, unless it has failed."""
    now: Mapping[str, Any] | None = status["restore"]
    return None if now is None or now["stage"] == "failed" else now


def restored(before: Status) -> Outcome:
    """The result of the restore that is in progress in the status `before`, or starts after it."""
    began = [before["restore"]] if restore_in_progress(before) else []
    abandoned: list[str] = []

    def outcome(status: Status) -> str | None:
        if status["restores"][-1:] != before["restores"][-1:]:
            return str(status["restores"][-1]["text"])
        reasons = status["reasons"]
        abandoned.extend(x["about"]["said"] for x in reasons if x["reason"] == "reseed_abandoned")
        now = status["restore"]
        if now is not None and (began or now != before["restore"]):
            began.append(now)
            if now["stage"] == "failed":
                raise CutShort(f"the restore failed: {now['failure']}")
        elif began or _taken_over(before, status):
            why = "".join(f" ({said})" for said in abandoned[-1:])
            raise CutShort(f"the restore was abandoned{why}; the cluster is {status['phase']}")
        return None

    return outcome


def _reseeded(before: Status) -> Outcome:
    began = []

    def outcome(status: Status) -> str | None:
        if status["reseeds"][-1:] != before["reseeds"][-1:]:
            return str(status["reseeds"][-1]["text"])
        if status["reseed"] is not None:
            began.append(status["reseed"])
        elif began or _taken_over(before, status):
            raise CutShort(f"the reseed was abandoned: {status['why']}")
        return None

    return outcome


def _defragmented(before: Status) -> Outcome:
    def outcome(status: Status) -> str | None:
        _same_scheduler(before, status)
        run = status["defrag"]
        if run is None or run["under_way"] or run == before["defrag"]:
            return None
        if run["failed"]:
            raise CutShort(run["outcome"])
        return str(run["outcome"])

    return outcome


def backed_up(before: Status) -> Outcome:
    """The end of the first backup after the status `before`."""
    was = before["backups"]

    def outcome(status: Status) -> str | None:
        _same_scheduler(before, status)
        now = status["backups"]
        if now["failed"] > was["failed"]:
            raise CutShort(f"the backup failed: {now['failure']}")
        if now["taken"] == was["taken"]:
            return None
        made = now["newest"]
        return f"{made['name']} is complete: {made['size']} bytes at revision {made['revision']}"

    return outcome


def _taken_over(before: Status, status: Status) -> bool:
    """Whether another scheduler is active now.  It continues only what its status shows."""
    return bool(status["epoch"] != before["epoch"])


def _same_scheduler(before: Status, status: Status) -> None:
    """An operation that is not stored in the record stops when its scheduler exits."""
    if _taken_over(before, status):
        raise CutShort("another scheduler has taken over: run the command again")
