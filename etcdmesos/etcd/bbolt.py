"""The layout of etcd's database file, a B+ tree of bbolt pages (`page.go` and `bucket.go` there).

Numbers are in the byte order of the machine that wrote them: little endian wherever Mesos runs.
A page is passed around as its bytes, with its header and its overflow pages.
"""

import struct
from collections.abc import Iterator, Sequence
from itertools import accumulate
from operator import sub
from typing import NamedTuple

from etcdmesos.errors import EtcdMesosError

PAGE = struct.Struct("<QHHI")
"""Page number, kind, number of elements, number of overflow pages."""
META = struct.Struct("<IIII QQ QQQQ")
"""Magic number, version, page size, flags, root page, sequence, free list, size, transaction,
checksum."""
BRANCH = struct.Struct("<IIQ")
"""Offset of the key from this element, length of the key, child page."""
LEAF = struct.Struct("<IIII")
"""Flags, offset of the key from this element, length of the key, length of the value."""
BUCKET = struct.Struct("<QQ")
"""Root page (0 if the page follows inline), sequence."""
MAGIC = 0xED0CDAED
VERSION = 2
# The kinds of page.
IS_BRANCH = 1
IS_LEAF = 2
IS_META = 4
IS_BUCKET = 1
"""The flag of a leaf's element whose value is a bucket."""
MAX_TREE_DEPTH = 64
"""No valid tree has this many levels."""
META_PAGES = 2
META_BYTES = PAGE.size + META.size
_NO_FREE_LIST = 2**64 - 1
"""With this value as the free list's page, bbolt treats every unreachable page as free."""
_PAGE_SIZES = frozenset(2**n for n in range(10, 17))


class NotReadable(EtcdMesosError):
    """The file is not an etcd snapshot, or it is damaged."""


def damaged_file_error(what: str) -> NotReadable:
    """Return the error for a damaged file.  `what` describes the damage."""
    return NotReadable(f"the file is damaged: {what}")


class Meta(NamedTuple):
    """The content of a meta page, which describes a committed transaction."""

    transaction: int
    page_size: int
    root: int
    """The page of the bucket that holds all buckets."""
    pages: int


def read_meta(page: bytes) -> Meta:
    """Parse and validate a meta page.  Raises NotReadable."""
    fields = page[PAGE.size : META_BYTES].ljust(META.size, b"\0")
    magic, version, page_size, _, root, _, _, pages, transaction, checksum = META.unpack(fields)
    if magic != MAGIC:
        raise NotReadable("the file is not an etcd snapshot")
    if version != VERSION:
        raise NotReadable(f"the file has an unknown format, version {version}")
    if checksum != _checksum(fields) or page_size not in _PAGE_SIZES:
        raise damaged_file_error("a meta page is invalid")
    return Meta(transaction, page_size, root, pages)


def meta_page(meta: Meta) -> bytes:
    """Encode `meta` as a page.  Even transactions go on page 0, and odd ones on page 1."""
    transaction, page_size, root, pages = meta
    flags = sequence = 0
    fields = (MAGIC, VERSION, page_size, flags, root, sequence, _NO_FREE_LIST, pages, transaction)
    checksum = _checksum(META.pack(*fields, 0))  # the checksum does not cover its own field
    page_number = transaction % META_PAGES
    header = PAGE.pack(page_number, IS_META, 0, 0)  # no elements, and no overflow pages
    return (header + META.pack(*fields, checksum)).ljust(page_size, b"\0")


def _checksum(fields: bytes) -> int:
    """Return the FNV-1a hash of a meta page's fields, without the last 8 bytes (the checksum)."""
    checksum = 0xCBF29CE484222325
    for byte in fields[:-8]:
        checksum = (checksum ^ byte) * 0x100000001B3 % 2**64
    return checksum


def children(branch: bytes) -> list[int]:
    """Return the page numbers of a branch page's children.  Raises NotReadable."""
    return [child for _, _, child in BRANCH.iter_unpack(_element_table(branch))]


def elements(leaf: bytes) -> Iterator[tuple[bytes, bytes, int]]:
    """Yield (name, value, offset of the value) for each entry of a leaf.  Raises NotReadable."""
    element_offset = PAGE.size
    for _, name_distance, name_size, value_size in LEAF.iter_unpack(_element_table(leaf)):
        value_offset = element_offset + name_distance + name_size
        if value_offset + value_size > len(leaf) or not name_size:
            raise damaged_file_error("an entry does not fit its page")
        yield (
            leaf[element_offset + name_distance : value_offset],
            leaf[value_offset : value_offset + value_size],
            value_offset,
        )
        element_offset += LEAF.size


def first_and_last_name(leaf: bytes) -> tuple[bytes, bytes]:
    """Return the first and the last bbolt key of a non-empty leaf page.  Raises NotReadable."""
    _, _, element_count, _ = PAGE.unpack_from(leaf)
    last_element_offset = PAGE.size + (element_count - 1) * LEAF.size
    if last_element_offset + LEAF.size > len(leaf):
        raise damaged_file_error("a page has too many entries")
    # An element stores the distance from itself to its name.
    _, first_distance, first_size, _ = LEAF.unpack_from(leaf, PAGE.size)
    _, last_distance, last_size, value_size = LEAF.unpack_from(leaf, last_element_offset)
    first_offset = first_distance + PAGE.size
    last_offset = last_distance + last_element_offset
    overruns_page = last_offset + last_size + value_size > len(leaf)
    has_empty_name = not (first_size and last_size)
    if overruns_page or first_offset > last_offset or has_empty_name:
        raise damaged_file_error("an entry does not fit its page")
    first_name = leaf[first_offset : first_offset + first_size]
    last_name = leaf[last_offset : last_offset + last_size]
    return first_name, last_name


def _element_table(page: bytes) -> bytes:
    """Return the table of elements of a branch or leaf page.  Raises NotReadable.

    The elements of both kinds of page have the same size.
    """
    _, _, element_count, _ = PAGE.unpack_from(page)
    end = PAGE.size + element_count * LEAF.size
    if end > len(page):
        raise damaged_file_error("a page has too many entries")
    return page[PAGE.size : end]


def leaf_body(parts: Sequence[bytes], flags: int = 0) -> bytes:
    """Encode a leaf page without its header.  `parts` alternates between names and values.

    A table comes first, and then all `parts`.  The table has four numbers for each entry: the
    flags, the distance from this element to the name, the size of the name, and the size of the
    value.
    """
    sizes = list(map(len, parts))
    entry_count = len(parts) // 2
    table_size = entry_count * LEAF.size
    element_offsets = range(0, table_size, LEAF.size)
    part_offsets = list(accumulate(sizes, initial=table_size))[:-1]
    name_offsets = part_offsets[::2]
    # Fill the table of LEAF elements by column, because a loop over them takes twice as long.
    table = [flags, 0, 0, 0] * entry_count
    table[1::4] = map(sub, name_offsets, element_offsets, strict=False)  # distances to the names
    table[2::4] = sizes[::2]  # sizes of the names
    table[3::4] = sizes[1::2]  # sizes of the values
    return struct.pack(f"<{len(table)}I", *table) + b"".join(parts)


def branch_body(entries: Sequence[tuple[bytes, int]]) -> bytes:
    """Encode a branch page without its header, from each child's first name and page number."""
    table = []
    offset = len(entries) * BRANCH.size
    for name, child in entries:
        table.append(BRANCH.pack(offset, len(name), child))
        # An offset is relative to its own element, and the next element is that much further on.
        offset += len(name) - BRANCH.size
    return b"".join(table + [name for name, _ in entries])
