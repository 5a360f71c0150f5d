"""A machine that runs the proxy's real controller and locator, and an application."""

from collections.abc import Callable
from functools import cache

from etcdmesos.locator.finder import Finder, LookupTarget
from etcdmesos.proxy.controller import Controller
from etcdmesos.proxy.lookup import look_up
from etcdmesos.proxy.model import (
    CheckMember,
    FindCluster,
    Front,
    FrontKind,
    MemberChecked,
    Model,
    Settings,
)
from etcdmesos.simulation.engine.clock import ProcessClock
from etcdmesos.simulation.engine.core_host import CoreHost
from etcdmesos.simulation.engine.hosts import Supervised
from etcdmesos.simulation.invariants import Invariant, Violation
from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.simulation.simulated.proxy.application import Application
from etcdmesos.simulation.simulated.proxy.front import SimulatedFront
from etcdmesos.simulation.simulated.proxy.sources import SimulatedSources
from etcdmesos.simulation.simulated.proxy.staging import Staging
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, Event, Step
lazy from etcdmesos.simulation.world import World

ADDRESS = "localhost:2379"
SETTINGS = Settings(
    front=Front(kind=FrontKind.TCP, syncs_members=False, listen=ADDRESS, advertise=ADDRESS),
    # The real proxy retries faster, but its steps would then be most of a long outage's cost.
    lookup_retry_interval=2.0,
    member_recheck_interval=1.0,
)

_shared_controller = cache(Controller)


class ProxyHost(Supervised[Model, None]):
    """The successive proxy processes of one machine."""

    name = "proxy"

    def __init__(self, world: World) -> None:
        super().__init__(world, world.hosts.add(self.name))
        self.firewalls = int(world.options.proxy_firewalled)
        """The number of firewall rules that block the schedulers' admin ports."""
        self.staging = Staging(world)
        self.application = Application(world, self)
        admin_urls = tuple(scheduler.admin_url for scheduler in world.schedulers)
        self._wanted = LookupTarget(
            cluster_name=world.settings.cluster_name,
            framework_name=world.settings.framework_name,
            admin_urls=admin_urls if world.options.proxy_has_admin_urls else (),
        )
        self._random = world.apart("front")  # a generator independent of the run's other choices
        self._front: SimulatedFront | None = None

    def connected_member(self) -> EtcdProcess | None:
        """Return the process that gets the application's next request, if any."""
        return self._front.connected_member() if self._front is not None else None

    def _create_process(self, clock: ProcessClock) -> CoreHost[Model, None]:
        """Create a proxy process: its state machine, cluster finder and simulated TCP listener."""
        world = self._world
        core: CoreHost[Model, None] = CoreHost(
            world.clock, self._step, Model(settings=SETTINGS), _NoStore()
        )
        sources = SimulatedSources(world, self)
        finder = world.cores.finder(
            self._wanted,
            sources,
            clock=lambda: clock.now + sources.elapsed,
            random=self._random.random,
        )
        self._front = SimulatedFront(core.post, sources.connect, self._random)
        core.attach(self._front)
        core.attach(_RequestPort(clock, core.post, finder, sources))
        return core

    def _step(self, model: Model, event: Event, now: float) -> Step[Model, None]:
        """Run one step of the real proxy's state machine.  Any exception fails the simulation."""
        self._count_step(now)
        try:
            step = _shared_controller().step(model, event, now)
        except Exception as error:
            raise Violation(
                Invariant.CORE, "the_core_takes_everything_in", f"proxy: {error!r}"
            ) from error
        if self._world.trace.on and _summary(step.model) != _summary(model):
            self._trace(_summary(step.model))
        return step


def _summary(model: Model) -> str:
    """Return the proxy's line in the trace."""
    cluster = model.cluster.cluster_id if model.cluster is not None else "none"
    routes = ", ".join(endpoint.url for endpoint in model.routes.accept) or "no member"
    return f"cluster {cluster}, routes to {routes}: {model.lookup_failure or 'found'}"


class _RequestPort:
    """A CommandPort that posts each result after the time that its requests would have taken."""

    carries_out: tuple[type, ...] = (FindCluster, CheckMember)

    def __init__(
        self, clock: ProcessClock, post: Post[Event], finder: Finder, sources: SimulatedSources
    ) -> None:
        self._clock = clock
        self._post = post
        self._finder = finder
        self._sources = sources

    def submit(self, command: Command, /) -> None:
        """Check a member or look up the cluster, and post the result after its simulated time."""
        self._sources.elapsed = 0.0  # each simulated request below adds its duration
        result: Event
        if isinstance(command, CheckMember):
            condition = self._sources.condition(command.endpoint)
            result = MemberChecked(endpoint=command.endpoint, condition=condition)
        else:
            assert isinstance(command, FindCluster)
            result = look_up(self._finder, command.members_serve)
        self._clock.call_after(self._sources.elapsed, self._post, result)

    def close(self) -> None:
        """Stop the process's clock, which drops the results that are still to be posted."""
        self._clock.mark_exited()


class _NoStore:
    """The Store of a process that has no record."""

    def load(self, done: Callable[[None], None], /) -> None:
        """Report that nothing is stored: the proxy has no persistent state."""
        done(None)

    def save(self, _record: None, done: Callable[[None], None], /) -> None:
        """Report success without storing anything: the proxy has no persistent state."""
        done(None)

    def close(self) -> None:
        """Do nothing."""

    def abandon(self) -> None:
        """Do nothing."""
