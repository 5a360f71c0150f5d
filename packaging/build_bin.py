#!/usr/bin/env python3
"""Builds the executables in bin/.  Each is one file that runs on any Linux with this processor.

Run this with the Python of .venv, which has the packages to bundle.  An executable consists of a
shell script, a tar archive with its own Python (own_python.py), and a zip of modules.  The zip has
the project's modules that the command may import, and every distribution that those need.  Modules
are imported straight from the zip.

PyInstaller's files need the host's C library, and take at least twice as long to start.  The files
of shiv and pex need a Python on the host.

The build is reproducible, because an executor is identified by the hash of its file.  Timestamps
and order are fixed, and the byte code does not depend on the run that compiled it.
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
from executable_start import DAEMON_ENTRIES, PREPARED, PREPARED_LIBRARY, PREPARED_METHODS
from packaging.requirements import Requirement
from versioning import write_version

from steps import CACHE, INTERRUPTED, ROOT, BuildError, exclusive_lock, print_stderr

PROJECT_PACKAGE = "etcdmesos"
BIN = ROOT / "bin"
CANNOT_EXECUTE = 126
"""The exit status of an executable whose Python is in a folder that is mounted noexec."""


@dataclass(frozen=True)
class Executable:
    """One file in bin/."""

    entry: str
    """The module whose main() it runs."""
    forbidden: frozenset[str] = frozenset()
    """Distributions that must not be bundled, not even as an indirect dependency."""
    for_agents: bool = False
    """Whether it runs in a Mesos sandbox, where it always uses its bundled Python."""
    imported_later: tuple[str, ...] = ()
    """Modules that main() imports during a start.  Their code is prepared like that of `entry`."""
    empty_modules: tuple[str, ...] = ()
    """The project's modules that are bundled as empty files."""
    charts: str = "*"
    """The pattern for the files of statecharts/ that are bundled."""


EXPORTERS = ("etcdmesos", "etcdmesos.statemachine")
"""The packages that offer the library's names by lazy imports, which no executable uses."""

