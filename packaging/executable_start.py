"""How an executable in bin/ starts; build_bin.py puts this file into each of them.

By then it has a Python that fits: one of the host, or the one that it brought (own_python.py).  Its
modules are loaded from code that lies ready; byte_code.py makes that, and says why.  This is
imported before anything else, so it imports nothing that is not in the interpreter itself.
"""

import _frozen_importlib as importing
import marshal
import os
import sys
from _frozen_importlib_external import MAGIC_NUMBER

INTERRUPTED = 130
"""The exit status of what Ctrl-C ended, as shells have it."""
TYPE_CHECKING = False
if TYPE_CHECKING:  # typing is imported by what follows, not by this
    from importlib.machinery import ModuleSpec
    from threading import Thread
    from types import CodeType, ModuleType
    from typing import IO, Any
    from zipimport import zipimporter

AUTHORITIES = (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
)
"""Where systems have the certificates that they trust."""
LASTING = ("etcdmesos.cli.scheduler", "etcdmesos.cli.proxy")
"""What runs for months."""


def start(entry: str, native: "dict[str, str]") -> None:
    """Run main() of the module `entry`.

    `native` says, by name, where in the archive compiled modules lie.
    """
    import gc

    # What is imported stays.  To look for garbage in it takes a tenth of the start.
    gc.disable()
    archive = __loader__  # type: ignore[name-defined]
    own_python = os.path.exists(f"{sys.prefix}/{OWN_PYTHON}")
    if own_python:
        settle_own_python()
    try:
        use(archive, own_python)
        if native:
            sys.meta_path.insert(0, NativeModules(native))
        copying = read_from_a_copy(archive.archive) if entry in LASTING else None
        import importlib

        main = importlib.import_module(entry).main
        if copying is not None:
            copying.join()
    except KeyboardInterrupt:
        # Nothing was begun, and where the imports stood is of no interest.
        sys.exit(INTERRUPTED)
    gc.freeze()
    gc.enable()
    sys.exit(main())


def read_from_a_copy(path: str) -> "Thread":
    """Serve all later reads of the archive at `path` from a copy, because an upgrade may replace or
    overwrite the file.  Return the thread that makes the copy."""
    import tempfile
    import threading
    import zipimport

    # Without room for a copy, the open file still survives if it is replaced.
    files: list[IO[bytes]] = [open(path, "rb")]  # noqa: SIM115 - it is read until the end
    read = zipimport._get_data  # type: ignore[attr-defined]

    def read_latest(archive: str, entry: "tuple[Any, ...]") -> bytes:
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


def settle_own_python() -> None:
    """Make good what differs from a Python that is installed."""
    sys.executable = f"{sys.prefix}/{OWN_PYTHON}"
    # Its OpenSSL looks where the system has them that it was built on.
    if "SSL_CERT_FILE" not in os.environ and "SSL_CERT_DIR" not in os.environ:
        for path in filter(os.path.exists, AUTHORITIES):
            os.environ["SSL_CERT_FILE"] = path
            break
    # Otherwise `top` and the like show the name of the loader.
    with open("/proc/self/comm", "w") as name:
        name.write(os.path.basename(sys.argv[0]))
    with open("/proc/self/status", "rb") as status:
        if b"\nSeccomp:\t2" in status.read():
            do_without_clone3()


CLONE3 = 435
"""The number of that system call, on x86, ARM, POWER, s390 and RISC-V alike."""
PR_SET_SECCOMP, SECCOMP_MODE_FILTER, PR_SET_NO_NEW_PRIVS = 22, 2, 38


def do_without_clone3() -> None:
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

    def call(function: "Any", *arguments: int) -> int:
        """Returns errno, or 0."""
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
    """Finds the compiled modules in the archive.

    The system's loader wants a file, and nothing may be left behind on the host: so a module is
    unpacked into memory, and loaded from there.
    """

    def __init__(self, native: "dict[str, str]") -> None:
        self._native = native

    def find_spec(
        self, name: str, _path: object = None, _target: object = None
    ) -> "ModuleSpec | None":
        """What importlib asks of a finder; None if the module is not one of ours."""
        if name not in self._native:
            return None
        from importlib.machinery import ExtensionFileLoader
        from importlib.util import spec_from_file_location

        from etcdmesos.memory_file import memory_file

        content = __loader__.get_data(self._native[name])  # type: ignore[name-defined]
        # The descriptor stays open, a few bytes: what is loaded cannot be unloaded either.
        descriptor = memory_file(name)
        with open(descriptor, "wb", closefd=False) as file:
            file.write(content)
        file_name = f"/proc/self/fd/{descriptor}"
        loader = ExtensionFileLoader(name, file_name)
        return spec_from_file_location(name, file_name, loader=loader)


