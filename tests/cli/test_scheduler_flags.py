"""The scheduler's flags.  Every bad value is refused in one line, before anything starts."""

import getpass
import os
import pwd
import re
from pathlib import Path

import pytest
from attrs import asdict

from etcdmesos.cli import scheduler_flags as flags
from etcdmesos.cluster.state.settings import Artifacts, Settings
from etcdmesos.config import scheduler_warnings
from etcdmesos.config.addresses import loopback_warnings
from etcdmesos.config.scheduler import failover_timeout
from etcdmesos.errors import BadUsage
from tests.cli.scheduler_setups import setup_of

MASTER = "-master=127.0.0.1:5050"
ARTIFACTS = Artifacts(executor_uri="http://x/e", etcd_uri="http://x/d", etcd_sha256="ab")
MIB = 1024 * 1024


def parse(*arguments: str, **environment: str):
    return setup_of([MASTER, *arguments], environment)


def warnings(setup) -> list[str]:
    return [*flags.warnings(setup.config), *scheduler_warnings.warnings(setup.config)]


def settings(*arguments: str) -> Settings:
    return parse(*arguments).settings(ARTIFACTS)


def usage_error(*arguments: str) -> str:
    """Return the error for `arguments`, which must be a single line."""
    with pytest.raises(BadUsage) as caught:
        settings(*arguments)
    line = str(caught.value)
    assert line
    assert "\n" not in line
    return line


def test_the_command_from_the_original_readme_is_accepted() -> None:
    setup = setup_of(
        [
            "-log_dir=/var/log/etcd-mesos",
            "-master=127.0.0.1:5050",
            "-cluster-name=mycluster",
            "-cluster-size=3",
            "-executor-bin=/x/etcd-mesos-executor",
            "-etcd-bin=/x/etcd",
        ],
        {},
    )
    assert setup.config.framework == "etcd-mycluster"
    assert setup.config.executor_bin == "/x/etcd-mesos-executor"
    result = setup.settings(ARTIFACTS)
    assert (result.cluster_name, result.framework_name, result.cluster_size) == (
        "mycluster",
        "etcd-mycluster",
        3,
    )


def test_the_defaults_are_the_documented_ones() -> None:
    setup = parse()
    assert (setup.config.admin_port, setup.config.artifact_port) == (23400, 12300)
    assert setup.config.failover_timeout_seconds == 3650 * 24 * 3600
    assert setup.config.mesos_offer_refuse_seconds == 15
    result = setup.settings(ARTIFACTS)
    assert (result.cluster_size, result.single_instance_per_agent, result.refuse) == (3, True, 15)


def test_the_framework_name_flag_overrides_the_derived_name() -> None:
    assert settings("-cluster-name=x", "-framework-name=y").framework_name == "y"


@pytest.mark.parametrize("flag", ["cluster-name", "framework-name"])
@pytest.mark.parametrize("name", ["a/b", "../../etc", "a b", "a\nb", ".", "-x", "a" * 201])
def test_unsafe_cluster_and_framework_names_are_refused(flag: str, name: str) -> None:
    """Names become folders, znodes, addresses and etcd's flags."""
    line = usage_error(f"-{flag}={name}")
    assert line.startswith(f"-{flag}")
    assert len(line) < 300


@pytest.mark.parametrize(
    ("argument", "expected"),
    [
        ("-master=http://Node1:5050/", {"master": "Node1:5050"}),
        ("-master=ZK://ZK1:2181, zk2:2181/a//mesos/", {"master": "zk://zk1:2181,zk2:2181/a/mesos"}),
        ("-reseed-timeout=5m", {"reseed_timeout": 300.0}),
        ("-member-timeout=1h30m", {"member_timeout": 5400.0}),
        ("-failover-timeout-seconds=2 weeks", {"failover_timeout_seconds": 1209600.0}),
        ("-backup-interval=30mins", {"backup_interval": 1800.0}),
        ("-sandbox-mem-limit=512", {"sandbox_mem_limit": 512.0}),
        ("-sandbox-mem-limit=256MB", {"sandbox_mem_limit": 256.0}),
        ("-sandbox-disk-limit=1.5 GiB", {"sandbox_disk_limit": 1536.0}),
        ("-reseed-policy=Proven", {"reseed_policy": "proven"}),
    ],
)
def test_flag_values_may_use_units_mixed_case_and_alternative_url_forms(
    argument: str, expected: dict[str, object]
) -> None:
    flag, _, value = argument.removeprefix("-").partition("=")
    variable = {f"ETCD_MESOS_{flag.replace('-', '_').upper()}": value}
    from_environment = setup_of([] if flag == "master" else [MASTER], variable)
    for setup in (parse(argument), from_environment):
        assert (asdict(setup.config) | {"master": setup.master.master}).items() >= expected.items()


