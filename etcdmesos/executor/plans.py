"""Actions that prepare, start, probe and stop etcd, and the arguments that etcd is started with.

Each `plan_...` action runs after every event and looks only at the model.  At most one etcd runs
at a time, so a new process starts only after the previous one has been reaped.
"""

import signal
from itertools import takewhile

from etcdmesos.etcd.disk_budget import DEFAULT_KEPT_LOG_FILES, RECENT_LOG_SHARE, DiskBudget
from etcdmesos.etcd.members import etcd_tls_options
from etcdmesos.etcd.versions import option_arguments, option_name
from etcdmesos.executor import commands as c
from etcdmesos.executor.certificates import (
    CA_FILE,
    CERTIFICATE_FILE,
    lacks_certificate,
    revocation_arguments,
)
from etcdmesos.executor.model import Context, Process
from etcdmesos.executor.settings import PEER_WAIT_SECONDS
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.statemachine.step import Exit


def plan_preparation(context: Context) -> Context:
    """Check that etcd can start on this agent, and create or take over its data directory."""
    model = context.model
    spec = model.spec
    assert spec is not None
    own_data = c.OwnData(
        sandbox=spec.data_from,
        member_id=spec.member_id,
        new_sandbox=model.settings.sandbox,
        stop_executor=model.settings.stops_earlier_task,
    )
    return context.ask(
        c.Prepare(
            data_directory=model.data_directory,
            host=spec.host,
            # The etcd that is to be stopped may still have the ports.
            ports=() if own_data.stop_executor else (spec.peer_port, spec.client_port),
            room_bytes=spec.quota_bytes,
            own_data=own_data if spec.data_from else None,
        )
    )


def plan_start(context: Context) -> Context:
    """Start etcd, unless it is already running or still waits for its certificate."""
    model = context.model
    etcd = model.etcd
    assert model.spec is not None
    if etcd.process is not Process.NONE or lacks_certificate(model):
        return context
    run = etcd.run + 1  # the starts of etcd are numbered from 1
    disk_bytes = model.task.disk_bytes if model.task is not None else 0
    is_first_start = run == 1
    return context.with_etcd(process=Process.ASKED, run=run).emit(
        c.StartEtcd(
            run=run,
            arguments=revocation_arguments(model)
            + command_line(
                model.spec,
                model.data_directory,
                key_file=model.certificate.key_file,
                memory=model.memory,
                disk=disk_bytes,
                version=model.etcd_version,
                large_values=bool(model.last_run_with_long_log),
            ),
            memory=int(model.memory * ETCD_MEMORY_SHARE),
            after=_peer_to_wait_for(model.spec) if is_first_start else None,
            needs_data=model.had_data,
        )
    )


def _peer_to_wait_for(spec: MemberSpec) -> c.AwaitedPeer | None:
    """Return the previous member in `--initial-cluster`, if a new cluster is being bootstrapped.

    A bootstrapping etcd opens its peer port, but answers there only after it has queried the other
    members, for up to 1 s each.  Members that start at the same moment would all wait for that
    timeout, so they start in the order of the list.
    """
    bootstraps = spec.initial_cluster_state == "new" and not spec.data_from
    if not bootstraps:
        return None
    earlier_peers = takewhile(lambda peer: peer[0] != spec.name, _initial_peers(spec))
    earlier_urls = [url for _, url in earlier_peers]
    if not earlier_urls:
        return None
    # Later members wait longer, so they still start one by one if the first is missing.
    return c.AwaitedPeer(url=earlier_urls[-1], seconds=PEER_WAIT_SECONDS * len(earlier_urls))


def plan_probe(context: Context) -> Context:
    """Request etcd's status when the next probe is due."""
    etcd = context.model.etcd
    spec = context.model.spec
    assert spec is not None
    if etcd.process is not Process.ALIVE:
        return context
    if context.now < etcd.probe_at:
        return context.wake_by(etcd.probe_at)
    return context.ask(c.ProbeMember(run=etcd.run, client_url=spec.client_url))


def plan_tool_download(context: Context) -> Context:
    """Download the restore tool in advance, so that a recovery does not have to wait for it."""
    tool = context.model.settings.tool
    fetch_at = context.model.fetch_tool_at
    if tool is None or fetch_at is None:
        return context
    if context.now < fetch_at:
        return context.wake_by(fetch_at)
    return context.update(fetch_tool_at=None).emit(c.FetchTool(tool=tool))


