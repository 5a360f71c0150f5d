"""Oracles on reseeds: when one may begin, the order of its steps, and that it destroys nothing.

Decisions are checked against what the scheduler knew, and effects against what really runs.
"""

from collections.abc import Iterator

from etcdmesos.cluster.queries.quorum import has_quorum
from etcdmesos.cluster.state.record import Member, Record, Role, Step
from etcdmesos.cluster.state.reseed import Reseed, ReseedStage
from etcdmesos.cluster.state.settings import ReseedPolicy
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.protocol import orders
from etcdmesos.simulation.facts import (
    ClusterForced,
    DataMoved,
    DataRemoved,
    EtcdStarted,
    Settled,
    Stepped,
    Stored,
)
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Ledger, oracle, sandbox_of
from etcdmesos.simulation.oracles.knowledge import (
    FRESH_INTERVALS,
    SchedulerKnowledge,
    dead_members,
    lacks_quorum_without,
    possible_voter_sets,
    readdressed_members,
    reports_leader,
)
from etcdmesos.simulation.oracles.restore_ledger import restore_in_progress

# When a reseed may begin


@oracle(Invariant.RESEED, Stepped)
def the_connected_reseed(ledger: Ledger, fact: Stepped) -> Iterator[str]:
    """Check that a reseed begins or advances only while its scheduler is subscribed and elected.

    This looks at the step, because the save may complete after a disconnection.
    """
    reseed = fact.step.model.record.reseed
    knowledge = ledger.knowledge_of(fact.process)
    if reseed is None or fact.step.save is None or not fact.before.store.loaded:
        return
    connected = knowledge.subscribed and knowledge.is_active
    if _reseed_advances(fact.before.record.reseed, reseed) and not connected:
        yield f"a reseed is {reseed.stage.value} while the scheduler is not connected"


