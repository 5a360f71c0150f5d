"""Scripts by which shells complete the program's commands, flags and their values.

Made from the tables that the program is made of.  When a key is pressed, it is run for the names of
members and backups alone.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from etcdmesos.cli import flags as f
from etcdmesos.cli.ctl import COMMANDS, FLAGS, PROGRAM
from etcdmesos.cli.ctl.definition import Command
from etcdmesos.cli.ctl.output import Output, Values
from etcdmesos.cli.logs import say
from etcdmesos.client.admin import Client
from etcdmesos.errors import BadUsage

SHELLS = ("bash", "zsh", "fish")

LISTED_BY = {"member": "members", "backup": "backup list"}
"""The command that lists a flag's values, in its first column."""
ADMIN = "-(config|admin|admin-ca-file)[= ]+[^ ]+"
"""What a line says of the scheduler; the rest is in the environment."""


def completion(_client: Client, values: Values, _output: Output) -> None:
    """Print the script for a shell."""
    for line in script(values["shell"], PROGRAM, FLAGS, COMMANDS).splitlines():
        say(line)


def script(shell: str, program: str, flags: Sequence[f.Flag], commands: Sequence[Command]) -> str:
    """To be sourced by `shell`.  `flags` are those of every command."""
    scripts = {"bash": _bash, "zsh": _zsh, "fish": _fish}
    if shell not in scripts:
        raise BadUsage(f"{shell!r:.80} is not one of {', '.join(SHELLS)}")
    return scripts[shell](program, flags, commands)


def _values(flag: f.Flag) -> Sequence[str] | None:
    """What it may be; None for a file."""
    if flag.is_path or flag.name in ("config", "to", "into"):
        return None
    return getattr(flag.kind, "words", ())


_NAMES = """\
# The names that a command lists: PROGRAM LINE COMMAND...
{function}_names() {{
    grep -oE -e '{admin}' <<<"$2" | sed -E 's/[= ]+/=/' |
        xargs timeout 10 "$1" "${{@:3}}" 2>/dev/null | sed '1d;s/ .*//'
}}
"""

_BASH = """\
# Completion of {program} for bash.  In ~/.bashrc:  source <({program} completion bash)
{names_of}{function}() {{
    COMPREPLY=()
    local current=${{COMP_WORDS[COMP_CWORD]}} before=${{COMP_WORDS[COMP_CWORD-1]}} word offered=
    # bash takes -output=json for three words.
    if [[ $current == = ]]; then
        current=
    elif [[ $before == = ]]; then
        before=${{COMP_WORDS[COMP_CWORD-2]}}
    fi
    case ${{before/#--/-}} in
{values}
    esac
    for word in "${{COMP_WORDS[@]:1:COMP_CWORD-1}}"; do
        case $word in
{commands}
        esac
    done
    if [[ -z $offered ]]; then
        [[ $current == -* ]] && offered="{flags}" || offered="{names}"
    fi
    mapfile -t COMPREPLY < <(compgen -W "$offered" -- "$current")
}}
complete -F {function} {program}
"""


def _bash(program: str, flags: Sequence[f.Flag], commands: Sequence[Command]) -> str:
    by_value: dict[str, list[str]] = {}
    for flag in dict.fromkeys(
        (*flags, *(flag for command in commands for flag in command.own_flags()))
    ):
        if flag.kind is not f.boolean:
            by_value.setdefault(_bash_value(program, flag), []).extend(
                name for name in flag.written if not name.startswith("--")
            )
    return _BASH.format(
        program=program,
        names_of=_NAMES.format(function=_function(program), admin=ADMIN),
        function=_function(program),
        values="\n".join(
            f"        {'|'.join(names)})\n            {value}return ;;"
            for value, names in by_value.items()
        ),
        commands="\n".join(_bash_command(program, flags, command) for command in commands),
        flags=_names(flags),
        names=" ".join(command.name for command in commands),
    )


def _bash_command(program: str, flags: Sequence[f.Flag], command: Command) -> str:
    # A space where there is nothing to offer: the command is known all the same.
    own, words = _names((*flags, *command.own_flags())), " ".join(command.first_words()) or " "
    if command.listed_by:
        words += f" {_bash_names(program, command.listed_by)}"
    return f"""\
            {command.name})
                [[ $current == -* ]] && offered="{own}" || offered="{words}"
                break ;;"""


def _names(flags: Iterable[f.Flag]) -> str:
    return " ".join(f"-{flag.name}" for flag in flags)


def _bash_names(program: str, command: str) -> str:
    return f'$({_function(program)}_names "${{COMP_WORDS[0]}}" "$COMP_LINE" {command})'


def _bash_value(program: str, flag: f.Flag) -> str:
    """What sets COMPREPLY to its values."""
    if flag.name in LISTED_BY:
        names = _bash_names(program, LISTED_BY[flag.name])
        return f'mapfile -t COMPREPLY < <(compgen -W "{names}" -- "$current"); '
    if (values := _values(flag)) is None:
        return 'compopt -o filenames; mapfile -t COMPREPLY < <(compgen -f -- "$current"); '
    if not values:
        return ""
    return f'mapfile -t COMPREPLY < <(compgen -W "{" ".join(values)}" -- "$current"); '


