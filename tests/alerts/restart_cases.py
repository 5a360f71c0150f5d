"""Schedulers that restart or leave service discovery, and the alerts that they must raise.

A timeline has a character for each scrape of one scheduler.  Its last character repeats.

    A, S    the scheduler is active, or a standby
    a, s    the same, but it has restarted since the previous scrape
    ?       the scrape fails, but the process keeps running
    .       the process has exited
    space   the process has exited, and service discovery does not list it

The pages have only metrics that every release serves, so the cases also hold during an upgrade.
"""

from collections import defaultdict

from attrs import frozen

from tests.alerts.prometheus import Job

INTERVAL = 30
TEN_MINUTES = 600 // INTERVAL + 1
NOBODY_ACTS = "EtcdNobodyActs"
CRASH_LOOP = "EtcdSchedulerCrashLooping"


@frozen
class RestartCase:
    timelines: list[str]
    pages: str = ""
    tickets: str = ""


def scrape_timelines(
    *timelines: str, changing_instance: bool = False, length: int = TEN_MINUTES
) -> Job:
    """Return a job with a scheduler for each timeline, as the module's docstring defines them.

    With `changing_instance`, a scheduler gets a new instance label at each restart.
    """
    scrapes = defaultdict(lambda: [None] * length)
    for host, timeline in enumerate(timelines):
        started = -86400
        previous = timeline[0]
        for index, state in enumerate(timeline.ljust(length, timeline[-1])[:length]):
            if state.islower() or previous == " " or (previous == "." and state != "."):
                started = index * INTERVAL - 1
            instance = f"node{host}:{started if changing_instance else 23400}"
            if state != " ":
                scrapes[instance][index] = _page(state.upper(), started)
            previous = state
    return Job(scrapes=scrapes, start=0.0, interval=INTERVAL)


def _page(state: str, started: int) -> str:
    if state in ".?":
        return ""
    return (
        f'etcd_mesos_role{{role="leader"}} {state == "A":d}\n'
        f'etcd_mesos_role{{role="standby"}} {state == "S":d}\n'
        f"process_start_time_seconds {started}\n"
    )


RESTART_CASES = {
    "all_leave": RestartCase(["A ", "S "], pages=NOBODY_ACTS),
    "all_fail_and_leave": RestartCase([".. ", ".. "], pages=NOBODY_ACTS),
    "rarely_active": RestartCase(["ASS" * 7], pages=NOBODY_ACTS),
    "rarely_running": RestartCase(["A. " * 7], pages=f"{NOBODY_ACTS} {CRASH_LOOP}"),
    "crashes_between_scrapes": RestartCase(["Aa"], pages=CRASH_LOOP),
    "crashes_every_three_minutes": RestartCase(["A" + "aAAAAA" * 4], pages=CRASH_LOOP),
    "each_crashes_when_active": RestartCase(["AAsS" * 6, "SS" + "AAsS" * 5], pages=CRASH_LOOP),
    "standby_crashes": RestartCase(["A", "S", "S.." * 7], pages=CRASH_LOOP),
    "slow_first_start": RestartCase(["...A", "...S"]),
    "slow_takeover": RestartCase(["A ", "SSSSA"]),
    "all_restart_at_once": RestartCase(["A   A", "S   S", "S   S"]),
    "failed_scrapes": RestartCase(["AaAA" + "?AAA" * 5, "Ss" + "?S" * 10]),
    "rolling_restart_of_five": RestartCase(["AAAAA S", "S SSSSA", "SS S", "SSS S", "SSSS S"]),
    "two_rolling_restarts": RestartCase(["AAA SS SSA", "S SSAAAA S", "SS SSSS S"]),
}
