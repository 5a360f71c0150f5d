"""The master's handling of ACCEPT and of its operations, which can use only offered resources.

An invalid operation does not fail its ACCEPT.  Mesos continues with the next operation, and reports
the error only if the operation has an ID.  Otherwise the failure shows in later offers, or when a
task is launched on the missing resources.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from etcdmesos.local_mesos.calls import id_value
from etcdmesos.local_mesos.model import messages, resources, tasks, validation
from etcdmesos.local_mesos.model.offers import Allocator
from etcdmesos.local_mesos.model.process import Daemon, Json, JsonView
from etcdmesos.local_mesos.model.records import AgentRecord, Framework, MasterRecords
from etcdmesos.local_mesos.model.resources import UNRESERVED_ROLE, Resources
from etcdmesos.local_mesos.model.tasks import Key, Task

RESOURCE_FIELD_BY_OPERATION = {
    "RESERVE": "resources",
    "UNRESERVE": "resources",
    "CREATE": "volumes",
    "DESTROY": "volumes",
}
"""The supported operations on resources, and the field in which each lists its resources."""
ORPHAN_SECONDS = 600.0
"""How long after an agent's reregistration the results of its operations wait for a framework."""


@dataclass(frozen=True)
class Conversion:
    """The effect of an operation: it converts the resources `before` into `after`."""

    before: Resources
    after: Resources

    def apply_to(self, amount: Resources) -> Resources:
        """Return `amount` with `before` replaced by `after`."""
        return amount - self.before + self.after


def conversion_for(operation: JsonView, role: str) -> Conversion:
    """Return the resources before and after a RESERVE, UNRESERVE, CREATE or DESTROY operation.

    Raises ValueError if it is invalid for a framework in `role`.
    """
    kind = operation["type"]
    items: Sequence[JsonView] = operation.get(kind.lower(), {}).get(
        RESOURCE_FIELD_BY_OPERATION[kind], ()
    )
    if not items:
        raise ValueError("No resources specified")
    for item in items:
        _check_resource(item, role, of_volumes=kind in ("CREATE", "DESTROY"))
    listed = resources.parse(items)
    if kind in ("RESERVE", "UNRESERVE"):
        stripped = resources.parse(map(_unreserved, items))
    else:
        stripped = resources.parse(map(_without_volume, items))
    creates = kind in ("RESERVE", "CREATE")
    return Conversion(stripped, listed) if creates else Conversion(listed, stripped)


def check_conversion(change: Conversion, offered: Resources, agent_total: Resources) -> None:
    """Raise ValueError if an operation's `change` exceeds the offer or reuses a persistence ID."""
    if not offered.contains(change.before):
        raise ValueError("Invalid operation: the resources are not contained in what was offered")
    if (change.after.volume_ids() - change.before.volume_ids()) & agent_total.volume_ids():
        raise ValueError("Persistence ID is already used")


def _check_resource(item: JsonView, role: str, *, of_volumes: bool) -> None:
    """Raise ValueError unless the resource is reserved for `role`.

    It must be a persistent volume if `of_volumes` is set.  Otherwise it must not be one, and its
    reservation must be dynamic.
    """
    qualifiers = resources.tags_of(item)
    if role == UNRESERVED_ROLE or qualifiers.get("role") != role:
        raise ValueError(f"A reserve operation was attempted with a resource not of role '{role}'")
    if "reservation" not in qualifiers and not of_volumes:
        raise ValueError("Resource is not dynamically reserved")
    if ("persistence" in qualifiers.get("disk", {})) != of_volumes:
        raise ValueError(
            "'persistence' is not set in DiskInfo"
            if of_volumes
            else "A persistent volume cannot be reserved or unreserved"
        )


def _unreserved(item: JsonView) -> Json:
    reservation = ("role", "reservation", "reservations")
    return {name: value for name, value in item.items() if name not in reservation}


def _without_volume(item: JsonView) -> Json:
    """Return a volume's JSON resource as plain disk, keeping only the disk's `source`."""
    disk = {name: value for name, value in item["disk"].items() if name == "source"}
    rest = {name: value for name, value in item.items() if name != "disk"}
    return {**rest, "disk": disk} if disk else rest


PublishOperatorEvent = Callable[[str, Json], None]


class CallHandler:
    """The base of the classes that handle some of one master's calls."""

    def __init__(
        self,
        daemon: Daemon,
        records: MasterRecords,
        allocator: Allocator,
        publish: PublishOperatorEvent,
    ) -> None:
        """Create the handler.  `publish` sends an event to the operator API's subscribers."""
        self._daemon = daemon
        self._clock = daemon.clock
        self._records = records
        self._allocator = allocator
        self._publish = publish


