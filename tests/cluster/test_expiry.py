"""The scheduler warns before members' certificates expire, and recovers the members afterwards."""

import pytest
from attrs import evolve

from etcdmesos.certificates.contents import DAY
from etcdmesos.certificates.expiry import Expiry
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.rollout.running import outdated_voters
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.settings import TlsSettings, VolumeSettings
from etcdmesos.cluster.status.findings import FindingKind, findings
from etcdmesos.cluster.status.forecast import forecast
from etcdmesos.cluster.status.verdict import verdict
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.protocol.orders import CertificateReport, DescribeCertificates, decode, encode
from tests.cluster import make
from tests.cluster.stage import Stage

SECONDS_LEFT = 100.0
OLD_CA_END = make.UNIX_START + SECONDS_LEFT
NEXT_MONTH, NEXT_YEAR = make.UNIX_START + 30 * DAY, make.UNIX_START + 365 * DAY
OLD_CA = TlsSettings(lifetime=30 * DAY, authorities=("old",), until=OLD_CA_END)
NEW_CA = TlsSettings(lifetime=30 * DAY, authorities=("new",), until=NEXT_YEAR)
OLD_CA_EXPIRY = Expiry(
    own_until=OLD_CA_END, chain_until=OLD_CA_END, trusted_until=OLD_CA_END, authorities=("old",)
)
NEW_CA_EXPIRY = Expiry(
    own_until=NEXT_MONTH, chain_until=NEXT_YEAR, trusted_until=NEXT_YEAR, authorities=("new",)
)
OLD_CA_END_TEXT = "2026-11-18T11:08:20Z"
AGENTS = {f"etcd-{number}": agent for number, agent in enumerate("abcde", 1)}


class ExpiringCluster(Stage):
    """A healthy cluster whose CA expires at OLD_CA_END."""

    def __init__(self, size: int = 3, tls: TlsSettings = OLD_CA, **settings) -> None:
        super().__init__()
        self.names = list(AGENTS)[:size]
        self.settings = make.settings(size, tls=tls, **settings)
        self.play("given healthy")
        for name in self.names:
            self.play(f"running {name} healthy=true sandbox=/{name}")

    def latest_task(self, name: str):
        return self.model.record.member(name).tasks[-1]

    def fail_over(self, tls: TlsSettings = NEW_CA, **settings) -> None:
        """Let a scheduler take over that has the CA `tls`, by default the new one."""
        self.settings = evolve(self.settings, tls=tls, **settings)
        self.play("start\nrecord stored\nsubscribed fw-1")
        running = " ".join(
            task.id for task in map(self.latest_task, self.names) if not task.final_state
        )
        self.play(f"running {running} reconciled healthy=true\nstate\ntick 6")

    def report_expiry(self, expiry: Expiry, *names: str, rejected=False, ahead=0.0) -> None:
        """Let the executors of `names`, by default all, report `expiry`.

        `rejected` is whether they reject the scheduler's certificate.  `ahead` is how many seconds
        their clocks are ahead.
        """
        for task in map(self.latest_task, names or self.names):
            report = CertificateReport(
                task_id=task.id,
                expiry=expiry,
                clock=make.UNIX_START + self.now + ahead,
                rejected_epoch=self.model.record.epoch * rejected,
            )
            data = encode(report)
            self.feed(e.ExecutorSaid(agent_id=task.agent_id, executor_id=task.id, data=data))

    def fail_handshakes(self, *names: str) -> None:
        self.play(f"etcd {' '.join(self.names)} distrusts={','.join(names or self.names)}\ntick 6")

    def let_certificates_expire(self, *names: str) -> None:
        self.play(f"tick {SECONDS_LEFT}")
        self.fail_handshakes(*names)
        self.report_expiry(OLD_CA_EXPIRY, *names, rejected=True)

    def relaunch(self, name: str) -> None:
        """End the killed task, start the next one, and assert that it uses the same data."""
        volume = f":volume={name}" if self.settings.volumes else ""
        self.play(f"killed {name}\noffers {AGENTS[name]}{volume}")
        [task] = [sent for sent in self.issued_commands if isinstance(sent, c.Launch)][-1].tasks
        assert (task.id, MemberSpec.from_json(task.data).data_from) == (f"{name}-2", f"/{name}")
        self.play(f"starting {task.id}")

    def killed_members(self) -> list[str]:
        return list(
            dict.fromkeys(
                command.task_id[:-2]
                for command in self.issued_commands
                if isinstance(command, c.Kill)
            )
        )

    def members_asked_to_renew(self) -> set[str]:
        sent = (
            decode(command.data)
            for command in self.issued_commands
            if isinstance(command, c.SendMessage)
        )
        return {
            order.task_id[:-2]
            for order in sent
            if isinstance(order, DescribeCertificates) and order.renew
        }

    def warnings(self) -> str:
        all_findings = findings(self.model, assess(self.model, self.now), self.now)
        return "\n".join(
            finding.text for finding in all_findings if finding.kind is FindingKind.CERTIFICATE
        )

    def headline(self) -> str:
        return verdict(self.model, self.now)["text"]

    def next_action(self) -> str:
        return forecast(self.model, self.now).text


