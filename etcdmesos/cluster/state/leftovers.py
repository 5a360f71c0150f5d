"""TODO."""

from __future__ import annotations

from attrs import frozen

from etcdmesos.protocol.orders import Report, Sending


@frozen(kw_only=True)
class LeftoverView:
    """What this scheduler has observed about the task of a leftover."""

    report: Report | None = None
    sent_at: float | None = None
    """When the present order was last sent; None if it never was."""
    holds: int = 0
    """How many orders to stop etcd it has not confirmed."""
    ended_at: float = 0.0
    ask_at: float = 0.0
    """When to ask Mesos for the task's state (again)."""
    upload_at: float = 0.0
    failed_uploads: int = 0
    upload_failure: str = ""
    export: Sending = Sending.UNDER_WAY
    """The state of the copy of its snapshot from its volume into its sandbox."""
