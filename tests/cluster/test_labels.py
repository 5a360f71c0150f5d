"""What a task's labels tell of its member."""

from __future__ import annotations

import pytest
from attrs import evolve

from etcdmesos.cluster.state.record import Role, Step
from etcdmesos.cluster.tasks.labels import PREFIX, Labels, labels_of
from tests.cluster import make

MEMBER = make.member(
    4,
    "a",
    region="r1",
    zone="z1",
    attributes={"rack": "1"},
    artifact="ab",
    initial_state="existing",
)
RECORD = make.record(MEMBER, epoch=7)
LABELS = dict(labels_of(MEMBER, RECORD))


def test_a_member_is_known_again_by_its_labels() -> None:
    """All but what only its task, etcd and its executor know."""
    read = Labels.parse(LABELS, "c", "fw-1")
    assert read is not None
    known = evolve(MEMBER, id="", agent_id="", tasks=(), role=Role.VOTER, step=Step.LAUNCHING)
    assert read.member() == known
    assert (read.number, read.generation, read.epoch) == (4, 1, 7)
    assert read.peer_url == MEMBER.peer_url


def test_for_how_long_history_is_kept_is_on_them() -> None:
    """A rebuilt record has it from there; older members' labels lack it."""
    labels = dict(labels_of(MEMBER, evolve(RECORD, auto_compaction="1h")))
    kept = [Labels.parse(one, "c", "fw-1") for one in (labels, LABELS)]
    assert [one and one.auto_compaction for one in kept] == ["1h", ""]


def test_who_has_a_certificate_is_on_them() -> None:
    """Also while the member still speaks without TLS, and older schedulers read them all the
    same."""
    labels = dict(labels_of(evolve(MEMBER, certified=True), RECORD))
    kept = [Labels.parse(one, "c", "fw-1") for one in (labels, LABELS)]
    assert [one and one.member().certified for one in kept] == [True, False]
    assert set(LABELS.items()) < set(labels.items())


def test_a_port_for_metrics_is_on_them() -> None:
    """Other members' labels are as before."""
    labels = dict(labels_of(evolve(MEMBER, metrics_port=31002), RECORD))
    kept = [Labels.parse(one, "c", "fw-1") for one in (labels, LABELS)]
    assert [one and one.member().metrics_port for one in kept] == [31002, 0]


def test_a_volume_is_on_them() -> None:
    """Without it a member would be restarted beside its data."""
    labels = dict(labels_of(evolve(MEMBER, volume=4096.0), RECORD))
    kept = [Labels.parse(one, "c", "fw-1") for one in (labels, LABELS)]
    assert [one and one.member().volume for one in kept] == [4096.0, 0.0]


@pytest.mark.parametrize(
    "changes",
    [
        {"cluster": "another"},
        {"token": "c-fw-0-1"},
        {"generation": "2"},
        {"generation": "two"},
        {"member": "etcd-0"},
        {"member": "zookeeper"},
        {"attributes": "no JSON"},
        {"attributes": "[]"},
        {"client-port": ""},
        {"volume": "large"},
    ],
)
def test_other_labels_are_no_member_of_ours(changes: dict[str, str]) -> None:
    """Of another cluster, framework or generation, or not what we write."""
    labels = {**LABELS, **{PREFIX + key: text for key, text in changes.items()}}
    assert Labels.parse(labels, "c", "fw-1") is None


@pytest.mark.parametrize("key", sorted(LABELS))
def test_a_label_that_is_missing(key: str) -> None:
    """Nothing is guessed; the older scheduler's tasks, without some of them, are none."""
    labels = {k: text for k, text in LABELS.items() if k != key}
    assert Labels.parse(labels, "c", "fw-1") is None
