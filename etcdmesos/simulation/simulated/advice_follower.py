"""The part of the simulated operator that polls the status, and does what it advises.

Apart from the scheduler's texts, it knows only what a person could look up: which backups pass
`backup verify`, whether an agent is deactivated or gone, whether a member's etcd runs, and whether
a disk has data.
"""

import re
from collections import Counter
from collections.abc import Callable, Iterable
from functools import partial

from attrs import evolve

from etcdmesos.backups.moment import END, Moment
from etcdmesos.backups.source import LATEST, Source
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.commands import AnswerOperator
from etcdmesos.simulation.advice_facts import AdviceFollowed
from etcdmesos.simulation.engine.clock import Timer
from etcdmesos.simulation.facts import Fact, Stepped
from etcdmesos.simulation.simulated.advised_steps import AdvisedStep, advised_steps, steps_in
from etcdmesos.simulation.simulated.etcd.state import CORRUPT
lazy from etcdmesos.simulation.world import World

STATUS_POLL_SECONDS = 20.0
"""The interval at which the operator reads the scheduler's status."""
LAST_RESORT_SECONDS = 120.0
"""How long the status must keep advising a last resort before the operator takes it."""
MAX_RESTARTS = 4
"""How often the operator restarts the schedulers with the same flag once faults have stopped."""
_LOSSLESS = ("REACTIVATE_AGENT", "restore -cancel", "free resources", "stop the old executors")
"""The operator prefers these steps, and never waits before taking them."""
_ONLY_WHEN_DOWN = ("restore", "reseed", "acknowledge backup_target")

type _Action = Callable[[], object] | None
"""Takes a step.  None means that the step is already taken, or does not apply."""


