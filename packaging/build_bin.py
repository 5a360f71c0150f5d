#!/usr/bin/env python3
"""Builds the executables in bin/: each one a file that runs on any Linux with this processor.

Run by the Python of .venv, which holds what goes in.  An executable is some lines of shell, a tar
archive with a Python of its own (own_python.py), and a zip of the modules that it runs: those of
ours that its command reaches by imports, and the whole of every distribution those need.  Modules
are imported straight from the zip.

PyInstaller's files need the host's C library, and start in twice the time or more; those of shiv
and pex need a Python on the host.

The same content gives the same bytes, because executors are known by the hash of their file: fixed
times and order, and byte code that does not depend on the run that compiled it.
"""

import argparse
import ast
import functools
import importlib.metadata
import io
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import zipfile
from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import dataclass
from importlib.metadata import Distribution
from pathlib import Path, PurePosixPath

import botocore_data
import bundled
import byte_code
import own_python
import yaml
from executable_start import LASTING, PREPARED, PREPARED_LIBRARY, PREPARED_METHODS
from packaging.requirements import Requirement
from versioning import write_version

from steps import CACHE, INTERRUPTED, ROOT, Refused, one_at_a_time, say

OURS = "etcdmesos"
BIN = ROOT / "bin"
CANNOT_EXECUTE = 126
"""The status of an executable whose Python lies in a folder that is mounted noexec."""


@dataclass(frozen=True)
class Executable:
    """One file in bin/."""

    entry: str
    """The module whose main() it runs."""
    forbidden: frozenset[str] = frozenset()
    """Distributions that must not get in, not even through somebody else's import."""
    for_agents: bool = False
    """It always runs with its own Python."""
    imported_later: tuple[str, ...] = ()
    """Modules that main() imports during a start.  Their code is prepared like that of `entry`."""
    empty_modules: tuple[str, ...] = ()
    """Modules of ours that are bundled without their code."""
    charts: str = "*"
    """The pattern for the files of statecharts/ that are bundled."""


EXECUTABLES = {
    "etcd-mesos-scheduler": Executable(
        "etcdmesos.cli.scheduler",
        imported_later=(
            "anyio._backends._asyncio",
            "etcdmesos.adapters.certificates.authority",
            "etcdmesos.adapters.etcd.progress",
            "etcdmesos.cli.config_file",
            "etcdmesos.cluster.controller",
            "etcdmesos.daemons.scheduler.admin",
            "etcdmesos.daemons.scheduler.backup_ports",
            "h2.connection",
        ),
    ),
    # Fetched to every agent and started there: small, quick, and nothing compiled.
    "etcd-mesos-executor": Executable(
        "etcdmesos.cli.executor",
        forbidden=frozenset(
            {"botocore", "cryptography", "etcd3", "grpcio", "hypothesis", "kazoo", "protobuf"}
            | {"pyrage", "starlette", "uvicorn"}
        ),
        for_agents=True,
        # Any change in this file needs a rollout, so it omits what changes with other programs:
        # the old names that `etcdmesos` installs, the version, and their flags and charts.
        empty_modules=("etcdmesos", "etcdmesos._version", "etcdmesos.cli.flag_names"),
        charts="executor.yaml",
    ),
    "etcd-mesos-local": Executable("etcdmesos.cli.local"),
    "etcd-mesos-proxy": Executable("etcdmesos.cli.proxy"),
    "etcd-mesos-sim": Executable("etcdmesos.cli.sim"),
    "etcd-mesos-ctl": Executable(
        "etcdmesos.cli.ctl",
        forbidden=frozenset({"etcd3", "grpcio", "pymesos", "starlette", "uvicorn"}),
    ),
}

DATA = (".yaml", ".json", ".html", ".css", ".js", ".svg", ".md")
"""What of ours is read and not imported."""

# What a distribution asks for and none of our commands reaches.
NOT_NEEDED = {
    # pymesos asks ZooKeeper for the master only when it is given a zk:// address; ours finds the
    # master by itself.
    "pymesos": {"kazoo"},
}

# ecdsa's tests, and botocore's descriptions of all AWS services.  botocore_data.py adds a few.
LEFT_OUT = ("botocore/data/", "ecdsa/test_")

# Distributions that have compiled modules, and do without.
PURE_IF_NEED_BE = {"pyyaml"}

