"""Lists the operations that an operator can request, and passes requests to the controller.

Each entry of OPERATIONS gets a path under / and under /v1/operations, and appears in the OpenAPI
document.  `etcdmesos.cluster.requests` implements the operations.
"""

import itertools
import threading
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from datetime import UTC
from functools import cache
from typing import Any, TypeGuard

from attrs import NOTHING, Attribute, evolve, fields, frozen, resolve_types

from etcdmesos.adapters import moments
from etcdmesos.backups.moment import Moment
from etcdmesos.cluster.controller import Controller
from etcdmesos.cluster.reason import refusal
from etcdmesos.cluster.replies import refused_dry_run
from etcdmesos.cluster.requests.close import dry_run_of_close, dry_run_of_reopen
from etcdmesos.cluster.requests.configure import dry_run_of_config
from etcdmesos.cluster.requests.declare_dead import dry_run_of_declare_dead
from etcdmesos.cluster.requests.defrag import dry_run_of_defrag
from etcdmesos.cluster.requests.move import dry_run_of_move_out
from etcdmesos.cluster.requests.rebuild import dry_run_of_rebuild
from etcdmesos.cluster.requests.release import dry_run_of_release
from etcdmesos.cluster.requests.reseed import dry_run_of_reseed
from etcdmesos.cluster.requests.restore import dry_run_of_restore
from etcdmesos.cluster.requests.rollout import dry_run_of_rollout
from etcdmesos.cluster.requests.uninstall import dry_run_of_uninstall
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.cluster_config import ClusterConfig
from etcdmesos.cluster.state.commands import AnswerOperator, Command
from etcdmesos.cluster.state.model import Model
from etcdmesos.errors import BadUsage
from etcdmesos.statemachine.ports import Post

Describe = Callable[[Model, float, Any], dict[str, Any]]
"""Takes a request's event, and returns the `lines` that say what it would do.  In the result,
`refused` says why it would fail."""

_controller = cache(Controller)


@frozen(kw_only=True)
class Operation:
    """An operation that an operator can request."""

    name: str
    event_type: type[e.OperatorAsked]
    summary: str
    descriptions: Mapping[str, str] = {}
    """The description of each parameter, by the name of its field in `event_type`."""
    describe: Describe = lambda _model, _now, _request: {"refused": "", "lines": []}
    reads_master: bool = False
    """Whether the dry run reads the master's state again.  That is costly, and needs the token."""

    def dry_run(self, model: Model, now: float, request: e.OperatorAsked) -> dict[str, Any]:
        """Return what `request` would do.  Its real handler decides, on a copy of the model."""
        answer, body = _controller().answer(model, request, now), self.describe(model, now, request)
        is_needless = answer.accepted and not answer.details["changed"]
        if not (answer.accepted or body["refused"]):
            body |= refused_dry_run(refusal(answer.text), *body["lines"])
        elif is_needless and (body["refused"] or not body["lines"]):
            why = answer.text.removeprefix("nothing to do: ")
            body |= {"refused": "", "lines": [f"nothing would be done: {why}"]}
        elif not body["lines"]:
            body |= {"lines": [f"this would be accepted: {answer.text}"]}
        return body | {"changed": not (body["refused"] or is_needless)}

    def parameters(self) -> dict[str, Any]:
        """Return the JSON Schema of the operation's parameters."""
        event_fields = parameter_fields(self.event_type)
        return {
            "type": "object",
            "properties": {
                name: {**_SCHEMAS[str(field.type)], "description": self.descriptions[name]}
                | _json_default(field)
                for name, field in event_fields.items()
            },
            "required": [name for name, field in event_fields.items() if field.default is NOTHING],
            "additionalProperties": False,
        }


def parameter_fields(kind: type[e.OperatorAsked]) -> dict[str, Attribute[Any]]:
    """Return the fields that the event class `kind` adds to its base: the request's parameters."""
    base_fields = fields(e.OperatorAsked)
    return {
        field.name: field
        for field in fields(resolve_types(kind))
        if not hasattr(base_fields, field.name) and e.DERIVED not in field.metadata
    }


def has_new_settings(kind: type[e.OperatorAsked]) -> TypeGuard[type[e.ConfigAsked]]:
    """Return whether a request must be tested with an etcd, so that its dry run needs the token."""
    return hasattr(fields(kind), "settings")


def _json_default(field: Attribute[Any]) -> dict[str, object]:
    """Return the schema's `default`, if any.  A choice has none, and an unset moment is empty."""
    if field.default is NOTHING or field.type == _CHOICE:
        return {}
    return {"default": "" if field.default is None else field.default}


class InvalidMoment(BadUsage):
    """The parameter `at` is invalid.

    Like an invalid `source`, this is a refusal, not bad syntax.
    """


