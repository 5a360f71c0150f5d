"""The flags of etcd-mesos-proxy, which etcd-mesos-ctl check also accepts."""

import os

from attrs import evolve

from etcdmesos import flags as f
from etcdmesos.config.master import password_warnings
from etcdmesos.config.proxy import ProxyConfig

from . import value_warnings
from .flags import CONFIG, GLOG, no_effect_warnings
from .logs import LOG_DIR, LOG_FORMAT
from .settings import FlagValues

_DECLARED = dict(f.flags_of(ProxyConfig))
_DECLARED["zk-session-timeout-seconds"] = evolve(
    _DECLARED["zk-session-timeout-seconds"],
    help="how long the proxy waits for an unresponsive ZooKeeper server before it tries another",
)
_GROUPS: dict[str, list[str | f.Flag]] = {
    "Cluster": [CONFIG, "master", "admin-urls"],
    "Client endpoint": ["listen-client-urls", "front"],
    "TLS to members": ["ca-cert-file"],
    "Access to Mesos and ZooKeeper": ["mesos-authentication-principal"],
    "Monitoring": ["listen-metrics-urls"],
    "Logs": [LOG_DIR, LOG_FORMAT],
}
"""Each name also stands for the settings that are declared after it."""
FLAGS = (*f.arrange(_DECLARED, _GROUPS), *GLOG)
_ETCD_IS_UNUSED = "-etcd-bin has no effect: the default front, tcp, runs no etcd; see -front"


def warnings(config: ProxyConfig, values: FlagValues) -> list[str]:
    """Return warnings about flags that have no effect, look mistaken, or expose a password."""
    etcd_is_unused = config.etcd_bin and "front" not in values.settings
    return [
        *([_ETCD_IS_UNUSED] if etcd_is_unused else []),
        *no_effect_warnings(FLAGS, values, os.environ),
        *value_warnings.about_values(FLAGS, values),
        *value_warnings.about_file(values),
        *([] if "master" in values.from_file else password_warnings("master", config.master)),
    ]
