"""Tokens, passwords and certificates, and the flags that name their files."""

from pathlib import Path

from attrs import frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider, identity_from_files
from etcdmesos.certificates.contents import members_name
from tests.end_to_end.commands import ctl
from tests.support.authorities import Ca

ROOT = "root:secret"


def _secret_file(path: Path, text: str) -> Path:
    """Create a private file with `text`.  Keep an existing file: a scheduler may be reading it."""
    if not path.exists():
        path.touch(0o600)
        path.write_text(f"{text}\n")
    return path


def token_flag(folder: Path) -> str:
    return f"-admin-token-file={_secret_file(folder / 'token', '0123456789abcdef' * 2)}"


def user_flag(folder: Path, user: str = ROOT) -> str:
    """Return the flag that gives a program the etcd login `user`, which is name:password."""
    return f"-etcd-credentials-file={_secret_file(folder / 'etcd-user', user)}"


CHEAP_LOGINS = "-etcd-option=bcrypt-cost=4"
"""With the default cost, logins alone can keep a busy machine from healing a cluster."""


@frozen
class Certificates:
    """A CA and a client's certificate, with the file names that etcd-mesos-local uses."""

    folder: Path

    @classmethod
    def create(cls, folder: Path) -> Certificates:
        folder.mkdir(parents=True)
        created = cls(folder)
        ctl("ca", "init", *created.scheduler_flags)
        ctl("client-cert", "client", f"-into={folder}", *created.scheduler_flags)
        return created

    @classmethod
    def issued_by(cls, folder: Path, ca: Ca, *certificates: bytes) -> Certificates:
        """Install `ca` with these certificates, and issue a new client certificate."""
        ca.install(folder, *certificates)
        for file in folder.glob("client.*"):
            file.unlink()
        ctl("client-cert", "client", f"-into={folder}", *cls(folder).scheduler_flags)
        return cls(folder)

    @property
    def scheduler_flags(self) -> tuple[str, str]:
        return f"-ca-cert-file={self.folder}/ca.crt", f"-ca-key-file={self.folder}/ca.key"

    @property
    def files(self) -> dict[str, str]:
        """The client's files, as arguments for `etcdmesos.discovery`."""
        names = {"ca_file": "ca.crt", "cert_file": "client.crt", "key_file": "client.key"}
        return {argument: str(self.folder / name) for argument, name in names.items()}

    @property
    def client_flags(self) -> tuple[str, ...]:
        """The TLS client flags for the proxy and etcd-mesos-ctl."""
        return self._flags("-ca-cert-file", "-cert-file", "-key-file")

    @property
    def etcdctl_flags(self) -> tuple[str, ...]:
        return self._flags("--cacert", "--cert", "--key")

    def _flags(self, *flags: str) -> tuple[str, ...]:
        """Pair three flag names with the files of the CA, the certificate and the key."""
        return tuple(map("=".join, zip(flags, self.files.values(), strict=True)))

    def identity(
        self, cluster_name: str = "mycluster", trusting: Path | None = None
    ) -> IdentityProvider:
        """Return the TLS identity for a Python client.  `trusting` replaces the CA file."""
        ca, certificate, key = self.files.values()
        return identity_from_files(
            str(trusting or ca), certificate, key, members_name(f"etcd-{cluster_name}")
        )
