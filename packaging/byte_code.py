"""What an executable holds so that its start compiles nothing: code, as this Python marshals it.

One file holds the modules that the start imports, as the importer of zips unpacks every module
twice.  Every other module has a .pyc beside its source, which that importer finds by itself.
Another file holds the methods that attrs writes for our classes, and would compile at each start.

All of it must be the same bytes whoever builds, because an executor is known by its hash.
"""

import functools
import json
import marshal
import os
import subprocess
import sys
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from importlib.util import MAGIC_NUMBER, source_hash

from executable_start import WRITER, compiled, without_numbers

from steps import ROOT, Refused

# The flag in a .pyc (PEP 552) that says: valid without a look at the source.
HASH_NOT_CHECKED = 0b01

# Version 2 of marshal writes values only; later ones also write which objects happened to be shared
# in memory, which may differ from run to run.  But Python 3.14 has code that takes version 5.
VALUES_ONLY = 2
MARSHAL_VERSION = VALUES_ONLY if sys.version_info < (3, 14) else 5

WITHOUT_DOCSTRINGS = 2
"""For the standard library, whose texts nobody asks for; `optimize` as `compile` has it."""

# Prints what attrs has compiled once its other arguments are imported.
WATCH_THE_WRITER = """
import importlib, json, sys
written, writer = [], importlib.import_module(sys.argv[1])
def watched(source, file_name, mode):
    written.append((file_name, source))
    return compile(source, file_name, mode)
writer.compile = watched
for module in sys.argv[2:]:
    importlib.import_module(module)
print(json.dumps(written))
"""

# Prints what there is once its arguments are imported.
WATCH_THE_START = """
import importlib, sys
for module in sys.argv[1:]:
    importlib.import_module(module)
print(*sys.modules)
"""


def beside_source(name: str, source: bytes, optimize: int = 0) -> bytes:
    """What the .pyc of the archive's file `name` holds; valid without a look at the source.

    Another Python than this one finds the wrong magic number in it and compiles the source.
    """
    head = MAGIC_NUMBER + HASH_NOT_CHECKED.to_bytes(4, "little") + source_hash(source)
    return head + code_of(source, name, optimize)


@dataclass(frozen=True)
class Prepared:
    """Modules whose code lies ready in one file."""

    file: bytes
    """Its content, as executable_start.py reads it."""
    sources: frozenset[str]
    """The files of the modules that are in it."""


def prepared(modules: Iterable[str], content: Mapping[str, bytes], optimize: int = 0) -> Prepared:
    """The code of those `modules` whose sources are in `content`."""
    found = {}
    for module in sorted(modules):
        base = module.replace(".", "/")
        for name in (f"{base}/__init__.py", f"{base}.py"):
            if name in content:
                found[module] = (name, code_of(content[name], name, optimize))
                break
    return Prepared(
        file=MAGIC_NUMBER + marshal.dumps(found, VALUES_ONLY),
        sources=frozenset(name for name, _ in found.values()),
    )


def written_by_attrs(modules: Iterable[str]) -> bytes:
    """The methods that attrs writes for `modules`, as executable_start.py reads them."""
    written = json.loads(_said_by(WATCH_THE_WRITER, WRITER, *modules))
    code = {
        (file_name, without_numbers(source)): marshal.dumps(
            compiled(source, file_name), MARSHAL_VERSION
        )
        for file_name, source in sorted(written)
    }
    return MAGIC_NUMBER + marshal.dumps(code, MARSHAL_VERSION)


def imported_by(modules: Iterable[str], *options: str) -> frozenset[str]:
    """Return all modules that a Python with these `options` has after it imports `modules`."""
    return frozenset(_said_by(WATCH_THE_START, *modules, options=options).split())


def _said_by(program: str, *arguments: str, options: Iterable[str] = ()) -> str:
    """What `program` prints, which imports its arguments."""
    # pip names the environment that it builds a wheel in by PYTHONPATH, too.
    path = os.pathsep.join([str(ROOT), *filter(None, [os.environ.get("PYTHONPATH")])])
    done = subprocess.run(
        [sys.executable, *options, "-c", program, *arguments],
        # attrs writes the hash of each class's name into its methods.
        env={**os.environ, "PYTHONPATH": path, "PYTHONHASHSEED": "0"},
        stdout=subprocess.PIPE,
        text=True,
    )
    if done.returncode != 0:
        raise Refused("a module cannot be imported: see above")
    return done.stdout


@functools.cache  # Executables have most of their modules in common.
def code_of(source: bytes, name: str, optimize: int) -> bytes:
    code = compile(source, name, "exec", dont_inherit=True, optimize=optimize)
    return marshal.dumps(code, MARSHAL_VERSION)
