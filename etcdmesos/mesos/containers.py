"""Describes containers that have an image, and which sandboxes they must mount."""

import re
from typing import Any

from attrs import frozen

_NAME = r"[A-Za-z0-9][A-Za-z0-9._-]*"
_IMAGE = re.compile(
    rf"({_NAME}:\d+/)?{_NAME}(/{_NAME})*(:\w[\w.-]*)?(@[a-z0-9]+:[0-9a-f]{{32,}})?", re.ASCII
)
_MAX_IMAGE_NAME_LENGTH = 512
_SANDBOX_PATH = re.compile(
    r"(?P<work_dir>/|/.*/)slaves/(?P<framework>[^/]+/frameworks/[^/]+)/executors/[^/]+/runs/[^/]+"
)


@frozen(kw_only=True)
class Container:
    """A container of the Mesos containerizer, on the agent's network."""

    image: str
    """The name of a Docker image."""
    mounts: tuple[str, ...] = ()
    """The agent's directories that are mounted writable in the container, at the same paths."""

    def to_json(self) -> dict[str, Any]:
        """Return the container as a ContainerInfo of the v1 API."""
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


def validate_image_name(text: str) -> str:
    """Return `text` if it is empty or a valid Docker image name.  Raises ValueError otherwise."""
    if text and (len(text) > _MAX_IMAGE_NAME_LENGTH or not _IMAGE.fullmatch(text)):
        raise ValueError("expected an image name: [REGISTRY/]NAME[:TAG][@DIGEST]")
    return text


def mounts_for_old_sandbox(sandbox: str, agent_id: str, framework_id: str) -> tuple[str, ...]:
    """Return the directories that a new container must mount to take data from an old `sandbox`.

    The result is empty if the path of `sandbox` does not include the agent's work directory.

    The mount is a common parent of the old and the new sandbox.  That directory exists even if the
    agent has deleted the old sandbox.  It also lets the data be moved by a rename, and shows the
    sandboxes of any tasks that ran in between.
    """
    match = _SANDBOX_PATH.fullmatch(sandbox)
    if match is None:
        return ()
    agents_dir = f"{match['work_dir']}slaves"
    framework_dir = f"{agent_id}/frameworks/{framework_id}"
    if match["framework"] == framework_dir:
        return (f"{agents_dir}/{framework_dir}",)
    # The agent or the framework has a new ID, so only `agents_dir` contains both sandboxes.
    return (agents_dir,)


def absolute_sandbox_path(sandbox: str, neighbour: str) -> str:
    """Prefix a relative `sandbox` path, `slaves/…`, with the agent's work directory.

    That directory is read from `neighbour`, the path of another sandbox on the same agent.  If
    `neighbour` does not contain it, `sandbox` is returned unchanged.
    """
    match = _SANDBOX_PATH.fullmatch(neighbour)
    return match["work_dir"] + sandbox if match and sandbox.startswith("slaves/") else sandbox
