"""Plans for etcd: what is to be asked of it now, worked out from the whole model."""

from __future__ import annotations

import signal
from itertools import takewhile

from etcdmesos.etcd.disk_budget import LOG_FILES, RECENT_SHARE, DiskBudget
from etcdmesos.etcd.members import secure_options
from etcdmesos.etcd.versions import option, option_name
from etcdmesos.executor.certificates import AUTHORITIES, CERTIFICATE, lacking
from etcdmesos.executor.commands import (
    AwaitedPeer,
    FetchTool,
    OwnData,
    Prepare,
    ProbeMember,
    SignalEtcd,
    StartEtcd,
)
from etcdmesos.executor.model import Context, Process
from etcdmesos.executor.settings import BOOTSTRAP_WAIT
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.statemachine.step import Exit


def plan_preparation(context: Context) -> Context:
    """Have it looked at whether etcd can be started here."""
    model, spec = context.model, context.model.spec
    assert spec is not None
    return context.ask(
        Prepare(
            data_directory=model.data_directory,
            host=spec.host,
            ports=(spec.peer_port, spec.client_port),
            room_bytes=spec.quota_bytes,
            own_data=own_data(spec, context.model.settings.sandbox),
        )
    )


def own_data(spec: MemberSpec, sandbox: str) -> OwnData | None:
    """Where the data of a member lies that has run before; None for a new one."""
    if not spec.data_from:
        return None
    return OwnData(sandbox=spec.data_from, member_id=spec.member_id, new_sandbox=sandbox)


def plan_start(context: Context) -> Context:
    """Start etcd if there is none, and nothing is lacking."""
    model, etcd = context.model, context.model.etcd
    assert model.spec is not None
    if etcd.process is not Process.NONE or lacking(model):
        return context
    run, disk = etcd.run + 1, model.task.disk_bytes if model.task is not None else 0
    return context.with_etcd(process=Process.ASKED, run=run).emit(
        StartEtcd(
            run=run,
            arguments=command_line(
                model.spec,
                model.data_directory,
                key_file=model.certificate.key_file,
                memory=model.memory,
                disk=disk,
                version=model.etcd_version,
            ),
            memory=int(model.memory * ETCD_SHARE),
            after=_predecessor(model.spec) if run == 1 else None,
        )
    )


def _predecessor(spec: MemberSpec) -> AwaitedPeer | None:
    """The member that is listed before this one, if they bootstrap a cluster together.

    Such an etcd opens its peer port, and asks every other member for up to 1 s before it answers
    on that port.  Members that start at the same moment would all wait for that timeout, so they
    start in the order of the list.
    """
    if spec.initial_cluster_state != "new" or spec.data_from:
        return None
    earlier = [url for _, url in takewhile(lambda one: one[0] != spec.name, _listed(spec))]
    if not earlier:
        return None
    return AwaitedPeer(url=earlier[-1], seconds=BOOTSTRAP_WAIT * len(earlier))


def plan_probe(context: Context) -> Context:
    """Ask etcd how it is, whenever that is due."""
    etcd, spec = context.model.etcd, context.model.spec
    assert spec is not None
    if etcd.process is not Process.ALIVE:
        return context
    if context.now < etcd.probe_at:
        return context.wake_by(etcd.probe_at)
    return context.ask(ProbeMember(run=etcd.run, client_url=spec.client_url))


def plan_tool(context: Context) -> Context:
    """Fetch what restores snapshots while nobody waits for it."""
    tool, at = context.model.settings.tool, context.model.tool_at
    if tool is None or at is None:
        return context
    if context.now < at:
        return context.wake_by(at)
    return context.update(tool_at=None).emit(FetchTool(tool=tool))


def plan_restart(context: Context) -> Context:
    """Wake up when the pause after a crash is over."""
    return context.wake_by(context.model.crashes.restart_at)


def plan_stop(context: Context) -> Context:
    """SIGTERM, and SIGKILL when that has had its time."""
    model, etcd = context.model, context.model.etcd
    if etcd.process is not Process.ALIVE:
        return context
    if context.now >= model.kill_at:
        wanted = signal.SIGKILL
    else:
        wanted = signal.SIGTERM
        context = context.wake_by(model.kill_at)
    if etcd.signalled in (wanted, signal.SIGKILL):
        return context
    asked = context.ask(SignalEtcd(run=etcd.run, signal=wanted))
    return asked if asked.commands == context.commands else asked.with_etcd(signalled=wanted)


def leave(context: Context) -> Context:
    """End the process; only a failure to find the agent at all is the executor's own."""
    model = context.model
    if not model.link.ever:
        why = (
            f"not subscribed: {model.link.reason}"
            if model.link.reason
            else "no agent was reachable"
        )
        return context.emit(Exit(status=1, reason=model.remark or why))
    ending = model.ending
    failed = ending is not None and ending.state == "TASK_FAILED"
    return context.emit(Exit(status=0, reason=ending.message if ending and failed else ""))


