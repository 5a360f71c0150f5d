"""Recalls former members when the cluster that replaced them is lost without a backup.

The former and the current members change places in the record.  The former cluster is not started
again, because clients have seen higher revisions since.  Its members get no ports, so they hold
their data like members whose addresses have changed, and an ordinary reseed follows.
"""

from attrs import evolve

from etcdmesos.cluster.leftovers.choice import leftovers_after_going_back
from etcdmesos.cluster.membership.removal import release_tasks_and_volumes
from etcdmesos.cluster.queries.leftovers import former_survivors
from etcdmesos.cluster.queries.revisions import highest_revision
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import BeginReseed
from etcdmesos.cluster.state.model import Context, MembershipView, WriteProbeView, with_leftovers
from etcdmesos.cluster.state.record import Leftover, Member


def recall_former_members(context: Context, act: BeginReseed) -> Context:
    """Make the former members with the newest data the members, and keep the current ones' data."""
    model = context.model
    former = former_survivors(model)
    generation = model.record.next_generation
    members = sorted((_as_member(kept, generation) for kept in former), key=lambda m: m.number)
    recalled = gate.recall_leftovers(context, act, members)
    if recalled is context:
        return context
    oldest = former[-1]  # the reseed may have to use it
    lost = model.record.members
    leftovers = leftovers_after_going_back(
        recalled.model, lost, oldest.generation, oldest.revision, context.now
    )
    recalled = release_tasks_and_volumes(recalled, lost, keep=model.settings.keep_for)
    return (
        with_leftovers(recalled, *leftovers)
        .update_record(
            generation=generation,
            attempted_generation=generation,
            cluster_id=oldest.cluster_id,
            highest_revision=highest_revision(model),
            change=None,
            foreign_voters=(),
            lost_revision=0,
            reseed=None,
            reseed_failures=0,
        )
        .update(
            membership=MembershipView(),
            write_probe=WriteProbeView(),
            placements={},
            quorum_watch=None,
        )
    )


def _as_member(leftover: Leftover, generation: int) -> Member:
    """Return the recalled member.  It keeps its task, or else Mesos could delete its sandbox."""
    task = evolve(leftover.task, new_ports=leftover.member.task_ports)
    return evolve(
        leftover.member,
        generation=generation,
        peer_port=0,
        client_port=0,
        tasks=(task,),
        replace_reason="",
        restart_reason="",
    )
