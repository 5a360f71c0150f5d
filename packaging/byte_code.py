"""Precompiles the byte code of an executable, so that it compiles nothing at startup.

One file holds the modules that are imported at startup, because zipimport decompresses every module
twice.  Every other module has a .pyc next to its source, which zipimport finds itself.  Another
file holds the methods that attrs generates, and would otherwise compile at each start.

The output must be reproducible, because an executor is identified by its hash.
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
from types import CodeType
from typing import Any

from executable_start import ATTRS_GENERATOR, compile_like_attrs, without_numbers

from steps import ROOT, BuildError

# The flag (PEP 552) that makes a .pyc valid without a check of its source.
HASH_NOT_CHECKED = 0b01

# Version 2 of marshal writes values only; later ones also write which objects happened to be shared
# in memory, which may differ from run to run.  But code objects need version 5.
VALUES_ONLY = 2
MARSHAL_VERSION = 5

WITHOUT_DOCSTRINGS = 2
"""The `optimize` level of `compile` for the standard library, whose docstrings are not needed."""

# Prints the sources that attrs (the first argument) compiles while the others are imported.
LIST_ATTRS_SOURCES_SCRIPT = """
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

# Imports its arguments, and prints the names of all loaded modules.
LIST_MODULES_SCRIPT = """
import importlib, sys
for module in sys.argv[1:]:
    importlib.import_module(module)
print(*sys.modules)
"""


def pyc_content(name: str, source: bytes, optimize: int = 0) -> bytes:
    """Return the .pyc for the archive's file `name`.  Python does not check it against the source.

    Another version of Python finds the wrong magic number in it, and compiles the source instead.
    """
    head = MAGIC_NUMBER + HASH_NOT_CHECKED.to_bytes(4, "little") + source_hash(source)
    return head + marshalled_code(source, name, optimize)


@dataclass(frozen=True)
class PreparedCode:
    """The precompiled code of several modules, stored in one file."""

    file: bytes
    """The file's content, in the format that executable_start.py reads."""
    sources: frozenset[str]
    """The names of the source files that were compiled into it."""


def prepare_modules(
    modules: Iterable[str], content: Mapping[str, bytes], optimize: int = 0
) -> PreparedCode:
    """Compile those of `modules` whose sources are in `content`."""
    by_module = {}
    for module in sorted(modules):
        base = module.replace(".", "/")
        for name in (f"{base}/__init__.py", f"{base}.py"):
            if name in content:
                by_module[module] = (name, marshalled_code(content[name], name, optimize))
                break
    return PreparedCode(
        file=MAGIC_NUMBER + marshal.dumps(by_module, VALUES_ONLY),
        sources=frozenset(name for name, _ in by_module.values()),
    )


def prepare_attrs_methods(modules: Iterable[str]) -> bytes:
    """Compile the methods that attrs generates for `modules`, for executable_start.py to load."""
    generated = json.loads(_script_output(LIST_ATTRS_SOURCES_SCRIPT, ATTRS_GENERATOR, *modules))
    code = {
        # The key omits numbers, because the source has a hash that differs between processes.
        (file_name, without_numbers(source)): marshal.dumps(
            _with_interned_strings(compile_like_attrs(source, file_name)), MARSHAL_VERSION
        )
        for file_name, source in sorted(generated)
    }
    return MAGIC_NUMBER + marshal.dumps(code, VALUES_ONLY)


def imported_by(modules: Iterable[str], *options: str) -> frozenset[str]:
    """Return all modules that a Python with these `options` has after it imports `modules`."""
    return frozenset(_script_output(LIST_MODULES_SCRIPT, *modules, options=options).split())


def _script_output(script: str, *arguments: str, options: Iterable[str] = ()) -> str:
    """Run the Python `script`, which imports its arguments, and return its output."""
    # Keep the existing PYTHONPATH, through which pip provides its build environment.
    path = os.pathsep.join([str(ROOT), *filter(None, [os.environ.get("PYTHONPATH")])])
    result = subprocess.run(
        [sys.executable, *options, "-c", script, *arguments],
        # attrs writes the hash of each class's name into its methods.
        env={**os.environ, "PYTHONPATH": path, "PYTHONHASHSEED": "0"},
        stdout=subprocess.PIPE,
        text=True,
    )
    if result.returncode != 0:
        raise BuildError("a module cannot be imported: see above")
    return result.stdout


@functools.cache  # Executables have most of their modules in common.
def marshalled_code(source: bytes, name: str, optimize: int) -> bytes:
    code = compile(source, name, "exec", dont_inherit=True, optimize=optimize)
    return marshal.dumps(_with_interned_strings(code), MARSHAL_VERSION)


def _with_interned_strings(value: Any) -> Any:
    """Intern all strings.  marshal records which are interned, and that differs between builds."""
    if isinstance(value, CodeType):
        return value.replace(co_consts=_with_interned_strings(value.co_consts))
    if isinstance(value, tuple | frozenset):
        return type(value)(map(_with_interned_strings, value))
    return sys.intern(value) if isinstance(value, str) else value
