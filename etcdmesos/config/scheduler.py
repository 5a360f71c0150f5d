"""The scheduler's own settings, and the rules that involve several settings."""

import ipaddress

from attrs import frozen

from etcdmesos import flags as f
from etcdmesos.adapters import moments
from etcdmesos.adapters.stores.file import directory_of
from etcdmesos.backups.source import redact_source
from etcdmesos.certificates.contents import DAY, MEMBER_LIFETIME
from etcdmesos.cluster.state.cluster_config import (
    ClusterConfig,
    certificate_lifetime_for,
    etcd_options,
)
from etcdmesos.config import syntax
from etcdmesos.config.field_types import check_texts
from etcdmesos.config.master import MasterConfig, zookeeper_url
from etcdmesos.config.secrets import masked, masked_repr
from etcdmesos.config.target import TargetConfig, target_url
from etcdmesos.errors import BadUsage

TAKEOVER_SECONDS = 60.0
"""How long a restarted scheduler, or a new leader, may take to subscribe."""


def _client_urls(text: str) -> tuple[str, ...]:
    return tuple(syntax.client_url(f.address(url)) for url in text.split(","))


@frozen(kw_only=True, slots=False)
class SchedulerConfig(TargetConfig, MasterConfig, ClusterConfig):
    """The flags of etcd-mesos-scheduler.  Times are in seconds, and sizes in MiB.

    Raises BadUsage for an invalid value.
    """

    # fmt: off
    zk_framework_persist: str = f.setting(f.address, "",
        "where to store the record: zk://host:port,host:port/path, or file:///path on a single "
        "machine", unset="beside the znode of a zk:// master, or else in -state-dir",
        show=masked_repr)
    state_dir: str = f.setting(f.text, "",
        "folder for this cluster's files on this machine: the scheduler's own admin token, a note "
        "that prevents an empty start after the record is lost, and the record with a host:port "
        "master", unset="a folder in $STATE_DIRECTORY or ~/.local/state/etcd-mesos")

    # Mesos
    mesos_role: str = f.setting(syntax.role, "*", "role to receive offers for")
    mesos_user: str = f.setting(f.text, "",
        "user that members run as", unset="the scheduler's user")
    framework_weburi: str = f.setting(f.address, "",
        "link to this framework in Mesos' web interface",
        unset="the admin interface", show=masked_repr)

    # etcd
    etcd_credentials_file: str = f.setting(f.text, "",
        "file with the user:password of an etcd user that has the root role; required when etcd's "
        "authentication is enabled")

    # TLS for members and clients
    ca_cert_file: str = f.setting(f.text, "",
        "certificate of the cluster's CA, created by etcd-mesos-ctl ca init; enables TLS for "
        "members")
    ca_key_file: str = f.setting(f.text, "", "private key of the CA")
    tls_optional: bool = f.setting(f.boolean, False,
        "let new members also accept clients without TLS; use this while you move a running "
        "cluster to or from TLS")
    certificate_lifetime: float = f.setting(f.duration, MEMBER_LIFETIME,
        "how long member certificates are valid; they are renewed after a third of this time",
        needs="ca-cert-file", usual_minimum=DAY)
    certificate_domain: str = f.setting(syntax.domain, "",
        "DNS domain of the members, such as etcd-mycluster.mesos; their certificates include it",
        needs="ca-cert-file")

    # Restoring
    scratch_dir: str = f.setting(f.text, "",
        "folder in which backups are tested during a drill or before a restore; needs space for "
        "up to three copies of the database", unset="the temporary folder")
    restore_from: str = f.setting(f.address, "",
        "start a new cluster from a backup: latest, the URL of any cluster's backup, or the "
        "file:///path of a snapshot or data directory on this host",
        show=lambda source: repr(redact_source(source)))
    restore_at: str = f.setting(f.text, "",
        f"point in time to restore with -restore-from: {moments.FORMS}",
        needs="restore-from", takes="MOMENT",
        unset="the end of the change log for latest, otherwise the time of the snapshot")
    start_empty: tuple[str, ...] = f.setting(f.ListOf(syntax.earlier_cluster), (),
        "give up an earlier cluster that was never uninstalled, so that a new one can start.  "
        "Name its newest backup or its ID, as the status shows it; separate several with commas.  "
        "No data or backup is deleted", takes="BACKUP")

    # Adopting a running cluster
    adopt: tuple[str, ...] = f.setting(_client_urls, (),
        "on the first start, adopt the running cluster at these comma-separated client URLs")
    adopt_accept: tuple[str, ...] = f.setting(f.ListOf(syntax.adoption_blocker), (),
        "comma-separated blockers to ignore: quota (new members get a smaller quota), v2 (keys of "
        "the v2 API are lost), peers (the test handshake with an external member fails)")
    adopt_ca_file: str = f.setting(f.text, "",
        "CA certificate for verifying the client URLs of external members",
        unset="same as -ca-cert-file")
    adopt_cert_file: str = f.setting(f.text, "",
        "client certificate for connecting to external members",
        unset="a certificate signed with -ca-key-file")
    adopt_key_file: str = f.setting(f.text, "", "private key for -adopt-cert-file")

    # Addresses and ports
    address: str = f.setting(f.text, "",
        "address to listen on, or 0.0.0.0 for all interfaces; agents must be able to reach it",
        unset="the address used to reach the master")
    advertise_address: str = f.setting(f.text, "",
        "address that other hosts use to reach this scheduler; set it if it differs from "
        "-address, for example in a container with published ports", unset="same as -address")
    advertise_admin_port: int = f.setting(f.whole_number, 0,
        "port that other hosts use to reach -admin-port", unset="same as -admin-port", limit=f.PORT)
    advertise_artifact_port: int = f.setting(f.whole_number, 0,
        "port that agents use to reach -artifact-port",
        unset="same as -artifact-port", limit=f.PORT)
    admin_port: int = f.setting(f.whole_number, 23400,
        "port of the admin HTTP interface; 0 picks a free port", limit=f.PORT)
    admin_token_file: str = f.setting(f.text, "",
        "file with the token that authorizes changes through the admin interface, or with one "
        "name:token line per operator",
        unset="a new token at each start, which commands on this machine find")
    admin_tls: bool = f.setting(f.boolean, False,
        "serve the admin interface over HTTPS, with a certificate signed by the CA in "
        "-ca-cert-file")
    artifact_port: int = f.setting(f.whole_number, 12300,
        "port that agents fetch programs from; 0 picks a free port", limit=f.PORT)

    # Programs that agents fetch
    artifact_dir: str = f.setting(f.text, "",
        "folder in which to keep the programs that members ran before a rollout, so that "
        "etcd-mesos-ctl rollout undo can restore them.  It also takes the note of -state-dir",
        unset="none are kept")
    etcd_bin: str = f.setting(f.text, "",
        "path to etcd", unset="next to this program, then on PATH")
    etcdctl_bin: str = f.setting(f.text, "", "path to etcdctl", unset="next to etcd, then on PATH")
    etcdutl_bin: str = f.setting(f.text, "", "path to etcdutl", unset="next to etcd, then on PATH")
    executor_bin: str = f.setting(f.text, "", "path to the executor", unset="next to this program")
    # fmt: on

    def __attrs_post_init__(self) -> None:
        super().__attrs_post_init__()
        _check_addresses(self)
        _check_combinations(self)
        etcd_options(self)


