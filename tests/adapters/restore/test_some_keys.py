"""Restoring selected keys into a running etcd, without losing concurrent writes."""

import math
import threading
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from etcdmesos.adapters.etcd import keys as etcd_keys
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.http import GatewayError, Outcome
from etcdmesos.adapters.etcd.keys import KeyClient, put_back
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.backups.keys import Difference, Entry, KeyRestoreOptions, Kind
from etcdmesos.etcd import paging
from tests.support.real_etcd import REQUEST_TIMEOUT, enable_users, etcd_cluster, etcdctl

pytestmark = pytest.mark.real

VERSION = "3.5.30"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Yield a one-member cluster with a low limit on operations per transaction."""
    folder = tmp_path_factory.mktemp("etcd")
    with etcd_cluster(VERSION, 1, folder, "--max-txn-ops=16") as cluster:
        yield cluster


@pytest.fixture
def keys(cluster):
    """Delete all keys, and yield a client."""
    url = cluster.members[0].client_url
    etcdctl(VERSION, url, "del", "", "--prefix")
    with closing(KeyClient([Gateway(url, REQUEST_TIMEOUT)])) as client:
        yield client


def entries(texts, lease=0):
    return [Entry(key=k.encode(), value=v.encode(), lease=lease) for k, v in sorted(texts.items())]


def create_keys(keys, texts):
    assert (
        keys.put_back([Difference(in_backup=entry, in_cluster=None) for entry in entries(texts)])
        == []
    )


def values_below(keys, prefix=b"/"):
    return {entry.key.decode(): entry.value.decode() for entry in keys.read_prefix(prefix)}


def ignore_progress(_outcome):
    """Ignore a progress report."""


def test_deleted_and_changed_keys_are_restored(keys):
    """Of the 500 keys in the backup, 251 were deleted, one was changed, and 248 are the same.

    A key that is newer than the backup is deleted only with `delete_newer`.
    """
    backup = {f"/orders/{n:04}": f"order {n}" for n in range(500)}
    current = {**{k: v for k, v in backup.items() if k > "/orders/0250"}, "/orders/0300": "changed"}
    others = {"/orders/new": "newer", "/others": "not asked for"}
    create_keys(keys, {**current, **others})
    options = KeyRestoreOptions(prefix=b"/orders/")
    dry_run = put_back(
        entries(backup), keys, KeyRestoreOptions(prefix=b"/orders/", dry_run=True), ignore_progress
    )
    assert values_below(keys) == {**current, **others}
    outcome = put_back(entries(backup), keys, options, ignore_progress)
    assert values_below(keys) == {**backup, **others}
    assert outcome == dry_run
    assert outcome.written_counts == {Kind.DELETED: 251, Kind.CHANGED: 1}
    assert (outcome.same, outcome.newer) == (248, 1)
    repeated = put_back(entries(backup), keys, options, ignore_progress)
    assert (repeated.written_counts.total(), repeated.same) == (0, 500)
    put_back(
        entries(backup),
        keys,
        KeyRestoreOptions(prefix=b"/orders/", delete_newer=True),
        ignore_progress,
    )
    assert values_below(keys) == {**backup, "/others": "not asked for"}


def test_concurrent_writes_are_not_overwritten(keys, cluster, monkeypatch):
    """A client writes two keys just before the restore's first transaction.

    /001 has already been read by then, and /030 is on a later page.  `first` lists the skipped
    keys.
    """
    monkeypatch.setattr(paging, "PAGE_KEYS", 10)
    monkeypatch.setattr(paging, "ROUND_PAGES", 1)
    monkeypatch.setattr(etcd_keys, "CONCURRENT_KEYS", 5)
    backup = {f"/{n:03}": "old" for n in range(40)}
    create_keys(keys, dict.fromkeys(backup, "new"))
    original_put_back = keys.put_back

    def put_back_after_a_concurrent_write(batch):
        monkeypatch.setattr(keys, "put_back", original_put_back)
        for key in ("/001", "/030"):
            etcdctl(VERSION, cluster.members[0].client_url, "put", key, "newest")
        return original_put_back(batch)

    monkeypatch.setattr(keys, "put_back", put_back_after_a_concurrent_write)
    outcome = put_back(entries(backup), keys, KeyRestoreOptions(prefix=b"/"), ignore_progress)
    assert outcome.changed_meanwhile.first == [b"/001", b"/030"]
    assert values_below(keys) == {**backup, "/001": "newest", "/030": "newest"}


def test_leased_keys_are_skipped_or_restored_as_the_options_say(keys, cluster):
    """Both keys had lease 7 in the backup, which no longer exists.

    Only /living exists now.  By default, both are skipped.  Without `skip_leased`, /dead is
    restored with no lease.  With `overwrite_leased`, /living is restored with its current one.
    """
    url = cluster.members[0].client_url
    lease = etcdctl(VERSION, url, "lease", "grant", "1000").split()[1]
    etcdctl(VERSION, url, "put", "/living", "new", f"--lease={lease}")
    backup = entries({"/dead": "old", "/living": "old"}, lease=7)
    skipped = put_back(backup, keys, KeyRestoreOptions(prefix=b"/"), ignore_progress)
    assert values_below(keys) == {"/living": "new"}
    assert skipped.skipped.first == [b"/dead", b"/living"]
    options = KeyRestoreOptions(prefix=b"/", skip_leased=False)
    outcome = put_back(backup, keys, options, ignore_progress)
    assert outcome.unleased.first == [b"/dead"]
    assert values_below(keys) == {"/dead": "old", "/living": "new"}
    put_back(backup, keys, KeyRestoreOptions(prefix=b"/", overwrite_leased=True), ignore_progress)
    assert values_below(keys) == {"/dead": "old", "/living": "old"}
    leases = {entry.key: entry.lease for entry in keys.read_prefix(b"/")}
    assert leases == {b"/dead": 0, b"/living": int(lease, 16)}


def test_restoring_a_prefix_skips_keys_that_currently_have_a_lease(keys, cluster):
    """Without their leases, /owner would be overwritten, and /lock deleted like /newer."""
    url = cluster.members[0].client_url
    lease = etcdctl(VERSION, url, "lease", "grant", "1000").split()[1]
    for key in ("/lock", "/owner"):
        etcdctl(VERSION, url, "put", key, "held", f"--lease={lease}")
    create_keys(keys, {"/newer": "1"})
    options = KeyRestoreOptions(prefix=b"/", delete_newer=True)
    outcome = put_back(entries({"/owner": "old"}), keys, options, ignore_progress)
    assert values_below(keys) == {"/lock": "held", "/owner": "held"}
    assert outcome.skipped.first == [b"/lock", b"/owner"]


def test_a_key_that_gains_a_lease_during_the_restore_is_left_unchanged(keys, cluster):
    """`lock` runs after the comparison and before the first write, and leases the key.

    The restore would have overwritten /changed, created /missing and deleted /newer.
    """
    url = cluster.members[0].client_url
    lease = etcdctl(VERSION, url, "lease", "grant", "1000").split()[1]
    create_keys(keys, {"/changed": "held", "/newer": "held"})
    for key, backup in ("/changed", ["/changed"]), ("/missing", ["/missing"]), ("/newer", []):

        def lock(_revision, key=key):
            etcdctl(VERSION, url, "put", key, "held", f"--lease={lease}")

        options = KeyRestoreOptions(prefix=key.encode(), exact=True, delete_newer=True)
        outcome = put_back(
            entries(dict.fromkeys(backup, "old")), keys, options, ignore_progress, lock
        )
        assert outcome.changed_meanwhile.first == [key.encode()]
        assert values_below(keys)[key] == "held"


def test_restoring_keys_succeeds_even_if_a_transactions_response_is_lost(keys, monkeypatch):
    """The transaction is retried, and recognizes its own writes."""
    lost = []

    def call(gateway, path, request, within=None):
        response = original(gateway, path, request, within)
        if path.endswith("txn") and not lost:
            lost.append(response)
            raise GatewayError(Outcome.UNKNOWN, "the connection was cut")
        return response

    original = Gateway.call
    monkeypatch.setattr(Gateway, "call", call)
    outcome = put_back(
        entries({"/a": "1", "/b": "2"}), keys, KeyRestoreOptions(prefix=b"/"), ignore_progress
    )
    assert lost
    assert (outcome.written_counts.total(), outcome.changed_meanwhile.count) == (2, 0)
    assert values_below(keys) == {"/a": "1", "/b": "2"}


def test_a_value_too_large_for_etcd_is_reported_and_the_rest_restored(tmp_path):
    """etcd accepts 10 MiB, so /2 is reported.

    /3 already matches, and /1 and /4 are restored.  The existing values of 7 MiB must be read
    although they exceed the page size.
    """
    mib = 1024 * 1024
    with etcd_cluster(VERSION, 1, tmp_path / "etcd", f"--max-request-bytes={10 * mib}") as cluster:
        keys = KeyClient([Gateway(cluster.members[0].client_url, REQUEST_TIMEOUT)])
        backup = {"/1": "old", "/2": "x" * 12 * mib, "/3": "y" * 7 * mib, "/4": "old"}
        create_keys(keys, {"/3": backup["/3"]})
        create_keys(keys, {"/1": "z" * 7 * mib, "/4": "new"})
        outcome = put_back(entries(backup), keys, KeyRestoreOptions(prefix=b"/"), ignore_progress)
        assert outcome.too_large.first == [b"/2"]
        assert (outcome.same, outcome.written_counts, outcome.changed_meanwhile.count) == (
            1,
            {Kind.CHANGED: 2},
            0,
        )
        assert values_below(keys) == {key: backup[key] for key in ("/1", "/3", "/4")}


def test_a_user_needs_permissions_only_for_the_restored_keys(tmp_path):
    """The user may access only the prefix /orders/ and the key /app.  `exact` leaves out /app-2."""
    with etcd_cluster(VERSION, 1, tmp_path / "etcd") as cluster:
        url = cluster.members[0].client_url
        etcdctl(VERSION, url, "role", "add", "shop")
        grant = "role grant-permission shop readwrite --prefix=true /orders/"
        etcdctl(VERSION, url, *grant.split())
        etcdctl(VERSION, url, "role", "grant-permission", "shop", "readwrite", "/app")
        etcdctl(VERSION, url, "user", "add", "shop:secret")
        etcdctl(VERSION, url, "user", "grant-role", "shop", "shop")
        enable_users(VERSION, url, "root:secret")
        backup, options = entries({"/orders/1": "1"}), KeyRestoreOptions(prefix=b"/orders/")
        with pytest.raises(GatewayError, match="user name is empty"):
            put_back(backup, KeyClient([Gateway(url, REQUEST_TIMEOUT)]), options, ignore_progress)
        keys = KeyClient([Gateway(url, REQUEST_TIMEOUT, EtcdUser(lambda: ("shop", "secret")))])
        assert put_back(backup, keys, options, ignore_progress).written_counts.total() == 1
        backup, options = (
            entries({"/app": "1", "/app-2": "2"}),
            KeyRestoreOptions(prefix=b"/app", exact=True),
        )
        assert put_back(backup, keys, options, ignore_progress).written_counts.total() == 1


def test_reading_and_restoring_large_values_keeps_etcds_responses_near_the_page_size(keys, cluster):
    """This also holds when a transaction finds that its values have grown since they were read.

    `sizes` has the size of each response from etcd.  `put_back` returns the keys that it skips,
    here all, because `stale` claims that they do not exist.
    """
    backup = {f"/{n:03}": "old" for n in range(100)}
    large = "x" * 200_000
    for key in backup:
        create_keys(keys, {key: large})
    with recording_relay(cluster.members[0].client_url) as (url, sizes):
        watched = KeyClient([Gateway(url, REQUEST_TIMEOUT)])
        assert values_below(watched) == dict.fromkeys(backup, large)
        stale = [Difference(in_backup=entry, in_cluster=None) for entry in entries(backup)]
        assert watched.put_back(stale) == stale
    assert sizes[0] < 2 * len(large)
    assert max(sizes) < 1.5 * paging.PAGE_BYTES  # base64 adds a third


def test_reading_keys_resumes_with_a_small_page_after_a_failover(keys, cluster):
    """A large page may be what killed the previous member.

    The first relay dies after two responses.  The second one's first response has one 10 KB value.
    """
    texts = {f"/{n:03}": "x" * 10_000 for n in range(40)}
    create_keys(keys, texts)
    member = cluster.members[0].client_url
    with (
        recording_relay(member, max_responses=2) as (dying, _),
        recording_relay(member) as (other, sizes),
    ):
        assert (
            values_below(
                KeyClient([Gateway(dying, REQUEST_TIMEOUT), Gateway(other, REQUEST_TIMEOUT)])
            )
            == texts
        )
    assert sizes[0] < 20_000


def test_reading_a_prefix_in_many_small_ranges_misses_no_key(keys, monkeypatch):
    monkeypatch.setattr(paging, "PAGE_KEYS", 3)
    texts = {f"/{n * 7}": "" for n in range(200)}
    # "0" is the first key after the prefix "/".
    create_keys(keys, {**texts, "0": "outside"})
    assert [entry.key.decode() for entry in keys.read_prefix(b"/")] == sorted(texts)


@contextmanager
def recording_relay(url, max_responses=math.inf):
    """Relay to the member at `url`.  Yield the relay's URL and a list of the response sizes.

    After `max_responses` responses, the relay closes connections without responding.
    """
    sizes = []

    class Relay(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            if len(sizes) >= max_responses:
                return
            with closing(
                HTTPConnection(url.removeprefix("http://"), timeout=REQUEST_TIMEOUT)
            ) as etcd:
                etcd.request("POST", self.path, body)
                response = etcd.getresponse()
                content = response.read()
            sizes.append(len(content))
            self.send_response_only(response.status)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

    with HTTPServer(("127.0.0.1", 0), Relay) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", sizes
        finally:
            server.shutdown()
            thread.join()


def test_a_read_has_one_revision_while_clients_add_and_delete_keys(keys, cluster):
    texts = {f"/orders/{n:04}": "old" for n in range(300)}
    create_keys(keys, texts)
    found = {}
    for number, entry in enumerate(keys.read_prefix(b"/orders/")):
        found[entry.key.decode()] = entry.value.decode()
        create_keys(keys, {f"/orders/{1000 + number}": "new"})
        if number == 0:
            etcdctl(VERSION, cluster.members[0].client_url, "del", "/orders/02", "--prefix")
        assert number < len(texts)
    assert found == texts


def test_a_read_survives_a_compaction(keys, cluster):
    texts = {f"/orders/{n:04}": "old" for n in range(300)}
    create_keys(keys, texts)
    found = []
    for entry in keys.read_prefix(b"/orders/"):
        found.append(entry.key.decode())
        if len(found) in (1, 20):
            create_keys(keys, {f"/orders/9{len(found)}{n:02}": "new" for n in range(33)})
            etcdctl(VERSION, cluster.members[0].client_url, "compact", str(keys.revision(b"/")))
    assert found[:300] == sorted(texts)
    assert len(found) == len(set(found)) > 300
