"""A proxy that checks the members itself keeps its cluster without a member list, within limits.

`members_serve` is the result of those checks.  They may pass on a cluster that has been replaced.
"""

import pytest

from etcdmesos.mesos.tasks import TaskState
from tests.locator.fake_site import ADMIN_URL, FakeSite, member_url
from tests.locator.make import ID, OTHER_ID, listed


def checked_site():
    """Return a site whose finder has followed the scheduler to `ID`, which passes the checks."""
    site = FakeSite()
    site.announce(ID, 1, 2, 3, healthy=1)
    assert site.clusters_found(1) == [ID]
    site.finder.members_serve = True
    return site


def announce_voters(site, *numbers, **changes):
    site.announce(ID, *numbers, healthy=1, **changes)
    for number, member in zip(numbers, site.responses[ADMIN_URL]["members"], strict=True):
        entry = listed(number)
        member |= {"id": entry.id, "name": entry.name, "role": "voter"}
        member["peerURL"] = entry.peer_urls[0]


def urls_found(site):
    return list(site.finder.find().client_urls)


@pytest.mark.parametrize(("members_serve", "healthy"), [(True, 1), (True, 0), (False, 1)])
def test_a_newly_announced_cluster_replaces_the_known_one_at_once(members_serve, healthy):
    """The proxy has missed the reseed, and the former members still have a quorum."""
    site = checked_site()
    site.finder.members_serve = members_serve
    site.serve(OTHER_ID, 4, 5)
    site.announce(OTHER_ID, 4, 5, generation=2, healthy=healthy)
    assert site.clusters_found() == [OTHER_ID]


def test_the_known_cluster_is_not_used_while_its_announced_successor_is_out_of_reach():
    """Writes to the former members would be lost.  That holds without the scheduler, too."""
    site = checked_site()
    site.launch(4, 5, generation=2)
    site.announce(OTHER_ID, 4, 5, generation=2, healthy=1)
    assert site.clusters_found() == [None]
    del site.responses[ADMIN_URL]
    assert site.clusters_found() == [None]


def test_the_known_cluster_is_not_used_after_another_has_answered_at_its_addresses():
    """The checks pass again, but on the members of the other cluster."""
    site = checked_site()
    site.serve(OTHER_ID, 1, 2, 3)
    site.finder.members_serve = False
    assert site.clusters_found(1) == [None]
    site.finder.members_serve = True
    assert site.clusters_found() == [None]


def test_a_finder_without_checks_asks_the_members_although_the_scheduler_sees_no_quorum():
    """The scheduler may be the one that is cut off."""
    site = checked_site()
    site.finder.members_serve = None
    site.announce(ID, 1, 2, 3, healthy=0)
    assert site.clusters_found() == [ID]


def test_without_a_scheduler_failing_checks_make_the_finder_ask_the_members():
    site = checked_site()
    del site.responses[ADMIN_URL]
    site.stop(1, 2, 3)
    site.finder.members_serve = False
    assert site.clusters_found() == [None]


def test_a_member_that_was_announced_for_a_time_is_dropped_again():
    site = checked_site()
    announce_voters(site, 1, 2, 3, 4)
    assert member_url(4) in urls_found(site)
    announce_voters(site, 1, 2, 3)
    assert member_url(4) not in urls_found(site)


def test_a_returning_scheduler_is_checked_against_etcd_after_the_members_have_changed():
    """Member 4 has joined and left while the proxy could not reach the scheduler."""
    site = checked_site()
    del site.responses[ADMIN_URL]
    site.launch(4)
    site.serve(ID, 1, 2, 3, 4)
    site.clusters_found()
    assert member_url(4) in urls_found(site)
    site.launch(4, state=TaskState.KILLED)
    site.serve(ID, 1, 2, 3)
    announce_voters(site, 1, 2, 3)
    site.clusters_found(3)  # the scheduler is asked again within this time
    assert member_url(4) not in urls_found(site)


def test_an_announcement_without_voters_does_not_empty_the_cluster():
    site = checked_site()
    announce_voters(site, 1, 2, 3)
    urls = urls_found(site)
    for member in site.responses[ADMIN_URL]["members"]:
        member["role"] = "learner"
    assert urls_found(site) == urls


def test_a_restarted_proxy_finds_a_seed_at_a_remembered_address_although_its_checks_pass():
    """Member 1 became the seed of `OTHER_ID` with its task, so the master's tasks look the same."""
    site = checked_site()
    del site.responses[ADMIN_URL]
    site.master_is_up = False
    site.restart_finder()
    assert site.clusters_found(1) == [ID]
    site.finder.members_serve = True
    site.serve(OTHER_ID, 1)
    site.master_is_up = True
    assert None in site.clusters_found()


def test_a_reinstalled_cluster_is_found_although_the_master_lists_the_old_tasks_as_running():
    """The old framework has no scheduler, and its members are down."""

    class SiteWithOldFramework(FakeSite):
        old_frameworks = ()

        def frameworks(self, name):
            return [*self.old_frameworks, *super().frameworks(name)]

    site = SiteWithOldFramework()
    assert site.clusters_found(1) == [ID]
    site.framework_fields["active"] = False
    site.old_frameworks = site.frameworks("etcd-c")
    site.stop(1, 2, 3)
    site.tasks.clear()
    site.framework_fields = {"id": "fw-2"}
    site.launch(4, 5)
    site.serve(OTHER_ID, 4, 5)
    site.announce(OTHER_ID, 4, 5, framework_id="fw-2")
    assert site.clusters_found()[-1] == OTHER_ID


@pytest.mark.parametrize("leader_is_standby", [False, True])
def test_a_standby_leads_to_the_active_scheduler_without_the_master(leader_is_standby):
    """Two standbys that name each other are each asked once."""
    site = checked_site()
    site.master_is_up = False
    site.serve(OTHER_ID, 4)
    standby = {"role": "standby", "holder": "h, process 1, admin moved:23400"}
    site.announce(ID, 1, 2, 3, **standby)
    changes = standby if leader_is_standby else {}
    site.announce(OTHER_ID, 4, generation=2, at="http://moved:23400", **changes)
    assert site.clusters_found(1) == [ID if leader_is_standby else OTHER_ID]
