"""An Apache Mesos whose agents run containers in Docker images, from a registry in a folder."""

import io
import json
import os
import subprocess
import sys
import tarfile
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.end_to_end.cgroups import try_remove_cgroup
from tests.end_to_end.power_cuts import PERSISTENT_REGISTRY
from tests.end_to_end.stand import until
from tests.support import real_containerizer, real_mesos

IMAGE = "busy"
CGROUPS = Path("/sys/fs/cgroup")


def save_image(root: Path, registry: Path) -> None:
    """Save `root` as `docker save` would.  The image has a WorkingDir, an Entrypoint, and a
    variable that etcd would refuse."""
    layer = "1" * 64
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w") as archive:
        archive.add(root, ".")
    config = {"WorkingDir": "/etc", "Entrypoint": ["false"], "Env": ["ETCD_NAME=other"]}
    files = {
        "repositories": json.dumps({IMAGE: {"latest": layer}}).encode(),
        f"{layer}/json": json.dumps({"id": layer, "config": config}).encode(),
        f"{layer}/layer.tar": content.getvalue(),
    }
    registry.mkdir()
    with tarfile.open(registry / f"{IMAGE}.tar", "w") as archive:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))


@contextmanager
def freezer_group():
    """Create a freezer cgroup, which Mesos' Linux launcher needs, and yield its name."""
    group = CGROUPS / "freezer" / f"etcd-mesos-test-{os.getpid()}"
    try:
        group.mkdir()
    except OSError as error:
        pytest.skip(f"Apache Mesos needs a writable freezer of cgroups v1 for images: {error}")
    try:
        yield group.name
    finally:
        for path, _, _ in os.walk(group, topdown=False):
            until(lambda path=path: try_remove_cgroup(Path(path)), "the containers have exited")


@contextmanager
def shared_mount(folder: Path):
    """Make `folder` a mount point, so that one unmount removes all the agents' mounts below it."""
    folder.mkdir()
    subprocess.run(["mount", "--bind", "--make-private", folder, folder], check=True)
    try:
        subprocess.run(["mount", "--make-shared", folder], check=True)
        yield
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)


@contextmanager
def mesos_with_image(folder: Path, root: Path):
    """Start a Mesos with three agents that can fetch `root` as the Docker image IMAGE."""
    with freezer_group() as group, shared_mount(folder):
        save_image(root, folder / "registry")
        flags = {
            "launcher": "linux",
            "isolation": "filesystem/linux,docker/runtime",
            "image_providers": "docker",
            "image_provisioner_backend": "copy",
            "docker_registry": f"{folder}/registry",
        }
        flags_by_agent = {
            n: {"cgroups_root": f"{group}/{n}", "docker_store_dir": f"{folder}/store{n}"}
            for n in range(3)
        }
        with real_mesos.mesos(
            folder, master=PERSISTENT_REGISTRY, agent=flags, of_agent=flags_by_agent
        ) as mesos:
            library = real_mesos.LIBRARY
            (folder / "programs" / "mesos-containerizer").write_text(
                f"#!/bin/sh\nLD_LIBRARY_PATH={library} exec {sys.executable} -IS "
                f'{real_containerizer.__file__} {library}/libmesos.so "$@"\n'
            )
            yield mesos