class AcceptHandler(CallHandler):
    """Handles the ACCEPT calls of one master."""

    def accept(self, framework: Framework, accept: JsonView) -> None:
        """Apply the call's operations to its offers, then release and filter unused resources."""
        offer_ids = [offer_id["value"] for offer_id in accept.get("offer_ids", ())]
        operations = accept.get("operations", ())
        outstanding = {
            offer.id: offer for offer in self._records.offers_of(framework_id=framework.id)
        }
        error = validation.offers_error(
            offer_ids, {offer_id: offer.agent_id for offer_id, offer in outstanding.items()}
        )
        accepted = [offer for offer in outstanding.values() if offer.id in offer_ids]
        for offer in accepted:
            self._allocator.remove_offer(offer, rescind=False)
        if error is not None or not accepted:
            problem = f"with invalid offers: {error or 'No offers specified'}"
            for operation in operations:
                if operation.get("type") in RESOURCE_FIELD_BY_OPERATION:
                    _reject_operation(framework, operation, f"Operation attempted {problem}")
            self._reject_tasks(
                framework,
                _tasks_to_launch(operations),
                "TASK_DROPPED",
                f"Task launched {problem}",
                "REASON_INVALID_OFFERS",
            )
            return
        remaining = resources.total(offer.resources for offer in accepted)
        first_offer = accepted[0]
        agent = self._records.agents[first_offer.agent_id]
        for operation in operations:
            kind = operation.get("type")
            if kind in RESOURCE_FIELD_BY_OPERATION:
                key = (framework.id, operation["id"]["value"]) if "id" in operation else None
                try:
                    remaining = self.apply(agent, operation, remaining, first_offer.role, key)
                except ValueError as invalid:
                    _reject_operation(framework, operation, str(invalid))
            elif kind == "LAUNCH":
                remaining = self._launch(framework, agent, operation, remaining, first_offer.role)
            elif kind == "LAUNCH_GROUP":
                group = operation.get("launch_group", {}).get("task_group", {}).get("tasks", [])
                text = "The embedded Mesos does not launch task groups"
                self._reject_tasks(
                    framework, group, "TASK_ERROR", text, "REASON_TASK_GROUP_INVALID"
                )
        # All offers come from one agent, so one filter covers their unused resources.
        self._allocator.add_filter(framework, first_offer, remaining, accept.get("filters", {}))

    # Operations on resources

    def apply(
        self,
        agent: AgentRecord,
        operation: JsonView,
        offered: Resources,
        role: str,
        key: Key | None,
    ) -> Resources:
        """Apply an operation to the master's books at once, and send it to the agent.

        Returns the converted `offered` resources.  `key` identifies an operation that has an ID.
        Raises ValueError if the operation is invalid.
        """
        change = conversion_for(operation, role)
        check_conversion(change, offered, agent.total)
        if not agent.total.contains(change.before):
            lacking = f"{resources.summary(change.before)} of {agent.hostname}"
            self._daemon.abort(f"the master's books lack what an operation converts: {lacking}")
            return offered
        for offer in self._records.offers_of(agent_id=agent.id):
            offer.shares_ports |= (offer.resources - change.after).ranges != offer.resources.ranges
        agent.total = change.apply_to(agent.total)
        agent.cached_available = None
        if key is not None:
            agent.operations[key] = tasks.operation_status(key[1], "OPERATION_PENDING", agent.id)
        agent.stream.send(messages.ApplyOperation(change.before, change.after, key))
        return change.apply_to(offered)

    # Tasks

    def _launch(
        self,
        framework: Framework,
        agent: AgentRecord,
        operation: JsonView,
        remaining: Resources,
        role: str,
    ) -> Resources:
        """Launch the tasks of a LAUNCH operation, and return the offered resources that remain."""
        infos = operation.get("launch", {}).get("task_infos", [])
        error = resources.validation_error(infos)
        if error is not None:
            self._reject_tasks(framework, infos, "TASK_ERROR", error, "REASON_TASK_INVALID")
            return remaining
        for info in infos:
            remaining = self._launch_task(framework, agent, info, remaining, role)
        return remaining

    def _reject_tasks(
        self, framework: Framework, infos: Iterable[JsonView], state: str, text: str, reason: str
    ) -> None:
        for info in infos:
            status = tasks.status(
                info["task_id"]["value"],
                tasks.state_for_framework(state, framework.info),
                message=text,
                reason=reason,
                agent_id=info["agent_id"]["value"],
                timestamp=self._clock.now,
            )
            framework.send("UPDATE", {"status": status})

    def _launch_task(
        self,
        framework: Framework,
        agent: AgentRecord,
        requested: Json,
        remaining: Resources,
        role: str,
    ) -> Resources:
        """Launch or reject one task, and return the offered resources that remain."""
        info = validation.normalized_task(requested, framework.id, role)
        executor_info = info.get("executor", {})
        executor_id = executor_info.get("executor_id", {}).get("value", "")
        existing, _ = agent.executors.get((framework.id, executor_id), (None, ""))
        error = validation.task_error(
            info,
            framework_id=framework.id,
            agent_id=agent.id,
            id_in_use=self._records.find_task(framework.id, info["task_id"]["value"]) is not None,
            existing_executor=existing,
            available=remaining,
            role=role,
        )
        if error is not None:
            self._reject_tasks(framework, [requested], "TASK_ERROR", error, "REASON_TASK_INVALID")
            return remaining
        registry = self._records.registry
        # An injected fault: act as if the ACLs forbade this launch.
        if registry.launches_to_refuse:
            registry.launches_to_refuse -= 1
            text = f"Not authorized to launch as user '{framework.info['user']}'"
            self._reject_tasks(
                framework, [requested], "TASK_ERROR", text, "REASON_TASK_UNAUTHORIZED"
            )
            return remaining
        task = Task(framework.id, info, role)
        agent.tasks[framework.id, task.id] = task
        agent.cached_available = None
        if executor_info:
            agent.executors.setdefault((framework.id, executor_id), (executor_info, role))
        self._publish("TASK_ADDED", {"task": task.to_operator_json()})
        agent.stream.send(
            messages.RunTask(
                framework.info, info, executor_info or _command_executor_info(task), role
            )
        )
        consumed = task.amount
        if not existing:  # a new executor takes its resources from the offer too
            consumed = consumed + resources.parse(executor_info.get("resources", ()))
        return remaining - consumed


