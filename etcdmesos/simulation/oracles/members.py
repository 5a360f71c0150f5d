"""Oracles on members: their names, their data, their number, their places, those outside, and how
healthy the scheduler says that they are.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator

from etcdmesos.backups.manifest import origin_in
from etcdmesos.cluster.queries.quorum import has_quorum, quorum
from etcdmesos.cluster.state.commands import Launch, RemoveMember
from etcdmesos.cluster.state.events import MemberProbed
from etcdmesos.cluster.state.migration import MoveStage
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import BY_OPERATOR, Record, Role, Step, task_number
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.restore import RestoreStage
from etcdmesos.cluster.status import report
from etcdmesos.cluster.status.why import why
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.simulation.facts import NAMESAKE, EtcdStarted, Released, Stepped, Stored
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Books, most_members, oracle
from etcdmesos.simulation.oracles.told import FRESH_INTERVALS, Told


@oracle(Invariant.NAMES, Stored)
def names_are_used_once(books: Books, fact: Stored) -> Iterator[str]:
    """A member's name belongs to one generation for ever, and counters never go back."""
    record, before = fact.record, books.durable
    for member in record.members:
        known = books.generation_of.get(member.name, member.generation)
        if known != member.generation and not _reseeded(before, record, member.name):
            yield f"{member.name} of generation {known} is used again in {member.generation}"
    if before is not None and record.next_member < before.next_member:
        yield f"the next member's number went back from {before.next_member}"
    if before is not None and record.generation < before.generation:
        yield f"the generation went back from {before.generation}"


@oracle(Invariant.NAMES, Stored)
def rebuilt_records_fit_what_runs(books: Books, fact: Stored) -> Iterator[str]:
    """A rebuilt record has no predecessor, so it is compared with the etcd processes: it calls none
    of them dead, and would not give their names to new members."""
    if not books.is_rebuild(fact):
        return
    ended = {task.executor_id for m in fact.record.members for task in m.tasks if task.ended}
    for executor, running in books.running.items():
        if executor in ended:
            yield f"the rebuilt record says that {executor} has exited, but its etcd runs"
        if task_number(running.member) >= fact.record.next_member:
            yield f"the rebuilt record would use the name of {running.member} again"


def _reseeded(before: Record | None, after: Record, name: str) -> bool:
    """Whether the write makes `name`, the seed on record, the new cluster's first member."""
    reseed = before.reseed if before is not None else None
    return reseed is not None and (name, after.generation) == (reseed.seed, reseed.generation)


@oracle(Invariant.NAMES, Stored)
def the_removed_stay_out(books: Books, fact: Stored) -> Iterator[str]:
    """A member that has left the record never returns, and its name is not reused."""
    for member in fact.record.members:
        if member.name in books.left:
            yield f"{member.name} was removed, but is a member again"


@oracle(Invariant.NAMES, EtcdStarted)
def data_belongs_to_one_member(books: Books, fact: EtcdStarted) -> Iterator[str]:
    """One data directory per member, one member per data directory, one token per generation."""
    directory = books.directory_of.get(fact.member, fact.directory)
    if directory != fact.directory:
        yield f"{fact.member} starts in {fact.directory}, but its data is in {directory}"
    member = books.member_of.get(fact.directory, fact.member)
    if member != fact.member:
        yield f"{fact.member} starts on the data of {member}"
    generation = books.generation_of_token.get(fact.token, fact.generation)
    if generation != fact.generation:
        yield f"generations {generation} and {fact.generation} share the token {fact.token}"


@oracle(Invariant.NAMES, EtcdStarted)
def members_keep_their_data(books: Books, fact: EtcdStarted) -> Iterator[str]:
    """A member that has had data never starts without any in another task: it would have forgotten
    its votes."""
    if fact.member in books.with_data and not fact.again and not fact.cluster_id:
        yield f"{fact.member} had data, but starts without any"


@oracle(Invariant.NAMES, EtcdStarted)
def one_etcd_per_member(books: Books, fact: EtcdStarted) -> Iterator[str]:
    """No two tasks run one member at the same time."""
    for executor, running in books.running.items():
        if running.member == fact.member and executor != fact.executor:
            yield f"{fact.executor} and {executor} both run {fact.member}"


