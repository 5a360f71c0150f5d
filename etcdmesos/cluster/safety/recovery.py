"""These rules of the gate cover reseeds and restores.  `gate.py` states them in prose."""

from collections.abc import Iterable, Set

from etcdmesos.cluster.queries import copies
from etcdmesos.cluster.queries.addresses import has_new_address, names_at_new_address
from etcdmesos.cluster.queries.busy_members import is_loading
from etcdmesos.cluster.queries.damage import (
    has_damaged_data,
    is_given_up,
    survivors,
)
from etcdmesos.cluster.queries.expiry import expired_voters
from etcdmesos.cluster.queries.health import ELECTION_SECONDS, assess, writes_stopped_at
from etcdmesos.cluster.queries.known_backups import (
    describe_missing_backup,
    has_no_backup,
    restore_advice,
)
from etcdmesos.cluster.queries.launch_blockers import restore_blocker
from etcdmesos.cluster.queries.leftovers import former_survivors
from etcdmesos.cluster.queries.members import (
    ETCD_STOPPED_STATES,
    all_members_exited,
    dead_names,
    down_reason,
    external_members,
    is_learner,
    is_silent,
    is_unreachable,
    reachable_members,
    statuses,
)
from etcdmesos.cluster.queries.own_data import (
    MAX_RESTARTS,
    deactivated_agents_blocker,
    describe_restart_wait,
    exited_with_data,
    members_expected_back,
    only_doubtful_data_is_left,
    restart_blocker,
    restart_shortage_kind,
    start_blocked_until,
)
from etcdmesos.cluster.queries.quorum import (
    Configuration,
    has_quorum,
    may_be_quorum,
    may_still_serve,
    possible_voter_sets,
    quorum_impossible,
    voters,
)
from etcdmesos.cluster.queries.quorum_loss import is_quorum_lost, unreachable_majority
from etcdmesos.cluster.queries.recovery_attempt import (
    command_failure,
    recovery_report,
    reports_state,
    stopped_names,
)
from etcdmesos.cluster.queries.revisions import highest_revision
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import change_log
from etcdmesos.cluster.safety.acts import DiscardSeed, Granted, Verdict, Wait
from etcdmesos.cluster.safety.budget import unavailable_voters
from etcdmesos.cluster.safety.missing_data import wait_for_data_search, wait_for_remaining_disks
from etcdmesos.cluster.safety.operations import Operation, operation_blocker
from etcdmesos.cluster.safety.seed_choice import (
    backups_unreadable,
    members_away,
    unreadable_copy_reason,
    verdict_by_policy,
    wait_for_members_away,
    wait_for_unread_backups,
)
from etcdmesos.cluster.state.model import Model, QuorumWatch
from etcdmesos.cluster.state.placement import ShortageKind
from etcdmesos.cluster.state.record import Member
from etcdmesos.protocol.member_spec import Down
from etcdmesos.protocol.orders import Seed
from etcdmesos.statemachine.asking import exponential_backoff

# Beginning a reseed


def may_reseed_for_operator(model: Model, now: float) -> Verdict:
    """Decide whether to begin a reseed that the operator requested.

    The request confirms only that unreachable members do not serve.  It does not replace the other
    conditions, such as the loss of quorum.
    """
    if not is_quorum_lost(model, now) and not model.record.lost_revision:
        serving = assess(model, now).serving
        return Wait(Reason(Code.QUORUM_NOT_LOST if serving else Code.QUORUM_NOT_KNOWN_LOST))
    if model.settings.artifacts.restorer is None:
        return Wait(Reason(Code.NO_RESTORE_TOOL))
    external_voters = (m for m in external_members(model.record) if m in voters(model.record))
    # A reseed cannot stop a voter that runs outside Mesos.
    if external := tuple(m.name for m in external_voters if not model.has_exited(m)):
        return Wait(Reason(Code.OUTSIDERS_VOTE, members=external, arguments=" ".join(external)))
    if not survivors(model) and not former_survivors(model):
        unreachable = (m for m in model.record.members if m not in reachable_members(model))
        may_run = [m for m in unreachable if m.tasks and not model.has_exited(m)]
        hosts = tuple(m.hostname for m in may_run if not is_silent(model, m))
        names = "" if hosts else " ".join(m.name for m in may_run)  # `declare-dead` needs silence
        return Wait(Reason(Code.NO_SURVIVOR, arguments=names, hosts=hosts))
    return Granted(unproven=True)  # nothing proves that unreachable members have stopped


