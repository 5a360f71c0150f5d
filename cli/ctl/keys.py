"""The flags and the output that the commands for putting keys back share."""

import time
from collections.abc import Iterator
from typing import Any

from etcdmesos import flags as f
from etcdmesos.backups.keys import MAX_KEYS_PRINTED, KeySample, key_names_json, key_text
from etcdmesos.cli.logs import YELLOW
from etcdmesos.client.keys import KeyNames
from etcdmesos.units import counted

from . import target
from .output import Line, Output

_ETCD_FLAGS = f.group(
    "Access to etcd",
    f.Flag("etcd-credentials-file", f.text, "", "file with user:password for etcd authentication"),
    f.Flag("ca-cert-file", f.text, "", "the CA certificate, if the members use TLS"),
    f.Flag("cert-file", f.text, "", "a client certificate, as created by client-cert"),
    f.Flag("key-file", f.text, "", "the private key of -cert-file"),
    f.Flag("ca-key-file", f.text, "", "the CA's private key; without -cert-file, it signs a "
           "temporary client certificate"),
)  # fmt: skip
SKIPPED_LEASED = "skipped (-key restores one) because they had or have a lease"
ACCESS_FLAGS = (*target.READING_FLAGS, *target.SOURCE_FLAGS, *_ETCD_FLAGS)
"""Where the backups are, and how to reach etcd."""

PROGRESS_SECONDS = 2.0
"""Seconds between two lines about the progress."""


class ProgressPrinter:
    """Prints the progress at intervals."""

    def __init__(self, output: Output) -> None:
        self._output = output
        self._next_at = time.monotonic() + PROGRESS_SECONDS

    def __call__(self, compared: int, written: int) -> None:
        if time.monotonic() < self._next_at:
            return
        self._next_at = time.monotonic() + PROGRESS_SECONDS
        self._output.note(f"{counted(compared, 'key')} compared so far, {written} put back")


def keys_json(names: KeyNames) -> dict[str, Any]:
    """Return the number of keys and the first keys' names, for JSON output."""
    return key_names_json(KeySample(names.count, list(names.first)))


def key_list_lines(names: KeyNames, heading: str, colour: str = YELLOW) -> Iterator[Line]:
    """Yield a heading with the number of keys, and then the first keys' names."""
    if not names.count:
        return
    yield Line(f"{heading}: {names.count}", colour)
    for key in names.first[:MAX_KEYS_PRINTED]:
        yield Line(f"  {key_text(key)}")
    if names.count > MAX_KEYS_PRINTED:
        yield Line(f"  … and {names.count - MAX_KEYS_PRINTED} more (-output=json)")