class OperationCalls(CallHandler):
    """Handles the calls and messages about the results of operations that have an ID."""

    def on_agent_update(self, agent: AgentRecord, update: messages.UpdateSlave) -> None:
        """Add the operations that only the agent knows, for example after a master failover."""
        agent.operations = update.operations | agent.operations

    def on_status(self, agent: AgentRecord, update: messages.UpdateOperationStatus) -> None:
        """Record and forward a result.  The master acknowledges those of a removed framework."""
        status = update.status
        key = (update.framework_id, status["operation_id"]["value"])
        if "uuid" not in status:  # the agent never received the operation, and says so only once
            if agent.operations.pop(key, None) is None:
                return
        elif key in agent.operations:
            agent.operations[key] = status
        waited = self._clock.now - (agent.reregistered_time or 0.0)
        if framework := self._records.frameworks.get(update.framework_id):
            framework.report_operation(status)
        elif update.framework_id in self._records.completed_frameworks or waited >= ORPHAN_SECONDS:
            self._complete(agent, key, status.get("uuid", {}))

    def acknowledge(self, framework: Framework, body: JsonView) -> None:
        """Handle ACKNOWLEDGE_OPERATION_STATUS.  It is lost if the agent is not connected."""
        agent = self._records.agents.get(body["agent_id"]["value"])
        key = (framework.id, body["operation_id"]["value"])
        if agent is not None and agent.connected:
            self._complete(agent, key, {"value": body["uuid"]})

    def _complete(self, agent: AgentRecord, key: Key, uuid: Json) -> None:
        if agent.operations.get(key, {}).get("uuid") == uuid:
            del agent.operations[key]
            agent.stream.send(messages.AcknowledgeOperationStatus(key, uuid))

    def reconcile(self, framework: Framework, body: JsonView) -> None:
        """Handle RECONCILE_OPERATIONS for the listed operations, or for all if none is listed."""
        known = {
            name: {field: value for field, value in status.items() if field != "uuid"}
            for agent in self._records.agents.values()
            for (owner, name), status in agent.operations.items()
            if owner == framework.id
        }
        for entry in body.get("operations") or known.values():
            name, agent_id = entry["operation_id"]["value"], id_value(entry.get("agent_id"))
            unknown = tasks.operation_status(name, self._unknown_state(agent_id), agent_id)
            framework.report_operation(known.get(name, unknown))

    def _unknown_state(self, agent_id: str) -> str:
        """Return the state of an operation that the master does not know, by that of its agent."""
        if agent_id in self._records.recovered:
            return "OPERATION_RECOVERING"
        if agent_id in self._records.registry.unreachable:
            return "OPERATION_UNREACHABLE"
        is_gone = agent_id in self._records.registry.gone
        return "OPERATION_GONE_BY_OPERATOR" if is_gone else "OPERATION_UNKNOWN"


def _reject_operation(framework: Framework, operation: JsonView, text: str) -> None:
    if "id" in operation:
        name = operation["id"]["value"]
        framework.report_operation(tasks.operation_status(name, "OPERATION_ERROR", text=text))


def _tasks_to_launch(operations: Iterable[JsonView]) -> list[Json]:
    """Return the TaskInfos of all LAUNCH operations."""
    return [
        info
        for operation in operations
        if operation.get("type") == "LAUNCH"
        for info in operation.get("launch", {}).get("task_infos", [])
    ]


def _command_executor_info(task: Task) -> Json:
    """Return the ExecutorInfo that Mesos generates for a command task."""
    return {
        "executor_id": {"value": task.id},
        "framework_id": {"value": task.framework_id},
        "command": task.info["command"],
        "name": f"Command Executor (Task: {task.id}) (Command: sh -c '...')",
        "source": task.id,
    }
