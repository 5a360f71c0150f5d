"""Takes sockets from systemd and reports readiness, as in sd_listen_fds(3) and sd_notify(3)."""

import os
import socket
from collections.abc import Callable
from functools import partial

from etcdmesos.errors import BadUsage
from etcdmesos.loggers import get_logger

log = get_logger(__name__)

_SEND_TIMEOUT_SECONDS = 2.0
_FIRST_DESCRIPTOR = 3


def take_sockets() -> list[socket.socket]:
    """Return the sockets that systemd has passed to this process.  Raises BadUsage."""
    if os.environ.pop("LISTEN_PID", "") != str(os.getpid()):
        return []
    count = os.environ.pop("LISTEN_FDS", "0")
    try:
        return [socket.socket(fileno=_FIRST_DESCRIPTOR + index) for index in range(int(count))]
    except OSError, ValueError:
        raise BadUsage(
            f"LISTEN_FDS={count} is not the number of passed sockets: correct the socket unit"
        ) from None


def take_notifier() -> Callable[[], None] | None:
    """Return a function that sends READY=1, or None if no supervisor expects it.

    NOTIFY_SOCKET is removed from the environment, or each etcd that we start would send READY=1.
    """
    address = os.environ.pop("NOTIFY_SOCKET", "")
    return partial(_send_ready, address) if address else None


def _send_ready(address: str) -> None:
    """Tell systemd at the Unix socket `address` that the service is ready.  Only log a failure."""
    is_abstract = address.startswith("@")
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
            sender.settimeout(_SEND_TIMEOUT_SECONDS)
            sender.sendto(b"READY=1", f"\0{address[1:]}" if is_abstract else address)
    except OSError as error:
        log.warning(
            "cannot notify systemd: check NOTIFY_SOCKET",
            extra={"socket": address, "why": error.strerror or str(error)},
        )
