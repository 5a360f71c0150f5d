"""Whose key is signed, and what the certificate says."""

from __future__ import annotations

import json

import pytest
from attrs import evolve

from etcdmesos.certificates.contents import DAY, members_name
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.tls_mode import with_launch_tls, with_restart_tls
from etcdmesos.cluster.requests.move import move_out_blocker
from etcdmesos.cluster.rollout.running import outdated_voters
from etcdmesos.cluster.rollout.undo import OTHER_FLAGS
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.commands import ListMembers, SendMessage, SignCertificate
from etcdmesos.cluster.state.settings import RunMode, TlsSettings
from etcdmesos.cluster.status.findings import findings
from etcdmesos.cluster.status.history import history_of
from etcdmesos.protocol.orders import CertificateRequest, NewCertificate, decode, encode
from tests.cluster import make
from tests.cluster.stage import Stage


@pytest.fixture
def stage() -> Stage:
    """A healthy cluster with TLS, whose certificates are good for a month."""
    stage = Stage()
    stage.play("given connected")
    tls = TlsSettings(lifetime=30 * DAY)
    stage.model = evolve(stage.model, settings=evolve(stage.model.settings, tls=tls))
    for line in ("offers a b c", "starting etcd-1 etcd-2 etcd-3", "running etcd-1 etcd-2 etcd-3"):
        stage.play(line)
    return stage


def asks(stage, task, executor=""):
    """The step that follows when `executor` asks for a certificate for `task`."""
    request = CertificateRequest(task_id=task, epoch=1, public_key="PEM")
    said = e.ExecutorSaid(agent_id="a", executor_id=executor or task, data=encode(request))
    return said, make.CONTROLLER.step(stage.model, said, stage.now)


def test_a_member_is_certified_for_where_it_is(stage) -> None:
    """By the record, whatever the executor may say."""
    _, step = asks(stage, "etcd-2-1")
    [sign] = [c for c in step.commands if isinstance(c, SignCertificate)]
    member = stage.model.record.member("etcd-2")
    assert sign.contents.addresses + sign.contents.names[1:] == tuple(
        dict.fromkeys((member.host, member.hostname))
    )
    assert sign.contents.names[0] == members_name(stage.model.record.framework_name)
    assert sign.contents.user == ""


def test_it_is_certified_for_where_dns_has_it(stage) -> None:
    """The domain, and what is directly below it."""
    tls = TlsSettings(lifetime=DAY, domain="etcd-c.mesos")
    stage.model = evolve(stage.model, settings=evolve(stage.model.settings, tls=tls))
    _, step = asks(stage, "etcd-2-1")
    [sign] = [c for c in step.commands if isinstance(c, SignCertificate)]
    assert sign.contents.names[-2:] == ("etcd-c.mesos", "*.etcd-c.mesos")


