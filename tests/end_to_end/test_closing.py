"""A move to another data centre, as docs/disaster-recovery.md describes it, with TLS and users."""

from __future__ import annotations

import itertools
import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.adapters.certificates.identity import of_files
from etcdmesos.certificates.contents import members_name
from tests import real_zookeeper
from tests.end_to_end.commands import run
from tests.end_to_end.operators import token_file
from tests.end_to_end.schedulers import OF_SESSION, Stand, stand
from tests.end_to_end.stand import BIN, etcd_binary, on_each_etcd, until
from tests.end_to_end.writers import AFTER_FAILURE, FAILURES, Writers, connected
from tests.real_etcd import enable_users, etcdctl

ROOT, APP = "root:secret", "app:other"
CTL = str(BIN / "etcd-mesos-ctl")
EXPIRING = b"expiring/"


class Site:
    """A cluster with its own name, CA, path in ZooKeeper, and backup target."""

    def __init__(self, here: Stand, name: str, version: str, *flags: str) -> None:
        self.folder, self.version, self._here = here.folder / name, version, here
        (self.folder / "backups").mkdir(parents=True)
        (self.folder / "root").touch(0o600)
        (self.folder / "root").write_text(ROOT)
        ca = (f"-ca-cert-file={self.folder}/ca.crt", f"-ca-key-file={self.folder}/ca.key")
        run(CTL, "ca", "init", *ca)
        run(CTL, "client-cert", "app", f"-into={self.folder}", *ca)
        files = [str(self.folder / file) for file in ("ca.crt", "app.crt", "app.key")]
        self.who = of_files(*files, members_name(f"etcd-{name}"))
        self.tls = [f"--{x}={y}" for x, y in zip(("cacert", "cert", "key"), files, strict=True)]
        self._flags = (
            f"-cluster-name={name}",
            f"-etcd-bin={etcd_binary(version)}",
            f"-zk-framework-persist={real_zookeeper.shared(1).url(f'/{here.folder.name}-{name}')}",
            OF_SESSION,
            f"-backup-url=file://{self.folder}/backups",
            f"-admin-token-file={token_file(self.folder)}",
            f"-etcd-credentials-file={self.folder}/root",
            "-etcd-option=bcrypt-cost=4",
            "-probe-interval-seconds=2",
            "-backup-drill-interval=0",
            *ca,
            *flags,
        )
        self.start()

    def start(self) -> None:
        self.scheduler = self._here.scheduler(*self._flags, artifact_port=0)

    def ctl(self, *arguments: str) -> Any:
        where = (f"-admin={self.scheduler.admin}", f"-token-file={self.folder}/token")
        return json.loads(run(CTL, *where, "-output=json", *arguments))

    def urls(self) -> list[str]:
        return [member["clientURL"] for member in self.scheduler.stats()["members"]]

    def etcdctl(self, *arguments: str, user: str = ROOT) -> str:
        return etcdctl(self.version, ",".join(self.urls()), *self.tls, *arguments, user=user)

    def client(self) -> Any:
        return connected(self.urls(), ROOT, self.who)

    def keys(self) -> tuple[int, dict[bytes, tuple[Any, ...]]]:
        """Its revision, and all that it has of each key."""
        with self.client() as client:
            found = client.get_all_response()
        about = {x.key: (x.value, x.mod_revision, x.version, x.lease) for x in found.kvs}
        return found.header.revision, about

    def window(self) -> dict[str, Any]:
        windows = self.scheduler.stats()["backups"]["change_log"]["windows"]
        return windows[-1] if windows else {}


@contextmanager
def expiring_leases(site: Site) -> Iterator[None]:
    """Keys are put with the shortest lease, so that some are always about to expire."""
    done = threading.Event()

    def put(client: Any) -> None:
        for number in itertools.count():
            if done.wait(0.05):
                return
            try:
                client.put(EXPIRING + str(number).encode(), "x", lease=client.lease(2))
            except FAILURES:
                done.wait(AFTER_FAILURE)

    with site.client() as client:
        thread = threading.Thread(target=put, args=(client,))
        thread.start()
        try:
            until(lambda: client.get(EXPIRING + b"0")[0], "a key has a lease")
            until(lambda: not client.get(EXPIRING + b"0")[0], "its lease has expired")
            yield
        finally:
            done.set()
            thread.join()


def restored(here: Stand, name: str, old: Site, closed: dict[str, Any]) -> Site:
    """A new site that has the old one's keys, says so, and takes writes."""
    new = Site(
        here, name, old.version, "-cluster-size=1", f"-restore-from={closed['restore_from']}"
    )
    [told] = new.ctl("wait", "healthy", "-timeout=80s")["restores"]
    assert (told["former"], told["revision"]) == ("closed", closed["revision"])
    assert "has every write" in told["text"]
    assert told["text"] in [event["text"] for event in new.ctl("events")["events"]]
    assert any(told["text"] in line for line in new.scheduler.daemon.drain())
    (_, theirs), (_, ours) = old.keys(), new.keys()
    assert ours.items() <= theirs.items()
    assert all(key.startswith(EXPIRING) for key in theirs.keys() - ours.keys())
    new.etcdctl("put", "moved", "yes")
    return new


@on_each_etcd
def test_a_closed_cluster_moves_with_every_write_and_can_be_reopened(
    tmp_path: Path, version: str
) -> None:
    with stand(tmp_path) as here:
        old = Site(here, "east", version)
        old.ctl("wait", "healthy", "-timeout=80s")
        enable_users(version, ",".join(old.urls()), ROOT, *old.tls)
        until(old.window, "the change log has started")
        with Writers(old.urls(), user=ROOT, who=old.who) as writers, expiring_leases(old):
            writers.wait_for(100)
            until(lambda: not old.ctl("close", "-dry-run")["refused"], "it can be closed")
            closed = old.ctl("close")
            assert max(writers.acknowledged).revision <= closed["revision"]

            new = restored(here, "west", old, closed)
            with new.client() as client:
                assert writers.missing(client) == []
            new.scheduler.kill()

            # The next scheduler keeps it closed, and stores users that are changed meanwhile.
            old.scheduler.daemon.end()
            old.start()
            until(lambda: old.scheduler.stats()["phase"] == "closed", "it is still closed")
            old.etcdctl("user", "add", APP)
            old.etcdctl("user", "grant-role", "app", "root")
            until(lambda: old.scheduler.stats()["closure"]["stage"] == "storing", "it is noticed")
            assert old.ctl("close")["revision"] == closed["revision"]
            restored(here, "north", old, closed).etcdctl("put", "by", "app", user=APP)

            revision, keys = old.keys()
            assert revision == closed["revision"]
            assert any(key.startswith(EXPIRING) for key in keys)
            assert [one["name"] for one in old.scheduler.stats()["findings"]] == ["closed"]

            old.ctl("reopen")
            assert not old.window()["closed"]
            assert writers.wait_for(100).revision > closed["revision"]
        old.ctl("wait", "healthy", "-timeout=80s")
        with old.client() as client:
            assert writers.missing(client) == []

        # The command fails, whether or not the scheduler has noticed the target's failure yet.
        (old.folder / "backups").rename(old.folder / "unmounted")
        (old.folder / "backups").touch()
        with pytest.raises(AssertionError, match=r"the backup (target is failing|failed)"):
            old.ctl("close", "-retry-for=1s")
