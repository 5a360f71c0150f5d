"""Builds wheels and sdists: setuptools does, and this adds what an installation can't do without.

- The executor, self-contained as in bin/, with the Python that builds the wheel.  Agents fetch it
  from the scheduler, and have nothing of the environment that the scheduler is installed in.
- pymesos and our http-parser, as `etcdmesos._vendor`.  As a dependency pymesos would ask for the
  registry's http-parser, which does not compile.

An editable installation has neither: `make venv` installs what they stand for from the lock.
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
from setuptools.build_meta import build_wheel as wheel_of_setuptools
from versioning import write_version

from steps import ROOT, Refused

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
CARRIED = ("pymesos", "http-parser")
"""Distributions that lie in the wheel."""
NEEDED = (
    # All that is in the executor.
    *("addict", "attrs", "ecdsa", "h11", "h2", "hpack", "hyperframe", "logfmter", "pymesos"),
    *("pyyaml", "six", "transitions"),
    # pymesos asks for it; build_bin.py reads requirements with the other.
    *("kazoo", "packaging"),
)
"""What must be there while a wheel is built, besides our http-parser."""

VENDOR = "etcdmesos/_vendor"
IMPORT_FROM = re.compile(rb"^( *)from (pymesos|http_parser)\b", re.MULTILINE)
IMPORT = re.compile(rb"^( *)import (pymesos|http_parser)$", re.MULTILINE)

Settings = Mapping[str, str | list[str] | None] | None

write_version()  # every hook of setuptools reads it


def get_requires_for_build_wheel(_config_settings: Settings = None) -> list[str]:
    """As locked: the same tree then gives the same executor, wherever it is installed."""
    lock = (ROOT / "requirements.lock").read_text()
    pinned = dict(re.findall(r"^([a-z0-9-]+)==(\S+)", lock, flags=re.MULTILINE))
    http_parser = (ROOT / "compat" / "http-parser").as_uri()
    return [f"http-parser @ {http_parser}", *(f"{name}=={pinned[name]}" for name in NEEDED)]


def build_wheel(
    wheel_directory: str,
    config_settings: Settings = None,
    metadata_directory: str | None = None,
) -> str:
    """What installers call; the name of the wheel in `wheel_directory`."""
    name = str(wheel_of_setuptools(wheel_directory, config_settings, metadata_directory))
    return complete(Path(wheel_directory) / name).name


def complete(wheel: Path) -> Path:
    """Add to a wheel of setuptools what is missing in it; where it is then.

    Members run on Linux.  Elsewhere people install the library alone, and get no executor.
    """
    # What it imports is there only now: installers ask for the requirements first.
    from importlib.metadata import distribution

    import build_bin

    with zipfile.ZipFile(wheel) as archive:
        members = {member: archive.read(member) for member in archive.infolist()}
    record = next(member for member in members if member.filename.endswith(".dist-info/RECORD"))
    del members[record]
    for carried in CARRIED:
        for path, content in build_bin.content_of(distribution(carried)).items():
            members[zipfile.ZipInfo(f"{VENDOR}/{path}")] = content
    if sys.platform == "linux":
        with tempfile.TemporaryDirectory() as folder:
            build_bin.build(EXECUTOR, build_bin.EXECUTABLES[EXECUTOR], Path(folder))
            scripts = record.filename.replace(".dist-info/RECORD", ".data/scripts")
            script = zipfile.ZipInfo(f"{scripts}/{EXECUTOR}")
            script.external_attr = (stat.S_IFREG | 0o755) << 16
            members[script] = (Path(folder) / EXECUTOR).read_bytes()
        # The interpreter in it is for this processor.
        tag = sysconfig.get_platform().replace("-", "_")
        (about,) = (member for member in members if member.filename.endswith(".dist-info/WHEEL"))
        members[about] = members[about].replace(b"-none-any", f"-none-{tag}".encode())
        wheel.unlink()
        wheel = wheel.with_name(wheel.name.replace("-none-any", f"-none-{tag}"))
    for member, content in members.items():
        if member.filename.endswith(".py"):
            members[member] = with_vendored_imports(content)
    return write_wheel(wheel, members, record)


def write_wheel(
    wheel: Path, members: Mapping[zipfile.ZipInfo, bytes], record: zipfile.ZipInfo
) -> Path:
    """Write these files into `wheel`, and into `record` the list of them."""
    rows = io.StringIO()
    lines = csv.writer(rows, lineterminator="\n")
    with zipfile.ZipFile(wheel, "w", zipfile.ZIP_DEFLATED) as archive:
        for member, content in members.items():
            archive.writestr(member, content, zipfile.ZIP_DEFLATED)
            digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=")
            lines.writerow((member.filename, f"sha256={digest.decode()}", len(content)))
        lines.writerow((record.filename, "", ""))
        archive.writestr(record, rows.getvalue(), zipfile.ZIP_DEFLATED)
    return wheel


def with_vendored_imports(source: bytes) -> bytes:
    """The module, importing what is carried from where it lies in the wheel."""
    vendor = VENDOR.replace("/", ".").encode()
    source = IMPORT_FROM.sub(rb"\1from " + vendor + rb".\2", source)
    source = IMPORT.sub(rb"\1from " + vendor + rb" import \2", source)
    if re.search(rb"^ *import (pymesos|http_parser)", source, re.MULTILINE):
        raise Refused("write `import pymesos` or `from pymesos.process import …`, nothing else")
    return source