def plan_restart(context: Context) -> Context:
    """Wake up when the pause after a crash is over."""
    return context.wake_by(context.model.crashes.restart_at)


def plan_stop(context: Context) -> Context:
    """Send SIGTERM to etcd, and SIGKILL when the grace period is over."""
    model = context.model
    etcd = model.etcd
    if etcd.process is not Process.ALIVE:
        return context
    if context.now >= model.kill_at:
        stop_signal = signal.SIGKILL
    else:
        stop_signal = signal.SIGTERM
        context = context.wake_by(model.kill_at)
    if etcd.last_signal in (stop_signal, signal.SIGKILL):
        return context  # this signal or a stronger one was sent already
    commands_before = context.commands
    context = context.ask(c.SignalEtcd(run=etcd.run, signal=stop_signal))
    # `ask` sends nothing while the same command is in progress or waits for a retry.
    was_sent = context.commands != commands_before
    return context.with_etcd(last_signal=stop_signal) if was_sent else context


def exit_executor(context: Context) -> Context:
    """Exit the executor, with status 1 only if it never managed to subscribe to the agent.

    A failed task is not a failure of the executor, so the status is 0 then.
    """
    model = context.model
    if not model.link.ever_subscribed:
        if model.link.reason:
            reason = f"not subscribed: {model.link.reason}"
        else:
            reason = "no agent was reachable"
        return context.emit(Exit(status=1, reason=model.log_message or reason))
    final_status = model.final_status
    if final_status is not None and final_status.state == "TASK_FAILED":
        return context.emit(Exit(status=0, reason=final_status.message))
    return context.emit(Exit(status=0, reason=""))


# etcd's arguments.  Every option that matters is set explicitly, whatever its default is.

ETCD_MEMORY_SHARE = 0.8
"""etcd's share of the container's memory.  The executor and database pages need the rest."""
RAFT_LOG_MEMORY_SHARE = 0.55
"""The share of the container's memory for log entries that followers may still request."""
MAX_REQUEST_BYTES = 1.5 * 1024**2
"""etcd's own limit for the size of a request."""
CATCH_UP_OPTION = "snapshot-catchup-entries"
"""Versions of etcd that lack this option always keep 5,000 entries for followers."""
CATCH_UP_ENTRIES = 10_000
"""These last 50 s at 200 writes a second.  A member with 3 million keys restarts in about 30 s."""
MIN_MEMORY_FOR_LONG_LOG = 1024**3
"""Large values could fill less memory before the executor reacts."""

TOKEN_TTL_SECONDS = 3600
"""A member forgets a client's token that it has not seen for this long.  A client that logs in once
survives a move to another member within this time.  It is not longer because every token takes
memory until then, and etcd scans them all each second, under a lock that requests need."""

HOST_WHITELIST_OPTION = "--host-whitelist="


def command_line(
    spec: MemberSpec,
    data_directory: str,
    *,
    key_file: str,
    memory: int,
    disk: int,
    version: str,
    large_values: bool = False,
) -> tuple[str, ...]:
    """Return all arguments for a member's etcd.  The scheduler's start-up test uses them too.

    The raft log's limits are derived from `memory` and `disk`.  An option that the operator has set
    is skipped, because etcd 3.6 refuses an option that is given under both its old and new name.
    """
    set_by_operator = set(map(option_name, spec.options))
    defaults = (
        *raft_log_arguments(memory, disk, version, large_values=large_values),
        *option_arguments("auth-token-ttl", TOKEN_TTL_SECONDS, version),
    )
    return (
        *(argument for argument in defaults if option_name(argument) not in set_by_operator),
        *tls_arguments(spec, key_file, version),
        *member_arguments(spec, data_directory),
    )


