"""The examples of docs/library/client.md, as they are today and as they were released."""

import pytest

from tests.support.pages import blocks

both_versions = pytest.mark.parametrize("released", [False, True], ids=["today", "released"])


def examples(released):
    """Return the page's code blocks by name."""
    names = ("connect", "request", "wait", "dry_run", "restore_keys", "lost_writes")
    return dict(zip(names, blocks("library/client.md", released=released), strict=True))


def run(example, **names):
    """Run an example with these variables, and return the variables afterwards."""
    exec(example, names)  # noqa: S102 - our own manual
    return names
