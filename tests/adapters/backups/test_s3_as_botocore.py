"""The S3 target retries, renews credentials and finds endpoints as botocore's clients do."""

import json
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from urllib.parse import parse_qs, urlsplit

import pytest
from botocore.session import Session

from etcdmesos.adapters.backups.target import TargetFailed
from etcdmesos.adapters.backups.targets import s3
from etcdmesos.adapters.backups.upload import send
from etcdmesos.protocol.orders import Means, UploadTarget
from tests.adapters.backups.places import LIMITS

PUTS: list[str] = []
"""The Content-MD5 header of each PUT."""
SIGNED_BY: list[str] = []
"""The access key of each PUT that had an Authorization header."""
REFUSALS: list[str] = []
"""The error codes with which to refuse the next PUTs."""


class FakeS3(BaseHTTPRequestHandler):
    """Reads each PUT completely, and refuses it with 400 while REFUSALS has codes."""

    def do_PUT(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        PUTS.append(self.headers["Content-MD5"])
        if signature := self.headers["Authorization"]:
            SIGNED_BY.append(signature.partition("Credential=")[2].partition("/")[0])
        code = REFUSALS.pop(0) if REFUSALS else ""
        self._respond(400 if code else 200, f"<Error><Code>{code}</Code></Error>" if code else "")

    def do_GET(self) -> None:
        self._respond(200, "<ListBucketResult/>")

    def _respond(self, status: int, text: str) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def store() -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), FakeS3) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def test_a_part_is_sent_again_after_a_transient_s3_error(store: str) -> None:
    """The store refuses two PUTs with status 400 and these codes, which the client must retry.

    PUTS has the Content-MD5 header of each attempt, even at the largest part size.
    """
    PUTS.clear()
    REFUSALS[:] = ["RequestTimeout", "BadDigest"]
    upload = UploadTarget(means=Means.PUT, parts=(f"{store}/b/x",), part_bytes=s3.MAX_PART_BYTES)
    send(iter([b"snapshot"]), 8, upload, LIMITS)
    assert PUTS == ["wyLT3inSsMXi4BHa1ed98g=="] * 3


@pytest.fixture
def aws(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the folder for the AWS tools' `config` and `credentials` files."""
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "credentials"))
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_PROFILE"):
        monkeypatch.delenv(name, raising=False)
    return tmp_path


def test_changed_keys_in_the_aws_credentials_file_are_used(store: str, aws: Path) -> None:

    def signing_key_after_writing(key: str) -> str:
        text = f"[default]\naws_access_key_id = {key}\naws_secret_access_key = s\n"
        (aws / "credentials").write_text(text)
        target.files()
        url = target.prepare_upload("x.db", size=1, seconds=60.0).parts[0]
        return parse_qs(urlsplit(url).query)["X-Amz-Credential"][0].partition("/")[0]

    (aws / "credentials").write_text("[default]\naws_access_key_id=a\naws_secret_access_key=s\n")
    target = s3.S3Target(s3.resolve_account(store, "eu-west-1", "", ""), "b", "x")
    assert [signing_key_after_writing("first"), signing_key_after_writing("second")] == [
        "first",
        "second",
    ]


def test_aws_access_keys_rotated_during_an_upload_sign_the_next_request(
    store: str, aws: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Keys that a cron job writes expire after an hour, even during an upload.

    RENEW_EVERY = 0 rereads the credentials for each request.  SIGNED_BY has each PUT's access key.
    """

    def write_credentials(key: str) -> None:
        text = f"[default]\naws_access_key_id = {key}\naws_secret_access_key = s\n"
        (aws / "credentials").write_text(text)

    write_credentials("first")
    monkeypatch.setattr(s3, "RENEW_EVERY", 0.0)
    target = s3.S3Target(s3.resolve_account(store, "eu-west-1", "", ""), "b", "x")
    target.prepare_upload("x.db", size=1, seconds=60.0)
    write_credentials("second")
    SIGNED_BY.clear()
    target.write("x.json", b"{}")
    assert SIGNED_BY == ["second"]


@pytest.mark.parametrize(
    "config",
    ["credential_process = sh -c 'echo planted >&2; exit 1'", "role_arn = a\nsource_profile = b"],
)
def test_a_failed_credential_provider_is_reported_without_its_output(
    aws: Path, config: str
) -> None:
    """This happens when a login has expired.  The output may contain a secret."""
    (aws / "config").write_text(f"[default]\n{config}\n")
    with pytest.raises(TargetFailed, match="`aws sts get-caller-identity`") as refused:
        s3.resolve_account("", "eu-west-1", "", "")
    assert "planted" not in str(refused.value)


def test_a_session_token_is_renewed_if_it_would_expire_during_the_upload(
    store: str, aws: Path
) -> None:
    """A presigned URL expires with the role's token that signed it.

    The first token lasts 30 min, which is enough for an upload of 20 min but not of 40 min.
    """
    output = aws / "answer.json"
    (aws / "config").write_text(f"[default]\ncredential_process = cat {output}\n")

    def set_token(token: str, minutes: int) -> None:
        expiry = (datetime.now(UTC) + timedelta(minutes=minutes)).isoformat()
        keys = {"AccessKeyId": "k", "SecretAccessKey": "s", "SessionToken": token}
        output.write_text(json.dumps({"Version": 1, "Expiration": expiry, **keys}))

    def token_for(seconds: float) -> str:
        upload = target.prepare_upload("x.db", size=1, seconds=seconds)
        return parse_qs(urlsplit(upload.parts[0]).query)["X-Amz-Security-Token"][0]

    set_token("first", 30)
    target = s3.S3Target(s3.resolve_account(store, "eu-west-1", "", ""), "b", "x")
    set_token("second", 60)
    assert token_for(20 * 60) == "first"
    assert token_for(40 * 60) == "second"


@pytest.mark.parametrize(
    ("configured", "normalized"),
    [
        ("https://S3.Example:443/", "https://s3.example"),
        ("http://store:80", "http://store"),
        ("http://store:8080", "http://store:8080"),
        ("https://[fd00::80]", "https://[fd00::80]"),
    ],
)
def test_the_endpoint_is_normalized_to_match_the_signed_host(
    configured: str, normalized: str
) -> None:
    """Otherwise the server responds with SignatureDoesNotMatch."""
    assert s3.resolve_account(configured, "eu-west-1", "k", "s").endpoint == normalized


def test_every_regions_endpoint_has_the_domain_that_botocore_lists() -> None:
    partitions = Session().get_data("partitions")["partitions"]
    regions = {
        name: partition["outputs"]["dnsSuffix"]
        for partition in partitions
        for name in partition["regions"]
    }
    assert len(regions) > 30
    for region, suffix in regions.items():
        if not region.endswith("-global"):
            assert (
                s3.resolve_account("", region, "k", "s").endpoint == f"https://s3.{region}.{suffix}"
            )
