"""Finds the gRPC method in the compressed headers of HTTP/2 requests (RFC 7541).

hpack's decoder is too slow to run for every request.  So nothing is decompressed here: a path
is compared with both encodings of the known paths.
"""

import re
from collections import deque

from hpack import Encoder

from etcdmesos.adapters.etcd_files.protobuf import decode_varint
from etcdmesos.adapters.proxy.methods import GRPC_KINDS, Kind

_INDEXED = 0x80
_ADDED_TO_TABLE = 0x40
_TABLE_SIZE = 0x20
_FIRST_DYNAMIC_INDEX = 62
_STATIC_PATH_INDEXES = (4, 5)
_MAX_ENTRIES = 128
"""etcd allows a table of 4096 bytes, and each entry takes at least 32."""
_DIGITS = re.compile(rb"[\x80-\xff]{0,4}[\x00-\x7f]")


def _encodings(text: bytes) -> tuple[bytes, bytes]:
    """Return a short `text` as a plain string and as a compressed one, each with its length."""
    compressed = Encoder().huffman_coder.encode(text)
    return bytes([len(text)]) + text, bytes([0x80 | len(compressed)]) + compressed


_PATH_NAMES = _encodings(b":path")
_KINDS = {encoded: kind for path, kind in GRPC_KINDS.items() for encoded in _encodings(path)}


class RequestHeaders:
    """Reads all header blocks that one client sends, in order."""

    def __init__(self) -> None:
        self._table = deque[Kind | None](maxlen=_MAX_ENTRIES)
        """The headers that the client can refer to, newest first.  Those that are no path are None.
        Evictions can be ignored, because they change no index."""

    def kind_of(self, block: bytes) -> Kind:
        """Return the kind of the request that has these headers."""
        try:
            return self._parse(block)
        except IndexError:
            return self.skip()

    def skip(self) -> Kind:
        """Pass over a block without reading it.  It may have changed all indexes."""
        self._table.clear()
        return Kind.OTHER

    def _parse(self, block: bytes) -> Kind:
        """Raises IndexError if the block is malformed."""
        found = None
        position = 0
        while position < len(block):
            first = block[position]
            if first & _INDEXED:
                if found and first != 0xFF:  # most headers take this shortcut
                    position += 1
                    continue
                index, position = _integer(block, position, 0x7F)
                kind = self._path_at(index)
            elif first & _ADDED_TO_TABLE:
                kind, position = self._literal(block, position, 0x3F)
                self._table.appendleft(kind)
            elif first & _TABLE_SIZE:
                kind, position = None, _integer(block, position, 0x1F)[1]
            else:
                kind, position = self._literal(block, position, 0x0F)
            found = found or kind
        return found or Kind.OTHER

    def _literal(self, block: bytes, position: int, mask: int) -> tuple[Kind | None, int]:
        """Read a header with a literal value.  Return its kind if it is a path, and its end."""
        index, position = _integer(block, position, mask)
        if index:
            is_path = self._path_at(index) is not None
        else:
            name, position = _string(block, position)
            is_path = name in _PATH_NAMES
        value, position = _string(block, position)
        return _KINDS.get(value, Kind.OTHER) if is_path else None, position

    def _path_at(self, index: int) -> Kind | None:
        """Return the kind of the path that has this index, or None if it is no known path."""
        if 0 <= index - _FIRST_DYNAMIC_INDEX < len(self._table):
            return self._table[index - _FIRST_DYNAMIC_INDEX]
        return Kind.OTHER if index in _STATIC_PATH_INDEXES else None


def _integer(block: bytes, position: int, mask: int) -> tuple[int, int]:
    """Return the number that begins in the bits `mask` of the byte at `position`, and its end."""
    if (value := block[position] & mask) < mask:
        return value, position + 1
    if not _DIGITS.match(block, position + 1):
        raise IndexError(position)
    rest, end = decode_varint(block, position + 1)
    return value + rest, end


def _string(block: bytes, position: int) -> tuple[bytes, int]:
    """Return the encoded string at `position`, including its length, and its end."""
    length, start = _integer(block, position, 0x7F)
    return block[position : start + length], start + length
