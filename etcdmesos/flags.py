"""Declares flags: their parsers, defaults, limits and help.  `cli/flags.py` reads their values.

A setting is a field of a config class that declares its own flag, with `setting`.
"""

import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cache
from typing import Any, Literal, get_args, get_origin, get_type_hints

from attrs import AttrsInstance, evolve, field, fields_dict, frozen

from etcdmesos import units

ENVIRONMENT_PREFIX = "ETCD_MESOS_"
NONE = "none"
"""How an empty setting is shown.  Every setting that can be shown so must also accept it."""


# Parsers


def text(value: str) -> str:
    """Accept any text, and return it unchanged."""
    return value


def whole_number(value: str) -> int:
    """Parse an integer, such as 23400."""
    try:
        return int(value)
    except ValueError:
        raise ValueError(f"'{value}' is not a whole number") from None


def number(value: str) -> float:
    """Parse a finite number, such as 1.5."""
    try:
        result = float(value)
    except ValueError:
        raise ValueError(f"'{value}' is not a number") from None
    if not math.isfinite(result):
        raise ValueError(f"'{value}' is not a finite number")
    return result


def duration(value: str) -> float:
    """Parse a duration such as 90, 30s, 5m or 1h30m into seconds, the default unit."""
    return units.seconds(value)


def minutes(value: str) -> float:
    """Parse a duration such as 90, 30s or 8h into minutes, the default unit."""
    return units.seconds(value, "m") / units.SECONDS["m"]


def mebibytes(value: str) -> float:
    """Parse a size such as 512, 256MB or 1GiB into MiB, the default unit."""
    return units.size(value, "mib") / units.BYTES["mib"]


def address(value: str) -> str:
    """Normalize a URL or host:port: strip surrounding spaces, and lower-case the scheme."""
    scheme, separator, rest = value.strip().partition("://")
    return f"{scheme.lower()}{separator}{rest}" if separator else scheme


@frozen
class OneOf:
    """Parses a value that must be one of `words`, ignoring case and surrounding spaces."""

    words: tuple[str, ...]

    def __call__(self, value: str) -> str:
        if (choice := value.strip().lower()) not in self.words:
            raise ValueError(f"'{value:.80}' is not one of {', '.join(self.words)}")
        return choice


@frozen
class ListOf:
    """Parses a comma-separated list, applying the parser `kind` to each item."""

    kind: Callable[[str], str]

    def __call__(self, value: str) -> tuple[str, ...]:
        return tuple(map(self.kind, value.split(","))) if value else ()


GO_TRUE, GO_FALSE = ("1", "t", "true"), ("0", "f", "false")
"""The boolean values of Go's flag package.

If a command has positional arguments, only these may follow a boolean flag after a space, because
`no` may be the name of a cluster.
"""


def boolean(value: str) -> bool:
    """Parse true or false, yes or no, on or off."""
    normalized = value.strip().lower()
    if normalized in (*GO_TRUE, "y", "yes", "on"):
        return True
    if normalized in (*GO_FALSE, "n", "no", "off"):
        return False
    raise ValueError(f"'{value}' is neither true nor false")


# Limits


@frozen
class Limit:
    """The numbers that a setting accepts."""

    allows: Callable[[float], bool]
    error: str
    """The text after the flag's name in the error.  It may contain `{value}`."""


NOT_NEGATIVE = Limit(lambda value: value >= 0, " must not be negative")
PORT = Limit(lambda value: 0 <= value <= 65535, " must be 0 to 65535")


def more_than(bound: float, unit: str = "") -> Limit:
    return Limit(lambda value: value > bound, f" must be more than {bound:g}{unit}")


def at_least(bound: float, unit: str = "") -> Limit:
    return Limit(lambda value: value >= bound, f" must be at least {bound:g}{unit}")


def min_seconds(bound: float) -> Limit:
    """Like `at_least`, but the error also shows how the duration was understood."""
    return at_least(bound, " s, but is {value:g} s")


# Flags


