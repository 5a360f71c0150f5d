"""If Mesos refuses the role or the volumes that `init` chooses, the advice starts the cluster."""

import json
import re
import shlex

import pytest

from tests.deployment.commands import CURRENT_USER_FLAG, check, checks_with, init
from tests.end_to_end.commands import CTL, execute, run
from tests.end_to_end.stand import BIN, Daemon, get, until
from tests.support import real_mesos
from tests.support.free_ports import free_port
from tests.support.real_etcd import binary

pytestmark = real_mesos.needed

ANY, NONE = {"type": "ANY"}, {"type": "NONE"}


def only(acl, principals=ANY, roles=ANY):
    """Return the master's flags that allow `acl` only to these principals and roles."""
    rules = [{"principals": principals, "roles": roles}, {"principals": ANY, "roles": NONE}]
    return {"acls": json.dumps({acl: rules})}


REFUSALS = {
    "unknown role": {"roles": "web"},
    "register": only("register_frameworks", roles={"values": ["*", "web/%"]}),
    "no principal": only("reserve_resources", principals={"values": ["ops"]}),
    "create": only("create_volumes", roles={"values": ["web"]}),
}


def advised_flags(text):
    """Return the flags of the advice in `text`, or None."""
    match = re.search(r"-volume-size=0( -[\w=*'-]+)*", " ".join(text.split()))
    return match and shlex.split(match[0])


def initialize(folder, mesos, *flags):
    """Run `init` for one member, wait for the agent, and return the flag -config."""
    init(
        *(folder / "shop", f"-master={mesos.master.address}", f"-backup-url=file://{folder}/b"),
        *("-cluster-size=1", CURRENT_USER_FLAG, "-address=127.0.0.1", *flags),
        *(f"-etcd-bin={binary('3.5.30')}", f"-executor-bin={BIN}/etcd-mesos-executor"),
        *(f"-admin-port={free_port()}", f"-artifact-port={free_port()}"),
    )
    until(lambda: json.loads(get(mesos.master.address, "/slaves")[1])["slaves"], "an agent")
    return f"-config={folder}/shop/scheduler.yaml"


@pytest.mark.parametrize("refusal", REFUSALS)
def test_check_and_the_status_advise_flags_with_which_the_cluster_starts(tmp_path, refusal):
    with real_mesos.mesos(tmp_path / "mesos", agents=1, master=REFUSALS[refusal]) as mesos:
        config = initialize(tmp_path, mesos)
        lines = check(config)
        [failed] = checks_with("FAILED", lines)
        flags = advised_flags(lines[failed])
        scheduler = Daemon("etcd-mesos-scheduler", config)
        try:
            in_status = until(
                lambda: advised_flags(execute(CTL, config, "status").stdout), "advice", pause=0.5
            )
            assert in_status == flags
            scheduler.end()
            assert checks_with("FAILED", check(config, *flags)) == []
            scheduler = Daemon("etcd-mesos-scheduler", config, *flags)
            until(lambda: execute(CTL, config, "status").returncode == 0, "an answer", pause=0.5)
            run(CTL, config, "wait", "healthy")
            agent = mesos.master.address, "/slaves"
            until(
                lambda: not json.loads(get(*agent)[1])["slaves"][0]["reserved_resources"],
                "no reservation is left",
            )
        finally:
            scheduler.end()
            print("\n".join(scheduler.drain()))


def test_check_passes_if_the_acls_allow_the_role_to_the_principal(tmp_path):
    master = only("reserve_resources", {"values": ["ops", "shop"]}, {"values": ["etcd/%"]})
    with real_mesos.mesos(tmp_path / "mesos", agents=1, master=master) as mesos:
        config = initialize(tmp_path, mesos, "-mesos-authentication-principal=shop")
        assert checks_with("FAILED", check(config)) == ["agents"]
        assert checks_with("FAILED", check(config, "-mesos-role=etcd/shop")) == []
