"""Generates the page of a chart in statecharts/."""

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

from etcdmesos.change_log import controller as follower
from etcdmesos.cluster import controller as cluster
from etcdmesos.cluster.migration.decisions import MOVE
from etcdmesos.cluster.reseed.decisions import RESEED
from etcdmesos.cluster.restore.decisions import RESTORE
from etcdmesos.cluster.steps.decisions import Machine
from etcdmesos.cluster.steps.member_steps import MEMBER
from etcdmesos.executor import controller as executor_core
from etcdmesos.proxy import controller as proxy
from etcdmesos.statemachine.definition import Definition, parse
from etcdmesos.statemachine.picture import markdown

MACHINES: tuple[Machine[Any], ...] = (MEMBER, MOVE, RESEED, RESTORE)
FUNCTIONS: Mapping[str, Mapping[str, Callable[..., Any]]] = {
    **{
        controller.chart.definition.name: {
            **controller.chart.conditions,
            **controller.chart.actions,
        }
        for controller in (
            cluster.Controller(),
            executor_core.Controller(),
            proxy.Controller(),
            follower.controller(),
        )
    },
    **{machine.name: {**machine.conditions, **machine.actions} for machine in MACHINES},
}
"""The conditions and actions of this project's charts, by chart and name."""


def page(path: Path) -> str:
    """Return the Markdown page for the state chart in the YAML file at `path`."""
    definition = parse(path.read_text(encoding="utf-8"), str(path))
    return "\n".join([markdown(definition), *_source_files_section(definition)])


def _source_files_section(definition: Definition) -> Iterator[str]:
    """Yield the section that links the chart's conditions and actions to their source files."""
    used = {name for row in definition.transitions for name in (*row.conditions, *row.before)}
    files = defaultdict(list)
    for name, function in FUNCTIONS.get(definition.name, {}).items():
        if name in used:
            files[f"{function.__module__.replace('.', '/')}.py"].append(f"`{name}`")
    if files:
        yield from ("## Source files", "", "| file | conditions and actions |", "|---|---|")
        for file, names in sorted(files.items()):
            yield f"| [{file.removeprefix('etcdmesos/')}](../{file}) | {', '.join(names)} |"
        yield ""
