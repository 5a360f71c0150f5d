"""Functions run commands: each command ends in one event, and none waits for another."""

import queue
import subprocess
import threading

import pytest
from attrs import frozen

from etcdmesos.errors import StoreUnavailable
from etcdmesos.statemachine.step import (
    Command,
    CommandDone,
    CommandFailed,
    CommandUnknown,
    TimerFired,
)
from etcdmesos.statemachine.threads import Functions

TIMEOUT_SECONDS = 60.0


@frozen(kw_only=True)
class Call(Command):
    name: str = ""


@pytest.fixture
def port():
    events = queue.SimpleQueue()
    port = Functions(events.put, {Call: lambda command: HANDLERS[command.name]()})
    port.next_event = lambda: events.get(timeout=TIMEOUT_SECONDS)
    yield port
    port.close()


def raising(error):
    def handler():
        raise error

    return handler


def not_an_event(result):
    advice = "return None for success, a CommandFailed, or an observation"
    return TypeError(f"Call returned {result!r}, which is not an event: {advice}")


FINISH_SLOW_COMMAND = threading.Event()
HANDLERS = {
    "nothing": lambda: None,
    "something": TimerFired,
    "known": lambda: CommandFailed(command=Call(name="known"), reason="no"),
    "lost": raising(TimeoutError("no answer")),
    "refused": raising(StoreUnavailable("down")),
    "exited": raising(subprocess.CalledProcessError(2, "fence")),
    "bug": raising(KeyError("planted")),
    "forgotten": lambda: "db-1",
    "declined": lambda: False,
    "exit status": lambda: subprocess.check_call(["true"]),
    "main": raising(SystemExit(1)),
    "slow": lambda: FINISH_SLOW_COMMAND.wait(TIMEOUT_SECONDS) and None,
}


@pytest.mark.parametrize(
    ("name", "outcome", "reason"),
    [
        ("nothing", CommandDone, ""),  # returns None
        ("something", TimerFired, ""),  # returns an event
        ("known", CommandFailed, "no"),  # returns a CommandFailed
        ("lost", CommandUnknown, "no answer"),  # raises TimeoutError
        ("refused", CommandFailed, "down"),  # raises StoreUnavailable
        # This handler raises CalledProcessError, and the next one KeyError.
        ("exited", CommandUnknown, "Command 'fence' returned non-zero exit status 2."),
        ("bug", CommandUnknown, "error in the program: KeyError('planted')"),
        # These two return "db-1" and False.
        ("forgotten", CommandUnknown, f"error in the program: {not_an_event('db-1')!r}"),
        ("declined", CommandUnknown, f"error in the program: {not_an_event(False)!r}"),
        ("exit status", CommandDone, ""),  # returns 0
        ("main", CommandUnknown, "error in the program: SystemExit(1)"),  # raises SystemExit
    ],
)
def test_a_command_handlers_return_value_or_exception_is_reported_as_an_event(
    name, outcome, reason, port
):
    """`name` selects a handler in HANDLERS, which returns or raises what the comment says."""
    port.submit(Call(name=name))
    event = port.next_event()
    assert type(event) is outcome
    assert getattr(event, "reason", "") == reason


def test_a_slow_command_does_not_block_another(port):
    """The handler of "slow" waits for FINISH_SLOW_COMMAND.  That of "nothing" returns at once."""
    port.submit(Call(name="slow"))
    port.submit(Call(name="nothing"))
    assert port.next_event() == CommandDone(command=Call(name="nothing"))
    FINISH_SLOW_COMMAND.set()
    assert port.next_event() == CommandDone(command=Call(name="slow"))


def test_a_closed_adapter_starts_no_command(port):
    port.close()
    port.submit(Call(name="nothing"))
    assert port.next_event().reason == "the program is closing"
