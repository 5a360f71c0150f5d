"""The command `reseed`, which starts a new cluster from a surviving member, the seed.

The request is refused unless quorum is lost.  With it, the operator confirms only that the
unreachable members are not serving.
"""

from typing import Any

from etcdmesos.cluster.health.availability import is_silent_without_report
from etcdmesos.cluster.queries.copies import copy_of_member, newest_backup, newest_logged_revision
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.leftovers import former_survivors
from etcdmesos.cluster.queries.members import (
    dead_names,
    is_learner,
    is_unreachable,
    only_learners_reason,
    reachable_members,
    seconds_silent,
    survivors_if_all_learners,
)
from etcdmesos.cluster.queries.quorum import may_still_serve, possible_voter_sets, quorum_impossible
from etcdmesos.cluster.queries.quorum_loss import is_quorum_lost, unreachable_majority
from etcdmesos.cluster.queries.recovery_attempt import seed_of, stopped_names
from etcdmesos.cluster.queries.revisions import highest_revision
from etcdmesos.cluster.reason import Code, Reason, join_reasons, refusal
from etcdmesos.cluster.replies import (
    phase_blocker,
    refused_dry_run,
    reply_accepted,
    reply_refused,
    request_blocker,
)
from etcdmesos.cluster.requests.order import PendingRequest, Result, failed, succeeded
from etcdmesos.cluster.reseed.decisions import RESEED, OperatorRequested, SeedFailed
from etcdmesos.cluster.reseed.stages import begin_reseed, seed_exited_or_timed_out
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import BeginReseed
from etcdmesos.cluster.state.events import ReseedAsked
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.status.reseed import describe_reseed, harmless_remedy
from etcdmesos.cluster.status.why import reasons
from etcdmesos.cluster.steps.decisions import decide
from etcdmesos.cluster.tasks.messages import executor_message
from etcdmesos.statemachine.context import event_of

BY_REQUEST = "the operator requested it"
"""The reason that the record gives for such a reseed."""


def reseed_request_blocker(model: Model, now: float, seed_name: str) -> Reason | None:
    """Return why the cluster cannot be reseeded from `seed_name`, or None.  "" means any member."""
    if blocker := phase_blocker(model.phase, ReseedAsked):
        return blocker
    if seed_name and (blocker := _seed_blocker(model, seed_name)):
        return blocker
    if blocker := gate.blocker(model, BeginReseed(by_operator=True), now):
        return blocker
    seed = seed_of(model.record)
    # `seed` is the member that is already starting a new cluster, if any.
    if seed is not None and not seed_exited_or_timed_out(model, seed, now):
        waiting = Reason(Code.WAITING_FOR_SEED, member=seed.name)
        return refusal(f"a reseed is in progress: {waiting}")
    return None


def _seed_blocker(model: Model, name: str) -> Reason | None:
    """Return why a reseed cannot start its new cluster from the member `name`, or None."""
    member = model.record.member(name)
    if member is None:
        return refusal(f"there is no member {name}")
    if model.has_exited(member):
        return refusal(f"{name} is known to be dead")
    return None if member in reachable_members(model) else refusal(f"{name} is unreachable")


def handle_reseed(context: Context) -> Context:
    """Start a reseed, or continue the one in progress with the operator's confirmation.

    The operator confirms that the unreachable members do not serve, so no proof is needed.
    """
    model = context.model
    name = event_of(context, ReseedAsked).member
    if blocker := request_blocker(model) or reseed_request_blocker(model, context.now, name):
        return reply_refused(context, blocker)
    answer = f"reseeding from {name or 'the best survivor'}: see etcd-mesos-ctl status for progress"
    reseed = model.record.reseed
    if reseed is None or reseed.stage is ReseedStage.RELEASING:  # none, or an abandoned one
        context = begin_reseed(context, BY_REQUEST, unproven=True, by_operator=True, member=name)
        return reply_accepted(context, answer)
    if seed := seed_of(model.record):
        # A member is already starting the new cluster, but has exited or timed out.
        context = decide(RESEED, context, SeedFailed(why="was abandoned by the operator"))
        if hold := gate.hold_command(context.model, seed, context.now, gives_up_writes=True):
            # If this message is lost, a seed with writes stays, and is treated like any other.
            context = context.emit(executor_message(seed, hold))
    return reply_accepted(
        decide(RESEED, context, OperatorRequested(why=BY_REQUEST, member=name)), answer
    )


