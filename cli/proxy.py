"""etcd-mesos-proxy: its flags, and the adapters, whose events it feeds to the proxy's core.

No policy in here: `etcdmesos.proxy` decides what to run, and `etcdmesos.locator` where the cluster
is.
"""

from __future__ import annotations

import os
import signal
import socket
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from etcdmesos.adapters.certificates.identity import (
    IdentityProvider,
    common_name,
    last_usable,
    of_files,
)
from etcdmesos.adapters.locator.cluster_finder import (
    ClusterFinder,
    FinderPort,
    Wanted,
    admin_address,
)
from etcdmesos.adapters.processes import programs
from etcdmesos.adapters.processes.child_process import try_to_listen
from etcdmesos.adapters.processes.front import FrontProcess
from etcdmesos.adapters.processes.programs import help_of
from etcdmesos.adapters.proxy.member_checks import MemberChecks
from etcdmesos.adapters.proxy.tcp_front import TcpFront, reserve_files
from etcdmesos.adapters.secret_file import readable_by_all
from etcdmesos.certificates.contents import is_plain, members_name
from etcdmesos.errors import BadUsage, EtcdMesosError, Unavailable
from etcdmesos.etcd.members import bracketed
from etcdmesos.proxy.controller import Controller
from etcdmesos.proxy.model import (
    AUTO_SYNC,
    KEEPALIVE,
    Front,
    FrontKind,
    Model,
    Settings,
    StopAsked,
)
from etcdmesos.statemachine.ports import NoRecord, Post
from etcdmesos.statemachine.runtime import Runtime
from etcdmesos.statemachine.step import Event, TimerFired

from . import flags as f
from . import master_flags, tls_flags
from .logs import LOG_DIR, LOG_FORMAT, complain, log_to
from .master_flags import ZooKeeperSessions
from .proxy_log import log, log_step

# The flags, and what they mean

PROGRAM = "etcd-mesos-proxy"
ANY_ADDRESS = ("0.0.0.0", "::", "[::]")  # noqa: S104 - to know it, not to listen there
V2_PROXY_UNTIL = (3, 6)

FLAGS = (
    *f.group(
        "Cluster",
        master_flags.MASTER,
        master_flags.CLUSTER_NAME,
        master_flags.FRAMEWORK_NAME,
        f.Flag("admin-urls", f.text, "", "comma-separated scheduler URLs (http://host:23400) to "
               "query in addition to those registered with the master"),
    ),
    *f.group(
        "Client endpoint",
        f.Flag("listen-client-urls", f.address, "http://127.0.0.1:2379", "address to listen on"),
        f.Flag("front", f.OneOf(tuple(kind.value for kind in FrontKind)), "",
               "what clients connect to: tcp (recommended) passes bytes through, and the others "
               "run one of etcd's proxies",
               unset="tcp without an etcd binary; otherwise grpc-proxy, or gateway if etcd uses "
               "authentication without TLS"),
        f.Flag("max-connections", f.whole_number, 4096,
               "the tcp front refuses connections beyond this number"),
        f.Flag("connect-timeout", f.duration, 10.0, "how long the tcp front lets a new connection "
               "wait for a member that serves"),
        f.Flag("etcd-bin", f.text, "", "path to etcd, for fronts other than tcp",
               unset="next to this program, then on PATH"),
        f.Flag("data-dir", f.text, "", "folder for the data and log of fronts other than tcp",
               unset="a temporary folder"),
    ),
    *f.group(
        "TLS to members",
        f.Flag("ca-cert-file", f.text, "", "certificate of the cluster's CA"),
        f.Flag("cert-file", f.text, "", "client certificate of this proxy, created by "
               "etcd-mesos-ctl client-cert"),
        f.Flag("key-file", f.text, "", "private key for -cert-file"),
    ),
    *f.group(
        "Access to Mesos and ZooKeeper",
        master_flags.PRINCIPAL,
        master_flags.SECRET_FILE,
        *tls_flags.MESOS,
        master_flags.ZK_AUTHENTICATION_FILE,
        *tls_flags.ZOOKEEPER,
        f.Flag("zk-session-timeout-seconds", f.duration, 10.0, "how long the proxy waits for an "
               "unresponsive ZooKeeper server before it tries another"),
    ),
    *f.group("Logs", LOG_DIR, LOG_FORMAT),
    *f.GLOG,
)  # fmt: skip


