"""TLS set-ups that etcd accepts and gRPC refuses are explained in plain words."""

import pytest

from etcdmesos.adapters.certificates.identity import identity_from_files
from etcdmesos.adapters.etcd.finder import Finder
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd.grpc_gateway import GrpcGateway
from etcdmesos.adapters.etcd.progress import prove_progress
from etcdmesos.errors import CertificateRejected
from tests.adapters.etcd.openssl_certificates import IP_CONSTRAINTS, P256, make_certificate
from tests.adapters.sandbox.etcd_helpers import FAST_ELECTION
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, etcd_cluster
from tests.support.waiting import until

pytestmark = pytest.mark.real

ONLY_CHACHA20 = (
    "--tls-max-version=TLS1.2",
    # etcd demands the second suite, which does not fit the key.
    "--cipher-suites=TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
)


@pytest.mark.parametrize(
    ("ca", "server", "options", "cause"),
    [
        (P256, f"{P256} -addext keyUsage=keyEncipherment", (), "lacks digitalSignature"),
        (IP_CONSTRAINTS, P256, (), "name constraints on IP addresses"),
        (P256, "ed25519", (), "not Ed25519"),
        (P256, "ec -pkeyopt ec_paramgen_curve:P-521", (), "or P-521"),
        (P256, P256, ONLY_CHACHA20, "AES-GCM"),
        ("rsa-pss", P256, (), "RSA-PSS"),
    ],
    ids=["key usage", "IP constraints", "Ed25519", "P-521", "ChaCha20", "RSA-PSS"],
)
def test_an_adoption_and_a_write_probe_name_the_cause(
    tmp_path, monkeypatch, ca, server, options, cause
):
    """etcd serves HTTPS with each of these TLS setups, but gRPC's TLS library refuses them.

    `ca` and `server` are openssl's key options.  `Finder.find` examines a cluster for adoption, and
    `prove_progress` is the write probe.
    """
    monkeypatch.chdir(tmp_path)
    make_certificate("ca", ca)
    make_certificate("m", f"{server} -CA ca.crt -CAkey ca.key -addext subjectAltName=IP:127.0.0.1")
    identity = identity_from_files("ca.crt", "", "")
    with etcd_cluster(VERSIONS[-1], 0, tmp_path / "etcd") as cluster:
        member = cluster.new_member()
        cluster.members.append(member)
        url = member.client_url = member.client_url.replace("http:", "https:")
        options = (*options, *FAST_ELECTION, "--cert-file=m.crt", "--key-file=m.key")
        member.start(f"{member.name}={member.peer_url}", options=options)
        gateway = Gateway(url, REQUEST_TIMEOUT, tls_identity=identity)
        until(gateway.metrics, "etcd answers over HTTPS", ignoring=(GatewayError,))
        with pytest.raises(GatewayError, match=f"^{url}: TLS: .*{cause}"):
            Finder(REQUEST_TIMEOUT, tls_identity=identity).find([url])
        with pytest.raises(CertificateRejected, match=f"^TLS: .*{cause}"):
            prove_progress(GrpcGateway(url, REQUEST_TIMEOUT, tls_identity=identity))
