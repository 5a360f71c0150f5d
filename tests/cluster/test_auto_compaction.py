"""The auto-compaction options that members get, and which scheduler's flag decides them."""

from attrs import evolve

from etcdmesos.cluster.state.codec import encode
from etcdmesos.cluster.state.commands import Launch
from etcdmesos.protocol.member_spec import MemberSpec
from tests.cluster.stage import Stage

KEEP_AN_HOUR = ("--auto-compaction-mode=periodic", "--auto-compaction-retention=1h")
KEEP_30_MINUTES = (KEEP_AN_HOUR[0], "--auto-compaction-retention=30m")
REPLACE_ETCD_3 = """\
    failed etcd-3
    etcd etcd-1 etcd-2
    tick 5
    outcome done remove
    tick 5
    offers d
    outcome done add
    tick 5"""


def launched_options(stage: Stage) -> list[tuple[str, ...]]:
    """Return the etcd options of each task launched so far."""
    launches = [command for command in stage.issued_commands if isinstance(command, Launch)]
    tasks = [task for launch in launches for task in launch.tasks]
    return [MemberSpec.from_json(task.data).options for task in tasks]


def healthy_cluster(*flags: str) -> Stage:
    stage = Stage()
    stage.play(" ".join(("given healthy", *flags)))
    return stage


def restart_scheduler(stage: Stage, *flags: str) -> Stage:
    """Let a new scheduler with `flags` take over the stored record."""
    names = "etcd-1 etcd-2 etcd-3"
    stage.play(f"""\
        start size=3 {" ".join(flags)}
        record stored
        subscribed fw-1
        running {names}""")
    stage.play("tick 5")
    assert stage.model is not None
    assert stage.model.phase == "healthy"
    return stage


def test_members_of_a_new_cluster_keep_an_hour_of_history():
    """The three first members get the options, and so does a fourth that is added later."""
    stage = healthy_cluster()
    stage.play(REPLACE_ETCD_3)
    assert launched_options(stage) == [KEEP_AN_HOUR] * 4


def test_an_existing_cluster_gets_no_auto_compaction_by_default():
    """The cluster starts without compaction, and then the setting is erased from its record.

    That is how an older scheduler wrote the record.  None of the four members gets an option.
    """
    stage = healthy_cluster('auto_compaction="\\"0\\""')
    assert stage.stored is not None
    assert b'"auto_compaction": "0"' in encode(stage.stored)
    stage.stored = evolve(stage.stored, auto_compaction="")
    restart_scheduler(stage).play(REPLACE_ETCD_3)
    assert launched_options(stage) == [()] * 4


def test_the_compaction_setting_persists_when_a_later_scheduler_omits_the_flag():
    """The second scheduler sets 30 minutes, and the third has no flag.

    The first three members were launched with the default of an hour, and the fourth by the third
    scheduler.
    """
    stage = restart_scheduler(healthy_cluster(), 'auto_compaction="\\"30m\\""')
    restart_scheduler(stage).play(REPLACE_ETCD_3)
    assert launched_options(stage) == [*[KEEP_AN_HOUR] * 3, KEEP_30_MINUTES]


def test_the_operators_etcd_options_are_passed_after_the_schedulers_own():
    """etcd uses the last value, so the operator's options override the scheduler's."""
    stage = healthy_cluster("etcd_options='[\"--snapshot-count=7\"]'")
    assert launched_options(stage) == [(*KEEP_AN_HOUR, "--snapshot-count=7")] * 3
