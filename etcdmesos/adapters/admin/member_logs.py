"""Reads the members' logs from their sandboxes, whenever the admin interface is asked for them."""

from __future__ import annotations

import re
import threading
from typing import Any

from attrs import Factory, frozen
from starlette.requests import Request

from etcdmesos.adapters.admin.posts import Refused, Snapshot, Tokens, operator_name
from etcdmesos.adapters.mesos.master_reading import Unreadable
from etcdmesos.adapters.mesos.sandbox_reading import Missing, Sandboxes
from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.status.member_logs import find_log_task
from etcdmesos.mesos.master_state import virtual_sandbox_path

FILES = {"executor": "stderr", "etcd": "etcd.log"}
"""In a sandbox, by whose they are."""


PROBES = re.compile(
    r".*(?:lease_revoke:<id:0+ ?>.*lease not found"
    r'|cannot find a user for permission check","user-name":"").*\n'
)
"""What etcd writes each time that it is tried whether it commits, and, where it has users, that
somebody asks as nobody: a grpc-proxy does so 20 times a second.  That would hide all the rest."""


AT_ONCE = 8
"""Readings.  Each may take some seconds, and others have questions, too."""


_LONGEST_OFFSET = 15
"""Digits."""


@frozen
class MemberLogs:
    """Of one cluster's members."""

    sandboxes: Sandboxes
    guarded: bool
    """Whether Mesos knows who we are: then it may show us what it does not show everybody, and
    neither do we."""
    _places: threading.Semaphore = Factory(lambda: threading.Semaphore(AT_ONCE))

    def answer(self, request: Request, snapshot: Snapshot, tokens: Tokens) -> dict[str, Any]:
        """What is asked for by `member`, `of`, `before` and `offset`.  Raises Refused."""
        if self.guarded:
            operator_name(request, tokens, "logs are not shown")
        asked = request.query_params
        if not (member := asked.get("member", "")):
            raise Refused(400, "'member' is missing: add it, as in ?member=etcd-1")
        of, before = asked.get("of", "executor"), asked.get("before", "false")
        offset = asked.get("offset")
        if of not in FILES:
            raise Refused(400, f"of={of[:40]!r}: must be {' or '.join(FILES)}")
        if before not in ("true", "false"):
            raise Refused(400, f"before={before[:40]!r}: must be true or false")
        if offset is not None and not _is_offset(offset):
            raise Refused(400, f"offset={offset[:40]!r}: must be a number of bytes")
        begin = None if offset is None else int(offset)
        return self._read(snapshot, member, of, before == "true", begin)

    def text(self, request: Request, snapshot: Snapshot, tokens: Tokens) -> str:
        """The last lines of `member`, for a browser.  Raises Refused."""
        if self.guarded:
            operator_name(request, tokens, "logs are not shown")
        member, told = request.query_params.get("member", ""), []
        for of, file in FILES.items():
            try:
                text = self._read(snapshot, member, of)["text"]
            except Refused as error:
                text = f"{error}\n"
            told.append(f"{file} of the {of}:\n\n{text}")
        return "\n\n".join(told)

    def _read(
        self,
        snapshot: Snapshot,
        member: str,
        of: str,
        before: bool = False,
        offset: int | None = None,
    ) -> dict[str, Any]:
        model, _now = snapshot()
        task = find_log_task(model, member, before=before)
        if task is None:
            if member in [one.name for one in external_members(model.record)]:
                raise Refused(404, f"{member} is an external member: read its logs on its machine")
            if before:
                raise Refused(404, f"this scheduler knows of no earlier task of {member[:80]!r}")
            unknown = model.record.unknown_member_blocker(member[:80])
            raise Refused(404, unknown or f"{member} has not been launched yet")
        path = f"{virtual_sandbox_path(model.record.framework_id, task.executor_id)}/{FILES[of]}"
        if not self._places.acquire(blocking=False):
            raise Refused(
                503, f"{AT_ONCE} logs are already being read: try again", {"Retry-After": "1"}
            )
        try:
            noise = PROBES if of == "etcd" else None
            piece = self.sandboxes.read(task.agent_id, path, offset, noise)
        except Missing as error:
            raise Refused(404, str(error)) from None
        except Unreadable as error:
            raise Refused(502, str(error)) from None
        finally:
            self._places.release()
        return {"task": task.task, "text": piece.text, "end": piece.end}


def _is_offset(text: str) -> bool:
    return text.isascii() and text.isdecimal() and len(text) <= _LONGEST_OFFSET
