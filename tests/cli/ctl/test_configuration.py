"""`config` with a real scheduler.  It has no Mesos master, so its cluster is down."""

import json
import re
import threading
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from etcdmesos.cli import ctl
from etcdmesos.client import settings as client_settings
from etcdmesos.client.admin import Client, ClientConfig
from etcdmesos.client.errors import NoAnswer, Refused
from etcdmesos.cluster.state.cluster_config import CLUSTER_FLAGS
from etcdmesos.errors import BadUsage
from tests.cli.ctl.operating import run_on_terminal
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.schedulers import stand_on_master
from tests.end_to_end.stand import until
from tests.support.free_ports import free_port


@pytest.fixture(scope="module")
def scheduler(tmp_path_factory):
    folder = tmp_path_factory.mktemp("configuration")
    own_settings = "member-timeout: 2m\ncluster-size: 3\nscratch-dir: /tmp\nreseed-policy: proven\n"
    (folder / "own.yaml").write_text(own_settings)
    with stand_on_master(folder, f"127.0.0.1:{free_port()}") as stand:
        flags = (token_flag(folder), f"-config={folder}/own.yaml", "-sandbox-cpu-limit=0.5")
        process = stand.start_scheduler(*flags)
        until(lambda: process.stats()["epoch"], "the record is loaded")
        yield process


@pytest.fixture
def run_config(scheduler, tmp_path, capsys):
    """Yield a function that runs `config`, with a file of this text, and returns its output."""

    def run(*words, text=None):
        if text is not None:
            (tmp_path / "new.yaml").write_text(text)
            words = (*words, str(tmp_path / "new.yaml"))
        ctl.run([*scheduler.access, "config", *words], {})
        return capsys.readouterr().out

    yield run
    run("reset")


def client_of(scheduler, admin=""):
    return Client(ClientConfig(admin=admin or scheduler.admin, token_file=scheduler.token_file))


def json_result(run_config, *words, text=None):
    return json.loads(run_config(*words, "-o=json", text=text))


def changes_in(result):
    return {change["name"]: change["new"] for change in result["changes"]}


def values_of(run_config, *names):
    """Return the value of each named setting, as `config show` reports it."""
    rows = {row["name"]: row for row in json.loads(run_config("show", "-o=json"))["settings"]}
    return [rows[name]["value"] for name in names]


def test_a_file_replaces_all_of_the_schedulers_own_settings_until_reset(run_config):
    """The scheduler was started with -sandbox-cpu-limit=0.5 and a file.

    That file has cluster-size: 3, member-timeout: 2m and reseed-policy: proven.
    """
    names = ("cluster-size", "member-timeout", "sandbox-cpu-limit", "sandbox-mem-limit")
    own_values = ["3", "2m", "0.5", "2048MB"]
    text = "cluster-size: 5\nsandbox-mem-limit: 1GB\n"
    assert run_config("apply", "-dry-run", text=text).splitlines()[1:6] == [
        "cluster-size 3 -> 5",
        "sandbox-mem-limit 2048MB -> 1024MB (needs a rollout)",
        "these are reset, because the file lacks them:",
        "  sandbox-cpu-limit 0.5 -> 1 (needs a rollout)",
        "  member-timeout 2m -> 1m",
    ]
    assert values_of(run_config, *names) == own_values
    assert "mycluster" in run_config("apply", text=text)
    assert values_of(run_config, *names) == ["5", "1m", "1", "1024MB"]
    assert re.search(r"member-timeout +1m +\(.* 2m\)", run_config("show"))
    assert "cluster-size 5 -> 3" in run_config("reset")
    assert values_of(run_config, *names) == own_values


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("", "has none of the settings"),
        ("cluster-sise: 5", "new.yaml:1: .*did you mean cluster-size"),
        ("auto-defrag: true\ncluster-size: 9", "new.yaml:2: -cluster-size=9"),
        ("volume-size: 4GB", "new.yaml:1: -volume-size needs -mesos-role"),
        ("restore-policy: auto", "needs -backup-url"),
        ("etcd-option: [data-dir=/x]", "is set by the framework"),
        ("etcd-option: [no-such-option=1]", "rejects it"),
        ("cluster-name: staging\ncluster-size: 1", "staging, but .* mycluster"),
        ("master: m:1\nadmin-port: 70000\ncluster-size: 1", "new.yaml:2: -admin-port"),
        pytest.param(f"etcd-option: [a={'b' * 100_000}]", "larger than 8 KiB", id="large"),
    ],
)
def test_a_bad_file_changes_nothing(run_config, text, error):
    before = run_config("show")
    with pytest.raises(BadUsage, match=error):
        run_config("apply", text=text)
    assert run_config("show") == before