@pytest.mark.parametrize("master", ["nonsense:port", "127.0.0.1:99999", "https://x:port", "a/b"])
def test_an_invalid_master_address_is_refused(master: str) -> None:
    assert usage_error(f"-master={master}").startswith("-master: ")


@pytest.mark.parametrize("link", ["foo", "javascript:alert(1)", "ftp://x"])
def test_a_web_uri_that_is_not_http_is_refused(link: str) -> None:
    """The Mesos UI shows it as a link."""
    assert "-framework-weburi" in usage_error(f"-framework-weburi={link}")


@pytest.mark.parametrize(
    "flags",
    [
        ("-mesos-authentication-principal=p", "-mesos-authentication-secret-file={}"),
        ("-zk-framework-persist=zk://h:1/x", "-zk-authentication-file={}"),
        ("-backup-url=s3://b/p", "-backup-credentials-file={}"),
        ("-etcd-credentials-file={}",),
    ],
)
@pytest.mark.parametrize("content", ["", " \n\n"])
def test_an_empty_secret_file_is_refused(
    flags: tuple[str, ...], content: str, tmp_path: Path
) -> None:
    """The operator did not ask to run without credentials."""
    path = tmp_path / "secret"
    path.write_text(content)
    assert f"{path}: is empty" in usage_error(*(flag.format(path) for flag in flags))


