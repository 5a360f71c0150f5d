"""Schedulers with TLS: another CA, the admin port, Mesos and ZooKeeper."""

import os
import signal
import time

import pytest

from etcdmesos import discovery
from tests.end_to_end.commands import CTL, ctl, execute
from tests.end_to_end.credentials import Certificates, token_flag
from tests.end_to_end.schedulers import member_names, running_stand, wait_until_healthy
from tests.end_to_end.stand import executor_process, until, version_status
from tests.support import real_zookeeper
from tests.support.tls_front import TlsFront, tls_front


@pytest.mark.long
def test_a_cluster_survives_the_loss_of_its_ca_key(tmp_path) -> None:
    """The members reject a scheduler with another CA, which does not treat them as dead.

    Once all members are stopped, they restart with their data under the new CA.
    """
    lost_ca, new_ca = (
        Certificates.create(tmp_path / name).scheduler_flags for name in ("lost", "new")
    )
    with running_stand(tmp_path) as stand:
        first = stand.start_scheduler(*lost_ca)
        before = wait_until_healthy(first)
        names = [member["name"] for member in before["members"]]
        pids = stand.etcd_pids(*names)
        first.kill()
        second = stand.start_scheduler(*new_ca, token_flag(tmp_path))
        second.wait_until_active()
        second.ctl("config", "set", "member-timeout=5", "reseed-timeout=5")

        def all_reject_scheduler() -> bool:
            return [finding["name"] for finding in second.stats()["findings"]] == 3 * ["no_access"]

        until(all_reject_scheduler, "every member rejects the scheduler")
        deadline = time.monotonic() + 12.0
        until(lambda: time.monotonic() > deadline, "both timeouts have passed")
        assert all_reject_scheduler()
        assert second.stats()["phase"] == "degraded"
        assert stand.etcd_pids(*names) == pids
        second.ctl("config", "unset", "member-timeout", "reseed-timeout")
        second.kill()
        third = stand.start_scheduler(*new_ca)
        until(lambda: len(third.stats()["findings"]) == 3, "the next scheduler is rejected too")
        for name in names:
            os.kill(executor_process(stand.folder, name), signal.SIGTERM)
        after = wait_until_healthy(third)
        assert [m["id"] for m in after["members"]] == [m["id"] for m in before["members"]]
        assert (after["cluster_id"], after["cluster_reseeds"]) == (before["cluster_id"], 0)


def test_admin_tls_serves_only_https_and_discovery_still_works(tmp_path) -> None:
    with running_stand(tmp_path) as stand:
        tls = Certificates.create(tmp_path / "tls")
        scheduler = stand.start_scheduler(*tls.scheduler_flags, "-admin-tls", token_flag(tmp_path))
        trust = f"-admin-ca-file={tls.files['ca_file']}"
        scheduler.ctl(trust, "wait", "healthy")
        until(
            lambda: (
                "Clients can write: 3 members up"
                in execute(CTL, *scheduler.access, trust, "status").stdout
            ),
            "the status is read over HTTPS",
        )
        assert "paused" in scheduler.ctl(trust, "pause", "-wait")
        host, _, port = scheduler.admin.partition(":")
        # A request over plain HTTP gets no response.
        assert version_status(host, int(port), None) is None
        discovered = discovery.discover(stand.master, "mycluster", **tls.files)
        assert len(discovered.voters) == 3


def test_a_scheduler_uses_mesos_and_zookeeper_over_tls(tmp_path) -> None:
    """TLS proxies stand in front of the Mesos master and ZooKeeper, each with its own CA.

    The scheduler heals the cluster through them, and ctl rejects ZooKeeper if it is given Mesos'
    CA.
    """
    (tmp_path / "mesos").mkdir()
    (tmp_path / "zk").mkdir()
    with (
        running_stand(tmp_path) as stand,
        tls_front(stand.master, tmp_path / "mesos") as mesos,
        tls_front(
            real_zookeeper.shared_servers(1).servers[0].address, tmp_path / "zk"
        ) as zookeeper,
    ):
        scheduler = stand.start_scheduler(
            f"-master=https://{mesos.address}",
            *_tls_flags("mesos", mesos),
            f"-zk-framework-persist=zk://{zookeeper.address}/{tmp_path.name}",
            *_tls_flags("zk", zookeeper),
        )
        first = wait_until_healthy(scheduler)["members"][0]["name"]
        stand.destroy_member(first)
        until(lambda: first not in member_names(scheduler), f"{first} is replaced")
        wait_until_healthy(scheduler)
        record = f"-admin=zk://{zookeeper.address}/{tmp_path.name}"
        assert "Clients can write: 3 members up" in ctl(
            record, "status", *_tls_flags("zk", zookeeper)
        )
        refusal = ctl(record, "status", *_tls_flags("zk", mesos), status=1)
        assert "its certificate is not trusted" in refusal


def _tls_flags(system: str, front: TlsFront) -> tuple[str, ...]:
    return (
        f"-{system}-ca-file={front.ca_file}",
        f"-{system}-cert-file={front.cert_file}",
        f"-{system}-key-file={front.key_file}",
    )
