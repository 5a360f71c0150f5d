"""The operator API of the master: POST /api/v1, answers and the event stream of SUBSCRIBE."""

from collections.abc import Callable
from typing import Any

from starlette.requests import Request
from starlette.responses import Response

from etcdmesos.local_mesos import calls
from etcdmesos.local_mesos.calls import Refused
from etcdmesos.local_mesos.model.master import Master
from etcdmesos.local_mesos.model.process import Json
from etcdmesos.local_mesos.model.records import VERSION_INFO
from etcdmesos.local_mesos.server import EventStream, method_not_allowed, text_response, to_json


class OperatorApi:
    """Serves the operator API of one master."""

    def __init__(
        self,
        master: Master,
        info: Callable[[], Json],
        flags: Callable[[], dict[str, str]],
        metrics: Callable[[], dict[str, float]],
    ) -> None:
        """`info`, `flags` and `metrics` return the master's MasterInfo, flags and metrics."""
        self._leader = master
        self._records = master.records
        self._info = info
        self._flags = flags
        self._metrics = metrics
        self._read_handlers: dict[str, Callable[[], Json | None]] = {
            "GET_HEALTH": lambda: {"healthy": True},
            "GET_VERSION": lambda: {"version_info": VERSION_INFO},
            "GET_MASTER": self._get_master,
            "GET_FLAGS": lambda: {"flags": _name_value_list(self._flags())},
            "GET_METRICS": lambda: {"metrics": _name_value_list(self._metrics())},
            "GET_LOGGING_LEVEL": lambda: {"level": 0},
            "GET_STATE": self._get_state,
            "GET_TASKS": self._get_tasks,
            "GET_AGENTS": self._get_agents,
            "GET_FRAMEWORKS": self._get_frameworks,
            "GET_EXECUTORS": self._get_executors,
            "GET_OPERATIONS": dict,
            "GET_ROLES": self._get_roles,
            "GET_WEIGHTS": lambda: None,
            "GET_QUOTA": lambda: {"status": {}},
            "GET_MAINTENANCE_STATUS": lambda: {"status": {}},
            "GET_MAINTENANCE_SCHEDULE": lambda: {"schedule": {}},
        }

    async def handle(self, request: Request) -> Response:
        """Answer one request."""
        if request.method != "POST":
            return method_not_allowed(request)
        try:
            headers = request.headers
            calls.check_media_types(headers.get("content-type"), headers.get("accept"))
            return self._handle_call(calls.parse(await request.body()))
        except Refused as refusal:
            return text_response(refusal.status, refusal.text)

    def _handle_call(self, call: Json) -> Response:
        kind = call.get("type")
        if kind == "SUBSCRIBE":
            return self._subscribe()
        if kind == "TEARDOWN":
            return self._teardown(call)
        if kind == "MARK_AGENT_GONE":
            return self._mark_agent_gone(call)
        if kind == "DRAIN_AGENT":
            self._leader.agents.drain(self._known_agent_id(call))
            return text_response(200)
        if kind == "REACTIVATE_AGENT":
            self._leader.agents.reactivate(self._known_agent_id(call))
            return text_response(200)
        if not isinstance(kind, str) or kind not in self._read_handlers:
            text = "Failed to validate master::Call: Expecting 'type' to be present"
            raise Refused(400, text)
        body = self._read_handlers[kind]()
        result: Json = {"type": kind} if body is None else {"type": kind, kind.lower(): body}
        response = Response(to_json(result))
        response.headers["content-type"] = "application/json"
        return response

    def _subscribe(self) -> Response:
        stream = EventStream()
        interval = self._leader.settings.heartbeat_interval
        body = {"get_state": self._get_state(), "heartbeat_interval_seconds": interval}
        stream.send({"type": "SUBSCRIBED", "subscribed": body})
        self._leader.operator_subscribers.append(stream)
        self._send_heartbeats(stream)
        return stream

    def _send_heartbeats(self, stream: EventStream) -> None:
        if not stream.closed:
            stream.send({"type": "HEARTBEAT"})
            interval = self._leader.settings.heartbeat_interval
            self._leader.dispatch_after(interval, self._send_heartbeats, stream)

    def _teardown(self, call: Json) -> Response:
        if not calls.has_field(call, "teardown.framework_id"):
            text = "Failed to validate master::Call: Expecting 'teardown' to be present"
            raise Refused(400, text)
        framework_id = calls.id_value(call["teardown"]["framework_id"])
        framework = self._records.frameworks.get(framework_id)
        if framework is None:
            raise Refused(400, "No framework found with specified ID")
        self._leader.frameworks.remove(framework)
        return text_response(200)

    def _mark_agent_gone(self, call: Json) -> Response:
        agent_id = _agent_id(call)
        self._leader.agents.mark_gone(agent_id)
        if agent_id not in self._records.registry.gone:
            raise Refused(404, f"Agent '{agent_id}' not found")
        return text_response(200)

    def _known_agent_id(self, call: Json) -> str:
        agent_id, registry = _agent_id(call), self._records.registry
        if agent_id not in registry.admitted and agent_id not in registry.unreachable:
            raise Refused(400, "Unknown agent")
        return agent_id

    def _get_master(self) -> Json:
        started = self._records.start_time
        return {"master_info": self._info(), "start_time": started, "elected_time": started}

    def _get_state(self) -> Json:
        return {
            "get_tasks": self._get_tasks(),
            "get_executors": self._get_executors(),
            "get_frameworks": self._get_frameworks(),
            "get_agents": self._get_agents(),
        }

    def _get_tasks(self) -> Json:
        records = self._records
        frameworks = [*records.frameworks.values(), *records.completed_frameworks.values()]
        active = [task for framework in frameworks for _, task in records.tasks_of(framework.id)]
        return {
            "tasks": [task.to_operator_json() for task in active],
            "unreachable_tasks": [
                task.to_operator_json()
                for framework in frameworks
                for task in framework.unreachable.values()
            ],
            "completed_tasks": [
                task.to_operator_json() for framework in frameworks for task in framework.completed
            ],
        }

    def _get_agents(self) -> Json:
        records = self._records
        return {
            "agents": [
                agent.to_operator_json(records.registry)["agent"]
                for agent in records.agents.values()
            ],
            "recovered_agents": [agent.info for agent in records.recovered.values()],
        }

    def _get_frameworks(self) -> Json:
        records = self._records
        completed = records.completed_frameworks.values()
        return {
            "frameworks": [
                {
                    **framework.to_operator_json(),
                    "allocated_resources": [],
                    "offered_resources": [],
                    "offer_constraints": {},
                }
                for framework in records.frameworks.values()
            ],
            "completed_frameworks": [
                {**framework.to_operator_json(), "offer_constraints": {}} for framework in completed
            ],
        }

    def _get_executors(self) -> Json:
        return {
            "executors": [
                {"executor_info": info, "agent_id": {"value": agent.id}}
                for agent in self._records.agents.values()
                for info, _ in agent.executors.values()
            ]
        }

    def _get_roles(self) -> Json:
        frameworks = self._records.frameworks.values()
        roles = sorted({role for framework in frameworks for role in framework.roles})
        result = [
            {
                "name": role,
                "weight": 1.0,
                "frameworks": [
                    {"value": framework.id} for framework in frameworks if role in framework.roles
                ],
            }
            for role in roles
        ]
        return {"roles": result} if result else {}


def _agent_id(call: Json) -> str:
    """Return the ID of the agent that the call names.  Raises Refused if it names none."""
    name = call["type"].lower()
    if not calls.has_field(call, f"{name}.agent_id"):
        raise Refused(400, f"Failed to validate master::Call: Expecting '{name}' to be present")
    return calls.id_value(call[name]["agent_id"])


def _name_value_list(values: dict[str, Any]) -> list[Json]:
    return [{"name": name, "value": value} for name, value in values.items()]
