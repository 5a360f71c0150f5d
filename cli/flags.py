"""Go-style flags: one dash or two, `=` or a space, and every one from the environment, too.

`-cluster-name=x`, `--cluster-name x` and `ETCD_MESOS_CLUSTER_NAME=x` mean the same.  The command
line overrides the environment, which overrides the file of -config.
"""

from __future__ import annotations

import argparse
import difflib
import math
import re
import shlex
import textwrap
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import groupby, pairwise
from typing import Any, NoReturn, TypeVar

from attrs import NOTHING, AttrsInstance, evolve, fields_dict, frozen

from etcdmesos import units
from etcdmesos.errors import BadUsage
from etcdmesos.version import VERSION

from .examples import EXAMPLES
from .settings import FlagValues, Setting, without_logins

ENVIRONMENT_PREFIX = "ETCD_MESOS_"

Config = TypeVar("Config", bound=AttrsInstance)


def text(value: str) -> str:
    """Any text."""
    return value


def whole_number(value: str) -> int:
    """A whole number, as in 23400."""
    try:
        return int(value)
    except ValueError:
        raise ValueError(f"'{value}' is not a whole number") from None


def number(value: str) -> float:
    """A finite number, as in 1.5."""
    try:
        result = float(value)
    except ValueError:
        raise ValueError(f"'{value}' is not a number") from None
    if not math.isfinite(result):
        raise ValueError(f"'{value}' is not a finite number")
    return result


def duration(value: str) -> float:
    """Seconds: of 90, 30s, 5m, 1h30m."""
    return units.seconds(value)


def minutes(value: str) -> float:
    """Minutes: of 90, 30s, 8h."""
    return units.seconds(value, "m") / units.SECONDS["m"]


def mebibytes(value: str) -> float:
    """MiB: of 512, 256MB, 1GiB."""
    return units.size(value, "mib") / units.BYTES["mib"]


def address(value: str) -> str:
    """A URL or host:port, without surrounding spaces and with its scheme in lower case."""
    scheme, mark, rest = value.strip().partition("://")
    return f"{scheme.lower()}{mark}{rest}" if mark else scheme


@frozen
class OneOf:
    """One of `words`, however written."""

    words: tuple[str, ...]

    def __call__(self, value: str) -> str:
        if (word := value.strip().lower()) not in self.words:
            raise ValueError(f"'{value:.80}' is not one of {', '.join(self.words)}")
        return word


@frozen
class ListOf:
    """Any number of values of one `kind`, separated by commas."""

    kind: Callable[[str], str]

    def __call__(self, value: str) -> tuple[str, ...]:
        return tuple(map(self.kind, value.split(","))) if value else ()


_TRUE, _FALSE = ("1", "t", "true"), ("0", "f", "false")
"""The values of Go's flag package.  Only these may follow a switch where a word is also possible,
because `no` may be the name of a cluster."""


def boolean(value: str) -> bool:
    """true or false, yes or no, on or off."""
    word = value.strip().lower()
    if word in (*_TRUE, "y", "yes", "on"):
        return True
    if word in (*_FALSE, "n", "no", "off"):
        return False
    raise ValueError(f"'{value}' is neither true nor false")


@frozen
class Flag:
    """One flag.  `name` is without dashes; `kind` turns text into the value or raises
    ValueError."""

    name: str
    kind: Callable[[str], Any]
    default: Any
    help: str
    repeatable: bool = False
    """Given several times, the values add up (in the environment: separated by spaces)."""
    one_variable: bool = False
    """Repeatable, but a value may hold spaces: the environment gives one."""
    once: bool = False
    """Giving it twice is an error.  Otherwise the last value counts."""
    without_effect: bool = False
    """Taken because scripts give it; -help does not show it."""
    hidden: bool = False
    """-help omits it, because the help of another program describes it."""
    needs: str = ""
    """The flag without which this one has no effect; or "one or -another"."""
    unset: str = ""
    """What -help says is the default, where that is not known before the start."""
    group: str = ""
    """Its heading in docs/reference/commands.md, and in the -help of a program."""
    short: str = ""
    """One letter that stands for the name."""
    takes: str = ""
    """What -help calls the value, if its kind does not say that."""
    required: bool = False
    """Marked in -help.  The program checks it, so that the error can say what to set."""
    usual_minimum: float = 0.0
    """Seconds.  A smaller number without a unit causes a warning."""
    exact: bool = False
    """Whether it cannot be abbreviated, so that abbreviations of older flags stay unambiguous."""

    @property
    def key(self) -> str:
        return self.name.replace("-", "_")

    @property
    def variable(self) -> str:
        return variable(self.name)

    @property
    def is_path(self) -> bool:
        """Whether the value names a file or a folder on this machine."""
        return self.key.endswith(("_file", "_dir", "_bin"))

    @property
    def written(self) -> list[str]:
        """How it may begin on the command line."""
        return [*([f"-{self.short}"] if self.short else []), f"-{self.name}", f"--{self.name}"]