def may_reseed(model: Model, now: float) -> Verdict:
    """Decide whether to begin a reseed automatically.

    A reseed can lose writes, so it is the last resort.  It waits while the members could still
    recover with their own data.  It also waits while a newer copy may exist elsewhere.
    """
    quorum_loss = model.quorum_watch
    # The conditions for an operator's reseed apply to an automatic one too.
    precondition = may_reseed_for_operator(model, now)
    if quorum_loss is not None and (awaited := members_expected_back(model, now)):
        # Endless retries must not hide the advice to declare their members dead.
        if isinstance(precondition, Wait) and all(_is_retried_in_vain(model, m) for m in awaited):
            return precondition
        # A restart with their own data loses no acknowledged write, but a reseed may.
        return Wait(*describe_restart_wait(model, awaited, now))
    if isinstance(precondition, Wait):
        return precondition
    if quorum_loss is None:
        return Wait(Reason(Code.QUORUM_NOT_LOST))
    if expired := expired_voters(model, now):
        return Wait(Reason(Code.EXPIRED_BEFORE_RESEED, members=tuple(m.name for m in expired)))
    if former_survivors(model):
        return _may_recall_former_members(model, quorum_loss.waiting_since, now)
    manual = Reason(Code.AUTO_RESEED_DISABLED, members=unreachable_majority(model))
    blocker = (
        _intact_data_blocker(model, now, "reseed")
        or (manual if _needs_operator(model) else None)
        or _disk_or_crash_blocker(model, now)
        or _unreadable_copy_blocker(model)
        or _unknown_policy_blocker(model)
        or _unsuitable_survivors_blocker(model)
    )
    if blocker is not None:
        return Wait(blocker)
    backoff = _wait_after_failed_reseeds(model, quorum_loss.since, now)
    return backoff or _verdict_after_timeouts(model, quorum_loss, now)


def _is_retried_in_vain(model: Model, member: Member) -> bool:
    """Return whether Mesos has lost the member's task, and restarts on a new agent keep failing."""
    is_lost = any(status.unreachable for status in statuses(model, member))
    return is_lost and model.member_view(member.name).restart_count > MAX_RESTARTS


def _needs_operator(model: Model) -> bool:
    """Return whether only the operator may reseed.  Recalled members have that consent already."""
    return not model.settings.auto_reseed and not _has_recalled_members(model)


def _has_recalled_members(model: Model) -> bool:
    return any(member.is_recalled for member in model.record.members)


def _may_recall_former_members(model: Model, since: float, now: float) -> Verdict:
    """Decide whether to reseed automatically from the members of an earlier cluster.

    Their data may be old.  If it is known to lack writes, the rules for a restore apply.
    """
    if blocker := _intact_data_blocker(model, now, "reseed") or deactivated_agents_blocker(model):
        return Wait(blocker)
    former, policy = former_survivors(model), model.settings
    best = former[0]
    bump = sum(r.bump for r in model.record.recoveries if r.generation == model.record.generation)
    lacks_writes = highest_revision(model) > min(best.shared_revision, best.revision) + bump
    reachable = frozenset(member.name for member in reachable_members(model))
    may_lose_writes = model.settings.restore.automatic and all_members_exited(model, reachable)
    if not policy.auto_reseed or (lacks_writes and not may_lose_writes):
        names = tuple(sorted(leftover.name for leftover in former))
        return Wait(Reason(Code.ONLY_FORMER_MEMBERS_LEFT, members=names, revision=best.revision))
    rivals = may_still_serve(possible_voter_sets(model.record), dead_names(model), held=reachable)
    if not rivals and (wait := _wait_without_limit(model, now)):
        return wait
    return _grant_after_timeout(model, rivals, since, now, allow_unproven=not policy.needs_proof)


def _unsuitable_survivors_blocker(model: Model) -> Reason | None:
    """Return a blocker if the surviving members are all learners or all corrupt, or None."""
    reachable = survivors(model)
    names = tuple(m.name for m in reachable)
    if all(is_learner(model, member) for member in reachable):
        return Reason(
            Code.LEARNERS_NEED_CONSENT, members=names, said=model.record.last_reseed_failure
        )
    if all(member.corrupt for member in reachable):
        return Reason(Code.ONLY_CORRUPT_LEFT, members=names, **restore_advice(model))
    return None


