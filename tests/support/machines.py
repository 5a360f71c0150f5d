"""A machine that a test can switch off, without root.

It is a TCP relay to a server.  While it is off, a socket filter drops every packet that reaches it,
so connections get no answer, and the kernel acknowledges nothing on those that are open.
"""

import asyncio
import contextlib
import ctypes
import socket
import struct
import threading
from typing import Self

_SO_ATTACH_FILTER = 26
_DROP_ALL = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))
_ACCEPT_ALL = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0xFFFFFFFF))
"""Each is a BPF program of one instruction, which returns how many bytes of a packet to keep."""


class Machine:
    """Relays connections to `server` (host:port), while it is on.  A context manager."""

    def __init__(self, server: str = "", *, host: str = "127.0.0.1", port: int = 0) -> None:
        """A machine without a `server` is off from the start."""
        self.server = server
        self.delay = 0.0
        """The seconds before a new connection is relayed.  Its TCP handshake is not delayed."""
        self._listener = socket.create_server((host, port))
        self.port = self._listener.getsockname()[1]
        self.address = f"{host}:{self.port}"
        self._sockets = {self._listener}
        self._loop = asyncio.new_event_loop()
        self._relaying = asyncio.Event()
        self._closed = asyncio.Event()
        self._thread = threading.Thread(target=self._loop.run_until_complete, args=[self._run()])
        self._thread.start()
        self.switch_on() if server else self.switch_off()

    def switch_off(self) -> None:
        self.freeze()
        self._filter(_DROP_ALL)

    def freeze(self) -> None:
        """Stop relaying.  The kernel still accepts connections and acknowledges packets."""
        self._loop.call_soon_threadsafe(self._relaying.clear)

    def switch_on(self) -> None:
        self._filter(_ACCEPT_ALL)
        self._loop.call_soon_threadsafe(self._relaying.set)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._loop.call_soon_threadsafe(self._closed.set)
        self._thread.join()
        self._loop.close()

    def _filter(self, program: ctypes.Array[ctypes.c_char]) -> None:
        description = struct.pack("HP", 1, ctypes.addressof(program))
        for each in tuple(self._sockets):
            with contextlib.suppress(OSError):  # it is closed
                each.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, description)

    async def _run(self) -> None:
        with contextlib.closing(await asyncio.start_server(self._relay, sock=self._listener)):
            await self._closed.wait()
        while relays := asyncio.all_tasks() - {asyncio.current_task()}:
            for relay in relays:
                relay.cancel()
            await asyncio.wait(relays)

    async def _relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._sockets.add(writer.get_extra_info("socket"))
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.CancelledError):
            await asyncio.sleep(self.delay)
            await self._relaying.wait()
            from_server, to_server = await asyncio.open_connection(*self.server.split(":"))
            with contextlib.closing(to_server):
                await asyncio.gather(self._copy(reader, to_server), self._copy(from_server, writer))

    async def _copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Copy one direction.  A machine that is off does not pass on the end of it, either."""
        with contextlib.suppress(OSError):
            while (block := await reader.read(65536)) and await self._relaying.wait():
                writer.write(block)
        await self._relaying.wait()
        writer.close()
