"""Examining a cluster before its adoption, in the configurations that operators use."""

import urllib.request
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.certificates.authority import Authority, trial_identity_issuer
from etcdmesos.adapters.etcd.closing import allow_writes, stop_writes
from etcdmesos.adapters.etcd.finder import Finder
from etcdmesos.adapters.etcd.grpc_gateway import GrpcGateway
from etcdmesos.adapters.etcd.http import GatewayError, Outcome
from etcdmesos.adapters.etcd.port import EtcdAdapter
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.etcd.members import MAX_MEASURED_TXN_OPS, Alarm, FoundMember, V2Api
from etcdmesos.statemachine.step import CommandDone
from tests.support.free_ports import free_port
from tests.support.old_etcd import new_ca, old_member, old_tls
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, EtcdProcess, enable_users, etcdctl
from tests.support.waiting import until

pytestmark = pytest.mark.real

NO_GATEWAY = "--enable-grpc-gateway=false"


def examine_member(member: EtcdProcess, finder: Finder | None = None) -> FoundMember:
    [report] = (finder or Finder(REQUEST_TIMEOUT)).find([member.client_url]).members
    return report


@pytest.mark.parametrize(
    ("version", "option"),
    [(VERSIONS[0], NO_GATEWAY), (VERSIONS[-1], "--listen-client-http-urls={}")],
    ids=["switched off", "at another port"],
)
def test_an_external_etcd_can_be_probed_and_reconfigured_without_its_json_gateway(
    tmp_path: Path, version: str, option: str
) -> None:
    """The client URL serves no JSON API, so the examination and all changes must use gRPC.

    `old_member` runs a one-member etcd, named "m", that the framework did not start.
    """
    option = option.format(f"http://127.0.0.1:{free_port()}")
    with old_member(tmp_path, version, option) as member:
        report = examine_member(member)
        assert (report.name, report.peer_urls) == ("m", (member.peer_url,))
        assert report.health is not None
        assert (report.health.version, report.health.leader) == (version, report.id)
        # `unmeasured` says why the quota is unknown: the metrics are on the other port too.
        assert bool(report.unmeasured) == (option != NO_GATEWAY)
        assert report.options["max-txn-ops"] == "128"  # etcd's default

        events: list[object] = []
        limits = {f"{kind}_timeout": REQUEST_TIMEOUT for kind in ("probe", "progress", "change")}
        port = EtcdAdapter(events.append, **limits)
        target = {"client_url": member.client_url, "outside": True}  # an external member

        def run_command(command: c.Command) -> object:
            events.clear()
            port.submit(command)
            return until(lambda: events, "the command has ended")[0]

        try:
            assert isinstance(run_command(c.ProbeMember(member="m", **target)), e.MemberProbed)
            peer_url = f"http://127.0.0.1:{free_port()}"
            add = c.AddLearner(member="new", peer_url=peer_url, **target)
            assert isinstance(run_command(add), CommandDone)
            listed = run_command(c.ListMembers(**target))
            assert isinstance(listed, e.MembersListed)
            learner = listed.members.by_peer_url(peer_url)
            assert learner is not None
            assert learner.learner
            refused = run_command(c.PromoteLearner(member="new", id=learner.id, **target))
            assert "etcdserver: can only promote a learner member which is in sync" in str(refused)
            remove = c.RemoveMember(member="new", id=learner.id, **target)
            assert isinstance(run_command(remove), CommandDone)
        finally:
            port.close()


@pytest.mark.parametrize(
    ("version", "quota", "operations"), [(VERSIONS[0], 8 << 30, 1000), (VERSIONS[-1], -1, 50_000)]
)
def test_probing_detects_etcd_options_that_were_set_by_environment_variables(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, version: str, quota: int, operations: int
) -> None:
    """These options are not on etcd's command line, so `examine_member` must measure them.

    It does so without a write, and measures at most `MAX_MEASURED_TXN_OPS` operations.
    """
    monkeypatch.setenv("ETCD_ENABLE_V2", "true")
    monkeypatch.setenv("ETCD_QUOTA_BACKEND_BYTES", str(quota))
    monkeypatch.setenv("ETCD_MAX_TXN_OPS", str(operations))
    monkeypatch.setenv("ETCD_MAX_REQUEST_BYTES", "5000000")
    with old_member(tmp_path, version) as member:
        report = examine_member(member)
        assert (report.quota, report.v2, report.unmeasured) == (quota, V2Api.EMPTY, "")
        assert report.options["max-request-bytes"] == "5000000"
        assert report.options["max-txn-ops"] == str(min(operations, MAX_MEASURED_TXN_OPS))
        assert member.status().revision == 1  # nothing was written
        put = urllib.request.Request(f"{member.client_url}/v2/keys/a?value=b", method="PUT")
        urllib.request.urlopen(put, timeout=REQUEST_TIMEOUT).close()
        assert examine_member(member).v2 is V2Api.IN_USE


