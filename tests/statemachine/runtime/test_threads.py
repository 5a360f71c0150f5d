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

WITHIN = 60.0


@frozen(kw_only=True)
class Read(Command):
    """Changes nothing."""

    do: object


@frozen(kw_only=True)
class Change(Command):
    """Changes something."""

    do: object


class OfTest(Port):
    carries_out = (Read, Change)
    harmless = (Read,)
    patience = WITHIN

    def __init__(self):
        self.said = queue.SimpleQueue()
        super().__init__(self.said.put, OrderedWorker("of-test"))

    def _queue_timeout(self, _command, /):
        return self.patience

    def _carry_out(self, command, /):
        command.do()
        return CommandDone(command=command)

    def next(self):
        return self.said.get(timeout=WITHIN)


class Secretive(OfTest):
    knows_secrets = True


@pytest.fixture(params=[OfTest, Secretive])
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
    """This applies after a lost response, and after a bug in the port."""
    for kind, ended in ((Read, read), (Change, change)):
        port.submit(kind(do=raising(error)))
        said = port.next()
        assert type(said) is ended
        assert "\n" not in said.reason


def test_an_adapter_that_handles_secrets_hides_the_message_of_an_unexpected_error(port, caplog):
    """The message may contain a secret."""
    with caplog.at_level(logging.ERROR):
        port.submit(Change(do=raising(KeyError("planted"))))
        reason = port.next().reason
    assert "error in the scheduler: KeyError" in reason
    told = reason + caplog.text
    assert ("planted" in told) is not port.knows_secrets


def test_closing_an_adapter_fails_queued_and_new_commands_without_running_them(port):
    begun, go_on = threading.Event(), threading.Event()
    port.close_seconds = 0.0
    port.submit(Change(do=lambda: (begun.set(), go_on.wait(WITHIN))))
    assert begun.wait(WITHIN)
    port.submit(Change(do=raising(AssertionError)))
    port.close()
    port.submit(Change(do=raising(AssertionError)))
    assert port.next().reason == "the scheduler is closing"
    go_on.set()
    assert isinstance(port.next(), CommandDone)
    assert port.next().reason == "the scheduler is closing"


def test_a_command_that_is_queued_for_too_long_is_not_started(port):
    port.patience = -1.0
    port.submit(Change(do=raising(AssertionError)))
    assert "in the queue" in port.next().reason
