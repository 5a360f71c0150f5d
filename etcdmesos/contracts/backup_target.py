"""The behaviour that the scheduler requires of a backup target."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from hashlib import sha256, shake_128

import pytest

from etcdmesos.adapters.backups.target import NotThere, Target
from etcdmesos.adapters.backups.upload import UploadFailed, send
from etcdmesos.adapters.http.client import Limits
from etcdmesos.protocol.orders import UploadTarget

OpenTarget = Callable[[], Target]

_BACKUP = "20261122T204500Z-0123abcd-g1-e1"
SNAPSHOT, LOG, OTHER_LOG = f"{_BACKUP}.db", f"{_BACKUP}.log", f"{_BACKUP}2.log"
_TIMEOUT_SECONDS = 60.0


class BackupTargetContract:
    """Derive your test class from this one, and define the fixture `open_target`.

    The fixture returns a function.  Each call of it returns a new target object on the same
    storage, which is empty at the start of each test.
    """

    def test_files_are_written_listed_replaced_and_deleted(self, open_target: OpenTarget) -> None:
        target, reader = open_target(), open_target()
        assert reader.files() == reader.folders() == ()
        target.write("a.json", b"first version")
        target.write("a.json", b"second")
        target.write("b c.json", b"other")
        assert sorted(target.files()) == sorted(reader.files()) == ["a.json", "b c.json"]
        assert _read(target, "a.json") == _read(reader, "a.json") == b"second"
        target.delete("a.json")
        target.delete("a.json")
        assert target.files() == reader.files() == ("b c.json",)
        with pytest.raises(NotThere):
            _read(reader, "a.json")

    def test_reading_a_missing_file_raises_not_there(self, open_target: OpenTarget) -> None:
        """The scheduler has to tell a missing file from a target that is unavailable."""
        with pytest.raises(NotThere) as caught:
            _read(open_target(), SNAPSHOT)
        assert "\n" not in str(caught.value)

    def test_several_threads_read_at_once(self, open_target: OpenTarget) -> None:
        target = open_target()
        contents = {f"{number}.json": b"file %d" % number for number in range(8)}
        for file, content in contents.items():
            target.write(file, content)

        def list_and_read(file: str) -> bytes:
            assert file in target.files()
            return _read(target, file)

        with ThreadPoolExecutor(4) as threads:
            assert list(threads.map(list_and_read, contents)) == list(contents.values())

    @pytest.mark.parametrize("size", [1000, 300_000, 600_000])
    def test_an_executor_uploads_a_snapshot(self, open_target: OpenTarget, size: int) -> None:
        """The snapshot may be smaller than the estimate, or twice as large."""
        target, snapshot = open_target(), _content(size)
        upload = target.prepare_upload(SNAPSHOT, size=300_000, seconds=_TIMEOUT_SECONDS)
        target.finish(SNAPSHOT, upload, _send(upload, snapshot))
        for reader in (target, open_target()):
            assert reader.files() == (SNAPSHOT,)
            assert _summary(_read(reader, SNAPSHOT)) == _summary(snapshot)

    @pytest.mark.parametrize("sent", [False, True], ids=["unused", "sent"])
    def test_an_abandoned_upload_leaves_no_file(self, open_target: OpenTarget, sent: bool) -> None:
        target = open_target()
        upload = target.prepare_upload(SNAPSHOT, size=1000, seconds=_TIMEOUT_SECONDS)
        if sent:
            _send(upload, _content(1000))
        for _ in range(2):
            target.abandon(SNAPSHOT, upload)
            with pytest.raises(NotThere):
                _read(target, SNAPSHOT)

    @pytest.mark.parametrize("abandoned", [False, True], ids=["forgotten", "abandoned"])
    def test_an_unfinished_upload_can_be_cleaned_up(
        self, open_target: OpenTarget, abandoned: bool
    ) -> None:
        """An executor may upload after its scheduler has crashed or abandoned the backup.  If that
        creates a file, the next scheduler must find it in the listing."""
        target, successor = open_target(), open_target()
        upload = target.prepare_upload(SNAPSHOT, size=1000, seconds=_TIMEOUT_SECONDS)
        if abandoned:
            target.abandon(SNAPSHOT, upload)
        with suppress(UploadFailed):
            _send(upload, _content(1000))
        if SNAPSHOT in successor.files():
            successor.delete(SNAPSHOT)
        assert successor.files() == ()
        with pytest.raises(NotThere):
            _read(successor, SNAPSHOT)

    def test_a_subfolder_has_its_own_files(self, open_target: OpenTarget) -> None:
        target = open_target()
        log, large = target.below(LOG), _content(3_072_000)
        assert log.files() == target.folders() == ()
        log.write("1.seg", b"old")
        log.write("1.seg", large)
        log.write("2.seg", b"two")
        target.below(OTHER_LOG).write("1.seg", b"other")
        target.write("a.json", b"top")
        log.delete("2.seg")

        reader = open_target()
        assert reader.files() == ("a.json",)
        assert sorted(reader.folders()) == [LOG, OTHER_LOG]
        assert reader.below(LOG).files() == ("1.seg",)
        assert _summary(_read(reader.below(LOG), "1.seg")) == _summary(large)
        assert _read(reader.below(OTHER_LOG), "1.seg") == b"other"
        for folder in (reader, reader.below(LOG), reader.below("missing.log")):
            with pytest.raises(NotThere):
                _read(folder, "2.seg")

    def test_deleting_a_subfolder_deletes_nothing_else(self, open_target: OpenTarget) -> None:
        target, log = open_target(), open_target().below(LOG)
        files = [f"{number}.seg" for number in range(10)]
        for file in files:
            log.write(file, b"segment")
        target.below(OTHER_LOG).write("1.seg", b"other")
        target.write("a.json", b"top")
        target.delete_folder(LOG)
        target.delete_folder(LOG)

        assert log.files() == ()
        assert target.folders() == (OTHER_LOG,)
        for file in files:
            with pytest.raises(NotThere):
                _read(log, file)
        assert target.files() == ("a.json",)
        assert target.below(OTHER_LOG).files() == ("1.seg",)
        log.write("late.seg", b"segment")
        assert log.files() == ("late.seg",)

    def test_two_schedulers_write_to_one_subfolder(self, open_target: OpenTarget) -> None:
        """Two schedulers write at the same time during a failover.

        The listing may miss files at first, but must be complete once each has written again.
        """
        logs = [open_target().below(LOG) for _ in range(2)]

        def write(writer: int) -> None:
            for number in range(8):
                logs[writer].write(f"{writer}-{number}.seg", b"segment")

        logs[0].write("first.seg", b"segment")
        with ThreadPoolExecutor(2) as threads:
            list(threads.map(write, range(2)))
        for writer, log in enumerate(logs):
            log.write(f"{writer}-8.seg", b"segment")
        expected = {f"{writer}-{number}.seg" for writer in range(2) for number in range(9)}
        assert set(open_target().below(LOG).files()) == {"first.seg", *expected}


def _content(size: int) -> bytes:
    """Return `size` bytes without a repeating pattern, so that swapped parts are noticed."""
    return shake_128().digest(size)


def _summary(content: bytes) -> str:
    """Return the length and hash of `content`, to keep a failed assertion readable."""
    return f"{len(content)} bytes, SHA-256 {sha256(content).hexdigest()}"


def _read(target: Target, file: str) -> bytes:
    with target.read(file, seconds=_TIMEOUT_SECONDS) as blocks:
        return b"".join(blocks)


def _send(upload: UploadTarget, content: bytes) -> tuple[str, ...]:
    """Upload `content` with the executor's own code, and return the ETags."""
    return send(
        iter([content]), len(content), upload, Limits(idle=_TIMEOUT_SECONDS, total=_TIMEOUT_SECONDS)
    )
