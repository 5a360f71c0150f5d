"""Reads a master's state once.  `state.py` runs this in a new process for each measurement.

    python bench/state_reading.py ours|floor PORT FRAMEWORK

Prints the CPU seconds of the read, and the peak memory of the process in MB.
"""

import sys
import time
from collections.abc import Callable
from pathlib import Path


def main() -> None:
    """Read the state, and print the CPU seconds and the peak memory."""
    method, port, framework = sys.argv[1], int(sys.argv[2]), sys.argv[3]
    read = _streaming_reader() if method == "ours" else _plain_json_reader()
    began = time.process_time()
    count = read(port, framework)
    cpu_seconds = time.process_time() - began
    assert count == 1
    print(cpu_seconds, _peak_megabytes())


def _peak_megabytes() -> float:
    # getrusage's peak survives exec, so it would report the parent, which holds the whole state.
    status = Path("/proc/self/status").read_text()
    line = next(line for line in status.splitlines() if line.startswith("VmHWM:"))
    return int(line.split()[1]) / 1024


def _streaming_reader() -> Callable[[int, str], int]:
    """Import the scheduler's parser, and return a function that counts a framework's tasks."""
    from etcdmesos.adapters.mesos.master_detection import FixedMaster
    from etcdmesos.adapters.mesos.master_reading import STATE_PATHS, MasterReader
    from etcdmesos.mesos.master_state import StateParser

    def read(port: int, framework: str) -> int:
        reader = MasterReader(FixedMaster(f"127.0.0.1:{port}"))
        state = reader.read(STATE_PATHS, StateParser(framework))
        return len(state.frameworks[0].tasks)

    return read


def _plain_json_reader() -> Callable[[int, str], int]:
    """Return a function that counts a framework's tasks with one GET and json.loads."""
    import http.client
    import json

    def read(port: int, framework: str) -> int:
        connection = http.client.HTTPConnection("127.0.0.1", port)
        connection.request("GET", "/state")
        frameworks = json.loads(connection.getresponse().read())["frameworks"]
        return len(next(f for f in frameworks if f["name"] == framework)["tasks"])

    return read


if __name__ == "__main__":
    main()
