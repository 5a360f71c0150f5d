"""-config of the scheduler and the proxy: the file's syntax, its precedence, and its errors."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from etcdmesos.cli import flat_yaml, proxy, scheduler, scheduler_flags
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.errors import BadUsage
from etcdmesos.flags import to_config

MASTER = "master: 127.0.0.1:1\n"
SAMPLE = f"""\
# Zürich
{MASTER}cluster-name: shop  # production
auto_reseed: false
etcd-option:
  - log-level=warn
  - 'max-txn-ops=256'
constraints: '@zone:GROUP_BY:3'
"""


@pytest.fixture
def file(tmp_path):
    return tmp_path / "s.yaml"


@pytest.fixture
def parse(file):
    def parse(text, *arguments, **variables):
        file.write_bytes(text if isinstance(text, bytes) else text.encode())
        environment = {f"ETCD_MESOS_{name}": value for name, value in variables.items()}
        return scheduler_flags.parse([f"-config={file}", *arguments], environment)

    return parse


@pytest.mark.parametrize(
    "content",
    [
        SAMPLE,
        SAMPLE.replace("\n", "\r\n").encode("utf-8-sig"),
        SAMPLE.replace(": ", ":\t").replace("  ", "\t").replace("\n", "\t\n"),
        SAMPLE.replace(" ", "\xa0"),
        f"---\n{SAMPLE}---\n",
    ],
    ids=["plain", "bom", "tabs", "no-break spaces", "markers"],
)
def test_a_config_file_gives_the_same_settings_whatever_editor_saved_it(parse, content):
    """SAMPLE is a file with these five settings, comments and a non-ASCII character."""
    assert to_config(SchedulerConfig, parse(content)) == SchedulerConfig(
        master="127.0.0.1:1",
        cluster_name="shop",
        auto_reseed=False,
        etcd_option=("log-level=warn", "max-txn-ops=256"),
        constraints=("@zone:GROUP_BY:3",),
    )


@pytest.mark.parametrize("encoding", ["utf-16", "utf-32", "cp1252"])
def test_a_config_file_in_another_encoding_is_refused_with_the_cause(parse, file, encoding):
    with pytest.raises(BadUsage) as refused:
        parse(SAMPLE.encode(encoding))
    assert str(refused.value) == f"-config={file}: is not UTF-8 text: save it as UTF-8"


@pytest.mark.parametrize("text", ["no", "010", "1e3", "12:30", "1.10", "2026-12-28", "True"])
def test_config_values_are_not_subject_to_yamls_implicit_type_conversion(parse, text):
    values = parse(f"cluster-name: {text}\nadmin-port: 010")
    assert (values["cluster_name"], values["admin_port"]) == (text, 10)


def test_flags_override_environment_variables_which_override_the_config_file(parse):
    """SAMPLE is the file: it has two etcd options and `auto_reseed: false`.

    The keyword arguments of `parse` are environment variables without the prefix ETCD_MESOS_.
    """
    assert parse(SAMPLE, ETCD_OPTION="a=1")["etcd_option"] == ("a=1",)
    assert parse(SAMPLE, "-etcd-option=b=2", ETCD_OPTION="a=1")["etcd_option"] == ("b=2",)
    assert parse(SAMPLE, "-auto-reseed")["auto_reseed"] is True
    assert parse("restore-from: latest", "-restore-from=")["restore_from"] == ""


def test_the_config_flag_overrides_the_config_environment_variable(file):
    """SAMPLE sets the cluster name shop.  An empty -config means that no file is read."""
    file.write_text(SAMPLE)
    environment = {"ETCD_MESOS_CONFIG": str(file)}
    assert scheduler_flags.parse([], environment)["cluster_name"] == "shop"
    assert scheduler_flags.parse(["-config="], environment)["cluster_name"] == "default"


def test_only_paths_set_in_the_config_file_are_resolved_relative_to_its_folder(parse, tmp_path):
    values = parse("log-dir: log\netcd-bin: /etcd\nca-key-file: ''", "-ca-cert-file=ca.crt")
    paths = [values[key] for key in ("log_dir", "etcd_bin", "ca_key_file", "ca_cert_file")]
    assert paths == [f"{tmp_path}/log", "/etcd", "", "ca.crt"]


@pytest.mark.parametrize("text", ["", "# later\n", "---\n", "etcd-option: []"])
def test_an_empty_file_sets_nothing(parse, text):
    assert {**parse(text), "config": ""} == scheduler_flags.parse([], {})


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("cluster-nmae: a", "2: unknown key 'cluster-nmae': did you mean cluster-name?"),
        ("ETCD_MESOS_ADOPT: a", "2: unknown key 'ETCD_MESOS_ADOPT': did you mean adopt?"),
        ("zk://a:hunter2@b/c: d", "2: unknown key: "),
        ("config: other.yaml", "2: this program does not read 'config'"),
        ("log_dir: a\nlog-dir: b", "3: log_dir is already set on line 2"),
        ("backup-public-key:\n# - age1", "2: backup-public-key has no value"),
        ("mesos-role: null", "2: mesos-role has no value"),
        ("etcd-option:\n- a=1\n-", "4: the list item has no value"),
        ("cluster-name: [a]", "2: cluster-name takes no list"),
        ("etcd-option:\n  a: 1", "3: settings cannot be nested"),
        ("etcd-option:\n  a=1\n  b=2", "3: the value continues on the next line"),
        ("etcd-option: [&a x, *a]", "2: YAML anchors, aliases and tags"),
        ("cluster-name: !hunter2", "2: YAML anchors, aliases and tags"),
        ("cluster-name: 'hunter2\nlog_dir: a\n", "2: not valid YAML"),
        ("cluster-name=hunter2\nlog_dir: a\n", "2: not valid YAML"),
        ("cluster-name: a\n  log_dir: a\n", "2: the value continues on the next line"),
        ("mesos-role: *", "2: not valid YAML"),
        ('log_dir: "a\\0"', "2: the line contains an invisible character"),
        ("log_dir: \x1b", "2: the line contains a control character"),
        ("---\nlog_dir: a", "3: a second YAML document"),
        # A flag's parser, the config's checks, and the files that it names
        ("cluster-size: three", "2: cluster-size: 'three' is not a whole number"),
        ("constraints:\n- hostname:UNIQUE\n- a:b", "4: constraints: "),
        ("admin-port: http://a:hunter2@b", "2: admin-port: 'http://***@b'"),
        ("adopt: root:hunter2@b:1", "2: adopt: '***@b:1'"),
        ("cluster-size: 9", "2: -cluster-size=9: must be 1 to 7"),
        ("etcd-option:\n- log-level=warn\n- name=a", "4: -etcd-option"),
        ("zk-framework-persist: zk://a:hunter2@b", "2: -zk-framework-persist: a path"),
        ("backup-public-key: AGE-SECRET-KEY-1hunter2", "2: backup-public-key: is a private key"),
        ("admin-token-file: missing", "2: -admin-token-file=/"),
    ],
)
def test_a_config_file_error_gives_the_line_number_without_showing_secrets(file, text, error):
    """MASTER is line 1, so `text` starts on line 2.  "hunter2" stands for a secret."""
    file.write_text(MASTER + text)
    with pytest.raises(BadUsage) as raised:
        scheduler.run(["-config", str(file)])
    assert str(raised.value).startswith(f"{file}:{error}")
    assert "hunter2" not in str(raised.value)


def test_an_error_names_the_file_only_if_the_file_is_involved(file):
    file.write_text(f"{MASTER}restore-from: latest\ncluster-size: 3")
    with pytest.raises(BadUsage, match=r"^-adopt and .*s.yaml:2 sets restore-from\)$"):
        scheduler.run([f"-config={file}", "-adopt=http://127.0.0.1:1"])
    with pytest.raises(BadUsage, match=r"^-cluster-size=9: must be 1 to 7$"):
        scheduler.run([f"-config={file}", "-cluster-size=9"])


def test_huge_missing_binary_and_unrelated_files_are_refused(parse, tmp_path):
    for path, error in (("/dev/zero", "larger than"), (tmp_path / "none", "No such file")):
        with pytest.raises(BadUsage, match=error):
            scheduler.run([f"-config={path}"])
    with pytest.raises(BadUsage, match="save it as UTF-8"):
        parse(b"\xff\x00\x01")
    with pytest.raises(BadUsage, match=r":1: not a setting(?!.*hunter2)"):
        parse("root:hunter2")


def test_the_proxy_validates_its_own_config_keys_and_rejects_scheduler_keys(file):
    for line, error in (
        ("max-connections: 0", ":2: -max-connections must be at least 1"),
        ("backup-url: file:///b", ":2: this program does not read 'backup-url'"),
    ):
        file.write_text(MASTER + line)
        with pytest.raises(BadUsage, match=error):
            proxy.run([f"-config={file}"])


def test_a_flag_cannot_be_abbreviated():
    with pytest.raises(BadUsage, match=r"^unrecognized arguments: -connect x"):
        proxy.run(["-connect", "x"])


@given(st.text("a:-[]{},&*!|>?'\"#%\\ \t\n", max_size=30))
@example('a: "\\UFFFFFFFF"')
def test_any_config_file_is_parsed_or_rejected_with_a_valid_line_number(document):
    try:
        lines = [entry.key.line for entry in flat_yaml.entries(document)]
    except flat_yaml.Malformed as error:
        lines = [error.line]
    assert all(1 <= line <= document.count("\n") + 1 for line in lines)
