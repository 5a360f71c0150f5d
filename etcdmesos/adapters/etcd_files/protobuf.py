"""Encodes and decodes the protobuf fields that etcd's messages need: numbers and byte strings."""

from __future__ import annotations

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
        """Raises StreamFailed."""
        self._numbers: dict[int, int] = {}
        self._texts: dict[int, list[bytes]] = {}
        at, size = 0, len(data)
        try:
            while at < size:
                key, value = data[at], data[at + 1]
                if (key | value) < 0x80:
                    at += 2
                elif key < 0x80:
                    value, at = varint(data, at + 1)
                else:
                    key, at = varint(data, at)
                    value, at = varint(data, at)
                if key & 7 == 0:
                    self._numbers[key >> 3] = value
                elif key & 7 == 2 and at + value <= size:
                    self._texts.setdefault(key >> 3, []).append(data[at : at + value])
                    at += value
                else:
                    raise IndexError
        except IndexError:
            raise StreamFailed("not an etcd response") from None

    def number(self, field: int) -> int:
        """As an unsigned number; 0 if it is missing."""
        return self._numbers.get(field, 0)

    def text(self, field: int) -> bytes:
        """Empty if it is missing."""
        return self._texts.get(field, [b""])[-1]

    def texts(self, field: int) -> Sequence[bytes]:
        """All values of a repeated field."""
        return self._texts.get(field, ())

    def parts(self, field: int) -> list[Message]:
        """The messages in a repeated field."""
        return [Message(data) for data in self.texts(field)]


def encoded(fields: Mapping[int, int | bytes]) -> bytes:
    """A message with these fields; no number is negative."""
    return b"".join(
        _as_varint(field << 3 | 2) + _as_varint(len(value)) + value
        if isinstance(value, bytes)
        else _as_varint(field << 3) + _as_varint(value)
        for field, value in fields.items()
    )


def _as_varint(number: int) -> bytes:
    return (
        bytes([number])
        if number < 0x80
        else bytes([number & 0x7F | 0x80]) + _as_varint(number >> 7)
    )


def varint(message: bytes | mmap, at: int) -> tuple[int, int]:
    """The number there and where it ends.  Raises IndexError."""
    number = shift = 0
    while True:
        byte = message[at]
        number |= (byte & 0x7F) << shift
        at, shift = at + 1, shift + 7
        if byte < 0x80:
            return number, at
