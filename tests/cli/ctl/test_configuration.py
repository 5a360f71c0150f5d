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
from etcdmesos.errors import BadUsage
from tests.cli.ctl.operating import on_a_terminal
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.schedulers import stand_on_master
from tests.end_to_end.stand import until
from tests.support.free_ports import free_port


@pytest.fixture(scope="module")
def scheduler(tmp_path_factory):
    folder = tmp_path_factory.mktemp("configuration")
    own = "member-timeout: 2m\ncluster-size: 3\nscratch-dir: /tmp\nreseed-policy: proven\n"
    (folder / "own.yaml").write_text(own)
    with stand_on_master(folder, f"127.0.0.1:{free_port()}") as stand:
        flags = (token_flag(folder), f"-config={folder}/own.yaml", "-sandbox-cpu-limit=0.5")
        started = stand.scheduler(*flags)
        until(lambda: started.stats()["epoch"], "the record is loaded")
        yield started


@pytest.fixture
def config(scheduler, tmp_path, capsys):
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


def result_of(config, *words, text=None):
    return json.loads(config(*words, "-o=json", text=text))


def changes_in(result):
    return {change["name"]: change["new"] for change in result["changes"]}


def shown(config, *names):
    rows = {row["name"]: row for row in json.loads(config("show", "-o=json"))["settings"]}
    return [f"{rows[name]['value']} {rows[name]['source']}" for name in names]


def test_a_file_replaces_the_schedulers_file_but_not_its_flags_until_reset(config):
    names = ("cluster-size", "member-timeout", "sandbox-cpu-limit", "sandbox-mem-limit")
    own = ["3 file", "2m file", "0.5 flag", "2048MB default"]
    text = "cluster-size: 5\nsandbox-mem-limit: 1GB\n"
    assert config("apply", "-dry-run", text=text).splitlines()[1:7] == [
        "cluster-size 3 -> 5",
        "sandbox-mem-limit 2048MB -> 1024MB (needs a rollout)",
        "these are reset, because the file lacks them:",
        "  member-timeout 2m -> 1m",
        "  reseed-policy proven -> timeout",
        "all settings now come from the record, and outrank the schedulers' files",
    ]
    assert shown(config, *names) == own
    assert "mycluster" in config("apply", text=text)
    assert shown(config, *names) == ["5 applied", "1m applied", "0.5 applied", "1024MB applied"]
    assert re.search(r"member-timeout +applied +1m +\(overrides 2m\)", config("show"))
    assert "cluster-size 5 -> 3" in config("reset")
    assert shown(config, *names) == own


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
def test_a_bad_file_changes_nothing(config, text, error):
    before = config("show")
    with pytest.raises(BadUsage, match=error):
        config("apply", text=text)
    assert config("show") == before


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
    with client_of(scheduler) as client:
        for request in (client.apply_config, client.dry_run.apply_config, client.set_config):
            with pytest.raises(Refused, match=r"cannot be applied|is not valid|must be"):
                request(settings)
        assert not client.get("config")["applied"]


@pytest.mark.parametrize("action", ["apply", "set", "unset"])
def test_a_dry_run_starts_no_etcd_without_the_token(scheduler, action):
    query = "settings=%7B%7D&names=etcd-option"
    url = f"http://{scheduler.admin}/v1/operations/{action}-config/dry-run?{query}"
    with pytest.raises(urllib.error.HTTPError, match="401") as caught:
        urllib.request.urlopen(url)
    caught.value.close()


def test_apply_shows_the_difference_and_asks(scheduler, config, tmp_path):
    (tmp_path / "new.yaml").write_text("cluster-size: 5")
    command = f"{' '.join(scheduler.access)} config apply {tmp_path}/new.yaml"
    status, screen = on_a_terminal({}, command)
    assert (status, "cluster-size 3 -> 5" in screen) == (1, True)
    assert shown(config, "cluster-size") == ["3 file"]
    assert on_a_terminal({}, command, b"y\n")[0] == 0
    assert shown(config, "cluster-size") == ["5 applied"]


@pytest.mark.parametrize("command", ["apply {file}", "set cluster-size=5", "reset"])
def test_a_change_during_the_question_is_not_overwritten(scheduler, config, tmp_path, command):
    (tmp_path / "new.yaml").write_text("cluster-size: 5")
    config("set", "member-timeout=3m")
    words = f"{' '.join(scheduler.access)} config {command.format(file=tmp_path / 'new.yaml')}"
    status, screen = on_a_terminal(
        {}, words, b"y\n", before_answer=lambda: config("set", "auto-defrag=true")
    )
    assert (status, "changed in the meantime, so nothing was done" in screen) == (1, True)
    assert shown(config, "cluster-size", "auto-defrag") == ["3 applied", "true applied"]


def test_set_and_unset_change_only_the_named_settings(config):
    result = result_of(config, "set", "compare_interval=1h", "member-timeout=90s")
    assert changes_in(result) == {"compare-interval": "1h", "member-timeout": "1m30s"}
    assert shown(config, "sandbox-cpu-limit", "reseed-policy") == ["0.5 applied", "proven applied"]
    again = result_of(config, "set", "member-timeout=90")
    assert (result["changed"], again["changed"]) == (True, False)

    result = result_of(config, "unset", "compare-interval", "member-timeout")
    assert changes_in(result) == {"compare-interval": "10m", "member-timeout": "2m"}
    assert "started with -member-timeout=2m, so unset gives that" in " ".join(result["warnings"])


