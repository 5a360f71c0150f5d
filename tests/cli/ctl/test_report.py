"""The file that etcd-mesos-ctl report makes, to be attached to a bug report."""

import json
import tarfile
from contextlib import closing

import pytest

from etcdmesos.adapters.stores.file import FileStore
from etcdmesos.adapters.stores.history import FileHistory
from etcdmesos.cli import ctl
from etcdmesos.cli.ctl.report import without_secrets
from etcdmesos.errors import BadUsage
from tests.adapters.locator.servers import STATE, Server, task
from tests.cluster import make
from tests.support.admin_stand import TOKEN, TOKENS, scheduler


def files_in_report(path):
    """Return the text of each file in the archive, by its name without the top folder."""
    with tarfile.open(path) as archive:
        return {
            name.partition("/")[2]: archive.extractfile(name).read().decode()
            for name in archive.getnames()
        }


def test_a_report_contains_the_clusters_state_but_no_token(tmp_path):
    """ "all" is made with the admin token, and "less" without it.

    Only the file's owner can read a report, and missing.txt lists each missing part with the
    reason.
    """
    with scheduler() as running:
        flag = f"-admin={running.address}"
        ctl.run([flag, "report", str(tmp_path / "all")], {"ETCD_MESOS_TOKEN": TOKEN})
        ctl.run([flag, "report", str(tmp_path / "less")], {})
        with pytest.raises(BadUsage, match="less: File exists"):
            ctl.run([flag, "report", str(tmp_path / "less")], {})
    files = files_in_report(tmp_path / "all")
    assert (tmp_path / "all").stat().st_mode & 0o777 == 0o600
    assert json.loads(files["record.json"])["record"]["cluster_name"] == "c"
    assert {"versions.json", "status.json", "events.json", "metrics.txt"} < files.keys()
    assert not any(token in text for token in TOKENS.values() for text in files.values())
    without_token = files_in_report(tmp_path / "less")
    assert "record.json" not in without_token
    assert without_token["missing.txt"].startswith("record.json: a token is needed")


def report_without_scheduler(folder, settings, **variables):
    (folder / "s.yaml").write_text(settings)
    with closing(Server({})) as silent:
        flags = [f"-config={folder}/s.yaml", f"-admin={silent.address}"]
        ctl.run(["report", str(folder / "report"), *flags], variables)
    return files_in_report(folder / "report")


def test_without_a_scheduler_a_report_has_the_parts_that_are_reachable(tmp_path):
    """The command reads the record, the history and the log from disk, and asks the master.

    An invalid setting such as `cluster-size: many` does not stop it.
    """
    with closing(FileStore(tmp_path, "etcd-c")) as store:
        store.load()
        store.save(make.record())
    FileHistory(tmp_path, "etcd-c").write("piece", b"an event\n")
    (tmp_path / "etcd-mesos-scheduler.log").write_text("last words\n")
    framework = {"id": "fw-1", "name": "etcd-c", "active": False, "tasks": [task(1, "http://a:1")]}
    with closing(Server({STATE: {"slaves": [], "frameworks": [framework]}})) as mesos:
        files = report_without_scheduler(
            tmp_path,
            f"cluster-name: c\nmaster: {mesos.address}\ncluster-size: many\nlog_dir: .\n"
            f"zk-framework-persist: file://{tmp_path}\nbackup-url: file://{tmp_path}/none",
            ETCD_MESOS_RESEED_TIMEOUT="6m",
        )
    settings = json.loads(files["settings.json"])
    assert settings["cluster-size"]["values"] == ["many"]
    assert settings["reseed-timeout"] == {"values": ["6m"], "from": "ETCD_MESOS_RESEED_TIMEOUT"}
    assert json.loads(files["record.json"])["record"]["cluster_name"] == "c"
    assert (files["events.jsonl"], files["logs/scheduler.log"]) == ("an event\n", "last words\n")
    assert "TASK_RUNNING" in files["mesos.json"]
    for name in ("status.json", "backups.json", "logs/etcd-1-1.etcd.log"):
        assert f"{name}: " in files["missing.txt"]


@pytest.mark.parametrize("mistake", ["master: 'zk://a:hunter2@b", "hunter2", "mastr: hunter2"])
def test_a_report_names_a_malformed_line_and_uses_the_others(tmp_path, mistake, capsys):
    """ "hunter2" stands for a password in the malformed line, so it must not be quoted."""
    (tmp_path / "etcd-mesos-scheduler.log").write_text("last words\n")
    files = report_without_scheduler(tmp_path, f"cluster-name: c\n{mistake}\nlog_dir: .\n")
    assert f"some settings: {tmp_path}/s.yaml:2: " in files["missing.txt"]
    assert files["logs/scheduler.log"] == "last words\n"
    assert "hunter2" not in f"{files}{capsys.readouterr()}"


@pytest.mark.parametrize(
    "setting",
    [
        'zk-framework-persist: zk://user:a/"@ hunter2@host/path',
        "master: user:hunter2@host:port",
        "restore-from: https://host/backup?signature=hunter2",
        "admin-token-file: hunter2",
        "backup-public-key: AGE-SECRET-KEY-1hunter2",
    ],
)
def test_a_report_has_no_secret_from_the_settings(tmp_path, setting, capsys):
    files = report_without_scheduler(tmp_path, setting, ETCD_MESOS_TOKEN=f"{TOKEN}hunter2")
    assert setting.partition(":")[0] in json.loads(files["settings.json"])
    assert "hunter2" not in f"{files}{capsys.readouterr()}"


@pytest.mark.parametrize(
    ("text", "masked"),
    [
        ("zk://etcd:geheim@zk1:2181/x", "zk://***@zk1:2181/x"),
        ("Authorization: Bearer abc.def-1 sent", "Authorization: Bearer *** sent"),
        ('"password":"geheim"', '"password":"***"'),
        ("?password=geheim&user=a", "?password=***&user=a"),
        # These formats appear in etcd's logs.
        (
            '"msg":"invalid auth token","token":"kTaQ.12"}',
            '"msg":"invalid auth token","token":"***"}',
        ),
        (
            "authenticate:<name:root simple_token:kTaQ >",
            "authenticate:<name:root simple_token:*** >",
        ),
        ("auth: invalid auth token: kTaQ.12", "auth: invalid auth token: ***"),
        ("a\n-----BEGIN EC PRIVATE KEY-----\nMHc\n-----END EC PRIVATE KEY-----\nb", "a\n***\nb"),
        ("http://10.0.0.1:2379 and etcd@home", "http://10.0.0.1:2379 and etcd@home"),
    ],
)
def test_text_that_looks_like_a_secret_is_masked(text, masked):
    assert without_secrets(text) == masked
