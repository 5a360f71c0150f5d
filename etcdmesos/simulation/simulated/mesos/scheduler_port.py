"""The simulated counterpart of the scheduler's Mesos adapters.

Calls run one at a time, each under the subscription that was current when it was submitted.
Nothing is retried, not even Subscribe.
"""

from collections import deque
from typing import Any

from attrs import evolve

from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.local_mesos.calls import Refused
from etcdmesos.local_mesos.embedded.state_endpoint import reservations, reservations_full
from etcdmesos.local_mesos.model.process import Json
from etcdmesos.local_mesos.model.resources import summary
from etcdmesos.mesos.machines import ListedAgent, parse_agent
from etcdmesos.mesos.master_state import MasterState
from etcdmesos.simulation.engine.channel import Channel, Channels
from etcdmesos.simulation.engine.clock import Timer
from etcdmesos.simulation.engine.network import CallFailure
from etcdmesos.simulation.simulated.mesos.agent import AGENT_PORT, Agent
from etcdmesos.simulation.simulated.mesos.calls import to_scheduler_event
from etcdmesos.simulation.simulated.mesos.master import (
    MASTER,
    Call,
    Master,
    ReadState,
    SubscribeCall,
)
from etcdmesos.simulation.simulated.mesos.options import FrameworkInfo
from etcdmesos.statemachine.ports import Post

SUBSCRIBE_TIMEOUT_SECONDS = 10.0
HEARTBEAT_TIMEOUT_SECONDS = 45.0
"""The time of three heartbeats."""


class Subscription:
    """One SUBSCRIBE call and, if the master accepts it, the stream of events until it ends.

    It posts the same events as the real adapter, and reports its end once.  It cannot be reused.
    """

    def __init__(
        self,
        channels: Channels,
        endpoint: str,
        post: Post[e.Event],
        info: FrameworkInfo,
        command: c.Subscribe,
    ) -> None:
        self.framework_id = command.framework_id
        self._suppressed = command.suppressed
        self.stream_id = ""
        self.up = False
        self._channels = channels
        self._network = channels.network
        self._endpoint = endpoint
        self._post = post
        self._info = info
        self._channel: Channel | None = None
        self._last_event_time = channels.network.clock.now
        self._deadline: Timer | None = None
        # Unlike `up`, `_established` stays set after the end.  `_refused` is set by an ERROR event.
        self._ended = self._established = self._refused = False

    def start(self) -> None:
        """Send SUBSCRIBE to the master."""
        if self._ended:
            return
        channel = self._channel = self._channels.open(self._endpoint, MASTER[0])
        channel.client.on_end = lambda: self.end("the master closed the connection")
        body: Json = {"framework_info": self._info.to_json(self.framework_id)}
        if self._suppressed:
            body["suppressed_roles"] = [self._info.role]
        request = SubscribeCall(body, channel.server, self._set_stream_id, self.on_event)
        self._deadline = self._network.clock.call_after(
            SUBSCRIBE_TIMEOUT_SECONDS, self._on_subscribe_timeout
        )
        # The timer above fires before the call's own timeout.  It also covers a response that no
        # SUBSCRIBED event follows.
        self._network.call(
            self._endpoint, MASTER, request, 2 * SUBSCRIBE_TIMEOUT_SECONDS, self._on_response
        )

    def _on_response(self, response: Any) -> None:
        if isinstance(response, Refused):
            self.end(f"the master answered {response.status}: {response.text}")
        elif isinstance(response, CallFailure) and not self.up:
            self.end(response.value)

    def _on_subscribe_timeout(self) -> None:
        self.end(f"no answer within {SUBSCRIBE_TIMEOUT_SECONDS:g} s")

    def _set_stream_id(self, stream_id: str) -> None:
        self.stream_id = stream_id

    def on_event(self, api_event: Json) -> None:
        """Translate an event from the master into the scheduler's event, and post it."""
        if self._ended:
            return
        self._last_event_time = self._network.clock.now
        event = to_scheduler_event(api_event)
        if isinstance(event, e.FrameworkRefused):
            self._refused = True
            self._post(event)
            self.end(f"the master sent ERROR: {event.message}")
        elif isinstance(event, e.Subscribed):
            self._on_subscribed(event)
        elif event is not None and self.up:
            self._post(event)

    def _on_subscribed(self, event: e.Subscribed) -> None:
        self.framework_id = event.framework_id
        self.up = self._established = True
        if self._deadline is not None:
            self._deadline.cancel()
        self._deadline = self._network.clock.call_after(
            HEARTBEAT_TIMEOUT_SECONDS, self._check_heartbeat
        )
        self._post(evolve(event, webui_url=self._info.webui_url))

    def _check_heartbeat(self) -> None:
        due = self._last_event_time + HEARTBEAT_TIMEOUT_SECONDS
        if self._ended:
            return
        if self._network.clock.now >= due:
            self.end(f"no heartbeat from the master for {HEARTBEAT_TIMEOUT_SECONDS:g} s")
        else:
            self._deadline = self._network.clock.call_at(due, self._check_heartbeat)

    def end(self, reason: str) -> None:
        """Close the subscription and report that once.  No further events are posted."""
        if self._ended:
            return
        self._ended = True
        self.up = False
        if self._deadline is not None:
            self._deadline.cancel()
        if self._channel is not None:
            self._channel.client.close()
        # If the master refused the SUBSCRIBE, FrameworkRefused has already reported the end.
        if self._established or not self._refused:
            self._post(e.Disconnected(reason=reason))