def test_the_task_user_defaults_to_the_user_of_the_scheduler_process(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("LOGNAME", "whoever-started-us")
    assert parse().task_user == pwd.getpwuid(os.getuid()).pw_name
    assert parse("-mesos-user=nobody").task_user == "nobody"


def test_mesos_user_is_required_if_the_uid_has_no_name(monkeypatch: pytest.MonkeyPatch) -> None:
    """Mesos identifies accounts by name."""

    def getuser() -> str:
        raise OSError("no name")

    monkeypatch.setattr(getpass, "getuser", getuser)
    monkeypatch.setattr(os, "getuid", lambda: 4_000_000_000)
    assert usage_error().startswith("-mesos-user is missing")
    assert parse("-mesos-user=nobody").task_user == "nobody"


def test_mesos_user_sets_the_user_of_member_tasks() -> None:
    """This applies even if the framework was registered with another user."""
    assert settings("-mesos-user=nobody").task_user == "nobody"


def test_the_failover_timeout_leaves_time_for_a_takeover() -> None:
    """The minimum is the ZooKeeper session timeout (by default 10 s) plus 60 s for a takeover.

    With less, Mesos would kill the cluster when the scheduler restarts.  The value is raised
    instead of refused, because a failed upgrade would let it expire.
    """
    persist_flag = "-zk-framework-persist=file:///x"
    for value, used in (("0", 70.0), ("69", 70.0), ("70", 70.0), ("100", 100.0)):
        setup = parse(f"-failover-timeout-seconds={value}", persist_flag)
        assert failover_timeout(setup.config) == used
        raised = [
            f"-failover-timeout-seconds={value} is raised to 70" in w for w in warnings(setup)
        ]
        assert raised == ([True] if float(value) < used else [])
    slow = parse("-failover-timeout-seconds=0", "-zk-session-timeout-seconds=60")
    assert failover_timeout(slow.config) == 120.0


def test_the_member_timeout_is_raised_to_three_probe_intervals() -> None:
    """The default member timeout is 60 s.  The second flag only avoids an unrelated warning."""
    arguments = ("-probe-interval-seconds=30s", "-zk-framework-persist=file:///x")
    (line,) = warnings(parse(*arguments))
    assert line.startswith("-member-timeout=60 is raised to 90: ")
    assert warnings(parse(*arguments, "-member-timeout=90s")) == []


@pytest.mark.parametrize("value", ["0", "0s", "10s", "1m30s"])
def test_a_keepalive_limit_that_forbids_the_schedulers_pings_gives_a_warning(value: str) -> None:
    """The scheduler pings etcd every 10 s, so the limit must be lower.  To etcd, 0 means 5 min."""
    option = "-etcd-option=grpc-keepalive-min-time"
    arguments = (f"{option}={value}", "-zk-framework-persist=file:///x")
    (line,) = warnings(parse(*arguments))
    assert line.startswith(f"{option}={value} ")
    assert warnings(parse(*arguments, f"{option}=9s")) == []


def test_disabling_fsync_gives_a_warning() -> None:
    record, option = "-zk-framework-persist=file:///x", "-etcd-option=unsafe-no-fsync"
    (line,) = warnings(parse(record, f"{option}=true"))
    assert "loses acknowledged writes" in line
    assert warnings(parse(record, f"{option}=false")) == []


def test_the_reseed_timeout_is_raised_for_a_long_election_timeout() -> None:
    """A slow election must not be mistaken for a loss of quorum.

    The default timeout is 240 s, and the minimum is five election timeouts, here 5 times 50 s.
    """
    slow = "-etcd-option=election-timeout=50000"
    for arguments, used in (((), 240.0), ((slow,), 250.0), ((slow, "-reseed-timeout=300"), 300.0)):
        assert settings(*arguments).reseed_timeout == used
        raised = [w for w in warnings(parse(*arguments)) if "is raised to 250" in w]
        assert len(raised) == (used == 250.0)


@pytest.mark.parametrize(
    ("address_flag", "address", "resolved_address", "warns"),
    [
        ("", "127.0.0.1", "127.0.0.1", True),
        ("", "127.0.1.1", "127.0.1.1", True),
        ("127.0.0.1", "127.0.0.1", "127.0.0.1", False),
        ("localhost", "localhost", "127.0.0.1", False),
        ("0.0.0.0", "127.0.0.1", "127.0.0.1", True),
        ("", "10.0.0.1", "10.0.0.1", False),
        ("node1", "node1", "10.0.0.1", False),
        ("node1", "node1", "127.0.1.1", True),
        ("node1", "node1", "", False),
    ],
)
def test_a_loopback_address_gets_a_warning_unless_it_was_explicit(
    address_flag: str, address: str, resolved_address: str, warns: bool
) -> None:
    """Agents cannot reach a loopback address.

    It results from -master=localhost:5050, or from Debian mapping the machine's own name to
    127.0.1.1.
    """
    lines = loopback_warnings(address_flag, address, resolved_address)
    assert ["-address" in line for line in lines] == [True] * warns


@pytest.mark.parametrize(
    ("argument", "error"),
    [
        ("-cluster-size=0", "-cluster-size=0: must be 1 to 7"),
        ("-cluster-size=8", "-cluster-size=8: must be 1 to 7"),
        ("-cluster-size=-3", "-cluster-size=-3: must be 1 to 7"),
        ("-cluster-size=three", "-cluster-size"),
        ("-cluster-name=", "-cluster-name"),
        ("-cluster-name=a b", "-cluster-name=a b: use letters"),
        ("-cluster-name=a/b", "-cluster-name"),
        ("-cluster-name=-a", "-cluster-name"),
        ("-cluster-name=a\n", "-cluster-name"),
        ("-master=", "-master is missing"),
        ("-mesos-role=a b", "-mesos-role: Role component 'a b' is invalid"),
        ("-mesos-role=", "-mesos-role: Role names cannot be the empty string"),
        ("-master=zk://h:2181", "-master: a path other than /"),
        ("-master=zk1:2181,zk2:2181/mesos", "begins with zk://"),
        ("-master=zk://h:2181/mesos,i:2181/mesos", "specify the path once"),
        ("-zk-framework-persist=zk://h:x/p", "-zk-framework-persist: each server"),
        ("-zk-framework-persist=/p", "-zk-framework-persist=/p: must be zk://host:port/path, or"),
        (
            "-reseed-timeout=soon",
            "-reseed-timeout: 'soon' is not a time: use a number of seconds, or add a unit as",
        ),
        ("-reseed-timeout=5M", "'5M' is not a time"),
        ("-reseed-timeout=3ms", "-reseed-timeout must be at least 5 s, but is 0.003 s"),
        (
            "-sandbox-mem-limit=much",
            "-sandbox-mem-limit: 'much' is not a size: use a number of MiB, or add a unit",
        ),
        ("-zk-session-timeout-seconds=0.5", "-zk-session-timeout-seconds must be at least 1"),
        ("-zk-authentication-file=/nowhere", "-zk-authentication-file=/nowhere: No such file"),
        ("-sandbox-cpu-limit=0", "-sandbox-cpu-limit must be more than"),
        ("-sandbox-cpu-limit=0.1", "-sandbox-cpu-limit must be more than 0.1"),
        ("-sandbox-mem-limit=-1", "-sandbox-mem-limit must be more than"),
        ("-sandbox-mem-limit=64", "-sandbox-mem-limit must be more than 64"),
        ("-sandbox-disk-limit=0", "-sandbox-disk-limit must be more than"),
        ("-sandbox-disk-limit=0.000001", "-sandbox-disk-limit"),
        ("-sandbox-disk-limit=nan", "-sandbox-disk-limit"),
        ("-failover-timeout-seconds=-1", "-failover-timeout-seconds must not be negative"),
        ("-mesos-offer-refuse-seconds=-1", "-mesos-offer-refuse-seconds must not be negative"),
        ("-probe-interval-seconds=0", "-probe-interval-seconds must be at least 0.1"),
        ("-admin-port=65536", "-admin-port must be 0 to 65535"),
        ("-admin-port=-1", "-admin-port must be 0 to 65535"),
        ("-artifact-port=x", "-artifact-port"),
        ("-single-instance-per-slave=perhaps", "-single-instance-per-slave"),
        ("-no-such-flag=1", "-no-such-flag"),
        ("-mesos-authentication-secret-file=/nowhere", "needs -mesos-authentication-principal"),
        ("-etcd-option=", "-etcd-option=: must be NAME=VALUE"),
        ("-etcd-option=snapshot-count", "must be NAME=VALUE"),
        ("-etcd-option==5", "must be NAME=VALUE"),
        ("-etcd-option=quota-backend-bytes=0", "must be 1 to"),
        ("-etcd-option=quota-backend-bytes=-5", "must be 1 to"),
        ("-etcd-option=quota-backend-bytes=2GB", "must be 1 to"),
        ("-etcd-option=quota-backend-bytes=²", "must be 1 to"),
        ("-etcd-option=quota-backend-bytes=", "must be 1 to"),
    ],
)
def test_a_bad_value_is_refused_in_one_line(argument: str, error: str) -> None:
    assert error in usage_error(argument)


def test_the_master_flag_is_required() -> None:
    with pytest.raises(BadUsage, match="-master is missing"):
        setup_of([])


@pytest.mark.parametrize(
    "name",
    [
        "name",
        "data-dir",
        "wal-dir",
        "initial-cluster",
        "initial-cluster-state",
        "initial-cluster-token",
        "initial-advertise-peer-urls",
        "listen-peer-urls",
        "listen-client-urls",
        "advertise-client-urls",
        "discovery",
        "discovery-srv",
        "force-new-cluster",
        "proxy",
        "config-file",
        "cert-file",
        "client-cert-auth",
        "peer-cert-file",
        "peer-auto-tls",
        "strict-reconfig-check",
        "logger",
        "log-outputs",
    ],
)
@pytest.mark.parametrize("dashes", ["", "-", "--"])
def test_etcd_options_that_the_framework_sets_are_refused(name: str, dashes: str) -> None:
    assert f"{name} is set by the framework" in usage_error(f"-etcd-option={dashes}{name}=x")


def test_client_cert_auth_can_only_be_switched_off() -> None:
    """The operator can set no other TLS option.  Members still require certificates."""
    result = settings("-etcd-option=client-cert-auth=false")
    assert "--client-cert-auth=false" in result.etcd_options
    assert "is set by the framework" in usage_error("-etcd-option=client-cert-auth=true")


def test_listen_metrics_urls_is_refused_in_favour_of_plain_metrics() -> None:
    """Mesos offers ports, so none can be chosen by hand."""
    assert "use -plain-metrics" in usage_error(
        "-etcd-option=--listen-metrics-urls=http://0.0.0.0:1"
    )


def test_etcd_option_flags_are_passed_on_in_order_with_two_dashes() -> None:
    """The operator may write each option with or without dashes."""
    result = settings("-etcd-option=snapshot-count=5000", "-etcd-option=--heartbeat-interval=50")
    assert result.etcd_options == ("--snapshot-count=5000", "--heartbeat-interval=50")


@pytest.mark.parametrize(
    ("disk", "quota"),
    [
        (4096, 1024 * MIB),
        (2048, 462 * MIB),
        (1024, 125 * MIB),
        (260, 20 * MIB),
        (8192, 2048 * MIB),
        (100_000, 2048 * MIB),
    ],
)
def test_the_default_etcd_quota_is_at_most_a_quarter_of_the_disk_limit(
    disk: int, quota: int
) -> None:
    """The quota is smaller on a small disk, and never exceeds etcd's own default."""
    assert settings(f"-sandbox-disk-limit={disk}").quota_bytes == quota


@pytest.mark.parametrize(
    ("flags", "error"),
    [
        ("-sandbox-disk-limit=128MB", "-sandbox-disk-limit=128MB is too small.* least 224MB"),
        ("-mesos-role=etcd -volume-size=128MB", "-volume-size=128MB is too small.* least 152MB"),
        (
            "-mesos-role=etcd -volume-size=1GB -sandbox-disk-limit=64MB",
            "-sandbox-disk-limit=64MB is too small.* least 96MB",
        ),
    ],
)
def test_a_disk_that_an_empty_member_would_exceed_is_refused(flags: str, error: str) -> None:
    """Agents that enforce the limit would kill every member."""
    assert re.match(error, usage_error(*flags.split()))


def test_a_custom_quota_may_be_at_most_a_quarter_of_the_disk_limit() -> None:
    """The default disk limit is 4096 MiB."""
    max_quota = 1024 * MIB
    option = "-etcd-option=quota-backend-bytes="
    assert settings(f"{option}{max_quota}").quota_bytes == max_quota
    # The quota becomes its own setting, and does not stay among the options.
    assert settings(f"{option}{max_quota}").etcd_options == ()
    assert f"must be 1 to {max_quota}" in usage_error(f"{option}{max_quota + 1}")
    assert settings(f"{option}{4096 * MIB}", "-sandbox-disk-limit=16384").quota_bytes == 4096 * MIB


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("1h", "1h"),
        ("12", "12"),
        ("1h30m", "1h30m"),
        ("1.5h", "1.5h"),
        ("0", "0"),
        ("0s", "0"),
        ("7d", "604800s"),
        ("90 minutes", "5400s"),
    ],
)
def test_the_compaction_retention_is_converted_to_the_syntax_of_etcd(
    value: str, expected: str
) -> None:
    """Without the flag the setting is empty, and the record decides."""
    assert settings(f"-auto-compaction-retention={value}").auto_compaction == expected
    assert settings().auto_compaction == ""


