"""Passes the snapshot of a former member on from its sandbox, for `etcd-mesos-ctl lost-writes`."""

from itertools import chain

from starlette.responses import Response, StreamingResponse

from etcdmesos.adapters.admin.posts import Refused
from etcdmesos.adapters.mesos.master_reading import Unreadable
from etcdmesos.adapters.mesos.sandbox_reading import Sandboxes
from etcdmesos.cluster.leftovers.export import snapshot_download_path
from etcdmesos.cluster.queries.leftovers import is_running, snapshot_of
from etcdmesos.cluster.state.model import Model
from etcdmesos.mesos.master_state import virtual_sandbox_path


def snapshot_response(sandboxes: Sandboxes, model: Model, member: str) -> Response:
    """Stream the snapshot of a leftover: the data that an agent keeps of a former member.

    This serves GET /v1/leftovers/snapshot.  Raises Refused.
    """
    leftover = model.record.leftover(member)
    if leftover is None or leftover.released:
        raise Refused(404, f"no agent keeps data of a former member {member[:80]!r}")
    snapshot = snapshot_of(model, leftover) if is_running(model, leftover) else None
    if snapshot is None:
        host = leftover.member.hostname
        raise Refused(409, f"{member} on {host} has not reported a snapshot yet: try again")
    sandbox = virtual_sandbox_path(model.record.framework_id, leftover.task.executor_id)
    blocks = sandboxes.download(
        leftover.task.agent_id, f"{sandbox}/{snapshot_download_path(model, leftover)}"
    )
    try:
        # Read a block now, while a failure can still be answered with an error status.
        first = next(blocks, b"")
    except Unreadable as error:
        where = f"{leftover.member.sandbox}/{snapshot.path} on {leftover.member.hostname}"
        raise Refused(502, f"{error}: try again, or copy {where} and give -snapshot") from None
    length = {"Content-Length": str(snapshot.size)}
    return StreamingResponse(chain([first], blocks), 200, length, "application/octet-stream")
