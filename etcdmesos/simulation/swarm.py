"""Generates a world's options and its mix of faults from a seed.

Each feature has its own random generator, so adding a feature does not change a seed's other
choices.  Tests rely on that to replay recorded seeds.  A constant named `..._SHARE` is a fraction
of all worlds, unless its description says otherwise.
"""

from collections.abc import Collection
from random import Random
from typing import Any

from attrs import evolve

from etcdmesos.adapters.backups.change_log.tail import TAIL_BYTES
from etcdmesos.cluster.state.settings import ReseedPolicy
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.simulation.engine.virtual_world import (
    FAULT_DURATIONS,
    FAULT_PAUSES,
    HIGH_WEIGHT,
    draw_fault_weights,
)
from etcdmesos.simulation.faults import dead_ends, recoveries, registered
from etcdmesos.simulation.faults.disasters import DISASTERS
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.simulated.scheduler.configuration import MASTER

__all__ = ["draw"]

CLUSTER_SIZE_WEIGHTS = ((1, 1), (3, 6), (5, 2), (7, 1))
"""Pairs of a cluster size and its relative weight."""
ETCD_VERSIONS = ("3.4.23", "3.5.30")
MIN_INTERVAL_FACTOR = 1 / 2
"""The shortest probe interval, as a fraction of the pause between faults.  Longer runs have less
frequent probes, agent pings and writes, so that no seed costs much more than another."""
ELECTION_SHARE = 0.7
"""Worlds with two schedulers and an election."""
MAX_SESSION_SECONDS = 40.0
"""The longest session timeout that ZooKeeper accepts: 20 ticks of 2 s."""
QUORUM_LOSS_SHARE = 0.5
"""Worlds with faults that cause quorum loss."""
AUTO_RESEED_SHARE = 0.8
OPERATOR_RESEED_SHARE = 0.85
"""Worlds with an operator who requests a reseed when one is needed."""
LATE_COMMAND_SHARE = 0.1
"""Worlds in which a scheduler's commands can arrive after those of its successor."""
LATE_COMMAND_FAULT = recoveries.OrderOvertaken.__name__
KILL_ALL_FAULT = recoveries.EverybodyKilled.__name__
ZONE_SHARE = 0.25
BACKUP_SHARE = 0.3
KEPT_SANDBOX_SHARE = 0.5
"""Worlds in which agents keep the sandboxes of executors that have exited."""
AUTH_SHARE = 0.25
"""Worlds in which etcd's authentication is enabled and disabled."""
TLS_SHARE = 0.5
"""The share of the worlds with authentication that use TLS.  For others, it is a tenth."""
OPERATOR_COMMAND_SHARE = 0.25
"""Worlds in which an operator pauses the scheduler, resizes the cluster and replaces members."""
SETTINGS_SHARE = 0.25
"""Worlds in which an operator applies settings."""
HIDDEN_SHARE = 0.5
"""The probability that the master hides another framework of the same name."""
ADOPTION_SHARE = 0.08
"""Worlds that adopt an external cluster."""
VANISHING_SHARE = 0.1
"""Worlds in which schedulers and masters vanish without closing their connections."""
UNREPORTED_SHARE = 0.1
"""Worlds in which a member's machine is lost together with the leading master."""
FULL_DISK_SHARE = 0.1
"""Worlds with disks that fill up, and logs that replay slowly."""
MAINTENANCE_SHARE = 0.1
"""Worlds with machines on Mesos's maintenance schedule."""
VOLUME_SHARE = 0.6
VOLUME_SIZES_MIB = (1024.0, 4096.0)
"""With one member per agent, an agent has space for only one volume of the larger size."""
DEAF_SHARE = 0.3
"""The share of the worlds with volumes in which registering agents do not hear the master."""
STATIC_SHARE = 0.5
"""The share of the worlds with volumes in which agents may have static reservations."""
STATIC_RESERVATIONS = ("cpus mem disk ports", "cpus mem disk ports", "disk", "cpus mem", "")
MOUNT_DISKS = 8
"""Each agent has this many in half of the worlds whose agents forget their volumes."""
RECORD_LOSS_SHARE = 0.1
"""Worlds in which the record is lost or rolled back."""
OUTAGE_SHARE = 0.12
"""Worlds with long outages and staggered power cuts."""
COMPARISON_SHARE = 0.35
"""Worlds that compare the members' data."""
CORRUPTION_SHARE = 0.5
"""The share of the worlds with comparisons in which a member's data is corrupted."""
CHANGE_LOG_SHARE = 0.8
"""The share of the worlds with backups that have a change log."""
SMALL_MEMORY_SHARE = 0.3
"""The share of the worlds with a change log that keep little of it in memory."""
REVISION_BYTES = 310
"""The memory that one simulated write takes in the change log."""
FLAG_FORGOTTEN_SHARE = 0.3
"""The share of the worlds with -adopt or -restore-from whose later scheduler lacks the flag."""
ROLLBACK_SHARE = 0.3
"""The share of the worlds with backups in which the operator restores over the running cluster."""
RESTORE_SHARE = 0.6
"""The share of the worlds with backups that sometimes lose all members."""
RESTORE_FROM_SHARE = 0.15
"""The share of the worlds with restores that start from an earlier cluster's backup."""
DISASTER_SHARE = 0.25
"""The share of the even seeds that soon lose a majority, all members or the record."""
LOSS_FAULTS = ("MajorityKilled", KILL_ALL_FAULT, "RecordLost", "RecordRolledBack")
"""The faults that are frequent in those worlds, in addition to the group `disasters`."""
DISASTER_ODDS = 0.5
"""A world with disasters has this many of them for each other fault."""
REAL_SITE_SHARE = 0.4
"""The share of the even seeds that have the default timeouts, zones, and a write every second."""
REAL_SITE_FAULTS = ((4.0, 8), (15.0, 5), (60.0, 3), (150.0, 2))
"""Pairs of a mean pause and a number of faults.  Frequent probes would make longer runs slow."""
WRITES_DURING_FAULTS = 40
PREPARED_SHARE = 0.6
"""The share of the worlds with disasters that have backups."""
DEAD_END_SHARE = 0.19
"""The share of the worlds with faults and no other cluster that get a fault of `dead_ends`."""
PROXY_SHARE = 0.2
"""The share of the short worlds that have a proxy."""
SHORT_PAUSE_SECONDS = 15.0
"""A world is short if its mean pause between faults is at most this.  A proxy checks each member
every second, which would make the other worlds expensive."""
GRAY_FAILURE_SHARE = 0.2
"""The share of the short worlds that have gray failures.  The other worlds probe too seldom."""
PROBE_JITTER = 0.25
"""The real scheduler's value.  Without it, every probe may hit a starved member's time slice."""
FAULT_FREE_SHARE = 0.06
"""Worlds with a large database, a proxy and no fault."""
FAULT_FREE_SECONDS = (90, 90, 150, 400)
"""About how long these worlds run.  A slow member would be replaced after 5 minutes."""
LARGE_SHARE = 0.08
"""The share of the other worlds that have a large database."""
DATABASE_KEYS = (300_000, 3_000_000, 8_000_000)
BYTES_PER_KEY = 100
LINK_RATES = (6e6, 100e6)
"""Bytes per second: about 50 Mbit/s and 1 Gbit/s."""


