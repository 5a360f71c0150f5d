"""kube-apiserver and Patroni keep working through each event, and are never restarted."""

from pathlib import Path

import pytest

from tests.apps.apiserver import CONFIG_MAPS
from tests.apps.database import until
from tests.apps.kubernetes import PREFIX
from tests.end_to_end.credentials import user_flag
from tests.end_to_end.reseeds import suspended

pytestmark = pytest.mark.usefixtures("report")


@pytest.fixture
def assert_undisturbed(kubernetes, database):
    """Return a check that both applications work and that PostgreSQL did not fail over.

    It is for events in which etcd keeps its quorum.  Failsafe mode is off: it would hide an outage.
    """
    database.configure(failsafe_mode=False)
    before = database.state(), database.lock()

    def check():
        kubernetes.assert_working()
        database.assert_working()
        assert (database.state(), database.lock()) == before

    return check


def test_applications_survive_the_replacement_of_all_members(etcd, assert_undisturbed):
    """kube-apiserver and Patroni follow the cluster when none of its first addresses is left.

    `assert_undisturbed` checks that both work, and that PostgreSQL did not fail over.
    """
    for member in etcd.members():
        etcd.ctl("replace", member)
        etcd.wait_until_healthy(without=[member])
    assert_undisturbed()


def test_applications_survive_a_rolling_restart_of_etcd(etcd, assert_undisturbed):
    """kube-apiserver and Patroni work after the scheduler and every member have restarted.

    `assert_undisturbed` also checks that PostgreSQL did not fail over.
    """
    etcd.start().ctl("config", "set", "etcd-option=snapshot-count=4321")
    etcd.ctl("rollout", "start", "-wait")
    etcd.wait_until_healthy()
    for pid in etcd.etcd_pids().values():
        assert "--snapshot-count=4321" in Path(f"/proc/{pid}/cmdline").read_text()
    assert_undisturbed()


def test_applications_work_while_a_follower_is_cut_off(etcd, assert_undisturbed):
    """kube-apiserver and Patroni work while the fault lasts, and PostgreSQL does not fail over.

    Each member has a turn, so every connection is affected, whichever member a proxy chose for it.
    The scheduler is paused, so it repairs nothing.
    """
    members = list(etcd.members())
    for index, member in enumerate(members):
        etcd.make_leader(members[index - 1])
        with etcd.paused():
            with etcd.cut_off(member):
                assert_undisturbed()
            until(lambda: len(etcd.endpoints()) == etcd.size, f"{member} serves again")
    etcd.wait_until_healthy()


def test_applications_work_when_the_leaders_machine_vanishes(etcd, assert_undisturbed):
    """Each member becomes the leader, and its machine stops without closing any connection.

    kube-apiserver and Patroni work before the paused scheduler replaces the member, and PostgreSQL
    does not fail over.
    """
    for member in etcd.members():
        etcd.make_leader(member)
        with etcd.paused():
            etcd.vanish(member)
            assert_undisturbed()
        etcd.wait_until_healthy(without=[member])
    assert_undisturbed()


def test_one_deleted_kubernetes_object_is_restored_without_changing_others(
    etcd, kubernetes, assert_undisturbed
):
    """`app` returns as it was.  `app-2`, whose key has the same prefix, keeps a later change."""
    server = kubernetes.server
    server.create("app-2", "old")
    revision = server.create("app", "old")
    deleted = server.get(f"{CONFIG_MAPS}/app")
    server.request("DELETE", f"{CONFIG_MAPS}/app")
    changed = {"metadata": {"name": "app-2"}, "data": {"value": "new"}}
    server.request("PUT", f"{CONFIG_MAPS}/app-2", changed)
    neighbour = server.get(f"{CONFIG_MAPS}/app-2")

    login = [user_flag(etcd.folder)] if etcd.user else []
    etcd.ctl("restore", f"-key={PREFIX}app", f"-at={revision}", *etcd.tls.client_flags, *login)

    restored = server.get(f"{CONFIG_MAPS}/app")
    assert restored["metadata"].pop("resourceVersion") != deleted["metadata"].pop("resourceVersion")
    assert restored == deleted
    assert server.get(f"{CONFIG_MAPS}/app-2") == neighbour
    assert_undisturbed()


def force_reseed(etcd, kubernetes, outage_is_noticed):
    """Destroy the leader and a follower, and allow the reseed once Patroni has noticed."""
    before = etcd.wait_until_healthy()
    lost = [before["leader"], min(etcd.members().keys() - {before["leader"]})]
    with etcd.paused():
        etcd.destroy(*lost)
        until(outage_is_noticed, "Patroni reacts to the outage")
    after = etcd.wait_until_healthy(without=lost)
    report = after["reseeds"][-1]
    assert report["generation"] > before["generation"]
    kubernetes.allow_loss(report)


def test_applications_recover_after_a_reseed(etcd, kubernetes, database):
    """Two of three members are destroyed, and the reseed waits until PostgreSQL has no primary.

    Then kube-apiserver and Patroni both recover.
    """
    database.configure(failsafe_mode=False)
    force_reseed(etcd, kubernetes, lambda: not database.primaries())
    kubernetes.assert_working()
    database.assert_working()


def test_failsafe_mode_keeps_the_postgresql_primary_during_a_reseed(etcd, kubernetes, database):
    """With `failsafe_mode`, PostgreSQL keeps its primary even while etcd has no quorum.

    The reseed waits until Patroni has logged that it relies on this mode.
    """
    database.configure(failsafe_mode=True)
    database.assert_working()
    before, [primary] = database.state(), database.primaries()
    force_reseed(etcd, kubernetes, primary.will_log("leader because failsafe mode is enabled"))
    kubernetes.assert_working()
    database.assert_working()
    # The primary, the timeline and PostgreSQL's processes are unchanged.
    assert database.state() == before


def test_restoring_over_a_running_etcd_cluster_keeps_the_postgresql_primary(
    etcd, kubernetes, database
):
    """The backup predates a switchover and the ConfigMap `newer`, which Kubernetes forgets.

    -without-leased leaves out Patroni's old leader lock.  So the former primary stays a replica,
    even if it is the first to find the lock free.
    """
    database.configure(failsafe_mode=True)
    backup = etcd.back_up()
    kubernetes.server.create("newer")
    replica, primary = database.switch_over()
    database.assert_working()
    before = database.state()
    database.writes.report()  # leave out the switchover

    preview = etcd.ctl("restore", backup, "-over-living", "-without-leased", "-dry-run")
    assert "two holders for up to" in preview
    decided = replica.will_log("Cluster ID changed.*(following|promoted self)")
    # Freeze the primary's proxy, so that the replica sees the restored cluster first.
    with suspended(primary.proxy.daemon.process.pid):
        etcd.ctl("restore", backup, "-over-living", "-without-leased", "-wait")
        until(decided, "the replica has seen the restored cluster")

    kubernetes.allow_loss(etcd.wait_until_healthy()["restores"][-1])
    assert "newer" not in kubernetes.stored()
    kubernetes.assert_working()
    database.assert_working()
    assert database.state() == before