CONFIG = Flag(
    "config",
    text,
    "",
    "YAML file whose keys are the names of flags; flags and variables override it",
    takes="FILE",
    once=True,
    exact=True,
)
ReadFile = Callable[[str, Mapping[str, Setting]], Mapping[str, Setting]]
"""Takes the path of -config and the settings that override the file.  Returns the file's."""


class FlagsOf:
    """Defines flags for the fields of a config class, which has their defaults."""

    def __init__(self, config_class: type[AttrsInstance]) -> None:
        self._fields = fields_dict(config_class)

    def __call__(self, name: str, kind: Callable[[str], Any], help_: str, **options: Any) -> Flag:
        default = self._fields[name.replace("-", "_")].default
        required = default is NOTHING
        return Flag(name, kind, "" if required else default, help_, required=required, **options)


def to_config(config_class: type[Config], values: Mapping[str, Any]) -> Config:
    """Create a config from the flags that have the names of its fields.  Raises BadUsage."""
    return config_class(**{key: values[key] for key in fields_dict(config_class) if key in values})


def group(title: str, *flags: Flag) -> tuple[Flag, ...]:
    """`flags`, which -help shows together."""
    return tuple(evolve(flag, group=title) for flag in flags)


def variable(name: str) -> str:
    """Where the environment has the flag of that name."""
    return ENVIRONMENT_PREFIX + name.replace("-", "_").upper()


class _Parser(argparse.ArgumentParser):
    """argparse, but a mistake is one line of its own instead of the whole usage, and -help is
    ours."""

    help_text: Callable[[], str]

    def format_help(self) -> str:
        return self.help_text()

    def error(self, message: str) -> NoReturn:
        raise BadUsage(f"{message} (-help lists the flags)")


def parse(
    program: str,
    description: str,
    flags: Iterable[Flag],
    arguments: Sequence[str],
    environment: Mapping[str, str],
    words: Sequence[str] = (),
    *,
    example: str | None = None,
    read_file: ReadFile | None = None,
) -> FlagValues:
    """The value of every flag by its key (dashes as underscores), and of each of `words`.

    A word that ends in a question mark may be left out, and is "" then; one that ends in three dots
    stands for one or more, and is a tuple.

    Flags may stand before, between and behind the words.  Prints the flags or the version and exits
    with 0 on -help and -version.  Raises BadUsage, naming the flag, the variable or the word.
    """
    flags = tuple(flags)
    parser = _Parser(prog=program, usage=program, add_help=False, allow_abbrev=False)
    parser.help_text = lambda: help_text(program, description, flags, words, example)
    parser.add_argument("-help", "--help", action="help")
    # Not as an option of its own: since Python 3.12 -host would be -h with something behind it.
    arguments = ["-help" if argument == "-h" else argument for argument in arguments]
    parser.add_argument("-version", "--version", action="version", version=f"{program} {VERSION}")
    for flag in flags:
        _add(parser, flag)
    for word in words:
        count = "?" if word.endswith("?") else "+" if word.endswith("...") else None
        parser.add_argument(named(word), metavar=named(word).upper(), nargs=count)
    arguments = _with_negative_values(flags, arguments)
    exact = {f"-{flag.name}" for flag in flags if flag.exact}
    arguments = [f"-{word}" if word.partition("=")[0] in exact else word for word in arguments]
    if words:
        arguments = _apart_from_words(flags, arguments)
    parsed = vars(parser.parse_intermixed_args(list(arguments)))
    settings = from_environment(flags, environment)
    for flag in flags:
        if flag.key in parsed:
            texts = parsed[flag.key] if flag.repeatable or flag.once else [parsed[flag.key]]
            settings[flag.name] = Setting(f"-{flag.name}", tuple(texts))
    if read_file and (path := values_of([CONFIG], settings)[CONFIG.key]):
        settings = {**read_file(path, settings), **settings}
    values = values_of(flags, settings)
    for name in map(named, words):
        values[name] = tuple(parsed[name]) if isinstance(parsed[name], list) else parsed[name] or ""
    return values


def values_of(flags: Sequence[Flag], settings: Mapping[str, Setting]) -> FlagValues:
    """Parse the settings of `flags`.  A flag without one gets its default.  Raises BadUsage."""
    values = {
        flag.key: _convert(flag, settings[flag.name]) if flag.name in settings else flag.default
        for flag in flags
    }
    return FlagValues(values, settings)


