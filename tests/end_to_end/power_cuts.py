"""Cuts the power of a whole Apache Mesos, and changes its agents before they restart."""

import os
import signal

from etcdmesos.local_mesos.apache import ApacheMesos
from tests.end_to_end.schedulers import Stand
from tests.end_to_end.stand import executor_process

INITIAL_MEMBERS = ("etcd-1", "etcd-2", "etcd-3")
PERSISTENT_REGISTRY = {"registry": "replicated_log"}
"""Master flags that keep the agent registry across restarts, as in production."""


def cut_power(apache_mesos: ApacheMesos, stand: Stand) -> None:
    """Send SIGKILL to all executors and agents, the master and the scheduler at the same time."""
    daemons = [daemon.process for daemon in (apache_mesos.master, *apache_mesos.agents)]
    pids = [executor_process(stand.folder, name) for name in INITIAL_MEMBERS]
    pids += [process.pid for process in daemons if process is not None]
    for pid in pids:
        os.kill(pid, signal.SIGKILL)
    stand.schedulers[-1].kill()
    for daemon in (apache_mesos.master, *apache_mesos.agents):
        daemon.kill()


def reboot_agents(apache_mesos: ApacheMesos) -> None:
    """Simulate a reboot by changing the boot ID that each agent has saved."""
    for agent in apache_mesos.agents:
        (boot_id_file,) = agent.folder.rglob("meta/boot_id")
        boot_id_file.write_text("another boot")


def rename_agents(apache_mesos: ApacheMesos) -> None:
    """Give each agent a new ID and a new hostname, but keep its sandboxes.

    An agent gets a new ID when it finds no checkpoint, and a new hostname when DNS is down.
    """
    for agent in apache_mesos.agents:
        (latest,) = agent.folder.rglob("meta/slaves/latest")
        latest.unlink()
        agent.flags["hostname"] = f"{agent.folder.name}.example"


def move_work_folders(apache_mesos: ApacheMesos) -> None:
    """Rename the agents and move their work folders, as an operator would for larger disks."""
    rename_agents(apache_mesos)
    for agent in apache_mesos.agents:
        larger = agent.folder.with_name(f"{agent.folder.name}-larger")
        larger.mkdir()
        (agent.folder / "agents").rename(larger / "agents")
        agent.flags["work_dir"] = str(larger)