OLD_NAMES = "etcdmesos.released_names"
MANUAL = "etcdmesos.docs"
CHARTS = "etcdmesos.statecharts"


def main() -> int:
    parser = argparse.ArgumentParser(description="build the executables in bin/")
    parser.add_argument("names", nargs="*", metavar="NAME", help="default: all of them")
    parser.add_argument("--into", type=Path, default=BIN, metavar="FOLDER")
    parser.add_argument("--if-changed", action="store_true", help="skip what is up to date")
    arguments = parser.parse_args()
    for name in arguments.names:
        if name not in EXECUTABLES:
            parser.error(f"no executable {name!r}: there are {', '.join(EXECUTABLES)}")
    try:
        with one_at_a_time("bin"):
            write_version()
            names = arguments.names or EXECUTABLES
            if arguments.if_changed:
                build_if_changed(names, arguments.into)
            else:
                for name in names:
                    build(name, EXECUTABLES[name], arguments.into)
    except Refused as refused:
        say(f"make: {refused}")
        return 1
    except KeyboardInterrupt:
        return INTERRUPTED
    return 0


def build_if_changed(names: Iterable[str], folder: Path) -> None:
    # Taken before the build, so that the next run sees a change made during this one.
    inputs = bundled.fingerprint(bundled.inputs())
    for name in names:
        stamp = CACHE / f"{name}.built"
        if not stamp.exists() or stamp.read_text() != inputs + bundled.fingerprint([folder / name]):
            build(name, EXECUTABLES[name], folder)
            stamp.write_text(inputs + bundled.fingerprint([folder / name]))


def build(name: str, executable: Executable, folder: Path) -> None:
    modules = reached_from(executable.entry, executable.empty_modules)
    distributions = needed_by(modules)
    if intruders := sorted(executable.forbidden & distributions.keys()):
        raise Refused(f"{name} must do without {', '.join(intruders)}: see who imports it")
    content: dict[str, bytes] = {}
    for module, path in modules.items():
        is_empty = module in executable.empty_modules
        content[archive_path(module, path)] = b"" if is_empty else path.read_bytes()
        if path.name == "__init__.py":
            content |= data_beside(module, path.parent, executable.charts)
    native: dict[str, Path] = {}
    for distribution in distributions.values():
        content |= content_of(distribution)
        native |= compiled_modules(distribution)
    if "botocore" in distributions:
        content |= botocore_data.files()
    content |= {native_path(module): path.read_bytes() for module, path in native.items()}
    content["executable_start.py"] = (ROOT / "packaging" / "executable_start.py").read_bytes()
    content["__main__.py"] = main_module(executable.entry, native)
    archive = packed(executable, content, native.values())
    folder.mkdir(parents=True, exist_ok=True)
    target = folder / name
    with tempfile.NamedTemporaryFile(dir=folder, prefix=".partial-", delete=False) as partial:
        partial.write(archive)
    made = Path(partial.name)
    made.chmod(0o755)
    if executable.for_agents and (failure := failure_on_an_agent(made)):
        made.unlink()
        raise Refused(f"{name} does not run with this Python ({failure}): build with another one")
    made.replace(target)
    say(f"{name}: {len(archive) / 1e6:.1f} MB")


def failure_on_an_agent(program: Path) -> str:
    """Why it does not start with the Python that it brings along; "" if it does, or if that can't
    be tried here.  Otherwise that would first be seen as a cluster that never starts."""
    if shutil.which("tar") is None:
        return ""
    with tempfile.TemporaryDirectory() as sandbox:
        given = {"PATH": os.environ.get("PATH", os.defpath), "MESOS_SANDBOX": sandbox}
        ran = subprocess.run(["sh", program, "-version"], env=given, capture_output=True, text=True)
    if ran.returncode in (0, CANNOT_EXECUTE):
        return ""
    return (ran.stderr.strip().splitlines() or [f"status {ran.returncode}"])[-1]


# --- our own modules


def reached_from(entry: str, empty_modules: Container[str] = ()) -> dict[str, Path]:
    """Our modules that importing `entry` may import, now or later, and their files."""
    reached: dict[str, Path] = {}
    waiting = [entry]
    while waiting:
        module = waiting.pop()
        if module in reached or (path := file_of(module)) is None:
            continue
        reached[module] = path
        if module in empty_modules:
            continue
        package, _, _ = module.rpartition(".")
        waiting += [package, *(name for name in imports(module, path) if is_ours(name))]
    if entry not in reached:
        raise Refused(f"there is no module {entry} yet")
    return reached


