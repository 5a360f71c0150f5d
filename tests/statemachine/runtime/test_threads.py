"""A threaded port ends every command with one event, which claims only what is certain."""

import logging
import queue
import threading

import pytest
from attrs import frozen

from etcdmesos.adapters.mesos.http import AnswerLost, NotSent
from etcdmesos.statemachine.step import (
    Command,
    CommandDone,
    CommandFailed,
    CommandUnknown,
)
from etcdmesos.statemachine.threads import OrderedWorker, Port

TIMEOUT_SECONDS = 60.0


@frozen(kw_only=True)
class Read(Command):
    """Changes nothing."""

    do: object


@frozen(kw_only=True)
class Change(Command):
    """Changes something."""

    do: object


class CallingPort(Port):
    """A port that runs a command by calling its `do`."""

    carries_out = (Read, Change)
    harmless = (Read,)
    max_queue_seconds = TIMEOUT_SECONDS

    def __init__(self):
        self.events = queue.SimpleQueue()
        super().__init__(self.events.put, OrderedWorker("of-test"))

    def _queue_timeout(self, _command, /):
        return self.max_queue_seconds

    def _carry_out(self, command, /):
        command.do()
        return CommandDone(command=command)

    def next_event(self):
        return self.events.get(timeout=TIMEOUT_SECONDS)


class PortWithSecrets(CallingPort):
    knows_secrets = True


@pytest.fixture(params=[CallingPort, PortWithSecrets])
def port(request):
    port = request.param()
    yield port
    port.close()


def raising(error):
    def do():
        raise error

    return do


@pytest.mark.parametrize(
    ("error", "read", "change"),
    [
        (NotSent("no\nconnection"), CommandFailed, CommandFailed),
        (AnswerLost("no answer"), CommandFailed, CommandUnknown),
        (KeyError("planted"), CommandFailed, CommandUnknown),
    ],
)
def test_a_failed_write_command_that_may_have_taken_effect_reports_an_unknown_outcome(
    port, error, read, change
):
    """A Change may have taken effect after a lost response, or after a bug in the port (KeyError).

    The port declares Read as harmless, so a Read always counts as failed.
    """
    for kind, outcome in ((Read, read), (Change, change)):
        port.submit(kind(do=raising(error)))
        event = port.next_event()
        assert type(event) is outcome
        assert "\n" not in event.reason


def test_an_adapter_that_handles_secrets_hides_the_message_of_an_unexpected_error(port, caplog):
    """The message may contain a secret.  `port` comes both with and without `knows_secrets`."""
    with caplog.at_level(logging.ERROR):
        port.submit(Change(do=raising(KeyError("planted"))))
        reason = port.next_event().reason
    assert "error in the scheduler: KeyError" in reason
    output = reason + caplog.text
    assert ("planted" in output) is not port.knows_secrets


def test_closing_an_adapter_fails_queued_and_new_commands_without_running_them(port):
    """The port runs one command at a time.

    The first blocks it, and the second waits in the queue.
    """
    started, finish = threading.Event(), threading.Event()
    port.close_seconds = 0.0
    port.submit(Change(do=lambda: (started.set(), finish.wait(TIMEOUT_SECONDS))))
    assert started.wait(TIMEOUT_SECONDS)
    port.submit(Change(do=raising(AssertionError)))
    port.close()
    port.submit(Change(do=raising(AssertionError)))
    assert port.next_event().reason == "the scheduler is closing"  # the third command
    finish.set()
    assert isinstance(port.next_event(), CommandDone)  # the first command
    assert port.next_event().reason == "the scheduler is closing"


def test_a_command_that_is_queued_for_too_long_is_not_started(port):
    port.max_queue_seconds = -1.0  # every command has then waited too long
    port.submit(Change(do=raising(AssertionError)))
    assert "in the queue" in port.next_event().reason
