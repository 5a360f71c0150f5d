"""The TLS of the HTTP server's connections, on a port for HTTPS or for both HTTP and HTTPS."""

import asyncio
import ssl
from asyncio.sslproto import SSLProtocol

_TLS_HANDSHAKE = 0x16
"""The first byte of TLS.  No HTTP method starts with it."""


class TlsProtocol(SSLProtocol):
    """asyncio's TLS for one client, with a smaller buffer than the rest of the process uses."""

    max_size = 32 * 1024
    """The size of the buffer that every connection allocates at once.

    With asyncio's 256 KiB, idle clients would use hundreds of megabytes.  Requests are short, and a
    TLS record has 16 KiB.
    """

    def __init__(self, http: asyncio.Protocol, tls: ssl.SSLContext) -> None:
        super().__init__(asyncio.get_running_loop(), http, tls, None, server_side=True)  # type: ignore[arg-type]


class ProtocolSniffer(asyncio.Protocol):
    """Chooses HTTP or TLS by the first byte.  The listener aborts a client that sends nothing."""

    def __init__(self, http: asyncio.Protocol, tls: ssl.SSLContext) -> None:
        self._http = http
        self._tls = tls

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        """Switch to plain HTTP or to TLS by the client's first byte, and pass `data` on."""
        if data[0] != _TLS_HANDSHAKE:
            self._switch_protocol(self._http)
            self._http.data_received(data)
            return
        secure = TlsProtocol(self._http, self._tls)
        self._switch_protocol(secure)
        while data:
            buffer = secure.get_buffer(len(data))
            count = min(len(buffer), len(data))
            buffer[:count], data = data[:count], data[count:]
            secure.buffer_updated(count)

    def _switch_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._transport.set_protocol(protocol)
        protocol.connection_made(self._transport)
