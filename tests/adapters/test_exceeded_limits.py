"""What the adapters do when files, queues and responses exceed their limits."""

import os
import subprocess
import sys
from contextlib import closing
from datetime import timedelta

import pytest

from etcdmesos.adapters.admin.event_keeper import PIECE_BYTES, StoredEvents
from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.adapters.backups.target import TargetFailed
from etcdmesos.adapters.backups.targets import s3
from etcdmesos.adapters.backups.targets.calls import all_pages
from etcdmesos.adapters.backups.targets.refusals import error_message
from etcdmesos.adapters.etcd.ttl_queue import MAX_WAITING_PUTS, TtlQueue
from etcdmesos.adapters.moments import parse_moment
from etcdmesos.adapters.proxy.framing import Http1Messages
from etcdmesos.adapters.stores.file import FileStore
from etcdmesos.adapters.stores.history import FileHistory
from etcdmesos.backups.changes import Revision
from etcdmesos.errors import RecordUnreadable
from tests.adapters.admin.logs_endpoint import PROBE_LOG_LINE, get_json, serve_logs
from tests.adapters.admin.sample_events import NOON, event_texts, member_event
from tests.adapters.backups.indexed_folder import IndexedFolder
from tests.adapters.mesos.scripted_master import ScriptedMaster
from tests.cli.logging_program import LOGGING_PROGRAM
from tests.support.waiting import LIMIT


