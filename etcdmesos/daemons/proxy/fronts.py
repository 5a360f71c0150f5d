"""Sets up the front that clients connect to: the tcp front, or one of etcd's proxies."""

import os
import socket
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.http.limited_listener import MAX_CONNECTIONS
from etcdmesos.adapters.http.own_address import error_class
from etcdmesos.adapters.processes import programs
from etcdmesos.adapters.processes.child_process import try_to_listen
from etcdmesos.adapters.processes.front import FrontProcess
from etcdmesos.adapters.proxy.listener import is_bound_to, listen, release
from etcdmesos.adapters.proxy.tcp_front import TcpFront, connection_limit
from etcdmesos.config.proxy import ProxyConfig
from etcdmesos.daemons.proxy.step_log import log
from etcdmesos.errors import BadUsage, Unavailable
from etcdmesos.etcd.members import bracket_ipv6
from etcdmesos.proxy.model import AUTO_SYNC, KEEPALIVE, Front, FrontKind
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Event

ANY_ADDRESS = ("0.0.0.0", "::", "[::]")  # noqa: S104 - only compared
V2_PROXY_UNTIL = (3, 6)


def front_settings(config: ProxyConfig, etcd: Path | None) -> Front:
    """Return the settings of the front, the server that clients connect to.

    `etcd` is its binary, or None for the built-in TCP forwarder.  Raises BadUsage and Unavailable.
    """
    listen = _address(config)
    if etcd is None:
        return Front(kind=FrontKind.TCP, syncs_members=False, listen=listen, advertise=listen)
    kind, tls = config.front_kind, _tls_options(config)
    version = programs.etcd_version(etcd)
    if kind is FrontKind.V2_PROXY and version >= V2_PROXY_UNTIL:
        raise BadUsage(f"-front={kind.value}: not available in etcd 3.6 and newer; use gateway")
    # The help text shows which options this version of etcd has.
    help_text = _grpc_proxy_usage(etcd) if kind is FrontKind.GRPC_PROXY else ""
    return Front(
        kind=kind,
        syncs_members=kind is FrontKind.V2_PROXY or AUTO_SYNC in help_text,
        listen=listen,
        advertise=_address(config, wildcard_as=socket.gethostname()),
        options=(*tls, *(option for option in KEEPALIVE if option.partition("=")[0] in help_text)),
    )


def _address(config: ProxyConfig, wildcard_as: str = "") -> str:
    """Return the host:port for clients.  `wildcard_as` replaces a host such as 0.0.0.0."""
    host, port = config.listen
    if wildcard_as and host in ANY_ADDRESS:
        host = wildcard_as
    return f"{bracket_ipv6(host)}:{port}"


def _tls_options(config: ProxyConfig) -> tuple[str, ...]:
    """Return etcd's options, with absolute paths because it runs in another folder."""
    files = {"cacert": config.ca_cert_file, "cert": config.cert_file, "key": config.key_file}
    return tuple(f"--{option}={Path(path).absolute()}" for option, path in files.items() if path)


def _grpc_proxy_usage(etcd: Path) -> str:
    try:
        return programs.read_help(etcd, "grpc-proxy", "start")
    except OSError as error:
        raise BadUsage(f"-etcd-bin={etcd}: cannot be run: {error}") from None


def choose_listener(
    config: ProxyConfig, kind: FrontKind, sockets: Sequence[socket.socket]
) -> socket.socket | None:
    """Return the supervisor's socket that fits the settings.  Raises BadUsage and Unavailable.

    The others are released, because clients would hang on them, and they may block our port.
    """
    chosen = None
    with _listen_errors(*config.listen):
        for listener in sockets:
            if kind is FrontKind.TCP and is_bound_to(listener, *config.listen):
                listener.listen(socket.SOMAXCONN)  # an earlier run may have released it
                chosen = listener
            else:
                log.warning(
                    "closing systemd's socket, which does not fit -front or -listen-client-urls",
                    extra={"socket": listener.getsockname(), "remedy": "run etcd-mesos-ctl units"},
                )
                release(listener)
    return chosen


def check_address(config: ProxyConfig) -> None:
    """Raise BadUsage or Unavailable if the client port cannot be opened.

    etcd would only log it.
    """
    with _listen_errors(*config.listen):
        try_to_listen(*config.listen)


def tcp_front(
    post: Post[Event],
    config: ProxyConfig,
    identity: IdentityProvider | None,
    listener: socket.socket | None,
) -> TcpFront:
    """Start the built-in TCP forwarder that clients connect to.

    Without a `listener`, it opens the port itself.  Raises BadUsage and Unavailable.
    """
    # A client needs two file descriptors, and a connection to the metrics port needs one.
    reserved = MAX_CONNECTIONS // 2 if config.metrics_address else 0
    allowed = min(config.max_connections, max(1, connection_limit() - reserved))
    if allowed < config.max_connections:
        log.warning("the limit on open files allows only %d connections: raise it", allowed)
    with _listen_errors(*config.listen):
        return TcpFront(
            post,
            listener=listener or listen(*config.listen),
            identity=identity,
            max_connections=allowed,
            wait_seconds=config.connect_timeout,
        )


def etcd_front(post: Post[Event], config: ProxyConfig, etcd: Path, folder: Path) -> FrontProcess:
    """Return the command handler that runs etcd's proxy or gateway in `folder`."""
    address = _address(config, wildcard_as="127.0.0.1")
    return FrontProcess(post, folder=folder, binary=str(etcd), address=address)


@contextmanager
def working_folder(data_dir: str) -> Iterator[Path]:
    """Create `data_dir`, or a temporary folder.  Raises BadUsage and Unavailable."""
    if not data_dir:
        try:
            folder = tempfile.TemporaryDirectory(prefix="etcd-mesos-proxy-")
        except OSError as error:
            raise Unavailable(
                f"cannot create a temporary folder ({error.strerror}): set -data-dir"
            ) from None
        with folder as name:
            yield Path(name)
        return
    path = Path(data_dir).resolve()
    try:
        path.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise BadUsage(f"-data-dir={data_dir}: {error.strerror}") from None
    if not os.access(path, os.W_OK | os.X_OK):
        raise BadUsage(f"-data-dir={data_dir}: is not writable by this user")
    yield path


@contextmanager
def _listen_errors(host: str, port: int) -> Iterator[None]:
    """Turn a failure to listen into BadUsage or Unavailable."""
    try:
        yield
    except OSError as error:
        raise error_class(error, host)(
            f"-listen-client-urls: cannot listen on {host}:{port}: {error.strerror or error}"
        ) from None
