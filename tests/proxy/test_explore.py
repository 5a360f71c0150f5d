"""The proxy in every order of events, checked against the front that really runs."""

import signal

import pytest
from attrs import evolve

from etcdmesos.proxy import controller as proxy
from etcdmesos.proxy import model as w
from etcdmesos.proxy.routing import Condition, Routes, endpoints_of
from etcdmesos.statemachine.environment import Environment, happens
from etcdmesos.statemachine.exploration import explore
from etcdmesos.statemachine.step import CommandDone, CommandFailed
from tests.locator.make import OTHER_ID, cluster

CONTROLLER = proxy.Controller()
FRONT = w.Front(
    kind=w.FrontKind.GRPC_PROXY, syncs_members=False, listen="here:1", advertise="here:1"
)
# With equal intervals, timers coincide, so the search has fewer distinct states.
SETTINGS = w.Settings(
    front=FRONT,
    lookup_interval=1,
    lookup_retry_interval=1,
    front_check_interval=1,
    grace=1,
    first_restart_delay=1,
    member_recheck_interval=1,
)
CLUSTERS = (cluster(1), cluster(2, cluster_id=OTHER_ID))


class Host(Environment):
    """The front ignores SIGTERM, but may exit at any moment."""

    local = CONTROLLER.commands
    instant = (w.SignalFront, w.CheckMember)

    def __init__(self):
        self.reseeds = 0

    def process_started(self):
        self.front = self.reported_reseeds = None  # the front is killed with its parent
        self.signalled, self.stop_asked = frozenset(), False

    def carry_out(self, command):
        alive = self.front is not None and self.front.run == getattr(command, "run", None)
        match command:
            case w.FindCluster():
                self.reported_reseeds = self.reseeds
                return w.ClusterFound(cluster=CLUSTERS[self.reported_reseeds])
            case w.StartFront():
                assert self.front is None, "a second front starts"
                self.front = command
                return w.FrontStarted(run=command.run, pid=7)
            case w.CheckMember():
                return w.MemberChecked(endpoint=command.endpoint, condition=Condition.SERVING)
            case w.CheckFront():
                return w.FrontChecked(run=command.run, well=alive)
        self.signalled |= {command.run}
        if not alive:
            return CommandFailed(command=command, reason="no such process")
        killed = command.signal == signal.SIGKILL
        return [CommandDone(command=command), self.the_front_exits()] if killed else None

    @happens(when=lambda self: self.front)
    def the_front_exits(self):
        front, self.front = self.front, None
        return w.FrontExited(run=front.run, wait_status=1, said="")

    @happens()
    def the_cluster_is_reseeded(self):
        self.reseeds += 1

    @happens()
    def the_proxy_gets_sigterm(self):
        self.stop_asked = True
        return w.StopAsked(signal=signal.SIGTERM)

    def forwards_to(self, number):
        return f"--endpoints={CLUSTERS[number].endpoints[0]}" in self.front.arguments

    def check(self, model):
        if self.front is not None:
            assert model.phase != "ended", "the proxy exits before its front"
            # The check also runs just before an instant command takes effect.
            stopping = self.front.run in self.signalled or model.under_way(w.SignalFront)
            assert stopping or self.forwards_to(self.reported_reseeds), (
                "clients still reach the old cluster"
            )

    def settled(self, model):
        if self.stop_asked:
            return model.phase == "ended"
        return self.front is not None and self.forwards_to(self.reseeds)


def explore_proxy(controller):
    return explore(controller, lambda *_: w.Model(settings=SETTINGS), environment=Host, seconds=2)


@pytest.mark.slow
def test_one_proxy_process_runs_and_tracks_the_cluster_in_every_interleaving():
    """The search tries the orders of lookups, checks, a reseed, the front's exit and a SIGTERM.

    It fails if a second front starts, if clients still reach the old cluster, or if the proxy never
    settles.
    """
    result = explore_proxy(CONTROLLER)
    assert result, str(result)
    assert result.unreached == ("forwarding",)  # only the tcp front has this state


class TcpHost(Host):
    """Checks and new routes may be overtaken by a reseed."""

    instant = ()

    def process_started(self):
        super().process_started()
        self.routes = Routes()

    def carry_out(self, command):
        if isinstance(command, w.SetRoutes):
            self.routes = command.routes
            return w.RoutesSet(routes=command.routes)
        return super().carry_out(command)

    def check(self, model):
        pending = any(isinstance(request.command, w.SetRoutes) for request in model.commands_asked)
        if self.routes.keep and model.phase != "ended" and not pending:
            current = endpoints_of(CLUSTERS[self.reported_reseeds])
            assert self.routes.keep.issubset(current), "clients still reach the old cluster"

    def settled(self, model):
        if self.stop_asked:
            return model.phase == "ended"
        return self.routes.accept == endpoints_of(CLUSTERS[self.reseeds])


def test_the_tcp_proxy_tracks_the_cluster_in_every_interleaving():
    """The search tries the orders of events in one virtual second, with a reseed and a SIGTERM.

    `TcpHost` fails it if the routes keep a member of the old cluster, or never reach the new one.
    """
    settings = evolve(SETTINGS, front=evolve(FRONT, kind=w.FrontKind.TCP))
    model = w.Model(settings=settings)
    result = explore(CONTROLLER, lambda *_: model, environment=TcpHost, seconds=1)
    assert result, str(result)


def start_two(context):
    return proxy.start_front(proxy.start_front(context))


@pytest.mark.parametrize(
    ("planted", "message"),
    [
        ({"start_front": start_two}, "a second front starts"),
        ({"front_must_stop": proxy.exit_requested}, "clients still reach the old cluster"),
        ({"kill_front": lambda context: context}, "does not settle: still stopping"),
    ],
)
def test_exploring_all_interleavings_finds_a_deliberate_bug_in_the_proxy(planted, message):
    """`planted` replaces one function of the controller, and the search must report `message`.

    The bugs start two fronts, stop a front only when the proxy exits, and never send SIGKILL.
    """
    assert message in str(explore_proxy(CONTROLLER.variant(**planted)).counterexample)
