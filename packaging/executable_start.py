"""The startup code of the executables in bin/.  build_bin.py puts this file into each of them.

It runs on a matching Python: the host's, or the bundled one (own_python.py).  It loads modules from
precompiled code, for the reasons that byte_code.py gives.  This module is imported first, so at the
top level it imports only modules that are built into the interpreter.
"""

import _frozen_importlib as importing
import marshal
import os
import sys
from _frozen_importlib_external import MAGIC_NUMBER

INTERRUPTED = 130
"""The exit status that shells use for SIGINT."""
TYPE_CHECKING = False
if TYPE_CHECKING:  # avoids importing typing at this stage
    from importlib.machinery import ModuleSpec
    from threading import Thread
    from types import CodeType, ModuleType
    from typing import IO, Any
    from zipimport import zipimporter

CA_BUNDLE_PATHS = (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
)
"""The paths at which Linux distributions store their trusted CA certificates."""
DAEMON_ENTRIES = ("etcdmesos.cli.scheduler", "etcdmesos.cli.proxy")
"""The entry modules of the programs that run for months."""


def start(entry: str, native: dict[str, str]) -> None:
    """Run main() of the module `entry`.

    `native` maps the name of each extension module to its path in the archive.
    """
    import gc

    # Imported objects stay alive, and scanning them for garbage takes a tenth of the startup time.
    gc.disable()
    archive = __loader__  # type: ignore[name-defined]
    python_is_bundled = os.path.exists(f"{sys.prefix}/{OWN_PYTHON}")
    if python_is_bundled:
        configure_bundled_python()
    try:
        # Import modules from the precompiled code in the archive.
        use(archive, python_is_bundled)
        if native:
            sys.meta_path.insert(0, NativeModules(native))
        # A daemon reads from a copy, because an upgrade may overwrite the archive while it runs.
        copy_thread = redirect_reads_to_copy(archive.archive) if entry in DAEMON_ENTRIES else None
        import importlib

        main = importlib.import_module(entry).main
        if copy_thread is not None:
            copy_thread.join()
    except KeyboardInterrupt:
        # The program has done nothing yet, so a traceback of the imports is of no use.
        sys.exit(INTERRUPTED)
    gc.freeze()
    gc.enable()
    sys.exit(main())


def redirect_reads_to_copy(path: str) -> Thread:
    """Serve all later reads of the archive at `path` from a copy, because an upgrade may replace or
    overwrite the file.  Return the thread that makes the copy."""
    import tempfile
    import threading
    import zipimport

    # Without room for a copy, the open file still survives if it is replaced.
    files: list[IO[bytes]] = [open(path, "rb")]  # noqa: SIM115 - it is read until the end
    read = zipimport._get_data  # type: ignore[attr-defined]

    def read_latest(archive: str, entry: tuple[Any, ...]) -> bytes:
        # The last file is the copy once that is complete, and until then the original.
        source = f"/proc/self/fd/{files[-1].fileno()}" if archive == path else archive
        content: bytes = read(source, entry)
        return content

    def make_copy() -> None:
        try:
            copy = tempfile.TemporaryFile()  # noqa: SIM115 - it is read until the end
            while os.sendfile(copy.fileno(), files[0].fileno(), None, 1 << 30):
                pass
        except OSError:
            return
        files.append(copy)

    zipimport._get_data = read_latest  # type: ignore[attr-defined]
    thread = threading.Thread(target=make_copy, daemon=True)
    thread.start()
    return thread


def configure_bundled_python() -> None:
    """Make the bundled Python behave like an installed one."""
    sys.executable = f"{sys.prefix}/{OWN_PYTHON}"
    # The bundled OpenSSL looks for CA certificates at the build machine's path.
    if "SSL_CERT_FILE" not in os.environ and "SSL_CERT_DIR" not in os.environ:
        for path in filter(os.path.exists, CA_BUNDLE_PATHS):
            os.environ["SSL_CERT_FILE"] = path
            break
    # Otherwise `top` and the like show the name of the loader.
    with open("/proc/self/comm", "w") as name:
        name.write(os.path.basename(sys.argv[0]))
    with open("/proc/self/status", "rb") as status:
        # Mode 2 means that a seccomp filter is active.
        if b"\nSeccomp:\t2" in status.read():
            work_around_blocked_clone3()


