"""Tests of parsing the master's state, task list and role quotas."""

import json
import tracemalloc
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import pytest

from etcdmesos.mesos.master_state import (
    ListedTask,
    MasterState,
    QuotaParser,
    StateParser,
    TasksParser,
)
from etcdmesos.mesos.tasks import TaskState


def parse_state(state: Any, framework_name: str) -> MasterState:
    return parse_state_body([json.dumps(state).encode()], framework_name)


def parse_state_body(body: Iterable[bytes], framework_name: str) -> MasterState:
    parser = StateParser(framework_name)
    for data in body:
        parser.feed(data)
    return parser.result()


def parse_tasks(body: bytes) -> Mapping[str, tuple[ListedTask, ...]]:
    parser = TasksParser()
    parser.feed(body)
    return parser.result()


def task(task_id: str, state: str = "TASK_RUNNING", **changes: Any) -> dict[str, Any]:
    return {"id": task_id, "slave_id": "S0", "executor_id": task_id, "state": state, **changes}


def framework(name: str = "etcd-c", **changes: Any) -> dict[str, Any]:
    return {"id": f"id of {name}", "name": name, "active": True, "connected": True, **changes}


def test_agents_are_counted_as_registered_outstanding_or_unreachable() -> None:
    """An inactive agent counts as registered only if an operator has deactivated it.

    The outstanding agents are the recovered ones, which have not registered again yet.
    """
    drained = {"id": "S5", "active": False, "deactivated": True}
    disconnected = {"id": "S1", "active": False, "deactivated": False}
    state = parse_state(
        {
            "slaves": [{"id": "S0"}, disconnected, {"id": "S2", "active": True}, drained],
            "recovered_slaves": [{"id": "S3"}, {"id": "S4"}],
            "unreachable_slaves": 3,
            "frameworks": [],
        },
        "etcd-c",
    )
    assert state.registered_agents == {"S0", "S2", "S5"}
    assert (state.outstanding_agents, state.unreachable_agents) == (2, 3)


@pytest.mark.parametrize(
    ("agent", "role", "reason"),
    [
        ({"unreserved_resources": {"cpus": 4.0}}, "*", ""),
        ({"active": False, "deactivated": True}, "*", "deactivation"),
        ({"resources": {"cpus": 4.0, "gpus": 1.0}}, "*", "GPUs"),
        ({"resources": {"cpus": 4.0, "gpus": 0.0}}, "*", ""),
        ({"reserved_resources": {"db": {}, "a": {}}}, "*", "reservations for a, db"),
        ({"reserved_resources": {"db": {}}}, "db/etcd", ""),
        ({"reserved_resources": {"db": {}}}, "dbs", "reservations for db"),
        ({"reserved_resources": {"db": {}}, "unreserved_resources": {"cpus": 1.0}}, "*", ""),
    ],
)
def test_agents_that_the_master_never_offers_are_listed_with_the_reason(
    agent: dict[str, Any], role: str, reason: str
) -> None:
    """`role` is the framework's role, and a `reason` of "" means that the agent is offered.

    Reservations withhold an agent only if nothing is unreserved, and none is for `role` or a parent
    of it.
    """
    parser = StateParser("etcd-c", role)
    parser.feed(json.dumps({"slaves": [{"id": "S0", **agent}], "frameworks": []}).encode())
    assert parser.result().withheld == ({"S0": reason} if reason else {})


def test_the_remaining_quota_is_the_roles_limit_minus_its_consumption() -> None:
    """Mesos ignores the quotas of parent roles, so "db/etcd" has no limit, which gives {}."""
    quota = {"limit": {"cpus": 4.0, "mem": 900.0}, "consumed": {"cpus": 1.0, "disk": 9.0}}
    roles = [{"name": "db", "quota": quota}, {"name": "db/etcd", "quota": {"limit": {}}}]
    for role, remaining in {"db": {"cpus": 3.0, "mem": 900.0}, "db/etcd": {}, "new": {}}.items():
        parser = QuotaParser(role)
        parser.feed(json.dumps({"roles": [{"name": "*"}, *roles]}).encode())
        assert parser.result() == remaining


def test_frameworks_that_are_completed_or_have_another_name_are_ignored() -> None:
    """`framework()` is named "etcd-c" by default, and its ID is "id of" plus its name."""
    state = parse_state(
        {
            "slaves": [],
            "frameworks": [framework(), framework("marathon")],
            "completed_frameworks": [framework()],
        },
        "etcd-c",
    )
    assert [f.id for f in state.frameworks] == ["id of etcd-c"]


