"""An agent's read-only endpoints, such as /state, /containers, /flags and the operator API."""

import json
import os
import time
from typing import Any

from starlette.requests import Request
from starlette.responses import Response

from etcdmesos.local_mesos import calls, process_tree
from etcdmesos.local_mesos.calls import Refused
from etcdmesos.local_mesos.embedded.containerizer import FETCH_STALL_TIMEOUT_SECONDS
from etcdmesos.local_mesos.embedded.files_endpoint import Files
from etcdmesos.local_mesos.embedded.state_endpoint import (
    reservations,
    reservations_full,
    reserved_by_role,
)
from etcdmesos.local_mesos.model import resources
from etcdmesos.local_mesos.model.agent import Agent
from etcdmesos.local_mesos.model.process import Json
from etcdmesos.local_mesos.model.records import AGENT_CAPABILITIES, VERSION, VERSION_INFO
from etcdmesos.local_mesos.model.resources import Resources
from etcdmesos.local_mesos.model.tasks import Executor
from etcdmesos.local_mesos.options import agent_flags, short_attributes
from etcdmesos.local_mesos.server import Endpoints, json_response, method_not_allowed, text_response


class AgentEndpoints:
    """Serves the read-only endpoints of one agent."""

    def __init__(self, agent: Agent, work_dir: str, master: str) -> None:
        self._agent = agent
        self._disk = agent.disk
        self._work_dir = work_dir
        self._master = master
        self._start_time = time.time()
        self._started = time.monotonic()
        self._files = Files(self._all_executors)

    def install(self, endpoints: Endpoints) -> None:
        """Register the agent's read-only HTTP routes on `endpoints`."""
        endpoints.add("/health", self._health)
        endpoints.add("/version", self._version)
        endpoints.add("/flags", self._flags)
        endpoints.add("/state", self._state)
        endpoints.add("/containers", self._containers)
        endpoints.add("/monitor/statistics", self._statistics)
        endpoints.add("/metrics/snapshot", self._metrics)
        endpoints.add("/api/v1", self._operator)
        self._files.install(endpoints)

    def _all_executors(self) -> list[Executor]:
        return [*self._disk.completed_executors, *self._disk.executors.values()]

    async def _health(self, _request: Request) -> Response:
        return text_response(200)

    async def _version(self, request: Request) -> Response:
        return json_response(request, dict(sorted(VERSION.items())))

    async def _flags(self, request: Request) -> Response:
        return json_response(request, {"flags": self.flags()})

    def flags(self) -> dict[str, str]:
        """Return the flags of an equivalent mesos-agent."""
        info = self._disk.info
        settings = self._agent.settings
        summary = resources.summary(resources.parse(info["resources"]))
        order = ("ports", "cpus", "mem", "disk")
        amounts = [
            f"{name}:{_format_flag_value(summary[name])}" for name in order if summary.get(name)
        ]
        attributes = short_attributes(info.get("attributes", [])).items()
        return agent_flags(
            port=info["port"],
            host=info["hostname"],
            master=self._master,
            work_dir=self._work_dir,
            resources=";".join(amounts),
            attributes=";".join(
                f"{name}:{_format_flag_value(value)}" for name, value in attributes
            ),
            domain=json.dumps(info["domain"]) if "domain" in info else "",
            durations={
                "executor_registration_timeout": settings.registration_timeout,
                "executor_reregistration_timeout": settings.reregistration_timeout,
                "executor_shutdown_grace_period": settings.shutdown_grace,
                "recovery_timeout": settings.recovery_timeout,
                "fetcher_stall_timeout": FETCH_STALL_TIMEOUT_SECONDS,
            },
        )

    async def _state(self, request: Request) -> Response:
        return json_response(request, self.state())

    def state(self) -> Json:
        """Return the body of the agent's /state."""
        disk = self._disk
        info = self._disk.info
        total = disk.total
        used = self._used_resources()
        return {
            **VERSION,
            "start_time": self._start_time,
            "id": disk.agent_id,
            "pid": disk.pid,
            "hostname": info["hostname"],
            "capabilities": AGENT_CAPABILITIES,
            "resources": resources.summary(total),
            **reservations(total),
            **reservations_full(total),
            "reserved_resources_allocated": reserved_by_role(used),
            "unreserved_resources_allocated": resources.summary(used.unreserved),
            "resource_providers": [],
            "attributes": short_attributes(info.get("attributes", [])),
            **({"domain": info["domain"]} if "domain" in info else {}),
            "master_hostname": "localhost",
            "flags": self.flags(),
            "frameworks": [self._framework_json(info) for info in disk.frameworks().values()],
            "completed_frameworks": self._completed_frameworks(),
        }

    def _used_resources(self) -> Resources:
        active = [executor for executor in self._disk.executors.values() if executor.alive]
        return resources.total(executor.total_resources() for executor in active)

    def _framework_json(self, info: Json) -> Json:
        framework_id = info["id"]["value"]
        current = [e for e in self._disk.executors.values() if e.framework_id == framework_id]
        completed = [e for e in self._disk.completed_executors if e.framework_id == framework_id]
        return _framework_for_state(info, current, completed)

    def _completed_frameworks(self) -> list[Json]:
        active = self._disk.frameworks()
        infos = {
            executor.framework_id: executor.framework_info
            for executor in self._disk.completed_executors
            if executor.framework_id not in active
        }
        return [self._framework_json(info) for info in infos.values()]

    async def _containers(self, request: Request) -> Response:
        return json_response(
            request, [self._container_json(executor) for executor in self._running_executors()]
        )

    async def _statistics(self, request: Request) -> Response:
        """Serve /monitor/statistics, which is /containers without the IDs and statuses."""
        containers = [self._container_json(executor) for executor in self._running_executors()]
        for container in containers:
            del container["container_id"], container["status"]
        return json_response(request, containers)

    def _running_executors(self) -> list[Executor]:
        executors = self._disk.executors.values()
        return [
            executor for executor in executors if executor.alive and executor.process is not None
        ]

    def _container_json(self, executor: Executor) -> Json:
        return {
            "container_id": executor.container_id,
            "executor_id": executor.executor_id,
            "executor_name": executor.info.get("name", ""),
            "framework_id": executor.framework_id,
            "source": executor.info.get("source", ""),
            "statistics": statistics(executor),
            "status": {
                "container_id": {"value": executor.container_id},
                "executor_pid": executor.process.pid,
            },
        }

    def metrics(self) -> dict[str, float]:
        """Return the subset of /metrics/snapshot that the embedded agent can compute."""
        disk = self._disk
        running = sum(
            task.state == "TASK_RUNNING"
            for executor in disk.executors.values()
            for task in executor.launched.values()
        )
        return {
            "slave/executors_running": float(len(self._running_executors())),
            "slave/frameworks_active": float(len(disk.frameworks())),
            "slave/registered": float(self._agent.master is not None),
            "slave/tasks_running": float(running),
            "slave/uptime_secs": time.monotonic() - self._started,
        }

    async def _metrics(self, request: Request) -> Response:
        return json_response(request, self.metrics())

    async def _operator(self, request: Request) -> Response:
        """Serve the agent's v1 operator API (POST /api/v1)."""
        if request.method != "POST":
            return method_not_allowed(request)
        try:
            headers = request.headers
            calls.check_media_types(headers.get("content-type"), headers.get("accept"))
            call = calls.parse(await request.body())
            kind = str(call.get("type"))
            body = self._operator_body(kind, call)
        except Refused as refusal:
            return text_response(refusal.status, refusal.text)
        return json_response(request, {"type": kind, kind.lower(): body})

    def _operator_body(self, kind: str, call: Json) -> Json:
        """Return the response body for an operator API call of the type `kind`."""
        if kind == "LIST_FILES":
            return self._files.operator_list(call)
        if kind == "READ_FILE":
            return self._files.operator_read(call)
        if kind == "GET_HEALTH":
            return {"healthy": True}
        if kind == "GET_VERSION":
            return {"version_info": VERSION_INFO}
        if kind == "GET_AGENT":
            return {"agent_info": self._disk.agent_info()}
        if kind == "GET_FLAGS":
            flags = self.flags().items()
            return {"flags": [{"name": name, "value": value} for name, value in flags]}
        if kind == "GET_METRICS":
            metrics = self.metrics().items()
            return {"metrics": [{"name": name, "value": value} for name, value in metrics]}
        if kind == "GET_TASKS":
            return self._get_tasks()
        if kind == "GET_EXECUTORS":
            return self._get_executors()
        if kind == "GET_FRAMEWORKS":
            return self._get_frameworks()
        if kind == "GET_CONTAINERS":
            return {
                "containers": [
                    self._operator_container(executor) for executor in self._running_executors()
                ]
            }
        if kind == "GET_STATE":
            return {
                "get_tasks": self._get_tasks(),
                "get_executors": self._get_executors(),
                "get_frameworks": self._get_frameworks(),
            }
        text = "Failed to validate agent::Call: Expecting 'type' to be present"
        raise Refused(400, text)

    def _operator_container(self, executor: Executor) -> Json:
        """Return the executor's container as the operator API's GET_CONTAINERS lists it."""
        container = self._container_json(executor)
        return {
            "framework_id": {"value": executor.framework_id},
            "executor_id": {"value": executor.executor_id},
            "executor_name": container["executor_name"],
            "container_id": {"value": executor.container_id},
            "container_status": container["status"],
            "resource_statistics": container["statistics"],
        }

    def _get_tasks(self) -> Json:
        executors = self._disk.executors.values()
        launched = [t for e in executors for t in e.launched.values()]
        completed = [t for e in self._all_executors() for t in e.completed]
        return {
            "pending_tasks": [],
            "queued_tasks": [task.info for e in executors for task in e.queued.values()],
            "launched_tasks": [t.to_operator_json() for t in launched if not t.terminal],
            "terminated_tasks": [t.to_operator_json() for t in launched if t.terminal],
            "completed_tasks": [t.to_operator_json() for t in completed],
        }

    def _get_executors(self) -> Json:
        return {
            "executors": [
                {"executor_info": executor.info} for executor in self._disk.executors.values()
            ],
            "completed_executors": [
                {"executor_info": executor.info} for executor in self._disk.completed_executors
            ],
        }

    def _get_frameworks(self) -> Json:
        infos = self._disk.frameworks().values()
        return {
            "frameworks": [{"framework_info": info} for info in infos],
            "completed_frameworks": [],
        }


