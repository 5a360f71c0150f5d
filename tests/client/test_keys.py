"""Key restores and lost writes, with a real etcd."""

from contextlib import closing
from functools import partial

import pytest

from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.client.admin import Client, ClientConfig
from etcdmesos.client.errors import KeyRestoreFailed
from etcdmesos.client.key_restore import plan_key_restore
from etcdmesos.client.keys import KeysConfig
from etcdmesos.client.lost_writes import plan_lost_writes
from etcdmesos.errors import BadUsage
from tests.adapters.locator.servers import Server
from tests.client import manual
from tests.support.real_etcd import etcd_cluster, etcdctl

pytestmark = pytest.mark.real

VERSION = "3.5.30"
KEYS_BEFORE_RESTORE = {"/orders/2": "new"}


class EtcdWithSnapshot:
    """An etcd, and a snapshot of three keys that serves as a backup and as a former member."""

    def __init__(self, url, folder):
        self.etcdctl = partial(etcdctl, VERSION, url)
        self.snapshot = folder / "monday.db"
        for key in ("/orders/1", "/orders/2", "/other"):
            self.etcdctl("put", key, "old")
        self.etcdctl("snapshot", "save", str(self.snapshot))
        leftover = {"member": "old", "revision": 4, "base_revision": 1}
        self.status = {
            "role": "leader",
            "why": "",
            "members": [{"name": "new", "client_url": url, "serving": True}],
            "leftovers": [{**leftover, "backup": f"file://{self.snapshot}"}],
        }

    def contents(self):
        words = self.etcdctl("get", "/", "--prefix").split()
        return dict(zip(words[::2], words[1::2], strict=True))


@pytest.fixture(scope="module")
def etcd_site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("site")
    with etcd_cluster(VERSION, 1, folder / "etcd") as etcd:
        yield EtcdWithSnapshot(etcd.members[0].client_url, folder)


@pytest.fixture
def client(etcd_site):
    etcd_site.etcdctl("del", "/", "--prefix")
    etcd_site.etcdctl("put", "/orders/2", "new")
    with closing(Server({"/stats": etcd_site.status, "/v1/status": etcd_site.status})) as scheduler:
        yield Client(ClientConfig(admin=scheduler.address))


@manual.both_versions
def test_the_manuals_example_code_restores_the_keys_under_a_prefix(
    released, etcd_site, client, capsys
):
    """The snapshot has /orders/1, /orders/2 and /other as "old", and etcd has only /orders/2.

    The example in docs/library/client.md restores /orders/, and prints the created and the
    overwritten keys.  This scheduler takes no backups, so the example needs the changelog's step.
    """
    example = manual.examples(released)["restore_keys"]
    example = example.replace("/backups/monday.db", str(etcd_site.snapshot))
    with pytest.raises(KeyRestoreFailed, match="no key was changed"):
        manual.run(example, client=client)
    assert etcd_site.contents() == KEYS_BEFORE_RESTORE
    example = example.replace("apply()", "apply(without_backup=True)")
    result = manual.run(example, client=client)["result"]
    assert capsys.readouterr() == ("(b'/orders/1',) (b'/orders/2',)\n", "")
    assert etcd_site.contents() == {"/orders/1": "old", "/orders/2": "old"}
    assert result.backup_before is None


@manual.both_versions
def test_the_manuals_example_code_recovers_lost_writes(released, etcd_site, client, capsys):
    """The former member "old" has /orders/1 and /orders/2, and etcd has a newer /orders/2.

    The example in docs/library/client.md prints whether each key has changed since, and puts back
    only the unchanged one.
    """
    result = manual.run(manual.examples(released)["lost_writes"], client=client)["recovered"]
    assert capsys.readouterr() == ("old b'/orders/1' False\nold b'/orders/2' True\n", "")
    assert etcd_site.contents() == {"/orders/1": "old", "/orders/2": "new"}
    assert result.changed_since.first == (b"/orders/2",)


@pytest.mark.parametrize("source", ["backup", "former member"])
def test_a_lock_comes_back_only_if_it_is_named(etcd_site, client, tmp_path, source):
    """The snapshot has /jobs/lock with a lease, and /jobs/config.  etcd has neither."""
    lease = etcd_site.etcdctl("lease", "grant", "1000").split()[1]
    etcd_site.etcdctl("put", "/jobs/lock", "held", f"--lease={lease}")
    etcd_site.etcdctl("put", "/jobs/config", "good")
    etcd_site.etcdctl("snapshot", "save", str(snapshot := tmp_path / "jobs.db"))

    def restore(key=None, **options):
        etcd_site.etcdctl("del", "/", "--prefix")
        options["prefix"] = "" if key else "/jobs/"
        if source == "backup":
            planning = plan_key_restore(client, f"file://{snapshot}", key=key, **options)
        else:
            options |= {"keys": key and [key], "snapshot": snapshot, "overwrite": True}
            planning = plan_lost_writes(client, "old", **options)
        with planning as plan:
            result = plan.apply(**({"without_backup": True} if source == "backup" else {}))
            return result.skipped_leased.first, set(etcd_site.contents())

    assert restore() == ((b"/jobs/lock",), {"/jobs/config"})
    assert restore("/jobs/lock") == ((), {"/jobs/lock"})
    assert restore("/jobs/lock", skip_leased=True) == ((b"/jobs/lock",), set())
    assert restore(skip_leased=False) == ((), {"/jobs/config", "/jobs/lock"})


def test_a_restore_with_an_empty_key_list_or_prefix_changes_no_keys(etcd_site, client):
    """An empty selection must not mean all keys, although the snapshot has keys to restore."""
    with plan_lost_writes(client, keys=[], overwrite=True) as plan:
        plan.apply()
    for selection in ({}, {"prefix": ""}, {"key": b""}):
        with pytest.raises(BadUsage), plan_key_restore(client, **selection):
            pass
    assert etcd_site.contents() == KEYS_BEFORE_RESTORE


@pytest.mark.parametrize("mistake", ["file:///backups", DirectoryTarget])
def test_a_backup_target_of_the_wrong_type_is_refused(mistake):
    with pytest.raises(BadUsage, match="must be a Target object"):
        KeysConfig(backup_target=mistake)


def test_a_key_written_between_planning_and_applying_a_restore_is_not_overwritten(
    etcd_site, client
):
    """The plan would put back a former member's /orders/2, but a client writes that key first."""
    with plan_lost_writes(client, keys=["/orders/2"], overwrite=True) as plan:
        result = plan.apply(before_writing=lambda _: etcd_site.etcdctl("put", "/orders/2", "newer"))
    assert result.changed_meanwhile.first == (b"/orders/2",)
    assert etcd_site.contents() == {"/orders/2": "newer"}


def test_a_key_restore_deletes_its_temporary_files_after_an_exception(etcd_site, client, tmp_path):
    source, config = f"file://{etcd_site.snapshot}", KeysConfig(work_dir=str(tmp_path))
    planning = plan_key_restore(client, source, prefix="/", at=2, config=config)
    with pytest.raises(FileNotFoundError), planning as plan:
        (tmp_path / "missing").read_text()  # any error inside the block
    assert not list(tmp_path.iterdir())
    with pytest.raises(BadUsage, match="only inside its with block"):
        plan.apply()
    assert etcd_site.contents() == KEYS_BEFORE_RESTORE
