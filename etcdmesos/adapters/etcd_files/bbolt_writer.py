"""Writes a bbolt file without a free list, from entries that come in the order of their names.

Only one unfinished page per level of a tree is held in memory.
"""

from collections.abc import Iterable
from typing import BinaryIO

from etcdmesos.etcd import bbolt

_LEAF_BYTES = 32 * 1024
"""New leaves span several pages, which wastes less space on values of a few KiB.  bbolt splits a
leaf when it changes it."""
_CHILDREN_MIN = 2
"""bbolt panics when it deletes below a branch with fewer children than this."""


class Writer:
    """Writes a new bbolt file.  All methods raise OSError."""

    def __init__(self, file: BinaryIO, page_size: int, pages: int = bbolt.META_PAGES) -> None:
        """Write after the first `pages` pages of `file`, which the new trees may link to."""
        self.page_size = page_size
        self._file = file
        self._pages = pages
        # The root page of each finished bucket, by name.
        self._roots: dict[bytes, int] = {}
        file.seek(self._pages * page_size)

    def add_bucket(self, name: bytes, tree: Tree) -> None:
        """Finish `tree`, and make it the bucket of this name."""
        self._roots[name] = tree.finish()

    def add_entries(self, name: bytes, entries: Iterable[tuple[bytes, bytes]]) -> None:
        """Write a whole bucket."""
        tree = Tree(self)
        tree.extend(entries)
        self.add_bucket(name, tree)

    def finish(self) -> int:
        """Write the root bucket and the two meta pages, and return the file's size."""
        buckets = Tree(self, bbolt.IS_BUCKET)
        buckets.extend(
            (name, bbolt.BUCKET.pack(root, 0)) for name, root in sorted(self._roots.items())
        )
        root = buckets.finish()
        self._file.seek(0)
        for transaction in range(bbolt.META_PAGES):
            meta = bbolt.Meta(transaction, self.page_size, root, self._pages)
            self._file.write(bbolt.meta_page(meta))
        self._file.flush()
        return self._pages * self.page_size

    def add_page(self, kind: int, count: int, body: bytes) -> int:
        """Append a page, with as many overflow pages as it needs, and return its number."""
        number = self._pages
        size = bbolt.PAGE.size + len(body)
        overflow = (size - 1) // self.page_size
        padding = -size % self.page_size
        self._file.write(bbolt.PAGE.pack(number, kind, count, overflow) + body + bytes(padding))
        self._pages += 1 + overflow
        return number


class Tree:
    """The pages of one bucket.  Names must be added in ascending order."""

    def __init__(self, writer: Writer, flags: int = 0) -> None:
        """`flags` are set on each entry: IS_BUCKET in the root bucket, and otherwise none."""
        self._writer = writer
        self._flags = flags
        self._levels: list[list[tuple[bytes, int]]] = []
        """(First key, page number) of each page that has no parent yet, by level (0 is leaves)."""
        self._children_per_branch = 0
        """How many children fit a branch page.  It is 0 until `link` estimates it from a key."""

    def add_leaf(self, first_name: bytes, leaf: bytes) -> None:
        """Append a leaf page copied from another bbolt file.  `first_name` is its first key."""
        _, _, count, _ = bbolt.PAGE.unpack_from(leaf)
        page = self._writer.add_page(bbolt.IS_LEAF, count, leaf[bbolt.PAGE.size :])
        self.link(0, first_name, page)

    def extend(self, entries: Iterable[tuple[bytes, bytes]]) -> None:
        """Write the (name, value) `entries` to new leaf pages, filling each page in turn."""
        names_and_values: list[bytes] = []
        free_bytes = capacity = max(_LEAF_BYTES, self._writer.page_size) - bbolt.PAGE.size
        header_size = bbolt.LEAF.size
        for entry in entries:
            size = header_size + len(entry[0]) + len(entry[1])
            if size > free_bytes and names_and_values:
                self._write_leaf(names_and_values)
                names_and_values, free_bytes = [], capacity
            names_and_values += entry
            free_bytes -= size
        if names_and_values:
            self._write_leaf(names_and_values)

    def finish(self) -> int:
        """Write the remaining branches, and return the root page.

        Each of `_levels`, from the leaves up, has the pages without a parent yet.  The root is the
        page that remains alone on its level.  An empty tree is one empty leaf.
        """
        if not self._levels:
            return self._writer.add_page(bbolt.IS_LEAF, 0, b"")
        level = 0
        while len(self._levels[level]) > 1:
            self._write_branch(level, len(self._levels[level]))
            level += 1
        _, root_page = self._levels[level][0]
        return root_page

    def _write_leaf(self, names_and_values: list[bytes]) -> None:
        """Write one leaf page from a flat list in which names and values alternate."""
        body = bbolt.leaf_body(names_and_values, self._flags)
        page = self._writer.add_page(bbolt.IS_LEAF, len(names_and_values) // 2, body)
        self.link(level=0, first_name=names_and_values[0], page=page)

    def link(self, level: int, first_name: bytes, page: int) -> None:
        """Queue `page` for a parent, and write a branch once its `level` has enough pages."""
        if level == len(self._levels):
            self._levels.append([])
            # Assume that all keys are as long as this one.  Longer ones go to overflow pages.
            space = self._writer.page_size - bbolt.PAGE.size
            self._children_per_branch = max(
                _CHILDREN_MIN, space // (bbolt.BRANCH.size + len(first_name) + 1)
            )
        waiting = self._levels[level]
        waiting.append((first_name, page))
        # Some children are held back, so that the last branch of the level has enough.
        if len(waiting) >= self._children_per_branch + _CHILDREN_MIN:
            self._write_branch(level, self._children_per_branch)

    def _write_branch(self, level: int, count: int) -> None:
        """Write a branch page as the parent of the first `count` pages that wait at `level`."""
        children = self._levels[level][:count]
        del self._levels[level][:count]
        page = self._writer.add_page(bbolt.IS_BRANCH, count, bbolt.branch_body(children))
        first_name, _ = children[0]
        self.link(level + 1, first_name, page)
