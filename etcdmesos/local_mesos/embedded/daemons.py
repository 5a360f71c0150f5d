"""The HTTP servers of the embedded master and agents.  Each object is one run of a daemon.

A killed daemon never responds again, and a paused daemon responds once it resumes.  `model.master`
and `model.agent` make the decisions.
"""

import uuid
from collections.abc import Callable
from random import Random
from typing import Any
from urllib.parse import parse_qs

from starlette.requests import Request
from starlette.responses import Response

from etcdmesos.local_mesos import calls
from etcdmesos.local_mesos.calls import Refused
from etcdmesos.local_mesos.contenders import HOST
from etcdmesos.local_mesos.embedded import state_endpoint
from etcdmesos.local_mesos.embedded.agent_endpoints import AgentEndpoints
from etcdmesos.local_mesos.embedded.containerizer import Containerizer
from etcdmesos.local_mesos.embedded.link import MessageFaults
from etcdmesos.local_mesos.embedded.operator_api import OperatorApi
from etcdmesos.local_mesos.model import agent, master, resources
from etcdmesos.local_mesos.model.agent import RECOVERING
from etcdmesos.local_mesos.model.process import AgentSettings, Clock, Json, MasterSettings
from etcdmesos.local_mesos.model.records import VERSION, Registry
from etcdmesos.local_mesos.model.tasks import AgentDisk
from etcdmesos.local_mesos.options import master_flags
from etcdmesos.local_mesos.server import (
    Endpoints,
    EventStream,
    Listener,
    json_response,
    method_not_allowed,
    text_response,
)

_DELIVERY_SECONDS = 0.1
"""The time within which a sent message arrives."""
CLUSTER = "embedded"
"""The value of the master's --cluster flag."""


class _SchedulerStream(EventStream):
    """Events for a scheduler, which the control API may drop or delay."""

    def __init__(self, stream_id: str, message_faults: MessageFaults) -> None:
        """`message_faults` are the injected rules that drop or delay this scheduler's events."""
        super().__init__({"mesos-stream-id": stream_id})
        self._message_faults = message_faults

    def send(self, event: Json) -> None:
        """Send an event to the scheduler, unless an injected fault drops or delays it."""
        kind = event["type"].capitalize()
        self._message_faults.deliver(kind, "to_scheduler", None, super().send, event)


