"""The progress steps that the status shows during the stories of `scripts/`."""

from itertools import groupby
from pathlib import Path

import pytest

from etcdmesos.cluster.status.progress import progress_of
from tests.cluster.stage import Stage
from tests.cluster.story_files import story_blocks


def progress_in(name):
    """Yield the progress after each block of the script `name`."""
    stage = Stage()
    for directives, expected in story_blocks(
        (Path(__file__).parent / f"scripts/{name}.txt").read_text()
    ):
        if expected is None:
            continue
        stage.play("\n".join(line for line in directives.splitlines() if not line.startswith("#")))
        yield progress_of(stage.model, stage.now)


def current_steps(name):
    """Yield the operation and its current step as text, after each block of the script."""
    for progress in progress_in(name):
        if progress is None:
            yield ""
            continue
        steps = progress.to_json()["steps"]
        now = [step["text"] for step in steps if step["state"] == "now"]
        assert [step["state"] for step in steps[: progress.steps_done]] == [
            "done"
        ] * progress.steps_done
        yield f"{progress.operation}: {''.join(now)}"


HEALING = [
    "replacing a member: find an agent",
    "replacing a member: add etcd-4 as a learner",
    "replacing a member: start it",
    "replacing a member: wait for it to catch up",
    "replacing a member: promote it to voter",
]
STARTING = [
    "starting a new cluster: find agents for 3 members",
    "starting a new cluster: launch the members",
    "starting a new cluster: wait until they agree on a leader",
]
RESEEDING = [
    "reseeding: compare the survivors' data",
    "reseeding: stop the survivors",
    "reseeding: start a new cluster from etcd-5",
    "reseeding: find an agent",
    "reseeding: add etcd-6 as a learner",
]
RESTORING = [
    "restoring a backup: check the backup",
    "restoring a backup: find an agent",
    "restoring a backup: fetch the backup there",
    "restoring a backup: start a new cluster from it",
    "restoring a backup: find an agent",
    "restoring a backup: add etcd-5 as a learner",
]


@pytest.mark.parametrize(
    ("script", "steps"),
    [
        ("bootstrap_three", ["", *STARTING, ""]),
        ("heal_one_of_three", ["", "replacing a member: remove etcd-2", *HEALING, ""]),
        ("reseed_three_of_five", ["", *RESEEDING]),
        ("restore_lost", ["", *RESTORING]),
        ("defrag", [*(f"freeing space in etcd: defragment etcd-{n}" for n in (2, 3, 1)), ""]),
        ("foreign_member", [""]),
        ("rollout", [*(f"rollout: update etcd-{n}" for n in (2, 3)), ""]),
        ("restart_leader", ["restarting etcd-1: stop it", ""]),
    ],
)
def test_progress_steps_are_reported_in_order(script, steps):
    """Each script is a story in scripts/, and its current step is read after each of its blocks.

    Repeats are merged, and an empty string means that no operation is in progress.
    """
    assert [step for step, _ in groupby(current_steps(script))] == steps


def test_a_rollout_counts_the_members_that_are_done():
    """The story scripts/rollout.txt updates three members, and two of its steps are sampled.

    After step 1 of 3 comes step 2 of 3, not step 1 of 2.
    """
    counted = [
        (progress.steps_done, len(progress.steps))
        for progress in progress_in("rollout")
        if progress is not None
    ]
    assert [step for step, _ in groupby(counted)] == [(0, 3), (1, 3)]


@pytest.mark.parametrize("script", ["heal_one_of_three", "rollout", "restart_leader"])
def test_the_total_number_of_progress_steps_stays_constant_during_an_operation(script):
    """Each script is a story in scripts/, and the steps are counted after each of its blocks."""
    assert (
        len({len(progress.steps) for progress in progress_in(script) if progress is not None}) == 1
    )


def test_status_still_shows_the_current_step_of_a_paused_rollout():
    """A scheduler with another CPU limit takes over, so a rollout must update all three members."""
    stage = Stage()
    stage.play("""\
        given healthy
        start cpus=0.5
        record stored
        subscribed fw-1
        state""")
    # `sandbox=` reports where a member's data is, so that it can restart with that data.
    stage.play("""\
        running etcd-1 etcd-2 etcd-3 reconciled sandbox=/s
        tick 3
        rollout start
        tick 11""")
    stage.play("rollout pause")
    assert str(progress_of(stage.model, stage.now)) == "rollout, step 1 of 3: update etcd-2"


def test_the_progress_of_a_migration_off_mesos_names_the_member_being_replaced():
    """The operator adds the external member x, which will replace one of the members on Mesos.

    The member that is announced before x starts is the one whose removal is saved after x is
    promoted.
    """
    stage = Stage()
    output = stage.play("""\
        given healthy
        move-out x=http://x:2380
        outcome done add x
        tick 10""")
    assert "etcd-3, etcd-2, etcd-1" in output
    announced = progress_of(stage.model, stage.now)
    stage.play("started-outside x\netcd etcd-1 etcd-2 etcd-3 x\ntick 11")
    stage.play("outcome done promote x\ntick 3")
    assert announced.operation == f"replacing {stage.model.record.change.member}"
    assert progress_of(stage.model, stage.now).steps == announced.steps
