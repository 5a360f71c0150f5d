"""What the operator can ask for: under which name, with what, and what that would lead to.

Another row here is another path, under / and under /v1/operations, and stands in the OpenAPI
document.  What it means is for `etcdmesos.cluster.requests`.
"""

from __future__ import annotations

import itertools
import threading
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from datetime import UTC
from typing import Any

from attrs import NOTHING, Attribute, fields, frozen, resolve_types

from etcdmesos.adapters import moments
from etcdmesos.backups.moment import Moment
from etcdmesos.cluster.requests.close import dry_run_of_close, dry_run_of_reopen
from etcdmesos.cluster.requests.declare_dead import dry_run_of_declare_dead
from etcdmesos.cluster.requests.defrag import dry_run_of_defrag as defrag_dry_run
from etcdmesos.cluster.requests.move import dry_run_of_move_out
from etcdmesos.cluster.requests.release import dry_run_of_release
from etcdmesos.cluster.requests.reseed import dry_run_of_reseed as reseed_dry_run
from etcdmesos.cluster.requests.restore import dry_run_of_restore as restore_dry_run
from etcdmesos.cluster.requests.rollout import dry_run_of_rollout as rollout_dry_run
from etcdmesos.cluster.state.commands import AnswerOperator, Command
from etcdmesos.cluster.state.events import (
    AcknowledgeAsked,
    BackupAsked,
    CancelRestoreAsked,
    CloseAsked,
    CommandDone,
    DeclareDeadAsked,
    DefragAsked,
    Event,
    ForgetAsked,
    MoveInAsked,
    MoveLeaderAsked,
    MoveOutAsked,
    OperatorAsked,
    PauseAsked,
    ReleaseAsked,
    ReopenAsked,
    ReplaceAsked,
    ReseedAsked,
    ResizeAsked,
    RestartAsked,
    RestoreAsked,
    RestoreKeysAsked,
    ResumeAsked,
    RolloutAsked,
    UninstallAsked,
)
from etcdmesos.cluster.state.model import Model
from etcdmesos.errors import BadUsage
from etcdmesos.statemachine.ports import Post

DryRun = Callable[[Model, float, Mapping[str, Any]], dict[str, Any]]
"""With the fields of what is asked for; `refused` says why nothing would be done, `lines` all of
it."""


@frozen(kw_only=True)
class Operation:
    """One thing that can be asked for."""

    name: str
    asks: type[OperatorAsked]
    summary: str
    about: Mapping[str, str] = {}
    """What each field of `asks` means."""
    dry_run: DryRun | None = None

    def parameters(self) -> dict[str, Any]:
        """What has to be said with it, as JSON Schema."""
        told = told_fields(self.asks)
        return {
            "type": "object",
            "properties": {
                name: {**_SCHEMAS[str(field.type)], "description": self.about[name]}
                | ({} if field.default is NOTHING else {"default": _as_text(field.default)})
                for name, field in told.items()
            },
            "required": [name for name, field in told.items() if field.default is NOTHING],
            "additionalProperties": False,
        }


def told_fields(kind: type[OperatorAsked]) -> dict[str, Attribute[Any]]:
    """The fields that have to be said with `kind`, or may."""
    ours = fields(OperatorAsked)
    return {one.name: one for one in fields(resolve_types(kind)) if not hasattr(ours, one.name)}


def _as_text(default: object) -> object:
    """No moment is an empty string in the API."""
    return "" if default is None else default


class NoMoment(BadUsage):
    """The request is well formed, so it is refused like one with a `source` that is none."""


def moment_in(text: str) -> Moment | None:
    """The field `at`.  A caller does not know this host's time zone, so the default is UTC.  Raises
    NoMoment."""
    try:
        return moments.moment(text, zone=UTC).moment if text else None
    except ValueError as error:
        raise NoMoment(f"'at': {error}") from None


_MOMENT = Moment | None
_SCHEMAS: Mapping[str, Mapping[str, Any]] = {
    str(_MOMENT): {"type": "string"},
    str(str): {"type": "string"},
    str(bool): {"type": "boolean"},
    str(int): {"type": "integer"},
    str(tuple[str, ...]): {"type": "array", "items": {"type": "string"}},
}

