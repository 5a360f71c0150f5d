"""Finds a cluster: asks its scheduler, the Mesos master where need be, and its members.

The master is asked as seldom as can be, and for as little: only while the scheduler does not tell
where the members are, with pauses that grow, and for a summary and the tasks of one framework
before it is asked for its whole state.  Which of the answers counts is `etcdmesos.locator`'s.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from urllib.parse import urlsplit

from attrs import evolve, frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError, TakesNoUser
from etcdmesos.adapters.http.client import Limits, request
from etcdmesos.adapters.mesos.http import AnswerLost, Credentials, MasterAddress, NotSent, calling
from etcdmesos.adapters.mesos.master_detection import MasterDetector
from etcdmesos.adapters.mesos.master_reading import STATE_PATHS, MasterReader, NotThere, Unreadable
from etcdmesos.certificates.contents import members_name
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.etcd.members import MemberList, bracketed
from etcdmesos.locator.choice import (
    Advice,
    Announcement,
    Cluster,
    Hints,
    MemberResponses,
    NotFound,
    choose_cluster,
    current_frameworks,
    hints_from_frameworks,
    merge_partial_lists,
    parse_announcement,
)
from etcdmesos.locator.holder import leader_admin_address
from etcdmesos.mesos.master_state import ListedFramework, StateParser, TasksParser
from etcdmesos.proxy.model import ClusterFound, ClusterNotFound, FindCluster
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port

NO_CERTIFICATE = "uses TLS: provide the CA certificate, a client certificate and its key"
NEEDS_SCHEDULER = "the members require TLS, so a proxy without -cert-file needs a running scheduler"
MEMBER_WITHIN = 1.0
"""Seconds a member has to answer."""
FIRST_PAUSE, LONGEST_PAUSE, LONGEST_PAUSE_WHILE_UNKNOWN = 1.0, 30.0, 10.0
"""Between two readings of the master, in seconds; each pause is twice the one before."""

_SUMMARY_PATHS = ("/state-summary", "/master/state-summary")
_TASKS = "/tasks?framework_id={}&limit=10000"
"""The limit is the whole list's, and members are its oldest: masters remember 1000 completed tasks
of a framework, unless they are told otherwise."""


@frozen(kw_only=True)
class Wanted:
    """Which cluster is looked for."""

    cluster_name: str
    framework_name: str
    admin_urls: tuple[str, ...] = ()
    """Where its schedulers listen, as far as the user knows; the master may know more."""


class ClusterFinder:
    """Looks for one cluster, again and again.  `find` is for one thread, `close` for any."""

    def __init__(
        self,
        wanted: Wanted,
        detector: MasterDetector,
        *,
        credentials: Credentials | None = None,
        tls_identity: IdentityProvider | None = None,
        mesos_tls_identity: IdentityProvider | None = None,
        list_for_user: Callable[[str, float, IdentityProvider], MemberList] | None = None,
        clock: Callable[[], float] = time.monotonic,
        tls_passthrough: bool = False,
    ) -> None:
        """Members with TLS are asked by `tls_identity`, masters with HTTPS by `mesos_tls_identity`.

        `list_for_user` asks a member, within so many seconds, where `tls_identity` is one of etcd's
        users: that takes gRPC, which not everybody has.

        With `tls_passthrough`, only the clients have certificates.  If the members require TLS,
        the member list then comes from the scheduler."""
        self._tls_passthrough = tls_passthrough
        self.advice = Advice()
        """From the last lookup.  It is empty if no scheduler responded."""
        self._list_for_user = list_for_user
        self._tls_identity = tls_identity
        self._wanted = wanted
        self._detector = detector
        self._reader = MasterReader(
            detector, credentials=credentials, tls_identity=mesos_tls_identity
        )
        self._clock = clock
        self._found: Cluster | None = None
        self._counts = ""
        """The id of the cluster that counts, once it is known."""
        self._told: Mapping[str, str] = {}
        """Where the scheduler said last that members are, by id."""
        self._corrupt: frozenset[str] = frozenset()
        self._hints = Hints()
        self._why_no_hints = ""
        self._pause = 0.0
        self._master_at = 0.0
        self._answered_last = ""
        self._silent: dict[str, str] = {}
        """Schedulers that told nothing this time, and why."""

    def find(self) -> Cluster:
        """The cluster as it is now.

        Takes 2 s for each scheduler and 1 s for each member that does not answer, and 40 s for a
        master.  Raises NotFound.
        """
        self._silent = {}
        word = self._ask_schedulers(self._wanted.admin_urls, self._hints.admin_urls)
        if word is not None:
            self._pause = 0.0
        elif self._clock() >= self._master_at:
            self._read_master()
            word = self._ask_schedulers(self._hints.admin_urls)
        self.advice = word.advice if word else Advice()
        chosen = self._choose(word)
        name = members_name(self._wanted.framework_name) if self._tls_identity else ""
        self._found = evolve(chosen.reached_at(self._told).without(self._corrupt), server_name=name)
        self._counts = self._found.cluster_id
        return self._found

    def _choose(self, word: Announcement | None) -> Cluster:
        """Raises NotFound."""
        urls = self._without_word() if word is None else self._by_word(word)
        if self._tls_passthrough and urls and all(url.startswith("https:") for url in urls):
            if word is None:
                raise NotFound("; ".join((NEEDS_SCHEDULER, *self._silent.values())))
            if word.voters:
                return Cluster(cluster_id=word.cluster_id, voters=word.voters)
        found_id = self._found.cluster_id if self._found else ""
        return choose_cluster(
            self._ask_members(urls, self._counts), current_id=self._counts, last_found_id=found_id
        )

    def _by_word(self, word: Announcement) -> Sequence[str]:
        """Whom to ask about what the scheduler announces.  Raises NotFound."""
        if not word.cluster_id:
            raise NotFound(f"the scheduler has no cluster to announce yet: {word.why}")
        self._counts, self._told, self._corrupt = (
            word.cluster_id,
            word.client_url_by_id,
            word.corrupt,
        )
        if word.reseeding:
            raise NotFound(
                f"the scheduler is replacing the cluster with a new one: {word.why}", outdated=True
            )
        return word.client_urls

    def _without_word(self) -> Sequence[str]:
        """Whom to ask when no scheduler tells.  Raises NotFound."""
        urls = (*(self._found.client_urls if self._found else ()), *self._hints.client_urls)
        if not urls:
            raise NotFound("; ".join((self._why_no_hints, *self._silent.values())))
        return urls

    def close(self) -> None:
        """Give up what is asked of the master.  Does not block."""
        self._reader.close()

    def _ask_schedulers(self, *places: Iterable[str]) -> Announcement | None:
        urls = list(dict.fromkeys(url for some in places for url in some))
        for url in urls:
            try:
                return ask_scheduler(url, self._wanted.cluster_name, self._admin_tls_identity())
            except NoWord as error:
                self._silent[url] = f"its scheduler: {error}"
                if error.instead and error.instead not in urls:
                    urls.append(error.instead)  # the master may be asked again much later
        return None

    def _admin_tls_identity(self) -> IdentityProvider | None:
        """They have certificates for their own hosts, and not those of members."""
        tls_identity = self._tls_identity
        return None if tls_identity is None else lambda: evolve(tls_identity(), server_name="")

    def _ask_members(self, urls: Sequence[str], wanted_id: str) -> MemberResponses:
        """Their lists, up to the first of cluster `wanted_id`; of all when that is ""."""
        lists: list[MemberList] = []
        failures: dict[str, str] = {}
        # Who answered last time first: others may be gone, and each of those costs a time-out.
        for url in sorted(dict.fromkeys(urls), key=lambda url: url != self._answered_last):
            try:
                lists.append(self._list_of(url))
            except (GatewayError, BadUsage) as error:
                without = self._tls_identity is None and url.startswith("https://")
                failures[url] = f"{url}: {NO_CERTIFICATE if without else error}"
                continue
            if lists[-1].cluster_id == wanted_id:
                self._answered_last = url
                if lists[-1].whole:
                    break
        if not all(listing.whole for listing in lists):
            lists = [*merge_partial_lists(lists, self._found, failures)]
        return MemberResponses(lists=lists, failures=tuple(failures.values()))

    def _list_of(self, url: str) -> MemberList:
        """Raises GatewayError and BadUsage."""
        try:
            gateway = Gateway(url, MEMBER_WITHIN, tls_identity=self._tls_identity)
            return gateway.list_members(itself_will_do=True)
        except TakesNoUser:
            if self._list_for_user is None or self._tls_identity is None:
                raise
            return self._list_for_user(url, MEMBER_WITHIN, self._tls_identity)

    # The master

    def _read_master(self) -> None:
        """Learn from the master what it knows, or why it tells nothing."""
        longest = LONGEST_PAUSE if self._found else LONGEST_PAUSE_WHILE_UNKNOWN
        self._pause = min(2 * self._pause or FIRST_PAUSE, longest)
        name = self._wanted.framework_name
        try:
            listed = current_frameworks(self._frameworks())
        except Unreadable as error:
            self._why_no_hints = str(error)
        else:
            self._hints = hints_from_frameworks(listed, self._wanted.cluster_name)
            master = self._detector.leading()
            self._why_no_hints = (
                f"framework {name} at the Mesos master {master} has no running member yet"
                if listed
                else f"the Mesos master {master} has no framework {name}"
            )
        self._master_at = self._clock() + self._pause

    def _frameworks(self) -> tuple[ListedFramework, ...]:
        """Those of our name with their tasks.  Raises Unreadable."""
        try:
            return self._by_summary()
        except NotThere:
            return self._read_state(STATE_PATHS)

    def _by_summary(self) -> tuple[ListedFramework, ...]:
        """By the smallest answers there are.  Raises NotThere when the master is too old for it."""
        found = []
        for framework in current_frameworks(self._read_state(_SUMMARY_PATHS)):
            path = _TASKS.format(framework.id)
            tasks = self._reader.read((path, f"/master{path}"), TasksParser())
            if tasks.keys() - {framework.id}:
                raise NotThere("the master cannot list the tasks of one framework")
            found.append(framework.with_tasks(tasks.get(framework.id, ())))
        return tuple(found)

    def _read_state(self, paths: Sequence[str]) -> tuple[ListedFramework, ...]:
        return self._reader.read(paths, StateParser(self._wanted.framework_name)).frameworks


# Asking schedulers

DEFAULT_ADMIN_PORT = 23400
_LIMITS = Limits(total=2.0)
_BODY_BYTES_MAX = 4 * 1024 * 1024


class NoWord(EtcdMesosError):
    """That scheduler tells nothing; the text says why."""

    def __init__(self, why: str, *, instead: str = "") -> None:
        super().__init__(why)
        self.instead = instead
        """The URL of the one that acts, if this one stands by and knows it."""


def admin_address(url: str) -> MasterAddress:
    """Of `http://host[:port]`, or that without `http://`; by default port 23400.  Raises
    BadUsage."""
    try:
        parts = urlsplit(url if "://" in url else f"http://{url}")
        port = parts.port or DEFAULT_ADMIN_PORT
    except ValueError as error:
        raise BadUsage(f"not an admin URL: {url!r:.200} ({error})") from error
    if parts.scheme not in ("http", "https") or not parts.hostname or parts.path not in ("", "/"):
        raise BadUsage(f"not an admin URL (http://host:port): {url!r:.200}")
    return MasterAddress.parse(f"{bracketed(parts.hostname)}:{port}")


def ask_scheduler(
    url: str, cluster_name: str, tls_identity: IdentityProvider | None = None
) -> Announcement:
    """What the scheduler at `url` announces, within 2 s; `tls_identity` is for HTTPS.  Raises
    NoWord."""
    try:
        address = admin_address(url)
        scheme = "https" if url.startswith("https:") else "http"
        with (
            calling(address),
            request(
                "GET", f"{scheme}://{address}/stats", limits=_LIMITS, tls_identity=tls_identity
            ) as answer,
        ):
            if answer.status != 200:
                raise NoWord(f"{address} answered {answer.told()}")
            stats = json.loads(answer.body(_BODY_BYTES_MAX))
            word = parse_announcement(stats, cluster_name)
    except (BadUsage, NotSent, AnswerLost) as error:
        raise NoWord(str(error)) from error
    except (ValueError, RecursionError) as error:
        raise NoWord(f"the server at {url!r:.200} {str(error) or 'is not a scheduler'}") from error
    if word is None:
        leader = leader_admin_address(stats.get("holder"))
        instead = f"{scheme}://{leader}" if leader else ""
        raise NoWord(f"the scheduler at {address} is a standby", instead=instead)
    return word


# For the proxy

_CLOSE_WITHIN = 2.5


class FinderPort(Port):
    """A CommandPort for FindCluster, which takes as long as `ClusterFinder.find`."""

    carries_out = (FindCluster,)
    harmless = carries_out
    process = "proxy"
    close_seconds = _CLOSE_WITHIN

    def __init__(self, post: Post[Event], finder: ClusterFinder) -> None:
        """`finder` is this port's to close."""
        super().__init__(post, OrderedWorker("finder"))
        self._finder = finder

    def _interrupt_commands(self) -> None:
        self._finder.close()

    def _carry_out(self, command: Command) -> Event:
        assert isinstance(command, FindCluster)
        try:
            return ClusterFound(cluster=self._finder.find(), advice=self._finder.advice)
        except NotFound as error:
            return ClusterNotFound(why=str(error), outdated=error.outdated)
