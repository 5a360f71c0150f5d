"""Verifies that the seed of a reseed or restore serves as a new cluster, or decides that it failed.

The seed must report a new cluster ID and itself as the leader, list only itself as a member, and
commit a write.
"""

from attrs import frozen

from etcdmesos.cluster.queries.members import down_reason, probe_failure_details
from etcdmesos.cluster.queries.recovery_attempt import (
    command_failure,
    recovery_report,
    seed_restarted,
    seed_started,
)
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DiscardSeed, Wait
from etcdmesos.cluster.state.commands import ListMembers, ProbeProgress
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.steps.decisions import NotYet
from etcdmesos.etcd.members import MemberHealth
from etcdmesos.protocol import orders
from etcdmesos.protocol.member_spec import Down


@frozen
class SeedFailure:
    """The seed has failed, and the gate allows it to be discarded."""

    why: str


def check_seed(
    model: Model, seed: Member, since: float, timeout: float, now: float
) -> SeedFailure | NotYet | None:
    """Check whether `seed`, the first member of a reseeded or restored cluster, serves.

    Return None if it does, SeedFailure if it has failed and may be discarded, or else NotYet.  It
    has `timeout` seconds from `since` to start serving.
    """
    if (
        seed_started(model, seed)
        and not model.has_exited(seed)
        and seed_verification_blocker(model, seed) is None
    ):
        return None
    expired_timeout = timeout if now >= since + timeout else None
    why = _failure_reason(model, seed, expired_timeout)
    if not why:
        return NotYet(since + timeout)
    verdict = gate.permit(model, DiscardSeed(seed, since), now)
    return NotYet(verdict.until) if isinstance(verdict, Wait) else SeedFailure(why)


def _failure_reason(model: Model, seed: Member, expired_timeout: float | None) -> str:
    """Return why the member `seed` failed to start the new cluster, or "".

    The text completes "etcd-1 ...".  `expired_timeout` is the member's timeout in seconds if that
    has passed, and otherwise None.
    """
    if model.has_exited(seed):
        return f"exited while it was the seed member: {model.tasks[seed.tasks[-1].id].explanation}"
    if why := command_failure(recovery_report(model, seed), orders.Seed):
        return f"could not be restored: {why}"
    if seed_started(model, seed) and down_reason(model, seed) in (Down.CRASHING, Down.DATA_GONE):
        return f"could not run as the seed member: {model.tasks[seed.tasks[-1].id].cause}"
    health = model.member_view(seed.name).latest
    if seed_restarted(model.record) and health and health.cluster_id == model.record.cluster_id:
        # The relaunched seed reports the old cluster's ID, so it still runs on its old data.
        return "exited before it had restored the snapshot"
    if expired_timeout is None:
        return ""
    return f"did not serve within {expired_timeout:g} s: {seed_verification_blocker(model, seed)}"


def seed_verification_blocker(model: Model, seed: Member) -> Reason | None:
    """Return why `seed` is not yet known to serve as a new one-member cluster, or None if it is."""
    health = _new_cluster_health(model, seed)
    listing = model.membership.member_list
    probe = model.write_probe
    if health is None:
        return Reason(Code.SEED_SILENT, **probe_failure_details(model, seed))
    if health.learner or health.leader != health.member_id:
        return Reason(Code.SEED_NOT_LEADING)
    if listing is None or listing.cluster_id != health.cluster_id:
        return Reason(Code.SEED_LIST_UNKNOWN)
    listed_ids = [entry.id for entry in listing.members]
    if listed_ids != [health.member_id] or listing.members[0].learner:
        return Reason(Code.SEED_LISTS_OTHERS)
    seed_committed = probe.committed_via == seed.name and probe.committed_at is not None
    if not seed_committed or probe.failing_since is not None:
        return Reason(Code.SEED_COMMITS_NOTHING, said=probe.failure)
    return None


def _new_cluster_health(model: Model, seed: Member) -> MemberHealth | None:
    """Return the last probe result of `seed`, the first member of a reseeded or restored cluster.

    Return None if its probes fail, or if the result is not known to come from the new cluster.
    """
    view = model.member_view(seed.name)
    report = recovery_report(model, seed)
    health = view.latest
    if health is None or view.failing_since is not None:
        return None
    if health.cluster_id == model.record.cluster_id:
        return None  # that is the old cluster
    if report is None:
        # A relaunched seed has a new executor, which may not have reported.
        return health if seed_restarted(model.record) else None
    return health if report.cluster_id in ("", health.cluster_id) else None


def plan_verification(context: Context, seed: Member) -> Context:
    """Verify a new cluster once its first member (`seed`) leads: list members, test a write."""
    health = _new_cluster_health(context.model, seed)
    if health is None or health.leader != health.member_id:
        return context
    return _request_test_write(_request_member_list(context, seed, health), seed)


def _request_member_list(context: Context, seed: Member, health: MemberHealth) -> Context:
    """Ask the new cluster's first member (`seed`) for its member list, unless that is known."""
    view = context.model.membership
    if view.member_list is not None and view.member_list.cluster_id == health.cluster_id:
        if len(view.member_list.members) == 1:
            return context
        if context.now < view.next_list_at:  # the operator may remove the others
            return context.wake_by(view.next_list_at)
    if context.now < view.next_request_at:
        return context.wake_by(view.next_request_at)
    return context.ask(ListMembers(client_url=seed.client_url))


def _request_test_write(context: Context, seed: Member) -> Context:
    """Send a test write to the new cluster's first member, unless one succeeded or is pending."""
    probe = context.model.write_probe
    probing = context.model.under_way(ProbeProgress)
    if probing or (probe.committed_via == seed.name and probe.failing_since is None):
        return context
    if context.now < probe.next_probe_at:
        return context.wake_by(probe.next_probe_at)
    return context.ask(ProbeProgress(member=seed.name, client_url=seed.client_url))
