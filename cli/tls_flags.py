"""Flags for the certificate files that TLS connections to Mesos and ZooKeeper need.

`master_flags` reads the files.  The flags are here so that a program can list them without
importing the clients for Mesos and ZooKeeper.
"""

from __future__ import annotations

from etcdmesos.cli import flags as f

MESOS = (
    f.Flag(
        "mesos-ca-file",
        f.text,
        "",
        "authority of the masters' certificates; with it, HTTPS is used",
        unset="for https://, the authorities that this machine trusts",
    ),
    f.Flag("mesos-cert-file", f.text, "", "client certificate, if the masters ask for one"),
    f.Flag("mesos-key-file", f.text, "", "its private key"),
)
ZOOKEEPER = (
    f.Flag("zk-ca-file", f.text, "", "authority of ZooKeeper's certificates; with it, TLS is used"),
    f.Flag("zk-cert-file", f.text, "", "client certificate, if ZooKeeper asks for one"),
    f.Flag("zk-key-file", f.text, "", "its private key"),
)
