"""Controllers that follow the docs of earlier releases still work."""

import enum
import re
from pathlib import Path

from attrs import frozen

from etcdmesos.statemachine.context import Durable, Saved
from etcdmesos.statemachine.record_file import RecordFile
from etcdmesos.statemachine.step import Command, CommandDone
from etcdmesos.statemachine.testing import faulty_world
from tests.statemachine.testers import bell
from tests.support import pages

PAGE = Path(__file__).parent / "statemachine-87afa97.md"


def test_the_example_controller_from_an_earlier_releases_manual_still_runs(tmp_path, monkeypatch):
    """The page's code runs unchanged, including its assertions."""
    blocks = re.findall(r"^```(\w+)\n(.*?)^```", PAGE.read_text(), re.MULTILINE | re.DOTALL)
    monkeypatch.chdir(tmp_path)
    scope = {"__name__": "failover"}
    for language, text in blocks:
        if language == "yaml":
            Path("failover.yaml").write_text(text)
        else:
            exec(text, scope)  # noqa: S102 - what the page told people to write
    assert "step" in scope  # a variable of the page, which proves that its code ran


def test_the_examples_of_an_earlier_release_pass_their_own_tests(tmp_path, monkeypatch):
    chart, code, *rest = pages.blocks(PAGE.with_name("statemachine-31c2569.md"))
    monkeypatch.chdir(tmp_path)
    Path("failover.yaml").write_text(chart)
    Path("failover.py").write_text(code)
    scope = dict(vars(pages.load(Path("failover.py"), monkeypatch)))
    for text in (*rest, *pages.blocks(PAGE.with_name("simulation-31c2569.md"))):
        exec(text, scope)  # noqa: S102 - what the pages told people to write
    scope["TestFailover"]().runTest()
    scope["test_no_failure_makes_two_primaries"]()
    scope["test_the_wrong_one_is_noticed"]()


def test_the_testing_helpers_of_an_earlier_release_can_still_finish_a_pending_command():
    world = faulty_world(bell.controller, bell.start)()
    world.hear(bell.Pressed())  # the bell sends Ring, and is "rung" once that is done
    # `forget` removes the pending command, and returns the state that requested it.
    world.end_in(CommandDone(command=bell.Ring()), world.forget(bell.Ring()))
    assert world.state == "rung"


class Role(enum.Enum):
    PRIMARY = "primary"


@frozen(kw_only=True)
class Assign(Command):
    role: Role
    until: float | None


@frozen(kw_only=True, slots=False)
class Servers(Durable):
    on_record = ("names", "last", "paused")
    names: tuple[str, ...]
    last: dict[str, Assign]
    paused: bool


RECORD = Saved(
    state="serving",
    fields={
        "names": ("a", "ü"),
        "last": {"a": Assign(role=Role.PRIMARY, until=1.5)},
        "paused": False,
    },
    under_way=(Assign(role=Role.PRIMARY, until=None),),
)


def test_a_record_file_of_an_earlier_release_is_read_and_written_unchanged(tmp_path):
    """Release 31c2569 wrote this file.  RECORD is its content as Python objects."""
    written = PAGE.with_name("record-31c2569.json").read_text()
    (path := tmp_path / "record.json").write_text(written)
    store = RecordFile(path, Servers, [Assign])
    assert store.load() == RECORD
    store.save(RECORD)
    store.close()
    assert path.read_text() == written
