"""Estimates the memory in which etcd copies its database during a defragmentation."""

import re

BATCH_ENTRIES = 10_000
"""etcd copies this many revisions of keys in one transaction (defragLimit), whatever their size."""
COPIES = 2
"""bbolt holds a transaction's values, and also the pages that it makes of them."""
MAX_ENTRY_BYTES = 1536 * 1024
_GAUGE = re.compile(
    rb"^etcd_debugging_mvcc_(keys_total|current_revision|compact_revision) (\S+)$", re.MULTILINE
)


def memory_to_defragment(bytes_in_use: int, metrics: bytes) -> int:
    """Return about how many bytes it takes, or 0 if the text of /metrics does not show that."""
    gauges = {name: int(float(value)) for name, value in _GAUGE.findall(metrics)}
    if len(gauges) < 3:
        return 0
    history = gauges[b"current_revision"] - max(1, gauges[b"compact_revision"])
    entries = max(1, gauges[b"keys_total"], history)
    return COPIES * min(entries, BATCH_ENTRIES) * min(bytes_in_use // entries, MAX_ENTRY_BYTES)
