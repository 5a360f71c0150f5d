"""A scheduler without flags for its record and its token.  No Mesos answers at its master."""

import json
import logging
import os
import shutil
import socket
import stat
import threading
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.stores.file import FileStore, directory_of
from etcdmesos.backups.manifest import origin_of
from etcdmesos.cli import ctl
from etcdmesos.client.admin import Client, ClientConfig
from etcdmesos.client.errors import Refused
from etcdmesos.config import default_places
from etcdmesos.config.default_places import with_default_places
from etcdmesos.daemons.scheduler import Scheduler, SchedulerConfig
from etcdmesos.errors import BadUsage
from tests.cluster import make
from tests.end_to_end.stand import get, stats, until
from tests.support.free_ports import free_port
from tests.support.memory_store import MemoryStore
from tests.support.real_etcd import VERSIONS, binary
from tests.support.real_zookeeper import shared_servers

pytestmark = pytest.mark.real

SERVED = make.record(make.member(1, "agent-1"))


@pytest.fixture
def config():
    return SchedulerConfig(
        master=f"127.0.0.1:{free_port()}",
        cluster_name="c",
        etcd_bin=str(binary(VERSIONS[-1])),
        executor_bin="/bin/true",
        admin_port=0,
        artifact_port=0,
    )


@pytest.fixture
def home(tmp_path, monkeypatch):
    """Run as in a shell, with a new home, and with `tmp_path`/service as the services' folder."""
    monkeypatch.delenv("STATE_DIRECTORY")
    monkeypatch.delenv("XDG_STATE_HOME", raising=False)
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.setattr(default_places, "SERVICE_STATE", str(tmp_path / "service"))
    return tmp_path / "home"


def address_of(scheduler):
    return scheduler.admin_url.removeprefix("http://")


def token_file(scheduler):
    return Path(stats(address_of(scheduler))["own_token"]["file"])


def whoami(admin, **settings):
    with Client(ClientConfig(admin=admin, **settings)) as client:
        client.connection.require_token()
        return client.get("whoami", with_token=True)


def store_record(config):
    """Put the record of a cluster that has served in the default place, and return that."""
    folder = directory_of(with_default_places(config).zk_framework_persist)
    with closing(FileStore(folder, config.framework)) as store:
        store.save(SERVED)
    return folder


def wait_for_record(scheduler):
    until(lambda: stats(address_of(scheduler))["framework_id"] == "fw-1", "the record is read")


@pytest.mark.parametrize(
    ("master", "url"),
    [
        ("zk://a:1,b/dc/mesos/", "zk://a:1,b:2181/dc/etcd-mesos-shop"),
        ("zk://a:1/mesos-test", "zk://a:1/etcd-mesos-test-shop"),
        ("zk://user:secret@a:1/mesos", "zk://user:secret@a:1/etcd-mesos-shop"),
    ],
)
def test_the_record_is_beside_the_masters_znode(master, url):
    config = with_default_places(SchedulerConfig(master=master, cluster_name="shop"))
    assert config.zk_framework_persist == url


def test_each_cluster_of_each_mesos_has_its_own_folder_in_the_home(home, monkeypatch):
    def folder(master="m:5050", **settings):
        return Path(with_default_places(SchedulerConfig(master=master, **settings)).state_dir)

    assert folder().parent == home / ".local/state/etcd-mesos"
    others = (folder("n:5050"), folder("zk://m:5050/a"), folder("zk://m:5050/b"))
    assert len({folder(), folder(cluster_name="other"), *others}) == 5
    assert folder("https://M:5050") == folder()
    monkeypatch.setenv("XDG_STATE_HOME", "relative")
    assert folder().parent == home / ".local/state/etcd-mesos"
    monkeypatch.setenv("XDG_STATE_HOME", str(home / "xdg"))
    assert folder().parent == home / "xdg/etcd-mesos"
    assert not home.exists()


def test_a_start_in_a_shell_finds_the_record_of_the_service(config, home, tmp_path):
    with pytest.MonkeyPatch.context() as service:
        service.setenv("STATE_DIRECTORY", f"{tmp_path}/service/c:/more")
        assert store_record(config).is_relative_to(tmp_path / "service/c")
    with Scheduler(config) as scheduler:
        wait_for_record(scheduler)
    assert not home.exists()


def test_a_second_scheduler_cannot_use_the_same_folder(config):
    with Scheduler(config), pytest.raises(BadUsage, match="already running"), Scheduler(config):
        pass


def checked(config, capsys):
    """Return the line of `etcd-mesos-ctl check` about the record."""
    with pytest.raises(Exception, match="failed"):  # no master answers
        ctl.run(["check", f"-master={config.master}", "-cluster-name=c", "-timeout=1"], {})
    return next(line for line in capsys.readouterr().out.splitlines() if " record " in line)


def test_check_finds_the_default_record(config, capsys):
    assert str(store_record(config)) in checked(config, capsys)


def restored_notes(config, record):
    """Start without the record's folder, and return the notes that the scheduler puts there."""
    with Scheduler(config):
        return until(lambda: [p.name for p in record.glob("*/endings/*-served")], "a note")


def test_the_note_that_the_cluster_has_served_outlasts_the_record(config):
    record = store_record(config)
    with Scheduler(config) as scheduler:
        wait_for_record(scheduler)
    shutil.rmtree(record)
    assert restored_notes(config, record) == [f"{origin_of('fw-1')}-served"]


