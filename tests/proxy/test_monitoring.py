"""What operators see of a proxy from `init`: its port, its log and `check`, with real etcd."""

import os
import shutil
import signal
import socket
import time
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.certificates.authority import Authority
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.http.client import Limits, request
from etcdmesos.certificates.contents import DAY, client_contents, members_name
from etcdmesos.cli import config_file, ctl, flags, proxy_flags
from etcdmesos.config.master import MasterAccess
from etcdmesos.daemons.proxy import Proxy, ProxyConfig
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.flags import to_config
from tests.adapters.etcd.watched_etcd import run_tls_etcd
from tests.adapters.locator.servers import TASKS, Server, master, task
from tests.deployment.commands import CURRENT_USER_FLAG, check, checks_with, init
from tests.locator.make import stats
from tests.support.authorities import Ca
from tests.support.free_ports import free_port
from tests.support.process_state import leaves_no_trace
from tests.support.real_etcd import REQUEST_TIMEOUT, binary
from tests.support.services import Service
from tests.support.waiting import LIMIT, until

pytestmark = pytest.mark.real
TLS_FILES = ("ca.crt", "proxy.crt", "proxy.key")


@pytest.fixture(scope="module")
def installation(tmp_path_factory):
    """Yield the folder from `init` and the stub scheduler of a cluster that has one member."""
    folder = tmp_path_factory.mktemp("shop")
    with (
        closing(Server({})) as scheduler,
        closing(master([], webui=f"http://{scheduler.address}")) as mesos,
    ):
        backups = f"-backup-url=file://{folder}/backups"
        init(folder, "-cluster-name=c", f"-master={mesos.address}", backups, CURRENT_USER_FLAG)
        names = f"-serves=127.0.0.1,{members_name('etcd-c')}"
        config = f"-config={folder}/scheduler.yaml"
        ctl.run(["client-cert", "m", names, config, f"-into={folder}"], {})
        with run_tls_etcd("3.5.30", folder, folder) as etcd:
            status = Gateway(etcd.url, REQUEST_TIMEOUT, tls_identity=etcd.tls_identity).status()
            members = [{"clientURL": etcd.url}]
            scheduler.bodies["/stats"] = stats(
                cluster_id=status.cluster_id, members=members, healthy=1
            )
            mesos.bodies[TASKS] = {"tasks": [task(1, etcd.url)]}
            yield folder, scheduler


class ProxyMachine:
    """An application's machine.  The current folder has only the proxy's files."""

    def __init__(self, folder, scheduler):
        self.origin = folder
        self.scheduler = scheduler
        self.copy_files("proxy.yaml", *TLS_FILES)
        self.from_init = to_config(
            ProxyConfig,
            flags.parse_settings(
                proxy_flags.FLAGS, config_file.read(proxy_flags.FLAGS, "proxy.yaml")
            ),
        )
        self.config = evolve(
            self.from_init,
            listen_client_urls=f"http://127.0.0.1:{free_port()}",
            listen_metrics_urls=f"http://127.0.0.1:{free_port()}",
        )

    def copy_files(self, *names):
        for name in names:
            shutil.copy(self.origin / name, name)

    def issue_certificate(self, seconds=90 * DAY, authority=None, **options):
        authority = authority or Authority.read(f"{self.origin}/ca.crt", f"{self.origin}/ca.key")
        issued = authority.issue(client_contents("proxy", time.time(), seconds, **options))
        Path("proxy.crt").write_bytes(issued.certificate)
        Path("proxy.key").write_bytes(issued.key)

    def get(self, path):
        url = self.config.listen_metrics_urls + path
        with request("GET", url, limits=Limits(total=LIMIT)) as response:
            return response.status, response.body(1 << 20).decode()

    def wait_for_metrics(self, **values):
        lines = {f"etcd_mesos_proxy_{name} {value:.1f}" for name, value in values.items()}
        until(lambda: lines <= set(self.get("/metrics")[1].splitlines()), str(values))

    def serves(self):
        with suppress(GatewayError):
            return Gateway(self.config.listen_client_urls, REQUEST_TIMEOUT).status()

    def check(self, *arguments):
        return check(
            "-config=proxy.yaml",
            f"-listen-client-urls={self.config.listen_client_urls}",
            f"-listen-metrics-urls={self.config.listen_metrics_urls}",
            *arguments,
        )


