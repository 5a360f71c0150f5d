"""The flags of etcd-mesos-proxy, which etcd-mesos-ctl check also accepts."""

from __future__ import annotations

import os

from etcdmesos.config.master import password_warnings
from etcdmesos.config.proxy import ProxyConfig
from etcdmesos.proxy.model import FrontKind

from . import flags as f
from . import master_flags, tls_flags, value_warnings
from .logs import LOG_DIR, LOG_FORMAT
from .settings import FlagValues


def _urls(text: str) -> tuple[str, ...]:
    return tuple(url.strip() for url in text.split(",") if url.strip())


flag = f.FlagsOf(ProxyConfig)
FLAGS = (
    *f.group(
        "Cluster",
        f.CONFIG,
        master_flags.MASTER,
        master_flags.CLUSTER_NAME,
        master_flags.FRAMEWORK_NAME,
        flag("admin-urls", _urls, "comma-separated scheduler URLs (http://host:23400) to "
             "query in addition to those registered with the master"),
    ),
    *f.group(
        "Client endpoint",
        flag("listen-client-urls", f.address, "address to listen on"),
        flag("front", f.OneOf(tuple(kind.value for kind in FrontKind)),
             "what clients connect to: tcp (recommended) passes bytes through, and the others "
             "run one of etcd's proxies",
             unset="tcp without an etcd binary; otherwise grpc-proxy, or gateway if etcd uses "
             "authentication without TLS"),
        flag("max-connections", f.whole_number,
             "the tcp front refuses connections beyond this number"),
        flag("connect-timeout", f.duration, "how long the tcp front lets a new connection "
             "wait for a member that serves"),
        flag("fast-failover", f.boolean, "the tcp front fails the writes that a former leader "
             "left waiting, and holds new requests during a planned leader transfer", exact=True),
        flag("etcd-bin", f.text, "path to etcd, for fronts other than tcp",
             unset="next to this program, then on PATH"),
        flag("data-dir", f.text, "folder for the remembered cluster, and for the data and log of "
             "fronts other than tcp",
             unset="$STATE_DIRECTORY or ~/.cache/etcd-mesos; a temporary folder for those fronts"),
    ),
    *f.group(
        "TLS to members",
        flag("ca-cert-file", f.text, "certificate of the cluster's CA"),
        flag("cert-file", f.text, "client certificate of this proxy, created by "
             "etcd-mesos-ctl client-cert"),
        flag("key-file", f.text, "private key for -cert-file"),
    ),
    *f.group(
        "Access to Mesos and ZooKeeper",
        master_flags.PRINCIPAL,
        master_flags.SECRET_FILE,
        *tls_flags.MESOS,
        master_flags.ZK_AUTHENTICATION_FILE,
        *tls_flags.ZOOKEEPER,
        flag("zk-session-timeout-seconds", f.duration, "how long the proxy waits for an "
             "unresponsive ZooKeeper server before it tries another"),
    ),
    *f.group(
        "Monitoring",
        flag("listen-metrics-urls", f.address, "address for /metrics and /healthz, such as "
             "http://0.0.0.0:9379; if it is in use, the proxy runs without them",
             unset="no port is opened", exact=True),
    ),
    *f.group("Logs", LOG_DIR, LOG_FORMAT),
    *f.GLOG,
)  # fmt: skip


def warnings(config: ProxyConfig, values: FlagValues) -> list[str]:
    """Return warnings about flags that have no effect, look mistaken, or expose a password."""
    return [
        *f.no_effect_warnings(FLAGS, values, os.environ),
        *value_warnings.about_values(FLAGS, values),
        *value_warnings.about_file(values),
        *([] if "master" in values.from_file else password_warnings("master", config.master)),
    ]
