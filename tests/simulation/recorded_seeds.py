"""Search for a seed whose world exposes a planted bug, and record it for test_planted_bugs.py."""

import argparse
import json
import sys
from pathlib import Path

from attrs import evolve

from etcdmesos.simulation import schedule
from etcdmesos.simulation.faults import registered
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.swarm import draw_world
from tests.simulation import planted

COMMAND = ".venv/bin/python -m tests.simulation.recorded_seeds"
SEEDS_FILE = Path(__file__).with_suffix(".json")
MAX_SEEDS = 2000


def read_seeds() -> dict[str, int]:
    """Return the recorded seeds by the names of their bugs."""
    return json.loads(SEEDS_FILE.read_text(encoding="utf-8"))


def options_for_recorded_seed(seed: int) -> Options:
    """Return the options of `seed` without the features that would shift its timing.

    With comparisons, the change log, disasters, a proxy, gray failures, applied settings, deaf
    agents or static reservations, the world would not show what its seed was recorded for.
    """
    excluded_groups = ("damage", "change_log", "disasters", "dead_ends", "proxy", "gray")
    excluded_groups += ("settings", "unreported", "deaf")
    faults = [name for name, kind in registered().items() if kind.group not in excluded_groups]
    return evolve(
        draw_world(seed, faults),
        compare_interval=0.0,
        change_log_interval=0.0,
        static_reservations=(),
    )


def find_seed(bug: planted.PlantedBug) -> int:
    """Return the first seed in whose world an expected oracle catches `bug`, or exit."""
    for seed in range(MAX_SEEDS):
        options = options_for_recorded_seed(seed)
        oracle = schedule.run(options, bug.cores()).oracle
        print(f"{bug.name}: seed {seed}: {oracle or 'no oracle'} failed", flush=True)
        if oracle in bug.oracles:
            if violation := schedule.run(options).violation:
                sys.exit(f"seed {seed} fails without the planted bug, too: {violation}")
            return seed
    sys.exit(f"no seed below {MAX_SEEDS} exposes {bug.name}: write a scenario for it")


def main() -> None:
    parser = argparse.ArgumentParser(prog=COMMAND, description=__doc__)
    parser.add_argument("bugs", nargs="+", metavar="BUG", help="the name of a planted bug")
    names, bugs = parser.parse_args().bugs, planted.registered()
    if unknown := [name for name in names if name not in bugs]:
        parser.error(f"unknown bug {unknown[0]!r}; see `make sim-planted BUG=list`")
    for name in names:
        seed = find_seed(bugs[name])
        text = json.dumps(read_seeds() | {name: seed}, indent=2, sort_keys=True)
        SEEDS_FILE.write_text(f"{text}\n", encoding="utf-8")
        print(f"{name}: recorded seed {seed} in {SEEDS_FILE.name}")


if __name__ == "__main__":
    main()
