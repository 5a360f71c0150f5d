"""Which volumes of former members are destroyed, and when."""

import base64

import pytest
from attrs import evolve

from etcdmesos.cluster.observe.tasks import handle_task_updated
from etcdmesos.cluster.state.agents import AgentView
from etcdmesos.cluster.state.codec import encode
from etcdmesos.cluster.state.commands import DestroyVolumes, Reconcile
from etcdmesos.cluster.state.events import OffersReceived, TaskUpdated, TimerFired
from etcdmesos.cluster.state.model import (
    Context,
    HeldOffer,
    MesosLink,
    WriteProbeView,
)
from etcdmesos.cluster.state.observations import MemberView
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.status.why import why
from etcdmesos.cluster.storage.volumes import (
    MISSING_VOLUME_TIMEOUT_SECONDS,
    VOLUME_REOFFER_SECONDS,
    plan_volumes,
    retire_volumes,
    with_unknown_volumes,
)
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import Resource, as_reserved, as_volume, volume_id, with_mount_point
from etcdmesos.mesos.tasks import TaskState
from tests.cluster import make
from tests.cluster.stage import Stage
from tests.cluster.stage_agents import Master
from tests.cluster.stage_history import StageWithHistory
from tests.cluster.volume_records import MEMBERS, record_with_members, subscribed_model

DAY = 86400.0


def with_retired_volumes(record: Record, *members: int, keep: float = 0.0) -> Record:
    """Return `record` after the volumes of the MEMBERS with these numbers were retired."""
    context = Context(model=subscribed_model(record), event=TimerFired(), now=0.0)
    gone = [member for member in MEMBERS if member.number in members]
    return retire_volumes(context, gone, keep=keep).model.record


def offer_with_etcd_2_volume(record: Record) -> Offer:
    """Return an offer from agent b with the volume and the reserved CPUs of etcd-2."""
    claim = record.claim_of("etcd-2")
    free = [Resource(name=name, amount=9.0, tags={"role": "*"}) for name in ("cpus", "disk")]
    cpus, disk = as_reserved(free, claim, "etcd", "")
    return evolve(make.offer("b-1", "b"), resources=(cpus, as_volume(disk, claim, "")))


def destroyed_on_offer(
    record: Record, now: float, *, serving: bool = True, offer: Offer | None = None
) -> tuple[list[str], list[str]]:
    """Offer etcd-2's volume.  Return the destroyed volume IDs and the unreserved resources."""
    offer = offer or offer_with_etcd_2_volume(record)
    model = subscribed_model(record, offers={"b-1": HeldOffer(offer=offer, since=now)})
    agent = AgentView(listed=Master().listed(offer.agent_id), read_at=now, settled_at=now)
    model = evolve(model, mesos=evolve(model.mesos, agents={offer.agent_id: agent}))
    if serving:
        views = {m.name: MemberView(latest=make.health(m.name), latest_at=now) for m in MEMBERS}
        model = evolve(model, member_views=views, write_probe=WriteProbeView(committed_at=now))
    context = plan_volumes(Context(model=model, event=TimerFired(), now=now))
    destructions = [command for command in context.commands if isinstance(command, DestroyVolumes)]
    volumes = [volume_id(resource) for command in destructions for resource in command.volumes]
    return volumes, [resource.name for command in destructions for resource in command.reserved]


def test_the_volume_of_a_member_that_was_replaced_is_destroyed() -> None:
    """The record has members 1 and 3, and the volume of the former etcd-2 is offered at 1 s.

    The result is the destroyed volumes, and the resources that are unreserved.
    """
    retired = with_retired_volumes(record_with_members(1, 3), 2)
    assert destroyed_on_offer(retired, 1.0) == (["etcd-2.fw"], ["cpus", "disk"])


