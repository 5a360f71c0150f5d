"""Looks at the cluster from outside: reads the status as an operator, and writes as a client."""

from functools import partial

from etcdmesos.cluster.state.events import AcknowledgeAsked
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status import report
from etcdmesos.cluster.status.findings import FindingKind
from etcdmesos.simulation import facts as f
from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.simulation.simulated.etcd.members import hex_id
from etcdmesos.simulation.simulated.operator import TIMEOUT
lazy from etcdmesos.simulation.world import World

WRITE_ATTEMPTS = 6
"""A client retries, because routine work such as hashing may block a member for seconds."""


def read_status_after_save(world: World, fact: f.Fact) -> None:
    """Read the status whenever the record changes, once a cluster has been replaced."""
    if isinstance(fact, f.Stepped) and fact.step.save and len(world.ledger.data.clusters) > 1:
        cleared = isinstance(fact.event, AcknowledgeAsked) and fact.event.finding == "data_loss"
        read_status(world, fact.step.model, fact.now, cleared=cleared)


def read_status(world: World, model: Model | None, now: float, *, cleared: bool = False) -> None:
    """Report whether the findings warn of lost writes."""
    kinds = {finding.kind for finding in report.current_findings(model, now)} if model else set()
    warns = bool(kinds & {FindingKind.DATA_LOSS, FindingKind.LOST_WRITES})
    world.see(f.StatusRead(warns_of_loss=warns, cleared=cleared))


def try_write(world: World, *, copy_is_left: bool) -> f.WriteTried:
    """Write through every etcd that runs, and retry unless a listed member acknowledges.

    `copy_is_left` says that all acknowledged writes are still on disks, even if none is usable.
    """
    accepted: list[EtcdProcess] = []
    reported_writable = True
    for _ in range(WRITE_ATTEMPTS):
        model, now = world.scheduler.model, world.scheduler.now
        listed = {m["clientURL"] for m in report.members(model, now)} if model else set()
        reported_writable &= model is not None and report.health(model, now)[0]
        accepted += _members_that_accept_a_write(world)
        succeeded = any(process.options.client_url in listed for process in accepted)
        if succeeded or not (reported_writable or any(p.ready for p in world.etcd.processes)):
            break
        world.run(TIMEOUT)
    copies, record = world.observer.copies, world.ledger.saved_record
    usable = (*copies.usable_directories(), *copies.usable_backups())
    return f.WriteTried(
        accepted_by=frozenset(hex_id(process.cluster_id) for process in accepted),
        succeeded=succeeded,
        reported_writable=reported_writable,
        copy_is_usable=copy_is_left or any(usable),
        has_operator=world.options.operator,
        moved_out=record is not None and record.has_moved_out,
    )


def _members_that_accept_a_write(world: World) -> list[EtcdProcess]:
    members = [process for process in world.etcd.processes if process.ready]
    answers: dict[EtcdProcess, object] = {}
    for member in members:
        world.workload.put(member.options.client_url, partial(answers.__setitem__, member))
    world.clock.run_while(lambda: len(answers) < len(members), world.clock.now + TIMEOUT)
    return [member for member, revision in answers.items() if isinstance(revision, int)]
