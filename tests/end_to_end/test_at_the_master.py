"""The scheduler works with a real Mesos master's users, principals and ACLs."""

from __future__ import annotations

import getpass
import json
from pathlib import Path

import pytest

from etcdmesos import discovery
from tests.end_to_end.commands import ctl
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.schedulers import healthy, stand_on_master
from tests.end_to_end.stand import get, until
from tests.support.fetching import PROJECT
from tests.support.real_mesos import mesos, needed
from tests.support.waiting import LIMIT

pytestmark = needed

GANG = ("etcd-1", "etcd-2", "etcd-3")


def principals(master: str) -> list[str]:
    return [f.get("principal", "") for f in json.loads(get(master, "/state")[1])["frameworks"]]


def test_a_wrong_mesos_user_can_be_corrected_by_a_restart(tmp_path: Path) -> None:
    """Mesos never changes a framework's user, so each launch names the user itself."""
    with mesos(tmp_path) as real, stand_on_master(tmp_path, real.master.address) as here:
        first = here.scheduler("-mesos-user=nosuch")
        until(lambda: "-mesos-user must name an account" in first.stats()["why"], "it is said")
        first.kill()
        healthy(here.scheduler(f"-mesos-user={getpass.getuser()}"))


def test_a_running_cluster_gets_a_principal_without_restarting_members(tmp_path: Path) -> None:
    """Mesos rejects the new principal, so the scheduler continues without it.

    It takes effect once the master restarts while the agents are down, and the master may then
    require it.
    """
    credentials, secret = tmp_path / "credentials.json", tmp_path / "secret"
    known = [{"principal": "etcd", "secret": "hush"}]
    credentials.write_text(json.dumps({"credentials": known}))
    secret.write_text("hush")
    named = (
        "-mesos-authentication-principal=etcd",
        f"-mesos-authentication-secret-file={secret}",
    )
    with mesos(tmp_path) as real, stand_on_master(tmp_path, real.master.address) as here:
        first = here.scheduler()
        healthy(first)
        etcds = here.etcds(*GANG)
        first.kill()
        second = here.scheduler(*named)
        healthy(second)
        assert second.findings() == ["principal"]
        for agent in real.agents:
            agent.kill()
        real.master.kill()
        real.master.flags |= {
            "authenticate_http_frameworks": "true",
            "http_framework_authenticators": "basic",
            "credentials": str(credentials),
        }
        real.master.start()
        until(lambda: principals(here.master) == ["etcd"], "it counts")
        for agent in real.agents:
            agent.start()
        healthy(second)
        until(lambda: second.findings() == [], "every agent is back, and nothing else is wrong")
        assert here.etcds(*GANG) == etcds


def only_what_the_manual_names() -> str:
    """Return ACLs that allow only what the scheduler (`etcd`) and an application (`shop`) need."""
    anything, role = {"type": "ANY"}, {"values": ["infra/etcd"]}
    scheduler = {
        "register_frameworks": {"roles": role},
        "run_tasks": {"users": {"values": [getpass.getuser()]}},
        "view_frameworks": {"users": anything},
        "view_tasks": {"users": anything},
        "get_maintenance_schedules": {"machines": anything},
        "reserve_resources": {"roles": role},
        "unreserve_resources": {"reserver_principals": anything},
        "create_volumes": {"roles": role},
        "destroy_volumes": {"creator_principals": anything},
    }
    manual = (PROJECT / "docs/guide/mesos.md").read_text()
    assert [name for name in scheduler if f"`{name}`" not in manual] == []
    acls = {name: [{"principals": {"values": ["etcd"]}, **of}] for name, of in scheduler.items()}
    for name in ("view_frameworks", "view_tasks"):
        acls[name].append({"principals": {"values": ["shop"]}, "users": anything})
    acls["register_agents"] = [{"principals": anything, "agents": anything}]
    return json.dumps({"permissive": False, **acls})


def test_the_documented_acls_suffice_to_start_discover_and_uninstall(tmp_path: Path) -> None:
    """The uninstall also destroys the volume.

    Discovery without credentials fails with an error that names the Python argument to set.
    """
    credentials, secret = tmp_path / "credentials", tmp_path / "secret"
    known = [{"principal": name, "secret": "hush"} for name in ("etcd", "shop")]
    credentials.write_text(json.dumps({"credentials": known}))
    secret.write_text("hush")
    strict = {
        "acls": only_what_the_manual_names(),
        "credentials": str(credentials),
        "authenticate_http_frameworks": "true",
        "http_framework_authenticators": "basic",
        "authenticate_http_readonly": "true",
    }
    with (
        mesos(tmp_path, agents=1, master=strict) as real,
        stand_on_master(tmp_path, real.master.address) as here,
    ):
        scheduler = here.scheduler(
            *("-cluster-size=1", "-mesos-role=infra/etcd", token_flag(tmp_path)),
            *("-volume-size=512MB", "-sandbox-disk-limit=256MB"),
            *(
                "-mesos-authentication-principal=etcd",
                f"-mesos-authentication-secret-file={secret}",
            ),
        )
        stats = healthy(scheduler)
        assert stats["findings"] == []

        with pytest.raises(discovery.NotFound, match=r"401.*set credentials=discovery\.Cred"):
            discovery.discover(here.master, "mycluster", wait_seconds=0)
        shop = discovery.Credentials(principal="shop", secret="hush")
        found = discovery.discover(here.master, "mycluster", credentials=shop, wait_seconds=LIMIT)
        assert found.cluster_id == stats["cluster_id"]

        login = (
            "-mesos-authentication-principal=shop",
            f"-mesos-authentication-secret-file={secret}",
        )
        check = ("clusters", f"-master={here.master}", f"-machine={stats['members'][0]['host']}")
        assert "is not free" in ctl(*check, *login, status=1)

        volumes = real.agents[0].folder / "agents" / "0" / "work" / "volumes"
        assert list(volumes.glob("roles/*/etcd-1*"))
        scheduler.ctl("uninstall", "mycluster", "-wait")
        until(lambda: not list(volumes.glob("roles/*/etcd-1*")), "the volume is destroyed")
        assert "is free" in ctl(*check, *login)
