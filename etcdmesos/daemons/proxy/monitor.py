"""Keeps a proxy's status for its metrics port, and logs the problems with its TLS files."""

import threading
from contextlib import ExitStack, suppress
from datetime import UTC, datetime

from attrs import evolve

from etcdmesos.adapters.certificates.chain import client_expiry
from etcdmesos.adapters.certificates.client_files import ClientFiles
from etcdmesos.adapters.certificates.identity import warn_before_expiry
from etcdmesos.adapters.http.server import HttpServer
from etcdmesos.adapters.proxy.metrics import application
from etcdmesos.daemons.proxy.step_log import log, log_step
from etcdmesos.errors import EtcdMesosError, Unavailable
from etcdmesos.proxy.model import ClusterFound, ClusterNotFound, Model
from etcdmesos.proxy.status import Status
from etcdmesos.statemachine.step import Event, Step
from etcdmesos.units import iso

_LISTEN_RETRY_SECONDS = 1.0


class Monitor:
    """Follows the steps of one proxy."""

    def __init__(self, model: Model, files: ClientFiles | None) -> None:
        self._files = files
        self._status = Status(model=model)
        self._tls_failure_cause = ""
        """A message that says which TLS file makes cluster lookups fail and what to do, or ""."""
        self._refresh_tls_status()

    def on_step(self, event: Event, before: Model, step: Step[Model, None]) -> None:
        """Update the status and log the step.  After a cluster lookup, inspect the TLS files."""
        self._status = evolve(self._status, model=step.model)
        if isinstance(event, ClusterFound | ClusterNotFound):
            self._refresh_tls_status(event)
        log_step(event, before, step)

    def serve(self, address: tuple[str, int], framework: str, resources: ExitStack) -> None:
        """Open the metrics port.  A failure is only logged, as applications do not need it."""
        server = HttpServer(application(lambda: self._status, framework), *address)
        resources.callback(server.close)
        try:
            server.start()
        except Unavailable as error:
            log.warning(
                "running without metrics until the address exists", extra={"why": str(error)}
            )
            _start_later(server, resources)
        except EtcdMesosError as error:
            remedy = "correct -listen-metrics-urls, and restart the proxy"
            log.warning("running without metrics", extra={"why": str(error), "remedy": remedy})

    def _refresh_tls_status(self, lookup: ClusterFound | ClusterNotFound | None = None) -> None:
        """Update the status with the TLS files' expiry and any problem, and log changes.

        A problem shows either in the files themselves, or in the errors of a failed cluster lookup.
        Only some of those errors reveal the cause, so it is remembered while lookups keep failing.
        """
        files = self._files
        if files is None:
            return
        old = self._status
        identity = files.identity()
        expiry = client_expiry(identity)
        renewed = old.certificate_expiry not in (None, expiry)
        file_problem = files.problem(datetime.now(UTC).timestamp())
        # After a renewal, the failure may be that of a lookup with the previous files.
        if file_problem or renewed or not isinstance(lookup, ClusterNotFound):
            self._tls_failure_cause = ""
        elif cause := files.cause_of(lookup.connection_errors):
            self._tls_failure_cause = cause
        problem = file_problem or self._tls_failure_cause
        self._status = evolve(old, certificate_expiry=expiry, certificate_problem=problem)
        if problem:
            if problem != old.certificate_problem:
                log.error("cannot use a TLS file", extra={"why": problem})
            return
        if renewed or old.certificate_problem:
            log.info("loaded the TLS files", extra={"valid_until": iso(expiry)})
        if files.cert_file:
            warn_before_expiry(files.cert_file, identity)


def _start_later(server: HttpServer, resources: ExitStack) -> None:
    """Retry on a thread, until `server` has started or `resources` is closed."""
    closed = threading.Event()

    def retry() -> None:
        while not closed.wait(_LISTEN_RETRY_SECONDS):
            with suppress(EtcdMesosError):
                server.start()
                log.info("opened the metrics port")
                return

    thread = threading.Thread(target=retry, name="metrics-port", daemon=True)
    thread.start()
    resources.callback(thread.join)
    resources.callback(closed.set)
