"""Makes the client of the admin interface from the flags that every command has."""

import logging
import sys
from collections.abc import Mapping

from etcdmesos import flags as f
from etcdmesos.adapters.admin_tokens import checked_token
from etcdmesos.cli.flags import cleaned_variables
from etcdmesos.cli.logs import print_stderr
from etcdmesos.cli.settings import FlagValues
from etcdmesos.client.admin import Client, ClientConfig, token_from_file
from etcdmesos.client.connection import Token
from etcdmesos.client.reporter import Reporter
from etcdmesos.client.status import Document
from etcdmesos.errors import BadUsage

from . import TOKEN_VARIABLE
from .named_cluster import require_names, required_names
from .output import Output

NO_TOKEN = Token(
    missing_error=f"this command needs the token: set -token-file=FILE or {TOKEN_VARIABLE}",
    may_find=True,
)


def admin_client(values: FlagValues, environment: Mapping[str, str], output: Output) -> Client:
    """Return the client for the schedulers at -admin.  Raises BadUsage.

    Its requests raise WrongCluster if the settings name another cluster than the scheduler's.
    """
    if values["admin"].startswith("zk://"):
        for name in ("kazoo", "etcdmesos.adapters.zookeeper"):
            logging.getLogger(name).addHandler(logging.NullHandler())  # noqa: TID251
    token = _token(values, cleaned_variables(environment))
    names = required_names(values)

    def on_scheduler(stats: Document) -> None:
        require_names(names, stats)
        output.cluster_name = stats.get("cluster_name", "")

    config = f.to_config(ClientConfig, {**values, "token": token})
    client = Client(config, reporter=_Printer(output))
    client.connection.on_scheduler = on_scheduler
    return client


class _Printer(Reporter):
    """Prints the client's progress and warnings."""

    def __init__(self, output: Output) -> None:
        self._output = output

    def info(self, text: str) -> None:
        self._output.note(text)

    def warning(self, text: str) -> None:
        print_stderr(text)

    def caveat(self, text: str) -> None:
        self._output.note(f"warning: {text}")

    def busy(self, text: str) -> None:
        if sys.stderr.isatty():
            print_stderr(text)


def _token(values: FlagValues, variables: Mapping[str, str]) -> Token:
    """Return the admin token, or a Token that says why there is none.

    A bad token file raises BadUsage only if it comes from the command line alone.  The environment
    and -config apply to all commands, and those that only read need no token.
    """
    path = values["token_file"]
    if not path:
        text = variables.get(TOKEN_VARIABLE, "")
        return Token(checked_token(text, TOKEN_VARIABLE), TOKEN_VARIABLE) if text else NO_TOKEN
    try:
        return token_from_file(path)
    except BadUsage as error:
        if values.on_command_line("token-file") and path != variables.get(f.variable("token-file")):
            raise
        return Token(missing_error=str(error))
