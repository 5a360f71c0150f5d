"""Which clusters there are on one Mesos, or below one path in ZooKeeper, and how to reach them.

Schedulers write their addresses into ZooKeeper, next to the cluster's record.  Anybody who can
write there can overwrite the record, too.  So these addresses are trusted with the token, like
those on the command line.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Iterator, Mapping
from contextlib import closing
from typing import Any

from attrs import evolve
from kazoo.exceptions import KazooException, NoNodeError

from etcdmesos.adapters.certificates.identity import of_files
from etcdmesos.adapters.http.client import Limits, RequestFailed, connected, reason_of
from etcdmesos.adapters.mesos.framework import ZooKeeperMaster
from etcdmesos.adapters.mesos.http import MasterAddress, perhaps_https
from etcdmesos.adapters.mesos.master_reading import STATE_PATHS, MasterReader, Unreadable
from etcdmesos.adapters.zookeeper.client import (
    AnswerLost,
    NotConnected,
    ZooKeeperSession,
    ZooKeeperTls,
    ZooKeeperUrl,
    words,
)
from etcdmesos.cli import flags as f
from etcdmesos.cli import master_flags, tls_flags
from etcdmesos.cli.logs import BOLD, GREEN, YELLOW
from etcdmesos.cluster.status.entry import phase_and_why
from etcdmesos.cluster.tasks.launch import CLUSTER
from etcdmesos.config.master import MasterAccess, MasterConfig
from etcdmesos.config.tls import tls_files
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.mesos.master_state import Labelled, LabelledFrameworks

from .client import AdminClient, NoAnswer, addresses
from .output import Line, Output, Values, table

FLAGS: tuple[f.Flag, ...] = (
    evolve(master_flags.MASTER, required=False),
    master_flags.PRINCIPAL,
    master_flags.SECRET_FILE,
    *tls_flags.MESOS,
)
COLUMNS = {
    "NAME": "cluster_name",
    "STATUS": "verdict",
    "PHASE": "phase",
    "SERVING": "serving",
    "FRAMEWORK": "name",
    "DASHBOARD": "dashboard",
    "WHY": "why",
}
USUAL_NAME = "etcd-"
"""The prefix of a framework's default name."""
ZOOKEEPER_SECONDS = 10.0
"""For the masters' leader."""


def clusters(client: AdminClient, values: Values, output: Output) -> None:
    """One line for each, whether its schedulers answer or not."""
    below_a_path = values["admin"].startswith("zk://") and not values["master"]
    found = list((_below if below_a_path else _on_mesos)(client, values))
    lines = [Line(f"no cluster {'has a record there' if below_a_path else 'runs there'}")]
    if found:
        head, *rows = table(found, COLUMNS, output.width).split("\n")
        colours = [GREEN if one["phase"] == "healthy" else YELLOW for one in found]
        lines = [Line(head, BOLD), *map(Line, rows, colours)]
    output.show({"clusters": found}, lines)


def _below(client: AdminClient, values: Values) -> Iterator[Mapping[str, Any]]:
    """Those whose schedulers keep their records below the path of -admin."""
    files = tls_files("zk", values["zk_ca_file"], values["zk_cert_file"], values["zk_key_file"])
    with closing(ZooKeeperSchedulers(values["admin"], files)) as place:
        for framework, url in place.clusters().items():
            with closing(ZooKeeperSchedulers(url, files)) as schedulers:
                yield _described(framework, client.of(schedulers))


def _on_mesos(client: AdminClient, values: Values) -> Iterator[Mapping[str, Any]]:
    """Those at -master, or where the scheduler at -admin has its own."""
    master = values["master"]
    for framework in _frameworks(master, values) if master else _at_its_master(client, values):
        try:
            place = addresses(framework.webui_url)
        except ValueError:
            if framework.value:
                why = "-framework-weburi is not a scheduler's address: set -admin to query it"
                yield _silent(framework.name, framework.value, why, framework.webui_url)
            continue
        told = _described(framework.name, client.of(place), framework.value)
        if told["phase"] or framework.value:  # else it may be anything that has such a name
            yield told


def _at_its_master(client: AdminClient, values: Values) -> tuple[Labelled, ...]:
    """The frameworks at the master of the scheduler at -admin.  Raises BadUsage and Unreadable."""
    master = client.get("status")["master"]
    if not master:
        raise BadUsage("the scheduler at -admin is not connected to Mesos: set -master")
    try:
        return _frameworks(master, values)
    except Unreadable as error:
        # The status has host:port, and does not say whether the master uses HTTPS.
        if values["mesos_ca_file"] or not perhaps_https(MasterAddress.parse(master), str(error)):
            raise
    return _frameworks(f"https://{master}", values)


def _frameworks(master: str, values: Values) -> tuple[Labelled, ...]:
    """Raises BadUsage and Unreadable."""
    access = MasterAccess.read(f.to_config(MasterConfig, {**values, "master": master}))
    with closing(access.sessions()) as sessions:
        detector = access.detector(sessions)
        if isinstance(detector, ZooKeeperMaster):
            detector.wait(ZOOKEEPER_SECONDS)
        reader = MasterReader(
            detector, credentials=access.credentials, tls_identity=access.tls_identity
        )
        return reader.read(STATE_PATHS, LabelledFrameworks(CLUSTER, USUAL_NAME))


