"""How many requests a proxy's lookups send to the master, the scheduler and the members."""

from collections import Counter
from itertools import pairwise
from random import Random

import pytest

from etcdmesos.errors import Unavailable
from etcdmesos.locator.finder import Finder
from etcdmesos.locator.lookup_sources import SchedulerBusy, SchedulerSilent
from etcdmesos.mesos.tasks import TaskState
from tests.locator.fake_site import ADMIN_URL, FakeSite, member_url
from tests.locator.make import ID, OTHER_ID, listed, listing

OTHER_ADMIN_URL = "http://moved:23400"


class CountingSite(FakeSite):
    """The proxy has found the cluster through its scheduler, and its own checks pass."""

    def __init__(self, seed=0, agents=5):
        super().__init__()
        self.agents, self.requests, self.scheduler_error = 0, [], None
        self.finder = Finder(self.target, self, clock=lambda: self.now, random=Random(seed).random)
        self.announce_voters(1, 2, 3)
        self.clusters_found(1)
        self.agents, self.finder.members_serve = agents, True
        self.requests.clear()

    def announce_voters(self, *numbers, **changes):
        self.announce(ID, healthy=1, **changes)
        self.responses[changes.get("at", ADMIN_URL)]["members"] = [
            {
                "id": listed(number).id,
                "name": listed(number).name,
                "role": "voter",
                "clientURL": member_url(number),
                "peerURL": listed(number).peer_urls[0],
            }
            for number in numbers
        ]

    def stop_scheduler(self):
        del self.responses[ADMIN_URL]
        self.framework_fields["active"] = False

    def voters(self):
        return [int(voter.id, 16) for voter in self.finder.find().voters]

    def request_counts(self):
        return Counter(kind for kind, _ in self.requests)

    def request_times(self, kind):
        return [at for other, at in self.requests if other == kind]

    def member_list(self, url):
        self.requests.append(("members", self.now))
        return super().member_list(url)

    def scheduler_stats(self, url):
        self.requests.append(("scheduler", self.now))
        if self.scheduler_error:
            self.scheduler_error(self)
        return super().member_list(url)

    def frameworks(self, name):
        self.requests.append(("search", self.now))
        return super().frameworks(name)

    def frameworks_with_id(self, name, framework_id):
        self.requests.append(("framework", self.now))
        return [entry for entry in super().frameworks(name) if entry.id == framework_id]

    def agent_count(self):
        return self.agents


def test_members_are_added_and_removed_without_a_request_to_etcd():
    """The finder has found the cluster, and the proxy's own checks of the members pass.

    It then follows the scheduler's announcements alone.  `voters` runs a lookup.
    """
    site = CountingSite()
    for numbers in ([1, 2, 3], [1, 2, 3, 4], [2, 3, 4]):
        site.announce_voters(*numbers)
        assert site.voters() == numbers
    # The first announced member is now member 2.
    for corrupt, numbers in ((True, [3, 4]), (False, [2, 3, 4])):
        site.responses[ADMIN_URL]["members"][0]["corrupt"] = corrupt
        assert site.voters() == numbers
    assert site.request_counts().keys() == {"scheduler"}


def test_a_voter_stays_if_only_etcd_lists_it_or_the_scheduler_is_still_recovering():
    """The scheduler announces members 1 to 3, but etcd lists member 4 too.

    `members_serve` is the result of the proxy's own checks: only when it is False does the lookup
    ask etcd.
    """
    site = CountingSite()
    site.serve(ID, 1, 2, 3, 4)
    site.finder.members_serve = False
    assert site.voters() == [1, 2, 3, 4]
    site.finder.members_serve = True
    assert site.voters() == [1, 2, 3, 4]
    site.announce_voters(1, phase="recovering")
    assert site.voters() == [1, 2, 3, 4]


def test_a_voters_url_changes_only_once_etcd_lists_the_new_one():
    """The scheduler announces member 1's https:// URL before that member has it.

    The finder asks etcd until members 2 and 3 list the new URL, and then only the scheduler again.
    """
    site = CountingSite()
    site.responses[ADMIN_URL]["members"][0]["clientURL"] = "https://10.0.0.1:31001"
    for _ in range(3):
        assert site.finder.find().client_urls[0] == member_url(1)
    site.responses[member_url(2)] = site.responses[member_url(3)] = listing(
        listed(1, client_urls=("https://10.0.0.1:31001",)), listed(2), listed(3)
    )
    assert site.finder.find().client_urls[0] == "https://10.0.0.1:31001"
    site.requests.clear()
    site.clusters_found()
    assert site.request_counts().keys() == {"scheduler"}


def test_members_are_not_queried_while_the_scheduler_reports_that_they_have_no_quorum():
    """Both the proxy's own checks (`members_serve`) and the scheduler say that no member serves.

    All lookups then fail (None), without a request to the members or the master.
    """
    site = CountingSite()
    site.finder.members_serve = False
    site.responses[ADMIN_URL]["healthy"] = 0
    assert site.clusters_found() == [None]
    assert site.request_counts().keys() == {"scheduler"}


