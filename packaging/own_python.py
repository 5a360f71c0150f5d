"""Bundles a Python into the executables, for machines that have no matching one.

The bundle is a copy of the Python that runs the build: its interpreter, the standard library, the
shared libraries that both need, and the dynamic loader.  So the host needs only Linux on the same
processor, with any libc.  The shell script at the start of the executable unpacks and runs it.

The output is reproducible, like the rest of an executable.
"""

import hashlib
import io
import os
import platform
import re
import shutil
import struct
import subprocess
import sys
import sysconfig
import tarfile
import zipfile
import zlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Self

import byte_code
import unpacked_python
from executable_start import OWN_PYTHON

from steps import CACHE, BuildError

INTERPRETER = Path(sys.executable).resolve()
STANDARD_LIBRARY = Path(sysconfig.get_path("stdlib"))
EXTENSIONS = Path(sysconfig.get_config_var("DESTSHARED") or STANDARD_LIBRARY / "lib-dynload")
"""The folder of the standard library's extension modules that are not built into the
interpreter."""
NAME = f"python{sys.version_info.major}.{sys.version_info.minor}"
SCRIPT = Path(unpacked_python.__file__)

# Modules that are imported only optionally, or only by tests and tools.
EXCLUDED_MODULES = re.compile(
    r"test|idlelib|tkinter|turtle|lib2to3|ensurepip|distutils|pydoc|doctest|pdb|_?curses|readline"
    r"|_codecs_|_multibytecodec"
    r"|encodings\.(big5|cp(?!437)|euc|gb|hp_|hz|iso2022|iso8859|johab|koi|kz|mac|palmos|ptcp|shift|tis)"
)
IMPORT = re.compile(
    rb"^[ \t]*(?:lazy[ \t]+)?"  # lazy imports of Python 3.15
    rb"(?:import[ \t]+(.+)|from[ \t]+(\.*)(\S*)[ \t]+import[ \t]+(\([^)]*\)|.+))",
    re.MULTILINE,
)
ALWAYS_BUNDLED = ("_strptime", "runpy", "encodings", "zlib")
"""Modules that a scan of the sources would miss, because C code or SCRIPT imports them."""
PARTS_OF_GLIBC = (
    "libanl.so.1",
    "libdl.so.2",
    "libpthread.so.0",
    "libresolv.so.2",
    "librt.so.1",
    "libutil.so.1",
)
"""Bundled even if Python does not need them.  The host's NSS modules may, and the host's own copies
work only with the host's version of the C library."""


LAUNCHER_TEMPLATE = """\
#!/bin/sh
# Behind these lines: a tar archive with a Python, and a zip with the modules that it runs.
# The host's own Python does if it is a {python}; but members find the same one on every agent.
{trap}if [ -z "$MESOS_SANDBOX" ]; then
  host=$({python} -ISc 'import sys; print(sys.executable)' 2>/dev/null) &&
    exec "$host" -IS "$0" "$@"
fi
fail() {{ echo "${{0##*/}}: $2" >&2; exit "$1"; }}
folder=${{MESOS_SANDBOX:-${{CACHE_DIRECTORY:-${{XDG_CACHE_HOME:-$HOME/.cache}}/etcd-mesos}}}}
own=$folder/python-{hash}
elsewhere=; [ -n "$MESOS_SANDBOX" ] || elsewhere="; CACHE_DIRECTORY=FOLDER chooses another one"
[ -z "$MESOS_SANDBOX" ] || [ -d "$folder" ] ||
  fail 126 "its user may not enter $folder: the agent's --work_dir must let others pass (chmod o+x,\
 and umask 022 for the agent)"
# That is made for the host's C library, which may be newer than this one.
unset LD_PRELOAD
unpacked() {{
  "$1/lib/{loader}" --library-path "$1/lib" "$1/bin/{python}" -X utf8 -IS "$1/{script}" "$2"
}}
# Only its output shows that it is intact: the shell runs an empty file with success.
{{ [ -d "$own" ] && found=$(ulimit -c 0; unpacked "$own") || found=; }} 2>/dev/null
if [ "$found" != {checksum} ]; then
  machine=$(uname -m)
  [ "$machine" = {machine} ] ||
    fail 126 "is for {machine}, and this machine is $machine: build it on such a machine"
  new=$own.$$
  # An executor has its new sandbox to itself, so no other program can see half of the files.
  if {for_agents} && [ -n "$MESOS_SANDBOX" ] && [ ! -e "$own" ]; then new=$own; fi
  abandon() {{ rm -rf "$new"; fail "$1" "$2 $folder$elsewhere"; }}
  mkdir -p "$new" && {{
    while read -r line && [ "$line" != "# tar" ]; do :; done
    tar -xf - -C "$new"
  }} <"$0" || abandon 1 "cannot unpack its Python into"
  "$new/lib/{loader}" --version >/dev/null 2>&1 ||
    abandon 126 "no program can run here: this must not be mounted noexec:"
  if [ "$new" != "$own" ]; then
    unpacked "$new" "$own" || abandon 1 "cannot unpack its Python into"
    rm -rf "$new"
  fi
fi
exec "$own/lib/{loader}" --library-path "$own/lib" "$own/bin/{python}" -X utf8 -IS "$0" "$@"
# tar
"""


