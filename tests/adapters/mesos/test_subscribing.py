"""Each Subscribe makes one attempt, which results in one event with a clear reason."""

import json
import socket
from pathlib import Path

import pytest

from etcdmesos.adapters.mesos.connection import Limits
from etcdmesos.adapters.mesos.framework import FrameworkDescription
from etcdmesos.adapters.mesos.http import Credentials
from etcdmesos.adapters.mesos.master_detection import FixedMaster
from etcdmesos.adapters.mesos.master_reading import STATE_PATHS, MasterReader, Unreadable
from etcdmesos.adapters.mesos.scheduler import MesosScheduler
from etcdmesos.cluster.state.commands import Revive, Subscribe
from etcdmesos.cluster.state.events import (
    CommandDone,
    Disconnected,
    Event,
    FrameworkRefused,
    Subscribed,
)
from etcdmesos.mesos.master_state import StateParser
from tests.adapters.mesos.conftest import FRAMEWORK, Posted, SchedulerFactory
from tests.adapters.mesos.scripted_master import (
    FRAMEWORK_ID,
    STREAM_ID,
    Peer,
    Script,
    ScriptedMaster,
    offer,
    subscribe_and_hold,
)
from tests.cli.scheduler_setups import setup_of
from tests.support.name_servers import name_servers
from tests.support.tls_front import tls_front

SUBSCRIBE_NEW = Subscribe(framework_id="")
SHORT_SUBSCRIBE_TIMEOUT = Limits(subscribe_seconds=0.4)


