"""For any settings, `config set` changes no other value, and what is shown can be set again."""

import tempfile
from pathlib import Path

import pytest
from attrs import evolve
from hypothesis import given, reject, settings
from hypothesis import strategies as st
from pyrage.x25519 import Identity

from etcdmesos.backups.retention import Keep
from etcdmesos.cli import scheduler_flags
from etcdmesos.cli.ctl import setting_texts
from etcdmesos.cli.flags import default_text, parse_settings
from etcdmesos.cluster.queries.setting_values import exported_values, values_in_effect
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.cluster_config import (
    CLUSTER_FLAGS,
    ClusterConfig,
    cluster_values,
    placement_constraints,
)
from etcdmesos.cluster.state.commands import AnswerOperator
from etcdmesos.cluster.status.configuration import settings_report
from etcdmesos.config.applied_settings import with_new_file, with_values
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.errors import BadUsage
from etcdmesos.flags import OneOf, boolean, duration, mebibytes
from tests.cluster.stage import Stage

LONG_OPTION = "cors=" + ", ".join(["http://host"] * 20)
CONSTRAINTS = (
    *("", "@zone:GROUP_BY:3", "rack:LIKE:a,hostname:UNIQUE", r"rack:LIKE:\d{1\,3}"),
    *('[["rack", "LIKE", "é #1: .*"]]', r'[["a:b", "CLUSTER", " two  spaces\\"]]'),
)
TEXTS = {
    "cluster-size": st.sampled_from("1357"),
    "constraints": st.sampled_from(CONSTRAINTS),
    "container-image": st.sampled_from(["", "debian:12"]),
    "sandbox-cpu-limit": st.floats(0.2, 64).map(str),
    "etcd-option": st.sampled_from(["log-level=warn", "log-level=info", LONG_OPTION]),
    "auto-compaction-retention": st.sampled_from(["0", "12", "90m", "7d"]),
    "backup-public-key": st.sampled_from([str(Identity.generate().to_public()) for _ in "ab"]),
    "backup-keep": st.sampled_from(["48", "010", "7d", "48,daily=7"]),
}


def texts_of(flag):
    if flag.name in TEXTS:
        return TEXTS[flag.name]
    if isinstance(flag.kind, OneOf):
        return st.sampled_from(flag.kind.words)
    return {
        boolean: st.sampled_from(["true", "off"]),
        duration: st.builds("{}{}".format, st.decimals(60, 999, places=2), st.sampled_from("smhd")),
        mebibytes: st.builds("{}B".format, st.integers(2**30, 2**36)),
    }[flag.kind]


def values_in_file(file):
    return {name: file[CLUSTER_FLAGS[name].key] for name in file.settings}


def as_json(values):
    return {name: list(v) if isinstance(v, tuple) else v for name, v in values.items()}


def parsed(arguments):
    """Return the values that `config set` sends for these arguments."""
    return as_json(values_in_file(setting_texts.parse_assignments(arguments)))


assignments = st.lists(
    st.sampled_from(list(CLUSTER_FLAGS.values())).flatmap(
        lambda flag: texts_of(flag).map(lambda text: f"{flag.name}={text}")
    ),
    min_size=1,
    max_size=6,
    unique_by=lambda argument: argument.partition("=")[0],
).map(parsed)


class ConfiguredCluster:
    """A healthy cluster of three, which was created with `own_flags`."""

    def __init__(self, own_flags):
        self.own_config = with_values(
            SchedulerConfig(master="m:5050", mesos_role="etcd"), None, own_flags
        )
        self.stage = stage = Stage()
        stage.play("given healthy")
        stage.settings = evolve(
            stage.settings.with_config(self.own_config), given=frozenset(own_flags)
        )
        stage.stored = evolve(stage.stored, config=None)  # so this scheduler supplies them
        stage.play("failover")

    @property
    def values(self):
        return values_in_effect(self.stage.model)

    def request(self, event_type, **fields):
        """Send an operator's request, assert that it is accepted, and return the answer."""
        self.stage.feed(event_type(number=1, **fields))
        *_, answer = (
            sent for sent in self.stage.issued_commands if isinstance(sent, AnswerOperator)
        )
        assert answer.accepted, answer.text
        return answer

    def store(self, event_type, config):
        return self.request(event_type, settings=ClusterConfig(**cluster_values(config)))

    def set(self, values):
        try:
            config = with_values(self.own_config, self.stage.model.record.config, values)
        except BadUsage:
            reject()
        return self.store(e.SetConfigAsked, config)


