"""A message that a library repeats on every retry is logged only once."""

import logging
from collections.abc import Iterator

import pytest

from etcdmesos.adapters.zookeeper.client import MAX_TRACKED_MESSAGES, RepeatFilter

DROPPED = "Connection dropped: %s"


@pytest.fixture
def logger() -> Iterator[logging.Logger]:
    logger = logging.getLogger("tests.unrepeated")
    repeat_filter = RepeatFilter(reset_on="established")
    logger.addFilter(repeat_filter)
    yield logger
    logger.removeFilter(repeat_filter)


def test_a_repeated_message_is_logged_once_per_outage(
    logger: logging.Logger, caplog: pytest.LogCaptureFixture
) -> None:
    """The filter of `logger` drops repeats, and forgets all messages when it sees "established"."""
    with caplog.at_level(logging.INFO):
        for _ in range(1000):
            logger.info("Connecting")
            logger.warning(DROPPED, "refused")
        logger.warning(DROPPED, "no route")
        logger.info("established")
        logger.info("established")
        logger.warning(DROPPED, "refused")
    assert [record.getMessage() for record in caplog.records] == [
        "Connecting",
        "Connection dropped: refused",
        "Connection dropped: no route",
        "established",
        "established",
        "Connection dropped: refused",
    ]


def test_the_number_of_remembered_messages_is_bounded(
    logger: logging.Logger, caplog: pytest.LogCaptureFixture
) -> None:
    """The filter has forgotten "session 0" by the end, so that repeat is logged again."""
    with caplog.at_level(logging.INFO):
        for number in range(3 * MAX_TRACKED_MESSAGES):
            logger.info("session %d", number)
        logger.info("session %d", 0)
    assert len(caplog.records) == 3 * MAX_TRACKED_MESSAGES + 1
