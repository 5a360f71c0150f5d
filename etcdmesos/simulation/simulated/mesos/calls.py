"""Translates the scheduler's commands and events to and from the v1 API, as its adapter does."""

import base64
from collections.abc import Iterable, Sequence

from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.local_mesos.model.process import Json, JsonView
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.operations import OperationStatus, operation_reference
from etcdmesos.mesos.tasks import TaskStatus, task_info

NO_FILTER = {"refuse_seconds": 0.0}


def to_api_call(command: c.Command, framework_id: str) -> Json:
    """Return the v1 API call for a scheduler's command."""
    match command:
        case c.Launch(offer_ids=offer_ids, tasks=tasks):
            preparations = [operation.to_json() for operation in command.operations]
            infos = [task_info(task, framework_id) for task in tasks]
            launch = {"type": "LAUNCH", "launch": {"task_infos": infos}}
            filters = NO_FILTER if preparations else {}
            return _accept(offer_ids, [*preparations, launch], filters)
        case c.DestroyVolumes(offer_ids=offer_ids):
            return _accept(offer_ids, [each.to_json() for each in command.operations], NO_FILTER)
        case c.AcknowledgeOperation(status=result):
            reference = operation_reference(result.id, result.agent_id)
            return _call("ACKNOWLEDGE_OPERATION_STATUS", {**reference, "uuid": result.uuid})
        case c.ReconcileOperations(operations=operations):
            references = [operation_reference(*ids) for ids in operations]
            return _call("RECONCILE_OPERATIONS", {"operations": references})
        case c.Decline(offer_ids=offer_ids, refuse_seconds=seconds):
            filters = {"refuse_seconds": seconds}
            return _call("DECLINE", {"offer_ids": _ids(offer_ids), "filters": filters})
        case c.Acknowledge(status=status):
            return _call(
                "ACKNOWLEDGE", {**_task(status.task_id, status.agent_id), "uuid": status.uuid}
            )
        case c.Reconcile(tasks=tasks):
            return _call("RECONCILE", {"tasks": [_task(*ids) for ids in tasks]})
        case c.Kill(task_id=task_id, agent_id=agent_id, grace_seconds=seconds):
            policy = {"grace_period": {"nanoseconds": int(seconds * 1e9)}}
            return _call("KILL", {**_task(task_id, agent_id), "kill_policy": policy})
        case c.Shutdown(executor_id=executor_id, agent_id=agent_id):
            return _call("SHUTDOWN", _executor(executor_id, agent_id))
        case c.SendMessage(executor_id=executor_id, agent_id=agent_id, data=data):
            text = base64.b64encode(data).decode("ascii")
            return _call("MESSAGE", {**_executor(executor_id, agent_id), "data": text})
        case c.AcceptInverseOffers() | c.Suppress() | c.Revive() | c.Teardown():
            return {"type": _BODILESS_CALL_TYPES[type(command)]}
    raise AssertionError(command)


_BODILESS_CALL_TYPES: dict[type[c.Command], str] = {
    c.AcceptInverseOffers: "ACCEPT_INVERSE_OFFERS",
    c.Suppress: "SUPPRESS",
    c.Revive: "REVIVE",
    c.Teardown: "TEARDOWN",
}


def _call(kind: str, body: Json) -> Json:
    """Build a Mesos v1 scheduler call of the type `kind`, such as "DECLINE"."""
    return {"type": kind, kind.lower(): body}


def _accept(offer_ids: Iterable[str], operations: Sequence[Json], filters: Json) -> Json:
    return _call(
        "ACCEPT", {"offer_ids": _ids(offer_ids), "operations": operations, "filters": filters}
    )


def _ids(values: Iterable[str]) -> list[Json]:
    return [{"value": value} for value in values]


def _task(task_id: str, agent_id: str) -> Json:
    """Return the fields that identify a task in a v1 API call."""
    return {"task_id": {"value": task_id}, "agent_id": {"value": agent_id}}


def _executor(executor_id: str, agent_id: str) -> Json:
    """Return the fields that identify an executor in a v1 API call."""
    return {"executor_id": {"value": executor_id}, "agent_id": {"value": agent_id}}


def to_scheduler_event(event: JsonView) -> e.Event | None:
    """Return the scheduler's event for a v1 API event, or None if the adapter ignores it."""
    kind = event["type"]
    body = event.get(kind.lower(), {})
    match kind:
        case "SUBSCRIBED":
            master = f"{body['master_info']['hostname']}:5050"
            return e.Subscribed(framework_id=body["framework_id"]["value"], master=master)
        case "OFFERS":
            return e.OffersReceived(offers=tuple(map(Offer.from_json, body["offers"])))
        case "RESCIND":
            return e.OfferRescinded(offer_id=body["offer_id"]["value"])
        case "UPDATE":
            return e.TaskUpdated(status=TaskStatus.from_json(body["status"]))
        case "UPDATE_OPERATION_STATUS":
            return e.OperationUpdated(status=OperationStatus.from_json(body["status"]))
        case "MESSAGE":
            return e.ExecutorSaid(
                agent_id=body["agent_id"]["value"],
                executor_id=body["executor_id"]["value"],
                data=base64.b64decode(body["data"]),
            )
        case "FAILURE" if "executor_id" in body:
            return e.ExecutorLost(
                agent_id=body["agent_id"]["value"],
                executor_id=body["executor_id"]["value"],
                wait_status=body["status"],
            )
        case "FAILURE":
            return e.AgentLost(agent_id=body["agent_id"]["value"])
        case "ERROR":
            return e.FrameworkRefused(message=body["message"])
    return None
