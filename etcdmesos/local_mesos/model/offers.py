"""The master's allocator, which makes, filters and rescinds offers.

All free resources of an agent go to the framework with the lowest dominant share that wants them
(dominant resource fairness).  Resources that a framework declines are filtered for a while.
"""

from random import Random

from etcdmesos.local_mesos.model import resources
from etcdmesos.local_mesos.model.process import Daemon, Json, JsonView
from etcdmesos.local_mesos.model.records import AgentRecord, Filter, Framework, MasterRecords, Offer
from etcdmesos.local_mesos.model.resources import Resources
from etcdmesos.mesos.offers import Unavailability

DEFAULT_REFUSE_SECONDS = 5.0
_REFUSE_SECONDS_MAX = 31536000.0
"""Mesos' longest filter: a year."""

# Mesos' --min_allocatable_resources=cpus:0.01|mem:32
_MIN_CPUS = 0.01
_MIN_MEM = 32.0


def is_allocatable(free: Resources) -> bool:
    """Return whether the resources reach the minimum for an offer."""
    return free.scalar("cpus") >= _MIN_CPUS or free.scalar("mem") >= _MIN_MEM


def dominant_share(allocated: Resources, total: Resources) -> float:
    """Return the largest fraction of any one scalar resource that is allocated."""
    names = {resources.name_of(kind) for kind in allocated.scalars}
    return max(
        (allocated.scalar(n) / total.scalar(n) for n in names if total.scalar(n)), default=0.0
    )


