"""etcd-mesos-executor: parses the flags, and runs an Executor.  A Mesos agent starts it."""

import os
import resource

from etcdmesos.daemons.executor import Executor, ExecutorConfig
from etcdmesos.errors import DaemonFailed, Unavailable
from etcdmesos.flags import Flag, arrange, flags_of, text, to_config

from .daemon import run_and_exit, stop_on_signals
from .flags import parse
from .logs import LOG_FORMAT, configure_logging

PROGRAM = "etcd-mesos-executor"

_LOG_DIR = Flag("log_dir", text, "", "folder for the log file", unset="the sandbox")
FLAGS = arrange(flags_of(ExecutorConfig), {"": ["etcd-bin", _LOG_DIR, "volume", LOG_FORMAT]})


def main() -> None:
    """Run the console script."""
    run_and_exit(PROGRAM, run)


def run(arguments: list[str]) -> int:
    """Run the executor until its task ends, and return the exit status.  Raises EtcdMesosError."""
    values = parse(PROGRAM, "Runs one etcd member.", FLAGS, arguments, os.environ)
    executor = Executor(to_config(ExecutorConfig, values))
    configure_logging("executor", values["log_dir"] or str(executor.sandbox), values["log_format"])
    # A core file contains the private key and data, and agents show the files in a sandbox.
    resource.setrlimit(resource.RLIMIT_CORE, (0, resource.getrlimit(resource.RLIMIT_CORE)[1]))
    stop_on_signals(executor)
    try:
        executor.run()
    except DaemonFailed:
        return 1  # the last line of the log has the reason
    except RuntimeError as error:
        if "new thread" not in str(error):
            raise
        raise Unavailable(
            "this user has reached the thread limit: raise the agent's LimitNPROC= or TasksMax="
        ) from None
    return 0


if __name__ == "__main__":
    main()
