"""Converts the record to and from its stored form: JSON with a schema version.

Only this module knows the older schemas.  `tests/data/records` has an example of each.
"""

import json
import re
from collections.abc import Callable, Mapping
from typing import Any

import attrs
import cattrs
from cattrs.gen import make_dict_structure_fn, make_dict_unstructure_fn, override

from etcdmesos.cluster.state.cluster_config import WEEK, ClusterConfig
from etcdmesos.cluster.state.record import SCHEMA, Record
from etcdmesos.errors import RecordTooNew, RecordUnreadable
from etcdmesos.mesos import json_text

Stored = Mapping[str, Any]


def _stored_keys(kind: type) -> dict[str, str]:
    """Return the JSON key of each field of `kind`, which is the name that it had first."""
    return {field.name: field.metadata.get("stored_as", field.name) for field in attrs.fields(kind)}


def by_stored_key(value: attrs.AttrsInstance) -> dict[str, Any]:
    """Return all fields of a part of the record under their stored keys, which the API uses too."""
    return {key: getattr(value, name) for name, key in _stored_keys(type(value)).items()}


def _overrides(kind: type) -> dict[str, Any]:
    """Tell cattrs the key of each field of `kind`."""
    return {name: override(rename=key) for name, key in _stored_keys(kind).items()}


_converter = cattrs.Converter(forbid_extra_keys=True, unstruct_collection_overrides={tuple: list})
_converter.register_unstructure_hook_factory(
    attrs.has, lambda kind: make_dict_unstructure_fn(kind, _converter, **_overrides(kind))
)
_converter.register_structure_hook_factory(
    attrs.has, lambda kind: make_dict_structure_fn(kind, _converter, **_overrides(kind))
)
# The settings omit their defaults, so that a better default reaches existing clusters.
_converter.register_unstructure_hook(
    ClusterConfig, make_dict_unstructure_fn(ClusterConfig, _converter, _cattrs_omit_if_default=True)
)


def encode(record: Record) -> bytes:
    """Return the bytes to store for `record`, in the current schema."""
    return json.dumps(_converter.unstructure(record), sort_keys=True).encode()


def decode(data: bytes) -> Record:
    """Return the record that `data` holds, in the current schema.

    Raises RecordUnreadable, and RecordTooNew for a schema that only a newer scheduler knows.
    """
    try:
        # Earlier versions stored agents' attributes as they came, even if they were not valid text.
        raw = json_text.loads(data)
        schema = raw["schema"]
    except (ValueError, TypeError, KeyError, RecursionError) as error:
        raise RecordUnreadable(f"the stored record is damaged: {error!r}") from error
    # Check the type first: a list is not hashable, and True would be taken for schema 1.
    can_migrate = type(schema) is int and schema in MIGRATIONS
    if schema != SCHEMA and not can_migrate:
        message = f"the stored record has schema {schema}, this scheduler knows {SCHEMA}"
        if type(schema) is int and schema > SCHEMA:
            raise RecordTooNew(f"{message}: run the version that wrote it, or a newer one")
        raise RecordUnreadable(message)
    try:
        return _converter.structure(migrated(raw, SCHEMA), Record)
    except Exception as error:
        # cattrs raises an ExceptionGroup with errors of any type.  All make the record unusable.
        detail = "; ".join(cattrs.transform_error(error))
        raise RecordUnreadable(f"the stored record is damaged: {detail}") from error


# Each migration takes the JSON of schema n, and returns that of schema n + 1 without changing its
# argument.  A migration never changes once a release has written its schema.


def _migrate_from_1(stored: Stored) -> Stored:
    """Migrate from schema 1, which had no uninstall, so none is in progress."""
    return {**stored, "uninstalling": False}


def _migrate_from_2(stored: Stored) -> Stored:
    """Migrate from schema 2, which had no reseeds, so no higher generation was ever tried."""
    return {**stored, "attempted_generation": stored.get("generation", 0)}


def _migrate_from_3(stored: Stored) -> Stored:
    """Migrate from schema 3, which had no restores, so there is nothing to add."""
    return stored


def _migrate_from_4(stored: Stored) -> Stored:
    """Migrate from schema 4, which packed some fields into texts: turn those into real fields.

    A few versions that wrote schema 4 already stored them as fields.
    """
    record = dict(stored)
    for name, unpack in (
        ("members", _unpack_member),
        ("lost_members", _unpack_member),
        ("leftovers", _unpack_leftover),
        ("reseeds", _unpack_completed_reseed),
        ("restores", _unpack_completed_restore),
    ):
        if record.get(name):
            record[name] = [unpack(entry) for entry in record[name]]
    reseed = record.get("reseed")
    # A reseed with an undo backup (`before`) is a rollback, unless it was abandoned ("releasing").
    if reseed and reseed.get("before") and reseed["stage"] != "releasing":
        record["reseed"] = _unpack_why(reseed)
    return record


def _unpack_member(member: Stored) -> Stored:
    """Move the metrics port from the member's attributes, where schema 4 kept it, to its field."""
    attributes = dict(member.get("attributes", {}))
    port = attributes.pop("etcd-mesos/metrics-port", "")
    return {**member, "attributes": attributes, "metrics_port": port} if port else member


def _unpack_leftover(leftover: Stored) -> Stored:
    """Convert from schema 4 the entry for a former member whose data is kept."""
    return {**leftover, "member": _unpack_member(leftover["member"])}


