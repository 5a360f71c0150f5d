"""A scheduler's port to Mesos, with the manners of `adapters.mesos.scheduler` and `master_state`.

Commands are carried out one after the other, each under the subscription that was current when it
was submitted; one Subscribe is one attempt; nothing is retried.  Nothing is decided here.
"""

from __future__ import annotations

from collections import deque
from typing import Any

from etcdmesos.cluster.state.commands import (
    AcceptInverseOffers,
    Acknowledge,
    Command,
    Decline,
    DestroyVolumes,
    Kill,
    Launch,
    ListSandbox,
    ReadLastWords,
    ReadMaintenance,
    ReadMasterState,
    Reconcile,
    Revive,
    SendMessage,
    Shutdown,
    Subscribe,
    Suppress,
    Teardown,
)
from etcdmesos.cluster.state.events import (
    CommandDone,
    CommandFailed,
    CommandUnknown,
    Disconnected,
    Event,
    FrameworkRefused,
    LastWordsRead,
    MaintenanceRead,
    MasterStateRead,
    SandboxListed,
    Subscribed,
)
from etcdmesos.local_mesos.calls import Refused
from etcdmesos.local_mesos.model.process import Json
from etcdmesos.mesos.master_state import MasterState
from etcdmesos.simulation.engine.channel import Channel, Channels
from etcdmesos.simulation.engine.clock import Timer
from etcdmesos.simulation.engine.network import CallFailure
from etcdmesos.simulation.simulated.mesos.agent import AGENT_PORT, Agent
from etcdmesos.simulation.simulated.mesos.calls import event_of
from etcdmesos.simulation.simulated.mesos.master import (
    MASTER,
    Call,
    Master,
    ReadState,
    SubscribeCall,
)
from etcdmesos.simulation.simulated.mesos.options import FrameworkInfo
from etcdmesos.statemachine.ports import Post

__all__ = ["SchedulerPort", "Subscription"]


# One SUBSCRIBE of a scheduler and, if the master takes it, the stream until it ends.
#
# Posts what the real adapter posts, and its end exactly once.


SUBSCRIBE_SECONDS = 10.0
SILENCE_SECONDS = 45.0
"""Three heartbeats."""


class Subscription:
    """Used once: `start`, then `end`."""

    def __init__(
        self,
        channels: Channels,
        party: str,
        post: Post[Event],
        info: FrameworkInfo,
        framework_id: str,
    ) -> None:
        self.framework_id = framework_id
        self.stream_id = ""
        self.up = False
        self._channels = channels
        self._network = channels.network
        self._party = party
        self._post = post
        self._info = info
        self._channel: Channel | None = None
        self._heard = channels.network.clock.now
        self._deadline: Timer | None = None
        self._ended = self._established = self._refused = False

    def start(self) -> None:
        """Make the attempt."""
        if self._ended:
            return
        channel = self._channel = self._channels.open(self._party, MASTER[0])
        channel.client.on_end = lambda: self.end("the master closed the connection")
        info = self._info.to_json(self.framework_id)
        request = SubscribeCall(info, channel.server, self._head, self.take)
        self._deadline = self._network.clock.call_after(SUBSCRIBE_SECONDS, self._too_late)
        # The time-out is kept here: an answer is worth nothing without the events.
        self._network.call(self._party, MASTER, request, 2 * SUBSCRIBE_SECONDS, self._answered)

    def _answered(self, answer: Any) -> None:
        if isinstance(answer, Refused):
            self.end(f"the master answered {answer.status}: {answer.text}")
        elif isinstance(answer, CallFailure) and not self.up:
            self.end(answer.value)

    def _too_late(self) -> None:
        self.end(f"no answer within {SUBSCRIBE_SECONDS:g} s")

    def _head(self, stream_id: str) -> None:
        self.stream_id = stream_id

    def take(self, said: Json) -> None:
        """An event of the stream."""
        if self._ended:
            return
        self._heard = self._network.clock.now
        event = event_of(said)
        if isinstance(event, FrameworkRefused):
            self._refused = True
            self._post(event)
            self.end(f"the master sent ERROR: {event.message}")
        elif isinstance(event, Subscribed):
            self._begin(event)
        elif event is not None and self.up:
            self._post(event)

    def _begin(self, event: Subscribed) -> None:
        self.framework_id = event.framework_id
        self.up = self._established = True
        if self._deadline is not None:
            self._deadline.cancel()
        self._deadline = self._network.clock.call_after(SILENCE_SECONDS, self._look)
        self._post(event)

    def _look(self) -> None:
        due = self._heard + SILENCE_SECONDS
        if self._ended:
            return
        if self._network.clock.now >= due:
            self.end(f"no heartbeat from the master for {SILENCE_SECONDS:g} s")
        else:
            self._deadline = self._network.clock.call_at(due, self._look)

    def end(self, reason: str) -> None:
        """It is over; told once, and nothing of it after that."""
        if self._ended:
            return
        self._ended = True
        self.up = False
        if self._deadline is not None:
            self._deadline.cancel()
        if self._channel is not None:
            self._channel.client.close()
        # An attempt that ended in FrameworkRefused has had its one event.
        if self._established or not self._refused:
            self._post(Disconnected(reason=reason))