def from_environment(flags: Iterable[Flag], environment: Mapping[str, str]) -> dict[str, Setting]:
    """Return the settings that variables make, by their flags' names."""
    settings, cleaned = {}, variables(environment)
    for flag in flags:
        if (value := cleaned.get(flag.variable)) is not None:
            texts = value.split() if flag.repeatable and not flag.one_variable else [value]
            settings[flag.name] = Setting(flag.variable, tuple(texts))
    return settings


def variables(environment: Mapping[str, str]) -> dict[str, str]:
    """Our variables, cleaned up: they may come from a file for systemd, Docker or a shell.

    A Windows file leaves a CR after each value, and Docker keeps quotation marks.
    """
    settings = {}
    for name, said in environment.items():
        if name.startswith(ENVIRONMENT_PREFIX):
            value = said.strip()
            quoted = len(value) > 1 and value[0] == value[-1] and value[0] in "\"'"
            settings[name] = value[1:-1] if quoted else value
    return settings


def _with_negative_values(flags: Iterable[Flag], arguments: Sequence[str]) -> list[str]:
    """`arguments` with `-at -10m` as `-at=-10m`: argparse would take the value for a flag."""
    takers = {name for flag in flags if flag.kind is not boolean for name in flag.written}
    joined: list[str] = []
    for argument in arguments:
        if joined and joined[-1] in takers and re.match(r"-\.?\d", argument):
            joined[-1] += f"={argument}"
        else:
            joined.append(argument)
    return joined


def _apart_from_words(flags: Iterable[Flag], arguments: Sequence[str]) -> list[str]:
    """`arguments` with `-dry-run NAME` as `-dry-run=true NAME`: a word is no value of a switch."""
    switches = {name for flag in flags if flag.kind is boolean for name in flag.written}
    told = []
    for argument, following in pairwise([*arguments, ""]):
        alone = argument in switches and following.lower() not in (*_TRUE, *_FALSE)
        told.append(f"{argument}=true" if alone else argument)
    return told


def shown(word: str) -> str:
    """A word as usage shows it."""
    if word.endswith("..."):
        return f"{named(word).upper()}..."
    return named(word).upper() if word == named(word) else f"[{named(word).upper()}]"


def named(word: str) -> str:
    """A word's name, however often it may be said."""
    return word.removesuffix("?").removesuffix("...")


def _add(parser: argparse.ArgumentParser, flag: Flag) -> None:
    options: dict[str, Any] = {"dest": flag.key, "default": argparse.SUPPRESS}
    if flag.repeatable or flag.once:
        options["action"] = "append"
    elif flag.kind is boolean:
        options |= {"nargs": "?", "const": "true"}
    # Despite allow_abbrev, argparse accepts abbreviations of the names with one dash.
    names = [f"--{flag.name}"] if flag.exact else flag.written
    parser.add_argument(*names, **options)


def _convert(flag: Flag, setting: Setting) -> Any:
    if flag.once and len(setting.texts) > 1:
        raise BadUsage(f"{setting.origin()}: can be given only once")
    values = []
    for value in setting.texts:
        try:
            values.append(flag.kind(value))
        except ValueError as error:
            problem = setting.with_cause(without_logins(str(error)))
            raise BadUsage(f"{setting.origin(value)}: {problem}") from None
    return tuple(values) if flag.repeatable else values[0]


# Settings without effect: flags of the original etcd-mesos, and unknown environment variables.


GLOG = tuple(
    Flag(name, kind, None, "", without_effect=True)
    for name, kind in (
        ("alsologtostderr", boolean),
        ("log_backtrace_at", text),
        ("logtostderr", boolean),
        ("stderrthreshold", text),
        ("v", text),
        ("vmodule", text),
    )
)
"""Flags of every program of the original."""
OF_THE_DRIVER = tuple(
    Flag(name, text, None, "", without_effect=True)
    for name in ("driver-port", "mesos-authentication-provider")
)
"""Flags of the original's scheduler, to which Mesos connected."""


def without_effect(
    flags: Iterable[Flag], values: Mapping[str, Any], environment: Mapping[str, str]
) -> list[str]:
    """One line about all flags of the original, one for each other flag without effect, and one for
    each variable; none shows a value."""
    from .flag_names import OF_ANY_PROGRAM  # the executor is built without this table

    flags, lines = tuple(flags), []
    idle = [f"-{one.name}" for one in flags if one.without_effect and values[one.key] is not None]
    if idle:
        lines.append(f"{', '.join(idle)}: ignored; the log goes to stderr and to -log_dir")
    given = {one.name for one in flags if values[one.key] != one.default}
    for one in flags:
        if one.needs and one.name in given and given.isdisjoint(one.needs.split(" or -")):
            lines.append(f"-{one.name} has no effect without -{one.needs}")
    read = {variable(name) for name in OF_ANY_PROGRAM} | {one.variable for one in flags}
    for name in sorted(environment.keys() - read):
        if name.upper().startswith(ENVIRONMENT_PREFIX):
            lines.append(f"{name} in the environment has no effect{_meant(name, flags)}")
    return lines


