"""S3 in production setups: other servers, buckets with special rules, and busy stores."""

import json
import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.target import TargetFailed
from etcdmesos.adapters.backups.targets import s3
from etcdmesos.adapters.backups.targets.target_url import Access
from etcdmesos.adapters.backups.upload import UploadFailed, send
from etcdmesos.backups.manifest import origin_of
from etcdmesos.protocol.orders import UploadTarget
from tests.adapters.backups.places import (
    CLUSTER,
    LIMITS,
    access,
    read_file,
    snapshot_like,
    swift_with_bucket,
    target_of,
)
from tests.adapters.backups.s3_front import NO_CHECKSUM, S3Front, s3_front
from tests.adapters.restore.restore_harness import BackupCreator
from tests.support.real_swift import BUCKET, KEY, SECRET

pytestmark = pytest.mark.real

ROOT = Path(__file__).resolve().parents[3]
PART = 5 * 1024 * 1024
"""The smallest part size that S3 accepts, except for the last part."""
LARGE = snapshot_like(2 * PART + 1000)
NAME = f"20261122T204500Z-{origin_of('framework')}-g1-e1"


@pytest.fixture
def front() -> Iterator[S3Front]:
    with s3_front(swift_with_bucket().endpoint) as front:
        yield front


@pytest.fixture
def place(front: S3Front, request: pytest.FixtureRequest) -> Access:
    """Return access to a folder for this test, with a space in its path."""
    folder = re.sub(r"\W", "-", request.node.name)
    return access(f"s3://{BUCKET}/a b/{folder}", f"{KEY}:{SECRET}", endpoint=front.endpoint)