@oracle(Invariant.NAMES, EtcdStarted)
def removed_members_stay_away(_books: Books, fact: EtcdStarted) -> Iterator[str]:
    """An etcd that said it was removed from its cluster is never started again."""
    if fact.removed:
        yield f"{fact.member} was removed from its cluster and is started again"


@oracle(Invariant.ONE_CHANGE, Stored)
def one_change_at_a_time(books: Books, fact: Stored) -> Iterator[str]:
    """A change on record ends before another one begins, and a learner votes before the next one
    joins."""
    learners = [m.name for m in fact.record.members if m.role is Role.LEARNER]
    if len(learners) > 1:
        yield f"{' and '.join(learners)} join at the same time"
    before = books.durable.change if books.durable else None
    after = fact.record.change
    if before is not None and after is not None and before.member != after.member:
        begun = f"{before.kind.value} of {before.member}"
        yield f"{after.kind.value} of {after.member} begins during {begun}"


@oracle(Invariant.REPLACED, Stored)
def members_leave_the_list_first(books: Books, fact: Stored) -> Iterator[str]:
    """A member of a cluster that has served leaves the record only when etcd's list was read
    without it."""
    before, told = books.durable, books.to(fact.process)
    if before is None or not before.served or before.generation != fact.record.generation:
        return  # those of a cluster that was reseeded are on no list any more
    if before.restore is not None or fact.record.restore is not None:
        return  # nor are those of one that is lost, and whoever is to be restored is on none yet
    for member in before.members:
        if fact.record.member(member.name) is not None:
            continue
        if told.listing is None or not told.listing_stands:
            yield f"{member.name} leaves the record before etcd's member list was read"
            continue
        at_address = told.listing.by_peer_url(member.peer_url)
        # An outdated record can have a removed member whose address a later member has taken.
        address_reused = at_address is not None and at_address.name in books.forgotten_names
        if told.listing.by_id(member.id) or (at_address is not None and not address_reused):
            yield f"{member.name} leaves the record while etcd lists it"


@oracle(Invariant.SIZE, Stored)
def members_are_few_and_apart(books: Books, fact: Stored) -> Iterator[str]:
    """Never more members than wanted, but for one that is replaced or while the cluster is made
    smaller; never two on one agent or on one port."""
    members = fact.record.members
    if len(members) > most_members(fact.record, books.durable):
        yield (
            f"the record has {len(members)} members, "
            f"but the cluster size is {fact.record.target_size}"
        )
    here = [m for m in members if m.outside is None]
    agents = [m.agent_id for m in here]
    if books.settings.single_instance_per_agent and len(set(agents)) < len(agents):
        yield f"two members are on one agent: {', '.join(sorted(agents))}"
    ports = [(m.agent_id, port) for m in here for port in (m.peer_port, m.client_port)]
    if len(set(ports)) < len(ports):
        yield "one port of an agent is assigned twice"


@oracle(Invariant.SIZE, Released)
def launches_stay_within_the_size(books: Books, fact: Released) -> Iterator[str]:
    """What may run of the members on record, with what is being launched, fits the size."""
    record = books.record_of(fact.process)
    if not isinstance(fact.command, Launch) or record is None:
        return
    specs = [MemberSpec.from_json(task.data) for task in fact.command.tasks]
    if all(spec.restores and spec.data_from for spec in specs):
        return  # they keep the data of former members, and never start etcd on it
    dead = books.to(fact.process).dead
    recorded = {task.id for member in record.members for task in member.tasks}
    pending = {task.id for task in fact.command.tasks}
    may_run = {i for i in recorded if i in books.launched and i not in dead} | pending
    most = most_members(record, record)
    if len({task_id.rpartition("-")[0] for task_id in may_run}) > most:
        yield f"{len(may_run)} tasks may run: {', '.join(sorted(may_run))}"
    agents = [books.agent_of[i] for i in may_run - pending]
    agents += [task.agent_id for task in fact.command.tasks]
    if books.settings.single_instance_per_agent and len(set(agents)) < len(agents):
        yield f"two tasks are on one agent: {', '.join(sorted(agents))}"


@oracle(Invariant.SIZE, EtcdStarted)
def etcds_are_apart(books: Books, fact: EtcdStarted) -> Iterator[str]:
    """No two etcd processes of members really run on one host."""
    members = {m.name for m in books.durable.members} if books.durable is not None else set()
    if not books.settings.single_instance_per_agent or fact.member not in members:
        return
    host = fact.directory.partition(":")[0]
    for executor, running in books.running.items():
        # One that was removed is no member any more, and has to end.
        if running.member not in members:
            continue
        same = (running.host, running.generation) == (host, fact.generation)
        if same and executor != fact.executor:
            yield f"{fact.executor} and {executor} both run an etcd on {host}"


