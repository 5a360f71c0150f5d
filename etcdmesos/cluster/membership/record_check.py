"""A scheduler that has not seen a quorum checks its record before it restarts the members.

A record that was rolled back to before a reseed or restore lists the former members.  They could
form a quorum, and serve old data.  The master's state and the backups may prove such a record
outdated (`queries/stale_record.py`).
"""

from attrs import evolve

from etcdmesos.cluster.backups.schedule import plan_catalogue_read
from etcdmesos.cluster.queries.own_data import lacks_usable_quorum
from etcdmesos.cluster.state.commands import ReadCatalogue, ReadMasterState
from etcdmesos.cluster.state.model import Context, Model

TIMEOUT_SECONDS = 10.0
"""A slow master or backup target delays the restarts by at most this long."""


def start_stale_record_check(context: Context) -> Context:
    """Request the master's state and the list of backups, which may prove the record outdated.

    An outdated record lists former members, which would serve old data if they were restarted.  The
    requests are made once per Mesos subscription, and only if this scheduler has not seen a quorum.
    """
    model = context.model
    mesos = context.model.mesos
    test_write_committed = model.write_probe.committed_at is not None
    quorum_seen = test_write_committed or not lacks_usable_quorum(model, context.now)
    already_checked = mesos.record_check_until is not None
    if not already_checked and not quorum_seen:
        mesos = evolve(mesos, record_check_until=context.now + TIMEOUT_SECONDS)
        context = plan_catalogue_read(context.update(mesos=mesos))
        if mesos.master_state is None:
            context = context.ask(ReadMasterState(subscription=mesos.subscription_number))
    return context


def record_check_deadline(model: Model, now: float) -> float | None:
    """Return until when restarts wait for the master's state and the list of backups, or None.

    `start_stale_record_check` requests these, because they may show that the record is outdated.
    """
    until = model.mesos.record_check_until
    if until is None or now >= until:
        return None
    reads_state = model.mesos.master_state is None and model.under_way(ReadMasterState)
    reads_backups = model.backups.catalogue is None and model.under_way(ReadCatalogue)
    return until if reads_state or reads_backups else None
