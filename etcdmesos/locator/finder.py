"""Looks up a cluster repeatedly, and remembers which one is current.

The cluster's own scheduler decides.  If it is unreachable or does not know its cluster, the finder
keeps the last cluster until the master's state shows a successor.  Every proxy runs a finder, so
the master is read only at the start and in that case, and at growing intervals.  For the same
reason, the members are asked only if the caller's own checks and the scheduler leave doubt.

A restarted proxy begins with the cluster that it remembers.  Until the scheduler or the master has
confirmed that cluster, any sign of a successor makes the finder start again without it.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from operator import attrgetter
from typing import NoReturn

from attrs import evolve, frozen

from etcdmesos.etcd.members import MemberList
from etcdmesos.locator.announcement import Advice, Announcement
from etcdmesos.locator.choice import Cluster, NotFound
from etcdmesos.locator.hints import current_cluster_id
from etcdmesos.locator.known_members import KnownMembers
from etcdmesos.locator.lookup_sources import Frameworks, Sources
from etcdmesos.locator.master import Master
from etcdmesos.locator.master_schedule import MasterSchedule, Random
from etcdmesos.locator.memory import (
    Memory,
    master_shows_successor,
    members_show_successor,
    scheduler_shows_successor,
)
from etcdmesos.locator.schedulers import Schedulers

NEEDS_SCHEDULER = "the members require TLS, so a proxy without -cert-file needs a running scheduler"


@frozen(kw_only=True)
class LookupTarget:
    """The cluster to look for."""

    cluster_name: str
    framework_name: str
    admin_urls: tuple[str, ...] = ()
    """The schedulers' URLs from the user, in addition to those that the master lists."""