@oracle(Invariant.RESEED, Stored)
def reseeds_only_when_quorum_is_gone(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that a reseed begins or advances only while there is no sign of the old quorum.

    An automatic reseed must also wait for -reseed-timeout, unless too many members are dead for a
    quorum.
    """
    before = ledger.saved_record.reseed if ledger.saved_record is not None else None
    reseed = fact.record.reseed
    knowledge = ledger.knowledge_of(fact.process)
    record = fact.record
    if reseed is None or not _reseed_advances(before, reseed):
        return
    if reseed.cluster_was_serving:
        return  # see `the_living_are_set_back_when_asked`
    dead = dead_members(knowledge, record)
    for name in _members_reporting_leader(knowledge, ledger, record):
        yield f"a reseed is {reseed.stage.value}, but {name} recently reported a leader"
    quorum_impossible = lacks_quorum_without(record, dead)
    too_few_can_vote = lacks_quorum_without(record, dead | readdressed_members(record))
    # RELEASING is the stage of a cancelled attempt, so whatever follows it is a new one.
    begins = before is None or before.stage is ReseedStage.RELEASING
    if not quorum_impossible:
        for name in sorted(knowledge.denying_access - dead):
            yield (
                f"a reseed is {reseed.stage.value}, "
                f"but {name} is running and refused to say whether there is a leader"
            )
        if not too_few_can_vote:  # otherwise that commit was before the addresses changed
            yield from _check_no_recent_commit(ledger, knowledge, reseed)
        if begins:
            yield from _check_no_healthy_quorum(knowledge, record)
    if begins and not reseed.by_operator:
        yield from _check_automatic_start(ledger, knowledge, quorum_impossible=too_few_can_vote)


def _check_no_recent_commit(
    ledger: Ledger, knowledge: SchedulerKnowledge, reseed: Reseed
) -> Iterator[str]:
    """Report a reseed that advances although the old cluster has just committed a proposal."""
    if knowledge.test_write_at is None:
        return
    age = knowledge.now - knowledge.test_write_at
    # A commit is recent for one probe interval, unless the reseed timeout expires sooner.
    min_age = min(ledger.settings.probe_interval, ledger.settings.reseed_timeout)
    # An operator need only wait until later proposals have failed for `probe_patience` seconds.
    failed_at = knowledge.test_write_failed_at
    failing_for = 0.0 if failed_at is None else knowledge.now - failed_at
    operator_may_proceed = reseed.by_operator and failing_for > ledger.settings.probe_patience
    if age < min_age and not operator_may_proceed:
        yield f"a reseed is {reseed.stage.value}, but a proposal was committed {age:.1f} s ago"


def _check_no_healthy_quorum(knowledge: SchedulerKnowledge, record: Record) -> Iterator[str]:
    """Report the start of a reseed while the tasks of a quorum of voters are healthy."""
    healthy = {
        m.name
        for m in record.members
        if not m.is_recalled and any(task.id in knowledge.healthy_tasks for task in m.tasks)
    }
    for voters in possible_voter_sets(record):
        if has_quorum(len(voters & healthy), len(voters)):
            yield (
                "a reseed starts, "
                f"but Mesos and the executors report {', '.join(sorted(healthy))} as healthy"
            )


def _check_automatic_start(
    ledger: Ledger, knowledge: SchedulerKnowledge, *, quorum_impossible: bool
) -> Iterator[str]:
    """Report an automatic reseed that is disabled, or that starts before its timeout."""
    settings = ledger.settings
    observed_for = knowledge.now - knowledge.quorum_possible_at
    if not settings.auto_reseed:
        yield "a reseed starts automatically with -auto-reseed=false"
    elif not quorum_impossible and observed_for < settings.reseed_timeout - 0.001:
        yield (
            f"a reseed starts after {observed_for:.1f} s of observation instead of "
            f"{settings.reseed_timeout:g} s"
        )


@oracle(Invariant.RESEED, Stored)
def reseeds_wait_for_data(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that an automatic reseed waits for a member that could restart with its data."""
    before = ledger.saved_record.reseed if ledger.saved_record is not None else None
    reseed = fact.record.reseed
    knowledge = ledger.knowledge_of(fact.process)
    # Check only the first save of each automatic reseed.  MEASURING is its first stage.
    if reseed is None or reseed.by_operator or reseed.stage is not ReseedStage.MEASURING:
        return
    if before is not None and before.generation == reseed.generation:
        return
    since_last_sign_of_quorum = knowledge.now - knowledge.quorum_possible_at
    # That understates the wait, because survivors keep reporting a dead leader for a while.  Half
    # the timeout is a generous allowance for this.
    waited = since_last_sign_of_quorum + ledger.settings.reseed_timeout / 2
    for member in fact.record.members:
        directory = _restartable_directory(ledger, member)
        if directory and waited < ledger.settings.reseed_timeout - 0.001:
            yield f"a reseed starts without waiting for {member.name}, whose data is in {directory}"


def _restartable_directory(ledger: Ledger, member: Member) -> str:
    """Return the data directory with which an exited member could restart, or ""."""
    directory = ledger.directory_of.get(member.name, "")
    has_exited = (
        member.sandbox
        and member.step in (Step.JOINING, Step.VOTER)
        and member.tasks[-1].final_state not in ("", TaskState.GONE_BY_OPERATOR.value)
    )
    if not has_exited or not directory:
        return ""
    gone = sandbox_of(directory) in ledger.deleted_sandboxes or member.data_gone
    return "" if gone else directory


@oracle(Invariant.RESEED, Stored)
def others_are_dead_or_held(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that a reseed starts its new cluster only if the old one cannot serve any more.

    That is proven if too many old voters are dead or stopped to form a quorum.  Without proof, the
    policy or an operator must accept the risk, and Mesos must report the other voters as
    unreachable.
    """
    before = ledger.saved_record.reseed if ledger.saved_record is not None else None
    record = fact.record
    reseed = fact.record.reseed
    knowledge = ledger.knowledge_of(fact.process)
    if reseed is None or not _enters_seeding(before, reseed):
        return
    if before is not None and before.generation != reseed.generation:
        yield f"generation {reseed.generation} has a seed member, but no hold came first"
    # A held member's executor has confirmed that it keeps etcd stopped.
    held = _held_members(knowledge, record, reseed)
    old_quorum_impossible = lacks_quorum_without(record, dead_members(knowledge, record) | held)
    if reseed.proven_stopped and not old_quorum_impossible:
        yield (
            f"the reseed from {reseed.seed} is marked as proven, but the old quorum may still serve"
        )
    if old_quorum_impossible:
        return
    policy_allows = (
        ledger.settings.reseed_policy is ReseedPolicy.TIMEOUT and ledger.settings.auto_reseed
    )
    if not policy_allows and not reseed.by_operator:
        yield f"{reseed.seed} is chosen as the seed member, but the old quorum may still serve"
    for name in _voters_in_contact(knowledge, record):
        if name not in held:
            yield (
                f"{reseed.seed} is chosen as the seed member, "
                f"but Mesos has not declared {name} lost"
            )


def _voters_in_contact(knowledge: SchedulerKnowledge, record: Record) -> Iterator[str]:
    """Yield the voters with tasks that Mesos has reported as neither dead nor unreachable."""
    for member in record.members:
        task_ids = {task.id for task in member.tasks}
        alive = task_ids - knowledge.reported_dead
        unreachable = task_ids & knowledge.unreachable_since.keys()
        if member.role is Role.VOTER and alive and not unreachable:
            yield member.name


@oracle(Invariant.RESEED, Stored)
def reseeds_are_told(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that the save that completes a reseed reports it correctly.

    The report has the generation, the seed member, the revision, and whether the reseed was proven
    safe.
    """
    before, after = ledger.saved_record, fact.record
    # A reseed is complete when the record's generation changes.
    if before is None or before.reseed is None or before.generation == after.generation:
        return
    if before.reseed.cluster_was_serving:
        return  # see `setting_back_is_told`
    reseed = before.reseed
    report = after.reseeds[-1] if after.reseeds else None
    if report is None or report.generation != after.generation:
        yield f"generation {after.generation} is current, but the reseed is not reported"
        return
    if report.proven_stopped != reseed.proven_stopped:
        claim = "proven" if report.proven_stopped else "unproven"
        yield f"the reseed is wrongly reported as {claim}"
    if report.member != reseed.seed or reseed.seed_snapshot is None:
        yield f"the reported seed member is {report.member}, but it was {reseed.seed}"
        return
    # A snapshot's `tail` is its last part, which is not known to be committed.
    tail = reseed.seed_snapshot.tail
    committed = reseed.seed_snapshot.revision if tail is None else tail.after_revision
    if report.revision != committed or report.highest_revision < report.revision:
        yield f"the reported revision is {report.revision}, but the seed member had {committed}"


# The steps of a reseed: hold, seed, verify


@oracle(Invariant.SEED, Stored)
def the_best_is_the_seed(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that a reseed uses the stopped voter with the most up-to-date raft log, leaving out
    those that have failed or are marked as corrupt."""
    before = ledger.saved_record.reseed if ledger.saved_record is not None else None
    record = fact.record
    reseed = fact.record.reseed
    knowledge = ledger.knowledge_of(fact.process)
    if reseed is None or reseed.requested_seed or not _enters_seeding(before, reseed):
        return
    if reseed.restore_point is not None:
        return  # the seed comes from a backup, so the member's own log does not matter
    reports = _candidate_reports(knowledge, record, reseed)
    if reseed.seed not in reports:
        return
    best = max(reports, key=lambda name: _log_end(reports[name]))
    best_end = _log_end(reports[best])
    seed_end = _log_end(reports[reseed.seed])
    if best_end > seed_end:
        yield f"the log of seed member {reseed.seed} ends at {seed_end}, but {best} has {best_end}"


def _candidate_reports(
    knowledge: SchedulerKnowledge, record: Record, reseed: Reseed
) -> dict[str, orders.Report]:
    """Return the executor's report for each stopped voter whose data the reseed could use."""
    excluded = {*reseed.failures, *dead_members(knowledge, record)}
    reports = {}
    for member in record.members:
        if member.name in excluded or member.role is not Role.VOTER or member.corrupt:
            continue
        report = knowledge.reports.get(member.tasks[-1].id if member.tasks else "")
        if report is None or report.generation != reseed.generation:
            continue
        # etcd is stopped in both states.  In MEASURING, the executor is also preparing a snapshot.
        if report.standing in (orders.ExecutorState.HELD, orders.ExecutorState.MEASURING):
            reports[member.name] = report
    return reports


@oracle(Invariant.SEED, EtcdStarted)
def the_held_stay_down(_ledger: Ledger, fact: EtcdStarted) -> Iterator[str]:
    """Check that an executor starts no etcd while the scheduler has told it to keep etcd
    stopped."""
    if fact.held:
        yield f"{fact.executor} starts etcd while its member is held"


@oracle(Invariant.SEED, EtcdStarted)
def holds_come_before_seeds(ledger: Ledger, fact: EtcdStarted) -> Iterator[str]:
    """Check that no quorum of the old cluster runs when a reseed starts its first member."""
    # This applies only if the scheduler claims that the old quorum is stopped.
    record = ledger.saved_record
    reseed = ledger.seeds.get(fact.generation)
    if record is None or reseed is None or not reseed.proven_stopped:
        return
    if not ledger.is_pending_generation(fact.generation):
        return
    running = {
        etcd.member
        for executor, etcd in ledger.running_etcds.items()
        if executor != fact.executor and etcd.generation <= record.generation
    }
    for voters in possible_voter_sets(record):
        if has_quorum(len(voters & running), len(voters)):
            yield f"{fact.member} starts as the seed while {', '.join(sorted(running))} run"
            return


@oracle(Invariant.SEED, EtcdStarted)
def seeds_are_new_clusters(ledger: Ledger, fact: EtcdStarted) -> Iterator[str]:
    """Check that a reseed's first member (the seed) starts as the only voter of a new cluster ID.

    It must be the member that the record names.  If the reseed is marked as proven safe, the seed
    of no other attempt may run.
    """
    record = ledger.saved_record
    if record is None or not record.served:
        return  # no cluster has served clients yet, so there is none to reseed
    # Each attempt to reseed or restore has its own generation, pending until it takes effect.
    if not ledger.is_pending_generation(fact.generation):
        return
    if fact.generation in ledger.restores.attempts:
        return  # see `restored_clusters_are_new`
    reseed = ledger.seeds.get(fact.generation)  # the attempt, as saved when its seed was to start
    if reseed is None or reseed.seed != fact.member:
        yield (
            f"{fact.member} starts as a seed, "
            f"but the saved seed member is {reseed.seed if reseed else 'none'}"
        )
        return
    if fact.cluster_id in ("", record.cluster_id):
        yield f"{fact.member} starts as a seed on data of cluster {fact.cluster_id or 'none'}"
    if fact.voters != 1:
        yield f"{fact.member} starts as a seed, but its data lists {fact.voters} voters"
    for executor, etcd in ledger.running_etcds.items():
        is_other_seed = etcd.generation > record.generation and executor != fact.executor
        if is_other_seed and reseed.proven_stopped:
            yield f"{fact.member} starts as a seed while {etcd.member} runs as one"


@oracle(Invariant.SEED, EtcdStarted, ClusterForced)
def only_copies_are_forced(_ledger: Ledger, fact: EtcdStarted | ClusterForced) -> Iterator[str]:
    """Check that --force-new-cluster runs only on a copy, never on a member's own data
    directory."""
    if isinstance(fact, ClusterForced):
        if fact.own:
            yield f"--force-new-cluster is run on {fact.path}"
    elif fact.forced:
        yield f"{fact.executor} starts its etcd with --force-new-cluster"


@oracle(Invariant.SEED, Stored)
def announced_when_verified(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that a reseed or restore completes only after its new cluster's member was verified.

    The member is "announced" by the save that changes the record's generation.
    """
    before = ledger.saved_record
    after = fact.record
    knowledge = ledger.knowledge_of(fact.process)
    if before is None or before.generation == after.generation:
        return
    if before.reseed is None and restore_in_progress(before) is None:
        return
    restored_member = next((member.name for member in before.members), "nobody")
    seed_name = before.reseed.seed if before.reseed is not None else restored_member
    if [member.name for member in after.members] != [seed_name]:
        yield f"the new cluster is recorded with members other than {seed_name}"
    yield from _check_seed_verified(knowledge, before, seed_name)


def _check_seed_verified(
    knowledge: SchedulerKnowledge, before: Record, seed_name: str
) -> Iterator[str]:
    """Check that the scheduler saw this member lead a new cluster, list only itself, and commit."""
    probe = knowledge.current_probes.get(seed_name)
    member_list = knowledge.member_list
    if probe is None or probe.health.cluster_id in ("", before.cluster_id):
        yield f"{seed_name} is announced, but has not reported a new cluster ID"
        return
    if probe.health.leader != probe.health.member_id:
        yield f"{seed_name} is announced, but is not the leader"
    if member_list is None or member_list.cluster_id != probe.health.cluster_id:
        yield f"{seed_name} is announced before its member list was read"
    elif [entry.id for entry in member_list.members] != [probe.health.member_id]:
        yield f"{seed_name} is announced, but lists other members"
    committed = (
        knowledge.test_write_member == seed_name
        and knowledge.test_write_at is not None
        and knowledge.test_write_at >= knowledge.seeding_at
    )
    if not committed:
        yield f"{seed_name} is announced, but was not seen to commit"


@oracle(Invariant.SEED, Stored)
def attempts_have_their_own_generations(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that each reseed attempt, and each cancellation of one, gets a new generation
    number."""
    before = ledger.saved_record
    reseed = fact.record.reseed
    if before is None or reseed is None:
        return
    if reseed.generation <= before.generation:
        yield f"an attempt uses generation {reseed.generation}, but {before.generation} is current"
    # A reseed holds the survivors (stops their etcd), and releases them if it is cancelled.
    was_holding = before.reseed is not None and before.reseed.stage is not ReseedStage.RELEASING
    same_generation = before.reseed is not None and before.reseed.generation == reseed.generation
    if reseed.stage is ReseedStage.RELEASING and was_holding and same_generation:
        yield f"a release reuses generation {reseed.generation} of the holds before it"
    # A generation may be used again if a fault has lost the saves that had it.
    if reseed.generation in ledger.forgotten_generations:
        return
    earlier = ledger.seeds.get(reseed.generation)
    if earlier is None:
        return
    if reseed.seed not in ("", earlier.seed):
        yield f"{earlier.seed} and {reseed.seed} are both seeds of generation {reseed.generation}"
    if reseed.stage is not ReseedStage.SEEDING:
        yield (
            f"a reseed is {reseed.stage.value} in generation {reseed.generation}, "
            "which already had a seed member"
        )


@oracle(Invariant.SEED, DataMoved, DataRemoved, Settled)
def what_is_set_aside_is_kept(
    ledger: Ledger, fact: DataMoved | DataRemoved | Settled
) -> Iterator[str]:
    """Check that an old data directory that an executor has moved to "aside/" stays unchanged.

    It is compared when it is moved back, and at the end of the run.  Only a failed reseed's new
    data may be deleted.  The rest is kept for a day of good health, which is longer than any run.
    """
    if isinstance(fact, DataRemoved):
        if fact.path in ledger.set_aside_data and "/failed-" not in fact.path:
            yield f"{fact.path} is removed"
        return
    if isinstance(fact, Settled):
        for path, content in ledger.set_aside_data.items():
            if fact.data.get(path) != content and "/failed-" not in path:
                yield f"{path} {'has changed' if path in fact.data else 'is gone'}"
        return
    original_content = ledger.set_aside_data.get(f"{fact.host}:{fact.source}")
    if original_content is not None and original_content != fact.content:
        yield f"{fact.source} differs from the data that was set aside"


# These helpers interpret the scheduler's knowledge without using the planner's code.


def _reseed_advances(before: Reseed | None, after: Reseed) -> bool:
    """Return whether a save begins a reseed, or moves it closer to starting the new cluster."""
    if after.stage is ReseedStage.RELEASING:
        return False  # the attempt is abandoned, and the old members restart
    if before is None or before.stage is ReseedStage.RELEASING:
        return True
    # SEEDING, the last stage, starts the new cluster.  Leaving it is a step back after a failure.
    return before.stage is not after.stage and before.stage is not ReseedStage.SEEDING


def _enters_seeding(before: Reseed | None, after: Reseed) -> bool:
    """Return whether this save moves a reseed to SEEDING, where the new cluster starts."""
    if after.stage is not ReseedStage.SEEDING:
        return False
    previous = (before.stage, before.generation) if before is not None else None
    return previous != (after.stage, after.generation)


def _held_members(knowledge: SchedulerKnowledge, record: Record, reseed: Reseed) -> set[str]:
    """Return the members whose executors confirmed, in this epoch, that etcd is stopped for
    `reseed`."""
    held = set()
    for member in record.members:
        report = knowledge.reports.get(member.tasks[-1].id if member.tasks else "")
        if report is None or (report.epoch, report.generation) != (record.epoch, reseed.generation):
            continue
        if report.standing in (orders.ExecutorState.HELD, orders.ExecutorState.MEASURING):
            held.add(member.name)
    return held


def _members_reporting_leader(
    knowledge: SchedulerKnowledge, ledger: Ledger, record: Record
) -> Iterator[str]:
    """Yield the members that recently reported a leader that is not known to be dead."""
    max_age = FRESH_INTERVALS * ledger.settings.probe_interval
    dead_names = dead_members(knowledge, record)
    dead_ids = {m.id for m in record.members if m.name in dead_names}
    for name, probe in knowledge.current_probes.items():
        health = probe.health
        survives = record.member(name) is not None and name not in dead_names
        in_cluster = survives and health.cluster_id == record.cluster_id
        recent = knowledge.now - probe.at <= max_age
        if in_cluster and recent and reports_leader(health) and health.leader not in dead_ids:
            yield name


def _log_end(report: orders.Report) -> tuple[int, int]:
    """Return the term and the index of the last raft entry that an executor has reported."""
    snapshot_index = report.snapshot.applied_index if report.snapshot is not None else 0
    return report.last_term, max(report.commit_index, report.last_index, snapshot_index)
