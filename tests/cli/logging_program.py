"""A program that configures logging as a daemon does, and logs three entries."""

LOGGING_PROGRAM = """
import sys
from etcdmesos.cli.logs import configure_logging
from etcdmesos.loggers import get_logger
configure_logging("daemon", *sys.argv[1:])
log = get_logger("x")
log.warning("failed", extra={"reason": "a\\nb\\x1b[2K\\x9b1A"})
log.info("phase", extra={"said": "it serves", "code": "all_healthy"})
try:
    raise ValueError("c\\x9b1A")
except ValueError:
    log.exception("a bug")
"""
