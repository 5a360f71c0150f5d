"""Adds TLS to a client's connection, and leaves no socket open if that fails."""

import socket
import ssl
import traceback


def wrap_in_tls(
    connection: socket.socket, context: ssl.SSLContext, host: str | None, *, handshake: bool
) -> ssl.SSLSocket:
    """Return a TLS socket that takes over `connection` to `host`.  Raises OSError."""
    try:
        return context.wrap_socket(
            connection, server_hostname=host, do_handshake_on_connect=handshake
        )
    except OSError as error:
        # If the server has already reset the connection, Debian 12's Python leaves the new socket
        # open (CPython's gh-113280).  Only the traceback refers to it.
        for frame, _ in list(traceback.walk_tb(error.__traceback__))[1:]:
            if isinstance(abandoned := frame.f_locals.get("self"), ssl.SSLSocket):
                abandoned.close()
        raise
