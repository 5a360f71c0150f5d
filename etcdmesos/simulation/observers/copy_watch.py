"""Watches what every disk, volume and backup really holds, and who destroys it.

It takes only the name of an undo backup from the record, as the operator does.  Nothing is judged
here: see `oracles/data.py`.
"""

import itertools
import math
import re
from collections.abc import Iterator

from attrs import evolve, frozen

from etcdmesos.backups.source import LATEST
from etcdmesos.cluster.queries.quorum import quorum
from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.status import report
from etcdmesos.local_mesos.model.resources import render
from etcdmesos.mesos.resources import Resource, disk_root, volume_id
from etcdmesos.protocol import orders
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.simulation import facts as f
from etcdmesos.simulation.advice_facts import LatestRequested
from etcdmesos.simulation.engine.hosts import DiskContent, Host
from etcdmesos.simulation.engine.network import address_of
from etcdmesos.simulation.observers.member_watch import MemberWatch
from etcdmesos.simulation.observers.reach_watch import ReachWatch
from etcdmesos.simulation.oracles.books import sandbox_of
from etcdmesos.simulation.simulated.backups.storage import BACKUP_ENDPOINT as BACKUPS
from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.simulation.simulated.etcd.data_directory import DataDirectory, Snapshot
from etcdmesos.simulation.simulated.etcd.members import hex_id
from etcdmesos.statemachine.step import Command, Event
lazy from etcdmesos.simulation.world import World

MOUNT_DETECTION_SECONDS = 30.0
"""Nothing announces a mount, so a scheduler may act on outdated information for this long."""
MOVE_SECONDS = 200.0
"""This time without faults is enough to move members out of sandboxes that Mesos will delete."""


@frozen
class _StoredData:
    """A data directory, and where it is or was."""

    host: Host
    path: str
    data: DataDirectory
    destroyed: bool = False


def _has_wrong_values(data: DataDirectory) -> bool:
    """Return whether a fault has silently corrupted values in this data directory."""
    return bool(data.log.base.corruptions_from(data.cluster_id))


def _contains_quorum(member_ids: tuple[int, ...], voters: set[int]) -> bool:
    """Return whether `member_ids` include a majority of `voters`."""
    return len(voters.intersection(member_ids)) >= quorum(len(voters))