def _wait_after_failed_reseeds(model: Model, since: float, now: float) -> Wait | None:
    """Return a Wait during the backoff that began at `since`, or None once it is over."""
    settings, record = model.settings, model.record
    retry_at = since + exponential_backoff(
        settings.reseed_again, settings.reseed_again_most, record.reseed_failures
    )
    if now < retry_at:
        reason = Reason(Code.RESEED_BACKOFF, said=record.last_reseed_failure, left=retry_at - now)
        return Wait(reason, retry_at)
    return None


def _unreadable_copy_blocker(model: Model) -> Reason | None:
    """Return why a backup or change log that cannot be read delays the reseed, or None."""
    failed_log_read = change_log.failed_search(model)
    unreadable = unreadable_copy_reason(model, failed_log_read)
    # A member with newer data may have returned since the last attempt.
    reachable_revision = max(
        copies.copy_of_member(model, member).revision for member in reachable_members(model)
    )
    if unreadable is not None and unreadable.about["has"] > reachable_revision:
        return unreadable  # "has" is the revision of the unreadable copy
    # An unreadable backup target is no risk if this scheduler kept the change log up to date: it
    # then knows the target's newest revision.
    target_may_be_newer = failed_log_read or (
        backups_unreadable(model) and not change_log.was_kept_current(model)
    )
    # Only -reseed-policy=proven waits for newer data that merely might exist.
    if target_may_be_newer and model.settings.needs_proof:
        cause = failed_log_read.failure if failed_log_read else describe_missing_backup(model)
        return Reason(Code.BACKUPS_UNREADABLE, said=cause)
    return None


def _verdict_after_timeouts(model: Model, watch: QuorumWatch, now: float) -> Verdict:
    """Grant the reseed once all members and backups that may still return have had their time."""
    verdict = _reseed_timeout_verdict(model, watch.waiting_since, now)
    if isinstance(verdict, Wait) and verdict.until is None:
        return verdict
    if wait := _wait_without_limit(model, now):
        return wait
    if isinstance(verdict, Wait):
        return verdict
    if wait := wait_for_remaining_disks(model, now):
        return wait
    if wait := wait_for_unread_backups(model, watch.waiting_since, now):
        return wait
    return _wait_for_quorum_to_return(model, watch, now) or verdict


def _wait_without_limit(model: Model, now: float) -> Wait | None:
    """Return a Wait if only the missing members or the operator can end the outage, or None.

    Survivors that are a quorum first get their restart, which is the first stage of a reseed.
    """
    names = {member.name for member in survivors(model)}
    if _is_quorum_to_restart(model, names) and not model.record.reseed_failures:
        return None
    wait = wait_for_members_away(model, members_away(model), "reseed", now)
    return wait if wait and wait.until is None else None


def _wait_for_quorum_to_return(model: Model, watch: QuorumWatch, now: float) -> Wait | None:
    """Return a Wait if a voter was just lost or a majority has just returned, or None."""
    # Each voter that was just lost gets -reseed-timeout to return with its data.  A majority that
    # has just returned gets time to elect a leader.
    just_lost = wait_for_members_away(model, members_away(model), "reseed", now)
    deadlines = [just_lost.until] if just_lost and just_lost.until else []
    if watch.majority_reachable_since is not None:
        deadlines.append(
            watch.majority_reachable_since + min(ELECTION_SECONDS, model.settings.reseed_timeout)
        )
    until = max(deadlines, default=now)
    return Wait(Reason(Code.RESEED_TIMEOUT, left=until - now), until) if now < until else None


def _unknown_policy_blocker(model: Model) -> Reason | None:
    """Block an automatic reseed while a rebuilt record has yet to learn its reseed policy.

    The lost record may have forbidden an automatic reseed.  The manifests of the backups have a
    copy of its policy.  Return None once they have been read, or if there is no backup target.
    """
    view = model.backups
    if model.settings.backups is None or not model.record.backups_unknown:
        return None
    if backups_unreadable(model):
        return Reason(Code.BACKUPS_UNREADABLE, said=describe_missing_backup(model) or view.failure)
    return Reason(Code.BACKUPS_NOT_READ) if view.catalogue is None else None


