"""Checks charts and draws them: `python -m etcdmesos.statemachine failover.yaml`.

The page goes beside the chart, as failover.md, and nothing else is written.
"""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from etcdmesos.errors import BadChart
from etcdmesos.statemachine.definition import parse
from etcdmesos.statemachine.picture import markdown


def main() -> None:
    """Exit status 1 if a chart has a mistake, or its page is out of date with --check."""
    parser = argparse.ArgumentParser(
        prog="python -m etcdmesos.statemachine",
        description="validate charts, and generate a Markdown page next to each one",
    )
    parser.add_argument("charts", nargs="+", type=Path, metavar="CHART.yaml")
    parser.add_argument(
        "--check", action="store_true", help="write nothing, and fail if a page is out of date"
    )
    arguments = parser.parse_args()
    mistakes = [said for chart in arguments.charts if (said := _draw(chart, arguments.check))]
    if mistakes:
        sys.exit("\n".join(mistakes))


def _draw(chart: Path, check: bool) -> str:
    """What is wrong, in one line; "" if nothing is."""
    page = chart.with_suffix(".md")
    if page == chart:
        return f"{chart}: is a Markdown page, not a chart"
    try:
        drawn = markdown(parse(chart.read_text(encoding="utf-8"), str(chart)))
        if not check:
            page.write_text(drawn, encoding="utf-8")
        elif not page.is_file() or page.read_text(encoding="utf-8") != drawn:
            return f"{page}: is out of date: run this without --check"
    except BadChart as error:
        return str(error)
    except UnicodeDecodeError:
        return f"{chart}: is not valid UTF-8"
    except OSError as error:
        return f"{error.filename or chart}: {error.strerror}"
    return ""


if __name__ == "__main__":
    main()
