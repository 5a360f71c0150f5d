"""Offers of one master: made, refused, taken back.

Each agent's free resources go as a whole to the framework and role that holds least and wants them
(dominant resource fairness).  What a framework leaves is not offered to it again for a while.
"""

from __future__ import annotations

from random import Random

from etcdmesos.local_mesos.model import resources
from etcdmesos.local_mesos.model.books import AgentRecord, Books, Filter, Framework, Offer
from etcdmesos.local_mesos.model.process import Daemon, Json, Like
from etcdmesos.local_mesos.model.resources import Resources
from etcdmesos.mesos.offers import Unavailability

DEFAULT_REFUSE_SECONDS = 5.0
_REFUSE_SECONDS_MAX = 31536000.0
"""Mesos' longest filter: a year."""

# Mesos' --min_allocatable_resources=cpus:0.01|mem:32
_MIN_CPUS = 0.01
_MIN_MEM = 32.0


def allocatable(free: Resources) -> bool:
    """Is it enough to be worth an offer?"""
    return free.scalar("cpus") >= _MIN_CPUS or free.scalar("mem") >= _MIN_MEM


def share(held: Resources, total: Resources) -> float:
    """The largest part that is held of any one resource."""
    names = {resources.name_of(kind) for kind in held.scalars}
    return max((held.scalar(n) / total.scalar(n) for n in names if total.scalar(n)), default=0.0)


