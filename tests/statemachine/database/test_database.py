"""A controller written from docs/library/statemachine.md alone, and the same with threads."""

import threading

import pytest

from etcdmesos.statemachine.record_file import RecordFile
from etcdmesos.statemachine.runtime import Runtime, unix_time
from etcdmesos.statemachine.testing import faulty_world
from etcdmesos.statemachine.threads import Functions
from tests.statemachine.database import controller, with_threads
from tests.statemachine.database.controller import (
    Check,
    Fence,
    Follow,
    PositionRead,
    Promote,
    ReadPosition,
)
from tests.support.waiting import until

TestDatabase = faulty_world(
    controller.controller,
    controller.start,
    settled=lambda model: model.phase == "serving",
    answers={ReadPosition: lambda command: PositionRead(server=command.server, position=1)},
).TestCase


class FakeServer:
    """A database server that rejects requests from before the newest term that it has seen."""

    def __init__(self, log_end):
        self.log_end, self.alive, self.term, self.role = log_end, True, 0, ""

    def handle_request(self, term, role=""):
        if not self.alive:
            raise ConnectionError("the server is down")
        if term < self.term:
            raise PermissionError(f"term {self.term} has begun")
        self.term, self.role = term, role or self.role

    def check(self, term):
        self.handle_request(term)

    def fence(self, term):
        """Fence the server, which works even if it is down."""
        self.role = "fenced"

    def position(self, term):
        self.handle_request(term)
        return self.log_end

    def promote(self, term):
        self.handle_request(term, "primary")

    def follow(self, primary, term):
        self.handle_request(term, f"follows {primary}")


class ChartFailover:
    """Runs the statechart controller in a thread, with a real runtime and record file."""

    def __init__(self, servers, folder):
        store = RecordFile(
            folder / "record.json", controller.Database, controller.controller.commands
        )
        model = controller.start(store.load(), unix_time())
        self.runtime = Runtime(controller.controller.step, model, store)
        self.runtime.attach(
            Functions(
                self.runtime.post,
                {
                    Check: lambda c: servers[c.server].check(c.term),
                    Fence: lambda c: servers[c.server].fence(c.term),
                    ReadPosition: lambda c: PositionRead(
                        server=c.server, position=servers[c.server].position(c.term)
                    ),
                    Promote: lambda c: servers[c.server].promote(c.term),
                    Follow: lambda c: servers[c.server].follow(c.primary, c.term),
                },
            )
        )
        self.thread = threading.Thread(target=self.runtime.run)
        self.thread.start()

    def close(self):
        self.runtime.stop()
        self.thread.join()


def threaded_failover(servers, _folder):
    return with_threads.Failover(servers)


@pytest.fixture
def servers(monkeypatch):
    """Return three servers, and shorten the check interval and timeout to keep tests fast."""
    for module in (controller, with_threads):
        monkeypatch.setattr(module, "CHECK_INTERVAL", 0.02)
        monkeypatch.setattr(module, "TIMEOUT", 0.2)
    return {"a": FakeServer(9), "b": FakeServer(7), "c": FakeServer(8)}


def roles(servers):
    return {name: server.role for name, server in servers.items()}


@pytest.mark.parametrize("start_failover", [ChartFailover, threaded_failover])
def test_the_most_up_to_date_replica_is_promoted_when_the_primary_dies(
    start_failover, servers, tmp_path
):
    """a is the primary, and c has a longer log than b.

    Once a is back, it follows the new primary.
    """
    failover = start_failover(servers, tmp_path)
    until(lambda: roles(servers) == {"a": "", "b": "follows a", "c": "follows a"})
    servers["a"].alive = False
    until(lambda: servers["c"].role == "primary" and servers["b"].role == "follows c")
    servers["a"].alive = True
    until(lambda: roles(servers) == {"a": "follows c", "b": "follows c", "c": "primary"})
    failover.close()


def test_a_restarted_controller_keeps_the_promoted_primary(servers, tmp_path):
    """a is the first primary.  When it dies, c is promoted, and the controller stores that."""
    failover = ChartFailover(servers, tmp_path)
    servers["a"].alive = False
    until(lambda: servers["b"].role == "follows c")
    failover.close()
    servers["b"].role = ""  # so that only the restarted controller can set it again
    failover = ChartFailover(servers, tmp_path)
    until(lambda: servers["b"].role == "follows c")
    failover.close()
    assert servers["c"].term == 1  # there was only one promotion
