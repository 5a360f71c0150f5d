"""A probe that fails because the scheduler is short of CPU time says nothing about the member."""

from typing import Any

import pytest

from etcdmesos.cluster.status import v1
from tests.cluster.stage import Stage

ALL_SERVE = "etcd etcd-1 etcd-2 etcd-3"
ALL_MISSED = f"{ALL_SERVE} starved=etcd-1,etcd-2,etcd-3"


def status_after(stage: Stage, story: str) -> dict[str, Any]:
    stage.play(story)
    assert stage.model is not None
    return v1.status(stage.model, stage.now)


@pytest.mark.parametrize(
    ("missed", "answer"),
    [
        ("etcd-1,etcd-2,etcd-3", "Cannot test writes"),
        ("etcd-2,etcd-3", "Clients can write"),
    ],
)
def test_a_starved_scheduler_reports_unknown_and_forecasts_no_reseed(
    missed: str, answer: str
) -> None:
    """The scheduler lacks the CPU time to read the responses of the `missed` members, for 320 s.

    That exceeds the reseed timeout of 240 s.  The state goes from healthy to unknown, never to
    down.
    """
    stage = Stage()
    stage.play(f"given healthy\n{ALL_SERVE} starved={missed}")
    statuses = [status_after(stage, f"tick {seconds}") for seconds in (*[1] * 20, 300)]
    assert {status["verdict"]["state"] for status in statuses} == {"healthy", "unknown"}
    assert not any("reseed" in str(status["next"]) for status in statuses)
    assert statuses[-1]["verdict"]["text"] == (
        f"{answer}: the scheduler is too short of CPU time to check the members."
    )
    assert status_after(stage, f"{ALL_SERVE}\ntick 6")["verdict"]["state"] == "healthy"


@pytest.mark.parametrize(
    "evidence",
    [
        "unreachable etcd-2 etcd-3",
        "failed etcd-2 etcd-3",
        "running etcd-2 etcd-3 healthy=false",
        "etcd\ntick 3",
    ],
    ids=["unreachable", "exited", "unhealthy", "probes fail without starvation"],
)
def test_a_starved_scheduler_reports_an_outage_once_it_has_evidence(evidence: str) -> None:
    """The scheduler lacks the CPU time to read any response, and then `evidence` arrives."""
    story = f"""\
        given healthy
        {ALL_MISSED}
        tick 30
        {evidence}"""
    assert status_after(Stage(), story)["verdict"]["state"] == "down"


def test_starvation_does_not_end_a_reported_outage() -> None:
    """All members refuse connections (a bare `etcd`), and then the scheduler is starved."""
    story = f"""\
        given healthy
        etcd
        tick 30
        {ALL_MISSED}
        tick 30"""
    assert status_after(Stage(), story)["verdict"]["state"] == "down"