@functools.cache
def file_of(module: str) -> Path | None:
    base = ROOT.joinpath(*module.split("."))
    candidates = (base / "__init__.py", base.with_suffix(".py"))
    return next((path for path in candidates if module and path.exists()), None)


def is_ours(module: str) -> bool:
    return module == OURS or module.startswith(OURS + ".")


@functools.cache
def imports(module: str, path: Path) -> tuple[str, ...]:
    """`find_imports`, once per module for all executables."""
    return tuple(find_imports(module, path))


def find_imports(module: str, path: Path) -> Iterator[str]:
    """Every name a module may import, those within functions too.

    A string that is the name of one of our modules counts: that is how packages of data and
    modules loaded late are named.  Not so in the table of old names, which no executable uses.
    `from a import b` counts as a and as a.b.
    """
    package = module if path.name == "__init__.py" else module.rpartition(".")[0]
    for node in nodes_that_run(ast.parse(path.read_bytes(), str(path))):
        match node:
            case ast.Import(names=names):
                yield from (name.name for name in names)
            case ast.ImportFrom(module=source, names=names, level=level):
                parts = package.split(".")
                start = ".".join(parts[: len(parts) - level + 1]) + "." if level else ""
                origin = (start + (source or "")).rstrip(".")
                if is_ours(origin) and file_of(origin) is None:
                    raise Refused(f"{module} imports {origin}, which does not exist")
                yield origin
                yield from (f"{origin}.{name.name}" for name in names)
            case ast.Constant(value=str(text)) if is_ours(text) and module != OLD_NAMES:
                yield text


def nodes_that_run(tree: ast.AST) -> Iterator[ast.AST]:
    """All nodes but those under `if TYPE_CHECKING:`."""
    for node in ast.iter_child_nodes(tree):
        if isinstance(node, ast.If) and "TYPE_CHECKING" in ast.dump(node.test):
            yield from (inner for branch in node.orelse for inner in ast.walk(branch))
        else:
            yield node
            yield from nodes_that_run(node)


def archive_path(module: str, path: Path) -> str:
    base = module.replace(".", "/")
    return f"{base}/__init__.py" if path.name == "__init__.py" else f"{base}.py"


def data_beside(package: str, folder: Path, charts: str) -> dict[str, bytes]:
    """Return the data files of a package: charts, pages, or the manual with its folders."""
    base = package.replace(".", "/")
    paths = folder.glob({MANUAL: "**/*", CHARTS: charts}.get(package, "*"))
    return {
        f"{base}/{path.relative_to(folder)}": (
            as_json(path) if path.suffix == ".yaml" else path.read_bytes()
        )
        for path in sorted(paths)
        if path.is_file() and path.suffix in DATA
    }


@functools.cache
def as_json(path: Path) -> bytes:
    """The same data, still YAML, and quicker to read: that is a fifth of an executor's start."""
    return json.dumps(yaml.safe_load(path.read_bytes())).encode()  # noqa: TID251


# --- other people's


def needed_by(modules: dict[str, Path]) -> dict[str, Distribution]:
    """The distributions that the modules import, and what those ask for in turn."""
    providers = importlib.metadata.packages_distributions()
    needed: dict[str, Distribution] = {}
    waiting: list[str] = []
    for module, path in modules.items():
        for name in imports(module, path):
            top = name.partition(".")[0]
            if top in sys.stdlib_module_names or top == OURS:
                continue
            if top not in providers:
                raise Refused(f"{module} imports {top}, which is not in .venv: add it, `make lock`")
            waiting += providers[top]
    while waiting:
        name = canonical(waiting.pop())
        if name not in needed:
            needed[name] = importlib.metadata.distribution(name)
            waiting += set(asked_for_by(needed[name])) - NOT_NEEDED.get(name, set())
    return dict(sorted(needed.items()))