def draw(
    seed: int, faults: Collection[str] | None = None, cluster_size: int | None = None
) -> Options:
    """Generate the options for `seed`, with a random subset of `faults` (by default, of all).

    An even seed has at most one disaster, and an odd one usually has more.  `cluster_size`
    overrides the drawn size without shifting the other random choices.
    """
    if seed % 2:
        options = draw_world(seed, faults, cluster_size, disaster_share=1.0)
        weights = {name: w * HIGH_WEIGHT for name, w in options.faults.items() if name in DISASTERS}
        options = evolve(options, faults={**options.faults, **weights})
    else:
        options = _with_one_disaster(draw_world(seed, faults, cluster_size))
    # Give clients something to lose, even in a short run.  Faults that begin `early` prevent that.
    run_seconds = options.fault_pause * options.faults_wanted
    options = _with_write_pause(options, max(0.25, run_seconds / WRITES_DURING_FAULTS))
    return evolve(options, first_writes=12, early=options.early and seed % 3 == 0)


def _with_write_pause(options: Options, longest: float) -> Options:
    """Shorten the pause between writes, and give the change log memory for the further writes."""
    pause = min(options.write_pause, longest)
    tail_bytes = min(TAIL_BYTES, round(options.tail_bytes * options.write_pause / pause))
    return evolve(options, write_pause=pause, tail_bytes=tail_bytes)


