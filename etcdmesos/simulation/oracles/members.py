"""Oracles on members: names, data, number, placement, bootstraps, and reported health."""

import json
from collections import Counter
from collections.abc import Iterator

from etcdmesos.backups.manifest import origin_in
from etcdmesos.cluster.queries.quorum import has_quorum, quorum
from etcdmesos.cluster.state.commands import Launch, RemoveMember
from etcdmesos.cluster.state.events import MemberProbed
from etcdmesos.cluster.state.migration import MoveStage
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import BY_OPERATOR, Member, Record, Role, Step, task_number
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.restore import RestoreStage
from etcdmesos.cluster.status import report
from etcdmesos.cluster.status.why import why
from etcdmesos.etcd.members import MemberList
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.simulation.facts import NAMESAKE, CommandSent, EtcdStarted, Stepped, Stored
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Ledger, member_limit, oracle
from etcdmesos.simulation.oracles.knowledge import FRESH_INTERVALS, SchedulerKnowledge
from etcdmesos.simulation.oracles.lost_saves import recalls_former_members


@oracle(Invariant.NAMES, Stored)
def names_are_used_once(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that a member's name belongs to one generation for ever, and counters never go back."""
    record = fact.record
    before = ledger.saved_record
    for member in record.members:
        previous = ledger.generation_of.get(member.name, member.generation)
        if previous != member.generation and not _completes_reseed_from(
            before, record, member.name
        ):
            yield f"{member.name} of generation {previous} is used again in {member.generation}"
    if before is not None and record.next_member < before.next_member:
        yield f"the next member's number went back from {before.next_member}"
    if before is not None and record.generation < before.generation:
        yield f"the generation went back from {before.generation}"


@oracle(Invariant.NAMES, Stored)
def rebuilt_records_fit_what_runs(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check a rebuilt record against the running etcd processes, since it has no predecessor.

    It must not call any of them dead, or give their names to new members.
    """
    if not ledger.is_rebuild(fact):
        return
    ended = {task.executor_id for m in fact.record.members for task in m.tasks if task.final_state}
    for executor, running in ledger.running_etcds.items():
        if executor in ended:
            yield f"the rebuilt record says that {executor} has exited, but its etcd runs"
        if task_number(running.member) >= fact.record.next_member:
            yield f"the rebuilt record would use the name of {running.member} again"


def _completes_reseed_from(before: Record | None, after: Record, name: str) -> bool:
    """Return whether the save completes a reseed from the data of member `name`."""
    reseed = before.reseed if before is not None else None
    return reseed is not None and (name, after.generation) == (reseed.seed, reseed.generation)


@oracle(Invariant.NAMES, Stored)
def the_removed_stay_out(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that a member that has left the record never returns, and its name is not reused."""
    for member in fact.record.members:
        if member.name in ledger.removed_members:
            yield f"{member.name} was removed, but is a member again"


@oracle(Invariant.NAMES, EtcdStarted)
def data_belongs_to_one_member(ledger: Ledger, fact: EtcdStarted) -> Iterator[str]:
    """Check that members and data directories match one to one, and that no two generations share a
    cluster token."""
    directory = ledger.directory_of.get(fact.member, fact.directory)
    if directory != fact.directory:
        yield f"{fact.member} starts in {fact.directory}, but its data is in {directory}"
    member = ledger.member_of_directory.get(fact.directory, fact.member)
    if member != fact.member:
        yield f"{fact.member} starts on the data of {member}"
    generation = ledger.generation_of_token.get(fact.token, fact.generation)
    if generation != fact.generation:
        yield f"generations {generation} and {fact.generation} share the token {fact.token}"


@oracle(Invariant.NAMES, EtcdStarted)
def members_keep_their_data(ledger: Ledger, fact: EtcdStarted) -> Iterator[str]:
    """Check that a member that has had data never starts empty in a new task.

    It would have forgotten its votes.
    """
    if fact.member in ledger.with_data and not fact.again and not fact.cluster_id:
        yield f"{fact.member} had data, but starts without any"


@oracle(Invariant.NAMES, EtcdStarted)
def one_etcd_per_member(ledger: Ledger, fact: EtcdStarted) -> Iterator[str]:
    """Check that no two tasks run one member at the same time."""
    for executor, running in ledger.running_etcds.items():
        if running.member == fact.member and executor != fact.executor:
            yield f"{fact.executor} and {executor} both run {fact.member}"


@oracle(Invariant.NAMES, EtcdStarted)
def removed_members_stay_away(_ledger: Ledger, fact: EtcdStarted) -> Iterator[str]:
    """Check that an etcd that said it was removed from its cluster is never started again."""
    if fact.removed:
        yield f"{fact.member} was removed from its cluster and is started again"


@oracle(Invariant.ONE_CHANGE, Stored)
def one_change_at_a_time(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that saved membership changes never overlap, and that there is at most one learner."""
    learners = [m.name for m in fact.record.members if m.role is Role.LEARNER]
    if len(learners) > 1:
        yield f"{' and '.join(learners)} join at the same time"
    before = ledger.saved_record.change if ledger.saved_record else None
    after = fact.record.change
    if before is not None and after is not None and before.member != after.member:
        in_progress = f"{before.kind.value} of {before.member}"
        yield f"{after.kind.value} of {after.member} begins during {in_progress}"


@oracle(Invariant.REPLACED, Stored)
def members_leave_the_list_first(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that a member leaves the record only after etcd's member list was read without it.

    This applies once the cluster has served.
    """
    before = ledger.saved_record
    knowledge = ledger.knowledge_of(fact.process)
    if before is None or not before.served or before.generation != fact.record.generation:
        return  # after a reseed, no member list has the old members
    if before.restore is not None or fact.record.restore is not None:
        return  # no member list has the lost members, or the one that is being restored
    for member in before.members:
        if fact.record.member(member.name) is not None:
            continue
        if knowledge.member_list is None or not knowledge.member_list_current:
            yield f"{member.name} leaves the record before etcd's member list was read"
        elif _is_listed(ledger, knowledge.member_list, member):
            yield f"{member.name} leaves the record while etcd lists it"


def _is_listed(ledger: Ledger, member_list: MemberList, member: Member) -> bool:
    """Return whether etcd's member list has this member, by its ID or by its address."""
    if member_list.by_id(member.id):
        return True
    at_address = member_list.by_peer_url(member.peer_url)
    # `forgotten_names` has the members that were added after the save to which a fault rolled the
    # record back.  Such an entry is a later member that has reused the address.
    return at_address is not None and at_address.name not in ledger.forgotten_names


@oracle(Invariant.SIZE, Stored)
def members_are_few_and_apart(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that the record stays within `member_limit`, and that members do not share a port, or
    an agent where that is forbidden."""
    members = fact.record.members
    if len(members) > member_limit(fact.record, ledger.saved_record):
        yield (
            f"the record has {len(members)} members, "
            f"but the cluster size is {fact.record.target_size}"
        )
    managed = [m for m in members if not m.is_external]
    agents = [m.agent_id for m in managed]
    if ledger.settings.single_instance_per_agent and len(set(agents)) < len(agents):
        yield f"two members are on one agent: {', '.join(sorted(agents))}"
    ports = [(m.agent_id, port) for m in managed for port in (m.peer_port, m.client_port) if port]
    if len(set(ports)) < len(ports):
        yield "one port of an agent is assigned twice"


@oracle(Invariant.SIZE, CommandSent)
def launches_stay_within_the_size(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that a launch does not raise the number of possibly running members above the limit, or
    put two on one agent where that is forbidden."""
    record = ledger.record_of(fact.process)
    if not isinstance(fact.command, Launch) or record is None:
        return
    specs = [MemberSpec.from_json(task.data) for task in fact.command.tasks]
    # `restores` keeps etcd from starting at launch, and `data_from` takes over an old sandbox.
    if all(spec.restores and spec.data_from for spec in specs):
        return  # such tasks only preserve the data of former members
    dead = ledger.knowledge_of(fact.process).reported_dead
    # After a rollback of the record, a task's ID may have been used again on another agent.
    agent_of = {task.id: task.agent_id for member in record.members for task in member.tasks}
    pending = {task.id for task in fact.command.tasks}
    alive = {task_id for task_id in agent_of.keys() - dead if task_id in ledger.launched}
    may_run = alive | pending
    # Passing `before` also allows the record's current size, which exceeds the target in a shrink.
    limit = member_limit(record, before=record)
    # A task's ID is its member's name, a hyphen and a number.
    member_names = {task_id.rpartition("-")[0] for task_id in may_run}
    if len(member_names) > limit:
        yield f"{len(may_run)} tasks may run: {', '.join(sorted(may_run))}"
    agents = [agent_of[task_id] for task_id in may_run - pending]
    agents += [task.agent_id for task in fact.command.tasks]
    if ledger.settings.single_instance_per_agent and len(set(agents)) < len(agents):
        yield f"two tasks are on one agent: {', '.join(sorted(agents))}"


@oracle(Invariant.SIZE, EtcdStarted)
def etcds_are_apart(ledger: Ledger, fact: EtcdStarted) -> Iterator[str]:
    """Check that no two etcd processes of members really run on one host, unless one of them has
    outlived its agent."""
    if ledger.saved_record is None or not ledger.settings.single_instance_per_agent:
        return
    members = {m.name for m in ledger.saved_record.members}
    if fact.member not in members:
        return
    # The directory has the form HOST:PATH.
    host = fact.directory.partition(":")[0]
    for executor, running in ledger.running_etcds.items():
        # A removed member does not count, although its etcd may not have exited yet.
        if running.member not in members:
            continue
        shares_host = (running.host, running.generation) == (host, fact.generation)
        same_agent = ledger.agent_of_task.get(executor) == ledger.agent_of_task.get(fact.executor)
        if shares_host and same_agent and executor != fact.executor:
            yield f"{fact.executor} and {executor} both run an etcd on {host}"


# Oracles on bootstraps.  None may happen beside or after a cluster that may have taken writes.


@oracle(Invariant.BOOTSTRAP, Stored)
def served_is_for_ever(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that the record never forgets that the cluster has served clients, and that only a
    reseed or restore replaces such a cluster."""
    before, after = ledger.saved_record, fact.record
    if before is None or not before.served:
        return
    if not after.served:
        yield "the record forgets that the cluster has served"
    if after.generation not in (before.generation, *_seeding_generations(before)):
        yield f"generation {after.generation} begins after {before.generation} has served"


def _seeding_generations(record: Record) -> Iterator[int]:
    """Yield the generation of the reseed or restore that is starting its new cluster."""
    reseed = record.reseed
    restore = record.restore
    if reseed is not None and reseed.stage is ReseedStage.SEEDING:
        yield reseed.generation
    if restore is not None and restore.stage is RestoreStage.SEEDING:
        yield restore.generation


@oracle(Invariant.BOOTSTRAP, Stepped)
def serving_is_noted(_ledger: Ledger, fact: Stepped) -> Iterator[str]:
    """Check that the scheduler sets `record.served` as soon as a probe shows a serving voter.

    That flag prevents a second, empty bootstrap.
    """
    event = fact.event
    record = fact.before.record
    if not isinstance(event, MemberProbed) or not fact.before.store.loaded:
        return
    member = record.member(event.member)
    same_cluster = record.cluster_id in ("", event.health.cluster_id) and record.restore is None
    if member is None or member.step is Step.REMOVING or not same_cluster:
        return
    if event.health.is_serving_voter and not fact.step.model.record.served:
        yield f"{event.member} is serving, but the record does not say that the cluster has served"


@oracle(Invariant.BOOTSTRAP, EtcdStarted)
def nothing_grows_beside_written_data(ledger: Ledger, fact: EtcdStarted) -> Iterator[str]:
    """Check that, once a write was acknowledged, another cluster starts only through a saved reseed
    or restore, and never through a bootstrap."""
    if fact.member == NAMESAKE:
        return  # it belongs to another framework with the same name
    from_saved_reseed_or_restore = (
        fact.generation in ledger.seeds
        or fact.generation in ledger.committed_reseeds
        or fact.generation in ledger.restores.attempts
    )
    # etcd's `--initial-cluster-token` identifies a cluster.
    cluster_ran_before = fact.token in ledger.generation_of_token
    if (from_saved_reseed_or_restore or cluster_ran_before) and not fact.bootstraps:
        return
    for key, write in ledger.acknowledged.items():
        if ledger.record_replaced and write.token not in ledger.generation_of_token:
            continue  # an earlier framework's write: see `acknowledged_writes_are_kept`
        if write.token != fact.token:
            yield f"{fact.member} bootstraps {fact.token}, but {write.token} has acknowledged {key}"
            return


@oracle(Invariant.BOOTSTRAP, EtcdStarted)
def awaited_clusters_are_not_replaced(ledger: Ledger, fact: EtcdStarted) -> Iterator[str]:
    """Check that no cluster is bootstrapped if the first scheduler was started to adopt one.

    The flags of later schedulers make no difference.
    """
    if ledger.settings.adopt and fact.bootstraps and fact.member != NAMESAKE:
        yield f"{fact.member} bootstraps an empty cluster instead of joining the adopted one"


def _launches_without_data(fact: Stepped) -> bool:
    """Return whether the step launches a task that does not take over existing data."""
    launches = (command for command in fact.step.commands if isinstance(command, Launch))
    tasks = (task for launch in launches for task in launch.tasks)
    return any(not MemberSpec.from_json(task.data).data_from for task in tasks)


@oracle(Invariant.BOOTSTRAP, Stepped)
def looks_around_before_a_bootstrap(ledger: Ledger, fact: Stepped) -> Iterator[str]:
    """Check that the master's state rules out an existing cluster before a bootstrap.

    All agents must have re-registered, and no framework of the same name may have live tasks.  The
    state must show the scheduler's own framework, because otherwise it hides the others too.
    """
    state = ledger.knowledge_of(fact.process).master_state
    recorded_members = (*fact.before.record.members, *fact.before.record.lost_members)
    # With recorded members, the launch is a replacement or a restore, and not a bootstrap.
    if state is None or recorded_members or not _launches_without_data(fact):
        return
    if state.outstanding_agents:
        yield f"a bootstrap starts while {state.outstanding_agents} agents are outstanding"
    own_id = fact.step.model.record.framework_id
    if own_id not in {framework.id for framework in state.frameworks}:
        yield f"a bootstrap starts although the master hides the scheduler's own framework {own_id}"
    for framework in state.frameworks:
        if framework.live_tasks and framework.id != own_id:
            yield f"a bootstrap starts although framework {framework.id} has tasks"


TARGET_WAIT_SECONDS = 60.0
"""-restore-from waits at least this many seconds for a target that gives no list."""


@oracle(Invariant.BOOTSTRAP, Stepped)
def no_bootstrap_beside_backups(ledger: Ledger, fact: Stepped) -> Iterator[str]:
    """Check that no cluster starts empty, or reuses -restore-from, if an earlier one left backups.

    This covers backups with the same framework name, unless their cluster was uninstalled, restored
    from, or abandoned by the operator.  An origin identifies the framework in a backup's name.
    """
    start = _describe_new_cluster(ledger, fact)
    if not start:
        return
    knowledge = ledger.knowledge_of(fact.process)
    framework_name = fact.before.settings.framework_name
    starts_empty = fact.step.model.record.restore is None
    if knowledge.catalogue is not None:
        backups = knowledge.catalogue.backups
        ended_origins = set(knowledge.catalogue.uninstalled)
    elif starts_empty or fact.now < knowledge.catalogue_requested_at + TARGET_WAIT_SECONDS:
        # The scheduler should still be waiting for the list, so judge it by what really exists.
        backups = tuple(ledger.restores.verified_backups.values())
        ended_origins = set()
    else:
        return  # the restore has waited long enough for the list of backups
    own_backups = [backup for backup in backups if backup.framework == framework_name]
    superseded = (
        *fact.before.settings.start_empty,
        *(backup.restored_from for backup in own_backups),
    )
    ended_origins.update(map(origin_in, superseded))
    for backup in own_backups:
        if origin_in(backup.name) not in ended_origins:
            yield f"{start} beside backup {backup.name}"


def _describe_new_cluster(ledger: Ledger, fact: Stepped) -> str:
    """Describe the bootstrap or repeated -restore-from that this step begins, or return ""."""
    before = fact.before.record
    record = fact.step.model.record
    if record.served or before.members:
        return ""  # the cluster exists already
    restore = record.restore
    if restore is None:
        return "an empty cluster is bootstrapped" if _launches_without_data(fact) else ""
    same_restore = before.restore is not None and before.restore.began == restore.began
    if same_restore or not fact.before.store.loaded:
        return ""  # the step only continues a restore, or loads a record that has one
    if restore.by_operator:
        return ""  # a request began it, and not the flag
    # `ledger.settings` has the run's initial flags, so another source is a deliberate new choice.
    # A first use matches too, but the caller objects only if this framework name has backups.
    return "-restore-from is used again" if restore.source == ledger.settings.restore.source else ""


@oracle(Invariant.BOOTSTRAP, Stepped)
def only_the_hopeless_are_given_up(ledger: Ledger, fact: Stepped) -> Iterator[str]:
    """Check that a bootstrap is abandoned only if no quorum ever started, or all members died
    before serving."""
    old, new = fact.before.record, fact.step.model.record
    if old is new or not fact.before.store.loaded or not fact.step.model.store.loaded:
        return
    abandoned = _abandoned_members(old, new)
    if not abandoned:
        return
    knowledge = ledger.knowledge_of(fact.process)
    if old.served or old.cluster_token in knowledge.served_tokens:
        yield f"{abandoned[0].name} is abandoned, although the cluster has served"
    tasks = [{task.id for task in m.tasks} for m in old.members]
    if all(ids <= knowledge.reported_dead for ids in tasks):
        return
    seen_started = _count_started_members(tasks, knowledge)
    recorded_started = sum(m.step in (Step.JOINING, Step.VOTER) for m in old.members)
    started = max(seen_started, recorded_started)
    if started >= quorum(len(old.members)):
        yield f"the bootstrap is abandoned although {started} of {len(tasks)} members had started"


def _abandoned_members(old: Record, new: Record) -> list[Member]:
    """Return the members that `new` drops if it gives up the whole cluster, and otherwise none."""
    active_after = {m.name for m in new.members if m.step is not Step.REMOVING}
    if any(m.name in active_after for m in old.members):
        return []  # at most a replacement, which the oracles on membership check
    if old.restore is not None or recalls_former_members(old, new):
        return []  # a restore drops its own attempt's member, and a recall keeps the members' data
    active_before = [m for m in old.members if m.step is not Step.REMOVING]
    # A restore begins by moving all members to `lost_members` at once, so testing one is enough.
    if active_before and active_before[0].name in {m.name for m in new.lost_members}:
        return []
    return active_before


def _count_started_members(
    task_ids_per_member: list[set[str]], knowledge: SchedulerKnowledge
) -> int:
    return sum(bool(ids & knowledge.started_tasks) for ids in task_ids_per_member)


# Oracles on external members, which the scheduler can neither hold nor start.


@oracle(Invariant.OUTSIDE, Stored)
def nothing_is_seeded_beside_outsiders(_ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that no reseed starts its new cluster while the old one has a voter outside Mesos,
    which the scheduler cannot stop, unless that voter was declared dead."""
    reseed = fact.record.reseed
    if reseed is None or reseed.stage is not ReseedStage.SEEDING:
        return
    for name in _external_voters(fact.record):
        yield f"{reseed.seed} is chosen as the seed member, but {name} may serve the old cluster"


@oracle(Invariant.OUTSIDE, CommandSent)
def the_last_outsider_stays(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that the last external member stays until the operator confirms the move or its
    removal, because clients may know no other address."""
    record = ledger.record_of(fact.process)
    command = fact.command
    if record is None or record.move is None or record.move.stage is not MoveStage.IN:
        return  # no move into Mesos is waiting for confirmation
    external = _external_voters(record)
    # Only a planned removal, which is that of a healthy member, needs confirmation.
    planned = record.change is not None and record.change.planned
    if not isinstance(command, RemoveMember) or not planned or external != [command.member]:
        return
    member = record.member(command.member)
    if member is None or member.replace_reason != BY_OPERATOR:
        yield f"{command.member}, the last external member, is removed without confirmation"


@oracle(Invariant.OUTSIDE, Stored)
def outsiders_are_exchanged_one_by_one(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that no member is added while there are too many voters and some run outside Mesos.

    One of those must leave first.
    """
    record = fact.record
    before = ledger.saved_record
    if before is None or not _external_voters(record):
        return
    voters = sum(member.role is Role.VOTER for member in record.members)
    for member in record.members:
        new = member.step is Step.ADDING and before.member(member.name) is None
        if new and voters > record.target_size:
            yield (
                f"{member.name} is added to {voters} voters, "
                f"but the cluster size is {record.target_size}"
            )


def _external_voters(record: Record) -> list[str]:
    """Return the voters outside Mesos, except those declared dead, which have a dummy task."""
    return [
        member.name
        for member in record.members
        if member.is_external and member.role is Role.VOTER and not member.tasks
    ]


# Oracles on the reported health.  They use the scheduler's events, not its own assessment.


SAMPLE_EVERY_STEPS = 64
"""Status reports are checked once in this many steps, and whenever the phase changes."""


@oracle(Invariant.HEALTHY, Stepped)
def healthy_is_seen(ledger: Ledger, fact: Stepped) -> Iterator[str]:
    """Check that the phase is healthy only if all members recently served under one leader, and a
    quorum recently committed."""
    model = fact.step.model
    if model.phase != "healthy":
        return
    knowledge = ledger.knowledge_of(fact.process)
    size = model.record.target_size
    agreeing = _count_agreeing_members(model, knowledge, ledger, fact.now)
    if agreeing < size:
        yield f"reported healthy, but {agreeing} of {size} members were seen serving together"
    if not _committed_recently(knowledge, ledger, fact.now):
        yield "reported healthy, but no quorum was seen committing"


@oracle(Invariant.HEALTHY, Stepped)
def serving_is_seen(ledger: Ledger, fact: Stepped) -> Iterator[str]:
    """Check that /healthz succeeds only if a quorum was recently seen serving and committing."""
    if not _is_sampled(ledger, fact, "serving_is_seen"):
        return
    model = fact.step.model
    knowledge = ledger.knowledge_of(fact.process)
    serving, line = report.health(model, fact.now)
    if not serving:
        return
    voters = sum(m.role is Role.VOTER and m.step is not Step.ADDING for m in model.record.members)
    agreeing = _count_agreeing_members(model, knowledge, ledger, fact.now)
    if not has_quorum(agreeing, voters):
        yield f"reported as serving ({line}), but {agreeing} of {voters} voters were seen serving"
    if not _committed_recently(knowledge, ledger, fact.now):
        yield f"reported as serving ({line}), but no quorum was seen committing"


@oracle(Invariant.WHY, Stepped)
def it_says_why(ledger: Ledger, fact: Stepped) -> Iterator[str]:
    """Check that why() returns one line, the stats are valid JSON, and /healthz has a message."""
    if not _is_sampled(ledger, fact, "it_says_why"):
        return
    sentence = why(fact.step.model, fact.now)
    if not sentence or "\n" in sentence:
        yield f"why() says {sentence!r}"
    json.dumps(report.stats(fact.step.model, fact.now))  # raises if they cannot be encoded
    _, health_message = report.health(fact.step.model, fact.now)
    if not health_message:
        yield "/healthz returns an empty message"


def _is_sampled(ledger: Ledger, fact: Stepped, name: str) -> bool:
    """Return whether the oracle `name` checks this step: every phase change, else a sample."""
    changed = fact.step.model.phase != fact.before.phase
    return changed or ledger.checks[name] % SAMPLE_EVERY_STEPS == 1


def _count_agreeing_members(
    model: Model, knowledge: SchedulerKnowledge, ledger: Ledger, now: float
) -> int:
    """Return the size of the largest group of members that recently served under one leader."""
    max_age = FRESH_INTERVALS * ledger.settings.probe_interval + 1e-6
    votes: Counter[tuple[str, str]] = Counter()
    for member in model.record.members:
        probe = knowledge.last_probes.get(member.name)
        # A restart may have failed because the member's earlier task still runs.
        dead = member.tasks and all(task.id in knowledge.proven_dead for task in member.tasks)
        if probe is None or dead or not probe.health.is_serving_voter:
            continue
        # A member cannot answer while it is hashed, so its last probe does not age meanwhile.
        if knowledge.hashing_since.get(member.name, now) - probe.at > max_age:
            continue
        votes[probe.health.cluster_id, probe.health.leader] += 1
    return max(votes.values(), default=0)


def _committed_recently(knowledge: SchedulerKnowledge, ledger: Ledger, now: float) -> bool:
    """Return whether the scheduler saw a test proposal commit in the last few probe intervals."""
    max_age = FRESH_INTERVALS * ledger.settings.probe_interval + 1e-6
    return knowledge.test_write_at is not None and now - knowledge.test_write_at <= max_age
