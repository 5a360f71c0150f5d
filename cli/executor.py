"""etcd-mesos-executor: builds the adapters, and feeds their events to the executor's core.

A Mesos agent starts it, and passes its identity in MESOS_* variables.  No policy in here:
`etcdmesos.executor` decides what to do.
"""

from __future__ import annotations

import logging
import os
import resource
import signal
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from attrs import evolve

from etcdmesos import units
from etcdmesos.adapters.backups.upload import BackupUpload
from etcdmesos.adapters.certificates.member_identity import MemberIdentity
from etcdmesos.adapters.mesos.executor import MesosExecutor
from etcdmesos.adapters.processes.etcd import EtcdProcess, MemberProbe
from etcdmesos.adapters.sandbox.files import SandboxRecord
from etcdmesos.adapters.sandbox.own_data import hold, move_in
from etcdmesos.adapters.sandbox.reseed import Reseed
from etcdmesos.errors import BadChart, BadUsage, EtcdMesosError
from etcdmesos.executor.controller import Controller
from etcdmesos.executor.events import CommandFailed, ShutdownAsked, TimerFired
from etcdmesos.executor.model import ExecutorRecord, Model
from etcdmesos.executor.settings import Settings
from etcdmesos.protocol.orders import TOOL_VARIABLE, Tool
from etcdmesos.statemachine.runtime import Runtime
from etcdmesos.statemachine.step import Event, Step

from .flags import Flag, boolean, parse, text
from .logs import LOG_FORMAT, complain, log_to

PROGRAM = "etcd-mesos-executor"
FLAGS = (
    Flag("etcd-bin", text, "./etcd", "path to etcd, relative to the sandbox"),
    Flag(
        "serve-when-drained",
        boolean,
        False,
        "keep running when the agent is drained, until the scheduler has replaced the member",
    ),
    Flag("tls", boolean, False, "generate the member's TLS key before the task arrives"),
    Flag("log_dir", text, "", "folder for the log file", unset="the sandbox"),
    Flag(
        "volume",
        text,
        "",
        "folder of the persistent volume in the sandbox",
        unset="none; the data is in the sandbox",
    ),
    LOG_FORMAT,
)

log = logging.getLogger("etcdmesos.executor")


def main() -> None:
    """The console script: exit status 2 for bad usage, 1 for failure."""
    try:
        sys.exit(run(sys.argv[1:]))
    except EtcdMesosError as error:
        complain(f"{PROGRAM}: {error}")
        sys.exit(2 if isinstance(error, BadUsage | BadChart) else 1)
    except RuntimeError as error:
        if "new thread" not in str(error):
            raise
        complain(
            f"{PROGRAM}: this user has reached the thread limit: raise the agent's LimitNPROC= or "
            "TasksMax="
        )
        sys.exit(1)


def run(arguments: list[str]) -> int:
    """Run until the agent knows how the task ended; returns the exit status.  Raises
    EtcdMesosError."""
    values = parse(PROGRAM, "Runs one etcd member.", FLAGS, arguments, os.environ)
    settings = evolve(
        read_settings(os.environ, values["etcd_bin"]),
        serve_when_drained=values["serve_when_drained"],
    )
    # In a container with its own image, the sandbox has another path than on the host.
    sandbox = Path(os.environ.get("MESOS_SANDBOX") or settings.sandbox)
    log_to("executor", values["log_dir"] or str(sandbox), values["log_format"])
    # A core file would be in the sandbox, which agents show, with the private key and data.
    resource.setrlimit(resource.RLIMIT_CORE, (0, resource.getrlimit(resource.RLIMIT_CORE)[1]))
    locks = []
    try:
        locks.append(hold(sandbox))
        if values["volume"]:
            locks.append(move_in(sandbox, sandbox / values["volume"]))
    except OSError as error:
        raise EtcdMesosError(f"the sandbox cannot be locked: {error.strerror}") from error
    store = SandboxRecord(sandbox)
    controller = Controller()
    runtime: Runtime[Model, ExecutorRecord] = Runtime(
        step=controller.step,
        model=controller.start(settings, time.monotonic(), store.load()),
        store=store,
        clock=time.monotonic,
        on_step=log_step,
    )
    member = MemberIdentity(runtime.post, sandbox=sandbox, at_once=values["tls"])
    tls_identity, inherited, etcd = member.tls_identity, member.inherited, settings.etcd_binary
    for port in (
        EtcdProcess(
            runtime.post,
            sandbox=sandbox,
            binary=etcd,
            inherited=inherited,
            tls_identity=tls_identity,
        ),
        MesosExecutor(runtime.post),
        member,
        MemberProbe(runtime.post, tls_identity),
        Reseed(
            runtime.post,
            sandbox=sandbox,
            binary=etcd,
            tls_identity=tls_identity,
            inherited=inherited,
        ),
        BackupUpload(runtime.post, sandbox=sandbox, tls_identity=tls_identity),
    ):
        runtime.attach(port)
    for number in (signal.SIGTERM, signal.SIGINT):
        by = ShutdownAsked(by=signal.Signals(number).name)
        # A SimpleQueue may be put to from a signal handler.
        signal.signal(number, lambda *_, by=by: runtime.post(by))
    status = runtime.run(TimerFired())
    for lock in locks:
        lock.close()
    log.info("ended", extra={"status": status, "reason": runtime.exit_reason})
    return status


def read_settings(environment: Mapping[str, str], etcd_binary: str) -> Settings:
    """The agent's settings.  Raises BadUsage if they are invalid, or no agent started us."""
    wanted = ("MESOS_AGENT_ENDPOINT", "MESOS_FRAMEWORK_ID", "MESOS_EXECUTOR_ID", "MESOS_DIRECTORY")
    if missing := [name for name in wanted if not environment.get(name)]:
        names = ", ".join(missing)
        raise BadUsage(f"not started by a Mesos agent: {names} missing in the environment")
    given: dict[str, Any] = {
        "recovery_timeout": environment.get("MESOS_RECOVERY_TIMEOUT"),
        "backoff_max": environment.get("MESOS_SUBSCRIPTION_BACKOFF_MAX"),
        "shutdown_grace": environment.get("MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD"),
    }
    times: dict[str, Any] = {name: _seconds(said) for name, said in given.items() if said}
    identity = (wanted[1], wanted[2], wanted[3])
    return Settings(
        identity="/".join(environment[name] for name in identity),
        sandbox=environment["MESOS_DIRECTORY"],
        etcd_binary=etcd_binary,
        checkpoint=environment.get("MESOS_CHECKPOINT") == "1",
        tool=Tool.of(environment.get(TOOL_VARIABLE, "")),
        **times,
    )


def _seconds(said: str) -> float:
    try:
        return units.seconds(said)
    except ValueError as error:
        raise BadUsage(f"invalid value in the agent's environment: {error}") from None


def log_step(event: Event, before: Model, step: Step[Model, ExecutorRecord]) -> None:
    """One line for what people ask about first: phases, failures and status updates."""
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


if __name__ == "__main__":
    main()
