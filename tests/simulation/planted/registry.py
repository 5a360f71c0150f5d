"""The registry of planted bugs, and helpers that build controllers with a bug in them.

A bug replaces a controller's action, condition or transitions, a rule of the gate, or the input or
output of its step.  The product has no flags for bugs.  The controller's own invariants are
disabled, because the aim is to prove that the oracles find the bug.
"""

import sys
from collections.abc import Callable, Iterator, Mapping
from types import ModuleType
from typing import Any

from attrs import evolve, frozen

from etcdmesos.cluster import controller as cluster
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import Act, Verdict
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.executor import controller as executor
from etcdmesos.executor.model import Context as ExecutorDraft
from etcdmesos.simulation.options import Cores, real_cores
from etcdmesos.statemachine.definition import Definition, read
from etcdmesos.statemachine.step import Command, Event, Step

Action = Callable[[Context], Context]
Condition = Callable[[Context], bool]
ExecutorAction = Callable[[ExecutorDraft], ExecutorDraft]
ExecutorCondition = Callable[[ExecutorDraft], bool]
Rule = Callable[[Model, Any, float], Verdict]
ClusterStep = Callable[[Model, Event, float], Step[Model, Record]]


@frozen
class PlantedBug:
    """One realistic mistake in a safety rule, and the oracles that must find it."""

    name: str
    description: str
    oracles: tuple[str, ...]
    cores: Callable[[], Cores]


_registered: dict[str, PlantedBug] = {}


def planted(*oracles: str) -> Callable[[Callable[[], Cores]], Callable[[], Cores]]:
    """Register a function that returns controllers with a bug, which its docstring describes.

    `oracles` names the invariant checks that are expected to detect the bug.
    """

    def register(function: Callable[[], Cores]) -> Callable[[], Cores]:
        name = function.__name__
        assert name not in _registered, f"two planted bugs called {name}"
        description = " ".join((function.__doc__ or "").split())
        _registered[name] = PlantedBug(name, description, oracles, function)
        return function

    return register


def registered() -> Mapping[str, PlantedBug]:
    """Return all planted bugs by name, in the order of their definitions."""
    return _registered


def scheduler_with(
    actions: Mapping[str, Action] | None = None,
    conditions: Mapping[str, Condition] | None = None,
    chart: Callable[[Definition], Definition] | None = None,
    around: Callable[[ClusterStep], ClusterStep] | None = None,
) -> Cores:
    """Return the real controllers with parts of the scheduler's controller replaced.

    `chart` edits its statechart, and `around` wraps its step function.
    """
    definition = read(cluster.CHART)
    if chart is not None:
        definition = chart(definition)
    controller = cluster.Controller().without_invariants()
    controller = controller.variant(definition, **(actions or {}), **(conditions or {}))
    step = controller.step if around is None else around(controller.step)
    return evolve(real_cores(), start=controller.start, step=step)


def with_step_filter(change: Callable[[Step[Model, Record]], Step[Model, Record]]) -> Cores:
    """Return the real controllers, with `change` applied to each step result of the scheduler."""

    def around(step: ClusterStep) -> ClusterStep:
        return lambda model, event, now: change(step(model, event, now))

    return scheduler_with(around=around)


def with_changed_result(action: str, falsify: Callable[[Context, Context], Context]) -> Cores:
    """Return the real controllers, with `falsify(context, result)` as the result of `action`."""
    real = cluster.ACTIONS[action]
    return scheduler_with(actions={action: lambda context: falsify(context, real(context))})


def with_unchanged_history(action: str, field: str) -> Cores:
    """Return the real controllers, in which `action` adds nothing to this field of the record."""

    def falsify(context: Context, result: Context) -> Context:
        history = getattr(context.model.record, field)
        unchanged = getattr(result.model.record, field) == history
        return result if unchanged else result.update_record(**{field: history})

    return with_changed_result(action, falsify)


def change_commands[X: (Context, ExecutorDraft), C: Command](
    context: X, kind: type[C], change: Callable[[C], C | None]
) -> X:
    """Apply `change` to each of the step's commands of this kind.  None drops the command."""
    commands = (change(c) if isinstance(c, kind) else c for c in context.commands)
    return evolve(context, commands=tuple(filter(None, commands)))


def with_changed_commands[C: Command](
    action: str, kind: type[C], change: Callable[[C], C | None]
) -> Cores:
    """Return the real controllers, with `change_commands` applied to the result of `action`."""
    return with_changed_result(action, lambda _, result: change_commands(result, kind, change))


def with_false_settings(action: str, **overrides: Any) -> Cores:
    """Return the real controllers, in which `action` sees the settings with `overrides`."""

    def plan(context: Context) -> Context:
        settings = context.model.settings
        result = cluster.ACTIONS[action](context.update(settings=evolve(settings, **overrides)))
        return result.update(settings=settings)

    return scheduler_with(actions={action: plan})


def with_membership_planner(plan: Action) -> Cores:
    """Return the real controllers, with `plan` in place of the action `plan_membership`."""
    return scheduler_with(actions={"plan_membership": plan})


def real_safety_rule(act: type[Act]) -> Rule:
    """Return the real safety rule that decides whether the scheduler may perform `act`."""
    return gate._RULES[act]


def with_safety_rules(rules: Mapping[type[Act], Rule], **actions: Action) -> Cores:
    """Return the real controllers, with these safety rules and scheduler actions replaced."""
    return with_patched_module(scheduler_with(actions), gate, _RULES={**gate._RULES, **rules})


def with_patched_module(cores: Cores, module: ModuleType, **names: object) -> Cores:
    """Return the controllers `cores`, with `names` patched in `module` during scheduler steps.

    A function that `module` defines is also replaced wherever `cluster/` has imported it, so moving
    a caller does not disable the bug.  Any other name is replaced only in `module`.
    """
    patches = [
        (namespace, alias, namespace[alias], replacement)
        for name, replacement in names.items()
        for namespace, alias in _bindings(module, name)
    ]

    def step(model: Model, event: Event, now: float) -> Step[Model, Record]:
        for namespace, alias, _, replacement in patches:
            namespace[alias] = replacement
        try:
            return cores.step(model, event, now)
        finally:
            for namespace, alias, original, _ in patches:
                namespace[alias] = original

    return evolve(cores, step=step)


def _bindings(module: ModuleType, name: str) -> Iterator[tuple[dict[str, Any], str]]:
    """Yield each global variable that `with_patched_module` has to set, as (namespace, name)."""
    original = vars(module)[name]
    yield vars(module), name
    # If `module` itself defines the object, also patch the cluster modules that have imported it.
    if getattr(original, "__module__", None) != module.__name__:
        return
    for path, importer in tuple(sys.modules.items()):
        if path.startswith("etcdmesos.cluster.") and importer is not module:
            namespace = vars(importer)
            yield from ((namespace, alias) for alias in namespace if namespace[alias] is original)


def executor_with(
    actions: Mapping[str, ExecutorAction] | None = None,
    conditions: Mapping[str, ExecutorCondition] | None = None,
) -> Cores:
    """Return the real controllers, with these actions and conditions of the executor replaced."""
    controller = executor.Controller().without_invariants()
    controller = controller.variant(**(actions or {}), **(conditions or {}))
    return evolve(real_cores(), executor_start=controller.start, executor_step=controller.step)