@pytest.fixture
def small_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make multipart uploads start at the smallest size and use the smallest parts."""
    monkeypatch.setattr(s3, "ONE_PART_BYTES", PART)
    monkeypatch.setattr(s3, "SMALLEST_PARTS", PART)


def send_snapshot(upload: UploadTarget, snapshot: bytes) -> tuple[str, ...]:
    """Upload `snapshot` as an executor does, and return the ETags."""
    blocks = (snapshot[at : at + 100_000] for at in range(0, len(snapshot), 100_000))
    return send(blocks, len(snapshot), upload, LIMITS)


@pytest.mark.usefixtures("small_parts")
def test_stale_multipart_uploads_are_aborted_without_listing_uploads(
    front: S3Front, place: Access
) -> None:
    """MinIO lists uploads only by the object's exact name.

    An upload that a dead scheduler left behind is aborted by the next scheduler of the same
    framework, and by no other.
    """
    target = target_of(place)
    stale = target.prepare_upload(f"{NAME}.db", size=len(LARGE), seconds=60.0)
    foreign_name = NAME.replace(origin_of("framework"), origin_of("another"))
    foreign_upload = target.prepare_upload(f"{foreign_name}.db", size=len(LARGE), seconds=60.0)
    # NAME ends in the scheduler's epoch, so this is a backup by the next scheduler.
    next_file = f"{NAME[:-1]}2.db"
    upload = target_of(place).prepare_upload(next_file, size=len(LARGE), seconds=60.0)
    target.finish(next_file, upload, send_snapshot(upload, LARGE))
    assert read_file(target, next_file) == LARGE
    with pytest.raises(UploadFailed, match="NoSuchUpload"):
        send_snapshot(stale, LARGE)
    target.finish(f"{foreign_name}.db", foreign_upload, send_snapshot(foreign_upload, LARGE))
    assert set(target.files()) == {next_file, f"{foreign_name}.db"}
    assert "s3:ListBucketMultipartUploads" not in {
        request.action for request in front.quirks.requests
    }


@pytest.mark.usefixtures("small_parts")
@pytest.mark.parametrize("size", [1000, len(LARGE)])
def test_a_bucket_with_object_lock_accepts_all_uploads(
    front: S3Front, place: Access, size: int
) -> None:
    """Object Lock requires a checksum on every PUT."""
    front.quirks.object_lock = True
    backups = BackupCreator(target_of(place))
    backups.target.write("x.json", b"{}")
    upload = backups.target.prepare_upload(f"{NAME}.db", size=size, seconds=60.0)
    backups.target.finish(f"{NAME}.db", upload, send_snapshot(upload, LARGE[:size]))
    assert read_file(backups.target, f"{NAME}.db") == LARGE[:size]


@pytest.mark.usefixtures("small_parts")
def test_multipart_uploads_succeed_in_a_bucket_that_forbids_deletes(
    front: S3Front, place: Access
) -> None:
    """Unfinished uploads are still aborted, and undeletable files add no requests.

    Every backup needs the same number of requests, however many came before it.
    """
    front.quirks.append_only = True
    target, request_counts = target_of(place), set()
    stale = target.prepare_upload(f"{NAME}.db", size=len(LARGE), seconds=60.0)
    files = tuple(f"{NAME}{n}.db" for n in range(3))
    for file in files:
        front.quirks.requests.clear()
        upload = target.prepare_upload(file, size=len(LARGE), seconds=60.0)
        target.finish(file, upload, send_snapshot(upload, LARGE[:1000]))
        request_counts.add(len(front.quirks.requests))
    assert (target.files(), len(request_counts)) == (files, 1)
    with pytest.raises(UploadFailed, match="NoSuchUpload"):
        send_snapshot(stale, LARGE)


def test_errors_include_the_stores_code_and_message(front: S3Front, place: Access) -> None:
    """This holds for the scheduler and for an executor."""
    target = target_of(place)
    upload = target.prepare_upload(f"{NAME}.db", size=1000, seconds=60.0)
    front.quirks.object_lock = True
    # Such a large part is streamed without a checksum, which Object Lock rejects.
    streamed = UploadTarget(means=upload.means, parts=upload.parts, part_bytes=1 << 40)
    with pytest.raises(UploadFailed, match=re.escape(f"400 (InvalidRequest: {NO_CHECKSUM})")):
        send_snapshot(streamed, snapshot_like(1000))
    wrong = access(f"s3://{BUCKET}-2/x", f"{KEY}:{SECRET}", endpoint=front.endpoint)
    with pytest.raises(TargetFailed, match=r"refused with 404 \(NoSuchBucket: The specified buc"):
        target_of(wrong).files()


@pytest.mark.usefixtures("small_parts")
def test_a_part_refused_by_a_busy_store_is_sent_again(front: S3Front, place: Access) -> None:
    target = target_of(place)
    upload = target.prepare_upload(f"{NAME}.db", size=len(LARGE), seconds=60.0)
    front.quirks.puts_to_refuse = 1
    target.finish(f"{NAME}.db", upload, send_snapshot(upload, LARGE))
    assert read_file(target, f"{NAME}.db") == LARGE


@pytest.mark.usefixtures("small_parts")
def test_a_bad_snapshot_or_a_refused_part_stops_a_multipart_upload(
    front: S3Front, place: Access
) -> None:
    """The error names the cause, although parts are read while others are being sent."""
    target = target_of(place)
    upload = target.prepare_upload(f"{NAME}.db", size=len(LARGE), seconds=60.0)

    def bad_blocks() -> Iterator[bytes]:
        yield LARGE[: 2 * PART]
        raise UploadFailed("it does not match its hash")

    with pytest.raises(UploadFailed, match="its hash"):
        send(bad_blocks(), len(LARGE), upload, LIMITS)
    # Once the upload is aborted, S3 refuses further parts.
    target.abandon(f"{NAME}.db", upload)
    with pytest.raises(UploadFailed, match="NoSuchUpload"):
        send_snapshot(upload, LARGE)
    assert target.files() == ()


@pytest.mark.usefixtures("small_parts")
def test_completing_a_multipart_upload_may_exceed_the_usual_timeout(
    front: S3Front, place: Access
) -> None:
    """S3 is silent for 11 s while it joins the parts, which would time out an ordinary request."""
    target = target_of(place)
    upload = target.prepare_upload(f"{NAME}.db", size=len(LARGE), seconds=60.0)
    tags = send_snapshot(upload, LARGE)
    front.quirks.completion_delay = 11.0
    target.finish(f"{NAME}.db", upload, tags)
    assert target.files() == (f"{NAME}.db",)


def test_the_region_is_found_as_the_aws_tools_find_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """The second argument is a configured region.

    It beats AWS_REGION, and then AWS_DEFAULT_REGION.
    """
    monkeypatch.setenv("AWS_DEFAULT_REGION", "eu-west-1")
    assert s3.resolve_account("", "", KEY, SECRET).region == "eu-west-1"
    monkeypatch.setenv("AWS_REGION", "eu-central-1")
    account = s3.resolve_account("", "", KEY, SECRET)
    assert (account.region, account.endpoint) == (
        "eu-central-1",
        "https://s3.eu-central-1.amazonaws.com",
    )
    assert s3.resolve_account("", "us-west-2", KEY, SECRET).region == "us-west-2"


def test_an_unparsable_aws_credentials_file_is_named_in_the_error(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Notepad's byte-order mark is enough to make the file unparsable."""
    saved = tmp_path / "credentials"
    saved.write_text(f"\ufeff[default]\naws_access_key_id={KEY}\naws_secret_access_key={SECRET}\n")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(saved))
    with pytest.raises(TargetFailed, match="byte-order mark") as refused:
        s3.resolve_account("", "", "", "")
    assert str(saved) in str(refused.value)
    assert SECRET not in str(refused.value)


