"""Encrypted backups of a real cluster, by the built executables."""

from __future__ import annotations

import hashlib
import json
import subprocess
from pathlib import Path

import pytest

from tests.cli.ctl.operating import without_ages
from tests.end_to_end.clusters import Cluster
from tests.end_to_end.json_api import call, keys, put, to_base64
from tests.end_to_end.restores import (
    WRITTEN,
    assert_data_restored,
    cluster_with_keys,
    last_logged_revision,
    other_framework_flags,
    wait_for_restore,
)
from tests.end_to_end.schedulers import VERSION, healthy, stand
from tests.end_to_end.stand import destroy, until
from tests.support.age_keys import Key, age, needs_age
from tests.support.fetching import released_executables
from tests.support.real_etcd import binary

KEY, SPARE, WRONG = Key.new(), Key.new(), Key.new()
PUBLIC = (f"-backup-public-key={KEY.public}", f"-backup-public-key={SPARE.public}")
PLAINTEXT = b"value-7"
NEEDS_KEY = f"is encrypted and needs a private key for {KEY.public} or {SPARE.public}"


@needs_age
def test_encrypted_backups_are_read_and_restored_only_with_a_private_key(tmp_path: Path) -> None:
    """The scheduler starts with public keys alone.  Its successor has only a private key, and
    keeps encrypting."""
    with cluster_with_keys(tmp_path, *PUBLIC, size=1) as here:
        name = here.back_up()
        stored = tmp_path / "backups" / "mycluster" / f"{name}.db"
        files = filter(Path.is_file, stored.parent.rglob("[!.]*"))
        assert not [one for one in files if PLAINTEXT in one.read_bytes()]
        snapshot = age("-d", "-i", SPARE.saved(tmp_path / "spare"), stored)
        assert PLAINTEXT in snapshot
        assert hashlib.sha256(snapshot).hexdigest() in stored.with_suffix(".json").read_text()
        _read_by_ctl(here, stored, snapshot)

        before = here.stats()
        refused = here.ctl("restore", "-over-living", "-older", "-wait", status=1)
        assert f"{name} {NEEDS_KEY}: start the scheduler with -backup-private-key-file" in refused
        assert here.healthy()["cluster_id"] == before["cluster_id"]

        given = f"-backup-private-key-file={WRONG.saved(tmp_path / 'key')}"
        here.flags = tuple(flag for flag in here.flags if flag not in PUBLIC)
        here.restart_scheduler(given)
        url = here.healthy()["members"][0]["clientURL"]
        assert f"set {' '.join(PUBLIC)}, or" in here.ctl("status")
        here.back_up()
        put(url, "key-7", PLAINTEXT.decode())
        last = int(call(url, "/v3/maintenance/status", {})["header"]["revision"])
        until(lambda: last_logged_revision(here) >= last, "the change log has the last write")
        name = here.backups()["newest"]["name"]
        files = [*stored.parent.glob("[!.]*.db"), *stored.parent.rglob("[!.]*.seg")]
        assert all(file.read_bytes().startswith(b"age-encryption.org") for file in files)
        here.lose()
        refused = here.ctl("restore", "-older", "-wait", status=1)
        assert f"{name} {NEEDS_KEY}: add it to -backup-private-key-file" in refused
        KEY.saved(tmp_path / "key")
        here.ctl("restore", "-wait")
        assert wait_for_restore(here, before)["source"] == name
        shown = "\n".join((*here.scheduler.daemon.drain(), here.ctl("events")))
        assert not [one for one in (KEY.private, WRONG.private, "/backup/") if one in shown]
        assert "without TLS: run" not in shown

        # A copy of the file, without its manifest, starts another cluster.
        copy = tmp_path / "saved.age"
        copy.write_bytes(stored.read_bytes())
        flags = (
            *here.flags,
            *other_framework_flags(tmp_path, 2),
            given,
            f"-restore-from=file://{copy}",
        )
        said = healthy(here.stand.scheduler(*flags, artifact_port=0))
        assert_data_restored(said["members"][0]["clientURL"], said["restores"][-1])


