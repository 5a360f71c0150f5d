"""A real executor process carries out the reseed orders that arrive through its agent."""

import hashlib
import threading
from collections.abc import Callable, Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd.progress import prove_progress
from etcdmesos.protocol.orders import (
    CheckLog,
    DescribeCopy,
    Hold,
    Order,
    Release,
    Seed,
    TakeSnapshot,
    Tool,
    encode,
)
from tests.executor.executor_process import TASK, ExecutorProcess, process_exited
from tests.support.quiet_server import QuietServer
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, binary, wait_until_idle
from tests.support.waiting import until

pytestmark = pytest.mark.real


@pytest.fixture(params=VERSIONS)
def daemon(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ExecutorProcess]:
    daemon = ExecutorProcess(tmp_path, str(request.param))
    yield daemon
    daemon.close()


@pytest.fixture
def tool(daemon: ExecutorProcess) -> Iterator[Tool]:
    """Serve the tool that restores snapshots, as a scheduler does."""
    name = "etcdctl" if daemon.version.startswith("3.4") else "etcdutl"
    path = binary(daemon.version, name)
    with QuietServer(
        ("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=str(path.parent))
    ) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.02,))
        thread.start()
        yield Tool(
            name=name,
            url=f"http://127.0.0.1:{server.server_address[1]}/{name}",
            sha256=hashlib.sha256(path.read_bytes()).hexdigest(),
        )
        server.shutdown()
        thread.join()


def serving_check(url: str) -> Callable[[], bool]:
    def is_serving() -> bool:
        try:
            return Gateway(url, REQUEST_TIMEOUT).status().is_serving_voter
        except GatewayError:
            return False

    return is_serving


def test_the_executor_starts_a_new_cluster_from_its_snapshot_and_can_undo_that(
    daemon: ExecutorProcess, tool: Tool
) -> None:
    """The test plays the scheduler of reseed 2: it takes a snapshot, stops etcd, and restores.

    Reseed 3 then says that generation 1 is still current (`in_force`), which undoes reseed 2,
    because no client has written to its seed.
    """
    pid = daemon.start_member()
    daemon.put("before")
    daemon.agent.message(encode(CheckLog(task_id=TASK, epoch=2)))
    # etcd up to 3.5 writes v2 requests to its log at each start.
    assert "a v2 API request" in daemon.agent.next_message(type="log_report")["obstacle"]
    old_cluster_id = Gateway(daemon.spec.client_url, REQUEST_TIMEOUT).status().cluster_id
    common: dict[str, Any] = {"task_id": TASK, "epoch": 2, "generation": 2}

    def send_order(order: Order, **wanted: Any) -> dict[str, Any]:
        daemon.agent.message(encode(order))
        report = daemon.agent.next_message(**wanted)
        while wanted.get("standing") == "unheld" and report["snapshot"] is None:
            report = daemon.agent.next_message(**wanted)
        return report

    wait_until_idle(daemon.spec.client_url)
    report = send_order(TakeSnapshot(**common), standing="unheld")
    snapshot = report["snapshot"]
    # The only write, "before", has revision 2.
    assert (report["type"], report["epoch"], snapshot["revision"]) == ("report", 2, 2)
    report = send_order(Hold(**common, in_force=1), standing="held")
    assert process_exited(pid)
    assert report["commit_index"] >= snapshot["applied_index"] > 0
    assert (daemon.sandbox / "HELD").read_text() == "held by epoch 2, generation 2\n"
    unhealthy = daemon.agent.next_update(state="TASK_RUNNING", healthy=False)
    assert unhealthy["message"] == "held by epoch 2, generation 2"
    bump = 1_000_000
    seed = Seed(
        **common,
        token="seed",
        tool=tool,
        snapshot_sha256=snapshot["sha256"],
        bump_revision=bump,
    )
    report = send_order(seed, standing="seeded")
    daemon.wait_until_serving()
    assert report["kept"] == ["reseed/2/snapshot.db", "aside/etcd-1-2"]
    until(serving_check(daemon.spec.client_url), "the seed serves")
    assert daemon.has("before")
    status = Gateway(daemon.spec.client_url, REQUEST_TIMEOUT).status()
    assert status.cluster_id != old_cluster_id
    assert status.revision >= snapshot["revision"] + bump
    # The scheduler's test write revokes a lease that does not exist, which changes no data.
    prove_progress(Gateway(daemon.spec.client_url, REQUEST_TIMEOUT))
    send_order(Hold(**{**common, "generation": 3}, in_force=1), standing="held")
    assert (daemon.sandbox / "aside/failed-2").is_dir()
    daemon.agent.kill(TASK)
    daemon.agent.next_update(state="TASK_KILLED")
    assert daemon.exit_status() == 0


