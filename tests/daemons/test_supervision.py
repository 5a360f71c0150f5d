"""The programs as systemd sees them: READY=1, SIGHUP, sockets and exit statuses.  No Mesos runs."""

import os
import re
import signal
import socket
import sys
import time
import uuid
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path

import pytest

from etcdmesos.certificates.contents import DAY
from tests.adapters.locator.servers import master
from tests.end_to_end.stand import get
from tests.support.authorities import Ca
from tests.support.free_ports import free_port
from tests.support.real_etcd import VERSIONS, binary, etcd_cluster
from tests.support.real_zookeeper import shared_servers
from tests.support.services import Service
from tests.support.waiting import LIMIT, until

pytestmark = pytest.mark.real

SCHEDULER = "etcd-mesos-scheduler"
PROXY = "etcd-mesos-proxy"


@pytest.fixture
def start():
    with ExitStack() as services:

        def start_service(*arguments, mesos="", **options):
            mesos = mesos or f"127.0.0.1:{free_port()}"
            service = Service(*arguments, f"-master={mesos}", **options)
            return services.enter_context(service)

        yield start_service


def scheduler_command(*flags):
    programs = (f"-etcd-bin={binary(VERSIONS[-1])}", "-executor-bin=/bin/true")
    return (SCHEDULER, *programs, "-admin-port=0", "-artifact-port=0", *flags)


@pytest.fixture
def listener():
    with socket.create_server(("127.0.0.1", free_port())) as held_by_systemd:
        yield held_by_systemd


def listen_flag(listener=None, host="127.0.0.1"):
    port = listener.getsockname()[1] if listener else free_port()
    return f"-listen-client-urls=http://{host}:{port}"


def test_schedulers_notify_systemd_of_readiness_and_reloads(start, tmp_path):
    """The active scheduler and a standby each send READY=1 once, and check their files on SIGHUP.

    `reload` sends that signal and returns the resulting log line.  "hunter2" stands for a password,
    which must not be logged.
    """
    config = tmp_path / "scheduler.yaml"
    record = f"-zk-framework-persist={shared_servers(1).url(f'/{uuid.uuid4()}')}"
    settings = "ca-cert-file: ca.crt\nca-key-file: ca.key\netcd-credentials-file: user\n"
    config.write_text(settings)
    (tmp_path / "user").write_text("root:first")
    ca = Ca("ours")
    ca.install(tmp_path, ca.certificate(time.time() + 100 * DAY))
    port = free_port()
    active = start(*scheduler_command(record, f"-config={config}", f"-admin-port={port}"))
    active.wait_until_ready()
    assert get(f"127.0.0.1:{port}", "/livez")[0] == 200
    standby = start(*scheduler_command(record, f"-config={config}"))
    # This scheduler finds the record of a cluster with another name, so it must exit.
    misnamed = start(
        *scheduler_command(record, "-cluster-name=typo", "-framework-name=etcd-default")
    )
    standby.wait_until_ready()
    assert misnamed.process.wait(LIMIT) == 2
    assert not misnamed.has_notified()

    (tmp_path / "user").write_text("hunter2")
    assert re.search("cannot reload.*yaml:3: .*must contain user:password", active.reload())
    (tmp_path / "user").write_text("root:hunter2")
    assert "no restart is needed" in active.reload()
    config.write_text(settings + "backup-kep: 3d")
    assert re.search("cannot reload.*yaml:4: unknown key", active.reload())
    # These two changes need a restart, so the reload lists them.
    config.write_text(settings + "framework-weburi: http://me:hunter2@localhost")
    ca.install(tmp_path, ca.certificate(time.time() + 200 * DAY))
    for service in (standby, active):
        assert service.reload().endswith(" settings=ca-cert-file,framework-weburi")
        assert service.end(signal.SIGTERM) == 0
        assert not service.has_notified()
        assert "hunter2" not in "".join(service.drain())


def test_a_scheduler_without_zookeeper_waits_and_is_not_ready(start):
    service = start(*scheduler_command(f"-zk-framework-persist=zk://127.0.0.1:{free_port()}/etcd"))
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
    """The test sends SIGHUP repeatedly until the proxy reports readiness."""
    service = start(program, f"-front={front}", f"-etcd-bin={binary(VERSIONS[-1])}", listen_flag())
    maps = Path(f"/proc/{service.process.pid}/maps")
    # Once libssl is loaded, the program is in its imports, and must already ignore SIGHUP.
    until(lambda: "libssl" in maps.read_text() or service.has_notified(), pause=0.001)

    def ready_after_sighup():
        service.process.send_signal(signal.SIGHUP)
        assert service.process.poll() is None
        return service.has_notified()

    until(ready_after_sighup)
    assert service.end(signal.SIGTERM) == 0


