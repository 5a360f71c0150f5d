"""Once a cluster has served, no scheduler's file changes its settings, however old the file is."""

from attrs import evolve
from hypothesis import example, given
from hypothesis import strategies as st

from etcdmesos.cluster.queries.setting_values import as_texts, values_in_effect
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.cluster_config import CLUSTER_FLAGS, ClusterConfig
from etcdmesos.cluster.state.codec import decode, encode
from etcdmesos.cluster.state.commands import AnswerOperator
from etcdmesos.cluster.state.settings import BackupSettings, Settings
from etcdmesos.flags import OneOf, boolean, duration, mebibytes
from tests.cluster import make
from tests.cluster.stage import Stage

MACHINE = make.settings(role="etcd", backups=BackupSettings(target="s3://b/etcd", tool="test"))
FOUNDER = {"cluster_size": 3, "volume_size": 0.0}
"""With these values, `given healthy` can start the cluster."""
SIZES = st.sampled_from([1, 3, 5, 7])
VALUES = {
    "cluster-size": SIZES,
    "constraints": st.sampled_from([(), ("hostname:UNIQUE",)]),
    "container-image": st.sampled_from(["", "debian:12"]),
    "sandbox-cpu-limit": st.sampled_from([0.5, 2.0]),
    "etcd-option": st.sampled_from([("log-level=warn",), ("quota-backend-bytes=99999999",)]),
    "auto-compaction-retention": st.sampled_from(["0", "90m"]),
    "backup-keep": st.sampled_from(["1", "7d", "48,daily=7"]),
    "backup-public-key": st.sampled_from([(), ("age1a",), ("age1a", "age1b")]),
}
VALUES_BY_KIND = {
    boolean: st.booleans(),
    duration: st.sampled_from([60.0, 900.0, 86400.0]),
    mebibytes: st.sampled_from([1024.0, 4096.0]),
}


def values_of(flag):
    if isinstance(flag.kind, OneOf):
        return st.sampled_from(flag.kind.words)
    return VALUES[flag.name] if flag.name in VALUES else VALUES_BY_KIND[flag.kind]


values = st.fixed_dictionaries({}, optional={f.key: values_of(f) for f in CLUSTER_FLAGS.values()})
steps = st.one_of(
    st.tuples(st.sampled_from(["take over", "take over as a standby"]), st.integers(0, 2)),
    st.tuples(st.sampled_from(["set", "apply"]), values),
    st.tuples(st.just("resize"), SIZES),
    st.tuples(st.just("reset"), st.none()),
)


def take_over(stage: Stage, own: Settings, as_standby: bool) -> None:
    stage.stored, stage.settings = decode(encode(stage.stored)), evolve(own, elected=as_standby)
    standing_by = "leader-seen http://other\nrecord stored\nleadership gained\n" * as_standby
    stage.play(f"start\n{standing_by}record stored")
    assert stage.model.may_change_record


def request_of(stage: Stage, kind: str, argument):
    """Return the request, and the size that it sets, if any."""
    if kind == "resize":
        return e.ResizeAsked(number=1, size=argument), argument
    if kind == "reset":
        return e.ResetConfigAsked(number=1), stage.settings.config.cluster_size
    if kind == "apply":
        request = e.ApplyConfigAsked(number=1, settings=ClusterConfig(**argument))
    else:
        request = e.SetConfigAsked(number=1, settings=evolve(stage.stored.config, **argument))
    return request, argument.get("cluster_size")


def in_effect(stage: Stage):
    """Return the shown values but the size, and the settings that the controller acts on."""
    texts = as_texts(values_in_effect(stage.model))
    del texts["cluster-size"]
    used = stage.model.settings
    local = {"cluster_size": 0, "cluster_size_given": False, "elected": False}
    return texts, evolve(used, config=evolve(used.config, cluster_size=None), **local)


@given(st.tuples(values, values, values), st.lists(steps, min_size=1, max_size=8))
@example(({}, {"cluster_size": 7}, {}), [("resize", 3), ("apply", {}), ("take over", 1)])
def test_only_commands_change_settings_but_a_larger_size_grows_a_cluster(files, history):
    """The first of `files` creates the cluster, and then the steps of `history` follow."""
    schedulers = [MACHINE.with_config(ClusterConfig(**file)) for file in files]
    stage = Stage()
    stage.settings = MACHINE.with_config(ClusterConfig(**files[0] | FOUNDER))
    stage.play("given healthy")
    assert stage.stored.served
    is_size_set = False
    for kind, argument in history:
        before, size = in_effect(stage), stage.stored.target_size
        if kind.startswith("take over"):
            take_over(stage, schedulers[argument], as_standby=kind != "take over")
            assert in_effect(stage) == before
            asked = 0 if is_size_set else files[argument].get("cluster_size", 0)
            assert stage.stored.target_size == max(size, asked)
            continue
        request, new_size = request_of(stage, kind, argument)
        stage.feed(request)
        *_, answer = (x for x in stage.issued_commands if isinstance(x, AnswerOperator))
        new_size = answer.accepted and new_size
        is_size_set |= bool(new_size)
        assert stage.stored.target_size == (new_size or size)
