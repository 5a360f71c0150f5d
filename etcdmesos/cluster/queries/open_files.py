"""These queries find the members that are running out of connections for clients."""

from collections.abc import Iterator

from etcdmesos.cluster.queries.health import fresh_view
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model

WARNING_SHARE = 0.8


def open_file_warnings(model: Model, now: float) -> Iterator[tuple[str, Reason]]:
    """Yield the name of each member that is at or near its limit, and the warning."""
    for member in model.record.members:
        files = model.member_view(member.name).open_files
        if files is None or files.count < WARNING_SHARE * files.max_connections:
            continue
        if fresh_view(model, member, now) is not None:
            code = Code.OUT_OF_CONNECTIONS if files.exhausted else Code.MANY_OPEN_FILES
            yield (
                member.name,
                Reason(code, member=member.name, count=files.count, limit=files.max_connections),
            )


def members_out_of_connections(model: Model, now: float) -> list[str]:
    """Return the names of the members that serve only the clients that are already connected."""
    warnings = open_file_warnings(model, now)
    return [name for name, reason in warnings if reason.code is Code.OUT_OF_CONNECTIONS]