@pytest.fixture
def machine(installation, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return ProxyMachine(*installation)


def install_other_ca(folder, seconds=100 * DAY):
    ca = Ca("other")
    return ca.install(Path(folder), ca.certificate(time.time() + seconds))


@pytest.mark.parametrize("front", ["tcp", "grpc-proxy"])
def test_the_health_endpoint_works_with_the_tcp_proxy_and_with_etcds_own_proxy(machine, front):
    config = evolve(machine.config, front=front, etcd_bin=str(binary("3.5.30")))
    with leaves_no_trace(), Proxy(config):
        until(lambda: machine.get("/health") == (200, "the proxy is serving\n"))
        assert "a proxy of this cluster is running" in machine.check()["ports"]
        with closing(HTTPConnection(*config.metrics_address)) as connection:
            connection.request("OPTIONS", "/healthz")  # as HAProxy does
            assert connection.getresponse().status == 200


def test_check_only_warns_while_systemd_holds_the_client_port(machine):
    """The test's socket stands for systemd's.  `machine.check` returns `check`'s lines by name."""
    with socket.create_server(machine.config.listen):
        line = machine.check()["ports"]
    assert line.startswith("warning")
    assert "unless this proxy is running or restarting" in line


def test_the_metrics_port_is_off_by_default_and_a_busy_one_does_not_stop_the_proxy(machine, caplog):
    """`from_init` is the proxy.yaml that `init` writes, which turns the metrics port on."""
    assert machine.from_init.metrics_address == ("0.0.0.0", 9379)
    assert ProxyConfig(master="m:5050").metrics_address is None
    with socket.create_server(machine.config.metrics_address):
        assert "would run without metrics" in machine.check()["ports"]
        with Proxy(machine.config):
            until(machine.serves)
    assert "running without metrics" in caplog.text


def test_the_metrics_port_opens_once_its_host_name_resolves(machine, monkeypatch, caplog):
    resolve = socket.getaddrinfo
    hosts = {"127.0.0.1"}

    def resolve_known(host, *arguments, **options):
        if host not in hosts:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return resolve("127.0.0.1", *arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", resolve_known)
    url = machine.config.listen_metrics_urls.replace("127.0.0.1", "app1")
    with leaves_no_trace(), Proxy(evolve(machine.config, listen_metrics_urls=url)):
        assert "running without metrics" in caplog.text
        hosts.add("app1")
        until(lambda: machine.get("/health")[0] == 200, ignoring=(EtcdMesosError,))


def test_the_grpc_proxy_child_process_survives_sighup(machine):
    """etcd's grpc-proxy gets a SIGHUP, and the service must still become ready.

    `service.reload` sends SIGHUP to the proxy itself, and returns its log line.  A new client
    certificate needs no restart, but a changed CA file is listed as a setting that does.
    """
    with Service(
        "etcd-mesos-proxy",
        "-config=proxy.yaml",
        "-front=grpc-proxy",
        "-data-dir=front",
        f"-etcd-bin={binary('3.5.30')}",
        f"-listen-client-urls={machine.config.listen_client_urls}",
        f"-listen-metrics-urls={machine.config.listen_metrics_urls}",
    ) as service:
        front = int(service.wait_for_part("front started").rpartition("pid=")[2])
        os.kill(front, signal.SIGHUP)
        service.wait_until_ready()
        assert b"NOTIFY_SOCKET" not in Path(f"/proc/{front}/environ").read_bytes()
        machine.issue_certificate()
        assert "no restart is needed" in service.reload()
        Path("ca.crt").write_bytes(
            Path("ca.crt").read_bytes() + install_other_ca("other").certificates
        )
        assert service.reload().endswith(" settings=ca-cert-file")


def test_a_broken_mesos_ca_file_is_logged_once_and_its_last_valid_content_is_used(machine, caplog):
    """`identity()` returns the current TLS settings for Mesos, which it reads from ca.crt."""
    identity = MasterAccess.read(evolve(machine.config, mesos_ca_file="ca.crt")).tls_identity
    valid = identity()
    Path("ca.crt").write_text("half copied")
    assert identity() == identity() == valid
    assert caplog.text.count("a TLS file is unusable") == 1
    # This writes a valid ca.crt of another CA, which is used at once.
    assert install_other_ca(".").certificates == identity().authorities


def test_the_proxy_logs_a_warning_before_its_certificate_expires(machine, caplog):
    machine.issue_certificate(600)  # less than a tenth of its lifetime, because it is backdated
    proxy = Proxy(machine.config)
    assert not caplog.text  # the program has not set up its log yet
    with proxy:
        assert "proxy.crt expires" in caplog.text


DAMAGE = {
    # Each entry has the damage, the error, and how many members a running proxy can still use.
    "expires": (lambda machine: machine.issue_certificate(3), "proxy.crt: expired at", 0),
    "missing": (lambda _: Path("proxy.key").unlink(), "proxy.key: No such file", 1),
    "mismatched": (
        lambda machine: shutil.copy(machine.origin / "m.key", "proxy.key"),
        "proxy.key: does not match",
        1,
    ),
    "as_user": (lambda machine: machine.issue_certificate(as_user=True), "without -as-user", 1),
    "foreign": (
        lambda machine: machine.issue_certificate(authority=install_other_ca("other")),
        "proxy.crt: the members reject it; renew it",
        0,
    ),
    "all_foreign": (
        lambda machine: machine.issue_certificate(authority=install_other_ca(".")),
        "ca.crt: is not the CA of this cluster; copy",
        0,
    ),
    "ca_expired": (lambda _: install_other_ca(".", -DAY), "ca.crt: expired at", 0),
}


@pytest.mark.parametrize("name", DAMAGE)
def test_a_bad_tls_file_is_reported_by_name_and_repairing_it_needs_no_restart(
    machine, caplog, name
):
    """Each case makes a TLS file of the proxy expired, missing, mismatched or untrusted.

    `usable` is how many members (of one) the running proxy can still use.  The log and `check` must
    both give `message`, which names the file.
    """
    damage, message, usable = DAMAGE[name]
    caplog.set_level("INFO")

    def logged(level):
        return str([getattr(line, "why", "") for line in caplog.records if line.levelname == level])

    def check_names_the_file():
        lines = machine.check()
        return any(message in lines[failed] for failed in checks_with("FAILED", lines))

    with Proxy(machine.config):
        machine.wait_for_metrics(usable_members=1, certificate_usable=1)
        damage(machine)
        until(lambda: message in logged("ERROR"), message)
        machine.wait_for_metrics(usable_members=usable, certificate_usable=0)
        if usable:
            until(machine.serves)
        else:
            status, reason = machine.get("/healthz")
            assert status == 503
            assert message in reason
        until(check_names_the_file)  # on a busy machine, the member may time out instead
        machine.copy_files(*TLS_FILES)  # restores the valid files
        machine.wait_for_metrics(usable_members=1, certificate_usable=1)
        until(machine.serves)
    assert "loaded the TLS files" in caplog.text
    assert "quorum" not in logged("INFO")


def test_the_check_command_tests_access_to_the_master_the_scheduler_and_the_members(
    machine, monkeypatch, state_folder
):
    """`machine.check` runs `check` with the proxy's configuration, and returns its lines by name.

    `checks_with` returns the names of the checks that have the given outcome.
    """
    until(lambda: len(checks_with("ok", machine.check())) == 7, "all checks pass")
    assert not state_folder.exists()  # `check` saves nothing
    for flag in (f"-master=127.0.0.1:{free_port()}", "-framework-name=other"):
        lines = machine.check(flag)
        assert checks_with("FAILED", lines) == ["master"]
        assert checks_with("skipped", lines) == ["scheduler", "members"]
    with pytest.raises(BadUsage, match="-cluster-size is only for a scheduler"):
        machine.check("-cluster-size=3")
    machine.issue_certificate(29 * DAY)  # the warning begins 30 days before the expiry
    assert "certificates" in checks_with("warning", machine.check())

    gone = [{"clientURL": f"https://127.0.0.1:{free_port()}"}]
    monkeypatch.setitem(machine.scheduler.bodies["/stats"], "members", gone)
    assert "connection refused.  Remedy" in machine.check()["members"]
    monkeypatch.delitem(machine.scheduler.bodies, "/stats")  # the scheduler stops responding
    until(lambda: checks_with("FAILED", machine.check()) == ["scheduler"])
    with Proxy(machine.config):
        machine.wait_for_metrics(usable_members=1, scheduler_reachable=0)
