"""Schema 5 has fields for the facts that schema 4 packed into texts.

The last version with schema 4 wrote schema-4.json, and reported stats-of-schema-4.json for it.
"""

import json
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.cluster.backups.undo import earlier_restore
from etcdmesos.cluster.state.codec import decode, encode
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.restore import RestoreDetails, SkippedBackup
from etcdmesos.cluster.status.reseed import reseed_stats
from etcdmesos.cluster.status.restore import describe_restore, restore_stats
from etcdmesos.errors import RecordUnreadable
from tests.cluster import make
from tests.cluster.example_records import FULL_RECORD
from tests.cluster.stage import Stage

DATA = Path(__file__).parents[1] / "data"
SCHEMA_4_BYTES, SCHEMA_5_BYTES = (
    (DATA / "records" / f"schema-{n}.json").read_bytes() for n in (4, 5)
)
EMPTY_RECORD = Record(cluster_name="test", framework_name="etcd-test", target_size=3)
COMPLETED_RESTORE = make.completed_restore(1, "etcd-1")


def test_schema_migration_splits_combined_values_into_separate_fields():
    """Schema 4 packed metrics ports into attributes, and a restore's details into its `why` text.

    The two example files describe the same record, FULL_RECORD.
    """
    record = decode(SCHEMA_4_BYTES)
    assert record == FULL_RECORD
    assert record == decode(SCHEMA_5_BYTES)
    members = (*record.members, *record.lost_members, record.leftovers[0].member)
    assert [member.metrics_port for member in members] == [31010, 31020, 31030]
    assert record.restores[1].why == "all members were lost"
    assert record.reseed.details == record.restores[1].details
    assert record.reseed.details == RestoreDetails(
        point_in_time=True,
        caveat="users may differ; check the roles",
        without_leased=True,
        skipped=(
            SkippedBackup(
                name="20261118T120000Z-d8fac5c8-g1-e1", reason="is damaged; its hash is wrong"
            ),
            SkippedBackup(name="20261118T110000Z-d8fac5c8-g1-e1", reason="is missing"),
        ),
    )


def test_migrating_scheduler_state_from_schema_4_does_not_change_the_reported_stats():
    """The expected file has what the last version with schema 4 reported for the same record."""
    stage = Stage()
    stage.play("given healthy")
    model = evolve(stage.model, record=decode(SCHEMA_4_BYTES))
    stats = reseed_stats(model, stage.now) | restore_stats(model)
    expected = json.loads((DATA / "stats-of-schema-4.json").read_text())
    assert {name: stats[name] for name in expected} == expected


def test_a_schema_4_record_that_already_has_the_newer_fields_is_read_unchanged():
    """Early versions with schema 4 stored the metrics port and the undo backup as plain fields."""
    record = evolve(
        EMPTY_RECORD,
        members=FULL_RECORD.members,
        restores=(evolve(COMPLETED_RESTORE, undo_backup="undo"),),
    )
    stored = json.loads(encode(record)) | {"schema": 4}
    del stored["protections"]
    assert evolve(decode(json.dumps(stored).encode()), protections=None) == record


@pytest.mark.parametrize("field", ["members", "leftovers", "reseed", "reseeds", "restores"])
@pytest.mark.parametrize("value", [7, [7], [{}]], ids=str)
def test_old_scheduler_state_with_a_malformed_field_is_refused_as_damaged(field, value):
    with pytest.raises(RecordUnreadable, match="damaged"):
        decode(json.dumps({**json.loads(SCHEMA_4_BYTES), field: value}).encode())


@pytest.mark.parametrize("why", ["a (point in time)", "a; warning: b", "a; skipped: b c"])
def test_the_free_text_reason_of_a_saved_restore_is_never_parsed_for_its_details(why):
    """Schema 4 packed details into `why` with these phrases, which must now have no effect.

    `earlier_restore` with revision 0 finds only restores that were not to a point in time.
    """
    plain = evolve(COMPLETED_RESTORE, why="REASON", by_operator=False, undo_backup="undo")
    [loaded] = decode(encode(evolve(EMPTY_RECORD, restores=(evolve(plain, why=why),)))).restores
    assert earlier_restore([loaded], loaded.source, 0) is loaded
    assert describe_restore(loaded) == describe_restore(plain).replace("REASON", why)
    point_in_time = evolve(loaded, details=RestoreDetails(point_in_time=True))
    assert earlier_restore([point_in_time], loaded.source, 0) is None


def test_unknown_extension_fields_in_scheduler_state_survive_a_load_and_a_save():
    stored = {
        **json.loads(SCHEMA_5_BYTES),
        "extensions": {"later": {"a": [1, 2.5, None, True, "b", {}]}},
    }
    saved = json.loads(encode(decode(json.dumps(stored).encode())))
    assert saved["extensions"] == stored["extensions"]