class Offers:
    """The allocator, and what it lent out."""

    def __init__(
        self, daemon: Daemon, books: Books, random: Random, interval: float, region: str
    ) -> None:
        """Agents of other regions than `region` are for frameworks that are REGION_AWARE."""
        self._daemon = daemon
        self._books = books
        self._random = random
        self._interval = interval
        self._region = region
        self._looked = daemon.clock.now
        self._looking = False
        self._due = False

    def start(self) -> None:
        """Allocate every so often from now on."""
        self._look_in(self._interval)

    def _look_in(self, seconds: float) -> None:
        self._looking = True
        self._daemon.after(seconds, self._look)

    def _look(self) -> None:
        # Where nobody wants anything there is no need to look again until somebody does.
        self._looked = self._daemon.clock.now
        self._looking = self.allocate()
        if self._looking:
            self._look_in(self._interval)

    def soon(self) -> None:
        """Allocate at once, though only once however often it is asked for at this instant."""
        if not self._due:
            self._due = True
            self._daemon.after(0.0, self._now)

    def _now(self) -> None:
        if self.allocate() and not self._looking:
            since = (self._daemon.clock.now - self._looked) % self._interval
            self._look_in(self._interval - since)

    def allocate(self) -> bool:
        """Offer what is free to whom wants it; whether anybody does."""
        self._due = False
        books = self._books
        demands = [
            (framework, role)
            for framework in books.frameworks.values()
            if framework.connected
            for role in framework.roles
            if role not in framework.suppressed
        ]
        if not demands:
            return False
        self._forget_old_filters()
        agents = [agent for agent in books.agents.values() if agent.connected]
        # Mesos shuffles them, too.
        self._random.shuffle(agents)
        made: dict[str, list[Offer]] = {}
        for agent in agents:
            free = books.available(agent)
            elsewhere = agent.hostname in books.registry.offered_elsewhere
            if elsewhere or not allocatable(free):
                continue
            if len(demands) > 1:
                demands.sort(key=self._claim)
            for framework, role in demands:
                part = free.open_to(role)
                if allocatable(part) and not self._refuses(framework, role, agent, part):
                    offer = self._make(framework, role, agent, part)
                    made.setdefault(framework.id, []).append(offer)
                    break
        for framework_id, offers in made.items():
            framework = books.frameworks[framework_id]
            shown = [self.render(framework, offer) for offer in offers]
            framework.send("OFFERS", {"offers": shown})
        return True

    def _claim(self, demand: tuple[Framework, str]) -> tuple[float, int, str]:
        """Who comes first, as Mesos' sorter has it: least held, then least often served."""
        framework, _ = demand
        whole = resources.total(agent.total for agent in self._books.agents.values())
        held = self._books.held(framework)
        return share(held, whole), framework.offered, framework.id

    def _refuses(
        self, framework: Framework, role: str, agent: AgentRecord, free: Resources
    ) -> bool:
        where = region(agent.info)
        remote = bool(where and self._region) and where != self._region
        if remote and not framework.capable("REGION_AWARE"):
            return True
        filters = framework.filters.get((agent.id, role), ())
        return any(one.resources.contains(free) for one in filters)

    def _forget_old_filters(self) -> None:
        now = self._daemon.clock.now
        for framework in self._books.frameworks.values():
            for key, filters in list(framework.filters.items()):
                framework.filters[key] = [one for one in filters if one.expires > now]

    def _make(self, framework: Framework, role: str, agent: AgentRecord, free: Resources) -> Offer:
        offer = Offer(self._books.new_id("O"), framework.id, agent.id, role, free)
        self._books.offers[offer.id] = offer
        agent.free = None
        framework.offered += 1
        return offer

    def render(self, framework: Framework, offer: Offer) -> Json:
        """An offer as the scheduler gets it; the role only for MULTI_ROLE frameworks."""
        agent = self._books.agents[offer.agent_id]
        named = framework.capable("MULTI_ROLE")
        host, port = agent.hostname, agent.info["port"]
        ip = agent.pid.partition("@")[2].rpartition(":")[0]
        address = {"hostname": host, "ip": ip, "port": port}
        rendered: Json = {
            "id": {"value": offer.id},
            "framework_id": {"value": offer.framework_id},
            "agent_id": {"value": offer.agent_id},
            "hostname": host,
            "url": {"scheme": "http", "address": address, "path": "/slave(1)"},
            "resources": resources.render(offer.resources, role=offer.role, allocated=named),
        }
        for name in ("attributes", "domain"):
            if name in agent.info:
                rendered[name] = agent.info[name]
        window = self._books.registry.maintenance.get(host)
        if window is not None:
            rendered["unavailability"] = unavailability(window)
        if named:
            rendered["allocation_info"] = {"role": offer.role}
        return rendered

    def take_back(self, offer: Offer, *, rescind: bool) -> None:
        """An offer is void; with `rescind` its framework is told."""
        if self._books.offers.pop(offer.id, None) is None:
            return
        agent = self._books.agents.get(offer.agent_id)
        if agent is not None:
            agent.free = None
        framework = self._books.frameworks.get(offer.framework_id)
        if rescind and framework is not None:
            framework.send("RESCIND", {"offer_id": {"value": offer.id}})

    def decline(self, framework: Framework, decline: Like) -> None:
        """Offers are not wanted; unknown ones are no error."""
        for one in decline.get("offer_ids", ()):
            offer = self._books.offers.get(one["value"])
            if offer is not None and offer.framework_id == framework.id:
                self.take_back(offer, rescind=False)
                self.refuse(framework, offer, offer.resources, decline.get("filters", {}))

    def refuse(self, framework: Framework, offer: Offer, left: Resources, filters: Like) -> None:
        """What a framework leaves of an offer is not offered to it again for a while."""
        seconds = filters.get("refuse_seconds", DEFAULT_REFUSE_SECONDS)
        if seconds < 0:
            seconds = DEFAULT_REFUSE_SECONDS
        if seconds > 0 and not left.empty():
            # A shorter one would be over before the next allocation could respect it.
            wait = max(min(seconds, _REFUSE_SECONDS_MAX), self._interval)
            refusal = Filter(left, self._daemon.clock.now + wait)
            framework.filters.setdefault((offer.agent_id, offer.role), []).append(refusal)

    def revive(self, framework: Framework, revive: Like) -> None:
        """Offers again, filters forgotten, in these roles (none named: all)."""
        chosen = set(revive.get("roles", ())) or set(framework.roles)
        framework.suppressed -= chosen
        framework.filters = {
            key: filters for key, filters in framework.filters.items() if key[1] not in chosen
        }
        self.soon()

    def suppress(self, framework: Framework, suppress: Like) -> None:
        """No offers in these roles (none named: all)."""
        framework.suppressed |= set(suppress.get("roles", ())) or set(framework.roles)


def unavailability(window: Unavailability) -> Json:
    """As the v1 API has it."""
    start = {"nanoseconds": int(window.start * 1e9)}
    if window.end == float("inf"):
        return {"start": start}
    return {"start": start, "duration": {"nanoseconds": int((window.end - window.start) * 1e9)}}


def region(info: Like) -> str:
    """The region of an agent or a master, by its info; "" if it names none."""
    named = info.get("domain", {}).get("fault_domain", {}).get("region", {})
    return str(named.get("name", ""))
