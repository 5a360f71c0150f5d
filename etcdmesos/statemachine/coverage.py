"""Tracks the transitions and the outcomes of commands that a test has not reached."""

from copy import copy
from typing import Any

from attrs import define, field

from etcdmesos.loggers import get_logger
from etcdmesos.statemachine.checks import AnyController, completed_by, pure_step
from etcdmesos.statemachine.definition import RECONCILE, Transition
from etcdmesos.statemachine.step import CommandDone, Event, Step
from etcdmesos.statemachine.triggers import OUTCOMES, outcome_name

logger = get_logger(__name__)


@define
class Coverage:
    """What all runs of one test have missed.  Its text has a line for each gap."""

    chart: str = ""
    states: list[str] = field(factory=list)
    """The states in which no step started or ended."""
    transitions: list[str] = field(factory=list)
    """The chart's entries under `transitions` and `automatic` that never applied."""
    outcomes: list[str] = field(factory=list)
    """The outcomes that the controller never received.  An observation counts as a success."""
    oracles: list[str] = field(factory=list)
    """The oracles of a simulation that never ran."""
    faults: list[str] = field(factory=list)
    """The faults of a simulation that were skipped each time."""

    @classmethod
    def of(cls, controller: AnyController) -> Coverage:
        """Return the coverage before the first step, in which everything is still missing."""
        chart = controller.chart.definition
        transitions = [_label(entry) for entry in chart.transitions if entry.trigger != RECONCILE]
        outcomes = [
            outcome_name(command, outcome)
            for command in controller.commands
            for outcome in OUTCOMES
        ]
        return cls(
            chart=chart.name, states=list(chart.states), transitions=transitions, outcomes=outcomes
        )

    def step(
        self, controller: AnyController, model: Any, event: Event, now: float
    ) -> Step[Any, Any]:
        """Run the controller on `event`, and mark the states, transitions and outcome as tested."""
        if self.transitions:  # some transitions are still untested
            controller = self._with_transition_tracking(controller)
        step = pure_step(controller, model, event, now)
        _remove_covered(self.states, model.phase, step.model.phase)
        if self.outcomes and (command := completed_by(model, event)):
            outcome = type(event) if isinstance(event, OUTCOMES) else CommandDone
            # The outcome also counts for the base classes of the command.
            _remove_covered(
                self.outcomes, *(outcome_name(cls, outcome) for cls in type(command).__mro__)
            )
        return step

    def _with_transition_tracking(self, controller: AnyController) -> AnyController:
        """Return a copy of `controller` that marks each transition that it takes as tested."""
        watched = copy(controller)
        watched.chart = copy(controller.chart)
        watched.chart.on_transition = lambda entry: _remove_covered(self.transitions, _label(entry))
        return watched

    def __str__(self) -> str:
        """Return the report of what was never tested, or "" if everything was."""
        gaps = (
            *(("Transition never taken", (entry,)) for entry in self.transitions),
            ("Outcomes never seen", self.outcomes),
            ("Oracles that never ran", self.oracles),
            ("Faults that were always skipped", self.faults),
        )
        return "\n".join(f"{title}: {', '.join(names)}" for title, names in gaps if names)

    def log(self, tester: str) -> None:
        """Warn of the parts of the chart that `tester` has not tested, if there are any."""
        if gaps := str(self):
            logger.warning("%s has not tested all of %s:\n%s", tester, self.chart, gaps)


def _label(entry: Transition) -> str:
    """Return the text that identifies a transition in the coverage report."""
    return f"{entry.trigger} in {', '.join(entry.source)} ({entry.place})"


def _remove_covered(missing: list[str], *names: str) -> None:
    """Remove `names` from the list `missing`, if they are in it."""
    for name in names:
        if name in missing:
            missing.remove(name)
