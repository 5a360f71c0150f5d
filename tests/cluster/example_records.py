"""Values from the example record `tests/data/records/schema-5.json`."""

from pathlib import Path

from attrs import evolve

from etcdmesos.cluster.state.codec import decode

FULL_RECORD = decode((Path(__file__).parents[1] / "data/records/schema-5.json").read_bytes())
COMPLETED_RESEED = evolve(
    FULL_RECORD.reseeds[0], unacknowledged=False, survivor_revision=0, log_fault=""
)