@pytest.mark.parametrize(
    ("task", "executor", "said"),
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
def test_nobody_gets_the_certificate_of_another(stage, task, executor, said) -> None:
    """And whoever looks at the events sees that somebody tried."""
    event, step = asks(stage, task, executor)
    assert not [c for c in step.commands if isinstance(c, SignCertificate)]
    told = history_of(event, stage.model, step, stage.now)
    assert [(one.text[: len(said)], one.warning) for one in told] == [(said, True)]


@pytest.mark.parametrize(("left", "renew_after"), [(3 * DAY, DAY), (60.0, 30.0), (-5.0, 30.0)])
def test_it_is_renewed_after_a_third_of_its_life(stage, left, renew_after) -> None:
    """Of what is left, as an authority may expire sooner; not ever faster until it does."""
    until = stage.model.unix_time(stage.now) + left
    signed = e.CertificateSigned(task_id="etcd-1-1", certificate="c", authorities="a", until=until)
    step = make.CONTROLLER.step(stage.model, signed, stage.now)
    [sent] = [c for c in step.commands if isinstance(c, SendMessage)]
    order = decode(sent.data)
    assert isinstance(order, NewCertificate)
    assert (sent.executor_id, order.renew_after) == ("etcd-1-1", pytest.approx(renew_after))


def test_a_scheduler_that_lacks_the_authority_does_not_touch_the_cluster(stage) -> None:
    """Members would not answer it, and must not be taken for dead."""
    record = stage.model.record
    model = make.CONTROLLER.start(make.settings())
    model = make.CONTROLLER.step(model, e.TimerFired(), 0.0).model
    step = make.CONTROLLER.step(model, e.RecordLoaded(record=record), 0.0)
    [end] = step.commands
    assert end.status == 2
    assert "-ca-cert-file" in end.reason


def test_members_are_told_of_tls_only_where_there_is_any(stage) -> None:
    """Executors of before refuse what they do not know."""
    plain = Stage()
    plain.play("given started")
    for one, secure in ((stage, True), (plain, False)):
        [launch, *_] = [c for c in one.asked if type(c).__name__ == "Launch"]
        told = json.loads(launch.tasks[0].data)
        assert (told["scheme"], "members_name" in told) == (
            ("https", True) if secure else ("http", False)
        )


def newcomer(record, tls):
    """How a member is added now: its scheme, and whether it has a certificate beside that."""
    member = with_launch_tls(record.members[0], record, make.settings(tls=tls))
    return member.scheme, member.certified


def test_new_members_speak_what_all_others_can_reach(stage) -> None:
    """TLS alone only once nobody is without a certificate."""
    record, tls = stage.model.record, TlsSettings(lifetime=DAY)
    plain = evolve(record, members=tuple(evolve(m, scheme="http") for m in record.members))
    assert newcomer(plain, tls) == ("http", True)
    settings = make.settings(tls=tls)
    first, *others = (with_restart_tls(member, settings) for member in plain.members)
    assert newcomer(evolve(plain, members=(first, *plain.members[1:])), tls) == ("http", True)
    certified = evolve(plain, members=(first, *others))
    assert newcomer(certified, tls) == ("https", False)
    assert newcomer(certified, evolve(tls, optional=True)) == ("http", True)


def test_another_authority_is_something_new_for_members(stage) -> None:
    """A rollout brings it to them, also when only the one that signs has changed."""

    def outdated_with(*authorities):
        tls = TlsSettings(lifetime=DAY, authorities=authorities)
        return outdated_voters(evolve(stage.model, settings=evolve(stage.model.settings, tls=tls)))

    assert outdated_with() == {}
    assert outdated_with("old", "new")["etcd-1"] == ("authority none -> old new",)


def test_an_authority_that_expires_soon_is_found(stage) -> None:
    """Long before members' certificates get shorter, however long the scheduler has run."""
    left = 70 * DAY
    tls = TlsSettings(lifetime=30 * DAY, until=stage.model.unix_time(stage.now) + left)
    model = evolve(stage.model, settings=evolve(stage.model.settings, tls=tls))
    for later, kinds in ((0.0, []), (11 * DAY, ["certificate"])):
        now = stage.now + later
        said = [one for one in findings(model, assess(model, now), now) if "expires" in one.text]
        assert [one.kind.value for one in said] == kinds


def test_a_member_outside_can_reach_those_that_speak_tls_alone(stage) -> None:
    """On the way to TLS others still speak in the clear, and take one with a certificate, too."""
    first, *others = stage.model.record.members
    others = [evolve(member, scheme="http", certified=True) for member in others]
    model = evolve(stage.model, record=evolve(stage.model.record, members=(first, *others)))
    assert "begin with https://" in str(move_out_blocker(model, "x=http://x:2380"))
    assert not move_out_blocker(model, "x=https://x:2380")


@pytest.mark.parametrize("tls", [TlsSettings(lifetime=DAY), None])
def test_a_rebuilt_record_says_who_has_a_certificate(tls) -> None:
    """In the middle of a change-over.  A scheduler without one asks members in the clear."""
    stage, gang = Stage(), "etcd-1 etcd-2 etcd-3"
    stage.settings = make.settings(tls=TlsSettings(lifetime=DAY, optional=True))
    for line in ("start", "record none", "subscribed fw-1", "state", "offers a b c"):
        stage.play(line)
    for line in (f"starting {gang}", f"running {gang}", f"etcd {gang}", "tick 1", "wiped"):
        stage.play(line)
    stage.settings = make.settings(tls=tls, run_mode=RunMode.REBUILD)
    for line in ("start", "record none", "state fw-1=etcd-1-1,etcd-2-1,etcd-3-1", "tick 1"):
        stage.play(line)
    asked = [command for command in stage.asked if isinstance(command, ListMembers)]
    assert asked[-1].client_url.startswith("https:" if tls else "http:")
    assert [m.certified for m in stage.model.record.members] == [tls is not None] * 3


def test_a_scheduler_without_certificates_does_not_end_the_way_to_tls() -> None:
    """Members took clients with TLS and without when a standby without the files took over for a
    while.  The last rollout still leaves them with TLS alone."""
    stage, tls = Stage(), TlsSettings(lifetime=DAY, optional=True)
    gang = "etcd-1 etcd-2 etcd-3"
    stage.settings = make.settings(tls=tls)
    for line in ("start", "record none", "subscribed fw-1", "state", "offers a b c"):
        stage.play(line)
    for line in (f"starting {gang}", f"running {gang}", f"etcd {gang}", "tick 1"):
        stage.play(line)
    for settings in (make.settings(), make.settings(tls=evolve(tls, optional=False))):
        stage.settings = settings
        for line in ("start", "record stored", "subscribed fw-1", "state"):
            stage.play(line)
        assert {m.certified for m in stage.model.record.members} == {settings.tls is not None}
    assert outdated_voters(stage.model) == dict.fromkeys(gang.split(), ("tls optional -> only",))


@pytest.mark.parametrize("optional", [True, False])
def test_a_rollout_stops_where_others_want_tls_alone_or_not(optional: bool) -> None:
    """A standby takes over in the middle, whose flags are for the pass before, or the next one.  It
    neither takes TLS back, nor cuts clients off that have none yet."""
    stage, tls = Stage(), TlsSettings(lifetime=DAY, optional=optional)
    gang = "etcd-1 etcd-2 etcd-3"
    stage.play("given healthy")
    for settings in (make.settings(tls=tls), make.settings(tls=evolve(tls, optional=not optional))):
        stage.settings = settings
        for line in ("start", "record stored", "subscribed fw-1", f"running {gang} reconciled"):
            stage.play(line)
        for line in ("state", f"etcd {gang}", "tick 20", "rollout start"):
            if settings.tls == tls or line != "rollout start":
                stage.play(line)
    assert stage.model.record.rollout.stopped == OTHER_FLAGS


def test_a_certificate_that_cannot_be_signed_is_a_finding(stage) -> None:
    """Its member waits for it; the next one that is signed ends it."""
    _, step = asks(stage, "etcd-2-1")
    [sign] = [c for c in step.commands if isinstance(c, SignCertificate)]
    failed = e.CommandFailed(command=sign, reason="permitted subtree violation")
    model = make.CONTROLLER.step(step.model, failed, stage.now).model
    told = (
        "the CA cannot issue a certificate that the other members would accept: permitted "
        "subtree violation"
    )
    assert told in {one.text for one in findings(model, assess(model, stage.now), stage.now)}
    signed = e.CertificateSigned(task_id="etcd-2-1", certificate="c", authorities="a", until=9e9)
    model = make.CONTROLLER.step(model, signed, stage.now).model
    assert told not in {one.text for one in findings(model, assess(model, stage.now), stage.now)}
