"""A finder stays with its own framework, and follows that framework's current cluster."""

import pytest

from etcdmesos.locator.hints import SEED_WAIT_SECONDS
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.proxy.lookup import look_up
from etcdmesos.proxy.model import ClusterNotFound
from etcdmesos.statemachine.step import TimerFired
from tests.locator.fake_site import ADMIN_URL, FakeSite
from tests.locator.make import ID, OTHER_ID
from tests.proxy.driver import STATIC_FRONT, ProxyDriver


@pytest.mark.parametrize("master_is_up", [True, False])
@pytest.mark.parametrize("name", ["staging", "etcd-c"], ids=["other name", "other Mesos"])
def test_another_framework_at_the_schedulers_address_is_ignored(name, master_is_up):
    """Another framework's scheduler takes over the address, and announces its own cluster.

    It reports another name, or the same name with another framework ID.  `clusters_found`
    returns the distinct results of 100 s of lookups.
    """
    site = FakeSite(admin_urls=(ADMIN_URL,))
    site.announce(ID, 1, 2, 3)
    assert site.clusters_found() == [ID]
    site.master_is_up = master_is_up
    site.serve(OTHER_ID, 7)
    site.announce(OTHER_ID, 7, framework_name=name, framework_id="fw-2")
    assert site.clusters_found() == [ID]
    assert "is the scheduler of" in site.finder.scheduler_failure

    # The cluster's own scheduler returns at another address.
    site.master_is_up = True
    site.framework_fields["webui_url"] = "http://moved:23400"
    site.announce(ID, 1, 2, 3, at="http://moved:23400")
    assert site.clusters_found() == [ID]
    assert site.finder.scheduler_failure == ""


@pytest.mark.parametrize("admin_urls", [(), (ADMIN_URL,)])
@pytest.mark.parametrize("name", ["staging", "etcd-c"], ids=["other name", "other Mesos"])
def test_the_first_lookup_ignores_a_scheduler_that_belongs_to_another_framework(name, admin_urls):
    """The master lists framework fw-1, named "etcd-c", whose members 1 to 3 serve cluster `ID`.

    At its scheduler's address, fw-2 announces member 7 as `OTHER_ID`, which no lookup may return.
    """
    site = FakeSite(admin_urls)
    site.serve(OTHER_ID, 7)
    site.announce(OTHER_ID, 7, framework_name=name, framework_id="fw-2")
    assert site.clusters_found() == [ID]


def test_the_finder_uses_configured_scheduler_urls_while_the_mesos_master_is_down():
    site = FakeSite((ADMIN_URL,))
    site.master_is_up = False
    site.announce(ID, 1, 2, 3)
    assert site.clusters_found() == [ID]


@pytest.mark.parametrize(("configured_name", "result"), [("etcd-c", ID), ("production", None)])
def test_the_finder_takes_the_framework_name_from_the_scheduler_unless_one_is_configured(
    configured_name, result
):
    """The framework is named "custom".

    "etcd-c" is the default name, so it counts as not set.  With another name, all lookups fail
    (None).  The finder saves no memory of a name that it has adopted.
    """
    site = FakeSite((ADMIN_URL,), configured_name)
    site.framework_fields["name"] = "custom"
    site.announce(ID, 1, 2, 3, framework_name="custom")
    assert site.clusters_found() == [result]
    site.restart_finder()
    assert site.clusters_found() == [result]
    assert site.finder.memory is None


def test_the_finder_does_not_switch_frameworks_while_the_mesos_master_recovers():
    """The master does not list the wanted framework yet, and another's scheduler has its address.

    The lookups must fail (None) until the framework of cluster `ID` is listed again.
    """
    site = FakeSite((ADMIN_URL,))
    site.framework_fields["name"] = "not registered again yet"
    site.serve(OTHER_ID, 7)
    site.announce(OTHER_ID, 7, framework_name="staging", framework_id="fw-2")
    assert site.clusters_found() == [None]
    site.framework_fields.clear()  # restores the framework's name
    assert site.clusters_found()[-1] == ID


def test_the_finder_switches_to_the_new_cluster_after_the_framework_is_reinstalled():
    """The new framework, fw-2, reuses the addresses and starts again at generation 1, below 5.

    Lookups fail (None) until the master has shown the new framework ID.
    """
    site = FakeSite()
    site.announce(ID, 1, 2, 3, generation=5)
    assert site.clusters_found() == [ID]
    site.framework_fields["id"] = "fw-2"
    site.launch(1, 2, 3)
    site.serve(OTHER_ID, 1, 2, 3)
    site.announce(OTHER_ID, 1, 2, 3, framework_id="fw-2")
    assert site.clusters_found() == [None, OTHER_ID]


def test_the_cluster_is_found_even_if_the_scheduler_does_not_know_the_cluster_id():
    """The scheduler responds, but has no record.  The master's tasks still lead to cluster `ID`."""
    site = FakeSite()
    site.announce("", framework_id="", knows_cluster=False)
    assert site.clusters_found() == [ID]
    assert site.finder.scheduler_failure == ""


