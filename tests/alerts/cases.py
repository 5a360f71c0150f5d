"""Situations that the real controller reaches, and the alerts that each must raise."""

from collections.abc import Callable
from functools import cache, partial

from attrs import evolve, frozen

from etcdmesos.cluster.status.proxies import SeenProxy
from etcdmesos.protocol.proxy_report import ProxyReport
from etcdmesos.simulation.faults.corruption import DataDiffers
from etcdmesos.simulation.faults.etcds import SpaceAlarm
from etcdmesos.simulation.faults.schedulers import StoreAway
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.simulated.backups.storage import UNIX_START
from etcdmesos.simulation.sweep.operations import OPERATIONS, lose_data
from etcdmesos.simulation.world import World
from tests.alerts.prometheus import Job, metrics_page
from tests.cluster.stage import Stage
from tests.cluster.story_files import opening_directives

CLUSTER = Options(
    seed=1,
    agents=5,
    keeps_sandboxes=True,
    session_timeout=10.0,
    probe_interval=5.0,
    write_pause=10.0,
    backup_interval=1800.0,
    change_log_interval=10.0,
)
"""The default simulated cluster, which has an active scheduler and a standby."""
LASTS_HOURS = {
    "minutes": 130,
    "probe_interval": 60.0,
    "session_timeout": 600.0,
    "write_pause": 600.0,
}
"""Options for a case that lasts hours.  Few probes and writes keep it cheap."""
FOR_EVER = 86400


@frozen(kw_only=True)
class Case:
    scrape: Callable[[], Job]
    verdict: str
    phase: str
    """At least one scrape shows this phase together with the verdict."""
    pages: str
    tickets: str


CASES: dict[str, Case] = {}


def page_shows_state(page: str, verdict: str, phase: str) -> bool:
    return f'{{verdict="{verdict}"}} 1' in page and f'{{phase="{phase}"}} 1' in page


def simulated_case(verdict, phase, *, pages="", tickets="", minutes=6, **options):
    """Add a case whose function disturbs a simulated cluster, which is then scraped."""

    def add(disturb):
        @cache
        def scrape() -> Job:
            world = World(evolve(CLUSTER, **options))
            world.start()
            world.run(60.0)
            return _scrape_world(world, disturb, minutes, (verdict, phase))

        case = Case(scrape=scrape, verdict=verdict, phase=phase, pages=pages, tickets=tickets)
        CASES[disturb.__name__] = case

    return add


def _scrape_world(world: World, disturb, minutes: int, wanted: tuple[str, str]) -> Job:
    """Scrape once in each interval.  The `wanted` state may be brief, so it is scraped at once."""
    scrapes = {host.host.name: [] for host in world.schedulers}
    start = world.clock.now
    interval = 30 if minutes < 60 else 240

    def not_in_wanted_state() -> bool:
        model = world.scheduler.model
        return model is None or (model.availability.state.value, model.phase) != wanted

    def scrape() -> None:
        for host in world.schedulers:
            page = metrics_page(host.model, host.now) if host.running else ""
            scrapes[host.host.name].append(page)

    scrape()
    disturb(world)
    for seconds in range(interval, 60 * minutes + 1, interval):
        world.clock.run_while(not_in_wanted_state, start + seconds)
        scrape()
        world.run(max(0.0, start + seconds - world.clock.now))
    return Job(scrapes=scrapes, start=UNIX_START + start, interval=interval)


def add_story_case(
    name, directives, verdict, phase, *, pages="", tickets="", minutes=6, proxies=()
):
    """Add a case in which the scheduler stays in the state that `directives` lead to."""

    def scrape() -> Job:
        stage = Stage()
        stage.play(directives)
        page = metrics_page(stage.model, stage.now, *proxies)
        return Job.unchanging(page, stage.model.unix_time(stage.now), minutes)

    CASES[name] = Case(scrape=scrape, verdict=verdict, phase=phase, pages=pages, tickets=tickets)


