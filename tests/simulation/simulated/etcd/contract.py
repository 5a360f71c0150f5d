"""One small interface over simulated and real etcd, for the contract tests.

Members are identified by numbers.  A call returns its value or its GatewayError.  Both kinds of
etcd elect faster than by default, so that the tests with the real one stay short.
"""

from collections.abc import Callable, Sequence
from typing import Protocol

from etcdmesos.adapters.etcd.gateway import GatewayError, ListedMember, MemberList, Outcome
from etcdmesos.etcd.members import MemberHealth
from tests.support.waiting import TimedOut

TOKEN = "etcd-cluster"
HEARTBEAT, ELECTION = 40, 400
"""Raft's timing in milliseconds.  With less, a real leader on a busy machine is deposed."""
CALL_TIMEOUT = 10.0
"""Seconds a call waits by default."""
SILENCE_TIMEOUT = 0.5
"""Seconds without a response to Status after which a member counts as silent."""
HEALTHY_AFTER = 5.3
"""Seconds for which peers must be connected before etcd allows a membership change."""

NOTICED_AFTER = 0.5
"""Seconds within which a member notices that a peer's process has died.

Until then it may count the dead peer: real etcd accepted 7 of 8 adds that were sent right after a
SIGKILL.
"""


class Cluster(Protocol):
    """The operations on a set of etcd members, each of which has its own host or ports."""

    version: str
    timeout: float
    """Seconds a call waits.  Generous: the contract says nothing about speed, and a slow machine
    must not look like an unknown outcome; tests that expect silence shorten it."""

    def start(
        self,
        number: int,
        initial: Sequence[int] = (),
        *,
        state: str = "new",
        token: str = TOKEN,
        force: bool = False,
        quota: int = 0,
    ) -> None:
        """Start a member on its directory, once the running members of `initial` serve peers."""
        ...

    def kill(self, number: int) -> None: ...
    def terminate(self, number: int) -> None: ...
    def pause(self, number: int) -> None: ...
    def resume(self, number: int) -> None: ...
    def exit_status(self, number: int) -> int | None:
        """Return the member's exit status, or None while it runs."""
        ...

    def logged(self, number: int, text: str) -> bool: ...
    def peer_url(self, number: int) -> str: ...
    def wait(self, seconds: float) -> None: ...

    def status(self, number: int, timeout: float = CALL_TIMEOUT) -> MemberHealth | GatewayError: ...
    def put(self, number: int, key: str, size: int = 1) -> int | GatewayError: ...
    def get(self, number: int, key: str, *, serializable: bool) -> int | GatewayError: ...
    def progress(self, number: int) -> GatewayError | None: ...
    def members(self, number: int, *, linearizable: bool) -> MemberList | GatewayError: ...
    def add(
        self, number: int, new: int, *, learner: bool = True
    ) -> ListedMember | GatewayError: ...
    def promote(self, number: int, member_id: str) -> GatewayError | None: ...
    def remove(self, number: int, member_id: str) -> GatewayError | None: ...
    def move_leader(self, number: int, to: str) -> GatewayError | None: ...
    def disarm(self, number: int, member_id: str) -> object: ...

    def set_auth_enabled(self, number: int, on: bool) -> None:
        """Enable or disable authentication.  All other calls are sent without credentials."""
        ...

    def snapshot(self, number: int) -> object:
        """Download a snapshot from the member."""
        ...

    def restore(self, snapshot: object, number: int, token: str, *, bump: int = 0) -> None:
        """Restore `snapshot` as a cluster whose only member is `number`, raising revisions by
        `bump`.

        That member must have no data directory.
        """
        ...

    def copy_data(self, number: int, to: int) -> None: ...
    def wipe(self, number: int) -> None: ...


def until(cluster: Cluster, condition: Callable[[], object], seconds: float = 60.0) -> None:
    """Wait until the condition holds."""
    for _ in range(int(seconds / 0.03)):
        if condition():
            return
        cluster.wait(0.03)
    raise TimedOut(f"not within {seconds:g} s")


def health(cluster: Cluster, number: int) -> MemberHealth:
    answer = cluster.status(number)
    assert isinstance(answer, MemberHealth), answer
    return answer


def has_applied_all(cluster: Cluster, number: int) -> bool:
    """Return whether the member has applied all committed entries."""
    answer = health(cluster, number)
    return answer.applied_index == answer.commit_index


def is_silent(cluster: Cluster, number: int) -> bool:
    """Return whether the member accepts connections but does not respond, even to Status."""
    answer = cluster.status(number, SILENCE_TIMEOUT)
    return isinstance(answer, GatewayError) and answer.outcome is Outcome.UNKNOWN


def serves(cluster: Cluster, number: int) -> bool:
    """Return whether the member reports a leader.

    The timeout is short, because a starting member may leave a request unanswered.
    """
    answer = cluster.status(number, 1.0)
    return isinstance(answer, MemberHealth) and answer.leader != ""


def bootstrap(cluster: Cluster, size: int) -> None:
    for number in range(size):
        cluster.start(number, range(size))
    for number in range(size):
        until(cluster, lambda number=number: serves(cluster, number))  # type: ignore[misc]


def put_until_acknowledged(cluster: Cluster, number: int, key: str) -> int:
    """Retry a put until it is acknowledged, and return its revision.

    An attempt whose response was lost may have been committed too.
    """
    answers: list[int | GatewayError] = []

    def try_put() -> int | None:
        answers.append(cluster.put(number, key))
        return answers[-1] if isinstance(answers[-1], int) else None

    until(cluster, lambda: try_put() is not None)
    answer = answers[-1]
    assert isinstance(answer, int)
    return answer


def leader_of(cluster: Cluster, numbers: range | list[int]) -> int:
    """Return the number of the member that the first of `numbers` reports as the leader."""
    statuses = [health(cluster, number) for number in numbers]
    ids = [status.member_id for status in statuses]
    return numbers[ids.index(statuses[0].leader)]


def wait_for_exit(cluster: Cluster, number: int) -> int:
    until(cluster, lambda: cluster.exit_status(number) is not None)
    status = cluster.exit_status(number)
    assert status is not None
    return status


def failure_of(answer: object) -> tuple[Outcome, str]:
    """Assert that a call has failed, and return its outcome and message."""
    assert isinstance(answer, GatewayError), answer
    return answer.outcome, str(answer)


def members_of(answer: MemberList | GatewayError) -> tuple[ListedMember, ...]:
    """Assert that a MemberList call has succeeded, and return the members."""
    assert isinstance(answer, MemberList), answer
    return answer.members
