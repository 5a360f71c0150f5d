"""The examples of docs/library/client.md."""

from tests.support.pages import blocks

CONNECT, REQUEST, WAIT, DRY_RUN, RESTORE_KEYS, LOST_WRITES = blocks("library/client.md")


def run(example, **names):
    """Run an example with these variables, and return the variables afterwards."""
    exec(example, names)  # noqa: S102 - our own manual
    return names
