"""The Python that executables bring along, for machines that have none that fits.

It is the one that builds them: its interpreter, the standard library, the libraries that both need,
and the system's dynamic loader, which starts it.  So it asks nothing of its host but Linux on the
same processor, whatever libc that has.  executable_start.py and the shell lines before the archive
(build_bin.py) start it.

The same content gives the same bytes, as for all that is in an executable.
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

from steps import CACHE, Refused

INTERPRETER = Path(sys.executable).resolve()
STANDARD_LIBRARY = Path(sysconfig.get_path("stdlib"))
EXTENSIONS = Path(sysconfig.get_config_var("DESTSHARED") or STANDARD_LIBRARY / "lib-dynload")
"""Where its compiled modules are, but for those within the interpreter."""
NAME = f"python{sys.version_info.major}.{sys.version_info.minor}"
SCRIPT = Path(unpacked_python.__file__)

# What is asked for in case it is there, or for tests and tools alone.
LEFT_OUT = re.compile(
    r"test|idlelib|tkinter|turtle|lib2to3|ensurepip|distutils|pydoc|doctest|pdb|_?curses|readline"
    r"|_codecs_|_multibytecodec"
    r"|encodings\.(big5|cp(?!437)|euc|gb|hp_|hz|iso2022|iso8859|johab|koi|kz|mac|palmos|ptcp|shift|tis)"
)
IMPORT = re.compile(
    rb"^[ \t]*(?:lazy[ \t]+)?"  # as Python 3.15 has it
    rb"(?:import[ \t]+(.+)|from[ \t]+(\.*)(\S*)[ \t]+import[ \t]+(\([^)]*\)|.+))",
    re.MULTILINE,
)
ALWAYS = ("_strptime", "runpy", "encodings", "zlib")
"""Imported by what is no Python source, or by SCRIPT."""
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


START = """\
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


def before_the_zip(
    library: "Library", compiled: Iterable[Path], *, for_agents: bool, ignores_sighup: bool
) -> bytes:
    """The beginning of an executable that needs this much of the standard library, and has modules
    of others that are `compiled`."""
    loader = loader_of(INTERPRETER)
    files = files_of(loader, library, compiled)
    archive = packed(files)
    start = START.format(
        python=NAME,
        trap="trap '' HUP\n" if ignores_sighup else "",
        for_agents="true" if for_agents else "false",
        hash=hashlib.sha256(archive).hexdigest()[:12],
        machine=platform.machine(),
        loader=loader.name,
        script=SCRIPT.name,
        checksum=zlib.crc32(b"".join(files.values())),
    )
    return start.encode() + archive


def files_of(loader: Path, library: "Library", compiled: Iterable[Path]) -> dict[str, bytes]:
    """The content of each file of the Python, in the order in which SCRIPT reads them."""
    libraries = needed_by(loader, [INTERPRETER, *library.compiled, *compiled])
    libraries |= parts_of_glibc(loader)
    folder = f"{sys.platlibdir}/{NAME}"
    files = {
        OWN_PYTHON: wrapper(loader.name).encode(),
        SCRIPT.name: SCRIPT.read_bytes(),
        f"bin/{NAME}": trimmed(INTERPRETER.read_bytes()),
        f"lib/{loader.name}": trimmed(loader.read_bytes()),
        f"{sys.platlibdir}/{NAME.replace('.', '')}.zip": library.byte_code(),
        # By this one the interpreter knows where its library is.
        f"{folder}/os.py": library.sources["os.py"],
    }
    files |= {f"lib/{name}": trimmed(path.read_bytes()) for name, path in libraries.items()}
    for path in library.compiled:
        files[f"{folder}/lib-dynload/{path.name}"] = trimmed(path.read_bytes())
    for name, path in licences_of([INTERPRETER, loader, *libraries.values()]).items():
        files[f"licences/{name}"] = path.read_bytes()
    names = sorted([*files, unpacked_python.NAMES])
    files[unpacked_python.NAMES] = "\n".join(names).encode()
    return {name: files[name] for name in names}


