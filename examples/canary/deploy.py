"""Runs one rollout with your programs `set-weight` and `error-rate`.  SIGUSR1 aborts it."""

import asyncio
import signal
import sys

from canary import AbortAsked, ErrorsRead, ReadErrors, Rollout, SetWeight, controller, start

from etcdmesos.statemachine import AsyncRuntime, Coroutines, RecordFile, unix_time


async def run(*command: str) -> bytes:
    """`timeout` stops the program within `longest_delay`, even if this process is killed."""
    limited = ("timeout", "--signal=KILL", "5", *command)
    process = await asyncio.create_subprocess_exec(*limited, stdout=asyncio.subprocess.PIPE)
    output, _ = await process.communicate()
    if process.returncode != 0:
        raise OSError(f"{command[0]} exited with status {process.returncode}")
    return output


async def set_weight(command: SetWeight) -> None:
    await run("set-weight", command.host, str(command.weight))


async def read_errors(command: ReadErrors) -> ErrorsRead:
    return ErrorsRead(rate=float(await run("error-rate")))


async def main() -> int:
    def stop_when_done(*_: object) -> None:
        is_final = runtime.model.phase in controller.chart.definition.final
        if is_final and runtime.model.save_at is None:  # it is saved
            runtime.stop()

    store = RecordFile("canary.json", Rollout, controller.commands)
    model = start(store.load(), unix_time())
    runtime = AsyncRuntime(controller.step, model, store, on_step=stop_when_done)
    runtime.attach(Coroutines(runtime.post, {SetWeight: set_weight, ReadErrors: read_errors}))
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, runtime.post, AbortAsked())
    await runtime.run()
    print(runtime.model.phase)
    return 0 if runtime.model.phase == "released" else 1


if __name__ == "__main__":
    sys.exit(asyncio.run(main()))
