"""Validates charts and generates their pages: `python -m etcdmesos.statemachine failover.yaml`.

The page is written next to the chart, as failover.md.  Nothing else is written.
"""

import argparse
import sys
from pathlib import Path

from etcdmesos.errors import BadChart
from etcdmesos.statemachine.definition import examine_file
from etcdmesos.statemachine.picture import markdown
from etcdmesos.statemachine.problems import refuse


def main() -> None:
    """Process the charts.  Exit with status 1 if one is invalid, or --check finds a stale page."""
    parser = argparse.ArgumentParser(
        prog="python -m etcdmesos.statemachine",
        description="validate charts, and generate a Markdown page next to each one",
    )
    parser.add_argument("charts", nargs="+", type=Path, metavar="CHART.yaml")
    parser.add_argument(
        "--check", action="store_true", help="write nothing, and fail if a page is out of date"
    )
    arguments = parser.parse_args()
    errors = [
        error
        for chart in arguments.charts
        if (error := _write_or_check_page(chart, arguments.check))
    ]
    if errors:
        sys.exit("\n".join(errors))


def _write_or_check_page(chart: Path, check: bool) -> str:
    """Write the chart's page, or with `check` only compare it.  Return an error message, or ""."""
    page = chart.with_suffix(".md")
    if page == chart:
        return f"{chart}: is a Markdown page, not a chart"
    try:
        definition, problems = examine_file(chart)
        refuse(problems)
        content = markdown(definition)
        if not check:
            page.write_text(content, encoding="utf-8")
        elif not page.is_file() or page.read_text(encoding="utf-8") != content:
            return f"{page}: is out of date: run this without --check"
    except BadChart as error:
        return str(error)
    except UnicodeDecodeError:
        return f"{page}: is not valid UTF-8"
    except OSError as error:
        return f"{error.filename or chart}: {error.strerror}"
    return ""


if __name__ == "__main__":
    main()