@pytest.mark.parametrize(
    "settings",
    [
        {"backup-url": "file:///x"},
        {"cluster-size": True},
        {"cluster-size": 2.5},
        {"compare-interval": -1},
        {"member-timeout": 10**400},
        {"member-timeout": float("nan")},
        {"member-timeout": "1m"},
        {"etcd-option": "a=b"},
        {"etcd-option": ["a=\0"]},
        {"constraints": [["x"]]},
    ],
)
def test_the_api_refuses_values_that_no_file_could_have(scheduler, settings):
    """The first setting cannot be changed at run time, and the others have invalid values.

    The API takes times as numbers of seconds, and repeatable settings as lists of strings.
    """
    with client_of(scheduler) as client:
        before = client.get("config")
        for request in (client.apply_config, client.dry_run.apply_config, client.set_config):
            with pytest.raises(Refused, match=r"cannot be applied|is not valid|must be"):
                request(settings)
        assert client.get("config") == before


@pytest.mark.parametrize("action", ["apply", "set", "unset"])
def test_a_dry_run_starts_no_etcd_without_the_token(scheduler, action):
    """A dry run tests options by starting an etcd, so it needs the token, unlike other dry runs."""
    query = "settings=%7B%7D&names=etcd-option"
    url = f"http://{scheduler.admin}/v1/operations/{action}-config/dry-run?{query}"
    with pytest.raises(urllib.error.HTTPError, match="401") as caught:
        urllib.request.urlopen(url)
    caught.value.close()


def test_apply_shows_the_difference_and_asks_for_confirmation(scheduler, run_config, tmp_path):
    """The first run answers "n" at the prompt, so the size stays 3, from the scheduler's file."""
    (tmp_path / "new.yaml").write_text("cluster-size: 5")
    command = f"{' '.join(scheduler.access)} config apply {tmp_path}/new.yaml"
    status, screen = run_on_terminal({}, command)
    assert (status, "cluster-size 3 -> 5" in screen) == (1, True)
    assert values_of(run_config, "cluster-size") == ["3"]
    assert run_on_terminal({}, command, b"y\n")[0] == 0
    assert values_of(run_config, "cluster-size") == ["5"]


@pytest.mark.parametrize("command", ["apply {file}", "set cluster-size=5", "reset"])
def test_a_change_made_during_the_confirmation_prompt_is_not_overwritten(
    scheduler, run_config, tmp_path, command
):
    """Another operator sets auto-defrag while the command waits at its prompt.

    The confirmed command then fails, so the size stays 3 and auto-defrag stays on.
    """
    (tmp_path / "new.yaml").write_text("cluster-size: 5")
    run_config("set", "member-timeout=3m")
    words = f"{' '.join(scheduler.access)} config {command.format(file=tmp_path / 'new.yaml')}"
    status, screen = run_on_terminal(
        {}, words, b"y\n", before_answer=lambda: run_config("set", "auto-defrag=true")
    )
    assert (status, "changed in the meantime, so nothing was done" in screen) == (1, True)
    assert values_of(run_config, "cluster-size", "auto-defrag") == [
        "3",
        "true",
    ]


def test_set_and_unset_change_only_the_named_settings(run_config):
    """The scheduler was started with member-timeout=2m, and with two other settings that stay.

    `unset` gives the default, and not the scheduler's own value.
    """
    result = json_result(run_config, "set", "compare_interval=1h", "member-timeout=90s")
    assert changes_in(result) == {"compare-interval": "1h", "member-timeout": "1m30s"}
    assert values_of(run_config, "sandbox-cpu-limit", "reseed-policy") == [
        "0.5",
        "proven",
    ]
    repeated = json_result(run_config, "set", "member-timeout=90")
    assert (result["changed"], repeated["changed"]) == (True, False)

    result = json_result(run_config, "unset", "compare-interval", "member-timeout")
    assert changes_in(result) == {"compare-interval": "10m", "member-timeout": "1m"}