@pytest.mark.parametrize("reservation", [{}, {"reservation": {"principal": "operator"}}])
@pytest.mark.parametrize("names_cluster", [True, False], ids=["new", "released"])
def test_on_an_operators_reservation_only_the_clusters_own_volume_is_destroyed(
    reservation: dict[str, object], names_cluster: bool
) -> None:
    """A neighbour and a former cluster of the same name also have a member etcd-2 on the agent."""
    retired = with_retired_volumes(record_with_members(1, 3), 2)
    disk = Resource(name="disk", amount=9.0, tags={"role": "etcd", **reservation})
    own = retired.claim_of("etcd-2")
    claims = (evolve(own, framework_id="n", cluster="other"), evolve(own, framework_id="old"), own)
    volumes = [as_volume(disk, claim, "") for claim in claims]
    offered = volumes if names_cluster else map(with_mount_point, volumes)
    offer = evolve(make.offer("b-1", "b"), resources=tuple(offered))
    assert destroyed_on_offer(retired, 1.0, offer=offer) == (["etcd-2.fw"], [])
    forgotten = with_unknown_volumes(record_with_members(1, 3), [offer], 5.0, DAY)
    assert [volume.framework_id for volume in forgotten.former_volumes] == ["fw"]


def test_scheduler_state_stays_small_despite_thousands_of_volumes_on_lost_machines() -> None:
    """A znode holds at most 1 MB, so of 4000 retired volumes only the newest are remembered.

    The forgotten volume of etcd-2 is tracked again once it is offered.
    """
    current = record_with_members(1, 3)
    for number in range(1, 4001):
        member = make.member(number, "b", volume_size=512.0, sandbox="/s")
        context = Context(model=subscribed_model(current), event=TimerFired(), now=0.0)
        current = retire_volumes(context, [member]).model.record
    assert [volume.member for volume in current.former_volumes[-2:]] == ["etcd-3999", "etcd-4000"]
    assert len(encode(current)) < 100_000
    with_offered = with_unknown_volumes(current, [offer_with_etcd_2_volume(current)], 0.0, DAY)
    assert with_offered.former_volumes[-1].member == with_offered.leftovers[0].name == "etcd-2"


def test_the_volume_of_a_recorded_member_is_never_destroyed() -> None:
    """The volume of etcd-2 is retired and offered, but the member is still in the record.

    Only its idle CPUs are unreserved.  The same holds for lost members, which return if a restore
    fails.
    """
    assert destroyed_on_offer(with_retired_volumes(record_with_members(1, 2, 3), 2), 1.0) == (
        [],
        ["cpus"],
    )
    restoring = evolve(record_with_members(), lost_members=record_with_members(1, 2, 3).members)
    assert destroyed_on_offer(with_retired_volumes(restoring, 2), 1.0) == ([], ["cpus"])


def test_without_a_quorum_no_volume_with_data_is_destroyed() -> None:
    """The volume of the former etcd-2 may have the last copy, unless it is `disposable`.

    The result is the destroyed volumes, and the resources that are unreserved.
    """
    retired = with_retired_volumes(record_with_members(1, 3), 2)
    assert destroyed_on_offer(retired, 1.0, serving=False) == ([], ["cpus"])
    empty = evolve(retired, former_volumes=(evolve(retired.former_volumes[0], disposable=True),))
    assert destroyed_on_offer(empty, 1.0, serving=False) == (["etcd-2.fw"], ["cpus", "disk"])


def test_a_retained_volume_is_destroyed_after_a_day_or_on_uninstall() -> None:
    """The result is the destroyed volumes and the unreserved resources when etcd-2's is offered.

    The volume's CPUs are released at once, because new members need them.
    """
    retired = with_retired_volumes(record_with_members(1), 2, 3, keep=DAY)
    assert destroyed_on_offer(retired, 1.0) == ([], ["cpus"])
    assert destroyed_on_offer(retired, DAY + 1.0) == (["etcd-2.fw"], ["cpus", "disk"])
    assert destroyed_on_offer(evolve(retired, uninstalling=True), 1.0) == (
        ["etcd-2.fw"],
        ["cpus", "disk"],
    )


def test_a_destroyed_volume_is_forgotten_once_mesos_stops_offering_it() -> None:
    """The destruction was requested at 10 s, and the volume is not offered again.

    An agent with nothing left to offer would otherwise keep an uninstall waiting.
    """
    retired = with_retired_volumes(record_with_members(1, 3), 2)
    destroying = evolve(
        retired,
        former_volumes=tuple(
            evolve(v, destroy_requested_at=make.UNIX_START + 10.0) for v in retired.former_volumes
        ),
    )
    model = evolve(make.CONTROLLER.start(make.settings()), record=destroying)
    # An unsubscribed scheduler gets no offers, so their absence proves nothing.
    unsubscribed = plan_volumes(Context(model=model, event=TimerFired(), now=100.0))
    assert unsubscribed.model.record.former_volumes
    model = evolve(model, mesos=MesosLink(subscribed=True, subscribed_at=101.0))
    soon = plan_volumes(Context(model=model, event=TimerFired(), now=102.0))
    assert soon.model.record.former_volumes
    assert soon.wake_at == 101.0 + VOLUME_REOFFER_SECONDS
    settled = plan_volumes(Context(model=model, event=TimerFired(), now=soon.wake_at))
    assert settled.model.record.former_volumes == ()


