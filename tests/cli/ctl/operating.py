"""Runs etcd-mesos-ctl as an operator does, against a scheduler core that a test drives."""

import os
import pty
import re
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress

from etcdmesos.adapters.admin.operations import Operator
from etcdmesos.adapters.admin.routes import admin_app
from etcdmesos.adapters.http.server import HttpServer
from etcdmesos.cluster.state.commands import AnswerOperator
from etcdmesos.cluster.state.events import Event, OperatorAsked
from tests.cluster.stage_history import StageWithHistory
from tests.support.admin_stand import TOKEN, TOKENS

CTL = (sys.executable, "-c", "from etcdmesos.cli.ctl import main; main()")
CONSENT = {"ETCD_MESOS_YES": "true"}
QUESTION = "Continue? [y/N] "
BACKED_UP = "given healthy backups=yes\ncatalogue 60 7200"
LOST = f"{BACKED_UP}\nfailed etcd-1 etcd-2 etcd-3"


class StageWithAdmin(StageWithHistory):
    """A stage that takes requests from an admin interface."""

    has_own_numbers = True

    def __init__(self) -> None:
        super().__init__()
        self.operator = Operator(self._handle_event)
        self.requests: list[OperatorAsked] = []
        self.urls: list[str] = []
        self.environment = {"ETCD_MESOS_TOKEN": TOKEN, **CONSENT}

    def _handle_event(self, event: Event) -> None:
        if isinstance(event, OperatorAsked):
            self.requests.append(event)
            self.feed(event)
            self.answer = [x for x in self.issued_commands if isinstance(x, AnswerOperator)][-1]
            self.operator.submit(self.answer)


@contextmanager
def cluster_after(story: str) -> Iterator[StageWithAdmin]:
    """Play `story`, and yield the resulting cluster with its admin interface running."""
    stage = StageWithAdmin()
    stage.play(story)
    app = admin_app(lambda: (stage.model, stage.now), stage.operator, TOKENS, stage.events, ())

    async def recording_app(scope, receive, send):
        if scope["type"] == "http":
            stage.urls.append(f"{scope['path']}?{scope['query_string'].decode()}")
        await app(scope, receive, send)

    with closing(HttpServer(recording_app, "127.0.0.1", 0)) as server:
        server.start()
        stage.environment["ETCD_MESOS_ADMIN"] = f"127.0.0.1:{server.port}"
        yield stage


def run_on_terminal(
    environment: dict[str, str],
    command: str,
    answer: bytes = b"n\n",
    shell: Sequence[str] = (),
    before_answer: Callable[[], object] = lambda: None,
    **streams: int,
) -> tuple[int, str]:
    """Run etcd-mesos-ctl on a pseudo-terminal, and return its exit status and output.

    `answer` is typed when the confirmation prompt appears.  The command leads the terminal's
    foreground process group, unless a `shell` starts it.
    """
    environment = {name: environment[name] for name in environment.keys() - CONSENT.keys()}
    master_fd, slave_fd = pty.openpty()
    streams = {"stdin": slave_fd, "stdout": slave_fd, "stderr": slave_fd, **streams}
    # The first terminal that a new session opens becomes its controlling terminal.
    login = ("/bin/sh", "-c", ': <"$0"; exec "$@"', os.ttyname(slave_fd))
    arguments = [*login, *shell, *CTL, *command.split()]
    with subprocess.Popen(arguments, env=environment, start_new_session=True, **streams) as process:
        os.close(slave_fd)
        screen = b""
        try:
            with suppress(OSError):  # the program has closed the terminal
                while block := os.read(master_fd, 65536):
                    screen += block
                    if screen.endswith(QUESTION.encode()):
                        before_answer()
                        os.write(master_fd, answer)
            return process.wait(), screen.decode(errors="replace")
        finally:
            process.kill()
            os.close(master_fd)


def without_ages(listing: str) -> list[list[str]]:
    """Split each line of `backup list` into words, omitting the ages."""
    return [re.sub(r" \d+[smhd] ", " ", line).split() for line in listing.splitlines()]
