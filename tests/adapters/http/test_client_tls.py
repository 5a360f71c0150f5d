"""A connection on which TLS cannot start is closed at once."""

import errno
import os
import socket
import ssl
import struct

import pytest

from etcdmesos.adapters.http.client_tls import wrap_in_tls
from etcdmesos.adapters.socket_state import has_peer_closed


@pytest.mark.parametrize("handshake", [False, True])
def test_a_connection_that_was_reset_before_tls_starts_is_closed(handshake):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()) as client,
    ):
        with listener.accept()[0] as server:
            server.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        assert has_peer_closed(client, wait_seconds=60)
        descriptor, identity = client.fileno(), os.fstat(client.fileno())

        # Holding the error keeps the garbage collector from closing the socket.
        with pytest.raises(ConnectionResetError) as raised:
            wrap_in_tls(client, context, "member", handshake=handshake)

        assert not is_open(descriptor, identity)
        assert raised.value.errno == errno.ECONNRESET


def is_open(descriptor, identity):
    """Compare the inode too, because another thread may have reused the number."""
    try:
        return os.path.samestat(os.fstat(descriptor), identity)
    except OSError:
        return False
