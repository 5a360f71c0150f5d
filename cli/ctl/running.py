"""Runs a request in the same way for every command: dry run, consent, wait and result."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any

from attrs import frozen

from etcdmesos.client.admin import Client
from etcdmesos.client.dry_runs import DryRun
from etcdmesos.client.errors import NoAnswer, Refused
from etcdmesos.client.operation import Operation

from .confirmation import confirm
from .output import Line, Output, Values


@frozen
class Run:
    """One run of a command that sends a request to the scheduler."""

    client: Client
    values: Values
    output: Output
    loss: str = ""
    """What the operator consents to, if the run can lose data."""

    @property
    def waits(self) -> bool:
        """Whether to wait for the result.  A command without -wait always does."""
        return bool(self.values.get("wait", True))

    @property
    def timeout(self) -> float | None:
        return self.values.get("timeout") or None

    def request[**P](
        self,
        dry_run: Callable[P, DryRun],
        send: Callable[P, Operation],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> None:
        """Call `dry_run` or `send` with the arguments, and show the result."""
        if self.may_proceed(lambda: dry_run(*args, **kwargs)):
            operation = send(*args, **kwargs)
            self.show(operation, self.finish(operation))

    def may_proceed(self, dry_run: Callable[[], DryRun]) -> bool:
        """Handle -dry-run and consent, and return whether to send the request.

        Raises Cancelled and Refused.
        """
        if self.values["dry_run"]:
            self.show_dry_run(dry_run())
            return False
        if self.values["confirm"]:
            self.client.connection.require_token()
            preview = dry_run()
            if preview.refused:
                raise Refused(preview.refused)
            confirm(self.client, self.loss, preview.lines)
        return True

    def show_dry_run(self, preview: DryRun) -> None:
        """Print what would happen.  Raises Refused if the real request would."""
        document = {**preview.document, "changed": preview.changed}
        self.output.show_result(document, map(Line, preview.lines))
        if preview.refused:
            raise Refused(preview.refused)

    def finish(self, operation: Operation) -> str:
        """Return the scheduler's response, or else wait for the result and return that."""
        self.output.name_cluster()
        if not (self.waits and operation.pending):
            return operation.message
        self.output.note(operation.message)
        return operation.wait(self.timeout)

    def show(
        self, operation: Operation, text: str, lines: Iterable[str] | None = None, /, **fields: Any
    ) -> None:
        """Print the result, whose `lines` are by default its `text`."""
        state = "in_progress" if operation.pending else "succeeded"
        document = {"changed": operation.changed, "state": state, "text": text}
        if self.output.form != "table" and self.values["reports"]:
            with suppress(NoAnswer, Refused):  # the operation has not failed
                status = self.client.get("status")
                document |= {name: status.get(name) for name in self.values["reports"]}
        self.output.show_result(document | fields, map(Line, [text] if lines is None else lines))
