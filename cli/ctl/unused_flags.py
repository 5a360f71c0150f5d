"""Warns of typed flags that a command ignores.  Variables and the file serve all commands."""

import re
from collections.abc import Iterator

from etcdmesos.cli.settings import FlagValues

_ACCESS = "backup-(credentials-file|s3-region|s3-addressing)|seconds|work-dir"
_RULES = (
    ("backup (list|now)", "", "backup|restore|to|seconds|work-dir"),
    ("backup list", "without -backup-url", "backup-.*"),
    ("backup now", "", f"{_ACCESS}|backup-private-key-file"),
    ("backup verify", "", "to"),
    ("backup fetch", "", "restore|work-dir"),
    ("backup .*", "without -restore", "etcd.*-bin"),
    ("backup list|rollout (status|pause|stop)", "", "wait"),
    ("backup (verify|fetch)|config (show|export)", "", "wait"),
    ("(?!restore ).*", "without -wait", "timeout"),
    ("status ", "with -check", "watch"),
    ("backup (list|verify)|rollout status", "", "dry-run"),
    ("lost-writes .*", "without -put-back", "dry-run"),
    ("(ca|client-cert) .*", "without -config", "(cluster|framework)-name"),
    ("rollout (?!start).*", "", "without-backup"),
    ("replace .*", "with -undo", "wait"),
    ("config (show|export)", "", "dry-run|yes"),
    ("restore .*", "with -cancel", "delete-newer|.*-leased|without-backup|(backup|restore)-.*"),
    ("restore .*", "without -prefix or -key", "(etcd-credentials|(ca-)?(cert|key))-file"),
    ("restore .*", "without -prefix, -key or -dry-run", _ACCESS),
    ("restore (?!.*://).*", "with -prefix or -key, unless SOURCE is a URL", "restore-.*"),
    ("lost-writes .*", "", "restore-.*"),
    ("clusters .+", "without -machine, if DIR is given", "admin.*|master|mesos-.*"),
    ("clusters .*", "with -master", "admin"),
    ("clusters ", "with -master", "(cluster|framework)-name"),
    ("(init|units|check|ca|client-cert|completion) .*", "", "admin|admin-ca-file|token-file"),
    ("(units|completion) .*", "", "config"),
    ("init .*", "", "v|vmodule|.*stderr.*|log_backtrace_at|driver-port|.*-provider"),
)
"""A pattern for the command and its ACTION, SOURCE or DIR; a condition; a pattern for the flags."""


def warnings(command: str, values: FlagValues) -> Iterator[str]:
    """Yield a warning for each rule that applies to the command line."""
    argument = "".join(values.get("action") or values.get("source") or values.get("dir", ""))
    typed = list(filter(values.on_command_line, values.settings))
    for subject, condition, pattern in _RULES:
        unused = [f"-{name}" for name in typed if re.fullmatch(pattern, name)]
        if unused and re.fullmatch(subject, f"{command} {argument}"):
            names = re.findall(r" -([\w-]+)", condition)
            given = {name for name in names if values.get(name.replace("-", "_"), True)}
            if given.intersection(typed) if condition.startswith("with ") else not given:
                use = " ".join(filter(None, (command, values.get("action"), condition)))
                yield f"{', '.join(unused)}: no effect on {use}: remove it"
