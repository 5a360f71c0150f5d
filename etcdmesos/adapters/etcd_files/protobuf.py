"""Encodes and decodes the protobuf fields that etcd's messages need: numbers and byte strings."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from etcdmesos.errors import EtcdMesosError

if TYPE_CHECKING:
    from mmap import mmap


class StreamFailed(EtcdMesosError):
    """A message cannot be decoded, or the gRPC stream that carries it failed."""


class Message:
    """The fields of one message, by their numbers in rpc.proto."""

    def __init__(self, data: bytes) -> None:
        """Decode `data`.  Raises StreamFailed if it is malformed."""
        self._numbers: dict[int, int] = {}
        self._byte_strings: dict[int, list[bytes]] = {}
        offset = 0
        size = len(data)
        try:
            while offset < size:
                tag, value = data[offset], data[offset + 1]
                if (tag | value) < 0x80:  # fast path: both varints have one byte
                    offset += 2
                elif tag < 0x80:
                    value, offset = decode_varint(data, offset + 1)
                else:
                    tag, offset = decode_varint(data, offset)
                    value, offset = decode_varint(data, offset)
                # The tag's low three bits are the wire type: 0 is a number, and 2 is a byte string
                # whose length is `value`.  The other bits are the field number.
                if tag & 7 == 0:
                    self._numbers[tag >> 3] = value
                elif tag & 7 == 2 and offset + value <= size:
                    self._byte_strings.setdefault(tag >> 3, []).append(
                        data[offset : offset + value]
                    )
                    offset += value
                else:
                    raise IndexError
        except IndexError:
            raise StreamFailed("not an etcd response") from None

    def get_int(self, field: int) -> int:
        """Return an integer field as an unsigned number, or 0 if it is missing."""
        return self._numbers.get(field, 0)

    def get_bytes(self, field: int) -> bytes:
        """Return the bytes of a string, bytes or message field, or b"" if it is missing."""
        return self._byte_strings.get(field, [b""])[-1]

    def get_repeated(self, field: int) -> Sequence[bytes]:
        """Return the bytes of each value of a repeated field."""
        return self._byte_strings.get(field, ())

    def get_messages(self, field: int) -> list[Message]:
        """Decode the messages in a repeated field."""
        return [Message(data) for data in self.get_repeated(field)]


def encode_message(fields: Mapping[int, int | bytes]) -> bytes:
    """Encode a message from its values by field number.  No value may be negative."""
    # A tag is the field number, then three bits of wire type: 2 for bytes, and 0 for a number.
    return b"".join(
        _encode_varint(field << 3 | 2) + _encode_varint(len(value)) + value
        if isinstance(value, bytes)
        else _encode_varint(field << 3) + _encode_varint(value)
        for field, value in fields.items()
    )


def _encode_varint(number: int) -> bytes:
    """Encode a protobuf varint: seven bits per byte, with the top bit set if more bytes follow."""
    if number < 0x80:
        return bytes([number])
    return bytes([number & 0x7F | 0x80]) + _encode_varint(number >> 7)


def decode_varint(message: bytes | mmap, offset: int) -> tuple[int, int]:
    """Decode the varint at `offset`, and return it with the offset after it.  Raises IndexError."""
    number = shift = 0
    while True:
        byte = message[offset]
        number |= (byte & 0x7F) << shift
        offset, shift = offset + 1, shift + 7
        if byte < 0x80:
            return number, offset
