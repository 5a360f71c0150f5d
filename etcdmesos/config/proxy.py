"""The proxy's settings, and what both the proxy and `etcd-mesos-ctl check` make of them."""

import os
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Literal
from urllib.parse import urlsplit

from attrs import frozen

from etcdmesos import flags as f
from etcdmesos.adapters.certificates.client_files import ClientFiles
from etcdmesos.adapters.locator.cluster_finder import ProxyFinder, admin_address
from etcdmesos.adapters.locator.memory_file import MemoryFile
from etcdmesos.adapters.mesos.master_detection import MasterDetector
from etcdmesos.adapters.processes import programs
from etcdmesos.adapters.small_files import read_small_file
from etcdmesos.certificates.contents import etcd_can_read_pem, members_name
from etcdmesos.config.master import MasterAccess, MasterConfig
from etcdmesos.config.secrets import permission_warnings
from etcdmesos.errors import BadUsage
from etcdmesos.locator.finder import LookupTarget
from etcdmesos.proxy.model import FrontKind


def _urls(text: str) -> tuple[str, ...]:
    return tuple(url.strip() for url in text.split(",") if url.strip())


@frozen(kw_only=True, slots=False)
class ProxyConfig(MasterConfig):
    """The flags of etcd-mesos-proxy.  Raises BadUsage for an invalid value."""

    # fmt: off
    admin_urls: tuple[str, ...] = f.setting(_urls, (),
        "comma-separated scheduler URLs (http://host:23400) to query in addition to those "
        "registered with the master")
    listen_client_urls: str = f.setting(f.address, "http://127.0.0.1:2379", "address to listen on")
    listen_metrics_urls: str = f.setting(f.address, "",
        "address for /metrics and /healthz, such as http://0.0.0.0:9379; if it is in use, the "
        "proxy runs without them", unset="no port is opened")
    front: Literal["tcp", "grpc-proxy", "gateway", "v2-proxy"] = f.setting(f.text, "tcp",
        "what clients connect to: tcp passes bytes through; the others run one of etcd's proxies")
    max_connections: int = f.setting(f.whole_number, 4096,
        "the tcp front refuses connections beyond this number", limit=f.at_least(1))
    connect_timeout: float = f.setting(f.duration, 10.0,
        "how long the tcp front lets a new connection wait for a member that serves",
        limit=f.at_least(1, " s"))
    fast_failover: bool = f.setting(f.boolean, True,
        "the tcp front holds new writes from a leader's exit until the election, and new requests "
        "during a planned leader transfer")
    etcd_bin: str = f.setting(f.text, "",
        "path to etcd, for fronts other than tcp", unset="next to this program, then on PATH")
    data_dir: str = f.setting(f.text, "",
        "folder for the remembered cluster, and for the data and log of fronts other than tcp",
        unset="$STATE_DIRECTORY or ~/.cache/etcd-mesos; a temporary folder for those fronts")
    ca_cert_file: str = f.setting(f.text, "", "certificate of the cluster's CA")
    cert_file: str = f.setting(f.text, "",
        "client certificate of this proxy, created by etcd-mesos-ctl client-cert")
    key_file: str = f.setting(f.text, "", "private key for -cert-file")
    # fmt: on

    def __attrs_post_init__(self) -> None:
        super().__attrs_post_init__()
        _, client_port = self.listen
        if self.metrics_address and self.metrics_address[1] == client_port:
            raise BadUsage("-listen-metrics-urls needs another port than -listen-client-urls")
        _check_admin_urls(self.admin_urls)
        _check_tls_settings(self)

    @property
    def listen(self) -> tuple[str, int]:
        """The host and port that clients connect to."""
        return listen_address("listen-client-urls", self.listen_client_urls)

    @property
    def metrics_address(self) -> tuple[str, int] | None:
        """The host and port for metrics and the health check, if there is one."""
        urls = self.listen_metrics_urls
        return listen_address("listen-metrics-urls", urls) if urls else None

    @property
    def front_kind(self) -> FrontKind:
        """The kind of server for clients that -front selects."""
        return FrontKind(self.front)


def listen_address(flag: str, urls: str) -> tuple[str, int]:
    """Return the host and port of the only URL in `urls`.  Raises BadUsage."""
    if "," in urls:
        raise BadUsage(f"-{flag}={urls}: only one address is allowed")
    message = f"-{flag}={urls}: must be http://host:port"
    try:
        parts = urlsplit(urls if "://" in urls else f"http://{urls}")
        port = parts.port
    except ValueError:
        raise BadUsage(message) from None
    if parts.scheme != "http" or not parts.hostname or not port or parts.path not in ("", "/"):
        raise BadUsage(message)
    return parts.hostname, port


