"""The zstd format, for streams of blocks.  Memory use is constant.  Executors use this module."""

import itertools
from collections.abc import Iterable, Iterator
from compression import zstd

from etcdmesos.adapters.http.client import BLOCK_BYTES
from etcdmesos.errors import EtcdMesosError

MAGIC = b"\x28\xb5\x2f\xfd"
"""The first bytes of a compressed file.  No snapshot and no segment begins with them."""
LEVEL = 1
"""Level 3 saves 4 % more, for over twice the CPU time."""
_DAMAGED = "is damaged: it cannot be decompressed"


class Undecodable(EtcdMesosError):
    """A stored file was changed or cut short.  The message follows the file's name."""


def starts_with(blocks: Iterator[bytes], magic: bytes) -> tuple[bool, Iterator[bytes]]:
    """Return whether a stream begins with `magic`, and the whole stream."""
    start = b""
    while len(start) < len(magic) and (block := next(blocks, b"")):
        start += block
    return start.startswith(magic), itertools.chain([start], blocks)


def compress(blocks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield `blocks` as one zstd frame.  If they raise an error, the frame stays incomplete."""
    compressor = zstd.ZstdCompressor(LEVEL)
    yield from filter(None, map(compressor.compress, blocks))
    yield compressor.flush()


def decompress_if_compressed(blocks: Iterator[bytes], max_bytes: float) -> Iterator[bytes]:
    """Yield `blocks`, unpacked if they are compressed.  Raises Undecodable beyond `max_bytes`."""
    is_compressed, blocks = starts_with(blocks, MAGIC)
    size = 0
    for block in filter(None, _decompress(blocks) if is_compressed else blocks):
        if (size := size + len(block)) > max_bytes:
            raise Undecodable(f"is damaged: it has more than {max_bytes} bytes")
        yield block


def _decompress(blocks: Iterator[bytes]) -> Iterator[bytes]:
    unpacker = Unpacker()
    for block in blocks:
        yield from unpacker.feed(block)
    if not unpacker.is_complete:
        raise Undecodable(_DAMAGED)


class Unpacker:
    """Unpacks one frame, for a caller that also needs the compressed blocks."""

    def __init__(self) -> None:
        self._zstd = zstd.ZstdDecompressor()

    def feed(self, block: bytes) -> Iterator[bytes]:
        """Yield what the next compressed block adds, in small pieces.  Raises Undecodable."""
        try:
            while block or not (self._zstd.needs_input or self._zstd.eof):
                yield self._zstd.decompress(block, BLOCK_BYTES)
                block = b""
        except zstd.ZstdError, EOFError:  # EOFError: there is more after the frame
            raise Undecodable(_DAMAGED) from None

    @property
    def is_complete(self) -> bool:
        return self._zstd.eof and not self._zstd.unused_data
