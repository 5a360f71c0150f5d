"""Programs that use the library pass strict type checking."""

import os
import subprocess
import sys
from pathlib import Path

from tests.support.pages import blocks

ROOT = Path(__file__).parents[2]

PROGRAM = """
from collections.abc import Iterator

from attrs import frozen

from etcdmesos import discovery
from etcdmesos.simulation.trial import CarriedOut, Trial, oracle, simulate
from etcdmesos.statemachine.context import Durable, Saved, StepContext
from etcdmesos.statemachine.controller import Controller
from etcdmesos.statemachine.definition import parse
from etcdmesos.statemachine.record_file import RecordFile
from etcdmesos.statemachine.runtime import Runtime, unix_time
from etcdmesos.statemachine.step import Command, Event, Step
from etcdmesos.statemachine.threads import Functions


@frozen(kw_only=True)
class Ring(Command):
    times: int


@frozen(kw_only=True)
class Rung(Event):
    ends = Ring


class Pressed(Event): ...


@frozen(kw_only=True, slots=False)
class Bell(Durable):
    on_record = ("rung",)
    rung: int = 0


def start(record: Saved | None, now: float) -> Bell:
    return Bell(phase="quiet").resumed(record)


def ring(context: StepContext[Bell]) -> StepContext[Bell]:
    return context.update(rung=context.model.rung + 1).ask(Ring(times=1), every=2.0)


def never_twice(before: Bell, step: Step[Bell, Saved]) -> None:
    assert step.model.rung <= before.rung + 1


controller: Controller[StepContext[Bell], Bell, Saved] = Controller(
    parse("", "bell.yaml"), functions=globals(), invariants=[never_twice]
)


class House(Trial):
    controller, start = controller, staticmethod(start)
    machines = ("door",)

    def where(self, command: Command) -> str:
        return "door"

    def carry_out(self, command: Command) -> Event | None:
        return None

    @oracle("It does not ring for ever.", CarriedOut)
    def rings_seldom(self, fact: CarriedOut) -> Iterator[str]:
        yield f"{fact.command} again"

    def settled(self) -> bool:
        return self.model is not None


def main() -> int:
    simulate(House, range(3))
    store = RecordFile("bell.json", Bell, controller.commands)
    runtime = Runtime(controller.step, start(store.load(), unix_time()), store)
    runtime.attach(Functions(runtime.post, {Ring: lambda command: print(command.times)}))
    return runtime.run(Pressed())


def greeting(cluster: discovery.Cluster) -> object:
    try:
        return discovery.connect(cluster).get("greeting")[0]
    except discovery.etcd3.Etcd3Exception:
        return None
"""


def test_a_sample_program_and_the_library_docs_examples_pass_strict_mypy(tmp_path: Path) -> None:
    (tmp_path / "program.py").write_text(PROGRAM)
    (tmp_path / "operate.py").write_text("\n".join(blocks("library/client.md")))
    _, *code = blocks("library/statemachine.md")
    (tests,) = (block for block in code if "from failover" in block)
    (tmp_path / "failover.py").write_text("\n".join(block for block in code if block != tests))
    (tmp_path / "test_failover.py").write_text(tests)
    result = subprocess.run(
        [sys.executable, "-m", "mypy", "--strict", "--follow-imports=silent", "."],
        cwd=tmp_path,
        env={**os.environ, "MYPYPATH": str(ROOT)},
        capture_output=True,
        text=True,
    )
    assert result.returncode == 0, result.stdout + result.stderr