@pytest.mark.parametrize("value", ["300y", "-1h", "1h30", "h", "1ms", "٣", "9" * 12, "1M"])
def test_an_invalid_compaction_retention_is_refused(value: str) -> None:
    """Otherwise every member would exit at startup."""
    assert "is neither 0 nor a time" in usage_error(f"-auto-compaction-retention={value}")


def test_custom_etcd_compaction_options_cannot_be_combined_with_the_retention_flag() -> None:
    """With such options the retention is "0", so the framework adds no compaction options."""
    mode_option = "-etcd-option=auto-compaction-mode=revision"
    result = settings(mode_option, "-etcd-option=auto-compaction-retention=1000")
    assert result.auto_compaction == "0"
    assert "set only one" in usage_error(mode_option, "-auto-compaction-retention=1h")


def test_the_mesos_secret_is_read_from_a_file_without_the_final_newline(tmp_path: Path) -> None:
    """This keeps it off the command line."""
    file = tmp_path / "secret"
    file.write_text("hush\n")
    setup = parse("-mesos-authentication-principal=p", f"-mesos-authentication-secret-file={file}")
    assert setup.master.credentials.secret == "hush"


@pytest.mark.parametrize(
    "saved",
    [
        b"\xef\xbb\xbfroot:h\xc3\xbcsh",
        "root:h\u00fcsh\r\n\r\n".encode(),
        "\n root:h\u00fcsh \t\n \n".encode(),
    ],
)
def test_a_secret_is_the_same_whatever_editor_saved_it(saved: bytes, tmp_path: Path) -> None:
    """A byte-order mark, line endings and surrounding spaces are not part of a password."""
    file = tmp_path / "secret"
    file.write_bytes(saved)
    setup = parse(f"-etcd-credentials-file={file}")
    assert setup.etcd_user._credentials() == ("root", "h\u00fcsh")


