"""A probe's error says if the scheduler itself did not run while it waited for the answer."""

import os
import signal
import socket
import subprocess
import sys
import threading

import pytest

from tests.adapters.etcd.peers import peer
from tests.support.real_etcd import REQUEST_TIMEOUT
from tests.support.waiting import until

pytestmark = pytest.mark.real

TIMEOUT = 1.0
PROBE_FOR_EACH_LINE = f"""
import sys
from etcdmesos.adapters.etcd.port import EtcdAdapter
from etcdmesos.cluster.state import commands
from etcdmesos.etcd.failures import failure_kind

adapter = EtcdAdapter(
    lambda event: print(failure_kind(event).name, flush=True),
    probe_timeout={TIMEOUT},
    progress_timeout={TIMEOUT},
)
for _ in sys.stdin:
    adapter.submit(getattr(commands, sys.argv[1])(member="m", client_url=sys.argv[2]))
"""


@pytest.mark.parametrize("command", ["ProbeMember", "ProbeProgress"])
def test_a_timeout_is_blamed_on_the_scheduler_only_if_it_was_suspended(command: str) -> None:
    """A child process plays the scheduler, and probes a server that never responds.

    For each line on its stdin, it sends one probe and prints the kind of its failure.  With
    `suspend`, the child is stopped for three times the probe's timeout.
    """
    connected = threading.Event()

    def stay_silent(connection: socket.socket) -> None:
        connected.set()
        while connection.recv(65536):
            pass

    with (
        peer(stay_silent) as url,
        subprocess.Popen(
            [sys.executable, "-c", PROBE_FOR_EACH_LINE, command, url],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        ) as scheduler,
    ):

        def probe(*, suspend: bool) -> str:
            connected.clear()
            print(file=scheduler.stdin, flush=True)
            if suspend:
                assert connected.wait(REQUEST_TIMEOUT)
                os.kill(scheduler.pid, signal.SIGSTOP)
                threading.Timer(3 * TIMEOUT, os.kill, (scheduler.pid, signal.SIGCONT)).start()
            kind = scheduler.stdout.readline().strip()
            assert kind
            return kind

        # A busy machine may starve the process too, or delay the signal, so both cases repeat.
        until(lambda: probe(suspend=False) == "UNANSWERED", "the member is blamed")
        until(lambda: probe(suspend=True) == "STARVED", "the scheduler is blamed")
