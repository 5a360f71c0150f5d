"""The record's encoding: records survive a round trip, and any other data is refused."""

import json
from pathlib import Path
from typing import Any

import attrs
import pytest
from attrs import evolve
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.backups.source import Source
from etcdmesos.cluster.state.cluster_config import ClusterConfig
from etcdmesos.cluster.state.codec import MIGRATIONS, decode, encode
from etcdmesos.cluster.state.record import (
    SCHEMA,
    ChangeKind,
    Member,
    MembershipChange,
    Pause,
    Purpose,
    Record,
    RecordedTask,
    Role,
    Rollout,
    Step,
)
from etcdmesos.cluster.state.reseed import CompletedReseed, Reseed, ReseedStage, SeedSnapshot
from etcdmesos.cluster.state.restore import (
    CompletedRestore,
    Restore,
    RestoreDetails,
    RestorePoint,
    RestoreStage,
    SkippedBackup,
)
from etcdmesos.errors import RecordTooNew, RecordUnreadable

# Any text but lone surrogates, which UTF-8, and so ZooKeeper, can't hold.
texts = st.text(st.characters(exclude_categories=["Cs"]), max_size=20) | st.sampled_from(
    # Schema 4 gave these a meaning.
    [
        "a (point in time)",
        "a; warning: b",
        "a; skipped: b c",
        "backup a",
        "not recovered: a",
        "etcd-mesos/metrics-port",
    ]
)
counts = st.integers(0, 2**63 - 1)
ports = st.integers(1, 65535)

tasks = st.builds(
    RecordedTask,
    id=texts,
    purpose=st.sampled_from(Purpose),
    agent_id=texts,
    executor_id=texts,
)
members = st.builds(
    Member,
    name=counts.map("etcd-{}".format),
    generation=counts,
    id=texts,
    role=st.sampled_from(Role),
    step=st.sampled_from(Step),
    scheme=st.sampled_from(["http", "https"]),
    host=texts,
    peer_port=ports,
    client_port=ports,
    metrics_port=st.just(0) | ports,
    agent_id=texts,
    hostname=texts,
    region=texts,
    zone=texts,
    attributes=st.dictionaries(texts, texts, max_size=2),
    sandbox=texts,
    etcd_version=texts,
    etcd_sha256=texts,
    replace_reason=texts,
    restart_reason=texts,
    tasks=st.lists(tasks, max_size=2).map(tuple),
)
changes = st.builds(
    MembershipChange,
    kind=st.sampled_from(ChangeKind),
    member=texts,
    id=texts,
    generation=counts,
    planned=st.booleans(),
)
moments = st.integers(0, 2**33).map(float)
details = st.just(RestoreDetails()) | st.builds(
    RestoreDetails,
    point_in_time=st.booleans(),
    caveat=texts,
    without_leased=st.booleans(),
    skipped=st.lists(st.builds(SkippedBackup, name=texts, reason=texts), max_size=2).map(tuple),
)
reseeds = st.builds(
    Reseed,
    undo_backup=texts,
    details=details,
    generation=counts,
    stage=st.sampled_from(ReseedStage),
    began=moments,
    why=texts,
    by_operator=st.booleans(),
    allow_unproven=st.booleans(),
    requested_seed=texts,
    failures=st.dictionaries(texts, texts, max_size=2),
    unconfirmed_members=st.lists(texts, max_size=2).map(tuple),
    failed_seeds=st.lists(texts, max_size=2).map(tuple),
    seed=texts,
    seed_snapshot=st.none()
    | st.builds(SeedSnapshot, sha256=texts, revision=counts, commit_index=counts, bump=counts),
    proven_stopped=st.booleans(),
)
completed_reseeds = st.builds(
    CompletedReseed,
    generation=counts,
    at=moments,
    why=texts,
    member=texts,
    revision=counts,
    bump=counts,
    highest_revision=counts,
    proven_stopped=st.booleans(),
    by_operator=st.booleans(),
    former_data_locations=st.lists(texts, max_size=2).map(tuple),
    survivor_revision=counts,
    log_fault=texts,
    unacknowledged=st.booleans(),
)
restores = st.builds(
    Restore,
    source=st.builds(Source, name=texts) | st.builds(Source, path=texts),
    stage=st.sampled_from(RestoreStage),
    began=moments,
    why=texts,
    by_operator=st.booleans(),
    allow_older=st.booleans(),
    point=st.none()
    | st.builds(
        RestorePoint,
        name=texts,
        revision=counts,
        taken_at=moments,
        size=counts,
        sha256=texts,
        path=texts,
    ),
    bump=counts,
    generation=counts,
    attempts=counts,
    failure=texts,
    refused=st.dictionaries(texts, texts, max_size=2),
)
restored = st.builds(
    CompletedRestore,
    generation=counts,
    unacknowledged=st.booleans(),
    at=moments,
    source=texts,
    taken_at=moments,
    revision=counts,
    bump=counts,
    highest_revision=counts,
    why=texts,
    by_operator=st.booleans(),
    member=texts,
    former_data_locations=st.lists(texts, max_size=2).map(tuple),
    undo_backup=texts,
    former_cluster_state=texts,
    details=details,
)
records = st.builds(
    Record,
    schema=st.just(SCHEMA),
    cluster_name=texts,
    framework_name=texts,
    framework_id=texts,
    epoch=counts,
    sequence=counts,
    target_size=st.integers(1, 9),
    abandoned_seeds=st.lists(counts, max_size=2).map(tuple),
    generation=counts,
    cluster_id=texts,
    served=st.booleans(),
    highest_revision=counts,
    members=st.lists(members, max_size=3).map(tuple),
    next_member=counts,
    failed_attempts=counts,
    change=st.none() | changes,
    attempted_generation=counts,
    foreign_voters=st.lists(texts, max_size=2).map(tuple),
    quorum_lost_at=moments,
    quorum_losses=counts,
    reseed=st.none() | reseeds,
    reseed_failures=counts,
    last_reseed_failure=texts,
    reseeds=st.lists(completed_reseeds, max_size=2).map(tuple),
    reseed_count=counts,
    restore=st.none() | restores,
    lost_members=st.lists(members, max_size=2).map(tuple),
    restores=st.lists(restored, max_size=2).map(tuple),
    pause=st.none() | st.builds(Pause, since=moments, until=moments, reason=texts),
    rollout=st.none()
    | st.builds(Rollout, began=moments, goal=texts, paused=st.booleans(), stop_reason=texts),
    uninstalling=st.booleans(),
    uninstalled_by=st.none() | st.lists(texts, max_size=2).map(tuple),
    auto_compaction=texts,
    extensions=st.dictionaries(texts, texts, max_size=1),
)

