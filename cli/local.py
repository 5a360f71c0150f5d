"""etcd-mesos-local: runs Mesos on this machine and, unless -mesos-only, an etcd cluster on it.

The program is for trying things out.  It uses Apache Mesos where that can run, and otherwise the
embedded Mesos, which behaves the same.  The scheduler is the real daemon, in its own process.  All
child processes exit with this program.
"""

import http.client
import json
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from attrs import evolve

from etcdmesos import flags as f
from etcdmesos.adapters.admin_tokens import make_token
from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.target import TargetFailed
from etcdmesos.adapters.backups.targets.target_url import opener
from etcdmesos.adapters.http.listen_socket import reserve_port
from etcdmesos.adapters.processes import programs
from etcdmesos.adapters.processes.child_process import kill_when_parent_dies
from etcdmesos.adapters.stores.traces import notes_in_state_folder
from etcdmesos.backups.manifest import origin_in
from etcdmesos.backups.timelines import group_into_timelines, open_timelines
from etcdmesos.cli import scheduler_flags
from etcdmesos.cli.settings import FlagValues
from etcdmesos.cluster.status.entry import status_line
from etcdmesos.config.master import framework_name
from etcdmesos.config.master_fields import ZOOKEEPER_TLS
from etcdmesos.config.programs import program_folder
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.config.scheduler_warnings import warnings
from etcdmesos.config.target import TargetConfig, target_access
from etcdmesos.deployment.plan import volume_defaults
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.local_mesos import apache as apache_mesos
from etcdmesos.local_mesos import embedded
from etcdmesos.local_mesos.apache.control import VERSION, LocalMesos
from etcdmesos.local_mesos.embedded import EmbeddedMesos
from etcdmesos.local_mesos.options import Options
from etcdmesos.units import without_seconds

from .flags import CONFIG, no_effect_warnings, parse
from .logs import configure_logging, print_line, print_stderr

PROGRAM = "etcd-mesos-local"
WORK_DIR_MARKER = ".etcd-mesos-local"
"""Marks a folder that the next run may empty."""

SPARE_VOLUMES = 3
"""Each agent has extra disk for this many volumes, because those of former members are kept."""

SCHEDULER_STOP_SECONDS = 10.0
"""The time that the scheduler has to exit after SIGTERM, before it is killed."""
CLIENT_CERT_NAME = "client"
"""The name of the client certificate made with -tls."""
STATUS_POLL_SECONDS = 0.25
"""The time between requests to the scheduler's /v1/status."""


OWN_FLAGS = f.group(
    "Mesos on this machine",
    f.Flag("mesos", f.OneOf(("real", "embedded")), "", "which Mesos to run: Apache Mesos (real) or "
           "the built-in substitute (embedded)",
           unset="real if it can run on this machine"),
    f.Flag("mesos-library", f.text, "", "folder with Apache Mesos, as downloaded by `make mesos`",
           unset=".cache/mesos next to bin/"),
    f.Flag("mesos-only", f.boolean, False, "start only Mesos, without a scheduler"),
    f.Flag("work-dir", f.text, "", "folder for all files of this run", unset="a temporary folder"),
    f.Flag("master-port", f.whole_number, 5050, "port of the Mesos master on 127.0.0.1; 0 picks a "
           "free port"),
    f.Flag("masters", f.whole_number, 1, "number of Mesos masters; more than one needs -zk "
           "and the embedded Mesos"),
    f.Flag("zk", f.address, "", "ZooKeeper URL for the masters' leader election: "
           "zk://host:port/mesos"),
    f.Flag("agents", f.whole_number, 5, "number of Mesos agents, on 127.0.0.11 and up"),
    f.Flag("agent-port", f.whole_number, 5051, "port of every agent; 0 picks a free port"),
    f.Flag("first-port", f.whole_number, 31000, "first port that agents offer; each agent gets the "
           "next 100 ports"),
    f.Flag("agent-ping-timeout-seconds", f.duration, 15.0, "time between pings; an agent that "
           "misses five pings is marked unreachable"),
    f.Flag("agent-attributes", f.text, (), "agent attributes as name:value;name:value, where %n is "
           "the agent's number.  Multiple values are assigned to agents in turn", True),
    f.Flag("agent-domain", f.text, (), "fault domain of an agent, as REGION/ZONE.  Multiple values "
           "are assigned to agents in turn", True),
    f.Flag("tls", f.boolean, False, "enable TLS for members, with a CA created for this run"),
)  # fmt: skip
EXCLUDED_FLAG_NAMES = (
    *("config", "master", "log_dir", "address", "admin-tls"),
    *("advertise-address", "advertise-admin-port", "advertise-artifact-port"),
    *("mesos-ca-file", "mesos-cert-file", "mesos-key-file", *ZOOKEEPER_TLS),
)
GENERATED_DEFAULTS = {
    "zk-framework-persist": "in -work-dir",
    "state-dir": "in -work-dir",
    "admin-token-file": "a generated token",
    **dict.fromkeys(("mesos-role", "volume-size", "sandbox-disk-limit"), "as init chooses it"),
}
FORWARDED_FLAGS = tuple(
    evolve(flag, unset=GENERATED_DEFAULTS.get(flag.name, flag.unset))
    for flag in scheduler_flags.FLAGS
    if flag.name not in EXCLUDED_FLAG_NAMES
)


