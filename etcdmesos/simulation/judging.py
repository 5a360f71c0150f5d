"""Passes the facts of a simulated world to its oracles, which are defined elsewhere.

This module also has the exceptions that end a run.  Ordinary failures inside a world are values,
not exceptions.
"""

import inspect
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Protocol

from attrs import frozen

from etcdmesos.errors import EtcdMesosError

__all__ = [
    "Fact",
    "ImpossibleWorld",
    "Judge",
    "Ledger",
    "Oracle",
    "Runaway",
    "Verdict",
    "Violation",
    "not_run",
]  # fmt: skip


class Violation(EtcdMesosError):
    """An invariant was broken in the simulation."""

    def __init__(self, invariant: Any, oracle: str, detail: str) -> None:
        """Build the message.  `invariant` is a text, or an object with that text as `quote`."""
        quote = getattr(invariant, "quote", invariant)
        prefix = f"{oracle}: " if invariant is quote else f"{invariant} ({oracle}): "
        super().__init__(f"{prefix}{detail}\n  the invariant: {quote}")
        self.invariant = invariant
        self.oracle = oracle
        self.detail = detail

    def add_line(self, line: str) -> None:
        """Extend the message.  Unlike a note, the line is part of `str(violation)`."""
        self.args = (f"{self}\n  {line}",)


class ImpossibleWorld(EtcdMesosError):
    """The simulated world is in, or was asked to enter, a state that cannot occur in reality."""


class Runaway(EtcdMesosError):
    """The simulated parts keep each other busy without end."""


@frozen(kw_only=True)
class Fact:
    """The base class of everything that oracles can observe in a world."""


Verdict = Iterable[str] | str | bool | None
"""What an oracle's function returns.  A message or False is a violation."""


@frozen
class Oracle:
    """A function of (ledger, fact) that checks one invariant."""

    name: str
    invariant: Any
    kinds: tuple[type[Fact], ...]
    """The oracle receives facts of these classes and their subclasses.  Empty means all facts."""
    judge: Callable[[Any, Any], Verdict]

    def __attrs_post_init__(self) -> None:
        for kind in self.kinds:
            if Fact not in getattr(kind, "__mro__", ()):
                advice = "list subclasses of Fact, or none to receive all facts"
                raise TypeError(f"oracle {self.name}: {kind!r} is not a kind of fact; {advice}")
        if inspect.iscoroutinefunction(self.judge) or inspect.isasyncgenfunction(self.judge):
            raise TypeError(f"oracle {self.name} is async and would never run; use a plain def")

    def complaints(self, ledger: Ledger, fact: Fact) -> Iterator[str]:
        """Run this oracle on the observed event `fact`, and yield a message per violation.

        `judge` may return a message, or an iterable of messages.  None, True and "" mean that all
        is well.  Any other result, such as False, is a violation.
        """
        verdict: Any = self.judge(ledger, fact)
        if hasattr(verdict, "__iter__") and not isinstance(verdict, str):
            verdict = yield from verdict  # a generator can also return a verdict
        if verdict is None or verdict is True or verdict == "":
            return
        if isinstance(verdict, str):
            yield verdict
        else:
            yield f"returned {verdict!r} for {type(fact).__name__}"


class Ledger(Protocol):
    """The history that oracles compare new facts with."""

    checks: dict[str, int]
    """The number of facts that each oracle has checked."""

    def hear(self, fact: Any, /) -> None:
        """Record what a process has learned from the event `fact`, before oracles check it."""
        ...

    def note(self, fact: Any, /) -> None:
        """Record the effects of the event `fact`, after the oracles have checked it."""
        ...


class Judge:
    """Shows facts to the oracles of one world."""

    def __init__(self, ledger: Ledger, oracles: Iterable[Oracle]) -> None:
        self._ledger = ledger
        self._oracles = list(oracles)
        self._by_kind: dict[type[Fact], list[Oracle]] = {}
        """A cache of the oracles that receive each class of facts."""
        ledger.checks.update((oracle.name, 0) for oracle in self._oracles)

    def see(self, fact: Fact) -> None:
        """Check the event `fact` with each oracle, then record it.  Raises Violation."""
        ledger = self._ledger
        checks = self._ledger.checks
        kind = type(fact)
        if kind not in self._by_kind:
            self._by_kind[kind] = [o for o in self._oracles if issubclass(kind, o.kinds or Fact)]
        # `hear` records what a process has learned, for the oracles.  `note` records the effects.
        ledger.hear(fact)
        for oracle in self._by_kind[kind]:
            checks[oracle.name] += 1
            for detail in oracle.complaints(ledger, fact):
                raise Violation(oracle.invariant, oracle.name, detail)
        ledger.note(fact)


def not_run(checks: Mapping[str, int]) -> list[str]:
    """Return the sorted names of the oracles (invariant checks) that never ran."""
    return sorted(name for name, count in checks.items() if not count)
