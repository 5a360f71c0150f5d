"""The life cycle of executors on an agent, and the status updates that the agent generates."""

from functools import partial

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
from etcdmesos.local_mesos.model.resources import format_duration
from etcdmesos.local_mesos.model.tasks import AgentDisk, Executor, Machine, Task, Termination
lazy from etcdmesos.local_mesos.model.agent import Agent

# Wait statuses of containers that never had a process of their own.
NEVER_STARTED = -1
_EXIT_1 = 1 << 8


class Executors:
    """Manages the executors for one run of an agent."""

    def __init__(self, agent: Agent, disk: AgentDisk, machine: Machine) -> None:
        """`disk` holds the executors' checkpointed state, and `machine` runs their processes."""
        self._agent = agent
        self._disk = disk
        self._machine = machine

    # Launching

    def run_task(self, message: RunTask) -> None:
        """Pass a task to its executor, and launch the executor if it does not exist yet."""
        framework_id = message.framework_info["id"]["value"]
        task = Task(framework_id, message.task, message.role)
        key = (framework_id, message.executor["executor_id"]["value"])
        executor = self._disk.executors.get(key)
        if executor is None or not executor.alive:
            executor = Executor(message.framework_info, message.executor, message.role, task)
            executor.queued[task.id] = task
            self._disk.executors[key] = executor
            problem = self._machine.prepare(executor)
            if not self._disk.total.contains(task.amount - task.amount.unreserved):
                problem = "The checkpointed resources being used by the task are unknown"
            if problem:
                executor.termination = Termination(state="TASK_DROPPED", message=problem)
                self.on_exit(executor, NEVER_STARTED)
            else:
                self._machine.fetch(
                    executor, partial(self._agent.dispatch, self._on_fetched, executor)
                )
        elif executor.phase == "terminating":
            termination = Termination(state="TASK_DROPPED", message="Executor terminating")
            self._send_terminal_update(executor, task, termination)
        else:
            executor.queued[task.id] = task
            self.deliver_queued_tasks(executor)

    def _on_fetched(self, executor: Executor, succeeded: bool) -> None:
        """Start the executor's process, unless the fetch failed or it was killed meanwhile."""
        if executor.phase != "registering":
            self.on_exit(executor, NEVER_STARTED)
        elif not succeeded:
            text = f"Failed to fetch all URIs for container '{executor.container_id}'"
            executor.termination = Termination(
                reason="REASON_CONTAINER_LAUNCH_FAILED",
                message=f"Failed to launch container: {text}: exited with status 1",
            )
            self.on_exit(executor, _EXIT_1)
        elif not self._machine.start(executor):
            self.on_exit(executor, _EXIT_1)
        else:
            timeout = self._agent.settings.registration_timeout
            self._agent.dispatch_after(timeout, self._registration_timed_out, executor)

    def _registration_timed_out(self, executor: Executor) -> None:
        if executor.phase == "registering" and not self._agent.recovering:
            seconds = format_duration(self._agent.settings.registration_timeout)
            executor.termination = Termination(
                reason="REASON_EXECUTOR_REGISTRATION_TIMEOUT",
                message=f"Executor did not register within {seconds}",
            )
            self.destroy(executor)

    def deliver_queued_tasks(self, executor: Executor) -> None:
        """Send the queued tasks to the executor, if it is subscribed."""
        if executor.phase != "running" or executor.stream is None:
            return
        queued, executor.queued = executor.queued, {}
        for task in queued.values():
            executor.launched[task.id] = task
            if task is not executor.first_task:
                self._machine.mount(executor, task)
            executor.stream.send({"type": "LAUNCH", "launch": {"task": task.info}})

    def drop_undelivered_tasks(self, executor: Executor, known_task_ids: set[str]) -> bool:
        """Drop the staging tasks that a resubscribing executor does not know.

        If that leaves the executor idle and it never sent an update, shut it down and return True.
        """
        termination = Termination(
            state="TASK_DROPPED",
            reason="REASON_AGENT_RESTARTED",
            message="Task launched during agent restart",
        )
        launched = executor.launched.values()
        unknown = [t for t in launched if t.state == "TASK_STAGING" and t.id not in known_task_ids]
        for task in unknown:
            self._send_terminal_update(executor, task, termination)
        must_shut_down = bool(unknown) and executor.idle and not executor.seen_update_uuids
        if must_shut_down:
            self.shut_down(executor)
        return must_shut_down

    # Recovering

    def recover(self) -> bool:
        """Recover the checkpointed executors.  Return whether any must subscribe again."""
        any_running = False
        for executor in list(self._disk.executors.values()):
            if not executor.alive:
                continue
            if not executor.framework_info.get("checkpoint"):
                # Without checkpointing, a restarted agent has no record of the executor.
                executor.updates_suppressed = True
                self.destroy(executor)
            elif self._machine.runs(executor):
                any_running = True
            else:
                # The container exited while the agent was down, or never started.  The scheduler
                # gets no FAILURE event in this case.
                self._mark_terminated(executor)
        return any_running

    def on_reregistration_timeout(self, executor: Executor) -> None:
        """Destroy an executor that did not subscribe again after the agent's restart."""
        seconds = format_duration(self._agent.settings.reregistration_timeout)
        executor.termination = Termination(
            state="TASK_GONE",
            reason="REASON_EXECUTOR_REREGISTRATION_TIMEOUT",
            message=f"Executor did not reregister within {seconds}",
        )
        self.destroy(executor)

    # Terminating

    def kill_task(self, message: KillTask) -> None:
        """Send KILL to the task's executor, or report TASK_KILLED if the task is still queued.

        The agent does not enforce the kill.
        """
        for executor in list(self._disk.executors.values()):
            if executor.framework_id != message.framework_id or not executor.alive:
                continue
            if message.task_id in executor.queued:
                self._kill_queued_task(executor, message.task_id)
            elif message.task_id in executor.launched and executor.stream is not None:
                kill: Json = {"task_id": {"value": message.task_id}}
                if message.kill_policy:
                    kill["kill_policy"] = message.kill_policy
                executor.stream.send({"type": "KILL", "kill": kill})

    def _kill_queued_task(self, executor: Executor, task_id: str) -> None:
        """Report an undelivered task as killed.  Destroy an unregistered executor that is idle."""
        termination = Termination(
            state="TASK_KILLED",
            reason="REASON_TASK_KILLED_DURING_LAUNCH",
            message="Killed before delivery to the executor",
        )
        self._send_terminal_update(executor, executor.queued.pop(task_id), termination)
        if executor.idle and executor.phase == "registering":
            self.destroy(executor)

    def drain(self) -> None:
        """Handle DRAIN_AGENT: kill every task, without a kill policy."""
        for executor in list(self._disk.executors.values()):
            for task_id in [*executor.queued, *executor.launched]:
                self.kill_task(KillTask(executor.framework_id, task_id))

    def shut_down(self, executor: Executor) -> None:
        """Send SHUTDOWN to the executor, and destroy its container after the grace period."""
        if executor.phase in ("terminating", "terminated"):
            return
        executor.phase = "terminating"
        if executor.stream is not None:
            executor.stream.send({"type": "SHUTDOWN"})
        grace = executor.grace_seconds(self._agent.settings.shutdown_grace)
        self._agent.dispatch_after(grace, self._on_grace_period_expired, executor)

    def _on_grace_period_expired(self, executor: Executor) -> None:
        if executor.phase == "terminating":
            self.destroy(executor)

    def shutdown_executor(self, message: ShutdownExecutor) -> None:
        """Handle a scheduler's SHUTDOWN call."""
        executor = self._disk.executors.get((message.framework_id, message.executor_id))
        if executor is not None:
            self.shut_down(executor)

    def shutdown_framework(self, message: ShutdownFramework) -> None:
        """Shut down a removed framework's executors, without reporting their tasks."""
        self._agent.updates.drop_framework(message.framework_id)
        for executor in list(self._disk.executors.values()):
            if executor.framework_id == message.framework_id:
                executor.updates_suppressed = True
                if executor.alive:
                    self.shut_down(executor)
                else:
                    self._complete_if_done(executor)

    def destroy(self, executor: Executor) -> None:
        """Send SIGKILL to every process in the executor's container."""
        if executor.alive:
            executor.phase = "terminating"
            self._machine.kill(executor)

    def on_exit(self, executor: Executor, wait_status: int) -> None:
        """Report the executor's exit to the master, and then the end of its tasks."""
        if not executor.alive:
            return
        if not executor.is_command_executor:
            self._agent.send_to_master(ExitedExecutor(*executor.key, wait_status))
        self._mark_terminated(executor)

    def _mark_terminated(self, executor: Executor) -> None:
        """Close the dead executor's stream, and report its unfinished tasks unless suppressed."""
        executor.phase = "terminated"
        if executor.stream is not None:
            executor.stream.close()
        executor.stream = None
        if not executor.updates_suppressed:
            active = [task for task in executor.launched.values() if not task.terminal]
            queued, executor.queued = executor.queued, {}
            for task in (*active, *queued.values()):
                self._send_terminal_update(executor, task, executor.termination)
        self._complete_if_done(executor)

    def _send_terminal_update(
        self, executor: Executor, task: Task, termination: Termination
    ) -> None:
        status = tasks.status(
            task.id,
            tasks.state_for_framework(termination.state, executor.framework_info),
            message=termination.message,
            source="SOURCE_AGENT",
            reason=termination.reason,
            agent_id=self._disk.agent_id,
            executor_id=executor.executor_id,
            timestamp=self._agent.clock.now,
            uuid=self._machine.new_uuid(),
        )
        task.state = status["state"]
        task.record_status(status)
        executor.launched.setdefault(task.id, task)
        self._agent.updates.add(executor.framework_id, status)

    def on_acknowledgement(self, message: StatusUpdateAcknowledgement) -> None:
        """Handle a scheduler's acknowledgement, and complete the task if it was for a terminal
        update."""
        status = self._agent.updates.acknowledge(
            message.framework_id, message.task_id, message.uuid
        )
        if status is None or not tasks.is_terminal(status["state"]):
            return
        for executor in list(self._disk.executors.values()):
            if (
                executor.framework_id == message.framework_id
                and message.task_id in executor.launched
            ):
                executor.completed.append(executor.launched.pop(message.task_id))
                self._complete_if_done(executor)

    def _complete_if_done(self, executor: Executor) -> None:
        """Mark a terminated executor completed once no update is pending.  Its sandbox stays."""
        if executor.alive or (executor.launched and not executor.updates_suppressed):
            return
        if self._disk.executors.get(executor.key) is executor:
            del self._disk.executors[executor.key]
            executor.completed.extend(executor.launched.values())
            executor.launched.clear()
            self._disk.complete(executor)

    # Messages

    def forward_message(self, message: FrameworkToExecutor) -> None:
        """Forward a scheduler's framework message to the executor, if it is subscribed."""
        executor = self._disk.executors.get((message.framework_id, message.executor_id))
        if executor is not None and executor.stream is not None:
            executor.stream.send({"type": "MESSAGE", "message": {"data": message.data}})