def test_a_frameworks_tasks_include_unreachable_but_not_completed_ones() -> None:
    own_framework = framework(
        tasks=[task("t-1")],
        unreachable_tasks=[task("t-2", "TASK_UNREACHABLE")],
        completed_tasks=[task("t-3", "TASK_FINISHED")],
    )
    state = parse_state({"slaves": [], "frameworks": [own_framework]}, "etcd-c")
    assert [(t.id, t.state) for t in state.frameworks[0].completed] == [("t-3", TaskState.FINISHED)]
    assert [(t.id, t.state) for t in state.frameworks[0].tasks] == [
        ("t-1", TaskState.RUNNING),
        ("t-2", TaskState.UNREACHABLE),
    ]


def test_a_repeated_task_label_keeps_its_first_value() -> None:
    """Labels may repeat; one without a value is empty."""
    labels = [{"key": "a", "value": "1"}, {"key": "a", "value": "2"}, {"key": "b"}]
    own_framework = framework(tasks=[task("t-1", labels=labels)])
    state = parse_state({"slaves": [], "frameworks": [own_framework]}, "etcd-c")
    assert state.frameworks[0].tasks[0].labels == {"a": "1", "b": ""}


@pytest.mark.parametrize(
    "data",
    [
        {},
        {"slaves": []},
        {"frameworks": []},
        {"slaves": 5, "frameworks": []},
        {"slaves": [], "frameworks": [framework(tasks=[task("t", "TASK_ODD")])]},
        {"slaves": [], "frameworks": [framework(id=None) | {"tasks": [{}]}]},
        [],
    ],
)
def test_a_malformed_state_is_rejected_not_read_as_empty(data: Any) -> None:
    with pytest.raises((KeyError, TypeError, ValueError)):
        parse_state(data, "etcd-c")


def test_other_frameworks_tasks_are_not_kept_in_memory() -> None:
    others = [task(f"t-{n}", labels=[{"key": "k", "value": "v" * 200}]) for n in range(100)]
    other_framework = json.dumps(framework("marathon", tasks=others)).encode()
    own_framework = json.dumps(framework(tasks=[task("etcd-1-1")], webui_url="http://h:1")).encode()

    def body() -> Iterator[bytes]:
        yield b'{"slaves":[],"frameworks":['
        for _ in range(100):
            yield other_framework
            yield b","
        yield own_framework
        yield b"]}"

    tracemalloc.start()
    try:
        state = parse_state_body(body(), "etcd-c")
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert [(f.webui_url, len(f.tasks)) for f in state.frameworks] == [("http://h:1", 1)]
    assert peak < 10 * len(other_framework), (
        f"{peak} bytes for a state of {100 * len(other_framework)}"
    )


def test_tasks_are_grouped_by_framework() -> None:
    """An old master ignores the framework filter of /tasks."""
    tasks = [task("a", framework_id="F1"), task("b", framework_id="F2")]
    by_framework = parse_tasks(json.dumps({"tasks": tasks}).encode())
    assert {name: [t.id for t in group] for name, group in by_framework.items()} == {
        "F1": ["a"],
        "F2": ["b"],
    }


@pytest.mark.parametrize("body", [b"{}", b'{"tasks":{}}', b'{"tasks":[7]}', b"[]", b"<html>", b""])
def test_a_malformed_task_list_is_rejected_not_read_as_empty(body: bytes) -> None:
    with pytest.raises((KeyError, TypeError, ValueError)):
        parse_tasks(body)


def test_a_removed_framework_is_unrelated_only_if_it_has_another_name() -> None:
    """`framework()` is named "etcd-c" by default, and its ID is "id of" plus its name."""
    completed = [framework(), framework("other")]
    state = parse_state(
        {"slaves": [], "frameworks": [], "completed_frameworks": completed}, "etcd-c"
    )
    assert state.unrelated_frameworks == {"id of other"}


@pytest.mark.parametrize(
    ("listed", "hides_tasks"),
    [
        ([framework("marathon", used_resources={"cpus": 0.3})], False),
        ([framework(used_resources={"cpus": 0.3}, tasks=[task("etcd-1-1")])], False),
        ([framework(used_resources={"cpus": 0.3})], True),
        ([framework("marathon", used_resources={"cpus": 0.1})], True),
    ],
)
def test_resources_in_use_reveal_hidden_frameworks_and_tasks(
    listed: list[dict[str, Any]], hides_tasks: bool
) -> None:
    agents = [{"id": f"S{n}", "used_resources": {"cpus": n / 10}} for n in (1, 2)]
    state = parse_state({"slaves": agents, "frameworks": listed}, "etcd-c")
    assert state.hides_tasks == hides_tasks
