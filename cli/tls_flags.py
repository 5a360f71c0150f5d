"""Flags for the certificate files that TLS connections to Mesos and ZooKeeper need.

They are apart from `master_flags`, so that a program can list them without
importing the clients for Mesos and ZooKeeper.
"""

from __future__ import annotations

from etcdmesos.cli import flags as f

MESOS = (
    f.Flag(
        "mesos-ca-file",
        f.text,
        "",
        "CA certificate for verifying the Mesos masters; enables HTTPS",
        unset="for https://, the CAs that this machine trusts",
    ),
    f.Flag("mesos-cert-file", f.text, "", "client certificate, if the masters require one"),
    f.Flag("mesos-key-file", f.text, "", "private key for -mesos-cert-file"),
)
ZOOKEEPER = (
    f.Flag("zk-ca-file", f.text, "", "CA certificate for verifying ZooKeeper; enables TLS"),
    f.Flag("zk-cert-file", f.text, "", "client certificate, if ZooKeeper requires one"),
    f.Flag("zk-key-file", f.text, "", "private key for -zk-cert-file"),
)