@pytest.mark.parametrize(
    "content",
    [
        None,
        *("h\u00fcsh".encode(name) for name in ("utf-16", "cp1252")),
        "hush".encode("utf-16-le"),
    ],
)
def test_a_missing_or_undecodable_secret_file_is_refused_by_name(
    content: bytes | None, tmp_path: Path
) -> None:
    file = tmp_path / "secret"
    if content is not None:
        file.write_bytes(content)
    line = usage_error(
        "-mesos-authentication-principal=p", f"-mesos-authentication-secret-file={file}"
    )
    assert str(file) in line
    assert content is None or "save it as UTF-8" in line


def test_an_even_cluster_size_is_accepted_with_a_warning() -> None:
    """Four members survive no more failures than three."""
    (line,) = warnings(parse("-cluster-size=4", "-zk-framework-persist=file:///x"))
    assert "-cluster-size=4 is even: it survives no more failures than -cluster-size=3" in line
    assert warnings(parse("-cluster-size=5", "-zk-framework-persist=file:///x")) == []


def test_flags_can_come_from_the_environment() -> None:
    parsed = flags.parse(
        [],
        {"ETCD_MESOS_MASTER": "m:1", "ETCD_MESOS_CLUSTER_NAME": "env", "ETCD_MESOS_LOG_DIR": "/l"},
    )
    assert (parsed["master"], parsed["cluster_name"], parsed["log_dir"]) == ("m:1", "env", "/l")