EXAMPLES = Path(__file__).parent.parent / "data" / "records"
RECORD = Record(cluster_name="test", framework_name="etcd-test", target_size=3)


@given(records)
def test_a_record_is_read_back_as_it_was_written(record: Record) -> None:
    """The encoding is also deterministic: equal records have equal bytes."""
    assert decode(encode(record)) == record
    assert encode(decode(encode(record))) == encode(record)


@given(records, records)
def test_different_records_have_different_bytes(first: Record, second: Record) -> None:
    """The encoding omits no field."""
    assert (encode(first) == encode(second)) == (first == second)


@given(records, st.data())
def test_a_truncated_record_is_unreadable(record: Record, data: st.DataObject) -> None:
    encoded = encode(record)
    cut = encoded[: data.draw(st.integers(0, len(encoded) - 1))]
    with pytest.raises(RecordUnreadable):
        decode(cut)


@given(st.binary(max_size=50))
def test_random_bytes_are_refused_with_a_one_line_error(data: bytes) -> None:
    with pytest.raises(RecordUnreadable) as caught:
        decode(data)
    assert "\n" not in str(caught.value)


@given(records, st.data())
def test_stored_scheduler_state_with_a_missing_or_unknown_field_is_rejected(
    record: Record, data: st.DataObject
) -> None:
    """Only fields with a default may be missing."""
    raw: dict[str, Any] = json.loads(encode(record))
    required = data.draw(st.sampled_from(["schema", "cluster_name", "framework_name"]))
    without = {name: value for name, value in raw.items() if name != required}
    for damaged in (without, {**raw, "surprise": 1}):
        with pytest.raises(RecordUnreadable, match="damaged"):
            decode(json.dumps(damaged).encode())


def contains_all(old: Any, new: Any) -> bool:
    """Return whether `new` contains everything in `old`.  It may have more fields."""
    if isinstance(old, dict):
        return all(name in new and contains_all(value, new[name]) for name, value in old.items())
    if isinstance(old, list):
        return len(old) == len(new) and all(map(contains_all, old, new, strict=False))
    return bool(old == new)


@pytest.mark.parametrize("schema", [1, 2, 3])
def test_an_older_record_is_migrated_to_the_current_schema(schema: int) -> None:
    """Everything in the old JSON is written again, except for the list of sizes."""
    old = (EXAMPLES / f"schema-{schema}.json").read_bytes()
    record = decode(old)
    assert (record.schema, record.uninstalling, record.reseed) == (SCHEMA, False, None)
    assert record.attempted_generation == record.generation
    expected = {**json.loads(old), "schema": SCHEMA}
    expected.pop("sizes_given", None)
    assert contains_all(expected, json.loads(encode(record)))
    assert decode(encode(record)) == record


