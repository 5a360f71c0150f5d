"""The programs as systemd sees them: READY=1, SIGHUP and exit statuses.  No Mesos runs."""

import os
import re
import signal
import sys
import time
import uuid
from contextlib import ExitStack
from pathlib import Path

import pytest

from etcdmesos.certificates.contents import DAY
from tests.end_to_end.stand import get
from tests.support.authorities import Ca
from tests.support.free_ports import free_port
from tests.support.real_etcd import VERSIONS, binary
from tests.support.real_zookeeper import shared
from tests.support.services import Service
from tests.support.waiting import LIMIT, until

pytestmark = pytest.mark.real

SCHEDULER = "etcd-mesos-scheduler"
PROXY = "etcd-mesos-proxy"


@pytest.fixture
def start():
    with ExitStack() as services:

        def start_service(*arguments, **options):
            service = Service(*arguments, f"-master=127.0.0.1:{free_port()}", **options)
            return services.enter_context(service)

        yield start_service


def scheduler(*flags):
    programs = (f"-etcd-bin={binary(VERSIONS[-1])}", "-executor-bin=/bin/true")
    return (SCHEDULER, *programs, "-admin-port=0", "-artifact-port=0", *flags)


def listen_flag():
    return f"-listen-client-urls=http://127.0.0.1:{free_port()}"


def test_schedulers_notify_systemd_of_readiness_and_reloads(start, tmp_path):
    config = tmp_path / "scheduler.yaml"
    record = f"-zk-framework-persist={shared(1).url(f'/{uuid.uuid4()}')}"
    settings = "ca-cert-file: ca.crt\nca-key-file: ca.key\netcd-credentials-file: user\n"
    config.write_text(settings)
    (tmp_path / "user").write_text("root:first")
    ca = Ca("ours")
    ca.install(tmp_path, ca.certificate(time.time() + 100 * DAY))
    port = free_port()
    active = start(*scheduler(record, f"-config={config}", f"-admin-port={port}"))
    active.wait_until_ready()
    assert get(f"127.0.0.1:{port}", "/livez")[0] == 200
    standby = start(*scheduler(record, f"-config={config}"))
    misnamed = start(*scheduler(record, "-cluster-name=typo", "-framework-name=etcd-default"))
    standby.wait_until_ready()
    assert misnamed.process.wait(LIMIT) == 2
    assert not misnamed.has_notified()

    (tmp_path / "user").write_text("hunter2")
    assert re.search("cannot reload.*yaml:3: .*must contain user:password", active.reload())
    (tmp_path / "user").write_text("root:hunter2")
    assert "no restart is needed" in active.reload()
    config.write_text(settings + "backup-kep: 3d")
    assert re.search("cannot reload.*yaml:4: unknown key", active.reload())
    config.write_text(settings + "framework-weburi: http://me:hunter2@localhost")
    ca.install(tmp_path, ca.certificate(time.time() + 200 * DAY))
    for service in (standby, active):
        assert service.reload().endswith(" settings=ca-cert-file,framework-weburi")
        assert service.end(signal.SIGTERM) == 0
        assert not service.has_notified()
        assert "hunter2" not in "".join(service.drain())


def test_a_scheduler_without_zookeeper_waits_and_is_not_ready(start):
    service = start(*scheduler(f"-zk-framework-persist=zk://127.0.0.1:{free_port()}/etcd"))
    service.wait_for_part("msg=started")
    assert "reloaded" in service.reload()
    assert service.end(signal.SIGTERM) == 0
    assert not service.has_notified()


@pytest.mark.parametrize(
    ("program", "front"),
    [(PROXY, "grpc-proxy"), (str(Path(sys.executable).with_name(PROXY)), "tcp")],
    ids=["executable", "pip"],
)
def test_the_proxy_survives_sighup_during_startup(start, program, front):
    service = start(program, f"-front={front}", f"-etcd-bin={binary(VERSIONS[-1])}", listen_flag())
    maps = Path(f"/proc/{service.process.pid}/maps")
    until(lambda: "libssl" in maps.read_text() or service.has_notified(), pause=0.001)

    def ready_after_sighup():
        service.process.send_signal(signal.SIGHUP)
        assert service.process.poll() is None
        return service.has_notified()

    until(ready_after_sighup)
    assert service.end(signal.SIGTERM) == 0


def test_a_reload_does_not_block_if_the_config_file_is_a_named_pipe(start, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # a socket's path must be short
    os.mkfifo("config")
    os.mkfifo("user")
    service = start(PROXY, "-config=config", listen_flag(), address="/proc/self/cwd/notify")
    Path("config").write_text("front: tcp\nzk-authentication-file: user")
    Path("user").write_text("me:secret")
    service.wait_until_ready()
    assert "no restart is needed" in service.reload()


def test_daemons_exit_with_status_1_if_the_host_lacks_their_listen_address(start):
    for service in (
        start(*scheduler("-address=192.0.2.1")),
        start(PROXY, "-front=tcp", "-listen-client-urls=http://192.0.2.1:2379"),
    ):
        assert re.search("cannot listen on .*192.0.2.1", service.read_to_the_end()[-1])
        assert service.process.wait(LIMIT) == 1
        assert not service.has_notified()
