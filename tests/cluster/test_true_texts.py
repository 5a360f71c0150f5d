"""Incidents give their true cause, and a defragmentation reports true amounts."""

from __future__ import annotations

import re

import pytest

from tests.cluster.stage_history import StageWithHistory
from tests.cluster.test_scripts import opening

RESTARTING = "given healthy\nrunning etcd-2 sandbox=/b\nrestart etcd-2\nkilled etcd-2"


def events(story: str) -> list[dict]:
    stage = StageWithHistory()
    stage.play(story)
    return [entry.shown() for entry in stage.events.since(None)[0]]


@pytest.mark.parametrize(
    ("story", "cause"),
    [
        ("given healthy\nfailed etcd-2", r"etcd-2 on host-b is dead \(.*\)"),
        (opening("restore_of_a_closed_cluster", 1), "a planned move restored the backup of .*"),
        (opening("defrag", 1), r"etcd has raised NOSPACE for etcd-\d on host-\w"),
        (
            "given healthy size=1\ndefrag\ntick 2\netcd\ntick 30",
            "etcd-1 on host-a is being defragmented",
        ),
        (
            opening("defrag_large", 1) + "\nfailed etcd-3\ntick 20",
            r"etcd-3 on host-c is dead \(.*\); etcd-2 on host-b is being defragmented",
        ),
        (
            f"{RESTARTING}\nfailed etcd-3",
            r"etcd-3 on host-c is dead \(.*\); etcd-2 on host-b is being restarted as planned",
        ),
    ],
    ids=["failure", "move", "alarm", "defrag", "failure in a defrag", "failure in a restart"],
)
def test_the_cause_names_the_hosts_and_the_planned_work(story: str, cause: str) -> None:
    causes = [event["about"]["cause"] for event in events(story) if "cause" in event["about"]]
    assert re.fullmatch(cause, causes[-1]), causes


def test_a_database_that_grew_has_freed_nothing() -> None:
    steps = ("defrag", "defragmented etcd-2 120", "defragmented etcd-3 8", "defragmented etcd-1 1")
    story = "given healthy" + "".join(f"\n{step}\ntick 4" for step in steps)
    assert [event["text"] for event in events(story) if event["kind"] == "defrag"][1:] == [
        (
            "etcd-2 freed no space: its database grew from 8.0 MiB to 120.0 MiB, which includes "
            "any new writes"
        ),
        "etcd-3 freed 0.0 MiB: its database went from 8.0 MiB to 8.0 MiB",
        "etcd-1 freed 7.0 MiB: its database went from 8.0 MiB to 1.0 MiB",
        "defragmentation freed 7.0 MiB in total",
    ]