def test_constraints_are_parsed_from_colon_and_json_forms() -> None:
    """The flag can be repeated.  In the environment, one variable holds all constraints."""
    result = settings(
        "-constraints=hostname:LIKE:n.*,@zone:GROUP_BY:3", '-constraints=["a","UNIQUE"]'
    )
    assert [str(constraint) for constraint in result.constraints] == [
        "hostname:LIKE:n.*",
        "@zone:GROUP_BY:3",
        "a:UNIQUE",
    ]
    variable = '[["hostname", "UNIQUE"], ["a", "LIKE", "b c"]]'
    setup = parse(ETCD_MESOS_CONSTRAINTS=variable)
    (first, second) = setup.settings(ARTIFACTS).constraints
    assert (str(first), str(second)) == ("hostname:UNIQUE", "a:LIKE:b c")
    assert settings().constraints == ()


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("rack", "-constraints: 'rack': must be FIELD:OPERATOR"),
        ("rack:NEAR:x", "-constraints: 'rack:NEAR:x': 'NEAR' must be one of UNIQUE"),
        ("rack:LIKE:[", "-constraints: rack:LIKE:[: is not a regular expression"),
        ("rack:MAX_PER:none", "-constraints: rack:MAX_PER:none: MAX_PER needs a whole number"),
    ],
)
def test_bad_constraints_are_refused_in_the_flag_and_in_the_variable(text: str, error: str) -> None:
    assert error in usage_error(f"-constraints={text}")
    with pytest.raises(BadUsage, match="ETCD_MESOS_CONSTRAINTS: "):
        parse(ETCD_MESOS_CONSTRAINTS=text)


def test_zookeeper_urls_are_read_and_masked(tmp_path: Path) -> None:
    """A password in a URL also gets a warning, because it belongs in a file.

    The second warning is about the record's URL, which has no credentials.
    """
    setup = parse("-master=zk://me:secret-1@h1/mesos", "-zk-framework-persist=zk://h1,h2/etcd")
    assert setup.master.master == "zk://me:***@h1:2181/mesos"
    assert setup.master.zookeeper.password == "secret-1"
    assert setup.record_zookeeper.user == ""
    assert "secret-1" not in str(setup)
    line, _record_is_open = warnings(setup)
    assert "-master contains a password" in line
    assert "secret-1" not in line