def _reseed_timeout_verdict(model: Model, since: float, now: float) -> Verdict:
    """Decide whether a reseed has waited long enough for voters that may only be unreachable.

    Such voters could serve as a second cluster.  -reseed-policy says whether that must be ruled out
    by proof, or whether -reseed-timeout after `since` is enough.
    """
    allow_unproven = not model.settings.needs_proof
    voter_sets = possible_voter_sets(model.record)
    dead = dead_names(model)
    # Each `quorum_impossible` asks: are too few voters left without the `dead` and `held` ones?
    if quorum_impossible(voter_sets, dead, held=frozenset()):
        return Granted(Reason(Code.TOO_MANY_DEAD), unproven=allow_unproven)
    reachable = frozenset(member.name for member in reachable_members(model))
    readdressed = names_at_new_address(model)
    unreachable = may_still_serve(voter_sets, dead, held=reachable)  # neither dead nor reachable
    # Peers cannot reach a voter whose address has changed.  If that prevents a quorum, waiting is
    # pointless, unless a voter is missing, even one whose loss Mesos has not reported yet.
    all_present = not unreachable and not _loss_unreported(model)
    if all_present and quorum_impossible(voter_sets, dead, held=readdressed):
        names = tuple(sorted(readdressed))
        code = Code.MEMBERS_RECALLED if _has_recalled_members(model) else Code.TOO_MANY_READDRESSED
        return Granted(Reason(code, members=names), unproven=allow_unproven)
    # The reseed stops the reachable voters.  The others matter if they could be a quorum alone.
    rival_voters = () if quorum_impossible(voter_sets, dead, held=reachable) else unreachable
    return _grant_after_timeout(model, rival_voters, since, now, allow_unproven=allow_unproven)


def _grant_after_timeout(
    model: Model, rival_voters: tuple[str, ...], since: float, now: float, *, allow_unproven: bool
) -> Verdict:
    """Grant a reseed once -reseed-timeout has passed after `since`, unless rivals forbid it.

    `rival_voters` could serve as a second cluster.  `allow_unproven` accepts that risk, but only
    after Mesos has declared them unreachable.
    """
    if rival_voters and not allow_unproven:
        return Wait(Reason(Code.SECOND_CLUSTER_POSSIBLE, members=rival_voters))
    if in_contact := _not_declared_unreachable(model, rival_voters):
        return Wait(Reason(Code.MESOS_STILL_VOUCHES, members=in_contact))
    until = since + _timeout_with_load_time(model)
    if now < until:
        return Wait(Reason(Code.RESEED_TIMEOUT, members=rival_voters, left=until - now), until)
    outage = float(round(now - writes_stopped_at(model, now)))
    return Granted(Reason(Code.RESEED_TIMEOUT_OVER, seconds=outage), unproven=allow_unproven)


def _timeout_with_load_time(model: Model) -> float:
    """Return -reseed-timeout, extended if members that are loading data would complete a quorum.

    A reseed would stop those members, only to load the same data again.
    """
    loading = [member for member in model.record.members if is_loading(model, member)]
    timeout = model.settings.reseed_timeout
    if _would_complete_quorum(model, loading, possible_voter_sets(model.record)):
        # A member that was restarted to avoid this reseed has its own estimate of the load time.
        estimates = (model.member_view(m.name).intact_restart_seconds for m in loading)
        timeout += max(
            model.settings.load_limit if seconds is None else seconds for seconds in estimates
        )
    return timeout


def _loss_unreported(model: Model) -> bool:
    """Return whether a member fails its probes while Mesos still reports its task as healthy.

    Its machine may be off, and Mesos may not have noticed yet.
    """
    silent = (member for member in reachable_members(model) if is_silent(model, member))
    return any(status.healthy for member in silent for status in statuses(model, member))


def _would_complete_quorum(
    model: Model, members: Iterable[Member], configs: Iterable[Configuration]
) -> bool:
    """Return whether some of `members` are silent, and their return would give a quorum.

    `configs` are the sets of voters that etcd may be using.  A quorum in any of them counts.
    """
    silent = frozenset(m.name for m in model.record.members if is_silent(model, m))
    returning = frozenset(member.name for member in members) & silent
    return bool(returning) and any(
        has_quorum(len((config - silent) | (config & returning)), len(config)) for config in configs
    )


