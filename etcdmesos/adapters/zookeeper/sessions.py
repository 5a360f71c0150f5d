"""Shares one ZooKeeper session among all URLs with the same servers and user."""

from etcdmesos.adapters.zookeeper.client import ZooKeeperSession, ZooKeeperTls, ZooKeeperUrl


class ZooKeeperSessions:
    """A pool that opens each session on first use."""

    def __init__(self, timeout_seconds: float, tls: ZooKeeperTls | None = None) -> None:
        self._timeout_seconds = timeout_seconds
        self._tls = tls
        self._open: list[tuple[ZooKeeperUrl, ZooKeeperSession]] = []

    def session_for(self, url: ZooKeeperUrl) -> ZooKeeperSession:
        """Return the session for the servers and user of `url`, and open it if necessary."""
        for other, session in self._open:
            if url.can_share_session(other):
                return session
        session = ZooKeeperSession(url, timeout_seconds=self._timeout_seconds, tls=self._tls)
        self._open.append((url, session))
        return session

    def close(self) -> None:
        """Close all sessions, which deletes their ephemeral znodes."""
        for _, session in self._open:
            session.close()
