"""Where the bed keeps its files."""

from pathlib import Path

PROJECT = Path(__file__).resolve().parents[2]
DOWNLOADS = PROJECT / ".cache"
CACHE = DOWNLOADS / "hosts"

IMAGES = CACHE / "images"
"""The read-only layers of the machines' disks.  They are kept between runs."""
WHEELS = CACHE / "wheels"
"""The product's dependencies.  They are kept between runs."""
MEDIA = CACHE / "media"
"""What an operator would download.  Each run builds it again, and machines see it at /media."""
DISKS = CACHE / "disks"
"""What the machines have written.  It is deleted with the bed."""
FAILURES = CACHE / "failures"
"""The logs of each story that failed in the last run."""
