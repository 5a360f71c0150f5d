"""Options are tried on a real etcd before any member gets them."""

import os
import tempfile
import time
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.certificates.authority import Authority, new_authority
from etcdmesos.adapters.processes import etcd_trial
from etcdmesos.certificates.contents import DAY
from etcdmesos.errors import BadUsage
from etcdmesos.executor.plans import command_line, raft_log_arguments
from tests.executor.world import SPEC
from tests.support.real_etcd import VERSIONS, binary

MEBIBYTE = 1024 * 1024
DERIVED = etcd_trial.MemberSettings(
    memory=2048 * MEBIBYTE, disk=4096 * MEBIBYTE, auto_compaction="1h", plain_metrics=True
)


def try_options(version: str, *options: str) -> None:
    """Try `options` on a real etcd.  Raises BadUsage if etcd rejects them."""
    release = tuple(int(part) for part in version.split("."))
    etcd_trial.check_options(binary(version), release, options, DERIVED)


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize(
    ("options", "error"),
    [
        ("--heartbeat-intervall=200", "flag provided but not defined: -heartbeat-intervall"),
        ("--heartbeat-interval=often", 'invalid value "often" for flag -heartbeat-interval'),
        ("--heartbeat-interval=500", "should be at least as 5 times as --heartbeat-interval"),
        ("--election-timeout=60000", "should be set less than 50000ms"),
        ("--auto-compaction-mode=daily", 'unknown auto-compaction-mode "daily"'),
        ("--auto-compaction-retention=1day", "error parsing CompactionRetention"),
        ("--log-level=loud", 'level.* "loud"|level: "loud"'),
        ("--log-level=panic --heartbeat-interval=500", "should be at least as 5 times"),
        ("--auth-token=sesame", "must be simple, or begin with jwt"),
    ],
)
def test_options_that_keep_etcd_from_starting_are_refused(
    version: str, options: str, error: str
) -> None:
    """Otherwise the members would fail one after the other."""
    with pytest.raises(BadUsage, match=error):
        try_options(version, *options.split())


