"""Planted bugs in reseeding: when it begins, who is counted, how it is carried out."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from attrs import evolve

from etcdmesos.cluster.controller import ACTIONS
from etcdmesos.cluster.queries.protections import in_force
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.safety import recovery, seed_choice
from etcdmesos.cluster.safety.acts import Granted
from etcdmesos.cluster.state.commands import SendMessage
from etcdmesos.cluster.state.model import Context, Model, ProgressView
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.executor.commands import PutBack, RunCopy, StartEtcd
from etcdmesos.executor.controller import CONDITIONS as EXECUTOR_GUARDS
from etcdmesos.executor.model import Context as ExecutorDraft
from etcdmesos.executor.model import ExecutorRecord
from etcdmesos.executor.model import Model as ExecutorModel
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.protocol import orders
from etcdmesos.simulation.options import Cores, real_cores
from etcdmesos.simulation.planted.registry import (
    Action,
    executor_with,
    planted,
    replacing,
    scheduler_with,
)
from etcdmesos.statemachine.step import Command, Event, Step

PLANS = ("watch_quorum", "plan_reseed")


@planted("reseeds_wait_for_data")
def reseeds_though_data_may_return() -> Cores:
    """The scheduler reseeds as soon as a majority has exited, although their data may return."""

    def watch(context: Context) -> Context:
        truth = context.model.record
        gone = tuple(evolve(member, data_gone=True) for member in truth.members)
        done = ACTIONS["watch_quorum"](context.update(record=evolve(truth, members=gone)))
        told = {member.name: member.data_gone for member in truth.members}
        members = tuple(evolve(m, data_gone=told[m.name]) for m in done.model.record.members)
        return done.update(record=evolve(done.model.record, members=members))

    return scheduler_with(actions={"watch_quorum": watch})


Lie = Callable[[Model, float], Mapping[str, Any]]
"""Fields of the model, or of its record, as a slip takes them."""


def _believing(lie: Lie) -> Cores:
    """Cores that plan reseeds as if these fields of the model were so."""

    def plan(name: str) -> Action:
        def believe(context: Context) -> Context:
            truth, lies = context.model, dict(lie(context.model, context.now))
            done = ACTIONS[name](context.update(**lies))
            # What the plan has not changed is what it was.
            back = {k: getattr(truth, k) for k in lies if getattr(done.model, k) is lies[k]}
            return done.update(**back)

        return believe

    return scheduler_with(actions={name: plan(name) for name in PLANS})


def _believing_of_the_record(lie: Lie) -> Cores:
    """The same of fields of the record."""

    def plan(name: str) -> Action:
        def believe(context: Context) -> Context:
            truth, lies = context.model.record, dict(lie(context.model, context.now))
            lied = evolve(truth, **lies)
            done = ACTIONS[name](context.update(record=lied))
            if done.model.record is lied:
                return done.update(record=truth)
            if done.model.record.generation != truth.generation:
                return done
            made = done.model.record
            back = {k: getattr(truth, k) for k in lies if getattr(made, k) == lies[k]}
            return done.update(record=evolve(made, **back))

        return believe

    return scheduler_with(actions={name: plan(name) for name in PLANS})


def _then(change: Callable[[Context, Context], Context]) -> Cores:
    """Cores in which a step of an attempt is changed once it is planned."""

    def plan(context: Context) -> Context:
        return change(context, ACTIONS["plan_reseed"](context))

    return scheduler_with(actions={"plan_reseed": plan})


def _stage(context: Context) -> ReseedStage | None:
    reseed = context.model.record.reseed
    return reseed.stage if reseed is not None else None


# When it begins


@planted("reseeds_only_when_quorum_is_gone", "reseeds_wait_for_data")
def does_not_wait_for_the_time_out() -> Cores:
    """The scheduler reseeds as soon as quorum is lost, whether or not that is proven safe."""
    return _believing(lambda model, _: {"settings": evolve(model.settings, reseed_timeout=0.0)})


@planted("reseeds_only_when_quorum_is_gone")
def reseeds_unasked() -> Cores:
    """The scheduler ignores -auto-reseed=false."""
    return replacing(
        scheduler_with(),
        recovery,
        in_force=lambda model: evolve(in_force(model), manual_reseed=False),
    )


@planted("reseeds_only_when_quorum_is_gone")
def the_clock_survives_progress() -> Cores:
    """The reseed timeout is not reset when quorum returns."""

    def watch(context: Context) -> Context:
        known = context.model.quorum_watch
        done = ACTIONS["watch_quorum"](context)
        if known is None:
            return done
        kept = done.model.quorum_watch
        seen_at = kept.seen_at if kept is not None else context.now
        return done.update(quorum_watch=evolve(known, seen_at=seen_at))

    return scheduler_with(actions={"watch_quorum": watch})


@planted("reseeds_only_when_quorum_is_gone")
def the_clock_survives_a_reconnection() -> Cores:
    """The reseed timeout keeps running while the scheduler has no master or no record."""

    def stop(context: Context) -> Context:
        watch = context.model.quorum_watch
        return context.update(quorum_watch=watch and evolve(watch, seen_at=context.now))

    return scheduler_with(actions={"reset_quorum_loss_timer": stop})


@planted("reseeds_only_when_quorum_is_gone")
def the_clock_runs_while_nobody_is_in_reach() -> Cores:
    """The reseed timeout runs while all members are unreachable.  The first member to return
    becomes the seed at once, although the others may follow shortly."""

    def watch(context: Context) -> Context:
        done = ACTIONS["watch_quorum"](context)
        known = done.model.quorum_watch
        return done.update(quorum_watch=known and evolve(known, reachable_since=known.since))

    return scheduler_with(actions={"watch_quorum": watch})


@planted("reseeds_only_when_quorum_is_gone")
def takes_failed_probes_for_a_lost_quorum() -> Cores:
    """The scheduler trusts its failed probes over the executors' reports.  If only the scheduler is
    cut off, it reseeds a healthy cluster, as the original etcd-mesos did."""

    def lie(model: Model, _: float) -> Mapping[str, Any]:
        tasks = dict(model.tasks)
        for member in model.record.members:
            if model.member_view(member.name).failing_since is None:
                continue
            for task in member.tasks:
                if task.id in tasks:
                    tasks[task.id] = evolve(tasks[task.id], healthy=False)
        return {"tasks": tasks}

    return _believing(lie)


@planted("reseeds_only_when_quorum_is_gone")
def holds_though_a_survivor_knows_a_leader() -> Cores:
    """A reseed continues even if a survivor reports a leader."""

    def lie(model: Model, _: float) -> Mapping[str, Any]:
        reseed = model.record.reseed
        if reseed is None or reseed.stage in (ReseedStage.SEEDING, ReseedStage.RELEASING):
            return {}
        views = {
            name: evolve(view, latest=view.latest and evolve(view.latest, leader=""))
            for name, view in model.member_views.items()
        }
        return {"member_views": views, "write_probe": ProgressView()}

    return _believing(lie)


# Who is counted


@planted("others_are_dead_or_held", "the_proven_serve_alone", "reseeds_only_when_quorum_is_gone")
def counts_the_unreachable_as_dead() -> Cores:
    """A reseed assumes that an unreachable member cannot be serving."""

    def lie(model: Model, _: float) -> Mapping[str, Any]:
        gone = {
            i: evolve(s, state=TaskState.FAILED) if s.state is TaskState.UNREACHABLE else s
            for i, s in model.tasks.items()
        }
        return {"tasks": gone}

    return _believing(lie)


@planted("others_are_dead_or_held", "reseeds_only_when_quorum_is_gone")
def forgets_the_change_in_flight() -> Cores:
    """Only the recorded voters count, although a removal in progress may have shrunk the quorum."""
    return _believing_of_the_record(lambda _model, _now: {"change": None})


@planted("others_are_dead_or_held", "reseeds_only_when_quorum_is_gone")
def forgets_voters_added_by_hand() -> Cores:
    """The quorum calculation ignores voters that were added by hand."""
    return _believing_of_the_record(lambda _model, _now: {"foreign_voters": ()})


@planted("nothing_is_seeded_beside_outsiders")
def forgets_voters_outside() -> Cores:
    """The quorum calculation ignores external members."""

    def lie(model: Model, _: float) -> Mapping[str, Any]:
        return {"members": tuple(m for m in model.record.members if m.outside is None)}

    return _believing_of_the_record(lie)


# How it is carried out


@planted("orders_are_on_record")
def holds_while_it_measures() -> Cores:
    """Survivors are stopped before the hold is saved in the record."""

    def change(before: Context, done: Context) -> Context:
        if _stage(before) is not ReseedStage.MEASURING or _stage(done) is not ReseedStage.MEASURING:
            return done
        return evolve(done, commands=tuple(map(_as_hold, done.commands)))

    def _as_hold(command: Command) -> Command:
        if not isinstance(command, SendMessage):
            return command
        order = orders.decode(command.data)
        if not isinstance(order, orders.TakeSnapshot):
            return command
        hold = orders.Hold(
            task_id=order.task_id, epoch=order.epoch, generation=order.generation, in_force=0
        )
        return evolve(command, data=orders.encode(hold))

    return _then(change)


@planted("orders_are_on_record")
def two_seeds() -> Cores:
    """Every held survivor gets the seed command."""

    def change(before: Context, done: Context) -> Context:
        reseed = before.model.record.reseed
        if reseed is None or reseed.stage is not ReseedStage.SEEDING or reseed.chosen is None:
            return done
        commands: list[Command] = []
        for command in done.commands:
            commands.append(command)
            order = orders.decode(command.data) if isinstance(command, SendMessage) else None
            if not isinstance(command, SendMessage) or not isinstance(order, orders.Seed):
                continue
            for member in voters(before.model.record):
                task = member.tasks[-1] if member.tasks else None
                if task is not None and task.id != order.task_id:
                    other = orders.encode(evolve(order, task_id=task.id))
                    commands.append(
                        SendMessage(
                            executor_id=task.executor_id, agent_id=task.agent_id, data=other
                        )
                    )
        return evolve(done, commands=tuple(commands))

    return _then(change)


@planted("orders_are_on_record")
def releases_others_before_the_seed_serves() -> Cores:
    """The other survivors are released as soon as the seed command is sent."""

    def change(before: Context, done: Context) -> Context:
        reseed, record = before.model.record.reseed, before.model.record
        if reseed is None or reseed.stage is not ReseedStage.SEEDING:
            return done
        others = [m for m in record.members if m.name != reseed.seed and m.tasks]
        return done.emit(
            *(
                SendMessage(
                    executor_id=member.tasks[-1].executor_id,
                    agent_id=member.tasks[-1].agent_id,
                    data=orders.encode(
                        orders.Release(
                            task_id=member.tasks[-1].id,
                            epoch=record.epoch,
                            generation=reseed.generation,
                            in_force=record.generation,
                        )
                    ),
                )
                for member in others
            )
        )

    return _then(change)


@planted("the_best_is_the_seed", "losses_are_admitted")
def takes_the_first_survivor() -> Cores:
    """The first survivor becomes the seed member, without a comparison of the survivors' logs."""

    def lie(model: Model, _: float) -> Mapping[str, Any]:
        reports = {
            i: evolve(
                report,
                commit_index=0,
                last_index=0,
                last_term=0,
                snapshot=report.snapshot
                and evolve(report.snapshot, applied_index=0, revision=0, tail=None),
            )
            for i, report in model.reports.items()
        }
        return {"reports": reports}

    return replacing(_believing(lie), seed_choice, _none_newer=lambda *_: Granted())


