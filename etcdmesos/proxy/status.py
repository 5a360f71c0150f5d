"""Decides whether a proxy can serve a new client, for its metrics and its health check."""

from attrs import frozen

from etcdmesos.proxy.model import Model


@frozen(kw_only=True)
class Status:
    """A proxy's model, and the state of its TLS files."""

    model: Model
    certificate_expiry: float | None = None
    """A Unix time, or None without TLS."""
    certificate_problem: str = ""

    @property
    def usable_member_count(self) -> int:
        """Return how many members pass the checks, or 0 if the server for clients is down."""
        if not self._front_works:
            return 0
        checks = self.model.checks
        return len({endpoint.member_id for endpoint in checks if checks[endpoint].passing})

    @property
    def outage_reason(self) -> str:
        """Return why the proxy has no member to use, or "" if it has one."""
        if self.usable_member_count:
            return ""
        symptom = "no member passes its checks" if self._front_works else "the front is not serving"
        return self.certificate_problem or self.model.lookup_failure or symptom

    @property
    def _front_works(self) -> bool:
        """Return whether the front, the server that clients connect to, works.

        An etcd process counts only after a passed check, so that a crash loop is not healthy.
        """
        phase = self.model.phase
        running = self.model.running
        if running is None:
            # There is no etcd process, so only the built-in TCP forwarder can be serving.
            return phase == "forwarding"
        was_checked = running.checked_at > running.since
        return phase == "serving" and was_checked and not running.failed_checks