class Finder:
    """Looks for one cluster.  Use it from one thread."""

    def __init__(
        self,
        target: LookupTarget,
        sources: Sources,
        *,
        clock: Callable[[], float],
        random: Random = lambda: 0.5,
        server_name: str = "",
        tls_passthrough: bool = False,
    ) -> None:
        """Prepare to look up the `target` cluster.  `sources` sends the requests.

        `random` varies the time of each retry.  `server_name` is the host name in the members'
        certificates.  With `tls_passthrough`, only the clients have certificates, so the list of
        TLS members comes from the scheduler.
        """
        self.members_serve: bool | None = None
        """The result of the caller's own checks of the last cluster found.  A caller that sets this
        spares the members most requests.  With None, every lookup gets etcd's member list."""
        self.advice = Advice()
        """The scheduler's advice in the last lookup.  It is empty if there was no announcement."""
        self.scheduler_failure = ""
        """Why the last lookup did not reach the cluster's active scheduler, or "" if it did."""
        self._target = self._configured_target = target
        self._sources = sources
        self._clock = clock
        self._random = random
        self._server_name = server_name
        self._tls_passthrough = tls_passthrough
        self.start_from(None)

    def start_from(self, memory: Memory | None) -> None:
        """Discard the results of all lookups, and begin with an earlier finder's `memory`."""
        self._unconfirmed = memory
        """The remembered cluster, until the scheduler or the master confirms it."""
        self._current = memory.as_announcement() if memory else Announcement(cluster_id="")
        """The current cluster, as last announced or inferred."""
        self._other_framework_id = ""
        """The ID that the last rejected scheduler with the right name has announced."""
        name, sources, clock = self._target.cluster_name, self._sources, self._clock
        schedule = MasterSchedule(self._random)
        self._schedulers = Schedulers(name, sources, clock, self._random)
        self._master = Master(name, sources, clock, schedule, memory.admin_urls if memory else ())
        self._members = KnownMembers(sources, clock, schedule)

    def find(self) -> Cluster:
        """Return the current cluster, as its scheduler announces it.  Raises NotFound.

        Without a trusted announcement, infer it from the members and the Mesos master's tasks.
        Both ways update `_current`, which says which cluster to look for.
        """
        announcement, master_just_read = self._fetch_announcement()

        if announcement is not None and self._is_trusted(announcement):
            self.advice = announcement.advice
            cluster = self._announced_cluster(announcement)
        else:
            self.advice = Advice()
            if announcement and not (self._members.last_found or self._unconfirmed):
                # No lookup has succeeded, so `_current` may rest only on an earlier announcement.
                # Forget it, now that the scheduler is not trusted.
                self._current = Announcement(cluster_id="")
            cluster = self._find_without_scheduler(master_just_read)
        # Replace loopback client URLs with ones that work from here, and drop corrupt members.
        cluster = cluster.reached_at(self._current.client_url_by_id).without(
            self._current.corrupt_member_ids
        )
        self._members.last_found = evolve(cluster, server_name=self._server_name)
        return self._members.last_found

    def _fetch_announcement(self) -> tuple[Announcement | None, bool]:
        """Ask the schedulers about the cluster, and read the Mesos master to find them if needed.

        Return the active scheduler's announcement, if any, and whether the master was read.  The
        caller must still check whether the announcement can be trusted.
        """
        self._schedulers.errors.clear()
        # The first lookup learns the framework's ID, so that it can recognize the scheduler.
        master_just_read = self._master.schedule.is_first_read and self._read_master()
        announcement = self._ask_schedulers(master_just_read)
        if announcement is not None and self._is_trusted(announcement):
            self._master.schedule.postpone(self._clock())
        elif self._clock() >= self._master.schedule.due_at and self._read_master():
            # The master may have named a new scheduler, so ask again.
            master_just_read = True
            announcement = self._ask_schedulers(master_just_read)
        errors = "; ".join(self._schedulers.errors.values()) or "its address is unknown"
        self.scheduler_failure = "" if announcement else errors
        return announcement, master_just_read

    # Across restarts

    @property
    def memory(self) -> Memory | None:
        """Return what the next finder should start from, or None if it has to ask the master."""
        current, found = self._current, self._members.last_found
        adopted_a_framework = self._target != self._configured_target
        if not current.cluster_id or current.reseeding or adopted_a_framework:
            return None
        found_urls = found.client_urls if found and found.cluster_id == current.cluster_id else ()
        # Without the master, only the memory has the addresses of members that do not respond.
        urls = {*(found_urls or current.client_urls), *self._remembered_urls} - {""}
        return Memory(
            cluster_id=current.cluster_id,
            generation=current.generation,
            admin_urls=self._master.admin_urls,
            client_urls=tuple(sorted(urls)),
            client_url_by_id=current.client_url_by_id,
            corrupt_member_ids=current.corrupt_member_ids,
        )

    @property
    def _remembered_urls(self) -> tuple[str, ...]:
        return self._unconfirmed.client_urls if self._unconfirmed else ()

    def _forget(self, sign: str) -> NoReturn:
        """Start again without the remembered cluster, and end this lookup with NotFound."""
        why = f"the remembered cluster {self._current.cluster_id} may have been replaced: {sign}"
        self.start_from(None)
        raise NotFound(why, outdated=True)

    # With a scheduler

    def _ask_schedulers(self, master_just_read: bool) -> Announcement | None:
        """Return the active scheduler's announcement, unless it is from another framework."""
        urls = (*self._target.admin_urls, *self._master.admin_urls)
        check = partial(self._check_framework, master_just_read=master_just_read)
        return self._schedulers.ask(urls, check, self._is_trusted)

    def _check_framework(self, announcement: Announcement, master_just_read: bool) -> None:
        """Raise ValueError if the announcement is from another framework, or adopt that framework.

        It is adopted only if the target has the default name, and the master, read during this
        lookup (`master_just_read`), has no framework of that name.  Otherwise both name and ID are
        checked: restarted schedulers can swap addresses, and another Mesos may have the same name.
        """
        target = self._target
        name = announcement.framework_name
        framework_id = announcement.generation.framework_id
        own_ids = {*self._master.view.framework_ids, self._current.generation.framework_id} - {""}
        has_default_name = target.framework_name == f"etcd-{target.cluster_name}"
        default_name_is_unused = has_default_name and master_just_read and not own_ids
        has_other_name = name != target.framework_name
        may_be_wanted = name == target.framework_name or (has_default_name and master_just_read)
        memory, view = self._unconfirmed, self._master.view
        if memory and may_be_wanted and scheduler_shows_successor(memory, view, announcement):
            self._forget("the scheduler belongs to another installation")
        # A new master lists no frameworks at first, so require that it lists the announced one.
        if default_name_is_unused and has_other_name and self._master_lists_framework(announcement):
            # No framework has the default name, so -admin-urls alone selects the framework.
            self._target = evolve(target, framework_name=name)
        elif has_other_name:
            raise ValueError(f"is the scheduler of framework {name!r:.100}")
        elif framework_id and own_ids and framework_id not in own_ids:
            self._other_framework_id = framework_id
            raise ValueError(f"is the scheduler of the framework with ID {framework_id!r:.100}")

    def _master_lists_framework(self, announcement: Announcement) -> bool:
        """Return whether the master lists the announced framework's ID.  Raises Unavailable."""
        framework_id = announcement.generation.framework_id
        listed = self._sources.frameworks_with_id(announcement.framework_name, framework_id)
        return any(framework.id == framework_id for framework in listed)

    def _is_trusted(self, announcement: Announcement) -> bool:
        """Return whether the scheduler can be trusted to know which cluster is current.

        A scheduler with outdated saved state announces a cluster that a reseed has replaced.  Such
        a cluster counts only once the scheduler has checked its state and seen it serve
        (`confirmed`).
        """
        current = self._current
        is_former = (
            announcement.generation.precedes(current.generation)
            and announcement.cluster_id != current.cluster_id
        )
        return announcement.knows_cluster and (announcement.confirmed or not is_former)

    def _announced_cluster(self, announcement: Announcement) -> Cluster:
        """Return the cluster that the scheduler announces.  Raises NotFound."""
        why = announcement.status_message
        # Restart the period of stable responses that `_infer_current_cluster` measures.
        self._members.responding_since = self._clock()
        if not announcement.cluster_id:
            raise NotFound(f"the scheduler has no cluster to announce yet: {why}")
        self._current, self._unconfirmed = announcement, None
        if announcement.reseeding:
            raise NotFound(
                f"the scheduler is replacing the cluster with a new one: {why}", outdated=True
            )
        # Without a certificate the members cannot be asked, so use the scheduler's list.
        if self._lacks_certificate(announcement.client_urls) and announcement.voters:
            return Cluster(cluster_id=announcement.cluster_id, voters=announcement.voters)
        return self._members.follow(announcement, self.members_serve)

    # Without a scheduler

    def _read_master(self) -> bool:
        """Read the framework's tasks and scheduler URLs from Mesos.

        Return True on success.  Raises NotFound if they contradict the remembered cluster.
        """
        name = self._target.framework_name
        has_cluster = self._current.cluster_id in self._members.responding_ids
        known_ids = (self._current.generation.framework_id, self._other_framework_id)
        serves = has_cluster or bool(self.members_serve)
        read = self._master.prepare_read(name, known_ids, cluster_serves=serves)
        # Without the framework's ID, the first lookup could trust another framework's scheduler.
        must_wait = self._master.schedule.is_first_read and not self._current.cluster_id
        poll = read if must_wait else partial(self._poll_master, read)
        if not self._master.update(name, poll, has_cluster=has_cluster):
            return False
        if self._unconfirmed and master_shows_successor(self._unconfirmed, self._master.view):
            self._forget("the Mesos master lists another installation or a later generation")
        return True

    def _poll_master(self, read: Callable[[], Frameworks]) -> Frameworks:
        """Return the result of `read`.  A subclass may raise StillReading instead of waiting."""
        return read()

    def _find_without_scheduler(self, master_just_read: bool) -> Cluster:
        """Find the cluster without a scheduler, from the master and the members.

        Raises NotFound.
        """
        last_found = self._members.last_found
        last_known_urls = last_found.client_urls if last_found else ()
        urls = (*last_known_urls, *self._remembered_urls, *self._master.view.client_urls)
        if not urls or self._lacks_certificate(urls):
            errors = self._schedulers.errors.values()
            reason = NEEDS_SCHEDULER if urls else self._master.no_members_reason
            why = "; its scheduler: ".join((reason, *errors))
            raise NotFound(why, connection_errors="; ".join(errors))
        memory = self._unconfirmed
        if self.members_serve and (known := self._members.cluster(self._current.cluster_id)):
            # A successor or a new member would have a task.
            tasks_differ = set(self._master.view.client_urls) != set(known.client_urls)
            if not (master_just_read and (tasks_differ or memory)):
                return known
        self._members.followed = None
        # Any member may have become the seed of a successor while the proxy was not running.
        asks_all = master_just_read or (memory is not None and last_found is None)
        lists, failures = self._members.ask(urls, self._current.cluster_id, asks_all=asks_all)
        if memory and members_show_successor(memory, self._master.view, lists):
            self._forget("a member of another cluster responds")
        # Only a fresh list of the master's tasks may select a cluster, because another framework
        # may have the ports in an old list by now.
        if master_just_read:
            self._infer_current_cluster(lists)
        cluster = self._members.choose(lists, failures, self._current.cluster_id)
        if not self._current.cluster_id:
            raise NotFound(f"the Mesos master has not confirmed cluster {cluster.cluster_id} yet")
        return cluster

    def _infer_current_cluster(self, lists: Mapping[str, MemberList]) -> None:
        """Decide which cluster is current, from the master's tasks and the member lists by URL.

        Without proof, keep the known cluster, or else take the only one that responds.
        """
        current = self._current
        stable_seconds = self._clock() - self._members.responding_since
        proven_id = current_cluster_id(self._master.view, lists, current.generation, stable_seconds)
        responding_ids = self._members.responding_ids
        only_id = min(responding_ids) if len(responding_ids) == 1 else ""
        cluster_id = proven_id or current.cluster_id or only_id
        if cluster_id != current.cluster_id:
            current = Announcement(cluster_id=cluster_id)
        # Remember the highest generation (reseeds raise it), to recognize former clusters later.
        generations = [
            task.generation
            for task in self._master.view.tasks
            if task.client_url in lists and lists[task.client_url].cluster_id == cluster_id
        ]
        if generations:
            self._unconfirmed = None
        newest = max([*generations, current.generation], key=attrgetter("number"))
        self._current = evolve(current, generation=newest)

    def _lacks_certificate(self, urls: Sequence[str]) -> bool:
        """Return whether all these members require a certificate that only the clients have."""
        return self._tls_passthrough and all(url.startswith("https:") for url in urls)