def test_maintenance_calls_work_over_grpc(tmp_path: Path) -> None:
    """`NO_GATEWAY` turns off etcd's JSON API.  The last call comes after etcd has stopped."""
    with old_member(tmp_path, VERSIONS[0], NO_GATEWAY) as member:
        gateway = GrpcGateway(member.client_url, REQUEST_TIMEOUT)
        etcdctl(member.version, member.client_url, "put", "key", "value")
        health = gateway.status()
        assert health.revision == 2  # a new etcd is at revision 1
        gateway.compact(health.revision)
        gateway.defragment()
        gateway.move_leader(health.member_id)
        alarm = Alarm(health.member_id, "NOSPACE")
        assert stop_writes(gateway, alarm).alarms == (alarm,)
        allow_writes(gateway, alarm)
        assert gateway.status().alarms == ()
        with pytest.raises(GatewayError, match=r"^etcdserver: member not found$") as raised:
            gateway.remove_member("1" * 16)
        assert raised.value.outcome is Outcome.REFUSED
    with pytest.raises(GatewayError, match="connection refused") as raised:
        gateway.status()
    assert raised.value.outcome is Outcome.UNREACHABLE


@pytest.mark.parametrize("version", VERSIONS)
def test_inspecting_an_etcd_with_auth_enabled_requires_a_password(
    tmp_path: Path, version: str
) -> None:
    """etcd accepts the certificate, but new members will need the password too.

    `old_tls` creates a client certificate for root.  `refusal` is etcd's reason for denying access.
    """
    options, tls_identity = old_tls(tmp_path)
    with old_member(
        tmp_path, version, *options, "--bcrypt-cost=4", tls_identity=tls_identity
    ) as member:
        finder, urls = Finder(REQUEST_TIMEOUT, tls_identity=tls_identity), [member.client_url]
        assert finder.find(urls).refusal == ""
        report = examine_member(member, finder)
        # The quota of 2 GiB and the request limit of 1.5 MiB are etcd's defaults.
        assert (report.quota, report.v2, report.unmeasured) == (2 << 30, V2Api.OFF, "")
        assert report.options["max-request-bytes"] == "1572864"
        with pytest.raises(GatewayError, match="use an https:// URL"):
            finder.find([member.client_url.replace("https:", "http:")])
        files = {"cacert": "old.crt", "cert": "root.crt", "key": "root.key"}
        flags = (f"--{flag}={tmp_path / name}" for flag, name in files.items())
        enable_users(version, member.client_url, "root:secret", *flags)
        assert "user name is empty" in finder.find(urls).refusal
        wrong = evolve(finder, user=EtcdUser(lambda: ("root", "wrong")))
        assert "etcdserver: authentication failed" in wrong.find(urls).refusal
        cluster = evolve(finder, user=EtcdUser(lambda: ("root", "secret"))).find(urls)
        assert cluster.refusal == ""
        assert cluster.leader == cluster.members[0].id


@pytest.mark.parametrize(
    ("old_trust_new", "new_trust_old", "option", "refusal_prefix"),
    [
        (True, True, "", None),
        (False, True, "", ""),
        (True, False, "", "its certificate is not trusted"),
        (True, True, "--peer-cert-allowed-cn=root", ""),
    ],
    ids=["accepted", "new CA unknown", "old CA unknown", "common name required"],
)
def test_a_tls_check_reports_whether_an_existing_cluster_would_accept_new_members(
    tmp_path: Path,
    old_trust_new: bool,
    new_trust_old: bool,
    option: str,
    refusal_prefix: str | None,
) -> None:
    """The finder connects to the old member's peer URL with a certificate like a new member's.

    A `refusal_prefix` of None expects success, and "" expects a refusal with any text: the text
    depends on whether the TLS alert arrives before the connection reset.
    """
    options, tls_identity = old_tls(tmp_path)
    authority = new_ca(tmp_path, "new")
    both = tmp_path / "both.crt"
    both.write_bytes(authority.certificates + tls_identity().authorities)
    if new_trust_old:
        authority = Authority.read(str(both), f"{tmp_path}/new.key")
    if old_trust_new:
        options = (*options, f"--peer-trusted-ca-file={both}")
    with old_member(
        tmp_path, VERSIONS[-1], *options, *option.split(), tls_identity=tls_identity
    ) as member:
        report = examine_member(
            member,
            Finder(
                REQUEST_TIMEOUT,
                tls_identity=tls_identity,
                issue_trial_identity=trial_identity_issuer(authority, "etcd-new"),
            ),
        )
        assert report.peer_failure == ""  # the peer URL responds
        if refusal_prefix is None:
            assert report.peer_refusal == ""
        else:
            assert report.peer_refusal.startswith(f"{member.peer_url}: {refusal_prefix}")
