"""The operator API of the master: POST /api/v1, answers and the event stream of SUBSCRIBE."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from starlette.requests import Request
from starlette.responses import Response

from etcdmesos.local_mesos import calls
from etcdmesos.local_mesos.calls import Refused
from etcdmesos.local_mesos.model.books import VERSION_INFO
from etcdmesos.local_mesos.model.master import Master
from etcdmesos.local_mesos.server import EventStream, answer, only_post, to_json

Json = dict[str, Any]


class OperatorApi:
    """The endpoint of one master."""

    def __init__(
        self,
        master: Master,
        info: Callable[[], Json],
        flags: Callable[[], dict[str, str]],
        metrics: Callable[[], dict[str, float]],
    ) -> None:
        self._leader = master
        self._books = master.books
        self._info = info
        self._flags = flags
        self._metrics = metrics
        self._answers: dict[str, Callable[[], Json | None]] = {
            "GET_HEALTH": lambda: {"healthy": True},
            "GET_VERSION": lambda: {"version_info": VERSION_INFO},
            "GET_MASTER": self._master,
            "GET_FLAGS": lambda: {"flags": _pairs(self._flags())},
            "GET_METRICS": lambda: {"metrics": _pairs(self._metrics())},
            "GET_LOGGING_LEVEL": lambda: {"level": 0},
            "GET_STATE": self._state,
            "GET_TASKS": self._tasks,
            "GET_AGENTS": self._agents,
            "GET_FRAMEWORKS": self._frameworks,
            "GET_EXECUTORS": self._executors,
            "GET_OPERATIONS": dict,
            "GET_ROLES": self._roles,
            "GET_WEIGHTS": lambda: None,
            "GET_QUOTA": lambda: {"status": {}},
            "GET_MAINTENANCE_STATUS": lambda: {"status": {}},
            "GET_MAINTENANCE_SCHEDULE": lambda: {"schedule": {}},
        }

    async def handle(self, request: Request) -> Response:
        """Answer one request."""
        if request.method != "POST":
            return only_post(request)
        try:
            headers = request.headers
            calls.check_media_types(headers.get("content-type"), headers.get("accept"))
            return self._answer(calls.parse(await request.body()))
        except Refused as refusal:
            return answer(refusal.status, refusal.text)

    def _answer(self, call: Json) -> Response:
        kind = call.get("type")
        if kind == "SUBSCRIBE":
            return self._subscribe()
        if kind == "TEARDOWN":
            return self._teardown(call)
        if kind == "MARK_AGENT_GONE":
            return self._mark_agent_gone(call)
        if not isinstance(kind, str) or kind not in self._answers:
            text = "Failed to validate master::Call: Expecting 'type' to be present"
            raise Refused(400, text)
        body = self._answers[kind]()
        shown: Json = {"type": kind} if body is None else {"type": kind, kind.lower(): body}
        response = Response(to_json(shown))
        response.headers["content-type"] = "application/json"
        return response

    def _subscribe(self) -> Response:
        stream = EventStream()
        interval = self._leader.settings.heartbeat_interval
        body = {"get_state": self._state(), "heartbeat_interval_seconds": interval}
        stream.send({"type": "SUBSCRIBED", "subscribed": body})
        self._leader.observers.append(stream)
        self._beat(stream)
        return stream

    def _beat(self, stream: EventStream) -> None:
        if not stream.closed:
            stream.send({"type": "HEARTBEAT"})
            interval = self._leader.settings.heartbeat_interval
            self._leader.after(interval, self._beat, stream)

    def _teardown(self, call: Json) -> Response:
        if not calls.present(call, "teardown.framework_id"):
            text = "Failed to validate master::Call: Expecting 'teardown' to be present"
            raise Refused(400, text)
        framework_id = calls.identifier(call["teardown"]["framework_id"])
        framework = self._books.frameworks.get(framework_id)
        if framework is None:
            raise Refused(400, "No framework found with specified ID")
        self._leader.frameworks.remove(framework)
        return answer(200)

    def _mark_agent_gone(self, call: Json) -> Response:
        if not calls.present(call, "mark_agent_gone.agent_id"):
            text = "Failed to validate master::Call: Expecting 'mark_agent_gone' to be present"
            raise Refused(400, text)
        agent_id = calls.identifier(call["mark_agent_gone"]["agent_id"])
        self._leader.agents.mark_gone(agent_id)
        if agent_id not in self._books.registry.gone:
            raise Refused(404, f"Agent '{agent_id}' not found")
        return answer(200)

    def _master(self) -> Json:
        started = self._books.start_time
        return {"master_info": self._info(), "start_time": started, "elected_time": started}

    def _state(self) -> Json:
        return {
            "get_tasks": self._tasks(),
            "get_executors": self._executors(),
            "get_frameworks": self._frameworks(),
            "get_agents": self._agents(),
        }

    def _tasks(self) -> Json:
        books = self._books
        every = [*books.frameworks.values(), *books.completed_frameworks.values()]
        living = [task for one in every for _, task in books.tasks_of(one.id)]
        return {
            "tasks": [task.for_operator() for task in living],
            "unreachable_tasks": [
                task.for_operator() for one in every for task in one.unreachable.values()
            ],
            "completed_tasks": [task.for_operator() for one in every for task in one.completed],
        }

    def _agents(self) -> Json:
        books = self._books
        return {
            "agents": [one.for_operator()["agent"] for one in books.agents.values()],
            "recovered_agents": [one.info for one in books.recovered.values()],
        }

    def _frameworks(self) -> Json:
        books = self._books
        completed = books.completed_frameworks.values()
        return {
            "frameworks": [
                {
                    **one.for_operator(),
                    "allocated_resources": [],
                    "offered_resources": [],
                    "offer_constraints": {},
                }
                for one in books.frameworks.values()
            ],
            "completed_frameworks": [
                {**one.for_operator(), "offer_constraints": {}} for one in completed
            ],
        }

    def _executors(self) -> Json:
        return {
            "executors": [
                {"executor_info": info, "agent_id": {"value": agent.id}}
                for agent in self._books.agents.values()
                for info, _ in agent.executors.values()
            ]
        }

    def _roles(self) -> Json:
        frameworks = self._books.frameworks.values()
        roles = sorted({role for one in frameworks for role in one.roles})
        shown = [
            {
                "name": role,
                "weight": 1.0,
                "frameworks": [{"value": one.id} for one in frameworks if role in one.roles],
            }
            for role in roles
        ]
        return {"roles": shown} if shown else {}


def _pairs(values: dict[str, Any]) -> list[Json]:
    return [{"name": name, "value": value} for name, value in values.items()]
