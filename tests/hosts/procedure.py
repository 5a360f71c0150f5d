"""Follows a procedure of the manual, by pasting each step on the machines that it names."""

import re
import uuid
from collections.abc import Iterator
from contextlib import contextmanager

from tests.hosts import manual
from tests.hosts.bed import Bed
from tests.hosts.layout import Role
from tests.hosts.machine import Machine
from tests.hosts.shell import in_parallel, report

STEP_SECONDS = 600
_DOWNLOADS = {
    r"https://github.com/\S+/": "file:///media/",
    r"git\+URL": "--no-index --find-links=/media/wheels etcd-mesos",
}
"""The machines have no route to the outside."""
_ROLES = {
    "scheduler machine": [Role.SCHEDULER],
    "proxy machine": [Role.PROXY],
    "scheduler and proxy machine": [Role.SCHEDULER, Role.PROXY],
    "agent": [Role.AGENT],
    "ZooKeeper server": [Role.ZOOKEEPER],
}

Names = dict[str, str]
Places = dict[str, list[Machine]]


class Procedure:
    """The steps that are still to run, and a terminal on each machine.

    `names` replaces the example's names.  A story may add to it between two steps.  `places` has
    the machines for the places that only the story knows, such as "each member's agent".
    """

    def __init__(self, bed: Bed, link: str, names: Names, places: Places) -> None:
        self.names = dict(names)
        self._bed = bed
        self._places = places
        self._steps = manual.steps(link)
        self._preface = manual.preface(link)
        self._terminal = f"/run/terminal-{uuid.uuid4()}"
        self._used_names: set[str] = set()
        assert self._steps, f"{link} has no commands"

    def run_up_to(self, text: str) -> str:
        """Run the steps before the next one that contains `text`, and return their output."""
        output = ""
        while text not in self._steps[0].commands:
            output += self._run_next()
        return output

    def finish(self) -> str:
        """Run the remaining steps, and return their output."""
        output = ""
        while self._steps:
            output += self._run_next()
        assert self.names.keys() <= self._used_names, "the manual no longer has one of these names"
        return output

    def _run_next(self) -> str:
        """Raises CommandFailed, after which the same step is still the next."""
        output = self._run(self._steps[0])
        del self._steps[0]
        return output

    def _run(self, step: manual.Step) -> str:
        commands = self._with_own_names(step.commands)
        machines = self._machines(step.place)
        if step.place.endswith(" in turn"):
            return "".join(self._paste(machine, commands) for machine in machines)
        return "".join(in_parallel(lambda machine: self._paste(machine, commands), machines))

    def _with_own_names(self, commands: str) -> str:
        if self.names:
            # One pass, so that a new name is not mistaken for an old one.
            old_names = re.compile("|".join(map(re.escape, self.names)))
            self._used_names.update(old_names.findall(commands))
            commands = old_names.sub(lambda old: self.names[old[0]], commands)
        for pattern, local in _DOWNLOADS.items():
            commands = re.sub(pattern, local, commands)
        return commands

    def _machines(self, place: str) -> list[Machine]:
        if place in self._places:
            return self._places[place]
        count, _, kind = re.sub(r" (in turn|at east|at west)$", "", place).partition(" ")
        machines = [machine for role in _ROLES[kind] for machine in self._bed.running(role)]
        return {"one": machines[:1], "each": machines}[count]

    def _paste(self, machine: Machine, commands: str) -> str:
        """Run the commands.  Variables and the folder last until the procedure ends."""
        report(f"[{machine.name}] {commands.splitlines()[0][:100]}")
        script = f"""set -a
if [ -e {self._terminal} ]; then . {self._terminal}; else :
{self._preface}fi
{commands}{{ declare -px; printf 'cd %q\\n' "$PWD"; }} >{self._terminal}"""
        return machine.run(script, timeout=STEP_SECONDS)


@contextmanager
def following(
    bed: Bed, link: str, names: Names | None = None, places: Places | None = None
) -> Iterator[Procedure]:
    """Start a procedure.  The steps that the story does not run itself follow at the end."""
    report(f"following {link}")
    procedure = Procedure(bed, link, names or {}, {} if places is None else places)
    yield procedure
    procedure.finish()


def follow(bed: Bed, link: str, names: Names | None = None, places: Places | None = None) -> str:
    """Run a whole procedure, and return its output."""
    with following(bed, link, names, places) as procedure:
        return procedure.finish()
