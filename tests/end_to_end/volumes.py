"""The flags that put members on persistent volumes, and the state of those volumes."""

from __future__ import annotations

import json

from tests.end_to_end.schedulers import Stand

FLAGS = ("-mesos-role=etcd", "-volume-size=512MB", "-sandbox-disk-limit=256MB")


def volumes(here: Stand) -> dict[str, str]:
    """Return the state of each member's volume, as etcd-mesos-ctl reports it."""
    output = here.started[-1].ctl("volumes", "-o=json")
    return {volume["member"]: volume["state"] for volume in json.loads(output)["volumes"]}