def test_the_finder_keeps_the_newer_cluster_if_the_scheduler_reports_an_older_one():
    """`OTHER_ID` is of generation 2.

    The scheduler then reports `ID`, of generation 1.  It is still "recovering", so its record may
    be outdated, and every lookup stays with `OTHER_ID`.
    """
    site = FakeSite()
    site.serve(OTHER_ID, 4)
    site.announce(OTHER_ID, 4, generation=2)
    assert site.clusters_found() == [OTHER_ID]
    site.announce(ID, 1, 2, 3, phase="recovering", healthy=1)
    assert site.clusters_found() == [OTHER_ID]


def test_the_finder_returns_to_an_older_cluster_that_serves_during_an_alarm():
    """`OTHER_ID` is of generation 2.

    The scheduler then reports `ID`, of generation 1.  An older cluster counts once the scheduler
    sees it serve, and having a leader is enough for that.
    """
    site = FakeSite()
    site.serve(OTHER_ID, 4)
    site.announce(OTHER_ID, 4, generation=2)
    assert site.clusters_found() == [OTHER_ID]
    site.announce(ID, 1, 2, 3, healthy=0, leader="etcd-1")
    assert site.clusters_found() == [ID]


def test_the_finder_ignores_a_cluster_id_that_the_scheduler_has_retracted():
    """The scheduler announces `OTHER_ID`, whose member does not respond, so lookups fail (None).

    Once the scheduler reports that it knows no cluster, the master's tasks lead to `ID`.
    """
    site = FakeSite()
    site.announce(OTHER_ID, 7)
    assert site.clusters_found() == [None]
    site.announce(OTHER_ID, 7, knows_cluster=False)
    assert site.clusters_found() == [None, ID]


def test_without_a_scheduler_a_reseeded_cluster_is_used_once_it_has_a_second_member():
    """Member 1 of cluster `ID` becomes the seed of `OTHER_ID`, and may still be abandoned.

    The scheduler adds a second member only to a verified seed.  A result of None is a failed
    lookup.
    """
    site = FakeSite()
    assert site.clusters_found() == [ID]
    assert "connection refused" in site.finder.scheduler_failure
    site.stop(2, 3)
    site.serve(OTHER_ID, 1)
    assert site.clusters_found() == [None]
    site.launch(4, generation=2)
    site.serve(OTHER_ID, 1, 4)
    assert site.clusters_found(11)[-1] == OTHER_ID  # the master is read every 10 s

    # The former members form a quorum again, while the new cluster is down.
    site.stop(1, 4)
    del site.tasks[4]
    site.serve(ID, 2, 3)
    assert site.clusters_found() == [None]


def test_the_finder_switches_to_a_reseeded_cluster_even_if_the_old_one_still_serves():
    """No scheduler responds, but the master lists two tasks of a later generation.

    The lookups return cluster `ID` until the next read of the master, and `OTHER_ID` from then on.
    """
    site = FakeSite()
    assert site.clusters_found() == [ID]
    site.launch(4, 5, generation=2)
    site.serve(OTHER_ID, 4, 5)
    assert site.clusters_found() == [ID, OTHER_ID]


@pytest.mark.parametrize(("connected", "result"), [(True, OTHER_ID), (False, None)])
def test_the_finder_waits_before_switching_to_a_new_single_member_cluster(connected, result):
    """Member 1 becomes the seed of `OTHER_ID`, and the finder cannot reach the scheduler.

    The seed counts as verified after `SEED_WAIT_SECONDS`, but only if the master shows a connected
    scheduler.  A result of None is a failed lookup.
    """
    site = FakeSite()
    assert site.clusters_found() == [ID]
    site.stop(2, 3)
    site.launch(2, 3, state=TaskState.KILLED)
    site.serve(OTHER_ID, 1)
    site.framework_fields["active"] = connected
    assert site.clusters_found(SEED_WAIT_SECONDS) == [None]
    assert site.clusters_found(11)[-1] == result  # the master is read every 10 s


@pytest.mark.parametrize("master_is_up", [True, False])
def test_the_finder_ignores_another_cluster_that_reuses_the_members_ports(master_is_up):
    """The tasks of cluster `ID` are gone, and `OTHER_ID` responds at their addresses.

    Nothing ties that cluster to the framework, so every lookup fails (None).
    """
    site = FakeSite()
    assert site.clusters_found() == [ID]
    site.master_is_up = master_is_up
    site.tasks.clear()
    site.serve(OTHER_ID, 1, 2, 3)
    assert site.clusters_found() == [None]


def test_a_drain_notice_reaches_the_proxy_even_if_no_member_answers_the_lookup():
    """The scheduler reports its first member as draining, and all three members have stopped.

    The failed lookup must still carry that advice to the proxy's controller.
    """
    site, driver = FakeSite(), ProxyDriver(STATIC_FRONT)
    site.announce(ID, 1, 2, 3)
    site.responses[ADMIN_URL]["members"][0] |= {"id": "1", "draining": True}
    site.stop(1, 2, 3)
    result = look_up(site.finder)
    assert isinstance(result, ClusterNotFound)
    driver.send_event(TimerFired())
    driver.send_event(result)
    assert driver.model.advice.draining == {"1"}
