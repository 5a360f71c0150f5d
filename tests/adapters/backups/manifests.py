"""Builds the manifest of a snapshot that a test uploads."""

import hashlib

from etcdmesos.backups.manifest import Manifest, origin_of
from tests.adapters.backups.places import CLUSTER

ORIGIN = origin_of("framework")
NOW = 1_795_000_000.0


def manifest_for(name: str, sent: bytes, **changes: object) -> Manifest:
    fields = {
        "name": name,
        "cluster": CLUSTER,
        "cluster_id": "0" * 16,
        "generation": 1,
        "member": "etcd-1",
        "taken_at": NOW,
        "revision": 7,
        "term": 2,
        "etcd_version": "3.5.30",
        "size": len(sent),
        "sha256": hashlib.sha256(sent).hexdigest(),
        "tool": "test",
    }
    return Manifest(**{**fields, **changes})  # type: ignore[arg-type]
