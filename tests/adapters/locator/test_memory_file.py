"""The file in which a proxy remembers its cluster."""

import pytest
from attrs import evolve

from etcdmesos.adapters.locator.memory_file import MemoryFile
from etcdmesos.locator.finder import LookupTarget
from etcdmesos.locator.hints import Generation
from etcdmesos.locator.memory import Memory
from tests.locator.make import ID, OTHER_ID

MEMORY = Memory(
    cluster_id=ID,
    generation=Generation("fw-1", 2),
    admin_urls=("http://s:23400",),
    client_urls=("http://a:31001",),
    client_url_by_id={"1": "http://a:31001"},
    corrupt_member_ids=frozenset("2"),
)


def file_in(folder, master="m:5050", cluster="c", framework="etcd-c"):
    return MemoryFile(folder, master, LookupTarget(cluster_name=cluster, framework_name=framework))


@pytest.mark.parametrize("other", [{"master": "n:1"}, {"cluster": "d"}, {"framework": "f" * 200}])
def test_each_master_and_name_has_its_own_file(tmp_path, caplog, other):
    """`other` changes the master, the cluster's name or the framework's name of the second file.

    Each file also names its owner inside, so a renamed file is rejected.
    """
    own_file, other_file = file_in(tmp_path), file_in(tmp_path, **other)
    own_file.save(MEMORY)
    [own_path] = tmp_path.iterdir()
    assert other_file.load() is None
    other_file.save(evolve(MEMORY, cluster_id=OTHER_ID))
    assert file_in(tmp_path).load() == MEMORY
    own_file.save(None)  # deletes the file
    [other_path] = tmp_path.iterdir()
    assert not caplog.records
    other_path.rename(own_path)
    assert own_file.load() is None
    assert "another master or name" in caplog.text


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda data: data[:50], "is damaged"),
        (lambda data: b"\xff" + data, "is damaged"),
        (lambda _: b"[]", "is damaged"),
        (lambda data: data.replace(b"31001", b"3100x"), "is damaged"),
        (lambda data: data.replace(b'"version": 1', b'"version": 2'), "newer release"),
    ],
)
def test_an_unusable_file_causes_one_warning_and_is_replaced(tmp_path, caplog, change, message):
    """`change` damages the saved JSON, in which 31001 is a member's port, or raises its version."""
    file_in(tmp_path).save(MEMORY)
    [path] = tmp_path.iterdir()
    path.write_bytes(change(path.read_bytes()))
    file = file_in(tmp_path)
    assert file.load() is None
    file.save(MEMORY)
    assert file_in(tmp_path).load() == MEMORY
    [warning] = caplog.messages
    assert message in warning


def test_an_unwritable_folder_causes_one_warning_and_is_tried_again(tmp_path, caplog):
    folder = tmp_path / "state"
    folder.touch()  # a file is in the folder's place
    file = file_in(folder)
    assert file.load() is None
    file.save(MEMORY)
    folder.unlink()
    file.save(MEMORY)
    assert file_in(folder).load() == MEMORY
    [warning] = caplog.messages
    assert "set -data-dir" in warning