def parse(arguments: Sequence[str], environment: Mapping[str, str]) -> dict[str, Any]:
    """The flags' values by key, with every mistake that can be seen without starting anything.

    Raises BadUsage.
    """
    about = "Gives clients one fixed address for the cluster, wherever Mesos runs its members."
    values = f.parse(PROGRAM, about, FLAGS, arguments, environment)
    master_flags.read_names(values)
    master_flags.read_zookeeper_urls(values, "master")
    values["secret"] = master_flags.secret_of(values)
    master_flags.read_certificates(values)
    values["listen"] = _listen(values["listen_client_urls"])
    values["admin_urls"] = _admin_urls(values["admin_urls"])
    if values["zk_session_timeout_seconds"] < 1:
        raise BadUsage("-zk-session-timeout-seconds must be at least 1 s")
    if values["max_connections"] < 1:
        raise BadUsage("-max-connections must be at least 1")
    if values["connect_timeout"] < 1:
        raise BadUsage("-connect-timeout must be at least 1 s")
    values["front"] = FrontKind(values["front"]) if values["front"] else None
    values["tls_identity"] = _tls_identity(values)
    return values


def _tls_identity(values: Mapping[str, Any]) -> IdentityProvider | None:
    """The proxy's certificate for members with TLS.  Raises BadUsage."""
    given = [values[key] for key in ("ca_cert_file", "cert_file", "key_file")]
    if not any(given):
        return None
    authorities, certificate, key = given
    tcp = values["front"] is FrontKind.TCP
    if tcp and not certificate and not key:
        return of_files(authorities, "", "")  # for schedulers with -admin-tls
    if not all(given):
        raise BadUsage("-ca-cert-file, -cert-file and -key-file must be set together")
    if values["front"] in (FrontKind.GATEWAY, FrontKind.V2_PROXY):
        raise BadUsage(
            f"-front={values['front'].value}: cannot connect to members over TLS; use -front=tcp"
        )
    if not tcp:
        for flag, path in (("ca-cert", authorities), ("cert", certificate), ("key", key)):
            _check_for_etcd(flag, path)
    tls_identity = of_files(authorities, certificate, key, members_name(values["framework_name"]))
    if user := common_name(tls_identity()):
        raise BadUsage(
            f"-cert-file={certificate}: names the etcd user {user}, which the proxy does not "
            "support: create a certificate without -as-user"
        )
    return tls_identity


def _check_for_etcd(flag: str, path: str) -> None:
    """Check a file that the front reads itself: it would crash again and again.  Raises
    BadUsage."""
    try:
        plain = is_plain(Path(path).read_bytes(), authorities=flag == "ca-cert")
    except OSError as error:
        raise BadUsage(f"-{flag}-file={path}: {error.strerror}") from None
    if not plain:
        alone = ", and include only certificates" if flag == "ca-cert" else ""
        raise BadUsage(
            f"-{flag}-file={path}: etcd cannot read it: save it as plain text, without a "
            f"byte-order mark or indentation{alone}"
        )


def warnings(values: Mapping[str, Any]) -> list[str]:
    """Settings that are allowed, but that the operator should know about, one line each."""
    host = values["listen"][0]
    if not values["cert_file"] or host == "localhost" or host.startswith("127.") or host == "::1":
        return []
    return [
        f"any client that reaches {host} can use etcd without TLS, via this proxy's certificate"
    ]


