"""Tests of choosing the cluster from the responses of the master, the scheduler and members."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.etcd.members import MemberList
from etcdmesos.locator.announcement import SEEDING_PHASES, Announcement, parse_announcement
from etcdmesos.locator.choice import (
    Cluster,
    NotFound,
    choose_cluster,
)
from etcdmesos.locator.hints import build_master_view
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.statemachine.definition import read
from tests.locator.make import (
    ID,
    OTHER_ID,
    cluster,
    framework,
    listed,
    listing,
    stats,
    task,
)

# The cluster


def test_endpoints_exclude_learners_and_members_that_never_started() -> None:
    result = Cluster.of(
        listing(
            listed(1),
            listed(2, learner=True),
            listed(3, name="", client_urls=()),
            listed(4, client_urls=("http://10.0.0.4:31001", "http://four:31001/")),
        )
    )
    assert [voter.name for voter in result.voters] == ["etcd-1", "etcd-4"]
    assert result.client_urls == (
        "http://10.0.0.1:31001",
        "http://10.0.0.4:31001",
        "http://four:31001/",
    )
    assert result.endpoints == ("10.0.0.1:31001", "10.0.0.4:31001", "four:31001")


@pytest.mark.parametrize(
    ("advertised", "reported", "expected"),
    [
        ("http://localhost:2379", {}, "http://10.0.0.1:2379"),
        ("http://localhost:2379", {f"{1:016x}": "http://one:2379"}, "http://one:2379"),
        ("http://localhost:2379 http://one:2379", {}, "http://one:2379"),
        ("http://one:2379", {f"{1:016x}": "http://10.0.0.1:2379"}, "http://one:2379"),
    ],
)
def test_a_loopback_client_url_is_never_used_as_an_endpoint(
    advertised: str, reported: dict[str, str], expected: str
) -> None:
    """etcd advertises localhost by default, where a proxy would connect to itself.

    `reported` has the scheduler's URLs by member ID.  Without one, the host of the peer URL
    (10.0.0.1) is used.  `as_listed` is whether etcd's own URLs were kept.
    """
    original = Cluster.of(listing(listed(1, client_urls=tuple(advertised.split())), listed(2)))
    result = original.reached_at(reported)
    assert result.client_urls == (expected, "http://10.0.0.2:31001")
    assert result.as_listed == (advertised == expected)


# Hints from the master


def test_discovery_uses_only_the_urls_of_the_clusters_running_tasks_and_its_scheduler() -> None:
    """Tasks that are not running, or belong to another cluster or framework, are ignored."""
    tasks = (
        task(1),
        task(2, TaskState.STAGING),
        task(3, TaskState.UNREACHABLE),
        task(4, cluster="another"),
        task(5, token="c-fw-0-1"),  # of framework fw-0, not fw-1
    )
    view = build_master_view([framework(*tasks)], "c")
    assert view.admin_urls == ("http://10.0.0.9:23400",)  # the framework's web UI link
    [url] = view.client_urls
    assert url == "http://" + task(1).labels["etcd-mesos/host"] + ":31001"


def test_members_that_are_migrating_to_tls_are_reached_over_http() -> None:
    """The label "certified" marks a member that has a certificate, but still accepts plain HTTP.

    The client may have no certificate yet, and no scheduler may be available.
    """
    [url] = build_master_view([framework(task(1, certified="true"))], "c").client_urls
    assert url.startswith("http://")


def test_a_web_ui_link_that_is_not_an_address_gives_no_admin_url() -> None:
    """-framework-weburi may name anything."""
    assert build_master_view([framework(webui_url="the wiki/etcd")], "c").admin_urls == ()
    assert build_master_view([framework(webui_url="")], "c").admin_urls == ()


def test_an_inactive_frameworks_members_are_used_only_if_no_active_framework_has_any() -> None:
    """The members of an inactive framework keep a cluster findable while its scheduler is down.

    They must not be confused with the cluster that succeeds them after a lost record.
    """
    inactive = framework(task(1, host="old", token="c-fw-0-1"), id="fw-0", active=False)
    active = framework(task(1, host="new"))
    assert build_master_view([inactive, active], "c").client_urls == ("http://new:31001",)
    assert build_master_view([inactive], "c").client_urls == ("http://old:31001",)
    assert build_master_view([inactive, framework()], "c").client_urls == ("http://old:31001",)


# Announcements from the scheduler


def test_the_cluster_id_and_client_urls_are_parsed_from_the_active_schedulers_stats() -> None:
    """`stats()` is a /stats body with cluster `ID`, one member, and "nothing" as its `why`."""
    assert parse_announcement(stats(), "c") == Announcement(
        cluster_id=ID,
        framework_name="etcd-c",
        client_urls=("http://10.0.0.1:31001",),
        status_message="nothing",
    )
    assert parse_announcement(stats(cluster_id="", members=[]), "c") == Announcement(
        cluster_id="", framework_name="etcd-c", status_message="nothing"
    )
    for phase in ("reseeding", "restoring"):
        seeding = parse_announcement(stats(phase=phase), "c")
        assert seeding is not None
        assert seeding.reseeding


def test_a_member_without_a_client_url_is_not_asked():
    assert parse_announcement(stats(members=[{"clientURL": ""}]), "c").client_urls == ()


def test_the_phase_names_that_the_locator_relies_on_exist_in_the_cluster_statechart() -> None:
    """This catches a state that is renamed only in the chart."""
    assert set(SEEDING_PHASES) <= set(read("cluster").states)


@pytest.mark.parametrize("role", ["standby", "suspended"])
def test_the_stats_of_a_standby_scheduler_are_ignored(role: str) -> None:
    """A standby's copy of the record may be stale."""
    assert parse_announcement(stats(role=role), "c") is None