class Allocator:
    """Offers the agents' free resources to frameworks."""

    def __init__(
        self, daemon: Daemon, records: MasterRecords, random: Random, interval: float, region: str
    ) -> None:
        """Allocate every `interval` seconds, on the timers of the master's `daemon`.

        Agents outside `region` go only to REGION_AWARE frameworks.
        """
        self._daemon = daemon
        self._records = records
        self._random = random
        self._interval = interval
        self._region = region
        self._last_cycle_time = daemon.clock.now
        self._cycle_scheduled = False
        self._allocation_requested = False

    def start(self) -> None:
        """Start the periodic allocation cycle."""
        self._schedule_cycle(self._interval)

    def _schedule_cycle(self, seconds: float) -> None:
        self._cycle_scheduled = True
        self._daemon.dispatch_after(seconds, self._run_cycle)

    def _run_cycle(self) -> None:
        # The cycle stops while no framework wants offers.  `request_allocation` restarts it.
        self._last_cycle_time = self._daemon.clock.now
        self._cycle_scheduled = self.allocate()
        if self._cycle_scheduled:
            self._schedule_cycle(self._interval)

    def request_allocation(self) -> None:
        """Schedule an immediate allocation.  Requests at the same instant are merged."""
        if not self._allocation_requested:
            self._allocation_requested = True
            self._daemon.dispatch_after(0.0, self._run_requested_allocation)

    def _run_requested_allocation(self) -> None:
        """Allocate, and restart the periodic cycle on its old schedule if it had stopped."""
        # The cycle stops while no framework wants offers.
        offers_wanted = self.allocate()
        if offers_wanted and not self._cycle_scheduled:
            elapsed = (self._daemon.clock.now - self._last_cycle_time) % self._interval
            self._schedule_cycle(self._interval - elapsed)

    def allocate(self) -> bool:
        """Offer the free resources.  Return whether any framework wants offers."""
        self._allocation_requested = False
        records = self._records
        demands = [
            (framework, role)
            for framework in records.frameworks.values()
            if framework.connected
            for role in framework.roles
            if role not in framework.suppressed
        ]
        if not demands:
            return False
        self._drop_expired_filters()
        agents = [agent for agent in records.agents.values() if agent.connected]
        # Mesos shuffles them, too.
        self._random.shuffle(agents)
        offers_by_framework: dict[str, list[Offer]] = {}
        for agent in agents:
            offer = self._offer_agent(agent, demands)
            if offer is not None:
                offers_by_framework.setdefault(offer.framework_id, []).append(offer)
        for framework_id, offers in offers_by_framework.items():
            framework = records.frameworks[framework_id]
            rendered = [self.render(framework, offer) for offer in offers]
            framework.send("OFFERS", {"offers": rendered})
        return True

    def _offer_agent(
        self, agent: AgentRecord, demands: list[tuple[Framework, str]]
    ) -> Offer | None:
        """Create an offer of the agent's free resources, if a framework can use them.

        `demands` has the frameworks and roles that want offers.  It is sorted in place, so that
        the smallest dominant share comes first.
        """
        free = self._records.available(agent)
        registry = self._records.registry
        if agent.hostname in registry.used_elsewhere:
            free -= registry.used_elsewhere[agent.hostname]
        withheld = agent.id in registry.drained or agent.hostname in registry.offered_elsewhere
        if withheld or not is_allocatable(free):
            return None
        if len(demands) > 1:
            demands.sort(key=self._drf_sort_key)
        for framework, role in demands:
            for_role = free.allocatable_to(role)
            if is_allocatable(for_role) and not self._is_filtered(framework, role, agent, for_role):
                return self._create_offer(framework, role, agent, for_role)
        return None

    def _drf_sort_key(self, demand: tuple[Framework, str]) -> tuple[float, int, str]:
        """Order frameworks as Mesos' sorter does: by dominant share, then by number of offers."""
        framework, _ = demand
        cluster_total = resources.total(agent.total for agent in self._records.agents.values())
        allocated = self._records.allocated(framework)
        return dominant_share(allocated, cluster_total), framework.offer_count, framework.id

    def _is_filtered(
        self, framework: Framework, role: str, agent: AgentRecord, free: Resources
    ) -> bool:
        """Return whether the agent's region or an offer filter rules out offering `free`."""
        agent_region = region(agent.info)
        remote = bool(agent_region and self._region) and agent_region != self._region
        if remote and not framework.has_capability("REGION_AWARE"):
            return True
        filters = framework.filters.get((agent.id, role), ())
        return any(offer_filter.resources.contains(free) for offer_filter in filters)

    def _drop_expired_filters(self) -> None:
        now = self._daemon.clock.now
        for framework in self._records.frameworks.values():
            for key, filters in list(framework.filters.items()):
                framework.filters[key] = [entry for entry in filters if entry.expires > now]

    def _create_offer(
        self, framework: Framework, role: str, agent: AgentRecord, free: Resources
    ) -> Offer:
        offer = Offer(self._records.new_id("O"), framework.id, agent.id, role, free)
        self._records.offers[offer.id] = offer
        agent.cached_available = None
        framework.offer_count += 1
        return offer

    def render(self, framework: Framework, offer: Offer) -> Json:
        """Return the offer as JSON.  Only MULTI_ROLE frameworks get the allocation role."""
        agent = self._records.agents[offer.agent_id]
        multi_role = framework.has_capability("MULTI_ROLE")
        host, port = agent.hostname, agent.info["port"]
        # A libprocess PID has the form name@ip:port.
        ip = agent.pid.partition("@")[2].rpartition(":")[0]
        address = {"hostname": host, "ip": ip, "port": port}
        rendered: Json = {
            "id": {"value": offer.id},
            "framework_id": {"value": offer.framework_id},
            "agent_id": {"value": offer.agent_id},
            "hostname": host,
            "url": {"scheme": "http", "address": address, "path": "/slave(1)"},
            "resources": resources.render(offer.resources, role=offer.role, allocated=multi_role),
        }
        for name in ("attributes", "domain"):
            if name in agent.info:
                rendered[name] = agent.info[name]
        window = self._records.registry.maintenance.get(host)
        if window is not None:
            rendered["unavailability"] = unavailability(window)
        if multi_role:
            rendered["allocation_info"] = {"role": offer.role}
        return rendered

    def remove_offer(self, offer: Offer, *, rescind: bool) -> None:
        """Remove an outstanding offer.  If `rescind` is set, send RESCIND to its framework."""
        if self._records.offers.pop(offer.id, None) is None:
            return
        agent = self._records.agents.get(offer.agent_id)
        if agent is not None:
            agent.cached_available = None
            if offer.shares_ports:
                self._daemon.abort(f"the allocator recovers ports of {agent.hostname} twice")
        framework = self._records.frameworks.get(offer.framework_id)
        if rescind and framework is not None:
            framework.send("RESCIND", {"offer_id": {"value": offer.id}})

    def decline(self, framework: Framework, decline: JsonView) -> None:
        """Handle DECLINE.  Unknown offer IDs are ignored."""
        for offer_id in decline.get("offer_ids", ()):
            offer = self._records.offers.get(offer_id["value"])
            if offer is not None and offer.framework_id == framework.id:
                self.remove_offer(offer, rescind=False)
                self.add_filter(framework, offer, offer.resources, decline.get("filters", {}))

    def add_filter(
        self, framework: Framework, offer: Offer, unused: Resources, filters: JsonView
    ) -> None:
        """Stop offering the `unused` resources to the framework for `refuse_seconds`."""
        seconds = filters.get("refuse_seconds", DEFAULT_REFUSE_SECONDS)
        if seconds < 0:
            seconds = DEFAULT_REFUSE_SECONDS
        if seconds > 0 and not unused.is_empty():
            # A filter lasts at least one interval, or it would expire before the next allocation.
            lifetime = max(min(seconds, _REFUSE_SECONDS_MAX), self._interval)
            offer_filter = Filter(unused, self._daemon.clock.now + lifetime)
            framework.filters.setdefault((offer.agent_id, offer.role), []).append(offer_filter)

    def revive(self, framework: Framework, revive: JsonView) -> None:
        """Handle REVIVE: resume offers and clear filters in the named roles, or in all roles."""
        roles = set(revive.get("roles", ())) or set(framework.roles)
        framework.suppressed -= roles
        framework.filters = {
            (agent_id, role): filters
            for (agent_id, role), filters in framework.filters.items()
            if role not in roles
        }
        self.request_allocation()

    def suppress(self, framework: Framework, suppress: JsonView) -> None:
        """Handle SUPPRESS: stop offers in the named roles, or in all roles."""
        framework.suppressed |= set(suppress.get("roles", ())) or set(framework.roles)


def unavailability(window: Unavailability) -> Json:
    """Return a maintenance window as the v1 API's Unavailability."""
    start = {"nanoseconds": int(window.start * 1e9)}
    if window.end == float("inf"):
        return {"start": start}
    return {"start": start, "duration": {"nanoseconds": int((window.end - window.start) * 1e9)}}


def region(info: JsonView) -> str:
    """Return the region in an AgentInfo or MasterInfo, or "" if it has none."""
    region_info = info.get("domain", {}).get("fault_domain", {}).get("region", {})
    return str(region_info.get("name", ""))
