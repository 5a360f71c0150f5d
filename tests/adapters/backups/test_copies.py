"""A file-by-file copy of the backups restores the same, between any two kinds of target."""

import json
import shutil
import threading
from base64 import b64decode
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import quote

import pytest

from etcdmesos.adapters.backups.age import PrivateKeys
from etcdmesos.adapters.backups.checking import try_reading
from etcdmesos.adapters.backups.rebuild import rebuild
from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.backups.targets.target_url import opener
from etcdmesos.adapters.etcd_files.database import Database
from etcdmesos.backups.log import LogBroken
from etcdmesos.backups.moment import Moment
from etcdmesos.backups.plan import Request, plan_restore
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.source import Source
from etcdmesos.client.admin import Client, ClientConfig
from etcdmesos.client.backups import verify_log, verify_snapshot
from etcdmesos.client.location import Location, RepositoryConfig
from etcdmesos.client.repository import select
from tests.adapters.backups.places import PLACES, access
from tests.released.stored_data import COMPRESSED_REPOSITORY, OLD_REPOSITORY

FIXTURES = {"old": OLD_REPOSITORY, "compressed": COMPRESSED_REPOSITORY}


class Links(SimpleHTTPRequestHandler):
    """Lists a folder as a page of links."""

    def log_message(self, *_):
        pass


class WebDav(Links):
    """Lists a folder only by PROPFIND."""

    def list_directory(self, _path):
        self.send_error(403)

    def do_PROPFIND(self):
        folder = self.server.folder / self.path.strip("/")
        names = [path.name + "/" * path.is_dir() for path in folder.glob("*")]
        links = "".join(f"<D:href>{self.path}{quote(name)}</D:href>" for name in ["", *names])
        self.send_response(207 if folder.exists() else 404)
        self.send_header("Content-Length", str(len(links)))
        self.end_headers()
        self.wfile.write(links.encode())


def files_in(folder):
    return {str(p.relative_to(folder)): p.read_bytes() for p in folder.rglob("*") if p.is_file()}


def write_files(folder, files):
    for path, content in files.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_bytes(content)


def as_stored_by(kind, fixture, folder):
    """Store the fixture at a target of `kind`, and return what a copying tool would find there."""
    files = files_in(fixture / "shop")
    if kind == "s3 of 30e420d1":
        return {f"shop{'.logs' * ('/' in path)}/{path}": data for path, data in files.items()}
    folder.mkdir()
    with PLACES[kind](folder) as place:
        target = opener(place, "shop")()
        for path, content in files.items():
            subfolder, _, name = path.rpartition("/")
            (target.below(subfolder) if subfolder else target).write(name, content)
        if kind == "s3":
            root = opener(place, "")()
            found = {}
            for path in root._list_prefix(root._key("")):
                with root.read(path, seconds=60) as blocks:
                    found[path] = b"".join(blocks)
            return found
    # The tests' servers write "__" for a slash.
    found = {path.replace("__", "/"): data for path, data in files_in(folder).items()}
    return {path[path.index("shop") :]: data for path, data in found.items()}


@contextmanager
def copied_to(kind, files, folder):
    """Yield the target of `kind` to which `files` were copied under their own paths."""
    folder.mkdir()
    if kind in ("links", "webdav"):
        write_files(folder, files)
        handler = partial(Links if kind == "links" else WebDav, directory=folder)
        with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
            server.folder = folder
            threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
            yield opener(access(f"http://127.0.0.1:{server.server_port}"), "shop")()
            server.shutdown()
        return
    with PLACES[kind](folder) as place:
        if kind == "s3":
            root = opener(place, "")()
            for path, content in files.items():
                root.write(path, content)
        elif kind == "hdfs":
            write_files(folder, {f"etcd/{p}".replace("/", "__"): c for p, c in files.items()})
        else:
            write_files(folder / "backups", files)
        yield opener(place, "shop")()


def open_repository(target, fixture):
    keys = PrivateKeys(read=lambda: (fixture / "test-only.key").read_text().split()[-1:])
    return BackupRepository(target, "shop", lambda: 0.0, keys)


def plan(repository, at=None, refused=()):
    request = Request(source=Source(at=at), owner="successor", refused=refused)
    return plan_restore(RepositoryView(repository.catalogue(), repository.log), request)


def assert_restores(repository, at, answer, file):
    """`answer` is what the real etcd returned at the moment `at`."""
    rebuild(repository, plan(repository, at), file, seconds=60)
    with Database(file) as database:
        assert database.facts.revision == answer["header"]["revision"]
        assert [(entry.key, entry.value) for entry in database.newest(b"")] == [
            (b64decode(kv["key"]), b64decode(kv["value"])) for kv in answer["kvs"]
        ]