def reseed_result(order: PendingRequest, before: Model, after: Model, now: float) -> Result | None:
    """Return the result of `reseed`, or None until the reseed is complete or abandoned."""
    reseeds = after.record.reseeds
    if order.recovery_has_completed(before, before.record.reseeds, reseeds):
        return succeeded(describe_reseed(reseeds[-1]))
    recalled = [member for member in after.record.members if member.is_recalled]
    is_about_to_begin = recalled and before.record.reseed is None and after.phase != "lost"
    if after.record.reseed is not None or is_about_to_begin:
        return None
    return failed(f"the reseed was abandoned: {join_reasons(reasons(after, now))}")


def dry_run_of_reseed(model: Model, now: float, member: str = "") -> dict[str, Any]:
    """Describe what a reseed from `member` would do now.  By default, the best survivor is used.

    The result includes the calculation of whether the old cluster could keep serving.
    """
    voter_sets = possible_voter_sets(model.record)  # before and after a pending membership change
    dead = dead_names(model)
    in_reach = frozenset(survivor.name for survivor in _stoppable_members(model, now))
    # A reseed would hold every member in reach: its task lives on, but its etcd is kept stopped.
    held = stopped_names(model) | in_reach
    old_quorum_impossible = quorum_impossible(voter_sets, dead, held)
    may_serve = [] if old_quorum_impossible else list(may_still_serve(voter_sets, dead, held))
    calculation = {
        "quorum_gone": is_quorum_lost(model, now),
        "known_dead": sorted(dead),
        "in_reach": sorted(in_reach),
        "may_serve": may_serve,
        "proven_once_held": old_quorum_impossible,  # proven that the old cluster cannot serve
        "highest_revision": highest_revision(model),
    }
    lines = _describe_cluster(model, now, may_serve)
    if blocker := reseed_request_blocker(model, now, member):
        return {**calculation, **refused_dry_run(blocker, *lines)}
    return {**calculation, "refused": "", "lines": [*lines, *_describe_steps(model, now, member)]}


def _stoppable_members(model: Model, now: float) -> list[Member]:
    """Return the members whose executors would respond to a command to stop etcd.

    Silent members are left out, because Mesos takes a while to report a lost machine.
    """
    return [
        member
        for member in reachable_members(model)
        if not is_silent_without_report(model, member, now)
    ]


def _describe_cluster(model: Model, now: float, may_serve: list[str]) -> list[str]:
    """Describe each member and the quorum.  `may_serve` names members that a reseed cannot stop."""
    lines = []
    for member in model.record.members:
        line = f"{member.name} on {member.hostname} ({member.role.value}) "
        line += _describe_health(model, member, now)
        if latest := model.member_view(member.name).latest:
            line += f"; last seen at revision {latest.revision}, index {latest.commit_index}"
        lines.append(line)
    sizes = sorted({len(voters) for voters in possible_voter_sets(model.record)})
    lines.append(f"voters: {' or '.join(map(str, sizes))}")
    if may_serve:
        lines.append(f"a second cluster could serve: {', '.join(may_serve)} cannot be stopped")
    else:
        lines.append("no second cluster can serve once the reachable members are stopped")
    if is_quorum_lost(model, now):
        quorum = "is unreachable" if unreachable_majority(model) else "is lost"
    else:
        quorum = "is not lost" if assess(model, now).serving else "loss is not confirmed yet"
    lines.append(f"quorum {quorum}; the highest revision seen is {highest_revision(model)}")
    remedy = harmless_remedy(model, now)
    return [*lines, f"warning: {remedy}"] if remedy else lines


