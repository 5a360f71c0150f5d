"""TODO."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Self

from attrs import frozen

from etcdmesos.cluster.state.record import Member, Record, Role, Step
from etcdmesos.mesos.json_text import legible

PREFIX = "etcd-mesos/"


CLUSTER = f"{PREFIX}cluster"
"""The label with the cluster's name."""


AUTO_COMPACTION = "auto-compaction"
"""A label for the whole cluster; only set if it is on record."""


CERTIFIED = "certified"
"""A label of members that have a certificate, but also accept connections without TLS."""


METRICS_PORT = "metrics-port"
"""A label of members that have one."""


VOLUME = "volume"
"""A label of members whose data is on a persistent volume: its size in MiB."""


LEFTOVER = "leftover"
"""This label replaces "member" on a task that never starts etcd."""


def labels_of(member: Member, record: Record) -> tuple[tuple[str, str], ...]:
    """The labels of `member`'s task, as (key, value)."""
    texts = {
        "cluster": record.cluster_name,
        "member": member.name,
        "generation": str(member.generation),
        "epoch": str(record.epoch),
        "token": record.token_of(member.generation),
        "initial-state": member.initial_state,
        "scheme": member.scheme,
        "host": member.host,
        "peer-port": str(member.peer_port),
        "client-port": str(member.client_port),
        "hostname": member.hostname,
        "region": member.region,
        "zone": member.zone,
        "attributes": json.dumps(dict(member.attributes), sort_keys=True),
        "artifact": member.artifact,
    }
    if record.auto_compaction:
        texts[AUTO_COMPACTION] = record.auto_compaction
    if member.certified:
        texts[CERTIFIED] = "true"
    if member.metrics_port:
        texts[METRICS_PORT] = str(member.metrics_port)
    if member.volume:
        texts[VOLUME] = str(member.volume)
    return tuple((PREFIX + key, text) for key, text in texts.items())


@frozen(kw_only=True)
class Labels:
    """The labels of one of our members' tasks, as read from the master."""

    texts: Mapping[str, str]

    @classmethod
    def of(cls, labels: Mapping[str, str], cluster_name: str, framework_id: str) -> Self | None:
        """The labels of a task of this cluster and framework; None for any other."""
        texts = {k.removeprefix(PREFIX): v for k, v in labels.items() if k.startswith(PREFIX)}
        read = cls(texts=texts)
        try:
            token = f"{cluster_name}-{framework_id}-{read.generation}"
            read.member()
        except (KeyError, ValueError, AttributeError):
            return None
        ours = (texts.get("cluster"), texts.get("token")) == (cluster_name, token)
        return read if ours else None

    @classmethod
    def of_any(cls, labels: Mapping[str, str], cluster_name: str, framework_id: str) -> Self | None:
        """Like `of`, but also accept the task of a leftover."""
        as_member = {f"{PREFIX}member": labels.get(PREFIX + LEFTOVER, ""), **labels}
        return cls.of(as_member, cluster_name, framework_id)

    @property
    def reads_only(self) -> bool:
        return LEFTOVER in self.texts

    @property
    def number(self) -> int:
        return int(self.texts["member"].removeprefix("etcd-"))

    @property
    def generation(self) -> int:
        return int(self.texts["generation"])

    @property
    def epoch(self) -> int:
        return int(self.texts["epoch"])

    @property
    def auto_compaction(self) -> str:
        return self.texts.get(AUTO_COMPACTION, "")

    @property
    def peer_url(self) -> str:
        return self.member().peer_url

    @property
    def advertised_url(self) -> str:
        return self.member().advertised_url

    def member(self) -> Member:
        """The member, as far as labels describe it.  Raises KeyError or ValueError if they do
        not."""
        texts = self.texts
        if self.number < 1 or self.epoch < 0:
            raise ValueError("invalid member number or epoch")
        attributes = legible(json.loads(texts["attributes"]))
        return Member(
            name=texts["member"],
            generation=self.generation,
            role=Role.VOTER,
            step=Step.LAUNCHING,
            initial_state=texts["initial-state"],
            scheme=texts["scheme"],
            certified=texts.get(CERTIFIED) == "true",
            host=texts["host"],
            peer_port=int(texts["peer-port"]),
            client_port=int(texts["client-port"]),
            metrics_port=int(texts.get(METRICS_PORT, "0")),
            agent_id="",
            hostname=texts["hostname"],
            region=texts["region"],
            zone=texts["zone"],
            attributes={str(k): str(v) for k, v in attributes.items()},
            artifact=texts["artifact"],
            volume=float(texts.get(VOLUME, "0")),
        )