def test_the_ca_expiry_warning_stays_until_every_member_has_loaded_the_renewed_ca() -> None:
    """A scheduler with a new CA takes over, and the members have loaded one that expires in 100 s.

    Their own certificates are renewed at once, but that does not end the warning.
    """
    cluster = ExpiringCluster()
    cluster.fail_over()
    cluster.report_expiry(OLD_CA_EXPIRY)
    cluster.play("tick 11")
    assert cluster.members_asked_to_renew() == set(cluster.names)
    cluster.report_expiry(evolve(OLD_CA_EXPIRY, own_until=NEXT_MONTH))
    assert (
        f"valid only until {OLD_CA_END_TEXT}: run etcd-mesos-ctl rollout start"
        in cluster.warnings()
    )
    assert list(outdated_voters(cluster.model)) == cluster.names
    cluster.report_expiry(NEW_CA_EXPIRY, "etcd-1", "etcd-2")
    assert "loaded by etcd-3 is" in cluster.warnings()
    cluster.report_expiry(NEW_CA_EXPIRY, "etcd-3")
    assert (cluster.warnings(), cluster.killed_members()) == ("", [])


def test_a_member_that_reports_an_old_ca_counts_as_outdated() -> None:
    """A standby with the old CA may have signed for a member that another scheduler launched."""
    cluster = ExpiringCluster(tls=NEW_CA)
    cluster.report_expiry(NEW_CA_EXPIRY)
    cluster.report_expiry(OLD_CA_EXPIRY, "etcd-2")
    assert list(outdated_voters(cluster.model)) == ["etcd-2"]


def test_status_warns_of_a_member_certificate_that_has_not_been_renewed() -> None:
    """The CA is valid for a year, but the certificate of etcd-2 itself expires in 100 s."""
    cluster = ExpiringCluster(tls=NEW_CA)
    cluster.report_expiry(evolve(NEW_CA_EXPIRY, own_until=OLD_CA_END), "etcd-2")
    assert (
        f"etcd-2 has not been renewed, and is valid only until {OLD_CA_END_TEXT}"
        in cluster.warnings()
    )


@pytest.mark.parametrize("size", [1, 3])
def test_status_advises_a_new_ca_once_the_ca_and_the_members_certificates_have_expired(
    size,
) -> None:
    """The scheduler stops no member, and refuses requests that could never finish."""
    cluster = ExpiringCluster(size)
    cluster.let_certificates_expire()
    cluster.play("tick 600")
    assert cluster.headline() == "Clients cannot write: the members' certificates have expired."
    for text in (
        cluster.next_action(),
        cluster.play("restart etcd-1"),
        cluster.play("rollout start"),
    ):
        assert "start the schedulers with a renewed or new CA" in text
    assert cluster.killed_members() == []


def test_unresponsive_members_with_expired_certificates_do_not_trigger_a_reseed() -> None:
    """An etcd that restarts after the expiry finds no peers, and so never answers (a bare `etcd`).

    Once a scheduler with a new CA takes over, it restarts the members, beginning with etcd-1.
    """
    cluster = ExpiringCluster()
    cluster.let_certificates_expire()
    cluster.play("etcd\nrunning etcd-1 etcd-2 etcd-3 healthy=false")
    assert "reseeding" not in cluster.play("tick 600")
    cluster.fail_over()
    cluster.report_expiry(OLD_CA_EXPIRY, rejected=True)
    assert cluster.killed_members() == ["etcd-1"]