# The arguments etcd is started with.  Everything that matters is said, whatever its default

ETCD_SHARE = 0.8
"""Of the container's memory; the executor, and pages of the database, need the rest."""
LOG_SHARE = 0.55
"""Of the container's memory, for writes that followers may still ask for."""
LARGEST_WRITE = 1.5 * 1024**2
"""etcd's own limit for a request."""

HOSTS = "--host-whitelist="


def command_line(
    spec: MemberSpec, data_directory: str, *, key_file: str, memory: int, disk: int, version: str
) -> tuple[str, ...]:
    """All arguments for a member's etcd.  The scheduler's trial at start-up uses the same.

    An option that the operator has set is not derived from `memory` and `disk` as well: etcd 3.6
    refuses one that is given under both its old and its new name.
    """
    chosen = set(map(option_name, spec.options))
    return (
        *(one for one in log_arguments(memory, disk, version) if option_name(one) not in chosen),
        *tls_arguments(spec, key_file, version),
        *arguments(spec, data_directory),
    )


def arguments(spec: MemberSpec, data_directory: str) -> tuple[str, ...]:
    """etcd's arguments for this member; understood by 3.4 and by all since."""
    own = f"{spec.scheme}://{spec.own_host}"
    ours = {
        "name": spec.name,
        "data-dir": data_directory,
        "initial-cluster": spec.initial_cluster,
        "initial-cluster-token": spec.token,
        "initial-cluster-state": spec.initial_cluster_state,
        "listen-peer-urls": f"{own}:{spec.peer_port}",
        "initial-advertise-peer-urls": spec.peer_url,
        # One port for both, where it takes clients with TLS and without.
        "listen-client-urls": ",".join(
            dict.fromkeys((f"{own}:{spec.client_port}", spec.client_url))
        ),
        "advertise-client-urls": spec.advertised_url,
        "quota-backend-bytes": str(spec.quota_bytes),
        "strict-reconfig-check": "true",
        # Off by default in 3.4: a member that was cut off would depose the leader on its return.
        "pre-vote": "true",
        # 3.4 would write another format, and to journald where there is one.
        "logger": "zap",
        "log-outputs": "stderr",
    }
    # One of them may say where to listen for who asks for metrics.
    options = (one.replace(f"//{spec.host}:", f"//{spec.own_host}:") for one in spec.options)
    # And one by which host names clients may ask; without TLS it is for this executor, too.
    hosts = ",".join(dict.fromkeys((spec.host.strip("[]"), spec.own_host.strip("[]"))))
    options = (f"{one},{hosts}" if one.startswith(HOSTS) else one for one in options)
    return (*(f"--{name}={value}" for name, value in ours.items()), *options)


def log_arguments(memory: int, disk: int, version: str) -> tuple[str, ...]:
    """How many of its latest writes etcd may keep, where the container has so many bytes of memory
    and disk; 0 for unlimited, or unknown.

    By default it keeps 5,000 to 105,000 in memory, and up to 100,000 on the disk, whatever their
    size: large values would kill it, and again at each start.  Followers that missed more than it
    keeps in memory are sent the whole database.
    """
    if not memory and not disk:
        return ()
    in_memory = int(memory * LOG_SHARE / LARGEST_WRITE)
    on_disk = int(disk * RECENT_SHARE / LARGEST_WRITE)
    most = min(in_memory // 3 if memory else 10_000, on_disk if disk else 10_000, 10_000)
    snapshot_count = max(most, 10)
    options = [f"--snapshot-count={snapshot_count}"]
    if memory:  # versions without this option always keep 5,000 more
        catch_up = min(max(in_memory - snapshot_count, 20), 5_000)
        options += option("snapshot-catchup-entries", catch_up, version)
    if disk and (files := DiskBudget(size=disk).log_files) < LOG_FILES:
        options.append(f"--max-wals={files}")
    return tuple(options)


def tls_arguments(spec: MemberSpec, key_file: str, version: str) -> tuple[str, ...]:
    """What else a member with TLS needs; `version` is etcd's."""
    if not spec.secure:
        return ()
    return secure_options(
        certificate=CERTIFICATE,
        key=key_file,
        authorities=AUTHORITIES,
        members_name="" if spec.any_peer else spec.members_name,
        version=version,
    )


def _listed(spec: MemberSpec) -> list[tuple[str, str]]:
    """The name and peer URL of each entry in `--initial-cluster`."""
    entries = (entry.partition("=") for entry in spec.initial_cluster.split(",") if entry)
    return [(name, url) for name, _, url in entries]