CLONE3 = 435
"""The number of the clone3 system call, which is the same on x86, ARM, POWER, s390 and RISC-V."""
PR_SET_SECCOMP, SECCOMP_MODE_FILTER, PR_SET_NO_NEW_PRIVS = 22, 2, 38


def work_around_blocked_clone3() -> None:
    """Make threads work under a seccomp profile that answers clone3 with EPERM, or exit.

    Profiles that are older than clone3 do so.  glibc falls back to clone only after ENOSYS, so this
    adds a filter that answers ENOSYS.  It permits nothing new: the kernel applies all filters, and
    returns the error of the latest.  etcd inherits it.
    """
    import _thread
    import ctypes
    import errno
    import struct

    libc = ctypes.CDLL(None, use_errno=True)

    def call(function: Any, *arguments: int) -> int:
        """Call a libc function, and return errno, or 0 on success."""
        padded = (*arguments, 0, 0, 0, 0)[:5]
        return ctypes.get_errno() if function(*map(ctypes.c_ulong, padded)) == -1 else 0

    if call(libc.syscall, CLONE3) != errno.EPERM:  # without arguments it starts nothing
        return
    steps = (
        (0x20, 0, 0, 0),  # load the number of the system call
        (0x15, 0, 1, CLONE3),  # skip a step unless it is this one
        (0x06, 0, 0, 0x00050000 | errno.ENOSYS),  # SECCOMP_RET_ERRNO
        (0x06, 0, 0, 0x7FFF0000),  # SECCOMP_RET_ALLOW
    )
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    program = ctypes.create_string_buffer(struct.pack("HP", len(steps), ctypes.addressof(code)))
    call(libc.prctl, PR_SET_NO_NEW_PRIVS, 1)  # only root may add a filter without this
    if call(libc.prctl, PR_SET_SECCOMP, SECCOMP_MODE_FILTER, ctypes.addressof(program)):
        try:
            _thread.start_new_thread(int, ())  # glibc before 2.34 does not use clone3
        except RuntimeError:
            sys.exit(
                f"{os.path.basename(sys.argv[0])}: cannot start threads, because the seccomp "
                "profile answers clone3 with EPERM: allow clone3, or answer it with ENOSYS"
            )


class NativeModules:
    """An import finder for the extension modules in the archive.

    The dynamic loader needs a file, but no files may be left on the host.  So each module is
    unpacked into an in-memory file, and loaded from there.
    """

    def __init__(self, native: dict[str, str]) -> None:
        self._native = native

    def find_spec(
        self, name: str, _path: object = None, _target: object = None
    ) -> ModuleSpec | None:
        """Unpack the extension module `name` and return its spec, or None if it is not bundled."""
        if name not in self._native:
            return None
        from importlib.machinery import ExtensionFileLoader
        from importlib.util import spec_from_file_location

        from etcdmesos.adapters.memory_file import memory_file

        content = __loader__.get_data(self._native[name])  # type: ignore[name-defined]
        # The descriptor is never closed, because an extension module cannot be unloaded either.
        descriptor = memory_file(name)
        with open(descriptor, "wb", closefd=False) as file:
            file.write(content)
        file_name = f"/proc/self/fd/{descriptor}"
        loader = ExtensionFileLoader(name, file_name)
        return spec_from_file_location(name, file_name, loader=loader)  # type: ignore[arg-type]


PREPARED = "prepared.bin"
"""The archive's file of precompiled modules: Python's magic number, and then the code."""
PREPARED_LIBRARY = "library.bin"
"""The file of precompiled standard library modules, for the bundled Python."""
PREPARED_METHODS = "methods.bin"
"""The file of precompiled attrs methods, by file name and source."""
ATTRS_GENERATOR = "attr._make"
"""The module of attrs that generates and compiles the methods of each class."""
ANNOTATIONS_AS_TEXT = 0x1000000
"""The compiler flag of `from __future__ import annotations`, which ATTRS_GENERATOR uses."""
SIGNS_AND_DIGITS = dict.fromkeys(b"-0123456789")
OWN_PYTHON = "etcd-mesos-python"
"""The name of the wrapper script that starts the bundled Python, in that Python's folder."""


