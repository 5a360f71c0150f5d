"""The list of revoked certificates reaches every executor, and never shrinks."""

import pytest
from attrs import evolve

from etcdmesos.adapters.backups.catalogue import _MAX_MANIFEST_BYTES
from etcdmesos.backups import manifest
from etcdmesos.certificates.contents import NO_EXPIRY
from etcdmesos.certificates.expiry import Expiry
from etcdmesos.certificates.serials import MAX_REVOKED, OWN_PREFIX, parse_serial
from etcdmesos.cluster.queries.saved_settings import settings_to_save
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.cluster_config import ClusterConfig
from etcdmesos.cluster.state.commands import AnswerOperator, SendMessage, SignCertificate
from etcdmesos.cluster.status import v1
from etcdmesos.protocol.orders import CertificateReport, CertificateRequest, decode, encode
from tests.cluster import make
from tests.cluster.stage import Stage

MEMBERS = ["etcd-1", "etcd-2", "etcd-3"]


@pytest.fixture
def stage():
    stage = Stage()
    stage.play("given healthy ca=a backups=yes\ncatalogue 60")
    return stage


def feed(stage, event, kind):
    """Process the event, and return its commands of that kind."""
    step = make.CONTROLLER.step(stage.model, event, stage.now)
    stage.model = step.model
    return [command for command in step.commands if isinstance(command, kind)]


def revoke(stage, serial):
    [answer] = feed(stage, e.RevokeAsked(number=1, serial=serial), AnswerOperator)
    return answer


def say(stage, message):
    event = e.ExecutorSaid(agent_id="a", executor_id=message.task_id, data=encode(message))
    return feed(stage, event, SignCertificate)


def report(stage, member, revoked):
    expiry = Expiry(own_until=NO_EXPIRY, chain_until=NO_EXPIRY, trusted_until=NO_EXPIRY)
    clock = stage.model.unix_time(stage.now)
    say(
        stage, CertificateReport(task_id=f"{member}-1", expiry=expiry, clock=clock, revoked=revoked)
    )


def pending(stage):
    return v1.status(stage.model, stage.now)["security"]["revocation_pending"]


def asked_to_renew(stage):
    stage.now += stage.model.settings.order_again
    orders = (decode(command.data) for command in feed(stage, e.TimerFired(), SendMessage))
    return [order.task_id[:6] for order in orders if getattr(order, "renew", False)]


def test_an_executor_is_asked_to_renew_until_it_reports_the_list(stage):
    for member in MEMBERS:
        report(stage, member, ())
    assert revoke(stage, "AB:0C").accepted
    assert pending(stage) == asked_to_renew(stage) == MEMBERS
    report(stage, "etcd-2", ("ab0c",))
    assert pending(stage) == asked_to_renew(stage) == ["etcd-1", "etcd-3"]


def test_an_executor_of_the_last_release_gets_no_list_and_is_named(stage):
    """It would reject a message with fields that it does not know."""
    report(stage, "etcd-1", None)
    assert "not rejected by etcd-1: run" in revoke(stage, "abc").text
    assert "etcd-1" not in asked_to_renew(stage)
    [sign] = say(stage, CertificateRequest(task_id="etcd-1-1", epoch=1, public_key="PEM"))
    assert sign.revoked is None


def test_a_record_gets_back_what_executors_and_backups_know(stage):
    """Neither can add what would lock the cluster out, or is no serial number."""
    report(stage, "etcd-1", ("a1", f"{OWN_PREFIX}1", "nonsense"))
    request = CertificateRequest(task_id="etcd-2-1", epoch=1, public_key="PEM", revoked=("b2",))
    assert say(stage, request)[0].revoked == ("a1", "b2")
    backups = stage.model.backups
    newest = evolve(backups.catalogue.backups[0], settings={"revoked": ["c3", 4, "0"]})
    catalogue = evolve(backups.catalogue, backups=(newest,))
    stage.model = evolve(stage.model, backups=evolve(backups, catalogue=catalogue))
    feed(stage, e.TimerFired(), SendMessage)
    assert stage.model.record.revoked == ("a1", "b2", "c3")


def test_replacing_the_settings_keeps_the_list(stage):
    revoke(stage, "abc")
    feed(stage, e.ApplyConfigAsked(number=2, settings=ClusterConfig()), AnswerOperator)
    assert settings_to_save(stage.model.record)["revoked"] == ["abc"]


@pytest.mark.parametrize("serial", [f"{OWN_PREFIX}00", "0CA", "", "0", "-1", "f" * 41, "shop.crt"])
def test_only_a_serial_number_of_a_client_is_revoked(stage, serial):
    tls = evolve(stage.model.settings.tls, serials=("ca",))
    stage.model = evolve(stage.model, settings=evolve(stage.model.settings, tls=tls))
    assert not revoke(stage, serial).accepted
    assert stage.model.record.revoked == ()


@pytest.mark.parametrize("text", ["serial=0AB1", "0a:b1", "0xAB1", " 0A B1\n"])
def test_a_serial_number_is_read_as_tools_print_it(text):
    assert parse_serial(text) == "ab1"


def test_the_longest_list_and_settings_leave_a_readable_manifest(stage):
    """A manifest over the limit would make every new backup unusable."""
    report(stage, "etcd-1", tuple(f"{2**159 + n:x}" for n in range(MAX_REVOKED + 1)))
    assert "rotate the CA" in revoke(stage, "abc").text
    config = ClusterConfig(etcd_option=("a=",) * (8 * 1024 // 6))
    settings = settings_to_save(evolve(stage.model.record, config=config))
    backup = evolve(stage.model.backups.catalogue.backups[0], settings=settings)
    assert len(settings["revoked"]) == MAX_REVOKED
    assert len(manifest.encode(backup)) < _MAX_MANIFEST_BYTES
