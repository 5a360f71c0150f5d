"""The scheduler's flags.  SchedulerConfig has their defaults and their limits."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from etcdmesos.adapters import moments
from etcdmesos.certificates.contents import DAY
from etcdmesos.cli import backup_flags, master_flags, tls_flags, value_warnings
from etcdmesos.cluster.state.cluster_config import DEFAULT_SIZE
from etcdmesos.cluster.state.settings import (
    ReseedPolicy,
    RollingUpdate,
    VolumeType,
)
from etcdmesos.config import syntax
from etcdmesos.config.master import password_warnings
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.etcd.options import compaction_retention
from etcdmesos.mesos.containers import validate_image_name

from . import flags as f
from .logs import LOG_DIR, LOG_FORMAT
from .settings import FlagValues, Setting

PROGRAM = "etcd-mesos-scheduler"

_flag = f.FlagsOf(SchedulerConfig)


def _client_urls(text: str) -> tuple[str, ...]:
    return tuple(syntax.client_url(f.address(url)) for url in text.split(","))


FLAGS = (
    *f.group(
        "Cluster",
        f.CONFIG,
        master_flags.CLUSTER_NAME,
        _flag("cluster-size", f.whole_number, "number of members, 1 to 7, preferably odd; another "
              "value resizes the cluster, or status says why not", unset=str(DEFAULT_SIZE)),
        master_flags.FRAMEWORK_NAME,
    ),
    *f.group(
        "Mesos",
        master_flags.MASTER,
        master_flags.PRINCIPAL,
        master_flags.SECRET_FILE,
        *tls_flags.MESOS,
        _flag("mesos-role", syntax.role, "role to receive offers for"),
        _flag("mesos-user", f.text, "user that members run as", unset="the scheduler's user"),
        _flag("mesos-offer-refuse-seconds", f.duration, "how long Mesos waits before it offers a "
              "declined agent again"),
        _flag("failover-timeout-seconds", f.duration, "how long the cluster may run without a "
              "scheduler before Mesos kills it"),
        _flag("framework-weburi", f.address, "link to this framework in Mesos' web interface",
              unset="the admin interface"),
    ),
    *f.group(
        "The record (the scheduler's stored state)",
        _flag("zk-framework-persist", f.address, "where to store the record: "
              "zk://host:port,host:port/path, or file:///path on a single machine",
              unset="in memory only"),
        master_flags.ZK_AUTHENTICATION_FILE,
        *tls_flags.ZOOKEEPER,
        _flag("zk-session-timeout-seconds", f.duration, "how long ZooKeeper waits for an "
              "unresponsive scheduler before a standby takes over"),
    ),
    *f.group(
        "Member placement and resources",
        _flag("single-instance-per-slave", f.boolean, "run at most one member on an agent"),
        _flag("constraints", syntax.constraints, "which agents may run members, in Marathon's "
              "syntax: hostname:LIKE:node-.*,@zone:GROUP_BY:3", repeatable=True, one_variable=True),
        _flag("container-image", validate_image_name, "Docker image to run members in, using the "
              "Mesos containerizer; it must contain sh and tar, but does not need etcd",
              unset="none"),
        _flag("sandbox-cpu-limit", f.number, "CPUs per member"),
        _flag("sandbox-mem-limit", f.mebibytes, "memory per member, in MiB or with a unit (2GB)"),
        _flag("sandbox-disk-limit", f.mebibytes, "disk space per member, in MiB or with a unit "
              "(4GB); etcd's quota is at most a quarter of this"),
        _flag("volume-size", f.mebibytes, "store the data of new members on persistent volumes of "
              "this size, in MiB or with a unit (4GB); etcd's quota is at most a quarter of this.  "
              "Requires -mesos-role", unset="data is stored in sandboxes"),
        _flag("volume-type", f.OneOf(tuple(kind.value for kind in VolumeType)), "where to create "
              "volumes: on the disk of the agent's work directory (root), on a separate shared "
              "disk (path), or each on a dedicated disk (mount)", needs="volume-size"),
    ),
    *f.group(
        "etcd",
        _flag("etcd-option", f.text, "NAME=VALUE, passed to etcd as --NAME=VALUE", repeatable=True),
        _flag("etcd-credentials-file", f.text, "file with the user:password of an etcd user that "
              "has the root role; required when etcd's authentication is enabled"),
        _flag("auto-compaction-retention", compaction_retention, "how long etcd keeps history, "
              "such as 30m or 12h; a plain number means hours, as in etcd, and 0 keeps it forever",
              unset="1h for a new cluster; unchanged for an existing one"),
        _flag("auto-defrag", f.boolean, "defragment members that are near their quota, and also "
              "compact all history when etcd rejects writes (NOSPACE); if false, run "
              "etcd-mesos-ctl defrag yourself"),
        _flag("repair-slow-members", f.boolean, "move leadership and clients away from a member "
              "that is slow or applies no writes, and replace it if that lasts; if false, such a "
              "member is only reported"),
        _flag("compare-interval", f.duration, "how often to compare the members' data to detect "
              "corruption; large databases are compared less often; 0 disables all comparisons, "
              "including those made for backups",
              usual_minimum=60),
        _flag("plain-metrics", f.boolean, "give new members an extra port that serves only "
              "/metrics and /health, without TLS or client certificates"),
        _flag("rolling-update", f.OneOf(tuple(mode.value for mode in RollingUpdate)),
              "when to update members, one at a time, to the current flags, etcd and executor: "
              "after etcd-mesos-ctl rollout start (manual), immediately (auto), or never (off)"),
        _flag("allow-mixed-versions", f.boolean, "let etcd 3.5 members join 3.4 members even if "
              "authentication is enabled; do not set passwords until all members run 3.5"),
    ),
    *f.group(
        "TLS for members and clients",
        _flag("ca-cert-file", f.text, "certificate of the cluster's CA, created by etcd-mesos-ctl "
              "ca init; enables TLS for members"),
        _flag("ca-key-file", f.text, "private key of the CA"),
        _flag("tls-optional", f.boolean, "let new members also accept clients without TLS; use "
              "this while you move a running cluster to or from TLS"),
        _flag("certificate-lifetime", f.duration, "how long member certificates are valid; they "
              "are renewed after a third of this time", needs="ca-cert-file", usual_minimum=DAY),
        _flag("certificate-domain", syntax.domain, "DNS domain of the members, such as "
              "etcd-mycluster.mesos; their certificates include it", needs="ca-cert-file"),
    ),
    *f.group(
        "Failure detection and recovery",
        _flag("member-timeout", f.duration, "how long a member may be unreachable or unresponsive "
              "before it is replaced"),
        _flag("probe-interval-seconds", f.duration, "time between health checks"),
        _flag("probe-timeout-seconds", f.duration, "how long a member may take to answer a health "
              "check"),
        _flag("auto-reseed", f.boolean, "when a majority is lost, automatically start a new "
              "cluster from the best surviving member; if false, run etcd-mesos-ctl reseed "
              "yourself"),
        _flag("reseed-timeout", f.duration, "how long a majority must be lost before an automatic "
              "reseed; there is no wait if too many members are known to be dead"),
        _flag("reseed-policy", f.OneOf(tuple(policy.value for policy in ReseedPolicy)),
              "what to do if members that Mesos has declared lost may still be serving: reseed "
              "anyway (timeout), or wait for etcd-mesos-ctl reseed (proven)"),
    ),
    *f.group(
        "Backups",
        *backup_flags.TARGET_FLAGS,
        _flag("backup-interval", f.duration, "time between backups", needs="backup-url"),
        _flag("change-log-interval", f.duration, "maximum time until a write is stored in the "
              "change log; 0 disables the change log", needs="backup-url"),
        _flag("backup-drill-interval", f.duration, "time between restore drills, which test the "
              "newest backup by restoring it on this machine; 0 disables drills",
              needs="backup-url", usual_minimum=600),
        _flag("backup-keep", syntax.retention, "what stays restorable: the period that a number of "
              "scheduled backups cover (48), an age (7d), or one backup per period (hourly=24, "
              "daily=7, weekly=4, monthly=12); a list such as 48,daily=7 keeps what any entry "
              "keeps", needs="backup-url"),
        _flag("backup-public-key", f.text, "encrypt new backups with this age public key (age1…)",
              repeatable=True, needs="backup-url"),
        backup_flags.PRIVATE_KEY_FILE,
    ),
    *f.group(
        "Restoring",
        _flag("scratch-dir", f.text, "folder in which backups are tested during a drill or before "
              "a restore; needs space for up to three copies of the database",
              unset="the temporary folder"),
        _flag("restore-from", f.address, "start a new cluster from a backup: latest, the URL of "
              "any cluster's backup, or the file:///path of a snapshot or data directory on this "
              "host"),
        _flag("restore-at", f.text,
              f"point in time to restore with -restore-from: {moments.FORMS}",
              needs="restore-from", takes="MOMENT",
              unset="the end of the change log for latest, otherwise the time of the snapshot"),
        *backup_flags.SOURCE_FLAGS,
        _flag("restore-policy", f.OneOf(("auto", "manual")), "what to do when all members are "
              "dead: restore the newest backup (auto), or wait for etcd-mesos-ctl restore "
              "(manual)"),
        _flag("restore-older", f.boolean, "if the newest backup is damaged, restore the previous "
              "one"),
        _flag("start-empty", f.ListOf(syntax.earlier_cluster), "give up an earlier cluster that "
              "was never uninstalled, so that a new one can start.  Name its newest backup or its "
              "ID, as the status shows it; separate several with commas.  No data or backup is "
              "deleted",
              takes="BACKUP"),
    ),
    *f.group(
        "Adopting a running cluster",
        _flag("adopt", _client_urls, "on the first start, adopt the running cluster at these "
              "comma-separated client URLs"),
        f.Flag("adopt-dry-run", f.boolean, False, "print what -adopt would do without changing "
               "anything; if there are blockers, list them and exit with status 1"),
        _flag("adopt-accept", f.ListOf(syntax.adoption_blocker), "comma-separated blockers to "
              "ignore: quota (new members get a smaller quota), v2 (keys of the v2 API are lost), "
              "peers (the test handshake with an external member fails)"),
        _flag("adopt-ca-file", f.text, "CA certificate for verifying the client URLs of external "
              "members", unset="same as -ca-cert-file"),
        _flag("adopt-cert-file", f.text, "client certificate for connecting to external members",
              unset="a certificate signed with -ca-key-file"),
        _flag("adopt-key-file", f.text, "private key for -adopt-cert-file"),
    ),
    *f.group(
        "Addresses, ports and logs",
        _flag("address", f.text, "address to listen on, or 0.0.0.0 for all interfaces; agents must "
              "be able to reach it", unset="the address used to reach the master"),
        _flag("advertise-address", f.text, "address that other hosts use to reach this scheduler; "
              "set it if it differs from -address, for example in a container with published "
              "ports", unset="same as -address"),
        _flag("advertise-admin-port", f.whole_number, "port that other hosts use to reach "
              "-admin-port", unset="same as -admin-port"),
        _flag("advertise-artifact-port", f.whole_number, "port that agents use to reach "
              "-artifact-port", unset="same as -artifact-port"),
        _flag("admin-port", f.whole_number, "port of the admin HTTP interface; 0 picks a free "
              "port"),
        _flag("admin-token-file", f.text, "file with the token that authorizes changes through the "
              "admin interface, or with one name:token line per operator; without this file, all "
              "changes are rejected"),
        _flag("admin-tls", f.boolean, "serve the admin interface over HTTPS, with a certificate "
              "signed by the CA in -ca-cert-file"),
        _flag("artifact-port", f.whole_number, "port that agents fetch programs from; 0 picks a "
              "free port"),
        LOG_DIR,
        LOG_FORMAT,
    ),
    *f.group(
        "Programs that agents fetch",
        _flag("artifact-dir", f.text, "folder in which to keep the programs that members ran "
              "before a rollout, so that etcd-mesos-ctl rollout undo can restore them.  A note "
              "there also prevents an empty start after the record is lost",
              unset="none are kept"),
        _flag("etcd-bin", f.text, "path to etcd", unset="next to this program, then on PATH"),
        _flag("etcdctl-bin", f.text, "path to etcdctl", unset="next to etcd, then on PATH"),
        _flag("etcdutl-bin", f.text, "path to etcdutl", unset="next to etcd, then on PATH"),
        _flag("executor-bin", f.text, "path to the executor", unset="next to this program"),
    ),
    *f.group(
        "One-time manual tasks",
        _flag("uninstall", f.text, "uninstall the named cluster and exit; this stops its tasks, "
              "removes its framework and deletes its record"),
        _flag("forget-cluster", f.text, "archive the record of the named cluster and exit; use "
              "this after Mesos has removed the cluster's framework"),
        _flag("rebuild-record", f.boolean, "rebuild a lost record from the cluster's tasks, "
              "volumes and member list, or restart a cluster whose framework Mesos has removed"),
    ),
    *f.GLOG,
    *f.LEGACY_DRIVER_FLAGS,
)  # fmt: skip


def parse(arguments: Sequence[str], environment: Mapping[str, str]) -> FlagValues:
    """Return the flags' values by key.  Raises BadUsage."""
    return f.parse(
        PROGRAM,
        "Runs one etcd cluster on Mesos.",
        FLAGS,
        arguments,
        environment,
        read_file=lambda path, _: read_config_file(path),
    )


def read_config_file(path: str) -> dict[str, Setting]:
    """Return the settings in a scheduler's file by their names.  Raises BadUsage."""
    from etcdmesos.cli import config_file  # YAML is slow to import

    return config_file.read(FLAGS, path)


def warnings(config: SchedulerConfig, values: FlagValues | None = None) -> list[str]:
    """Return warnings about flags that look mistaken or expose a password.

    Without `values`, only passwords in the URLs of `config` are reported.
    """
    values = values or FlagValues({}, {})
    lines = [
        *value_warnings.about_values(FLAGS, values),
        *value_warnings.about_retention(values),
        *value_warnings.about_file(values),
    ]
    for flag, url in (
        ("master", config.master),
        ("zk-framework-persist", config.zk_framework_persist),
    ):
        if flag not in values.from_file:
            lines += password_warnings(flag, url)
    return lines