class Master(master.Master):
    """The model's leading master, served over HTTP."""

    def __init__(
        self,
        clock: Clock,
        random: Random,
        settings: MasterSettings,
        registry: Registry,
        port: int,
        domain: Json | None,
        work_dir: str,
        message_faults: MessageFaults,
    ) -> None:
        """`domain` is the fault domain.  `message_faults` are rules that drop or delay messages."""
        super().__init__(clock, random, settings, str(uuid.uuid4()), registry)
        self._domain = {"domain": domain} if domain else {}
        self._work_dir = work_dir
        self._message_faults = message_faults
        self._endpoints = Endpoints("/master")
        self._listener = Listener(HOST, port, self._endpoints)
        self._add_endpoints()

    @property
    def port(self) -> int:
        """Return the port that the master listens on."""
        return self._listener.port

    @property
    def listening(self) -> bool:
        """Return whether the master accepts connections."""
        return self.running and self._listener.listening

    # Life cycle

    async def lead(self, recovery: float = 0.0) -> None:
        """Listen and start making offers.  Schedulers are refused for `recovery` seconds."""
        self.start(recovery)
        await self._listener.open()

    async def stop(self) -> None:
        """Act on SIGKILL: cut all connections without a final chunk."""
        self.terminate()
        await self._listener.kill()

    def pause(self) -> None:
        """Act on SIGSTOP: hold back all responses."""
        super().pause()
        self._endpoints.unpaused.clear()

    def resume(self) -> None:
        """Act on SIGCONT: respond again."""
        super().resume()
        self._endpoints.unpaused.set()

    # Schedulers

    async def _scheduler_call(self, request: Request) -> Response:
        """Handle POST /api/v1/scheduler.  SUBSCRIBE responds with a RecordIO stream."""
        if self.recovering:
            return text_response(503, "Master has not finished recovery")
        if request.method != "POST":
            return method_not_allowed(request)
        headers = request.headers
        try:
            calls.check_content_type(headers.get("content-type"))
            call = calls.read(await request.body(), "scheduler.Call")
            calls.validate_scheduler_call(call)
            if call["type"] == "SUBSCRIBE":
                calls.check_accept(headers.get("accept"))
                return self._subscribe(call["subscribe"], headers.get("mesos-stream-id"))
            framework_id = calls.id_value(call["framework_id"])
            framework = self.calling_framework(framework_id, headers.get("mesos-stream-id"))
        except Refused as refusal:
            return text_response(refusal.status, refusal.text)
        self.handle_scheduler_call(framework, call)
        return text_response(202)

    def _subscribe(self, subscribe: Json, stream_id_header: str | None) -> Response:
        if stream_id_header is not None:
            raise Refused(400, "Subscribe calls should not include the 'Mesos-Stream-Id' header")
        stream_id = str(uuid.uuid4())
        stream = _SchedulerStream(stream_id, self._message_faults)
        self.frameworks.subscribe(subscribe, stream, stream_id, self.info())
        return stream

    # Other endpoints

    def _add_endpoints(self) -> None:
        records = self.records
        endpoints = self._endpoints
        operator = OperatorApi(self, self.info, self.flags, self.metrics)
        endpoints.add("/api/v1/scheduler", self._scheduler_call)
        endpoints.add("/api/v1", operator.handle)
        # The executor API is the agent's; here that path falls to the operator API.
        endpoints.add("/api/v1/executor", operator.handle)
        self._add_json_endpoint(
            "/state", lambda _: state_endpoint.state(records, self._master_info(), self.flags())
        )
        self._add_json_endpoint(
            "/state-summary", lambda _: state_endpoint.summary(records, HOST, CLUSTER)
        )
        self._add_json_endpoint("/slaves", lambda query: state_endpoint.slaves(records, query))
        self._add_json_endpoint(
            "/frameworks",
            lambda query: state_endpoint.frameworks(records, query.get("framework_id")),
        )
        self._add_json_endpoint("/tasks", lambda query: state_endpoint.tasks(records, query))
        self._add_json_endpoint("/roles", lambda _: {"roles": state_endpoint.roles(records)})
        self._add_json_endpoint("/flags", lambda _: {"flags": self.flags()})
        self._add_json_endpoint("/version", lambda _: dict(sorted(VERSION.items())))
        self._add_json_endpoint("/metrics/snapshot", lambda _: self.metrics())
        self._add_json_endpoint("/quota", lambda _: {})
        self._add_json_endpoint("/weights", lambda _: [])
        self._add_json_endpoint("/maintenance/status", lambda _: {})
        self._add_json_endpoint("/maintenance/schedule", lambda _: {})
        endpoints.add("/health", self._health)
        endpoints.add("/redirect", self._redirect)
        endpoints.add("/teardown", self._teardown)

    def _add_json_endpoint(self, path: str, build_body: Callable[[dict[str, str]], Any]) -> None:
        async def handler(request: Request) -> Response:
            return json_response(request, build_body(dict(request.query_params)))

        self._endpoints.add(path, handler)

    def info(self) -> Json:
        """Return the MasterInfo for the v1 APIs."""
        # Mesos gives the address as the number whose bytes in memory are 127, 0, 0, 1.
        packed_ip = int.from_bytes(bytes(int(part) for part in HOST.split(".")), "little")
        return {
            "id": self.records.master_id,
            "ip": packed_ip,
            "port": self.port,
            "pid": f"master@{HOST}:{self.port}",
            "hostname": HOST,
            "version": VERSION["version"],
            "address": {"hostname": HOST, "ip": HOST, "port": self.port},
            # The third capability is QUOTA_V2, for which the v1 API has no name.
            "capabilities": [{"type": "AGENT_UPDATE"}, {"type": "AGENT_DRAINING"}, {}],
        }

    def _master_info(self) -> Json:
        """Return the MasterInfo with the fault domain and cluster name that /state also shows."""
        return {**self.info(), **self._domain, "cluster": CLUSTER}

    def flags(self) -> dict[str, str]:
        """Return the flags of an equivalent mesos-master."""
        return master_flags(
            port=self.port,
            host=HOST,
            cluster=CLUSTER,
            work_dir=self._work_dir,
            allocation=self.settings.allocation_interval,
            ping=self.settings.ping_timeout,
            pings=self.settings.ping_timeouts_max,
            reregister=self.settings.reregister_timeout,
        )

    def metrics(self) -> dict[str, float]:
        """Return the subset of /metrics/snapshot that the embedded master can compute."""
        records = self.records
        agents = list(records.agents.values())
        total = resources.total(agent.total for agent in agents)
        used = resources.total(agent.used() for agent in agents)
        frameworks = list(records.frameworks.values())
        states = [task.state for agent in agents for task in agent.tasks.values()]
        values: dict[str, float] = {
            "master/elected": 1.0,
            "master/frameworks_active": sum(fw.connected for fw in frameworks),
            "master/frameworks_connected": sum(fw.connected for fw in frameworks),
            "master/frameworks_disconnected": sum(not fw.connected for fw in frameworks),
            "master/frameworks_inactive": sum(not fw.connected for fw in frameworks),
            "master/outstanding_offers": len(records.offers),
            "master/slaves_active": sum(agent.connected for agent in agents),
            "master/slaves_connected": sum(agent.connected for agent in agents),
            "master/slaves_disconnected": sum(not agent.connected for agent in agents),
            "master/slaves_inactive": sum(not agent.connected for agent in agents),
            "master/slaves_unreachable": len(records.registry.unreachable),
            "master/tasks_running": states.count("TASK_RUNNING"),
            "master/tasks_staging": states.count("TASK_STAGING"),
            "master/tasks_starting": states.count("TASK_STARTING"),
            "master/tasks_killing": states.count("TASK_KILLING"),
        }
        for name in ("cpus", "mem", "disk", "gpus"):
            amount = total.scalar(name)
            values[f"master/{name}_total"] = amount
            values[f"master/{name}_used"] = used.scalar(name)
            values[f"master/{name}_percent"] = used.scalar(name) / amount if amount else 0.0
        return {name: float(value) for name, value in sorted(values.items())}

    async def _health(self, _request: Request) -> Response:
        return text_response(200)

    async def _redirect(self, _request: Request) -> Response:
        return text_response(307, "", {"location": f"//{HOST}:{self.port}"})

    async def _teardown(self, request: Request) -> Response:
        form = parse_qs((await request.body()).decode("utf-8", "replace"))
        if "frameworkId" not in form:
            return text_response(400, "Missing 'frameworkId' query parameter in the request body")
        framework = self.records.frameworks.get(form["frameworkId"][0])
        if framework is None:
            return text_response(400, "No framework found with specified ID")
        self.frameworks.remove(framework)
        return text_response(200)