PREPARED = "prepared.bin"
"""The file in the archive: the magic number of the Python that it is for, and the code."""
PREPARED_LIBRARY = "library.bin"
"""The same of the standard library, for the Python that an executable brings."""
PREPARED_METHODS = "methods.bin"
"""The same of what WRITER compiles: by name and source."""
WRITER = "attr._make"
"""The module of attrs that writes methods for each class, and compiles them."""
ANNOTATIONS_AS_TEXT = 0x1000000
"""`from __future__ import annotations`, which is in force in WRITER."""
SIGNS_AND_DIGITS = dict.fromkeys(b"-0123456789")
OWN_PYTHON = "etcd-mesos-python"
"""In the folder of that Python: starts it as if it were installed."""


def use(archive: "zipimporter", own_python: bool) -> None:
    """Have imports served from the prepared code of `archive`."""
    ready = {PREPARED: archive.archive}
    if own_python:
        # Its packages are in a zip, which is on the path: behind this archive, the first one.
        ready[PREPARED_LIBRARY] = sys.path[1]
    for name, place in ready.items():
        sys.meta_path.insert(0, PreparedModules(archive, place, content_of(archive, name)))


def content_of(archive: "zipimporter", name: str) -> "dict[Any, Any]":
    """Of the prepared file `name`."""
    content = memoryview(archive.get_data(name))
    if content[: len(MAGIC_NUMBER)] != MAGIC_NUMBER:
        sys.exit(f"{archive.archive}: start it by its name, and it finds a Python that fits")
    found: dict[Any, Any] = marshal.loads(content[len(MAGIC_NUMBER) :])  # noqa: S302 - it is ours
    return found


def compiled(source: str, file_name: str, mode: str = "exec") -> "CodeType":
    """As WRITER compiles it."""
    code: CodeType = compile(source, file_name, mode, ANNOTATIONS_AS_TEXT, dont_inherit=True)
    return code


class PreparedModules:
    """Finder and loader of `modules`: by name, the file below `place` and its code."""

    def __init__(
        self, archive: "zipimporter", place: str, modules: "dict[str, tuple[str, bytes]]"
    ) -> None:
        self._archive = archive
        self._place = place
        self._files = {name: file for name, (file, _) in modules.items()}
        self._code = {name: code for name, (_, code) in modules.items()}

    def find_spec(
        self, name: str, _path: object = None, _target: object = None
    ) -> "ModuleSpec | None":
        """What importlib asks of a finder; None if the module is not one of these."""
        if name not in self._code:
            return None
        file_name = f"{self._place}/{self._files[name]}"
        spec: ModuleSpec = importing.ModuleSpec(name, self, origin=file_name)  # type: ignore[arg-type]
        spec.has_location = True
        if file_name.endswith("/__init__.py"):
            spec.submodule_search_locations = [file_name.rpartition("/")[0]]
        return spec

    def create_module(self, _spec: "ModuleSpec") -> None:
        """An ordinary one."""

    def exec_module(self, module: "ModuleType") -> None:
        """Run a module's code, and free its memory.  A second import reads the archive."""
        code = self._code.pop(module.__name__)
        if module.__name__ == WRITER:
            methods = PreparedMethods(content_of(self._archive, PREPARED_METHODS))
            module.__dict__["compile"] = methods.code
        exec(marshal.loads(code), module.__dict__)  # noqa: S102, S302 - our own archive

    def get_source(self, name: str) -> "str | None":
        """For tracebacks; of the standard library there is none."""
        try:
            return self.get_data(self._files[name]).decode()
        except OSError:
            return None

    def get_data(self, path: str) -> bytes:
        """The file of that name in the archive; the archive's own path may come before it."""
        return self._archive.get_data(path)


def without_numbers(source: str) -> str:
    """What is the same of `source` in every process: attrs makes each class's hash begin with that
    of its name, which any other number can stand in for."""
    return source.translate(SIGNS_AND_DIGITS)


class PreparedMethods:
    """Stands in for compile() in WRITER."""

    def __init__(self, methods: "dict[tuple[str, str], bytes]") -> None:
        self._methods = methods

    def code(self, source: str, file_name: str, mode: str) -> "CodeType":
        """Of `source`; compiled only if it was written after the start."""
        ready = self._methods.get((file_name, without_numbers(source)))
        if ready is None:
            return compiled(source, file_name, mode)
        code: CodeType = marshal.loads(ready)  # noqa: S302 - our own archive
        return code