# Oracles on bootstraps: none beside or after a cluster that somebody may have written to.


@oracle(Invariant.BOOTSTRAP, Stored)
def served_is_for_ever(books: Books, fact: Stored) -> Iterator[str]:
    """Once on record as having served, it stays so, with its generation."""
    before, after = books.durable, fact.record
    if before is None or not before.served:
        return
    if not after.served:
        yield "the record forgets that the cluster has served"
    if after.generation not in (before.generation, *_being_seeded(before)):
        yield f"generation {after.generation} begins after {before.generation} has served"


def _being_seeded(record: Record) -> Iterator[int]:
    """The generations that a new cluster may be of."""
    reseed, restore = record.reseed, record.restore
    if reseed is not None and reseed.stage is ReseedStage.SEEDING:
        yield reseed.generation
    if restore is not None and restore.stage is RestoreStage.SEEDING:
        yield restore.generation


@oracle(Invariant.BOOTSTRAP, Stepped)
def serving_is_noted(_books: Books, fact: Stepped) -> Iterator[str]:
    """The step that sees a member of the recorded cluster serve records that it has served."""
    event, record = fact.event, fact.before.record
    if not isinstance(event, MemberProbed) or not fact.before.store.loaded:
        return
    member = record.member(event.member)
    ours = record.cluster_id in ("", event.health.cluster_id) and record.restore is None
    if member is None or member.step is Step.REMOVING or not ours:
        return
    if event.health.serving_voter and not fact.step.model.record.served:
        yield f"{event.member} is serving, but the record does not say that the cluster has served"


@oracle(Invariant.BOOTSTRAP, EtcdStarted)
def nothing_grows_beside_written_data(books: Books, fact: EtcdStarted) -> Iterator[str]:
    """Once a client's write was acknowledged, no further cluster starts but the seed that is on
    record; and no member of another cluster starts without data."""
    if fact.member == NAMESAKE:
        return  # another framework's, which may start once more after that was torn down
    known = any(fact.generation in of for of in (books.seeds, books.flips, books.restores.attempts))
    known = known or fact.token in books.generation_of_token
    for key, write in books.acknowledged.items():
        if books.record_replaced and write.token not in books.generation_of_token:
            continue  # an earlier framework's write: see `acknowledged_writes_are_kept`
        if write.token != fact.token and (fact.founds or not known):
            yield f"{fact.member} bootstraps {fact.token}, but {write.token} has acknowledged {key}"
            return


@oracle(Invariant.BOOTSTRAP, EtcdStarted)
def awaited_clusters_are_not_replaced(books: Books, fact: EtcdStarted) -> Iterator[str]:
    """Where the first scheduler was started to adopt a cluster, none is bootstrapped, whatever
    flags its successors have."""
    if books.settings.adopt and fact.founds and fact.member != NAMESAKE:
        yield f"{fact.member} bootstraps an empty cluster instead of joining the adopted one"


def _launches_without_data(fact: Stepped) -> bool:
    """Return whether the step launches a task that does not take over existing data."""
    launches = (command for command in fact.step.commands if isinstance(command, Launch))
    tasks = (task for launch in launches for task in launch.tasks)
    return any(not MemberSpec.from_json(task.data).data_from for task in tasks)


@oracle(Invariant.BOOTSTRAP, Stepped)
def looks_around_before_a_bootstrap(books: Books, fact: Stepped) -> Iterator[str]:
    """A gang is launched only when the master shows no agents outstanding, no namesake's tasks, and
    the scheduler's own framework: who does not see that one sees no other."""
    state = books.to(fact.process).state
    known = (*fact.before.record.members, *fact.before.record.lost_members)
    # Beside members on record it is no bootstrap: one of them is replaced, or all are dead.
    if not _launches_without_data(fact) or state is None or known:
        return
    if state.outstanding_agents:
        yield f"a bootstrap starts while {state.outstanding_agents} agents are outstanding"
    ours = fact.step.model.record.framework_id
    if ours not in {framework.id for framework in state.frameworks}:
        yield f"a bootstrap starts although the master hides the scheduler's own framework {ours}"
    for framework in state.frameworks:
        if framework.tasks and framework.id != ours:
            yield f"a bootstrap starts although framework {framework.id} has tasks"


