"""S3 as it is in the field: other servers, buckets with rules of their own, busy stores."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.target import Target, TargetFailed
from etcdmesos.adapters.backups.targets import s3
from etcdmesos.adapters.backups.targets.target_url import Access
from etcdmesos.adapters.backups.upload import UploadFailed, send
from etcdmesos.backups.manifest import origin_of
from etcdmesos.protocol.orders import UploadTarget
from tests.adapters.backups.places import CLUSTER, LIMITS, access, snapshot_like, target_of
from tests.adapters.backups.places import with_a_bucket as store
from tests.adapters.backups.s3_front import NO_CHECKSUM, S3Front, s3_front
from tests.adapters.restore.lending import Backups
from tests.support.real_swift import BUCKET, KEY, SECRET

pytestmark = pytest.mark.real

ROOT = Path(__file__).resolve().parents[3]
PART = 5 * 1024 * 1024
"""The least that S3 takes, but for the last one."""
LARGE = snapshot_like(2 * PART + 1000)
NAME = f"20261122T204500Z-{origin_of('framework')}-g1-e1"


@pytest.fixture
def front() -> Iterator[S3Front]:
    with s3_front(store().endpoint) as made:
        yield made


@pytest.fixture
def place(front: S3Front, request: pytest.FixtureRequest) -> Access:
    """A folder of its own, with a space in its name."""
    folder = re.sub(r"\W", "-", request.node.name)
    return access(f"s3://{BUCKET}/a b/{folder}", f"{KEY}:{SECRET}", endpoint=front.endpoint)


@pytest.fixture
def in_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    """What goes in parts at all goes in small ones."""
    monkeypatch.setattr(s3, "ONE_PART_BYTES", PART)
    monkeypatch.setattr(s3, "SMALLEST_PARTS", PART)


def content(target: Target, file: str) -> bytes:
    with target.read(file, seconds=60.0) as blocks:
        return b"".join(blocks)


def sent(way: UploadTarget, snapshot: bytes) -> tuple[str, ...]:
    """As an executor sends it."""
    blocks = (snapshot[at : at + 100_000] for at in range(0, len(snapshot), 100_000))
    return send(blocks, len(snapshot), way, LIMITS)


@pytest.mark.usefixtures("in_parts")
def test_uploads_in_parts_are_ended_without_being_listed(front: S3Front, place: Access) -> None:
    """MinIO lists them by the object's exact name alone.  One that a scheduler has left when it
    died is ended by the next one of its framework, and by no other."""
    target = target_of(place)
    left = target.prepare_upload(f"{NAME}.db", size=len(LARGE), seconds=60.0)
    theirs = NAME.replace(origin_of("framework"), origin_of("another"))
    other = target.prepare_upload(f"{theirs}.db", size=len(LARGE), seconds=60.0)
    next_one = f"{NAME[:-1]}2.db"
    way = target_of(place).prepare_upload(next_one, size=len(LARGE), seconds=60.0)
    target.finish(next_one, way, sent(way, LARGE))
    assert content(target, next_one) == LARGE
    with pytest.raises(UploadFailed, match="NoSuchUpload"):
        sent(left, LARGE)
    target.finish(f"{theirs}.db", other, sent(other, LARGE))
    assert set(target.files()) == {next_one, f"{theirs}.db"}
    assert "s3:ListBucketMultipartUploads" not in {asked.action for asked in front.ways.asked}


@pytest.mark.usefixtures("in_parts")
@pytest.mark.parametrize("size", [1000, len(LARGE)])
def test_a_bucket_with_object_lock_takes_everything(
    front: S3Front, place: Access, size: int
) -> None:
    """Because everything that is put there comes with a checksum."""
    front.ways.object_lock = True
    backups = Backups(target_of(place))
    backups.target.write("x.json", b"{}")
    way = backups.target.prepare_upload(f"{NAME}.db", size=size, seconds=60.0)
    backups.target.finish(f"{NAME}.db", way, sent(way, LARGE[:size]))
    assert content(backups.target, f"{NAME}.db") == LARGE[:size]


@pytest.mark.usefixtures("in_parts")
def test_a_bucket_that_forbids_deletes_takes_large_backups(front: S3Front, place: Access) -> None:
    """Unfinished uploads are still aborted, and what cannot be deleted adds no requests."""
    front.ways.append_only = True
    target, requests = target_of(place), set()
    left = target.prepare_upload(f"{NAME}.db", size=len(LARGE), seconds=60.0)
    files = tuple(f"{NAME}{n}.db" for n in range(3))
    for file in files:
        front.ways.asked.clear()
        way = target.prepare_upload(file, size=len(LARGE), seconds=60.0)
        target.finish(file, way, sent(way, LARGE[:1000]))
        requests.add(len(front.ways.asked))
    assert (target.files(), len(requests)) == (files, 1)
    with pytest.raises(UploadFailed, match="NoSuchUpload"):
        sent(left, LARGE)


def test_a_refusal_says_what_the_store_says(front: S3Front, place: Access) -> None:
    """To the scheduler, and to an executor: the code, the message, and nothing else."""
    target = target_of(place)
    way = target.prepare_upload(f"{NAME}.db", size=1000, seconds=60.0)
    front.ways.object_lock = True
    streamed = UploadTarget(means=way.means, parts=way.parts, part_bytes=1 << 40)
    with pytest.raises(UploadFailed, match=re.escape(f"400 (InvalidRequest: {NO_CHECKSUM})")):
        sent(streamed, snapshot_like(1000))
    wrong = access(f"s3://{BUCKET}-2/x", f"{KEY}:{SECRET}", endpoint=front.endpoint)
    with pytest.raises(TargetFailed, match=r"refused with 404 \(NoSuchBucket: The specified buc"):
        target_of(wrong).files()


@pytest.mark.usefixtures("in_parts")
def test_a_store_that_is_busy_for_a_moment_costs_no_backup(front: S3Front, place: Access) -> None:
    """A part that it has read to its end and refused is sent again, as it was."""
    target = target_of(place)
    way = target.prepare_upload(f"{NAME}.db", size=len(LARGE), seconds=60.0)
    front.ways.busy = 1
    target.finish(f"{NAME}.db", way, sent(way, LARGE))
    assert content(target, f"{NAME}.db") == LARGE


@pytest.mark.usefixtures("in_parts")
def test_a_snapshot_that_turns_out_to_be_bad_is_not_sent_to_its_end(
    front: S3Front, place: Access
) -> None:
    """What was wrong is told, although parts are read while others are sent; and so it is when the
    target refuses one."""
    target = target_of(place)
    way = target.prepare_upload(f"{NAME}.db", size=len(LARGE), seconds=60.0)

    def bad() -> Iterator[bytes]:
        yield LARGE[: 2 * PART]
        raise UploadFailed("it does not match its hash")

    with pytest.raises(UploadFailed, match="its hash"):
        send(bad(), len(LARGE), way, LIMITS)
    target.abandon(f"{NAME}.db", way)
    with pytest.raises(UploadFailed, match="NoSuchUpload"):
        sent(way, LARGE)
    assert target.files() == ()


@pytest.mark.usefixtures("in_parts")
def test_putting_parts_together_may_take_long(front: S3Front, place: Access) -> None:
    """Longer than any other answer."""
    target = target_of(place)
    way = target.prepare_upload(f"{NAME}.db", size=len(LARGE), seconds=60.0)
    tags = sent(way, LARGE)
    front.ways.completing = 11.0
    target.finish(f"{NAME}.db", way, tags)
    assert target.files() == (f"{NAME}.db",)


def test_the_region_is_found_as_the_aws_tools_find_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nobody is asked for it."""
    monkeypatch.setenv("AWS_DEFAULT_REGION", "eu-west-1")
    assert s3.resolve_account("", "", KEY, SECRET).region == "eu-west-1"
    monkeypatch.setenv("AWS_REGION", "eu-central-1")
    found = s3.resolve_account("", "", KEY, SECRET)
    assert (found.region, found.endpoint) == (
        "eu-central-1",
        "https://s3.eu-central-1.amazonaws.com",
    )
    assert s3.resolve_account("", "us-west-2", KEY, SECRET).region == "us-west-2"