def _describe_health(model: Model, member: Member, now: float) -> str:
    """Return the end of a sentence such as "etcd-1 on host-a (voter) is dead"."""
    silence = f"has been silent for {seconds_silent(model, member, now):.0f} s"
    if model.has_exited(member):
        return "is dead"
    if is_silent_without_report(model, member, now):
        return f"{silence}, but Mesos still reports it as running"
    if member not in reachable_members(model):
        if is_unreachable(model, member):
            return "is unreachable, and may still serve"
        return "has not been reported by Mesos"
    note = "; it is a learner, so it may lack most of the data" if is_learner(model, member) else ""
    if seconds_silent(model, member, now):
        return f"{silence}, but its executor is reachable{note}"
    return f"is reachable, and its etcd would be stopped{note}"


def _describe_steps(model: Model, now: float, seed_name: str) -> list[str]:
    """Describe the steps of a reseed from `seed_name`, or from the best survivor if it is ""."""
    if former := former_survivors(model):
        names = ", ".join(leftover.name for leftover in former)
        return [
            f"1. the former members {names} become members again, with etcd stopped",
            f"2. a new cluster starts from revision {former[0].revision}, without later writes",
            "3. if the current members return, they are stopped and their data is kept",
        ]
    seed = seed_name or "the member with the highest commit index"
    backup = None if seed_name else newest_backup(model)
    revisions = [copy_of_member(model, member).revision for member in reachable_members(model)]
    source = "its snapshot"
    if backup and backup.revision > max(revisions, default=0):
        source = f"backup {backup.name}"
    seeding = f"restores {source} as a new cluster, with raised revisions"
    learners = survivors_if_all_learners(model)
    warnings = [f"warning: {_learner_warning(model, learners)}"] if learners else []
    stoppable = ", ".join(member.name for member in _stoppable_members(model, now))
    return [
        *warnings,
        "1. every member that answers saves a snapshot",
        f"2. etcd is stopped on {stoppable}, and the data is kept",
        "3. if the best survivor saved no snapshot, one is made from a copy of its data",
        f"4. {seed} sets its data aside and {seeding}",
        "5. once the new cluster commits writes, the other members are stopped",
        "6. new members join it as learners",
        *_describe_change_log(model, seed_name),
    ]


def _describe_change_log(model: Model, seed_name: str) -> list[str]:
    """Describe which newer writes a reseed would recover from the change log, without reading it.

    `seed_name` is the member to reseed from, or "" for the best survivor.  The text belongs to a
    dry run, whose "step 4" restores that member's snapshot as a new cluster.
    """
    if not model.settings.change_log_interval:
        return []
    if seed_name:
        candidates = [member for member in reachable_members(model) if member.name == seed_name]
    else:
        candidates = [member for member in reachable_members(model) if not member.corrupt]
    if any(member.corrupt for member in candidates):
        return [f"the change log is not used, because {seed_name} is corrupt"]
    seed_revision = max(
        (copy_of_member(model, member).revision for member in candidates), default=0
    )
    log_revision = newest_logged_revision(model)
    if not seed_revision or log_revision <= seed_revision:
        return ["before step 4, any newer revisions in the change log are added to the snapshot"]
    seen = f"{seed_name or 'the best survivor'} was last seen at revision {seed_revision}"
    gain = f"before step 4, up to {log_revision - seed_revision} revisions are recovered from it"
    return [f"{seen}, and the change log has revision {log_revision}: {gain}"]


def _learner_warning(model: Model, learners: tuple[Member, ...]) -> str:
    """Return the warning for a reseed whose only survivors are `learners`, which may lack data."""
    revisions = [latest.revision for m in learners if (latest := model.member_view(m.name).latest)]
    revision = f" (it is at revision {max(revisions)})" if revisions else ""
    return (
        f"{only_learners_reason(learners)}{revision}; the voters' data is still in their "
        "sandboxes, and can be restored, like a backup, once this member has stopped"
    )