TARGET_AWAITED = 60.0
"""A new cluster waits at least this many seconds for a target that gives no list."""


@oracle(Invariant.BOOTSTRAP, Stepped)
def no_bootstrap_beside_backups(books: Books, fact: Stepped) -> Iterator[str]:
    """No cluster starts empty, or from -restore-from for a second time, beside a backup of this
    framework name whose cluster was not uninstalled, restored from, or given up by the operator."""
    if not (start := _new_cluster(books, fact)):
        return
    told, owner = books.to(fact.process), fact.before.settings.framework_name
    if told.catalogue is not None:
        backups, ended = told.catalogue.backups, set(told.catalogue.uninstalled)
    elif fact.now < told.listing_asked_at + TARGET_AWAITED:
        backups, ended = tuple(books.restores.counting.values()), set()
    else:
        return
    ours = [backup for backup in backups if backup.framework == owner]
    named = (*fact.before.settings.start_empty, *(backup.restored_from for backup in ours))
    ended.update(map(origin_in, named))
    for backup in ours:
        if origin_in(backup.name) not in ended:
            yield f"{start} beside backup {backup.name}"


def _new_cluster(books: Books, fact: Stepped) -> str:
    """Describe the cluster that this step starts without a new request, or return ""."""
    before, record = fact.before.record, fact.step.model.record
    if record.served or before.members:
        return ""
    if (restore := record.restore) is None:
        return "an empty cluster is bootstrapped" if _launches_without_data(fact) else ""
    continued = before.restore is not None and before.restore.began == restore.began
    if continued or restore.by_operator or not fact.before.store.loaded:
        return ""
    # The world's first cluster began with the flags in `books.settings`.
    return "-restore-from is used again" if restore.source == books.settings.restore.source else ""


@oracle(Invariant.BOOTSTRAP, Stepped)
def only_the_hopeless_are_given_up(books: Books, fact: Stepped) -> Iterator[str]:
    """A bootstrap is abandoned only if no quorum ever started, or all members died before
    serving."""
    old, new = fact.before.record, fact.step.model.record
    if old is new or not fact.before.store.loaded or not fact.step.model.store.loaded:
        return
    wanted = {m.name for m in new.members if m.step is not Step.REMOVING}
    leaving = [m for m in old.members if m.step is not Step.REMOVING and m.name not in wanted]
    # Where others of them stay, one is replaced: that is for the invariants on membership.
    if not leaving or any(m.name in wanted for m in old.members):
        return
    if old.restore is not None or leaving[0].name in {m.name for m in new.lost_members}:
        return  # those of a restore's attempt, or of the lost cluster, which are kept apart
    told = books.to(fact.process)
    if old.served or old.cluster_token in told.serving:
        yield f"{leaving[0].name} is abandoned, although the cluster has served"
    tasks = [{task.id for task in m.tasks} for m in old.members]
    if not all(ids <= told.dead for ids in tasks):
        started = _started(tasks, told)
        recorded = sum(m.step in (Step.JOINING, Step.VOTER) for m in old.members)
        if max(started, recorded) >= quorum(len(old.members)):
            yield (
                f"the bootstrap is abandoned although {max(started, recorded)} of "
                f"{len(tasks)} members had started"
            )


def _started(tasks: list[set[str]], told: Told) -> int:
    return sum(bool(ids & told.started) for ids in tasks)


# Members outside, which nobody here can hold or start.


@oracle(Invariant.OUTSIDE, Stored)
def nothing_is_seeded_beside_outsiders(_books: Books, fact: Stored) -> Iterator[str]:
    """No seed member is recorded while an external member votes, unless it was declared dead."""
    reseed = fact.record.reseed
    if reseed is None or reseed.stage is not ReseedStage.SEEDING:
        return
    for name in _voting_outside(fact.record):
        yield f"{reseed.seed} is chosen as the seed member, but {name} may serve the old cluster"


