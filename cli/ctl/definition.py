"""How a command of etcd-mesos-ctl is defined.  Its code is imported only when it is needed."""

from __future__ import annotations

import importlib
from collections.abc import Callable, Iterable
from types import ModuleType
from typing import TYPE_CHECKING

from attrs import field, frozen

from etcdmesos.cli import flags as f

if TYPE_CHECKING:
    from etcdmesos.client.admin import Client

    from .output import Output, Values


@frozen
class Command:
    """One command; `words` follow its name."""

    name: str
    module: str
    """The module with the function that runs the command.  The function has the command's name."""
    summary: str
    """One line for the list of commands."""
    words: tuple[str, ...] = ()
    flags: tuple[f.Flag, ...] = ()
    more_flags: Callable[[ModuleType], Iterable[f.Flag]] | None = None
    """Gets the flags that the module defines."""
    offers: Callable[[ModuleType], Iterable[str]] | None = None
    """Gets the possible first words from the module, for completion."""
    reads_file: Callable[[ModuleType], f.ReadFile] | None = None
    """Gets the reader of -config from the module, if the command has its own."""
    listed_by: str = ""
    """The command that lists more first words, in its first column."""
    example: str = field(kw_only=True)
    """The arguments of a typical run, after the command's name."""
    details: str = ""
    """Sentences that follow the summary in the command's own help."""
    offline: bool = False
    """Whether the command needs no scheduler, so that -config is not used to find one."""

    @property
    def help(self) -> str:
        return f"{self.summary[0].upper()}{self.summary[1:]}.  {self.details}".strip()

    @property
    def usage(self) -> str:
        return " ".join([self.name, *map(f.shown, self.words)])

    def own_flags(self) -> tuple[f.Flag, ...]:
        """Its flags, without those that every command has."""
        return (*self.flags, *(self.more_flags(self._imported()) if self.more_flags else ()))

    def own_file_reader(self) -> f.ReadFile | None:
        """Return the command's own reader of -config, if it has one."""
        return self.reads_file(self._imported()) if self.reads_file else None

    def first_words(self) -> Iterable[str]:
        """The possible first words that are known without asking a scheduler."""
        return self.offers(self._imported()) if self.offers else ()

    def function(self) -> Callable[[Client, Values, Output], None]:
        """The function that runs the command and prints the answer.  It raises EtcdMesosError."""
        return getattr(self._imported(), self.name.replace("-", "_"))  # type: ignore[no-any-return]

    def _imported(self) -> ModuleType:
        return importlib.import_module(self.module)
