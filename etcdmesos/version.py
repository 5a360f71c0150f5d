"""The version of etcd-mesos, as shown by -version, /stats, /metrics and backup manifests.

It is written here because the executables in bin/ contain only modules, and no package metadata.  A
test compares it with pyproject.toml.
"""

from __future__ import annotations

VERSION = "0.1.0"
