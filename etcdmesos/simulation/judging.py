"""How worlds are judged: by oracles, which look at facts and say what is wrong.  None is defined
here.

What is raised when the simulation is used wrongly, or has gone wrong itself, stands here, too: such
things are no outcomes inside a simulated world, which are values.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any, Protocol

from attrs import frozen

from etcdmesos.errors import EtcdMesosError

__all__ = ["Books", "Fact", "ImpossibleWorld", "Judge", "Oracle", "Runaway", "Violation"]


class Violation(EtcdMesosError):
    """An invariant was broken in the simulation."""

    def __init__(self, invariant: Any, oracle: str, detail: str) -> None:
        """`invariant` is its text, or a value that has this as `quote`."""
        quote = getattr(invariant, "quote", invariant)
        which = f"{oracle}: " if invariant is quote else f"{invariant} ({oracle}): "
        super().__init__(f"{which}{detail}\n  the invariant: {quote}")
        self.invariant = invariant
        self.oracle = oracle
        self.detail = detail

    def add_line(self, line: str) -> None:
        """Extend the message.  Unlike a note, the line is part of `str(violation)`."""
        self.args = (f"{self}\n  {line}",)


class ImpossibleWorld(EtcdMesosError):
    """The simulated world is in a state that the real one can't be in, or was asked to be."""


class Runaway(EtcdMesosError):
    """The simulated parts keep each other busy without end."""


@frozen(kw_only=True)
class Fact:
    """Base of all that happens in a world, as oracles see it."""


Judgement = Callable[[Any, Any], Iterator[str]]
"""A function of (books, fact) that yields what is wrong, in words; most yield nothing."""


@frozen
class Oracle:
    """A function that judges facts of some kinds by one invariant."""

    name: str
    invariant: Any
    kinds: tuple[type[Fact], ...]
    judge: Judgement


class Books(Protocol):
    """What oracles remember."""

    checks: dict[str, int]
    """How often each oracle judged."""

    def hear(self, fact: Any, /) -> None:
        """Remember what was told, before the oracles judge."""
        ...

    def note(self, fact: Any, /) -> None:
        """Remember what was done, after that."""
        ...


class Judge:
    """Shows facts to the oracles of one world."""

    def __init__(self, books: Books, oracles: Iterable[Oracle]) -> None:
        self._books = books
        self._by_kind: dict[type[Fact], list[Oracle]] = {}
        for one in oracles:
            books.checks[one.name] = 0
            for kind in one.kinds:
                self._by_kind.setdefault(kind, []).append(one)

    def keep_only(self, wanted: Callable[[Oracle], bool]) -> None:
        """From now on, ask only these oracles."""
        for kind, oracles in self._by_kind.items():
            self._by_kind[kind] = [one for one in oracles if wanted(one)]

    def see(self, fact: Fact) -> None:
        """Raises Violation, quoting the invariant, if an oracle finds fault with the fact."""
        books, checks = self._books, self._books.checks
        books.hear(fact)
        for oracle in self._by_kind.get(type(fact), ()):
            checks[oracle.name] += 1
            for detail in oracle.judge(books, fact):
                raise Violation(oracle.invariant, oracle.name, detail)
        books.note(fact)
