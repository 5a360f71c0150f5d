"""Recognizes the progress and the end of each operation in the statuses that follow its request.

Normally the scheduler's history decides when an operation has ended (see `operation.poll_request`).
The outcomes here are for a scheduler that has lost the request.  Only those of pause, revoke and
move-out always apply, because they wait for something other than the end.

An argument named `before` is the last status before the request.
"""

import math
import shlex
import time
from collections.abc import Callable, Iterable, Iterator

from etcdmesos.client.errors import OperationFailed
from etcdmesos.client.status import Document
from etcdmesos.cluster.status.entry import describe_current_step, status_line
from etcdmesos.cluster.status.member_requests import (
    Result,
    end_of_move_in,
    end_of_replace,
    end_of_resize,
    end_of_restart,
    is_healthy,
)

Outcome = Callable[[Document], str | None]
"""Takes each status, and returns the result, or None if there is none yet.  Raises
OperationFailed."""
Steps = Callable[[Document], list[str]]
"""Takes a status, and returns lines that describe the progress."""

TRANSFER_SECONDS = 30.0
"""The timeout for a transfer of leadership, which the scheduler requests three times."""
_FAILURE_CODES = (
    "previous_attempt_failed",
    "previous_task_failed",
    "etcd_refused",
    "waiting_for_fetch",
)
"""These reasons report a failed attempt if they quote a cause."""


# Progress.  Users test their programs against stubs of the API, so a new line must need no field.


def current_step(status: Document) -> list[str]:
    """Describe the failed attempts and the current step of whichever operation is in progress."""
    operation = status.get("under_way") or {}
    step = [describe_current_step(operation)] if "steps" in operation else []
    return [*failed_attempts(status), *step]


def member_steps(status: Document) -> list[str]:
    """Describe the progress of a change of members, or else why the cluster is not healthy."""
    verdict = status.get("verdict", {}).get("state", "healthy")
    has_problem = verdict != "healthy" or status["phase"] in ("paused", "closed")
    if has_problem and status.get("under_way") is None:
        return [status_line(status, ", ")]
    return current_step(status)


def failed_attempts(status: Document) -> list[str]:
    """Describe the failures after which the scheduler tries again."""
    restore = restore_in_progress(status) or {}
    rejected = {**restore.get("refused", {}), **(status.get("reseed") or {}).get("failures", {})}
    lines = [f"{name} {why}" for name, why in rejected.items()]
    if not restore.get("failure"):
        return [*lines, *_failures_in(status.get("reasons", ()))]
    # The number tells equal failures apart.  An attempt is counted once its task has stopped.
    number = restore.get("attempts", 0) + (1 if restore.get("stage") == "ending" else 0)
    return [*lines, f"attempt {number} failed: {restore['failure']}"]


def _failures_in(reasons: Iterable[Document]) -> Iterator[str]:
    """Yield the texts of those `reasons`, and of their causes, that report a failed attempt."""
    for reason in reasons:
        about = reason.get("about", {})
        if reason.get("reason") in _FAILURE_CODES and (about.get("said") or about.get("because")):
            yield reason.get("text", reason["reason"])
        elif isinstance(about.get("because"), list):
            yield from _failures_in(about["because"])


def steps_during(phase: str) -> Steps:
    """Return a function that describes the current step, but only during `phase`.

    Other phases have other operations.
    """
    return lambda status: current_step(status) if status["phase"] == phase else []


def backup_steps(status: Document) -> list[str]:
    """Describe the stage of the backup in progress."""
    backup = status["backups"]["under_way"]
    if backup is None:
        return []
    size = f", {backup['sent']} of {backup['size']} bytes" if backup["size"] else ""
    return [f"{backup['name'] or 'a backup'}: {backup['stage']}{size}"]


def rollout_steps(status: Document) -> list[str]:
    """Describe the current step of a rollout, and what the next step is waiting for."""
    waits = ("waiting_for_backup", "rollout_needs_backup")
    return [*current_step(status), *(r["text"] for r in status["reasons"] if r["reason"] in waits)]


def defrag_steps(status: Document) -> list[str]:
    """Describe the space that each member has freed."""
    defrag = status["defrag"]
    return [member["text"] for member in defrag["done"]] if defrag else []


# Outcomes


def backup_outcome(before: Document) -> Outcome:
    """Return a status check that waits for one more complete or failed backup than `before` has."""
    backups_before = before["backups"]

    def outcome(status: Document) -> str | None:
        _require_same_scheduler(before, status)
        backups = status["backups"]
        if backups["failed"] > backups_before["failed"]:
            raise OperationFailed(f"the backup failed: {backups['failure']}")
        if backups["taken"] == backups_before["taken"]:
            return None
        backup = backups["newest"]
        return "{name} is complete: {size} bytes at revision {revision}".format_map(backup)

    return outcome


