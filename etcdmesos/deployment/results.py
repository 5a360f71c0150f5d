"""Runs checks side by side, and turns each into one result whatever happens to it."""

import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future, wait
from enum import StrEnum
from functools import partial

from attrs import frozen

from etcdmesos.adapters.background import run_in_thread
from etcdmesos.errors import EtcdMesosError
from etcdmesos.loggers import collect_warnings

LOCAL_SECONDS = 60.0


class Outcome(StrEnum):
    """How a check ended."""

    OK = "ok"
    WARNING = "warning"
    FAILED = "failed"
    SKIPPED = "skipped"


@frozen
class Result:
    """One line of the report."""

    name: str
    outcome: Outcome
    message: str
    remedy: str = ""


class Problem(EtcdMesosError):
    """A check failed.  This remedy replaces the check's own; it is "" if the message has one."""

    def __init__(self, message: str, remedy: str = "") -> None:
        super().__init__(message)
        self.remedy = remedy


@frozen
class Check:
    """`run` returns what it has verified, logs its warnings, and raises if it fails."""

    name: str
    run: Callable[[], str]
    remedy: str
    needs: tuple[str, ...] = ()
    """Earlier checks that must not have failed."""
    after: tuple[str, ...] = ()
    """Earlier checks that must have ended."""
    local: bool = False
    """It uses only this machine, and gets more time so that it can delete its temporary files."""
    uses: tuple[str, ...] = ()
    """Checks that it waits for until they time out, and can do without."""


def run_checks(checks: Sequence[Check], seconds: float) -> Iterator[Result]:
    """Run `checks` in parallel, and yield their results in order.

    They time out after `seconds`.
    """
    deadline = time.monotonic() + seconds
    futures: dict[str, Future[Result]] = {}
    timed_out: set[str] = set()
    all_started = threading.Event()

    def run(check: Check) -> Result:
        all_started.wait()  # it may use the result of a later check
        return _run(check, futures, deadline)

    for check in checks:
        futures[check.name] = run_in_thread(partial(run, check), "check")
    all_started.set()
    for check in checks:
        extra = LOCAL_SECONDS if check.local else 0.0
        try:
            yield futures[check.name].result(max(0.0, deadline + extra - time.monotonic()))
        except TimeoutError:
            # A check that was waiting for one that has timed out is skipped, not failed.
            if blockers := timed_out.intersection((*check.needs, *check.after)):
                yield _skipped(check, min(blockers))
            else:
                message = f"no answer within {seconds + extra:g} s (-timeout)"
                yield Result(check.name, Outcome.FAILED, message, check.remedy)
            timed_out.add(check.name)


def _run(check: Check, futures: Mapping[str, Future[Result]], deadline: float) -> Result:
    """Wait for the checks that `check` depends on, run it, and return its result.

    If it has logged warnings, they replace its success message.
    """
    for name in check.needs:
        if futures[name].result().outcome in (Outcome.FAILED, Outcome.SKIPPED):
            return _skipped(check, name)
    wait([futures[name] for name in check.after])
    wait([futures[name] for name in check.uses], max(0.0, deadline - time.monotonic()))
    try:
        with collect_warnings() as warnings:
            message = check.run()
    except (EtcdMesosError, OSError) as error:
        remedy = error.remedy if isinstance(error, Problem) else check.remedy
        return Result(check.name, Outcome.FAILED, str(error), remedy)
    if warnings:
        return Result(check.name, Outcome.WARNING, "; ".join(dict.fromkeys(warnings)))
    return Result(check.name, Outcome.OK, message)


def _skipped(check: Check, blocker: str) -> Result:
    return Result(check.name, Outcome.SKIPPED, f"depends on the check '{blocker}'")