def _unpack_completed_reseed(reseed: Stored) -> Stored:
    """Migrate a finished reseed from schema 4, which kept some fields as texts in `past`."""
    return _unpack_past(
        reseed,
        log_fault="not recovered: (.*)",
        survivor_revision="the change log has the writes after revision ([0-9]+)",
    )


def _unpack_completed_restore(restore: Stored) -> Stored:
    """Migrate a finished restore from schema 4, which kept fields as texts in `why` and `past`."""
    return _unpack_past(
        _unpack_why(restore), former="the former cluster was (.*)", before="backup (.*)"
    )


def _unpack_past(recovery: Stored, **patterns: str) -> Stored:
    """Move the notes that schema 4 kept in the `past` list of a reseed or restore into fields.

    `past` is meant for the locations of former members' data, but schema 4 added notes at both
    ends.  `patterns` maps each field to a regular expression that captures its value.  They are
    tried in order on the last remaining entry of the list.
    """
    unpacked = dict(recovery)
    past = recovery["past"]
    if past and past[0] == "no operator has acknowledged the possible loss of writes":
        unpacked["unacknowledged"] = True
        past = past[1:]
    for name, pattern in patterns.items():
        if past and (match := re.fullmatch(pattern, past[-1], re.DOTALL)):
            unpacked[name] = match[1]
            past = past[:-1]
    return {**unpacked, "past": past}


_BEFORE_SKIPPED_NAME = re.compile(r"; (?=\S*(?:\d{8}T\d{6}Z\S*|\.seg) )")
"""A reason may contain a semicolon, so an entry starts only at the name of a backup or segment."""


def _unpack_why(restore: Stored) -> Stored:
    """Move the details that schema 4 packed into a restore's `why` text into `details`.

    The format is: REASON[ (point in time)][; warning: CAVEAT][; skipped: NAME REASON; ...]
    """
    text, _, skipped = restore["why"].partition("; skipped: ")
    text, _, warning = text.partition("; warning: ")
    why = text.removesuffix(" (point in time)")
    if why == restore["why"]:
        return restore  # Nothing was packed into the text.
    caveat = re.sub("(^|; )leases and their keys were left out$", "", warning)
    entries = (entry.partition(" ") for entry in _BEFORE_SKIPPED_NAME.split(skipped) if entry)
    details = {
        "point_in_time": why != text,
        "caveat": caveat,
        "without_leased": caveat != warning,
        "skipped": [{"name": name, "reason": reason} for name, _, reason in entries],
    }
    return {**restore, "why": why, "details": details}


def _migrate_from_5(stored: Stored) -> Stored:
    """Migrate from schema 5, which saved no backup or reseed settings.  A takeover adds them."""
    return stored


def _migrate_from_6(stored: Stored) -> Stored:
    """Migrate from schema 6, which had no applied settings, so the schedulers' flags apply."""
    return stored


_FORMER_EXTENSIONS = (
    "role", "origin_flag", "abandoned_seeds", "operations", "newest_backup", "backups_unknown",
)  # fmt: skip
_FORMER_DEFAULTS = {"reseed_policy": "timeout", "failover_timeout_seconds": WEEK}


def _migrate_from_7(stored: Stored) -> Stored:
    """Migrate from schema 7, which had protections, a list of sizes, and facts in `extensions`."""
    record, extensions = dict(stored), dict(stored.get("extensions", {}))
    record |= {key: extensions.pop(key) for key in _FORMER_EXTENSIONS if key in extensions}
    extensions.pop("protections_acknowledged_at", None)
    extensions.pop("stored_defaults", None)
    protections = dict(record.get("protections", {"keys_unknown": True}))
    url, endpoint = protections.pop("target", ""), protections.pop("s3_endpoint", "")
    if url:
        record["backup_target"] = {"url": url, "s3_endpoint": endpoint}
    if protections.pop("keys_unknown", False) and record.get("served"):
        record["settings_unknown_before"] = record.get("generation", 0) + 1
    size, sizes = record["target_size"], record.pop("sizes_given", ())
    config, commanded = record.get("config"), extensions.get("set_by_command", ())
    # No flag could resize a cluster with applied settings, or undo a `resize`.
    protections["has_fixed_size"] = config is not None or bool(
        sizes and {sizes[-1], max(sizes)} != {size}
    )
    protections["former_defaults"] = [
        key
        for key, value in _FORMER_DEFAULTS.items()
        if config and config.get(key) == value and key.replace("_", "-") not in commanded
    ]
    is_new = not (record.get("served") or record.get("members") or record.get("restore"))
    if is_new and record.get("leftovers") and record.get("starts_from") == "established":
        record["starts_from"] = "rebuilt"
    return record | {"extensions": extensions, "protections": protections}


MIGRATIONS: Mapping[int, Callable[[Stored], Stored]] = {
    1: _migrate_from_1,
    2: _migrate_from_2,
    3: _migrate_from_3,
    4: _migrate_from_4,
    5: _migrate_from_5,
    6: _migrate_from_6,
    7: _migrate_from_7,
}


def migrated(stored: Stored, schema: int) -> Stored:
    """Return the record's JSON upgraded to `schema`.  Raises KeyError if a migration is missing."""
    while stored["schema"] != schema:
        current = stored["schema"]
        stored = {**MIGRATIONS[current](stored), "schema": current + 1}
    return stored