CALL_SECONDS = 10.0
STATE_SECONDS = 20.0
SCHEDULE_SECONDS = 0.002
"""Not drawn: it is read every minute in every world, whether there is anything on it or not."""


class SchedulerPort:
    """A CommandPort for one scheduler process on the party `party`."""

    carries_out: tuple[type, ...] = (
        Subscribe,
        ReadMasterState,
        ReadMaintenance,
        ReadLastWords,
        ListSandbox,
        Launch,
        DestroyVolumes,
        Decline,
        AcceptInverseOffers,
        Suppress,
        Revive,
        Acknowledge,
        Reconcile,
        Kill,
        Shutdown,
        SendMessage,
        Teardown,
    )

    def __init__(
        self, channels: Channels, party: str, post: Post[Event], info: FrameworkInfo
    ) -> None:
        self._channels = channels
        self._network = channels.network
        self._party = party
        self._post = post
        self._info = info
        self._subscription: Subscription | None = None
        self._jobs: deque[tuple[Command, Subscription | None, float]] = deque()
        self._under_way: tuple[Command, Subscription] | None = None
        self._closed = False

    def submit(self, command: Command, /) -> None:
        """Begin `command`."""
        if isinstance(command, ReadMasterState):
            self._read_state(command)
            return
        if isinstance(command, ReadMaintenance):
            self._network.clock.call_after(SCHEDULE_SECONDS, self._read_schedule, command)
            return
        if isinstance(command, ReadLastWords):
            self._network.clock.call_after(SCHEDULE_SECONDS, self._read_last_words, command)
            return
        if isinstance(command, ListSandbox):
            self._network.clock.call_after(SCHEDULE_SECONDS, self._list_sandbox, command)
            return
        if isinstance(command, Subscribe):
            self._end("closed in favour of a new subscription")
            self._subscription = Subscription(
                self._channels, self._party, self._post, self._info, command.framework_id
            )
        self._jobs.append((command, self._subscription, self._network.clock.now))
        self._next()

    def close(self) -> None:
        """The process ends: its connections do."""
        self._closed = True
        self._jobs.clear()
        self._end("the Mesos adapter was closed")

    def _end(self, reason: str) -> None:
        subscription = self._subscription
        if subscription is None:
            return
        subscription.end(reason)
        if self._under_way is not None and self._under_way[1] is subscription:
            # The real adapter cuts the call's connection.
            command, _ = self._under_way
            self._under_way = None
            self._post(CommandUnknown(command=command, reason=reason))

    # Calls

    def _next(self) -> None:
        while self._jobs and self._under_way is None:
            command, subscription, submitted = self._jobs.popleft()
            if isinstance(command, Subscribe):
                assert subscription is not None
                subscription.start()
            else:
                self._carry_out(command, subscription, submitted)

    def _carry_out(
        self, command: Command, subscription: Subscription | None, submitted: float
    ) -> None:
        problem = self._problem(command, subscription, submitted)
        if problem or subscription is None:
            self._post(CommandFailed(command=command, reason=problem))
        elif isinstance(command, Acknowledge) and not command.status.uuid:
            # Without a uuid there is nothing to acknowledge: the master speaks for itself.
            self._post(CommandDone(command=command))
        elif not subscription.up:
            self._post(CommandFailed(command=command, reason="not subscribed"))
        else:
            under_way = self._under_way = (command, subscription)
            self._network.call(
                self._party,
                MASTER,
                Call(subscription.framework_id, subscription.stream_id, command),
                CALL_SECONDS,
                lambda answer: self._answered(under_way, answer),
            )

    def _problem(
        self, command: Command, subscription: Subscription | None, submitted: float
    ) -> str:
        if subscription is None:
            return "not subscribed"
        if self._network.clock.now - submitted > CALL_SECONDS:
            return f"waited {CALL_SECONDS:g} s behind other calls"
        if isinstance(command, Launch) and not command.tasks:
            return "there is no task to launch"
        return ""

    def _answered(self, under_way: tuple[Command, Subscription], answer: Any) -> None:
        if self._under_way is not under_way or self._closed:
            return
        self._under_way = None
        command = under_way[0]
        if answer is None:
            self._post(CommandDone(command=command))
        elif isinstance(answer, Refused):
            reason = f"the master answered {answer.status}: {answer.text}"
            self._post(CommandFailed(command=command, reason=reason))
        elif answer in (CallFailure.REFUSED, CallFailure.NO_CONNECTION):
            self._post(CommandFailed(command=command, reason=answer.value))
        else:
            self._post(CommandUnknown(command=command, reason=answer.value))
        self._next()

    # The state

    def _read_state(self, command: ReadMasterState) -> None:
        request = ReadState(self._info.name)
        self._network.call(
            self._party,
            MASTER,
            request,
            STATE_SECONDS,
            lambda answer: self._state_read(command, answer),
        )

    def _state_read(self, command: ReadMasterState, answer: Any) -> None:
        if self._closed:
            return
        if isinstance(answer, MasterState):
            self._post(MasterStateRead(state=answer, subscription=command.subscription))
        else:
            reason = answer.text if isinstance(answer, Refused) else answer.value
            self._post(CommandFailed(command=command, reason=reason))

    def _read_last_words(self, command: ReadLastWords) -> None:
        """Executors write nothing here."""
        if not self._closed:
            self._post(LastWordsRead(member=command.member, status=command.status, text=""))

    def _list_sandbox(self, command: ListSandbox) -> None:
        agent = self._responsive_agent(command.agent_id)
        if agent is None:
            timeout = CommandFailed(command=command, reason="the agent does not answer")
            self._network.clock.call_after(CALL_SECONDS, self._post_unless_closed, timeout)
        elif (entries := agent.browse(command.path)) is None:
            self._post_unless_closed(CommandFailed(command=command, reason="404 from the agent"))
        else:
            self._post_unless_closed(SandboxListed(task_id=command.task_id, entries=entries))

    def _responsive_agent(self, agent_id: str) -> Agent | None:
        """Return the agent if the master knows its address, and it would answer this scheduler."""
        master = self._network.listener(*MASTER)
        if not isinstance(master, Master) or agent_id not in master.books.agents:
            return None
        host = master.books.agents[agent_id].hostname
        agent = self._network.listener(host, AGENT_PORT)
        if not isinstance(agent, Agent) or agent.paused:
            return None
        return agent if self._network.connected(self._party, host) else None

    def _post_unless_closed(self, event: Event) -> None:
        if not self._closed:
            self._post(event)

    def _read_schedule(self, command: ReadMaintenance) -> None:
        master = self._network.listener(*MASTER)
        if self._closed:
            return
        if (
            isinstance(master, Master)
            and not master.paused
            and self._network.connected(self._party, MASTER[0])
        ):
            self._post(MaintenanceRead(machines=master.schedule()))
        else:
            self._post(CommandFailed(command=command, reason="the master does not answer"))
