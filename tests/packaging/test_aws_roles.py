"""The executables assume AWS roles.  Like the real STS, the local stand-in requires TLS."""

import zipfile

import pytest

from tests.adapters.backups.aws_stand_in import ROLE_KEY, aws_stand_in
from tests.packaging.executables import executable, run_with_minimal_env
from tests.support.tls_front import tls_front

pytestmark = pytest.mark.real

ROLE = "arn:aws:iam::123456789012:role/backups"
SOURCE_PROFILE = """source_profile = user
[profile user]
aws_access_key_id = key
aws_secret_access_key = secret"""
WEB_IDENTITY = "web_identity_token_file = token"


def list_backups(home, profile, ca_variable):
    """Run `backup list` with a role, and return its result and the stand-in."""
    (home / "config").write_text(f"[default]\nregion = us-east-1\nrole_arn = {ROLE}\n{profile}\n")
    (home / "token").write_text("identity-token")
    with (
        aws_stand_in() as aws,
        tls_front(aws.endpoint.removeprefix("http://"), home, client_cert_optional=True) as sts,
    ):
        result = run_with_minimal_env(
            executable("etcd-mesos-ctl"),
            *("backup", "list", "-cluster-name=demo", "-backup-url=s3://bucket/etcd"),
            f"-backup-s3-endpoint={aws.endpoint}",
            home=home,
            AWS_CONFIG_FILE="config",
            AWS_EC2_METADATA_DISABLED="true",
            AWS_ENDPOINT_URL=f"https://{sts.address}",
            AWS_MAX_ATTEMPTS="1",
            **({ca_variable: sts.ca_file} if ca_variable else {}),
        )
    return result, aws


@pytest.mark.parametrize(
    ("profile", "action", "ca_variable"),
    [
        pytest.param(SOURCE_PROFILE, "AssumeRole", "SSL_CERT_FILE", id="source_profile"),
        pytest.param(WEB_IDENTITY, "AssumeRoleWithWebIdentity", "AWS_CA_BUNDLE", id="web_identity"),
    ],
)
def test_requests_are_signed_with_the_roles_key(tmp_path, profile, action, ca_variable):
    """`backup list` runs with an AWS profile that assumes ROLE, against a local STS and S3.

    `ca_variable` names the variable that makes it trust STS.  ROLE_KEY is the key that STS hands
    out.
    """
    result, aws = list_backups(tmp_path, profile, ca_variable)
    assert "found no backups of cluster demo" in result.stderr
    assert [(call["Action"], call["RoleArn"]) for call in aws.sts_calls] == [(action, ROLE)]
    assert set(aws.signatures) == {(ROLE_KEY, "us-east-1")}


@pytest.mark.parametrize(
    ("profile", "error"),
    [(WEB_IDENTITY, "SSLError"), (f"{WEB_IDENTITY}.missing", "FileNotFoundError")],
)
def test_an_untrusted_sts_or_a_missing_token_is_reported_in_one_line(tmp_path, profile, error):
    """No variable names the CA of the local STS.

    The second profile's token file does not exist.
    """
    result, aws = list_backups(tmp_path, profile, ca_variable="")
    [line] = result.stderr.splitlines()
    assert f"no S3 credentials ({error})" in line
    assert (result.returncode, aws.sts_calls) == (1, [])


def test_the_scheduler_and_ctl_bundle_the_same_small_part_of_botocores_data():
    def sizes(name):
        with zipfile.ZipFile(executable(name)) as archive:
            files = archive.infolist()
        return [file.compress_size for file in files if file.filename.startswith("botocore/data/")]

    assert sizes("etcd-mesos-scheduler") == sizes("etcd-mesos-ctl")
    assert sum(sizes("etcd-mesos-ctl")) < 100_000