def test_the_note_of_a_scheduler_whose_record_was_in_memory_still_counts(config, tmp_path):
    note = tmp_path / "etcd-c/.served" / f"{origin_of('fw-1')}-served"
    note.parent.mkdir(parents=True)
    note.touch()
    config = evolve(config, artifact_dir=str(tmp_path))
    record = directory_of(with_default_places(config).zk_framework_persist)
    assert restored_notes(config, record) == [note.name]


def test_a_scheduler_with_its_own_store_leaves_nothing_behind(config, home):
    with Scheduler(config, store=MemoryStore()) as scheduler:
        path = token_file(scheduler)
        assert whoami(address_of(scheduler)) == {"name": ""}
    assert not path.parent.exists()
    assert not home.exists()


def test_the_token_is_private_and_ends_with_its_scheduler(config, state_folder, caplog):
    caplog.set_level(logging.INFO)
    config = evolve(config, admin_port=free_port())
    with Scheduler(config) as scheduler:
        path = token_file(scheduler)
        token = path.read_text().strip()
        assert path.is_relative_to(state_folder)
        assert stat.S_IMODE(path.stat().st_mode) == 0o600
        status, refusal = get(address_of(scheduler), "/v1/whoami")
        assert status == 401
        assert f"is in {path} on {socket.gethostname()}" in refusal
        assert token[:40] not in refusal + caplog.text + get(address_of(scheduler), "/stats")[1]
    assert not path.exists()
    path.write_text(token)  # as after a crash
    with Scheduler(config) as scheduler:
        with pytest.raises(Refused, match=f"the token is wrong.* is in {path} on "):
            whoami(address_of(scheduler), token=token)
        assert whoami(address_of(scheduler), token_file=str(path)) == {"name": ""}


@pytest.mark.parametrize("listen", ["127.0.0.1", "0.0.0.0"])
@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_ctl_finds_the_token_on_the_schedulers_machine(config, listen, host):
    """The scheduler refuses the command for another reason."""
    config = evolve(config, address=listen, admin_port=free_port())
    with Scheduler(config) as scheduler:
        until(lambda: stats(address_of(scheduler))["role"] == "leader", "it is active")
        with pytest.raises(Refused) as refusal:
            ctl.run([f"-admin={host}:{config.admin_port}", "reseed", "-yes"], {})
    assert "token" not in str(refusal.value).lower().replace("ctl_finds_the_token", "")


def test_ctl_does_not_replace_a_token_file_that_is_missing(config, tmp_path):
    """The command may be meant for a trial cluster that has ended."""
    environment = {"ETCD_MESOS_TOKEN_FILE": str(tmp_path / "gone")}
    with Scheduler(config) as scheduler, pytest.raises(BadUsage, match="gone: No such file"):
        ctl.run([f"-admin={address_of(scheduler)}", "reseed", "-yes"], environment)


@contextmanager
def server_that_names(path):
    """Yield the address of a stand-in scheduler, and the Authorization headers that it gets."""
    received = []
    place = {"file": str(path), "host": "elsewhere"}
    body = json.dumps({"role": "leader", "why": "", "own_token": place}).encode()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            received.extend(self.headers.get_all("Authorization", []))
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"127.0.0.1:{server.server_port}", received
        finally:
            server.shutdown()


def test_the_token_goes_to_no_other_scheduler_that_names_its_file(config, tmp_path):
    os.mkfifo(tmp_path / "pipe")
    with Scheduler(config) as scheduler:
        for path in (token_file(scheduler), tmp_path / "pipe", tmp_path / "missing"):
            with server_that_names(path) as (admin, received):
                with pytest.raises(BadUsage, match=f"needs the token.* is in {path} on elsewhere$"):
                    ctl.run([f"-admin={admin}", "reseed", "-yes"], {})
                with Client(ClientConfig(admin=admin)) as client:
                    client.get("record", with_token=True)
            assert received == []


def test_two_schedulers_on_one_machine_share_the_record_and_have_their_own_tokens(config, tmp_path):
    """ctl finds the active one with the scheduler's file, and through the standby."""
    master = shared_servers(1).url(f"/places-{free_port()}/mesos")
    config = evolve(config, master=master, address="127.0.0.1")
    (tmp_path / "scheduler.yaml").write_text(f"master: {master}\ncluster-name: c\n")
    with Scheduler(config) as first:
        until(lambda: stats(address_of(first))["role"] == "leader", "the first is active")
        with Scheduler(config) as second:
            until(lambda: address_of(first) in stats(address_of(second))["holder"], "a standby")
            assert token_file(first).read_text() != token_file(second).read_text()
            assert whoami(address_of(second)) == {"name": ""}
            ctl.run([f"-config={tmp_path}/scheduler.yaml", "events"], {})


def test_only_a_record_in_the_state_folder_needs_it_to_be_writable(config, tmp_path):
    (tmp_path / "file").touch()
    config = evolve(config, state_dir=str(tmp_path / "file"))
    with pytest.raises(BadUsage, match="cannot store the record"), Scheduler(config):
        pass
    with Scheduler(evolve(config, zk_framework_persist=tmp_path.as_uri())) as scheduler:
        assert whoami(address_of(scheduler)) == {"name": ""}
