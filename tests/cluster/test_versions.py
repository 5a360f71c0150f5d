"""Which etcd versions may join a cluster, by etcd's upgrade guides.  No real etcd runs here."""

import pytest

from etcdmesos.cluster.queries.versions import backup_version_blocker, version_blocker
from tests.cluster import make
from tests.cluster.stage import Stage


@pytest.mark.parametrize(
    ("joining", "running", "cluster_version", "message"),
    [
        ("3.5.30", "3.5.30", "3.5.0", ""),
        ("3.5.16", "3.5.30", "3.5.0", ""),
        ("3.5.30", "3.4.23", "3.4.0", ""),
        ("3.7.0", "3.6.14", "3.6.0", ""),
        ("3.7.0", "3.6.10", "3.6.0", "runs 3.6.10; upgrade all members to 3.6.11 or newer first"),
        (
            "3.4.23",
            "3.5.30",
            "3.5.0",
            "too old for a cluster of version 3.5; start the scheduler with etcd 3.5",
        ),
        (
            "3.5.30",
            "3.6.14",
            "3.6.0",
            "too old for a cluster of version 3.6; start the scheduler with etcd 3.6",
        ),
        # `etcdctl downgrade enable 3.5`, and a cluster whose oldest member has just left.
        ("3.5.30", "3.6.14", "3.5.0", ""),
        ("3.4.23", "3.5.30", "3.4.0", ""),
        # A cluster that has not decided its version yet, and one that does not report it.
        ("3.5.30", "3.5.30", "3.0.0", ""),
        ("3.4.23", "3.5.30", "", "too old for a cluster of version 3.5"),
        ("3.6.14", "3.4.23", "3.4.0", "runs 3.4.23; start the scheduler with etcd 3.5 first"),
        ("3.7.0", "3.5.30", "3.5.0", "runs 3.5.30; start the scheduler with etcd 3.6 first"),
        ("4.0.0", "3.7.0", "3.7.0", "runs 3.7.0; start the scheduler with etcd 3.8 first"),
        ("3.6.14", "3.5.32", "3.5.0", ""),
        ("3.6.0", "3.5.31", "3.5.0", "runs 3.5.31; upgrade all members to 3.5.32 or newer first"),
        ("3.5.30", "3.5.25", "3.5.0", ""),
        ("", "3.5.30", "3.5.0", ""),
        ("3.5.30", "an etcd of our own", "3.5.0", ""),
    ],
)
def test_only_a_compatible_etcd_version_may_join(
    joining: str, running: str, cluster_version: str, message: str
) -> None:
    """`joining` is the scheduler's etcd, and an empty `message` means that it may join.

    etcd checks against the cluster version, and upgrades one minor version at a time.  `log`
    reports that a member's data does not block an upgrade.
    """
    stage = Stage()
    all_serve = (
        f"etcd etcd-1 etcd-2 etcd-3 runs={running.replace(' ', '-')} version={cluster_version}"
    )
    stage.play(f"given healthy {f'etcd={joining}' if joining else ''}\n{all_serve}\ntick 15")
    stage.play("log etcd-1\nlog etcd-2\nlog etcd-3")
    assert stage.model is not None
    blocker = version_blocker(stage.model)
    assert (blocker is not None) is bool(message)
    assert message in str(blocker)


@pytest.mark.parametrize(
    ("own_version", "backup_version", "accepted"),
    [
        ("3.5.30", "3.4.23", True),
        ("3.6.14", "3.4.23", True),
        ("3.5.1", "3.5.30", True),
        ("3.4.23", "3.5.30", False),
        ("3.4.23", "", True),
    ],
)
def test_a_backup_from_a_newer_minor_version_is_refused(
    own_version: str, backup_version: str, accepted: bool
) -> None:
    settings = make.settings(artifacts=make.artifacts(etcd_version=own_version))
    assert (
        backup_version_blocker(make.CONTROLLER.start(settings), "b", backup_version) is None
    ) is accepted
