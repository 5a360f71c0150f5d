"""Measures the CPU time and peak memory of the scheduler and the executors, without children."""

import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import stand
from attrs import define

COLUMNS = ("scheduler's CPU", "scheduler's memory", "executor's CPU", "executor's memory")


@define
class Usage:
    """What one process has used since the measurement began."""

    cpu_before: float = 0.0
    cpu: float = 0.0
    peak_kibibytes: int = 0


class Costs:
    """Use this only in the namespaces of tests/chaos/apart.py, which hide other executors."""

    def __init__(self, scheduler: int) -> None:
        self._scheduler = scheduler
        self._usage: dict[int, Usage] = {}
        for pid in (scheduler, *_executors()):
            with suppress(OSError):
                Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets the peak, VmHWM
                self._usage[pid] = Usage(stand.cpu_seconds(pid))

    def sample(self) -> None:
        """Read the kernel's figures.  Call this regularly, because executors start and exit."""
        for pid in (self._scheduler, *_executors()):
            with suppress(OSError):
                if peak := re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text()):
                    usage = self._usage.setdefault(pid, Usage())
                    usage.cpu = stand.cpu_seconds(pid) - usage.cpu_before
                    usage.peak_kibibytes = max(usage.peak_kibibytes, int(peak[1]))

    def cells(self) -> Iterator[str]:
        """Yield the scheduler's figures, and the highest of any executor."""
        executors = [usage for pid, usage in self._usage.items() if pid != self._scheduler]
        for group in ([self._usage[self._scheduler]], executors):
            yield f"{max(usage.cpu for usage in group):.1f} s"
            yield f"{max(usage.peak_kibibytes for usage in group) >> 10} MiB"


def _executors() -> Iterator[int]:
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if b"\0-etcd-bin=./etcd\0" in (process / "cmdline").read_bytes():
                yield int(process.name)