def _with_one_disaster(options: Options) -> Options:
    """Return a world that must recover, and in many cases has a real site's timeouts and zones."""
    random = Random(f"one disaster {options.seed}")  # noqa: S311 (nothing secret)
    if not options.faults:
        return options
    # These worlds have no obstacle that would outlast the faults.
    options = evolve(options, one_disaster=True, operator=True, backups_lost=False, neighbour=False)
    if options.restore_from:
        options = evolve(options, etcd_version=ETCD_VERSIONS[-1])  # the backups' version
    if random.random() >= REAL_SITE_SHARE:
        return options
    fault_pause, faults_wanted = random.choice(REAL_SITE_FAULTS)
    defaults = SchedulerConfig(master=MASTER)
    return evolve(
        options,
        probe_interval=defaults.probe_interval_seconds,
        probe_jitter=PROBE_JITTER,
        reseed_timeout=defaults.reseed_timeout,
        session_timeout=defaults.zk_session_timeout_seconds,
        bootstrap_limit=180.0,
        ping_timeout=15.0,
        zones=options.zones or 3,
        early=False,
        write_pause=1.0,
        tail_bytes=TAIL_BYTES,
        fault_pause=fault_pause,
        faults_wanted=faults_wanted,
    )


def draw_world(
    seed: int,
    faults: Collection[str] | None = None,
    cluster_size: int | None = None,
    disaster_share: float = DISASTER_SHARE,
) -> Options:
    """Generate a world with any number of disasters, which `draw` then adapts to its kind of run.

    A label passed to `_draw_group`, like "set back", only seeds that feature's random generator.
    """
    random = Random(f"swarm {seed}")  # noqa: S311 (nothing secret)
    kinds = registered()
    faults = kinds if faults is None else faults
    # The allowed faults by group.  Those in the group "" can be drawn for any world.
    groups: dict[str, list[str]] = {kind.group: [] for kind in kinds.values()}
    for name in sorted(set(faults) - {LATE_COMMAND_FAULT}):
        groups[kinds[name].group].append(name)
    sizes = [size for size, weight in CLUSTER_SIZE_WEIGHTS for _ in range(weight)]
    size = random.choice(sizes)
    size = size if cluster_size is None else cluster_size
    single_instance = random.random() < 0.75
    spare_agents = random.choice((0, 1, 1, 2, 3))
    agents = size + spare_agents if single_instance else max(1, (size + 1) // 2) + spare_agents
    zones, constraints = _draw_placement(seed, size, agents) if single_instance else (0, "")
    if constraints.startswith("half:"):
        # The constraint allows only half of the agents, and they must hold the whole cluster.
        agents = max(agents, 2 * size)
    fault_pause = random.choice(FAULT_PAUSES)
    min_interval = MIN_INTERVAL_FACTOR * fault_pause
    disasters = _draw_disasters(seed, disaster_share, groups["disasters"], faults)
    # Worlds with disasters have their own chance of backups to recover from.
    backup_share = PREPARED_SHARE if disasters else BACKUP_SHARE
    backup_options, backup_faults = _draw_backups(seed, backup_share, groups["backups"])
    restore_options, restore_faults = (
        _draw_restores(seed, groups["restores"]) if backup_options else ({}, {})
    )
    rollback_faults = (
        _draw_group(seed, "set back", ROLLBACK_SHARE, groups["set_backs"]) if backup_options else {}
    )
    etcd_user, auth_faults = _draw_auth(seed, groups["users"])
    keeps_sandboxes, power_faults = _draw_sandbox_retention(seed, groups["power"])
    volume_size, volume_faults = _draw_volumes(seed, groups["volumes"])
    adopts, migration_faults = _draw_adoption(seed, groups["outsiders"])
    external_members = size if adopts and not restore_options.get("restore_from") else 0
    outages = _draw_group(seed, "outages", OUTAGE_SHARE, groups["outages"])
    flag_faults = _draw_group(seed, "flags", FLAG_FORGOTTEN_SHARE, groups["flags"])
    compare_options, corruption_faults = _draw_comparison(seed, groups["damage"], min_interval)
    options = Options(
        seed=seed,
        cluster_size=size,
        agents=agents,
        single_instance=single_instance,
        zones=zones,
        constraints=constraints,
        etcd_version=random.choice(ETCD_VERSIONS),
        probe_interval=max(random.choice((1.0, 2.0, 5.0)), min_interval),
        bootstrap_limit=random.choice((10.0, 60.0, 180.0)),
        elected=_draw_election(seed),
        session_timeout=_draw_session_timeout(seed, min_interval),
        ping_timeout=max(random.choice((1.0, 1.0, 15.0)), min(min_interval, 15.0)),
        faults={
            **draw_fault_weights(random, groups[""]),
            **_draw_quorum_faults(seed, groups["quorum"]),
            **(_draw_late_commands(seed) if LATE_COMMAND_FAULT in faults else {}),
            **backup_faults,
            **restore_faults,
            **rollback_faults,
            **auth_faults,
            **_draw_group(seed, "paused", OPERATOR_COMMAND_SHARE, groups["operators"]),
            **_draw_group(seed, "settings", SETTINGS_SHARE, groups["settings"]),
            **power_faults,
            **volume_faults,
            **_draw_maintenance(seed, groups["maintenance"]),
            **_draw_group(seed, "vanishing", VANISHING_SHARE, groups["vanishing"]),
            **_draw_group(seed, "unreported", UNREPORTED_SHARE, groups["unreported"]),
            **migration_faults,
            **_draw_group(seed, "records", RECORD_LOSS_SHARE, groups["records"]),
            **_draw_group(seed, "disks", FULL_DISK_SHARE, groups["disks"]),
            **outages,
            **corruption_faults,
            # An operator can forget a startup flag only in a world that was started with one.
            **(flag_faults if external_members or restore_options.get("restore_from") else {}),
        },
        faults_wanted=random.randint(5, 12),
        fault_pause=fault_pause,
        fault_seconds=random.choice(FAULT_DURATIONS),
        early=random.random() < 0.5,  # faults begin before the cluster is healthy
        write_pause=max(random.choice((1.0, 3.0, 10.0)), min_interval / 2),
        neighbour=random.random() < 0.04,  # another framework has the same name
        frameworks_hidden=Random(f"hidden {seed}").random() < HIDDEN_SHARE,  # noqa: S311
        tls=_draw_tls(seed, with_users=bool(auth_faults)),
        keeps_sandboxes=keeps_sandboxes,
        collects_at_once=keeps_sandboxes and seed % 2 == 0,
        volume_size=volume_size,
        one_volume_per_agent=single_instance and volume_size == max(VOLUME_SIZES_MIB),
        outsiders=external_members,
        # Let clients keep writing to known addresses while an outage stops all announcements.
        static_clients=bool(outages),
        **_draw_reseed_options(seed),
        **backup_options,
        **restore_options,
        **compare_options,
        etcd_user=etcd_user,
    )
    if backup_options:
        options = _with_change_log(options, groups["change_log"])
    options = _with_proxy(options, groups["proxy"])
    options = _with_gray_failures(options, groups["gray"])
    options = _with_disasters(options, disasters) if disasters else options
    # Size and load make members seem slow, so they are left out together with gray failures.
    options = _with_load(options) if groups["gray"] else options
    options = _with_dead_end(options, groups["dead_ends"])
    return _with_static_reservations(_with_deaf_agents(options, groups["deaf"]))


def allows(options: Options, group: str) -> bool:
    """Return whether a world has the feature without which `draw` omits this group of faults.

    These faults can happen in any world, but the oracles expect that feature to handle them.
    """
    if group == "damage":
        return options.scheduler_config().compare_interval > 0
    if group == "dead_ends":
        return options.keeps_sandboxes and options.operator
    if group == "gray":
        return options.settings().probe_jitter > 0
    if group == "change_log":
        config = options.scheduler_config()
        return bool(config.backup_url and config.change_log_interval)
    return True


def _draw_disasters(
    seed: int, share: float, fault_names: list[str], allowed: Collection[str]
) -> list[str]:
    """Draw up to three severe faults, such as a lost majority or record."""
    random = Random(f"disasters {seed}")  # noqa: S311 (nothing secret)
    if not fault_names or random.random() >= share:
        return []
    choices = [*fault_names, *(name for name in LOSS_FAULTS if name in allowed)]
    return random.sample(choices, min(3, len(choices)))


def _with_disasters(options: Options, fault_names: list[str]) -> Options:
    """Add these severe faults, weighted so that many other faults cannot crowd them out."""
    weight = DISASTER_ODDS * max(1.0, sum(options.faults.values())) / len(fault_names)
    return evolve(options, faults={**options.faults, **dict.fromkeys(fault_names, weight)})


def _with_dead_end(options: Options, fault_names: list[str]) -> Options:
    """Give some worlds one fault that damages or hides data, and the features that it needs."""
    random = Random(f"dead end {options.seed}")  # noqa: S311 (nothing secret)
    suitable = options.faults and not options.outsiders and not options.neighbour
    if not fault_names or not suitable or random.random() >= DEAD_END_SHARE:
        return options
    name = random.choice(fault_names)
    kind = registered()[name]
    if kind in dead_ends.NEED_VOLUMES and not options.volume_size:
        options = evolve(options, volume_size=max(VOLUME_SIZES_MIB))
    if kind is dead_ends.VolumesForgotten and options.seed % 4 in (1, 2):
        options = evolve(options, mount_disks=MOUNT_DISKS)
    if kind is dead_ends.PortsTakenAfterPowerCut:
        options = evolve(options, volume_size=0.0)  # ports are reserved together with a volume
    if kind in dead_ends.NEED_BACKUPS:
        interval = options.backup_interval or 300.0
        options = evolve(options, backup_interval=interval, backups_lost=False)
    if kind is dead_ends.ReseededMemberDies:
        policy = ReseedPolicy.TIMEOUT
        options = evolve(options, auto_reseed=True, reseed_policy=policy, reseed_timeout=10.0)
    return evolve(
        options,
        faults={**options.faults, name: sum(options.faults.values())},
        # Few faults keep the run short, and the pauses leave time for all stages of this one.
        faults_wanted=5,
        fault_pause=max(options.fault_pause, SHORT_PAUSE_SECONDS),
        probe_interval=max(options.probe_interval, 2.0),
        early=False,
        keeps_sandboxes=True,
        operator=True,
    )


def _with_deaf_agents(options: Options, fault_names: list[str]) -> Options:
    """Give these faults a third of the weight in some worlds with volumes."""
    drawn = _draw_group(options.seed, "deaf", DEAF_SHARE, fault_names)
    if not (drawn and options.volume_size and options.faults):
        return options
    weight = sum(options.faults.values()) / 2 / len(drawn)
    return evolve(options, faults={**options.faults, **dict.fromkeys(drawn, weight)})


def _with_static_reservations(options: Options) -> Options:
    """Reserve resources in the agents' flags in some worlds with volumes, alike or differently."""
    random = Random(f"static reservations {options.seed}")  # noqa: S311 (nothing secret)
    if not options.volume_size or random.random() >= STATIC_SHARE:
        return options
    kinds = random.choices(STATIC_RESERVATIONS, k=random.choice((1, 3)))
    return evolve(options, static_reservations=tuple(kinds))


def _with_change_log(options: Options, fault_names: list[str]) -> Options:
    """Add a change log and some of its faults to most worlds that have backups."""
    random = Random(f"change log {options.seed}")  # noqa: S311 (nothing secret)
    if random.random() >= CHANGE_LOG_SHARE:
        return options
    interval = max(5.0, 2 * options.probe_interval)
    if random.random() < SMALL_MEMORY_SHARE:
        # Shrink the change log that the scheduler keeps in memory to two intervals of writes.
        revisions = 4 + round(2 * interval / options.write_pause)
        options = evolve(options, tail_bytes=revisions * REVISION_BYTES)
    faults = {name: HIGH_WEIGHT for name in fault_names if random.random() < 0.5}
    return evolve(options, change_log_interval=interval, faults={**options.faults, **faults})


def _with_proxy(options: Options, fault_names: list[str]) -> Options:
    """Add a proxy to some simulated runs, and give its `fault_names` about a third of the weight.

    Runs with long pauses between faults get none: its checks every second would make them slow.
    """
    random = Random(f"proxy {options.seed}")  # noqa: S311 (nothing secret)
    if (
        not fault_names
        or options.fault_pause > SHORT_PAUSE_SECONDS
        or random.random() >= PROXY_SHARE
    ):
        return options
    weight = max(1.0, sum(options.faults.values())) / 2 / len(fault_names)
    return evolve(
        options,
        proxy=True,
        proxy_has_admin_urls=random.random() < 0.5,
        proxy_firewalled=random.random() < 0.25,
        faults={**options.faults, **dict.fromkeys(fault_names, weight)},
    )


def _with_gray_failures(options: Options, fault_names: list[str]) -> Options:
    """Add stuck or slow members to some worlds, and leave the scheduler time to act on them."""
    random = Random(f"gray faults {options.seed}")  # noqa: S311 (nothing secret)
    if (
        not fault_names
        or options.fault_pause > SHORT_PAUSE_SECONDS
        or random.random() >= GRAY_FAILURE_SHARE
    ):
        return options
    other_faults_weight = max(1.0, sum(options.faults.values()))
    weight = random.choice((1.0, HIGH_WEIGHT)) * other_faults_weight / len(fault_names)
    return evolve(
        options,
        probe_interval=max(2.0, options.probe_interval),
        probe_jitter=PROBE_JITTER,
        fault_pause=random.choice((15.0, 30.0, 60.0)),
        faults={**options.faults, **dict.fromkeys(fault_names, weight)},
    )


def _with_load(options: Options) -> Options:
    """Give some worlds a large database and a heavy reader, and remove all faults from a few."""
    random = Random(f"load {options.seed}")  # noqa: S311 (nothing secret)
    if random.random() < FAULT_FREE_SHARE:
        options = _without_faults(options, random)
    elif random.random() >= LARGE_SHARE:
        return options
    keys = random.choice(DATABASE_KEYS)
    return evolve(
        options,
        database_keys=keys,
        database_bytes=keys * BYTES_PER_KEY,
        link_rate=random.choice(LINK_RATES),
        heavy_reader=options.proxy and random.random() < 0.5,
        volume_size=options.volume_size and max(VOLUME_SIZES_MIB),
    )


def _without_faults(options: Options, random: Random) -> Options:
    """Return a world that has only clients and routine work, and the real scheduler's probes."""
    pause = 10
    return evolve(
        options,
        faults={},
        # With no fault to draw, the run consists of the pauses.
        faults_wanted=random.choice(FAULT_FREE_SECONDS) // pause,
        fault_pause=pause,
        early=False,
        outsiders=0,
        neighbour=False,
        backups_lost=False,
        restore_from=False,
        operator=False,
        proxy=True,
        probe_interval=2.0,
        probe_jitter=PROBE_JITTER,
        write_pause=1.0,
        tail_bytes=TAIL_BYTES,
        compare_interval=random.choice((10.0, 60.0)),
    )


def _draw_group(seed: int, subject: str, share: float, fault_names: list[str]) -> dict[str, float]:
    """Return weights for all of `fault_names` with probability `share`, and otherwise for none.

    `subject` gives this draw its own random generator, so that it shifts no other draw.
    """
    random = Random(f"{subject} {seed}")  # noqa: S311 (nothing secret)
    return dict.fromkeys(fault_names, HIGH_WEIGHT) if random.random() < share else {}


def _draw_reseed_options(seed: int) -> dict[str, Any]:
    """Draw the reseed settings, and whether an operator requests a reseed that is needed."""
    random = Random(f"reseeding {seed}")  # noqa: S311 (nothing secret)
    policies = (ReseedPolicy.PROVEN, ReseedPolicy.TIMEOUT, ReseedPolicy.PROVEN)
    return {
        "auto_reseed": random.random() < AUTO_RESEED_SHARE,
        "reseed_timeout": random.choice((10.0, 40.0, 240.0)),
        "reseed_policy": random.choice(policies),
        "operator": random.random() < OPERATOR_RESEED_SHARE,
    }


def _draw_quorum_faults(seed: int, fault_names: list[str]) -> dict[str, float]:
    """Return weights for some of the faults that cause quorum loss, in about half of all worlds."""
    random = Random(f"quorum {seed}")  # noqa: S311 (nothing secret)
    if random.random() >= QUORUM_LOSS_SHARE:
        return {}
    share = random.choice((0.15, 0.4, 0.8))
    weight = random.choice((1.0, HIGH_WEIGHT, HIGH_WEIGHT**2))
    return {name: weight for name in fault_names if random.random() < share}


def _draw_late_commands(seed: int) -> dict[str, float]:
    """For a few seeds, enable the fault that delays a command until after a scheduler failover."""
    random = Random(f"overtaken {seed}")  # noqa: S311 (nothing secret)
    return {LATE_COMMAND_FAULT: HIGH_WEIGHT**2} if random.random() < LATE_COMMAND_SHARE else {}


def _draw_backups(
    seed: int, backup_share: float, fault_names: list[str]
) -> tuple[dict[str, Any], dict[str, float]]:
    """Return the backup options and fault weights.  Both are empty in a world without backups."""
    random = Random(f"backups taken {seed}")  # noqa: S311 (nothing secret)
    if random.random() >= backup_share:
        return {}, {}
    options = {
        "backup_interval": random.choice((60.0, 300.0, 1800.0)),
        "backup_keep": random.choice((1, 2, 3, 48)),
        "backup_partial": random.random() < 0.5,
        "backups_lost": random.random() < 0.2,
    }
    share = random.choice((0.3, 0.6))
    weight = random.choice((HIGH_WEIGHT, HIGH_WEIGHT**2))
    return options, {name: weight for name in fault_names if random.random() < share}


def _draw_restores(seed: int, fault_names: list[str]) -> tuple[dict[str, Any], dict[str, float]]:
    """Return the restore options and fault weights.  Both are empty in a world without restores."""
    random = Random(f"restoring {seed}")  # noqa: S311 (nothing secret)
    if random.random() >= RESTORE_SHARE:
        return {}, {}
    options = {
        "restore_from": random.random() < RESTORE_FROM_SHARE,
        "restore_automatic": random.random() < 0.5,
        "restore_older": random.random() < 0.5,
        "restore_answered": random.random() < 0.7,
    }
    share = random.choice((0.3, 0.6))
    weights = {name: HIGH_WEIGHT for name in fault_names if random.random() < share}
    kill_all_weight = {name: HIGH_WEIGHT**2 for name in fault_names if name == KILL_ALL_FAULT}
    return options, {**weights, **kill_all_weight}


def _draw_comparison(
    seed: int, fault_names: list[str], min_interval: float
) -> tuple[dict[str, Any], dict[str, float]]:
    """Return the options for comparing the members' data, and the weights of corruption faults.

    Only a world that compares the data can have corruption.
    """
    random = Random(f"comparing {seed}")  # noqa: S311 (nothing secret)
    if random.random() >= COMPARISON_SHARE:
        return {}, {}
    options = {"compare_interval": max(random.choice((10.0, 60.0, 300.0)), min_interval)}
    if not fault_names or random.random() >= CORRUPTION_SHARE:
        return options, {}
    weight = random.choice((HIGH_WEIGHT**2, HIGH_WEIGHT**3, HIGH_WEIGHT**4))
    # With a low --snapshot-count (0 is etcd's default), new members get the leader's snapshot and
    # not its log, so corruption can spread.
    return {**options, "snapshot_count": random.choice((0, 10))}, dict.fromkeys(fault_names, weight)


def _draw_auth(seed: int, fault_names: list[str]) -> tuple[bool, dict[str, float]]:
    """Return whether the scheduler has an etcd user, and the weights of authentication faults."""
    random = Random(f"users {seed}")  # noqa: S311 (nothing secret)
    if random.random() >= AUTH_SHARE:
        return False, {}
    weight = random.choice((1.0, HIGH_WEIGHT, HIGH_WEIGHT**2))
    return random.random() < 0.5, dict.fromkeys(fault_names, weight)


def _draw_tls(seed: int, *, with_users: bool) -> bool:
    """Draw whether members use TLS.

    TLS is more likely with authentication, because their errors are easy to confuse.
    """
    share = TLS_SHARE if with_users else TLS_SHARE / 10
    return Random(f"tls {seed}").random() < share  # noqa: S311 (nothing secret)


def _draw_adoption(seed: int, fault_names: list[str]) -> tuple[bool, dict[str, float]]:
    """Return whether the world adopts an external cluster, and the weights of migration faults."""
    random = Random(f"migration members {seed}")  # noqa: S311 (nothing secret)
    if random.random() >= ADOPTION_SHARE:
        return False, {}
    weight = random.choice((1.0, HIGH_WEIGHT, HIGH_WEIGHT**2))
    return True, {name: weight for name in fault_names if random.random() < 0.5}


def _draw_maintenance(seed: int, fault_names: list[str]) -> dict[str, float]:
    """Return high weights for the Mesos maintenance faults for a few seeds, and otherwise none."""
    random = Random(f"maintained {seed}")  # noqa: S311 (nothing secret)
    return dict.fromkeys(fault_names, HIGH_WEIGHT**2) if random.random() < MAINTENANCE_SHARE else {}


def _draw_sandbox_retention(seed: int, fault_names: list[str]) -> tuple[bool, dict[str, float]]:
    """Return whether agents keep the sandboxes of dead tasks, and the weights of power faults.

    Those faults, which mostly stop all members at once, occur only if sandboxes are kept.
    """
    random = Random(f"power {seed}")  # noqa: S311 (nothing secret)
    if random.random() >= KEPT_SANDBOX_SHARE:
        return False, {}
    weight = random.choice((0.0, 1.0, HIGH_WEIGHT, HIGH_WEIGHT**2))
    return True, dict.fromkeys(fault_names, weight) if weight else {}


def _draw_volumes(seed: int, fault_names: list[str]) -> tuple[float, dict[str, float]]:
    """Return the size of persistent volumes (0 for none), and the weights of volume faults."""
    random = Random(f"persistence {seed}")  # noqa: S311 (nothing secret)
    if random.random() >= VOLUME_SHARE:
        return 0.0, {}
    weight = random.choice((1.0, HIGH_WEIGHT, HIGH_WEIGHT**2))
    return random.choice(VOLUME_SIZES_MIB), dict.fromkeys(fault_names, weight)


def _draw_election(seed: int) -> bool:
    """Draw whether two schedulers run with a leader election, instead of a single scheduler."""
    random = Random(f"election {seed}")  # noqa: S311 (nothing secret)
    return random.random() < ELECTION_SHARE


def _draw_session_timeout(seed: int, min_interval: float) -> float:
    """Draw ZooKeeper's session timeout in seconds.  Runs with rare probes get a longer one."""
    random = Random(f"session {seed}")  # noqa: S311 (nothing secret)
    return min(MAX_SESSION_SECONDS, max(random.choice((4.0, 10.0, 20.0)), 2 * min_interval))


def _draw_placement(seed: int, size: int, agents: int) -> tuple[int, str]:
    """Return the number of zones and the placement constraints.  Most worlds have neither.

    The constraints always leave an agent for a missing member, wherever the others run.  The
    attribute `half` splits the agents into two groups, so if a constraint on it is returned, the
    caller must provide twice as many agents as members.
    """
    random = Random(f"placement {seed}")  # noqa: S311 (nothing secret)
    if random.random() >= ZONE_SHARE:
        return 0, ""
    zones = random.choice((2, 3))
    members_per_zone = -(-size // zones)  # rounded up
    choices = ["", "hostname:UNIQUE", "@region:CLUSTER,hostname:LIKE:agent-.*"]
    if agents // zones >= members_per_zone:
        choices += [f"@zone:MAX_PER:{members_per_zone}", "@zone:GROUP_BY"]
        choices += [f"@zone:GROUP_BY:{zones}"] if size >= zones else ["@zone:UNIQUE"]
    choices += ["half:LIKE:a", "half:UNLIKE:b"]
    return zones, random.choice(choices)