def test_storing_scheduler_state_in_zookeeper_without_credentials_gets_a_warning() -> None:
    (line,) = warnings(parse("-zk-framework-persist=zk://zk1/etcd"))
    assert line.startswith(
        "no -zk-authentication-file: any client that can reach ZooKeeper can overwrite"
    )


def test_zookeeper_credentials_come_from_a_file(tmp_path: Path) -> None:
    """They apply to every zk:// URL that has none of its own."""
    file = tmp_path / "credentials"
    file.write_text("me:se:cret\n")
    setup = parse(
        "-master=zk://you:other@h1/mesos",
        "-zk-framework-persist=zk://h1/etcd",
        f"-zk-authentication-file={file}",
    )
    assert setup.master.zookeeper.user == "you"
    persist = setup.record_zookeeper
    assert (persist.user, persist.password) == ("me", "se:cret")
    file.write_text("no colon here")
    with pytest.raises(BadUsage, match="must contain user:password") as caught:
        parse(f"-zk-authentication-file={file}")
    assert "no colon" not in str(caught.value)


def test_etcd_credentials_are_read_from_their_file_at_each_use(tmp_path: Path) -> None:
    file = tmp_path / "user"
    file.write_bytes(b"\xef\xbb\xbfroot:with:colon\r\n\r\n")
    setup = parse(f"-etcd-credentials-file={file}")
    assert setup.etcd_user._credentials() == ("root", "with:colon")
    file.write_text("root:another\n")
    assert setup.etcd_user._credentials() == ("root", "another")


@pytest.mark.parametrize("content", ["root", "root:", ":secret", "root:secret\nmore"])
def test_malformed_etcd_credentials_are_refused_and_not_shown(content: str, tmp_path: Path) -> None:
    file = tmp_path / "user"
    file.write_text(content)
    line = usage_error(f"-etcd-credentials-file={file}")
    assert line == f"-etcd-credentials-file={file}: must contain user:password on one line"


@pytest.mark.parametrize(
    ("flags", "error"),
    [
        (("-zk-ca-file=/nowhere",), "-zk-ca-file=/nowhere: No such file"),
        (("-zk-ca-file=/dev/null",), "-zk-ca-file=/dev/null: holds no PEM certificate"),
        (("-zk-cert-file=x",), "must be set together"),
        (("-zk-cert-file=x", "-zk-key-file=y"), "-zk-cert-file needs -zk-ca-file"),
    ],
)
def test_invalid_zookeeper_tls_flags_are_refused(flags: tuple[str, ...], error: str) -> None:
    assert error in usage_error(MASTER, *flags)


def test_a_world_readable_secret_file_gets_a_warning(tmp_path: Path) -> None:
    """Group access is fine, because the scheduler itself may need it."""
    file = tmp_path / "user"
    file.write_text("root:secret")
    setup = parse(f"-etcd-credentials-file={file}", "-zk-framework-persist=file:///x")
    file.chmod(0o644)
    (line,) = warnings(setup)
    assert line.endswith(f"can read -etcd-credentials-file={file}: run chmod o= {file}")
    file.chmod(0o640)
    assert warnings(setup) == []


@pytest.mark.parametrize(
    ("version", "without_users", "with_users"),
    [
        ((3, 4, 16), 0, 1),
        ((3, 4, 22), 0, 0),
        ((3, 5, 2), 1, 2),
        ((3, 5, 5), 0, 1),
        ((3, 5, 6), 0, 0),
    ],
)
def test_etcd_releases_with_known_bugs_get_a_warning(
    version: tuple[int, ...], without_users: int, with_users: int, tmp_path: Path
) -> None:
    """The parameters are the numbers of warnings without and with etcd authentication.

    etcd 3.5.0 to 3.5.2 can lose writes.  Before 3.4.22 and 3.5.6, a new member may reject the
    tokens of clients and backups.
    """
    user = tmp_path / "user"
    user.write_text("root:pw")
    assert len(scheduler_warnings.warnings_about_etcd(version, parse().config)) == without_users
    lines = scheduler_warnings.warnings_about_etcd(
        version, parse(f"-etcd-credentials-file={user}").config
    )
    assert len(lines) == with_users
