"""The in-memory state of leftovers: former members whose data is kept (`record.Leftover`)."""

from __future__ import annotations

import math

from attrs import frozen

from etcdmesos.protocol.orders import Report, Sending


@frozen(kw_only=True)
class LeftoverView:
    """What this scheduler has observed about the task of a leftover."""

    report: Report | None = None
    reported_at: float = -math.inf
    """When the report last changed."""
    sent_at: float | None = None
    """When the current command was last sent to the executor, or None if it never was."""
    unconfirmed_holds: int = 0
    """How many commands to stop etcd the executor has not confirmed."""
    ended_at: float = 0.0
    """When this scheduler saw the task exit."""
    reconcile_at: float = 0.0
    """When to ask Mesos for the task's state."""
    upload_at: float = 0.0
    """The earliest time for the next attempt to upload the leftover's snapshot."""
    failed_uploads: int = 0
    upload_failure: str = ""
    export: Sending = Sending.UNDER_WAY
    """The progress of copying the snapshot from the leftover's volume into its sandbox."""