def _intact_data_blocker(model: Model, now: float, command: str) -> Reason | None:
    """Return a blocker if voters have their data on reachable agents but cannot start, or None.

    `command` is the command that the message suggests to the operator: "reseed" or "restore".
    """
    if (blocker := restart_blocker(model, now)) is not None:
        return blocker
    if names := tuple(
        m.name
        for m in voters(model.record)
        if restart_shortage_kind(model, m) is ShortageKind.CAPACITY
    ):
        return Reason(Code.DATA_NEEDS_ROOM, members=names, command=command)
    if blocked := [m for m in voters(model.record) if now < start_blocked_until(model, m)]:
        names = tuple(m.name for m in blocked)
        failed_task = blocked[0].tasks[-1]
        cause = model.tasks[failed_task.id].cause
        return Reason(Code.RESTART_FAILS, members=names, said=cause, command=command)
    return None


def _disk_or_crash_blocker(model: Model, now: float) -> Reason | None:
    """Return a blocker if only slow or full disks, or etcd's crashes, prevent a quorum, or None."""
    if slow := assess(model, now).performance.stalling_disks:
        return Reason(Code.DISKS_TOO_SLOW, members=slow)
    configs = possible_voter_sets(model.record)
    reachable = reachable_members(model)
    full = [member for member in reachable if down_reason(model, member) is Down.DISK_FULL]
    if _would_complete_quorum(model, full, configs):
        hosts = tuple(dict.fromkeys(member.hostname for member in full))
        return Reason(Code.DISKS_FULL, members=tuple(m.name for m in full), hosts=hosts)
    crashing = [
        m
        for m in reachable
        if down_reason(model, m) is Down.CRASHING and not has_damaged_data(model, m)
    ]
    if _would_complete_quorum(model, (*full, *crashing), configs):
        # A reseed has failed, so the data is probably damaged after all.
        restorable = model.record.reseed_failures and only_doubtful_data_is_left(model, now)
        names = tuple(member.name for member in crashing)
        return Reason(
            Code.ETCD_CRASHES, members=names, command="restore" if restorable else "reseed"
        )
    return None


def _not_declared_unreachable(model: Model, names: Iterable[str]) -> tuple[str, ...]:
    """Return the members in `names` that Mesos has not declared unreachable.

    That includes members that the scheduler did not add, because Mesos never knew them.
    """
    members = ((name, model.record.member(name)) for name in names)
    return tuple(
        name for name, member in members if member is None or not is_unreachable(model, member)
    )


# The seed


def may_stop_old_cluster(model: Model) -> Verdict:
    """Decide whether a reseed may give up the old cluster for good, and start the new one.

    The risk is that unreachable members still serve as a second cluster.  A grant that accepts this
    risk is marked `allow_unproven`.
    """
    reseed = model.record.reseed
    assert reseed is not None
    # Only a rollback reseeds a serving cluster, and only an operator can request one.
    automatic = not (reseed.by_operator or reseed.cluster_was_serving)
    # Check the policy again.  If the record was outdated when the reseed began, the backups'
    # manifests may have shown a stricter policy since then.
    if automatic and _needs_operator(model):
        return Wait(Reason(Code.AUTO_RESEED_DISABLED))
    if automatic and (intact := _majority_to_restart(model)):
        return Wait(Reason(Code.MAJORITY_INTACT, members=intact))
    risk_accepted_at_start = reseed.allow_unproven
    proof_required = not risk_accepted_at_start or (automatic and model.settings.needs_proof)
    return _second_cluster_verdict(model, reseed.failed_seeds, proof_required=proof_required)


def _second_cluster_verdict(
    model: Model, failed_seeds: Iterable[str], *, proof_required: bool
) -> Verdict:
    """Decide whether a reseed may go on, given the members that could serve as a second cluster.

    `failed_seeds` names the members on which this reseed tried and failed to start a cluster.  Each
    of them could serve until it confirms that it has stopped.
    """
    voter_sets = possible_voter_sets(model.record)
    dead = dead_names(model)
    stopped = stopped_names(model)
    running_seeds = tuple(name for name in failed_seeds if not _etcd_is_stopped(model, name))
    may_serve = tuple(dict.fromkeys([*may_still_serve(voter_sets, dead, stopped), *running_seeds]))
    if quorum_impossible(voter_sets, dead, stopped) and not running_seeds:
        return Granted(Reason(Code.NO_SECOND_CLUSTER))
    if proof_required:
        return Wait(Reason(Code.MEMBERS_MAY_SERVE, members=may_serve))
    if in_contact := _not_declared_unreachable(model, may_serve):
        return Wait(Reason(Code.WAITING_FOR_END, members=in_contact))
    return Granted(Reason(Code.MEMBERS_MAY_SERVE, members=may_serve), unproven=True)


