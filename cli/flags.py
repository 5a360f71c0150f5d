"""Parses Go-style flags: one dash or two, then `=` or a space.  Each also has a variable.

`-cluster-name=x`, `--cluster-name x` and `ETCD_MESOS_CLUSTER_NAME=x` mean the same.  The command
line overrides the environment, which overrides the file of -config.
"""

import argparse
import difflib
import shlex
import textwrap
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Any, NoReturn

from etcdmesos import flags as f
from etcdmesos.errors import BadUsage
from etcdmesos.flags import ENVIRONMENT_PREFIX, Flag
from etcdmesos.version import VERSION

from .examples import EXAMPLES
from .settings import FlagValues, Setting, without_logins
lazy from .flag_names import ALL_FLAG_NAMES  # the executor is built without this table

CONFIG = Flag(
    "config",
    f.text,
    "",
    "YAML file whose keys are the names of flags; flags and variables override it",
    takes="FILE",
    once=True,
)
ReadFile = Callable[[str, Mapping[str, Setting]], Mapping[str, Setting]]
"""A function that returns the settings in the file of -config, given its path and the settings that
override it."""


class _Parser(argparse.ArgumentParser):
    """An argument parser with custom help, which raises BadUsage instead of printing its usage."""

    help_text: Callable[[], str]

    def format_help(self, formatter: argparse.HelpFormatter | None = None) -> str:  # noqa: ARG002
        return self.help_text()

    def error(self, message: str) -> NoReturn:
        raise BadUsage(f"{message} (-help lists the flags)")


def parse(
    program: str,
    description: str,
    flags: Iterable[Flag],
    arguments: Sequence[str],
    environment: Mapping[str, str],
    positionals: Sequence[str] = (),
    *,
    example: str | None = None,
    read_file: ReadFile | None = None,
) -> FlagValues:
    """Return the values of all flags and positional arguments, by key (dashes as underscores).

    In `positionals`, `name?` is optional and defaults to "".  `name...` takes one or more
    arguments, `name...?` any number, and their value is a tuple.  Flags may appear before, between
    and after them.

    -help and -version print their text and exit with status 0.  Raises BadUsage, which names the
    flag, the variable or the argument.
    """
    flags = tuple(flags)
    parser = _Parser(prog=program, usage=program, add_help=False, allow_abbrev=False)
    parser.help_text = lambda: help_text(program, description, flags, positionals, example)
    parser.add_argument("-help", "--help", action="help")
    parser.add_argument("-version", "--version", action="version", version=f"{program} {VERSION}")
    for flag in flags:
        _add_argument(parser, flag)
    for positional in positionals:
        _add_positional(parser, positional)
    # -h is not registered as an option, because -host would then be parsed as -h plus "ost".
    arguments = ["-help" if argument == "-h" else argument for argument in arguments]
    if positionals:
        arguments = _make_booleans_explicit(flags, arguments)
    parsed = vars(parser.parse_intermixed_args(arguments))
    # The command line overrides the environment, which overrides the file of -config.
    settings = from_environment(flags, environment) | _from_command_line(flags, parsed)
    if read_file and (path := parse_settings([CONFIG], settings)[CONFIG.key]):
        settings = {**read_file(path, settings), **settings}
    values = parse_settings(flags, settings)
    for name in map(positional_name, positionals):
        values[name] = tuple(parsed[name]) if isinstance(parsed[name], list) else parsed[name] or ""
        if parsed[name] == "" and f"{name}?" in positionals:
            values.ignored.append(f"{name.upper()} is empty, and is ignored: set it, or remove it")
    for flag in flags:
        if len(set(parsed.get(flag.key, ()))) > 1 and not flag.repeatable:
            values.ignored.append(f"-{flag.name} is repeated, and only the last counts: keep one")
    return values


def _add_positional(parser: _Parser, positional: str) -> None:
    """Register a positional argument, which `?` makes optional, and `...` repeatable."""
    name = positional_name(positional)
    suffix = positional.removeprefix(name)
    nargs = {"?": "?", "...": "+", "...?": "*"}.get(suffix)
    parser.add_argument(name, metavar=name.upper(), nargs=nargs)


def _from_command_line(flags: Iterable[Flag], parsed: Mapping[str, Any]) -> dict[str, Setting]:
    """Return the settings of the flags that argparse has found, by their names."""
    settings = {}
    for flag in flags:
        if flag.key in parsed:
            if flag.once and len(set(parsed[flag.key])) > 1:
                raise BadUsage(f"-{flag.name}: can be given only once: use one for each run")
            texts = parsed[flag.key] if flag.repeatable else parsed[flag.key][-1:]
            settings[flag.name] = Setting(f"-{flag.name}", tuple(texts))
    return settings