def hold(daemon: ExecutorProcess, generation: int, in_force: int, **options: bool) -> None:
    order = Hold(task_id=TASK, epoch=2, generation=generation, in_force=in_force, **options)
    daemon.agent.message(encode(order))
    daemon.agent.next_message(generation=generation, standing="held")


def release(daemon: ExecutorProcess, generation: int, in_force: int) -> None:
    """Let the member run again, and wait until it serves."""
    daemon.agent.message(
        encode(Release(task_id=TASK, epoch=2, generation=generation, in_force=in_force))
    )
    daemon.agent.next_message(generation=generation, standing="unheld")
    until(serving_check(daemon.spec.client_url), "the member serves")


def reseed(daemon: ExecutorProcess, tool: Tool, generation: int, in_force: int) -> None:
    """Start a new cluster from the member's data, and wait until it serves."""
    common: dict[str, Any] = {"task_id": TASK, "epoch": 2, "generation": generation}
    wait_until_idle(daemon.spec.client_url)
    daemon.agent.message(encode(TakeSnapshot(**common)))
    while not (snapshot := daemon.agent.next_message(generation=generation)["snapshot"]):
        pass
    hold(daemon, generation, in_force)
    seed = Seed(**common, token=f"seed {generation}", tool=tool, snapshot_sha256=snapshot["sha256"])
    daemon.agent.message(encode(seed))
    daemon.agent.next_message(generation=generation, standing="seeded")
    until(serving_check(daemon.spec.client_url), "the seed serves")


def cluster_id(daemon: ExecutorProcess) -> str:
    return Gateway(daemon.spec.client_url, REQUEST_TIMEOUT).status().cluster_id


def test_a_seed_with_writes_outlasts_an_outdated_record_and_can_be_reseeded_in_turn(
    daemon: ExecutorProcess, tool: Tool
) -> None:
    """After reseed 2, every order says that generation 1 is still current."""
    daemon.start_member()
    first_id = cluster_id(daemon)
    reseed(daemon, tool, generation=2, in_force=1)
    second_id = cluster_id(daemon)
    daemon.put("acknowledged")
    hold(daemon, generation=3, in_force=1)
    release(daemon, generation=3, in_force=1)
    assert cluster_id(daemon) == second_id
    assert daemon.has("acknowledged")

    reseed(daemon, tool, generation=4, in_force=1)
    third_id = cluster_id(daemon)
    daemon.put("later")
    release(daemon, generation=5, in_force=1)
    daemon.agent.message(encode(DescribeCopy(task_id=TASK, epoch=2, with_seed_note=True)))
    report = daemon.agent.next_message(type="copy_report")
    assert report["cluster_id"] == third_id
    assert report["seed_note"]["replaced"].keys() == {first_id, second_id}
    until(serving_check(daemon.spec.client_url), "the seed still serves")
    assert daemon.has("acknowledged")
    assert daemon.has("later")
    assert "seed.json" not in (daemon.sandbox / "etcd.log").read_text()


def test_a_seed_with_writes_is_undone_if_the_operator_gives_them_up(
    daemon: ExecutorProcess, tool: Tool
) -> None:
    daemon.start_member()
    old_id = cluster_id(daemon)
    reseed(daemon, tool, generation=2, in_force=1)
    daemon.put("given up")
    hold(daemon, generation=3, in_force=1, gives_up_writes=True)
    release(daemon, generation=3, in_force=1)
    assert cluster_id(daemon) == old_id
    assert not daemon.has("given up")
    assert (daemon.sandbox / "aside/failed-2").is_dir()