def _majority_to_restart(model: Model) -> tuple[str, ...]:
    """Return the stopped voters to restart instead of a reseed, or () if there are none.

    Restarting a quorum with usable data loses no writes, so that is tried first.  It is not tried
    again if all these voters were already restarted during this outage.
    """
    intact = frozenset(m.name for m in voters(model.record) if _can_restart_intact(model, m))
    return tuple(sorted(intact)) if _is_quorum_to_restart(model, intact) else ()


def _is_quorum_to_restart(model: Model, names: Set[str]) -> bool:
    """Return whether the members `names` are a quorum that this outage has yet to restart."""
    not_restarted = any(model.member_view(name).intact_restart_seconds is None for name in names)
    return not_restarted and may_be_quorum(model.record, names)


def _can_restart_intact(model: Model, member: Member) -> bool:
    """Return whether a stopped member has a readable raft log, no failure and its old address.

    A member also counts if its agent has reported its exit since the reseed began, because it has
    had no chance to restart.
    """
    reseed, lost_at = model.record.reseed, model.member_view(member.name).lost_at
    # Both times are in whole seconds.
    is_new = reseed is not None and lost_at is not None and model.unix_time(lost_at) >= reseed.began
    if is_new and exited_with_data(model, member) and not member.corrupt:
        return True
    report = recovery_report(model, member)
    if report is None or not report.commit_index:
        return False  # its raft log has not been read
    return not down_reason(model, member) and not has_new_address(model, member)


def _etcd_is_stopped(model: Model, name: str) -> bool:
    """Return whether the member has left the record, has exited, or reports that etcd stopped."""
    member = model.record.member(name)
    return (
        member is None
        or model.has_exited(member)
        or reports_state(model, member, *ETCD_STOPPED_STATES)
    )


def may_discard_seed(model: Model, act: DiscardSeed, now: float) -> Verdict:
    """Decide whether to abandon the seed, the first member of a reseeded or restored cluster.

    The seed serves clients as soon as it starts, before this scheduler has verified it.  Abandoning
    it would lose any writes that it has accepted.
    """
    seed = act.seed
    if command_failure(recovery_report(model, seed), Seed):
        return Granted()  # the command to start it failed
    if model.has_exited(seed) and not exited_with_data(model, seed):
        return Granted()  # its data is lost anyway
    if seed in reachable_members(model):
        return _may_discard_reachable_seed(model, seed)
    return _may_discard_absent_seed(model, act, now)


def _may_discard_absent_seed(model: Model, act: DiscardSeed, now: float) -> Verdict:
    """Decide whether to abandon a new cluster's first member that has exited or is unreachable."""
    seed = act.seed
    may_have_writes = Reason(Code.SEED_MAY_HAVE_WRITES, member=seed.name)
    if model.has_exited(seed) and model.member_view(seed.name).restart_count >= MAX_RESTARTS:
        return Granted(may_have_writes)  # restarting it on its data keeps failing
    if restart_shortage_kind(model, seed) in (ShortageKind.CAPACITY, ShortageKind.ADDRESS):
        return Wait(may_have_writes)  # no timeout, as its data is on a reachable agent
    if model.settings.needs_proof:
        return Wait(Reason(Code.SEED_MAY_HAVE_WRITES, member=seed.name, arguments=seed.name))
    return verdict_by_policy(model, may_have_writes, act.since, now)


def _may_discard_reachable_seed(model: Model, seed: Member) -> Verdict:
    """Grant abandoning a new cluster's first member unless clients may have written to it."""
    view = model.member_view(seed.name)
    report = copies.copy_report(model, seed)
    # The record still has the old cluster's ID, so any other ID is that of the seed's new cluster.
    new_cluster_reports = [
        reported
        for reported in (view.latest, report)
        if reported and reported.cluster_id != model.record.cluster_id
    ]
    if any(reported.revision > _first_revision(model) for reported in new_cluster_reports):
        return Wait(Reason(Code.SEED_HAS_WRITES, member=seed.name))
    # If the executor's health check passes, clients may reach the seed although probes do not.
    probes_fail = view.latest is None or view.failing_since is not None
    if probes_fail and any(status.healthy for status in statuses(model, seed)):
        return Wait(Reason(Code.SEED_MAY_HAVE_WRITES, member=seed.name))
    return Granted()


