"""After a takeover at another address, planned work waits for the proxies, but no repair does."""

import pytest
from attrs import evolve

from etcdmesos.cluster.membership.notice import DISCOVERY_SECONDS, notice_ends_at
from tests.cluster.setups import ALL_SERVE, stage_after
from tests.cluster.stage import Stage

USUAL_NOTICE = 5.0


def after_takeover_elsewhere() -> Stage:
    stage = stage_after(
        f"given healthy drain_seconds={USUAL_NOTICE}",
        "running etcd-2 sandbox=/2",
        "start",
        "record stored",
        "subscribed fw-1 http://s2",
        "running etcd-1 etcd-2 etcd-3",
        "tick 3",
    )
    assert notice_seconds(stage) == pytest.approx(DISCOVERY_SECONDS - 3)
    return stage


def notice_seconds(stage: Stage) -> float:
    return notice_ends_at(stage.model, stage.now) - stage.now


@pytest.mark.parametrize(
    "fault",
    [
        "failed etcd-2",
        "etcd etcd-1 etcd-3\ntick 10",
        f"{ALL_SERVE} leaderless=etcd-2\ntick 10",
        "resize 4",
        f"{ALL_SERVE} nospace=etcd-2\ntick 3",
        f"{ALL_SERVE} fsync-etcd-2=2000\ntick 35",
    ],
    ids=["exited", "silent", "leaderless", "missing", "alarm", "slow"],
)
def test_a_fault_shortens_the_notice(fault: str) -> None:
    stage = after_takeover_elsewhere()
    stage.play(fault)
    assert notice_seconds(stage) == pytest.approx(USUAL_NOTICE)


def test_a_corrupt_member_shortens_the_notice() -> None:
    stage = after_takeover_elsewhere()
    record = stage.model.record
    corrupt = evolve(record.members[1], corrupt=True)
    stage.model = evolve(stage.model, record=record.with_member(corrupt))
    assert notice_seconds(stage) == pytest.approx(USUAL_NOTICE)
