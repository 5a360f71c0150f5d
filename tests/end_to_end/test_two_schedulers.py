"""Several schedulers of one cluster, with real ZooKeeper: one acts, the others stand by."""

from __future__ import annotations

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
from tests.end_to_end.commands import ctl
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.json_api import put
from tests.end_to_end.schedulers import (
    SESSION,
    Scheduler,
    Stand,
    healthy,
    listed_voters,
    names,
    stand,
)
from tests.end_to_end.stand import get, until
from tests.support.free_ports import free_port
from tests.support.real_zookeeper import Line, line, shared, zookeeper

TAKEOVER = SESSION + 20.0
"""Seconds within which a standby must take over, however busy the machine is."""


def standing(here: Stand, url: str, session: float = SESSION, flags=()) -> Scheduler:
    """Start a scheduler that joins the election at the ZooKeeper `url`."""
    return here.scheduler(
        *flags,
        f"-zk-framework-persist={url}",
        f"-zk-session-timeout-seconds={session:g}",
        artifact_port=0,
    )


def waits(scheduler: Scheduler, holder: Scheduler) -> None:
    """Assert that `scheduler` is a standby that names `holder` and shows the stored members."""
    until(lambda: holder.admin in scheduler.stats()["why"], "it stands by")
    assert scheduler.stats()["role"] == "standby"
    until(lambda: names(scheduler) == names(holder), "it shows the record")
    assert get(scheduler.admin, "/livez")[0] == 200
    assert get(scheduler.admin, "/healthz")[0] == 500
    connection = http.client.HTTPConnection(scheduler.admin, timeout=60)
    connection.request("POST", "/reseed")
    answer = connection.getresponse()
    assert (answer.status, holder.admin in answer.read().decode()) == (409, True)
    connection.close()


def shows(scheduler: Scheduler, text: str) -> None:
    until(lambda: text in ctl(f"-admin={scheduler.admin}", "status"), f"status has {text}")


def takes_over(next_one: Scheduler, end: Callable[[], object]) -> None:
    """Call `end`, and assert that `next_one` takes over in time and reports a healthy cluster."""
    epoch = next_one.stats()["epoch"]
    end()
    began = time.monotonic()
    until(lambda: next_one.stats()["epoch"] > epoch, "the next one acts", pause=0.02)
    assert time.monotonic() - began < TAKEOVER
    healthy(next_one)


def test_a_standby_takes_over_from_a_killed_paused_or_cut_off_scheduler(tmp_path: Path) -> None:
    """The framework and the etcd processes are kept.

    The former active scheduler exits without changing anything.
    """
    with zookeeper(1, tmp_path / "zookeeper") as servers, stand(tmp_path) as here:
        url = servers.url("/made/if/missing")
        killed = standing(here, url)
        healthy(killed)
        paused = standing(here, url, flags=["-compare-interval=1h"])
        waits(paused, killed)
        shows(killed, f"({paused.admin}) has -compare-interval=3600 (active: 600)\n")
        framework, gang = here.frameworks(), names(killed)
        pids = here.etcds(*gang)
        takes_over(paused, killed.kill)
        shows(paused, f"({paused.admin}), version {VERSION}; no standby")

        with line(servers) as between:
            cut = standing(here, between.url("/made/if/missing"))
            waits(cut, paused)
            takes_over(cut, lambda: paused.signal(signal.SIGSTOP))
            assert here.etcds(*gang) == pids
            here.end_member(gang[0])
            until(lambda: gang[0] not in names(cut) and names(cut), "it is removed")
            healthy(cut)
            before = listed_voters(here, cut)
            paused.signal(signal.SIGCONT)
            assert paused.ended() == 1

            last = standing(here, url)
            waits(last, cut)
            takes_over(last, between.freeze)
            assert cut.ended() == 1
        assert listed_voters(here, last) == before == sorted(names(last))
        told = json.loads(get(last.admin, "/v1/events")[1])["events"]
        assert len({event["id"].partition("-")[0] for event in told}) == 4, "by each that led"
        assert [event["time"] for event in told] == sorted(event["time"] for event in told)
        assert told[0]["time"] < told[-1]["time"]
        assert here.etcds(*gang[1:]) == {name: pids[name] for name in gang[1:]}
        assert here.frameworks() == framework
        assert last.stats()["epoch"] == 4


