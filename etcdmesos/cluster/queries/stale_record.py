"""These queries detect a record that is older than the cluster."""

from __future__ import annotations

import re
from collections.abc import Iterator

from etcdmesos.cluster.queries.copies import installation
from etcdmesos.cluster.queries.recovery_attempt import seed_of
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import NOWHERE, Record, number_of
from etcdmesos.cluster.state.restore import RestoreStage

# Is the record the latest one?
#
# Nothing is launched or ordered before it is saved, and no number is used twice.  So a task, volume
# or backup with a number that the record has not reached proves that the record was rolled back.

_NAME = re.compile("(etcd-([0-9]{1,9}))(?:-([0-9]{1,9}))?")


def newer_than_record(model: Model) -> tuple[str, ...]:
    """The tasks, volumes and backups that were made after the record was saved."""
    record = model.record
    if record.uninstalling:
        return ()
    names = [name for name in model.unexpected if is_newer(record, name)]
    newest = record.next_generation - 1
    names += [name for name, generation in generations(model) if generation > newest]
    return tuple(sorted({*names, *_unrecorded_seeds(model)}))


def _unrecorded_seeds(model: Model) -> Iterator[str]:
    """The tasks that are the seed of the attempt in progress, although the record has not chosen
    them.  Each seed has a generation of its own."""
    record = model.record
    if record.reseed is not None:
        # By member, as the record drops the seed's earlier tasks when it is restarted.
        chosen = seed.name if (seed := seed_of(record)) else None
        generation = record.reseed.generation
    elif record.restore is not None and record.restore.stage is RestoreStage.FETCHING:
        chosen, generation = None, record.restore.generation
    else:
        return
    for task_id, report in model.copies.items():
        if report.seeded == generation and member_name(task_id) != chosen:
            yield task_id


def is_newer(record: Record, name: str) -> bool:
    """Whether the task or member of that name is one that the record has yet to launch."""
    found = _NAME.fullmatch(name)
    if found is None:
        return False
    member = record.member(found[1])
    if member is None:
        return int(found[2]) >= record.next_member
    if member.outside is not None or member.agent_id.startswith(NOWHERE):
        return False
    return int(found[3] or 0) > (number_of(member.tasks[-1].id) if member.tasks else 0)


def member_name(name: str) -> str:
    """The member that a task of that ID runs; "" if it is none of ours."""
    found = _NAME.fullmatch(name)
    return found[1] if found is not None else ""


def generations(model: Model) -> Iterator[tuple[str, int]]:
    """The generations that executors and this framework's newest backup have shown, by name."""
    for reports in (model.copies, model.reports):
        yield from ((task_id, report.generation) for task_id, report in reports.items())
    if (newest := installation(model).newest) is not None:
        yield newest.name, newest.generation
