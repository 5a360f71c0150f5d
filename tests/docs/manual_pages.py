"""The Markdown pages of this repository."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
PAGES = sorted(
    path
    for folder in (".", "bench", "docs/**", "statecharts", "tests")
    for path in ROOT.glob(f"{folder}/*.md")
)
LINK = re.compile(r"\]\(([^()\s]+)\)")
