"""Creates the applications' etcd users as docs/guide/applications.md does, if users are on."""

from tests.apps.database import PREFIX
from tests.end_to_end.commands import ctl


def kubernetes_flags(etcd, proxy):
    """Return kube-apiserver's etcd flags, and create its user if authentication is on.

    kube-apiserver has no password login, so its certificate passes through the proxy.
    """
    if not etcd.user:
        return [f"--etcd-servers={proxy.url}"]
    folder = etcd.tls.folder
    etcd.etcdctl("user", "add", "kubernetes", "--no-password")
    etcd.etcdctl("user", "grant-role", "kubernetes", "root")
    ctl("client-cert", "kubernetes", "-as-user", f"-into={folder}", *etcd.tls.scheduler_flags)
    return [
        f"--etcd-servers={proxy.url.replace('http://127.0.0.1', 'https://localhost')}",
        f"--etcd-cafile={folder}/ca.crt",
        f"--etcd-certfile={folder}/kubernetes.crt",
        f"--etcd-keyfile={folder}/kubernetes.key",
    ]


def patroni_login(etcd):
    """Create a user that can access only Patroni's keys, and return its login settings."""
    if not etcd.user:
        return {}
    etcd.etcdctl("user", "add", "patroni:secret")
    etcd.etcdctl("role", "add", "patroni")
    etcd.etcdctl("role", "grant-permission", "patroni", "--prefix", "readwrite", PREFIX)
    etcd.etcdctl("user", "grant-role", "patroni", "patroni")
    return {"username": "patroni", "password": "secret"}
