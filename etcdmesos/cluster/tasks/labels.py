"""This module writes and parses the labels of a member's task.

The master keeps the labels, so a lost record can be rebuilt from them.  They are public, so they
must not contain secrets.
"""

import json
from collections.abc import Mapping
from typing import Self

from attrs import frozen

from etcdmesos.cluster.state.record import Member, Record, Role, Step, format_token
from etcdmesos.mesos.json_text import replace_surrogates

PREFIX = "etcd-mesos/"


CLUSTER = f"{PREFIX}cluster"
"""This label holds the cluster's name."""


AUTO_COMPACTION = "auto-compaction"
"""This label holds the cluster's auto-compaction setting, if the record has one."""


CERTIFIED = "certified"
"""This label marks a member that has a certificate, but also accepts connections without TLS."""


METRICS_PORT = "metrics-port"
"""This label holds the member's separate port for metrics, if it has one."""


VOLUME = "volume"
"""This label holds the size in MiB of the member's persistent volume, if it has one."""


FIRST_FRAMEWORK = "first-framework"
"""This label holds the ID of the cluster's first framework, if Mesos has removed that one."""


LEFTOVER = "leftover"
"""This label replaces "member" on a task that never starts etcd."""


def labels_of(member: Member, record: Record) -> tuple[tuple[str, str], ...]:
    """Return the labels for the task of `member`, as (key, value) pairs."""
    labels = {
        "cluster": record.cluster_name,
        "member": member.name,
        "generation": str(member.generation),
        "epoch": str(record.epoch),
        # Unlike etcd's token, this one names the current framework, which proxies check.
        "token": format_token(record.cluster_name, record.framework_id, member.generation),
        "initial-state": member.initial_state,
        "scheme": member.scheme,
        "host": member.host,
        "peer-port": str(member.peer_port),
        "client-port": str(member.client_port),
        "hostname": member.hostname,
        "region": member.region,
        "zone": member.zone,
        "attributes": json.dumps(dict(member.attributes), sort_keys=True),
        "artifact": member.etcd_sha256,
    }
    if record.auto_compaction:
        labels[AUTO_COMPACTION] = record.auto_compaction
    if record.first_framework_id:
        labels[FIRST_FRAMEWORK] = record.first_framework_id
    if member.has_optional_tls:
        labels[CERTIFIED] = "true"
    if member.metrics_port:
        labels[METRICS_PORT] = str(member.metrics_port)
    if member.volume_size:
        labels[VOLUME] = str(member.volume_size)
    return tuple((PREFIX + key, text) for key, text in labels.items())


@frozen(kw_only=True)
class Labels:
    """The master keeps these labels of a member's task, and they describe the member."""

    texts: Mapping[str, str]
    """This maps each label's key, without `PREFIX`, to its value."""

    @classmethod
    def parse(cls, labels: Mapping[str, str], cluster_name: str, framework_id: str) -> Self | None:
        """Parse the labels of a member of this cluster and framework, or else return None."""
        texts = {k.removeprefix(PREFIX): v for k, v in labels.items() if k.startswith(PREFIX)}
        parsed = cls(texts=texts)
        try:
            token = format_token(cluster_name, framework_id, parsed.generation)
            parsed.member()  # raises if a label is missing or invalid
        except KeyError, ValueError, AttributeError:
            return None
        is_own_task = (texts.get("cluster"), texts.get("token")) == (cluster_name, token)
        return parsed if is_own_task else None

    @classmethod
    def parse_member_or_leftover(
        cls, labels: Mapping[str, str], cluster_name: str, framework_id: str
    ) -> Self | None:
        """Parse labels like `parse`, but also those of a task that keeps a former member's data.

        Such a task has the member's name in the label `LEFTOVER` instead of "member".
        """
        as_member = {f"{PREFIX}member": labels.get(PREFIX + LEFTOVER, ""), **labels}
        return cls.parse(as_member, cluster_name, framework_id)

    @property
    def reads_only(self) -> bool:
        """Return whether the task only keeps a former member's data, and never starts etcd."""
        return LEFTOVER in self.texts

    @property
    def number(self) -> int:
        return int(self.texts["member"].removeprefix("etcd-"))

    @property
    def generation(self) -> int:
        """Return the cluster's generation at the launch.  Each reseed or restore raises it."""
        return int(self.texts["generation"])

    @property
    def epoch(self) -> int:
        """Return the epoch of the scheduler that launched the task.  Each failover raises it."""
        return int(self.texts["epoch"])

    @property
    def auto_compaction(self) -> str:
        """Return the auto-compaction setting that the task was launched with, or ""."""
        return self.texts.get(AUTO_COMPACTION, "")

    @property
    def first_framework_id(self) -> str:
        """Return the ID of the removed framework that the cluster began with, or ""."""
        return self.texts.get(FIRST_FRAMEWORK, "")

    @property
    def peer_url(self) -> str:
        return self.member().peer_url

    @property
    def advertised_url(self) -> str:
        return self.member().advertised_url

    def member(self) -> Member:
        """Return the member that the labels describe.

        Raises KeyError or ValueError if a label is missing or invalid.
        """
        texts = self.texts
        if self.number < 1 or self.epoch < 0:
            raise ValueError("invalid member number or epoch")
        attributes = replace_surrogates(json.loads(texts["attributes"]))
        return Member(
            name=texts["member"],
            generation=self.generation,
            role=Role.VOTER,
            step=Step.LAUNCHING,
            initial_state=texts["initial-state"],
            scheme=texts["scheme"],
            has_optional_tls=texts.get(CERTIFIED) == "true",
            host=texts["host"],
            peer_port=int(texts["peer-port"]),
            client_port=int(texts["client-port"]),
            metrics_port=int(texts.get(METRICS_PORT, "0")),
            agent_id="",
            hostname=texts["hostname"],
            region=texts["region"],
            zone=texts["zone"],
            attributes={str(k): str(v) for k, v in attributes.items()},
            etcd_sha256=texts["artifact"],
            volume_size=float(texts.get(VOLUME, "0")),
        )