_ZSH = """\
#compdef {program}
# Completion of {program} for zsh.  In ~/.zshrc, after compinit:
#     source <({program} completion zsh)
{names_of}{function}() {{
    local curcontext=$curcontext state line program=$words[1]
    typeset -A opt_args
    local -a commands=(
{names}
    )
    _arguments -C {flags} '1:command:->command' '*::argument:->argument'
    case $state in
        command) _describe command commands ;;
        argument)
            case $words[1] in
{commands}
            esac ;;
    esac
}}
if [[ $funcstack[1] == {function} ]]; then
    {function} "$@"
else
    compdef {function} {program}
fi
"""


def _zsh(program: str, flags: Sequence[f.Flag], commands: Sequence[Command]) -> str:
    return _ZSH.format(
        program=program,
        names_of=_NAMES.format(function=_function(program), admin=ADMIN),
        function=_function(program),
        names="\n".join(f"        {_quoted(f'{c.name}:{c.summary}')}" for c in commands),
        flags=" ".join(_zsh_flag(program, flag) for flag in flags),
        commands="\n".join(_zsh_command(program, flags, command) for command in commands),
    )


def _zsh_command(program: str, flags: Sequence[f.Flag], command: Command) -> str:
    told = " ".join(_zsh_flag(program, flag) for flag in (*flags, *command.own_flags()))
    offers = " ".join(command.first_words())
    words = _quoted(f"1:word:({offers})") if offers else ""
    if command.listed_by:
        words = _quoted(f"*:word:{_zsh_names(program, command.listed_by, offers)}")
    return f"                {command.name}) _arguments {told} {words} ;;"


def _zsh_names(program: str, command: str, offers: str = "") -> str:
    asked = f'{_function(program)}_names "$program" "$BUFFER" {command}'
    return f'{{compadd {offers} ${{(f)"$({asked})"}}}}'


def _zsh_flag(program: str, flag: f.Flag) -> str:
    about = re.sub(r"([][:\\])", r"\\\1", _short(flag.help))
    values = _values(flag)
    action = "_files" if values is None else f"({' '.join(values)})"
    if flag.name in LISTED_BY:
        action = _zsh_names(program, LISTED_BY[flag.name])
    argument, mark = ("", "") if flag.kind is f.boolean else (f":{flag.name}:{action}", "=")
    short = [_quoted(f"-{flag.short}[{about}]{argument}")] if flag.short else []
    return " ".join([*short, _quoted(f"-{flag.name}{mark}[{about}]{argument}")])


_FISH = """\
# Completion of {program} for fish.  In ~/.config/fish/config.fish:
#     {program} completion fish | source
function {function}_names
    set -l words (commandline -opc)
    commandline -p | grep -oE -e '{admin}' | sed -E 's/[= ]+/=/' |
        xargs timeout 10 $words[1] $argv 2>/dev/null | sed '1d;s/ .*//'
end
complete -c {program} -f
{lines}
"""


def _fish(program: str, flags: Sequence[f.Flag], commands: Sequence[Command]) -> str:
    lines = [_fish_flag(program, flag) for flag in flags]
    named = " ".join(command.name for command in commands)
    for command in commands:
        about = _quoted(command.summary)
        first = _quoted(f"not __fish_seen_subcommand_from {named}")
        lines.append(f"complete -c {program} -n {first} -a {command.name} -d {about}")
        then = f"-n '__fish_seen_subcommand_from {command.name}'"
        offers = " ".join(command.first_words())
        if command.listed_by:
            offers += f" ({_function(program)}_names {command.listed_by})"
        if offers:
            lines.append(f"complete -c {program} {then} -a {_quoted(offers)}")
        lines += [f"{_fish_flag(program, flag)} {then}" for flag in command.own_flags()]
    return _FISH.format(
        program=program, function=_function(program), admin=ADMIN, lines="\n".join(lines)
    )


def _fish_flag(program: str, flag: f.Flag) -> str:
    values, takes = _values(flag), ""
    if flag.name in LISTED_BY:
        takes = f"-xa '({_function(program)}_names {LISTED_BY[flag.name]})'"
    elif values is None:
        takes = "-rF"
    elif flag.kind is not f.boolean:
        takes = f"-xa '{' '.join(values)}'"
    short = f"-s {flag.short} " if flag.short else ""
    return f"complete -c {program} {short}-o {flag.name} {takes} -d {_quoted(_short(flag.help))}"


def _function(program: str) -> str:
    return f"_{program.replace('-', '_')}"


def _short(text: str) -> str:
    """The beginning of it, as far as it can stand alone."""
    return text.partition(";")[0]


def _quoted(text: str) -> str:
    return "'" + text.replace("'", "'\\''") + "'"