@pytest.mark.real
@pytest.mark.parametrize(
    ("source", "age"),
    [
        *((kind, "compressed") for kind in PLACES),
        *((kind, "old") for kind in ("s3 of 30e420d1", "http", "file")),
    ],
)
def test_a_copy_restores_the_same_at_every_kind_of_target(source, age, tmp_path):
    fixture = FIXTURES[age]
    answers = json.loads((fixture / "moments.json").read_text())
    files = as_stored_by(source, fixture, tmp_path / "source")
    for kind in ("file", "hdfs", "s3", "links", "webdav"):
        with copied_to(kind, files, tmp_path / kind) as target:
            repository, file = open_repository(target, fixture), tmp_path / "restored.db"
            assert plan(repository).revision > plan(repository).base.revision, kind
            assert_restores(repository, None, answers[-1], file)
            assert_restores(repository, Moment(time=answers[-2]["time"]), answers[-2], file)


@pytest.mark.parametrize("source", ["s3 of 30e420d1", "http"])
def test_deleting_a_copied_backup_deletes_its_log(source, tmp_path):
    files = as_stored_by(source, OLD_REPOSITORY, tmp_path / "source")
    with copied_to("file", files, tmp_path / "copy") as target:
        repository = open_repository(target, OLD_REPOSITORY)
        oldest, *others = sorted(backup.name for backup in repository.catalogue().backups)
        repository.delete(oldest)
    left = " ".join(files_in(tmp_path / "copy"))
    assert oldest not in left
    assert all(f"{name}.log" in left for name in others)


def test_an_earlier_versions_backup_needs_its_log_if_the_log_was_running(tmp_path):
    """This is a copy of only the cluster's folder of a bucket."""
    shutil.copytree(OLD_REPOSITORY, tmp_path / "copy", ignore=shutil.ignore_patterns("*.log"))
    repository = open_repository(DirectoryTarget(tmp_path / "copy/shop"), OLD_REPOSITORY)
    view = RepositoryView(repository.catalogue(), repository.log)
    followed = next(backup for backup in view.catalogue.backups if backup.is_followed)
    with pytest.raises(LogBroken, match=r"CLUSTER\.logs/"):
        plan_restore(view, Request(source=Source(name=followed.name, at=Moment())))


def test_a_copy_without_its_log_restores_only_with_consent(tmp_path):
    shutil.copytree(
        COMPRESSED_REPOSITORY / "shop",
        tmp_path / "shop",
        ignore=shutil.ignore_patterns("*.seg", "*.begun", "*.hash"),
    )
    target = DirectoryTarget(tmp_path / "shop")
    repository = open_repository(target, COMPRESSED_REPOSITORY)
    with pytest.raises(LogBroken, match=r"\.log/\*\.seg is missing, so later writes") as raised:
        plan(repository)
    with pytest.raises(LogBroken):
        try_reading(target, repository.catalogue(), "successor")
    newest = repository.catalogue().backups[0]
    assert raised.value.last_good_revision == newest.revision
    # The operator names that revision, or -older skips what is damaged.
    assert plan(repository, Moment(revision=newest.revision)).base == newest
    assert plan(repository, refused=(raised.value.name,)).base == newest


def test_a_backup_with_no_segment_after_it_has_lost_nothing(tmp_path):
    """The scheduler may exit just after it has written the manifest."""
    shutil.copytree(
        COMPRESSED_REPOSITORY, tmp_path / "copy", ignore=shutil.ignore_patterns("*.seg")
    )
    repository = open_repository(DirectoryTarget(tmp_path / "copy/shop"), COMPRESSED_REPOSITORY)
    assert plan(repository).base.has_log
    assert plan(repository).revision == 0


def test_a_segment_that_is_stored_during_a_verification_does_not_seem_missing(tmp_path):
    shutil.copytree(COMPRESSED_REPOSITORY / "shop", tmp_path / "shop")
    late = next(tmp_path.glob("shop/*.log/4-6-*.seg"))
    late.rename(tmp_path / "late")
    config = RepositoryConfig(
        backup_url=tmp_path.as_uri(),
        cluster_name="shop",
        backup_private_key_file=str(COMPRESSED_REPOSITORY / "test-only.key"),
    )
    connection = Client(ClientConfig(admin="127.0.0.1:1")).connection  # it is never asked
    choose = partial(select, connection, Location(config), late.parent.stem, None)
    selection = choose(snapshot_alone=True)
    verify_snapshot(selection)
    (tmp_path / "late").rename(late)
    assert verify_log(selection) is None
    assert verify_log(choose(snapshot_alone=True)) == 6