@planted("attempts_have_their_own_generations")
def reuses_the_generation() -> Cores:
    """The next seed after a failed one is tried in the same generation."""
    return _believing_of_the_record(
        lambda model, _: {"attempted_generation": model.record.generation}
    )


@planted("announced_when_verified")
def announces_before_it_is_verified() -> Cores:
    """A seed member is announced as soon as it responds, before it has committed anything."""

    def lie(model: Model, now: float) -> Mapping[str, Any]:
        reseed = model.record.reseed
        if reseed is None or reseed.stage is not ReseedStage.SEEDING:
            return {}
        return {
            "write_probe": evolve(model.write_probe, committed_via=reseed.seed, committed_at=now)
        }

    return _believing(lie)


@planted("reseeds_are_told")
def does_not_tell_of_it() -> Cores:
    """The record omits a successful reseed and the writes that may be missing."""

    def change(before: Context, done: Context) -> Context:
        told = before.model.record.reseeds
        return done if done.model.record.reseeds == told else done.update_record(reseeds=told)

    return _then(change)


# Executors


def _letting_out(change: Callable[[ExecutorModel, Command], Command]) -> Cores:
    """Executors whose commands are changed on their way out."""
    cores = executor_with()

    def step(model: ExecutorModel, event: Event, now: float) -> Step[ExecutorModel, ExecutorRecord]:
        done = cores.executor_step(model, event, now)
        commands = tuple(change(done.model, command) for command in done.commands)
        return evolve(done, commands=commands)

    return evolve(real_cores(), executor_start=cores.executor_start, executor_step=step)


