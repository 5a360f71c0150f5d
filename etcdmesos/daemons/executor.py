"""The executor: connects the controller in `etcdmesos.executor` to its adapters."""

import logging
import os
import time
from contextlib import ExitStack
from pathlib import Path
from signal import Signals

from attrs import evolve

from etcdmesos.adapters.backups.upload import BackupUpload
from etcdmesos.adapters.mesos.executor import MesosExecutor
from etcdmesos.adapters.sandbox.etcd_process import EtcdProcess, MemberProbe
from etcdmesos.adapters.sandbox.lock import lock_sandbox
from etcdmesos.adapters.sandbox.log_meter import LogMeter
from etcdmesos.adapters.sandbox.member_identity import MemberIdentity
from etcdmesos.adapters.sandbox.own_data import attach_volume, volume_content
from etcdmesos.adapters.sandbox.record import SandboxRecord
from etcdmesos.adapters.sandbox.reseed import Reseed
from etcdmesos.config.executor import ExecutorConfig, read_settings
from etcdmesos.daemons.adapter import Adapter, attach
from etcdmesos.daemons.daemon import Daemon
from etcdmesos.errors import EtcdMesosError
from etcdmesos.executor.controller import Controller
from etcdmesos.executor.events import CommandFailed, ShutdownAsked
from etcdmesos.executor.model import ExecutorRecord, Model
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine.runtime import Runtime
from etcdmesos.statemachine.step import Event, Exit, Step

__all__ = ["Executor", "ExecutorConfig"]

log = get_logger("etcdmesos.executor")


class Executor(Daemon):
    """Runs one etcd member for the Mesos agent that started this process."""

    def __init__(
        self,
        config: ExecutorConfig,
        *,
        mesos: Adapter | None = None,
        etcd: Adapter | None = None,
        backups: Adapter | None = None,
    ) -> None:
        """Read the agent's MESOS_* variables.  Raises BadUsage.

        The adapter `mesos` talks to the agent, `etcd` runs and probes etcd, and `backups` uploads
        snapshots.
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
        volume = self._config.volume
        content = volume_content(self.sandbox / volume) if volume else ""
        settings = evolve(self._settings, volume_content=content)
        controller, store = Controller(), SandboxRecord(self.sandbox)
        runtime: Runtime[Model, ExecutorRecord] = Runtime(
            step=controller.step,
            model=controller.start(settings, time.monotonic(), store.load()),
            store=store,
            clock=time.monotonic,
            on_step=log_step,
        )
        resources.callback(runtime.close)
        self._attach_ports(runtime, resources)
        return runtime

    def _attach_ports(self, runtime: Runtime[Model, ExecutorRecord], resources: ExitStack) -> None:
        """Attach the command handlers (ports) for TLS, etcd, the agent, reseeds and backups.

        `self._etcd`, `self._mesos` and `self._backups` are optional custom adapters.  The function
        `attach` gives them precedence over the built-in ports that follow them.
        """
        post, sandbox, binary = runtime.post, self.sandbox, self._config.etcd_bin
        member = MemberIdentity(post, sandbox=sandbox, key_now=self._config.tls)
        resources.callback(member.forget_key)
        runtime.attach(member)
        identity, inherited = member.tls_identity, member.inherited_fds
        etcd = EtcdProcess(
            post, sandbox=sandbox, binary=binary, tls_identity=identity, inherited=inherited
        )
        log_meter = LogMeter(post, sandbox, identity)
        attach(runtime, self._etcd, etcd, MemberProbe(post, identity), log_meter)
        attach(runtime, self._mesos, MesosExecutor(post))
        runtime.attach(
            Reseed(post, sandbox=sandbox, binary=binary, tls_identity=identity, inherited=inherited)
        )
        attach(runtime, self._backups, BackupUpload(post, sandbox=sandbox, tls_identity=identity))

    def _stop_event(self, signal: int) -> Event:
        return ShutdownAsked(by=Signals(signal).name)

    def _finish(self, outcome: Exit) -> Exit:
        log.info("ended", extra={"status": outcome.status, "reason": outcome.reason})
        return outcome

    def _lock_sandbox(self, resources: ExitStack) -> None:
        """Keep other executors from taking over the data in the sandbox or on its volume."""
        try:
            resources.enter_context(lock_sandbox(self.sandbox))
            if self._config.volume:
                resources.enter_context(
                    attach_volume(self.sandbox, self.sandbox / self._config.volume)
                )
        except OSError as error:
            raise EtcdMesosError(f"the sandbox cannot be locked: {error.strerror}") from error


def log_step(event: Event, before: Model, step: Step[Model, ExecutorRecord]) -> None:
    """Log changes of phase, failures and status updates."""
    model = step.model
    if model.phase != before.phase:
        log.info("phase", extra={"was": before.phase, "now": model.phase, "why": model.log_message})
    elif model.log_message:
        log.info("note", extra={"what": model.log_message})
    if isinstance(event, CommandFailed):
        kind = type(event.command).__name__
        level = logging.DEBUG if kind == "ProbeMember" else logging.WARNING
        log.log(level, "failed", extra={"command": kind, "reason": event.reason})
    # Log only the status updates that this step has queued.
    known = {update.uuid for update in before.updates}
    for update in model.updates:
        if update.uuid not in known:
            log.info(
                "update",
                extra={"task": update.task_id, "state": update.state, "healthy": update.healthy},
            )