def packed(files: Mapping[str, bytes]) -> bytes:
    """A tar archive, not compressed: it is unpacked while a member waits for it."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.USTAR_FORMAT) as archive:
        for name, content in files.items():
            member = tarfile.TarInfo(name)  # the year 1970, root's
            member.size, member.mode = len(content), 0o755
            archive.addfile(member, io.BytesIO(content))
    return out.getvalue()


def system_files(compiled: Iterable[Path]) -> list[Path]:
    """The interpreter, loader, C libraries and licences that go with these compiled modules."""
    loader = loader_of(INTERPRETER)
    found = {path for file in (INTERPRETER, *compiled) for _, path in linked_to(loader, file)}
    programs = [INTERPRETER, loader, *filter(None, found), *parts_of_glibc(loader).values()]
    return [*programs, *licences_of(programs).values()]


def wrapper(loader: str) -> str:
    """What `sys.executable` is.  The loader's option takes the place of LD_LIBRARY_PATH, by which
    Apache Mesos finds its libraries."""
    return f"""\
#!/bin/sh
here=${{0%/*}}
libraries=$here/lib${{LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}}
exec "$here/lib/{loader}" --library-path "$libraries" "$here/bin/{NAME}" "$@"
"""


# --- the standard library


@dataclass(frozen=True)
class Library:
    """As much of it as a program may import."""

    sources: Mapping[str, bytes]
    """By their names below its folder."""
    compiled: tuple[Path, ...]

    @classmethod
    def needed_by(cls, content: Mapping[str, bytes], more: Iterable[str]) -> Self:
        """By the modules that are in `content`, and with those named as `more`."""
        sources: dict[str, bytes] = {}
        waiting, seen = {*more, *ALWAYS}, set[str]()
        for name, source in content.items():
            if name.endswith(".py"):
                waiting |= set(named_in(source, ""))
        while waiting:
            module = waiting.pop()
            if module in seen or LEFT_OUT.match(module):
                continue
            seen.add(module)
            base = STANDARD_LIBRARY.joinpath(*module.split("."))
            for path in (base / "__init__.py", base.with_suffix(".py")):
                if module.partition(".")[0] in sys.stdlib_module_names and path.exists():
                    source = path.read_bytes()
                    sources[path.relative_to(STANDARD_LIBRARY).as_posix()] = source
                    is_package = path.name == "__init__.py"
                    package = module if is_package else module.rpartition(".")[0]
                    waiting |= {module.rpartition(".")[0], *named_in(source, package)} - {""}
                    if module == "encodings":
                        waiting |= {f"encodings.{one.stem}" for one in base.glob("*.py")}
                    break
        compiled = (one for one in EXTENSIONS.glob("*.*.so") if one.name.partition(".")[0] in seen)
        return cls(sources=dict(sorted(sources.items())), compiled=tuple(sorted(compiled)))

    def byte_code(self) -> bytes:
        """A zip of it.  To compile so much takes seconds, so it is kept."""
        state = hashlib.sha256(sys.version.encode() + Path(byte_code.__file__).read_bytes())
        for name, source in self.sources.items():
            state.update(name.encode() + hashlib.sha256(source).digest())
        kept = CACHE / "python" / f"{state.hexdigest()[:32]}.zip"
        if not kept.exists():
            kept.parent.mkdir(parents=True, exist_ok=True)
            partial = kept.with_suffix(f".{os.getpid()}")
            with zipfile.ZipFile(partial, "w") as archive:
                for name, source in self.sources.items():
                    member = zipfile.ZipInfo(f"{name}c")  # the year 1980
                    # These are imported before a module that unpacks can be.
                    stored = name.startswith("encodings/")
                    member.compress_type = zipfile.ZIP_STORED if stored else zipfile.ZIP_DEFLATED
                    code = byte_code.beside_source(name, source, byte_code.WITHOUT_DOCSTRINGS)
                    archive.writestr(member, code)
            partial.replace(kept)
        return kept.read_bytes()


def named_in(source: bytes, package: str) -> Iterator[str]:
    """All that a module in `package` may import, and more: what only looks like it does no harm.

    `from a import b` counts as a and as a.b.
    """
    for modules, dots, origin, names in IMPORT.findall(source):
        yield from re.findall(r"[\w.]+", modules.decode())
        parts = package.split(".")[: 1 - len(dots) or None] if dots else []
        start = ".".join(filter(None, [*parts, origin.decode()]))
        yield start
        yield from (f"{start}.{name}" for name in re.findall(r"\w+", names.decode()))


# --- programs and libraries: names as in <elf.h>

PT_INTERP = 3


def segments(image: bytes) -> Iterator[tuple[int, int, int]]:
    """(type, offset, size in the file) of each part that is loaded."""
    (first,) = struct.unpack_from("<Q", image, 0x20)
    size, count = struct.unpack_from("<HH", image, 0x36)
    for place in range(first, first + size * count, size):
        kind, _, offset, _, _, length = struct.unpack_from("<IIQQQQ", image, place)
        yield kind, offset, length


def loader_of(program: Path) -> Path:
    """The system's dynamic loader, as the program asks for it."""
    image = program.read_bytes()
    for kind, offset, length in segments(image):
        if kind == PT_INTERP:
            return Path(image[offset : offset + length - 1].decode())
    raise Refused(f"{program} is linked statically: build with another Python")


def needed_by(loader: Path, files: Iterable[Path]) -> dict[str, Path]:
    """The libraries that the loader finds for them, by the names that they are asked for."""
    libraries = {}
    for file in files:
        for name, path in linked_to(loader, file):
            if path is None:
                raise Refused(f"{file} needs {name}, which is not on this machine")
            libraries[name] = path
    return libraries


def parts_of_glibc(loader: Path) -> dict[str, Path]:
    """Those of PARTS_OF_GLIBC that the interpreter's C library has, by name."""
    libc = dict(linked_to(loader, INTERPRETER)).get("libc.so.6")
    paths = [libc.with_name(name) for name in PARTS_OF_GLIBC] if libc else []
    return {path.name: path for path in paths if path.exists()}


def linked_to(loader: Path, file: Path) -> Iterator[tuple[str, Path | None]]:
    """The name and path of each library that `file` needs.  The path is None if it is missing."""
    for line in said(str(loader), "--list", str(file)):
        name, arrow, path = (*line.split()[:3], "", "")[:3]
        if arrow == "=>" and name != loader.name:
            yield name, None if path == "not" else Path(path)  # "not found"


def trimmed(image: bytes) -> bytes:
    """Without what only debuggers read: it lies behind all that is loaded."""
    end = max(offset + length for _, offset, length in segments(image))
    kept = bytearray(image[:end])
    struct.pack_into("<Q", kept, 0x28, 0)  # there are no sections,
    struct.pack_into("<HHH", kept, 0x3A, 0, 0, 0)  # none at all
    return bytes(kept)


# --- licences


def licences_of(files: Iterable[Path]) -> dict[str, Path]:
    """Those of the packages that the files came with, as far as the system knows."""
    found: list[tuple[str, Path]] = []
    if (own := STANDARD_LIBRARY / "LICENSE.txt").exists():
        found.append(("python", own))
    names = {str(file.resolve()) for file in files}
    if shutil.which("dpkg-query"):
        # Where /lib is a link to /usr/lib, a package may name either.
        names |= {name.removeprefix("/usr") for name in names}
        for line in said("dpkg-query", "--search", *sorted(names)):
            package = re.split("[:,]", line)[0]
            found.append((package, Path("/usr/share/doc", package, "copyright")))
    elif shutil.which("rpm"):
        for line in said("rpm", "--query", "--licensefiles", "--file", *sorted(names)):
            found.append((f"{Path(line).parent.name}-{Path(line).name}", Path(line)))
    return {name: path for name, path in found if path.is_file()}


def said(*command: str) -> list[str]:
    return subprocess.run(command, capture_output=True, text=True).stdout.splitlines()
