"""Imports take most of the scheduler's start, so the slow ones overlap with other work."""

import subprocess
import sys

IMPORTED_LATER = {
    "botocore",
    "cryptography",
    "etcdmesos.adapters.admin",
    "etcdmesos.adapters.restore",
    "etcdmesos.cluster.controller",
    "grpc",
    "prometheus_client",
    "sqlite3",
    "yaml",
}


def test_the_scheduler_reads_its_flags_before_it_imports_slow_modules():
    """IMPORTED_LATER has slow packages such as grpc, botocore and cryptography."""
    command = [sys.executable, "-c", "import etcdmesos.cli.scheduler, sys; print(*sys.modules)"]
    modules = set(subprocess.check_output(command, text=True).split())
    assert "etcdmesos.daemons.scheduler" in modules
    assert not modules & IMPORTED_LATER
