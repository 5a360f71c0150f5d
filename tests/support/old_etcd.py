"""An external etcd that a test adopts, and its certificates."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from etcdmesos.adapters.certificates.authority import Authority, new_authority
from etcdmesos.adapters.certificates.identity import IdentityProvider, identity_from_files
from etcdmesos.adapters.etcd.grpc_gateway import GrpcGateway
from etcdmesos.adapters.etcd.http import GatewayError
from etcdmesos.certificates.contents import DAY, client_contents, with_server_hosts
from tests.support.real_etcd import REQUEST_TIMEOUT, EtcdProcess, etcd_cluster
from tests.support.waiting import until


@contextmanager
def old_member(
    folder: Path, version: str, *options: str, tls_identity: IdentityProvider | None = None
) -> Iterator[EtcdProcess]:
    """Run a cluster of one member.  With `tls_identity`, its client and peer URLs use TLS."""
    with etcd_cluster(version, 0, folder / "etcd") as cluster:
        member = EtcdProcess(version, "m", cluster.folder)
        cluster.members.append(member)
        if tls_identity is not None:
            member.client_url = member.client_url.replace("http:", "https:")
            member.peer_url = member.peer_url.replace("http:", "https:")
        member.start(f"m={member.peer_url}", options=options)

        def serves() -> bool:
            try:
                GrpcGateway(
                    member.client_url, REQUEST_TIMEOUT, tls_identity=tls_identity
                ).confirm_quorum()
            except GatewayError:
                return False
            return True

        until(serves, "the member serves")
        yield member


def new_ca(folder: Path, name: str) -> Authority:
    """Create a CA, and write it to `name`.crt and `name`.key in `folder`."""
    issued = new_authority(time.time() - DAY, time.time() + DAY)
    (folder / f"{name}.crt").write_bytes(issued.certificate)
    (folder / f"{name}.key").write_bytes(issued.key)
    return Authority.read(f"{folder}/{name}.crt", f"{folder}/{name}.key")


def old_tls(folder: Path, host: str = "127.0.0.1") -> tuple[tuple[str, ...], IdentityProvider]:
    """Create the CA old.crt.  Return etcd's TLS options, and a client identity named root."""
    contents = with_server_hosts(client_contents("root", time.time(), DAY, as_user=True), [host])
    issued = new_ca(folder, "old").issue(contents)
    (folder / "root.crt").write_bytes(issued.certificate)
    (folder / "root.key").write_bytes(issued.key)
    files = {"trusted-ca": "old.crt", "cert": "root.crt", "key": "root.key"}
    options = [f"{flag}-file={folder / name}" for flag, name in files.items()]
    flags = (
        f"--{peer}{option}" for peer in ("", "peer-") for option in (*options, "client-cert-auth")
    )
    return tuple(flags), identity_from_files(*(str(folder / name) for name in files.values()))
