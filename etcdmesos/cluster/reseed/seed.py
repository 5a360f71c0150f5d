"""Does the seed of a reseed or restore serve as a new cluster, and may it be abandoned if not?

It has to report a new cluster ID and itself as the leader, list only itself as a member, and commit
a write.
"""

from __future__ import annotations

from attrs import frozen

from etcdmesos.cluster.decisions import NotYet
from etcdmesos.cluster.queries.members import down_reason
from etcdmesos.cluster.queries.recovery_attempt import (
    command_failure,
    report_of,
    seed_restarted,
    seed_started,
)
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DiscardSeed, Wait
from etcdmesos.cluster.state.commands import ListMembers, ProbeProgress
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.etcd.members import MemberHealth
from etcdmesos.protocol import orders
from etcdmesos.protocol.member_spec import Down


@frozen
class Failed:
    """The seed is abandoned."""

    why: str


def judge(
    model: Model, seed: Member, since: float, limit: float, now: float
) -> Failed | NotYet | None:
    """What becomes of a seed that has `limit` seconds to serve; None if it is verified."""
    if seed_started(model, seed) and not model.ended(seed) and unverified(model, seed) is None:
        return None
    why = failure(model, seed, limit if now >= since + limit else None)
    if not why:
        return NotYet(since + limit)
    verdict = gate.permit(model, DiscardSeed(seed, since), now)
    return NotYet(verdict.until) if isinstance(verdict, Wait) else Failed(why)


def failure(model: Model, seed: Member, exceeded: float | None) -> str:
    """Why `seed` has failed, as the rest of a sentence; "" if it has not.  `exceeded` is its time
    limit, if that is over."""
    if model.ended(seed):
        return f"exited while it was the seed member: {model.tasks[seed.tasks[-1].id].explanation}"
    if why := command_failure(report_of(model, seed), orders.Seed):
        return f"could not be restored: {why}"
    if seed_started(model, seed) and down_reason(model, seed) in (Down.CRASHING, Down.DATA_GONE):
        return f"could not run as the seed member: {model.tasks[seed.tasks[-1].id].cause}"
    health = model.view(seed.name).latest
    if seed_restarted(model.record) and health and health.cluster_id == model.record.cluster_id:
        return "exited before it had restored the snapshot"
    if exceeded is None:
        return ""
    return f"did not serve within {exceeded:g} s: {unverified(model, seed)}"


def unverified(model: Model, seed: Member) -> Reason | None:
    """What `seed` has yet to show; None when it has shown everything."""
    health, listing, progress = _shown(model, seed), model.membership.listing, model.progress
    if health is None:
        return Reason(Code.SEED_SILENT)
    if health.learner or health.leader != health.member_id:
        return Reason(Code.SEED_NOT_LEADING)
    if listing is None or listing.cluster_id != health.cluster_id:
        return Reason(Code.SEED_LIST_UNKNOWN)
    if [(entry.id, entry.learner) for entry in listing.members] != [(health.member_id, False)]:
        return Reason(Code.SEED_LISTS_OTHERS)
    made = progress.made_by == seed.name and progress.made_at is not None
    if not made or progress.failing_since is not None:
        return Reason(Code.SEED_COMMITS_NOTHING, said=progress.failure)
    return None


def _shown(model: Model, seed: Member) -> MemberHealth | None:
    """The seed's status, if it is that of the new cluster which its executor reported."""
    view, report = model.view(seed.name), report_of(model, seed)
    health = view.latest
    if health is None or view.failing_since is not None:
        return None
    if health.cluster_id == model.record.cluster_id:
        return None
    if report is None:
        return health if seed_restarted(model.record) else None
    return health if report.cluster_id in ("", health.cluster_id) else None


def plan_verification(context: Context, seed: Member) -> Context:
    """Ask the seed for its member list, and to commit a write, as soon as it leads."""
    health = _shown(context.model, seed)
    if health is None or health.leader != health.member_id:
        return context
    return _ask_for_progress(_ask_for_the_list(context, seed, health), seed)


def _ask_for_the_list(context: Context, seed: Member, health: MemberHealth) -> Context:
    view = context.model.membership
    if view.listing is not None and view.listing.cluster_id == health.cluster_id:
        return context
    if context.now < view.ask_at:
        return context.wake_by(view.ask_at)
    return context.ask(ListMembers(client_url=seed.client_url))


def _ask_for_progress(context: Context, seed: Member) -> Context:
    progress = context.model.progress
    probing = context.model.under_way(ProbeProgress)
    if probing or (progress.made_by == seed.name and progress.failing_since is None):
        return context
    if context.now < progress.probe_at:
        return context.wake_by(progress.probe_at)
    return context.ask(ProbeProgress(member=seed.name, client_url=seed.client_url))
