"""Tries a member's command line and certificates on this machine, before any member is launched.

etcd checks its options in three places: when it parses them, together (the time-outs), and before
it opens its data directory.  So it is first started with a data directory that cannot be created:
it passes all three checks, and exits there.  Then a member runs here for a moment, alone and on
loopback ports, and gets the same requests as from the scheduler and the executor.
"""

import contextlib
import os
import subprocess
import tempfile
import threading
import time
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

from attrs import evolve, frozen

from etcdmesos.adapters.certificates.identity import Identity, in_memory_path
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError, Outcome
from etcdmesos.adapters.etcd.http import Deadline
from etcdmesos.adapters.etcd.without_login import members_at_peer_url
from etcdmesos.adapters.processes.child_process import child_environment, with_bundled_loader
from etcdmesos.adapters.processes.reseed_programs import ProgramRunner, TemporaryEtcd, free_port
from etcdmesos.certificates.contents import DAY, client_contents, member_contents, members_name
from etcdmesos.cluster.queries.launch_config import compaction_options
from etcdmesos.errors import BadUsage, CertificateRejected
from etcdmesos.etcd.errors import last_error_in_log
from etcdmesos.etcd.options import int_option, option_name
from etcdmesos.etcd.versions import format_version
from etcdmesos.executor.certificates import CA_FILE, CERTIFICATE_FILE
from etcdmesos.executor.plans import command_line
from etcdmesos.loggers import get_logger
from etcdmesos.protocol.member_spec import MemberSpec

if TYPE_CHECKING:
    from etcdmesos.adapters.certificates.authority import Authority

log = get_logger(__name__)

TRIAL_TIMEOUT = 10.0
_UNIX_SOCKET_OPTIONS = (
    "--listen-peer-urls=unix://peers:1",
    "--listen-client-urls=unix://clients:1",
)
"""Options to listen on sockets in the working directory, so that no free port is needed."""
_HOST = "127.0.0.1"
_FAST_ELECTION = ("--heartbeat-interval=10", "--election-timeout=100")
"""Options that make the member elect itself at once."""
_POLL_SECONDS = 0.02
_GRACE_SECONDS = 1.0
"""How long errors are tolerated, because the member may still be starting."""
_NO_ANSWER = (Outcome.UNREACHABLE, Outcome.UNKNOWN)
MEBIBYTE = 1024 * 1024
LONG_ENTRIES_SINCE = (3, 5, 5)
"""Older versions write entries of more than 10 MiB to the log, and then can't read them at the next
start (etcd issue 14114)."""
OLD_ETCD_MAX_REQUEST_BYTES = 10 * MEBIBYTE - 1024
"""The request limit for those versions.  It leaves room for the log entry's overhead."""
GRPC_PROXY_MAX_REQUEST_BYTES = 4 * MEBIBYTE
"""The largest request that `etcd grpc-proxy` accepts.  No option changes this limit."""
_MAX_REQUEST_OPTION = "max-request-bytes"


@frozen(kw_only=True)
class MemberSettings:
    """The settings from which the framework derives a member's other options."""

    memory: int = 0
    """The memory limit in bytes, assuming that agents enforce it, or 0 for no limit."""
    disk: int = 0
    """The disk limit in bytes, or 0 for no limit."""
    quota_bytes: int = 64 * MEBIBYTE
    auto_compaction: str = ""
    plain_metrics: bool = False


@frozen
class _TrialMember:
    """The configuration of a local test member."""

    etcd: Path
    version: tuple[int, ...]
    settings: MemberSettings
    options: Sequence[str]
    authority: Authority | None = None

    def spec(self, peer_port: int, client_port: int, metrics_port: int) -> MemberSpec:
        """Return the spec of a single-member cluster on these loopback ports."""
        scheme = "https" if self.authority else "http"
        settings = self.settings
        metrics_option = f"--listen-metrics-urls=http://{_HOST}:{metrics_port}"
        metrics = [metrics_option] if settings.plain_metrics else []
        return MemberSpec(
            name="trial",
            generation=1,
            epoch=1,
            token="trial",  # noqa: S106 - the cluster token is not a secret
            initial_cluster=f"trial={scheme}://{_HOST}:{peer_port}",
            initial_cluster_state="new",
            scheme=scheme,
            host=_HOST,
            peer_port=peer_port,
            client_port=client_port,
            quota_bytes=settings.quota_bytes,
            options=(*compaction_options(settings.auto_compaction), *self.options, *metrics),
            members_name=members_name("trial"),
        )

    def command(self, spec: MemberSpec, data: str, key_file: str = "") -> list[str]:
        """Return the command line that starts this test member with the data directory `data`."""
        arguments = command_line(
            spec,
            data,
            key_file=key_file,
            memory=self.settings.memory,
            disk=self.settings.disk,
            version=format_version(self.version),
        )
        return [str(self.etcd.absolute()), *arguments]


