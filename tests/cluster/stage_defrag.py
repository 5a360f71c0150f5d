"""Story directives for defragmentation."""

from etcdmesos.cluster.requests.defrag import dry_run_of_defrag
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.defrag import Defragmented
from etcdmesos.cluster.state.model import Model
from etcdmesos.statemachine.step import Event

MIB = 1024 * 1024


class DefragDirectives:
    """A mixin that adds the defragmentation directives to Stage."""

    model: Model | None
    now: float

    def feed(self, event: Event, label: str = "", quiet: bool = False) -> None:
        raise NotImplementedError

    def emit(self, line: str) -> None:
        raise NotImplementedError

    def do_defrag(self) -> None:
        """`defrag`: Print the dry run of a defragmentation, and send the request."""
        assert self.model is not None
        for line in dry_run_of_defrag(self.model, self.now)["lines"]:
            self.emit(f"dry run: {line}")
        self.feed(e.DefragAsked(number=1))

    def do_defragmented(self, member: str, after: str = "1") -> None:
        """`defragmented MEMBER [MIB]`: Report the member's size after its defragmentation.

        The default is 1 MiB.  The size before was 8 MiB, which is also the quota.
        """
        sizes = Defragmented(member=member, before=8 * MIB, after=int(after) * MIB, quota=8 * MIB)
        self.feed(e.MemberDefragmented(sizes=sizes), member)
