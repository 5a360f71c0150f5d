"""Handles SIGHUP: reads a daemon's files again, and logs one line with the result.

The adapters read renewable certificates and secrets at each use, so nothing is handed to the daemon
here, and a failed reload cannot change it.
"""

import os
import signal
import threading
from collections.abc import Callable, Iterable
from contextlib import suppress

from etcdmesos.adapters.small_files import read_small_file
from etcdmesos.errors import EtcdMesosError
from etcdmesos.loggers import get_logger

from .flags import CONFIG
from .settings import FlagValues, without_logins

log = get_logger(__name__)


def defer_sighup() -> None:
    """Keep SIGHUP pending until a Reloader waits for it.  Call this before any thread starts."""
    # Children inherit SIG_IGN.  So they survive when a terminal or `systemctl kill` signals all
    # our processes.  Linux still queues an ignored signal while it is blocked.
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGHUP})


class Reloader:
    """Compares the settings and files with those that the daemon was started with."""

    def __init__(
        self,
        values: FlagValues,
        *,
        parse: Callable[[], FlagValues],
        read_files: Callable[[FlagValues], object],
        read_once: Iterable[str],
    ) -> None:
        """Remember the settings and the file contents that the daemon starts with.

        `parse` and `read_files` raise the same errors as at startup.  `read_once` has the keys of
        the files that the daemon reads only when it starts.
        """
        self._values = values
        self._parse = parse
        self._read_files = read_files
        self._contents = {key: _content(values[key]) for key in read_once}

    def start(self) -> None:
        """Reload at each SIGHUP.  A thread does it, so that a slow disk cannot stall the daemon."""
        threading.Thread(target=self._wait_for_signals, name="reload", daemon=True).start()

    def _wait_for_signals(self) -> None:
        while signal.sigwait({signal.SIGHUP}):
            try:
                self._reload()
            except EtcdMesosError as error:
                why = without_logins(str(error))
                log.error("cannot reload: correct the file before a restart", extra={"why": why})
            except Exception:
                log.exception("cannot reload")

    def _reload(self) -> None:
        """Check the settings and files again, and log which changes require a restart."""
        # A pipe cannot be read a second time, so skip whatever would read one.
        values = self._values if _is_pipe(self._values[CONFIG.key]) else self._parse()
        if not any(_is_pipe(path) for key, path in values.items() if key.endswith("_file")):
            with values.errors_with_location():
                self._read_files(values)
        if changed := self._changed_flags(values):
            log.warning(
                "reloaded: restart to apply the changed settings",
                extra={"settings": ",".join(changed)},
            )
        else:
            log.info("reloaded: no restart is needed")

    def _changed_flags(self, values: FlagValues) -> list[str]:
        """Return the names of the flags whose value, or whose file's content, has changed."""
        changed_keys = {key for key in values if values[key] != self._values[key]}
        changed_keys |= {key for key, old in self._contents.items() if _content(values[key]) != old}
        set_flags = {*values.settings, *self._values.settings}
        return sorted(name for name in set_flags if name.replace("-", "_") in changed_keys)


def _is_pipe(path: str) -> bool:
    """Return whether a second read of `path` could block, or find it empty."""
    return os.path.exists(path) and not (os.path.isfile(path) or os.path.isdir(path))


def _content(path: str) -> bytes | None:
    """Return the content of a regular file, or None."""
    with suppress(OSError):
        if os.path.isfile(path):
            return read_small_file(path)
    return None