def check_options(
    etcd: Path, version: tuple[int, ...], options: Sequence[str], settings: MemberSettings
) -> None:
    """Raise BadUsage if this etcd cannot start, or restart, with a member's command line.

    `options` are the operator's, each as --NAME=VALUE.  `settings` determines the framework's own.
    """
    _check_command_line(_TrialMember(etcd, version, settings, options))
    for option in options:
        kind = option.removeprefix("--auth-token=").partition(",")[0]
        # etcd checks this only after it has opened its data directory.
        if option.startswith("--auth-token=") and kind not in ("simple", "jwt"):
            raise BadUsage(f"-etcd-option={option[2:]}: must be simple, or begin with jwt")
    if (
        version < LONG_ENTRIES_SINCE
        and int_option(options, _MAX_REQUEST_OPTION) > OLD_ETCD_MAX_REQUEST_BYTES
    ):
        raise BadUsage(
            f"-etcd-option=max-request-bytes: must be at most {OLD_ETCD_MAX_REQUEST_BYTES} with "
            f"etcd {format_version(version)}, which cannot restart after a larger request"
        )


def has_option(etcd: Path, version: tuple[int, ...], name: str) -> bool:
    """Return whether this etcd knows the option `name`.  --version makes it exit after parsing."""
    trial = _TrialMember(etcd, version, MemberSettings(), (f"--{name}=", "--version"))
    return name.isprintable() and "not defined" not in _startup_error(trial)


def _check_command_line(member: _TrialMember) -> None:
    """Raise BadUsage if etcd rejects an option.  Only warn if it fails with the defaults too."""
    if not (problem := _startup_error(member)):
        return
    # Find the cause by leaving options out: is it this machine, an option that the framework sets
    # itself, or one of the operator's?
    if _startup_error(evolve(member, options=(), settings=MemberSettings())):
        log.warning("could not test etcd on this machine", extra={"reason": problem})
    elif without_options := _startup_error(evolve(member, options=())):
        raise BadUsage(
            f"-etcd-bin={member.etcd}: rejects an option that every member needs: "
            f"{without_options}; use another release of etcd"
        )
    else:
        raise BadUsage(f"-etcd-option: {member.etcd} rejects it: {problem}")


def check_member(
    etcd: Path,
    version: tuple[int, ...],
    options: Sequence[str],
    settings: MemberSettings,
    authority: Authority | None,
) -> None:
    """Raise BadUsage if a member would start but not serve with these options or this CA."""
    testable = []
    for option in options:
        if file := _missing_file(option):
            log.warning(
                "-etcd-option=%s was not tested, because %s is missing on this machine: members "
                "need that file on every agent",
                option_name(option),
                file,
            )
        else:
            testable.append(option)
    if not (testable or authority):
        return
    member = _TrialMember(etcd, version, settings, testable, authority)
    if not (problem := _serving_error(member)):
        return
    # Retry without the options, then without the CA, to find the cause.
    if testable and not _serving_error(evolve(member, options=())):
        flags = " ".join(f"-etcd-option={option[2:]}" for option in testable)
        raise BadUsage(f"{flags}: a test member failed to serve with this configuration: {problem}")
    if authority is not None and not _serving_error(_TrialMember(etcd, version, settings, ())):
        raise BadUsage(
            f"-ca-cert-file: a test member failed to serve with a certificate from this CA: "
            f"{problem}"
        )
    log.warning("could not test etcd on this machine", extra={"reason": problem})


def _missing_file(option: str) -> str:
    """Return a file that `option` names and that is missing here, but may exist on agents."""
    value = option.partition("=")[2]
    files = [part.rpartition("=")[2] for part in value.split(",")]
    return next((file for file in files if file.startswith("/") and not os.path.exists(file)), "")


def _serving_error(trial: _TrialMember) -> str:
    """Run the test member, and return why it does not serve, or "" if it does."""
    try:
        return _run_member(trial)
    except OSError as error:  # for example, the temporary folder is full
        return str(error)


def _run_member(trial: _TrialMember) -> str:
    """Start a test member, and return why it does not serve, or "" if it does.  Raises OSError."""
    spec = trial.spec(free_port(), free_port(), free_port())
    authority = trial.authority
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="etcd-mesos-trial-")))
        member_tls, scheduler_tls = _identities(authority) if authority else (None, None)
        key_file = ""
        if member_tls is not None:
            (folder / CERTIFICATE_FILE).parent.mkdir()
            (folder / CERTIFICATE_FILE).write_bytes(member_tls.certificate)
            (folder / CA_FILE).write_bytes(member_tls.authorities)
            key_file = stack.enter_context(in_memory_path(member_tls.key))
        # `key_file` is /proc/self/fd/N, so etcd must inherit the descriptor N.
        key_fds = (int(Path(key_file).name),) if key_file else ()
        programs = ProgramRunner(folder, threading.Event(), lambda: key_fds)
        stack.callback(programs.close)
        command = [*trial.command(spec, "data", key_file), *_FAST_ELECTION]
        running = stack.enter_context(programs.run_etcd(command, spec.client_url))
        return _response_error(running, spec, member_tls, scheduler_tls)


