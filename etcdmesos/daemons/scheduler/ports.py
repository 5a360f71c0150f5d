"""Builds the scheduler's ports for Mesos, etcd and the CA."""

import socket
from collections.abc import Iterable

from etcdmesos.adapters.etcd.port import EtcdAdapter, EtcdHashing, EtcdMaintenance
from etcdmesos.adapters.mesos.framework import FrameworkDescription
from etcdmesos.adapters.mesos.master_detection import MasterDetector, ZooKeeperMaster
from etcdmesos.adapters.mesos.sandbox_reading import Sandboxes, SandboxLister, StderrTailReader
from etcdmesos.adapters.mesos.scheduler import MesosScheduler
from etcdmesos.adapters.mesos.state_reader import MasterStateReader
from etcdmesos.cluster.state.constraints import is_region_aware
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.config.scheduler import failover_timeout
from etcdmesos.config.scheduler_setup import SchedulerSetup
from etcdmesos.statemachine.ports import CommandPort, Post
from etcdmesos.statemachine.step import Command, Event
lazy from etcdmesos.adapters.certificates.authority import CertificatePort


def mesos_ports(
    post: Post[Event],
    setup: SchedulerSetup,
    settings: Settings,
    detector: MasterDetector,
    sandboxes: Sandboxes,
    admin_url: str,
) -> list[CommandPort[Command]]:
    """Build the command handlers (ports) for the master and agents.  They connect on demand."""
    config, master = setup.config, setup.master
    framework = FrameworkDescription(
        name=config.framework,
        user=setup.task_user,
        failover_timeout_seconds=failover_timeout(config),
        roles=() if config.mesos_role == "*" else (config.mesos_role,),
        region_aware=is_region_aware(settings.constraints),
        principal=config.mesos_authentication_principal,
        hostname=socket.gethostname(),
        webui_url=config.framework_weburi or admin_url,
    )
    scheduler = MesosScheduler(
        detector=detector,
        framework=framework,
        post=post,
        credentials=master.credentials,
        tls_identity=master.tls_identity,
    )
    if isinstance(detector, ZooKeeperMaster):
        detector.on_change(scheduler.master_changed)
    state_reader = MasterStateReader(
        detector=detector,
        framework_name=config.framework,
        role=config.mesos_role,
        post=post,
        credentials=master.credentials,
        tls_identity=master.tls_identity,
    )
    return [
        StderrTailReader(sandboxes, post),
        SandboxLister(sandboxes, post),
        scheduler,
        state_reader,
    ]


def etcd_ports(post: Post[Event], setup: SchedulerSetup) -> list[CommandPort[Command]]:
    """Build the command handlers (ports) for health checks, membership changes and maintenance."""
    timeout, access = setup.config.probe_timeout_seconds, setup.etcd_access
    trial = setup.certificates.trial_member
    return [
        EtcdAdapter(post, probe_timeout=timeout, progress_timeout=timeout, trial=trial, **access),
        EtcdMaintenance(post, **access),
        EtcdHashing(post, **access),
    ]


def update_ports(
    ports: Iterable[CommandPort[Command]], setup: SchedulerSetup, settings: Settings
) -> None:
    """Pass changed settings to the ports that were built with some of them."""
    for port in ports:
        if isinstance(port, MesosScheduler):
            port.update_framework(
                failover_timeout=failover_timeout(setup.config, settings.config),
                region_aware=is_region_aware(settings.constraints),
            )
        elif isinstance(port, EtcdAdapter):
            timeout = settings.config.probe_timeout_seconds
            port.set_timeouts(timeout, timeout)


def certificate_ports(post: Post[Event], setup: SchedulerSetup) -> list[CommandPort[Command]]:
    """Build the command handler (port) that signs members' keys, if there is a CA."""
    if setup.certificates.authority is None:
        return []
    return [CertificatePort(post, setup.certificates.authority)]