def test_a_file_of_the_aws_tools_that_they_cannot_read_is_named(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Notepad's mark at the start is enough for that."""
    saved = tmp_path / "credentials"
    saved.write_text(f"\ufeff[default]\naws_access_key_id={KEY}\naws_secret_access_key={SECRET}\n")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(saved))
    with pytest.raises(TargetFailed, match="byte-order mark") as refused:
        s3.resolve_account("", "", "", "")
    assert str(saved) in str(refused.value)
    assert SECRET not in str(refused.value)


@pytest.mark.usefixtures("in_parts")
def test_the_documented_policy_allows_what_is_asked_and_nothing_more(
    front: S3Front, place: Access
) -> None:
    """In the life of a backup: taken in one part and in several, given up, read, deleted."""
    target = target_of(place)
    for size in (1000, len(LARGE)):
        abandoned = target.prepare_upload("x.db", size=size, seconds=60.0)
        target.abandon("x.db", abandoned)
        made = Backups(target).add(LARGE[:size] if size > PART else snapshot_like(size))
        repository = BackupRepository(target, CLUSTER, lambda: 0.0)
        repository.check(made, seconds=60.0)
        repository.delete(made.name)
    prefix = place.url.path.strip("/")
    allowed = {
        (action, pattern)
        for statement in policy(BUCKET, prefix)
        for action in _listed(statement["Action"])
        for pattern in _patterns(statement)
    }
    asked = set(front.ways.asked)
    for one in asked:
        fits = [pattern for action, pattern in allowed if action == one.action]
        assert any(fnmatchcase(one.key, pattern) for pattern in fits), one
    assert {action for action, _ in allowed} == {one.action for one in asked}
    of_the_key = set(json.loads(documented("kms:"))["Action"])
    assert of_the_key == {needed for one in asked for needed in OF_THE_KEY.get(one.action, ())}


OF_THE_KEY = {
    "s3:PutObject": ("kms:GenerateDataKey", "kms:Decrypt"),
    "s3:GetObject": ("kms:Decrypt",),
}
"""What AWS asks for in a bucket with a KMS key: also to decrypt, as it joins the parts."""


def documented(action: str) -> str:
    """The first policy in docs/reference/backups.md that has actions of that service."""
    text = (ROOT / "docs" / "reference/backups.md").read_text()
    return next(block for block in re.findall(r"```json\n(.*?)```", text, re.S) if action in block)


def policy(bucket: str, prefix: str) -> list[dict[str, object]]:
    """The statements for that bucket and prefix."""
    found = documented("s3:")
    found = found.replace("my-bucket", bucket).replace("etcd/*", f"{prefix}/*")
    statements: list[dict[str, object]] = json.loads(found)["Statement"]
    return statements


def _listed(value: object) -> list[str]:
    return [value] if isinstance(value, str) else list(value)  # type: ignore[call-overload]


def _patterns(statement: dict[str, object]) -> list[str]:
    """Of keys; for a listing, of the prefix that is listed."""
    if "Condition" in statement:
        return _listed(statement["Condition"]["StringLike"]["s3:prefix"])  # type: ignore[index]
    start = f"arn:aws:s3:::{BUCKET}/"
    return [one.removeprefix(start) for one in _listed(statement["Resource"])]