OPERATIONS = (
    Operation(name="backup", asks=BackupAsked, summary="Take a backup now"),
    Operation(
        name="pause",
        asks=PauseAsked,
        summary="Stop changing the cluster once the operation in progress has finished",
        about={
            "seconds": "the length of the pause, or 0 to pause until resumed",
            "reason": "a note that status shows",
        },
    ),
    Operation(name="resume", asks=ResumeAsked, summary="End the pause"),
    Operation(
        name="replace",
        asks=ReplaceAsked,
        summary="Add a new member, then remove this one",
        about={"member": "the member to replace", "undo": "cancel the replacement"},
    ),
    Operation(
        name="restart",
        asks=RestartAsked,
        summary="Restart a member with its data and the current flags",
        about={"member": "the member to restart"},
    ),
    Operation(
        name="rollout",
        asks=RolloutAsked,
        summary="Update members that differ from the scheduler's flags, one by one",
        about={
            "action": "start, pause, resume, stop, or undo",
            "without_backup": "continue even if backups fail",
        },
        dry_run=lambda model, now, _told: rollout_dry_run(model, now),
    ),
    Operation(
        name="resize",
        asks=ResizeAsked,
        summary="Add or remove members, one by one",
        about={"size": "the desired number of members, 1 to 7"},
    ),
    Operation(
        name="move-leader",
        asks=MoveLeaderAsked,
        summary="Make another member the leader of etcd",
        about={"member": "the new leader; by default the member with the newest data"},
    ),
    Operation(
        name="move-in",
        asks=MoveInAsked,
        summary="Finish an adoption, or cancel a move-out",
    ),
    Operation(
        name="move-out",
        asks=MoveOutAsked,
        summary="Move the cluster off Mesos, to external members",
        about={"member": "the next external member that you will start, as NAME=PEER_URL"},
        dry_run=lambda model, now, told: dry_run_of_move_out(model, told["member"], now),
    ),
    Operation(
        name="reseed",
        asks=ReseedAsked,
        summary="Start a new cluster from a survivor, after a permanent loss of quorum",
        about={"member": "the survivor; by default the one with the newest data"},
        dry_run=lambda model, now, told: reseed_dry_run(model, now, told["member"]),
    ),
    Operation(
        name="restore",
        asks=RestoreAsked,
        summary="Restore a backup, after all members have died, or over a running cluster",
        about={
            "source": "latest, a backup's name or address, or file:///path on the scheduler's host",
            "older": "use the previous backup if the newest is damaged",
            "over_living": "restore over a running cluster, after taking an undo backup",
            "at": f"the moment to restore: {moments.FORMS}; a time without a zone is in UTC",
            "without_leased": "leave out leases and their keys, so that applications elect again",
        },
        dry_run=lambda model, now, told: restore_dry_run(
            model,
            told["source"],
            over_living=told["over_living"],
            now=now,
            at=moment_in(told["at"]),
            without_leased=told["without_leased"],
        ),
    ),
    Operation(
        name="cancel-restore",
        asks=CancelRestoreAsked,
        summary="Cancel the restore of a lost cluster, so that its members can restart",
    ),
    Operation(
        name="acknowledge",
        asks=AcknowledgeAsked,
        summary="Accept what a finding reports, and clear it",
        about={
            "finding": "data_loss: a reseed or restore may have lost writes; protection: use this "
            "scheduler's weaker settings from now on"
        },
    ),
    Operation(
        name="restore-keys",
        asks=RestoreKeysAsked,
        summary="Take a backup for restore -prefix, and add it to the history; changes no keys",
        about={
            "prefix": "the prefix of the keys",
            "exact": "whether the prefix is the only key",
            "source": "the backup that they come from",
            "revision": "the revision that they are restored to",
            "delete_newer": "whether newer keys are deleted",
            "without_backup": "take no backup",
            "result": "how the restore ended; no backup is taken then",
        },
    ),
    Operation(
        name="close",
        asks=CloseAsked,
        summary="Stop all writes, store the rest of the change log, and mark it as closed",
        dry_run=lambda model, now, _told: dry_run_of_close(model, now),
    ),
    Operation(
        name="reopen",
        asks=ReopenAsked,
        summary="Remove the closed mark, and allow writes again",
        about={"force": "allow writes even if the mark cannot be removed"},
        dry_run=lambda model, _now, told: dry_run_of_reopen(model, force=told["force"]),
    ),
    Operation(
        name="uninstall",
        asks=UninstallAsked,
        summary="Stop all members and remove the framework",
        about={"cluster": "its name, as a safeguard"},
    ),
    Operation(
        name="forget",
        asks=ForgetAsked,
        summary="Archive the record of a cluster whose framework Mesos has removed",
        about={"cluster": "its name, as a safeguard"},
    ),
    Operation(
        name="declare-dead",
        asks=DeclareDeadAsked,
        summary="Declare members dead when Mesos cannot confirm it",
        about={"members": "their names"},
        dry_run=lambda model, now, told: dry_run_of_declare_dead(model, now, told["members"]),
    ),
    Operation(
        name="release",
        asks=ReleaseAsked,
        summary="Delete the retained data of former members",
        about={"members": "their names"},
        dry_run=lambda model, now, told: dry_run_of_release(model, now, told["members"]),
    ),
    Operation(
        name="defrag",
        asks=DefragAsked,
        summary="Free space in etcd: compact all history, then defragment the members one by one",
        dry_run=lambda model, now, _told: defrag_dry_run(model, now),
    ),
)