@pytest.mark.parametrize("version", VERSIONS)
def test_valid_options_are_accepted_and_leave_no_files(
    version: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Key files that exist only on agents, and ETCD_* variables, do not fail the trial."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setenv("ETCD_ELECTION_TIMEOUT", "1")
    try_options(version)
    try_options(version, "--heartbeat-interval=500", "--election-timeout=5000", "--log-level=error")
    try_options(
        version, "--log-level=panic", "--auth-token=jwt,pub-key=/on/agents,sign-method=RS256"
    )
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("memory", [256, 2048, 65536])
def test_derived_raft_log_options_are_accepted_and_fit_the_memory_limit(
    version: str, memory: int
) -> None:
    """The retained entries fit in two thirds of `memory` (MiB), even at 1.5 MiB each.

    The options are the snapshot count and the catch-up entries, so their sum is what etcd retains.
    """
    options = raft_log_arguments(memory * MEBIBYTE, 0, version, large_values=True)
    try_options(version, *options)
    kept = sum(int(option.partition("=")[2]) for option in options)
    assert 0 < kept * 1.5 < memory * 2 / 3


def test_the_trial_start_of_etcd_includes_the_options_that_the_scheduler_adds() -> None:
    """etcd 3.4 that claims to be 3.5.30 gets an option that it does not have."""
    for options in ([], ["--log-level=error"]):
        with pytest.raises(BadUsage, match=r"^-etcd-bin=.*not defined: -experimental-snapshot-cat"):
            etcd_trial.check_options(binary("3.4.23"), (3, 5, 30), options, DERIVED)


@pytest.mark.parametrize("release", [(3, 5, 0), (3, 5, 13)])
def test_early_releases_of_3_5_get_only_options_that_they_have(release) -> None:
    """etcd 3.4 stands in for these releases, because it also lacks the catch-up option.

    `check_options` would raise BadUsage if the scheduler passed that option.
    """
    etcd_trial.check_options(binary("3.4.23"), release, [], DERIVED)


@pytest.mark.parametrize(
    ("version", "operator_options", "names"),
    [
        ("3.5.13", (), []),
        ("3.5.14", (), ["--experimental-snapshot-catchup-entries"]),
        ("3.6.0", (), ["--snapshot-catchup-entries"]),
        (
            "3.6.0",
            ("--experimental-snapshot-catchup-entries=9",),
            ["--experimental-snapshot-catchup-entries"],
        ),
    ],
)
def test_etcd_gets_the_snapshot_catchup_option_once_under_a_name_its_version_knows(
    version, operator_options, names
) -> None:
    """3.6 refuses the old and the new name together."""
    spec = evolve(SPEC, options=operator_options)
    arguments = command_line(spec, "data", key_file="", memory=1 << 31, disk=0, version=version)
    assert [argument.partition("=")[0] for argument in arguments if "catchup" in argument] == names


@pytest.fixture(scope="module")
def authority(tmp_path_factory) -> Authority:
    folder, now = tmp_path_factory.mktemp("authority"), time.time()
    ca = new_authority(now - DAY, now + DAY)
    (folder / "ca.crt").write_bytes(ca.certificate)
    (folder / "ca.key").write_bytes(ca.key)
    return Authority.read(f"{folder}/ca.crt", f"{folder}/ca.key")


@pytest.mark.parametrize("version", VERSIONS)
# Python's ssl module does not close a socket that the peer resets just before it is wrapped.
@pytest.mark.filterwarnings("ignore:unclosed <ssl.SSLSocket:ResourceWarning")
def test_an_option_that_keeps_a_member_from_serving_is_refused_by_name(version, authority) -> None:
    release = tuple(map(int, version.split(".")))
    for options, tls_identity, error in (
        (["--enable-grpc-gateway=false"], None, "not an etcd response"),
        (["--cipher-suites=TLS_RSA_WITH_AES_128_CBC_SHA"], authority, "is missing"),
    ):
        with pytest.raises(BadUsage, match=f"^-etcd-option={options[0][2:]}: .*{error}"):
            etcd_trial.check_member(binary(version), release, options, DERIVED, tls_identity)


@pytest.mark.parametrize("version", VERSIONS)
def test_a_trial_start_of_etcd_with_valid_options_succeeds_with_and_without_tls(
    version, authority, tmp_path, monkeypatch, caplog
) -> None:
    """Files that exist only on agents cause only a warning, and no files are left behind.

    The member is probed at its own address, whichever host names clients use.
    """
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    release = tuple(map(int, version.split(".")))
    option_with_agent_files = "--auth-token=jwt,pub-key=/on/agents,sign-method=RS256"
    slow = ["--election-timeout=50000", "--heartbeat-interval=5000"]
    for options in ([], [*slow, option_with_agent_files, "--host-whitelist=etcd.example.com"]):
        for tls_identity in (None, authority):
            etcd_trial.check_member(binary(version), release, options, DERIVED, tls_identity)
    assert not list(tmp_path.iterdir())
    warnings = [record.getMessage() for record in caplog.records if record.levelname == "WARNING"]
    untested = "-etcd-option=auth-token was not tested, because /on/agents is missing"
    assert [warning[: len(untested)] for warning in warnings] == [untested] * 2


def test_the_trial_start_of_etcd_is_skipped_without_a_temporary_folder(
    authority, tmp_path, monkeypatch, caplog
) -> None:
    """This is not an error, because members run on other machines."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "missing"))
    release = tuple(map(int, VERSIONS[-1].split(".")))
    etcd_trial.check_member(binary(VERSIONS[-1]), release, [], DERIVED, authority)
    assert [r.msg for r in caplog.records] == ["could not test etcd on this machine"]


def test_the_trial_runs_an_etcd_with_a_relative_path() -> None:
    """The trial starts etcd in another working directory."""
    etcd = Path(os.path.relpath(binary(VERSIONS[-1])))
    with pytest.raises(BadUsage, match="should be at least as 5 times"):
        etcd_trial.check_options(etcd, (3, 5, 30), ["--heartbeat-interval=500"], DERIVED)


def test_a_request_limit_of_10_mib_is_refused_for_etcd_3_4() -> None:
    """etcd 3.4 writes entries of more than 10 MiB to its log, and then refuses to read them.

    The allowed maximum is 10 MiB minus 1 KiB.
    """
    try_options("3.5.30", f"--max-request-bytes={32 * MEBIBYTE}")
    try_options("3.4.23", f"--max-request-bytes={8 * MEBIBYTE}")
    with pytest.raises(BadUsage, match=r"must be at most 10484736 with etcd 3\.4\.23"):
        try_options("3.4.23", f"--max-request-bytes={10 * MEBIBYTE}")


def test_a_request_limit_above_that_of_grpc_proxy_gets_a_warning() -> None:
    """`etcd grpc-proxy` has gRPC's default limit of 4 MiB, and no option to raise it."""
    assert not etcd_trial.warnings(["--max-request-bytes=4194304"])
    (line,) = etcd_trial.warnings(["--max-request-bytes=4194305"])
    assert "default front, tcp" in line
