"""A program that runs an Apache Mesos master or agent.

    python3 -IS daemon.py libmesos.so master
    python3 -IS daemon.py libmesos.so agent       leading masters as IP:PORT on standard input

As for Mesos' own programs, LIBPROCESS_IP and LIBPROCESS_PORT set the address, and MESOS_<FLAG> sets
a flag.  Standard input replaces ZooKeeper: an agent reads one line whenever a master becomes the
leader.  The program exits when standard input closes.

`libmesos.so` is a Python 2 scheduler binding that has all of Mesos linked in.  If its driver is
created for the master "local", it starts a whole cluster in the process.  With no agents, that
gives a master.  With one, it gives an agent and an unused master.  The binding's Python half is not
needed, because ctypes calls the C++ functions by their mangled names.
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
    """Return `text` in the memory layout of a C++ std::string."""
    return String(text.encode(), len(text.encode()))


class Detector:
    """Points the agent in this process at the real leader, instead of the unused local master.

    The local master is appointed when the agent starts.  The C++ function that does so is
    overwritten with a jump to `_capture_detector`.
    """

    def __init__(self, mesos: ctypes.CDLL) -> None:
        """Patch libmesos so that its agent follows our master, not the one in this process.

        StandaloneMasterDetector::appoint(MasterInfo) is overwritten with a jump to
        `_capture_detector`.
        """
        self._mesos = mesos
        self._detector: int | None = None
        self._master = ""
        self._appoint = mesos[f"{APPOINT}RKN7process4UPIDE"]
        self._appoint.restype = None
        self._appoint.argtypes = (c_void_p, c_void_p)
        self._callback = ctypes.CFUNCTYPE(None, c_void_p, c_void_p)(self._capture_detector)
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

    def _capture_detector(self, detector: int, _local_master: int) -> None:
        """Keep the address of libmesos' master detector, and appoint the real leader on it.

        The patched libmesos calls this instead of appointing its unused in-process master.
        """
        self._detector = detector
        self.appoint(self._master)

    def appoint(self, master: str) -> None:
        """Tell the agent that the master at this IP:PORT leads, even if it led before."""
        self._master = master
        if self._detector is not None and master:
            # Construct a C++ process::UPID in a buffer that is large enough for it.
            address = create_string_buffer(1024)
            self._mesos[f"_ZN7process4UPIDC1ERK{STRING}"](
                byref(address), byref(string(f"master@{master}"))
            )
            self._appoint(self._detector, addressof(address))


def start(mesos: ctypes.CDLL, actor: str) -> None:
    """Start libmesos' daemons in this process, by calling C++ functions by their mangled names.

    The environment configures them.  `actor` is the libprocess actor that serves /api/v1.
    """
    # Call process::initialize(actor, None, None), and then construct a MesosSchedulerDriver for the
    # master "local".
    none = Option(NONE)
    root = Option(SOME, string(actor))
    mesos[f"_ZN7process10initializeERK6OptionI{STRING}ES9_S9_"](
        byref(root), byref(none), byref(none)
    )
    framework, scheduler, driver = (create_string_buffer(1 << 16) for _ in range(3))
    mesos._ZN5mesos13FrameworkInfoC1Ev(framework)
    new_driver = f"_ZN5mesos20MesosSchedulerDriverC1EPNS_9SchedulerERKNS_13FrameworkInfoERK{STRING}"
    # The C++ objects live in these buffers, so they must not be freed.  Constructing the driver
    # starts the cluster.  The driver itself is never started.
    _keep_alive.append((framework, scheduler, driver))
    mesos[new_driver](driver, scheduler, framework, byref(string("local")))


_keep_alive: list[object] = []


def main() -> None:
    """Run a master or an agent until stdin closes.  An agent reads leader addresses from stdin."""
    # The loader has already read this path, and executors must not inherit it.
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
    # Skip Mesos' destructors, which its own daemons never run either.
    os._exit(0)


if __name__ == "__main__":
    main()
