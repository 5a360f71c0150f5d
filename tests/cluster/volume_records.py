"""Records, models and disks of a cluster whose members have persistent volumes."""

from attrs import evolve

from etcdmesos.cluster.state.model import MesosLink, Model, StoreLink
from etcdmesos.cluster.state.record import Record
from etcdmesos.mesos.resources import Resource
from tests.cluster import make

MEMBERS = [
    make.member(n, agent, volume_size=512.0, sandbox="/s") for n, agent in enumerate("abc", 1)
]


def record_with_members(*members: int, **changes: object) -> Record:
    """Return a record with the MEMBERS that have these numbers."""
    kept = [member for member in MEMBERS if member.number in members]
    return make.record(*kept, framework_id="fw", served=True, generation=1, **changes)


def subscribed_model(record: Record, **changes: object) -> Model:
    """Return the model of a subscribed scheduler that has loaded `record`."""
    model = make.CONTROLLER.start(make.settings())
    links = {"store": StoreLink(loaded=True), "mesos": MesosLink(subscribed=True)}
    return evolve(model, record=record, **{**links, **changes})


def separate_disk(kind: str, root: str, size: float = 512.0, **disk_info: object) -> Resource:
    """Return an unreserved disk of the `kind` "path" or "mount", in the folder `root`."""
    source = {"type": kind.upper(), kind: {"root": root}}
    tags = {**make.UNRESERVED_TAGS, "disk": {"source": source, **disk_info}}
    return Resource(name="disk", amount=size, tags=tags)
