"""Several schedulers of one cluster, with real ZooKeeper: one acts, the others stand by."""

import http.client
import json
import signal
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from etcdmesos.version import VERSION
from tests.alerts.prometheus import Job, assert_alerts
from tests.end_to_end.clusters import running_cluster
from tests.end_to_end.commands import ctl
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.json_api import put
from tests.end_to_end.schedulers import (
    SESSION_SECONDS,
    SchedulerProcess,
    Stand,
    listed_voters,
    member_names,
    running_stand,
    wait_until_healthy,
)
from tests.end_to_end.stand import get, until
from tests.support.free_ports import free_port
from tests.support.real_zookeeper import Line, line, shared_servers, zookeeper

MAX_TAKEOVER_SECONDS = SESSION_SECONDS + 20.0
"""Seconds within which a standby must take over, however busy the machine is."""


def join_election(
    stand: Stand, url: str, session: float = SESSION_SECONDS, flags=()
) -> SchedulerProcess:
    """Start a scheduler that joins the election at the ZooKeeper `url`."""
    return stand.start_scheduler(
        *flags,
        f"-zk-framework-persist={url}",
        f"-zk-session-timeout-seconds={session:g}",
        artifact_port=0,
    )


def assert_is_standby(scheduler: SchedulerProcess, holder: SchedulerProcess) -> None:
    """Assert that `scheduler` is a standby that names `holder` and shows the stored members."""
    until(lambda: holder.admin in scheduler.stats()["why"], "the scheduler is a standby")
    assert scheduler.stats()["role"] == "standby"
    until(lambda: member_names(scheduler) == member_names(holder), "the standby shows the members")
    assert get(scheduler.admin, "/livez")[0] == 200
    assert get(scheduler.admin, "/healthz")[0] == 500
    connection = http.client.HTTPConnection(scheduler.admin, timeout=60)
    connection.request("POST", "/reseed")
    response = connection.getresponse()
    assert (response.status, holder.admin in response.read().decode()) == (409, True)
    connection.close()


def wait_for_status(scheduler: SchedulerProcess, text: str) -> None:
    until(lambda: text in ctl(f"-admin={scheduler.admin}", "status"), f"status has {text}")


def assert_takes_over(standby: SchedulerProcess, fault: Callable[[], object]) -> None:
    """Call `fault`, and assert that `standby` takes over in time and reports a healthy cluster."""
    epoch = standby.stats()["epoch"]
    fault()
    began = time.monotonic()
    until(lambda: standby.stats()["epoch"] > epoch, "the standby takes over", pause=0.02)
    assert time.monotonic() - began < MAX_TAKEOVER_SECONDS
    wait_until_healthy(standby)


def test_a_standby_takes_over_from_a_killed_paused_or_cut_off_scheduler(tmp_path: Path) -> None:
    """Four schedulers are active in turn, and the first three are named after their fault.

    The framework and the etcd processes are kept.  A former active scheduler exits without changing
    anything.
    """
    with zookeeper(1, tmp_path / "zookeeper") as servers, running_stand(tmp_path) as stand:
        url = servers.url("/made/if/missing")
        killed = join_election(stand, url)
        wait_until_healthy(killed)
        paused = join_election(stand, url, flags=["-certificate-domain=example.org"])
        assert_is_standby(paused, killed)
        wait_for_status(
            killed, f"({paused.admin}) has -certificate-domain=example.org (active: not set)\n"
        )
        framework, members = stand.framework_ids(), member_names(killed)
        pids = stand.etcd_pids(*members)
        assert_takes_over(paused, killed.kill)
        wait_for_status(paused, f"({paused.admin}), version {VERSION}; no standby")

        # `link` is a TCP proxy to ZooKeeper, which `freeze` makes silent.
        with line(servers) as link:
            cut_off = join_election(stand, link.url("/made/if/missing"))
            assert_is_standby(cut_off, paused)
            assert_takes_over(cut_off, lambda: paused.signal(signal.SIGSTOP))
            assert stand.etcd_pids(*members) == pids
            stand.destroy_member(members[0])
            until(
                lambda: members[0] not in member_names(cut_off) and member_names(cut_off),
                "the member is removed",
            )
            wait_until_healthy(cut_off)
            before = listed_voters(stand, cut_off)
            paused.signal(signal.SIGCONT)
            assert paused.wait_for_exit() == 1

            last = join_election(stand, url)
            assert_is_standby(last, cut_off)
            assert_takes_over(last, link.freeze)
            assert cut_off.wait_for_exit() == 1
        assert listed_voters(stand, last) == before == sorted(member_names(last))
        events = json.loads(get(last.admin, "/v1/events")[1])["events"]
        assert len({event["id"].partition("-")[0] for event in events}) == 4, (
            "each active scheduler has added events"
        )
        assert [event["time"] for event in events] == sorted(event["time"] for event in events)
        assert events[0]["time"] < events[-1]["time"]
        assert stand.etcd_pids(*members[1:]) == {name: pids[name] for name in members[1:]}
        assert stand.framework_ids() == framework
        # Each active scheduler raises the epoch by one.
        assert last.stats()["epoch"] == 4


