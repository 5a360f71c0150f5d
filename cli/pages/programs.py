"""Lists the programs, and generates cli/flag_names.py from their flags."""

from collections.abc import Sequence

from etcdmesos.cli import ctl, executor, local, proxy_flags, scheduler_flags, sim
from etcdmesos.cli import proxy as proxy_program
from etcdmesos.flags import Flag

PROGRAMS: tuple[tuple[str, str, Sequence[Flag]], ...] = (
    (scheduler_flags.PROGRAM, "runs one etcd cluster on Mesos, and repairs it after failures",
     scheduler_flags.FLAGS),
    (ctl.PROGRAM, "shows a cluster's state, and controls its scheduler", ctl.FLAGS),
    (proxy_program.PROGRAM, "gives applications one fixed address for the cluster",
     proxy_flags.FLAGS),
    (local.PROGRAM, "runs Mesos and an etcd cluster on this machine for testing",
     local.OWN_FLAGS),
    (sim.PROGRAM, "simulates failures, to test a configuration or the code", sim.FLAGS),
    (executor.PROGRAM, "runs one member (only Mesos agents start this program)", executor.FLAGS),
)  # fmt: skip
"""Each program has a name, a description and flags."""


def flag_names() -> str:
    """Return the source of cli/flag_names.py, which lists the flags of all programs."""
    command_flags = (command.own_flags() for command in ctl.COMMANDS)
    groups = (*(flags for _, _, flags in PROGRAMS), *command_flags)
    names = {flag.name for flags in groups for flag in flags if not flag.without_effect}
    # The token has a variable, but no flag.
    lines = [f'    "{name}",' for name in sorted({*names, "token"})]
    header = [
        '"""Generated from the flags of all programs by `make statecharts`."""',
        "",
        "ALL_FLAG_NAMES = (",
    ]
    docstring = (
        '"""The flags of all programs, because several programs may share one file of variables."""'
    )
    return "\n".join([*header, *lines, ")", docstring, ""])
