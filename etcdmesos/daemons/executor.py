"""The executor: connects the controller in `etcdmesos.executor` to its adapters."""

from __future__ import annotations

import logging
import os
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from signal import Signals

from etcdmesos.adapters.backups.upload import BackupUpload
from etcdmesos.adapters.certificates.member_identity import MemberIdentity
from etcdmesos.adapters.mesos.executor import MesosExecutor
from etcdmesos.adapters.processes.etcd import EtcdProcess, MemberProbe
from etcdmesos.adapters.sandbox.files import SandboxRecord
from etcdmesos.adapters.sandbox.own_data import hold, move_in
from etcdmesos.adapters.sandbox.reseed import Reseed
from etcdmesos.config.executor import ExecutorConfig, read_settings
from etcdmesos.daemons.daemon import Daemon
from etcdmesos.daemons.port_factory import PortFactory, attach
from etcdmesos.errors import EtcdMesosError
from etcdmesos.executor.controller import Controller
from etcdmesos.executor.events import CommandFailed, ShutdownAsked
from etcdmesos.executor.model import ExecutorRecord, Model
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.runtime import Runtime
from etcdmesos.statemachine.step import Event, Exit, Step

log = logging.getLogger("etcdmesos.executor")


class Executor(Daemon):
    """Runs one etcd member for the Mesos agent that started this process."""

    def __init__(
        self,
        config: ExecutorConfig,
        *,
        mesos: PortFactory | None = None,
        etcd: PortFactory | None = None,
        backups: PortFactory | None = None,
    ) -> None:
        """Read the agent's MESOS_* variables.  Raises BadUsage.

        `mesos` replaces MesosExecutor, `etcd` replaces EtcdProcess and MemberProbe, and `backups`
        replaces BackupUpload.
        """
        super().__init__()
        self._config = config
        self._mesos = mesos
        self._etcd = etcd
        self._backups = backups
        self._settings = read_settings(config, os.environ)
        self.sandbox = Path(os.environ.get("MESOS_SANDBOX") or self._settings.sandbox)
        """In a container with its own image, this path differs from the one on the host."""

    def _start(self, resources: ExitStack) -> Runtime[Model, ExecutorRecord]:
        self._lock_sandbox(resources)
        sandbox = self.sandbox
        controller, store = Controller(), SandboxRecord(sandbox)
        runtime: Runtime[Model, ExecutorRecord] = Runtime(
            step=controller.step,
            model=controller.start(self._settings, time.monotonic(), store.load()),
            store=store,
            clock=time.monotonic,
            on_step=log_step,
        )
        resources.callback(runtime.close)
        member = MemberIdentity(runtime.post, sandbox=sandbox, at_once=self._config.tls)
        resources.callback(member.forget_key)
        runtime.attach(member)
        upload = partial(BackupUpload, sandbox=sandbox, tls_identity=member.tls_identity)
        attach(runtime, self._etcd or partial(self._etcd_ports, member))
        attach(runtime, self._mesos or MesosExecutor)
        attach(runtime, partial(self._reseed_port, member))
        attach(runtime, self._backups or upload)
        return runtime

    def _stop_event(self, signal: int) -> Event:
        return ShutdownAsked(by=Signals(signal).name)

    def _finish(self, outcome: Exit) -> Exit:
        log.info("ended", extra={"status": outcome.status, "reason": outcome.reason})
        return outcome

    def _lock_sandbox(self, resources: ExitStack) -> None:
        """Keep other executors from taking over the data in the sandbox or on its volume."""
        try:
            resources.enter_context(hold(self.sandbox))
            if self._config.volume:
                resources.enter_context(move_in(self.sandbox, self.sandbox / self._config.volume))
        except OSError as error:
            raise EtcdMesosError(f"the sandbox cannot be locked: {error.strerror}") from error

    def _etcd_ports(
        self, member: MemberIdentity, post: Post[Event]
    ) -> tuple[EtcdProcess, MemberProbe]:
        process = EtcdProcess(
            post,
            sandbox=self.sandbox,
            binary=self._config.etcd_bin,
            inherited=member.inherited,
            tls_identity=member.tls_identity,
        )
        return process, MemberProbe(post, member.tls_identity)

    def _reseed_port(self, member: MemberIdentity, post: Post[Event]) -> Reseed:
        return Reseed(
            post,
            sandbox=self.sandbox,
            binary=self._config.etcd_bin,
            inherited=member.inherited,
            tls_identity=member.tls_identity,
        )


def log_step(event: Event, before: Model, step: Step[Model, ExecutorRecord]) -> None:
    """Log changes of phase, failures and status updates."""
    model = step.model
    if model.phase != before.phase:
        log.info("phase", extra={"was": before.phase, "now": model.phase, "why": model.remark})
    elif model.remark:
        log.info("note", extra={"what": model.remark})
    if isinstance(event, CommandFailed):
        kind = type(event.command).__name__
        level = logging.DEBUG if kind == "ProbeMember" else logging.WARNING
        log.log(level, "failed", extra={"command": kind, "reason": event.reason})
    known = {update.uuid for update in before.updates}
    for update in model.updates:
        if update.uuid not in known:
            log.info(
                "update",
                extra={"task": update.task_id, "state": update.state, "healthy": update.healthy},
            )