def member_arguments(spec: MemberSpec, data_directory: str) -> tuple[str, ...]:
    """Return the member's basic arguments, valid since etcd 3.4, and the operator's options."""
    listen_url = f"{spec.scheme}://{spec.listen_host}"
    basic_options = {
        "name": spec.name,
        "data-dir": data_directory,
        "initial-cluster": spec.initial_cluster,
        "initial-cluster-token": spec.token,
        "initial-cluster-state": spec.initial_cluster_state,
        "listen-peer-urls": f"{listen_url}:{spec.peer_port}",
        "initial-advertise-peer-urls": spec.peer_url,
        # A member that accepts clients with and without TLS serves both on the same port.
        "listen-client-urls": ",".join(
            dict.fromkeys((f"{listen_url}:{spec.client_port}", spec.client_url))
        ),
        "advertise-client-urls": spec.advertised_url,
        "quota-backend-bytes": str(spec.quota_bytes),
        "strict-reconfig-check": "true",
        # Off by default in 3.4: a member that was cut off would depose the leader on its return.
        "pre-vote": "true",
        # By default, 3.4 logs in another format, and to journald where there is one.
        "logger": "zap",
        "log-outputs": "stderr",
    }
    # An option may contain a URL to listen on, such as that for metrics.  Behind a NAT, etcd must
    # listen on the local address.
    options = (text.replace(f"//{spec.host}:", f"//{spec.listen_host}:") for text in spec.options)
    # Without TLS, the host whitelist applies to this executor too, so add the member's addresses.
    hosts = ",".join(dict.fromkeys((spec.host.strip("[]"), spec.listen_host.strip("[]"))))
    options = (
        f"{text},{hosts}" if text.startswith(HOST_WHITELIST_OPTION) else text for text in options
    )
    return (*(f"--{name}={value}" for name, value in basic_options.items()), *options)


def raft_log_arguments(
    memory: int, disk: int, version: str, *, large_values: bool = False
) -> tuple[str, ...]:
    """Return the options that fit etcd's raft log into the container's memory and disk.

    Both limits are in bytes, and 0 means unlimited or unknown.  By default, etcd keeps 5,000 to
    105,000 entries in memory and up to 100,000 on disk, whatever their size.  Large values would
    get it killed, and again after every restart.  A follower that has missed more entries than are
    kept in memory receives the whole database, so the log is long until `log_memory` has seen
    `large_values`.
    """
    if not memory and not disk:
        return ()
    count = snapshot_count(memory, disk)
    options = [f"--snapshot-count={count}"]
    entries = CATCH_UP_ENTRIES
    if memory and (large_values or memory < MIN_MEMORY_FOR_LONG_LOG):
        entries = min(max(_largest_entries_in(memory) - count, 20), entries)
    options += option_arguments(CATCH_UP_OPTION, entries, version)
    if disk:
        wal_files = DiskBudget(size=disk).kept_log_files
        if wal_files < DEFAULT_KEPT_LOG_FILES:
            options.append(f"--max-wals={wal_files}")
    return tuple(options)


def snapshot_count(memory: int, disk: int) -> int:
    """Return how many entries etcd may write between snapshots.  It loads them when it starts."""
    count = 10_000
    if memory:
        # The remaining two thirds are left for the entries with which followers catch up.
        count = min(count, _largest_entries_in(memory) // 3)
    if disk:
        count = min(count, int(disk * RECENT_LOG_SHARE / MAX_REQUEST_BYTES))
    return max(count, 10)


def _largest_entries_in(memory: int) -> int:
    """Return how many entries of the largest size fit into the log's share of `memory`."""
    return int(memory * RAFT_LOG_MEMORY_SHARE / MAX_REQUEST_BYTES)


def log_may_outgrow_memory(spec: MemberSpec, memory: int, version: str) -> bool:
    """Return whether etcd starts with a longer log than it would get for large values."""
    if not memory or CATCH_UP_OPTION in map(option_name, spec.options):
        return False
    short_log = raft_log_arguments(memory, 0, version, large_values=True)
    return raft_log_arguments(memory, 0, version) != short_log


def tls_arguments(spec: MemberSpec, key_file: str, version: str) -> tuple[str, ...]:
    """Return the TLS options for this etcd `version`, or none if the member does not use TLS."""
    if not spec.needs_certificate:
        return ()
    return etcd_tls_options(
        certificate=CERTIFICATE_FILE,
        key=key_file,
        authorities=CA_FILE,
        # Peers normally need `members_name` in their certificates, but external members lack it.
        members_name="" if spec.any_peer else spec.members_name,
        version=version,
    )


def _initial_peers(spec: MemberSpec) -> list[tuple[str, str]]:
    """Return the name and peer URL of each entry in `--initial-cluster`."""
    entries = (entry.partition("=") for entry in spec.initial_cluster.split(",") if entry)
    return [(name, url) for name, _, url in entries]
