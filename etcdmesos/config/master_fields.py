"""The fields of MasterConfig.

They are apart from its checks, so that a program can list their flags without importing the clients
for Mesos and ZooKeeper.
"""

from attrs import field, frozen

from etcdmesos import flags as f
from etcdmesos.config.secrets import masked_repr

_MASTER = f.Flag("master", f.address, "", "the Mesos master: host:port, https://host:port, or "
                 "zk://host:port,host:port/mesos", required=True)  # fmt: skip


@frozen(kw_only=True, slots=False)
class MasterFields:
    """The settings that the scheduler, the proxy and etcd-mesos-ctl share."""

    # fmt: off
    master: str = field(repr=masked_repr, metadata={f.Flag: _MASTER})
    cluster_name: str = f.setting(f.text, "default", "name of the cluster")
    framework_name: str = f.setting(f.text, "",
        "the framework's name in Mesos", unset="etcd-<cluster-name>")
    mesos_authentication_principal: str = f.setting(f.text, "",
        "principal for authenticating with Mesos")
    mesos_authentication_secret_file: str = f.setting(f.text, "",
        "file with the principal's secret")
    mesos_ca_file: str = f.setting(f.text, "",
        "CA certificate for verifying the Mesos masters; enables HTTPS",
        unset="for https://, the CAs that this machine trusts")
    mesos_cert_file: str = f.setting(f.text, "", "client certificate, if the masters require one")
    mesos_key_file: str = f.setting(f.text, "", "private key for -mesos-cert-file")
    zk_authentication_file: str = f.setting(f.text, "",
        "file with user:password for ZooKeeper's digest authentication")
    zk_ca_file: str = f.setting(f.text, "", "CA certificate for verifying ZooKeeper; enables TLS")
    zk_cert_file: str = f.setting(f.text, "", "client certificate, if ZooKeeper requires one")
    zk_key_file: str = f.setting(f.text, "", "private key for -zk-cert-file")
    zk_session_timeout_seconds: float = f.setting(f.duration, 10.0,
        "how long ZooKeeper waits for an unresponsive scheduler before a standby takes over",
        limit=f.min_seconds(1))
    # fmt: on


ZOOKEEPER_TLS = ("zk-ca-file", "zk-cert-file", "zk-key-file")
