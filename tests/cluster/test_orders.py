"""How the history tells of orders: each script's, from the answer to the end."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest

from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.adapters.admin.step_log import happenings
from etcdmesos.cluster.status.entry import HistoryKind
from etcdmesos.statemachine.step import Event
from tests.cluster import make
from tests.cluster.stage import Stage
from tests.cluster.test_scripts import SCRIPTS, blocks

MORNING = datetime(1970, 1, 1, tzinfo=UTC)


class ToldStage(Stage):
    """Notes what happens, as schedulers do."""

    def __init__(self) -> None:
        super().__init__()
        self.events = EventLog()

    def feed(self, event: Event, said: str = "", quiet: bool = False) -> None:
        if self.model is not None and not self.ended:
            before, at = self.model, MORNING + timedelta(seconds=self.now)
            step = make.CONTROLLER.step(before, event, self.now)
            for happening in happenings(self.events, event, before, step, self.now):
                self.events.add(happening, self.now, at)
        super().feed(event, said, quiet)


def told(script: str) -> list[str]:
    """The lines about orders."""
    (path,) = (path for path in SCRIPTS if path.stem == script)
    stage = ToldStage()
    for head, expected in blocks(path.read_text(encoding="utf-8")):
        if expected is not None:
            stage.play("\n".join(line for line in head.splitlines() if not line.startswith("#")))
    found = [entry.happening for entry in stage.events.since(None)[0]]
    return [one.text for one in found if one.kind is HistoryKind.ORDER]


@pytest.mark.parametrize(
    ("script", "how"),
    [
        ("backup_before_removal_failing", "backup: it failed: etcd-2: the target refuses it"),
        ("defrag", "defrag: defragmentation freed 21.0 MiB in total"),
        ("move_leader", "move-leader: etcd-2 is the leader"),
        ("move_leader", "move-leader (member etcd-1): etcd did not transfer leadership"),
        (
            "operator_uninstall_while_bootstrapping",
            "uninstall (cluster c): Mesos has removed the framework",
        ),
        ("pause", "pause (seconds 3600): the scheduler has resumed"),
        ("replace_leader", "replace (member etcd-1): etcd-1 will not be replaced"),
        ("replace_leader", "replace (member etcd-1): etcd-1 has been replaced"),
        ("reseed_only_a_learner", "reseed: it was abandoned"),
        ("resize_smaller", "resize (size 3): there are 3 members"),
        ("restart_leader", "restart (member etcd-1): etcd-1 is serving again"),
        ("restore_lost", "restore: 1970-01-01T00:00:07Z: restored from "),
        ("restore_damaged", "restore: it was abandoned: "),
        ("set_back_fails", "restore (over_living): it was abandoned: no candidate was left"),
        (
            "set_back_takeover",
            "restore (over_living): the result is unknown, because the scheduler",
        ),
        ("set_back_takeover", "restore (over_living): 1970-01-01T00:00:08Z: restored from "),
        ("rollout", "rollout start: all members match the flags"),
        ("rollout_given_up", "rollout start: stopped: etcd-2 is dead"),
        ("rollout_undone", "rollout undo: all members were rolled back"),
    ],
)
def test_how_an_order_ended_is_told(script: str, how: str) -> None:
    """Once, and after the order itself."""
    what, _, end = how.partition(": ")
    lines = told(script)
    (at,) = (
        number
        for number, line in enumerate(lines)
        if line.startswith(f"{what}, requested by the operator, has ended: {end}")
    )
    assert any(line.startswith(f"the operator requested {what}: ") for line in lines[:at])


def test_what_was_refused_is_told_with_the_reason() -> None:
    """And has no end."""
    refused = told("operator_forget")[0]
    assert refused.startswith(
        "the operator requested forget (cluster c), which was refused: Mesos has"
    )