@pytest.mark.usefixtures("small_parts")
def test_the_documented_policy_allows_exactly_the_actions_used(
    front: S3Front, place: Access
) -> None:
    """This covers single and multipart uploads, and abandoning, reading and deleting them.

    The policy comes from docs/reference/backups.md.  `front` is a proxy that records the IAM action
    and the key of each request.
    """
    target = target_of(place)
    for size in (1000, len(LARGE)):
        abandoned = target.prepare_upload("x.db", size=size, seconds=60.0)
        target.abandon("x.db", abandoned)
        manifest = BackupCreator(target).add(LARGE[:size] if size > PART else snapshot_like(size))
        repository = BackupRepository(target, CLUSTER, lambda: 0.0)
        repository.check(manifest, seconds=60.0)
        repository.delete(manifest.name)
    prefix = place.url.path.strip("/")
    allowed = {
        (action, pattern)
        for statement in policy_statements(BUCKET, prefix)
        for action in _as_list(statement["Action"])
        for pattern in _patterns(statement)
    }
    requests = set(front.quirks.requests)
    for request in requests:
        patterns = [pattern for action, pattern in allowed if action == request.action]
        assert any(fnmatchcase(request.key, pattern) for pattern in patterns), request
    assert {action for action, _ in allowed} == {request.action for request in requests}
    kms_actions = set(json.loads(documented_policy("kms:"))["Action"])
    assert kms_actions == {
        needed for request in requests for needed in KMS_ACTIONS.get(request.action, ())
    }


KMS_ACTIONS = {
    "s3:PutObject": ("kms:GenerateDataKey", "kms:Decrypt"),
    "s3:GetObject": ("kms:Decrypt",),
}
"""The KMS permissions that each S3 action needs.  Joining the parts of an upload decrypts them."""


def documented_policy(action: str) -> str:
    """Return the first policy in docs/reference/backups.md that contains `action`."""
    text = (ROOT / "docs" / "reference/backups.md").read_text()
    return next(block for block in re.findall(r"```json\n(.*?)```", text, re.S) if action in block)


def policy_statements(bucket: str, prefix: str) -> list[dict[str, object]]:
    """Return the documented S3 policy's statements, adapted to this bucket and prefix."""
    text = documented_policy("s3:")
    text = text.replace("my-bucket", bucket).replace("etcd/*", f"{prefix}/*")
    statements: list[dict[str, object]] = json.loads(text)["Statement"]
    return statements


def _as_list(value: object) -> list[str]:
    return [value] if isinstance(value, str) else list(value)  # type: ignore[call-overload]


def _patterns(statement: dict[str, object]) -> list[str]:
    """Return the key patterns that the statement allows, or the prefix patterns for a listing."""
    if "Condition" in statement:
        return _as_list(statement["Condition"]["StringLike"]["s3:prefix"])  # type: ignore[index]
    start = f"arn:aws:s3:::{BUCKET}/"
    return [resource.removeprefix(start) for resource in _as_list(statement["Resource"])]
