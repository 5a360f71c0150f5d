"""Each seed draws its own world of the scheduler, and its own mix of the faults in it."""

from __future__ import annotations

from collections.abc import Collection
from random import Random
from typing import Any

from attrs import evolve

from etcdmesos.cluster.state.settings import ReseedPolicy
from etcdmesos.simulation.engine.virtual_world import LASTING, OFTEN, PAUSES, mix
from etcdmesos.simulation.faults import recoveries, registered
from etcdmesos.simulation.options import Options

__all__ = ["draw"]

SIZES = ((1, 1), (3, 6), (5, 2), (7, 1))
"""(cluster size, how often)."""
VERSIONS = ("3.4.23", "3.5.30")
UNHURRIED = 1 / 2
"""Of a pause.  The longer a world's story, the more seldom members are probed, agents pinged
and (twice as often) keys written, so that no seed costs much more than another."""
ELECTED = 0.7
"""How many worlds have two schedulers and an election."""
SESSION_MOST = 40.0
"""Seconds; servers accept no more of a client (20 ticks of 2 s)."""
LOSING = 0.5
"""How many worlds have faults that take the quorum away."""
AUTOMATIC, OPERATED = 0.8, 0.85
"""How many reseed by themselves, and have an operator who answers."""
LATE_ORDERS = 0.1
"""How many have orders that come after those of a later scheduler."""
OVERTAKEN = recoveries.OrderOvertaken.__name__
EVERYBODY = recoveries.EverybodyKilled.__name__
ZONED = 0.25
"""How many worlds have zones."""
BACKED_UP = 0.3
"""How many worlds take backups."""
KEPT = 0.5
"""In how many worlds agents keep the sandboxes of executors that ended."""
WITH_USERS = 0.25
"""How many worlds have etcds whose users are switched on and off."""
PAUSED = 0.25
"""How many have an operator who pauses the scheduler, resizes the cluster and replaces members."""
WITH_TLS = 0.5
"""How many of these have members with certificates; and of the others, a tenth of that."""
HIDDEN = 0.5
"""In how many worlds with a namesake the master hides it."""
MOVED = 0.08
"""How many take in a cluster that runs outside."""
VANISHING = 0.1
"""How many have machines of schedulers and masters that vanish without a word."""
FULL_DISKS = 0.1
"""How many have disks that fill up, and logs that replay slowly."""
MAINTAINED = 0.1
"""How many have machines that go down for maintenance, with all that Mesos makes of it."""
ON_VOLUMES = 0.15
"""How many have members with persistent volumes."""
VOLUME_SIZES = (1024.0, 4096.0)
"""MiB.  Where members have agents of their own, those have room for only one of the larger."""
FORGETFUL = 0.1
"""In how many worlds the record is lost or rolled back."""
WITH_OUTAGES = 0.12
"""How many have long outages and staggered power cuts."""
COMPARED, DAMAGED = 0.35, 0.5
"""How many compare the members' data, and in how many of these a member's data changes."""
LOGGED, SMALL_MEMORY = 0.8, 0.3
"""How many of the worlds with backups have a change log, and how many of those keep little of it in
memory."""
REVISION_BYTES = 310
"""What a simulated write takes there."""
FLAG_FORGOTTEN = 0.3
"""In how many of the worlds with -adopt or -restore-from a scheduler's successor lacks the flag."""
SET_BACK = 0.3
"""In how many of these the operator sets the living cluster back."""
RESTORED, RESTORED_FROM = 0.6, 0.15
"""In how many of these everything is lost now and then, and how many of those begin from a backup
of an earlier cluster."""
DISASTROUS = 0.25
"""This share of the worlds often loses a majority, all members or the record."""
LOSSES = ("MajorityKilled", EVERYBODY, "RecordLost", "RecordRolledBack")
"""Those worlds draw from these faults, and from the group `disasters`."""
DISASTER_ODDS = 0.5
"""They have this many disasters for each other fault."""
PREPARED = 0.6
"""This share of them has backups, and the same share has volumes."""
PROXIED = 0.2
"""This share of the short worlds has a proxy."""
SHORT_PAUSE = 15.0
"""A short world has at most so many seconds between faults.  A proxy checks each member every
second, which would make the other worlds expensive."""
GRAY = 0.2
"""This share of the short worlds has gray failures.  The other worlds probe too seldom."""
PROBE_JITTER = 0.25
"""The real scheduler's value.  Without it, every probe may hit a starved member's time slice."""


