"""Which members get certificates, what these contain, and how a cluster moves to TLS."""

import json

import pytest
from attrs import evolve

from etcdmesos.certificates.contents import DAY, members_name
from etcdmesos.cluster.queries.former_settings import STOPPED_BY_OTHER_FLAGS
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.tls_mode import with_launch_tls, with_restart_tls
from etcdmesos.cluster.requests.move import move_out_blocker
from etcdmesos.cluster.rollout.running import outdated_voters
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.commands import ListMembers, SendMessage, SignCertificate
from etcdmesos.cluster.state.settings import TlsSettings
from etcdmesos.cluster.status.findings import findings
from etcdmesos.cluster.status.history import history_of
from etcdmesos.protocol.orders import CertificateRequest, NewCertificate, decode, encode
from tests.cluster import make
from tests.cluster.setups import REBUILD_BESIDE_QUORUM
from tests.cluster.stage import Stage


@pytest.fixture
def stage() -> Stage:
    """Return a healthy cluster with TLS, whose certificates are valid for a month."""
    stage = Stage()
    stage.play("given connected")
    tls = TlsSettings(lifetime=30 * DAY)
    stage.model = evolve(stage.model, settings=evolve(stage.model.settings, tls=tls))
    for line in ("offers a b c", "starting etcd-1 etcd-2 etcd-3", "running etcd-1 etcd-2 etcd-3"):
        stage.play(line)
    return stage


def request_certificate(stage, task, executor=""):
    """Return the event and the step in which `executor` requests a certificate for `task`."""
    request = CertificateRequest(task_id=task, epoch=1, public_key="PEM")
    event = e.ExecutorSaid(agent_id="a", executor_id=executor or task, data=encode(request))
    return event, make.CONTROLLER.step(stage.model, event, stage.now)


def test_a_certificate_names_the_members_address_and_hostname(stage) -> None:
    """The address and the hostname come from the record, not from the executor.

    The first name is one that all members of the cluster share, and the certificate names no user.
    """
    _, step = request_certificate(stage, "etcd-2-1")
    [sign] = [c for c in step.commands if isinstance(c, SignCertificate)]
    member = stage.model.record.member("etcd-2")
    assert sign.contents.addresses + sign.contents.names[1:] == tuple(
        dict.fromkeys((member.host, member.hostname))
    )
    assert sign.contents.names[0] == members_name(stage.model.record.framework_name)
    assert sign.contents.user == ""


def test_a_certificate_names_the_dns_domain_and_its_wildcard(stage) -> None:
    tls = TlsSettings(lifetime=DAY, domain="etcd-c.mesos")
    stage.model = evolve(stage.model, settings=evolve(stage.model.settings, tls=tls))
    _, step = request_certificate(stage, "etcd-2-1")
    [sign] = [c for c in step.commands if isinstance(c, SignCertificate)]
    assert sign.contents.names[-2:] == ("etcd-c.mesos", "*.etcd-c.mesos")


@pytest.mark.parametrize(
    ("task", "executor", "message"),
    [
        (
            "etcd-2-1",
            "etcd-1-1",
            "etcd-1-1 requested a certificate for etcd-2-1, which it does not",
        ),
        (
            "etcd-9-1",
            "etcd-9-1",
            "etcd-9-1 requested a certificate for etcd-9-1, which is not a member's task",
        ),
    ],
)
def test_a_certificate_request_for_a_foreign_task_is_refused_and_logged(
    stage, task, executor, message
) -> None:
    event, step = request_certificate(stage, task, executor)
    assert not [c for c in step.commands if isinstance(c, SignCertificate)]
    entries = history_of(event, stage.model, step, stage.now)
    assert [(entry.text[: len(message)], entry.warning) for entry in entries] == [(message, True)]


@pytest.mark.parametrize(
    ("seconds_left", "renew_after"), [(3 * DAY, DAY), (60.0, 30.0), (-5.0, 30.0)]
)
def test_a_certificate_is_renewed_after_a_third_of_its_remaining_life(
    stage, seconds_left, renew_after
) -> None:
    """A certificate can be short-lived if its CA expires soon.

    A minimum interval of 30 s prevents ever faster renewals until then.
    """
    until = stage.model.unix_time(stage.now) + seconds_left
    signed = e.CertificateSigned(task_id="etcd-1-1", certificate="c", authorities="a", until=until)
    step = make.CONTROLLER.step(stage.model, signed, stage.now)
    [sent] = [c for c in step.commands if isinstance(c, SendMessage)]
    order = decode(sent.data)
    assert isinstance(order, NewCertificate)
    assert (sent.executor_id, order.renew_after) == ("etcd-1-1", pytest.approx(renew_after))


