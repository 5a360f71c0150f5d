"""Traces in which a fault has lost the record, or rolled it back."""

from attrs import evolve

from etcdmesos.cluster.state.model import OperatorTask
from etcdmesos.cluster.state.record import Record
from etcdmesos.simulation import facts as f
from tests.simulation.oracles import make

REBUILT = evolve(make.SERVED, epoch=1001, generation=101, next_member=104)


def rebuilt(record: Record = REBUILT) -> tuple[f.Fact, ...]:
    """Return a trace in which process 2 replaces a rolled-back record with `record`."""
    step = make.stepped(process=2)
    outdated = evolve(make.model(make.SERVED), operator_task=OperatorTask(rebuild_requested=True))
    return (
        make.stored(make.SERVED),
        f.RecordReplaced(record=make.SERVED),
        evolve(step, before=outdated, step=evolve(step.step, save=record)),
        make.stored(record, process=2),
    )


CASES = {
    "rebuilt_records_fit_what_runs": (
        (make.etcd_started(4), *rebuilt()),
        (make.etcd_started(4), *rebuilt(evolve(REBUILT, next_member=4))),
        "would use the name of etcd-4 again",
    ),
}
