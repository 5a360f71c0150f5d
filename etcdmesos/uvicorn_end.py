"""Disconnects a uvicorn server's clients, some of which its own shutdown may leave waiting."""

import asyncio

import uvicorn


async def stop_accepting(server: uvicorn.Server) -> None:
    """Stop accepting connections, and wait until uvicorn knows those that were just accepted.

    asyncio creates the protocol for an accepted connection one iteration of the loop later, and
    fails if the server was closed in between.  The connection is then never closed, and its client
    waits forever.
    """
    loop = asyncio.get_running_loop()
    for asyncio_server in server.servers:
        for listening_socket in asyncio_server.sockets:
            loop.remove_reader(listening_socket.fileno())
    await asyncio.sleep(0)  # asyncio creates the transport
    await asyncio.sleep(0)  # asyncio passes the transport to the protocol


def abort_connections(server: uvicorn.Server) -> None:
    """Abort all connections.  To the application, it looks as if its clients had disconnected."""
    for connection in list(server.server_state.connections):
        # uvicorn has no API for this, but its protocols keep their transport in this attribute.
        transport = connection.transport
        if isinstance(transport, asyncio.WriteTransport):
            transport.abort()
