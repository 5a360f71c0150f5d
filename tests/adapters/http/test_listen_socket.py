"""A port can be reserved for a server that has yet to start."""

import socket

import pytest

from etcdmesos.adapters.http.listen_socket import listen, reserve_port


def test_a_reserved_port_is_never_free_before_its_server_listens():
    """After `shutdown`, the reservation no longer listens, but still keeps others from binding.

    Only `listen`, which sets SO_REUSEADDR, can then take the port.
    """
    with reserve_port("127.0.0.1", 0) as reservation:
        address = reservation.getsockname()
        reservation.shutdown(socket.SHUT_RD)
        with socket.socket() as other, pytest.raises(OSError, match="in use"):
            other.bind(address)
        with listen(*address) as server, socket.create_connection(address) as client:
            connection, peer = server.accept()
            connection.close()
            assert peer == client.getsockname()