def test_one_etcd_option_is_set_and_removed_without_the_others(run_config):
    """`options` returns the new value of etcd-option, or None if the command did not change it."""

    def options(*words):
        return changes_in(json_result(run_config, *words)).get("etcd-option")

    run_config("set", "etcd-option=max-txn-ops=200", "etcd-option=log-level=warn")
    assert options("set", "etcd-option=--max-txn-ops=300") == "max-txn-ops=300 log-level=warn"
    assert options("unset", "etcd-option=max-txn-ops") == "log-level=warn"
    assert options("unset", "etcd-option=max-txn-ops") is None
    assert options("unset", "etcd-option") == "none"


def shown_values(run_config):
    """Return each setting's value in the table of `config show`, without what it overrides."""
    rows = (line.split(maxsplit=1) for line in run_config("show").splitlines()[2:])
    return {name: text.partition("  (over")[0] for name, text in rows if name in CLUSTER_FLAGS}


@pytest.mark.parametrize(
    "earlier",
    [
        "",
        "constraints=rack:LIKE:a constraints=hostname:UNIQUE container-image=debian:12",
        "etcd-option=cors=* etcd-option=auto-compaction-mode=revision compare-interval=1.1h",
    ],
)
def test_the_table_of_config_show_can_be_set_again(run_config, earlier):
    """The shown values are set immediately, and again after other values have replaced them."""
    run_config("set", "auto-defrag=false", *earlier.split())
    shown = shown_values(run_config)
    assert shown.keys() == CLUSTER_FLAGS.keys()
    arguments = [f"{name}={text}" for name, text in shown.items()]
    assert not json_result(run_config, "set", *arguments)["changed"]
    run_config(
        "set", "constraints=x:UNIQUE", "container-image=other", "etcd-option=cors=http://a:1"
    )
    run_config("set", *arguments)
    assert shown_values(run_config) == shown
    assert "container-image: none" not in run_config("export")


def test_an_image_that_an_earlier_release_stored_as_none_is_visible(scheduler, run_config):
    with client_of(scheduler) as client:
        client.set_config({"container-image": "none"})
    assert "container-image none:latest -> none" in run_config("set", "container-image=none")


def test_another_spelling_of_a_value_is_no_change(run_config):
    run_config("set", "backup-keep=7d", "constraints=a:UNIQUE,b:UNIQUE", "etcd-option=cors=*")
    constraints = ('constraints=["a", "UNIQUE"]', "constraints=b:UNIQUE")
    same = ("backup-keep=168h", *constraints, "etcd-option=--cors=*")
    assert not json_result(run_config, "set", *same)["changed"]


def test_a_setting_may_be_written_as_a_flag(run_config):
    result = json_result(run_config, "set", "-backup-keep=7d", "--auto-defrag=true")
    assert changes_in(result) == {"backup-keep": "7d", "auto-defrag": "true"}
    assert changes_in(json_result(run_config, "unset", "-backup-keep")) == {"backup-keep": "48"}


def test_an_etcd_option_without_effect_gets_a_warning(scheduler, run_config, capsys):
    """Unsetting an option that etcd knows must stay safe to repeat."""
    for words, warning in (
        ("unset etcd-option=max-txn-ops", "etcd-option=max-txn-ops is not set"),
        ("set etcd-option=log-level=warn etcd-option=log-level=info", "only the last value"),
    ):
        ctl.run([*scheduler.access, "config", *words.split()], {})
        assert warning in capsys.readouterr().err


def test_an_error_is_not_blamed_on_the_file_that_only_names_the_scheduler(run_config, tmp_path):
    (tmp_path / "s.yaml").write_text("sandbox-mem-limit: 512MB")
    config = f"-config={tmp_path}/s.yaml"
    with pytest.raises(BadUsage, match=r"^config set: -sandbox-mem-limit must be"):
        run_config(config, "set", "sandbox-mem-limit=8")
    with pytest.raises(BadUsage, match=r"^\S*/new.yaml:1: -sandbox-mem-limit must be"):
        run_config(config, "apply", text="sandbox-mem-limit: 8")


