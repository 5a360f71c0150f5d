"""How executors come to life on an agent and how they end, and what is said of their tasks then."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from etcdmesos.local_mesos.model import tasks
from etcdmesos.local_mesos.model.messages import (
    ExitedExecutor,
    FrameworkToExecutor,
    KillTask,
    RunTask,
    ShutdownExecutor,
    ShutdownFramework,
    StatusUpdateAcknowledgement,
)
from etcdmesos.local_mesos.model.process import Json
from etcdmesos.local_mesos.model.resources import duration
from etcdmesos.local_mesos.model.tasks import AgentDisk, Ending, Executor, Machine, Task

if TYPE_CHECKING:
    from etcdmesos.local_mesos.model.agent import Agent

# Wait statuses of containers that never had a process of their own.
NEVER_STARTED = -1
_EXIT_1 = 1 << 8


class Executors:
    """All executors of one life of an agent."""

    def __init__(self, agent: Agent, disk: AgentDisk, machine: Machine) -> None:
        self._agent = agent
        self._disk = disk
        self._machine = machine

    # Beginning

    def run_task(self, said: RunTask) -> None:
        """A task from the master: to its executor, which is started if there is none."""
        framework_id = said.framework_info["id"]["value"]
        task = Task(framework_id, said.task, said.role)
        key = (framework_id, said.executor["executor_id"]["value"])
        executor = self._disk.executors.get(key)
        if executor is None or not executor.alive:
            executor = Executor(said.framework_info, said.executor, said.role, task)
            executor.queued[task.id] = task
            self._disk.executors[key] = executor
            problem = self._machine.prepare(executor)
            if problem:
                executor.ending = Ending(state="TASK_DROPPED", message=problem)
                self.exited(executor, NEVER_STARTED)
            else:
                self._machine.fetch(executor, partial(self._agent.do, self._fetched, executor))
        elif executor.phase == "terminating":
            ending = Ending(state="TASK_DROPPED", message="Executor terminating")
            self._say(executor, task, ending)
        else:
            executor.queued[task.id] = task
            self.deliver(executor)

    def _fetched(self, executor: Executor, complete: bool) -> None:
        if executor.phase != "registering":
            self.exited(executor, NEVER_STARTED)
        elif not complete:
            text = f"Failed to fetch all URIs for container '{executor.container_id}'"
            executor.ending = Ending(
                reason="REASON_CONTAINER_LAUNCH_FAILED",
                message=f"Failed to launch container: {text}: exited with status 1",
            )
            self.exited(executor, _EXIT_1)
        elif not self._machine.start(executor):
            self.exited(executor, _EXIT_1)
        else:
            timeout = self._agent.settings.registration_timeout
            self._agent.after(timeout, self._registration_timed_out, executor)

    def _registration_timed_out(self, executor: Executor) -> None:
        if executor.phase == "registering" and not self._agent.recovering:
            seconds = duration(self._agent.settings.registration_timeout)
            executor.ending = Ending(
                reason="REASON_EXECUTOR_REGISTRATION_TIMEOUT",
                message=f"Executor did not register within {seconds}",
            )
            self.destroy(executor)

    def deliver(self, executor: Executor) -> None:
        """Give the queued tasks to an executor that listens."""
        if executor.phase != "running" or executor.stream is None:
            return
        queued, executor.queued = executor.queued, {}
        for task in queued.values():
            executor.launched[task.id] = task
            if task is not executor.first:
                self._machine.mount(executor, task)
            executor.stream.send({"type": "LAUNCH", "launch": {"task": task.info}})

    def drop_unnamed(self, executor: Executor, named: set[str]) -> bool:
        """Drop the tasks that it was given, never spoke of, and does not know when it comes back.

        One that never spoke of any task is shut down; whether it is.
        """
        ending = Ending(
            state="TASK_DROPPED",
            reason="REASON_AGENT_RESTARTED",
            message="Task launched during agent restart",
        )
        launched = executor.launched.values()
        unknown = [t for t in launched if t.state == "TASK_STAGING" and t.id not in named]
        for task in unknown:
            self._say(executor, task, ending)
        useless = bool(unknown) and executor.idle and not executor.seen
        if useless:
            self.shut_down(executor)
        return useless

    # Recovering

    def recover(self) -> bool:
        """Take up what the disk knows; whether there are executors to wait for."""
        waiting = False
        for executor in list(self._disk.executors.values()):
            if not executor.alive:
                continue
            if not executor.framework_info.get("checkpoint"):
                # Nobody wrote down that it was there.
                executor.silent = True
                self.destroy(executor)
            elif self._machine.runs(executor):
                waiting = True
            else:
                # The container ended unseen, or never began.  No FAILURE comes then.
                self._end(executor)
        return waiting

    def give_up_returning(self, executor: Executor) -> None:
        """It did not subscribe again after the daemon's restart."""
        seconds = duration(self._agent.settings.reregistration_timeout)
        executor.ending = Ending(
            state="TASK_GONE",
            reason="REASON_EXECUTOR_REREGISTRATION_TIMEOUT",
            message=f"Executor did not reregister within {seconds}",
        )
        self.destroy(executor)

    # Ending

    def kill_task(self, said: KillTask) -> None:
        """KILL: to the executor, or at once if it never heard of the task.  Nothing enforces it."""
        for executor in list(self._disk.executors.values()):
            if executor.framework_id != said.framework_id or not executor.alive:
                continue
            if said.task_id in executor.queued:
                ending = Ending(
                    state="TASK_KILLED",
                    reason="REASON_TASK_KILLED_DURING_LAUNCH",
                    message="Killed before delivery to the executor",
                )
                self._say(executor, executor.queued.pop(said.task_id), ending)
                if executor.idle and executor.phase == "registering":
                    self.destroy(executor)
            elif said.task_id in executor.launched and executor.stream is not None:
                kill: Json = {"task_id": {"value": said.task_id}}
                if said.kill_policy:
                    kill["kill_policy"] = said.kill_policy
                executor.stream.send({"type": "KILL", "kill": kill})

    def drain(self) -> None:
        """DRAIN_AGENT: KILL of every task, without a kill policy."""
        for executor in list(self._disk.executors.values()):
            for task_id in [*executor.queued, *executor.launched]:
                self.kill_task(KillTask(executor.framework_id, task_id))

    def shut_down(self, executor: Executor) -> None:
        """SHUTDOWN; after the grace period the whole container is killed."""
        if executor.phase in ("terminating", "terminated"):
            return
        executor.phase = "terminating"
        if executor.stream is not None:
            executor.stream.send({"type": "SHUTDOWN"})
        grace = executor.grace_seconds(self._agent.settings.shutdown_grace)
        self._agent.after(grace, self._grace_over, executor)

    def _grace_over(self, executor: Executor) -> None:
        if executor.phase == "terminating":
            self.destroy(executor)

    def shutdown_executor(self, said: ShutdownExecutor) -> None:
        """SHUTDOWN from the scheduler."""
        executor = self._disk.executors.get((said.framework_id, said.executor_id))
        if executor is not None:
            self.shut_down(executor)

    def shutdown_framework(self, said: ShutdownFramework) -> None:
        """The framework is gone: its executors end, nobody is told of its tasks."""
        self._agent.updates.drop_framework(said.framework_id)
        for executor in list(self._disk.executors.values()):
            if executor.framework_id == said.framework_id:
                executor.silent = True
                if executor.alive:
                    self.shut_down(executor)
                else:
                    self._settle(executor)

    def destroy(self, executor: Executor) -> None:
        """SIGKILL of everything in the container."""
        if executor.alive:
            executor.phase = "terminating"
            self._machine.kill(executor)

    def exited(self, executor: Executor, wait_status: int) -> None:
        """Its first process ended: tell the master, then what became of its tasks."""
        if not executor.alive:
            return
        if not executor.command:
            self._agent.tell(ExitedExecutor(*executor.key, wait_status))
        self._end(executor)

    def _end(self, executor: Executor) -> None:
        executor.phase = "terminated"
        if executor.stream is not None:
            executor.stream.close()
        executor.stream = None
        if not executor.silent:
            living = [task for task in executor.launched.values() if not task.terminal]
            queued, executor.queued = executor.queued, {}
            for task in (*living, *queued.values()):
                self._say(executor, task, executor.ending)
        self._settle(executor)

    def _say(self, executor: Executor, task: Task, ending: Ending) -> None:
        status = tasks.status(
            task.id,
            tasks.legible(ending.state, executor.framework_info),
            message=ending.message,
            source="SOURCE_AGENT",
            reason=ending.reason,
            agent_id=self._disk.agent_id,
            executor_id=executor.executor_id,
            timestamp=self._agent.clock.now,
            uuid=self._machine.new_uuid(),
        )
        task.state = status["state"]
        task.record(status)
        executor.launched.setdefault(task.id, task)
        self._agent.updates.add(executor.framework_id, status)

    def acknowledged(self, said: StatusUpdateAcknowledgement) -> None:
        """The scheduler's acknowledgement of an update."""
        status = self._agent.updates.acknowledge(said.framework_id, said.task_id, said.uuid)
        if status is None or not tasks.terminal(status["state"]):
            return
        for executor in list(self._disk.executors.values()):
            if executor.framework_id == said.framework_id and said.task_id in executor.launched:
                executor.completed.append(executor.launched.pop(said.task_id))
                self._settle(executor)

    def _settle(self, executor: Executor) -> None:
        """Forget an executor that is over and owes no update; its sandbox stays."""
        if executor.alive or (executor.launched and not executor.silent):
            return
        if self._disk.executors.get(executor.key) is executor:
            del self._disk.executors[executor.key]
            executor.completed.extend(executor.launched.values())
            executor.launched.clear()
            self._disk.ended.append(executor)

    # Messages

    def message(self, said: FrameworkToExecutor) -> None:
        """MESSAGE from the scheduler."""
        executor = self._disk.executors.get((said.framework_id, said.executor_id))
        if executor is not None and executor.stream is not None:
            executor.stream.send({"type": "MESSAGE", "message": {"data": said.data}})