def resize_outcome(size: int) -> Outcome:
    """Return a status check that waits until the cluster is healthy with `size` members."""

    def outcome(status: Document) -> str | None:
        return _text_of(end_of_resize(size, status["cluster_size"], healthy=is_healthy(status)))

    return outcome


def replace_outcome(name: str) -> Outcome:
    """Return a status check that waits until the cluster is healthy without the member `name`."""

    def outcome(status: Document) -> str | None:
        leaving = {member["name"]: member["leaving"] for member in status["members"]}
        return _text_of(end_of_replace(name, leaving, healthy=is_healthy(status)))

    return outcome


def restart_outcome(before: Document, name: str) -> Outcome:
    """Return a status check that waits for a healthy cluster with a new task for member `name`."""

    def task_of(status: Document) -> str:
        return next((str(m["task"]) for m in status["members"] if m["name"] == name), "")

    def outcome(status: Document) -> str | None:
        task = task_of(status)
        result = end_of_restart(
            name,
            is_member=bool(task),
            restarted=task != task_of(before),
            healthy=is_healthy(status),
        )
        return _text_of(result)

    return outcome


def rollout_outcome(status: Document) -> str | None:
    """Return a success message once a rollout has ended.  Fails if members still differ."""
    if not _rollout_ended(status):
        return None
    if status["rollout"] == "pending":
        raise OperationFailed(
            "an operator stopped the rollout: members still differ from the flags"
        )
    return "all members match the settings"


def rollout_undo_outcome(status: Document) -> str | None:
    """Return a success message once the undo of a rollout has ended, or None until then."""
    return "all members have been rolled back" if _rollout_ended(status) else None


def _rollout_ended(status: Document) -> bool:
    """Return whether the cluster is healthy with no rollout left.  Raise if the rollout stopped."""
    codes = {reason["reason"]: reason["text"] for reason in status["reasons"]}
    if "rollout_stopped" in codes:
        raise OperationFailed(codes["rollout_stopped"])
    return status["phase"] == "healthy" and not codes.keys() & {"rolling", "rollout_paused"}


def move_leader_outcome(before: Document) -> Outcome:
    """Return a status check that waits until etcd's leader differs from the one in `before`."""
    deadline = time.monotonic() + TRANSFER_SECONDS

    def outcome(status: Document) -> str | None:
        leader = status["leader"]
        if leader == before["leader"] and time.monotonic() > deadline:
            raise OperationFailed(f"{leader} is still the leader: etcd did not transfer leadership")
        return f"{leader} is now the leader" if leader not in ("", before["leader"]) else None

    return outcome


def defrag_outcome(before: Document) -> Outcome:
    """Return a status check that waits for a finished defragmentation that `before` lacks."""

    def outcome(status: Document) -> str | None:
        _require_same_scheduler(before, status)
        run = status["defrag"]
        if run is None or run["under_way"] or run == before["defrag"]:
            return None
        if run["failed"]:
            raise OperationFailed(run["outcome"])
        return str(run["outcome"])

    return outcome


def pause_outcome(seconds: float) -> Outcome:
    """Return a status check that waits until a pause of `seconds` (0: unlimited) has begun.

    It begins when the operation in progress has finished.
    """
    expiry = time.monotonic() + seconds if seconds else math.inf

    def outcome(status: Document) -> str | None:
        if status["phase"] == "paused":
            return str(status["why"])
        if time.monotonic() > expiry:
            raise OperationFailed("the pause expired before the operation in progress finished")
        if not status["pause"]:
            raise OperationFailed("an operator ended the pause before it began")
        return None

    return outcome


def revoke_outcome(status: Document) -> str | None:
    """Return a success message once every running member has the list of revoked certificates."""
    for finding in status["findings"]:
        if finding["reason"] == "revocation_ignored":
            raise OperationFailed(finding["text"])
    is_done = not status["security"]["revocation_pending"]
    return "all members reject new connections with that certificate" if is_done else None


def reseed_outcome(before: Document) -> Outcome:
    """Return a status check that waits for a completed reseed that the status `before` lacks."""
    seen_in_progress = False

    def outcome(status: Document) -> str | None:
        nonlocal seen_in_progress
        if status["reseeds"][-1:] != before["reseeds"][-1:]:
            return str(status["reseeds"][-1]["text"])
        if status["reseed"] is not None:
            seen_in_progress = True
        elif seen_in_progress or _scheduler_changed(before, status):
            # The reseed has vanished without completing, or a new scheduler does not have it.
            raise OperationFailed(f"the reseed was abandoned: {status['why']}")
        return None

    return outcome


