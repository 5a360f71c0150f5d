"""When listing a sandbox makes it unnecessary to launch a task that looks for a member's data."""

import pytest

from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.status.why import why
from tests.cluster.stage import Stage


def cluster_after_member_exit(name: str = "etcd-3", options: str = "") -> Stage:
    """Return a cluster, led by etcd-1, in which the member has just exited."""
    stage = Stage()
    stage.play(f"given healthy {options}\nagents-list-sandboxes")
    stage.play("running etcd-1 etcd-2 etcd-3 sandbox=/s\ntick 0.1")
    stage.issued_commands.clear()
    stage.play(f"failed {name}")
    return stage


def launches_and_removals(stage: Stage) -> list[str]:
    launched = [
        f"launch {command.tasks[0].id}"
        for command in stage.issued_commands
        if isinstance(command, c.Launch)
    ]
    return launched + [
        f"remove {command.member}"
        for command in stage.issued_commands
        if isinstance(command, c.RemoveMember)
    ]


def sandbox_listings(stage: Stage) -> list[c.ListSandbox]:
    return [command for command in stage.issued_commands if isinstance(command, c.ListSandbox)]


def test_a_failed_member_whose_sandbox_has_no_data_is_removed_instead_of_relaunched():
    """The follower etcd-3 has exited on agent c, and its sandbox /s has only log files."""
    stage = cluster_after_member_exit()
    stage.play("offers c\nsandbox etcd-3 stderr stdout")
    assert sandbox_listings(stage) == [c.ListSandbox(task_id="etcd-3-1", agent_id="c", path="/s")]
    assert launches_and_removals(stage) == ["remove etcd-3"]


@pytest.mark.parametrize("entries", ["data stderr", "aside stderr", "MOVED stderr", ""])
def test_a_member_that_may_have_data_restarts_at_once(entries):
    """The follower etcd-3 has exited on agent c, and its sandbox lists these `entries`.

    `aside` is data from before a reseed, MOVED points to another sandbox, and an empty list proves
    nothing.
    """
    stage = cluster_after_member_exit()
    stage.play(f"offers c\nsandbox etcd-3 {entries}")
    assert launches_and_removals(stage) == ["launch etcd-3-2"]


@pytest.mark.parametrize("outcome", [e.CommandFailed, e.CommandUnknown, e.CommandDone])
def test_a_member_restarts_at_once_if_its_sandbox_cannot_be_listed(outcome):
    """An adapter that does not know the command may answer in any of these ways."""
    stage = cluster_after_member_exit()
    stage.play("offers c")
    details = {} if outcome is e.CommandDone else {"reason": "404"}
    stage.feed(outcome(command=sandbox_listings(stage)[0], **details))
    assert launches_and_removals(stage) == ["launch etcd-3-2"]


def test_a_slow_sandbox_listing_does_not_delay_a_member_restart():
    """The follower etcd-3 has exited, and its restart waits at most 1 s for the listing.

    The late listing of the first task's sandbox shows no data, but must not get the member removed.
    """
    stage = cluster_after_member_exit()
    stage.play("offers c\ntick 1")
    assert launches_and_removals(stage) == ["launch etcd-3-2"]
    stage.play("failed etcd-3-2\nsandbox etcd-3-1 stderr\ntick 1")
    assert launches_and_removals(stage) == ["launch etcd-3-2"]


def test_a_sandbox_listing_that_arrives_too_late_does_not_get_the_member_removed():
    """The follower etcd-3 has exited, and a listing without data arrives 11 s later."""
    stage = cluster_after_member_exit()
    stage.play("tick 11\nsandbox etcd-3 stderr\noffers c")
    assert launches_and_removals(stage) == ["launch etcd-3-2"]


def test_failed_members_are_relaunched_instead_of_removed_without_quorum():
    """The sandbox of the exited etcd-3 lists no data, but etcd-2 fails too, and writes time out.

    Both are relaunched to look for their data, and the sandbox of etcd-2 is not even listed.
    """
    stage = cluster_after_member_exit()
    stage.play("""\
        etcd etcd-1 progress=timeout
        sandbox etcd-3 stderr
        failed etcd-2
        offers b c""")
    assert launches_and_removals(stage) == ["launch etcd-2-2", "launch etcd-3-2"]
    assert len(sandbox_listings(stage)) == 1


def test_a_member_is_relaunched_if_quorum_is_lost_during_its_removal():
    """The sandbox of the exited etcd-3 lists no data, so its removal starts.

    Then etcd-2 fails.  The helper lists launches before removals, whatever their order in time.
    """
    stage = cluster_after_member_exit()
    stage.play("""\
        sandbox etcd-3 stderr
        etcd etcd-1 leader=none
        failed etcd-2
        offers c""")
    assert launches_and_removals(stage) == ["launch etcd-3-2", "remove etcd-3"]


def test_the_sandbox_of_a_leader_or_of_a_member_with_a_volume_is_not_listed():
    """In the first case the leader, etcd-1, exits.

    In the second, a follower with a volume exits.
    """
    assert not sandbox_listings(cluster_after_member_exit("etcd-1"))
    assert not sandbox_listings(cluster_after_member_exit(options="role=etcd volume=512"))


def interrupted_bootstrap() -> Stage:
    """Return a bootstrap whose tasks a new scheduler finds gone, without a saved start."""
    stage = Stage()
    stage.play("""\
        given launched
        agents-list-sandboxes
        start
        record stored
        subscribed fw-1""")
    stage.play("""\
        state
        gone etcd-1 etcd-2 etcd-3 reconciled
        etcd
        tick 10""")
    stage.issued_commands.clear()
    return stage


def test_members_of_an_interrupted_bootstrap_are_restarted_if_any_sandbox_has_data():
    """A new scheduler finds the three tasks of a bootstrap gone, and lists their sandboxes.

    Only the last listing has `data`, and all three members then get a second task.
    """
    stage = interrupted_bootstrap()
    stage.play("sandbox etcd-1 stderr\nsandbox etcd-2\ntick 10")
    assert why(stage.model, stage.now) == (
        "checking whether the members that an earlier scheduler launched have run and left data; "
        "all members died, and none was seen serving"
    )
    stage.play("sandbox etcd-3 data stderr")
    stage.play("tick 3\noffers a b c d e f")
    assert launches_and_removals(stage) == ["launch etcd-1-2", "launch etcd-2-2", "launch etcd-3-2"]


@pytest.mark.parametrize("last_answer", ["sandbox etcd-3 stderr", "tick 30"])
def test_an_interrupted_bootstrap_starts_over_if_no_data_is_found_in_any_sandbox(last_answer):
    """A new scheduler finds the three tasks of a bootstrap gone, and lists their sandboxes.

    No listing has data, and the third may time out after 30 s.  Three new members are launched.
    """
    stage = interrupted_bootstrap()
    stage.play(f"sandbox etcd-1 stderr\nsandbox etcd-2\n{last_answer}")
    stage.play("tick 3\noffers a b c d e f")
    assert launches_and_removals(stage) == ["launch etcd-4-1", "launch etcd-5-1", "launch etcd-6-1"]
