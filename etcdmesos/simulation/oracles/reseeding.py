"""Oracles on reseeding: when it may begin, how it goes, and that nothing is destroyed by it.

What is decided is judged by what the scheduler was told; what really runs, by what was started.
"""

from __future__ import annotations

from collections.abc import Iterator

from etcdmesos.cluster.queries.quorum import has_quorum
from etcdmesos.cluster.state.record import Record, Role, Step
from etcdmesos.cluster.state.reseed import Reseed, ReseedStage
from etcdmesos.cluster.state.settings import ReseedPolicy
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.protocol import orders
from etcdmesos.simulation.facts import (
    ClusterForced,
    Committed,
    DataMoved,
    DataRemoved,
    EtcdStarted,
    Settled,
    Stepped,
    Stored,
)
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Books, oracle, sandbox_of
from etcdmesos.simulation.oracles.restore_books import under_way
from etcdmesos.simulation.oracles.told import (
    FRESH_INTERVALS,
    Told,
    configurations,
    dead_members,
    names_a_leader,
    no_quorum,
    readdressed_members,
)

# 7: when it may begin


@oracle(Invariant.RESEED, Stepped)
def the_connected_reseed(books: Books, fact: Stepped) -> Iterator[str]:
    """An attempt begins, and goes on, only while its scheduler is connected.  The record may be
    stored later, when it is not any more."""
    reseed, told = fact.step.model.record.reseed, books.to(fact.process)
    if reseed is None or fact.step.save is None or not fact.before.store.loaded:
        return
    if _goes_on(fact.before.record.reseed, reseed) and not (told.subscribed and told.leads):
        yield f"a reseed is {reseed.stage.value} while the scheduler is not connected"


@oracle(Invariant.RESEED, Stored)
def reseeds_only_when_quorum_is_gone(books: Books, fact: Stored) -> Iterator[str]:
    """An attempt begins, and goes on to hold and to seed, only while nothing says that the old
    quorum serves; unasked, only after it was watched for the time-out, or the dead leave none."""
    before = books.durable.reseed if books.durable is not None else None
    reseed, told, record = fact.record.reseed, books.to(fact.process), fact.record
    if reseed is None or not _goes_on(before, reseed):
        return
    if reseed.cluster_was_serving:
        return  # see `the_living_are_set_back_when_asked`
    dead = dead_members(told, record)
    for name in _leaders_named(told, books, record):
        yield f"a reseed is {reseed.stage.value}, but {name} recently reported a leader"
    none_left = no_quorum(record, dead)
    for name in sorted(told.refuse - dead) if not none_left else ():
        yield (
            f"a reseed is {reseed.stage.value}, "
            f"but {name} is running and refused to say whether there is a leader"
        )
    age = None if told.progress_at is None else told.now - told.progress_at
    # Where members are probed less often than that, the time-out was watched all the same.
    lately = min(books.settings.probe_interval, books.settings.reseed_timeout)
    # An operator need not wait for the timeout, only until later proposals have failed.
    failing_for = 0.0 if told.progress_failed_at is None else told.now - told.progress_failed_at
    outdated = reseed.by_operator and failing_for > books.settings.probe_patience
    if not (none_left or outdated) and age is not None and age < lately:
        yield f"a reseed is {reseed.stage.value}, but a proposal was committed {age:.1f} s ago"
    well = {m.name for m in record.members if any(task.id in told.well for task in m.tasks)}
    begins = before is None or before.stage is ReseedStage.RELEASING
    for names in configurations(record) if begins and not none_left else ():
        if has_quorum(len(names & well), len(names)):
            yield (
                "a reseed starts, "
                f"but Mesos and the executors report {', '.join(sorted(well))} as healthy"
            )
    if begins and not reseed.by_operator:
        cannot_vote = dead | readdressed_members(record)
        yield from _too_early(books, told, none_left=no_quorum(record, cannot_vote))


def _too_early(books: Books, told: Told, *, none_left: bool) -> Iterator[str]:
    settings, watched = books.settings, told.now - told.signs_until
    if not settings.auto_reseed:
        yield "a reseed starts automatically with -auto-reseed=false"
    elif not none_left and watched < settings.reseed_timeout - 0.001:
        yield (
            f"a reseed starts after {watched:.1f} s of observation instead of "
            f"{settings.reseed_timeout:g} s"
        )