@pytest.mark.ci
def test_an_applied_option_survives_a_failover_and_a_replacement(tmp_path: Path) -> None:
    """`config apply` changes the settings, while both schedulers keep their old file and flags.

    The standby takes over, and launches a replacement with the applied max-request-bytes.  etcd's
    default limit would reject the large value.
    """
    old, new = tmp_path / "old.yaml", tmp_path / "new.yaml"
    old.write_text("cluster-size: 1\nauto-defrag: true\n")
    flags = (token_flag(tmp_path), f"-config={old}")
    with zookeeper(1, tmp_path / "zookeeper") as servers, running_stand(tmp_path) as stand:
        first = join_election(stand, servers.url("/etcd"), flags=flags)
        wait_until_healthy(first)
        second = join_election(stand, servers.url("/etcd"), flags=(*flags, "-cluster-size=3"))
        assert_is_standby(second, first)

        new.write_text("cluster-size: 3\netcd-option: [no-such-option=1]\n")
        assert f"{new}:2: -etcd-option" in first.ctl("config", "apply", str(new), status=2)
        option = "etcd-option: [max-request-bytes=5000000]"
        new.write_text(f"cluster-size: 1\n{option}\nfailover-timeout-seconds: 2d\n")
        assert "auto-defrag true -> false" in first.ctl("config", "apply", str(new))

        def failover_timeout() -> float:
            return json.loads(get(stand.master, "/state")[1])["frameworks"][0]["failover_timeout"]

        until(lambda: failover_timeout() == 2 * 86400, "Mesos has the new failover timeout")
        assert_takes_over(second, first.daemon.end)
        # This finding says that the scheduler's own flags differ from the applied settings.
        assert "configuration" in second.findings()
        second.ctl("replace", "etcd-1", "-wait")
        [member] = wait_until_healthy(second, without=["etcd-1"])["members"]
        assert put(member["clientURL"], "large", "x" * 1_900_000)
        [finding] = (f for f in second.stats()["findings"] if f["name"] == "configuration")
        assert "config set cluster-size=3" in finding["text"]  # this scheduler's flag is overridden
        assert failover_timeout() == 2 * 86400
        assert "etcd-option none -> max-request-bytes=5000000" in second.ctl("events")

        too_large = second.ctl("config", "set", "sandbox-mem-limit=900GB", "-dry-run")
        assert "no agent has room to update the members (etcd-2 needs mem" in too_large
        assert "no agent has room" not in second.ctl("config", "set", "member-timeout=2m")
        assert "set-config: applied the settings: member-timeout" in second.ctl("events")
        assert failover_timeout() == 2 * 86400


@pytest.mark.long
def test_exactly_one_of_two_standbys_takes_over(tmp_path: Path) -> None:
    """The active scheduler is killed twice, and no member is restarted."""
    with zookeeper(1, tmp_path / "zookeeper") as servers, running_stand(tmp_path) as stand:
        url = servers.url("/etcd")
        leader = join_election(stand, url)
        wait_until_healthy(leader)
        framework, members = stand.framework_ids(), member_names(leader)
        pids = stand.etcd_pids(*members)
        others = [join_election(stand, url) for _ in range(2)]
        for standby in others:
            assert_is_standby(standby, leader)
        while others:
            leader.kill()
            began = time.monotonic()
            # `roles` asserts on every call that at most one scheduler is active.
            until(lambda: "leader" in roles(others), "a standby takes over", pause=0.02)
            assert time.monotonic() - began < MAX_TAKEOVER_SECONDS
            leader = others.pop(roles(others).index("leader"))
            for standby in others:
                assert_is_standby(standby, leader)
            wait_until_healthy(leader)
        # Each active scheduler raises the epoch by one.
        assert leader.stats()["epoch"] == 3
        assert stand.framework_ids() == framework
        assert stand.etcd_pids(*members) == pids


def roles(schedulers: list[SchedulerProcess]) -> list[str]:
    """Return each scheduler's role, and assert that at most one is active."""
    reported = [scheduler.stats()["role"] for scheduler in schedulers]
    assert reported.count("leader") <= 1
    return reported


