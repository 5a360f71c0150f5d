"""The commands, flags, variables, make targets and metrics that the documentation shows exist."""

import re
from fnmatch import fnmatchcase

import pytest

from etcdmesos.cli import ctl
from etcdmesos.flags import boolean
from etcdmesos.statemachine.strict_yaml import load
from tests.docs.manual_pages import PAGES, ROOT
from tests.docs.metric_series import exported_series
from tests.docs.program_flags import FLAGS

FILES = [*PAGES, ROOT / "docs/alerts.yaml", ROOT / "etcdmesos/cluster/status/advice.yaml"]
COMMANDS = {command.name: command for command in ctl.COMMANDS}
CTL_FLAGS = [*ctl.FLAGS, *(flag for command in ctl.COMMANDS for flag in command.own_flags())]
ALL_FLAGS = [*CTL_FLAGS, *(flag for flags in FLAGS.values() for flag in flags)]
TARGETS = re.findall(r"^([a-z][\w/%-]*):", (ROOT / "Makefile").read_text(), re.MULTILINE)

NOT_OUR_FLAGS = {"-k", "-m", "-n", "-x", "-rP", "-resumed", "-closed"}
"""Options of pytest, and endings of file names in the change log."""
REMOVED = {"-rebuild-record", "-uninstall", "-forget-cluster", "acknowledge protection"}
"""What the last release had, and only the changelog may name."""
BENCH_FLAGS = {
    flag
    for script in ROOT.glob("bench/*.py")
    for flag in re.findall(r'\badd(?:_argument)?\(\s*"(-[\w-]+)', script.read_text())
}

PROGRAM = rf"etcd-mesos-({'|'.join(FLAGS)})"
CALL = re.compile(rf"{PROGRAM}(?= )((?:(?![,:;.] |&&|\]\(|{PROGRAM} )[^`|#)\n])*)")
FLAG = re.compile(r"(?<!\S)--?([a-z][\w*-]*)")
SPAN = re.compile(r"(?<!`)`((?:[^`\n]|\n(?!\n))+)`(?!`)")
BLOCK = re.compile(r"^```.*?^```|^ {4}[^\n]*", re.DOTALL | re.MULTILINE)
METRIC = re.compile(r"\b(etcd_mesos_(?>(?:\w|(?<=_)\{[\w,]+\})*))(?!-[\d*])(?:\{([^}]*)\})?")


def mistakes(text):
    """Return each name in `text` that does not exist."""
    text = SPAN.sub(lambda span: " ".join(span[0].split()), text.replace("\\\n", " "))
    checks = (wrong_calls, wrong_spans, wrong_variables, wrong_targets, wrong_metrics)
    return [mistake for check in checks for mistake in check(text)]


def matches(pattern, names):
    """A pattern may contain `*`.  If it ends with `_` or `-`, it is a prefix."""
    pattern += "*" if pattern.endswith(("_", "-")) else ""
    return any(fnmatchcase(name, pattern) for name in names)


def wrong_flags(arguments, flags):
    names = {"help", "version", *(flag.name for flag in flags), *(flag.short for flag in flags)}
    return [f"-{name}" for name in FLAG.findall(arguments) if not matches(name, names)]


def wrong_calls(text):
    for program, arguments, _ in CALL.findall(text):
        if program == "ctl":
            yield from wrong_ctl_arguments(arguments)
        else:
            yield from (f"{program} {flag}" for flag in wrong_flags(arguments, FLAGS[program]))


def wrong_ctl_arguments(arguments):
    name, action, *_ = [*positional(arguments), "", ""]
    if not name[:1].islower():  # missing, or a placeholder
        yield from wrong_flags(arguments, CTL_FLAGS)
    elif (command := COMMANDS.get(name)) is None:
        yield name
    else:
        flags = (*ctl.FLAGS, *command.own_flags())
        yield from (f"{name} {flag}" for flag in wrong_flags(arguments, flags))
        has_choices = {"action", "state", "shell", "finding?"} & {*command.positionals}
        if has_choices and action[:1].islower() and action not in command.first_argument_choices():
            yield f"{name} {action}"


def positional(arguments):
    """Yield the arguments of etcd-mesos-ctl that are neither flags nor their values."""
    with_value = {name for flag in CTL_FLAGS if flag.kind is not boolean for name in flag.spellings}
    remaining = iter(arguments.split())
    for argument in remaining:
        if argument in with_value:
            next(remaining, None)
        elif not argument.startswith("-") and argument != "help":
            yield argument.rstrip(".,:;\"'\\")


