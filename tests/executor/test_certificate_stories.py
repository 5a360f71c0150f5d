"""How the executor of a TLS member creates its key, and obtains and renews its certificate."""

import pytest
from attrs import evolve

from etcdmesos.executor.commands import InstallCertificate, MakeKey, StartEtcd
from etcdmesos.protocol.orders import DescribeCertificates, NewCertificate
from tests.executor.world import EXPIRY_READ, SPEC, TASK, World, launch_event

TLS_SPEC = evolve(SPEC, scheme="https", members_name="members")
DAY = 86400.0


def new_certificate(text="c", renew_after=10 * DAY):
    return NewCertificate(
        task_id=TASK, epoch=3, certificate=text, authorities="a", renew_after=renew_after
    )


def launched_with_tls() -> World:
    world = World()
    world.boot()
    world.feed(launch_event(TLS_SPEC))
    world.settle()
    return world


def serving_with_tls() -> World:
    world = launched_with_tls()
    world.order(new_certificate())
    world.settle()
    return world


def test_etcd_waits_for_its_certificate() -> None:
    """The simulated executor's first key has the public part "key 1", and is in the file "key"."""
    world = launched_with_tls()
    assert world.started == []
    assert [request.public_key for request in world.certificate_requests] == ["key 1"]
    world.order(new_certificate())
    world.complete(world.pending_of(InstallCertificate)[0])
    [start] = world.pending_of(StartEtcd)
    assert "--client-cert-auth=true" in start.arguments
    assert "--peer-client-cert-auth=true" in start.arguments
    assert "--key-file=key" in start.arguments


def test_failed_key_generation_is_retried_every_second() -> None:
    world = World()
    world.boot()
    world.feed(launch_event(TLS_SPEC))
    for _ in range(5):
        [making] = world.pending_of(MakeKey)
        world.fail(making, "the disk is full")
        world.pass_time(0.9)
        assert not world.pending_of(MakeKey)
        world.pass_time(0.2)
    world.settle()
    assert world.keys_made == 1
    assert world.certificate_requests


def test_a_member_without_tls_makes_no_key() -> None:
    world = World()
    world.boot_and_launch()
    assert (world.keys_made, world.certificate_requests) == (0, [])


def test_an_unanswered_certificate_request_is_repeated_with_the_same_key() -> None:
    """The request is repeated every second, because Mesos may lose it, or no scheduler may run."""
    world = launched_with_tls()
    world.pass_time(3.5)
    world.settle()
    assert 2 <= len(world.certificate_requests) <= 4
    assert world.keys_made == 1


def test_the_certificate_is_renewed_when_due_without_restarting_etcd() -> None:
    """The first certificate is due for renewal after 10 days.  The key, "key 1", stays the same."""
    world = serving_with_tls()
    world.pass_time(9.9 * DAY)
    world.settle()
    assert len(world.certificate_requests) == 1
    world.pass_time(0.1 * DAY + 1.0)
    world.settle()
    assert world.certificate_requests[-1].public_key == "key 1"
    world.order(new_certificate("another"))
    [install] = world.pending_of(InstallCertificate)
    assert install.certificate == "another"
    world.settle()
    assert (world.started, world.model.phase) == ([1], "running")  # still the first etcd


def test_an_unanswered_renewal_request_is_repeated_once_a_minute() -> None:
    """The renewal is due after 10 days.  The next 600 s should then have about 10 requests."""
    world = serving_with_tls()
    world.pass_time(10 * DAY)
    earlier_requests = len(world.certificate_requests)
    for _ in range(600):
        world.pass_time(1.0)
        world.settle()
    assert 8 <= len(world.certificate_requests) - earlier_requests <= 12
    assert world.model.phase == "running"


def test_an_unusable_certificate_is_logged_and_another_is_requested() -> None:
    """etcd keeps running with the previous certificate."""
    world = serving_with_tls()
    world.order(new_certificate("for another key"))
    world.fail(world.pending_of(InstallCertificate)[0], "key values mismatch")
    assert "key values mismatch" in world.model.log_message
    earlier_requests = len(world.certificate_requests)
    world.pass_time(61.0)  # a failed renewal is retried after a minute
    world.settle()
    assert len(world.certificate_requests) > earlier_requests
    assert world.model.phase == "running"


def test_the_executor_requests_a_certificate_only_once_a_minute_if_the_ca_has_expired() -> None:
    """Each rejected certificate adds a line to the log, so the requests must be rare.

    The renewal is due after 30 s, and every answer is expired.  300 s then allow about 6 requests.
    """
    world = launched_with_tls()
    world.order(new_certificate(renew_after=30.0))
    world.settle()
    earlier_requests = len(world.certificate_requests)
    for _ in range(300):
        world.pass_time(1.0)
        world.settle()
        if len(world.certificate_requests) > earlier_requests:
            earlier_requests = len(world.certificate_requests)
            world.order(new_certificate("expired", renew_after=30.0))
            world.fail(world.pending_of(InstallCertificate)[0], "certificate has expired")
    assert 4 <= len(world.certificate_requests) <= 7


def test_a_crashed_etcd_restarts_without_waiting_for_a_new_certificate() -> None:
    world = serving_with_tls()
    world.disconnect()  # no certificate can arrive now
    world.etcd_exits(1)
    world.pass_time(5.0)
    world.settle()
    assert world.started == [1, 2]  # a second etcd process has started


@pytest.mark.parametrize("renew", [False, True])
def test_the_certificates_expiry_is_reported_to_a_new_scheduler(renew) -> None:
    """The new scheduler, with epoch 4, may also have the certificate renewed early.

    The first certificate accounts for one report and one request.  EXPIRY_READ is the simulated
    reading of the certificate files.
    """
    world = serving_with_tls()
    world.order(DescribeCertificates(task_id=TASK, epoch=4, renew=renew))
    world.settle()
    assert (len(world.certificate_reports), len(world.certificate_requests)) == (2, 1 + renew)
    report = world.certificate_reports[-1]
    assert (report.expiry, report.clock) == (EXPIRY_READ.expiry, EXPIRY_READ.clock)


@pytest.mark.parametrize(
    ("reason", "epoch"),
    [("its certificate is not trusted: certificate has expired", 3), ("no space left", 0)],
)
def test_a_certificate_that_the_loaded_cas_reject_is_reported(reason, epoch) -> None:
    """The report has the epoch of the certificate's sender, 3, or 0 if the CAs did not reject it.

    A restart would help after a rejection, but not with a full disk.
    """
    world = serving_with_tls()
    world.order(new_certificate("another"))
    world.fail(world.pending_of(InstallCertificate)[0], reason)
    world.settle()
    assert world.certificate_reports[-1].rejected_epoch == epoch
