"""The lines of `etcd-mesos-ctl status`.

The first line says whether clients can write, and the second what happens next.
"""

import math
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime, timedelta
from typing import Any

from etcdmesos.cli.logs import BOLD, GREEN, RED, YELLOW
from etcdmesos.cli.table import table
from etcdmesos.client.status import LEADER
from etcdmesos.units import duration

from .output import Line, age, multiline_command, wrap_line

Status = Mapping[str, Any]
"""The body of /v1/status."""

MEMBER_COLUMNS = {
    "NAME": "name",
    "HOST": "hostname",
    "ROLE": "role",
    "STATE": "state",
    "VERSION": "version",
    "DB": "db",
    "AGE": "age",
}
SCREEN = (80, 24)
"""The columns and rows of the standard terminal that the status should fit on."""
MAX_PROXY_LINES = 3
"""Without -verbose, more proxies than this share one line."""
_COLOURS = {"healthy": GREEN, "down": RED}
_FINDINGS_IN_SUMMARY = ("no_quorum", "data_loss", "closed")
"""Findings that the summary already states, and that the list of problems omits."""
_SECONDARY_FINDINGS = ("no_leader", "diverging_leaders", "stuck_commit_index")
"""Findings that usually follow from others, and so come last."""


def overview(status: Status, now: datetime, width: int | None, *, verbose: bool) -> list[Line]:
    """Return all lines of the status.

    On a terminal, problems that do not fit on one screen are omitted unless `verbose` is set.
    """
    top = [*summary(status, now), *_external_member_lines(status["outside"], width)]
    has_zones = any(member.get("zone") for member in status["members"])
    columns = {**MEMBER_COLUMNS, "ZONE": "zone"} if verbose and has_zones else MEMBER_COLUMNS
    members = [Line(), *member_table(status, columns, now, width)] if status["members"] else []
    details = [
        *_backup_facts(status, now),
        *_security_facts(status),
        *_scheduler_facts(status),
        *(_verbose_facts(status, now) if verbose else ()),
    ]
    bottom = [*members, Line(), *_labelled_lines(details)]
    problems = list(_problem_lines(status, now))
    proxies = _labelled_lines(_proxy_facts(status, verbose=verbose))
    advice = _lost_machine_advice(status, verbose=verbose)
    if not verbose:
        # To fit the screen, shorten the proxies, then the problems.
        _, screen_rows = SCREEN
        free_rows = math.inf if width is None else screen_rows - 2 - _row_count([*top, *bottom])
        free_rows -= _row_count(advice)
        if len(proxies) > MAX_PROXY_LINES or _row_count([*problems, *proxies]) > free_rows:
            proxies = _labelled_lines(_proxy_summary(status))
        problems = _truncate_to_rows(problems, free_rows - _row_count(proxies))
    return [*top, *advice, *([Line(), *problems] if problems else []), *bottom, *proxies]


def _lost_machine_advice(status: Status, *, verbose: bool) -> list[Line]:
    """Return the advice, if any, to start lost machines.  `verbose` adds how to give them up."""
    advice = status["mark_gone"]
    if advice is None:
        return []
    remedy = Line(advice["remedy"], YELLOW)
    if not verbose:
        hint = Line("If they cannot return, status -v shows how to skip the wait.")
        # Without a countdown, the next step already names the machines.
        return [remedy, hint] if status["next"] is None or status["next"]["at"] else [hint]
    commands = (Line(f"  {command}", no_wrap=True) for command in advice["commands"])
    alternatives = "Or use etcd-mesos-ctl declare-dead or reseed, first with -dry-run."
    return [remedy, Line(advice["text"]), *commands, Line(alternatives)]


def _labelled_lines(facts: Iterable[tuple[str, str]]) -> list[Line]:
    """Format (label, text) pairs as aligned lines."""
    return [Line(f"{name + ':':<12}{text}") for name, text in facts]


def summary(status: Status, now: datetime | None = None) -> Iterator[Line]:
    """Yield the cluster's overall health, the scheduler's next step, and any data loss warning.

    Without `now`, times are absolute, so that the lines change only when something happens.
    """
    yield _headline(status, now)
    if (next_step := status["next"]) is not None:
        yield Line(f"{_next_step_label(next_step['at'], now)}: {next_step['text']}")
    if (loss := status["data_loss"]) is not None:
        yield Line(f"WARNING: {loss['text']}", RED)


def stable_lines(status: Status, now: datetime, *, verbose: bool = False) -> Iterator[Line]:
    """Yield the status without the figures that change constantly, such as ages and sizes."""
    yield from summary(status)
    yield from _lost_machine_advice(status, verbose=verbose)
    yield from _problem_lines(status, now)
    for row in (_member_row(status, member, now) for member in status["members"]):
        description = ", ".join(filter(None, (row["role"], row["state"])))
        yield Line(f"{row['name']} on {row['hostname']}: {description}")
    yield from (Line(f"{role}: {text}") for role, text in _scheduler_facts(status))


