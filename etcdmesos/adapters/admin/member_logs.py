"""Reads the members' logs from their sandboxes, whenever the admin interface is asked for them."""

import threading
from typing import Any

from attrs import Factory, frozen
from starlette.requests import Request

from etcdmesos.adapters.admin.posts import Refused, Snapshot, Tokens, authenticate
from etcdmesos.adapters.mesos.master_reading import Unreadable
from etcdmesos.adapters.mesos.sandbox_reading import (
    LOG_FILES,
    NOISE_LINES,
    Sandboxes,
    SandboxFileMissing,
)
from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.status.member_logs import find_log_task
from etcdmesos.cluster.status.v1 import security_json
from etcdmesos.mesos.master_state import virtual_sandbox_path

MAX_CONCURRENT_READS = 8
"""A read may take seconds, so this limit leaves threads for other requests."""


_MAX_OFFSET_DIGITS = 15
_LIST_SECONDS = 5.0
"""How long etcd may take to list its members."""


@frozen
class MemberLogs:
    """Serves the logs of one cluster's members."""

    sandboxes: Sandboxes
    requires_token: bool
    """True if the scheduler has credentials for Mesos or etcd, so it sees what others may not."""
    _read_slots: threading.Semaphore = Factory(lambda: threading.Semaphore(MAX_CONCURRENT_READS))

    def log_as_json(self, request: Request, snapshot: Snapshot, tokens: Tokens) -> dict[str, Any]:
        """Return part of a member's log as JSON.  Raises Refused.

        In the query, `of` selects the process, `before=true` the member's previous task, and
        `offset` the first byte.
        """
        self._authorize(request, snapshot, tokens)
        query = request.query_params
        if not (member := query.get("member", "")):
            raise Refused(400, "'member' is missing: add it, as in ?member=etcd-1")
        process = query.get("of", "executor")
        before = query.get("before", "false")
        offset = query.get("offset")
        if process not in LOG_FILES:
            raise Refused(400, f"of={process[:40]!r}: must be {' or '.join(LOG_FILES)}")
        if before not in ("true", "false"):
            raise Refused(400, f"before={before[:40]!r}: must be true or false")
        if offset is not None and not _is_offset(offset):
            raise Refused(400, f"offset={offset[:40]!r}: must be a number of bytes")
        begin = None if offset is None else int(offset)
        return self._read(snapshot, member, process, before == "true", begin)

    def logs_as_text(self, request: Request, snapshot: Snapshot, tokens: Tokens) -> str:
        """Return the last lines of both logs of the query's `member` as text.  Raises Refused."""
        self._authorize(request, snapshot, tokens)
        member = request.query_params.get("member", "")
        sections = []
        for process, file in LOG_FILES.items():
            try:
                text = self._read(snapshot, member, process)["text"]
            except Refused as error:
                text = f"{error}\n"
            sections.append(f"{file} of the {process}:\n\n{text}")
        return "\n\n".join(sections)

    def _authorize(self, request: Request, snapshot: Snapshot, tokens: Tokens) -> None:
        """Require the token, unless any client is known to see the keys, whose names etcd logs."""
        model, _now = snapshot()
        security = security_json(model)
        users = security["authentication"]
        may_have_users = model.record.served if users is None else users
        # Users show when the members are listed, which a paused scheduler does not do.
        overdue_at = model.membership.next_list_at + _LIST_SECONDS
        is_outdated = model.record.served and (model.write_probe.committed_at or 0.0) > overdue_at
        if self.requires_token or security["tls"] != "off" or may_have_users or is_outdated:
            authenticate(request, tokens)

    def _read(
        self,
        snapshot: Snapshot,
        member: str,
        process: str,
        before: bool = False,
        offset: int | None = None,
    ) -> dict[str, Any]:
        """Read the log of `process` ("executor" or "etcd") in the member's task.  Raises Refused.

        `before` selects the member's previous task.  Without `offset`, the last lines are read.
        """
        model, _now = snapshot()
        task = find_log_task(model, member, before=before)
        if task is None:
            raise Refused(404, _why_no_task(model.record, member, before=before))
        sandbox = virtual_sandbox_path(model.record.framework_id, task.executor_id)
        path = f"{sandbox}/{LOG_FILES[process]}"
        if not self._read_slots.acquire(blocking=False):
            raise Refused(
                503,
                f"{MAX_CONCURRENT_READS} logs are already being read: try again",
                {"Retry-After": "1"},
            )
        try:
            noise = NOISE_LINES if process == "etcd" else None
            piece = self.sandboxes.read(task.agent_id, path, offset, noise)
        except SandboxFileMissing as error:
            raise Refused(404, str(error)) from None
        except Unreadable as error:
            raise Refused(502, str(error)) from None
        finally:
            self._read_slots.release()
        return {"task": task.task, "text": piece.text, "end": piece.end}


def _why_no_task(record: Record, member: str, *, before: bool) -> str:
    """Explain why the member's current task, or with `before` its previous one, was not found."""
    if member in [external.name for external in external_members(record)]:
        return f"{member} is an external member: read its logs on its machine"
    if before:
        return f"this scheduler knows of no earlier task of {member[:80]!r}"
    return record.unknown_member_blocker(member[:80]) or f"{member} has not been launched yet"


def _is_offset(text: str) -> bool:
    return text.isascii() and text.isdecimal() and len(text) <= _MAX_OFFSET_DIGITS
