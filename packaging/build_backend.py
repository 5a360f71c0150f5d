"""The build backend for wheels and sdists.  It wraps setuptools, and adds to each wheel:

- The executor, self-contained as in bin/, with the Python that builds the wheel.  Agents fetch it
  from the scheduler, and do not have the environment that the scheduler is installed in.
- pymesos and our http-parser, as `etcdmesos._vendor`.  As a dependency, pymesos would require
  PyPI's http-parser, which does not compile.

An editable installation has neither: `make venv` installs their equivalents from the lock file.
"""

import base64
import csv
import hashlib
import io
import re
import stat
import sys
import sysconfig
import tempfile
import zipfile
from collections.abc import Mapping
from pathlib import Path

from setuptools.build_meta import (
    build_editable,
    build_sdist,
    get_requires_for_build_editable,
    get_requires_for_build_sdist,
    prepare_metadata_for_build_editable,
    prepare_metadata_for_build_wheel,
)
from setuptools.build_meta import build_wheel as setuptools_build_wheel
from versioning import write_version

from steps import ROOT, BuildError

__all__ = [
    "build_editable",
    "build_sdist",
    "build_wheel",
    "get_requires_for_build_editable",
    "get_requires_for_build_sdist",
    "get_requires_for_build_wheel",
    "prepare_metadata_for_build_editable",
    "prepare_metadata_for_build_wheel",
]

EXECUTOR = "etcd-mesos-executor"
VENDORED = ("pymesos", "http-parser")
"""The distributions that are copied into the wheel."""
NEEDED = (
    # The distributions that the executor bundles.
    *("addict", "attrs", "ecdsa", "h11", "h2", "hpack", "hyperframe", "logfmter", "pymesos"),
    *("pyyaml", "six", "transitions"),
    # pymesos requires kazoo, and build_bin.py parses requirements with packaging.
    *("kazoo", "packaging"),
)
"""The build requirements of a wheel, besides our http-parser."""

VENDOR = "etcdmesos/_vendor"
IMPORT_FROM = re.compile(rb"^( *)from (pymesos|http_parser)\b", re.MULTILINE)
IMPORT = re.compile(rb"^( *)import (pymesos|http_parser)$", re.MULTILINE)

Settings = Mapping[str, str | list[str] | None] | None

write_version()  # every hook of setuptools reads it


def get_requires_for_build_wheel(_config_settings: Settings = None) -> list[str]:
    """Return the build requirements at their locked versions, to make the executor reproducible."""
    lock = (ROOT / "requirements.lock").read_text()
    pinned = dict(re.findall(r"^([a-z0-9-]+)==(\S+)", lock, flags=re.MULTILINE))
    http_parser = (ROOT / "compat" / "http-parser").as_uri()
    return [f"http-parser @ {http_parser}", *(f"{name}=={pinned[name]}" for name in NEEDED)]


def build_wheel(
    wheel_directory: str,
    config_settings: Settings = None,
    metadata_directory: str | None = None,
) -> str:
    """Build the wheel, and return its file name in `wheel_directory`.  Installers call this."""
    name = str(setuptools_build_wheel(wheel_directory, config_settings, metadata_directory))
    return complete_wheel(Path(wheel_directory) / name).name


def complete_wheel(wheel: Path) -> Path:
    """Add the vendored packages and the executor to setuptools' wheel, and return its new path.

    Members run only on Linux, so a wheel for another system has the library without the executor.
    """
    # Import late: installers load this module before they have installed its build requirements.
    from importlib.metadata import distribution

    import build_bin

    with zipfile.ZipFile(wheel) as archive:
        members = {member: archive.read(member) for member in archive.infolist()}
    record = next(member for member in members if member.filename.endswith(".dist-info/RECORD"))
    del members[record]
    for vendored in VENDORED:
        for path, content in build_bin.content_of(distribution(vendored)).items():
            members[zipfile.ZipInfo(f"{VENDOR}/{path}")] = content
    if sys.platform == "linux":
        with tempfile.TemporaryDirectory() as folder:
            build_bin.build(EXECUTOR, build_bin.EXECUTABLES[EXECUTOR], Path(folder))
            scripts = record.filename.replace(".dist-info/RECORD", ".data/scripts")
            script = zipfile.ZipInfo(f"{scripts}/{EXECUTOR}")
            script.external_attr = (stat.S_IFREG | 0o755) << 16
            members[script] = (Path(folder) / EXECUTOR).read_bytes()
        # The executor contains an interpreter for this processor, so the wheel needs a platform
        # tag.
        tag = sysconfig.get_platform().replace("-", "_")
        (metadata,) = (member for member in members if member.filename.endswith(".dist-info/WHEEL"))
        members[metadata] = members[metadata].replace(b"-none-any", f"-none-{tag}".encode())
        wheel.unlink()
        wheel = wheel.with_name(wheel.name.replace("-none-any", f"-none-{tag}"))
    for member, content in members.items():
        if member.filename.endswith(".py"):
            members[member] = with_vendored_imports(content)
    return write_wheel(wheel, members, record)


def write_wheel(
    wheel: Path, members: Mapping[zipfile.ZipInfo, bytes], record: zipfile.ZipInfo
) -> Path:
    """Write `members` into `wheel`, and list their hashes and sizes in the file `record`."""
    rows = io.StringIO()
    writer = csv.writer(rows, lineterminator="\n")
    with zipfile.ZipFile(wheel, "w", zipfile.ZIP_DEFLATED) as archive:
        for member, content in members.items():
            archive.writestr(member, content, zipfile.ZIP_DEFLATED)
            digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=")
            writer.writerow((member.filename, f"sha256={digest.decode()}", len(content)))
        writer.writerow((record.filename, "", ""))
        archive.writestr(record, rows.getvalue(), zipfile.ZIP_DEFLATED)
    return wheel


def with_vendored_imports(source: bytes) -> bytes:
    """Return `source` with its imports of vendored packages redirected to `etcdmesos._vendor`."""
    vendor = VENDOR.replace("/", ".").encode()
    source = IMPORT_FROM.sub(rb"\1from " + vendor + rb".\2", source)
    source = IMPORT.sub(rb"\1from " + vendor + rb" import \2", source)
    if re.search(rb"^ *import (pymesos|http_parser)", source, re.MULTILINE):
        raise BuildError("write `import pymesos` or `from pymesos.process import …`, nothing else")
    return source
