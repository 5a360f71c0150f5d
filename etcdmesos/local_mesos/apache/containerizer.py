"""A program: `mesos-containerizer launch`, with which an agent starts every container.

Does what Mesos' own does for the posix launcher: waits for the agent's word, runs the command as
the user, in the directory and with the environment that it is told, passes signals on, and notes
how the command ended, for an agent that was not there then.  An executor's start is in the path of
every repair, so little is imported.
"""

import contextlib
import json
import os
import signal
import sys
import warnings  # noqa: F401 - execvpe imports it, and would not find it under another root
from typing import Any

DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
KNOWN = {"command", "environment", "working_directory", "user", "supplementary_groups"}
"""What this can do of all that an agent may ask for (ContainerLaunchInfo)."""
ROOT = "ETCD_MESOS_CONTAINER_ROOT"
"""A variable for an agent's `--executor_environment_variables`: the folder that is / for what it
starts.  If the agent's work directory is not in it, containers see of that no more than those with
an image of their own: their sandbox, at another path."""
SANDBOX = "/mnt/mesos/sandbox"
"""That path, unless an agent has another `--sandbox_directory`."""
CLONE_NEWNS, MS_BIND, MS_REC, MS_PRIVATE = 0x20000, 0x1000, 0x4000, 0x40000


def main() -> None:
    asked = os.environ
    info = json.loads(asked["MESOS_CONTAINERIZER_LAUNCH_INFO"])
    if "MESOS_CONTAINERIZER_PIPE_READ" in asked:
        os.close(int(asked["MESOS_CONTAINERIZER_PIPE_WRITE"]))
        # Nothing comes if the agent ends, or gives the container up before it began.
        if not os.read(int(asked["MESOS_CONTAINERIZER_PIPE_READ"]), 1):
            sys.exit(1)
    if unknown := {name for name, value in info.items() if value} - KNOWN:
        sys.exit(
            f"Apache Mesos without its own containerizer does not support {', '.join(unknown)}"
        )
    status_file = None
    if runtime := asked.get("MESOS_CONTAINERIZER_RUNTIME_DIRECTORY"):
        status_file = os.open(f"{runtime}/status", os.O_WRONLY | os.O_CREAT, 0o600)
    child = os.fork()
    if child == 0:
        try:
            become(info)
        except (OSError, KeyError) as error:
            sys.stderr.write(f"Failed to start the container: {error}\n")
            sys.stderr.flush()
        os._exit(1)
    for number in signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP, signal.SIGCHLD}:
        signal.signal(number, lambda received, _: os.kill(child, received))
    _, status = os.waitpid(child, 0)
    if status_file is not None:
        os.write(status_file, str(status).encode())
        os.close(status_file)
    if os.WIFSIGNALED(status):
        killer = os.WTERMSIG(status)
        if killer != signal.SIGKILL:
            signal.signal(killer, signal.SIG_DFL)
        os.kill(os.getpid(), killer)
    sys.exit(os.waitstatus_to_exitcode(status))


def become(info: dict[str, Any]) -> None:
    """Turn this process into the command; comes back only by an OSError."""
    for inherited in map(int, os.listdir("/proc/self/fd")):
        if inherited > 2:
            # That of the listing itself is closed already.
            with contextlib.suppress(OSError):
                os.close(inherited)
    variables = {"PATH": DEFAULT_PATH}
    for variable in info.get("environment", {}).get("variables", []):
        variables[variable["name"]] = variable.get("value", "")
    # An agent of the driver's "local" leaves its own to the containers.
    redirect(0, "/dev/null", os.O_RDONLY)
    for descriptor, name in ((1, "stdout"), (2, "stderr")):
        path = os.path.join(variables["MESOS_SANDBOX"], name)
        redirect(descriptor, path, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    if directory := info.get("working_directory"):
        os.makedirs(directory, exist_ok=True)
        os.chdir(directory)
    if root := variables.pop(ROOT, ""):
        sandbox = variables["MESOS_SANDBOX"]
        if sandbox.startswith(f"{root}/"):
            enter(root)
            variables = {name: value.replace(root, "") for name, value in variables.items()}
        else:
            enter(root, sandbox)
            variables["MESOS_SANDBOX"] = SANDBOX
    if (user := info.get("user")) and os.getuid() == 0 and user != "root":
        switch_to(user, info.get("supplementary_groups"))
    command = info["command"]
    if command.get("shell", True):
        program, arguments = "sh", ["sh", "-c", command["value"]]
    else:
        program = command["value"]
        arguments = command.get("arguments") or [program]
    os.execvpe(program, arguments, variables)  # noqa: S606 - that is what this is for


def enter(root: str, sandbox: str = "") -> None:
    """Make it /, with a /proc that only this container sees.  The working directory stays, or is
    the `sandbox` from outside."""
    import ctypes

    libc = ctypes.CDLL(None, use_errno=True)

    def done(status: int) -> None:
        if status:
            raise OSError(ctypes.get_errno(), f"cannot change the root directory to {root}")

    done(libc.unshare(CLONE_NEWNS))
    done(libc.mount(None, b"/", None, MS_REC | MS_PRIVATE, None))
    done(libc.mount(b"proc", f"{root}/proc".encode(), b"proc", 0, None))
    if sandbox:
        inside = f"{root}{SANDBOX}"
        os.makedirs(inside, exist_ok=True)
        done(libc.mount(sandbox.encode(), inside.encode(), None, MS_BIND, None))
    os.chroot(root)
    if sandbox:
        os.chdir(SANDBOX)


def redirect(descriptor: int, path: str, flags: int) -> None:
    opened = os.open(path, flags, 0o644)
    os.dup2(opened, descriptor)
    os.close(opened)


def switch_to(user: str, groups: list[int] | None) -> None:
    import pwd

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