def parse_moment(text: str) -> Moment | None:
    """Parse `at`, the point in time to restore, or return None if it is empty.

    A caller does not know this host's time zone, so the default is UTC.  Raises InvalidMoment.
    """
    try:
        return moments.parse_moment(text, zone=UTC).moment if text else None
    except ValueError as error:
        raise InvalidMoment(f"'at': {error}") from None


_MOMENT = Moment | None
_CHOICE = bool | None
_SCHEMAS: Mapping[str, Mapping[str, Any]] = {
    str(_MOMENT): {"type": "string"},
    str(ClusterConfig): {"type": "object"},
    str(str): {"type": "string"},
    str(bool): {"type": "boolean"},
    str(_CHOICE): {"type": "boolean"},
    str(int): {"type": "integer"},
    str(tuple[str, ...]): {"type": "array", "items": {"type": "string"}},
}


def _config_operation(
    name: str, kind: type[e.ConfigAsked], summary: str, **descriptions: str
) -> Operation:
    """Return an operation that changes the settings."""
    return Operation(
        name=name,
        event_type=kind,
        summary=summary,
        descriptions={**descriptions, "version": "refuse unless the settings have this version"},
        describe=dry_run_of_config,
    )


OPERATIONS = (
    Operation(name="backup", event_type=e.BackupAsked, summary="Take a backup now"),
    Operation(
        name="pause",
        event_type=e.PauseAsked,
        summary="Stop changing the cluster once the operation in progress has finished",
        descriptions={
            "seconds": "the length of the pause, or 0 to pause until resumed",
            "reason": "a note that status shows",
        },
    ),
    Operation(name="resume", event_type=e.ResumeAsked, summary="End the pause"),
    Operation(
        name="replace",
        event_type=e.ReplaceAsked,
        summary="Add a new member, then remove this one",
        descriptions={"member": "the member to replace", "undo": "cancel the replacement"},
    ),
    Operation(
        name="restart",
        event_type=e.RestartAsked,
        summary="Restart a member with its data and the current flags",
        descriptions={"member": "the member to restart"},
    ),
    Operation(
        name="rollout",
        event_type=e.RolloutAsked,
        summary="Update members that differ from the settings, one by one",
        descriptions={
            "action": "start, pause, resume, stop, or undo",
            "without_backup": "continue even if backups fail",
        },
        describe=lambda model, now, _: dry_run_of_rollout(model, now),
    ),
    Operation(
        name="resize",
        event_type=e.ResizeAsked,
        summary="Add or remove members, one by one",
        descriptions={"size": "the desired number of members, 1 to 7"},
    ),
    _config_operation(
        "set-config",
        e.SetConfigAsked,
        "Change some of the cluster's settings, and keep the others",
        settings="the values to change, as for `apply-config`; an `etcd-option` replaces only the "
        "option with its name",
    ),
    _config_operation(
        "unset-config",
        e.UnsetConfigAsked,
        "Return some of the settings to their defaults",
        names="their names, or `etcd-option=NAME` to remove one option",
    ),
    _config_operation(
        "apply-config",
        e.ApplyConfigAsked,
        "Replace all of the cluster's settings",
        settings="the values by flag name, with times in seconds and sizes in MiB; a dry run takes "
        "them as JSON text",
    ),
    _config_operation(
        "reset-config",
        e.ResetConfigAsked,
        "Replace the cluster's settings with those that the active scheduler was started with",
    ),
    Operation(
        name="move-leader",
        event_type=e.MoveLeaderAsked,
        summary="Make another member the leader of etcd",
        descriptions={"member": "the new leader; by default the member with the newest data"},
    ),
    Operation(
        name="move-in",
        event_type=e.MoveInAsked,
        summary="Finish an adoption, or cancel a move-out",
    ),
    Operation(
        name="move-out",
        event_type=e.MoveOutAsked,
        summary="Move the cluster off Mesos, to external members",
        descriptions={"member": "the next external member that you will start, as NAME=PEER_URL"},
        describe=lambda model, now, request: dry_run_of_move_out(model, request.member, now),
    ),
    Operation(
        name="reseed",
        event_type=e.ReseedAsked,
        summary="Start a new cluster from a survivor, after a permanent loss of quorum",
        descriptions={"member": "the survivor; by default the one with the newest data"},
        describe=lambda model, now, request: dry_run_of_reseed(model, now, request.member),
    ),
    Operation(
        name="restore",
        event_type=e.RestoreAsked,
        summary="Restore a backup, after all members have died, or over a running cluster",
        descriptions={
            "source": "latest, a backup's name or address, or file:///path on the scheduler's host",
            "older": "use the previous backup if the newest is damaged",
            "over_living": "restore over a running cluster, after taking an undo backup",
            "at": f"the moment to restore: {moments.FORMS}; a time without a zone is in UTC",
            "without_leased": "leave out leases and their keys, so that applications elect again; "
            "a restore over a running cluster needs this choice if leased keys would change",
        },
        describe=lambda model, now, request: dry_run_of_restore(
            model,
            request.source,
            over_living=request.over_living,
            now=now,
            at=request.at,
            without_leased=request.without_leased,
            older=request.older,
        ),
    ),
    Operation(
        name="cancel-restore",
        event_type=e.CancelRestoreAsked,
        summary="Cancel the restore of a lost cluster, so that its members can restart",
    ),
    Operation(
        name="acknowledge",
        event_type=e.AcknowledgeAsked,
        summary="Accept what a finding reports, and clear it",
        descriptions={
            "finding": "data_loss: a reseed or restore may have lost writes; backup_target: the "
            "cluster has this scheduler's backup target from now on"
        },
    ),
    Operation(
        name="revoke",
        event_type=e.RevokeAsked,
        summary="Have the members reject new connections with a client's certificate",
        descriptions={"serial": "the certificate's serial number, in hex"},
    ),
    Operation(
        name="restore-keys",
        event_type=e.RestoreKeysAsked,
        summary="Take a backup for restore -prefix, and add it to the history; changes no keys",
        descriptions={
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
        event_type=e.CloseAsked,
        summary="Stop all writes, store the rest of the change log, and mark it as closed",
        describe=lambda model, now, _: dry_run_of_close(model, now),
    ),
    Operation(
        name="reopen",
        event_type=e.ReopenAsked,
        summary="Remove the closed mark, and allow writes again",
        descriptions={"force": "allow writes even if the mark cannot be removed"},
        describe=lambda model, _now, request: dry_run_of_reopen(model, force=request.force),
    ),
    Operation(
        name="uninstall",
        event_type=e.UninstallAsked,
        summary="Back up the last writes, then remove the members, their volumes and the framework",
        descriptions={
            "cluster": "its name, as a safeguard",
            "without_backup": "give up the writes that no backup has",
        },
        describe=dry_run_of_uninstall,
    ),
    Operation(
        name="rebuild",
        event_type=e.RebuildAsked,
        summary="Rebuild a lost, damaged or outdated record from the members' data",
        descriptions={
            "force": "rebuild although nothing shows that the record is outdated",
            "without": "the unread data to continue without, as the status names it",
        },
        describe=dry_run_of_rebuild,
        reads_master=True,
    ),
    Operation(
        name="forget",
        event_type=e.ForgetAsked,
        summary="Archive the record of a cluster whose framework Mesos has removed",
        descriptions={"cluster": "its name, as a safeguard"},
    ),
    Operation(
        name="declare-dead",
        event_type=e.DeclareDeadAsked,
        summary="Declare members dead when Mesos cannot confirm it",
        descriptions={"members": "their names"},
        describe=lambda model, now, request: dry_run_of_declare_dead(model, now, request.members),
    ),
    Operation(
        name="release",
        event_type=e.ReleaseAsked,
        summary="Delete the retained data of former members",
        descriptions={"members": "their names"},
        describe=lambda model, now, request: dry_run_of_release(model, now, request.members),
    ),
    Operation(
        name="defrag",
        event_type=e.DefragAsked,
        summary="Free space in etcd: compact all history, then defragment the members one by one",
        describe=lambda model, now, _: dry_run_of_defrag(model, now),
    ),
)


# A request enters the controller as an ordinary event, and the controller responds with the command
# AnswerOperator.  The admin interface has authenticated the caller before that.


ANSWER_SECONDS = 10.0
"""The timeout for an answer.  It exceeds any save of the record, which precedes the answer."""


@frozen
class CheckedSettings:
    """A request for other settings, after the scheduler has completed and tested them."""

    fields: Mapping[str, Any]
    """The fields of its event."""
    report: Mapping[str, Any]
    """What the response adds to the controller's answer, such as warnings."""


CheckSettings = Callable[[type[e.ConfigAsked], Mapping[str, Any]], CheckedSettings]
"""Takes a request's event class and parameters.  It may be slow, and raises BadUsage."""


def _reject_settings(_kind: type[e.ConfigAsked], _params: Mapping[str, Any]) -> CheckedSettings:
    raise BadUsage("this scheduler cannot check settings")


class Operator:
    """A thread-safe CommandPort that posts operators' requests and delivers the answers."""

    carries_out: tuple[type, ...] = (AnswerOperator,)

    def __init__(
        self,
        post: Post[e.Event],
        check_settings: CheckSettings = _reject_settings,
        lease_objection: Callable[[Mapping[str, Any]], str] = lambda _: "",
        with_master_state: Callable[[Model], Model] = lambda model: model,
    ) -> None:
        """Prepare to send operators' requests to the controller, as events through `post`.

        Each request is numbered to match its answer.  `lease_objection` may take minutes.
        """
        self.check_settings, self.with_master_state = check_settings, with_master_state
        self._lease_objection = lease_objection
        self._post = post
        self._lock = threading.Lock()
        self._settings_lock = threading.Lock()
        self._numbers = itertools.count(1)
        self._waiting: dict[int, Future[AnswerOperator]] = {}
        self._closed = False

    def ask(
        self,
        kind: type[e.OperatorAsked],
        params: Mapping[str, Any],
        by: str = "",
        has_left: Callable[[], bool] = lambda: False,
    ) -> AnswerOperator:
        """Send an operator's request to the controller, and wait for the answer.

        `kind` is the request's event class, and `by` the operator's name.  Raises BadUsage if
        `params` are invalid.  Raises TimeoutError after ANSWER_SECONDS or at a shutdown, although
        the operation may have started.  `has_left` tells whether the caller has disconnected.
        """
        number = next(self._numbers)
        try:
            values = parse_fields(kind, params)
        except InvalidMoment as error:
            return AnswerOperator(number=number, accepted=False, text=str(error))
        if values.get("over_living") and "without_leased" not in values:
            values["lease_objection"] = self._lease_objection(params)
            if has_left():
                raise BadUsage("the connection was closed while leased keys were compared")
        if not has_new_settings(kind):
            return self._send(kind(number=number, by=by, **values))
        with self._settings_lock:  # each change builds on the one before it
            checked = self.check_settings(kind, values)
            answer = self._send(kind(number=number, by=by, **checked.fields))
        return evolve(answer, details={**answer.details, **checked.report})

    def _send(self, event: e.OperatorAsked) -> AnswerOperator:
        """Post `event`, and wait for its answer.  Raises TimeoutError."""
        number = event.number
        answer: Future[AnswerOperator] = Future()
        with self._lock:
            if self._closed:
                text = "this scheduler is shutting down"
                return AnswerOperator(number=number, accepted=False, text=text)
            self._waiting[number] = answer
        self._post(event)
        try:
            return answer.result(ANSWER_SECONDS)
        finally:
            with self._lock:
                self._waiting.pop(number, None)

    def submit(self, command: Command) -> None:
        """Deliver an answer to the thread that waits for it, if there still is one."""
        assert isinstance(command, AnswerOperator)
        with self._lock:
            waiting = self._waiting.pop(command.number, None)
        if waiting is not None:
            waiting.set_result(command)
        self._post(e.CommandDone(command=command))

    def close(self) -> None:
        """Reject all future requests, and end the waiting ones, without blocking."""
        with self._lock:
            self._closed = True
            waiting, self._waiting = self._waiting, {}
        for answer in waiting.values():
            # This is no refusal: the record may have been saved, although the store did not say so.
            answer.set_exception(TimeoutError("this scheduler shut down before it could answer"))


def parse_fields(kind: type[e.OperatorAsked], params: Mapping[str, Any]) -> dict[str, Any]:
    """Validate a request's JSON parameters, and return its event's fields.  Raises BadUsage."""
    event_fields = parameter_fields(kind)
    if unknown := params.keys() - event_fields.keys():
        known = ", ".join(event_fields) or "nothing"
        raise BadUsage(f"{min(unknown)!r} is unknown; the fields are: {known}")
    for name, field in event_fields.items():
        if name not in params and field.default is NOTHING:
            raise BadUsage(f"{name!r} is missing")
        if name in params and not _has_type(params[name], field.type):
            raise BadUsage(f"{name!r} must be {_TYPE_NAMES[str(field.type)]}")
    values = dict(params)
    for name, value in params.items():
        if event_fields[name].type == _MOMENT:
            values[name] = parse_moment(value)
        elif type(value) is list:
            values[name] = tuple(value)
    return values


def _has_type(value: object, field_type: object) -> bool:
    """Return whether a JSON value is valid for a field of `field_type`."""
    if field_type == tuple[str, ...]:
        return isinstance(value, list) and all(type(item) is str for item in value)
    if field_type is ClusterConfig:
        return isinstance(value, dict)
    return type(value) is {str(_MOMENT): str, str(_CHOICE): bool}.get(str(field_type), field_type)


_TYPE_NAMES = {
    str(_MOMENT): "a string",
    str(ClusterConfig): "an object",
    str(str): "a string",
    str(bool): "true or false",
    str(_CHOICE): "true or false",
    str(int): "a whole number",
    str(tuple[str, ...]): "a list of strings",
}