def parse_settings(flags: Sequence[Flag], settings: Mapping[str, Setting]) -> FlagValues:
    """Parse the settings of `flags`.  A flag without one gets its default.  Raises BadUsage."""
    values = {
        flag.key: _parse_setting(flag, settings[flag.name])
        if flag.name in settings
        else flag.default
        for flag in flags
    }
    return FlagValues(values, settings)


def from_environment(flags: Iterable[Flag], environment: Mapping[str, str]) -> dict[str, Setting]:
    """Return the settings from environment variables, by their flags' names."""
    settings = {}
    cleaned = cleaned_variables(environment)
    for flag in flags:
        if (value := cleaned.get(flag.variable)) is not None:
            texts = value.split() if flag.repeatable and not flag.one_variable else [value]
            settings[flag.name] = Setting(flag.variable, tuple(texts))
    return settings


def cleaned_variables(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the ETCD_MESOS_ variables, without surrounding whitespace and quotation marks.

    They may come from a file for systemd, Docker or a shell.  A Windows file leaves a CR after each
    value, and Docker keeps quotation marks.
    """
    settings = {}
    for name, raw_value in environment.items():
        if name.startswith(ENVIRONMENT_PREFIX):
            value = raw_value.strip()
            quoted = len(value) > 1 and value[0] == value[-1] and value[0] in "\"'"
            settings[name] = value[1:-1] if quoted else value
    return settings


def _make_booleans_explicit(flags: Iterable[Flag], arguments: Sequence[str]) -> list[str]:
    """Rewrite `-dry-run NAME` as `-dry-run=true NAME`, so that NAME stays a positional argument."""
    boolean_flags = {name for flag in flags if flag.kind is f.boolean for name in flag.spellings}
    rewritten = []
    for argument, following in pairwise([*arguments, ""]):
        lacks_value = argument in boolean_flags and following.lower() not in f.GO_TRUE + f.GO_FALSE
        rewritten.append(f"{argument}=true" if lacks_value else argument)
    return rewritten


def positional_usage(spec: str) -> str:
    """Format a positional argument for the usage line: NAME, [NAME] or NAME... if it repeats."""
    name = spec.removesuffix("?").upper()
    return f"[{name}]" if spec.endswith("?") else name


def positional_name(spec: str) -> str:
    """Return a positional argument's name, without its `?` or `...` suffix."""
    return spec.removesuffix("?").removesuffix("...")


def _add_argument(parser: argparse.ArgumentParser, flag: Flag) -> None:
    options: dict[str, Any] = {"dest": flag.key, "default": argparse.SUPPRESS, "action": "append"}
    if flag.kind is f.boolean:
        options |= {"nargs": "?", "const": "true"}
    parser.add_argument(*flag.spellings, **options)


def _parse_setting(flag: Flag, setting: Setting) -> Any:
    values = []
    for value in setting.texts:
        try:
            values.append(flag.kind(value))
        except ValueError as error:
            problem = setting.with_syntax_hint(without_logins(str(error)))
            raise BadUsage(f"{setting.origin(value)}: {problem}") from None
    return tuple(values) if flag.repeatable else values[0]


# Settings without effect: flags of the original etcd-mesos, and unknown environment variables.


GLOG = tuple(
    Flag(name, kind, None, "", without_effect=True)
    for name, kind in (
        ("alsologtostderr", f.boolean),
        ("log_backtrace_at", f.text),
        ("logtostderr", f.boolean),
        ("stderrthreshold", f.text),
        ("v", f.text),
        ("vmodule", f.text),
    )
)
"""The logging flags of the original etcd-mesos, which are accepted and ignored."""
LEGACY_DRIVER_FLAGS = tuple(
    Flag(name, f.text, None, "", without_effect=True)
    for name in ("driver-port", "mesos-authentication-provider")
)
"""The flags of the original scheduler's Mesos driver, which are accepted and ignored."""


def no_effect_warnings(
    flags: Iterable[Flag], values: Mapping[str, Any], environment: Mapping[str, str]
) -> list[str]:
    """Return warnings about flags and variables that are set but have no effect.

    The flags of the original etcd-mesos share one warning.  No warning contains a value.
    """
    flags = tuple(flags)
    warnings = []
    ignored = [
        f"-{flag.name}" for flag in flags if flag.without_effect and values[flag.key] is not None
    ]
    if ignored:
        warnings.append(f"{', '.join(ignored)}: ignored; the log goes to stderr and to -log_dir")
    warnings.extend(text for _name, text in f.missing_prerequisites(flags, values))
    warnings.extend(_unknown_variable_warnings(flags, environment))
    return warnings


def _unknown_variable_warnings(
    flags: Sequence[Flag], environment: Mapping[str, str]
) -> Iterator[str]:
    """Yield a warning for each variable that has etcd-mesos's prefix, but belongs to no flag."""
    known_variables = {f.variable(name) for name in ALL_FLAG_NAMES}
    known_variables |= {flag.variable for flag in flags}
    for name in sorted(environment.keys() - known_variables):
        if name.upper().startswith(ENVIRONMENT_PREFIX):
            yield f"{name} in the environment has no effect{_variable_suggestion(name, flags)}"


def _variable_suggestion(name: str, flags: Iterable[Flag]) -> str:
    """Return a "did you mean" suffix for the unknown variable `name`, or "" if none is close."""
    keys = [flag.key.upper() for flag in flags if not flag.without_effect]
    unknown_key = name.upper().removeprefix(ENVIRONMENT_PREFIX)
    matches = difflib.get_close_matches(unknown_key, keys, n=1)
    return f": did you mean {ENVIRONMENT_PREFIX}{matches[0]}?" if matches else ""


# What -help prints: flags in their groups, each with its default and its variable.


WIDTH = 80
"""The width of the -help text, in columns."""
INDENT = " " * 6

_PLACEHOLDERS: dict[Callable[[str], Any], str] = {
    f.address: "ADDRESS",
    f.boolean: "true|false",
    f.duration: "TIME",
    f.mebibytes: "SIZE",
    f.minutes: "TIME",
    f.number: "NUMBER",
    f.whole_number: "NUMBER",
}


def help_text(
    program: str,
    description: str,
    flags: Iterable[Flag],
    positionals: Sequence[str] = (),
    example: str | None = None,
) -> str:
    """Return the text of -help.

    `description` is not wrapped, and `example` has the arguments of a typical run.
    """
    visible = [flag for flag in flags if not (flag.without_effect or flag.hidden)]
    required = [f"-{flag.name}={value_placeholder(flag)}" for flag in visible if flag.required]
    lines = [
        " ".join(["usage:", program, *required, "[FLAG]...", *map(positional_usage, positionals)]),
        "",
        *_example_lines(program, EXAMPLES.get(program) if example is None else example),
        description,
        "",
        "-NAME=VALUE, --NAME=VALUE and --NAME VALUE are equivalent.  If a flag is not",
        "set, its $VARIABLE is used.  -version prints the version.",
    ]
    if any(flag.kind is f.duration for flag in visible):
        lines.append("A TIME is 30s, 5m, 1h30m or 7d.  A TIME without a unit is in seconds.")
    for group in dict.fromkeys(flag.group for flag in visible):
        lines += ["", f"{group or 'Flags'}:"]
        for flag in visible:
            if flag.group == group:
                lines += _flag_help_lines(flag)
    return "\n".join(lines) + "\n"


def _example_lines(program: str, arguments: str | None) -> list[str]:
    """Return the example command, wrapped so that it can be pasted into a shell."""
    if arguments is None:
        return []
    lines = [f"  {program}"]
    for argument in map(shlex.quote, shlex.split(arguments)):
        if len(f"{lines[-1]} {argument} \\") > WIDTH:
            lines[-1] += " \\"
            lines.append("   ")
        lines[-1] += f" {argument}"
    return ["Example:", *lines, ""]


def _flag_help_lines(flag: Flag) -> list[str]:
    repeat_note = "; can be repeated" if flag.repeatable else ""
    short = f"-{flag.short}, " if flag.short else ""
    default_note = f" (default: {default_text(flag)})" if default_text(flag) else ""
    variable = f"${flag.variable}"
    name = f"  {short}-{flag.name}={value_placeholder(flag)}"
    name += " (required)" if flag.required else ""
    free_columns = WIDTH - len(name)
    heading = [name + variable.rjust(free_columns)]
    if len(variable) + 2 > free_columns:
        heading = [name, variable.rjust(WIDTH)]
    return [*heading, *_wrap_indented(f"{flag.help}{repeat_note}{default_note}")]


def value_placeholder(flag: Flag) -> str:
    """Return the placeholder for the flag's value in -help, such as TIME or true|false."""
    choices = "|".join(getattr(flag.kind, "words", ()))
    return flag.takes or choices or _PLACEHOLDERS.get(flag.kind, "VALUE")


def default_text(flag: Flag) -> str:
    """Return the flag's default as -help shows it, or "" if it has none."""
    if flag.unset or flag.default in ("", (), None):
        return flag.unset
    return f.value_text(flag, flag.default)


def _wrap_indented(paragraph: str) -> list[str]:
    return textwrap.wrap(
        paragraph,
        WIDTH,
        initial_indent=INDENT,
        subsequent_indent=INDENT,
        break_long_words=False,
        break_on_hyphens=False,
    )
