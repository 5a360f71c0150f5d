"""Messages give the true cause and amounts, and advice that works."""

import re

import pytest

from etcdmesos.cluster.status.verdict import verdict
from etcdmesos.cluster.status.why import why
from tests.cluster.setups import model_and_time_after
from tests.cluster.stage_history import StageWithHistory
from tests.cluster.story_files import opening_directives

RESTARTING = """\
    given healthy
    running etcd-2 sandbox=/b
    restart etcd-2
    killed etcd-2"""


def events_after(story: str) -> list[dict]:
    stage = StageWithHistory()
    stage.play(story)
    return [entry.to_v1_json() for entry in stage.events.since(None)[0]]


@pytest.mark.parametrize(
    ("story", "cause"),
    [
        ("given healthy\nfailed etcd-2", r"etcd-2 on host-b is dead \(.*\)"),
        (
            opening_directives("restore_of_a_closed_cluster", 1),
            "a planned move restored the backup of .*",
        ),
        (opening_directives("defrag", 1), r"etcd has raised NOSPACE for etcd-\d on host-\w"),
        (
            """\
            given healthy size=1
            defrag
            tick 2
            etcd
            tick 30""",
            "etcd-1 on host-a is being defragmented",
        ),
        (
            opening_directives("defrag_large", 1) + "\nfailed etcd-3\ntick 20",
            r"etcd-3 on host-c is dead \(.*\); etcd-2 on host-b is being defragmented",
        ),
        (
            f"{RESTARTING}\nfailed etcd-3",
            r"etcd-3 on host-c is dead \(.*\); etcd-2 on host-b is being restarted as planned",
        ),
    ],
    ids=["failure", "move", "alarm", "defrag", "failure in a defrag", "failure in a restart"],
)
def test_the_cause_of_an_incident_names_the_hosts_and_any_planned_operation(
    story: str, cause: str
) -> None:
    """`cause` is a pattern for the cause in the last event that has one.

    `opening_directives` returns the first block of a story in scripts/, and a bare `etcd` silences
    all members.
    """
    causes = [event["about"]["cause"] for event in events_after(story) if "cause" in event["about"]]
    assert re.fullmatch(cause, causes[-1]), causes


def test_a_defrag_during_which_the_database_grew_is_reported_as_freeing_no_space() -> None:
    """`defragmented MEMBER MIB` gives the size afterwards.  Each database had 8 MiB before."""
    steps = ("defrag", "defragmented etcd-2 120", "defragmented etcd-3 8", "defragmented etcd-1 1")
    story = "given healthy" + "".join(f"\n{step}\ntick 4" for step in steps)
    assert [event["text"] for event in events_after(story) if event["kind"] == "defrag"][1:] == [
        (
            "etcd-2 freed no space: its database grew from 8.0 MiB to 120.0 MiB, which includes "
            "any new writes"
        ),
        "etcd-3 freed 0.0 MiB: its database went from 8.0 MiB to 8.0 MiB",
        "etcd-1 freed 7.0 MiB: its database went from 8.0 MiB to 1.0 MiB",
        "defragmentation freed 7.0 MiB in total",
    ]


@pytest.mark.parametrize(("third_member", "must_wait"), [("etcd-3", False), ("", True)])
def test_nospace_advice_says_when_defrag_would_be_refused(third_member, must_wait):
    """Only the members after `etcd` respond, and a defragmentation needs all three."""
    text = why(
        *model_and_time_after(
            f"given healthy\netcd etcd-1 etcd-2 {third_member} nospace=etcd-1\ntick 12"
        )
    )
    assert "run etcd-mesos-ctl defrag" in text
    assert ("defragmentation must wait (not all 3 members serve" in text) == must_wait


def test_status_reports_writable_while_a_test_write_has_recently_succeeded():
    """A bare `etcd` silences all members, and the last successful test write is only 6 s old."""
    assert verdict(*model_and_time_after("given healthy\netcd\ntick 6"))["text"] == (
        "Clients can write: a recent test write succeeded, but too few members are up."
    )


def test_status_names_the_host_and_volume_that_hold_a_failed_members_data():
    # A bare `etcd` means that no member responds to probes.
    story = """\
        given healthy role=etcd volume=4000
        failed etcd-1 etcd-2 etcd-3
        etcd
        tick 400"""
    assert "etcd-1 on host-a in the volume etcd-1.fw-1;" in why(*model_and_time_after(story))
