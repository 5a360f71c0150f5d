"""Turns a SchedulerConfig into a simulated scheduler's settings, without reading any file.

`etcdmesos.config` decides what each setting means.  This module only replaces what does not exist
in a simulated world, such as the real agents' names and the real backup target.
"""

import re
from typing import Any

from attrs import evolve, fields_dict

from etcdmesos.cluster.state.cluster_config import etcd_options, placement_constraints
from etcdmesos.cluster.state.constraints import Constraint, Operator
from etcdmesos.cluster.state.settings import Artifacts, Restorer, Settings
from etcdmesos.config.backups import backup_settings, restore_settings
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.config.scheduler_setup import settings_without_files
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.options import int_option
from etcdmesos.simulation.simulated.backups.storage import CLUSTER
from etcdmesos.simulation.simulated.etcd.options import OPTIONS_WITH_EFFECT, Version
from etcdmesos.simulation.simulated.mesos.options import AgentSpec, zone_name

MASTER = "master:5050"
TARGET = "s3://simulated/etcd"
TOOL = "etcd-mesos simulated"
_NUMERIC_OPTIONS = ("heartbeat-interval", "election-timeout", "snapshot-count")
_NOT_SIMULATED = (
    "adopt", "adopt_accept", "restore_from", "restore_at", "start_empty", "volume_type",
)  # fmt: skip
"""These settings keep their defaults.  Most of them matter only at one start of a real cluster."""
_DEFAULTS: dict[str, Any] = {
    name: fields_dict(SchedulerConfig)[name].default for name in _NOT_SIMULATED
}


def simulated_settings(config: SchedulerConfig, etcd_version: str) -> Settings:
    """Return the controller's settings in a simulated world.  Raises BadUsage."""
    _check_etcd_options(config)
    config = evolve(
        config,
        **_DEFAULTS,
        cluster_name=CLUSTER,
        framework_name="",
        backup_drill_interval=0.0,
        etcd_option=tuple(o for o in config.etcd_option if _name_of(o) in OPTIONS_WITH_EFFECT),
    )
    target = TARGET if config.backup_url else ""
    constraints = filter(None, map(_for_simulated_agents, placement_constraints(config)))
    return evolve(
        settings_without_files(config),
        artifacts=_artifacts(Version(etcd_version)),
        elected=record_is_in_zookeeper(config),
        # Without the real version in manifests, a seed replays the same in every build.
        backups=evolve(backup_settings(config, target), tool=TOOL) if target else None,
        restore=restore_settings(config, target),
    ).with_config(evolve(config, constraints=tuple(map(str, constraints))))


def ignored_flags(config: SchedulerConfig) -> list[str]:
    """Return the flags in `config` that the simulation ignores, without any secret values."""
    changed = [name for name, default in _DEFAULTS.items() if getattr(config, name) != default]
    options = map(_name_of, config.etcd_option)
    constraints = placement_constraints(config)
    return [
        *(f"-{name.replace('_', '-')}" for name in changed),
        *(f"-etcd-option={name}" for name in options if name not in OPTIONS_WITH_EFFECT),
        *(f"-constraints={rule}" for rule in constraints if _for_simulated_agents(rule) is None),
    ]


def record_is_in_zookeeper(config: SchedulerConfig) -> bool:
    """Return whether the record is in ZooKeeper, which also elects the active scheduler."""
    return (config.zk_framework_persist or config.master).startswith("zk://")


def agent_for(settings: Settings, zone: str) -> AgentSpec:
    """Return an agent with room for all members.  Attributes such as `rack` name its zone."""
    members_per_agent = 2 * settings.cluster_size
    volume = settings.volumes.size if settings.volumes else 0.0
    return AgentSpec(
        cpus=members_per_agent * settings.cpus,
        memory=members_per_agent * settings.memory,
        disk=members_per_agent * (settings.disk + volume),
        region="region" if zone else "",
        zone=zone,
        attributes=tuple((rule.field, zone) for rule in settings.constraints if zone),
    )


def _for_simulated_agents(constraint: Constraint) -> Constraint | None:
    """Adapt a constraint to the simulated agents, or return None if it names real ones.

    A constraint that names a single zone is mapped to the first simulated zone.
    """
    operator, value = constraint.operator, constraint.value
    if operator not in (Operator.LIKE, Operator.UNLIKE, Operator.CLUSTER) or not value:
        return constraint
    is_one_name = operator is not Operator.UNLIKE and re.fullmatch(r"[\w.-]+", value)
    if constraint.field == "@zone" and is_one_name:
        return Constraint("@zone", operator, zone_name(0))
    return None


def _check_etcd_options(config: SchedulerConfig) -> None:
    """Reject numbers that the simulated etcd cannot use.  A real scheduler asks etcd itself."""
    for option in config.etcd_option:
        if _name_of(option) in _NUMERIC_OPTIONS and not re.fullmatch(r"[^=]+=[1-9]\d{0,8}", option):
            raise BadUsage(f"-etcd-option={option:.80}: must be a whole number above 0")
    arguments = etcd_options(config).arguments
    heartbeat = int_option(arguments, "heartbeat-interval") or 100
    if (int_option(arguments, "election-timeout") or 1000) < 5 * heartbeat:
        raise BadUsage("-etcd-option: election-timeout must be at least 5 times heartbeat-interval")


def _name_of(etcd_option: str) -> str:
    return etcd_option.lstrip("-").partition("=")[0]


def _artifacts(version: Version) -> Artifacts:
    """Return placeholder URIs and checksums for the binaries that a task would download."""
    return Artifacts(
        executor_uri="http://scheduler/executor",
        etcd_uri=f"http://scheduler/etcd-{version.text}",
        etcd_sha256="00" * 32,
        etcd_version=version.text,
        restorer=Restorer(
            name="etcdctl" if version.minor == (3, 4) else "etcdutl",
            uri="http://scheduler/restorer",
            sha256="11" * 32,
        ),
    )
