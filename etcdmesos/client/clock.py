"""Reads a time on the scheduler's clock, because that clock dates the change log."""

from etcdmesos.adapters.moments import ParsedMoment
from etcdmesos.client.connection import Connection
from etcdmesos.client.errors import Refused
from etcdmesos.errors import BadUsage


def on_schedulers_clock(connection: Connection, at: ParsedMoment | None) -> ParsedMoment | None:
    """Return `at`, with the scheduler's present as the start of a relative time."""
    if at is None or not at.moment.time or at.typed is None:
        return at
    connection.get("status")  # each response has the scheduler's time
    try:
        return at.on_clock(connection.clock_offset)
    except ValueError as error:
        raise BadUsage(str(error)) from None


def moment_to_restore(
    connection: Connection, at: ParsedMoment | None, source: str = ""
) -> ParsedMoment | None:
    """Do as `on_schedulers_clock`, but raise Refused if `at` could mean either of two clocks."""
    # A URL may name another cluster's backups, whose log this scheduler does not write.
    if at and at.moment.time and at.typed and not at.is_relative and "://" not in source:
        for finding in connection.get("status").get("findings", ()):
            if finding["name"] == "clock":
                raise Refused(
                    f"{at.moment} is ambiguous, because {finding['text']}, or restore a revision "
                    "from etcd-mesos-ctl changes, or a relative time such as -10m"
                )
    return on_schedulers_clock(connection, at)