def _headline(status: Status, now: datetime | None) -> Line:
    """Return the first line: the cluster's name, its overall health, and since when it applies."""
    verdict = status["verdict"]
    since = ""
    if verdict["since"] and now is not None:
        today = verdict["since"].startswith(now.date().isoformat())
        day, _, time = verdict["since"].partition("T")
        since = f" since {time if today else day} ({age(verdict['since'], now)})"
    colour = _COLOURS.get(verdict["state"], YELLOW)
    text = f"{status['cluster_name']}: {verdict['label']}{since}.  {verdict['text']}"
    # Never show green while there are detected problems (findings).
    return Line(text, YELLOW if colour == GREEN and status["findings"] else colour)


def _next_step_label(due_at: str, now: datetime | None) -> str:
    if not due_at:
        return "Now"
    if now is None:
        return f"Next, at {due_at}"
    seconds_left = (datetime.fromisoformat(due_at) - now).total_seconds()
    return f"Next, in {duration(seconds_left)}" if seconds_left >= 1 else "Next, any moment"


def _problem_lines(status: Status, now: datetime) -> Iterator[Line]:
    """Yield a line for each thing that needs the operator's attention.

    These are detected problems (findings), data of former members (leftovers), a recent restore,
    and standby schedulers that differ from the active one.
    """
    if status["role"] != LEADER:
        yield Line("This scheduler is not active, so it only shows the stored state.", YELLOW)
    yield from map(Line, (status["next"] or {}).get("details", ()))
    yield from _finding_lines(status)
    for leftover in status["leftovers"]:
        if leftover["state"] in ("awaited", "measuring", "corrupt"):  # the others are findings
            yield Line(leftover["text"])
    restores = status["restores"]
    if restores and _is_recent(restores[-1], now):
        yield Line(restores[-1]["text"])
    for standby in status["schedulers"]:
        if differences := "; ".join(item["text"] for item in standby["differences"]):
            yield Line(f"the standby on {_scheduler_name(standby)} {differences}", YELLOW)


def _finding_lines(status: Status) -> Iterator[Line]:
    """Yield a line for each detected problem (finding), with the secondary ones last."""
    for finding in sorted(status["findings"], key=lambda item: item["name"] in _SECONDARY_FINDINGS):
        # Skip what the summary states.  It does not mention a read-only alarm that was left on.
        if finding["name"] not in _FINDINGS_IN_SUMMARY or finding["reason"] == "closing_alarm_left":
            yield Line(f"{finding['name']}: {finding['text']}", YELLOW)


def _is_recent(restore: Mapping[str, Any], now: datetime) -> bool:
    """Return whether the restore happened within the last day.

    For that long, the status shows what the restore has dropped, and how to undo it.
    """
    return now - datetime.fromisoformat(restore["at"]) < timedelta(days=1)


def _truncate_to_rows(lines: list[Line], rows: float) -> list[Line]:
    """Return the lines that fit into `rows`, at least one, and a count of any omitted lines."""
    if _row_count(lines) <= rows or len(lines) < 2:
        return lines
    count = max((n for n in range(1, len(lines)) if _row_count(lines[:n]) < rows), default=1)
    return [*lines[:count], Line(f"... and {len(lines) - count} more: run status -v")]


def _row_count(lines: list[Line]) -> int:
    """Return how many rows `lines` take, including those that the terminal breaks itself."""
    width, _ = SCREEN
    rows = (row for line in lines for row in wrap_line(line, width))
    return sum(max(1, math.ceil(len(row) / width)) for row in rows)


def _external_member_lines(external: Mapping[str, Any] | None, width: int | None) -> Iterator[Line]:
    """Yield which members outside Mesos the operator must start, and which may be stopped."""
    if external is None:
        return
    if external["start"] and width is None:
        yield Line(f"start it with: {external['start']}", YELLOW)
    elif external["start"]:
        yield Line("start it with:", YELLOW)
        yield from (Line(part, no_wrap=True) for part in multiline_command(external["start"]))
    for member in external["may_be_stopped"]:
        location = f" at {member['client_url']}" if member["client_url"] else ""
        yield Line(f"{member['name']}{location} has left the cluster, and may be stopped")


def _backup_facts(status: Status, now: datetime) -> Iterator[tuple[str, str]]:
    """Yield (label, text) for the newest backup, the restorable period, and unstored writes."""
    backups = status["backups"]
    if backups is None:
        yield "Backups", "off (set -backup-url)"
        return
    newest = backups["newest"]
    if newest is not None:
        backup_age = age(newest["taken_at"], now)
        yield "Backups", f"the newest is {backup_age} old, at revision {newest['revision']}"
    else:
        yield "Backups", "not listed yet" if backups["count"] is None else "none yet"
    log = backups.get("change_log")
    if log and log["windows"]:
        yield from _change_log_facts(log)


