"""The task labels from which a member can be rebuilt."""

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
    etcd_sha256="ab",
    initial_state="existing",
)
RECORD = make.record(MEMBER, epoch=7)
LABELS = dict(labels_of(MEMBER, RECORD))


def test_a_member_can_be_rebuilt_from_its_labels() -> None:
    """The labels lack only the fields that come from the task, etcd or the executor."""
    parsed = Labels.parse(LABELS, "c", "fw-1")
    assert parsed is not None
    known = evolve(MEMBER, id="", agent_id="", tasks=(), role=Role.VOTER, step=Step.LAUNCHING)
    assert parsed.member() == known
    assert (parsed.number, parsed.generation, parsed.epoch) == (4, 1, 7)
    assert parsed.peer_url == MEMBER.peer_url


def test_labels_carry_the_auto_compaction_setting() -> None:
    """A rebuilt record takes the setting from the labels.  LABELS, like older members, lacks it."""
    labels = dict(labels_of(MEMBER, evolve(RECORD, auto_compaction="1h")))
    parsed = [Labels.parse(result, "c", "fw-1") for result in (labels, LABELS)]
    assert [result and result.auto_compaction for result in parsed] == ["1h", ""]


def test_labels_say_whether_the_member_has_a_certificate() -> None:
    """The member may still use plain HTTP.  The labels that older schedulers read are unchanged."""
    labels = dict(labels_of(evolve(MEMBER, has_optional_tls=True), RECORD))
    parsed = [Labels.parse(result, "c", "fw-1") for result in (labels, LABELS)]
    assert [result and result.member().has_optional_tls for result in parsed] == [True, False]
    assert set(LABELS.items()) < set(labels.items())


def test_labels_carry_the_metrics_port() -> None:
    """LABELS are those of a member without a metrics port, which is read as 0."""
    labels = dict(labels_of(evolve(MEMBER, metrics_port=31002), RECORD))
    parsed = [Labels.parse(result, "c", "fw-1") for result in (labels, LABELS)]
    assert [result and result.member().metrics_port for result in parsed] == [31002, 0]


def test_labels_carry_the_volume_size() -> None:
    """Otherwise the member would be restarted without its volume.  LABELS has no volume."""
    labels = dict(labels_of(evolve(MEMBER, volume_size=4096.0), RECORD))
    parsed = [Labels.parse(result, "c", "fw-1") for result in (labels, LABELS)]
    assert [result and result.member().volume_size for result in parsed] == [4096.0, 0.0]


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
def test_foreign_or_malformed_labels_are_not_parsed_as_a_member(changes: dict[str, str]) -> None:
    """Unchanged, LABELS are valid for generation 1 of the cluster c in the framework fw-1."""
    labels = {**LABELS, **{PREFIX + key: text for key, text in changes.items()}}
    assert Labels.parse(labels, "c", "fw-1") is None


@pytest.mark.parametrize("key", sorted(LABELS))
def test_incomplete_labels_are_not_parsed_as_a_member(key: str) -> None:
    """The parser guesses nothing, even for tasks of an older scheduler that set fewer labels."""
    labels = {k: text for k, text in LABELS.items() if k != key}
    assert Labels.parse(labels, "c", "fw-1") is None