def executable_header(
    library: Library, compiled: Iterable[Path], *, for_agents: bool, ignores_sighup: bool
) -> bytes:
    """Return the part of an executable before its zip: the shell script and the Python's tar.

    `compiled` has the third-party extension modules, whose shared libraries are bundled too.
    """
    loader = loader_of(INTERPRETER)
    files = python_files(loader, library, compiled)
    archive = tar_archive(files)
    launcher = LAUNCHER_TEMPLATE.format(
        python=NAME,
        trap="trap '' HUP\n" if ignores_sighup else "",
        for_agents="true" if for_agents else "false",
        hash=hashlib.sha256(archive).hexdigest()[:12],
        machine=platform.machine(),
        loader=loader.name,
        script=SCRIPT.name,
        checksum=zlib.crc32(b"".join(files.values())),
    )
    return launcher.encode() + archive


def python_files(loader: Path, library: Library, compiled: Iterable[Path]) -> dict[str, bytes]:
    """Return the bundled Python's files by name, in the order in which they are checksummed."""
    libraries = required_libraries(loader, [INTERPRETER, *library.compiled, *compiled])
    libraries |= parts_of_glibc(loader)
    folder = f"{sys.platlibdir}/{NAME}"
    files = {
        OWN_PYTHON: wrapper_script(loader.name).encode(),
        SCRIPT.name: SCRIPT.read_bytes(),
        f"bin/{NAME}": strip_debug_data(INTERPRETER.read_bytes()),
        f"lib/{loader.name}": strip_debug_data(loader.read_bytes()),
        f"{sys.platlibdir}/{NAME.replace('.', '')}.zip": library.byte_code(),
        # The interpreter locates its standard library by looking for os.py.
        f"{folder}/os.py": library.sources["os.py"],
    }
    files |= {
        f"lib/{name}": strip_debug_data(path.read_bytes()) for name, path in libraries.items()
    }
    for path in library.compiled:
        files[f"{folder}/lib-dynload/{path.name}"] = strip_debug_data(path.read_bytes())
    for name, path in licences_of([INTERPRETER, loader, *libraries.values()]).items():
        files[f"licences/{name}"] = path.read_bytes()
    names = sorted([*files, unpacked_python.NAMES])
    files[unpacked_python.NAMES] = "\n".join(names).encode()
    return {name: files[name] for name in names}


def tar_archive(files: Mapping[str, bytes]) -> bytes:
    """Return a tar archive of `files`.  It is uncompressed, because unpacking delays a member."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.USTAR_FORMAT) as archive:
        for name, content in files.items():
            member = tarfile.TarInfo(name)  # dated 1970 and owned by root
            member.size = len(content)
            member.mode = 0o755
            archive.addfile(member, io.BytesIO(content))
    return out.getvalue()


def system_files(compiled: Iterable[Path]) -> list[Path]:
    """Return the interpreter, loader, C libraries and licences that go with these extensions."""
    loader = loader_of(INTERPRETER)
    libraries = {
        path for file in (INTERPRETER, *compiled) for _, path in linked_libraries(loader, file)
    }
    programs = [INTERPRETER, loader, *filter(None, libraries), *parts_of_glibc(loader).values()]
    return [*programs, *licences_of(programs).values()]


def wrapper_script(loader: str) -> str:
    """Return the shell script that serves as `sys.executable` of the bundled Python.

    The loader's --library-path overrides LD_LIBRARY_PATH, so the script appends that variable.
    Apache Mesos finds its libraries through it.
    """
    return f"""\
