"""Generates the shell completion scripts for the commands, their flags and the flags' values.

The scripts are built from the command and flag tables.  They run the program only to list the names
of members and backups.
"""

import re
from collections.abc import Iterable, Sequence

from etcdmesos import flags as f
from etcdmesos.cli.ctl import COMMANDS, FLAGS, PROGRAM
from etcdmesos.cli.ctl.definition import Command
from etcdmesos.cli.ctl.output import Output, Values
from etcdmesos.cli.logs import print_line
from etcdmesos.client.admin import Client
from etcdmesos.errors import BadUsage

SHELLS = ("bash", "zsh", "fish")

LISTED_BY = {"member": "members", "backup": "backup list"}
"""The command that lists a flag's values, in its first column."""
CONNECTION_FLAGS_REGEX = "-(config|admin|admin-ca-file)[= ]+[^ ]+"
"""Matches the flags that select the scheduler on the line being completed.

Any other connection settings come from the environment.
"""


def completion(_client: Client, values: Values, _output: Output) -> None:
    """Print the script for a shell."""
    for line in script(values["shell"], PROGRAM, FLAGS, COMMANDS).splitlines():
        print_line(line)


def script(shell: str, program: str, flags: Sequence[f.Flag], commands: Sequence[Command]) -> str:
    """Return the completion script for `shell`.  `flags` are those that every command has."""
    scripts = {"bash": _bash_script, "zsh": _zsh_script, "fish": _fish_script}
    if shell not in scripts:
        raise BadUsage(f"{shell!r:.80} is not one of {', '.join(SHELLS)}")
    return scripts[shell](program, flags, commands)


def _flag_choices(flag: f.Flag) -> Sequence[str] | None:
    """Return the flag's fixed choices, which may be empty, or None if its value is a path."""
    if flag.is_path or flag.name in ("config", "to", "into"):
        return None
    return getattr(flag.kind, "words", ())


_LIST_NAMES_FUNCTION = """\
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


def _bash_script(program: str, flags: Sequence[f.Flag], commands: Sequence[Command]) -> str:
    """Return the bash completion script.  `flags` are those that all `commands` accept."""
    command_flags = [flag for command in commands for flag in command.own_flags()]
    return _BASH.format(
        program=program,
        names_of=_LIST_NAMES_FUNCTION.format(
            function=_shell_function_name(program), admin=CONNECTION_FLAGS_REGEX
        ),
        function=_shell_function_name(program),
        values=_bash_value_branches(program, (*flags, *command_flags)),
        commands="\n".join(_bash_command(program, flags, command) for command in commands),
        flags=_flag_names(flags),
        names=" ".join(command.name for command in commands),
    )


def _bash_value_branches(program: str, flags: Sequence[f.Flag]) -> str:
    """Return the bash `case` branches that complete the values of `flags`.

    Flags whose values are completed by the same code share a branch.
    """
    names_by_action: dict[str, list[str]] = {}
    for flag in dict.fromkeys(flags):
        if flag.kind is not f.boolean:
            # The script turns --flag into -flag, so the branches need only that spelling.
            names = [name for name in flag.spellings if not name.startswith("--")]
            names_by_action.setdefault(_bash_value(program, flag), []).extend(names)
    return "\n".join(
        f"        {'|'.join(names)})\n            {action}return ;;"
        for action, names in names_by_action.items()
    )


def _bash_command(program: str, flags: Sequence[f.Flag], command: Command) -> str:
    """Return the bash `case` branch that completes the command's flags and arguments."""
    flag_names = _flag_names((*flags, *command.own_flags()))
    # A space keeps $offered non-empty, so that the script does not offer the commands again.
    words = " ".join(command.first_argument_choices()) or " "
    if command.listed_by:
        words += f" {_bash_names(program, command.listed_by)}"
    return f"""\
            {command.name})
                [[ $current == -* ]] && offered="{flag_names}" || offered="{words}"
                break ;;"""


def _flag_names(flags: Iterable[f.Flag]) -> str:
    return " ".join(f"-{flag.name}" for flag in flags)


def _bash_names(program: str, command: str) -> str:
    """Return the bash expression that expands to the names that `command` lists."""
    return f'$({_shell_function_name(program)}_names "${{COMP_WORDS[0]}}" "$COMP_LINE" {command})'


def _bash_value(program: str, flag: f.Flag) -> str:
    """Return the bash code that sets COMPREPLY to the flag's possible values, if it has any."""
    if flag.name in LISTED_BY:
        names = _bash_names(program, LISTED_BY[flag.name])
        return f'mapfile -t COMPREPLY < <(compgen -W "{names}" -- "$current"); '
    if (values := _flag_choices(flag)) is None:
        # The value is a path, so complete file names.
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


