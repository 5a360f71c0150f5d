"""etcd-mesos-ctl close and reopen.  Both wait until the scheduler is done."""

from __future__ import annotations

import shlex
import time
from collections.abc import Callable

from etcdmesos.cli.logs import complain

from .client import AdminClient, NoAnswer, Refused
from .confirmation import confirm, must_confirm
from .operations import CutShort, Status, Values
from .output import Line, Output
from .target import S3_SETTINGS

LOOK_AGAIN = 0.25
"""Seconds."""
_REOPENING = ("unmarking", "resuming")


def close(client: AdminClient, values: Values, output: Output) -> None:
    """Stop all writes, and return once the backup target has every one of them."""
    if values["dry_run"]:
        _dry_run(client, output, "close/dry-run")
        return
    output.note(client.ask_for("close", {}))
    advice = "the cluster is not safe to move yet: run close again to keep waiting, or reopen"
    status = _wait(client, output, _closed, values["retry_for"], advice)
    closure = status["closure"]
    backups, cluster = status["backups"], status["cluster_name"]
    source = f"{backups['target'].rstrip('/')}/{cluster}/latest" if backups else ""
    lines = [Line(closure["text"])]
    flags = _restore_flags(client, source) if source else []
    if flags:
        lines.append(Line(f"start the scheduler at the other site with {shlex.join(flags)}"))
    told = {"text": closure["text"], "revision": closure["revision"], "restore_from": source}
    output.show({**told, "restore_flags": flags}, lines)


def _restore_flags(client: AdminClient, source: str) -> list[str]:
    """The flags with which another site finds `source`."""
    target = client.get("backups") if source.startswith("s3://") else {}
    given = {"from": source, **{name: target.get(name) for name in S3_SETTINGS}}
    return [f"-restore-{name.replace('_', '-')}={value}" for name, value in given.items() if value]


def _closed(status: Status) -> bool:
    closure = status["closure"]
    if closure is None or closure["stage"] in _REOPENING:
        raise CutShort(
            "the cluster was not closed: it was reopened, or etcd did not let the scheduler's user "
            "raise an alarm; etcd-mesos-ctl events -type=closure shows which"
        )
    checking = closure.get("checking_users")  # older schedulers do not report it
    return closure["stage"] == "closed" and not (closure["failure"] or checking)


def reopen(client: AdminClient, values: Values, output: Output) -> None:
    """Remove the closed mark, and return once the cluster takes writes again."""
    if values["dry_run"]:
        _dry_run(client, output, f"reopen/dry-run?force={str(values['force']).lower()}")
        return
    if values["force"] and must_confirm(values):
        client.require_token()
        confirm("If the closed mark stays, a later restore can lose new writes without a warning.")
    output.note(client.ask_for("reopen", {"force": values["force"]}))
    advice = "writes are still stopped, and the scheduler keeps trying"
    _wait(client, output, _reopened, values["retry_for"], advice)
    said = "the cluster is open"
    output.show({"text": said}, [Line(said)])


def _reopened(status: Status) -> bool:
    closure = status["closure"]
    if closure is not None and closure["stage"] not in _REOPENING:
        raise CutShort("the cluster was closed again")
    return closure is None


def _dry_run(client: AdminClient, output: Output, path: str) -> None:
    found = client.get(f"operations/{path}")
    output.show(found, map(Line, found["lines"]))


def _wait(
    client: AdminClient, output: Output, done: Callable[[Status], bool], seconds: float, advice: str
) -> Status:
    """The first status that is `done`.  Raises CutShort once a step has failed for `seconds`; the
    time in which no scheduler acts does not count."""
    shown, failing_since = "", None
    while True:
        failure = ""
        tell: Callable[[str], None]
        try:
            status = client.get("status")
        except (NoAnswer, Refused) as error:
            text, tell = f"{error}: trying again", complain
        else:
            text, tell = status["why"], output.note
            if status["phase"] == "uninstalling":
                raise CutShort("the cluster is being uninstalled")
            if status["phase"] != "recovering":
                if done(status):
                    return dict(status)
                text, failure = status["closure"]["text"], status["closure"]["failure"]
        now = time.monotonic()
        failing_since = (failing_since or now) if failure else None
        if failing_since is not None and now - failing_since >= seconds:
            raise CutShort(f"{text}; {advice}")
        if text != shown:
            tell(shown := text)
        time.sleep(LOOK_AGAIN)