def _read_by_ctl(here: Cluster, stored: Path, snapshot: bytes) -> None:
    folder = here.stand.folder
    right = f"-backup-private-key-file={KEY.saved(folder / 'right')}"
    wrong = f"-backup-private-key-file={WRONG.saved(folder / 'wrong')}"
    listed = here.ctl("backup", "list")
    assert [line.split()[-1] for line in listed.splitlines()][:2] == ["ENCRYPTED", "yes"]
    place = (f"-backup-url=file://{folder}/backups", "-cluster-name=mycluster")
    assert without_ages(here.ctl("backup", "list", *place)) == without_ages(listed)
    url = here.stats()["members"][0]["clientURL"]
    for words, said in (
        (("backup", "verify"), "is complete and undamaged"),
        (("backup", "verify", "-restore", f"-etcd-bin={binary(VERSION)}"), "is good: 20 keys"),
        (("backup", "fetch", f"-to={folder}/fetched.db"), "fetched.db"),
        (("restore", "-prefix=key-7"), "put back: 1 deleted key,"),
        (("restore", f"file://{stored}", "-prefix=key-7"), "put back: 1 deleted key,"),
    ):
        if words[0] == "restore":
            call(url, "/v3/kv/deleterange", {"key": to_base64("key-7")})
        for given in ((), (wrong,)):
            error = here.ctl(*words, *given, status=1).splitlines()[-1]
            assert "is encrypted and needs a private key" in error
        assert said in here.ctl(*words, right)
    assert (folder / "fetched.db").read_bytes() == snapshot
    assert keys(url, "key-") == WRITTEN


@pytest.mark.long
def test_the_backup_of_the_surviving_member_after_quorum_loss_is_encrypted(tmp_path: Path) -> None:
    with cluster_with_keys(tmp_path, *PUBLIC) as here:
        here.back_up()
        # A snapshot that equals the last backup is not sent again.
        urls = {one["name"]: one["clientURL"] for one in here.stats()["members"]}
        put(urls["etcd-1"], "later", "write")
        destroy(tmp_path, "etcd-2", "etcd-3")

        def of_survivors() -> list[Path]:
            found = (tmp_path / "backups").rglob("*.json")
            return [one for one in found if json.loads(one.read_text())["survivor"]]

        [manifest] = until(of_survivors, "the survivor's backup")
        assert PLAINTEXT not in manifest.with_suffix(".db").read_bytes()
        given = f"-backup-private-key-file={KEY.saved(tmp_path / 'key')}"
        assert "undamaged" in here.ctl("backup", "verify", manifest.stem, given)


def test_backups_from_old_executors_are_encrypted_and_an_old_ctl_ignores_them(tmp_path) -> None:
    folder = tmp_path / "backups" / "mycluster"
    flags = ("-cluster-size=1", f"-backup-url=file://{folder.parent}")
    with stand(tmp_path, "-agents=1") as here:
        released = here.scheduler(*flags[:1], executables=released_executables())
        healthy(released)
        released.kill()
        scheduler = here.scheduler(*flags, *PUBLIC)
        [manifest] = until(lambda: list(folder.glob("*.json")), "a backup that counts")
        scheduler.daemon.wait_for_part("sends its snapshot without TLS")
    assert manifest.with_suffix(".db").read_bytes().startswith(b"age-encryption.org/v1\n")
    fetch = ("backup", "fetch", f"-to={tmp_path}/x.db", flags[1], "-cluster-name=mycluster")
    done = subprocess.run(
        [released_executables() / "etcd-mesos-ctl", *fetch], capture_output=True, text=True
    )
    assert (done.returncode, "there is no backup" in done.stderr) == (1, True), done.stderr