def _zsh_script(program: str, flags: Sequence[f.Flag], commands: Sequence[Command]) -> str:
    return _ZSH.format(
        program=program,
        names_of=_LIST_NAMES_FUNCTION.format(
            function=_shell_function_name(program), admin=CONNECTION_FLAGS_REGEX
        ),
        function=_shell_function_name(program),
        names="\n".join(f"        {_single_quoted(f'{c.name}:{c.summary}')}" for c in commands),
        flags=" ".join(_zsh_flag(program, flag) for flag in flags),
        commands="\n".join(_zsh_command(program, flags, command) for command in commands),
    )


def _zsh_command(program: str, flags: Sequence[f.Flag], command: Command) -> str:
    """Return the zsh `case` branch that completes the command's flags and arguments."""
    flag_specs = " ".join(_zsh_flag(program, flag) for flag in (*flags, *command.own_flags()))
    choices = " ".join(command.first_argument_choices())
    argument_spec = _single_quoted(f"1:word:({choices})") if choices else ""
    if command.listed_by:
        argument_spec = _single_quoted(f"*:word:{_zsh_names(program, command.listed_by, choices)}")
    return f"                {command.name}) _arguments {flag_specs} {argument_spec} ;;"


def _zsh_names(program: str, command: str, choices: str = "") -> str:
    """Return the zsh action that offers `choices` and the names that `command` lists."""
    list_names = f'{_shell_function_name(program)}_names "$program" "$BUFFER" {command}'
    return f'{{compadd {choices} ${{(f)"$({list_names})"}}}}'


def _zsh_flag(program: str, flag: f.Flag) -> str:
    """Return the flag's specifications for zsh's `_arguments`."""
    description = re.sub(r"([][:\\])", r"\\\1", _first_clause(flag.help))
    values = _flag_choices(flag)
    action = "_files" if values is None else f"({' '.join(values)})"
    if flag.name in LISTED_BY:
        action = _zsh_names(program, LISTED_BY[flag.name])
    argument, separator = ("", "") if flag.kind is f.boolean else (f":{flag.name}:{action}", "=")
    short = [_single_quoted(f"-{flag.short}[{description}]{argument}")] if flag.short else []
    return " ".join([*short, _single_quoted(f"-{flag.name}{separator}[{description}]{argument}")])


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


def _fish_script(program: str, flags: Sequence[f.Flag], commands: Sequence[Command]) -> str:
    lines = [_fish_flag(program, flag) for flag in flags]
    command_names = " ".join(command.name for command in commands)
    for command in commands:
        description = _single_quoted(command.summary)
        no_command_yet = _single_quoted(f"not __fish_seen_subcommand_from {command_names}")
        lines.append(
            f"complete -c {program} -n {no_command_yet} -a {command.name} -d {description}"
        )
        after_command = f"-n '__fish_seen_subcommand_from {command.name}'"
        choices = " ".join(command.first_argument_choices())
        if command.listed_by:
            choices += f" ({_shell_function_name(program)}_names {command.listed_by})"
        if choices:
            lines.append(f"complete -c {program} {after_command} -a {_single_quoted(choices)}")
        lines += [f"{_fish_flag(program, flag)} {after_command}" for flag in command.own_flags()]
    return _FISH.format(
        program=program,
        function=_shell_function_name(program),
        admin=CONNECTION_FLAGS_REGEX,
        lines="\n".join(lines),
    )


def _fish_flag(program: str, flag: f.Flag) -> str:
    """Return fish's `complete` command for the flag."""
    values = _flag_choices(flag)
    # In fish, -xa requires a value and offers the given words.  -rF requires one and offers files.
    value_options = ""
    if flag.name in LISTED_BY:
        value_options = f"-xa '({_shell_function_name(program)}_names {LISTED_BY[flag.name]})'"
    elif values is None:
        value_options = "-rF"
    elif flag.kind is not f.boolean:
        value_options = f"-xa '{' '.join(values)}'"
    short = f"-s {flag.short} " if flag.short else ""
    description = _single_quoted(_first_clause(flag.help))
    return f"complete -c {program} {short}-o {flag.name} {value_options} -d {description}"


def _shell_function_name(program: str) -> str:
    return f"_{program.replace('-', '_')}"


def _first_clause(text: str) -> str:
    return text.partition(";")[0]


def _single_quoted(text: str) -> str:
    return "'" + text.replace("'", "'\\''") + "'"