def test_without_a_scheduler_proxies_read_only_their_framework_and_at_different_times():
    """60 proxies, each with its own random seed, look up the cluster once a second for 300 s.

    "framework" counts the master's reads by framework ID, which back off to about 30 s apart.  No
    second may have reads from half of the proxies.
    """
    sites = [CountingSite(seed) for seed in range(60)]
    for site in sites:
        site.stop_scheduler()
        assert site.clusters_found(300) == [ID]
        assert site.request_counts().keys() == {"scheduler", "framework"}
        assert site.request_counts()["framework"] <= 17
    reads_per_second = Counter(at for site in sites for at in site.request_times("framework"))
    assert max(reads_per_second.values()) < len(sites) / 2


def test_a_scheduler_that_takes_over_at_another_address_is_found_without_a_search():
    """A search by name lists all agents, which is costly with 10,000 of them.

    A read of the known framework, which comes within 7 s, is enough to learn the new address.
    """
    site = CountingSite(agents=10_000)
    site.stop_scheduler()
    site.framework_fields |= {"active": True, "webui_url": OTHER_ADMIN_URL}
    site.announce_voters(1, 2, 3, at=OTHER_ADMIN_URL)
    site.clusters_found(7)
    assert site.finder.scheduler_failure == ""
    assert site.request_counts().keys() == {"scheduler", "framework"}


def test_a_new_member_is_found_without_a_scheduler():
    """Member 4 replaces member 3.  The master's tasks show that, so the finder asks etcd again."""
    site = CountingSite()
    site.stop_scheduler()
    site.launch(3, state=TaskState.KILLED)
    site.launch(4)
    site.serve(ID, 1, 2, 4)
    site.clusters_found(7)  # the master is read within 7 s
    assert site.voters() == [1, 2, 4]


def test_a_reseeded_cluster_is_found_while_the_former_one_passes_the_checks():
    """The proxy's checks of cluster `ID` pass, so only the master's tasks can show generation 2."""
    site = CountingSite()
    site.stop_scheduler()
    site.clusters_found()
    site.launch(4, 5, generation=2)
    site.serve(OTHER_ID, 4, 5)
    assert site.clusters_found(46) == [ID, OTHER_ID]  # reads are at most 45 s apart


@pytest.mark.parametrize(
    ("agents", "admin_url", "seconds"),
    [(5, OTHER_ADMIN_URL, 16), (10_000, ADMIN_URL, 16), (10_000, OTHER_ADMIN_URL, 770)],
)
def test_a_reinstalled_cluster_is_found_but_a_large_mesos_is_rarely_searched(
    agents, admin_url, seconds
):
    """A search by name lists all agents, so with 10,000 of them, searches are 250 to 750 s apart.

    A scheduler at the old address reveals the new framework's ID without a search.  `seconds` is
    the time allowed to find the new cluster.
    """
    site = CountingSite(agents=agents)
    site.stop_scheduler()
    site.stop(1, 2, 3)
    site.finder.members_serve = False
    site.framework_fields["name"] = "uninstalled"
    site.clusters_found(1000)  # one lookup a second
    assert site.request_counts()["search"] <= (4 if agents > 5 else 200)
    site.framework_fields = {"id": "fw-2", "webui_url": admin_url}
    site.launch(1, 2, 3)
    site.serve(OTHER_ID, 1, 2, 3)
    site.announce(OTHER_ID, 1, 2, 3, framework_id="fw-2", healthy=1, at=admin_url)
    assert site.clusters_found(seconds)[-1] == OTHER_ID


def refuse(_site):
    raise Unavailable("connection refused")


def report_overload(_site):
    raise SchedulerBusy("too many proxies")


def time_out(site):
    site.now += 2
    raise Unavailable("no answer within 2 s")


def stay_silent(site):
    site.now += 2
    raise SchedulerSilent("no connection within 2 s")


@pytest.mark.parametrize(
    ("error", "shortest", "longest"),
    [(refuse, 1, 3), (stay_silent, 3, 5), (report_overload, 8, 24), (time_out, 8, 26)],
)
def test_proxies_back_off_from_an_overloaded_scheduler(error, shortest, longest):
    """`error` makes every request to the scheduler fail.

    `shortest` and `longest` are in seconds.  Retries are about 2 s apart if no connection is made,
    and 16 s after a sign of overload, varied by up to half.  A timeout adds its own 2 s.
    """
    site = CountingSite()
    site.scheduler_error = error
    assert site.clusters_found(300) == [ID]
    assert site.finder.scheduler_failure
    delays = [later - earlier for earlier, later in pairwise(site.request_times("scheduler")[-10:])]
    assert shortest <= min(delays) < max(delays) <= longest
    site.scheduler_error = None
    site.clusters_found(longest)
    assert site.finder.scheduler_failure == ""
