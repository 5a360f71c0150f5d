"""A flag that has no effect on the cluster gets a message."""

import pytest

from etcdmesos.cluster.state.events import RecordLoaded
from etcdmesos.cluster.state.settings import TlsSettings
from etcdmesos.cluster.status.history import history_of
from etcdmesos.cluster.status.why import why
from tests.cluster import make
from tests.cluster.stage import Stage

ADOPT = "adopt=http://a:2379"
UNINSTALLED = """\
    given healthy
    operator uninstall
    tick 1
    state
    finished etcd-1 etcd-2 etcd-3"""
FORGET_FIRST = (
    "-adopt has no effect on this cluster: it was uninstalled, so first run etcd-mesos-ctl forget c"
)


@pytest.mark.parametrize(
    ("earlier", "warnings"),
    [
        (UNINSTALLED, [FORGET_FIRST]),
        ("given connected\noperator uninstall", [FORGET_FIRST]),
        ("given healthy", ["-adopt has no effect on this cluster: it is not new"]),
        ("given connected", []),
        ("given-outside a b c", []),
    ],
    ids=["uninstalled", "uninstalled while new", "running", "new", "being adopted"],
)
def test_a_warning_is_logged_if_the_adopt_flag_is_ignored(
    earlier: str, warnings: list[str]
) -> None:
    """The warning at start-up depends on the record that the previous scheduler stored."""
    stage = Stage()
    stage.play(earlier)
    assert stage.model is not None
    loaded = RecordLoaded(record=stage.model.record)
    stage.play(f"start {ADOPT}")
    step = make.CONTROLLER.step(stage.model, loaded, stage.now)
    entries = history_of(loaded, stage.model, step, stage.now)
    assert [entry.text for entry in entries if entry.warning] == warnings


def test_the_status_of_an_uninstalled_cluster_explains_why_the_adopt_flag_is_ignored() -> None:
    """The operator is waiting for an adoption that will never start."""
    stage = Stage()
    stage.play(f"""\
        {UNINSTALLED}
        outcome done tear
        start {ADOPT}
        record stored""")
    stage.play("framework-refused Framework has been removed")
    assert stage.model is not None
    assert FORGET_FIRST in why(stage.model, stage.now)


@pytest.mark.parametrize("optional", [False, True])
def test_the_status_says_that_an_adopted_plain_cluster_does_not_enforce_tls(optional: bool) -> None:
    """There is no warning with -tls-optional, because the operator then expects plain HTTP."""
    stage = Stage()
    tls = TlsSettings(lifetime=86400.0, optional=optional)
    stage.settings = make.settings(adopt=("http://a:2379",), tls=tls)
    stage.play("""\
        start
        record none
        subscribed fw-1
        state
        outside a b c
        tick 1""")
    assert stage.model is not None
    assert stage.model.record.members
    assert ("-ca-cert-file does not enforce TLS" in why(stage.model, stage.now)) is not optional
