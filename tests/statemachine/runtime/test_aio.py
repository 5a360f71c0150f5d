"""Coroutines carry out commands, and the loop can be awaited."""

import asyncio
import queue
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from etcdmesos.errors import BadChart
from etcdmesos.statemachine.aio import AsyncRuntime, Coroutines
from etcdmesos.statemachine.controller import Controller
from etcdmesos.statemachine.ports import NoRecord
from etcdmesos.statemachine.record_file import RecordFile
from etcdmesos.statemachine.runtime import Runtime
from etcdmesos.statemachine.step import CommandDone, CommandUnknown, Exit
from etcdmesos.statemachine.threads import Functions
from tests.statemachine.testers import bell
from tests.statemachine.testers.bell import Bell, Pressed, Ring, controller, start

EXITS_AFTER_RINGING = controller.variant(rest=lambda context: context.emit(Exit(status=7)))


async def do_nothing(*_):
    await asyncio.sleep(0)


def runtime_with(ring, store, port=Coroutines, **options):
    runtime = AsyncRuntime(EXITS_AFTER_RINGING.step, start(None, 0.0), store, **options)
    runtime.attach(port(runtime.post, {Ring: ring}))
    return runtime


def test_a_command_runs_on_the_callers_event_loop_after_the_state_is_saved(tmp_path):
    """The controller answers Pressed with Ring, and exits with status 7 once Ring is done."""
    store, observed = RecordFile(tmp_path / "bell", Bell, [Ring]), []

    async def ring(_command):
        observed.append((asyncio.get_running_loop(), store.load().under_way))

    async def main():
        assert await runtime_with(ring, store).run(Pressed()) == 7
        assert observed == [(asyncio.get_running_loop(), (Ring(),))]

    asyncio.run(main())
    RecordFile(tmp_path / "bell", Bell).close()  # the lock is free


@pytest.mark.parametrize("error", [TimeoutError, KeyError, asyncio.CancelledError, False])
@pytest.mark.parametrize("port", [Coroutines, Functions])
def test_a_coroutine_that_raises_or_returns_false_is_retried(error, port, monkeypatch):
    """The first Ring fails with `error`.

    The controller exits with status 7 after a successful one.
    """
    monkeypatch.setattr(Ring, "first_pause", 0.01)
    errors, events = [error, None], []

    async def ring(_command):
        if result := errors.pop(0):
            raise result
        return result

    runtime = runtime_with(ring, NoRecord(), port, on_step=lambda event, *_: events.append(event))
    assert asyncio.run(asyncio.wait_for(runtime.run(Pressed()), 60)) == 7
    assert isinstance(events[1], CommandUnknown)  # the event after Pressed
    assert events[1].reason


@pytest.mark.parametrize("ending", ["stop", "cancel"])
def test_commands_are_cancelled_before_run_returns(ending):
    async def main():
        ringing, cleaned = asyncio.Event(), []

        async def ring(_command):
            ringing.set()
            try:
                await asyncio.Future()
            finally:
                cleaned.append(await do_nothing())

        runtime = runtime_with(ring, NoRecord())
        task = asyncio.create_task(runtime.run())
        await asyncio.to_thread(runtime.post, Pressed())
        await ringing.wait()
        (runtime.stop if ending == "stop" else task.cancel)()
        await asyncio.wait([task])
        assert cleaned
        assert task.cancelled() if ending == "cancel" else task.result() == 0
        return runtime

    asyncio.run(main()).post(Pressed())  # harmless, although the event loop is closed


def test_a_slow_save_blocks_no_task_and_finishes_before_the_store_closes():
    """The run is cancelled twice during its first save.  Its command must then never be sent."""
    saving, finish, calls = threading.Event(), threading.Event(), []

    class SlowStore(NoRecord):
        def save(self, record):
            saving.set()
            calls.append("saved" if finish.wait(60) else "blocked")

        def close(self):
            calls.append("closed")

    async def main():
        task = asyncio.create_task(runtime_with(calls.append, SlowStore()).run(Pressed()))
        await asyncio.to_thread(saving.wait)
        for _ in range(2):
            task.cancel()
            await asyncio.wait([task], timeout=0.05)
        finish.set()
        await asyncio.wait([task])
        assert task.cancelled()

    asyncio.run(main())
    assert calls == ["saved", "closed"]


def test_the_functions_adapter_runs_a_coroutine_without_an_existing_event_loop():
    events = queue.SimpleQueue()
    port = Functions(events.put, {Ring: lambda command: do_nothing(command)})
    port.submit(Ring())
    assert events.get(timeout=60) == CommandDone(command=Ring())
    port.close()


def test_coroutines_that_would_never_be_awaited_are_refused_at_once():
    async def with_event(context, event): ...

    class AsyncStore(NoRecord):
        save = do_nothing

    model = start(None, 0.0)
    for action in (do_nothing, with_event):
        with pytest.raises(BadChart, match=r"bell.yaml:9: action count is never awaited"):
            controller.variant(count=action)
    with pytest.raises(TypeError, match="an invariant is never awaited"):
        Controller(controller.chart.definition, functions=vars(bell), invariants=[do_nothing])
    with pytest.raises(TypeError, match="on_step is never awaited"):
        AsyncRuntime(controller.step, model, NoRecord(), on_step=do_nothing)
    with pytest.raises(TypeError, match="save is never awaited"):
        AsyncRuntime(controller.step, model, AsyncStore())
    with pytest.raises(TypeError, match="attach it to an AsyncRuntime"):
        Runtime(controller.step, model, NoRecord()).attach(Coroutines(print, {}))


def test_saving_state_works_while_asyncios_default_thread_pool_is_busy():
    """The pool's only thread is blocked until the run, which saves its state, has finished."""

    async def main():
        loop, finish = asyncio.get_running_loop(), threading.Event()
        loop.set_default_executor(ThreadPoolExecutor(1))
        blocking = loop.run_in_executor(None, finish.wait, 60)
        await runtime_with(do_nothing, NoRecord()).run(Pressed())
        finish.set()
        assert await blocking  # False if the wait has timed out

    asyncio.run(main())