class AdviceFollower:
    """Takes at most one advised step in each poll."""

    def __init__(self, world: World) -> None:
        self._takes_last_resorts = False
        self._next_poll: Timer | None = None
        self._world = world
        self._expected: set[str] = set()
        self._advised_since: dict[AdvisedStep, float] = {}
        self._attempts: Counter[AdvisedStep] = Counter()
        self._attempts_since_healing: Counter[AdvisedStep] = Counter()
        self._step_by_request: dict[int, AdvisedStep] = {}
        self._from_refusal: list[AdvisedStep] = []
        self._has_set_restore_from = False

    def expect(self, names: Iterable[str]) -> None:
        """From now on, take the steps with these names as soon as the status asks for them."""
        if self._next_poll is None:
            self._world.listeners.extend((self._read_answer, self._check_size_after_rebuild))
            self._next_poll = self._world.clock.call_after(0.0, self._poll)
        self._expected.update(names)

    def allow_last_resorts(self) -> None:
        """Poll now, and later take any step that has been advised for LAST_RESORT_SECONDS."""
        self._takes_last_resorts = True
        self._poll()

    def _poll(self) -> None:
        """Read the status, and take the first step among those that were tried least often."""
        world = self._world
        if self._next_poll is not None:
            self._next_poll.cancel()
        self._next_poll = world.clock.call_after(STATUS_POLL_SECONDS, self._poll)
        model, now = world.scheduler.model, world.scheduler.now
        if model is None or model.record.uninstalling:
            return
        if model.phase == "healthy":
            self._finish_recovery()
        # Of two equal steps, the later one has the more specific message.
        steps = list({s: s for s in (*self._from_refusal, *advised_steps(model, now))}.values())
        self._from_refusal = []
        if assess(model, now).serving:
            steps = [step for step in steps if step.name not in _ONLY_WHEN_DOWN]
        self._advised_since = {s: self._advised_since.get(s, world.clock.now) for s in steps}
        steps.sort(key=lambda s: (s.name not in _LOSSLESS, self._attempts[s], s.last_resort))
        for step in filter(self._is_due, steps):
            if action := self._action(step):
                self._take(step, action)
                return

    def _is_due(self, step: AdvisedStep) -> bool:
        if step.name.startswith("-") and self._attempts_since_healing[step] >= MAX_RESTARTS:
            return False
        gives_up_data = step.name in (*_ONLY_WHEN_DOWN, "-restore-from") or (
            step.name == "rebuild" and bool(step.arguments)
        )
        if gives_up_data and self._world.clock.now == self._world.healed_at:
            return False  # the status cannot show the repairs yet
        must_wait = step.last_resort or (step.name == "restore" and self._has_found_data())
        model = self._world.scheduler.model
        ends_rebuild = step.name == "restore" and model is not None and model.rebuilding
        is_expected = ("rebuild" if ends_rebuild else step.name) in self._expected
        if is_expected and (step.name in _LOSSLESS or not must_wait):
            return True
        waited = self._world.clock.now - self._advised_since[step]
        return self._takes_last_resorts and waited >= LAST_RESORT_SECONDS

    def _has_found_data(self) -> bool:
        """Return whether the status says to look at the disks first, and one of them has data."""
        world = self._world
        is_advised = world.healed and Code.DISKS_MAY_BE_NEWER in world.operator.reason_codes()
        return is_advised and any(world.observer.copies.usable_directories())

    def _take(self, step: AdvisedStep, action: Callable[[], object]) -> None:
        """Take a step, and give it time to work before any last resort."""
        operator = self._world.operator
        self._world.say("operator", f"follows the advice: {step}")
        if step.last_resort or not self._attempts[step]:
            self._advised_since.clear()
        self._attempts[step] += 1
        self._attempts_since_healing[step] += self._world.healed
        self._report(step)
        number = operator.request_number + 1
        self._step_by_request[number] = step
        action()
        if operator.request_number < number:  # the step was not a request
            del self._step_by_request[number]

    def _read_answer(self, fact: Fact) -> None:
        """Report the refusal of an advised command, and note what the refusal advises."""
        if not isinstance(fact, Stepped) or not isinstance(fact.event, e.OperatorAsked):
            return
        step = self._step_by_request.pop(fact.event.number, None)
        for answer in fact.step.commands:
            if step and isinstance(answer, AnswerOperator) and not answer.accepted:
                self._from_refusal = list(steps_in(answer.text))
                if "try again" not in answer.text or self._attempts[step] > 1:
                    self._report(step, answer.text)

    def _check_size_after_rebuild(self, fact: Fact) -> None:
        """Resize the cluster if a rebuild has kept more members than -cluster-size."""
        if isinstance(fact, Stepped) and fact.before.rebuilding:
            model = fact.step.model
            is_larger = model.record.target_size > self._world.settings.cluster_size
            if is_larger and not model.rebuilding:
                self._world.operator.return_to_wanted_size()

    def _report(self, step: AdvisedStep, refusal: str = "") -> None:
        """Tell the oracles of a step, if faults have stopped and no cluster serves."""
        world = self._world
        copies = world.observer.copies
        if world.healed and copies.serving_cluster()[1] is None:
            usable = (*copies.usable_directories(), *copies.usable_backups())
            if step.name == "declare-dead" and "keep their data directories" in step.message:
                # No scheduler can read an external member's disk, and the operator was told so.
                kept = {f"{name}.etcd" for name in step.arguments}
                usable = tuple(copy for copy in usable if copy.member not in kept)
            world.see(AdviceFollowed(step=str(step), usable=usable, refusal=refusal))

    def _finish_recovery(self) -> None:
        """Let later schedulers start without the flags that the recovery needed."""
        world = self._world
        self._attempts.clear()
        if self._has_set_restore_from:
            self._has_set_restore_from = False
            world.settings = evolve(world.settings, restore=world.initial_settings.restore)

    def _action(self, step: AdvisedStep) -> _Action:
        """Return the function that takes `step`, or None."""
        operator = self._world.operator
        forget = partial(operator.send, e.ForgetAsked, cluster=self._world.settings.cluster_name)
        actions: dict[str, Callable[[AdvisedStep], _Action]] = {
            "reseed": self._reseed,
            "restore": self._restore,
            "restore -cancel": lambda _: partial(operator.send, e.CancelRestoreAsked),
            "declare-dead": self._declare_dead,
            "release": self._release,
            "forget": lambda _: forget,
            "acknowledge backup_target": lambda _: operator.confirm_backup_target,
            "rebuild": self._rebuild,
            "-restore-from": self._restore_from,
            "config set single-instance-per-slave=false": lambda _: operator.allow_shared_agents,
            "REACTIVATE_AGENT": self._reactivate_agents,
            "free resources": self._free_ports,
            "stop the old executors": self._stop_old_executors,
            "etcdctl member remove": lambda _: operator.remove_unwanted_member,
            "etcdctl alarm disarm": lambda _: partial(operator.disarm, CORRUPT),
        }
        return actions[step.name](step)

    def _reseed(self, step: AdvisedStep) -> _Action:
        """Reseed.  If -member has no value, try the members that the message names."""
        flag, _, member = "".join(step.arguments[:1]).partition("=")
        if flag == "-member" and not member:
            names = re.findall(r"etcd-\d+", step.message)
            if not names:
                return None
            member = names[self._attempts[step] % len(names)]
        return partial(self._world.operator.reseed, member)

    def _restore(self, step: AdvisedStep) -> _Action:
        """Restore.  If the text asks for another backup, name the newest that is intact."""
        operator = self._world.operator
        backups = operator.restorable_backups()
        if not backups:
            return None
        source = next((word for word in step.arguments if not word.startswith("-")), LATEST)
        if "restore -older" in step.message:
            return partial(operator.restore, older=True)
        if revision := re.search(r"-at=(\d+)$", str(step)):
            return partial(operator.restore, source, at=Moment(revision=int(revision[1])))
        return partial(
            operator.restore,
            backups[-1].name if source == "BACKUP" or "another backup" in step.message else source,
            over_living="-over-living" in step.arguments,
            at=END if "-at=end" in step.message else None,
        )

    def _declare_dead(self, step: AdvisedStep) -> _Action:
        """Declare members dead after stopping them, or after checking that they do not run."""
        world = self._world
        if world.outsiders is not None and "external" in step.message:
            return world.outsiders.declare_dead
        running = {process.options.name for process in world.etcd.processes}
        names = step.arguments or self._members_marked_gone(step.message)
        if not names or running.intersection(names):
            return None
        return partial(world.operator.send, e.DeclareDeadAsked, members=names)

    def _members_marked_gone(self, message: str) -> tuple[str, ...]:
        """Return the members whose tasks `message` names, and whose agents are marked as gone."""
        model, gone = self._world.scheduler.model, self._world.mesos.registry.gone
        members = model.record.members if model else ()
        return tuple(m.name for m in members if m.agent_id in gone and f"{m.name}-" in message)

    def _release(self, step: AdvisedStep) -> _Action:
        """Release data.  If the text says that it is missing, first look whether it is back."""
        missing = re.findall(r"(etcd-\d+) on \S+ looks empty", step.message)
        if self._has_mounted_data(tuple(missing)):
            return None
        send = partial(self._world.operator.send, e.ReleaseAsked, members=step.arguments)
        return send if step.arguments else None

    def _has_mounted_data(self, names: tuple[str, ...]) -> bool:
        paths = (path for disk in self._world.mesos.disks.values() for path in disk.host.disk.paths)
        return any(path.endswith(tuple(f"/data/{name}" for name in names)) for path in paths)

    def _rebuild(self, step: AdvisedStep) -> _Action:
        """Rebuild the record, unless this is the cluster's first start."""
        world = self._world
        if step.name not in self._expected and world.ledger.data.last_announcement is None:
            return None
        if "search for it again" in step.message and self._attempts[step] > 1:
            return None  # a second search has found nothing either
        without = [flag.removeprefix("-without=") for flag in step.arguments]
        return partial(world.operator.rebuild, *without)

    def _restore_from(self, step: AdvisedStep) -> _Action:
        """Restart the schedulers with -restore-from."""
        world = self._world
        model = world.scheduler.model
        name = "".join(step.arguments)
        restore = evolve(world.settings.restore, source=Source(name="" if name == LATEST else name))
        if model is None or not name or not world.operator.restorable_backups():
            return None
        if model.settings.restore == restore:
            return None

        def restart() -> None:
            self._has_set_restore_from = True
            world.observer.copies.on_latest_requested()
            world.restart_schedulers(restore=restore)

        return restart

    def _free_ports(self, _step: AdvisedStep) -> _Action:
        """Stop the tasks of another framework that have taken the members' ports."""
        mesos = self._world.mesos
        is_needed = any(used.ranges for used in mesos.registry.used_elsewhere.values())
        return mesos.free_taken_ports if is_needed else None

    def _stop_old_executors(self, step: AdvisedStep) -> _Action:
        """Stop the executors whose sandboxes or volumes the message names."""
        words = set(re.findall(r"[\w./-]*\w", step.message))
        mesos = self._world.mesos
        executors = [
            executor
            for executor in self._world.executors.running
            if executor.container.agent_id != mesos.agent_id(executor.container.host.name)
            and words & {executor.container.sandbox, executor.container.volume.rpartition("/")[2]}
        ]

        def stop() -> None:
            for executor in executors:
                executor.kill()

        return stop if executors else None

    def _reactivate_agents(self, step: AdvisedStep) -> _Action:
        """Reactivate the deactivated agents that the message names, or all if it names none."""
        mesos = self._world.mesos
        words = re.findall(r"[\w-]+", step.message)
        named = [agent for agent in mesos.agents if agent in words]
        agents = list(filter(mesos.is_deactivated, named or mesos.agents))

        def reactivate() -> None:
            for agent in agents:
                mesos.reactivate_agent(agent)

        return reactivate if agents else None