def draw(
    seed: int, faults: Collection[str] | None = None, cluster_size: int | None = None
) -> Options:
    """The world of a seed, with some of these faults, by default of all.  `cluster_size` fixes that
    one choice and leaves the others."""
    random = Random(f"swarm {seed}")  # noqa: S311 (nothing secret)
    kinds = registered()
    faults = kinds if faults is None else faults
    groups: dict[str, list[str]] = {kind.group: [] for kind in kinds.values()}
    for name in sorted(set(faults) - {OVERTAKEN}):
        groups[kinds[name].group].append(name)
    sizes = [size for size, often in SIZES for _ in range(often)]
    size = random.choice(sizes)
    size = size if cluster_size is None else cluster_size
    single = random.random() < 0.75
    spare = random.choice((0, 1, 1, 2, 3))
    agents = size + spare if single else max(1, (size + 1) // 2) + spare
    zones, constraints = _placement(seed, size, agents) if single else (0, "")
    if constraints.startswith("half:"):
        agents = max(agents, 2 * size)  # each half has room, and a free agent is often of the wrong
    fault_pause = random.choice(PAUSES)
    unhurried = UNHURRIED * fault_pause
    disasters = _disasters(seed, groups["disasters"], faults)
    backed_up, on_volumes = (PREPARED, PREPARED) if disasters else (BACKED_UP, ON_VOLUMES)
    backing_up, backup_faults = _backing_up(seed, backed_up, groups["backups"])
    restoring, restore_faults = _restoring(seed, groups["restores"]) if backing_up else ({}, {})
    set_backs = _sometimes(seed, "set back", SET_BACK, groups["set_backs"]) if backing_up else {}
    etcd_user, user_faults = _users(seed, groups["users"])
    kept, power_faults = _power(seed, groups["power"])
    volume_size, volume_faults = _volumes(seed, on_volumes, groups["volumes"])
    moved, outside_faults = _moved(seed, groups["outsiders"])
    outsiders = size if moved and not restoring.get("restore_from") else 0
    outages = _sometimes(seed, "outages", WITH_OUTAGES, groups["outages"])
    flag_faults = _sometimes(seed, "flags", FLAG_FORGOTTEN, groups["flags"])
    comparing, damage = _comparing(seed, groups["damage"], unhurried)
    options = Options(
        seed=seed,
        cluster_size=size,
        agents=agents,
        single_instance=single,
        zones=zones,
        constraints=constraints,
        etcd_version=random.choice(VERSIONS),
        probe_interval=max(random.choice((1.0, 2.0, 5.0)), unhurried),
        bootstrap_limit=random.choice((10.0, 60.0, 180.0)),
        elected=_elected(seed),
        session_timeout=_session_timeout(seed, unhurried),
        ping_timeout=max(random.choice((1.0, 1.0, 15.0)), min(unhurried, 15.0)),
        faults={
            **mix(random, groups[""]),
            **_losing_quorum(seed, groups["quorum"]),
            **(_overtaken(seed) if OVERTAKEN in faults else {}),
            **backup_faults,
            **restore_faults,
            **set_backs,
            **user_faults,
            **_sometimes(seed, "paused", PAUSED, groups["operators"]),
            **power_faults,
            **volume_faults,
            **_maintained(seed, groups["maintenance"]),
            **_sometimes(seed, "vanishing", VANISHING, groups["vanishing"]),
            **outside_faults,
            **_sometimes(seed, "records", FORGETFUL, groups["records"]),
            **_sometimes(seed, "disks", FULL_DISKS, groups["disks"]),
            **outages,
            **damage,
            **(flag_faults if outsiders or restoring.get("restore_from") else {}),
        },
        faults_wanted=random.randint(5, 12),
        fault_pause=fault_pause,
        fault_seconds=random.choice(LASTING),
        early=random.random() < 0.5,
        write_pause=max(random.choice((1.0, 3.0, 10.0)), unhurried / 2),
        neighbour=random.random() < 0.04,
        frameworks_hidden=Random(f"hidden {seed}").random() < HIDDEN,  # noqa: S311
        tls=_with_tls(seed, with_users=bool(user_faults)),
        keeps_sandboxes=kept,
        volume_size=volume_size,
        one_volume_per_agent=single and volume_size == max(VOLUME_SIZES),
        outsiders=outsiders,
        static_clients=bool(outages),
        **_reseeding(seed),
        **backing_up,
        **restoring,
        **comparing,
        etcd_user=etcd_user,
    )
    if backing_up:
        options = _with_change_log(options, groups["change_log"])
    options = _with_proxy(options, groups["proxy"])
    options = _with_gray_failures(options, groups["gray"])
    return _with_disasters(options, disasters) if disasters else options


def _disasters(seed: int, names: list[str], allowed: Collection[str]) -> list[str]:
    """Return the disasters of this world.  Most worlds have none."""
    random = Random(f"disasters {seed}")  # noqa: S311 (nothing secret)
    if not names or random.random() >= DISASTROUS:
        return []
    choices = [*names, *(name for name in LOSSES if name in allowed)]
    return random.sample(choices, min(3, len(choices)))


def _with_disasters(options: Options, names: list[str]) -> Options:
    """Weigh the disasters against all other faults, so that a large mix does not hide them."""
    weight = DISASTER_ODDS * max(1.0, sum(options.faults.values())) / len(names)
    return evolve(options, faults={**options.faults, **dict.fromkeys(names, weight)})


def _with_change_log(options: Options, names: list[str]) -> Options:
    """Most worlds with backups have a change log; the others stay what they were."""
    random = Random(f"change log {options.seed}")  # noqa: S311 (nothing secret)
    if random.random() >= LOGGED:
        return options
    interval = max(5.0, 2 * options.probe_interval)
    if random.random() < SMALL_MEMORY:  # enough for two intervals
        revisions = 4 + round(2 * interval / options.write_pause)
        options = evolve(options, tail_bytes=revisions * REVISION_BYTES)
    faults = {name: OFTEN for name in names if random.random() < 0.5}
    return evolve(options, change_log_interval=interval, faults={**options.faults, **faults})


def _with_proxy(options: Options, names: list[str]) -> Options:
    """Add a proxy to some worlds.  About a third of their faults are then aimed at it."""
    random = Random(f"proxy {options.seed}")  # noqa: S311 (nothing secret)
    if not names or options.fault_pause > SHORT_PAUSE or random.random() >= PROXIED:
        return options
    weight = max(1.0, sum(options.faults.values())) / 2 / len(names)
    return evolve(
        options,
        proxy=True,
        proxy_has_admin_urls=random.random() < 0.5,
        proxy_firewalled=random.random() < 0.25,
        faults={**options.faults, **dict.fromkeys(names, weight)},
    )


def _with_gray_failures(options: Options, names: list[str]) -> Options:
    """Add gray failures to some worlds, and leave the scheduler time to act on them."""
    random = Random(f"gray faults {options.seed}")  # noqa: S311 (nothing secret)
    if not names or options.fault_pause > SHORT_PAUSE or random.random() >= GRAY:
        return options
    weight = random.choice((1.0, OFTEN)) * max(1.0, sum(options.faults.values())) / len(names)
    return evolve(
        options,
        probe_interval=max(2.0, options.probe_interval),
        probe_jitter=PROBE_JITTER,
        fault_pause=random.choice((15.0, 30.0, 60.0)),
        faults={**options.faults, **dict.fromkeys(names, weight)},
    )


def _sometimes(seed: int, subject: str, share: float, names: list[str]) -> dict[str, float]:
    """These faults in a share of all worlds; the other worlds stay as they are."""
    random = Random(f"{subject} {seed}")  # noqa: S311 (nothing secret)
    return dict.fromkeys(names, OFTEN) if random.random() < share else {}


def _reseeding(seed: int) -> dict[str, Any]:
    """What operators say of reseeding; drawn apart, so that the rest stays what it was."""
    random = Random(f"reseeding {seed}")  # noqa: S311 (nothing secret)
    policies = (ReseedPolicy.TIMEOUT, ReseedPolicy.TIMEOUT, ReseedPolicy.PROVEN)
    return {
        "auto_reseed": random.random() < AUTOMATIC,
        "reseed_timeout": random.choice((10.0, 40.0, 240.0)),
        "reseed_policy": random.choice(policies),
        "operator": random.random() < OPERATED,
    }


def _losing_quorum(seed: int, names: list[str]) -> dict[str, float]:
    """In about half of all worlds, some of the faults that take a quorum away."""
    random = Random(f"quorum {seed}")  # noqa: S311 (nothing secret)
    if random.random() >= LOSING:
        return {}
    share, often = random.choice((0.15, 0.4, 0.8)), random.choice((1.0, OFTEN, OFTEN**2))
    return {name: often for name in names if random.random() < share}


def _overtaken(seed: int) -> dict[str, float]:
    """In few worlds orders of a later scheduler overtake others, and there often.  Drawn apart, so
    that the rest of a world stays what it was."""
    often = Random(f"overtaken {seed}").random() < LATE_ORDERS  # noqa: S311 (nothing secret)
    return {OVERTAKEN: OFTEN**2} if often else {}


def _backing_up(
    seed: int, backed_up: float, names: list[str]
) -> tuple[dict[str, Any], dict[str, float]]:
    """In some worlds backups are taken, and what breaks with them exists; the others stay what they
    were."""
    random = Random(f"backups taken {seed}")  # noqa: S311 (nothing secret)
    if random.random() >= backed_up:
        return {}, {}
    options = {
        "backup_interval": random.choice((60.0, 300.0, 1800.0)),
        "backup_keep": random.choice((1, 2, 3, 48)),
        "backup_partial": random.random() < 0.5,
        "backups_lost": random.random() < 0.2,
    }
    share, often = random.choice((0.3, 0.6)), random.choice((OFTEN, OFTEN**2))
    return options, {name: often for name in names if random.random() < share}


def _restoring(seed: int, names: list[str]) -> tuple[dict[str, Any], dict[str, float]]:
    """In some of the worlds with backups all members die, and what meets a restore happens; the
    others stay what they were."""
    random = Random(f"restoring {seed}")  # noqa: S311 (nothing secret)
    if random.random() >= RESTORED:
        return {}, {}
    options = {
        "restore_from": random.random() < RESTORED_FROM,
        "restore_automatic": random.random() < 0.5,
        "restore_older": random.random() < 0.5,
        "restore_answered": random.random() < 0.7,
    }
    share = random.choice((0.3, 0.6))
    mix = {name: OFTEN for name in names if random.random() < share}
    lost = {name: OFTEN**2 for name in names if name == EVERYBODY}
    return options, {**mix, **lost}


def _comparing(
    seed: int, names: list[str], unhurried: float
) -> tuple[dict[str, Any], dict[str, float]]:
    """Some worlds compare the members' data, and only in those does a member's data change."""
    random = Random(f"comparing {seed}")  # noqa: S311 (nothing secret)
    if random.random() >= COMPARED:
        return {}, {}
    options = {"compare_interval": max(random.choice((10.0, 60.0, 300.0)), unhurried)}
    if not names or random.random() >= DAMAGED:
        return options, {}
    often = random.choice((OFTEN**2, OFTEN**3, OFTEN**4))
    return {**options, "snapshot_count": random.choice((0, 10))}, dict.fromkeys(names, often)


def _users(seed: int, names: list[str]) -> tuple[bool, dict[str, float]]:
    """In some worlds etcd's users are switched on and off, and in half of those the scheduler knows
    one; the others stay what they were."""
    random = Random(f"users {seed}")  # noqa: S311 (nothing secret)
    if random.random() >= WITH_USERS:
        return False, {}
    often = random.choice((1.0, OFTEN, OFTEN**2))
    return random.random() < 0.5, dict.fromkeys(names, often)


def _with_tls(seed: int, *, with_users: bool) -> bool:
    """Mostly together with etcd's users: each is easily taken for a fault of the other."""
    share = WITH_TLS if with_users else WITH_TLS / 10
    return Random(f"tls {seed}").random() < share  # noqa: S311 (nothing secret)


def _moved(seed: int, names: list[str]) -> tuple[bool, dict[str, float]]:
    """In some worlds the cluster is taken in from outside, and let go again; in none whose seed
    tests have on record, as those are to stay what they were."""
    random = Random(f"migration members {seed}")  # noqa: S311 (nothing secret)
    if random.random() >= MOVED:
        return False, {}
    often = random.choice((1.0, OFTEN, OFTEN**2))
    return True, {name: often for name in names if random.random() < KEPT}


def _maintained(seed: int, names: list[str]) -> dict[str, float]:
    random = Random(f"maintained {seed}")  # noqa: S311 (nothing secret)
    return dict.fromkeys(names, OFTEN**2) if random.random() < MAINTAINED else {}


def _power(seed: int, names: list[str]) -> tuple[bool, dict[str, float]]:
    """In some worlds agents keep the sandboxes of executors that ended, and in half of those
    everything ends at once now and then; the others stay what they were."""
    random = Random(f"power {seed}")  # noqa: S311 (nothing secret)
    if random.random() >= KEPT:
        return False, {}
    often = random.choice((0.0, 1.0, OFTEN, OFTEN**2))
    return True, dict.fromkeys(names, often) if often else {}


def _volumes(seed: int, share: float, names: list[str]) -> tuple[float, dict[str, float]]:
    """In some worlds members have persistent volumes, and what happens to those; the others stay
    what they were."""
    random = Random(f"persistence {seed}")  # noqa: S311 (nothing secret)
    if random.random() >= share:
        return 0.0, {}
    often = random.choice((1.0, OFTEN, OFTEN**2))
    return random.choice(VOLUME_SIZES), dict.fromkeys(names, often)


def _elected(seed: int) -> bool:
    return Random(f"election {seed}").random() < ELECTED  # noqa: S311 (nothing secret)


def _session_timeout(seed: int, unhurried: float) -> float:
    random = Random(f"session {seed}")  # noqa: S311 (nothing secret)
    return min(SESSION_MOST, max(random.choice((4.0, 10.0, 20.0)), 2 * unhurried))


def _placement(seed: int, size: int, agents: int) -> tuple[int, str]:
    """In some worlds, zones and constraints that leave every missing member a place, wherever the
    others are; those on the half of the agents, if there are twice as many as members.  Drawn
    apart, so that the rest of a seed's world stays what it was."""
    random = Random(f"placement {seed}")  # noqa: S311 (nothing secret)
    if random.random() >= ZONED:
        return 0, ""
    zones = random.choice((2, 3))
    share = -(-size // zones)
    choices = ["", "hostname:UNIQUE", "@region:CLUSTER,hostname:LIKE:agent-.*"]
    if agents // zones >= share:
        choices += [f"@zone:MAX_PER:{share}", "@zone:GROUP_BY"]
        choices += [f"@zone:GROUP_BY:{zones}"] if size >= zones else ["@zone:UNIQUE"]
    choices += ["half:LIKE:a", "half:UNLIKE:b"]
    return zones, random.choice(choices)