def test_simultaneous_sets_all_take_effect(scheduler, run_config):
    def set_one(name):
        with client_of(scheduler) as client:
            return client.set_config({name: True}).changed

    names = ("auto-defrag", "plain-metrics", "restore-older")
    with ThreadPoolExecutor(3) as pool:
        assert list(pool.map(set_one, names)) == [True] * 3
    assert values_of(run_config, *names) == ["true"] * 3


def test_many_sets_cannot_exceed_the_size_limit(run_config):
    """The first command stores about 4.5 KB, and the second would add 4 KB."""
    run_config("set", *(f"constraints=rack{n}:UNLIKE:{'b' * 900}" for n in range(5)))
    with pytest.raises(BadUsage, match="larger than 8 KiB"):
        run_config("set", f"etcd-option=cors=http://{'c' * 4000}")


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ("set", "NAME=VALUE is missing"),
        ("set auto-defrag", "write auto-defrag=VALUE"),
        ("set member-timeot=1m", "did you mean member-timeout"),
        ("set member-timeout=soon", "member-timeout: 'soon' is not a time"),
        ("set member-timeout=1s", "must be at least 5 s"),
        ("set cluster-size=3 cluster-size=5", "given twice"),
        ("set backup-url=s3://user:secret@bucket", "^config set: backup-url cannot be applied"),
        ("set etcd-option=no-such-option=1", "rejects it"),
        ("set etcd-option=log-level", "must be NAME=VALUE"),
        ("set volume-size=4GB", "needs -mesos-role"),
        ("set MEMBER_TIMEOUT=1m", "did you mean member-timeout.$"),
        ("set ETCD_MESOS_MEMBER_TIMEOUT=1m", "did you mean member-timeout.$"),
        ("set max-txn-ops=256", "put etcd-option= before it"),
        ("set election-timeout=2000", "put etcd-option= before it"),
        ("set -backup-keep 7d", "write backup-keep=VALUE"),
        ("unset etcd-option=nosuch", "^config unset: etcd has no option 'nosuch'"),
        ("unset etcd-option=max_txn_ops -dry-run", "etcd has no option"),
        ("unset", "NAME is missing"),
        ("unset auto-defrag=true", "takes no value"),
        ("export settings.yaml", "takes no argument"),
        ("apply a.yaml b.yaml", "only one file"),
    ],
)
def test_a_bad_argument_changes_nothing(run_config, arguments, error):
    before = run_config("show")
    with pytest.raises(BadUsage, match=error):
        run_config(*arguments.split())
    assert run_config("show") == before


@pytest.mark.parametrize("form", ["table", "json", "yaml"])
def test_an_export_restores_the_settings_and_points_out_later_commands(run_config, form):
    """Applying a fresh export changes nothing.  After a later `set`, it would undo that command."""
    run_config("set", "constraints=@zone:GROUP_BY:3", "etcd-option=auto-compaction-mode=revision")
    export = run_config("export", f"-o={form}")
    assert not json_result(run_config, "apply", text=export)["changed"]
    run_config("set", "cluster-size=5", "constraints=")
    assert run_config("apply", "-dry-run", text=export).splitlines()[1:4] == [
        "these undo a later resize, config set or config unset:",
        "  cluster-size 5 -> 3",
        "  constraints none -> @zone:GROUP_BY:3 (needs a rollout)",
    ]


@pytest.mark.parametrize(
    ("arguments", "warning"),
    [
        ("cluster-size=2", "-cluster-size=2 is even"),
        ("failover-timeout-seconds=30", "Mesos would kill the cluster"),
        ("etcd-option=grpc-keepalive-min-time=20s", "keep it below 10s"),
        (
            "etcd-option=auth-token=jwt,priv-key=/not/here",
            "auth-token was not tested, because /not/here is missing",
        ),
        ("backup-keep=7d", "-backup-keep has no effect without -backup-url"),
        ("auto-defrag=true", "could not check whether the agents have room"),
    ],
)
def test_a_change_and_its_dry_run_give_the_same_warnings_as_a_scheduler_start(
    run_config, arguments, warning
):
    assert re.search(
        f"^warning: .*{warning}", run_config("set", arguments, "-dry-run"), re.MULTILINE
    )
    assert re.search(warning, " ".join(json_result(run_config, "set", arguments)["warnings"]))