# What follows from several fields


def failover_timeout(config: SchedulerConfig, applied: ClusterConfig | None = None) -> float:
    """Return how long Mesos keeps the cluster without a scheduler: at least one failover's time.

    A lower setting is raised, not rejected.  Otherwise an upgraded scheduler would refuse to start,
    and Mesos would kill the cluster.
    """
    chosen = (applied or config).failover_timeout_seconds
    return max(chosen, config.zk_session_timeout_seconds + TAKEOVER_SECONDS)


def certificate_lifetime(config: SchedulerConfig) -> float:
    """Return how long members' certificates are valid."""
    return certificate_lifetime_for(config.certificate_lifetime, failover_timeout(config))


# Checks, which raise BadUsage


def _check_addresses(config: SchedulerConfig) -> None:
    """Raise BadUsage if a flag has an invalid host or URL."""
    if config.advertise_address and not _is_host(config.advertise_address):
        raise BadUsage(
            f"-advertise-address={config.advertise_address:.200}: must be a host name or IP "
            "address, without a port"
        )
    check_texts("adopt", syntax.client_url, config.adopt)  # stricter than the flag's parser
    if (link := config.framework_weburi) and not link.startswith(("http://", "https://")):
        raise BadUsage(
            f"-framework-weburi={masked(link):.200}: must begin with http:// or https://"
        )
    if (url := config.zk_framework_persist) and not zookeeper_url("zk-framework-persist", url):
        try:
            directory_of(url)
        except BadUsage:
            raise BadUsage(
                f"-zk-framework-persist={masked(url):.200}: must be zk://host:port/path, or "
                "file:///path on this machine"
            ) from None
    target_url(config)  # raises if -backup-url is invalid


def _is_host(address: str) -> bool:
    """Return whether `address` is a domain name, or an IP address other than a wildcard."""
    host = address.removeprefix("[").removesuffix("]")
    try:
        return not ipaddress.ip_address(host).is_unspecified
    except ValueError:
        return syntax.DOMAIN.fullmatch(host) is not None


def _check_combinations(config: SchedulerConfig) -> None:
    """Raise BadUsage if a flag lacks another that it needs, or two flags conflict."""
    if config.volume_size and config.mesos_role == "*":
        raise BadUsage(
            "-volume-size needs -mesos-role=ROLE: Mesos cannot reserve resources for the default "
            "role"
        )
    if bool(config.ca_cert_file) != bool(config.ca_key_file):
        raise BadUsage("-ca-cert-file and -ca-key-file must be set together")
    if config.admin_tls and not config.ca_cert_file:
        raise BadUsage("-admin-tls needs -ca-cert-file: that CA signs the admin certificate")
    if config.tls_optional and not config.ca_cert_file:
        raise BadUsage("-tls-optional needs -ca-cert-file: without it members never use TLS")
    if config.adopt_accept and not config.adopt:
        raise BadUsage("-adopt-accept needs -adopt with the cluster's client URLs")
    if config.adopt and config.restore_from:
        raise BadUsage("-adopt and -restore-from cannot be used together")
    secure = any(url.startswith("https:") for url in config.adopt)
    if secure and not (config.adopt_ca_file or config.ca_cert_file):
        raise BadUsage("-adopt has https:// URLs, which need -adopt-ca-file or -ca-cert-file")