def _listen(urls: str) -> tuple[str, int]:
    """Host and port of the one URL.  Raises BadUsage."""
    if "," in urls:
        raise BadUsage(f"-listen-client-urls={urls}: only one address is allowed")
    form = f"-listen-client-urls={urls}: must be http://host:port"
    try:
        parts = urlsplit(urls if "://" in urls else f"http://{urls}")
        port = parts.port
    except ValueError:
        raise BadUsage(form) from None
    if parts.scheme != "http" or not parts.hostname or not port or parts.path not in ("", "/"):
        raise BadUsage(form)
    return parts.hostname, port


def _admin_urls(text: str) -> tuple[str, ...]:
    urls = tuple(url.strip() for url in text.split(",") if url.strip())
    for url in urls:
        try:
            admin_address(url)
        except BadUsage as error:
            raise BadUsage(f"-admin-urls: {error}") from None
    return urls


def front_of(values: Mapping[str, Any], etcd: Path, version: tuple[int, ...]) -> Front:
    """The front to run, as far as this etcd supports it.  Raises BadUsage when it does not."""
    given, (host, port) = values["front"], values["listen"]
    kind, tls = given or FrontKind.GRPC_PROXY, _tls(values)
    if kind is FrontKind.V2_PROXY and version >= V2_PROXY_UNTIL:
        raise BadUsage(
            f"-front={kind.value}: not available in etcd 3.6 and newer; use "
            f"{FrontKind.GATEWAY.value}"
        )
    known = _options_of_grpc_proxy(etcd) if kind is FrontKind.GRPC_PROXY else ""
    reached = socket.gethostname() if host in ANY_ADDRESS else host
    return Front(
        kind=kind,
        follows=kind is FrontKind.V2_PROXY or AUTO_SYNC in known,
        listen=f"{bracketed(host)}:{port}",
        advertise=f"{bracketed(reached)}:{port}",
        options=(*tls, *(one for one in KEEPALIVE if one.partition("=")[0] in known)),
        with_users=None if given or tls else FrontKind.GATEWAY,
    )


def _tls(values: Mapping[str, Any]) -> tuple[str, ...]:
    """The front runs in a folder of its own."""
    files = {"cacert": "ca_cert_file", "cert": "cert_file", "key": "key_file"}
    return tuple(
        f"--{option}={Path(values[key]).absolute()}"
        for option, key in files.items()
        if values.get(key)
    )


def _options_of_grpc_proxy(etcd: Path) -> str:
    """The page that lists them.  Raises BadUsage and Unavailable."""
    try:
        return help_of(etcd, "grpc-proxy", "start")
    except OSError as error:
        raise BadUsage(f"-etcd-bin={etcd}: cannot be run: {error}") from None


# The program


def main() -> None:
    """The console script: exit status 2 for bad usage, 1 for failure."""
    try:
        sys.exit(run(sys.argv[1:]))
    except EtcdMesosError as error:
        complain(f"{PROGRAM}: {error}")
        sys.exit(2 if isinstance(error, BadUsage) else 1)


def run(arguments: list[str]) -> int:
    """Run until told to stop; returns the exit status.  Raises EtcdMesosError."""
    values = parse(arguments, os.environ)
    etcd = _etcd(values)
    host, port = values["listen"]
    if etcd is None:
        address = f"{bracketed(host)}:{port}"
        front = Front(kind=FrontKind.TCP, follows=False, listen=address, advertise=address)
    else:
        front = front_of(values, etcd, programs.etcd_version(etcd))
    with _listening(host, port):
        try_to_listen(host, port)  # or only the front's log would show the error
    log_to(PROGRAM, values["log_dir"], values["log_format"])
    for warning in (
        *f.without_effect(FLAGS, values, os.environ),
        *readable_by_all(values),
        *master_flags.warnings_about_passwords(values),
        *warnings(values),
    ):
        log.warning(warning)
    if etcd is not None:
        log.info("-front=tcp is recommended: it supports all clients, and never closes its port")
    with ExitStack() as closing:
        return _run_core(values, front, etcd, closing)