def test_applied_settings_are_written_as_they_were_stored() -> None:
    """Schema 7 adds `config`, the applied settings, here with a UNIQUE constraint."""
    example = (EXAMPLES / "schema-7.json").read_bytes()
    stored, written = json.loads(example), json.loads(encode(decode(example)))
    defaults = json.loads(json.dumps(attrs.asdict(ClusterConfig())))  # they are not written
    assert contains_all(stored["config"], defaults | written["config"])
    with pytest.raises(RecordUnreadable, match="damaged"):
        decode(example.replace(b"UNIQUE", b"NONSENSE"))


def test_a_record_of_the_current_schema_is_written_as_it_was_stored() -> None:
    example = (EXAMPLES / f"schema-{SCHEMA}.json").read_bytes()
    assert json.loads(encode(decode(example))) == json.loads(example)


def test_the_migration_from_schema_6_keeps_every_field_that_still_exists() -> None:
    example = (EXAMPLES / "every-field-6.json").read_bytes()
    stored = json.loads(example) | {"schema": SCHEMA}
    del stored["sizes_given"], stored["protections"]["keys_unknown"]
    url, endpoint = map(stored["protections"].pop, ("target", "s3_endpoint"))
    stored["backup_target"] = {"url": url, "s3_endpoint": endpoint}
    assert contains_all(stored, json.loads(encode(decode(example))))


def unset_fields(value):
    """Yield the name of each field, in or below `value`, that has its default."""
    if isinstance(value, tuple):
        yield from unset_fields(value[0])
    elif attrs.has(type(value)):
        for field in attrs.fields(type(value)):
            inner = getattr(value, field.name)
            yield from [field.name] if inner == field.default else unset_fields(inner)


def test_every_field_is_written_as_it_was_stored() -> None:
    """The example sets every field to other than its default, so a new field needs a value there.

    The exceptions are `schema`, and `config`, whose fields are in schema-7.json.
    """
    example = (EXAMPLES / "every-field.json").read_bytes()
    record = decode(example)
    assert json.loads(encode(record)) == {**json.loads(example), "schema": SCHEMA, "config": None}
    assert list(unset_fields(record)) == ["schema", "config"]


def test_every_older_schema_has_a_migration_and_an_example() -> None:
    """A schema that was once written is never refused."""
    assert set(MIGRATIONS) == set(range(1, SCHEMA))
    assert {path.stem for path in EXAMPLES.glob("schema-*")} == {
        f"schema-{n}" for n in (*MIGRATIONS, SCHEMA)
    }


@pytest.mark.parametrize("schema", [SCHEMA + 1, 0, None, "1", [1], True])
def test_an_unknown_schema_is_refused(schema: object) -> None:
    """The error names both schemas.  Only a higher number raises RecordTooNew."""
    raw = {**json.loads(encode(RECORD)), "schema": schema}
    with pytest.raises(RecordUnreadable, match=f"knows {SCHEMA}") as caught:
        decode(json.dumps(raw).encode())
    assert isinstance(caught.value, RecordTooNew) == (schema == SCHEMA + 1)


def test_a_missing_optional_field_takes_its_default() -> None:
    """RECORD has only the required fields, like a record from before the others existed."""
    required = {"schema": SCHEMA, "cluster_name": "test", "framework_name": "etcd-test"}
    assert decode(json.dumps({**required, "target_size": 3}).encode()) == RECORD


def test_an_old_member_without_placement_fields_is_still_read() -> None:
    """The member's region, zone and attributes are empty, and its other fields are unchanged."""
    old = {
        "name": "etcd-1",
        "generation": 1,
        "id": "8e9e05c52164694d",
        "role": "voter",
        "step": "voter",
        "initial_state": "new",
        "scheme": "http",
        "host": "10.0.0.1",
        "peer_port": 31000,
        "client_port": 31001,
        "agent_id": "S0",
        "hostname": "node-1",
        "sandbox": "/sandbox",
        "etcd_version": "3.5.30",
        "artifact": "ab",
        "tasks": [
            {"id": "etcd-1-1", "purpose": "etcd-server", "agent_id": "S0", "executor_id": "e"}
        ],
    }
    stored = {**json.loads(encode(RECORD)), "members": [old]}
    (member,) = decode(json.dumps(stored).encode()).members
    assert (member.region, member.zone, member.attributes) == ("", "", {})
    assert (member.name, member.hostname, member.tasks[0].id) == ("etcd-1", "node-1", "etcd-1-1")


def test_the_etcd_cluster_token_changes_with_the_clusters_generation_number() -> None:
    """A new generation never takes part in the cluster of an older one."""
    assert evolve(RECORD, generation=1).cluster_token != evolve(RECORD, generation=2).cluster_token
