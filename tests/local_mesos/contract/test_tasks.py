"""The embedded Mesos accepts and rejects the same unusual tasks as Apache Mesos."""

import re
from typing import Any

from tests.local_mesos.contract.changes import LEFT_OUT, Change, apply_change, describe_change
from tests.local_mesos.contract.side_by_side import AssertSame, Side
from tests.local_mesos.embedded.scheduler import (
    CAPABILITIES,
    RawScheduler,
    custom_task,
    executor_info,
    scalar,
)

Json = dict[str, Any]

NEGATIVE = {"nanoseconds": -1}
ALLOCATED = {"allocation_info": {"role": "other"}}

TASKS: list[Change] = [
    ("name", ""),
    *[("task_id.value", value) for value in ("", "a/b", "a\\b", ".", "..", "a\nb", "a b", "ü")],
    *[("task_id.value", "x" * length) for length in (255, 256)],
    ("agent_id.value", "no-such-id"),
    ("resources", LEFT_OUT),
    ("resources", []),
    ("resources", [scalar("cpus", 0)]),
    ("resources.0.scalar.value", "0.01"),
    ("resources.0.scalar.value", 0.01049),
    ("resources.0.scalar.value", 99),
    ("resources.1", scalar("cpus", 0.01)),
    ("resources.0", scalar("zork", 1)),
    ("resources.0", {**scalar("cpus", 0.01), "role": "*"}),
    ("resources.0", {**scalar("cpus", 0.01), "role": "etcd"}),
    ("resources.0", {**scalar("cpus", 0.01), **ALLOCATED}),
    ("executor", LEFT_OUT),
    ("command", {"value": "true"}),
    ("kill_policy", {}),
    ("kill_policy", {"grace_period": NEGATIVE}),
    ("max_completion_time", NEGATIVE),
    ("labels", {"labels": [{"key": "", "value": ""}, {"key": "a"}, {"key": "a"}]}),
    ("discovery", {"visibility": "EXTERNAL", "ports": {"ports": [{"number": -1}]}}),
    ("unknown", 1),
    *[("executor.executor_id.value", value) for value in ("", "a/b", "..", "x" * 256)],
    ("executor.framework_id", {"value": "no-such-id"}),
    ("executor.command", LEFT_OUT),
    ("executor.type", "DEFAULT"),
    ("executor.shutdown_grace_period", NEGATIVE),
    ("executor.shutdown_grace_period", {"nanoseconds": 2**63}),
    ("executor.command.environment.variables.0.value", LEFT_OUT),
    ("executor.command.environment.variables.0.type", "SECRET"),
    # The same executor ID with a different ExecutorInfo.  The first task's definition applies.
    ("executor.name", "another"),
    ("executor.command.value", "true"),
    ("executor.resources", []),
    ("executor.shutdown_grace_period", {"nanoseconds": 10**9}),
]


def test_each_task_of_one_accept_is_validated_as_on_mesos(assert_same_on_both: AssertSame) -> None:
    """Each task has one changed field, given as (path, value).

    The first is an ordinary task.  Apache and the embedded Mesos must send the same first status
    for each.  The valid tasks share one executor.
    """

    def scenario(side: Side) -> Json:
        with RawScheduler(side.master) as scheduler:
            offer = scheduler.wait_for_unused_offer()
            tasks = []
            for number, change in enumerate([("name", "right"), *TASKS]):
                task = custom_task(f"t{number}", offer, executor_info("e"), "TASK_RUNNING")
                task["resources"] = [scalar("cpus", 0.01), scalar("mem", 1)]
                tasks.append((describe_change(change), apply_change(task, change)))
            scheduler.accept(offer, *(task for _, task in tasks))
            return {name: first_status(scheduler, task) for name, task in tasks}

    assert_same_on_both(scenario)


def first_status(scheduler: RawScheduler, task: Json) -> Json:
    """Return a task's first status, without variable fields and with a shortened message."""
    status = scheduler.wait_for_task_status(task["task_id"]["value"])
    first_line = status.get("message", "").split("\n")[0]
    status["message"] = re.sub("Total resources .*", "Total resources", first_line)
    return {
        name: value
        for name, value in status.items()
        if name not in ("timestamp", "uuid", "container_status")
    }