class Agent(agent.Agent):
    """One run of the model's agent, served over HTTP."""

    def __init__(
        self,
        clock: Clock,
        random: Random,
        settings: AgentSettings,
        disk: AgentDisk,
        containerizer: Containerizer,
        master: str,
    ) -> None:
        """`disk` is the state that survives restarts, and `master` is the master's host:port."""
        super().__init__(clock, random, settings, disk, containerizer)
        self._containerizer = containerizer
        self._endpoints = Endpoints("/slave(1)")
        self._endpoints.intercept = self._reject_while_recovering
        self._endpoints.add("/api/v1/executor", self._executor_call)
        work_dir = str(containerizer.work_dir)
        AgentEndpoints(self, work_dir, master).install(self._endpoints)
        self._listener = Listener(disk.info["hostname"], disk.info["port"], self._endpoints)

    async def start(self) -> None:
        """Listen, recover the state of the previous run, then register."""
        self.recovering = True
        await self._listener.open()
        # A restarted daemon listens where it listened before.
        self.disk.info["port"] = self._listener.port
        self.recovering = False
        self.recover_and_register()
        self._containerizer.attach(self)

    async def stop(self) -> None:
        """Act on SIGKILL: cut all connections, but leave the containers running."""
        super().pause()
        self._containerizer.daemon = None
        await self._listener.kill()
        self.kill()

    def pause(self) -> None:
        """Act on SIGSTOP: hold back all responses."""
        super().pause()
        self._endpoints.unpaused.clear()

    def resume(self) -> None:
        """Act on SIGCONT: respond again."""
        super().resume()
        self._endpoints.unpaused.set()

    def on_ping_timeout(self) -> None:
        """Wait briefly for a late ping before disconnecting.

        The master runs in this process too, so a stall of the process also delays its pings.
        """
        self.dispatch_after(_DELIVERY_SECONDS, self._disconnect_unless_pinged, self.last_ping)

    def _disconnect_unless_pinged(self, last_ping: float) -> None:
        """Disconnect from the master if it has sent no ping since the time `last_ping`."""
        if self.last_ping == last_ping:
            self.disconnect()
        else:
            self._watch_pings()

    def _reject_while_recovering(self, path: str, _request: Request) -> Response | None:
        if self.recovering and path not in ("/health", "/api/v1/executor"):
            return text_response(503, RECOVERING)
        return None

    async def _executor_call(self, request: Request) -> Response:
        """Handle POST /api/v1/executor.  SUBSCRIBE responds with a RecordIO stream."""
        if request.method != "POST":
            return method_not_allowed(request)
        try:
            headers = request.headers
            calls.check_content_type(headers.get("content-type"))
            call = calls.read(await request.body(), "executor.Call")
            calls.validate_executor_call(call)
            if call["type"] == "SUBSCRIBE":
                calls.check_accept(headers.get("accept"))
            executor = self.calls.calling_executor(call)
        except Refused as refusal:
            return text_response(refusal.status, refusal.text)
        if call["type"] == "SUBSCRIBE":
            stream = EventStream()
            self.calls.subscribe(executor, call["subscribe"], stream)
            return stream
        self.calls.handle_call(executor, call)
        return text_response(202)
