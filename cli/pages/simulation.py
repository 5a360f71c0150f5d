"""Generates docs/library/simulation-reference.md from the docstrings of faults and options."""

import ast
import inspect
from enum import Enum
from itertools import pairwise

import attrs

from etcdmesos.simulation import faults
from etcdmesos.simulation.faults import Fault
from etcdmesos.simulation.faults.disasters import DISASTERS
from etcdmesos.simulation.options import Options

from . import markdown as md

INTRODUCTION = """
# Faults and options of the simulation

This page lists the [faults](#faults) and [options](#options) with which you can
[simulate the scheduler](simulation.md#simulate-the-scheduler).  `make statecharts` generates it
from the source.

## Faults

`etcdmesos.simulation.faults.registered()` returns the faults by name:

    world.inject(registered()["PowerLost"](pick=2, seconds=60))

- `pick` chooses the target, and the variant if a row describes several.  The default is 0.
- `seconds` is how long a temporary fault lasts, unless its row gives another time.  The default
  is 10.  `world.heal()` ends it early.

`inject` skips a fault that is not possible, and returns `False`.  For example, the faults of
backups, volumes and the proxy need a world that has them.  A fault that waits for a command of
the scheduler is cancelled if that scheduler exits first.

| term | meaning |
|---|---|
| killed | The process gets SIGKILL |
| frozen | The process gets SIGSTOP, and later SIGCONT |
| container | A member's executor with its etcd.  "A majority is killed" refers to containers |
| the scheduler | The active scheduler |
| one agent | Any agent, with or without a member |
| disaster | After the second one, [less is required](../internals/simulator.md#two-kinds-of-run) |
| any machine | Also the master, ZooKeeper, a scheduler or the clients |

A *long outage* lasts until Mesos marks an agent unreachable (5 times `ping_timeout`), plus
`seconds`.  If `pick` modulo 20 is at least 5, it lasts another `-reseed-timeout` plus 30 s, so a
reseed can happen.
"""
OPTIONS = """
## Options

These are the keyword arguments of `etcdmesos.simulation.options.Options`.  Times are in seconds.
"""
SUBJECTS = {
    "etcd, executors and disks": ("etcds", "disks", "corruption"),
    "Machines, agents and volumes": ("machines", "addresses", "returning_data"),
    "The network": ("networks",),
    "Gray failures": ("gray",),
    "Membership changes": ("members",),
    "Quorum loss and outages": ("majorities", "outages"),
    "Mesos": ("masters",),
    "Schedulers, ZooKeeper and the record": ("schedulers", "records"),
    "Reseeds, restores and backups": ("recoveries", "targets"),
    "Damaged and forgotten data": ("dead_ends",),
    "The change log": ("change_log",),
    "Operators, authentication and external members": ("operations",),
    "The proxy": ("proxy",),
}
"""The modules of `simulation/faults/`, by heading.  A test fails if a module is missing."""
NOTES = {
    "Damaged and forgotten data": "Each of these faults happens at most once in a world.  "
    "`World.heal` powers the machines on,\nbut leaves the damage to the scheduler and operator.",
    "Gray failures": "These faults last `seconds` plus 10 to 420 s, depending on `pick`.",
    "Membership changes": "The *next new member* must join within 60 s plus 10 times `seconds`.",
}


def page() -> str:
    blocks = [INTRODUCTION]
    for title, modules in SUBJECTS.items():
        rows = (_fault_row(fault) for module in modules for fault in _faults_in(module))
        blocks += [f"### {title}", NOTES.get(title, ""), md.table(("fault", "what happens"), rows)]
    options = md.table(("option", "default", "meaning"), _argument_rows(Options))
    return md.document(*blocks, OPTIONS, options)


def _faults_in(module: str) -> list[type[Fault]]:
    full_name = f"{faults.__name__}.{module}"
    return [fault for fault in faults.registered().values() if fault.__module__ == full_name]


def _fault_row(fault: type[Fault]) -> tuple[str, str]:
    """Return a fault's table row, without the arguments that all faults have in common."""
    lines = [_first_paragraph(fault.__doc__ or "")]
    if fault.name in DISASTERS:
        lines[0] = f"**Disaster.** {lines[0]}"
    if attrs.fields_dict(fault).keys() != attrs.fields_dict(Fault).keys():
        common = _argument_rows(Fault)
        own = (row for row in _argument_rows(fault) if row not in common)
        lines += [f"{name} (default {default}): {meaning}" for name, default, meaning in own]
    return f"`{fault.name}`", " <br> ".join(lines)


def _argument_rows(cls: type[Options | Fault]) -> list[tuple[str, str, str]]:
    """Return the name, default and docstring of each argument, including inherited ones."""
    docstrings = _attribute_docstrings(cls)
    defaults = cls()
    return [
        (f"`{field.alias}`", _code(getattr(defaults, field.name)), docstrings.get(field.name, ""))
        for field in attrs.fields(cls)
        if field.init
    ]


def _attribute_docstrings(cls: type) -> dict[str, str]:
    """Read the string below each field from the source, because Python does not keep it."""
    docstrings = {}
    for base in filter(attrs.has, reversed(cls.__mro__)):
        (definition,) = ast.parse(inspect.getsource(base)).body
        assert isinstance(definition, ast.ClassDef)
        for statements in pairwise(definition.body):
            match statements:
                case ast.AnnAssign(target=ast.Name(name)), ast.Expr(ast.Constant(str(text))):
                    docstrings[name] = _first_paragraph(text)
    return docstrings


def _first_paragraph(docstring: str) -> str:
    return " ".join(docstring.partition("\n\n")[0].split())


def _code(value: object) -> str:
    """Format a default as a user would write it."""
    if isinstance(value, Enum):
        return f"`{type(value).__name__}.{value.name}`"
    return f"`{value!r}`"
