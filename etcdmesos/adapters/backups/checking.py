"""Finds out what the target really has.  Backups, segments and reseeds never wait for this."""

from __future__ import annotations

from collections.abc import Callable

from etcdmesos.adapters.backups.change_log import ChangeLog
from etcdmesos.adapters.backups.target import Target
from etcdmesos.backups.history import merged
from etcdmesos.cluster.state.commands import ListLogs
from etcdmesos.cluster.state.events import LogsListed
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port


class Checker:
    """May be used from one thread at a time."""

    def __init__(self, target: Target) -> None:
        self._log = ChangeLog(target)

    def carry_out(self, command: Command) -> Event:
        """Raises TargetFailed."""
        assert isinstance(command, ListLogs)
        return LogsListed(logs={name: merged(self._log.extents(name)) for name in command.backups})


class CheckPort(Port):
    """A CommandPort that only reads the target, on a thread of its own."""

    carries_out = (ListLogs,)
    harmless = carries_out
    knows_secrets = True
    close_seconds = 0.0

    def __init__(self, post: Post[Event], opener: Callable[[], Checker]) -> None:
        """`opener` may raise TargetFailed."""
        super().__init__(post, OrderedWorker("backup-checks"))
        self._opener = opener
        self._checker: Checker | None = None

    def _carry_out(self, command: Command) -> Event:
        self._checker = self._checker or self._opener()
        return self._checker.carry_out(command)