#!/bin/sh
here=${{0%/*}}
libraries=$here/lib${{LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}}
exec "$here/lib/{loader}" --library-path "$libraries" "$here/bin/{NAME}" "$@"
"""


# --- the standard library


@dataclass(frozen=True)
class Library:
    """The part of the standard library that a program may import."""

    sources: Mapping[str, bytes]
    """The source files, by their paths relative to the standard library's folder."""
    compiled: tuple[Path, ...]

    @classmethod
    def needed_by(cls, content: Mapping[str, bytes], extra_modules: Iterable[str]) -> Self:
        """Collect the standard modules in `extra_modules`, and all that they or `content`
        import."""
        sources: dict[str, bytes] = {}
        pending = {*extra_modules, *ALWAYS_BUNDLED}
        seen = set[str]()
        for name, source in content.items():
            if name.endswith(".py"):
                pending |= set(named_in(source, ""))
        while pending:
            module = pending.pop()
            if module in seen or EXCLUDED_MODULES.match(module):
                continue
            seen.add(module)
            path = _standard_module_file(module)
            if path is None:
                continue
            source = path.read_bytes()
            sources[path.relative_to(STANDARD_LIBRARY).as_posix()] = source
            parent = module.rpartition(".")[0]
            package = module if path.name == "__init__.py" else parent
            pending |= {parent, *named_in(source, package)} - {""}
            if module == "encodings":
                pending |= {f"encodings.{file.stem}" for file in path.parent.glob("*.py")}
        compiled = (
            file for file in EXTENSIONS.glob("*.*.so") if file.name.partition(".")[0] in seen
        )
        return cls(sources=dict(sorted(sources.items())), compiled=tuple(sorted(compiled)))

    def byte_code(self) -> bytes:
        """Return a zip of the compiled sources.  It is cached, because compiling takes seconds."""
        digest = hashlib.sha256(sys.version.encode() + Path(byte_code.__file__).read_bytes())
        for name, source in self.sources.items():
            digest.update(name.encode() + hashlib.sha256(source).digest())
        cached = CACHE / "python" / f"{digest.hexdigest()[:32]}.zip"
        if not cached.exists():
            cached.parent.mkdir(parents=True, exist_ok=True)
            partial = cached.with_suffix(f".{os.getpid()}")
            with zipfile.ZipFile(partial, "w") as archive:
                for name, source in self.sources.items():
                    member = zipfile.ZipInfo(f"{name}c")  # x.pyc, with a fixed date (1980)
                    # The encodings are imported before zlib can be, so they are not compressed.
                    stored = name.startswith("encodings/")
                    member.compress_type = zipfile.ZIP_STORED if stored else zipfile.ZIP_DEFLATED
                    code = byte_code.pyc_content(name, source, byte_code.WITHOUT_DOCSTRINGS)
                    archive.writestr(member, code)
            partial.replace(cached)
        return cached.read_bytes()


def _standard_module_file(module: str) -> Path | None:
    """Return the source file of `module` in the standard library, or None if it has none."""
    if module.partition(".")[0] not in sys.stdlib_module_names:
        return None
    base = STANDARD_LIBRARY.joinpath(*module.split("."))
    candidates = (base / "__init__.py", base.with_suffix(".py"))
    return next((path for path in candidates if path.exists()), None)


def named_in(source: bytes, package: str) -> Iterator[str]:
    """Yield every name that a module in `package` may import, and some harmless false matches.

    `from a import b` counts as a and as a.b.
    """
    for modules, dots, origin, names in IMPORT.findall(source):
        yield from re.findall(r"[\w.]+", modules.decode())
        # In a relative import, each dot after the first goes up one package.
        parts = package.split(".")[: 1 - len(dots) or None] if dots else []
        start = ".".join(filter(None, [*parts, origin.decode()]))
        yield start
        yield from (f"{start}.{name}" for name in re.findall(r"\w+", names.decode()))


# --- programs and libraries: names as in <elf.h>

PT_INTERP = 3


def elf_segments(image: bytes) -> Iterator[tuple[int, int, int]]:
    """Yield the type, offset and file size of each segment of an ELF file."""
    (first,) = struct.unpack_from("<Q", image, 0x20)  # e_phoff
    size, count = struct.unpack_from("<HH", image, 0x36)  # e_phentsize, e_phnum
    for header in range(first, first + size * count, size):
        kind, _, offset, _, _, length = struct.unpack_from("<IIQQQQ", image, header)
        yield kind, offset, length


def loader_of(program: Path) -> Path:
    """Return the path of the dynamic loader that `program` requests."""
    image = program.read_bytes()
    for kind, offset, length in elf_segments(image):
        if kind == PT_INTERP:
            return Path(image[offset : offset + length - 1].decode())
    raise BuildError(f"{program} is linked statically: build with another Python")


def required_libraries(loader: Path, files: Iterable[Path]) -> dict[str, Path]:
    """Return the shared libraries that `files` need, by soname.

    Raises BuildError if one is missing.
    """
    libraries = {}
    for file in files:
        for name, path in linked_libraries(loader, file):
            if path is None:
                raise BuildError(f"{file} needs {name}, which is not on this machine")
            libraries[name] = path
    return libraries


def parts_of_glibc(loader: Path) -> dict[str, Path]:
    """Return the libraries of PARTS_OF_GLIBC that exist next to the interpreter's libc, by name."""
    libc = dict(linked_libraries(loader, INTERPRETER)).get("libc.so.6")
    paths = [libc.with_name(name) for name in PARTS_OF_GLIBC] if libc else []
    return {path.name: path for path in paths if path.exists()}


def linked_libraries(loader: Path, file: Path) -> Iterator[tuple[str, Path | None]]:
    """Yield the name and path of each library that `file` needs.  A missing one has no path."""
    for line in output_lines(str(loader), "--list", str(file)):
        name, arrow, path = (*line.split()[:3], "", "")[:3]
        if arrow == "=>" and name != loader.name:
            yield name, None if path == "not" else Path(path)  # "not found"


def strip_debug_data(image: bytes) -> bytes:
    """Return an ELF file without the debugging data that follows its last segment."""
    end = max(offset + length for _, offset, length in elf_segments(image))
    kept = bytearray(image[:end])
    struct.pack_into("<Q", kept, 0x28, 0)  # e_shoff: there is no section table
    struct.pack_into("<HHH", kept, 0x3A, 0, 0, 0)  # e_shentsize, e_shnum, e_shstrndx
    return bytes(kept)


# --- licences


def licences_of(files: Iterable[Path]) -> dict[str, Path]:
    """Return Python's licence, and those of the dpkg or rpm packages that own `files`, by name."""
    licences: list[tuple[str, Path]] = []
    if (python_licence := STANDARD_LIBRARY / "LICENSE.txt").exists():
        licences.append(("python", python_licence))
    names = {str(file.resolve()) for file in files}
    if shutil.which("dpkg-query"):
        # Where /lib is a link to /usr/lib, a package may name either.
        names |= {name.removeprefix("/usr") for name in names}
        for line in output_lines("dpkg-query", "--search", *sorted(names)):
            package = re.split("[:,]", line)[0]
            licences.append((package, Path("/usr/share/doc", package, "copyright")))
    elif shutil.which("rpm"):
        for line in output_lines("rpm", "--query", "--licensefiles", "--file", *sorted(names)):
            licences.append((f"{Path(line).parent.name}-{Path(line).name}", Path(line)))
    return {name: path for name, path in licences if path.is_file()}


def output_lines(*command: str) -> list[str]:
    return subprocess.run(command, capture_output=True, text=True).stdout.splitlines()
