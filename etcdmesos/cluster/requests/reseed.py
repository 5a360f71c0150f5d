"""TODO."""

from __future__ import annotations

from typing import Any

from etcdmesos.cluster.decisions import decide
from etcdmesos.cluster.health.availability import unreported
from etcdmesos.cluster.queries.copies import log_end, newest_backup, of_member
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.members import (
    dead_names,
    is_learner,
    is_unreachable,
    only_learners,
    only_learners_reason,
    reachable_members,
    silent_for,
)
from etcdmesos.cluster.queries.quorum import configurations, may_still_serve, quorum_impossible
from etcdmesos.cluster.queries.quorum_loss import quorum_gone
from etcdmesos.cluster.queries.recovery_attempt import held_names, seed_of
from etcdmesos.cluster.queries.revisions import highest_revision, raises_revisions
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.replies import accepted, phase_blocker, refused, request_blocker
from etcdmesos.cluster.reseed.decisions import RESEED, Ordered, SeedFailed
from etcdmesos.cluster.reseed.stages import begin, overdue
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import BeginReseed
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.events import ReseedAsked
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.statemachine.context import event_of


def take_reseed(context: Context) -> Context:
    """Start a reseed, or continue the one in progress with the operator's confirmation.

    The operator confirms only that unreachable members are not serving.  The request is refused
    unless quorum is lost.
    """
    member, model = event_of(context, e.ReseedAsked).member, context.model
    if objection := request_blocker(context) or reseed_request_blocker(model, context.now, member):
        return refused(context, objection)
    said = f"reseeding from {member or 'the best survivor'}: see etcd-mesos-ctl status for progress"
    reseed = model.record.reseed
    if reseed is None or reseed.stage is ReseedStage.RELEASING:
        begun = begin(context, ORDERED, unproven=True, by_operator=True, member=member)
        return accepted(begun, said)
    if reseed.stage is ReseedStage.SEEDING:
        context = decide(RESEED, context, SeedFailed(why="was abandoned by the operator"))
    return accepted(decide(RESEED, context, Ordered(why=ORDERED, member=member)), said)


ORDERED = "the operator requested it"


def reseed_request_blocker(model: Model, now: float, member: str) -> str:
    """Why the operator can't have the cluster reseeded; "" when he can."""
    if refused := phase_blocker(model.phase, ReseedAsked):
        return refused
    if member and (objection := _no_seed(model, member)):
        return objection
    if (blocked := gate.blocker(model, BeginReseed(by_operator=True), now)) is not None:
        return str(blocked)
    seed = seed_of(model.record)
    if seed is not None and not overdue(model, seed, now):
        return f"a reseed is in progress: {Reason(Code.WAITING_FOR_SEED, member=seed.name)}"
    return ""


def _no_seed(model: Model, name: str) -> str:
    """Why the member of that name can't be the seed; "" when it may."""
    member = model.record.member(name)
    if member is None:
        return f"there is no member {name}"
    if model.ended(member):
        return f"{name} is known to be dead"
    return "" if member in reachable_members(model) else f"{name} is unreachable"


def dry_run_of_reseed(model: Model, now: float, member: str = "") -> dict[str, Any]:
    """What a reseed with `member` as the seed ("": the best one) would do now.

    `lines` is for people; nothing is changed by asking.
    """
    record = model.record
    possible, ended, stopped = configurations(record), dead_names(model), held_names(model)
    reach = frozenset(m.name for m in _reachable(model, now))
    safe = quorum_impossible(possible, ended, stopped | reach)
    others = [] if safe else list(may_still_serve(possible, ended, stopped | reach))
    refused = reseed_request_blocker(model, now, member)
    calculation = {
        "quorum_gone": quorum_gone(model, now),
        "known_dead": sorted(ended),
        "in_reach": sorted(reach),
        "may_serve": others,
        "proven_once_held": safe,
        "highest_revision": highest_revision(model),
        "refused": refused,
    }
    return {
        **calculation,
        "lines": [
            *_calculated(model, now, others),
            *_steps_of_a_reseed(model, now, member, refused),
        ],
    }