@oracle(Invariant.RESEED, Stored)
def reseeds_wait_for_data(books: Books, fact: Stored) -> Iterator[str]:
    """No attempt begins unasked while a member that ended may be back with its data, unless that
    was waited for."""
    before = books.durable.reseed if books.durable is not None else None
    reseed, told = fact.record.reseed, books.to(fact.process)
    if reseed is None or reseed.by_operator or reseed.stage is not ReseedStage.MEASURING:
        return
    if before is not None and before.generation == reseed.generation:
        return
    # Survivors name a leader that is dead for some seconds.
    waited = told.now - told.signs_until + books.settings.reseed_timeout / 2
    for member in fact.record.members:
        directory = books.directory_of.get(member.name, "")
        if (
            member.sandbox
            and member.step in (Step.JOINING, Step.VOTER)
            and member.tasks[-1].ended not in ("", TaskState.GONE_BY_OPERATOR.value)
            and directory
            and sandbox_of(directory) not in books.collected
            and not member.data_gone
            and waited < books.settings.reseed_timeout - 0.001
        ):
            yield f"a reseed starts without waiting for {member.name}, whose data is in {directory}"


@oracle(Invariant.RESEED, Stored)
def others_are_dead_or_held(books: Books, fact: Stored) -> Iterator[str]:
    """A seed goes on record as proven safe only when in every configuration those neither known
    dead nor confirmed held are fewer than a quorum; unproven, only when policy or operator allow
    it and Mesos has given all the others up."""
    before = books.durable.reseed if books.durable is not None else None
    record, reseed, told = fact.record, fact.record.reseed, books.to(fact.process)
    if reseed is None or not _seeds_now(before, reseed):
        return
    if before is not None and before.generation != reseed.generation:
        yield f"generation {reseed.generation} has a seed member, but no hold came first"
    held = _held(told, record, reseed)
    safe = no_quorum(record, dead_members(told, record) | held)
    if reseed.proven and not safe:
        yield (
            f"the reseed from {reseed.seed} is marked as proven, but the old quorum may still serve"
        )
    if safe:
        return
    policy = books.settings.reseed_policy is ReseedPolicy.TIMEOUT and books.settings.auto_reseed
    if not policy and not reseed.by_operator:
        yield f"{reseed.seed} is chosen as the seed member, but the old quorum may still serve"
    for member in record.members:
        ids = {task.id for task in member.tasks}
        known = ids <= told.dead or member.name in held or not ids
        if member.role is Role.VOTER and not known and not ids & told.away.keys():
            yield (
                f"{reseed.seed} is chosen as the seed member, "
                f"but Mesos has not declared {member.name} lost"
            )


@oracle(Invariant.RESEED, Committed)
def the_proven_serve_alone(books: Books, fact: Committed) -> Iterator[str]:
    """Once a seed that was called proven safe has started, the cluster in whose place it came
    commits nothing.  One before that may serve still, if that was said of it."""
    generation = books.generation_of_token.get(fact.token, 0)
    for ended, flip in books.flips.items():
        replaced = ended <= generation < flip.generation
        if replaced and flip.seed.proven and not fact.by_hand:
            yield (
                f"{fact.token} still commits, "
                f"although generation {flip.generation} was marked as proven safe"
            )
            return


@oracle(Invariant.RESEED, Stored)
def reseeds_are_told(books: Books, fact: Stored) -> Iterator[str]:
    """The write that puts the new cluster in the old one's place says when, from whom, at which
    revision, and whether a second one may serve."""
    before, after = books.durable, fact.record
    if before is None or before.reseed is None or before.generation == after.generation:
        return
    if before.reseed.cluster_was_serving:
        return  # see `setting_back_is_told`
    reseed, told = before.reseed, after.reseeds[-1] if after.reseeds else None
    if told is None or told.generation != after.generation:
        yield f"generation {after.generation} is current, but the reseed is not reported"
        return
    if told.proven != reseed.proven:
        yield f"the reseed is wrongly reported as {'proven' if told.proven else 'unproven'}"
    if told.member != reseed.seed or reseed.chosen is None:
        yield f"the reported seed member is {told.member}, but it was {reseed.seed}"
        return
    tail = reseed.chosen.tail
    committed = reseed.chosen.revision if tail is None else tail.after_revision
    if told.revision != committed or told.highest_revision < told.revision:
        yield f"the reported revision is {told.revision}, but the seed member had {committed}"


# 8: hold, seed, verify