def power_off(world: World, count: int) -> None:
    for member in world.scheduler.model.record.members[:count]:
        world.mesos.power_off(member.hostname)


# Schedulers, ZooKeeper and Mesos


@simulated_case("healthy", "healthy", minutes=17)
def active_and_standby(world):
    assert all(host.running for host in world.schedulers)


@simulated_case("unknown", "recovering")
def takeover(world):
    world.scheduler.kill()


@simulated_case("healthy", "healthy", tickets="EtcdNoStandby")
def standby_down(world):
    (standby,) = (host for host in world.schedulers if host is not world.scheduler)
    standby.supervised = False
    standby.kill()


@simulated_case("healthy", "healthy", pages="EtcdNobodyActs")
def all_schedulers_down(world):
    for host in world.schedulers:
        host.supervised = False
        host.kill()


@simulated_case("unknown", "recovering", pages="EtcdNobodyActs", minutes=17)
def zookeeper_down(world):
    world.inject(StoreAway(pick=0, seconds=FOR_EVER))


@simulated_case("healthy", "recovering", tickets="EtcdSchedulerRecovering", minutes=12)
def mesos_down(world):
    world.mesos.kill_master()


@simulated_case("healthy", "recovering", tickets="EtcdSchedulerRecovering", minutes=12)
def takeover_while_mesos_is_down(world):
    world.mesos.kill_master()
    world.scheduler.kill()


@simulated_case(
    "unknown", "degraded", pages="EtcdClusterDoesNotServe EtcdVerdictUnknown", minutes=10
)
def scheduler_cut_off_from_members(world):
    """For three minutes, this looks like the loss of all machines."""
    for member in world.scheduler.model.record.members:
        world.network.cut(world.scheduler.host.name, member.hostname)


# Failures of members


@simulated_case("at_risk", "reconfiguring", minutes=12)
def member_replaced(world):
    power_off(world, 1)


@simulated_case(
    "at_risk",
    "degraded",
    pages="EtcdClusterAtRisk",
    tickets="EtcdNotComplete",
    minutes=17,
    agents=3,
)
def member_cannot_be_replaced(world):
    power_off(world, 1)


@simulated_case("down", "degraded", pages="EtcdClusterDoesNotServe EtcdQuorumLost", minutes=8)
def majority_switched_off(world):
    power_off(world, 2)


@simulated_case(
    "down",
    "reseeding",
    pages="EtcdClusterDoesNotServe EtcdQuorumLost EtcdDataMayBeMissing",
    minutes=8,
    reseed_policy="timeout",
)
def majority_lost(world):
    power_off(world, 2)


@simulated_case("down", "recovering", pages="EtcdClusterDoesNotServe")
def majority_lost_with_mesos_and_the_active_scheduler(world):
    power_off(world, 2)
    world.mesos.kill_master()
    world.scheduler.kill()


@simulated_case("down", "lost", pages="EtcdClusterDoesNotServe EtcdQuorumLost")
def all_data_lost(world):
    lose_data(world, 3)


@simulated_case(
    "down",
    "restoring",
    pages="EtcdQuorumLost EtcdDataMayBeMissing",
    tickets="EtcdRestored",
    restore_automatic=True,
)
def automatic_restore(world):
    lose_data(world, 3)


@simulated_case("down", "healthy", pages="EtcdClusterDoesNotServe EtcdWritesRefused")
def quota_reached(world):
    world.inject(SpaceAlarm(pick=0, seconds=FOR_EVER))


@simulated_case("at_risk", "reconfiguring", pages="EtcdCorrupt", compare_interval=60.0)
def member_corrupt(world):
    world.inject(DataDiffers(pick=0, seconds=0.0))


@simulated_case(
    "starting",
    "bootstrapping",
    pages="EtcdDoesNotStart",
    tickets="EtcdNotComplete",
    minutes=17,
    agents=2,
)
def too_few_agents_to_start(world):
    assert not world.executors.running


# Backups


