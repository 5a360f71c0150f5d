"""The CA is renewed, rotated, and renewed too late.  A leaked key is revoked."""

import pytest

from tests.hosts.installation import FOLDER
from tests.hosts.procedure import follow, following
from tests.hosts.shell import CommandFailed, wait_for

SHORT_LIFETIME_SECONDS = 240


@pytest.mark.everyday
def test_the_ca_is_rotated(cluster, bed):
    node = bed["node1"]
    node.run(f"cp {FOLDER}/ca.crt old-ca.crt; cp {FOLDER}/proxy.* .")

    follow(bed, "guide/security.md#rotate-the-ca")

    assert len(ca_certificates(bed)) == 1
    assert node.path("/root/old-ca.crt").read_text() not in ca_certificates(bed)
    url = cluster.ctl("endpoints").strip().split(",")[0]
    # TLS 1.3 rejects a client after its handshake, and curl may then miss the alert.
    request = f"curl -fsS --tls-max 1.2 --cacert {FOLDER}/ca.crt {url}/version"
    node.run(f"{request} --cert {FOLDER}/proxy.crt --key {FOLDER}/proxy.key")
    with pytest.raises(CommandFailed, match="alert"):
        node.run(f"{request} --cert proxy.crt --key proxy.key")


@pytest.mark.everyday
def test_a_leaked_key_loses_its_access(cluster, bed):
    """The thief has a watch open, which only the restart of its member ends."""
    node = bed["node1"]
    cluster.ctl("client-cert shop", on=node)
    urls = cluster.ctl("endpoints").strip().split(",")
    curl = f"curl -fsS --cacert {FOLDER}/ca.crt --cert /root/{{0}}.crt --key /root/{{0}}.key"
    watch = """-d '{"create_request": {"key": "YQ=="}}'"""
    node.run(f"systemd-run --unit=thief {curl.format('shop')} -N {urls[0]}/v3/watch {watch}")
    wait_for(lambda: "created" in node.run("journalctl -u thief"), "the watch is open")

    with following(bed, "guide/security.md#revoke-a-certificate") as procedure:
        procedure.run_up_to("restart")
        for url in urls:
            node.run(f"{curl.format('renewed/shop')} {url}/version")
            with pytest.raises(CommandFailed):
                node.run(f"{curl.format('shop')} {url}/version")
        node.run("systemctl is-active thief")

    node.run("! systemctl is-active thief")
    node.run("systemctl reset-failed; rm -r shop.crt shop.key renewed")


def test_the_ca_is_renewed_in_time_and_again_after_it_has_expired(cluster, bed):
    """The first renewal is for a few minutes only."""
    members, cluster_id = cluster.serving_members(), cluster.status()["cluster_id"]
    short = {"ca renew": f"ca renew -valid-for={SHORT_LIFETIME_SECONDS}"}
    follow(bed, "guide/security.md#renew-the-ca", short)
    cluster.wait_until_healthy()
    assert len(ca_certificates(bed)) == 1
    assert cluster.finding("certificate")

    has_expired = f"openssl x509 -checkend 0 -in {FOLDER}/ca.crt || true"
    wait_for(lambda: "will expire" in bed["node1"].run(has_expired), "the CA has expired")
    with pytest.raises(CommandFailed):
        bed["app1"].run("curl -fsS --max-time 10 127.0.0.1:2379/version")

    follow(bed, "guide/security.md#renew-the-ca")
    assert not cluster.finding("certificate")
    assert cluster.serving_members() == members
    assert cluster.status()["cluster_id"] == cluster_id


def ca_certificates(bed) -> set[str]:
    """Return the contents of all copies of ca.crt."""
    copies = [bed[name].path(f"{FOLDER}/ca.crt") for name in ("node1", "node2", "app1", "app2")]
    copies += [bed["laptop"].path("/root/ca.crt"), bed["prometheus"].path("/etc/prometheus/ca.crt")]
    return {copy.read_text() for copy in copies}