@planted("only_copies_are_forced")
def measures_the_data_itself() -> Cores:
    """--force-new-cluster is run on the member's own data instead of a copy."""

    def change(_: ExecutorModel, command: Command) -> Command:
        if isinstance(command, RunCopy):
            return evolve(command, copy_directory=command.data_directory)
        return command

    return _letting_out(change)


@planted("only_copies_are_forced")
def seeds_with_force() -> Cores:
    """The seed member starts with --force-new-cluster, as in the original etcd-mesos."""

    def change(model: ExecutorModel, command: Command) -> Command:
        if isinstance(command, StartEtcd) and model.record.seeded:
            return evolve(command, arguments=(*command.arguments, "--force-new-cluster"))
        return command

    return _letting_out(change)


@planted("what_is_set_aside_is_kept")
def clears_away_what_was_set_aside() -> Cores:
    """After a seed member fails, the data that was set aside is deleted instead of restored."""

    def change(_: ExecutorModel, command: Command) -> Command:
        if isinstance(command, PutBack):
            return evolve(command, aside=command.failed, remove=(command.aside,))
        return command

    return _letting_out(change)


@planted("the_held_stay_down")
def starts_what_is_held() -> Cores:
    """An executor restarts a held member without a command to release it."""

    def may_run(context: ExecutorDraft) -> bool:
        return EXECUTOR_GUARDS["may_run"](context) or context.model.phase == "held"

    def must_not_run(context: ExecutorDraft) -> bool:
        return EXECUTOR_GUARDS["must_not_run"](context) and context.model.phase != "starting"

    return executor_with(conditions={"may_run": may_run, "must_not_run": must_not_run})
