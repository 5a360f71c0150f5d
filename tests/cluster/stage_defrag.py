"""The stage's directives for making space in etcd."""

from __future__ import annotations

from etcdmesos.cluster.requests.defrag import dry_run_of_defrag
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.defrag import Defragmented
from etcdmesos.cluster.state.model import Model
from etcdmesos.statemachine.step import Event

MIB = 1024 * 1024


class DefragDirectives:
    """What a Stage is given in addition."""

    model: Model | None
    now: float

    def feed(self, event: Event, said: str = "", quiet: bool = False) -> None:
        raise NotImplementedError

    def say(self, line: str) -> None:
        raise NotImplementedError

    def do_defrag(self) -> None:
        """Asked over the admin interface, after a dry run."""
        assert self.model is not None
        for line in dry_run_of_defrag(self.model, self.now)["lines"]:
            self.say(f"dry run: {line}")
        self.feed(e.DefragAsked(number=1))

    def do_defragmented(self, member: str, after: str = "1") -> None:
        """It is through with it, and of 8 MiB so many are left; its quota is 8 MiB."""
        sizes = Defragmented(member=member, before=8 * MIB, after=int(after) * MIB, quota=8 * MIB)
        self.feed(e.MemberDefragmented(sizes=sizes), member)