def _identities(authority: Authority) -> tuple[Identity, Identity]:
    """Issue the TLS identities of a member and of this scheduler."""
    now = datetime.now(UTC).timestamp()
    name = members_name("trial")
    contents = (
        member_contents(framework="trial", member="trial", hosts=(), now=now, lifetime=DAY),
        client_contents("trial", now, DAY),
    )
    issued = [authority.issue(content) for content in contents]
    member, scheduler = (
        Identity(
            authorities=authority.certificates,
            certificate=pair.certificate,
            key=pair.key,
            server_name=name,
        )
        for pair in issued
    )
    return member, scheduler


def _response_error(
    running: TemporaryEtcd,
    spec: MemberSpec,
    member_tls: Identity | None,
    scheduler_tls: Identity | None,
) -> str:
    """Poll the member's client and peer URLs, and return its exit reason or a persistent error.

    Return "" if the member serves.  Also return "" on a timeout, which proves nothing.
    """
    gateway = Gateway(
        spec.client_url,
        TRIAL_TIMEOUT,
        tls_identity=(lambda: scheduler_tls) if scheduler_tls else None,
    )
    peer_identity = (lambda: member_tls) if member_tls else None
    deadline = time.monotonic() + TRIAL_TIMEOUT
    failing_since = 0.0
    last_error = ""
    while time.monotonic() < deadline:
        if exit_reason := running.wait_for_exit(_POLL_SECONDS):
            return exit_reason
        try:
            if gateway.status().leader:
                gateway.list_members()
                members_at_peer_url(spec.peer_url, Deadline.from_now(TRIAL_TIMEOUT), peer_identity)
                return ""
            last_error = ""
        except (GatewayError, ValueError) as error:
            if not last_error:
                failing_since = time.monotonic()
            last_error = "" if _may_still_be_starting(error) else str(error)
        if last_error and time.monotonic() - failing_since > _GRACE_SECONDS:
            return last_error
    log.warning("the test member on this machine did not respond in time")
    return ""


def _may_still_be_starting(error: Exception) -> bool:
    """Return whether `error` shows only that the member does not respond yet."""
    no_response = isinstance(error, GatewayError) and error.outcome in _NO_ANSWER
    return no_response and not isinstance(error, CertificateRejected)


def warnings(options: Sequence[str]) -> list[str]:
    """Return a warning if `options` allow larger requests than the gRPC proxy accepts."""
    if int_option(options, _MAX_REQUEST_OPTION) <= GRPC_PROXY_MAX_REQUEST_BYTES:
        return []
    line = (
        f"etcd-mesos-proxy with -front=grpc-proxy refuses requests of more than "
        f"{GRPC_PROXY_MAX_REQUEST_BYTES} bytes: use its default front, tcp"
    )
    return [line]


def _startup_error(member: _TrialMember) -> str:
    """Return the error with which etcd rejects the member's options, or "" if it accepts them.

    etcd gets an unusable data directory, so that it exits right after checking the options.
    """
    try:
        with tempfile.TemporaryDirectory(prefix="etcd-mesos-options-") as folder:
            data = Path(folder) / "data"
            data.symlink_to(Path(folder) / "not" / "there")  # no directory can be created there
            # Retry at level warn, in case the operator's --log-level hides the error.
            for verbose in ((), ("--log-level=warn",)):
                # The ports 1, 2 and 3 are placeholders.
                command = member.command(member.spec(1, 2, 3), str(data))
                if problem := _exit_error([*command, *_UNIX_SOCKET_OPTIONS, *verbose], folder):
                    reached_data_directory = str(data) in problem
                    return "" if reached_data_directory else problem
    except (OSError, subprocess.TimeoutExpired) as error:
        log.warning("could not test the etcd options", extra={"reason": str(error)})
    return ""


def _exit_error(command: Sequence[str], folder: str) -> str:
    """Run etcd, and return the error that it exits with.  Raises OSError and TimeoutExpired."""
    result = subprocess.run(
        with_bundled_loader(command),
        cwd=folder,
        env=child_environment(os.environ),
        capture_output=True,
        text=True,
        errors="replace",
        timeout=TRIAL_TIMEOUT,
        check=False,
    )
    return last_error_in_log(result.stderr)
