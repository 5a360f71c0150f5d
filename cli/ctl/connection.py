"""Makes the client of the admin interface from the flags that every command has."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager

from etcdmesos.adapters.certificates.identity import IdentityProvider, of_files
from etcdmesos.adapters.secret_file import checked_token, read_token
from etcdmesos.cli import flags as f
from etcdmesos.config.tls import tls_files
from etcdmesos.errors import BadUsage

from . import TOKEN_VARIABLE
from .client import NO_TOKEN, AdminClient, Token
from .output import Values


@contextmanager
def admin_client(values: Values, environment: Mapping[str, str]) -> Iterator[AdminClient]:
    """The client for the schedulers at -admin.  Raises BadUsage."""
    with _schedulers(values) as schedulers:
        token = _token(values, f.variables(environment))
        yield AdminClient(schedulers, token, _tls_identity(values["admin_ca_file"]))


@contextmanager
def _schedulers(values: Values) -> Iterator[str | Callable[[], Sequence[str]]]:
    """What an AdminClient takes.  Raises BadUsage."""
    where = values["admin"]
    if not where.startswith("zk://"):
        yield where
        return
    # Only now: the client for ZooKeeper is slow to import.
    from .clusters import ZooKeeperSchedulers

    files = tls_files("zk", values["zk_ca_file"], values["zk_cert_file"], values["zk_key_file"])
    with closing(ZooKeeperSchedulers(where, files)) as schedulers:
        yield schedulers


def _tls_identity(authorities: str) -> IdentityProvider | None:
    """A client that trusts `authorities` and has no certificate; None without any.  Raises
    BadUsage."""
    try:
        return of_files(authorities, "", "") if authorities else None
    except BadUsage as error:
        raise BadUsage(f"-admin-ca-file={error}") from None


def _token(values: Values, variables: Mapping[str, str]) -> Token:
    """The token, or why there is none.  Raises BadUsage for a bad file on the command line.  The
    environment's is for all commands, and those that only read need no token."""
    path = values["token_file"]
    if not path:
        told = variables.get(TOKEN_VARIABLE, "")
        return Token(checked_token(told, TOKEN_VARIABLE), TOKEN_VARIABLE) if told else NO_TOKEN
    try:
        return Token(read_token("token-file", path), f"-token-file={path}")
    except BadUsage as error:
        if path != variables.get(f.variable("token-file")):
            raise
        return Token(missing=str(error))
