"""Writes the generated files for `make statecharts`, or compares them with `--check`.

In another project it only draws the charts in `statecharts/`.
"""

import sys
from pathlib import Path

from etcdmesos.cli.pages import (
    charts,
    codes,
    commands,
    http_api,
    invariants,
    metrics,
    programs,
    simulation,
)
from etcdmesos.errors import EtcdMesosError

FOLDER = Path("statecharts")
REFERENCE = Path("docs/reference")


def main() -> None:
    """Run in the project's folder.  The exit status is 1 if a file is stale or a source is bad."""
    try:
        files = _generate()
    except EtcdMesosError as error:
        sys.exit(str(error))
    if "--check" not in sys.argv[1:]:
        for path, text in files.items():
            path.write_text(text, encoding="utf-8")
    elif stale := [path for path, text in files.items() if not _is_current(path, text)]:
        sys.exit("\n".join(f"{path} is out of date: run make statecharts" for path in stale))


def _generate() -> dict[Path, str]:
    """Return the text of each generated file, by its path."""
    files = {path.with_suffix(".md"): charts.page(path) for path in sorted(FOLDER.glob("*.yaml"))}
    if Path("cli/statecharts.py").resolve() != Path(__file__).resolve():
        # The current folder is not this code's checkout, so generate only the charts' pages.
        return files
    return files | {
        REFERENCE / "codes.md": codes.page(),
        REFERENCE / "commands.md": commands.page(),
        REFERENCE / "http-api.md": http_api.page(REFERENCE / "http-api.md"),
        REFERENCE / "metrics.md": metrics.page(),
        Path("docs/internals/invariants.md"): invariants.page(),
        Path("docs/library/simulation-reference.md"): simulation.page(),
        Path("cli/flag_names.py"): programs.flag_names(),
    }


def _is_current(path: Path, text: str) -> bool:
    return path.is_file() and path.read_text(encoding="utf-8") == text


if __name__ == "__main__":
    main()