def test_one_etcd_option_is_set_and_removed_without_the_others(config):
    def options(*words):
        return changes_in(result_of(config, *words)).get("etcd-option")

    config("set", "etcd-option=max-txn-ops=200", "etcd-option=log-level=warn")
    assert options("set", "etcd-option=--max-txn-ops=300") == "--max-txn-ops=300 log-level=warn"
    assert options("unset", "etcd-option=max-txn-ops") == "log-level=warn"
    assert options("unset", "etcd-option=max-txn-ops") is None
    assert options("unset", "etcd-option") == "none"


def test_simultaneous_sets_all_take_effect(scheduler, config):
    def set_one(name):
        with client_of(scheduler) as client:
            return client.set_config({name: True}).changed

    names = ("auto-defrag", "plain-metrics", "restore-older")
    with ThreadPoolExecutor(3) as pool:
        assert list(pool.map(set_one, names)) == [True] * 3
    assert shown(config, *names) == ["true applied"] * 3


def test_many_sets_cannot_exceed_the_size_limit(config):
    config("set", *(f"constraints=rack{n}:UNLIKE:{'b' * 900}" for n in range(5)))
    with pytest.raises(BadUsage, match="larger than 8 KiB"):
        config("set", f"etcd-option=cors=http://{'c' * 4000}")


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
        ("unset", "NAME is missing"),
        ("unset auto-defrag=true", "takes no value"),
        ("export settings.yaml", "takes no argument"),
        ("apply a.yaml b.yaml", "only one file"),
    ],
)
def test_a_bad_argument_changes_nothing(config, arguments, error):
    before = config("show")
    with pytest.raises(BadUsage, match=error):
        config(*arguments.split())
    assert config("show") == before


@pytest.mark.parametrize("form", ["table", "json", "yaml"])
def test_an_export_restores_the_settings_and_points_out_later_commands(config, form):
    config("set", "constraints=@zone:GROUP_BY:3", "etcd-option=auto-compaction-mode=revision")
    export = config("export", f"-o={form}")
    assert not result_of(config, "apply", text=export)["changed"]
    config("set", "cluster-size=5", "constraints=")
    assert config("apply", "-dry-run", text=export).splitlines()[1:4] == [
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
def test_a_change_and_its_dry_run_give_the_warnings_of_a_start(config, arguments, warning):
    assert re.search(f"^warning: .*{warning}", config("set", arguments, "-dry-run"), re.MULTILINE)
    assert re.search(warning, " ".join(result_of(config, "set", arguments)["warnings"]))


@pytest.mark.parametrize(
    ("text", "named"),
    [
        ("scratch-dir: /tmp", None),
        ("scratch-dir: /var\nbackup-url: file:///new", "backup-url, scratch-dir"),
        ("master: MASTER", "scratch-dir"),  # the scheduler's own file has it
    ],
)
def test_a_changed_key_that_apply_does_not_carry_is_named(scheduler, config, text, named):
    with client_of(scheduler) as client:
        flags = client.dry_run.set_config({}).document["scheduler_flags"]
    master = next(row["value"] for row in flags if row["name"] == "master")
    text = f"cluster-size: 3\n{text.replace('MASTER', master)}"
    for output in (config("apply", "-dry-run", text=text), config("apply", "-o=json", text=text)):
        found = re.search("are not applied: (.*);", output)
        assert (found and found[1]) == named


def test_an_overridden_safer_value_is_a_finding_until_its_advice_is_followed(scheduler, config):
    def findings():
        return " ".join(finding["text"] for finding in scheduler.stats()["findings"])

    config("set", "member-timeout=30s", "cluster-size=5")
    assert "override" not in findings()
    assert "override safer ones" in config("set", "reseed-policy=timeout", "cluster-size=1")
    advice = re.search("override safer ones .* etcd-mesos-ctl config (.*), or", findings())[1]
    assert advice == "set cluster-size=3 reseed-policy=proven"
    config(*advice.split())
    assert "override" not in findings()


@contextmanager
def losing_posts(admin, *, delivered):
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


def test_a_change_whose_answer_is_lost_succeeds(scheduler, config):
    with losing_posts(scheduler.admin, delivered=True) as admin:
        assert "in effect" in config("set", "auto-defrag=true", f"-admin={admin}")
        assert shown(config, "auto-defrag") == ["true applied"]
        assert result_of(config, "reset", f"-admin={admin}")["changed"]
    assert shown(config, "auto-defrag") == ["false default"]


def test_a_change_that_may_still_arrive_is_reported_as_unknown(scheduler, monkeypatch):
    monkeypatch.setattr(client_settings, "CONFIRM_SECONDS", 0.0)
    with (
        losing_posts(scheduler.admin, delivered=False) as admin,
        client_of(scheduler, admin) as client,
        pytest.raises(NoAnswer, match="unknown, and the settings may have been applied"),
    ):
        client.set_config({"auto-defrag": True})


def test_a_file_that_is_named_config_is_not_the_command(scheduler, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "config").write_text(f"admin: {scheduler.admin}")
    ctl.run(["-config", "config", "status"], {})
    assert "mycluster" in capsys.readouterr().out
