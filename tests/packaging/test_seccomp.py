"""The built executor under a seccomp profile that answers clone3 with EPERM, as older ones do."""

import platform
import sys
from contextlib import closing

import pytest

from tests.executor.executor_process import ExecutorProcess
from tests.packaging.executables import executable

CLONE3 = 435
PRCTL = {"x86_64": 157, "aarch64": 167}.get(platform.machine())

pytestmark = [pytest.mark.real, pytest.mark.skipif(PRCTL is None, reason="an unknown processor")]

# Runs a program for which the system calls in the first argument fail with EPERM.
RUN_UNDER_SECCOMP = """
import ctypes, os, struct, sys
steps = [(0x20, 0, 0, 0)]
for number in sys.argv[1].split():
    steps += [(0x15, 0, 1, int(number)), (0x06, 0, 0, 0x50001)]
steps += [(0x06, 0, 0, 0x7FFF0000)]
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
program = struct.pack("HP", len(steps), ctypes.addressof(code))
prctl = ctypes.CDLL(None).prctl
assert prctl(38, *map(ctypes.c_ulong, (1, 0, 0, 0))) == 0
assert prctl(22, ctypes.c_ulong(2), program) == 0
os.execv(sys.argv[2], sys.argv[2:])
"""


def executor_under_seccomp(sandbox, blocked_calls):
    command = (sys.executable, "-c", RUN_UNDER_SECCOMP, blocked_calls)
    return closing(
        ExecutorProcess(sandbox, program=(*command, str(executable("etcd-mesos-executor"))))
    )


def test_a_member_serves_clients_when_seccomp_blocks_clone3(tmp_path):
    with executor_under_seccomp(tmp_path, f"{CLONE3}") as daemon:
        daemon.start_member()
        daemon.put("key")
        assert daemon.has("key")


@pytest.mark.skipif(
    platform.libc_ver()[0] != "glibc" or platform.libc_ver()[1] < "2.34",
    reason="this C library does not use clone3",
)
def test_a_profile_that_also_blocks_prctl_is_reported_with_its_fix(tmp_path):
    with executor_under_seccomp(tmp_path, f"{CLONE3} {PRCTL}") as daemon:
        daemon.start()
        assert daemon.exit_status() == 1
    assert (tmp_path / "stderr").read_text() == (
        "etcd-mesos-executor: cannot start threads, because the seccomp profile answers clone3 "
        "with EPERM: allow clone3, or answer it with ENOSYS\n"
    )
