"""Containers with an image, and the sandboxes that they can see."""

from __future__ import annotations

import re
from typing import Any

from attrs import frozen

_NAME = r"[A-Za-z0-9][A-Za-z0-9._-]*"
_IMAGE = re.compile(
    rf"({_NAME}:\d+/)?{_NAME}(/{_NAME})*(:\w[\w.-]*)?(@[a-z0-9]+:[0-9a-f]{{32,}})?", re.ASCII
)
_LONGEST_IMAGE = 512
_SANDBOX = re.compile(
    r"(?P<work_dir>/|/.*/)slaves/(?P<framework>[^/]+/frameworks/[^/]+)/executors/[^/]+/runs/[^/]+"
)


@frozen(kw_only=True)
class Container:
    """A container of the Mesos containerizer, on the agent's network."""

    image: str
    """The name of a Docker image."""
    mounts: tuple[str, ...] = ()
    """Directories of the agent, which are writable at the same paths in the container."""

    def to_json(self) -> dict[str, Any]:
        """The v1 API's ContainerInfo."""
        return {
            "type": "MESOS",
            "mesos": {"image": {"type": "DOCKER", "docker": {"name": self.image}}},
            "volumes": [
                {
                    "mode": "RW",
                    "container_path": path,
                    "source": {"type": "HOST_PATH", "host_path": {"path": path}},
                }
                for path in self.mounts
            ],
        }


def image_name(text: str) -> str:
    """`text`, if it is empty or the name of a Docker image.  Raises ValueError."""
    if text and (len(text) > _LONGEST_IMAGE or not _IMAGE.fullmatch(text)):
        raise ValueError("expected an image name: [REGISTRY/]NAME[:TAG][@DIGEST]")
    return text


def mounts_to_reach(sandbox: str, agent_id: str, framework_id: str) -> tuple[str, ...]:
    """What a new container on that agent must mount to take data from an earlier `sandbox`.
    Empty if the path of `sandbox` does not include the agent's work directory.

    The mount contains the new sandbox, too.  So it exists even if the agent has deleted the
    earlier one, the data moves by a rename, and the sandboxes of tasks in between are visible.
    """
    found = _SANDBOX.fullmatch(sandbox)
    if found is None:
        return ()
    agents, framework = f"{found['work_dir']}slaves", f"{agent_id}/frameworks/{framework_id}"
    return (f"{agents}/{framework}" if found["framework"] == framework else agents,)


def with_work_dir(sandbox: str, neighbour: str) -> str:
    """The full path of `sandbox`, if it is relative to the work directory of `neighbour`, another
    sandbox of its agent.  Otherwise `sandbox` itself."""
    found = _SANDBOX.fullmatch(neighbour)
    return found["work_dir"] + sandbox if found and sandbox.startswith("slaves/") else sandbox