@pytest.mark.parametrize(
    ("text", "ignored_keys"),
    [
        ("scratch-dir: /tmp", None),
        ("scratch-dir: /var\nbackup-url: file:///new", "backup-url, scratch-dir"),
        ("master: MASTER", "scratch-dir"),  # the scheduler's own file has it
    ],
)
def test_apply_names_the_changed_keys_that_it_cannot_apply(
    scheduler, run_config, text, ignored_keys
):
    """`apply` cannot change settings such as scratch-dir, so it lists those that differ.

    The scheduler's own file has `scratch-dir: /tmp`, and omitting that key is also a difference.
    MASTER stands for the scheduler's current -master.
    """
    with client_of(scheduler) as client:
        flags = client.dry_run.set_config({}).document["scheduler_flags"]
    master = next(row["value"] for row in flags if row["name"] == "master")
    text = f"cluster-size: 3\n{text.replace('MASTER', master)}"
    for output in (
        run_config("apply", "-dry-run", text=text),
        run_config("apply", "-o=json", text=text),
    ):
        match = re.search("are not applied: (.*);", output)
        assert (match and match[1]) == ignored_keys


def test_an_ignored_flag_is_a_finding_until_its_advice_is_followed(scheduler, run_config):
    """The scheduler's own file has cluster-size: 3 and reseed-policy: proven, the defaults."""

    def findings():
        return [
            f["text"] for f in scheduler.stats()["findings"] if f["reason"] == "settings_differ"
        ]

    run_config("set", "auto-defrag=true")
    assert not findings()
    assert "warning: a reseed may give up" in run_config(
        "set", "reseed-policy=timeout", "cluster-size=1"
    )
    [finding] = findings()
    advice = re.search(r"etcd-mesos-ctl config (set(?: [\w-]+=\w+)+)", finding)[1]
    assert advice == "set cluster-size=3 reseed-policy=proven"
    run_config(*advice.split())
    assert not findings()


@contextmanager
def relay_that_drops_post_responses(admin, *, delivered):
    """Yield the address of a relay to `admin` that answers no POST, even if it is `delivered`."""

    class Relay(BaseHTTPRequestHandler):
        def forward(self, body=None):
            request = urllib.request.Request(f"http://{admin}{self.path}", body, dict(self.headers))
            with urllib.request.urlopen(request) as response:
                return response.read()

        def do_GET(self):
            body = self.forward()
            self.send_response(200)
            self.end_headers()
            self.wfile.write(body)

        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            if delivered:
                self.forward(body)

    with ThreadingHTTPServer(("127.0.0.1", 0), Relay) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def test_a_change_whose_answer_is_lost_succeeds(scheduler, run_config):
    """The relay delivers each change but drops the response.

    The command then reads the settings to find out that its change is in effect.
    """
    with relay_that_drops_post_responses(scheduler.admin, delivered=True) as admin:
        assert "in effect" in run_config("set", "auto-defrag=true", f"-admin={admin}")
        assert values_of(run_config, "auto-defrag") == ["true"]
        assert json_result(run_config, "reset", f"-admin={admin}")["changed"]
    assert values_of(run_config, "auto-defrag") == ["false"]


def test_a_change_that_may_still_arrive_is_reported_as_unknown(scheduler, monkeypatch):
    """The relay drops the request, but the client cannot know that.

    With CONFIRM_SECONDS at 0, the client does not wait for the change to appear.
    """
    monkeypatch.setattr(client_settings, "CONFIRM_SECONDS", 0.0)
    with (
        relay_that_drops_post_responses(scheduler.admin, delivered=False) as admin,
        client_of(scheduler, admin) as client,
        pytest.raises(NoAnswer, match="unknown, and the settings may have been applied"),
    ):
        client.set_config({"auto-defrag": True})


def test_a_file_that_is_named_config_is_not_the_command(scheduler, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "config").write_text(f"admin: {scheduler.admin}")
    ctl.run(["-config", "config", "status"], {})
    assert "mycluster" in capsys.readouterr().out
