"""Killing a container waits until its processes have released their ports."""

import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

from etcdmesos.local_mesos import process_tree
from tests.support.free_ports import free_port, is_listening
from tests.support.waiting import until

SERVER = """
import ctypes, signal, socket, sys, threading
listener = socket.create_server(("127.0.0.1", int(sys.argv[1])))
memory = b"x" * 2**28  # The kernel frees this before it closes the socket.
threading.Thread(target=signal.pause).start()
print("ready", flush=True)
sys.stdin.read()
ctypes.CDLL(None).pthread_exit(None)
"""


@contextmanager
def slow_server(sandbox, port):
    """Run a server that is slow to exit.  Closing its input ends only its main thread."""
    with subprocess.Popen(
        [sys.executable, "-c", SERVER, str(port)],
        env={"MESOS_SANDBOX": str(sandbox)},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        start_new_session=True,
    ) as process:
        try:
            assert process.stdout.readline() == b"ready\n"
            yield process
        finally:
            process.kill()


def test_kill_waits_for_a_process_that_it_found_by_its_sandbox(tmp_path):
    """`kill` gets no PID, and finds the server by the MESOS_SANDBOX in its environment.

    The server frees 256 MiB before its port closes, so the port is closed only if `kill` waits.
    """
    port = free_port()
    with slow_server(tmp_path / "sandbox", port):
        process_tree.kill(set(), directories=(f"{tmp_path}/",))
        assert not is_listening("127.0.0.1", port)


def test_kill_waits_for_threads_that_outlive_the_main_thread(tmp_path):
    """Closing the server's input ends only its main thread, so the process looks like a zombie.

    Another thread keeps the port open, and the server is slow to exit.
    """
    port = free_port()
    with slow_server(tmp_path / "sandbox", port) as process:
        process.stdin.close()
        status = Path(f"/proc/{process.pid}/status")
        until(lambda: "zombie" in status.read_text(), "the main thread has exited")
        assert is_listening("127.0.0.1", port)
        process_tree.kill({process.pid})
        assert not is_listening("127.0.0.1", port)
