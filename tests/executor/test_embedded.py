"""The executor inside another Python program, with a real etcd and a scripted agent."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest

from etcdmesos.daemons.executor import Executor, ExecutorConfig
from etcdmesos.errors import EtcdMesosError
from etcdmesos.executor.commands import Prepare
from etcdmesos.statemachine.step import CommandFailed
from etcdmesos.statemachine.threads import Functions
from tests.executor.executor_process import TASK, ExecutorProcess, process_exited
from tests.support.process_state import leaves_no_trace
from tests.support.real_etcd import binary
from tests.support.waiting import LIMIT

pytestmark = pytest.mark.real


@pytest.fixture
def host(tmp_path, monkeypatch):
    """A sandbox and its agent, whose variables are set in this process."""
    with closing(ExecutorProcess(tmp_path)) as host:
        monkeypatch.setenv("MESOS_AGENT_ENDPOINT", host.agent.endpoint)
        monkeypatch.setenv("MESOS_FRAMEWORK_ID", "f")
        monkeypatch.setenv("MESOS_EXECUTOR_ID", "e")
        monkeypatch.setenv("MESOS_DIRECTORY", str(tmp_path))
        monkeypatch.setenv("MESOS_SANDBOX", str(tmp_path))
        host.agent.start()
        yield host


def launch(host):
    host.agent.next_subscription()
    host.agent.launch(TASK, host.spec.to_json())


def test_etcd_outlives_the_thread_that_started_the_executor_and_stops_with_the_executor(host):
    """`host` is a sandbox with a scripted agent.  The executor runs inside the test's process."""
    config = ExecutorConfig(etcd_bin=str(binary(host.version)), tls=True)

    def start():
        running.enter_context(Executor(config))
        launch(host)
        return host.wait_until_serving()

    with leaves_no_trace():
        with ExitStack() as running:
            with ThreadPoolExecutor() as thread:
                pid = thread.submit(start).result()
            with pytest.raises(EtcdMesosError, match="the sandbox cannot be locked"):
                Executor(config).run()  # a second executor in the same sandbox
            host.put("key")  # etcd still serves, although the thread has exited
            assert not process_exited(pid)
        assert process_exited(pid)
        host.agent.next_update(state="TASK_KILLED")
        host.agent.cut()


def test_the_executor_uses_a_custom_etcd_adapter_and_reports_its_failure(host):
    def prepare(command):
        return CommandFailed(command=command, reason="the image is missing")

    with Executor(
        ExecutorConfig(), etcd=lambda post, _: Functions(post, {Prepare: prepare})
    ) as executor:
        launch(host)
        assert "the image is missing" in host.agent.next_update(state="TASK_FAILED")["message"]
        assert "the image is missing" in executor.wait(LIMIT)
