"""The flags that put members on persistent volumes, and the state of those volumes."""

import json

from tests.end_to_end.schedulers import Stand

VOLUME_FLAGS = ("-mesos-role=etcd", "-volume-size=512MB", "-sandbox-disk-limit=256MB")


def volume_states(stand: Stand) -> dict[str, str]:
    """Return the state of each member's volume, as etcd-mesos-ctl reports it."""
    output = stand.schedulers[-1].ctl("volumes", "-o=json")
    return {volume["member"]: volume["state"] for volume in json.loads(output)["volumes"]}
