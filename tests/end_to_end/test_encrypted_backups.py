"""Encrypted backups of a real cluster, by the built executables."""

import hashlib
import json
from pathlib import Path

import pytest

from tests.cli.ctl.operating import without_ages
from tests.end_to_end.clusters import RealCluster
from tests.end_to_end.json_api import call, keys, put, to_base64
from tests.end_to_end.restores import (
    WRITTEN_KEYS,
    assert_data_restored,
    cluster_with_keys,
    last_logged_revision,
    other_framework_flags,
    wait_for_restore,
)
from tests.end_to_end.schedulers import VERSION, wait_until_healthy
from tests.end_to_end.stand import destroy_members, until
from tests.support.age_keys import Key, age, needs_age
from tests.support.real_etcd import binary

KEY, SPARE_KEY, WRONG_KEY = Key.new(), Key.new(), Key.new()
PUBLIC_KEY_FLAGS = (f"-backup-public-key={KEY.public}", f"-backup-public-key={SPARE_KEY.public}")
PLAINTEXT = b"value-7"
NEEDS_KEY = f"is encrypted and needs a private key for {KEY.public} or {SPARE_KEY.public}"


@needs_age
def test_encrypted_backups_are_read_and_restored_only_with_a_private_key(tmp_path: Path) -> None:
    """The scheduler starts with the public keys of KEY and SPARE_KEY, so it cannot restore.

    Its successor has only an unrelated private key, and keeps encrypting.  The restore works once
    the key file holds KEY.  PLAINTEXT is one of the values in the cluster.
    """
    with cluster_with_keys(tmp_path, *PUBLIC_KEY_FLAGS, size=1) as cluster:
        name = cluster.back_up()
        stored = tmp_path / "backups" / "mycluster" / f"{name}.db"
        files = filter(Path.is_file, stored.parent.rglob("[!.]*"))
        assert not [path for path in files if PLAINTEXT in path.read_bytes()]
        snapshot = age("-d", "-i", SPARE_KEY.saved(tmp_path / "spare"), stored)
        assert PLAINTEXT in snapshot
        assert hashlib.sha256(snapshot).hexdigest() in stored.with_suffix(".json").read_text()
        _assert_ctl_needs_the_private_key(cluster, stored, snapshot)

        before = cluster.stats()
        error = cluster.ctl("restore", "-over-living", "-older", "-wait", status=1)
        assert f"{name} {NEEDS_KEY}: start the scheduler with -backup-private-key-file" in error
        assert cluster.wait_until_healthy()["cluster_id"] == before["cluster_id"]

        key_flag = f"-backup-private-key-file={WRONG_KEY.saved(tmp_path / 'key')}"
        cluster.flags = tuple(flag for flag in cluster.flags if flag not in PUBLIC_KEY_FLAGS)
        cluster.restart_scheduler(key_flag)
        url = cluster.wait_until_healthy()["members"][0]["clientURL"]
        settings = cluster.ctl("config", "export")
        assert KEY.public in settings
        assert SPARE_KEY.public in settings
        cluster.back_up()
        put(url, "key-7", PLAINTEXT.decode())
        last = int(call(url, "/v3/maintenance/status", {})["header"]["revision"])
        until(lambda: last_logged_revision(cluster) >= last, "the change log has the last write")
        name = cluster.backups()["newest"]["name"]
        files = [*stored.parent.glob("[!.]*.db"), *stored.parent.rglob("[!.]*.seg")]
        assert all(file.read_bytes().startswith(b"age-encryption.org") for file in files)
        cluster.destroy_all_members()
        error = cluster.ctl("restore", "-older", "-wait", status=1)
        assert f"{name} {NEEDS_KEY}: add it to -backup-private-key-file" in error
        KEY.saved(tmp_path / "key")
        cluster.ctl("restore", "-wait")
        assert wait_for_restore(cluster, before)["source"] == name
        output = "\n".join((*cluster.scheduler.daemon.drain(), cluster.ctl("events")))
        assert not [text for text in (KEY.private, WRONG_KEY.private, "/backup/") if text in output]
        assert "without TLS: run" not in output

        # A copy of the file, without its manifest, starts another cluster.
        copy = tmp_path / "saved.age"
        copy.write_bytes(stored.read_bytes())
        flags = (
            *cluster.flags,
            *other_framework_flags(tmp_path, 2),
            key_flag,
            f"-restore-from=file://{copy}",
        )
        stats = wait_until_healthy(cluster.stand.start_scheduler(*flags, artifact_port=0))
        assert_data_restored(stats["members"][0]["clientURL"], stats["restores"][-1])


def _assert_ctl_needs_the_private_key(cluster: RealCluster, stored: Path, snapshot: bytes) -> None:
    folder = cluster.stand.folder
    right_key = f"-backup-private-key-file={KEY.saved(folder / 'right')}"
    wrong_key = f"-backup-private-key-file={WRONG_KEY.saved(folder / 'wrong')}"
    listed = cluster.ctl("backup", "list")
    assert [line.split()[-1] for line in listed.splitlines()][:2] == ["ENCRYPTED", "yes"]
    target_flags = (f"-backup-url=file://{folder}/backups", "-cluster-name=mycluster")
    assert without_ages(cluster.ctl("backup", "list", *target_flags)) == without_ages(listed)
    url = cluster.stats()["members"][0]["clientURL"]
    for arguments, expected in (
        (("backup", "verify"), "is complete and undamaged"),
        (("backup", "verify", "-restore", f"-etcd-bin={binary(VERSION)}"), "is good: 20 keys"),
        (("backup", "fetch", f"-to={folder}/fetched.db"), "fetched.db"),
        (("restore", "-prefix=key-7"), "put back: 1 deleted key,"),
        (("restore", f"file://{stored}", "-prefix=key-7"), "put back: 1 deleted key,"),
    ):
        if arguments[0] == "restore":
            call(url, "/v3/kv/deleterange", {"key": to_base64("key-7")})
        for key_flags in ((), (wrong_key,)):
            error = cluster.ctl(*arguments, *key_flags, status=1).splitlines()[-1]
            assert "is encrypted and needs a private key" in error
        assert expected in cluster.ctl(*arguments, right_key)
    assert (folder / "fetched.db").read_bytes() == snapshot
    assert keys(url, "key-") == WRITTEN_KEYS


@pytest.mark.long
def test_the_backup_of_the_surviving_member_after_quorum_loss_is_encrypted(tmp_path: Path) -> None:
    """The reseed uploads the survivor's snapshot.

    PLAINTEXT is one of the values in that snapshot.
    """
    with cluster_with_keys(tmp_path, *PUBLIC_KEY_FLAGS) as cluster:
        cluster.back_up()
        # A snapshot that equals the last backup is not sent again.
        urls = {member["name"]: member["clientURL"] for member in cluster.stats()["members"]}
        put(urls["etcd-1"], "later", "write")
        destroy_members(tmp_path, "etcd-2", "etcd-3")

        def survivor_manifests() -> list[Path]:
            files = (tmp_path / "backups").rglob("*.json")
            return [file for file in files if json.loads(file.read_text())["survivor"]]

        [manifest] = until(survivor_manifests, "the survivor's backup")
        assert PLAINTEXT not in manifest.with_suffix(".db").read_bytes()
        key_flag = f"-backup-private-key-file={KEY.saved(tmp_path / 'key')}"
        assert "undamaged" in cluster.ctl("backup", "verify", manifest.stem, key_flag)