@simulated_case("healthy", "healthy", pages="EtcdChangeLogBehind", minutes=9)
def change_log_not_stored(world):
    world.storage.refusing = True


@simulated_case(
    "healthy",
    "healthy",
    pages="EtcdWritesNotBackedUp",
    tickets="EtcdBackupsFail EtcdBackupsOld",
    change_log_interval=0.0,
    **LASTS_HOURS,
)
def backups_fail_without_a_change_log(world):
    world.storage.refusing = True


@simulated_case("healthy", "healthy", pages="EtcdBackupTargetChanged")
def next_scheduler_takes_no_backups(world):
    world.restart_schedulers(backups=None)


# Planned work


@simulated_case("healthy", "degraded")
def rollout(world):
    OPERATIONS["rollout"].begin(world)


@simulated_case("healthy", "degraded", tickets="EtcdNotComplete", minutes=17, agents=3)
def too_few_agents_to_grow(world):
    world.operator.resize(5)


@simulated_case("down", "restoring", tickets="EtcdRestored", minutes=9)
def planned_restore(world):
    world.operator.restore(over_living=True)


@simulated_case("healthy", "paused", tickets="EtcdPaused", **LASTS_HOURS)
def paused(world):
    world.operator.pause(FOR_EVER)


@simulated_case("closed", "closed", tickets="EtcdClosed", **LASTS_HOURS)
def closed(world):
    world.operator.close()


add_story_case(
    "planned_move", opening_directives("restore_of_a_closed_cluster", 1), "at_risk", "degraded"
)
add_story_case(
    "uninstall", opening_directives("uninstall", 1), "uninstalled", "uninstalling", minutes=17
)


# Findings while clients can write

add_finding_case = partial(add_story_case, verdict="healthy", phase="healthy")
add_finding_case(
    "drill_fails", opening_directives("drill_fails", 2), pages="EtcdBackupDoesNotRestore"
)
add_finding_case(
    "drill_cannot_run",
    opening_directives("drill_cannot_run", 2),
    tickets="EtcdBackupDoesNotRestore",
)
SLOW_MEMBER = "given healthy\netcd etcd-1 etcd-2 etcd-3 {}-etcd-2=300\ntick 40"
add_story_case(
    "slow_disk", SLOW_MEMBER.format("fsync"), "at_risk", "healthy", tickets="EtcdSlowDisk"
)
add_story_case(
    "slow_member", SLOW_MEMBER.format("delay"), "at_risk", "healthy", tickets="EtcdSlowMember"
)
add_finding_case("open_files", opening_directives("open_files", 2), tickets="EtcdManyOpenFiles")
add_story_case(
    "out_of_connections",
    opening_directives("open_files", 3),
    "at_risk",
    "healthy",
    tickets="EtcdManyOpenFiles",
)
add_finding_case(
    "zone_majority", opening_directives("zone_majority", 2), tickets="EtcdMajorityInOneZone"
)
add_finding_case("near_quota", opening_directives("defrag_early", 2), tickets="EtcdNearQuota")
add_finding_case(
    "no_etcd_user", opening_directives("users_on", 1), tickets="EtcdRefusesItsScheduler"
)
add_finding_case(
    "other_etcd", opening_directives("heal_with_another_etcd", 1), tickets="EtcdOfAnotherVersion"
)
EXPIRED = ProxyReport(framework="etcd-c", host="a", listen="a:1", version="1", certificate_expiry=1)
add_finding_case(
    "proxy_certificate",
    opening_directives("slow_disk", 1),
    tickets="EtcdProxyNeedsCertificate",
    proxies=[SeenProxy(report=EXPIRED, address="10.0.0.7")],
)


@simulated_case("healthy", "healthy", tickets="EtcdCertificatesEnd", tls=True)
def ca_expires_soon(world):
    tls = world.settings.tls
    world.restart_schedulers(tls=evolve(tls, until=UNIX_START + 1.5 * tls.lifetime))
