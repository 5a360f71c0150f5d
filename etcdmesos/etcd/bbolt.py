"""The layout of etcd's database file, a B+ tree of bbolt pages (`page.go` and `bucket.go` there).

Numbers are in the byte order of the machine that wrote them: little endian wherever Mesos runs.
"""

from __future__ import annotations

import struct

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
MAGIC, VERSION = 0xED0CDAED, 2
IS_BRANCH, IS_LEAF = 1, 2
DEEPEST = 64
"""More levels than a sound tree can have."""