BAD_RESOURCES: list[Json] = [
    scalar("cpus", -1),
    scalar("cpus", 0.0004),
    scalar("", 1),
    {"name": "cpus", "type": "SCALAR"},
    {"name": "cpus", "type": "RANGES", "scalar": {"value": 1}},
    {"name": "cpus", "type": "SET", "scalar": {"value": 1}},
    {**scalar("cpus", 1), "ranges": {}},
    *[
        {"name": "ports", "type": "RANGES", "ranges": {"range": ranges}}
        for ranges in (
            [{"begin": 1005, "end": 1001}],
            [{"begin": 1000, "end": 1005}, {"begin": 1003, "end": 1009}],
        )
    ],
    {**scalar("cpus", -1), **ALLOCATED},
]


def test_invalid_resources_fail_the_whole_launch_as_on_mesos(
    assert_same_on_both: AssertSame,
) -> None:
    """Each launch has a valid task, and one with a resource such as -1 CPUs or overlapping ports.

    Apache and the embedded Mesos must send the same first status for both tasks.
    """

    def scenario(side: Side) -> Json:
        results = {}
        with RawScheduler(side.master) as scheduler:
            for number, resource in enumerate(BAD_RESOURCES):
                offer = scheduler.wait_for_unused_offer()
                good = custom_task(f"good{number}", offer, executor_info("e"), "TASK_RUNNING")
                bad = {**good, "task_id": {"value": f"bad{number}"}, "resources": [resource]}
                scheduler.accept(offer, good, bad, refuse=0)
                results[str(resource)] = [first_status(scheduler, task) for task in (good, bad)]
        return results

    assert_same_on_both(scenario)


OFFERS: dict[str, list[str]] = {
    "none": [],
    "unknown": ["no-such-id"],
    "twice": ["mine", "mine"],
    "mine and unknown": ["mine", "no-such-id"],
    "unknown and mine": ["no-such-id", "mine"],
}


def test_an_accept_of_invalid_offers_drops_its_task_as_on_mesos(
    assert_same_on_both: AssertSame,
) -> None:
    """Each ACCEPT names no offer, an unknown offer, or the valid offer ("mine") twice.

    Apache and the embedded Mesos must send the same first status for the task.
    """

    def scenario(side: Side) -> Json:
        results = {}
        with RawScheduler(side.master) as scheduler:
            for name, ids in OFFERS.items():
                offer = scheduler.wait_for_unused_offer()
                offers = [
                    {"id": offer["id"] if offer_id == "mine" else {"value": offer_id}}
                    for offer_id in ids
                ]
                task = custom_task(name, offer, executor_info("e"))
                scheduler.accept(offers, task, refuse=0)
                results[name] = first_status(scheduler, task)
                scheduler.call("DECLINE", offer_ids=[offer["id"]], filters={"refuse_seconds": 0})
        return results

    assert_same_on_both(scenario)


def test_unknown_tasks_are_reported_as_on_mesos(assert_same_on_both: AssertSame) -> None:
    """RECONCILE and KILL are each sent with a known agent, an unknown agent and no agent."""

    def scenario(side: Side) -> Json:
        results = {}
        # The second framework has only MULTI_ROLE, so it is not PARTITION_AWARE.
        for capabilities in (CAPABILITIES, CAPABILITIES[:1]):
            capability_list = [{"type": name} for name in capabilities]
            with RawScheduler(side.master, capabilities=capability_list) as scheduler:
                agents = {
                    "none": {},
                    "its": {"agent_id": scheduler.wait_for_unused_offer()["agent_id"]},
                }
                agents["unknown"] = {"agent_id": {"value": "no-such-id"}}
                for name, agent in agents.items():
                    for call in ("RECONCILE", "KILL"):
                        task: Json = {"task_id": {"value": f"{call} {name}"}, **agent}
                        scheduler.call(call, **({"tasks": [task]} if call == "RECONCILE" else task))
                        results[f"{call} {name} {len(capability_list)}"] = first_status(
                            scheduler, task
                        )
        return results

    assert_same_on_both(scenario)