class CopyWatch:
    """The copies of the data in one world."""

    def __init__(self, world: World, members: MemberWatch) -> None:
        """Start to track the copies of etcd's data, which are data directories and backups.

        A token is a cluster's --initial-cluster-token.  A seed is the first member of a cluster
        that is restored from a snapshot.
        """
        self._world = world
        self._members = members
        self.reachability = ReachWatch(world)
        self._clusters: list[int] = []
        """The cluster IDs, in the order in which the clusters started."""
        self._announced_index = -1
        """The position of the newest cluster that clients were directed to."""
        self._census_by_seed: dict[str, f.Census] = {}
        """The list of all copies (census) when each seed was first told to start, by token."""
        self._started_tokens: set[str] = set()
        self._undo_backup = ""
        """The backup taken just before a rollback, which is a restore over a running cluster."""
        self._uncopyable: set[str] = set()
        """The keys in data that could not be copied since the last request for a rollback."""
        self._launched_tokens: list[str] = []
        """The tokens that tasks were launched with, oldest first."""
        self._abandoned_tokens: set[str] = set()
        """The tokens of bootstraps that a later cluster has overtaken.  They are not reported."""
        self._from_backups: set[str] = set()
        """Tokens of the seeds that were restored from backups."""
        self._released_paths: set[str] = set()
        """Sandboxes whose tasks the product has ended, and data that it removes, by path."""
        self._spare_keys: dict[str, frozenset[str]] = {}
        """The keys that current members and backups had when each sandbox was given up."""
        self._released_volumes: set[str] = set()
        self._destroyed: list[_StoredData] = []
        """What the product destroyed while no quorum had a copy of its own."""
        self._declared_gone: set[DataDirectory] = set()
        """The data that the operator has given up."""
        self._unnoticed_until: dict[DiskContent, float] = {}
        """When the scheduler should have noticed data that reappeared as its disk was mounted."""
        self._created_at: dict[DataDirectory, float] = {}
        self._record_cutoff_time = math.inf
        """A fault has destroyed what the record said of data that was created after this time."""

    # What the product does

    def on_scheduler_step(self, fact: f.Stepped) -> None:
        """Note what a scheduler step means for the data: losses that the operator accepts, the
        backup for undoing a restore, and a new cluster that clients are directed to."""
        answers = (
            command for command in fact.step.commands if isinstance(command, c.AnswerOperator)
        )
        if any(answer.accepted for answer in answers):
            self._on_request_accepted(fact.event)
        if any(isinstance(command, c.SendMessage) for command in fact.step.commands):
            reseed = fact.step.model.record.reseed
            # A message may start a new cluster, and `on_command_sent` then needs the undo backup.
            self._undo_backup = reseed.undo_backup if reseed is not None else ""
        clients_not_yet_sent_to_newest_cluster = self._announced_index < len(self._clusters) - 1
        if clients_not_yet_sent_to_newest_cluster:
            self._detect_announcement(fact)
        if fact.step.model.phase == "healthy":
            self._record_cutoff_time = math.inf  # the record knows of all current data again
            self.reachability.on_cluster_healthy()

    def _on_request_accepted(self, request: Event) -> None:
        """Note which data the operator agrees to lose with this accepted request."""
        if isinstance(request, e.ReseedAsked):
            self._world.see(f.LossAccepted(request="reseed", member=request.member))
        elif isinstance(request, e.RestoreAsked):
            self._uncopyable.clear()  # forget the keys that could not be copied before this request
            if request.over_living:
                self._world.see(f.LossAccepted(request="restore -over-living"))
                if any(map(self._world.observer.clients.can_commit, self._world.etcd.processes)):
                    return  # only without a quorum may it count as a plain restore
            if request.source == LATEST and request.at is None:
                self.on_latest_requested()
            else:
                self._world.see(f.LossAccepted(request="restore"))
        elif isinstance(request, e.CancelRestoreAsked):
            self._world.see(f.LossAccepted(request="restore -cancel"))
        elif isinstance(request, e.UninstallAsked):
            self._world.see(f.LossAccepted(request="uninstall"))
        elif isinstance(request, e.ReleaseAsked | e.DeclareDeadAsked):
            self._write_off_members(request)
        elif isinstance(request, e.RebuildAsked) and request.without:
            self._write_off_members(e.DeclareDeadAsked(number=0, members=request.without))

    def on_latest_requested(self) -> None:
        """Note a request to restore the latest backup.  It gives up unreachable data, and data that
        the record does not know if the status has warned that disks may have newer data."""
        was_warned = Code.DISKS_MAY_BE_NEWER in self._world.operator.reason_codes()
        census = self.census() if was_warned else self.full_census()
        reachable = (copy for copy in census.copies if not copy.unreachable_for)
        keys = frozenset(key for copy in reachable for key in copy.keys)
        self._world.see(LatestRequested(request="restore", reachable_keys=keys))

    def on_removed_as_wrong(self, name: str) -> None:
        """Stop counting the data of a corrupt member that the operator removes with etcdctl."""
        self._write_off_members(e.ReleaseAsked(number=0, members=(name,)))

    def _write_off_members(self, request: e.ReleaseAsked | e.DeclareDeadAsked) -> None:
        """Stop counting the data of the members that the operator releases or declares dead.

        If a member that is declared dead ran under Mesos, its data still counts, because the
        scheduler could restart or read it.  The request then only skips the reseed timeout.
        """
        stored = [
            _StoredData(host, path, data)
            for host in self._world.hosts.all()
            for path, data in host.disk.all_contents().items()
            if isinstance(data, DataDirectory)
        ]
        # A directory is named <member>, <member>-<generation> if a reseed has set it aside, or
        # <member>.etcd if the member runs outside Mesos.
        name_pattern = "|".join(map(re.escape, request.members))
        named_copies = (
            item
            for item in stored
            if re.search(rf"(^|/)({name_pattern})(-[0-9]+|\.etcd)?$", item.path)
        )
        folders = set()
        self._world.ledger.data.declared_dead |= isinstance(request, e.DeclareDeadAsked)
        for copy in named_copies:
            managed = copy.host.name in self._world.mesos.agents
            if managed and isinstance(request, e.DeclareDeadAsked):
                self.reachability.on_declared_dead(copy.host)
            else:
                folders.add(sandbox_of(copy.path))
        # The request also covers the other data in the members' sandboxes.
        self._declared_gone |= {item.data for item in stored if sandbox_of(item.path) in folders}

    def _detect_announcement(self, fact: f.Stepped) -> None:
        """Report a cluster as announced when the scheduler's `/members` first sends clients to it.

        `_clusters` is in order of creation, and `_announced_index` marks the last announced one.
        """
        newer = self._clusters[self._announced_index + 1 :]
        ready = [p for p in self._world.etcd.processes if p.ready and p.cluster_id in newer]
        # The first member of a new cluster may die between the save and the next step.
        saved = [cluster for cluster in newer if hex_id(cluster) == fact.before.record.cluster_id]
        if not ready and not saved:
            return
        # Use the model from before the step, because clients see only what has been saved.
        urls = {m["clientURL"] for m in report.members(fact.before, fact.now) if m["serving"]}
        if not urls:
            return
        for cluster in [p.cluster_id for p in ready if p.options.client_url in urls] or saved:
            position = self._clusters.index(cluster)
            if position > self._announced_index:
                self._announced_index = position
                now = self._world.clock.now
                self._world.see(f.ClusterAnnounced(cluster=hex_id(cluster), now=now))

    def on_command_sent(self, command: Command) -> None:
        """Note the commands that start a new cluster, let a stopped etcd run, or launch tasks."""
        if isinstance(command, c.SendMessage):
            message = orders.decode(command.data)
            if isinstance(message, orders.Seed) and message.token not in self._census_by_seed:
                # List all copies of the data now, to judge later whether the newest was chosen.
                self._census_by_seed[message.token] = self._census_for_new_cluster()
            if isinstance(message, orders.Release):
                self._on_release_sent(message.task_id)
        elif isinstance(command, c.Launch):
            for task in command.tasks:
                token = MemberSpec.from_json(task.data).token
                if token not in self._launched_tokens:
                    self._launched_tokens.append(token)

    def _census_for_new_cluster(self) -> f.Census:
        """Return what all disks and backups hold, so oracles can check that the newest is used."""
        census = self.full_census()
        if self._undo_backup:  # taken of a running cluster that a restore is replacing
            undo = self._world.observer.log.keys_saved_with(self._undo_backup)
            census = evolve(census, undo=undo, uncopyable=frozenset(self._uncopyable))
        copies = (*census.copies, *self._copies_with_change_log())
        return evolve(census, copies=tuple(dict.fromkeys(copies)))

    def _on_release_sent(self, task_id: str) -> None:
        """Note that the task's etcd may run again, if a reseed has kept it stopped."""
        for executor in self._world.executors.running:
            if executor.container.executor_id == task_id and executor.core.model.record.held:
                self.reachability.on_hold_released(executor.container.host)

    def on_master_call(self, command: Command) -> None:
        """Note the volumes and sandboxes that a scheduler gives up with this call to the master."""
        if isinstance(command, c.DestroyVolumes):
            self._released_volumes |= set(map(_folder_name, command.volumes))
        elif isinstance(command, c.Launch):
            self._released_volumes -= {_folder_name(v) for t in command.tasks for v in t.create}
        elif isinstance(command, c.Kill | c.Shutdown):
            # A member's executor has the id of its task.
            target = command.task_id if isinstance(command, c.Kill) else command.executor_id
            containers = (executor.container for executor in self._world.executors.running)
            for container in containers:
                if container.executor_id == target:
                    self.on_sandbox_given_up(container.sandbox)
        elif isinstance(command, c.Acknowledge) and command.status.terminal:
            for container in self._world.executors.finished:
                # A drain is the operator's doing, and cannot end without the acknowledgement.
                is_drained = self._world.mesos.is_deactivated(container.host.name)
                if container.executor_id == command.status.task_id and not is_drained:
                    self.on_sandbox_given_up(container.sandbox)

    def on_sandbox_given_up(self, sandbox: str) -> None:
        """Blame etcd-mesos for a later loss of `sandbox`, because it ends the task."""
        self._released_paths.add(sandbox)
        if sandbox not in self._spare_keys:
            copies = self._durable_copies(without=sandbox)
            self._spare_keys[sandbox] = frozenset(key for copy in copies for key in copy.keys)

    def before_executor_deletes(self, path: str) -> None:
        """Blame etcd-mesos, and not a fault, for the coming deletion of `path`."""
        self._released_paths.add(path)

    def on_snapshot_restored(self, token: str, snapshot: Snapshot) -> None:
        """Note whether the new cluster with this `token` is being made from a backup."""
        storage = self._world.storage
        if storage is not None and storage.is_from_backup(snapshot):
            self._from_backups.add(token)

    # What happens to the data

    def on_entry_applied(self, process: EtcdProcess, token: str) -> None:
        """Note when a data directory is first used, and report a new cluster at its first entry.

        `token` is the one with which the cluster began.  A restarted seed's options have another.
        """
        if process.directory is not None:
            self._created_at.setdefault(process.directory, self._world.clock.now)
        if process.cluster_id in self._clusters:
            return  # already reported
        if process.options.name == f.NAMESAKE:
            return  # a member of another framework that has the same name as ours
        if token in self._abandoned_tokens:
            return
        seed_tokens = self._census_by_seed.keys()
        if token in self._launched_tokens:
            # This cluster overtakes the bootstraps that were launched before it.  Ignore them if
            # they still start.  Seeds are always reported.
            earlier_tokens = self._launched_tokens[: self._launched_tokens.index(token)]
            self._abandoned_tokens.update(set(earlier_tokens) - seed_tokens)
        # A census lists all copies of the data.  For a reseed or restore, use the one that was
        # taken when its first member (the seed) was told to start.
        census = self._census_by_seed.get(token) or self.full_census()
        if self._world.settings.start_empty and token not in seed_tokens:
            self._world.see(f.LossAccepted(request="-start-empty"))
        self._clusters.append(process.cluster_id)
        self._started_tokens.add(token)
        self._world.see(
            f.ClusterBegan(
                cluster=hex_id(process.cluster_id),
                keys=frozenset(process.raft.state.keys),
                seeded=token in seed_tokens,
                from_backup=token in self._from_backups,
                census=census,
            )
        )

    def on_copy_failed(self, data: DiskContent | None) -> None:
        """Note that a fault has prevented a snapshot of a stopped member's data."""
        if isinstance(data, DataDirectory):
            self._uncopyable.update(data.logged_keys())

    def on_late_mount(self, contents: list[DiskContent]) -> None:
        """Give the scheduler time to notice the data directories on a disk mounted late."""
        for content in contents:
            if isinstance(content, DataDirectory):
                self._unnoticed_until[content] = self._world.clock.now + MOUNT_DETECTION_SECONDS

    def on_agent_gone(self, host: Host) -> None:
        """Write off the data on a machine whose agent the operator has marked as gone."""
        self._declared_gone |= {
            stored.data for stored in self._intact_directories() if stored.host is host
        }

    def on_record_rolled_back(self, time: float) -> None:
        """Note that a fault has reset the scheduler's record to `time`, so it omits newer data."""
        self._record_cutoff_time = min(self._record_cutoff_time, time)
        for token in self._started_tokens:  # the older record may use these again
            self._census_by_seed.pop(token, None)

    def on_deleted(self, host: Host, path: str, content: DiskContent) -> None:
        """Report an intact data directory that was deleted because of etcd-mesos, not a fault."""
        if not isinstance(content, DataDirectory) or not self._is_intact(content):
            return
        folder = sandbox_of(path)
        # "Released" means that etcd-mesos has deleted it, or has allowed Mesos to do so.
        volume = folder.rpartition("/")[2] in self._released_volumes
        # A disk that is wiped while its machine is off is a fault, whatever was on it.
        if not host.up:
            return
        released = volume or folder in self._released_paths or path in self._released_paths
        if not released and not self._had_time_to_move(host, folder):
            return
        if _has_wrong_values(content):
            member = hex_id(content.member_id)
            now = self._world.clock.now
            self._world.see(f.DamagedDataDestroyed(member=member, now=now))
        self._report_destroyed(_StoredData(host, path, content, destroyed=True), volume=volume)

    def _had_time_to_move(self, host: Host, sandbox: str) -> bool:
        """Return whether a task still runs under its agent's former ID, long after the faults."""
        world = self._world
        if not world.healed or world.clock.now < world.healed_at + MOVE_SECONDS:
            return False
        containers = (executor.container for executor in world.executors.running)
        return any(
            container.sandbox == sandbox and container.agent_id != world.mesos.agent_id(host.name)
            for container in containers
        )

    def _report_destroyed(self, stored: _StoredData, *, volume: bool) -> None:
        """Report data that was deleted from a `volume` or a sandbox, and the copies that remain."""
        in_use = self._is_in_use(stored.data) and not self._has_given_way(stored.data.cluster_id)
        needed = in_use and not self._others_are_a_quorum(stored.data)
        # Deleting a current member's sandbox is harmless while a quorum still has its data.
        if in_use and not needed and not volume:
            return
        copy = self._as_copy(stored)
        others = tuple(self._durable_copies())
        if not in_use:
            # Old data matters only for recovery by hand, for which other old data serves as well.
            others += (*self._former_members_copies(), *self._equally_damaged_copies(stored.data))
            # Mesos deletes a sandbox long after its task has ended.  Faults in between are not the
            # product's doing.
            spare = self._spare_keys.get(sandbox_of(stored.path), frozenset())
            copy = evolve(copy, keys=copy.keys - spare)
        if needed:
            # Remember it, so that a later loss of quorum or writes is blamed on etcd-mesos.
            self._destroyed.append(stored)
        self._world.see(f.CopyDestroyed(copy=copy, volume=volume, in_use=in_use, others=others))

    def _has_given_way(self, cluster: int) -> bool:
        """Return whether a rebuilt record has gone back from `cluster` to an earlier one."""
        record = self._world.ledger.saved_record
        earlier = map(hex_id, self._clusters[: self._clusters.index(cluster)])
        return record is not None and record.cluster_id in earlier

    def _former_members_copies(self) -> Iterator[f.Copy]:
        """Yield the intact data directories that no current member uses."""
        for stored in self._intact_directories():
            if not self._is_in_use(stored.data):
                yield self._as_copy(stored)

    def _equally_damaged_copies(self, data: DataDirectory) -> Iterator[f.Copy]:
        """Yield the data directories that have wrong values, but only those that `data` has too."""
        for stored in self._intact_directories():
            if _has_wrong_values(stored.data) and stored.data.log.base.flips <= data.log.base.flips:
                yield self._as_copy(stored)

    def _others_are_a_quorum(self, data: DataDirectory) -> bool:
        """Return whether a quorum of the deleted `data`'s cluster still has its data on disk."""
        voters = self._members.voters(data.cluster_id)
        members_with_data = self._data_by_member(data.cluster_id, destroyed=()).keys()
        return len(voters & members_with_data) >= quorum(len(voters))

    # What exists

    def census(self) -> f.Census:
        """Return the data directories and backups from which a new cluster could be made now."""
        self.reachability.poll()
        return f.Census(
            now=self._world.clock.now,
            copies=tuple(self._copies()),
            majority=self._intact_majority(),
        )

    def full_census(self) -> f.Census:
        """Return the census with every other data directory, even if no record knows of it."""
        census = self.census()
        return evolve(census, copies=(*census.copies, *self._all_directories()))

    def _all_directories(self) -> Iterator[f.Copy]:
        """Yield every undamaged data directory of these clusters, even if no record lists it."""
        for host in self._world.hosts.all():
            for path, data in host.disk.all_contents().items():
                if not isinstance(data, DataDirectory) or data.cluster_id not in self._clusters:
                    continue
                if data.damaged or _has_wrong_values(data):
                    continue
                copy = self._as_copy(_StoredData(host, path, data))
                if path in host.disk.paths and self._is_intact(data):
                    yield copy
                elif data not in self._declared_gone:  # its disk is not mounted, or only just
                    yield evolve(copy, reachable=False, unreachable_for=math.inf)
        # What the operator has given up counts even after its deletion, as no fault destroyed it.
        released = (data.logged_keys() for data in self._declared_gone if not data.damaged)
        yield f.Copy(name="released data", keys=frozenset().union(*released), released=True)

    def serving_cluster(self) -> tuple[str, frozenset[str] | None]:
        """Return the ID and keys of the newest cluster that has a leader, or ("", None)."""
        leaders = [
            p
            for p in self._world.etcd.processes
            if p.serving_peers and p.raft.leadership is not None and p.cluster_id in self._clusters
        ]
        if not leaders:
            return "", None
        newest = max(leaders, key=lambda p: (self._clusters.index(p.cluster_id), p.raft.term))
        # A follower may acknowledge a committed write while the leader's database is locked.
        states = [
            p.raft.state
            for p in self._world.etcd.processes
            if p.serving_peers
            and p.cluster_id == newest.cluster_id
            and newest.raft.state.applied < p.raft.state.applied <= newest.raft.commit
        ]
        latest = max(states, key=lambda state: state.applied, default=newest.raft.state)
        return hex_id(newest.cluster_id), frozenset(latest.keys)

    def readable_key_sets(self) -> Iterator[frozenset[str]]:
        """Yield the keys in each data directory or backup that an operator could read now."""
        yield from (copy.keys for copy in self._durable_copies() if copy.reachable)
        yield from (
            self._as_copy(stored).keys for stored in self._intact_directories() if stored.host.up
        )

    def usable_directories(self) -> Iterator[f.Copy]:
        """Yield the data of current and former members from which a cluster could be recovered."""
        has_served = self._announced_index >= 0 or bool(self._world.ledger.acknowledged)
        for stored in self._intact_directories():
            data = stored.data
            if not has_served or data.cluster_id not in self._clusters:
                continue
            if _has_wrong_values(data) or not self._can_be_found(stored):
                continue
            # A learner has no data until its first entries or its snapshot have arrived.
            if data.log.last_index and (self._is_in_use(data) or self._is_left_over(stored)):
                yield self._as_copy(stored)

    def _is_left_over(self, stored: _StoredData) -> bool:
        """Return whether this is the data of a replaced cluster's member, and was not given up."""
        data, folder = stored.data, sandbox_of(stored.path)
        return (
            self._members.is_listed(data.cluster_id, data.member_id)
            and stored.path.startswith(f"{folder}/data/")
            and folder not in self._released_paths
        )

    def usable_backups(self) -> Iterator[f.Copy]:
        """Yield the backups that the scheduler could restore, with their stored change log."""
        names = {f"the backup {b.name}" for b in self._world.operator.restorable_backups()}
        if names:
            yield from (copy for copy in self._durable_copies() if copy.name in names)

    def _intact_directories(self) -> Iterator[_StoredData]:
        """Yield the intact data directories on all machines."""
        for host in self._world.hosts.all():
            for path in host.disk.paths:
                data = host.disk.read(path)
                if isinstance(data, DataDirectory) and self._is_intact(data):
                    yield _StoredData(host, path, data)

    def _can_be_found(self, stored: _StoredData) -> bool:
        """Return whether a scheduler could find this data, although the record may have lost it.

        A fault may replace the record with an older one, which lacks the data created since.  Until
        the cluster is healthy again, such a sandbox is known only through the executor that runs in
        it.  Mesos shows a volume, unless its agent has forgotten it.
        """
        if stored.destroyed:
            return True  # etcd-mesos itself deleted it, which must not excuse a loss
        if self._created_at.get(stored.data, 0.0) < self._record_cutoff_time:
            return True
        folder = sandbox_of(stored.path)
        if "volumes/" in folder and self._agent_knows_volume(stored.host, folder):
            return True
        held = any(
            folder == executor.container.sandbox for executor in self._world.executors.running
        )
        return held and not self.reachability.outage(stored.host.name).ongoing

    def _agent_knows_volume(self, host: Host, folder: str) -> bool:
        """Return whether the agent's resources include the volume in `folder`."""
        resources = map(Resource.from_json, render(self._world.mesos.disks[host.name].total))
        return folder.rpartition("/")[2] in map(_folder_name, filter(volume_id, resources))

    def _is_intact(self, data: DataDirectory) -> bool:
        """Return whether a data directory is non-empty, undamaged and usable for a recovery.

        It is unusable if the operator has declared it gone or its disk was only just mounted,
        unless an etcd has it open.
        """
        unnoticed = self._world.clock.now < self._unnoticed_until.get(data, 0.0)
        written_off = (unnoticed or data in self._declared_gone) and data.holder is None
        return not data.empty and not data.damaged and not written_off

    def _is_in_use(self, data: DataDirectory) -> bool:
        """Return whether the data's member is still listed, in a cluster that was not replaced."""
        # `_clusters` is oldest first.  Announcing one to clients replaces all that precede it.
        not_replaced = self._clusters[max(self._announced_index, 0) :]
        return data.cluster_id in not_replaced and self._members.is_listed(
            data.cluster_id, data.member_id
        )

    def _copies(self) -> Iterator[f.Copy]:
        """Return the current members' usable data directories, and all backups."""
        return (copy for copy, _ in self._copies_by_cluster())

    def _copies_by_cluster(self, without: str = "") -> Iterator[tuple[f.Copy, int]]:
        """Yield the current members' usable data and all backups, each with its cluster ID.

        Data that etcd-mesos destroyed while it was needed is included, marked as destroyed.
        Otherwise the oracles would blame its loss on a fault.  The sandbox `without` is left out.
        """
        for stored in (*self._intact_directories(), *self._destroyed):
            if without and sandbox_of(stored.path) == without:
                continue
            uncorrupted = not _has_wrong_values(stored.data)
            if uncorrupted and self._is_in_use(stored.data) and self._can_be_found(stored):
                yield self._as_copy(stored), stored.data.cluster_id
        storage = self._world.storage
        if storage is None:
            return
        for name, snapshot in storage.snapshots().items():
            keys = frozenset(snapshot.state.keys)
            yield self._copy_at(BACKUPS, f"the backup {name}", keys), snapshot.cluster_id

    def _durable_copies(self, without: str = "") -> Iterator[f.Copy]:
        """Yield each existing data directory and backup, plus what the stored change log adds."""
        log = self._world.observer.log
        for copy, cluster in self._copies_by_cluster(without):
            keys = copy.keys
            if self._world.initial_settings.change_log_interval:
                keys = log.extend_keys(keys, hex_id(cluster), stored=True, in_memory=False)
            if not copy.destroyed:
                yield evolve(copy, keys=keys)

    def _copies_with_change_log(self) -> Iterator[f.Copy]:
        """Yield what each data directory and backup would hold after replaying the change log.

        Each appears twice: with the log in the scheduler's memory, and also with the stored log,
        which is reachable only while the backup target is.
        """
        if not self._world.initial_settings.change_log_interval:
            return
        log = self._world.observer.log
        target = self.reachability.outage(BACKUPS)
        directories = {self._as_copy(item): item.data for item in self._intact_directories()}

        def extended(copy: f.Copy, cluster: str, *, stored: bool) -> f.Copy:
            data = directories.get(copy)
            committed = copy.keys if data is None else frozenset(data.state().keys)
            keys = log.extend_keys(copy.keys, cluster, stored=stored)
            unproven = keys - copy.keys - log.extend_keys(committed, cluster, stored=stored)
            return evolve(copy, keys=keys, unproven=unproven, member="")

        for copy, cluster in self._copies_by_cluster():
            name = f"{copy.name} with the scheduler's change log"
            yield evolve(extended(copy, hex_id(cluster), stored=False), name=name)
            yield evolve(
                extended(copy, hex_id(cluster), stored=True),
                name=f"{copy.name} with the stored change log",
                reachable=copy.reachable and not target.ongoing,
                unreachable_for=max(copy.unreachable_for, target.seconds),
            )

    def _as_copy(self, stored: _StoredData) -> f.Copy:
        """Describe a data directory as a copy of all writes in its log, committed or not."""
        keys = set(stored.data.logged_keys())
        # If an etcd runs on the directory, a snapshot could also save the keys in its memory.
        process = stored.data.holder
        if isinstance(process, EtcdProcess) and process.serving_peers:
            keys.update(process.raft.state.keys)
        path_in_sandbox = stored.path.removeprefix(sandbox_of(stored.path) + "/")  # data/<member>
        member = stored.path.rpartition("/")[2]
        name = f"{path_in_sandbox} on {stored.host.name}"
        copy = self._copy_at(stored.host.name, name, frozenset(keys))
        return evolve(copy, destroyed=stored.destroyed, member=member)

    def _copy_at(self, endpoint: str, name: str, keys: frozenset[str]) -> f.Copy:
        """Describe a copy of the cluster's data at `endpoint`, with that machine's reachability."""
        outage = self.reachability.outage(endpoint)
        return f.Copy(
            name=name,
            keys=keys,
            reachable=not outage.ongoing,
            unreachable_for=outage.seconds,
            max_unreachable_for=outage.longest,
        )

    def _data_by_member(
        self, cluster: int, destroyed: tuple[_StoredData, ...]
    ) -> dict[int, _StoredData]:
        """Return a cluster's findable and `destroyed` data directories, by member ID."""
        stored = (*destroyed, *filter(self._can_be_found, self._intact_directories()))
        return {item.data.member_id: item for item in stored if item.data.cluster_id == cluster}

    def _has_lost_its_address(self, stored: _StoredData) -> bool:
        """Return whether this member can no longer listen at the peer URL that its data lists."""
        listed = stored.data.state().members.get(stored.data.member_id)
        if listed is None:
            return False
        address, port = address_of(listed.peer_urls[0])
        mesos, host = self._world.mesos, stored.host
        is_taken = host.name in mesos.agents and mesos.is_port_taken(host.name, port)
        return address != host.address or is_taken

    def _can_run(self, stored: _StoredData) -> bool:
        """Return whether this member has an executor, or could get one.

        Another member's executor makes a shared machine reachable, but cannot start this etcd.
        """
        # The directory is named <member> or <member>-<generation>, and an executor <member>-<task>.
        directory = stored.path.rpartition("/")[2]
        containers = (executor.container for executor in self._world.executors.running)
        members = (x.executor_id.rpartition("-")[0] for x in containers if x.host is stored.host)
        has_executor = any(f"{directory}-".startswith(f"{member}-") for member in members)
        return has_executor or self.reachability.could_launch(stored.host)

    def _intact_majority(self) -> tuple[str, ...]:
        """Return the machines whose data could give the current cluster a quorum, or ().

        Each member uses the member list that it has applied, so they must be a quorum in those
        lists too.
        """
        if self._announced_index < 0:
            return ()  # clients have not been directed to any cluster yet
        cluster = self._clusters[self._announced_index]
        voters = self._members.voters(cluster)
        stored = self._data_by_member(cluster, tuple(self._destroyed))
        own_lists = {
            voter: set(stored[voter].data.state().voters)
            for voter in voters & stored.keys()
            if not self._has_lost_its_address(stored[voter]) and self._can_run(stored[voter])
        }
        for size in range(quorum(len(voters)), len(own_lists) + 1):
            for group in itertools.combinations(sorted(own_lists), size):
                hosts = tuple(sorted(stored[voter].host.name for voter in group))
                agreed = all(_contains_quorum(group, own_lists[voter]) for voter in group)
                if agreed and self.reachability.can_work_together(hosts):
                    return hosts
        return ()


def _folder_name(volume: Resource) -> str:
    """Return the last part of the path of a volume's folder."""
    return disk_root(volume).rpartition("/")[2] or volume_id(volume)
