"""Property tests of a controller: hypothesis searches for an order of events that breaks it.

This module can be imported without hypothesis.
"""

from collections.abc import Callable, Sequence
from typing import Any

lazy from hypothesis import strategies as st
lazy from hypothesis.stateful import precondition, rule

from etcdmesos.statemachine.checks import AnyController
from etcdmesos.statemachine.environment import Environment
from etcdmesos.statemachine.step import Event
from etcdmesos.statemachine.virtual_process import Answers
lazy from etcdmesos.statemachine.hypothesis_world import World


def faulty_world(
    controller: AnyController,
    start: Callable[[Any, float], Any],
    events: Sequence[st.SearchStrategy[Event]] = (),
    settled: Callable[[Any], bool] = lambda _: True,
    answers: Answers | None = None,
    *,
    environment: Callable[[], Environment] | None = None,
) -> type[World]:
    """Return a state machine for hypothesis, whose `TestCase` pytest runs.

    `start` builds the model from the record, which may be None, and the time.  `events` generate
    events, which are skipped in states where the chart declares them impossible.  `settled` must
    hold soon after the last fault, with no command in progress.  `answers` gives the observation
    for each class of command that does not complete with CommandDone.  `environment` creates a
    model of the managed system.

    A subclass can add rules that call `hear`, and can override `answer` and `recover`.
    """

    class FaultyWorld(World):
        pass  # `configure` sets class attributes, so each controller needs a class of its own

    FaultyWorld.configure(controller, start, settled, answers, environment)
    FaultyWorld.coverage = FaultyWorld._coverage
    FaultyWorld._event_lists = st.lists(st.one_of(*events), max_size=4) if events else st.just([])
    if events:

        @rule(event=st.one_of(*events))
        def something_happens(self: World, event: Event) -> None:
            self.hear(event)

        @precondition(lambda self: self.under_way)
        @rule(event=st.one_of(*events))
        def an_event_overtakes_commands(self: World, event: Event) -> None:
            self._reorder_completions_after(lambda: self.hear(event))

        # hypothesis looks for rules among the attributes of the class.
        FaultyWorld.something_happens = something_happens
        FaultyWorld.an_event_overtakes_commands = an_event_overtakes_commands
    return FaultyWorld