def test_a_new_framework_subscribes(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """The FrameworkInfo is checkpointed, without pymesos' GPU_RESOURCES or its 100 s timeout.

    The user, name, failover timeout and web UI URL are those that `new_scheduler` configures.
    """
    new_scheduler(master.address).submit(SUBSCRIBE_NEW)
    assert posted.next(Subscribed) == Subscribed(
        framework_id=FRAMEWORK_ID, master=master.address, webui_url="http://127.0.0.1:1"
    )
    request = master.wait_for("SUBSCRIBE")
    assert request.path == "/api/v1/scheduler"
    assert "mesos-stream-id" not in request.headers
    assert "authorization" not in request.headers
    assert request.message == {
        "type": "SUBSCRIBE",
        "subscribe": {
            "framework_info": {
                "user": "root",
                "name": "etcd-demo",
                "failover_timeout": 3600.0,
                "checkpoint": True,
                "capabilities": [{"type": "PARTITION_AWARE"}],
                "webui_url": "http://127.0.0.1:1",
            }
        },
    }


def test_a_known_framework_subscribes_under_its_id_and_roles(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """The master requires the ID in both the call and the info.  Roles need MULTI_ROLE."""
    framework = FrameworkDescription(
        name="etcd-demo",
        user="etcd",
        failover_timeout_seconds=60.0,
        roles=("db", "prod"),
        principal="etcd",
        hostname="h",
    )
    new_scheduler(master.address, framework=framework).submit(Subscribe(framework_id=FRAMEWORK_ID))
    posted.next(Subscribed)
    message = master.wait_for("SUBSCRIBE").message
    info = message["subscribe"]["framework_info"]
    assert message["framework_id"] == info["id"] == {"value": FRAMEWORK_ID}
    assert info["capabilities"] == [{"type": "PARTITION_AWARE"}, {"type": "MULTI_ROLE"}]
    assert (info["roles"], info["principal"], info["hostname"]) == (["db", "prod"], "etcd", "h")


def test_a_refused_connection_is_reported_with_the_address(
    new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    new_scheduler(address).submit(SUBSCRIBE_NEW)
    reason = posted.next(Disconnected).reason
    assert reason == f"could not connect to {address}: connection refused"
    posted.assert_no_more_events()


def test_subscribing_fails_if_the_masters_host_name_does_not_resolve(
    new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    new_scheduler("no-such-host.invalid").submit(SUBSCRIBE_NEW)
    assert "could not connect to no-such-host.invalid:5050" in posted.next(Disconnected, 60).reason


def test_the_next_address_of_a_host_name_is_tried_if_the_first_is_down(
    master: ScriptedMaster,
    new_scheduler: SchedulerFactory,
    posted: Posted,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """One name may resolve to all masters.  Only the second address, 127.0.0.1, has one here."""
    port = master.address.partition(":")[2]
    with name_servers(monkeypatch, masters=["127.0.0.9", "127.0.0.1"]):
        new_scheduler(f"masters:{port}").submit(SUBSCRIBE_NEW)
        assert posted.next(Subscribed).master == f"masters:{port}"


def test_calls_to_the_master_succeed_during_a_dns_outage(
    master: ScriptedMaster,
    new_scheduler: SchedulerFactory,
    posted: Posted,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Otherwise no dead member would be replaced during the outage, although the master is up."""
    port = master.address.partition(":")[2]
    with name_servers(monkeypatch, master=["127.0.0.1"]) as servers:
        scheduler = new_scheduler(f"master:{port}")
        scheduler.submit(SUBSCRIBE_NEW)
        posted.next(Subscribed)
        servers.hang_lookups()
        scheduler.submit(Revive())
        assert posted.next(CommandDone).command == Revive()


@pytest.mark.parametrize(
    ("status", "body", "message"),
    [
        ("503 Service Unavailable", b"Master has not finished recovery", "recovery"),
        ("400 Bad Request", b"Failed to validate\nscheduler::Call", "validate scheduler::Call"),
        ("401 Unauthorized", b"", "-mesos-authentication-principal"),
        ("403 Forbidden", b"x" * 100_000, "xxx…"),
        ("404 Not Found", b"\xff\xfe", "answered 404"),
        ("302 Found", b"", "answered 302"),
    ],
)
def test_an_error_response_is_reported_in_one_line_and_not_retried(
    master: ScriptedMaster,
    new_scheduler: SchedulerFactory,
    posted: Posted,
    status: str,
    body: bytes,
    message: str,
) -> None:
    master.on_subscribe = lambda peer: peer.answer(status, body)
    new_scheduler(master.address).submit(SUBSCRIBE_NEW)
    disconnected = posted.next(Disconnected)
    reason = disconnected.reason
    assert disconnected.not_ready == status.startswith("503")  # the master is still starting
    assert status[:3] in reason
    assert message in reason
    assert "\n" not in reason
    assert len(reason) < 400
    posted.assert_no_more_events()
    assert master.types() == ["SUBSCRIBE"]


def test_plain_http_to_an_https_master_fails_and_suggests_the_https_url(
    tmp_path: Path, master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """An HTTPS master closes plain HTTP connections.  The reason names the flag to change."""
    with tls_front(master.address, tmp_path) as front:
        new_scheduler(front.address).submit(SUBSCRIBE_NEW)
        assert f"-master=https://{front.address}" in posted.next(Disconnected).reason
        reader = MasterReader(FixedMaster(front.address))
        with pytest.raises(Unreadable, match=f"-master=https://{front.address}"):
            reader.read(STATE_PATHS, StateParser("any"))


def test_the_error_for_an_untrusted_master_certificate_suggests_mesos_ca_file(
    tmp_path: Path, master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    with tls_front(master.address, tmp_path) as front:
        new_scheduler(f"https://{front.address}").submit(SUBSCRIBE_NEW)
        assert "set -mesos-ca-file" in posted.next(Disconnected).reason


def test_a_refusal_with_an_unfinished_body_is_reported_at_the_timeout(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:

    def script(peer: Peer) -> None:
        peer.send(b"HTTP/1.1 503 No\r\nContent-Length: 100\r\n\r\nrecovering")
        peer.hold()

    master.on_subscribe = script
    new_scheduler(master.address, limits=SHORT_SUBSCRIBE_TIMEOUT).submit(SUBSCRIBE_NEW)
    assert "answered 503: recovering" in posted.next(Disconnected).reason


def test_a_plain_web_page_is_not_mistaken_for_an_event_stream(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    master.on_subscribe = lambda peer: peer.answer("200 OK", b"<h1>It works</h1>")
    new_scheduler(master.address).submit(SUBSCRIBE_NEW)
    reason = posted.next(Disconnected).reason
    assert "answered 200, but not as an event stream: <h1>It works</h1>" in reason


def test_subscribing_fails_if_the_response_has_no_stream_id(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """Without a Mesos-Stream-Id, calls could not be fenced."""

    def script(peer: Peer) -> None:
        peer.begin_stream("X-Nothing: 1")
        peer.hold()

    master.on_subscribe = script
    new_scheduler(master.address).submit(SUBSCRIBE_NEW)
    assert "no Mesos-Stream-Id" in posted.next(Disconnected).reason


@pytest.mark.parametrize(
    ("garbage", "message"),
    [
        (b"SSH-2.0-OpenSSH_9.2\r\n\r\n", "not an HTTP response"),
        (b"\x00" * 70_000, "not an HTTP response"),
        (b"", "closed the connection"),
        (b"HTTP/1.1 200 OK\r\nTransfer-", "closed the connection"),
    ],
)
def test_a_non_http_response_to_subscribe_is_reported_as_one_disconnect(
    master: ScriptedMaster,
    new_scheduler: SchedulerFactory,
    posted: Posted,
    garbage: bytes,
    message: str,
) -> None:
    master.on_subscribe = lambda peer: peer.send(garbage)
    new_scheduler(master.address).submit(SUBSCRIBE_NEW)
    assert message in posted.next(Disconnected).reason
    posted.assert_no_more_events()


@pytest.mark.parametrize(
    "garbage", [b"hello\n{}", b"-5\n{}", b"9" * 40, b"\n\n", b"4398046511104\n{"]
)
def test_a_malformed_or_huge_recordio_frame_ends_the_stream(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted, garbage: bytes
) -> None:
    """The next frame cannot be found after a malformed one.  A huge one would exhaust memory."""

    def script(peer: Peer) -> None:
        peer.begin_stream()
        peer.chunk(garbage)
        peer.hold()

    master.on_subscribe = script
    new_scheduler(master.address).submit(SUBSCRIBE_NEW)
    assert "sent no event stream" in posted.next(Disconnected).reason


def test_a_silent_master_times_out(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """The subscribe time-out covers everything up to SUBSCRIBED."""
    master.on_subscribe = Peer.hold
    new_scheduler(master.address, limits=SHORT_SUBSCRIBE_TIMEOUT).submit(SUBSCRIBE_NEW)
    reason = posted.next(Disconnected).reason
    assert reason == f"{master.address} accepted the connection but did not respond within 0.4 s"


def test_subscribing_times_out_and_drops_all_events_if_no_subscribed_event_arrives(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:

    def script(peer: Peer) -> None:
        peer.begin_stream()
        for number in range(10):
            peer.event({"type": "HEARTBEAT"})
            peer.event({"type": "OFFERS", "offers": {"offers": [offer(number)]}})
        peer.hold()

    master.on_subscribe = script
    new_scheduler(master.address, limits=SHORT_SUBSCRIBE_TIMEOUT).submit(SUBSCRIBE_NEW)
    assert "sent no SUBSCRIBED within 0.4 s" in posted.next(Disconnected).reason
    assert len(posted.all) == 1


def test_subscribing_fails_if_the_subscribed_event_has_no_framework_id(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:

    def script(peer: Peer) -> None:
        peer.begin_stream()
        peer.event({"type": "SUBSCRIBED", "subscribed": {}})
        peer.hold()

    master.on_subscribe = script
    new_scheduler(master.address).submit(SUBSCRIBE_NEW)
    assert "sent an invalid SUBSCRIBED" in posted.next(Disconnected).reason


def accept_only_principal(principal: str, *, requires_credentials: bool = False) -> Script:
    """Return a script that accepts only `principal`, and may require credentials."""

    def script(peer: Peer) -> None:
        info = peer.request.message["subscribe"]["framework_info"]
        if requires_credentials and "authorization" not in peer.request.headers:
            peer.answer("401 Unauthorized", b"401 Unauthorized.")
        elif info.get("principal", "") != principal:
            peer.begin_stream()
            message = "Changing framework's principal is not allowed."
            peer.event({"type": "ERROR", "error": {"message": message}})
            peer.hold()
        else:
            subscribe_and_hold(peer)

    return script


FRAMEWORK_WITH_PRINCIPAL = FrameworkDescription(
    name="f", user="root", failover_timeout_seconds=60.0, principal="etcd"
)
CREDENTIALS = Credentials(principal="etcd", secret="hush")


def test_a_changed_secret_file_is_used_for_the_next_subscription(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted, tmp_path: Path
) -> None:
    """Each round writes `content` to the file, subscribes again, and expects `secret` to be sent.

    An empty file is unusable, so the last valid secret is sent.
    """
    file = tmp_path / "secret"
    file.write_text("old")
    flags = ["-mesos-authentication-principal=etcd", f"-mesos-authentication-secret-file={file}"]
    credentials = setup_of(["-master=m:1", *flags]).master.credentials
    scheduler = new_scheduler(
        master.address, framework=FRAMEWORK_WITH_PRINCIPAL, credentials=credentials
    )
    for content, secret in (("old", "old"), ("new", "new"), ("", "new")):
        file.write_text(content)
        scheduler.submit(SUBSCRIBE_NEW)
        if content != "old":
            posted.next(Disconnected)  # the previous round's subscription ends
        posted.next(Subscribed)
        expected = Credentials(principal="etcd", secret=secret).authorization()
        assert master.requests[-1].headers["authorization"] == expected


def test_the_scheduler_subscribes_anonymously_if_its_principal_is_refused(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """The master knows the framework without a principal, and refuses to change that.

    Without the fallback, the cluster would have no scheduler.
    """
    master.on_subscribe = accept_only_principal("")
    scheduler = new_scheduler(
        master.address, framework=FRAMEWORK_WITH_PRINCIPAL, credentials=CREDENTIALS
    )
    scheduler.submit(SUBSCRIBE_NEW)
    assert posted.next(Subscribed).principal_refused
    scheduler.submit(Revive())
    posted.next(CommandDone)
    # The requests are the refused SUBSCRIBE, the anonymous SUBSCRIBE, and the REVIVE.
    assert ["authorization" in request.headers for request in master.requests] == [
        True,
        False,
        False,
    ]


@pytest.mark.parametrize(
    ("principal", "requires_credentials", "message"),
    [
        ("other", False, "restart the masters while the agents are stopped"),
        ("", True, "without a principal also failed: {} answered 401"),
    ],
)
def test_a_refused_principal_change_disconnects_with_an_explanation(
    master: ScriptedMaster,
    new_scheduler: SchedulerFactory,
    posted: Posted,
    principal: str,
    requires_credentials: bool,
    message: str,
) -> None:
    """The scheduler's principal is "etcd", but the master knows the framework by `principal`.

    The anonymous retry fails too.  The event must not be FrameworkRefused, which would make the
    scheduler exit.
    """
    master.on_subscribe = accept_only_principal(
        principal, requires_credentials=requires_credentials
    )
    new_scheduler(
        master.address, framework=FRAMEWORK_WITH_PRINCIPAL, credentials=CREDENTIALS
    ).submit(SUBSCRIBE_NEW)
    assert message.format(master.address) in posted.next(Disconnected).reason
    posted.assert_no_more_events()


def test_an_error_event_in_reply_to_subscribe_is_reported_once_as_a_rejection(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:

    def script(peer: Peer) -> None:
        peer.begin_stream()
        peer.event({"type": "ERROR", "error": {"message": "Framework has been removed"}})
        peer.chunk(b"")

    master.on_subscribe = script
    new_scheduler(master.address).submit(SUBSCRIBE_NEW)
    assert posted.next(FrameworkRefused).message == "Framework has been removed"
    posted.assert_no_more_events()


def test_one_redirect_is_followed(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """A follower's 307 points to the leader, and Subscribed reports the leader's address."""
    follower = ScriptedMaster()
    location = f"Location: //{master.address}/master/api/v1/scheduler"
    follower.on_subscribe = lambda peer: peer.answer("307 Temporary Redirect", b"", location)
    try:
        scheduler = new_scheduler(follower.address)
        scheduler.submit(SUBSCRIBE_NEW)
        assert posted.next(Subscribed).master == master.address
        scheduler.submit(Revive())
        posted.next(CommandDone)
        assert master.types() == ["SUBSCRIBE", "REVIVE"]
        assert follower.types() == ["SUBSCRIBE"]
    finally:
        follower.close()


def test_a_redirect_loop_fails_after_three_redirects(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    location = f"Location: //{master.address}/master/api/v1/scheduler"
    master.on_subscribe = lambda peer: peer.answer("307 Temporary Redirect", b"", location)
    new_scheduler(master.address).submit(SUBSCRIBE_NEW)
    assert "redirected more than 3 times" in posted.next(Disconnected).reason
    assert master.types() == ["SUBSCRIBE"] * 4


@pytest.mark.parametrize(
    "headers", [(), ("Location: /elsewhere",), ("Location: https://a:1/",), ("Location: //[::/",)]
)
def test_subscribing_fails_on_a_redirect_without_a_usable_location(
    master: ScriptedMaster,
    new_scheduler: SchedulerFactory,
    posted: Posted,
    headers: tuple[str, ...],
) -> None:
    master.on_subscribe = lambda peer: peer.answer("307 Temporary Redirect", b"", *headers)
    new_scheduler(master.address).submit(SUBSCRIBE_NEW)
    assert "redirected to" in posted.next(Disconnected).reason


def test_subscribing_fails_if_no_leading_master_is_known(posted: Posted) -> None:

    class NoLeaderDetector:
        def leader_address(self) -> str | None:
            return None

        def no_leader_reason(self) -> str:
            return "no master leads"

    scheduler = MesosScheduler(detector=NoLeaderDetector(), framework=FRAMEWORK, post=posted)
    scheduler.submit(SUBSCRIBE_NEW)
    assert posted.next(Disconnected).reason == "no master leads"
    scheduler.close()


def test_an_exception_in_master_detection_fails_the_subscribe_but_not_the_adapter(
    posted: Posted,
) -> None:

    class FailingDetector:
        def leader_address(self) -> str | None:
            raise RuntimeError("broken")

        def no_leader_reason(self) -> str:
            return ""

    scheduler = MesosScheduler(detector=FailingDetector(), framework=FRAMEWORK, post=posted)
    for _ in range(2):
        scheduler.submit(SUBSCRIBE_NEW)
        assert "an internal error" in posted.next(Disconnected).reason
    scheduler.close()


def test_subscribing_again_closes_the_old_subscription_first(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """The old connection is closed when the new SUBSCRIBE arrives.

    Its Disconnected comes before the new Subscribed; each exactly once.
    """
    peers: list[Peer] = []
    earlier_were_closed: list[bool] = []

    def script(peer: Peer) -> None:
        earlier_were_closed.extend(earlier.is_closed() for earlier in peers)
        peers.append(peer)
        subscribe_and_hold(peer)

    master.on_subscribe = script
    scheduler = new_scheduler(master.address)
    scheduler.submit(SUBSCRIBE_NEW)
    posted.next(Subscribed)
    scheduler.submit(Subscribe(framework_id=FRAMEWORK_ID))
    assert "in favour of a new subscription" in posted.next(Disconnected).reason
    posted.next(Subscribed)
    posted.assert_no_more_events()
    assert earlier_were_closed == [True]


def test_a_queued_call_fails_if_its_subscription_is_replaced(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """The master never answers, so the first call has an unknown outcome.

    The second is not sent.
    """

    def slow(peer: Peer) -> None:
        peer.hold()

    master.on_call = slow
    scheduler = new_scheduler(master.address)
    scheduler.submit(SUBSCRIBE_NEW)
    posted.next(Subscribed)
    first, second = Revive(), Revive()
    scheduler.submit(first)
    scheduler.submit(second)
    master.wait_for("REVIVE")
    scheduler.submit(Subscribe(framework_id=FRAMEWORK_ID))
    kinds = [type(posted.next(Event)).__name__ for _ in range(4)]
    assert sorted(kinds) == ["CommandFailed", "CommandUnknown", "Disconnected", "Subscribed"]
    assert kinds[-1] == "Subscribed"
    assert master.types() == ["SUBSCRIBE", "REVIVE", "SUBSCRIBE"]


def test_the_second_of_two_simultaneous_subscribes_wins(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    scheduler = new_scheduler(master.address)
    scheduler.submit(SUBSCRIBE_NEW)
    scheduler.submit(SUBSCRIBE_NEW)
    kinds = [type(posted.next(Event)).__name__ for _ in range(2)]
    if kinds == ["Subscribed", "Disconnected"]:  # the first attempt had already succeeded
        kinds = [*kinds[1:], type(posted.next(Subscribed)).__name__]
    assert kinds == ["Disconnected", "Subscribed"]
    posted.assert_no_more_events()


def test_the_stream_id_goes_with_every_call(
    subscribed: MesosScheduler, master: ScriptedMaster, posted: Posted
) -> None:
    """Calls are fenced by the Mesos-Stream-Id of their subscription."""
    subscribed.submit(Revive())
    posted.next(CommandDone)
    request = master.wait_for("REVIVE")
    assert request.headers["mesos-stream-id"] == STREAM_ID
    assert request.headers["content-type"] == "application/json"
    assert json.loads(request.body)["framework_id"] == {"value": FRAMEWORK_ID}


def test_the_subscription_ends_when_another_master_becomes_the_leader(
    master: ScriptedMaster, new_scheduler: SchedulerFactory, posted: Posted
) -> None:
    """The old master may still run, cut off from the others."""
    master.on_subscribe = subscribe_and_hold
    scheduler = new_scheduler(master.address)
    scheduler.master_changed("127.0.0.1:1")  # without a subscription, this has no effect
    scheduler.submit(SUBSCRIBE_NEW)
    posted.next(Subscribed)
    scheduler.master_changed(master.address)  # the same master still leads
    posted.assert_no_more_events()
    scheduler.master_changed("127.0.0.1:1")
    reason = posted.next(Disconnected).reason
    assert reason == "the leading Mesos master is 127.0.0.1:1 now"