@pytest.mark.parametrize(
    "body", [stats(cluster_name="d"), {}, [], None, stats(members=[7]), stats(members=7)]
)
def test_foreign_or_malformed_stats_are_rejected(body: Any) -> None:
    with pytest.raises(ValueError):
        parse_announcement(body, "c")


# Choosing among the members' responses

IDS = st.sampled_from([ID, OTHER_ID, f"{3:016x}"])
LISTS = st.lists(
    st.builds(
        lambda cluster_id, numbers: listing(*map(listed, numbers), cluster_id=cluster_id),
        IDS,
        st.lists(st.integers(1, 9), max_size=3, unique=True),
    ),
    max_size=4,
)


@given(LISTS, IDS | st.just(""), IDS | st.just(""))
def test_only_the_current_cluster_is_ever_chosen(
    lists: list[MemberList], current_id: str, last_found_id: str
) -> None:
    """`current_id` is the announced cluster, or "" if unknown: then all responses must agree.

    A failure may mark the last cluster found as `outdated` only if another cluster is current, or
    if no response is from that last one.
    """
    ids = {member_list.cluster_id for member_list in lists}
    refused: NotFound | None = None
    try:
        chosen = choose_cluster(
            lists, ["x: no"], current_id=current_id, last_found_id=last_found_id
        )
    except NotFound as error:
        refused = error
    if refused is None:
        assert chosen.voters
        assert {chosen.cluster_id} == ({current_id} if current_id else ids)
    elif refused.outdated:
        assert last_found_id
        assert current_id not in ("", last_found_id) or last_found_id not in ids


def test_a_reseeded_cluster_is_not_used_until_the_scheduler_reports_its_id() -> None:
    """Another cluster responds at the known endpoints, so the known cluster is outdated too."""
    lists = [listing(listed(1), cluster_id=OTHER_ID)]
    with pytest.raises(NotFound, match="has not announced") as caught:
        choose_cluster(lists, [], current_id=ID, last_found_id=ID)
    assert caught.value.outdated
    assert choose_cluster(lists, [], current_id=OTHER_ID, last_found_id=ID) == cluster(
        1, cluster_id=OTHER_ID
    )


def test_surviving_members_of_a_former_cluster_are_not_used() -> None:
    """The scheduler has announced `OTHER_ID`, but only the former cluster, `ID`, responds.

    `outdated` tells the clients to leave the former cluster nonetheless.
    """
    lists = [listing(listed(1), cluster_id=ID)]
    with pytest.raises(NotFound) as caught:
        choose_cluster(lists, [], current_id=OTHER_ID, last_found_id=ID)
    assert caught.value.outdated


def test_losing_quorum_does_not_mark_the_known_cluster_as_replaced() -> None:
    """The members may regain their quorum at any moment."""
    with pytest.raises(NotFound, match="cannot read from any member: a: timeout") as caught:
        choose_cluster([], ["a: timeout"], current_id=ID, last_found_id=ID)
    assert not caught.value.outdated


@pytest.mark.parametrize(("failures", "errors"), [([], ""), (["b: y", "a: x"], "a: x; b: y")])
def test_a_failed_choice_carries_the_errors_of_the_members(
    failures: list[str], errors: str
) -> None:
    with pytest.raises(NotFound) as caught:
        choose_cluster([], failures, current_id=ID, last_found_id=ID)
    assert caught.value.connection_errors == errors