@oracle(Invariant.SEED, Stored)
def the_best_is_the_seed(books: Books, fact: Stored) -> Iterator[str]:
    """The seed has the most up-to-date log of all held voters that have not failed, and are not
    marked as corrupt."""
    before = books.durable.reseed if books.durable is not None else None
    record, reseed, told = fact.record, fact.record.reseed, books.to(fact.process)
    if reseed is None or reseed.member or not _seeds_now(before, reseed):
        return
    if reseed.point is not None:
        return  # whose data is set aside does not matter
    gone = dead_members(told, record)
    reports = {
        member.name: report
        for member in record.members
        if member.name not in {*reseed.failures, *gone} and member.role is Role.VOTER
        if not member.corrupt
        for report in [told.reports.get(member.tasks[-1].id if member.tasks else "")]
        if report is not None and report.generation == reseed.generation
        if report.standing in (orders.ExecutorState.HELD, orders.ExecutorState.MEASURING)
    }
    if reseed.seed not in reports:
        return
    best = max(reports, key=lambda name: _log_end(reports[name]))
    if _log_end(reports[best]) > _log_end(reports[reseed.seed]):
        have = _log_end(reports[best]), _log_end(reports[reseed.seed])
        yield f"the log of seed member {reseed.seed} ends at {have[1]}, but {best} has {have[0]}"


@oracle(Invariant.SEED, EtcdStarted)
def the_held_stay_down(_books: Books, fact: EtcdStarted) -> Iterator[str]:
    """No etcd is started on the data of a member that is held."""
    if fact.held:
        yield f"{fact.executor} starts etcd while its member is held"


@oracle(Invariant.SEED, EtcdStarted)
def holds_come_before_seeds(books: Books, fact: EtcdStarted) -> Iterator[str]:
    """When a seed that is called proven safe starts, no quorum of the old cluster runs."""
    record, reseed = books.durable, books.seeds.get(fact.generation)
    if record is None or reseed is None or not reseed.proven:
        return
    if not books.is_attempt(fact.generation):
        return
    running = {
        one.member
        for executor, one in books.running.items()
        if executor != fact.executor and one.generation <= record.generation
    }
    for names in configurations(record):
        if has_quorum(len(names & running), len(names)):
            yield f"{fact.member} starts as the seed while {', '.join(sorted(running))} run"
            return


@oracle(Invariant.SEED, EtcdStarted)
def seeds_are_new_clusters(books: Books, fact: EtcdStarted) -> Iterator[str]:
    """A seed starts on restored data: another cluster id, itself alone, a generation of its own; it
    is the one on record, and no other seed runs."""
    record = books.durable
    if record is None or not record.served or not books.is_attempt(fact.generation):
        return
    if fact.generation in books.restores.attempts:
        return  # see `restored_clusters_are_new`
    reseed = books.seeds.get(fact.generation)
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
    for executor, one in books.running.items():
        other = one.generation > record.generation and executor != fact.executor
        if other and reseed.proven:
            yield f"{fact.member} starts as a seed while {one.member} runs as one"


@oracle(Invariant.SEED, EtcdStarted, ClusterForced)
def only_copies_are_forced(_books: Books, fact: EtcdStarted | ClusterForced) -> Iterator[str]:
    """--force-new-cluster is only ever run on a copy."""
    if isinstance(fact, ClusterForced):
        if fact.own:
            yield f"--force-new-cluster is run on {fact.path}"
    elif fact.forced:
        yield f"{fact.executor} starts its etcd with --force-new-cluster"


@oracle(Invariant.SEED, Stored)
def announced_when_verified(books: Books, fact: Stored) -> Iterator[str]:
    """A new cluster takes the old one's place only once it was seen to lead itself, to list itself
    alone, and to commit."""
    before, after, told = books.durable, fact.record, books.to(fact.process)
    if before is None or before.generation == after.generation:
        return
    if before.reseed is None and under_way(before) is None:
        return
    restored = next((member.name for member in before.members), "nobody")
    name = before.reseed.seed if before.reseed is not None else restored
    word, listing = told.words.get(name), told.listing
    if [member.name for member in after.members] != [name]:
        yield f"the new cluster is recorded with members other than {name}"
    if word is None or word.health.cluster_id in ("", before.cluster_id):
        yield f"{name} is announced, but has not reported a new cluster ID"
        return
    if word.health.leader != word.health.member_id:
        yield f"{name} is announced, but is not the leader"
    if listing is None or listing.cluster_id != word.health.cluster_id:
        yield f"{name} is announced before its member list was read"
    elif [entry.id for entry in listing.members] != [word.health.member_id]:
        yield f"{name} is announced, but lists other members"
    if told.progress_of != name or told.progress_at is None or told.progress_at < told.seeding_at:
        yield f"{name} is announced, but was not seen to commit"