@pytest.mark.parametrize(("days", "kept"), [(31, True), (32, False)])
def test_stored_events_are_deleted_after_31_days(tmp_path, days, kept):
    """Events are stored in pieces, which are deleted whole.

    The old events fill more than one piece, so today's event does not share the first one.
    """
    store, events, reloaded = FileHistory(tmp_path, ""), EventLog(), EventLog()
    stored = StoredEvents(events, store)
    for number in range(PIECE_BYTES // 500):
        events.add(member_event(f"{number} {'x' * 1000}"), 0.0, NOON - timedelta(days=days))
    stored.save()
    events.add(member_event("today"), 0.0, NOON)
    stored.save()
    # The first `save` loads the stored events into `reloaded`.
    StoredEvents(reloaded, store).save()
    first, *_, last = event_texts(reloaded)
    assert (first.startswith("0 "), last) == (kept, "today")


def test_a_recent_event_is_merged_with_its_repeat_after_hundreds_of_others():
    """The log tracks the repeats of only a limited number of recent events.

    So the second 299 is counted in its existing entry, but the second 0 gets a new entry.
    """
    events = EventLog()
    for number in (*range(300), 299, 0):
        events.add(member_event(str(number)), 0.0)
    last_two = [(entry.event.text, entry.count) for entry in events.after(0)[-2:]]
    assert last_two == [("299", 2), ("0", 1)]


def test_a_daemons_log_is_rotated_at_64_mib_and_five_old_files_are_kept(tmp_path):
    """LOGGING_PROGRAM logs a few lines to daemon.log, which is already at the size limit."""
    names = ["daemon.log", *(f"daemon.log.{number}" for number in range(1, 6))]
    for name in names:
        (tmp_path / name).write_text(name)
    os.truncate(tmp_path / "daemon.log", 64 << 20)
    subprocess.run([sys.executable, "-c", LOGGING_PROGRAM, tmp_path], check=True, timeout=LIMIT)
    assert sorted(os.listdir(tmp_path)) == names
    assert (tmp_path / "daemon.log.5").read_text() == "daemon.log.4"
    assert (tmp_path / "daemon.log.1").stat().st_size == 64 << 20


def test_reading_a_members_log_frees_its_slot_among_the_eight_concurrent_reads():
    """The ninth read in a row would be refused if finished reads kept their slots."""
    with serve_logs() as url:
        assert [get_json(f"{url}?member=etcd-1")[0] for _ in range(9)] == [200] * 9


def test_a_members_log_is_not_searched_to_its_start_if_probes_fill_it():
    """The endpoint hides the lines that the scheduler's probes cause in etcd's log.

    It searches backwards for other lines, but stops before it reaches "long ago".
    """
    with serve_logs(
        log=b"long ago\n" + 10_000 * PROBE_LOG_LINE + b"recently\n" + PROBE_LOG_LINE
    ) as url:
        assert get_json(f"{url}?member=etcd-1&of=etcd")[1]["text"] == "recently\n"


def test_a_record_file_above_16_mib_is_unreadable(tmp_path):
    with closing(FileStore(tmp_path, "etcd-c")) as store:
        with (tmp_path / "etcd-c/record.json").open("wb") as file:
            file.truncate((16 << 20) + 1)
        with pytest.raises(RecordUnreadable, match="too large"):
            store.load()


@pytest.mark.parametrize("excess", [0, 1])
def test_a_manifest_above_64_kib_counts_as_broken_and_hides_no_other_backup(tmp_path, excess):
    """The folder has 40 valid backups.  Spaces pad the first manifest to 64 KiB plus `excess`."""
    folder = IndexedFolder(tmp_path)
    manifest = tmp_path / f"{folder.names[0]}.json"
    manifest.write_bytes(manifest.read_bytes().ljust((64 << 10) + excess))
    catalogue = folder.catalogue_without_index()
    assert list(catalogue.broken) == folder.names[:excess]
    assert {backup.name for backup in catalogue.backups} == set(folder.names[excess:])


def test_a_listing_of_more_than_5000_pages_fails_instead_of_omitting_backups():
    # Each page has one name.  The query is the number of pages left, and None ends the listing.
    def page(remaining):
        return [remaining], remaining - 1 or None

    assert len(all_pages(page, 5000, "listing")) == 5000
    with pytest.raises(TargetFailed, match="cut the list off after 5000 names"):
        all_pages(page, 5001, "listing")


def test_a_long_error_of_a_backup_target_is_cut_to_300_characters():
    body = f"<Error><Code>Denied</Code><Message>{'no ' * 500}</Message></Error>"
    assert error_message(body.encode()) == f"Denied: {'no ' * 500}"[:299] + "…"


def test_a_large_snapshot_goes_to_s3_in_at_most_100_parts_or_is_refused():
    """The parts must have room for twice the estimated size, and S3 allows 5 GiB per part.

    ScriptedMaster serves only as an HTTP server with a fixed response.
    """
    with closing(ScriptedMaster()) as server:
        # The upload ID is sent back as a body, and this server parses bodies as JSON.
        root = b"InitiateMultipartUploadResult"
        response = b"<%b><UploadId>{}</UploadId></%b>" % (root, root)
        server.on_get = server.on_call = lambda peer: peer.answer("200 OK", response)
        account = s3.resolve_account(f"http://{server.address}", "eu-west-1", "key", "secret")
        target = s3.S3Target(account, "bucket", "shop")
        upload = target.prepare_upload("x.db", size=100 << 30, seconds=60.0)
        assert len(upload.parts) == 100
        assert 1 << 30 < upload.part_bytes <= 5 << 30
        with pytest.raises(TargetFailed, match="do not fit into 100 parts"):
            target.prepare_upload("x.db", size=501 << 30, seconds=60.0)


def test_a_full_queue_of_ttl_requests_skips_new_leases_until_it_has_room():
    """Revision 1 fills the queue with puts on lease 7, so lease 8 is dropped and lease 9 is not.

    Each pair in `leases` is a lease ID and its TTL, where 0 means unknown.
    """
    fetched = []
    queue = TtlQueue(fetched.extend)
    queue.add(Revision(1, 0.0, (), leases=((7, 0),) * MAX_WAITING_PUTS))
    queue.add(Revision(2, 0.0, (), leases=((8, 0),)))
    # Only one lease is queued.  The answer 0 says that it is gone, which empties the queue.
    assert queue.fetch_batch(lambda leases: dict.fromkeys(leases, 0), 0.0) == 1
    queue.add(Revision(3, 0.0, (), leases=((9, 0),)))
    queue.fetch_batch(lambda leases: dict.fromkeys(leases, 60), 0.0)
    # The fields are the revision, the lease ID and the TTL.
    assert fetched == [(3, 9, 60)]


@pytest.mark.parametrize(("excess", "movable"), [(0, True), (1, False)])
def test_the_proxy_stops_parsing_a_connection_with_a_line_above_16_kib(excess, movable):
    """The proxy may move a connection to another member only between two messages.

    Once it has stopped parsing, it never reports such a point.
    """
    messages = Http1Messages()
    for data in (b"GET / HTTP/1.1\r\n", b"Cookie: ".ljust((16 << 10) + excess, b"x"), b"\r\n\r\n"):
        messages.feed(data)
    assert messages.between_messages == movable


def test_a_revision_must_fit_etcds_63_bits():
    assert parse_moment(str(2**63 - 1)).moment.revision == 2**63 - 1
    with pytest.raises(ValueError, match="there is no revision"):
        parse_moment(str(2**63))