def test_a_reload_does_not_block_if_the_config_file_is_a_named_pipe(start, tmp_path, monkeypatch):
    """The pipes are written only once, for the start, so reading them again would block forever."""
    monkeypatch.chdir(tmp_path)  # a socket's path must be short
    os.mkfifo("config")
    os.mkfifo("user")
    service = start(PROXY, "-config=config", listen_flag(), address="/proc/self/cwd/notify")
    Path("config").write_text("front: tcp\nzk-authentication-file: user")
    Path("user").write_text("me:secret")
    service.wait_until_ready()
    assert "no restart is needed" in service.reload()


def test_a_client_that_connects_between_two_proxies_gets_its_answer(start, listener, tmp_path):
    """The test holds the listening socket as systemd does, and passes it to each new proxy.

    Each request is sent while no proxy runs, and waits in the socket's queue.
    """
    flags = ("-front=tcp", "-cluster-name=c", listen_flag(listener, "localhost"))
    with etcd_cluster(VERSIONS[-1], 1, tmp_path) as etcd, closing(master([], etcd)) as mesos:
        for stop_signal in (signal.SIGTERM, signal.SIGKILL, signal.SIGKILL):
            with closing(HTTPConnection(*listener.getsockname(), timeout=LIMIT)) as client:
                client.request("GET", "/version")
                proxy = start(PROXY, *flags, mesos=mesos.address, listener=listener)
                assert b"etcdserver" in client.getresponse().read()
            proxy.end(stop_signal)


def test_a_socket_that_does_not_fit_the_settings_is_closed_until_it_fits_again(start, listener):
    """`listener` is the socket that systemd passes, and each `change` makes it unusable.

    One sets another port, and the other a front that opens its own socket.  The proxy then stops
    listening on it, and advises updating the units.
    """
    matching_command = (
        PROXY,
        "-front=tcp",
        f"-etcd-bin={binary(VERSIONS[-1])}",
        listen_flag(listener),
    )
    for change in (listen_flag(), "-front=gateway"):
        with start(*matching_command, change, listener=listener) as proxy:
            proxy.wait_for_part("run etcd-mesos-ctl units")
            proxy.wait_until_ready()
            with pytest.raises(ConnectionRefusedError):
                socket.create_connection(listener.getsockname())
    start(*matching_command, listener=listener).wait_for_part("socket=systemd")
    socket.create_connection(listener.getsockname()).close()


def test_a_proxy_does_not_use_sockets_passed_to_its_parent_or_its_host_program(start, listener):
    """`listener` is on another port, so a proxy that took it would stop it from listening.

    In the first case LISTEN_PID names another process.  In the second, the proxy is embedded in the
    program that got the socket.
    """
    start(PROXY, "-front=tcp", listen_flag(), listener=listener, listen_pid=1).wait_until_ready()
    host_program = f"""if True:
        from etcdmesos.daemons.proxy import Proxy, ProxyConfig
        master, own = "127.0.0.1:{free_port()}", "127.0.0.1:{free_port()}"
        with Proxy(ProxyConfig(master=master, front="tcp", listen_client_urls=own)):
            pass
    """
    assert start(sys.executable, "-c", host_program, listener=listener).process.wait(LIMIT) == 0
    socket.create_connection(listener.getsockname()).close()


def test_a_passed_descriptor_that_is_not_a_socket_gives_status_2(start):
    with open(os.devnull) as file:
        proxy = start(PROXY, "-front=tcp", listen_flag(), listener=file)
    assert proxy.read_to_the_end()[-1].endswith("correct the socket unit")
    assert proxy.process.wait(LIMIT) == 2


def test_a_stopping_proxy_does_not_wait_for_a_frozen_zookeeper(start):
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        frozen.settimeout(LIMIT)
        flags = ("-front=tcp", listen_flag(), "-zk-session-timeout-seconds=60")
        proxy = start(PROXY, *flags, mesos=f"zk://127.0.0.1:{frozen.getsockname()[1]}/mesos")
        with frozen.accept()[0]:
            assert proxy.end(signal.SIGTERM) == 0
    proxy.wait_for_part("exiting without waiting")


def test_daemons_exit_with_status_1_if_the_host_lacks_their_listen_address(start):
    """192.0.2.1 is reserved for documentation.

    The address may appear later during boot, and systemd retries after status 1 but not after 2.
    """
    for service in (
        start(*scheduler_command("-address=192.0.2.1")),
        start(PROXY, "-front=tcp", "-listen-client-urls=http://192.0.2.1:2379"),
    ):
        assert re.search("cannot listen on .*192.0.2.1", service.read_to_the_end()[-1])
        assert service.process.wait(LIMIT) == 1
        assert not service.has_notified()