@frozen
class Flag:
    """The definition of one flag.

    `name` has no leading dash.  `kind` parses the text into the value, or raises ValueError.
    """

    name: str
    kind: Callable[[str], Any]
    default: Any
    help: str
    repeatable: bool = False
    """Whether the flag may be repeated to build a tuple.  Its variable is split at spaces."""
    one_variable: bool = False
    """Whether a repeatable flag's variable is a single value, because values may contain spaces."""
    once: bool = False
    """Whether a second, different value is an error.  Otherwise the last value counts."""
    without_effect: bool = False
    """Whether the flag is ignored, and accepted only for existing scripts.  -help omits it."""
    hidden: bool = False
    """Whether -help omits the flag, because the help of another program describes it."""
    needs: str = ""
    """The flag without which this one has no effect.  Write alternatives as "a or -b"."""
    unset: str = ""
    """The text that -help shows as the default, if that is only determined at run time."""
    group: str = ""
    """The flag's heading in docs/reference/commands.md and in -help."""
    short: str = ""
    """The flag's one-letter alias."""
    takes: str = ""
    """The placeholder for the value in -help.  By default, it follows from `kind`."""
    required: bool = False
    """Whether -help marks the flag as required.

    The program checks this itself, so that the error can say what to set.
    """
    usual_minimum: float = 0.0
    """The smallest plausible duration in seconds.

    A smaller number without a unit causes a warning.
    """
    limit: Limit | None = None
    """The config checks it, so that it also holds for the library and for `config apply`."""
    needs_rollout: bool = False
    """Whether a running member keeps the value that it was launched with."""

    @property
    def key(self) -> str:
        return self.name.replace("-", "_")

    @property
    def variable(self) -> str:
        """Return the name of the environment variable that sets this flag."""
        return variable(self.name)

    @property
    def is_path(self) -> bool:
        """Whether the value names a file or a folder on this machine."""
        return self.key.endswith(("_file", "_dir", "_bin"))

    @property
    def spellings(self) -> list[str]:
        """Return the ways to write the flag's name on the command line."""
        return [*([f"-{self.short}"] if self.short else []), f"-{self.name}", f"--{self.name}"]


def group(title: str, *flags: Flag) -> tuple[Flag, ...]:
    """Return copies of `flags` that -help lists under the heading `title`."""
    return tuple(evolve(flag, group=title) for flag in flags)


def variable(name: str) -> str:
    """Return the name of the environment variable for the flag `name`."""
    return ENVIRONMENT_PREFIX + name.replace("-", "_").upper()


def value_text(flag: Flag, value: object) -> str:
    """Return a value of `flag` as an operator would write it, without rounding."""
    match value:
        case bool():
            return str(value).lower()
        case float() | int() if flag.kind is duration:
            return units.exact_duration(value)
        case float() | int():
            return repr(value).removesuffix(".0") + ("MB" if flag.kind is mebibytes else "")
        case _:
            return str(value) or NONE


def missing_prerequisites(
    flags: Iterable[Flag], values: Mapping[str, Any]
) -> Iterator[tuple[str, str]]:
    """Yield the name of each flag that is set without a flag that it needs, and a warning."""
    set_flags = {flag.name: flag for flag in flags if values[flag.key] != flag.default}
    for name, flag in set_flags.items():
        alternatives = flag.needs.split(" or -")  # as in "a or -b"
        if flag.needs and set_flags.keys().isdisjoint(alternatives):
            yield name, f"-{name} has no effect without -{flag.needs}"


# Settings


def setting[Value](
    kind: Callable[[str], Any],
    default: Value,
    help_: str,
    *,
    show: Callable[[Value], str] = repr,
    **options: Any,
) -> Value:
    """Declare a field of a config class, and the flag with its name.

    `options` are fields of Flag.  `show` formats the value for the config's `repr`.  If the field's
    type is a Literal, the flag accepts only its words.
    """
    flag = Flag("", kind, default, help_, **options)
    return field(default=default, repr=show, metadata={Flag: flag})


field_types = cache(get_type_hints)


@cache
def flags_of(config_class: type) -> Mapping[str, Flag]:
    """Return the flags that a config class declares, by name and in the order of its fields."""
    flags = {}
    for key, attribute in fields_dict(config_class).items():
        if flag := attribute.metadata.get(Flag):
            name, field_type = key.replace("_", "-"), field_types(config_class)[key]
            if get_origin(field_type) is Literal:
                flag = evolve(flag, kind=OneOf(tuple(filter(None, get_args(field_type)))))
            flags[name] = evolve(flag, name=name)
    return flags


def arrange(
    declared: Mapping[str, Flag], groups: Mapping[str, Sequence[str | Flag]]
) -> tuple[Flag, ...]:
    """Return flags in the order of -help.  `groups` has the entries under each heading.

    A name stands for that flag of `declared` and those after it, up to the next one that is named.
    So a new setting appears after the one that is declared before it.  The first must be named.
    """
    named = {entry for entries in groups.values() for entry in entries if isinstance(entry, str)}
    runs: dict[str, list[Flag]] = {}
    for name, flag in declared.items():
        if name in named:
            run = runs[name] = []
        run.append(flag)
    flags: list[Flag] = []
    for title, entries in groups.items():
        for entry in entries:
            flags += group(title, *runs[entry]) if isinstance(entry, str) else group(title, entry)
    return tuple(flags)


def with_prefix(config_class: type, prefix: str) -> tuple[Flag, ...]:
    """Return the flags of a config class whose names begin with `prefix`."""
    return tuple(flag for name, flag in flags_of(config_class).items() if name.startswith(prefix))


def to_config[Config: AttrsInstance](
    config_class: type[Config], values: Mapping[str, Any]
) -> Config:
    """Create a config from the flags that have the names of its fields.  Raises BadUsage."""
    return config_class(**{key: values[key] for key in fields_dict(config_class) if key in values})
