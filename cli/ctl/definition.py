"""How a command of etcd-mesos-ctl is defined.  Its code is imported only when it is needed.

A definition says what the command does to the cluster, and the flags for scripts follow from that.
"""

import importlib
from collections.abc import Callable, Iterable
from types import ModuleType
from typing import TYPE_CHECKING, Literal

from attrs import field, frozen

from etcdmesos import flags as f
from etcdmesos.cli.flags import ReadFile, positional_usage

if TYPE_CHECKING:
    from etcdmesos.client.admin import Client

    from .output import Output, Values

WAIT, TIMEOUT, DRY_RUN, YES = f.group(
    "Running an operation",
    f.Flag("wait", f.boolean, False, "show progress, and wait until the operation finishes"),
    f.Flag("timeout", f.duration, 0.0, "stop waiting, and fail, after this time; 0 means never"),
    f.Flag("dry-run", f.boolean, False, "print what would happen, and change nothing"),
    f.Flag("yes", f.boolean, False, "do not ask for confirmation"),
)  # fmt: skip
GUARDS = f.group(
    "Guards",
    f.Flag("cluster-name", f.text, "", "fail unless the command reaches this cluster"),
    f.Flag("framework-name", f.text, "", "fail unless the command reaches this framework"),
)


def always(_values: Values) -> bool:
    return True


@frozen
class Command:
    """The definition of one command: its arguments, flags and help, and where its code is."""

    name: str
    module: str
    """The module with the function that runs the command.  The function has the command's name."""
    summary: str
    """One line for the list of commands."""
    positionals: tuple[str, ...] = ()
    """The names of the positional arguments.  `x?` is optional, and `x...` takes one or more."""
    flags: tuple[f.Flag, ...] = ()
    get_extra_flags: Callable[[ModuleType], Iterable[f.Flag]] | None = None
    """Gets the flags that the module defines."""
    get_choices: Callable[[ModuleType], Iterable[str]] | None = None
    """Gets the choices for the first argument from the module, for shell completion."""
    get_file_reader: Callable[[ModuleType], ReadFile] | None = None
    """Gets the reader of -config from the module, if the command has its own."""
    listed_by: str = ""
    """The command whose first output column has more choices for the first argument."""
    example: str = field(kw_only=True)
    """The arguments of a typical run, after the command's name."""
    details: str = ""
    """Sentences that follow the summary in the command's own help."""
    offline: bool = False
    """Whether the command needs no scheduler, so that -config is not used to find one."""
    skips_file_mistakes: bool = False
    """Whether the command runs with the valid entries of a malformed -config."""
    changes: bool = False
    """Whether it can change anything.  It then has -dry-run, and reports `changed`."""
    loses_data: Callable[[Values], bool] | None = None
    """Tells whether a run can lose data.  Such a run needs consent on the terminal, or -yes."""
    waits: Literal["never", "optionally", "always"] = "never"
    """A command that waits has -timeout, and one that does so optionally has -wait."""
    reports: tuple[str, ...] = ()
    """The fields of /v1/status that the operation affects, which its JSON result repeats."""

    @property
    def help(self) -> str:
        return f"{self.summary[0].upper()}{self.summary[1:]}.  {self.details}".strip()

    @property
    def usage(self) -> str:
        return " ".join([self.name, *map(positional_usage, self.positionals)])

    def own_flags(self) -> tuple[f.Flag, ...]:
        """Return the command's flags, without those that every command has."""
        extra = self.get_extra_flags(self._import_module()) if self.get_extra_flags else ()
        flags = [*self.flags, *extra]
        flags += [DRY_RUN] * self.changes + [YES] * bool(self.loses_data)
        flags += {"never": [], "optionally": [WAIT, TIMEOUT], "always": [TIMEOUT]}[self.waits]
        names = {flag.name for flag in flags}
        return (*flags, *(guard for guard in GUARDS if guard.name not in names))

    def own_file_reader(self) -> ReadFile | None:
        """Return the command's own reader of -config, if it has one."""
        return self.get_file_reader(self._import_module()) if self.get_file_reader else None

    def first_argument_choices(self) -> Iterable[str]:
        """Return the choices for the first argument that are known without a scheduler."""
        return self.get_choices(self._import_module()) if self.get_choices else ()

    def load_function(self) -> Callable[[Client, Values, Output], None]:
        """Import and return the function that runs the command, which may raise EtcdMesosError."""
        return getattr(self._import_module(), self.name.replace("-", "_"))  # type: ignore[no-any-return]

    def _import_module(self) -> ModuleType:
        return importlib.import_module(self.module)