@pytest.mark.long
def test_a_dead_member_is_replaced_only_after_zookeeper_returns(tmp_path: Path) -> None:
    """Without ZooKeeper, the scheduler has the role "suspended" and changes nothing.

    Its session survives the outage, so it resumes without a restart.
    """
    with (
        zookeeper(1, tmp_path / "zookeeper", tick_ms=1500) as servers,
        running_stand(tmp_path) as stand,
    ):
        # The session must outlast a restart of ZooKeeper on a busy machine.
        scheduler = join_election(stand, servers.url("/etcd"), session=30.0)
        wait_until_healthy(scheduler)
        lost, *survivors = member_names(scheduler)
        pids = stand.etcd_pids(*survivors)
        servers.servers[0].kill()
        stand.destroy_member(lost)
        until(lambda: scheduler.stats()["role"] == "suspended", "the scheduler is suspended")
        assert member_names(scheduler) == [lost, *survivors]
        assert get(scheduler.admin, "/healthz")[0] == 200
        without_zookeeper = get(scheduler.admin, "/metrics")[1]
        servers.start()
        until(
            lambda: lost not in member_names(scheduler) and member_names(scheduler),
            "the member is removed",
        )
        wait_until_healthy(scheduler)
        assert stand.etcd_pids(*survivors) == pids
        assert len(listed_voters(stand, scheduler)) == 3
    # Three minutes of the metrics from the outage raise exactly this alert in Prometheus.
    assert_alerts(Job.unchanging(without_zookeeper, minutes=3), pages="EtcdNobodyActs")


OUTAGE_SECONDS = 60.0


@pytest.mark.long
def test_a_long_zookeeper_outage_stops_the_scheduler_but_not_etcd(tmp_path: Path) -> None:
    """The scheduler exits when its session expires.

    Its successor waits for ZooKeeper, and then replaces the dead member.
    """
    with zookeeper(1, tmp_path / "zookeeper") as servers, running_stand(tmp_path) as stand:
        first = join_election(stand, servers.url("/etcd"))
        wait_until_healthy(first)
        lost, *survivors = member_names(first)
        urls = [m["clientURL"] for m in first.stats()["members"] if m["name"] in survivors]
        pids = stand.etcd_pids(*survivors)
        servers.servers[0].kill()
        stand.destroy_member(lost)
        assert first.wait_for_exit() == 1
        second = join_election(stand, servers.url("/etcd"))
        outage_end = time.monotonic() + OUTAGE_SECONDS
        while time.monotonic() < outage_end:
            assert get(urls[0].removeprefix("http://"), "/health")[0] == 200
            assert second.daemon.process.poll() is None
            time.sleep(1.0)
        assert second.stats()["role"] == "standby"
        assert stand.etcd_pids(*survivors) == pids
        servers.start()
        until(
            lambda: lost not in member_names(second) and member_names(second),
            "the member is removed",
        )
        wait_until_healthy(second)
        assert stand.etcd_pids(*survivors) == pids


def test_planned_work_waits_for_the_proxies_only_after_a_takeover_at_another_address(
    tmp_path: Path,
) -> None:
    with running_cluster(tmp_path) as cluster:
        cluster.start()
        assert "proxies" not in cluster.ctl("move-leader", "-wait")
        cluster.restart_scheduler(f"-admin-port={(port := free_port())}")
        cluster.scheduler.admin = f"{cluster.scheduler.admin.partition(':')[0]}:{port}"
        cluster.wait_until_healthy()
        assert "once the proxies have found this scheduler" in cluster.ctl("move-leader")
        assert cluster.stats()["leader_transfer_in_seconds"] is not None


def test_a_scheduler_behind_published_ports_advertises_those_ports(tmp_path: Path) -> None:
    """Agents, Mesos, operators and the standby get only the host's address, as with a container."""
    listen_ports = free_port(), free_port()
    # `host` forwards two other ports to `listen_ports`, as a container's host does.
    with (
        closing(Line([("127.0.0.1", port) for port in listen_ports])) as host,
        running_stand(tmp_path) as stand,
    ):
        admin, artifacts = host.ports
        record = f"-zk-framework-persist={shared_servers(1).url(f'/{tmp_path.name}')}"
        published = stand.start_scheduler(
            record,
            "-cluster-size=1",
            f"-admin-port={listen_ports[0]}",
            f"-artifact-port={listen_ports[1]}",
            "-advertise-address=localhost",
            f"-advertise-admin-port={admin}",
            f"-advertise-artifact-port={artifacts}",
        )
        published.admin = f"localhost:{admin}"
        wait_until_healthy(published)
        state = json.loads(get(stand.master, "/state")[1])
        assert [framework["webui_url"] for framework in state["frameworks"]] == [
            f"http://{published.admin}"
        ]
        other = stand.start_scheduler(record, "-cluster-size=1", artifact_port=0)
        until(lambda: published.admin in other.stats()["why"], "the standby names the address")
        assert f"http://{published.admin}/" in other.ctl("clusters")