def restore_in_progress(status: Document) -> Document | None:
    """Return the `restore` of the status, unless it has failed."""
    restore: Document | None = status.get("restore")
    return None if restore is None or restore.get("stage") == "failed" else restore


def restore_outcome(before: Document) -> Outcome:
    """Return a status check that waits for a completed restore that the status `before` lacks.

    The restore may already be in progress in `before`.
    """
    seen_in_progress = restore_in_progress(before) is not None
    abandon_reasons: list[str] = []

    def outcome(status: Document) -> str | None:
        nonlocal seen_in_progress
        completed = status["restores"]
        if completed[-1:] != before["restores"][-1:]:
            return str(completed[-1]["text"])
        # Collect these now, because they vanish from the status together with the restore.
        abandon_reasons.extend(_abandon_reasons(status))
        restore = status["restore"]  # the one that is in progress or has failed
        # Ignore an old, failed restore that the status `before` already showed.
        if restore is not None and (seen_in_progress or restore != before["restore"]):
            seen_in_progress = True
            if restore["stage"] == "failed":
                raise OperationFailed(f"the restore failed: {restore['failure']}")
        elif seen_in_progress or _scheduler_changed(before, status):
            # The restore has vanished without completing, or a new scheduler does not have it.
            why = f" ({abandon_reasons[-1]})" if abandon_reasons else ""
            raise OperationFailed(
                f"the restore was abandoned{why}; the cluster is {status['phase']}"
            )
        return None

    return outcome


def _abandon_reasons(status: Document) -> list[str]:
    """Return why a restore over a running cluster is being abandoned, if it is.

    The scheduler runs such a restore as a reseed, and reports it as one.
    """
    entries = (entry for entry in status["reasons"] if entry["reason"] == "reseed_abandoned")
    # "about" has the values in the entry's message, of which "said" is the cause.
    return [entry["about"]["said"] for entry in entries]


def move_in_outcome(status: Document) -> str | None:
    """Return a success message once the cluster is healthy with all members on Mesos, else None."""
    migration = status["outside"]
    stage = migration["stage"] if migration else ""  # it is "" once the move has ended
    removed = [member["name"] for member in (migration or {}).get("may_be_stopped", ())]
    result = end_of_move_in(
        removed, moving=bool(stage), moving_out=stage == "out", healthy=is_healthy(status)
    )
    return _text_of(result)


def move_out_outcome(name: str) -> Outcome:
    """Return a status check that waits for the command that starts the external member `name`."""
    seen = set[str]()

    def outcome(status: Document) -> str | None:
        migration = status["outside"]
        command = migration["start"] if migration else ""
        names = {member["name"] for member in status["members"]}
        # An earlier status listed the member, and this one does not.
        if name in seen - names:
            raise OperationFailed(f"{name} was not added: {status['why']}")
        seen.update(names)
        return str(command) if f"--name={name}" in shlex.split(command) else None

    return outcome


def uninstall_outcome(status: Document) -> str | None:
    """Return the scheduler's message once the cluster is uninstalled, or None until then."""
    return str(status["why"]) if status["reasons"][0]["reason"] == "uninstalled" else None


def uninstall_steps(status: Document) -> list[str]:
    """Describe the last backup, and then the removal."""
    backup = [r["text"] for r in status["reasons"] if r["reason"] == "saving_last_writes"]
    return backup or steps_during("uninstalling")(status)


def rebuild_outcome(status: Document) -> str | None:
    """Return the scheduler's message once the cluster serves, or None until then."""
    return str(status["why"]) if status["serving"] else None


def rebuild_steps(status: Document) -> list[str]:
    """Return what keeps the cluster from serving, except for texts that count down."""
    waits = () if status["serving"] else status["reasons"]
    return [reason["text"] for reason in waits if "left" not in reason["about"]]


def _text_of(result: Result | None) -> str | None:
    """Return the text of a success, or None without a result.  Raises OperationFailed."""
    if result is not None and result.failed:
        raise OperationFailed(result.text)
    return None if result is None else result.text


def _scheduler_changed(before: Document, status: Document) -> bool:
    """Return whether another scheduler has become active since the status `before`."""
    return bool(status["epoch"] != before["epoch"])


def _require_same_scheduler(before: Document, status: Document) -> None:
    """Raise OperationFailed after a scheduler failover, which drops operations kept in memory."""
    if _scheduler_changed(before, status):
        raise OperationFailed("another scheduler has taken over: run the command again")