def use(archive: zipimporter, own_python: bool) -> None:
    """Install the import finders that load modules from the precompiled code in `archive`.

    With `own_python`, the bundled Python is running, whose standard library is precompiled too.
    """
    base_paths = {PREPARED: archive.archive}
    if own_python:
        # The standard library's zip is the first entry of sys.path after this archive.
        base_paths[PREPARED_LIBRARY] = sys.path[1]
    for name, base_path in base_paths.items():
        sys.meta_path.insert(
            0, PreparedModules(archive, base_path, load_prepared_file(archive, name))
        )


def load_prepared_file(archive: zipimporter, name: str) -> dict[Any, Any]:
    """Return the dictionary of precompiled code that the archive's file `name` holds.

    Exit if it is for another Python version.  That happens if the user passes the executable to
    `python`, which bypasses the shell script at its start that selects a matching interpreter.
    """
    content = memoryview(archive.get_data(name))
    if content[: len(MAGIC_NUMBER)] != MAGIC_NUMBER:
        sys.exit(f"{archive.archive}: start it by its name, and it finds a Python that fits")
    table: dict[Any, Any] = marshal.loads(content[len(MAGIC_NUMBER) :])  # noqa: S302 - our own file
    return table


def compile_like_attrs(source: str, file_name: str, mode: str = "exec") -> CodeType:
    """Compile `source` with the same flags as attrs."""
    code: CodeType = compile(source, file_name, mode, ANNOTATIONS_AS_TEXT, dont_inherit=True)
    return code


class PreparedModules:
    """An import finder and loader for precompiled modules.

    `modules` maps each name to its file, relative to `base_path`, and its marshalled code.
    """

    def __init__(
        self, archive: zipimporter, base_path: str, modules: dict[str, tuple[str, bytes]]
    ) -> None:
        self._archive = archive
        self._base_path = base_path
        self._files = {name: file for name, (file, _) in modules.items()}
        self._code = {name: code for name, (_, code) in modules.items()}

    def find_spec(
        self, name: str, _path: object = None, _target: object = None
    ) -> ModuleSpec | None:
        """Return the spec of the module `name`, or None if there is no precompiled code for it."""
        if name not in self._code:
            return None
        file_name = f"{self._base_path}/{self._files[name]}"
        spec: ModuleSpec = importing.ModuleSpec(name, self, origin=file_name)  # type: ignore[arg-type]
        spec.has_location = True
        if file_name.endswith("/__init__.py"):
            spec.submodule_search_locations = [file_name.rpartition("/")[0]]
        return spec

    def create_module(self, _spec: ModuleSpec) -> None:
        """Return None, so that importlib creates the module in the default way."""

    def exec_module(self, module: ModuleType) -> None:
        """Run a module's code, and free its memory.  A second import reads the archive."""
        code = self._code.pop(module.__name__)
        if module.__name__ == ATTRS_GENERATOR:
            methods = PreparedMethods(load_prepared_file(self._archive, PREPARED_METHODS))
            # Shadow the built-in `compile` in attrs, so that it uses precompiled methods.
            module.__dict__["compile"] = methods.code
        exec(marshal.loads(code), module.__dict__)  # noqa: S102, S302 - our own archive

    def get_source(self, name: str) -> str | None:
        """Return a module's source for tracebacks, or None for the standard library."""
        try:
            return self.get_data(self._files[name]).decode()
        except OSError:
            return None

    def get_data(self, path: str) -> bytes:
        """Return the content of a file in the archive.

        `path` may start with the archive's path.
        """
        return self._archive.get_data(path)


def without_numbers(source: str) -> str:
    """Return a cache key for methods that attrs generated: `source` without digits or minus signs.

    The source of __hash__ contains a salt that differs in each process, so the full text would
    never match the build's.  The cached code keeps the build's salt, which hashes just as well.
    """
    return source.translate(SIGNS_AND_DIGITS)


class PreparedMethods:
    """Replaces compile() in attrs with a lookup of precompiled methods."""

    def __init__(self, methods: dict[tuple[str, str], bytes]) -> None:
        self._methods = methods

    def code(self, source: str, file_name: str, mode: str) -> CodeType:
        """Return the precompiled code for `source`, or compile it if there is none."""
        # attrs writes a different salt into __hash__ in each process.  Any salt will do, so the
        # key omits numbers.
        marshalled = self._methods.get((file_name, without_numbers(source)))
        if marshalled is None:
            return compile_like_attrs(source, file_name, mode)
        code: CodeType = marshal.loads(marshalled)  # noqa: S302 - our own archive
        return code