def test_an_unrecorded_volume_is_destroyed_only_after_its_data_has_been_inspected() -> None:
    """The volume of etcd-2, which the record does not know, is offered at 5 s.

    It is kept for a day, and also for as long as it is a leftover, whose data has yet to be read.
    """
    with_offered = with_unknown_volumes(
        record_with_members(1, 3), [offer_with_etcd_2_volume(record_with_members())], 5.0, DAY
    )
    assert [(volume.member, volume.keep_until) for volume in with_offered.former_volumes] == [
        ("etcd-2", DAY + 5.0)
    ]
    assert destroyed_on_offer(with_offered, DAY + 6.0) == ([], ["cpus"])
    assert destroyed_on_offer(evolve(with_offered, leftovers=()), DAY + 6.0) == (
        ["etcd-2.fw"],
        ["cpus", "disk"],
    )


def test_volumes_of_known_members_or_other_clusters_are_not_recorded_as_orphans() -> None:
    """The offered volume is of etcd-2 in the cluster c.

    An unchanged record is returned as it is.
    """
    for known in (record_with_members(1, 2, 3), with_retired_volumes(record_with_members(1, 3), 2)):
        assert with_unknown_volumes(known, [offer_with_etcd_2_volume(known)], 5.0, DAY) is known
    others = evolve(record_with_members(1, cluster_name="another"), framework_id="fw-2")
    assert (
        with_unknown_volumes(others, [offer_with_etcd_2_volume(record_with_members())], 5.0, DAY)
        is others
    )


def test_a_volume_is_forgotten_when_its_agent_is_marked_gone() -> None:
    """Mesos reports a gone agent only through its tasks, so the scheduler reconciles those."""
    retired = with_retired_volumes(record_with_members(1, 3), 2)
    link = MesosLink(subscribed=True)
    model = evolve(make.CONTROLLER.start(make.settings()), record=retired, mesos=link)
    context = plan_volumes(Context(model=model, event=TimerFired(), now=1.0))
    assert context.commands == (Reconcile(tasks=(("etcd-2-1", "b"),)),)
    for state, kept in ((TaskState.UNREACHABLE, 1), (TaskState.GONE_BY_OPERATOR, 0)):
        update = TaskUpdated(status=make.status("etcd-2-1", state, "b"))
        updated = handle_task_updated(Context(model=context.model, event=update, now=2.0))
        after = plan_volumes(Context(model=updated.model, event=update, now=2.0))
        assert len(after.model.record.former_volumes) == kept


def cluster_with_volumes() -> StageWithHistory:
    """Return a healthy cluster with volumes, on a stage that keeps a history."""
    stage = StageWithHistory()
    stage.play("given healthy role=etcd volume=512\nrunning etcd-1 etcd-2 etcd-3 sandbox=/1")
    return stage


def history(stage: StageWithHistory) -> list[str]:
    return [entry.event.text for entry in stage.events.since(None)[0]]


def test_a_volume_left_on_an_agent_that_was_marked_gone_is_logged_once() -> None:
    stage = cluster_with_volumes()
    stage.play("""\
        etcd etcd-1 etcd-3
        gone_by_operator etcd-2
        tick 8
        outcome done remove etcd-2""")
    stage.play("tick 30")
    (line,) = (line for line in history(stage) if "was not destroyed" in line)
    assert line.startswith("volume etcd-2.fw-1 on host-b was not destroyed")


def test_uninstall_waits_briefly_for_the_volumes_of_lost_agents() -> None:
    """All agents are marked gone, but a host may return as a new agent and offer its volume.

    The framework could not destroy that volume after the teardown.
    """
    stage = cluster_with_volumes()
    # A bare `etcd` means that no member responds to probes.
    stage.play("""\
        operator uninstall
        tick 1
        state
        etcd
        gone_by_operator etcd-1 etcd-2 etcd-3""")
    assert "tear the framework down" not in stage.play(f"tick {VOLUME_REOFFER_SECONDS - 2:g}")
    assert "tear the framework down" in stage.play("tick 20")


