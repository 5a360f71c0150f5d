"""Backup names, manifests, and the parsing of -backup-url."""

import pytest
from attrs import evolve

from etcdmesos.adapters.backups.catalogue import taken_at
from etcdmesos.adapters.backups.targets.target_url import Access, TargetUrl
from etcdmesos.backups import manifest
from etcdmesos.errors import BadUsage

NAME = manifest.make_backup_name("20261122T204500Z", manifest.origin_of("fw"), 3, 12)

MANIFEST = manifest.Manifest(
    name=NAME,
    cluster="demo",
    cluster_id="1" * 16,
    generation=3,
    member="etcd-2",
    taken_at=1.5,
    revision=9,
    term=4,
    etcd_version="3.5.30",
    size=100,
    sha256="ab",
    tool="test",
)


def test_a_backup_name_contains_its_origin_and_time() -> None:
    """NAME was made for the framework ID "fw" at 20261122T204500Z.

    An origin is a hash of that ID.
    """
    assert manifest.origin_in(NAME) == manifest.origin_of("fw") != manifest.origin_of("other")
    assert taken_at(NAME) == 1795380300.0
    assert manifest.backup_name_of_file(NAME + ".db", ".db") == NAME


@pytest.mark.parametrize("file", ["x.db", "a-b-g1-e1.db", f"../{NAME}.db", f"{NAME}.db.part", ""])
def test_unrelated_files_are_not_taken_for_backups(file: str) -> None:
    assert manifest.backup_name_of_file(file, ".db") == ""


def test_a_backup_name_needs_a_valid_timestamp() -> None:
    with pytest.raises(ValueError, match="not the name of a backup"):
        manifest.make_backup_name("yesterday", manifest.origin_of("fw"), 1, 1)


def test_a_manifest_survives_a_round_trip() -> None:
    assert manifest.decode(manifest.encode(MANIFEST), "demo", NAME) == MANIFEST


def test_unknown_manifest_fields_are_ignored() -> None:
    stored = manifest.encode(MANIFEST).replace(b'"cluster"', b'"added": 1, "cluster"')
    assert manifest.decode(stored, "demo", NAME) == MANIFEST


@pytest.mark.parametrize(
    "stored",
    [
        b"",
        b"[]",
        b"{}",
        manifest.encode(evolve(MANIFEST, cluster="other")),
        manifest.encode(evolve(MANIFEST, name=NAME[:-1] + "3")),
        manifest.encode(MANIFEST).replace(b'"format": 1', b'"format": 2'),
        manifest.encode(evolve(MANIFEST, taken_at=0.0)).replace(
            b'"taken_at": 0.0', b'"taken_at": NaN'
        ),
    ],
)
def test_a_malformed_or_mismatched_manifest_is_refused(stored: bytes) -> None:
    """MANIFEST is valid for the cluster "demo" and NAME.

    Format 2 would need encryption details.
    """
    with pytest.raises(manifest.BadManifest):
        manifest.decode(stored, "demo", NAME)


@pytest.mark.parametrize(
    ("text", "host", "path"),
    [
        ("s3://bucket/a/b/", "bucket", "/a/b"),
        ("s3://bucket", "bucket", ""),
        ("s3://Bucket/A", "Bucket", "/A"),
        ("https://[fd00::1]:8443/etcd", "[fd00::1]:8443", "/etcd"),
        ("hdfs://[fd00::1]/etcd", "[fd00::1]:9870", "/etcd"),
        ("hdfs://nn:50070/etcd", "nn:50070", "/etcd"),
        ("hdfs://nn/etcd", "nn:9870", "/etcd"),
        ("hdfs://me@n1:50070, n2/etcd", "n1:50070,n2:9870", "/etcd"),
        ("https://host/x", "host", "/x"),
        ("file:///var/backups", "", "/var/backups"),
        ("file:///Büro%20%231/50%25%20%3F", "", "/Büro #1/50% ?"),
        ("s3://bucket/100%2541+1", "bucket", "/100%41+1"),
    ],
)
def test_a_target_url_is_parsed_into_host_and_path(text: str, host: str, path: str) -> None:
    url = TargetUrl.parse(text)
    assert (url.host, url.path) == (host, path)
    assert TargetUrl.parse(str(url)) == url


@pytest.mark.parametrize(
    "text",
    [
        "",
        "bucket/x",
        "ftp://h/x",
        "s3:///x",
        "s3://bucket:80/x",
        "file://host/x",
        "file:///",
        "http:///x",
        "http://h/x?planted",
        "http://h:port/x",
        "hdfs://n1,/x",
        "http://h1,h2:80/x",
        "https://user:planted@h/x",
        "https://planted@h/x",
    ],
)
def test_an_invalid_target_url_is_refused_without_showing_secrets(text: str) -> None:
    with pytest.raises(BadUsage) as caught:
        TargetUrl.parse(text)
    assert "planted" not in str(caught.value)


def test_credentials_that_do_not_match_the_scheme_are_refused() -> None:
    """S3 takes one KEY:SECRET, file:// takes no secret, and HTTP takes at most two."""
    for url, secrets in [
        ("s3://b", ("planted",)),
        ("s3://b", ("a:planted", "x")),
        ("file:///x", ("planted",)),
        ("http://h", ("planted", "b", "c")),
    ]:
        with pytest.raises(BadUsage) as caught:
            Access(url=TargetUrl.parse(url), secrets=secrets)
        assert "planted" not in str(caught.value)


def test_the_repr_of_backup_storage_settings_hides_the_credentials() -> None:
    access = Access(url=TargetUrl.parse("s3://b"), secrets=("key:planted",))
    assert "planted" not in repr(access)