def wrong_spans(text):
    """Check flags and commands without a program.  Flags with two dashes are etcd's or Mesos'."""
    for span in SPAN.findall(text):
        if re.match(r"-[a-z]", span):
            yield from {*wrong_flags(span, ALL_FLAGS)} - NOT_OUR_FLAGS
        elif span.partition(" ")[0] in COMMANDS:
            yield from wrong_ctl_arguments(span)


def wrong_variables(text):
    variables = {ctl.TOKEN_VARIABLE, *(flag.variable for flag in ALL_FLAGS)}
    return [name for name in re.findall(r"\bETCD_MESOS_\w*", text) if not matches(name, variables)]


def wrong_targets(text):
    code = "\n".join([*SPAN.findall(text), *BLOCK.findall(text)])
    for arguments in re.findall(r"(?:^|&&|\$|sudo|=\S+) *make ([^#&|;\n]*)", code, re.MULTILINE):
        for argument in re.sub(r"\".*?\"|'.*?'", "", arguments).split():
            is_target = argument[0].islower() and "=" not in argument
            if is_target and not any(fnmatchcase(argument, t.replace("%", "*")) for t in TARGETS):
                yield f"make {argument}"


def wrong_metrics(text):
    """An alert on a misspelt name or label never fires."""
    names = {sample.partition(",")[0] for sample in exported_series()}
    for pattern, selector in METRIC.findall(text):
        start, choices, end = re.fullmatch(r"(\w+)\{?([\w,]*)\}?(\w*)", pattern).groups()
        for name in (start + choice + end for choice in choices.split(",")):
            if not matches(name, names):
                yield name
            for label, values in re.findall(r'(\w+)[=!][=~]?"?([\w|]+)', selector):
                if label not in ("job", "instance"):  # Prometheus adds these
                    yield from {
                        f"{name},{label}={v}" for v in values.split("|")
                    } - exported_series()


def strings(value):
    if isinstance(value, dict):
        value = list(value.values())
    return "\n\n".join(map(strings, value)) if isinstance(value, list) else str(value)


@pytest.mark.parametrize("file", FILES, ids=lambda file: str(file.relative_to(ROOT)))
def test_every_documented_command_flag_and_metric_exists(file):
    """`mistakes` returns each command, flag, variable, make target or metric that does not exist.

    Pages about benchmarks may also use the flags of the benchmark scripts.
    """
    text = file.read_text()
    if file.suffix == ".yaml":
        comments = re.findall(r"^ *#(.*)", text, re.MULTILINE)
        text = strings([load(text, file.name), comments])
    describes_benchmarks = file.name == "benchmarks.md" or file.parent.name == "bench"
    removed = REMOVED if file.name == "changelog.md" else set()
    assert not {*mistakes(text)} - (BENCH_FLAGS if describes_benchmarks else removed)


@pytest.mark.parametrize(
    ("text", "mistake"),
    [
        ("    etcd-mesos-ctl -o json statsu", "statsu"),
        ("`etcd-mesos-ctl help statsu`", "statsu"),
        ("Run `etcd-mesos-ctl\n  rollout begin`", "rollout begin"),
        ("`etcd-mesos-ctl defrag -dry-run -wait`", "defrag -wait"),
        ("    etcd-mesos-ctl pause -wait && etcd-mesos-ctl resume -wait", "resume -wait"),
        ("    bin/etcd-mesos-proxy -master=m \\\n        --cluster-size 3", "proxy -cluster-size"),
        ("`backup take`", "backup take"),
        ("`reseed -force`", "reseed -force"),
        ("`-auto-reseed=false` or `-auto-restore=false`", "-auto-restore"),
        ("`-sandbox-*-limit` or `-sandbox-*-size`", "-sandbox-*-size"),
        ("ETCD_MESOS_TOKEN or ETCD_MESOS_TOKENS", "ETCD_MESOS_TOKENS"),
        ("To make sure, run `make check tests`", "make tests"),
        ('```sh\nmake start RUN_FLAGS="-o json"\n```', "make start"),
        ("etcd_mesos_writeable", "etcd_mesos_writeable"),
        ("etcd_mesos_last_drill_{passed,failed}", "etcd_mesos_last_drill_failed"),
        ("etcd_mesos_last_reseed_… or etcd_mesos_first_…", "etcd_mesos_first_"),
        ('etcd_mesos_verdict{verdict=~"down|up"}', "etcd_mesos_verdict,verdict=up"),
        ('etcd_mesos_findings{kind="dead"}', "etcd_mesos_findings,kind=dead"),
    ],
)
def test_the_documentation_check_finds_a_deliberately_inserted_mistake(text, mistake):
    assert mistakes(text) == [mistake]
