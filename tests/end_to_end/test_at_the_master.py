"""The scheduler works with a real Mesos master's users, principals and ACLs."""

import getpass
import json
from pathlib import Path

import pytest

from etcdmesos import discovery
from tests.end_to_end.commands import ctl
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.schedulers import stand_on_master, wait_until_healthy
from tests.end_to_end.stand import get, until
from tests.support.fetching import PROJECT
from tests.support.free_ports import block_of_ports
from tests.support.real_mesos import mesos, needed
from tests.support.waiting import LIMIT

pytestmark = needed

MEMBERS = ("etcd-1", "etcd-2", "etcd-3")


def principals(master: str) -> list[str]:
    return [f.get("principal", "") for f in json.loads(get(master, "/state")[1])["frameworks"]]


def test_a_wrong_mesos_user_can_be_corrected_by_a_restart(tmp_path: Path) -> None:
    """Mesos never changes a framework's user, so each launch names the user itself."""
    with (
        mesos(tmp_path) as apache_mesos,
        stand_on_master(tmp_path, apache_mesos.master.address) as stand,
    ):
        first = stand.start_scheduler("-mesos-user=nosuch")
        until(
            lambda: "-mesos-user must name an account" in first.stats()["why"],
            "the status names the flag",
        )
        first.kill()
        wait_until_healthy(stand.start_scheduler(f"-mesos-user={getpass.getuser()}"))


def test_a_running_cluster_gets_a_principal_without_restarting_members(tmp_path: Path) -> None:
    """The master rejects a principal for a known framework, so the scheduler continues without one.

    The principal takes effect once the master restarts while the agents are down.  The master may
    then require authentication.
    """
    credentials, secret = tmp_path / "credentials.json", tmp_path / "secret"
    accounts = [{"principal": "etcd", "secret": "hush"}]
    credentials.write_text(json.dumps({"credentials": accounts}))
    secret.write_text("hush")
    principal_flags = (
        "-mesos-authentication-principal=etcd",
        f"-mesos-authentication-secret-file={secret}",
    )
    with (
        mesos(tmp_path) as apache_mesos,
        stand_on_master(tmp_path, apache_mesos.master.address) as stand,
    ):
        first = stand.start_scheduler()
        wait_until_healthy(first)
        etcd_pids = stand.etcd_pids(*MEMBERS)
        first.kill()
        second = stand.start_scheduler(*principal_flags)
        wait_until_healthy(second)
        # This finding says that the principal is not in effect yet.
        assert second.findings() == ["principal"]
        for agent in apache_mesos.agents:
            agent.kill()
        apache_mesos.master.kill()
        apache_mesos.master.flags |= {
            "authenticate_http_frameworks": "true",
            "http_framework_authenticators": "basic",
            "credentials": str(credentials),
        }
        apache_mesos.master.start()
        until(lambda: principals(stand.master) == ["etcd"], "the master lists the principal")
        for agent in apache_mesos.agents:
            agent.start()
        wait_until_healthy(second)
        until(lambda: second.findings() == [], "every agent is back, and nothing else is wrong")
        assert stand.etcd_pids(*MEMBERS) == etcd_pids


def documented_acls() -> str:
    """Return ACLs that allow only what the scheduler (`etcd`), `shop` and `admin` need."""
    anything, role = {"type": "ANY"}, {"values": ["infra/etcd"]}
    scheduler_acls = {
        "register_frameworks": {"roles": role},
        "run_tasks": {"users": {"values": [getpass.getuser()]}},
        "view_frameworks": {"users": anything},
        "view_tasks": {"users": anything},
        "view_roles": {"roles": role},
        "get_maintenance_schedules": {"machines": anything},
        "reserve_resources": {"roles": role},
        "unreserve_resources": {"reserver_principals": anything},
        "create_volumes": {"roles": role},
        "destroy_volumes": {"creator_principals": anything},
    }
    manual = (PROJECT / "docs/guide/mesos.md").read_text()
    assert [name for name in scheduler_acls if f"`{name}`" not in manual] == []
    acls = {
        name: [{"principals": {"values": ["etcd"]}, **objects}]
        for name, objects in scheduler_acls.items()
    }
    for name in ("view_frameworks", "view_tasks"):
        acls[name].append({"principals": {"values": ["shop", "admin"]}, "users": anything})
    acls["view_roles"].append({"principals": {"values": ["admin"]}, "roles": anything})
    # An agent needs this for its static reservation.
    acls["reserve_resources"].append({"principals": anything, "roles": {"values": ["web", "*"]}})
    acls["register_agents"] = [{"principals": anything, "agents": anything}]
    return json.dumps({"permissive": False, **acls})


def test_the_documented_acls_suffice_to_start_discover_and_uninstall(tmp_path: Path) -> None:
    """The ACLs give the scheduler (`etcd`) only the permissions in docs/guide/mesos.md.

    An application (`shop`) may only view frameworks and tasks.  Discovery without credentials fails
    with an error that names the Python argument to set.  The agent has a disk of another role,
    which only the operator (`admin`) may view.
    """
    credentials, secret = tmp_path / "credentials", tmp_path / "secret"
    accounts = [{"principal": name, "secret": "hush"} for name in ("etcd", "shop", "admin")]
    credentials.write_text(json.dumps({"credentials": accounts}))
    secret.write_text("hush")
    master_flags = {
        "acls": documented_acls(),
        "credentials": str(credentials),
        "authenticate_http_frameworks": "true",
        "http_framework_authenticators": "basic",
        "authenticate_http_readonly": "true",
    }
    resources = "cpus:4;mem:4096;disk:8192;disk(web):64;ports:[{}-{}]"
    with (
        block_of_ports() as port,
        mesos(
            tmp_path,
            agents=1,
            master=master_flags,
            agent={"resources": resources.format(port, port + 9)},
        ) as apache_mesos,
        stand_on_master(tmp_path, apache_mesos.master.address) as stand,
    ):
        scheduler = stand.start_scheduler(
            *("-cluster-size=1", "-mesos-role=infra/etcd", token_flag(tmp_path)),
            *("-volume-size=512MB", "-sandbox-disk-limit=256MB"),
            *(
                "-mesos-authentication-principal=etcd",
                f"-mesos-authentication-secret-file={secret}",
            ),
        )
        stats = wait_until_healthy(scheduler)
        assert stats["findings"] == []

        with pytest.raises(discovery.NotFound, match=r"401.*set credentials=discovery\.Cred"):
            discovery.discover(stand.master, "mycluster", wait_seconds=0)
        shop = discovery.Credentials(principal="shop", secret="hush")
        discovered = discovery.discover(
            stand.master, "mycluster", credentials=shop, wait_seconds=LIMIT
        )
        assert discovered.cluster_id == stats["cluster_id"]

        login = (
            "-mesos-authentication-principal=shop",
            f"-mesos-authentication-secret-file={secret}",
        )
        check_machine = (
            "clusters",
            f"-master={stand.master}",
            f"-machine={stats['members'][0]['host']}",
        )
        assert "is not free" in ctl(*check_machine, *login, status=1)

        volumes = apache_mesos.agents[0].folder / "agents" / "0" / "work" / "volumes"
        assert list(volumes.glob("roles/*/etcd-1*"))
        scheduler.ctl("uninstall", "mycluster", "-wait")
        until(lambda: not list(volumes.glob("roles/*/etcd-1*")), "the volume is destroyed")
        assert "cannot tell" in ctl(*check_machine, *login, status=1)
        assert "is free" in ctl(*check_machine, "-mesos-authentication-principal=admin", login[1])