def _check_admin_urls(urls: Sequence[str]) -> None:
    for url in urls:
        try:
            admin_address(url)
        except BadUsage as error:
            raise BadUsage(f"-admin-urls: {error}") from None


def _check_tls_settings(config: ProxyConfig) -> None:
    files = (config.ca_cert_file, config.cert_file, config.key_file)
    # With -front=tcp, the CA alone is allowed: it verifies schedulers that use -admin-tls.
    client_files = (config.cert_file, config.key_file)
    if not any(client_files if config.front_kind is FrontKind.TCP else files):
        return
    if not all(files):
        raise BadUsage("-ca-cert-file, -cert-file and -key-file must be set together")
    if config.front_kind in (FrontKind.GATEWAY, FrontKind.V2_PROXY):
        raise BadUsage(f"-front={config.front}: cannot connect to members over TLS; use -front=tcp")


def read_tls_files(config: ProxyConfig) -> ClientFiles | None:
    """Read the certificates for TLS to members and schedulers, if any.  Raises BadUsage."""
    files = {"ca-cert": config.ca_cert_file, "cert": config.cert_file, "key": config.key_file}
    if not config.cert_file:
        return ClientFiles(config.ca_cert_file, "", "") if config.ca_cert_file else None
    if config.front_kind is not FrontKind.TCP:
        for flag, path in files.items():
            _check_etcd_can_read(flag, path)
    return ClientFiles(
        config.ca_cert_file, config.cert_file, config.key_file, members_name(config.framework)
    )


def _check_etcd_can_read(flag: str, path: str) -> None:
    """Raise BadUsage for a file that would make etcd's proxy crash at every start."""
    try:
        is_readable = etcd_can_read_pem(read_small_file(path), authorities=flag == "ca-cert")
    except OSError as error:
        raise BadUsage(f"-{flag}-file={path}: {error.strerror}") from None
    if not is_readable:
        advice = ", and include only certificates" if flag == "ca-cert" else ""
        raise BadUsage(
            f"-{flag}-file={path}: etcd cannot read it: save it as plain text, without a "
            f"byte-order mark or indentation{advice}"
        )


def find_etcd(config: ProxyConfig) -> Path | None:
    """Return the etcd binary to run as a proxy, or None to forward plain TCP.  Raises BadUsage."""
    if config.front_kind is FrontKind.TCP:
        return None
    program_folder = Path(sys.argv[0]).resolve().parent
    try:
        return programs.find_binary("etcd-bin", config.etcd_bin, "etcd", program_folder).absolute()
    except BadUsage as error:
        raise BadUsage(f"{error}; -front=tcp needs no etcd") from None


def files_read_once(config: ProxyConfig) -> tuple[str, ...]:
    """Return the fields whose files need a restart after a change.  Raises BadUsage."""
    read_by_etcd = ("ca_cert_file",) if find_etcd(config) else ()
    return ("zk_authentication_file", *read_by_etcd)


def memory_folder(config: ProxyConfig, environment: Mapping[str, str]) -> Path:
    """Return the folder in which the proxy remembers its cluster."""
    # systemd separates a unit's folders with colons.
    state, cache = (
        environment.get(name, "").partition(":")[0]
        for name in ("STATE_DIRECTORY", "CACHE_DIRECTORY")
    )
    # A user without a home gets /.cache, as in the executables' launcher.
    home = os.path.expanduser("~").removeprefix("~")
    user_cache = environment.get("XDG_CACHE_HOME") or f"{home}/.cache"
    return Path(config.data_dir or state or cache or Path(user_cache, "etcd-mesos"))


def cluster_finder(
    config: ProxyConfig,
    access: MasterAccess,
    detector: MasterDetector,
    files: ClientFiles | None,
    etcd: Path | None,
    report_headers: Callable[[], Mapping[str, str]] = dict,
) -> ProxyFinder:
    """Build the object that looks up the cluster's members.  The caller must close it.

    `etcd` is the binary that serves clients, or None if the proxy forwards TCP itself.
    """
    target = LookupTarget(
        cluster_name=config.cluster_name,
        framework_name=config.framework,
        admin_urls=config.admin_urls,
    )
    return ProxyFinder(
        target,
        detector,
        MemoryFile(memory_folder(config, os.environ), access.master, target),
        credentials=access.credentials,
        tls_identity=files.identity if files else None,
        mesos_tls_identity=access.tls_identity,
        tls_passthrough=etcd is None and not config.cert_file,
        report_headers=report_headers,
    )


def warnings(config: ProxyConfig) -> list[str]:
    """Return one line for each setting that is allowed but risky."""
    lines = permission_warnings(config)
    host, _ = config.listen
    is_loopback = host in ("localhost", "::1") or host.startswith("127.")
    if config.cert_file and not is_loopback:
        lines.append(
            f"any client that reaches {host} can use etcd without TLS, via this proxy's certificate"
        )
    return lines