def _meant(name: str, flags: Iterable[Flag]) -> str:
    keys = [flag.key.upper() for flag in flags if not flag.without_effect]
    said = name.upper().removeprefix(ENVIRONMENT_PREFIX)
    near = difflib.get_close_matches(said, keys, n=1)
    return f": did you mean {ENVIRONMENT_PREFIX}{near[0]}?" if near else ""


# What -help prints: flags in their groups, each with its default and its variable.


WIDTH = 80
"""Columns."""
INDENT = " " * 6

_WANTED: dict[Callable[[str], Any], str] = {
    address: "ADDRESS",
    boolean: "true|false",
    duration: "TIME",
    mebibytes: "SIZE",
    minutes: "TIME",
    number: "NUMBER",
    whole_number: "NUMBER",
}
_SHOWN: dict[Callable[[str], Any], Callable[[Any], str]] = {
    boolean: lambda value: str(value).lower(),
    duration: units.format_in_whole_unit,
    mebibytes: lambda value: f"{value:g}MB",
    number: lambda value: f"{value:g}",
}


def help_text(
    program: str,
    about: str,
    flags: Iterable[Flag],
    words: Sequence[str] = (),
    example: str | None = None,
) -> str:
    """The whole help.  `about` is printed as it is; `example` is the arguments of a typical run."""
    visible = [flag for flag in flags if not (flag.without_effect or flag.hidden)]
    required = [f"-{flag.name}={wanted(flag)}" for flag in visible if flag.required]
    lines = [
        f"usage: {' '.join([program, *required, '[FLAG]...', *map(shown, words)])}",
        "",
        *_example(program, EXAMPLES.get(program) if example is None else example),
        about,
        "",
        "-NAME=VALUE, --NAME=VALUE and --NAME VALUE are equivalent.  If a flag is not",
        "set, its $VARIABLE is used.  -version prints the version.",
    ]
    if any(flag.kind is duration for flag in visible):
        lines.append("A TIME is 30s, 5m, 1h30m or 7d.  A TIME without a unit is in seconds.")
    order = list(dict.fromkeys(flag.group for flag in visible))
    visible.sort(key=lambda flag: order.index(flag.group))
    for group, members in groupby(visible, key=lambda flag: flag.group):
        lines += ["", f"{group or 'Flags'}:"]
        for flag in members:
            lines += _described(flag)
    return "\n".join(lines) + "\n"


def _example(program: str, arguments: str | None) -> list[str]:
    """The example, wrapped so that it can be pasted into a shell."""
    if arguments is None:
        return []
    lines = [f"  {program}"]
    for word in map(shlex.quote, shlex.split(arguments)):
        if len(f"{lines[-1]} {word} \\") > WIDTH:
            lines[-1] += " \\"
            lines.append("   ")
        lines[-1] += f" {word}"
    return ["Example:", *lines, ""]


def _described(flag: Flag) -> list[str]:
    again = "; can be repeated" if flag.repeatable else ""
    short = f"-{flag.short}, " if flag.short else ""
    said = f" (default: {default(flag)})" if default(flag) else ""
    name, variable = f"  {short}-{flag.name}={wanted(flag)}", f"${flag.variable}"
    name += " (required)" if flag.required else ""
    room = WIDTH - len(name)
    heading = [name + variable.rjust(room)]
    if len(variable) + 2 > room:
        heading = [name, variable.rjust(WIDTH)]
    return [*heading, *_wrapped(f"{flag.help}{again}{said}")]


def wanted(flag: Flag) -> str:
    """The kind of value that a flag takes."""
    words = "|".join(getattr(flag.kind, "words", ()))
    return flag.takes or words or _WANTED.get(flag.kind, "VALUE")


def default(flag: Flag) -> str:
    """The value used if the flag is not given; "" for none."""
    if flag.unset or flag.default in ("", (), None):
        return flag.unset
    return _SHOWN.get(flag.kind, str)(flag.default)


def _wrapped(about: str) -> list[str]:
    return textwrap.wrap(
        about,
        WIDTH,
        initial_indent=INDENT,
        subsequent_indent=INDENT,
        break_long_words=False,
        break_on_hyphens=False,
    )
