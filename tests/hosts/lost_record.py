"""The steps of the runbook "The record is lost", with the commands that it prints."""

import shlex

from tests.hosts import infrastructure
from tests.hosts.bed import Bed
from tests.hosts.installation import FOLDER, SCHEDULER_UNIT
from tests.hosts.layout import Role
from tests.hosts.manual import code_blocks, substitute
from tests.hosts.shell import report, wait_for

RUNBOOK = "guide/runbooks.md#the-record-is-lost"


def stop_schedulers(bed: Bed) -> None:
    for node in bed.with_role(Role.SCHEDULER):
        node.run(f"systemctl stop {SCHEDULER_UNIT}")


def delete_record(bed: Bed) -> None:
    login = bed["node1"].path(f"{FOLDER}/zk-authentication").read_text().strip()
    commands = substitute(code_blocks(RUNBOOK)[0], "etcd-mesos:PASSWORD", login)
    infrastructure.wait_for_zookeeper(bed).run("zkCli.sh", stdin=commands)


def rebuild_record(bed: Bed) -> None:
    """Run a scheduler with -rebuild-record until it is done, and start the stopped schedulers."""
    first = bed["node1"]
    report("starting a scheduler with -rebuild-record")
    # A transient unit stands for the runbook's second terminal.
    terminal = "systemd-run --unit=rebuild --collect --uid=root --same-dir"
    first.run(f"{terminal} bash --login -c {shlex.quote(code_blocks(RUNBOOK)[1])}")
    # The journal also has the rebuilds of earlier stories.
    invocation = first.run("systemctl show --property=InvocationID --value rebuild").strip()
    log = f"journalctl --output=cat _SYSTEMD_INVOCATION_ID={invocation}"
    wait_for(lambda: "rebuilt the record" in first.run(log), "the record is rebuilt")
    first.run("systemctl stop rebuild")
    for node in bed.with_role(Role.SCHEDULER):
        node.run(f"systemctl start {SCHEDULER_UNIT}")
