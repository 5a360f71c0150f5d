"""The version of etcd-mesos, as shown by -version, /stats, /metrics and backup manifests.

Each build writes `_version.py`, by the rule in packaging/versioning.py.
"""

SERIES = "0.2"
"""The first two numbers of the version."""

try:
    from etcdmesos._version import VERSION
except ImportError:
    # This is a checkout that was never built, or the executor.  The executor's file must stay the
    # same from one version to the next, or every upgrade would need a rollout.
    VERSION = SERIES

__all__ = ["SERIES", "VERSION"]