@pytest.mark.parametrize("size", [1, 3, 5])
@pytest.mark.parametrize("volumes", [None, VolumeSettings(size=512, role="etcd")])
def test_with_a_valid_ca_members_with_expired_certificates_restart_with_their_data(
    size, volumes
) -> None:
    """A scheduler with a new CA takes over after the expiry, and restarts one member at a time.

    Each restart is saved first, and `relaunch` asserts that the new task gets the old data.  The
    generation stays 1, so there was no reseed.
    """
    cluster = ExpiringCluster(size, volumes=volumes, role="etcd")
    cluster.let_certificates_expire()
    cluster.fail_over()
    cluster.report_expiry(OLD_CA_EXPIRY, rejected=True)
    for number, name in enumerate(cluster.names, 1):
        assert cluster.stored.member(name).restart_reason == "expiry"
        cluster.relaunch(name)
        assert cluster.killed_members() == cluster.names[:number]
        cluster.report_expiry(NEW_CA_EXPIRY, name)
    tasks = " ".join(cluster.latest_task(name).id for name in cluster.names)
    cluster.play(f"running {tasks} healthy=true\netcd {' '.join(cluster.names)}\ntick 20")
    assert (cluster.model.phase, cluster.stored.generation, cluster.warnings()) == (
        "healthy",
        1,
        "",
    )


def cluster_killing_first_member(size: int = 3, tls: TlsSettings = OLD_CA) -> ExpiringCluster:
    """Return a cluster in which the first expired member has just been sent a KILL."""
    cluster = ExpiringCluster(size, tls)
    cluster.fail_over(evolve(NEW_CA, optional=tls.optional))
    cluster.let_certificates_expire()
    assert cluster.killed_members() == ["etcd-1"]
    return cluster


def test_the_next_scheduler_continues_restarting_members_whose_certificates_expired() -> None:
    """The restarted etcd-1 is silent, because it has no quorum yet, and the others reject TLS.

    The next scheduler kills etcd-2 only after etcd-1 has reported its new certificate.
    """
    cluster = cluster_killing_first_member()
    cluster.play("etcd etcd-2 etcd-3 distrusts=etcd-2,etcd-3")
    cluster.relaunch("etcd-1")
    cluster.fail_over()
    cluster.play("starting etcd-1-2 reconciled")
    cluster.report_expiry(OLD_CA_EXPIRY, "etcd-2", "etcd-3", rejected=True)
    assert cluster.killed_members() == ["etcd-1"]
    cluster.report_expiry(NEW_CA_EXPIRY, "etcd-1")
    assert cluster.killed_members() == ["etcd-1", "etcd-2"]


def test_status_keeps_reporting_the_certificate_outage_while_a_member_is_relaunched() -> None:
    """Otherwise each restart would begin another incident."""
    cluster = cluster_killing_first_member()
    cluster.etcd = None  # no probe has ended yet
    cluster.play("killed etcd-1\noffers a")
    assert cluster.headline() == "Clients cannot write: the members' certificates have expired."


def test_a_failed_member_restart_does_not_block_the_other_restarts() -> None:
    """No offer arrives for etcd-1, so the scheduler moves on after the 240 s reseed timeout.

    The other two members are enough for a quorum.
    """
    cluster = cluster_killing_first_member()
    cluster.play("killed etcd-1\ntick 200")
    assert cluster.killed_members() == ["etcd-1"]
    cluster.play("tick 50")
    assert cluster.killed_members() == ["etcd-1", "etcd-2"]


def test_members_with_expired_certificates_restart_one_at_a_time_if_tls_is_optional() -> None:
    """Clients without TLS can still write, so etcd-1 must serve again before etcd-2 is killed.

    Its report of a new certificate is not enough.  The last step lets only etcd-1 answer probes.
    """
    cluster = cluster_killing_first_member(tls=evolve(OLD_CA, optional=True))
    assert "cannot write" not in cluster.headline()
    cluster.play("etcd etcd-2 etcd-3 distrusts=etcd-2,etcd-3")
    cluster.relaunch("etcd-1")
    cluster.report_expiry(NEW_CA_EXPIRY, "etcd-1")
    assert cluster.killed_members() == ["etcd-1"]
    cluster.fail_handshakes("etcd-2", "etcd-3")
    assert cluster.killed_members() == ["etcd-1", "etcd-2"]


