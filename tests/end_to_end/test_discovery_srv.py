"""`etcd` and `etcdctl` find members with --discovery-srv and the SRV records of Mesos-DNS."""

import shlex
import shutil
import socket
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.cluster.state.placement import Placement
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.tasks.launch import new_member, server_task
from etcdmesos.mesos.tasks import task_info
from tests.cluster import make
from tests.end_to_end.stand import etcd_mesos_local, state_after_startup
from tests.support.free_ports import free_port
from tests.support.mesos_dns import DnsServer, srv_records, target
from tests.support.real_etcd import ETCDCTL_TIMEOUT_FLAGS, REQUEST_TIMEOUT, binary
from tests.support.shown_commands import block_with
from tests.support.waiting import until

RESOLVER = "127.0.0.153"


@pytest.fixture
def resolver(tmp_path: Path) -> Path:
    """Return a resolv.conf that names RESOLVER.  Skip the test if it cannot be mounted."""
    path = tmp_path / "resolv.conf"
    path.write_text(f"nameserver {RESOLVER}\n")
    try:
        subprocess.run(with_resolver(path, "true"), check=True, capture_output=True, timeout=60)
    except OSError, subprocess.CalledProcessError:
        pytest.skip("needs the right to mount")
    return path


def with_resolver(resolver: Path, *command: str) -> list[str]:
    """Wrap `command` so that it sees `resolver` as /etc/resolv.conf."""
    mount = f"mount --bind {resolver} /etc/resolv.conf"
    view = ("setpriv", "--pdeathsig", "KILL", "unshare", "--mount", "sh", "-c")
    return [*view, f'{mount} && exec "$0" "$@"', *command]


def three_members() -> list[Member]:
    """Return three members on three hosts."""
    return [new_member(_placement(n), n, 1, make.settings()) for n in (1, 2, 3)]


def _placement(number: int) -> Placement:
    return Placement(
        offer_ids=("o",),
        agent_id=f"S{number}",
        hostname=f"127.0.0.{160 + number}",
        address=f"127.0.0.{160 + number}",
        peer_port=free_port(),
        client_port=free_port(),
        resources=(),
        executor_resources=(),
    )


def master_state(members: Sequence[Member]) -> dict[str, Any]:
    """Return the master's /state as it would be while `members` are running."""
    record, settings = make.record(*members), make.settings()
    tasks = []
    for number, member in enumerate(members, 1):
        info = task_info(server_task(member, _placement(number), record, settings), "fw-1")
        discovery, slave = info["discovery"], member.agent_id
        tasks.append({"state": "TASK_RUNNING", "slave_id": slave, "discovery": discovery})
    return {
        "slaves": [{"id": m.agent_id, "hostname": m.host} for m in members],
        "frameworks": [{"name": "etcd-c", "tasks": tasks}],
    }


@pytest.fixture
def cleanup(tmp_path: Path) -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


def start_etcd(
    version: str, member: Member, resolver: Path, folder: Path, stack: ExitStack
) -> Path:
    """Start an etcd that knows only the DNS domain, and return the path of its log."""
    dns_name = target(member.host, "etcd-c")
    command = with_resolver(
        resolver,
        str(binary(version)),
        f"--name={member.name}",
        f"--data-dir={folder / member.name}",
        "--discovery-srv=etcd-c.mesos",
        "--initial-cluster-state=new",
        f"--initial-advertise-peer-urls=http://{dns_name}:{member.peer_port}",
        f"--listen-peer-urls={member.peer_url}",
        f"--listen-client-urls={member.client_url}",
        f"--advertise-client-urls={member.client_url}",
        "--logger=zap",
    )
    log = folder / f"{member.name}.log"
    with log.open("wb") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output)
    stack.callback(process.wait, 10)
    stack.callback(process.kill)
    return log


def is_serving(member: Member) -> bool:
    try:
        return bool(Gateway(member.client_url, REQUEST_TIMEOUT).status().leader)
    except GatewayError:
        return False


def test_etcd_finds_its_peers_by_srv_records(
    tmp_path: Path, resolver: Path, cleanup: ExitStack
) -> None:
    """A test DNS server has the SRV records that Mesos-DNS would create for three members' tasks.

    etcd 3.5.30 finds three peers, not six, because client ports are not listed as peers.  etcd
    3.4.23 requires SRV records for TLS, and fails.
    """
    members = three_members()
    with closing(_dns_server(master_state(members))):
        logs = [start_etcd("3.5.30", member, resolver, tmp_path, cleanup) for member in members]
        for member, log in zip(members, logs, strict=True):
            until(partial(is_serving, member), log.read_text()[-800:])
        listed = Gateway(members[0].client_url, REQUEST_TIMEOUT).list_members().members
        assert {entry.name for entry in listed} == {"etcd-1", "etcd-2", "etcd-3"}
        (tmp_path / "older").mkdir()
        log = start_etcd("3.4.23", three_members()[0], resolver, tmp_path / "older", cleanup)
        until(lambda: b"discovery failed" in log.read_bytes(), "etcd 3.4.23 fails")


def test_etcdctl_finds_a_cluster_with_tls(tmp_path: Path, resolver: Path) -> None:
    """README's commands work, with the names that its `init` command sets.

    etcdctl accepts the members' certificates for the DNS names by which it found them.
    """
    init = block_with("README.md", "etcd-mesos-ctl init").split()
    names = [flag for flag in init if flag.startswith(("-cluster-name", "-certificate-domain"))]
    flags = ("-tls", "-cluster-size=1", "-agents=1", f"-etcd-bin={binary('3.5.30')}")
    program, *arguments = block_with("README.md", "--discovery-srv").replace("\\", "").split()
    etcdctl = (str(binary("3.5.30", program)), *ETCDCTL_TIMEOUT_FLAGS, *arguments)
    with etcd_mesos_local(tmp_path, *flags, *names) as daemon:
        master = daemon.wait_for("Mesos master: http://").partition(" ")[0]
        example = shlex.split(daemon.wait_for_part("--endpoints="))
        printed = dict(flag.split("=", 1) for flag in example if flag.startswith("--"))
        (tmp_path / "mycluster").mkdir()
        for flag, name in (("--cacert", "ca.crt"), ("--cert", "proxy.crt"), ("--key", "proxy.key")):
            shutil.copy(printed[flag], tmp_path / "mycluster" / name)
        with (
            closing(_dns_server(state_after_startup(master))),
            socket.create_server(("127.0.0.1", 0)) as listener,
        ):
            # If discovery fails, etcdctl uses --endpoints, whose default may be an unrelated etcd.
            fallback = f"--endpoints=127.0.0.1:{listener.getsockname()[1]}"
            for strict in ((), ("--insecure-discovery=false",)):
                command = with_resolver(resolver, *etcdctl, fallback, *strict)
                result = subprocess.run(
                    command, cwd=tmp_path, capture_output=True, text=True, check=False
                )
                # README's command is a `put`, for which etcdctl prints OK.
                assert (result.stdout, result.stderr) == ("OK\n", "")
        if shutil.which("curl") and shutil.which("jq"):
            script = block_with("README.md", "/state").replace("mesos1:5050", master)
            address = subprocess.check_output(["sh", "-c", script], text=True).strip()
            assert f"https://{address}" == printed["--endpoints"]


def _dns_server(state: Mapping[str, Any]) -> DnsServer:
    try:
        return DnsServer(RESOLVER, srv_records(state))
    except OSError as error:
        pytest.skip(f"cannot answer at {RESOLVER}:53: {error.strerror}")
