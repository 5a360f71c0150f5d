"""The `mesos-containerizer launch` program, with which an agent starts every container.

It does what Mesos' own program does for the posix launcher.  It waits for the agent's go-ahead,
runs the command with the requested user, directory and environment, and forwards signals.  It saves
the wait status, in case the agent is down when the command exits.

An executor's start-up time delays every repair, so this file imports little.
"""

import contextlib
import json
import os
import pwd
import signal
import sys
import warnings  # noqa: F401 - execvpe imports it, and would not find it under another root
from typing import Any
lazy import ctypes

DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
SUPPORTED_FIELDS = {"command", "environment", "working_directory", "user", "supplementary_groups"}
"""The fields of ContainerLaunchInfo that this program supports."""
ROOT = "ETCD_MESOS_CONTAINER_ROOT"
"""The variable that sets the containers' root, in an agent's `--executor_environment_variables`.

If the agent's work directory is outside that root, a container sees only its own sandbox, mounted
at SANDBOX, as a container with an image does.
"""
SANDBOX = "/mnt/mesos/sandbox"
"""The sandbox's path inside such a container: the default of the agent's `--sandbox_directory`."""
CLONE_NEWNS, MS_BIND, MS_REC, MS_PRIVATE = 0x20000, 0x1000, 0x4000, 0x40000


def main() -> None:
    """Run the container's command in a child process, and exit in the same way as the child."""
    environ = os.environ
    info = json.loads(environ["MESOS_CONTAINERIZER_LAUNCH_INFO"])
    if "MESOS_CONTAINERIZER_PIPE_READ" in environ:
        os.close(int(environ["MESOS_CONTAINERIZER_PIPE_WRITE"]))
        # Wait for the agent's go-ahead.  EOF means that it exited or abandoned the container.
        if not os.read(int(environ["MESOS_CONTAINERIZER_PIPE_READ"]), 1):
            sys.exit(1)
    if unknown := {name for name, value in info.items() if value} - SUPPORTED_FIELDS:
        sys.exit(
            f"Apache Mesos without its own containerizer does not support {', '.join(unknown)}"
        )
    status_file = None
    if runtime := environ.get("MESOS_CONTAINERIZER_RUNTIME_DIRECTORY"):
        status_file = os.open(f"{runtime}/status", os.O_WRONLY | os.O_CREAT, 0o600)
    child = _start_child(info)
    _, status = os.waitpid(child, 0)
    if status_file is not None:
        os.write(status_file, str(status).encode())
        os.close(status_file)
    _exit_like_child(status)


def _start_child(info: dict[str, Any]) -> int:
    """Fork a child that runs the container's command, forward signals to it, and return its PID."""
    child = os.fork()
    if child == 0:
        try:
            exec_command(info)
        except (OSError, KeyError) as error:
            sys.stderr.write(f"Failed to start the container: {error}\n")
            sys.stderr.flush()
        os._exit(1)
    for number in signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP, signal.SIGCHLD}:
        signal.signal(number, lambda received, _: os.kill(child, received))
    return child


def _exit_like_child(status: int) -> None:
    """End this process with the signal or exit code in the child's wait `status`."""
    if os.WIFSIGNALED(status):
        fatal_signal = os.WTERMSIG(status)
        if fatal_signal != signal.SIGKILL:
            signal.signal(fatal_signal, signal.SIG_DFL)
        os.kill(os.getpid(), fatal_signal)
    sys.exit(os.waitstatus_to_exitcode(status))


def exec_command(info: dict[str, Any]) -> None:
    """Set up the container, and replace this process with its command.  Never returns normally."""
    _close_inherited_descriptors()
    variables = {"PATH": DEFAULT_PATH}
    for variable in info.get("environment", {}).get("variables", []):
        variables[variable["name"]] = variable.get("value", "")
    # An agent in the driver's "local" mode passes its own stdin, stdout and stderr to containers.
    redirect(0, "/dev/null", os.O_RDONLY)
    for descriptor, name in ((1, "stdout"), (2, "stderr")):
        path = os.path.join(variables["MESOS_SANDBOX"], name)
        redirect(descriptor, path, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    if directory := info.get("working_directory"):
        os.makedirs(directory, exist_ok=True)
        os.chdir(directory)
    if root := variables.pop(ROOT, ""):
        variables = _enter_root(root, variables)
    user = info.get("user")
    if user and os.getuid() == 0 and user != "root":
        switch_user(user, info.get("supplementary_groups"))
    command = info["command"]
    if command.get("shell", True):
        program, arguments = "sh", ["sh", "-c", command["value"]]
    else:
        program = command["value"]
        arguments = command.get("arguments") or [program]
    os.execvpe(program, arguments, variables)  # noqa: S606 - that is what this is for


def _close_inherited_descriptors() -> None:
    """Close all file descriptors except stdin, stdout and stderr."""
    for inherited in map(int, os.listdir("/proc/self/fd")):
        if inherited > 2:
            # The descriptor that listdir used is already closed.
            with contextlib.suppress(OSError):
                os.close(inherited)


def _enter_root(root: str, variables: dict[str, str]) -> dict[str, str]:
    """Make `root` the root directory, and return the environment with paths that work there."""
    sandbox = variables["MESOS_SANDBOX"]
    if sandbox.startswith(f"{root}/"):
        # The sandbox is inside the new root, so paths only lose that prefix.
        change_root(root)
        return {name: value.replace(root, "") for name, value in variables.items()}
    change_root(root, sandbox)
    return {**variables, "MESOS_SANDBOX": SANDBOX}


def change_root(root: str, sandbox: str = "") -> None:
    """Make `root` the root directory, with a /proc that only this container sees.

    If `sandbox` is set, mount that outside folder at SANDBOX, and make it the working directory.
    """
    libc = ctypes.CDLL(None, use_errno=True)

    def check(status: int) -> None:
        if status:
            raise OSError(ctypes.get_errno(), f"cannot change the root directory to {root}")

    check(libc.unshare(CLONE_NEWNS))
    check(libc.mount(None, b"/", None, MS_REC | MS_PRIVATE, None))
    check(libc.mount(b"proc", f"{root}/proc".encode(), b"proc", 0, None))
    if sandbox:
        mount_point = f"{root}{SANDBOX}"
        os.makedirs(mount_point, exist_ok=True)
        check(libc.mount(sandbox.encode(), mount_point.encode(), None, MS_BIND, None))
    os.chroot(root)
    if sandbox:
        os.chdir(SANDBOX)


def redirect(descriptor: int, path: str, flags: int) -> None:
    """Make the file `descriptor` refer to `path`, as a shell redirection does."""
    opened = os.open(path, flags, 0o644)
    os.dup2(opened, descriptor)
    os.close(opened)


def switch_user(user: str, groups: list[int] | None) -> None:
    """Drop root privileges to `user`, who also becomes the owner of stdout and stderr."""
    account = pwd.getpwnam(user)
    for descriptor in (1, 2):
        os.fchown(descriptor, account.pw_uid, account.pw_gid)
    os.setgid(account.pw_gid)
    if groups is None:
        os.initgroups(user, account.pw_gid)
    else:
        os.setgroups(groups)
    os.setuid(account.pw_uid)


if __name__ == "__main__":
    main()