def _change_log_facts(log: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield (label, text) for the change log's last restorable period, and unstored writes."""
    *earlier, window = log["windows"]
    more = f", and {len(earlier)} earlier" if earlier else ""
    yield "Restorable", f"from {window['since']} to {window['until']}{more}"
    if seconds := math.ceil(log["unstored_seconds"]):
        yield "Change log", f"the last {duration(seconds)} of writes are not stored yet"


def _security_facts(status: Status) -> Iterator[tuple[str, str]]:
    """Yield (label, text) for the status line about TLS and authentication."""
    security = status["security"]
    tls = security["tls"].replace("partial", "not enforced")
    authentication = {True: "on", False: "off", None: "unknown"}[security["authentication"]]
    text = f"TLS {tls}, authentication {authentication}"
    if revoked := security.get("revoked"):
        text += f", revoked certificates: {len(revoked)}"
    if pending := security.get("revocation_pending"):
        text += f" (not yet on {', '.join(pending)})"
    yield "Security", text


def _scheduler_facts(status: Status) -> Iterator[tuple[str, str]]:
    """Yield (label, text) for the status line of each scheduler, active or standby."""
    schedulers = status["schedulers"]
    for scheduler in schedulers:
        text = f"{_scheduler_name(scheduler)}, version {scheduler['version'] or 'unknown'}"
        standby_note = "; no standby" if len(schedulers) == 1 else ""
        yield "Scheduler" if scheduler["active"] else "Standby", text + standby_note


def _scheduler_name(scheduler: Mapping[str, Any]) -> str:
    return f"{scheduler['host']} ({scheduler['admin']})"


def _proxy_facts(status: Status, *, verbose: bool) -> Iterator[tuple[str, str]]:
    """Yield (label, text) for the status line of each proxy."""
    for proxy in status["proxies"]:
        name = f"{proxy['host']} ({proxy['address']})"
        listen = f", listens on {proxy['listen']}" if verbose else ""
        yield "Proxy", f"{name}, version {proxy['version']}, {_proxy_certificate(proxy)}{listen}"


def _proxy_certificate(proxy: Mapping[str, Any]) -> str:
    if not (expiry := proxy["certificate_expires_at"]):
        return "no certificate"
    verbs = {"expiring": "expires at", "expired": "expired at"}
    return f"certificate {verbs.get(proxy['certificate'], 'valid until')} {expiry}"


def _proxy_summary(status: Status) -> Iterator[tuple[str, str]]:
    """Yield one short line for all proxies.  The scheduler lists the earliest expiry first."""
    if proxies := status["proxies"]:
        day = proxies[0]["certificate_expires_at"].partition("T")[0]
        expiry = f", first certificate expiry {day}" if day else ""
        yield "Proxies", f"{len(proxies)}{expiry}; status -v lists them"


def _verbose_facts(status: Status, now: datetime) -> Iterator[tuple[str, str]]:
    """Yield (label, text) for the lines that only `status -v` shows."""
    yield "Phase", f"{status['phase']} since {status['phase_since']}"
    yield (
        "Cluster",
        (
            f"ID {status['cluster_id'] or 'unknown'}, size {status['cluster_size']}, "
            f"generation {status['generation']}, revision {status['highest_revision']}"
        ),
    )
    yield "Role", f"{status['role']}, epoch {status['epoch']}"
    master = status["master"] or "no Mesos master"
    yield "Framework", f"{status['framework_id'] or 'not registered'} at {master}"
    if status["reseeds"]:
        yield "Reseed", status["reseeds"][-1]["text"]
    # A recent restore is already listed among the problems.
    restores = status["restores"]
    if restores and not _is_recent(restores[-1], now):
        yield "Restore", restores[-1]["text"]


def member_table(
    status: Status, columns: Mapping[str, str], now: datetime, width: int | None
) -> list[Line]:
    """Return a table with one row for each member.  Members with a finding are yellow."""
    rows = [_member_row(status, member, now) for member in status["members"]]
    header, *row_texts = table(rows, columns, width).split("\n")
    with_findings = {finding["member"] for finding in status["findings"]}
    colours = [YELLOW if row["name"] in with_findings else "" for row in rows]
    return [Line(header, BOLD), *map(Line, row_texts, colours, strict=False)]


def _member_row(status: Status, member: Mapping[str, Any], now: datetime) -> dict[str, Any]:
    """Return a member's table row.  Only the active scheduler knows the member's state."""
    return {
        **member,
        "role": "leader" if member["leader"] else member["role"],
        "state": _member_state(status, member) if status["role"] == LEADER else "",
        "db": None if member["db_size"] is None else format_bytes(member["db_size"]),
        "age": member["launched_at"] and age(member["launched_at"], now),
    }


def _member_state(status: Status, member: Mapping[str, Any]) -> str:
    """Return the text of the member's STATE column."""
    if member["serving"]:
        return "serving"
    if status["phase"] == "uninstalling":
        external = status["outside"]
        return "outside" if external and member["name"] in external["members"] else "ending"
    # Show the member's first problem, or else its pending restart, or else its lifecycle step.
    for finding in status["findings"]:
        if finding["member"] == member["name"]:
            return str(finding["name"])
    return "restarting" if member["renewal"] else str(member["step"])


def format_bytes(count: float) -> str:
    """Format a number of bytes in B, KiB, MiB or GiB."""
    for unit in ("B", "KiB", "MiB"):
        if count < 1024:
            return f"{count:.0f} {unit}"
        count /= 1024
    return f"{count:.1f} GiB"