@pytest.mark.parametrize("size", [1, 2])
def test_a_restart_that_would_interrupt_clients_without_tls_is_left_to_the_operator(size) -> None:
    """With one or two members, the restart of any member interrupts the quorum.

    TLS is optional, so clients without it can still write after the certificates have expired.
    """
    cluster = ExpiringCluster(size, evolve(OLD_CA, optional=True))
    cluster.fail_over(evolve(NEW_CA, optional=True))
    cluster.let_certificates_expire()
    cluster.play("tick 600")
    assert cluster.killed_members() == []
    assert "run etcd-mesos-ctl restart etcd-1" in cluster.next_action()
    cluster.play("restart etcd-1")
    assert cluster.killed_members() == ["etcd-1"]
    # A bare `etcd` means that no member responds to probes.
    cluster.play("etcd" if size == 1 else "etcd etcd-2 distrusts=etcd-2")
    cluster.relaunch("etcd-1")


def test_renewing_an_expired_certificate_is_tried_before_restarting_the_member() -> None:
    """The executors report expired certificates, but still accept the new scheduler's own.

    A renewal is enough if only the member's own certificate or an intermediate has expired.
    """
    cluster = ExpiringCluster()
    cluster.let_certificates_expire()
    cluster.fail_over()
    cluster.report_expiry(OLD_CA_EXPIRY)
    cluster.play("tick 60")
    assert (cluster.members_asked_to_renew(), cluster.killed_members()) == (set(cluster.names), [])


def test_members_with_expired_certificates_are_not_restarted_while_paused() -> None:
    """A scheduler with a new CA has taken over, so only the pause delays the restarts."""
    cluster = ExpiringCluster()
    cluster.fail_over()
    cluster.play("pause")
    cluster.let_certificates_expire()
    assert cluster.killed_members() == []
    cluster.play("resume")
    assert cluster.killed_members() == ["etcd-1"]


@pytest.mark.parametrize(
    ("scheduler_ahead", "agents_ahead"), [(0.0, 0.0), (3600.0, 0.0), (DAY, 0.0), (0.0, 3600.0)]
)
def test_tls_failures_from_a_wrong_ca_or_clock_do_not_make_the_scheduler_restart_members(
    scheduler_ahead, agents_ahead
) -> None:
    """Handshakes fail and certificates are rejected, exactly as after an expiry."""
    cluster = ExpiringCluster()
    cluster.fail_over(wall_clock=make.UNIX_START + scheduler_ahead)
    cluster.fail_handshakes()
    cluster.report_expiry(OLD_CA_EXPIRY, rejected=True, ahead=agents_ahead)
    cluster.play("tick 30")
    assert cluster.headline() == "Cannot test writes: etcd rejects this scheduler."
    for request in ("restart etcd-1", "rollout start"):
        assert "certificate verification" in cluster.play(request)
    assert (cluster.killed_members(), cluster.stored.rollout) == ([], None)


def test_a_scheduler_whose_clock_is_a_day_ahead_restarts_no_members() -> None:
    """The members could not start again with certificates that are valid only from tomorrow."""
    cluster = ExpiringCluster()
    cluster.fail_over(wall_clock=make.UNIX_START + DAY)
    cluster.let_certificates_expire()
    assert cluster.killed_members() == []
    assert "differ by 86400 s" in cluster.next_action()


def test_certificate_expiry_triggers_no_restart_while_the_cluster_may_be_serving() -> None:
    """All handshakes fail, but only the certificates of etcd-1 and etcd-2 have expired.

    The certificate of etcd-3 is valid, and it merely rejects this scheduler, so it may still serve.
    """
    cluster = ExpiringCluster()
    cluster.fail_over()
    cluster.play(f"tick {SECONDS_LEFT}")
    cluster.fail_handshakes()
    cluster.report_expiry(NEW_CA_EXPIRY, "etcd-3", rejected=True)
    cluster.report_expiry(OLD_CA_EXPIRY, "etcd-1", "etcd-2", rejected=True)
    cluster.play("tick 600")
    assert cluster.killed_members() == []
    assert "etcd-3 may still serve" in cluster.next_action()


def test_one_member_with_an_expired_certificate_is_restarted_while_the_others_serve() -> None:
    """A scheduler with a new CA has taken over, and only etcd-3 still has an expired certificate.

    `relaunch` asserts that its next task gets the old data.
    """
    cluster = ExpiringCluster()
    cluster.fail_over()
    cluster.let_certificates_expire("etcd-3")
    assert cluster.headline().startswith("Clients can write")
    assert cluster.killed_members() == ["etcd-3"]
    cluster.relaunch("etcd-3")