# Carries what the operator asks for into the core, and the core's answer back to who waits.
#
# It enters as an event like any other and is answered by AnswerOperator.  What it means is the
# core's; who may ask is the admin interface's.


ANSWER_SECONDS = 10.0
"""More than any save of the record takes, after which the answer goes out."""


class Operator:
    """A CommandPort for AnswerOperator alone.  Safe to use from any thread."""

    carries_out: tuple[type, ...] = (AnswerOperator,)

    def __init__(self, post: Post[Event]) -> None:
        self._post = post
        self._lock = threading.Lock()
        self._numbers = itertools.count(1)
        self._waiting: dict[int, Future[AnswerOperator]] = {}
        self._closed = False

    def ask(
        self, kind: type[OperatorAsked], told: Mapping[str, Any], by: str = ""
    ) -> AnswerOperator:
        """The core's answer to `kind` with the fields `told`, ordered `by` somebody; waits at most
        ANSWER_SECONDS.

        Raises BadUsage when `told` does not fit, TimeoutError when there is no answer: what was
        asked for may be under way all the same.
        """
        number = next(self._numbers)
        try:
            event = _event(kind, number, by, told)
        except NoMoment as error:
            return AnswerOperator(number=number, accepted=False, text=str(error))
        answer: Future[AnswerOperator] = Future()
        with self._lock:
            if self._closed:
                return _ending(number)
            self._waiting[number] = answer
        self._post(event)
        try:
            return answer.result(ANSWER_SECONDS)
        finally:
            with self._lock:
                self._waiting.pop(number, None)

    def submit(self, command: Command) -> None:
        """Let the answer out to who waits for it, if anybody still does."""
        assert isinstance(command, AnswerOperator)
        self._answer(command)
        self._post(CommandDone(command=command))

    def close(self) -> None:
        """Nobody is kept waiting.  Returns at once."""
        with self._lock:
            self._closed = True
            left = list(self._waiting)
        for number in left:
            self._answer(_ending(number))

    def _answer(self, answer: AnswerOperator) -> None:
        with self._lock:
            waiting = self._waiting.pop(answer.number, None)
        if waiting is not None:
            waiting.set_result(answer)


def _ending(number: int) -> AnswerOperator:
    return AnswerOperator(number=number, accepted=False, text="this scheduler is shutting down")


def _event(
    kind: type[OperatorAsked], number: int, by: str, told: Mapping[str, Any]
) -> OperatorAsked:
    """Raises BadUsage."""
    wanted = told_fields(kind)
    if unknown := told.keys() - wanted.keys():
        known = ", ".join(wanted) or "nothing"
        raise BadUsage(f"{min(unknown)!r} is unknown; the fields are: {known}")
    for name, field in wanted.items():
        if name not in told and field.default is NOTHING:
            raise BadUsage(f"{name!r} is missing")
        if name in told and not _fits(told[name], field.type):
            raise BadUsage(f"{name!r} must be {_IN_JSON[str(field.type)]}")
    values = {name: tuple(v) if type(v) is list else v for name, v in told.items()}
    values |= {name: moment_in(told[name]) for name in told if wanted[name].type == _MOMENT}
    return kind(number=number, by=by, **values)


def _fits(value: object, wanted: object) -> bool:
    if wanted == tuple[str, ...]:
        return isinstance(value, list) and all(type(one) is str for one in value)
    return type(value) is (str if wanted == _MOMENT else wanted)


_IN_JSON = {
    str(_MOMENT): "a string",
    str(str): "a string",
    str(bool): "true or false",
    str(int): "a whole number",
    str(tuple[str, ...]): "a list of strings",
}