@pytest.mark.ci
def test_an_applied_option_survives_a_failover_and_a_replacement(tmp_path: Path) -> None:
    """Both schedulers keep their old file.  etcd's default limit would refuse the large value."""
    old, new = tmp_path / "old.yaml", tmp_path / "new.yaml"
    old.write_text("cluster-size: 1\nauto-defrag: true\n")
    flags = (token_flag(tmp_path), f"-config={old}")
    with zookeeper(1, tmp_path / "zookeeper") as servers, stand(tmp_path) as here:
        first = standing(here, servers.url("/etcd"), flags=flags)
        healthy(first)
        second = standing(here, servers.url("/etcd"), flags=(*flags, "-cluster-size=3"))
        waits(second, first)

        new.write_text("cluster-size: 3\netcd-option: [no-such-option=1]\n")
        assert f"{new}:2: -etcd-option" in first.ctl("config", "apply", str(new), status=2)
        new.write_text("etcd-option: [max-request-bytes=5000000]\nfailover-timeout-seconds: 2d\n")
        assert "auto-defrag true -> false" in first.ctl("config", "apply", str(new))

        def failover_timeout() -> float:
            return json.loads(get(here.master, "/state")[1])["frameworks"][0]["failover_timeout"]

        until(lambda: failover_timeout() == 2 * 86400, "Mesos has the new failover timeout")
        takes_over(second, first.daemon.end)
        assert "configuration" in second.findings()
        second.ctl("replace", "etcd-1", "-wait")
        [member] = healthy(second, without=["etcd-1"])["members"]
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
    with zookeeper(1, tmp_path / "zookeeper") as servers, stand(tmp_path) as here:
        url = servers.url("/etcd")
        leader = standing(here, url)
        healthy(leader)
        framework, gang = here.frameworks(), names(leader)
        pids = here.etcds(*gang)
        others = [standing(here, url) for _ in range(2)]
        for standby in others:
            waits(standby, leader)
        while others:
            leader.kill()
            began = time.monotonic()
            until(lambda: "leader" in roles(others), "one of them acts", pause=0.02)
            assert time.monotonic() - began < TAKEOVER
            leader = others.pop(roles(others).index("leader"))
            for standby in others:
                waits(standby, leader)
            healthy(leader)
        assert leader.stats()["epoch"] == 3
        assert here.frameworks() == framework
        assert here.etcds(*gang) == pids


def roles(schedulers: list[Scheduler]) -> list[str]:
    """Return each scheduler's role, and assert that at most one is active."""
    told = [scheduler.stats()["role"] for scheduler in schedulers]
    assert told.count("leader") <= 1
    return told


@pytest.mark.long
def test_a_dead_member_is_replaced_only_after_zookeeper_returns(tmp_path: Path) -> None:
    """The scheduler is suspended during the outage, and then resumes without a restart."""
    with zookeeper(1, tmp_path / "zookeeper", tick_ms=1500) as servers, stand(tmp_path) as here:
        # The session must outlast a restart of ZooKeeper on a busy machine.
        scheduler = standing(here, servers.url("/etcd"), session=30.0)
        healthy(scheduler)
        lost, *stay = names(scheduler)
        pids = here.etcds(*stay)
        servers.servers[0].kill()
        here.end_member(lost)
        until(lambda: scheduler.stats()["role"] == "suspended", "it stops")
        assert names(scheduler) == [lost, *stay]
        assert get(scheduler.admin, "/healthz")[0] == 200
        without_zookeeper = get(scheduler.admin, "/metrics")[1]
        servers.start()
        until(lambda: lost not in names(scheduler) and names(scheduler), "it is removed")
        healthy(scheduler)
        assert here.etcds(*stay) == pids
        assert len(listed_voters(here, scheduler)) == 3
    assert_alerts(Job.unchanging(without_zookeeper, minutes=3), pages="EtcdNobodyActs")


AWAY = 60.0


@pytest.mark.long
def test_a_long_zookeeper_outage_stops_the_scheduler_but_not_etcd(tmp_path: Path) -> None:
    """The scheduler exits when its session expires.

    Its successor waits for ZooKeeper, and then replaces the dead member.
    """
    with zookeeper(1, tmp_path / "zookeeper") as servers, stand(tmp_path) as here:
        first = standing(here, servers.url("/etcd"))
        healthy(first)
        lost, *stay = names(first)
        urls = [m["clientURL"] for m in first.stats()["members"] if m["name"] in stay]
        pids = here.etcds(*stay)
        servers.servers[0].kill()
        here.end_member(lost)
        assert first.ended() == 1
        second = standing(here, servers.url("/etcd"))
        back = time.monotonic() + AWAY
        while time.monotonic() < back:
            assert get(urls[0].removeprefix("http://"), "/health")[0] == 200
            assert second.daemon.process.poll() is None
            time.sleep(1.0)
        assert second.stats()["role"] == "standby"
        assert here.etcds(*stay) == pids
        servers.start()
        until(lambda: lost not in names(second) and names(second), "it is removed")
        healthy(second)
        assert here.etcds(*stay) == pids


def test_a_scheduler_behind_published_ports_advertises_those_ports(tmp_path: Path) -> None:
    """As with a container, agents, Mesos, operators and the standby get only the host's address."""
    listens = free_port(), free_port()
    with closing(Line([("127.0.0.1", port) for port in listens])) as host, stand(tmp_path) as here:
        admin, artifacts = host.ports
        record = f"-zk-framework-persist={shared(1).url(f'/{tmp_path.name}')}"
        inside = here.scheduler(
            record,
            "-cluster-size=1",
            f"-admin-port={listens[0]}",
            f"-artifact-port={listens[1]}",
            "-advertise-address=localhost",
            f"-advertise-admin-port={admin}",
            f"-advertise-artifact-port={artifacts}",
        )
        inside.admin = f"localhost:{admin}"
        healthy(inside)
        state = json.loads(get(here.master, "/state")[1])
        assert [one["webui_url"] for one in state["frameworks"]] == [f"http://{inside.admin}"]
        other = here.scheduler(record, "-cluster-size=1", artifact_port=0)
        until(lambda: inside.admin in other.stats()["why"], "it stands by for that one")
        assert f"http://{inside.admin}/" in other.ctl("clusters")