@oracle(Invariant.OUTSIDE, Released)
def the_last_outsider_stays(books: Books, fact: Released) -> Iterator[str]:
    """The last external member stays until the operator confirms the move or its removal, because
    clients may know no other address."""
    record, command = books.record_of(fact.process), fact.command
    if record is None or record.move is None or record.move.stage is not MoveStage.IN:
        return
    last = _voting_outside(record)
    planned = record.change is not None and record.change.planned
    if not isinstance(command, RemoveMember) or not planned or last != [command.member]:
        return
    member = record.member(command.member)
    if member is None or member.leaving != BY_OPERATOR:
        yield f"{command.member}, the last external member, is removed without confirmation"


@oracle(Invariant.OUTSIDE, Stored)
def outsiders_are_exchanged_one_by_one(books: Books, fact: Stored) -> Iterator[str]:
    """No member is added while there are too many voters: external members leave first."""
    record, before = fact.record, books.durable
    if before is None or not _voting_outside(record):
        return
    voters = sum(member.role is Role.VOTER for member in record.members)
    for member in record.members:
        new = member.step is Step.ADDING and before.member(member.name) is None
        if new and voters > record.target_size:
            yield (
                f"{member.name} is added to {voters} voters, "
                f"but the cluster size is {record.target_size}"
            )


def _voting_outside(record: Record) -> list[str]:
    return [
        member.name
        for member in record.members
        if member.outside is not None and member.role is Role.VOTER and not member.tasks
    ]


# What the scheduler says of the cluster's health, judged by what it was told.  The controller's own
# assessment is not asked.


SAMPLE = 64
"""Sentences and reports are looked at in every so many steps, and whenever the phase changes."""


@oracle(Invariant.HEALTHY, Stepped)
def healthy_is_seen(books: Books, fact: Stepped) -> Iterator[str]:
    """Called healthy only while all members were just seen serving under one leader, and a quorum
    just committed."""
    model = fact.step.model
    if model.phase != "healthy":
        return
    told, size = books.to(fact.process), model.record.target_size
    agreeing = _agreeing(model, told, books, fact.now)
    if agreeing < size:
        yield f"reported healthy, but {agreeing} of {size} members were seen serving together"
    if not _progressing(told, books, fact.now):
        yield "reported healthy, but no quorum was seen committing"


@oracle(Invariant.HEALTHY, Stepped)
def serving_is_seen(books: Books, fact: Stepped) -> Iterator[str]:
    """/healthz says that the cluster serves only if a quorum of the configuration was seen so."""
    if not _sampled(books, fact, "serving_is_seen"):
        return
    model, told = fact.step.model, books.to(fact.process)
    good, line = report.health(model, fact.now)
    if not good:
        return
    voters = sum(m.role is Role.VOTER and m.step is not Step.ADDING for m in model.record.members)
    agreeing = _agreeing(model, told, books, fact.now)
    if not has_quorum(agreeing, voters):
        yield f"reported as serving ({line}), but {agreeing} of {voters} voters were seen serving"
    if not _progressing(told, books, fact.now):
        yield f"reported as serving ({line}), but no quorum was seen committing"


@oracle(Invariant.WHY, Stepped)
def it_says_why(books: Books, fact: Stepped) -> Iterator[str]:
    """why() is one sentence, and the reports can be sent."""
    if not _sampled(books, fact, "it_says_why"):
        return
    sentence = why(fact.step.model, fact.now)
    if not sentence or "\n" in sentence:
        yield f"why() says {sentence!r}"
    json.dumps(report.stats(fact.step.model, fact.now))
    if not report.health(fact.step.model, fact.now)[1]:
        yield "/healthz returns an empty message"


def _sampled(books: Books, fact: Stepped, name: str) -> bool:
    changed = fact.step.model.phase != fact.before.phase
    return changed or books.checks[name] % SAMPLE == 1


def _agreeing(model: Model, told: Told, books: Books, now: float) -> int:
    """How many members said lately that they serve, under the leader that most of them name."""
    limit = FRESH_INTERVALS * books.settings.probe_interval + 1e-6
    votes: Counter[tuple[str, str]] = Counter()
    for member in model.record.members:
        seen = told.seen.get(member.name)
        dead = any(task.id in told.proven for task in member.tasks)
        if seen is None or dead or now - seen.at > limit or not seen.health.serving_voter:
            continue
        votes[seen.health.cluster_id, seen.health.leader] += 1
    return max(votes.values(), default=0)


def _progressing(told: Told, books: Books, now: float) -> bool:
    limit = FRESH_INTERVALS * books.settings.probe_interval + 1e-6
    return told.progress_at is not None and now - told.progress_at <= limit
