"""Reads a framework's tasks and scheduler URLs from the Mesos master, and keeps the result."""

from collections.abc import Callable, Iterable

from attrs import define, field

from etcdmesos.errors import Unavailable
from etcdmesos.locator.hints import MasterView, build_master_view
from etcdmesos.locator.lookup_sources import Frameworks, Sources, StillReading
from etcdmesos.locator.master_schedule import MasterSchedule
from etcdmesos.mesos.tasks import TaskState


@define
class Master:
    """What a finder has learned from the master."""

    _cluster_name: str
    _sources: Sources
    _clock: Callable[[], float]
    schedule: MasterSchedule
    admin_urls: tuple[str, ...]
    """The master has last listed these.  A reinstalled cluster's scheduler may have one too."""
    view: MasterView = field(factory=MasterView)
    no_members_reason: str = ""

    def prepare_read(
        self, name: str, framework_ids: Iterable[str], *, cluster_serves: bool
    ) -> Callable[[], Frameworks]:
        """Return a read of the frameworks called `name`, which may run on another thread."""
        known_ids = sorted({*framework_ids, *self.view.framework_ids} - {""})
        now, agent_count = self._clock(), self._sources.agent_count()

        def read() -> Frameworks:
            """Read the known frameworks, and search by name only if they may have a successor."""
            by_id = {
                framework.id: framework
                for framework_id in known_ids
                for framework in self._sources.frameworks_with_id(name, framework_id)
            }
            known = tuple(by_id.values())
            has_scheduler = any(framework.active for framework in known)
            has_members = any(task.state is TaskState.RUNNING for f in known for task in f.tasks)
            is_in_use = has_members and (has_scheduler or cluster_serves)
            if is_in_use or not self.schedule.claim_search(now, agent_count):
                return known
            return self._sources.frameworks(name)

        return read

    def update(self, name: str, read: Callable[[], Frameworks], *, has_cluster: bool) -> bool:
        """Keep the result of `read`, and schedule the next one.  Return True on success."""
        try:
            frameworks = read()
        except Unavailable as error:
            self.no_members_reason = str(error)
            if not isinstance(error, StillReading):
                self.schedule.record_read(self._clock(), has_cluster=has_cluster)
            return False
        self.schedule.record_read(self._clock(), has_cluster=has_cluster)
        self.view = build_master_view(frameworks, self._cluster_name)
        self.admin_urls = self.view.admin_urls or self.admin_urls
        address = self._sources.master_address()
        self.no_members_reason = (
            f"framework {name} at the Mesos master {address} has no running member yet"
            if frameworks
            else f"the Mesos master {address} has no framework {name}"
        )
        return True