def test_a_scheduler_without_the_ca_exits_if_the_cluster_uses_tls(stage) -> None:
    """A scheduler without TLS settings loads the record of a cluster with TLS.

    The members would reject its probes, and it must not declare them dead.
    """
    record = stage.model.record
    model = make.CONTROLLER.start(make.settings())
    model = make.CONTROLLER.step(model, e.TimerFired(), 0.0).model
    step = make.CONTROLLER.step(model, e.RecordLoaded(record=record), 0.0)
    [exit_command] = step.commands
    assert exit_command.status == 2
    assert "-ca-cert-file" in exit_command.reason


def test_the_member_spec_has_tls_fields_only_if_tls_is_on(stage) -> None:
    """The `stage` fixture has TLS on."""
    plain = Stage()
    plain.play("given started")
    for cluster, secure in ((stage, True), (plain, False)):
        [launch, *_] = [c for c in cluster.issued_commands if type(c).__name__ == "Launch"]
        spec = json.loads(launch.tasks[0].data)
        assert (spec["scheme"], "members_name" in spec) == (
            ("https", True) if secure else ("http", False)
        )


def tls_of_new_member(record, tls):
    """Return the scheme and the `certified` flag that a new member would get."""
    member = with_launch_tls(record.members[0], record, make.settings(tls=tls))
    return member.scheme, member.has_optional_tls


def test_new_members_are_tls_only_once_all_members_have_certificates(stage) -> None:
    """`tls_of_new_member` returns the scheme, and whether the member accepts TLS beside plain HTTP.

    The existing members use HTTP, and none, then one, then all of them restart with a certificate.
    With -tls-optional, new members keep accepting plain HTTP even then.
    """
    record, tls = stage.model.record, TlsSettings(lifetime=DAY)
    plain = evolve(record, members=tuple(evolve(m, scheme="http") for m in record.members))
    assert tls_of_new_member(plain, tls) == ("http", True)
    settings = make.settings(tls=tls)
    first, *others = (with_restart_tls(member, settings) for member in plain.members)
    assert tls_of_new_member(evolve(plain, members=(first, *plain.members[1:])), tls) == (
        "http",
        True,
    )
    certified = evolve(plain, members=(first, *others))
    assert tls_of_new_member(certified, tls) == ("https", False)
    assert tls_of_new_member(certified, evolve(tls, optional=True)) == ("http", True)


def test_changing_the_ca_marks_members_as_needing_a_rollout(stage) -> None:
    """The members were launched with no recorded CA, and the scheduler now has two, old and new.

    A rollout then updates the members, even if only the signing CA has changed.
    """

    def outdated_with(*authorities):
        tls = TlsSettings(lifetime=DAY, authorities=authorities)
        return outdated_voters(evolve(stage.model, settings=evolve(stage.model.settings, tls=tls)))

    assert outdated_with() == {}
    assert outdated_with("old", "new")["etcd-1"] == ("authority none -> old new",)


def test_status_warns_of_a_ca_that_expires_soon(stage) -> None:
    """The warning begins when the CA has two certificate lifetimes left, here 60 days.

    It appears without a restart, long before members' certificates get shorter.
    """
    seconds_left = 70 * DAY
    tls = TlsSettings(lifetime=30 * DAY, until=stage.model.unix_time(stage.now) + seconds_left)
    model = evolve(stage.model, settings=evolve(stage.model.settings, tls=tls))
    for later, kinds in ((0.0, []), (11 * DAY, ["certificate"])):
        now = stage.now + later
        warnings = [
            finding
            for finding in findings(model, assess(model, now), now)
            if "expires" in finding.text
        ]
        assert [finding.kind.value for finding in warnings] == kinds


def test_an_external_member_needs_https_if_any_member_is_tls_only(stage) -> None:
    """The first member is TLS-only, and the others use plain HTTP but also accept TLS.

    The operator asks to move the cluster out of Mesos, to a member x with this peer URL.
    """
    first, *others = stage.model.record.members
    others = [evolve(member, scheme="http", has_optional_tls=True) for member in others]
    model = evolve(stage.model, record=evolve(stage.model.record, members=(first, *others)))
    assert "begin with https://" in str(move_out_blocker(model, "x=http://x:2380"))
    assert not move_out_blocker(model, "x=https://x:2380")


