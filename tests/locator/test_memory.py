"""A restarted finder uses the cluster that it remembers, but never instead of a successor."""

import pytest

from etcdmesos.locator.choice import NotFound
from etcdmesos.mesos.tasks import TaskState
from tests.locator.fake_site import ADMIN_URL, FakeSite
from tests.locator.make import ID, OTHER_ID


def site_after_restart(admin_urls=(), *, master_is_up=False):
    """Return a site without a scheduler, whose new finder remembers cluster ID."""
    site = FakeSite(admin_urls)
    site.announce(ID, 1, 2, 3)
    site.finder.find()
    site.restart_finder()
    del site.responses[ADMIN_URL]
    site.master_is_up = master_is_up
    return site


def reseed(site):
    site.launch(1, 2, state=TaskState.UNREACHABLE)
    site.serve(OTHER_ID, 3)


def restore(site):
    site.launch(1, 2, 3, state=TaskState.UNREACHABLE)
    site.launch(4, generation=2)
    site.serve(OTHER_ID, 4)


def reinstall(site):
    site.framework_fields["id"] = "fw-2"
    site.tasks.clear()
    site.launch(4)
    site.serve(OTHER_ID, 4)


@pytest.mark.parametrize(
    "scheduler",
    [{"role": "standby"}, {"knows_cluster": False}, {"framework_name": "staging"}],
    ids=["standby", "lost record", "other framework"],
)
def test_the_remembered_cluster_is_used_before_and_after_the_master_returns(scheduler):
    """The restarted finder remembers cluster `ID`, and the master is down at first.

    The scheduler announces another cluster, but is not to be trusted.  `clusters_found` returns the
    distinct results of 100 s of lookups.
    """
    site = site_after_restart()
    site.stop(1)
    site.announce(OTHER_ID, 7, framework_id="fw-2", **scheduler)
    assert site.clusters_found() == [ID]
    site.master_is_up = True
    assert site.clusters_found() == [ID]


def test_a_new_master_that_lists_no_frameworks_yet_changes_nothing():
    """The restarted finder remembers cluster `ID`.

    Renaming the framework hides it at the master.
    """
    site = site_after_restart(master_is_up=True)
    memory = site.finder.memory
    site.framework_fields["name"] = "not registered again yet"
    assert site.clusters_found() == [ID]
    assert site.finder.memory == memory


@pytest.mark.parametrize("replace", [reseed, restore, reinstall])
def test_a_successor_at_the_master_wins_although_the_former_members_serve(replace):
    """The restarted finder remembers cluster `ID`, whose members 1 and 2 still respond.

    `replace` starts `OTHER_ID`, and updates the master's tasks.  The lookups fail (None) and then
    return the successor, but never `ID`.
    """
    site = site_after_restart(master_is_up=True)
    replace(site)
    assert site.clusters_found() == [None, OTHER_ID]


@pytest.mark.parametrize("replace", [restore, reinstall])
def test_clients_must_leave_as_soon_as_the_returning_master_lists_a_successor(replace):
    """The restarted finder uses the remembered cluster `ID` while the master is down.

    `replace` adds the task of a successor, member 4, which does not even respond.  `outdated` makes
    clients leave.
    """
    site = site_after_restart()
    replace(site)
    site.stop(4)
    assert site.clusters_found() == [ID]
    site.master_is_up = True
    site.now += 30  # the next read of the master is due
    with pytest.raises(NotFound, match="may have been replaced") as caught:
        site.finder.find()
    assert caught.value.outdated
    assert site.finder.memory is None


@pytest.mark.parametrize("phase", ["restoring", "healthy"])
def test_announcing_a_successor_erases_the_remembered_cluster_even_if_it_is_never_reached(phase):
    """The finder remembers cluster `ID`, which still serves, and the master is down.

    The scheduler announces a restore or a new cluster.  Lookups fail (None) from then on, even
    after a restart without the scheduler.
    """
    site = site_after_restart()
    site.announce(ID if phase == "restoring" else OTHER_ID, 1, 4, generation=2, phase=phase)
    assert site.clusters_found() == [None]
    del site.responses[ADMIN_URL]
    site.restart_finder()
    assert site.clusters_found() == [None]


@pytest.mark.parametrize(
    ("admin_urls", "results"), [((), [None]), ((ADMIN_URL,), [None, OTHER_ID])]
)
def test_without_the_master_a_reinstalled_scheduler_is_followed_only_at_a_configured_url(
    admin_urls, results
):
    """The finder remembers cluster `ID` of framework fw-1, and its scheduler's address.

    A scheduler of fw-2 at that address makes the finder forget both, so lookups fail (None) unless
    the address is configured.
    """
    site = site_after_restart(admin_urls)
    reinstall(site)
    site.announce(OTHER_ID, 4, framework_id="fw-2")
    assert site.clusters_found() == results


@pytest.mark.parametrize("numbers", [(3,), (1, 2, 3)])
def test_another_cluster_on_a_remembered_port_makes_the_finder_wait_for_the_master(numbers):
    """The finder remembers members 1 to 3 of cluster `ID`, and the master is down.

    A member that responds for another cluster may be a successor's seed, so every lookup fails
    (None).
    """
    site = site_after_restart()
    site.serve(OTHER_ID, *numbers)
    assert site.clusters_found() == [None]


def test_a_restarted_finder_does_not_return_to_a_former_cluster():
    """The finder remembers `OTHER_ID`, of generation 2, across its restart.

    The scheduler then reports `ID`, of generation 1, but is still "recovering", so its record may
    be outdated.
    """
    site = FakeSite()
    site.serve(OTHER_ID, 4)
    site.announce(OTHER_ID, 4, generation=2)
    site.finder.find()
    site.restart_finder()
    site.announce(ID, 1, 2, 3, phase="recovering")
    assert site.clusters_found() == [OTHER_ID]


def test_once_the_master_has_confirmed_the_memory_an_unverified_seed_gets_no_clients():
    """`reseed` makes member 3 a one-member cluster, while the tasks of 1 and 2 are unreachable.

    No scheduler says that this seed is verified, so every lookup fails (None).
    """
    site = site_after_restart(master_is_up=True)
    assert site.clusters_found() == [ID]
    site.stop(1, 2)
    reseed(site)
    assert site.clusters_found() == [None]