def _reachable(model: Model, now: float) -> list[Member]:
    """The members whose executors would answer.  Mesos reports a lost machine only after a
    while."""
    return [member for member in reachable_members(model) if not unreported(model, member, now)]


def _calculated(model: Model, now: float, others: list[str]) -> list[str]:
    lines = []
    for member in model.record.members:
        latest = model.view(member.name).latest
        seen = (
            f"; last seen at revision {latest.revision}, index {latest.commit_index}"
            if latest
            else ""
        )
        how = _condition(model, member, now)
        lines.append(f"{member.name} on {member.hostname} ({member.role.value}) {how}{seen}")
    sizes = sorted({len(one) for one in configurations(model.record)})
    lines.append(f"voters: {' or '.join(map(str, sizes))}")
    if others:
        lines.append(f"a second cluster could serve: {', '.join(others)} cannot be stopped")
    else:
        lines.append("no second cluster can serve once the reachable members are stopped")
    gone = "is not lost" if assess(model, now).serving else "loss is not confirmed yet"
    gone = "is lost" if quorum_gone(model, now) else gone
    lines.append(f"quorum {gone}; the highest revision seen is {highest_revision(model)}")
    return lines


def _condition(model: Model, member: Member, now: float) -> str:
    silence = f"has been silent for {silent_for(model, member, now):.0f} s"
    if model.ended(member):
        return "is dead"
    if unreported(model, member, now):
        return f"{silence}, but Mesos still reports it as running"
    if member not in reachable_members(model):
        lost = is_unreachable(model, member)
        return "is unreachable, and may still serve" if lost else "has not been reported by Mesos"
    last = "; it is a learner, so it may lack most of the data" if is_learner(model, member) else ""
    if silent_for(model, member, now):
        return f"{silence}, but its executor is reachable{last}"
    return f"is reachable, and its etcd would be stopped{last}"


def _steps_of_a_reseed(model: Model, now: float, member: str, refused: str) -> list[str]:
    if refused:
        return [f"nothing would be done: {refused}"]
    seed = member or "the member with the highest commit index"
    backup = None if member else newest_backup(model)
    shown = max((of_member(model, one).revision for one in reachable_members(model)), default=0)
    source = f"backup {backup.name}" if backup and backup.revision > shown else "its snapshot"
    warned = [f"warning: {_warning(model, learners)}"] if (learners := only_learners(model)) else []
    as_they_are = "with the snapshot's revisions, so clients may see them go back"
    raised = "with raised revisions" if raises_revisions(model) else as_they_are
    names = ", ".join(one.name for one in _reachable(model, now))
    return [
        *warned,
        "1. every member that answers saves a snapshot",
        f"2. etcd is stopped on {names}, and the data is kept",
        "3. if the best survivor saved no snapshot, one is made from a copy of its data",
        f"4. {seed} sets its data aside and restores {source} as a new cluster, {raised}",
        "5. once the new cluster commits writes, the other members are stopped",
        "6. new members join it as learners",
        *_of_the_change_log(model, member),
    ]


def _of_the_change_log(model: Model, name: str) -> list[str]:
    """What the change log would add, as far as that is known without reading it."""
    if not model.settings.change_log:
        return []
    seeds = [
        one for one in reachable_members(model) if one.name == name or not (name or one.corrupt)
    ]
    if name and any(one.corrupt for one in seeds):
        return [f"the change log is not used, because {name} is corrupt"]
    has, end = max((of_member(model, one).revision for one in seeds), default=0), log_end(model)
    if not has or end <= has:
        return ["before step 4, any newer revisions in the change log are added to the snapshot"]
    seen = f"{name or 'the best survivor'} was last seen at revision {has}"
    recovered = f"before step 4, up to {end - has} revisions are recovered from it"
    return [f"{seen}, and the change log has revision {end}: {recovered}"]


def _warning(model: Model, learners: tuple[Member, ...]) -> str:
    """What the operator should know before a learner becomes the new cluster."""
    shown = [latest.revision for m in learners if (latest := model.view(m.name).latest)]
    has = f" (it is at revision {max(shown)})" if shown else ""
    return (
        f"{only_learners_reason(learners)}{has}; the voters' data is still in their "
        "sandboxes, and can be restored, like a backup, once this member has stopped"
    )
