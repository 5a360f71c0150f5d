"""Installs the cluster "shop" with the commands of the production and applications pages.

The machines have no route to the outside, so downloads come from /media.
"""

import re

from tests.hosts import infrastructure
from tests.hosts.bed import Bed
from tests.hosts.layout import Role
from tests.hosts.machine import Machine
from tests.hosts.manual import code_blocks, substitute
from tests.hosts.shell import in_parallel, report, write_file

FOLDER = "/etc/etcd-mesos/shop"
SCHEDULER_UNIT = "etcd-mesos-scheduler-shop"
PRODUCTION = "guide/production.md"


def install(bed: Bed) -> None:
    """Install the schedulers, the proxies and the laptop's ctl on a new bed."""
    in_parallel(install_programs, [*bed.with_role(Role.SCHEDULER), *bed.with_role(Role.PROXY)])
    infrastructure.create_bucket(bed, "backups")
    infrastructure.wait_for_mesos(bed)
    start_schedulers(bed["node1"])
    start_proxy = code_blocks("guide/applications.md#the-proxy")[0]
    for app in bed.with_role(Role.PROXY):
        paste(bed["node1"], substitute(start_proxy, "app1", app.name))
    set_up_laptop(bed)


def paste(machine: Machine, commands: str) -> str:
    """Run a block of the manual, and return its output.  Its exports last, as in a terminal."""
    report(f"[{machine.name}] {commands.splitlines()[0][:100]}")
    output = machine.run(commands)
    with machine.path("/root/.profile").open("a") as profile:
        profile.writelines(re.findall(r"(?m)^export .*\n", commands))
    return output


def install_programs(machine: Machine) -> None:
    (commands,) = code_blocks(f"{PRODUCTION}#install")
    commands = re.sub(r"https://github.com/\S+/", "file:///media/", commands)
    commands = substitute(commands, "git+URL", "--no-index --find-links=/media/wheels etcd-mesos")
    if machine.host.role is Role.PROXY:
        commands = commands[commands.index("python3 -m venv") :]  # a proxy needs no etcd
    paste(machine, commands)


def start_schedulers(first: Machine) -> None:
    write_file(first.path("/root/s3.key"), infrastructure.S3_CREDENTIALS, 0o600)
    init, archive = code_blocks(f"{PRODUCTION}#create-the-configuration")
    endpoint = f"-backup-s3-endpoint={infrastructure.STORE_URL}"
    paste(first, substitute(init, "-backup-url=", f"{endpoint} -backup-url="))
    paste(first, archive)
    for heading in ("check-the-set-up", "start-the-schedulers"):
        for commands in code_blocks(f"{PRODUCTION}#{heading}"):
            paste(first, commands)
    first.run(f"ssh node2 'echo export ETCD_MESOS_CONFIG={FOLDER}/scheduler.yaml >>.profile'")


def set_up_laptop(bed: Bed) -> None:
    """Give the laptop the single-file ctl, the CA's certificate and the token."""
    bed["node1"].run(f"rsync {FOLDER}/ca.crt {FOLDER}/token laptop:")
    commands = """\
install /media/etcd-mesos-ctl /usr/local/bin
export ETCD_MESOS_ADMIN=node1:23400,node2:23400
export ETCD_MESOS_ADMIN_CA_FILE=/root/ca.crt ETCD_MESOS_TOKEN_FILE=/root/token
"""
    paste(bed["laptop"], commands)