@pytest.mark.parametrize("tls", [TlsSettings(lifetime=DAY), None])
def test_recovering_lost_scheduler_state_detects_which_members_use_tls(
    tls,
) -> None:
    """The members accept both HTTP and TLS, and their record is deleted (`wiped`).

    A scheduler rebuilds it from the tasks in the master's state.  Without a CA, that scheduler
    contacts the members over HTTP, and records no TLS for them.
    """
    stage, members = Stage(), "etcd-1 etcd-2 etcd-3"
    stage.settings = make.settings(tls=TlsSettings(lifetime=DAY, optional=True))
    for line in ("start", "record none", "subscribed fw-1", "state", "offers a b c"):
        stage.play(line)
    for line in (f"starting {members}", f"running {members}", f"etcd {members}", "tick 1", "wiped"):
        stage.play(line)
    stage.settings = make.settings(tls=tls)
    stage.play(f"start\nrecord none\nrebuild\n{REBUILD_BESIDE_QUORUM}")
    list_commands = [
        command for command in stage.issued_commands if isinstance(command, ListMembers)
    ]
    assert list_commands[-1].client_url.startswith("https:" if tls else "http:")
    assert [m.has_optional_tls for m in stage.model.record.members] == [tls is not None] * 3


def test_a_scheduler_without_certificates_does_not_cancel_the_move_to_tls() -> None:
    """The members start with optional TLS, and then two other schedulers take over in turn.

    The first has no CA files, and the second demands TLS.  Its rollout must still make the members
    TLS-only.
    """
    stage, tls = Stage(), TlsSettings(lifetime=DAY, optional=True)
    members = "etcd-1 etcd-2 etcd-3"
    stage.settings = make.settings(tls=tls)
    for line in ("start", "record none", "subscribed fw-1", "state", "offers a b c"):
        stage.play(line)
    for line in (f"starting {members}", f"running {members}", f"etcd {members}", "tick 1"):
        stage.play(line)
    for settings in (make.settings(), make.settings(tls=evolve(tls, optional=False))):
        stage.settings = settings
        for line in ("start", "record stored", "subscribed fw-1", "state"):
            stage.play(line)
        assert {m.has_optional_tls for m in stage.model.record.members} == {
            settings.tls is not None
        }
    assert outdated_voters(stage.model) == dict.fromkeys(members.split(), ("tls optional -> only",))


@pytest.mark.parametrize("optional", [True, False])
def test_a_tls_rollout_stops_if_a_scheduler_with_other_tls_flags_takes_over(
    optional: bool,
) -> None:
    """The first scheduler starts a rollout, and the second has the opposite -tls-optional.

    The second must neither undo TLS nor cut off clients that do not use TLS yet.
    """
    stage, tls = Stage(), TlsSettings(lifetime=DAY, optional=optional)
    members = "etcd-1 etcd-2 etcd-3"
    stage.play("given healthy")
    for settings in (make.settings(tls=tls), make.settings(tls=evolve(tls, optional=not optional))):
        stage.settings = settings
        for line in ("start", "record stored", "subscribed fw-1", f"running {members} reconciled"):
            stage.play(line)
        for line in ("state", f"etcd {members}", "tick 20", "rollout start"):
            if settings.tls == tls or line != "rollout start":
                stage.play(line)
    assert stage.model.record.rollout.stop_reason == STOPPED_BY_OTHER_FLAGS


def test_status_warns_if_a_members_certificate_cannot_be_signed(stage) -> None:
    """The member keeps waiting.  The next successful signing clears the finding."""
    _, step = request_certificate(stage, "etcd-2-1")
    [sign] = [c for c in step.commands if isinstance(c, SignCertificate)]
    failed = e.CommandFailed(command=sign, reason="permitted subtree violation")
    model = make.CONTROLLER.step(step.model, failed, stage.now).model
    warning = (
        "the CA cannot issue a certificate that the other members would accept: permitted "
        "subtree violation"
    )
    assert warning in {
        finding.text for finding in findings(model, assess(model, stage.now), stage.now)
    }
    signed = e.CertificateSigned(task_id="etcd-2-1", certificate="c", authorities="a", until=9e9)
    model = make.CONTROLLER.step(model, signed, stage.now).model
    assert warning not in {
        finding.text for finding in findings(model, assess(model, stage.now), stage.now)
    }
