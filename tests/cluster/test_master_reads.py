"""A scheduler that waits for long reads less and less from the master."""

from attrs import evolve

from etcdmesos.cluster.state.commands import Launch, ReadMasterState
from etcdmesos.cluster.state.events import MasterStateRead
from etcdmesos.cluster.state.record import Origin
from etcdmesos.mesos.master_state import MasterState
from tests.cluster import make
from tests.cluster.stage import Stage

NAME_TAKEN = make.master_state(others={"fw-0": ("etcd-1-1",)})


def answer_reads(stage: Stage, state: MasterState, ticks: int, seconds: float) -> list[float]:
    """Let `ticks` times `seconds` pass, answer each read with `state`, and return their times."""
    times = []
    for _ in range(ticks):
        stage.play(f"tick {seconds}")
        assert stage.model is not None
        if (read := stage.model.under_way(ReadMasterState)) is not None:
            times.append(stage.now)
            stage.feed(
                MasterStateRead(
                    state=state, subscription=read.subscription, agents_only=read.agents_only
                )
            )
    return times


def new_cluster(name: str = "etcd-c") -> Stage:
    stage = Stage()
    stage.play(f"start framework_name='\"{name}\"'\nrecord none")
    return stage


def test_a_cluster_without_room_reads_only_the_agents_and_backs_off() -> None:
    """No offer arrives for a fourth member in 1600 s, and the master is read only three times."""
    stage = Stage()
    stage.play("given healthy\nresize 4")
    stage.issued_commands.clear()
    assert len(answer_reads(stage, make.master_state(), ticks=8, seconds=200)) == 3
    assert all(
        read.agents_only for read in stage.issued_commands if isinstance(read, ReadMasterState)
    )


def test_an_interruption_of_the_search_for_room_keeps_the_backoff() -> None:
    """The first read comes after 30 s without an offer, and the next is due after about 300 s.

    A silent member interrupts the search (`suppress`), and its return resumes it (`revive`).
    """
    stage = Stage()
    stage.play("given healthy\nresize 4")
    assert answer_reads(stage, make.master_state(), ticks=1, seconds=40)
    assert "suppress" in stage.play("etcd etcd-1 etcd-2\ntick 10")
    assert "revive" in stage.play("etcd etcd-1 etcd-2 etcd-3\ntick 10")
    assert not answer_reads(stage, make.master_state(), ticks=1, seconds=60)


def test_new_clusters_that_wait_for_the_operator_read_rarely_and_at_different_times() -> None:
    """Another framework has the name of the clusters a and b, which each wait for two hours.

    The first cluster reads the master's state only about five times in the second hour.
    """
    first_times, second_times = (
        answer_reads(new_cluster(name), NAME_TAKEN, 720, 10) for name in "ab"
    )
    assert 4 <= len([time for time in first_times if time > 3600]) <= 6
    assert first_times != second_times


def test_a_new_cluster_that_waits_for_agents_reads_every_30_seconds() -> None:
    """The master still waits for one agent during 600 s, so there are at least 20 reads."""
    times = answer_reads(new_cluster(), make.master_state(outstanding=1), ticks=60, seconds=10)
    assert len(times) >= 20


def test_an_old_state_is_read_again_before_a_cluster_that_was_blocked_starts() -> None:
    """`Origin.ESTABLISHED` in the record blocks the bootstrap for 600 s, and is then taken back.

    Another framework may have taken the name since the last read, so offers alone launch nothing.
    """
    stage = Stage()
    stage.play("given connected")
    assert stage.model is not None
    record = stage.model.record
    stage.model = evolve(stage.model, record=evolve(record, starts_from=Origin.ESTABLISHED))
    stage.play("asleep 0")
    answer_reads(stage, make.master_state(others={"fw-1": ()}), ticks=60, seconds=10)
    stage.model = evolve(stage.model, record=record)
    assert "read the master's state" in stage.play("offers a b c")
    assert not any(isinstance(command, Launch) for command in stage.issued_commands)
    assert "launch" in stage.play("state\noffers a b c")