def _format_flag_value(value: Any) -> str:
    return value if isinstance(value, str) else resources.format_scalar(value)


def _framework_for_state(info: Json, executors: list[Executor], completed: list[Executor]) -> Json:
    result: Json = {
        "id": info["id"]["value"],
        "name": info["name"],
        "user": info.get("user", ""),
        "failover_timeout": info["failover_timeout"],
        "checkpoint": info["checkpoint"],
        "hostname": info.get("hostname", ""),
    }
    if "roles" in info:
        result["roles"] = info["roles"]
    else:
        result["role"] = info.get("role", "*")
    result["executors"] = [_executor_for_state(executor) for executor in executors]
    result["completed_executors"] = [_executor_for_state(executor) for executor in completed]
    return result


def _executor_for_state(executor: Executor) -> Json:
    info = executor.info
    result: Json = {
        "id": executor.executor_id,
        "name": info.get("name", ""),
        "source": info.get("source", ""),
        "container": executor.container_id,
        "directory": executor.sandbox,
        "resources": resources.summary(executor.total_resources()),
        "role": executor.role,
    }
    if "labels" in info:
        result["labels"] = info["labels"].get("labels", [])
    if "type" in info:
        result["type"] = info["type"]
    result["tasks"] = [task.to_state_json() for task in executor.launched.values()]
    result["queued_tasks"] = [
        {
            name: value
            for name, value in task.to_state_json().items()
            if name not in _OMITTED_FOR_QUEUED_TASKS
        }
        for task in executor.queued.values()
    ]
    result["completed_tasks"] = [task.to_state_json() for task in executor.completed]
    return result


_OMITTED_FOR_QUEUED_TASKS = frozenset({"state", "statuses", "labels", "discovery"})


def statistics(executor: Executor) -> Json:
    """Return the container's CPU and memory usage, summed over its processes."""
    amount = executor.total_resources()
    ticks = os.sysconf("SC_CLK_TCK")
    user, system, memory = 0, 0, 0
    for pid in process_tree.container_pids({executor.process.pid}):
        try:
            with open(f"/proc/{pid}/stat", "rb") as file:
                fields = file.read().rpartition(b")")[2].split()
        except OSError:
            continue
        # These are utime, stime and rss in proc(5), indexed from after the command name.
        user += int(fields[11])
        system += int(fields[12])
        memory += int(fields[21]) * os.sysconf("SC_PAGE_SIZE")
    limit = int(amount.scalar("mem") * 2**20)
    return {
        "cpus_soft_limit": amount.scalar("cpus"),
        "cpus_system_time_secs": system / ticks,
        "cpus_user_time_secs": user / ticks,
        "mem_limit_bytes": limit,
        "mem_rss_bytes": memory,
        "mem_soft_limit_bytes": limit,
        "timestamp": time.time(),
    }