@pytest.mark.parametrize("back", ["running", "gone"])
def test_an_uninstall_waits_again_for_the_volume_of_an_agent_that_returns_late(back: str) -> None:
    stage = cluster_with_volumes()
    output = stage.play(f"""\
        operator uninstall
        tick 1
        state
        etcd
        unreachable etcd-1
        gone_by_operator etcd-2 etcd-3
        tick 300
        offers a
        {back} etcd-1 reconciled
        killed etcd-1
        tick 5""")
    assert "tear the framework down" not in output
    assert "destroy" in stage.play("offers a:volume=etcd-1")


@pytest.mark.parametrize("last_state", ["killed", "gone_by_operator"])
def test_an_uninstall_names_the_volumes_on_absent_agents(last_state: str) -> None:
    """They appear in the status, in the history, and in the status of the next scheduler."""
    stage = cluster_with_volumes()
    # A bare `etcd` means that no member responds to probes.
    stage.play(f"""\
        operator uninstall
        tick 1
        state
        etcd
        {last_state} etcd-1 etcd-2 etcd-3
        tick 120""")
    stage.play("outcome done tear")
    named = "etcd-1.fw-1 on host-a, etcd-2.fw-1 on host-b, etcd-3.fw-1 on host-c"
    assert stage.model is not None
    assert named in why(stage.model, stage.now)
    assert any(named in line for line in history(stage))
    stage.play("start\nrecord stored")
    stage.play("framework-refused Framework has been removed")
    assert named in why(stage.model, stage.now)


def test_an_uninstall_names_the_members_and_hosts_whose_volumes_remain() -> None:
    retired = evolve(with_retired_volumes(record_with_members(), 1, 2, 3), uninstalling=True)
    model = evolve(make.CONTROLLER.start(make.settings()), record=retired, phase="uninstalling")
    model = evolve(model, mesos=evolve(model.mesos, master_state=make.master_state()))
    sentence = why(model, 1.0)
    for member in MEMBERS:
        assert member.name in sentence
        assert member.hostname in sentence


def test_an_uninstall_finishes_although_a_volume_was_removed_by_hand() -> None:
    """Agent b makes an offer without the volume of etcd-2, which is forgotten after a timeout.

    Until then, another framework of the role may hold that offer.  With no offer at all, the volume
    stays.
    """
    retired = evolve(with_retired_volumes(record_with_members(1, 3), 2), uninstalling=True)
    model = make.CONTROLLER.start(make.settings())
    other_resources = {"b-1": HeldOffer(offer=make.offer("b-1", "b"), since=0.0)}
    model = evolve(model, record=retired, offers=other_resources, mesos=MesosLink(subscribed=True))
    for now, waits in (
        (MISSING_VOLUME_TIMEOUT_SECONDS - 1.0, True),
        (MISSING_VOLUME_TIMEOUT_SECONDS, False),
    ):
        unread = plan_volumes(Context(model=model, event=TimerFired(), now=now))
        assert unread.model.record.former_volumes  # The agent itself may still list the volume.
        view = AgentView(listed=Master().listed("b"), read_at=now, settled_at=0.0)
        read = evolve(model, mesos=evolve(model.mesos, agents={"b": view}))
        after = plan_volumes(Context(model=read, event=TimerFired(), now=now))
        assert bool(after.model.record.former_volumes) is waits
    without_offers = plan_volumes(
        Context(model=evolve(model, offers={}), event=TimerFired(), now=DAY)
    )
    assert without_offers.model.record.former_volumes


def test_status_says_whose_reservations_leave_too_little_room() -> None:
    """The only offer has just the resources that another framework, fw, has reserved.

    Reservations stay when Mesos removes a framework, and a new cluster would wait forever.
    """
    stage = Stage()
    stage.play("given connected")
    offer = offer_with_etcd_2_volume(record_with_members(1, 2, 3))
    stage.feed(OffersReceived(offers=(offer,)))
    stage.play("")
    assert "excluded=1 agent excluded by what framework fw has reserved" in stage.lines[-1]


