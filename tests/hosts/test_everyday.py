"""The guide's planned procedures lose no write, and page nobody."""

import json
import time

import pytest

from tests.hosts import infrastructure
from tests.hosts.layout import Role
from tests.hosts.ledger import LOGIN_FILE, call_etcd, encode
from tests.hosts.procedure import follow, following
from tests.hosts.shell import CommandFailed, wait_for, write_file


@pytest.mark.everyday
def test_a_machine_is_taken_down_beside_the_window_of_another(cluster, bed):
    busy = set(cluster.serving_members().values())
    machine = min(busy, key=str)
    other = next(one for one in bed.in_zone("c") if one.host.role is Role.AGENT and one not in busy)
    master = infrastructure.wait_for_mesos(bed)
    schedule_url = f"{infrastructure.CURL} {master.host.address}:5050/maintenance/schedule"
    window = {
        "machine_ids": [{"hostname": other.name, "ip": other.host.address}],
        "unavailability": {"start": {"nanoseconds": (int(time.time()) + 86_400) * 10**9}},
    }
    master.run(f"{schedule_url} -d @-", stdin=json.dumps({"windows": [window]}))

    standby = next(one for one in bed.with_role(Role.MASTER) if one is not master)
    names = {"node7": machine.name, "10.0.0.7": machine.host.address, "mesos1": standby.name}
    with following(
        bed, "guide/operating.md#take-a-machine-down", names | {"22:00": "now"}
    ) as steps:
        steps.run_up_to("machine/up")
        assert machine not in cluster.serving_members().values()
        bed.power_off([machine])
        cluster.wait_until_healthy()
        bed.power_on([machine])

    infrastructure.wait_for_mesos(bed)
    (kept,) = json.loads(master.run(schedule_url))["windows"]
    assert kept["machine_ids"] == window["machine_ids"]
    start, planned = (one["unavailability"]["start"]["nanoseconds"] for one in (kept, window))
    assert start == pytest.approx(planned, abs=10**6)  # jq has only floating-point numbers
    master.run(f"{schedule_url} -d {{}}")


@pytest.mark.everyday
def test_backups_move_to_a_new_bucket_and_back(cluster, bed):
    infrastructure.create_bucket(bed, "archive")
    call_etcd(bed["app1"], "kv/put", {"key": encode("/orders/old"), "value": encode("1")})
    cluster.ctl("backup now -wait")
    deletion = call_etcd(bed["app1"], "kv/deleterange", {"key": encode("/orders/old")})
    moment = {"-1h": str(int(deletion["header"]["revision"]) - 1)}

    assert "/orders/old" in follow(bed, "guide/backups.md#move-to-a-new-bucket", moment)
    assert json.loads(cluster.ctl("backup list -o=json"))["target"] == "s3://archive/etcd"
    assert not cluster.finding("backup") + cluster.finding("backup_target")

    back = {"s3://archive": "s3://backups", "s3://backups": "s3://archive", "-1h": "end"}
    follow(bed, "guide/backups.md#move-to-a-new-bucket", back)
    assert json.loads(cluster.ctl("backup list -o=json"))["target"] == "s3://backups/etcd"


def test_a_cluster_is_stopped_for_a_time(cluster, bed):
    members, status = cluster.serving_members(), cluster.status()
    names = {"=ID": f"={status['framework_id']}"}
    agents = {"each member's agent": list(members.values())}

    with following(bed, "guide/operating.md#stop-a-cluster-for-a-time", names, agents) as steps:
        steps.run_up_to("resume")
        for agent in members.values():
            wait_for(lambda a=agent: not a.run("pgrep -x etcd || true"), "etcd has stopped")
        wait_for(lambda: cluster.status()["verdict"]["state"] == "down", "the status says so")
        agents = list(members.values())
        bed.power_off(agents)
        bed.power_on(agents)

    assert cluster.serving_members() == members
    assert cluster.status()["cluster_id"] == status["cluster_id"]


@pytest.mark.everyday
def test_users_are_turned_on_beside_running_applications(cluster, bed):
    apps = bed.with_role(Role.PROXY)
    with following(bed, "guide/security.md#users-and-roles") as steps:
        steps.run_up_to("auth enable")
        login = {"name": "shop", "password": "a-test-password"}
        call_etcd(apps[0], "auth/user/add", login)
        call_etcd(apps[0], "auth/user/grant", {"user": "shop", "role": "root"})
        for app in apps:
            write_file(app.path(LOGIN_FILE), json.dumps(login))

    cluster.ledger.wait_for_writes()
    with pytest.raises(CommandFailed, match="user name is empty"):
        apps[0].run("""curl -sS --fail-with-body 127.0.0.1:2379/v3/kv/range -d '{"key": "eA=="}'""")
    cluster.ctl(f"replace {min(cluster.serving_members())} -wait")
    cluster.ctl("backup now -wait")
    assert not cluster.finding("no_access")

    call_etcd(apps[0], "auth/disable", {})
    for app in apps:
        app.path(LOGIN_FILE).unlink()
