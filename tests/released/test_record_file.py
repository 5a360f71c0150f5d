"""A record file that an earlier version of the state machine library wrote still opens."""

import enum
from pathlib import Path

from attrs import frozen

from etcdmesos.statemachine.context import Durable, Saved
from etcdmesos.statemachine.record_file import RecordFile
from etcdmesos.statemachine.step import Command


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


def test_a_record_file_of_an_earlier_version_is_read_and_written_unchanged(tmp_path):
    """Commit 31c2569 wrote this file.  RECORD is its content as Python objects."""
    written = Path(__file__).with_name("record-31c2569.json").read_text()
    (path := tmp_path / "record.json").write_text(written)
    store = RecordFile(path, Servers, [Assign])
    assert store.load() == RECORD
    store.save(RECORD)
    store.close()
    assert path.read_text() == written
