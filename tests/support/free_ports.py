"""Allocates ports for test servers, so that no two processes on this machine get the same port.

If a port were only checked, another test process could take it before its server listens.  So each
process reserves whole blocks, by binding a block's first port on an address that no server uses.
However the process exits, the block is free again, and no file is left.
"""

import atexit
import random
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

# Both ranges lie below the kernel's ephemeral ports.
_SINGLE_PORT_BLOCKS = range(15000, 20000, 100)
"""The first port of each block from which single ports are drawn."""
_AGENT_PORT_BLOCKS = range(20000, 31000, 1000)
"""The first port of each block that the agents of one Mesos offer.

31000 is left out, because a local cluster that runs beside the tests offers it.
"""


def free_port() -> int:
    """Return an unused port of 127.0.0.1, which no other caller gets."""
    return next(_free_ports)


@contextmanager
def block_of_ports() -> Iterator[int]:
    """Reserve 1,000 ports, and yield the first.  bench/ reserves its ports in the same way.

    Members get the ports that agents offer, so two runs on one machine must not offer the same.
    """
    for first in random.sample(_AGENT_PORT_BLOCKS, len(_AGENT_PORT_BLOCKS)):
        with socket.socket() as reservation:
            if _reserve_block(reservation, first) and not any(
                is_listening(f"127.0.0.{11 + n}", first + 100 * n) for n in range(10)
            ):
                yield first
                return
    raise AssertionError("no block of ports is free")


def _generate_free_ports() -> Iterator[int]:
    """Yield the free ports of one block after another.  Blocks stay reserved until exit."""
    with ExitStack() as reservations:
        for first in random.sample(_SINGLE_PORT_BLOCKS, len(_SINGLE_PORT_BLOCKS)):
            if _reserve_block(reservations.enter_context(socket.socket()), first):
                for port in range(first, first + _SINGLE_PORT_BLOCKS.step):
                    if _can_be_bound(port):
                        yield port
    raise AssertionError("no port is free")


_free_ports = _generate_free_ports()
atexit.register(_free_ports.close)


def _reserve_block(reservation: socket.socket, first: int) -> bool:
    """Try to reserve the block at `first` while `reservation` is open.

    Return whether it worked.
    """
    try:
        reservation.bind(("127.0.0.10", first))
    except OSError:
        return False
    return True


def _can_be_bound(port: int) -> bool:
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True


def is_listening(host: str, port: int) -> bool:
    """Return whether a server accepts connections at this address."""
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0
