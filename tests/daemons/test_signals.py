"""A signal stops a daemon, whichever thread the kernel delivers it to."""

import subprocess
import sys

import pytest

from tests.support.waiting import LIMIT

PROGRAM = """
import signal, threading
from etcdmesos.daemons.daemon import Daemon
from etcdmesos.statemachine.ports import NoRecord
from etcdmesos.statemachine.runtime import Runtime
from etcdmesos.statemachine.step import Event, Exit, Step

STOP = Event()

def step(model, event, now):
    return Step(model=model, commands=(Exit(status=0),) if event is STOP else ())

class Idle(Daemon):
    def _start(self, resources):
        return Runtime(step=step, model=None, store=NoRecord())

    def _stop_event(self, signal):
        return STOP

daemon = Idle()
signal.signal(signal.SIGTERM, lambda *_: daemon.stop())
# The delay lets the main thread block first.
threading.Timer(0.3, signal.raise_signal, [signal.SIGTERM]).start()
"""


@pytest.mark.parametrize("blocking", ["daemon.run()", "with daemon: daemon.wait()"])
def test_a_signal_to_another_thread_stops_an_idle_daemon(blocking):
    """PROGRAM raises SIGTERM in a timer thread while the main thread is in `blocking`.

    Its handler stops the daemon.  If the handler never ran, the process would time out.
    """
    subprocess.run([sys.executable, "-c", PROGRAM + blocking], check=True, timeout=LIMIT)