_SIGNAL_POLL_SECONDS = 0.2


def main() -> None:
    """Run the console script, and exit with status 2 for bad usage, or 1 for a failure."""
    try:
        sys.exit(run(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit(0)
    except BadUsage as error:
        print_stderr(f"{PROGRAM}: {error}")
        sys.exit(2)
    except (EtcdMesosError, OSError) as error:
        print_stderr(f"{PROGRAM}: {error}")
        sys.exit(1)


def run(arguments: list[str]) -> int:
    """Run until interrupted, and return the exit status.  Raises BadUsage."""
    values = parse(
        PROGRAM,
        "Runs Mesos and one etcd cluster on this machine, for trying things out.",
        (*OWN_FLAGS, *FORWARDED_FLAGS),
        arguments,
        os.environ,
    )
    # The programs that this one starts must not use the backups or the keys of a real cluster.
    os.environ.pop(CONFIG.variable, None)
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, _interrupt)
    if values["mesos_only"]:
        return _run_cluster(values, None)
    given = {name: setting.text for name, setting in values.settings.items() if setting.text}
    defaults = volume_defaults(given)
    for flag in FORWARDED_FLAGS:
        if flag.name in defaults and flag.name not in given:
            values[flag.key] = flag.kind(defaults[flag.name])
    # If another program took this port, we would poll it instead of the scheduler.
    with reserve_port("127.0.0.1", values["admin_port"]) as admin_socket:
        values["admin_port"] = admin_socket.getsockname()[1]
        return _run_cluster(values, admin_socket)


def _run_cluster(values: FlagValues, admin_socket: socket.socket | None) -> int:
    """Run Mesos, and the scheduler on the port that `admin_socket` reserves for it."""
    work_dir = _prepare_work_dir(values["work_dir"])
    values["admin_token_file"] = values["admin_token_file"] or _create_token_file(work_dir)
    values["zk_framework_persist"] = values["zk_framework_persist"] or f"file://{work_dir}/record"
    values["state_dir"] = values["state_dir"] or str(work_dir / "state")
    if values["tls"]:
        _create_ca(values, work_dir / "tls")
    try:
        values["start_empty"] = values["start_empty"] or _give_up_earlier_clusters(values)
        _forget_earlier_runs(values)
        command = [] if values["mesos_only"] else _scheduler_command(values)
        configure_logging(PROGRAM, str(work_dir / "log"), values["log_format"], on_stderr=False)
        library, description = _choose_mesos(values)
        with _running_mesos(library, values, work_dir) as mesos:
            print_line(f"Mesos: {description}")
            print_line(f"Mesos master: http://{mesos.master} with {values['agents']} agents")
            # Programs look for this line, whichever Mesos it is.
            print_line(f"control of Mesos: {mesos.control}")
            print_line(f"work directory: {work_dir}")
            if admin_socket is None:
                return _wait_for_interrupt()
            master = values["zk"] or mesos.master
            _print_warnings(values, master)
            admin_socket.shutdown(socket.SHUT_RD)
            return _run_scheduler([*command, f"-master={master}"], values, work_dir)
    finally:
        if not values["work_dir"]:
            shutil.rmtree(work_dir, ignore_errors=True)


def _print_warnings(values: FlagValues, master: str) -> None:
    """Print the warnings about the settings of a scheduler that will connect to `master`."""
    no_effect = no_effect_warnings((*OWN_FLAGS, *FORWARDED_FLAGS), values, os.environ)
    config = f.to_config(SchedulerConfig, {**values, "master": master})
    for warning in (*no_effect, *scheduler_flags.warnings(config, values), *warnings(config)):
        print_line(f"warning: {warning}")


def _wait_for_interrupt() -> int:
    """Sleep until a signal handler raises KeyboardInterrupt."""
    while True:
        # Python runs signal handlers in this thread, but signal.pause() would not return if the
        # kernel delivered the signal to another thread.
        time.sleep(_SIGNAL_POLL_SECONDS)


def _interrupt(*_: object) -> None:
    raise KeyboardInterrupt


def _choose_mesos(values: Mapping[str, Any]) -> tuple[Path | None, str]:
    """Return the folder of Apache Mesos, or None for the embedded Mesos, and a description."""
    if values["mesos"] == "embedded":
        return None, "embedded"
    default_folder = program_folder().parent / ".cache" / "mesos"
    folder = Path(values["mesos_library"] or default_folder)
    if not (folder / "libmesos.so").exists():
        missing = f"{folder}/libmesos.so does not exist"
        if values["mesos"] == "real":
            raise BadUsage(
                f"-mesos=real: {missing}: `make mesos` downloads it on supported platforms"
            )
        return None, f"embedded, because {missing}"
    if values["masters"] > 1 and not values["mesos"]:
        return None, "embedded, because multiple masters require it"
    return folder, f"Apache Mesos {VERSION}"


@contextmanager
def _running_mesos(
    library: Path | None, values: Mapping[str, Any], work_dir: Path
) -> Iterator[EmbeddedMesos | LocalMesos]:
    """Run Apache Mesos from `library`, or the embedded Mesos if that is None.

    Raises BadUsage if its flags or ports are wrong.
    """
    options: dict[str, Any] = {
        "master_port": values["master_port"],
        "agent_port": values["agent_port"],
        "first_port": values["first_port"],
        "agents": values["agents"],
        "disk": Options.disk + SPARE_VOLUMES * values["volume_size"],
        "zk": values["zk"],
        "masters": values["masters"],
        "ping_timeout": values["agent_ping_timeout_seconds"],
        "domains": values["agent_domain"],
        "registration_backoff": 0.1,
    }
    if values["agent_attributes"]:
        options["attributes"] = values["agent_attributes"]
    folder = work_dir / "mesos"
    with ExitStack() as stack:
        try:
            mesos: EmbeddedMesos | LocalMesos
            if library is None:
                mesos = stack.enter_context(embedded.running(folder, **options))
            else:
                mesos = stack.enter_context(apache_mesos.running(library, folder, **options))
        except (ValueError, OSError) as error:
            raise BadUsage(getattr(error, "strerror", None) or str(error)) from None
        yield mesos


def _prepare_work_dir(work_dir: str) -> Path:
    """Return an empty folder for this run, after removing the files of an earlier run."""
    if not work_dir:
        return Path(tempfile.mkdtemp(prefix=f"{PROGRAM}-"))
    path = Path(work_dir).resolve()
    if path.exists() and any(path.iterdir()) and not (path / WORK_DIR_MARKER).exists():
        raise BadUsage(f"-work-dir={work_dir}: is not empty and was not created by {PROGRAM}")
    shutil.rmtree(path, ignore_errors=True)
    try:
        path.mkdir(parents=True)
        (path / WORK_DIR_MARKER).touch()
    except OSError as error:
        raise BadUsage(f"-work-dir={work_dir}: {error.strerror}") from None
    return path


def _forget_earlier_runs(values: Mapping[str, Any]) -> None:
    """Delete the notes of earlier runs, which would block the new cluster."""
    name = framework_name(values["cluster_name"], values["framework_name"])
    notes = notes_in_state_folder(values["artifact_dir"] or values["state_dir"], name)
    if notes and not values["mesos_only"]:
        notes.delete_all()


def _give_up_earlier_clusters(values: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the backups to list in -start-empty, so that this run can start a new cluster.

    The clusters of earlier runs stopped with their Mesos and were never uninstalled.  Each blocks a
    new cluster until -start-empty names its newest backup.  Before an empty start, the clusters
    that they replaced are marked as uninstalled here.  Raises BadUsage.
    """
    if values["mesos_only"]:
        return ()
    access = target_access(f.to_config(TargetConfig, values))
    if access is None:
        return ()
    cluster = values["cluster_name"]
    owner = framework_name(cluster, values["framework_name"])
    try:
        repository = BackupRepository(opener(access, cluster)(), cluster, time.time)  # noqa: TID251
        catalogue = repository.catalogue()
    except TargetFailed:
        return ()  # the scheduler reports it
    newest = [timeline.backups[0] for timeline in open_timelines(catalogue, owner)]
    if values["restore_from"] or values["adopt"]:
        # Name only the clusters that were themselves restored or adopted.
        return tuple(
            backup.name for backup in newest if backup.origin_flags or backup.restored_from
        )
    # The scheduler marks only the clusters that block it.  One from which a later run was restored
    # would remain a candidate for `latest`.
    earlier = {t.origin for t in group_into_timelines(catalogue) if t.owner == owner}
    with suppress(TargetFailed):
        for origin in earlier - catalogue.uninstalled - {origin_in(b.name) for b in newest}:
            repository.mark_uninstalled(origin)
    if names := tuple(backup.name for backup in newest):
        print_line(
            f"starting empty; the earlier cluster's backups are kept, up to {','.join(names)}"
        )
    return names


def _scheduler_command(values: Mapping[str, Any]) -> list[str]:
    """Return the scheduler's command line, without -master and -log_dir."""
    program = program_folder() / scheduler_flags.PROGRAM
    if not program.is_file():
        raise BadUsage(f"{program} does not exist: build it with make, or use -mesos-only")
    # Mesos and all its agents run on this machine.
    command = [str(program), "-address=127.0.0.1"]
    for flag in FORWARDED_FLAGS:
        value = values[flag.key]
        if value == flag.default:
            continue
        if flag.name == "zk-framework-persist":
            # It may hold a password, which the list of processes would show.
            os.environ[flag.variable] = value
            continue
        if not flag.repeatable:
            value = [",".join(value) if isinstance(value, tuple) else value]
        command += [f"-{flag.name}={item}" for item in value]
    return command


def _create_token_file(work_dir: Path) -> str:
    path = work_dir / "admin-token"
    make_token(path)
    return str(path)


def _create_ca(values: dict[str, Any], folder: Path) -> None:
    """Create a CA and a client certificate, and point `values` at the CA.  Raises BadUsage."""
    if values["ca_cert_file"]:
        raise BadUsage("-tls creates its own CA: set either -tls or -ca-cert-file")
    folder.mkdir()
    values["ca_cert_file"], values["ca_key_file"] = str(folder / "ca.crt"), str(folder / "ca.key")
    ctl = [str(program_folder() / "etcd-mesos-ctl")]
    file_flags = [
        f"-{flag}={values[flag.replace('-', '_')]}" for flag in ("ca-cert-file", "ca-key-file")
    ]
    for command in (["ca", "init"], ["client-cert", CLIENT_CERT_NAME, f"-into={folder}"]):
        result = subprocess.run(
            [*ctl, *command, *file_flags], capture_output=True, text=True, check=False
        )
        if result.returncode:
            raise BadUsage(f"-tls: {result.stderr.strip() or 'etcd-mesos-ctl failed'}")


def _run_scheduler(command: list[str], values: Mapping[str, Any], work_dir: Path) -> int:
    """Run the scheduler as a child process, print its status, and return its exit status."""
    command.append(f"-log_dir={work_dir}/log")
    with (work_dir / "scheduler.stderr").open("wb") as stderr:
        # Start it from the main thread, because PDEATHSIG fires when the thread that forked exits.
        # A separate session hides Ctrl-C from it, so that this program can stop things in order.
        process = subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stderr=stderr,
            start_new_session=True,
            preexec_fn=kill_when_parent_dies,
        )
    try:
        _print_status_changes(process, values)
    finally:
        process.terminate()
        try:
            process.wait(SCHEDULER_STOP_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
    if process.returncode:
        lines = (work_dir / "scheduler.stderr").read_text(errors="replace").splitlines()
        print_stderr(lines[-1] if lines else "the scheduler exited")
    return process.returncode


def _print_status_changes(process: subprocess.Popen[bytes], values: Mapping[str, Any]) -> None:
    """Print each change of the cluster's status, until the scheduler exits or a signal arrives."""
    started_at = time.monotonic()
    last_line = ""
    announced = False
    while process.poll() is None:
        status = _fetch_status(values["admin_port"])
        if status is not None:
            line = status_line(status, ": ")
            if without_seconds(line) != last_line:
                print_line(f"{time.monotonic() - started_at:7.1f} s  {line}")
                last_line = without_seconds(line)
            if status["phase"] == "healthy" and not announced:
                _print_connection_help(status, values)
                announced = True
        time.sleep(STATUS_POLL_SECONDS)


def _print_connection_help(status: Mapping[str, Any], values: Mapping[str, Any]) -> None:
    """Print the cluster's addresses, and sample commands for etcd-mesos-ctl and etcdctl."""
    endpoints = ",".join(member["client_url"] for member in status["members"])
    admin = f"127.0.0.1:{values['admin_port']}"
    token = Path(values["admin_token_file"]).absolute()
    ctl = str(program_folder() / "etcd-mesos-ctl")
    print_line(f"client endpoints: {endpoints}")
    print_line(f"dashboard: http://{admin}/  health: http://{admin}/healthz")
    print_line("in another terminal:")
    # Print each command on its own line with absolute paths, so that it can be pasted anywhere.
    print_line(shlex.join([ctl, f"-admin={admin}", f"-token-file={token}", "status"]))
    tls = []
    if values["tls"]:
        folder = Path(values["ca_cert_file"]).parent
        tls = [f"--cacert={folder}/ca.crt", f"--cert={folder}/{CLIENT_CERT_NAME}.crt"]
        tls.append(f"--key={folder}/{CLIENT_CERT_NAME}.key")
    print_line(
        shlex.join([_etcdctl_path(values), f"--endpoints={endpoints}", *tls, "endpoint", "health"])
    )


def _etcdctl_path(values: Mapping[str, Any]) -> str:
    try:
        etcd = programs.find_binary("etcd-bin", values["etcd_bin"], "etcd", program_folder())
        etcd_dir = etcd.absolute().parent
        return str(programs.find_binary("etcdctl-bin", values["etcdctl_bin"], "etcdctl", etcd_dir))
    except BadUsage:
        return "etcdctl"


def _fetch_status(admin_port: int) -> dict[str, Any] | None:
    """Return the scheduler's /v1/status, or None if it does not respond."""
    connection = http.client.HTTPConnection("127.0.0.1", admin_port, timeout=2)
    try:
        connection.request("GET", "/v1/status")
        status: dict[str, Any] = json.load(connection.getresponse())
        return status
    except http.client.HTTPException, OSError, ValueError:
        return None
    finally:
        connection.close()