def _described(framework: str, client: AdminClient, cluster: str = "") -> Mapping[str, Any]:
    """`cluster` is the name to show if no scheduler answers."""
    try:
        status, dashboard = client.get("status"), client.dashboard()
    except EtcdMesosError as error:
        return _silent(framework, cluster, str(error))
    voters = [member for member in status["members"] if member["role"] == "voter"]
    return {
        "name": framework,
        "cluster_name": status["cluster_name"],
        "verdict": status.get("verdict", {}).get("label", ""),
        "phase": status["phase"],
        "serving": f"{sum(one['serving'] for one in voters)} of {len(voters)}",
        "dashboard": dashboard,
        "why": phase_and_why(status)[1],
    }


def _silent(framework: str, cluster: str, why: str, dashboard: str = "") -> Mapping[str, Any]:
    names = {"name": framework, "cluster_name": cluster}
    unknown = {"verdict": "", "phase": "", "serving": ""}
    return {**names, **unknown, "dashboard": dashboard, "why": why}


# Schedulers by what they wrote into ZooKeeper

CONNECT_SECONDS = 10.0
WORD_SECONDS = 2.0
ELECTION = "election"
MASTER = "json.info_"
AS_WHOM = "use zk://USER:PASSWORD@…, preferably in ETCD_MESOS_ADMIN"


class ZooKeeperSchedulers:
    """Those at `url`: what -zk-framework-persist says, or one cluster below that."""

    def __init__(self, url: str, files: tuple[str, str, str] | None = None) -> None:
        """With `files`, TLS is used: authority, certificate and key.  Raises BadUsage."""
        for name in ("kazoo", "etcdmesos.adapters.zookeeper"):
            logging.getLogger(name).addHandler(logging.NullHandler())
        self._url, self._text = ZooKeeperUrl.parse(url), url
        self._files = files
        self._session: ZooKeeperSession | None = None

    def __call__(self) -> list[str]:
        """Their admin addresses, the leader's first.  Raises NoAnswer and BadUsage."""
        try:
            return self._read()
        except NotConnected as error:
            raise NoAnswer(f"{self._url}: {error}{self._fault_with_tls()}") from None
        except (AnswerLost, KazooException) as error:
            raise NoAnswer(f"{self._url}: {words(error, AS_WHOM)}") from None

    def clusters(self) -> dict[str, str]:
        """The address of each cluster's place, by the name of its framework.  Raises NoAnswer and
        BadUsage."""
        path = self._url.path
        try:
            names = self._children(path)
            if ELECTION in names:
                return {path.rpartition("/")[2]: self._text}
            below = [name for name in sorted(names) if ELECTION in self._children(f"{path}/{name}")]
        except (NotConnected, AnswerLost, KazooException) as error:
            raise NoAnswer(f"{self._url}: {words(error, AS_WHOM)}") from None
        return {name: f"{self._text.rstrip('/')}/{name}" for name in below}

    def __str__(self) -> str:
        return str(self._url)

    def close(self) -> None:
        if self._session is not None:
            self._session.close()

    def _fault_with_tls(self) -> str:
        """Why a connection failed, if a certificate was rejected: kazoo does not report it."""
        if self._files is None:
            return ""
        url, limits = f"https://{self._url.hosts[0]}", Limits(total=WORD_SECONDS)
        try:
            with connected(url, limits=limits, tls_identity=of_files(*self._files)) as there:
                # A client certificate is checked after the handshake; if it is accepted, the server
                # waits for us.
                there.settimeout(WORD_SECONDS)
                there.recv(1)
        except TimeoutError:
            return ""
        except OSError as error:
            return f": {reason_of(error)}"
        except RequestFailed as error:
            return f": {error}"
        return ""

    def _read(self) -> list[str]:
        folder = f"{self._folder()}/{ELECTION}"
        places = sorted(self._children(folder), key=lambda name: name.rpartition("-")[2])
        found = [address for place in places if (address := self._address(f"{folder}/{place}"))]
        if not found:
            raise NoAnswer(f"no scheduler is running: none is registered at {self._url}")
        return found

    def _folder(self) -> str:
        """Of the one cluster that is there."""
        path = self._url.path
        names = self._children(path)
        if any(name.startswith(MASTER) for name in names):
            raise BadUsage(
                f"-admin={self._url}: Mesos masters are registered there, not schedulers; use the "
                "value of -zk-framework-persist"
            )
        if ELECTION in names:
            return path
        clusters = [name for name in sorted(names) if ELECTION in self._children(f"{path}/{name}")]
        if len(clusters) > 1:
            several = ", ".join(clusters)
            raise BadUsage(
                f"-admin={self._url}: there are several clusters; add the /NAME of one: {several}"
            )
        return f"{path}/{''.join(clusters)}" if clusters else path

    def _children(self, path: str) -> list[str]:
        """None if `path` is not there."""
        if self._session is None:
            tls = ZooKeeperTls(*self._files) if self._files is not None else None
            self._session = ZooKeeperSession(self._url, tls=tls)
        try:
            names: list[str] = self._session.ask(
                lambda client: client.get_children_async(path), wait_seconds=CONNECT_SECONDS
            )
        except NoNodeError:
            return []
        return names

    def _address(self, place: str) -> str:
        """The address of the scheduler registered at `place`; "" if there is none."""
        assert self._session is not None
        try:
            data, _ = self._session.ask(lambda client: client.get_async(place))
            return addresses(json.loads(data)["admin"])
        except (NoNodeError, ValueError, TypeError, KeyError, AttributeError, RecursionError):
            return ""