def _first_revision(model: Model) -> int:
    """Return the revision at which the new cluster of the current reseed or restore starts."""
    reseed, restore = model.record.reseed, model.record.restore
    if reseed is not None and reseed.seed_snapshot is not None:
        return reseed.seed_snapshot.revision + reseed.seed_snapshot.bump
    assert restore is not None
    assert restore.point is not None
    return restore.point.revision + restore.bump


# Restores


def may_restore_lost(model: Model, now: float) -> Verdict:
    """Decide whether to restore a lost cluster automatically."""
    settings, record = model.settings, model.record
    if stopping := [m for m in record.members if is_given_up(m) and not model.has_exited(m)]:
        return Wait(Reason(Code.WAITING_FOR_END, members=tuple(m.name for m in stopping)))
    if record.deferred_restore is not None and record.deferred_restore.by_operator:
        # The operator has requested this restore.  Only a last search for missing data remains.
        return wait_for_data_search(model, now, by_operator=True) or Granted()
    if blocker := _intact_data_blocker(model, now, "restore") or deactivated_agents_blocker(model):
        return Wait(blocker)
    # Tasks that keep damaged data are not stopped for a restore that is bound to fail.
    lacks_backup = reachable_members(model) and not copies.backups(model)
    if not settings.restore.automatic or lacks_backup:
        source = "a snapshot or data directory" if has_no_backup(model) else ""
        return Wait(Reason(Code.RESTORE_NOT_AUTOMATIC, source=source))
    if record.restore is not None:
        return Wait(Reason(Code.RESTORE_FAILED_BEFORE))
    return (
        _wait_after_last_restore(model, now)
        or _wait_for_restore_conditions(model, now)
        or wait_for_unread_backups(model, model.phase_since, now)
        or wait_for_data_search(model, now)
        or Granted()
    )


def _wait_after_last_restore(model: Model, now: float) -> Wait | None:
    """Return a Wait if the last restore is too recent for another automatic one, or None."""
    settings, restores = model.settings, model.record.restores
    if not restores:
        return None
    # A fast clock may have saved the time of the last restore, so cap that time at the start of the
    # current phase, when the cluster was lost again.
    restored_at = min(restores[-1].at - settings.wall_clock, model.phase_since)
    retry_at = restored_at + settings.restore.not_again
    return Wait(Reason(Code.LOST_AGAIN), retry_at) if now < retry_at else None


def _wait_for_restore_conditions(model: Model, now: float) -> Wait | None:
    """Return a Wait if no restore can run, or if a restore could miss newer data, or None."""
    if (blocker := restore_blocker(model)) is not None:
        return Wait(blocker)
    if strays := model.stray_tasks():
        # These tasks are no longer members, but may have newer data than the backup.
        return Wait(Reason(Code.WAITING_FOR_END, members=tuple(sorted(strays))))
    if wait := wait_for_members_away(model, members_away(model), "restore", now):
        return wait
    if missing := describe_missing_backup(model):
        return Wait(Reason(Code.BACKUPS_MISSING, said=missing))
    return None


def may_restore_over_running(model: Model, now: float) -> Verdict:
    """Decide whether to restore a backup over a running cluster.

    No more urgent operation may be in progress.  A new backup must have been taken first, so that
    the restore can be undone.
    """
    if (other := operation_blocker(model, Operation.PREPARE_RESTORE, now)) is not None:
        return Wait(other)
    if busy := unavailable_voters(model, now).defragmenting:
        return Wait(Reason(Code.DEFRAGMENTING, member=busy[0]))
    return Granted() if _has_undo_backup(model) else Wait(Reason(Code.BACKING_UP_FIRST))


def _has_undo_backup(model: Model) -> bool:
    """Return whether this cluster was backed up after the pending rollback asked for a backup."""
    rollback, backups = model.pending_rollback(), model.backups
    if rollback is None or rollback.undo_requested_at is None:
        return False
    if backups.last is None or backups.last_started_at is None:
        return False
    return (
        backups.last_started_at >= rollback.undo_requested_at
        and backups.last.cluster_id == model.record.cluster_id
    )