@oracle(Invariant.SEED, Stored)
def attempts_have_their_own_generations(books: Books, fact: Stored) -> Iterator[str]:
    """Every seed that is tried, and the release after it, has a generation of its own, above all
    before."""
    before, reseed = books.durable, fact.record.reseed
    if before is None or reseed is None:
        return
    if reseed.generation <= before.generation:
        yield f"an attempt uses generation {reseed.generation}, but {before.generation} is current"
    held = before.reseed is not None and before.reseed.stage is not ReseedStage.RELEASING
    again = before.reseed is not None and before.reseed.generation == reseed.generation
    if reseed.stage is ReseedStage.RELEASING and held and again:
        yield f"a release reuses generation {reseed.generation} of the holds before it"
    if reseed.generation in books.forgotten_generations:
        return
    known = books.seeds.get(reseed.generation)
    if known is not None and reseed.seed not in ("", known.seed):
        yield f"{known.seed} and {reseed.seed} are both seeds of generation {reseed.generation}"
    if known is not None and reseed.stage is not ReseedStage.SEEDING:
        yield (
            f"a reseed is {reseed.stage.value} in generation {reseed.generation}, "
            "which already had a seed member"
        )


@oracle(Invariant.SEED, DataMoved, DataRemoved, Settled)
def what_is_set_aside_is_kept(
    books: Books, fact: DataMoved | DataRemoved | Settled
) -> Iterator[str]:
    """Data that were set aside are the same, to the byte, when they come back and at the end; only
    what failed as a seed is removed before all has been well for a day, which no run lasts."""
    if isinstance(fact, DataRemoved):
        if fact.path in books.aside and "/failed-" not in fact.path:
            yield f"{fact.path} is removed"
        return
    if isinstance(fact, Settled):
        for path, content in books.aside.items():
            if fact.data.get(path) != content and "/failed-" not in path:
                yield f"{path} {'has changed' if path in fact.data else 'is gone'}"
        return
    kept = books.aside.get(f"{fact.host}:{fact.source}")
    if kept is not None and kept != fact.content:
        yield f"{fact.source} differs from the data that was set aside"


# What was told, made of it independently of the planner


def _goes_on(before: Reseed | None, after: Reseed) -> bool:
    """Whether the write begins an attempt or takes it further towards a seed."""
    if after.stage is ReseedStage.RELEASING:
        return False
    if before is None or before.stage is ReseedStage.RELEASING:
        return True
    return before.stage is not after.stage and before.stage is not ReseedStage.SEEDING


def _seeds_now(before: Reseed | None, after: Reseed) -> bool:
    """Whether the write is the one that says who becomes the seed of its generation."""
    if after.stage is not ReseedStage.SEEDING:
        return False
    known = (before.stage, before.generation) if before is not None else None
    return known != (after.stage, after.generation)


def _held(told: Told, record: Record, reseed: Reseed) -> set[str]:
    held = set()
    for member in record.members:
        report = told.reports.get(member.tasks[-1].id if member.tasks else "")
        if report is None or (report.epoch, report.generation) != (record.epoch, reseed.generation):
            continue
        if report.standing in (orders.ExecutorState.HELD, orders.ExecutorState.MEASURING):
            held.add(member.name)
    return held


def _leaders_named(told: Told, books: Books, record: Record) -> Iterator[str]:
    """Members that say, as of their last probe, that there is a leader which may live."""
    limit = FRESH_INTERVALS * books.settings.probe_interval
    gone = dead_members(told, record)
    dead = {m.id for m in record.members if m.name in gone}
    for name, seen in told.words.items():
        word = seen.health
        survives = record.member(name) is not None and name not in gone
        ours = survives and word.cluster_id == record.cluster_id
        lately = told.now - seen.at <= limit
        if ours and lately and names_a_leader(word) and word.leader not in dead:
            yield name


def _log_end(report: orders.Report) -> tuple[int, int]:
    """The term and the index."""
    shown = report.snapshot.applied_index if report.snapshot is not None else 0
    return report.last_term, max(report.commit_index, report.last_index, shown)
