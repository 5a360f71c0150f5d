"""`config` with a real scheduler.  It has no Mesos master, so its cluster is down."""

import json
import re
import urllib.error
import urllib.request

import pytest

from etcdmesos.cli import ctl
from etcdmesos.client.admin import Client, ClientConfig
from etcdmesos.client.errors import Refused
from etcdmesos.errors import BadUsage
from tests.cli.ctl.operating import on_a_terminal
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.schedulers import stand_on_master
from tests.end_to_end.stand import until
from tests.support.free_ports import free_port


@pytest.fixture(scope="module")
def scheduler(tmp_path_factory):
    folder = tmp_path_factory.mktemp("configuration")
    (folder / "own.yaml").write_text("member-timeout: 2m\ncluster-size: 3\n")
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


def shown(config, *names):
    rows = {row["name"]: row for row in json.loads(config("show", "-o=json"))["settings"]}
    return [f"{rows[name]['value']} {rows[name]['source']}" for name in names]


def test_a_file_replaces_the_schedulers_file_but_not_its_flags_until_reset(config):
    names = ("cluster-size", "member-timeout", "sandbox-cpu-limit", "sandbox-mem-limit")
    own = ["3 file", "2m file", "0.5 flag", "2048MB default"]
    text = "cluster-size: 5\nsandbox-mem-limit: 1GB\n"
    assert config("apply", "-dry-run", text=text).splitlines()[-3:] == [
        "cluster-size 3 -> 5",
        "sandbox-mem-limit 2048MB -> 1024MB (needs a rollout)",
        "member-timeout 2m -> 1m",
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
    with Client(ClientConfig(admin=scheduler.admin, token_file=scheduler.token_file)) as client:
        for request in (client.apply_config, client.dry_run.apply_config):
            with pytest.raises(Refused, match=r"cannot be applied|is not valid|must be"):
                request(settings)
        assert not client.get("config")["applied"]


def test_a_dry_run_starts_no_etcd_without_the_token(scheduler):
    url = f"http://{scheduler.admin}/v1/operations/apply-config/dry-run?settings=%7B%7D"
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


def test_a_file_that_is_named_config_is_not_the_command(scheduler, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "config").write_text(f"admin: {scheduler.admin}")
    ctl.run(["-config", "config", "status"], {})
    assert "mycluster" in capsys.readouterr().out