def test_a_restore_gets_the_room_of_empty_volumes_only_from_release() -> None:
    """All members fail, and etcd-1 and etcd-2 report that their data is gone ("for good").

    Their agents have room for one volume, and a second search finds nothing.  But the disks may
    only be unmounted, so the volumes stay until the operator releases them.
    """
    stage = Stage()
    stage.play("given healthy role=etcd volume=512 backups=yes\ncatalogue 1800")
    # `sandbox=` reports where a member's data is, so that it can restart with that data.
    stage.play("running etcd-1 etcd-2 etcd-3 sandbox=/1")
    for number, data in ((1, b'{"ended": "for good"}'), (2, b'{"ended": "for good"}'), (3, b"{}")):
        ended = make.status(f"etcd-{number}-1", TaskState.FAILED, uuid="u")
        data_gone = evolve(ended, data=base64.b64encode(data).decode())
        stage.feed(TaskUpdated(status=data_gone))
    assert stage.model is not None
    stage.play("""\
        tick 300
        restore
        tick 60
        checked 1800
        tick 20""")
    assert stage.model.record.former_volumes == ()
    offers = "offers a:volume=etcd-1:disk=4200 b:volume=etcd-2:disk=4200"
    stage.play(f"{offers}\ntick 12\n{offers}")
    assert stage.model.record.former_volumes == (), "the executors look again first"
    stage.play('failed etcd-1-2 etcd-2-2 ended="for good"\ntick 1')
    assert stage.model.record.former_volumes == ()
    stage.play("release etcd-1 etcd-2")
    record = stage.model.record
    assert [v.member for v in record.former_volumes if v.disposable] == ["etcd-1", "etcd-2"]
    assert [member.name for member in record.lost_members if member.volume_size] == ["etcd-3"]


def test_a_volume_that_is_missing_from_an_offer_is_remembered_outside_an_uninstall() -> None:
    """Another framework of the role may hold the offer that has it."""
    retired = with_retired_volumes(record_with_members(1, 3), 2)
    offers = {"b-1": HeldOffer(offer=make.offer("b-1", "b"), since=0.0)}
    model = subscribed_model(retired, offers=offers)
    after = plan_volumes(Context(model=model, event=TimerFired(), now=DAY))
    assert after.model.record.former_volumes == retired.former_volumes


def test_an_uninstall_waits_for_the_volume_of_a_task_that_is_still_being_killed() -> None:
    stage = cluster_with_volumes()
    stage.play(f"operator uninstall\ntick {MISSING_VOLUME_TIMEOUT_SECONDS + 5:g}\noffers b")
    assert "etcd-2" in [volume.member for volume in stage.model.record.former_volumes]


def test_an_uninstall_after_a_removal_destroys_the_volume_of_a_leftover() -> None:
    """A rebuild had found only the volume of etcd-2 when Mesos removed the framework."""
    stage = Stage()
    stage.play("""\
        start role=etcd volume=512
        record none
        rebuild
        tick 1
        state volume=etcd-2.fw-1.c
        subscribed fw-1
        start role=etcd volume=512
        record stored
        framework-refused Framework has been removed""")
    assert stage.model.record.leftovers
    assert stage.model.rebuilding
    assert "volume etcd-2.fw-1 on host-a would be destroyed" in stage.play("uninstall-dry-run")
    stage.play("operator uninstall\ntick 15\nstate\nsubscribed fw-2\nstate")
    assert "destroyvolumes etcd-2.fw-1" in stage.play("offers a:volume=etcd-2")
    assert "tear the framework down" in stage.play("tick 20")
    stage.play("outcome done framework down")
    assert "volume" not in stage.play("uninstall-dry-run")


@pytest.mark.parametrize(("initial_state", "disposable"), [("new", False), ("existing", True)])
def test_a_first_member_may_have_data_although_the_record_never_saw_it_start(
    initial_state: str, disposable: bool
) -> None:
    context = Context(model=subscribed_model(record_with_members()), event=TimerFired(), now=0.0)
    member = evolve(MEMBERS[0], sandbox="", initial_state=initial_state)
    (volume,) = retire_volumes(context, [member]).model.record.former_volumes
    assert volume.disposable == disposable


def test_an_update_that_is_older_than_the_scheduler_does_not_hide_a_later_generation() -> None:
    stage = Stage()
    stage.play("given launched\ntick 5\nstart\nrecord stored\nsubscribed fw-1")
    stage.play("running etcd-1 etcd-2 etcd-3\ntick 1")
    assert stage.model.task_view("etcd-1-1").describe_requests.count
    assert "record_outdated" in stage.play("copy etcd-1 cluster_id=c2 generation=2")
