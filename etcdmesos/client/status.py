"""A typed view of a cluster's status."""

from collections.abc import Mapping
from typing import Any

from attrs import fields_dict, frozen

from etcdmesos.client.errors import NotServing
from etcdmesos.cluster.status.member_requests import is_healthy

Document = Mapping[str, Any]
"""A JSON object of the admin API, as `openapi.yaml` describes it."""

LEADER = "leader"
"""The role of the active scheduler."""
HEALTHY = "healthy"


@frozen(kw_only=True)
class Member:
    """One member of the cluster."""

    name: str
    role: str
    """voter or learner."""
    serving: bool
    hostname: str
    client_url: str
    version: str


@frozen(kw_only=True)
class ListedProxy:
    """A proxy that has asked the scheduler lately.  Its report is not authenticated."""

    host: str
    address: str
    listen: str
    version: str
    certificate: str
    """none, valid, expiring or expired."""
    certificate_expires_at: str
    """In ISO 8601, or "" without a certificate."""


@frozen(repr=False)
class Status:
    """The state of a cluster at one moment."""

    document: Document
    """The whole body of /v1/status."""

    def __repr__(self) -> str:
        return f"<Status {self.phase}: {self.why}>"

    @property
    def phase(self) -> str:
        return str(self.document["phase"])

    @property
    def why(self) -> str:
        """One sentence that says what the scheduler is waiting for."""
        return str(self.document["why"])

    @property
    def serving(self) -> bool:
        """Whether a quorum commits writes."""
        return bool(self.document["serving"])

    @property
    def healthy(self) -> bool:
        """Whether the verdict is healthy, the cluster has its full size, and no operation runs."""
        return is_healthy(self.document)

    @property
    def leader(self) -> str | None:
        """The name of the member that leads etcd."""
        return self.document["leader"] or None

    @property
    def members(self) -> tuple[Member, ...]:
        return tuple(
            Member(**{name: member[name] for name in fields_dict(Member)})
            for member in self.document["members"]
        )

    @property
    def proxies(self) -> tuple[ListedProxy, ...]:
        """The proxies, with the earliest certificate expiry first."""
        return tuple(
            ListedProxy(**{name: proxy[name] for name in fields_dict(ListedProxy)})
            for proxy in self.document["proxies"]
        )

    @property
    def newest_backup(self) -> str | None:
        """The name of the newest backup that the scheduler knows."""
        newest = (self.document["backups"] or {}).get("newest")
        return str(newest["name"]) if newest else None

    def endpoints(self) -> list[str]:
        """Return the client URLs of the members that serve.  Raises NotServing if none does."""
        members = self.document["members"]
        if self.document["role"] == LEADER:
            urls = [member["client_url"] for member in members if member["serving"]]
        else:  # a standby does not probe the members
            urls = [member["client_url"] for member in members if member["step"] == "voter"]
        if not urls:
            stale = self.phase == HEALTHY  # the probes have expired since the scheduler's last step
            why = "the scheduler is still checking them; try again" if stale else self.why
            raise NotServing(f"no member of {self.document['cluster_name']} serves: {why}")
        return urls