def canonical(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


def asked_for_by(distribution: Distribution) -> Iterator[str]:
    for line in distribution.requires or []:
        requirement = Requirement(line)
        if requirement.marker is None or requirement.marker.evaluate({"extra": ""}):
            yield canonical(requirement.name)


def content_of(distribution: Distribution) -> dict[str, bytes]:
    """The Python files and data of a distribution, and its licence."""
    content: dict[str, bytes] = {}
    for name, path in files_of(distribution):
        if goes_in(PurePosixPath(name)):
            content[name] = path.read_bytes()
    if not content:
        raise Refused(f"{distribution.name} has no files: install .venv again with `make venv`")
    return content


def goes_in(path: PurePosixPath) -> bool:
    if path.parts[0].endswith(".dist-info"):
        return re.match(r"METADATA$|LICEN[CS]E|COPYING|NOTICE", path.name) is not None
    if path.parts[0] == "..":  # what an installation puts into bin/ and share/
        return False
    if "tests" in path.parts or "__pycache__" in path.parts:
        return False
    if path.as_posix().startswith(LEFT_OUT):
        return False
    return path.suffix not in (".so", ".c", ".pth", ".pxd", ".pxi", ".pyc", ".pyi", ".pyx")


def files_of(distribution: Distribution) -> Iterator[tuple[str, Path]]:
    if canonical(distribution.name) == "http-parser":
        # Ours and installed editable, so its list of files names none of its modules.
        package = ROOT / "compat" / "http-parser"
        for path in sorted((package / "http_parser").glob("*.py")):
            yield path.relative_to(package).as_posix(), path
        return
    for file in distribution.files or []:
        path = Path(str(file.locate()))
        # Debian 12's pip installs what is no wheel without a list of its files: then this is the
        # list of its sources.
        if path.exists():
            yield file.as_posix(), path


def compiled_modules(distribution: Distribution) -> dict[str, Path]:
    """Those that it can't do without, by name."""
    if canonical(distribution.name) in PURE_IF_NEED_BE:
        return {}
    return {
        name.partition(".")[0].replace("/", "."): path
        for name, path in files_of(distribution)
        if path.suffix == ".so"
    }


# --- the archive


def native_path(module: str) -> str:
    """Return a compiled module's name in the archive.  It lies in the folder of its package, which
    may have no other file."""
    return f"{module.replace('.', '/')}.so"


def main_module(entry: str, native: Iterable[str]) -> bytes:
    places = {module: native_path(module) for module in sorted(native)}
    return f"from executable_start import start\n\nstart({entry!r}, {places!r})\n".encode()


def packed(executable: Executable, content: Mapping[str, bytes], compiled: Iterable[Path]) -> bytes:
    """The executable: how it starts, its Python, and the zip of `content`."""
    modules = (executable.entry, *executable.imported_later)
    at_the_start = byte_code.imported_by(modules)
    prepared = byte_code.prepared(at_the_start, content)
    library = own_python.Library.needed_by(content, at_the_start)
    ready = byte_code.prepared(
        # Those are there before any code of ours runs.
        at_the_start - byte_code.imported_by(["runpy"], "-IS"),
        library.sources,
        byte_code.WITHOUT_DOCSTRINGS,
    )
    members = {
        **content,
        PREPARED: prepared.file,
        PREPARED_LIBRARY: ready.file,
        PREPARED_METHODS: byte_code.written_by_attrs(modules),
    }
    for name, source in content.items():
        if name.endswith(".py") and name not in prepared.sources:
            members[name + "c"] = byte_code.beside_source(name, source)
    # The importer of the zip finds a package without __init__.py (google) only by its folder.
    folders = {f"{parent}/" for name in members for parent in PurePosixPath(name).parents} - {"./"}
    out = io.BytesIO()
    start = own_python.before_the_zip(
        library,
        compiled,
        for_agents=executable.for_agents,
        ignores_sighup=executable.entry in LASTING,
    )
    out.write(start)
    # Not "a", which looks for a zip near the end, and may find that of the standard library.
    with zipfile.ZipFile(out, "w", zipfile.ZIP_DEFLATED, compresslevel=9) as archive:
        for name in sorted([*members, *folders]):
            member = zipfile.ZipInfo(name)  # the year 1980, whoever builds it and when
            member.external_attr = 0o644 << 16
            # Do not compress what every start reads.  Inflating gRPC alone would take 0.2 s.
            stored = name in (PREPARED, PREPARED_LIBRARY, PREPARED_METHODS) or name.endswith(".so")
            member.compress_type = zipfile.ZIP_STORED if stored else zipfile.ZIP_DEFLATED
            archive.writestr(member, members.get(name, b""))
    return out.getvalue()


if __name__ == "__main__":
    sys.exit(main())