EXECUTABLES = {
    "etcd-mesos-scheduler": Executable(
        "etcdmesos.cli.scheduler",
        imported_later=(
            "anyio._backends._asyncio",
            "etcdmesos.adapters.certificates.authority",
            "etcdmesos.adapters.etcd.grpc_gateway",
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
        # the names that the library exports, the version, and their flags and charts.
        empty_modules=(*EXPORTERS, "etcdmesos._version", "etcdmesos.cli.flag_names"),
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

DATA_SUFFIXES = (".yaml", ".json", ".html", ".css", ".js", ".svg", ".md")
"""The suffixes of the project's data files, which are bundled with their packages."""

# Requirements that none of our commands uses, by the distribution that declares them.
UNUSED_REQUIREMENTS = {
    # pymesos uses ZooKeeper only when it gets a zk:// address.  Our code finds the master itself.
    "pymesos": {"kazoo"},
}

# ecdsa's tests, and botocore's descriptions of all AWS services.  botocore_data.py adds a few.
EXCLUDED_PREFIXES = ("botocore/data/", "ecdsa/test_")

# Distributions that also work without their compiled modules.
HAS_PURE_PYTHON_FALLBACK = {"pyyaml"}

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
        with exclusive_lock("bin"):
            write_version()
            names = arguments.names or EXECUTABLES
            if arguments.if_changed:
                build_if_changed(names, arguments.into)
            else:
                for name in names:
                    build(name, EXECUTABLES[name], arguments.into)
    except BuildError as refused:
        print_stderr(f"make: {refused}")
        return 1
    except KeyboardInterrupt:
        return INTERRUPTED
    return 0


def build_if_changed(names: Iterable[str], folder: Path) -> None:
    """Build each executable whose inputs or output file changed since its last build."""
    # Taken before the build, so that the next run sees a change made during this one.
    inputs = bundled.fingerprint(bundled.inputs())
    for name in names:
        stamp = CACHE / f"{name}.built"
        if not stamp.exists() or stamp.read_text() != inputs + bundled.fingerprint([folder / name]):
            build(name, EXECUTABLES[name], folder)
            stamp.write_text(inputs + bundled.fingerprint([folder / name]))


def build(name: str, executable: Executable, folder: Path) -> None:
    """Build the executable, and atomically replace `folder`/`name` with it.  Raises BuildError."""
    modules = reachable_modules(executable.entry, executable.empty_modules)
    distributions = required_distributions(modules)
    if forbidden := sorted(executable.forbidden & distributions.keys()):
        raise BuildError(f"{name} must do without {', '.join(forbidden)}: see who imports it")
    content = _project_content(executable, modules)
    native: dict[str, Path] = {}
    for distribution in distributions.values():
        content |= content_of(distribution)
        native |= compiled_modules(distribution)
    if "botocore" in distributions:
        content |= botocore_data.files()
    content |= {native_path(module): path.read_bytes() for module, path in native.items()}
    content["executable_start.py"] = (ROOT / "packaging" / "executable_start.py").read_bytes()
    content["__main__.py"] = main_module(executable.entry, native)
    archive = pack_executable(executable, content, native.values())
    _write_executable(archive, folder, name, for_agents=executable.for_agents)
    print_stderr(f"{name}: {len(archive) / 1e6:.1f} MB")


def _write_executable(archive: bytes, folder: Path, name: str, *, for_agents: bool) -> None:
    """Atomically replace `folder`/`name` with `archive`.

    Raises BuildError instead if it is meant for Mesos agents, but does not start in a sandbox.
    """
    folder.mkdir(parents=True, exist_ok=True)
    with tempfile.NamedTemporaryFile(dir=folder, prefix=".partial-", delete=False) as partial:
        partial.write(archive)
    built = Path(partial.name)
    built.chmod(0o755)
    if for_agents and (failure := sandbox_start_error(built)):
        built.unlink()
        raise BuildError(
            f"{name} does not run with this Python ({failure}): build with another one"
        )
    built.replace(folder / name)


def _project_content(executable: Executable, modules: Mapping[str, Path]) -> dict[str, bytes]:
    """Return the sources of `modules` and their packages' data, by their paths in the archive."""
    content: dict[str, bytes] = {}
    for module, path in modules.items():
        is_empty = module in executable.empty_modules
        content[archive_path(module, path)] = b"" if is_empty else path.read_bytes()
        if path.name == "__init__.py":
            content |= package_data(module, path.parent, executable.charts)
    return content


def sandbox_start_error(program: Path) -> str:
    """Run `program` as an agent would, with its bundled Python, and return the error if any.

    Returns "" if it starts, or if this machine cannot run the test.  Without this check, the first
    symptom would be a cluster that never starts.
    """
    if shutil.which("tar") is None:
        return ""
    with tempfile.TemporaryDirectory() as sandbox:
        env = {"PATH": os.environ.get("PATH", os.defpath), "MESOS_SANDBOX": sandbox}
        result = subprocess.run(
            ["sh", program, "-version"], env=env, capture_output=True, text=True
        )
    if result.returncode in (0, CANNOT_EXECUTE):
        return ""
    return (result.stderr.strip().splitlines() or [f"status {result.returncode}"])[-1]


# --- the project's modules


def reachable_modules(entry: str, empty_modules: Container[str] = ()) -> dict[str, Path]:
    """Return the file of each project module that `entry` may import, even indirectly or lazily.

    `empty_modules` are bundled as empty files, so their imports are not followed.
    """
    reached: dict[str, Path] = {}
    pending = [entry]
    while pending:
        module = pending.pop()
        if module in reached or (path := module_file(module)) is None:
            continue
        reached[module] = path
        if module in empty_modules:
            continue
        package, _, _ = module.rpartition(".")
        pending += [
            package,
            *(name for name in cached_imports(module, path) if is_project_module(name)),
        ]
    if entry not in reached:
        raise BuildError(f"there is no module {entry} yet")
    return reached


@functools.cache
def module_file(module: str) -> Path | None:
    base = ROOT.joinpath(*module.split("."))
    candidates = (base / "__init__.py", base.with_suffix(".py"))
    return next((path for path in candidates if module and path.exists()), None)


def is_project_module(module: str) -> bool:
    return module == PROJECT_PACKAGE or module.startswith(PROJECT_PACKAGE + ".")


@functools.cache
def cached_imports(module: str, path: Path) -> tuple[str, ...]:
    """Return the result of `find_imports`, computed once per module for all executables."""
    return tuple(find_imports(module, path))


def find_imports(module: str, path: Path) -> Iterator[str]:
    """Yield every name that a module may import, including lazy imports.

    A string that names a project module counts too, because data packages and lazily loaded modules
    are named that way.  `from a import b` counts as a and as a.b.
    """
    package = module if path.name == "__init__.py" else module.rpartition(".")[0]
    for node in runtime_nodes(ast.parse(path.read_bytes(), str(path))):
        match node:
            case ast.ImportFrom(is_lazy=1) if module in EXPORTERS:
                pass
            case ast.Import(names=names):
                yield from (name.name for name in names)
            case ast.ImportFrom(module=source, names=names, level=level):
                origin = _absolute_module(source or "", level, package)
                if is_project_module(origin) and module_file(origin) is None:
                    raise BuildError(f"{module} imports {origin}, which does not exist")
                yield origin
                yield from (f"{origin}.{name.name}" for name in names)
            case ast.Constant(value=str(text)) if is_project_module(text):
                yield text


def _absolute_module(source: str, leading_dots: int, package: str) -> str:
    """Return the full name of the module that `from ..source import x` means inside `package`."""
    if not leading_dots:
        return source
    parts = package.split(".")
    base = ".".join(parts[: len(parts) - leading_dots + 1])
    return f"{base}.{source}" if source else base


def runtime_nodes(tree: ast.AST) -> Iterator[ast.AST]:
    """Yield all nodes except those under `if TYPE_CHECKING:`."""
    for node in ast.iter_child_nodes(tree):
        if isinstance(node, ast.If) and "TYPE_CHECKING" in ast.dump(node.test):
            yield from (inner for branch in node.orelse for inner in ast.walk(branch))
        else:
            yield node
            yield from runtime_nodes(node)


def archive_path(module: str, path: Path) -> str:
    base = module.replace(".", "/")
    return f"{base}/__init__.py" if path.name == "__init__.py" else f"{base}.py"


def package_data(package: str, folder: Path, charts: str) -> dict[str, bytes]:
    """Return the data files of a package: charts, pages, or the manual with its folders.

    `charts` is the glob pattern for the state charts to include.  YAML is converted to JSON.
    """
    base = package.replace(".", "/")
    paths = folder.glob({MANUAL: "**/*", CHARTS: charts}.get(package, "*"))
    return {
        f"{base}/{path.relative_to(folder)}": (
            as_json(path) if path.suffix == ".yaml" else path.read_bytes()
        )
        for path in sorted(paths)
        if path.is_file() and path.suffix in DATA_SUFFIXES
    }


@functools.cache
def as_json(path: Path) -> bytes:
    """Convert a YAML file to JSON, which is also valid YAML but faster to parse.

    Parsing YAML would take a fifth of an executor's startup time.
    """
    return json.dumps(yaml.safe_load(path.read_bytes())).encode()  # noqa: TID251


# --- third-party distributions


def _imported_distributions(modules: dict[str, Path]) -> list[str]:
    """Return the names of the distributions that `modules` import directly.  Raises BuildError."""
    providers = importlib.metadata.packages_distributions()
    imported: list[str] = []
    for module, path in modules.items():
        for name in cached_imports(module, path):
            top = name.partition(".")[0]
            if top in sys.stdlib_module_names or top == PROJECT_PACKAGE:
                continue
            if top not in providers:
                raise BuildError(
                    f"{module} imports {top}, which is not in .venv: add it, `make lock`"
                )
            imported += providers[top]
    return imported


def required_distributions(modules: dict[str, Path]) -> dict[str, Distribution]:
    """Return the distributions that `modules` import, and all their dependencies, by name."""
    needed: dict[str, Distribution] = {}
    pending = _imported_distributions(modules)
    while pending:
        name = canonical_name(pending.pop())
        if name not in needed:
            needed[name] = importlib.metadata.distribution(name)
            pending += set(direct_requirements(needed[name])) - UNUSED_REQUIREMENTS.get(name, set())
    return dict(sorted(needed.items()))


def canonical_name(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


def direct_requirements(distribution: Distribution) -> Iterator[str]:
    for line in distribution.requires or []:
        requirement = Requirement(line)
        if requirement.marker is None or requirement.marker.evaluate({"extra": ""}):
            yield canonical_name(requirement.name)


def content_of(distribution: Distribution) -> dict[str, bytes]:
    """Return a distribution's Python files, data and licence, by their paths in the archive."""
    content: dict[str, bytes] = {}
    for name, path in installed_files(distribution):
        if should_bundle(PurePosixPath(name)):
            content[name] = path.read_bytes()
    if not content:
        raise BuildError(f"{distribution.name} has no files: install .venv again with `make venv`")
    return content


def should_bundle(path: PurePosixPath) -> bool:
    """Return whether this file of an installed dependency belongs in the executable."""
    if path.parts[0].endswith(".dist-info"):
        return re.match(r"METADATA$|LICEN[CS]E|COPYING|NOTICE", path.name) is not None
    if path.parts[0] == "..":  # scripts and data in bin/ and share/
        return False
    if "tests" in path.parts or "__pycache__" in path.parts:
        return False
    if path.as_posix().startswith(EXCLUDED_PREFIXES):
        return False
    return path.suffix not in (".so", ".c", ".pth", ".pxd", ".pxi", ".pyc", ".pyi", ".pyx")


def installed_files(distribution: Distribution) -> Iterator[tuple[str, Path]]:
    """Yield the relative name and the path of each file of `distribution`."""
    if canonical_name(distribution.name) == "http-parser":
        # This one is installed as editable, so its list of files has none of its modules.
        package = ROOT / "compat" / "http-parser"
        for path in sorted((package / "http_parser").glob("*.py")):
            yield path.relative_to(package).as_posix(), path
        return
    for file in distribution.files or []:
        yield file.as_posix(), Path(str(file.locate()))


def compiled_modules(distribution: Distribution) -> dict[str, Path]:
    """Return the extension modules that `distribution` requires, by module name."""
    if canonical_name(distribution.name) in HAS_PURE_PYTHON_FALLBACK:
        return {}
    return {
        name.partition(".")[0].replace("/", "."): path
        for name, path in installed_files(distribution)
        if path.suffix == ".so"
    }


# --- the archive


def native_path(module: str) -> str:
    """Return an extension module's path in the archive.

    The module is stored in its package's folder, which may have no other file.
    """
    return f"{module.replace('.', '/')}.so"


def main_module(entry: str, native: Iterable[str]) -> bytes:
    """Return the source of the archive's __main__.py."""
    paths = {module: native_path(module) for module in sorted(native)}
    return f"from executable_start import start\n\nstart({entry!r}, {paths!r})\n".encode()


def pack_executable(
    executable: Executable, content: Mapping[str, bytes], compiled: Iterable[Path]
) -> bytes:
    """Return the executable's bytes: a shell script, a Python interpreter, and `content` zipped.

    `compiled` has the third-party extension modules.  For a fast start, the code that every start
    needs is precompiled into three files: modules from `content` (`PREPARED`), standard library
    modules (`PREPARED_LIBRARY`), and the methods that attrs generates (`PREPARED_METHODS`).  Other
    modules each get a .pyc file.
    """
    modules = (executable.entry, *executable.imported_later)
    startup_modules = byte_code.imported_by(modules)
    prepared = byte_code.prepare_modules(startup_modules, content)
    standard_library = own_python.Library.needed_by(content, startup_modules)
    prepared_library = byte_code.prepare_modules(
        # The interpreter has imported runpy and its dependencies before our code runs.
        startup_modules - byte_code.imported_by(["runpy"], "-IS"),  # isolated, without `site`
        standard_library.sources,
        byte_code.WITHOUT_DOCSTRINGS,
    )
    members = {
        **content,
        PREPARED: prepared.file,
        PREPARED_LIBRARY: prepared_library.file,
        PREPARED_METHODS: byte_code.prepare_attrs_methods(modules),
    }
    for name, source in content.items():
        if name.endswith(".py") and name not in prepared.sources:
            members[name + "c"] = byte_code.pyc_content(name, source)
    header = own_python.executable_header(
        standard_library,
        compiled,
        for_agents=executable.for_agents,
        ignores_sighup=executable.entry in DAEMON_ENTRIES,
    )
    return _with_zip_appended(header, members)


def _with_zip_appended(header: bytes, members: Mapping[str, bytes]) -> bytes:
    """Return `header` followed by a zip of `members`, which maps paths to their content."""
    # The importer of the zip finds a package without __init__.py (google) only by its folder.
    folders = {f"{parent}/" for name in members for parent in PurePosixPath(name).parents} - {"./"}
    out = io.BytesIO()
    out.write(header)
    # Not "a", which looks for a zip near the end, and may find that of the standard library.
    with zipfile.ZipFile(out, "w", zipfile.ZIP_DEFLATED, compresslevel=9) as archive:
        for name in sorted([*members, *folders]):
            member = zipfile.ZipInfo(name)  # dated 1980, for a reproducible build
            member.external_attr = 0o644 << 16
            # Do not compress what every start reads.  Inflating gRPC alone would take 0.2 s.
            stored = name in (PREPARED, PREPARED_LIBRARY, PREPARED_METHODS) or name.endswith(".so")
            member.compress_type = zipfile.ZIP_STORED if stored else zipfile.ZIP_DEFLATED
            archive.writestr(member, members.get(name, b""))
    return out.getvalue()


if __name__ == "__main__":
    sys.exit(main())
