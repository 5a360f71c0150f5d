"""Requests a change of the cluster's settings, and finds out its result if the answer is lost."""

import json
import time
from contextlib import suppress

from etcdmesos.client.connection import Accepted, Connection
from etcdmesos.client.errors import AnswerLost, NoAnswer, Refused
from etcdmesos.client.operation import Operation
from etcdmesos.client.status import Document

CHECK_SECONDS = 120.0
"""The timeout for a response.  The scheduler first runs an etcd, and asks the Mesos master."""
CONFIRM_SECONDS = 60.0
"""How long to look for the result after a lost answer.  That is enough for a failover."""
POLL_SECONDS = 2.0


class SettingsChange(Operation):
    """A change of the cluster's settings, which is complete."""

    def __init__(self, document: Document) -> None:
        super().__init__(Accepted(str(document["text"]), document=document))
        self.document = document
        """The scheduler's response."""
        self.warnings: tuple[str, ...] = tuple(document.get("warnings", ()))


def preview_settings(connection: Connection, operation: str, fields: Document) -> Document:
    """Return the dry run of a request that has new settings.  This needs the token."""
    connection.require_token()
    query = {name: json.dumps(v) if name == "settings" else v for name, v in fields.items()}
    return connection.dry_run(operation, query, seconds=CHECK_SECONDS)


def change_settings(
    connection: Connection, operation: str, fields: Document, version: str
) -> SettingsChange:
    """Send the request.  With a `version`, it is refused if the settings have changed since."""
    request = {**fields, "version": version} if version else fields
    try:
        return SettingsChange(connection.submit(operation, request, CHECK_SECONDS).document)
    except AnswerLost as error:
        connection.reporter.warning(f"{error}: checking whether the settings have changed")
        return _confirm(connection, operation, fields)


def _confirm(connection: Connection, operation: str, fields: Document) -> SettingsChange:
    """Wait until the same request would change nothing.  Raises AnswerLost if that takes too long.

    A standby refuses the dry run, so only the active scheduler's record counts.
    """
    deadline = time.monotonic() + CONFIRM_SECONDS
    while True:
        with suppress(NoAnswer, Refused):
            again = preview_settings(connection, operation, fields)
            if not again["refused"] and again.get("changed") is False:
                text = "the answer was lost, but the requested settings are in effect"
                warnings = again.get("warnings", [])
                return SettingsChange({"text": text, "changed": True, "warnings": warnings})
        if time.monotonic() >= deadline:
            raise AnswerLost(
                "the result is unknown, and the settings may have been applied: check with "
                "etcd-mesos-ctl config show, or repeat the command"
            )
        time.sleep(POLL_SECONDS)