CALL_TIMEOUT_SECONDS = 10.0
STATE_TIMEOUT_SECONDS = 20.0
READ_LATENCY_SECONDS = 0.002
"""The latency is fixed, not random: every simulation reads the maintenance schedule each minute,
even if it is empty."""


class SchedulerPort:
    """A CommandPort for one scheduler process at the network endpoint `endpoint`."""

    carries_out: tuple[type, ...] = (
        *c.MESOS_CALLS,
        c.ReadMasterState,
        c.ReadAgents,
        c.ReadMaintenance,
        c.ReadLastWords,
        c.ListSandbox,
    )

    def __init__(
        self, channels: Channels, endpoint: str, post: Post[e.Event], info: FrameworkInfo
    ) -> None:
        self._channels = channels
        self._network = channels.network
        self._endpoint = endpoint
        self._post = post
        self._info = info
        self._subscription: Subscription | None = None
        # Each waiting command, with the subscription and the time at which it was submitted.
        self._queue: deque[tuple[c.Command, Subscription | None, float]] = deque()
        self._current_call: tuple[c.Command, Subscription] | None = None
        self._closed = False

    def submit(self, command: c.Command, /) -> None:
        """Start a read at once, or queue any other command.  The outcome is posted as an event."""
        if isinstance(command, c.ReadMasterState | c.ReadAgents):
            self._read_state(command)
            return
        if isinstance(command, c.ReadMaintenance):
            self._network.clock.call_after(READ_LATENCY_SECONDS, self._read_schedule, command)
            return
        if isinstance(command, c.ReadLastWords):
            self._network.clock.call_after(READ_LATENCY_SECONDS, self._read_stderr, command)
            return
        if isinstance(command, c.ListSandbox):
            self._network.clock.call_after(READ_LATENCY_SECONDS, self._list_sandbox, command)
            return
        if isinstance(command, c.Subscribe):
            self._end_subscription("closed in favour of a new subscription")
            self._subscription = Subscription(
                self._channels, self._endpoint, self._post, self._info, command
            )
        self._queue.append((command, self._subscription, self._network.clock.now))
        self._run_queue()

    def close(self) -> None:
        """Drop the queued commands and end the subscription, because the process exits."""
        self._closed = True
        self._queue.clear()
        self._end_subscription("the Mesos adapter was closed")

    def _end_subscription(self, reason: str) -> None:
        """End the subscription.  If a call is in flight on it, report its outcome as unknown."""
        subscription = self._subscription
        if subscription is None:
            return
        subscription.end(reason)
        if self._current_call is not None and self._current_call[1] is subscription:
            # The real adapter cuts the call's connection.
            command, _ = self._current_call
            self._current_call = None
            self._post(e.CommandUnknown(command=command, reason=reason))

    # Calls

    def _run_queue(self) -> None:
        while self._queue and self._current_call is None:
            command, subscription, submitted_at = self._queue.popleft()
            if isinstance(command, c.Subscribe):
                assert subscription is not None
                subscription.start()
            else:
                self._send_call(command, subscription, submitted_at)

    def _send_call(
        self, command: c.Command, subscription: Subscription | None, submitted_at: float
    ) -> None:
        blocker = self._send_blocker(command, subscription, submitted_at)
        if blocker or subscription is None:
            self._post(e.CommandFailed(command=command, reason=blocker))
        elif isinstance(command, c.Acknowledge) and not command.status.uuid:
            # An update without a uuid comes from the master, and needs no acknowledgement.
            self._post(e.CommandDone(command=command))
        elif not subscription.up:
            self._post(e.CommandFailed(command=command, reason="not subscribed"))
        else:
            call = self._current_call = (command, subscription)
            self._network.call(
                self._endpoint,
                MASTER,
                Call(subscription.framework_id, subscription.stream_id, command),
                CALL_TIMEOUT_SECONDS,
                lambda response: self._on_response(call, response),
            )

    def _send_blocker(
        self, command: c.Command, subscription: Subscription | None, submitted_at: float
    ) -> str:
        """Return why the command must fail without being sent, or ""."""
        if subscription is None:
            return "not subscribed"
        if self._network.clock.now - submitted_at > CALL_TIMEOUT_SECONDS:
            return f"waited {CALL_TIMEOUT_SECONDS:g} s behind other calls"
        if isinstance(command, c.Launch) and not command.tasks:
            return "there is no task to launch"
        return ""

    def _on_response(self, call: tuple[c.Command, Subscription], response: Any) -> None:
        """Post the outcome of a call, and send the next.  A response of None means success."""
        if self._current_call is not call or self._closed:
            return
        self._current_call = None
        command = call[0]
        if response is None:
            self._post(e.CommandDone(command=command))
        elif isinstance(response, Refused):
            reason = f"the master answered {response.status}: {response.text}"
            self._post(e.CommandFailed(command=command, reason=reason))
        else:
            self._post(response.outcome_of(command))
        self._run_queue()

    # The state

    def _read_state(self, command: c.ReadMasterState | c.ReadAgents) -> None:
        request = command if isinstance(command, c.ReadAgents) else ReadState(self._info.name)
        self._network.call(
            self._endpoint,
            MASTER,
            request,
            STATE_TIMEOUT_SECONDS,
            lambda response: self._on_state_response(command, response),
        )

    def _on_state_response(self, command: c.Command, response: Any) -> None:
        if self._closed:
            return
        if isinstance(response, e.AgentsRead):
            self._post(evolve(response, agents=tuple(map(self._ask_agent, response.agents))))
        elif isinstance(response, MasterState) and isinstance(command, c.ReadMasterState):
            event = e.MasterStateRead(
                state=evolve(response, frameworks=()) if command.agents_only else response,
                subscription=command.subscription,
                agents_only=command.agents_only,
            )
            self._post(event)
        else:
            reason = response.text if isinstance(response, Refused) else response.value
            self._post(e.CommandFailed(command=command, reason=reason))

    def _ask_agent(self, listed: ListedAgent) -> ListedAgent:
        """Add the agent's own list of reservations, as the real adapter does."""
        agent = self._responsive_agent(listed.id) if listed.reregistered_at else None
        if agent is None:
            return listed
        total = agent.disk.total
        state = {
            "id": agent.disk.agent_id,
            "hostname": listed.hostname,
            "resources": summary(total),
        }
        state |= reservations(total) | reservations_full(total)
        return listed.with_own_account(parse_agent(state, is_registered=True))

    def _read_stderr(self, command: c.ReadLastWords) -> None:
        """Answer a request for an exited executor's stderr, which is empty in the simulation."""
        if not self._closed:
            self._post(e.LastWordsRead(member=command.member, status=command.status, text=""))

    def _list_sandbox(self, command: c.ListSandbox) -> None:
        agent = self._responsive_agent(command.agent_id)
        if agent is None:
            timeout = e.CommandFailed(command=command, reason="the agent does not answer")
            self._network.clock.call_after(CALL_TIMEOUT_SECONDS, self._post_unless_closed, timeout)
        elif (entries := agent.browse(command.path)) is None:
            self._post_unless_closed(e.CommandFailed(command=command, reason="404 from the agent"))
        else:
            self._post_unless_closed(e.SandboxListed(task_id=command.task_id, entries=entries))

    def _responsive_agent(self, agent_id: str) -> Agent | None:
        """Return the agent if the master knows its address, and it would answer this scheduler."""
        master = self._network.listener(*MASTER)
        if not isinstance(master, Master) or agent_id not in master.records.agents:
            return None
        host = master.records.agents[agent_id].hostname
        agent = self._network.listener(host, AGENT_PORT)
        if not isinstance(agent, Agent) or agent.paused:
            return None
        return agent if self._network.connected(self._endpoint, host) else None

    def _post_unless_closed(self, event: e.Event) -> None:
        if not self._closed:
            self._post(event)

    def _read_schedule(self, command: c.ReadMaintenance) -> None:
        """Post the master's maintenance schedule, or a failure if the master does not respond."""
        master = self._network.listener(*MASTER)
        if self._closed:
            return
        if (
            isinstance(master, Master)
            and not master.paused
            and self._network.connected(self._endpoint, MASTER[0])
        ):
            self._post(e.MaintenanceRead(machines=master.maintenance_schedule()))
        else:
            self._post(e.CommandFailed(command=command, reason="the master does not answer"))
