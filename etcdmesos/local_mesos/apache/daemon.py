"""A program: a master of Apache Mesos, or an agent of it, until it is ended.

    python3 -IS daemon.py libmesos.so master
    python3 -IS daemon.py libmesos.so agent       leading masters as IP:PORT on standard input

The address is in LIBPROCESS_IP and LIBPROCESS_PORT, flags are MESOS_<FLAG>, all as with Mesos' own
programs.  An agent is told of masters as it would be by ZooKeeper: whenever one begins to lead.
When standard input ends, so does the program.

`libmesos.so` is a binding for schedulers in Python 2, into which all of Mesos was linked.  Its
driver starts a whole cluster in the process when it is made for the master "local": with no agent
that is a master, with one it is an agent beside a master that nobody uses.  Nothing of Python's
half of the binding is needed; ctypes calls the C++ below it, by its mangled names.
"""

import ctypes
import mmap
import os
import sys
from ctypes import addressof, byref, c_void_p, create_string_buffer

STRING = "NSt7__cxx1112basic_stringIcSt11char_traitsIcESaIcEEE"
APPOINT = "_ZN5mesos6master8detector24StandaloneMasterDetector7appointE"
SOME, NONE = 0, 1


class String(ctypes.Structure):
    """std::string."""

    _fields_ = (
        ("text", ctypes.c_char_p),
        ("size", ctypes.c_size_t),
        ("buffer", ctypes.c_char * 16),
    )


class Option(ctypes.Structure):
    """Mesos' Option<std::string>."""

    _fields_ = (("state", ctypes.c_int), ("value", String))


def string(text: str) -> String:
    return String(text.encode(), len(text.encode()))


class Detector:
    """Tells the agent in this process who leads, in place of the master beside it.

    That one appoints itself when the agent starts.  The function it calls for that is overwritten
    with a jump to `_started`.
    """

    def __init__(self, mesos: ctypes.CDLL) -> None:
        self._mesos = mesos
        self._detector: int | None = None
        self._master = ""
        self._appoint = mesos[f"{APPOINT}RKN7process4UPIDE"]
        self._appoint.restype = None
        self._appoint.argtypes = (c_void_p, c_void_p)
        self._callback = ctypes.CFUNCTYPE(None, c_void_p, c_void_p)(self._started)
        replaced = ctypes.cast(mesos[f"{APPOINT}RK6OptionINS_10MasterInfoEE"], c_void_p).value
        target = ctypes.cast(self._callback, c_void_p).value
        assert replaced is not None
        assert target is not None
        jump = b"\x48\xb8" + target.to_bytes(8, "little") + b"\xff\xe0"  # mov rax, target; jmp rax
        page = replaced & -mmap.PAGESIZE
        protection = mmap.PROT_READ | mmap.PROT_WRITE | mmap.PROT_EXEC
        if ctypes.CDLL(None).mprotect(c_void_p(page), 2 * mmap.PAGESIZE, protection) != 0:
            sys.exit("this kernel forbids self-modifying code: use the embedded Mesos")
        ctypes.memmove(replaced, jump, len(jump))

    def _started(self, detector: int, _master_beside: int) -> None:
        self._detector = detector
        self.appoint(self._master)

    def appoint(self, master: str) -> None:
        """From now on the master at this IP:PORT leads, perhaps again."""
        self._master = master
        if self._detector is not None and master:
            address = create_string_buffer(1024)
            self._mesos[f"_ZN7process4UPIDC1ERK{STRING}"](
                byref(address), byref(string(f"master@{master}"))
            )
            self._appoint(self._detector, addressof(address))


def start(mesos: ctypes.CDLL, actor: str) -> None:
    """Start what the environment says; `actor` is who answers /api/v1."""
    none, root = Option(NONE), Option(SOME, string(actor))
    mesos[f"_ZN7process10initializeERK6OptionI{STRING}ES9_S9_"](
        byref(root), byref(none), byref(none)
    )
    framework, scheduler, driver = (create_string_buffer(1 << 16) for _ in range(3))
    mesos._ZN5mesos13FrameworkInfoC1Ev(framework)
    new_driver = f"_ZN5mesos20MesosSchedulerDriverC1EPNS_9SchedulerERKNS_13FrameworkInfoERK{STRING}"
    # It must stay where it is; it is never started, as a scheduler would.
    _kept.append((framework, scheduler, driver))
    mesos[new_driver](driver, scheduler, framework, byref(string("local")))


_kept: list[object] = []


def main() -> None:
    # Of the libraries beside libmesos.so the loader knows by now; executors are not to have them.
    os.environ.pop("LD_LIBRARY_PATH", None)
    library, role = sys.argv[1:]
    mesos = ctypes.CDLL(library, mode=ctypes.RTLD_GLOBAL | os.RTLD_LAZY)
    if role == "agent":
        detector = Detector(mesos)
        detector.appoint(sys.stdin.readline().strip())
        start(mesos, "slave(1)")
        for line in sys.stdin:
            detector.appoint(line.strip())
    else:
        start(mesos, "master")
        sys.stdin.read()
    # Not by way of Mesos' destructors, which nobody ever runs.
    os._exit(0)


if __name__ == "__main__":
    main()