@given(assignments, st.lists(assignments, min_size=1, max_size=3), st.integers(1, 7))
def test_set_changes_no_other_value(own_flags, commands, size):
    """`own_flags` are the scheduler's settings at its start.

    Each of `commands` has the values of one `config set`.  An earlier `resize` must survive it too.
    """
    cluster = ConfiguredCluster(own_flags)
    for values in commands:
        cluster.request(e.ResizeAsked, size=size)
        before = cluster.values
        answer = cluster.set(values)
        after = as_json(cluster.values)
        assert {change["name"] for change in answer.details["changes"]} <= values.keys()
        for name, old in as_json(before).items():
            # An etcd option replaces only the option with the same name.  The generated names
            # differ in their first four letters.
            if name == "etcd-option" and name in values:
                [new] = values[name]
                others = [option for option in old if option[:4] != new[:4]]
                assert sorted(after[name]) == sorted([*others, new])
            else:
                assert after[name] == values.get(name, old)


def meaning(cluster):
    """Return the values in effect, with those parsed that are stored as they were typed."""
    rules = placement_constraints(cluster.stage.model.settings.config)
    return cluster.values | {
        "constraints": rules,
        "backup-public-key": set(cluster.stage.model.settings.public_keys),
        "backup-keep": Keep.parse(cluster.values["backup-keep"]),
    }


@pytest.mark.parametrize("name", CLUSTER_FLAGS)
@settings(max_examples=15)
@given(st.data())
def test_a_shown_value_means_the_same_when_it_is_set(name, data):
    """The value comes from a file, or is the default.  It is set here and in another cluster."""
    flag = CLUSTER_FLAGS[name]
    texts = data.draw(st.lists(texts_of(flag), max_size=3 if flag.repeatable else 1))
    arguments = [f"{name}={text}" for text in texts]
    cluster = ConfiguredCluster(parsed(arguments))
    before = meaning(cluster)
    rows = settings_report(cluster.stage.model, 0.0)["settings"]
    values = parsed([f"{name}={row['value']}" for row in rows if row["name"] == name])
    assert cluster.set(values).details["changes"] == []
    other = ConfiguredCluster({})
    other.set(values)
    assert meaning(cluster) == before
    assert meaning(other)[name] == before[name]


@pytest.mark.parametrize("flag", CLUSTER_FLAGS.values(), ids=CLUSTER_FLAGS)
def test_a_default_in_the_help_can_be_set(flag):
    """The help has either one word, which is a value, or a description."""
    if len(words := default_text(flag).split()) == 1:
        cluster = ConfiguredCluster({})
        before = cluster.values
        cluster.set(parsed([f"{flag.name}={words[0]}"]))
        assert cluster.values == before


@given(assignments, st.lists(assignments, max_size=2), st.integers(1, 7))
def test_applying_an_export_changes_no_value(own_flags, commands, size):
    """`own_flags` are the scheduler's settings at its start.

    After some `config set` commands and a resize, the test exports the settings as YAML and applies
    that file.
    """
    cluster = ConfiguredCluster(own_flags)
    for values in commands:
        cluster.set(values)
    cluster.request(e.ResizeAsked, size=size)
    before = cluster.values
    entries = setting_texts.file_entries(as_json(exported_values(cluster.stage.model)))
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "settings.yaml"
        path.write_text(setting_texts.to_yaml(entries))
        file = parse_settings(scheduler_flags.FLAGS, scheduler_flags.read_config_file(str(path)))
    config = with_new_file(
        cluster.own_config, cluster.stage.model.record.config, as_json(values_in_file(file))
    )
    answer = cluster.store(e.ApplyConfigAsked, config)
    assert cluster.values == before
    assert (answer.details["changes"], answer.details["changed"]) == ([], False)
