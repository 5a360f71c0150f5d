"""Destroys data, and notes for `losses.py` what each fault did and which copies it left."""

import os
import shutil
import signal
import time
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from attrs import define

from tests.chaos import copies
from tests.chaos.hosts import Host
from tests.chaos.losses import Copy, FaultLog, Rollback, Survey
from tests.end_to_end.stand import etcd_process, executor_process


@define(eq=False)
class Witness:
    """Reads and destroys data on the disks of a run, and logs each fault in `fault_log`."""

    folder: Path
    backups: Path
    hosts: Sequence[Host]
    fault_log: FaultLog

    def destroy(self, voters: Mapping[str, str], members: Sequence[str]) -> None:
        """Kill `members` at the same moment, and delete their data directories."""
        executors = [executor_process(self.folder, name) for name in members]
        pids = [*executors, *(etcd_process(self.folder, name) for name in members)]
        # Frozen members commit nothing, and the scheduler does not yet learn that they are dead.
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        for pid in executors:
            # The link leads to the volume, if there is one.
            shutil.rmtree(Path(f"/proc/{pid}/cwd/data").resolve())
        self.survey(voters, members)
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    def survey(
        self,
        voters: Mapping[str, str],
        destroyed: Collection[str] = (),
        given_up: Collection[str] = (),
    ) -> None:
        """Log which values every copy holds.  Call this once a fault's victims have stopped."""
        at = time.monotonic()
        disks = {"": self.backups} | {host.address: host.agent.folder for host in self.hosts}
        remaining = [
            _read(path, host) for host, disk in disks.items() for path in copies.below(disk)
        ]
        survey = Survey(at, voters, frozenset(destroyed), remaining, frozenset(given_up))
        self.fault_log.surveys.append(survey)

    def accept_rollback(self, backup: Path) -> None:
        self.fault_log.rollbacks.append(Rollback(time.monotonic(), _read(backup, "")))


def _read(path: Path, host: str) -> Copy:
    return Copy(str(path), host, copies.values_in(path))
