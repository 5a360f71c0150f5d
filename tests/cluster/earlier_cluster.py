"""Helpers for tests in which a scheduler without a record finds traces of an earlier cluster."""

from etcdmesos.cluster.state import commands as c
from tests.cluster import make
from tests.cluster.stage import Stage

EARLIER_ORIGIN = "0123abcd"
OWN_FRAMEWORK = make.settings().framework_name
READING_BACKUPS = "given looking backups=yes"
"""A scheduler without a record has asked for the list of backups, and has no response yet."""
RECONNECT = "record stored\nsubscribed fw-1\nstate"
"""A restarted scheduler loads its record, subscribes, and reads the master's state."""


def bootstraps_on_offers(stage: Stage) -> bool:
    """Offer three agents, and return whether the scheduler has saved any members."""
    stage.play("offers a b c")
    return bool(stage.stored.members)


def acts_on_origin_flag(stage: Stage) -> bool:
    """Let a second pass, and return whether the scheduler has acted on -restore-from or -adopt."""
    stage.play("tick 1")
    return any(
        isinstance(command, (c.CheckBackup, c.FindOutsiders)) for command in stage.issued_commands
    )
