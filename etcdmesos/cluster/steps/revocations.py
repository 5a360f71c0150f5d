"""The list of revoked certificates only grows, so any copy of it can be merged into the record.

Executors and backups have copies, which outlast a lost or outdated record.
"""

from collections.abc import Sequence

from etcdmesos.certificates.serials import MAX_REVOKED, revocable
from etcdmesos.cluster.state.model import Context


def add_revocations(context: Context, serials: Sequence[str] | None) -> Context:
    """Save those of the serial numbers that the record lacks."""
    known = context.model.record.revoked
    if not serials or serials == known or not context.model.may_change_record:
        return context
    added = sorted(revocable(serials).difference(known))[: MAX_REVOKED - len(known)]
    return context.update_record(revoked=(*known, *added)) if added else context