def _etcd(values: Mapping[str, Any]) -> Path | None:
    """The binary that runs the front, or None for the tcp front.  Raises BadUsage."""
    if values["front"] is FrontKind.TCP:
        return None
    beside = Path(sys.argv[0]).resolve().parent
    try:
        return programs.binary("etcd-bin", values["etcd_bin"], "etcd", beside).absolute()
    except BadUsage as error:
        if values["front"] or values["etcd_bin"]:
            raise BadUsage(f"{error}; -front=tcp needs no etcd") from None
        return None


def _tcp_front(
    values: Mapping[str, Any], post: Post[Event], identity: IdentityProvider | None
) -> TcpFront:
    """Start to listen.  Raises BadUsage and Unavailable."""
    allowed = reserve_files(values["max_connections"])
    if allowed < values["max_connections"]:
        log.warning("the limit on open files allows only %d connections: raise it", allowed)
    with _listening(*values["listen"]):
        return TcpFront(
            post,
            listen=values["listen"],
            identity=identity,
            max_connections=allowed,
            wait_seconds=values["connect_timeout"],
        )


def _run_core(values: dict[str, Any], front: Front, etcd: Path | None, closing: ExitStack) -> int:
    runtime: Runtime[Model, None] = Runtime(
        step=Controller().step,
        model=Model(settings=Settings(front=front)),
        store=NoRecord(),
        clock=time.monotonic,
        on_step=log_step,
    )
    identity = last_usable(values["tls_identity"]) if values["cert_file"] else None
    details = {"front": front.kind.value, "listen": front.listen}
    if etcd is None:
        runtime.attach(_tcp_front(values, runtime.post, identity))
    else:
        folder = closing.enter_context(_folder(values["data_dir"]))
        host, port = values["listen"]
        address = f"127.0.0.1:{port}" if host in ANY_ADDRESS else front.listen
        runtime.attach(FrontProcess(runtime.post, folder=folder, binary=str(etcd), address=address))
        details["front_log"] = str(folder / "front.log")
    runtime.attach(MemberChecks(runtime.post, identity))
    sessions = ZooKeeperSessions(values["zk_session_timeout_seconds"], values["zk_tls"])
    closing.callback(sessions.close)
    wanted = Wanted(
        cluster_name=values["cluster_name"],
        framework_name=values["framework_name"],
        admin_urls=values["admin_urls"],
    )
    finder = ClusterFinder(
        wanted,
        master_flags.detector_of(values, sessions),
        credentials=master_flags.credentials_of(values),
        tls_identity=values["tls_identity"],
        mesos_tls_identity=values["mesos_who"],
        tls_passthrough=etcd is None and identity is None,
    )
    runtime.attach(FinderPort(runtime.post, finder))
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        stop = StopAsked(signal=number)
        signal.signal(number, lambda *_, stop=stop: runtime.post(stop))
    log.info(
        "started", extra={"framework": wanted.framework_name, "master": values["master"], **details}
    )
    return runtime.run(TimerFired())


@contextmanager
def _folder(given: str) -> Iterator[Path]:
    """The front's working directory.  Raises BadUsage, and Unavailable."""
    if not given:
        try:
            folder = tempfile.TemporaryDirectory(prefix=f"{PROGRAM}-")
        except OSError as error:
            raise Unavailable(
                f"cannot create a temporary folder ({error.strerror}): set -data-dir"
            ) from None
        with folder as name:
            yield Path(name)
        return
    path = Path(given).resolve()
    try:
        path.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise BadUsage(f"-data-dir={given}: {error.strerror}") from None
    if not os.access(path, os.W_OK | os.X_OK):
        raise BadUsage(f"-data-dir={given}: is not writable by this user")
    yield path


@contextmanager
def _listening(host: str, port: int) -> Iterator[None]:
    """Turn a failure to listen into BadUsage or Unavailable."""
    try:
        yield
    except OSError as error:
        raise (Unavailable if error.errno == socket.EAI_AGAIN else BadUsage)(
            f"-listen-client-urls: cannot listen on {host}:{port}: {error.strerror or error}"
        ) from None


if __name__ == "__main__":
    main()
