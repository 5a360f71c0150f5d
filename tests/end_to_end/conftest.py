"""Every test here starts real processes.  A failure shows what the daemons said."""

from __future__ import annotations

from collections.abc import Generator

import pytest

from tests.end_to_end import diagnosis
from tests.end_to_end.stand import Daemon


def pytest_itemcollected(item: pytest.Item) -> None:
    item.add_marker(pytest.mark.real)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Function, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Stands of a test's own tell it when they are left; those of a module are still running."""
    report = yield
    if report.failed and report.when == "call":
        for fixture in item.funcargs.values():
            if isinstance(daemon := getattr(fixture, "daemon", None), Daemon):
                lines = diagnosis.known([daemon], getattr(fixture, "folder", None))
                report.sections.append(("What the daemons say", "\n".join(lines)))
    return report
