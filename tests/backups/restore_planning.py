"""Plans restores from backups and change logs that exist only in memory."""

from attrs import evolve

from etcdmesos.backups.changes import BadSegment, Extent, Revision, Segment
from etcdmesos.backups.manifest import (
    Branch,
    Catalogue,
    Manifest,
    make_backup_name,
    newest_first,
    origin_of,
)
from etcdmesos.backups.plan import Request, plan_restore
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.source import Source
from etcdmesos.units import iso
from tests.backups.aged_backups import OWN_ORIGIN

BUMP = 10**9


class FakeBackupStore:
    """Segments in memory.  A busy cluster writes once a second, and takes a backup every 100 s."""

    def __init__(self):
        self.backups, self.broken, self.uninstalled = [], [], set()
        self.logs, self.listing_count = {}, 0

    def add_cluster(
        self, cluster, since, count=1, *, owner="prod", busy=True, source=None, **options
    ):
        """Simulate a cluster and return its backups.  `source` is the plan it was restored from."""
        revision, branch = options.get("revision", 1), None
        if source is not None:
            taken = source.revision or source.base.revision
            revision = taken + BUMP
            branch = Branch(
                backup=source.base.name, revision=taken, first_revision=revision, at=since
            )
        for at in range(since, since + 100 * count, 100):
            name = make_backup_name(
                iso(at).replace("-", "").replace(":", ""), origin_of(cluster), 1, 1
            )
            backup = evolve(
                backup_at_minute(0), name=name, cluster_id=cluster, taken_at=at, revision=revision
            )
            restored_from = branch.backup if branch else ""
            self.backups.append(
                evolve(
                    backup,
                    framework=owner,
                    branch=branch if owner else None,
                    restored_from=restored_from,
                )
            )
            extent = Extent(after=revision, last=revision + 100 * busy, since=at, until=at + 100)
            self.logs[name], revision = (cluster, extent), extent.last
        if options.get("uninstalled"):
            self.uninstalled.add(origin_of(cluster))
        return self.backups[-count:]

    def folders(self):
        return self.logs

    def listings(self, folders):
        self.listing_count += len(folders)
        return [self.logs.get(folder, ())[1:] for folder in folders]

    def read(self, folder, cluster_id, extent):
        if self.logs[folder] != (cluster_id, extent):
            raise BadSegment("holds another segment")
        numbers = range(extent.after + 1, extent.last + 1)
        revisions = [Revision(n, extent.since + n - extent.after, ()) for n in numbers]
        return Segment(cluster_id=cluster_id, extent=extent, revisions=revisions)

    def repository(self):
        catalogue = Catalogue(
            backups=newest_first(self.backups),
            broken=tuple(self.broken),
            uninstalled=frozenset(self.uninstalled),
            read_at=0.0,
        )
        return RepositoryView(catalogue, self)

    def plan(self, at=None, name="", **request):
        return plan_restore(self.repository(), Request(source=Source(name=name, at=at), **request))

    def restored(self, *moment, **request):
        """Return the cluster ID and the revision that the plan would restore."""
        plan = self.plan(*moment, **request)
        read = [
            revision.number for revision in plan.log.revisions(plan.base.revision, plan.revision)
        ]
        return plan.base.cluster_id, max([plan.base.revision, *read])


def backup_at_minute(
    minute: int, origin: str = OWN_ORIGIN, revision: int = 1, generation: int = 1, epoch: int = 1
) -> Manifest:
    return Manifest(
        name=make_backup_name(f"20261122T20{minute:02}00Z", origin, generation, epoch),
        cluster="demo",
        cluster_id=f"{origin}-{generation}",
        generation=generation,
        member="etcd-1",
        taken_at=60.0 * minute,
        revision=revision,
        term=1,
        etcd_version="3.5.30",
        size=1,
        sha256="",
        tool="test",
    )


def choose_backup(listed, source, origin, refused=(), into_running_cluster=False):
    """Return the backup that a restore from `source` would pick from the catalogue `listed`."""
    request = Request(
        source=source,
        origin=origin,
        refused=refused,
        into_running_cluster=into_running_cluster,
        with_log=False,
    )
    return plan_restore(RepositoryView(listed), request).base
