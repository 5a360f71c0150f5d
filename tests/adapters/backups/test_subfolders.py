"""Subfolders at every kind of target, which hold the change log's segments."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.backups.change_log.segments import ChangeLog
from etcdmesos.adapters.backups.target import NotThere, Target, TargetFailed
from etcdmesos.adapters.backups.targets import s3
from etcdmesos.adapters.backups.targets.target_url import Access, opener
from etcdmesos.backups.changes import Extent
from tests.adapters.backups.peers import TOKEN, WebHdfsHandler, file_server
from tests.adapters.backups.places import CLUSTER, PLACES, access, read_file, s3_place, target_of
from tests.adapters.backups.s3_front import S3Front, s3_front
from tests.support.waiting import until

pytestmark = pytest.mark.real

LOG = "20261122T204500Z-0123abcd-g1-e1.log"


@pytest.fixture(params=sorted(PLACES))
def place(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Access]:
    with PLACES[request.param](tmp_path) as place:
        yield place


@pytest.fixture
def proxied_s3(tmp_path: Path) -> Iterator[tuple[Target, S3Front]]:
    with s3_place(tmp_path) as place, s3_front(place.s3_endpoint) as front:
        yield target_of(evolve(place, s3_endpoint=front.endpoint)), front


def test_delete_folder_rejects_anything_but_a_subfolder_name(place: Access) -> None:
    target = target_of(place)
    target.write("a.json", b"top")
    for name in ("", ".", "..", "a/b"):
        with pytest.raises(ValueError, match="not the name of a subfolder"):
            target.delete_folder(name)
    assert target.files() == ("a.json",)


def test_hdfs_does_not_list_a_file_that_is_being_written(tmp_path: Path) -> None:
    """The server creates the file, and stalls its upload until `heal`.

    The listing omits it meanwhile.  A write that the server rejects leaves no file behind.
    """
    with file_server(tmp_path, WebHdfsHandler) as server, ThreadPoolExecutor(1) as pool:
        place = access(f"hdfs://etcd@{server.url.removeprefix('http://')}/etcd")
        server.faults.suffix, server.faults.stall_after = ".seg", 0
        writing = pool.submit(target_of(place).below(LOG).write, "1.seg", b"segment")
        until(server.stored, "the file is created")
        listed = target_of(place).below(LOG).files()
        server.faults.heal()
        assert listed == ()
        writing.result()
        assert server.stored() == {"1.seg": len(b"segment")}
        server.faults.refuse = 507
        with pytest.raises(TargetFailed, match="507"):
            target_of(place).below(LOG).write("2.seg", b"segment")
        assert list(server.stored()) == ["1.seg"]


def test_requests_for_a_subfolder_pick_up_rotated_credentials(tmp_path: Path) -> None:
    with file_server(tmp_path) as server:
        lines = ["Bearer expired"]
        log = opener(evolve(access(server.url), reread=lambda: tuple(lines)), CLUSTER)().below(LOG)
        with pytest.raises(TargetFailed, match="401"):
            log.files()
        lines[0] = TOKEN
        assert log.files() == ()


def test_change_log_segments_are_stored_inside_the_s3_prefix_of_the_clusters_backups(
    proxied_s3: tuple[Target, S3Front], monkeypatch: pytest.MonkeyPatch
) -> None:
    """A policy or a copy may cover only that prefix.

    `front` records each request, and deleting three files in batches of two takes two requests.
    """
    target, front = proxied_s3
    monkeypatch.setattr(s3, "_DELETED_AT_ONCE", 2)
    target.files()
    [listing] = front.quirks.requests
    for n in range(3):
        target.below(LOG).write(f"{n}.seg", b"segment")
    target.delete_folder(LOG)

    requests = front.quirks.requests[1:]
    assert all(request.key.startswith(listing.key) for request in requests)
    actions = [request.action.removeprefix("s3:") for request in requests]
    assert actions == [*["PutObject"] * 3, "ListBucket", *["DeleteObject"] * 2]
    assert target.below(LOG).files() == ()


def test_many_change_log_folders_on_s3_are_listed_with_one_request(
    proxied_s3: tuple[Target, S3Front],
) -> None:
    target, front = proxied_s3
    backups = [f"20261122T{hour:02}4500Z-0123abcd-g1-e1" for hour in range(20)]
    extent = Extent(after=1, last=2, since=1.0, until=2.0)
    for backup in (backups[0], backups[-1]):
        target.below(f"{backup}.log").write(extent.file_name, b"segment")
    log = ChangeLog(target)
    log.folders()  # looks for a copied log, once
    front.quirks.requests.clear()
    assert log.listings(backups) == [(extent,), *[()] * 18, (extent,)]
    assert len(front.quirks.requests) == 1


def test_delete_folder_works_on_an_s3_store_without_bulk_delete(
    proxied_s3: tuple[Target, S3Front],
) -> None:
    """This store rejects bulk deletes, and answers 403 instead of 404 for a missing key."""
    target, front = proxied_s3
    front.quirks.hides_missing = front.quirks.deletes_singly = True
    target.below(LOG).write("1.seg", b"segment")
    target.delete_folder(LOG)
    with pytest.raises(NotThere):
        read_file(target.below(LOG), "1.seg")
