"""Creates files that exist only in memory."""

import os
lazy import ctypes

_CLOSE_ON_EXEC = 1
_MEMFD_CREATE_SYSCALL = {"x86_64": 319, "aarch64": 279}
"""The number of the system call on each architecture."""


def memory_file(name: str) -> int:
    """Create a file in memory, and return its descriptor.  Raises OSError.

    `name` is only a label for debugging.
    """
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name)
    # A Python that was built with glibc before 2.27 lacks os.memfd_create: those of uv and conda,
    # and all on Amazon Linux 2.  The kernel still has the system call.
    syscall_number = ctypes.c_long(_MEMFD_CREATE_SYSCALL[os.uname().machine])
    libc = ctypes.CDLL(None, use_errno=True)
    descriptor = libc.syscall(syscall_number, os.fsencode(name), ctypes.c_uint(_CLOSE_ON_EXEC))
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return int(descriptor)
