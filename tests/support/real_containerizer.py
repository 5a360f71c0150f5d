"""Runs Apache Mesos' own `mesos-containerizer` by calling it in libmesos.

    python3 -IS real_containerizer.py libmesos.so launch|network-cni-setup [FLAGS]

Unlike `etcdmesos.local_mesos.apache.containerizer` it can enter an image, but it starts slower.
"""

import ctypes
import json
import os
import sys

STRING = "NSt7__cxx1112basic_stringIcSt11char_traitsIcESaIcEEE"
CLASSES = {"launch": "24MesosContainerizerLaunch", "network-cni-setup": "23NetworkCniIsolatorSetup"}
PREFIX = b"MESOS_CONTAINERIZER_"
LAUNCH_INFO = "MESOS_CONTAINERIZER_LAUNCH_INFO"
FLAGS_OFFSET = 224
"""The flags of both commands follow their base class, Subcommand, which has this size."""


class SomeString(ctypes.Structure):
    """Mesos' Option<std::string>."""

    _fields_ = (
        ("state", ctypes.c_int),
        ("text", ctypes.c_char_p),
        ("size", ctypes.c_size_t),
        ("buffer", ctypes.c_char * 16),
    )


def without_missing_proc_files(info):
    """Return the launch info without the mounts of /proc files that this kernel lacks.

    Mesos makes some of those files read-only, and fails if one is missing.
    """
    proc = f"{info.get('rootfs')}/proc/"
    mounts = [
        mount
        for mount in info.get("mounts", ())
        if not mount["target"].startswith(proc)
        or os.path.exists(mount["target"].replace(proc, "/proc/"))
    ]
    return info | {"mounts": mounts}


def write_to_sandbox(info):
    """Redirect the output to the sandbox, which an agent that runs from the library does not do."""
    variables = {
        variable["name"]: variable.get("value") for variable in info["environment"]["variables"]
    }
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    for descriptor, name in ((1, "stdout"), (2, "stderr")):
        path = f"{variables['MESOS_DIRECTORY']}/{name}"
        os.dup2(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644), descriptor)


def main():
    library, *arguments = sys.argv[1:]
    if arguments[0] == "launch":
        info = json.loads(os.environ[LAUNCH_INFO])
        os.environ[LAUNCH_INFO] = json.dumps(without_missing_proc_files(info))
        write_to_sandbox(info)
    mesos = ctypes.CDLL(library, mode=ctypes.RTLD_GLOBAL | os.RTLD_LAZY)
    name = f"_ZN5mesos8internal5slave{CLASSES[arguments[0]]}"
    command, result = (ctypes.create_string_buffer(1 << 16) for _ in range(2))
    mesos[f"{name}5FlagsC1Ev"](ctypes.byref(command, FLAGS_OFFSET))
    get_flags = mesos[f"{name}8getFlagsEv"]
    get_flags.restype = ctypes.c_void_p
    mesos[f"_ZN5flags9FlagsBase4loadERK6OptionI{STRING}EiPKPKcbb"](
        result,
        ctypes.c_void_p(get_flags(command)),
        ctypes.byref(SomeString(text=PREFIX, size=len(PREFIX))),
        len(arguments),
        (ctypes.c_char_p * len(arguments))(*map(os.fsencode, arguments)),
        0,  # no unknown flags
        0,  # no duplicates
    )
    os._exit(mesos[f"{name}7executeEv"](command))


if __name__ == "__main__":
    main()
