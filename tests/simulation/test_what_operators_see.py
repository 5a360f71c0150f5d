"""`status`, dry runs and the history agree with what clients experience.

The scheduler and Mesos have their default timeouts.
"""

import re
from datetime import UTC, datetime
from itertools import groupby, pairwise

import pytest

from etcdmesos.adapters.admin.incidents import incidents
from etcdmesos.cli.ctl.overview import overview
from etcdmesos.cluster.health import availability
from etcdmesos.cluster.requests.reseed import dry_run_of_reseed
from etcdmesos.cluster.state.availability import State
from etcdmesos.cluster.state.events import AcknowledgeAsked, RestartAsked, RolloutAsked
from etcdmesos.cluster.status import v1
from etcdmesos.simulation.facts import WriteAcknowledged
from etcdmesos.simulation.invariants import Violation
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.simulated.backups.storage import UNIX_START
from tests.simulation.scenarios.quorum_risks import REDUCED_CPUS, phase, run_until
from tests.simulation.world_with_history import WorldWithHistory

PROBE_SECONDS = 3.0
"""Seconds: the interval of the probes, and the client's pause between two writes."""


class ObservedWorld(WorldWithHistory):
    """A healthy cluster with a client that writes twice a second."""

    def __init__(self, folder, **options):
        defaults = {"seed": 1, "agents": 6, "keeps_sandboxes": True, "backup_interval": 1800.0}
        super().__init__(Options(**defaults | options, write_pause=0.5), folder)
        self.started_at = datetime.fromtimestamp(UNIX_START, UTC)
        self.writes = []
        self.listeners.append(self._note_write)
        self.start()
        self.run(60.0)

    def _note_write(self, fact):
        if isinstance(fact, WriteAcknowledged):
            self.writes.append(self.unix_time)

    @property
    def unix_time(self):
        return UNIX_START + self.clock.now

    def status(self):
        return v1.status(self.scheduler.model, self.scheduler.now)

    def status_lines(self, verbose=False):
        """Return the lines that `etcd-mesos-ctl status` prints on a terminal of 80 columns."""
        now = datetime.fromtimestamp(self.unix_time, UTC)
        return [line.text for line in overview(self.status(), now, 80, verbose=verbose)]

    def history(self):
        return [entry.to_v1_json() for entry in self.events.since(None)[0]]

    def incidents(self):
        return incidents(self.history(), self.ledger.saved_record, self.unix_time)

    def power_off_members(self, *names):
        for name in names:
            self.mesos.power_off(self.scheduler.model.record.member(name).hostname)

    def longest_outage(self):
        """Return the times of the writes before and after the longest gap between writes."""
        return max(pairwise(self.writes), key=lambda pair: pair[1] - pair[0])

    def watch_status(self, seconds):
        """Yield the status once a second, and within 50 ms of each change of the model."""
        for tick in range(1, seconds * 20 + 1):
            before = self.scheduler.model
            self.run(0.05)
            if self.scheduler.model is not before or tick % 20 == 0:
                yield self.status()

    def fail_over_scheduler(self):
        self.run(5.0)
        self.scheduler.kill()
        self.run(30.0)


def parse_time(text):
    return datetime.fromisoformat(text).timestamp()


@pytest.fixture
def world(tmp_path):
    return ObservedWorld(tmp_path)


@pytest.mark.parametrize("name", ["etcd-1", "etcd-2", "etcd-3"])
def test_a_lost_member_is_replaced_at_the_time_that_the_status_predicts(world, name):
    """One of three members loses power.

    The cases cover the leader, and the member that receives the scheduler's test writes.
    """
    lost_at, host = world.unix_time, world.scheduler.model.record.member(name).hostname
    world.power_off_members(name)
    assert all(status["verdict"]["writable"] for status in world.watch_status(20))
    status, (first, second, *_) = world.status(), world.status_lines()
    assert re.fullmatch(r"\w+: at risk since .*  Clients can write: 2 of 3 members up\.", first)
    assert re.fullmatch(rf"Next, in 4\ds: replace {name}, unless it returns first", second)
    assert parse_time(status["verdict"]["since"]) == pytest.approx(lost_at, abs=PROBE_SECONDS)
    world.run(120.0)
    (incident,) = world.incidents()
    assert [action["text"] for action in incident["actions"]] == [
        f"removed {name} from the cluster",
        "added etcd-4 as a learner",
        "promoted etcd-4 to voter",
    ]
    removed_at = parse_time(incident["actions"][0]["time"])
    assert removed_at == pytest.approx(parse_time(status["next"]["at"]), abs=PROBE_SECONDS)
    assert (incident["severity"], incident["seconds_without_writes"]) == ("at_risk", 0)
    assert (incident["data"], incident["data_lost"]) == ("No data was lost.", False)
    assert f"- Cause: {name} on {host} " in incident["report"]


@pytest.mark.parametrize(("sandbox_remains", "launches"), [(True, 1), (False, 2)])
def test_member_whose_sandbox_is_known_to_be_empty_is_replaced_without_a_restart_attempt(
    world, sandbox_remains, launches
):
    """A follower loses its data and is killed.

    If its sandbox remains, the scheduler sees that it is empty, and launches only a replacement.
    Otherwise it first tries a restart.
    """
    world.executors.keeps_sandboxes = sandbox_remains
    follower = next(member for member in world.status()["members"] if not member["leader"])
    executor = world.executors.find_by_task(follower["task"])
    executor.container.host.disk.delete(executor.etcd.options.data_directory)
    executor.kill()
    world.run(20.0)
    assert world.status()["phase"] == "healthy"
    # 3 for the bootstrap.
    assert sum(event["kind"] == "launch" for event in world.history()) == 3 + launches


def test_predicted_and_recorded_outage_times_match_what_clients_experienced(tmp_path):
    """Two of three members lose power.

    The reseed follows after Mesos has noticed that and -reseed-timeout (240 s) has passed.  A
    client that writes twice a second measures the real outage.
    """
    world = ObservedWorld(tmp_path, reseed_policy="timeout")
    world.power_off_members("etcd-1", "etcd-2")
    world.run(15.0)
    early, (first, second, *_) = world.status(), world.status_lines()
    assert re.fullmatch(r"\w+: DOWN since .*  Clients may be unable to write\.", first)
    assert second.startswith("Next, in 5m")
    world.run(100.0)
    later = world.status()
    world.run(300.0)
    began, ended = world.longest_outage()
    assert ended - began > 310
    # Mesos takes 75 to 90 s, and the reseed itself a few.
    assert parse_time(early["next"]["at"]) == pytest.approx(ended, abs=20)
    assert parse_time(later["next"]["at"]) == pytest.approx(ended, abs=6)
    for reported_time in (
        early["verdict"]["since"],
        later["verdict"]["since"],
        later["quorum_lost_at"],
    ):
        assert parse_time(reported_time) == pytest.approx(began, abs=PROBE_SECONDS)
    (incident,) = world.incidents()
    assert incident["seconds_without_writes"] == pytest.approx(ended - began, abs=PROBE_SECONDS)
    (recorded,) = re.findall(r"(\d+) s", world.status()["reseeds"][0]["why"])
    assert int(recorded) == pytest.approx(ended - began, abs=6)
    assert (incident["severity"], incident["exact"], incident["data_lost"]) == ("down", True, True)
    assert re.findall(r"etcd-\d", incident["cause"]) == ["etcd-1", "etcd-2"]
    assert incident["actions"][0]["text"].startswith("reseeded from etcd-3")
    # The report is a summary: it has fewer lines than the incident has events.
    assert len(incident["report"].splitlines()) < 15 < len(incident["events"])


@pytest.mark.parametrize("seconds", [15.0, 100.0], ids=["silent", "unreachable"])
def test_marking_the_suggested_agents_gone_ends_an_outage(world, seconds):
    """Two of three members lose power, and Mesos has noticed after 100 s, but not after 15 s.

    The status first advises starting their machines.  Only `status -v` shows the risky
    MARK_AGENT_GONE calls.
    """
    lost = world.scheduler.model.record.members[:2]
    world.power_off_members(*(member.name for member in lost))
    world.run(seconds)
    assert "MARK_AGENT_GONE" not in "\n".join(world.status_lines())
    verbose = world.status_lines(verbose=True)
    for line, start in ((world.status_lines()[1], "Now: first start "), (verbose[2], "Start ")):
        assert line.startswith(start)
        assert all(member.hostname in line for member in lost)
    assert "every framework" in verbose[3]
    suggested = re.findall(r'MARK_AGENT_GONE.*"value":"(.*?)"', "\n".join(verbose))
    assert suggested == [member.agent_id for member in lost]
    assert any("declare-dead or reseed" in line for line in verbose)
    for member in lost:
        world.mesos.mark_agent_gone(member.hostname)
    world.run(10.0)
    assert world.status()["verdict"]["writable"]
    assert world.status()["mark_gone"] is None


def test_an_outage_is_one_incident_across_a_scheduler_failover(tmp_path):
    world = ObservedWorld(tmp_path, reseed_policy="timeout")
    world.power_off_members("etcd-1", "etcd-2")
    world.run(120.0)
    since = world.status()["verdict"]["since"]
    world.fail_over_scheduler()
    assert parse_time(world.status()["verdict"]["since"]) == pytest.approx(parse_time(since), abs=1)
    # One incident, which has not ended.
    assert [entry["ended_at"] for entry in world.incidents()] == [""]
    world.run(300.0)
    began, ended = world.longest_outage()  # as a client measured it
    (incident,) = world.incidents()
    assert incident["seconds_without_writes"] == pytest.approx(ended - began, abs=PROBE_SECONDS)


def test_incident_report_shows_data_loss_even_if_the_event_history_missed_it(tmp_path):
    """Two of three members lose power, and a reseed follows.

    A killed scheduler loses its last events, so the test drops the event about lost data.  The
    record must supply that fact.
    """
    world = ObservedWorld(tmp_path, reseed_policy="timeout")
    world.power_off_members("etcd-1", "etcd-2")
    world.run(400.0)
    stored = [event for event in world.history() if "data" not in event["about"]]
    (incident,) = incidents(stored, world.ledger.saved_record, world.unix_time)
    assert incident["data_lost"]
    assert [incident["data"]] == [entry["data"] for entry in world.incidents()]


def test_incident_report_names_a_requested_restore_as_the_cause(tmp_path):
    """The cluster itself starts from a backup, which is the first of the two incidents."""
    world = ObservedWorld(tmp_path, restore_from=True)
    world.operator.restore(over_living=True)
    world.run(90.0)
    assert [(incident["cause"], incident["data_lost"]) for incident in world.incidents()] == [
        (
            (
                "a backup was restored because -restore-from is set; "
                "the new cluster starts with one member"
            ),
            True,
        ),
        ("an operator restored a backup over the running cluster", True),
    ]


def test_incident_report_names_an_unfinished_resize_as_the_cause(tmp_path):
    """Three agents have no room for five members, so the resize is unfinished after the
    failover."""
    world = ObservedWorld(tmp_path, agents=3)
    world.operator.resize(5)
    world.fail_over_scheduler()
    (incident,) = world.incidents()
    assert incident["cause"] == "the cluster is growing from 3 to 5 members"


def test_status_shows_the_command_to_run_and_no_countdown_if_an_operator_must_act(tmp_path):
    world = ObservedWorld(tmp_path, auto_reseed=False)
    world.power_off_members("etcd-1", "etcd-2")
    world.run(15.0)
    assert world.status_lines()[1].startswith("Now: first start or reconnect agent-")
    world.run(100.0)
    assert "etcd-mesos-ctl reseed, because -auto-reseed=false" in " ".join(world.status_lines())


def test_status_shows_a_dead_cluster_as_down_after_a_master_failover(world):
    world.power_off_members("etcd-1", "etcd-2", "etcd-3")
    world.mesos.fail_over()
    for seconds in (20.0, 300.0):
        world.run(seconds)
        assert world.status()["phase"] == "recovering"
        assert re.search("DOWN .* Clients may be unable to write", world.status_lines()[0])


def test_losing_the_master_or_the_scheduler_is_no_incident(world):
    world.fail_over_scheduler()
    world.scheduler.pause()
    world.run(2.0)
    world.scheduler.resume()
    world.mesos.kill_master()
    world.run(60.0)
    assert world.status()["verdict"]["state"] == "healthy"
    assert world.incidents() == []


def test_reseed_dry_run_and_status_list_the_same_unresponsive_members(world):
    """Two of three members have been off for 65 s.

    They might still serve as a majority, so stopping the reachable etcd-3 would not prove that the
    old cluster is down.
    """
    world.power_off_members("etcd-1", "etcd-2")
    world.run(65.0)
    silent = [
        finding["member"] for finding in world.status()["findings"] if finding["name"] == "silent"
    ]
    plan = dry_run_of_reseed(world.scheduler.model, world.scheduler.now)
    assert silent == plan["may_serve"] == ["etcd-1", "etcd-2"]
    assert (plan["in_reach"], plan["proven_once_held"]) == (["etcd-3"], False)
    assert all(re.search(r"silent for 6\d s", line) for line in plan["lines"][:2])


def restart_two_members(world):
    for number in (1, 2):
        world.scheduler.post(RestartAsked(number=number, member=f"etcd-{number}"))


def roll_out(world):
    world.operator.set_config(sandbox_cpu_limit=REDUCED_CPUS)
    world.scheduler.post(RolloutAsked(number=1, action="start"))


PLANNED_OPERATIONS = {
    "rollout": roll_out,
    "restarting": restart_two_members,
    "replacing": lambda world: world.operator.replace(0),
    "adding": lambda world: world.operator.apply_config(cluster_size=5),
    "freeing": lambda world: world.operator.defragment(),
}


@pytest.mark.parametrize("name", PLANNED_OPERATIONS)
def test_status_names_a_planned_operation_in_progress_and_shows_no_warning(tmp_path, name):
    """`name` selects the operation, and is also the first word of each of its steps in the
    status."""
    world = ObservedWorld(tmp_path, elected=False)
    PLANNED_OPERATIONS[name](world)
    earlier = len(world.history())
    statuses = list(world.watch_status(60))
    assert {status["verdict"]["state"] for status in statuses} == {"healthy"}
    codes = {finding["reason"] for status in statuses for finding in status["findings"]}
    assert codes <= {"settings_differ"}  # the scheduler's flags have the former size
    assert [event["text"] for event in world.history()[earlier:] if event["warning"]] == []
    steps_in_progress = [status["next"]["text"] for status in statuses if status["under_way"]]
    assert {re.split("[ ,]", text)[0] for text in steps_in_progress} == {name}
    # Every step states the same total number of steps.
    assert len({re.search(r"step \d of (\d)", text)[1] for text in steps_in_progress}) == 1
    assert statuses[-1]["next"] is None


def test_status_announces_each_step_of_a_rolling_update_before_it_starts(tmp_path):
    """The status's second line must say "Next" and then "Now" for each of the three members."""
    world = ObservedWorld(tmp_path, elected=False)
    world.restart_schedulers()  # the first step waits only if the cluster has just become healthy
    run_until(world, lambda: phase(world) == "healthy")
    roll_out(world)
    lines = [world.status_lines()[1] for _ in world.watch_status(60)]
    pattern = r"(Next|Now).*?: rollout, step (\d) of 3: update.*"
    steps = (re.sub(pattern, r"\1 \2", line) for line in lines if line)
    assert [key for key, _ in groupby(steps)] == [
        f"{when} {number}" for number in "123" for when in ("Next", "Now")
    ]


def test_losing_a_member_during_a_planned_restart_is_reported_as_an_incident(world):
    """etcd-1 loses power as soon as its requested restart has begun."""
    world.scheduler.post(RestartAsked(number=1, member="etcd-1"))
    deadline = world.clock.now + 60.0
    assert world.clock.run_while(
        lambda: not world.scheduler.model.member_view("etcd-1").restart, deadline
    )
    world.power_off_members("etcd-1")
    world.run(180.0)
    assert [incident["severity"] for incident in world.incidents()] == ["at_risk"]


def test_shrinking_the_cluster_is_no_incident(world):
    world.operator.resize(1)
    world.run(60.0)
    assert (len(world.status()["members"]), world.incidents()) == (1, [])


@pytest.mark.parametrize("size", [2, 3, 4])
def test_moving_the_leader_logs_no_outage(tmp_path, size):
    world = ObservedWorld(tmp_path, cluster_size=size)
    earlier, leader = len(world.history()), world.status()["leader"]
    world.operator.move_leader()
    world.run(20.0)
    assert world.status()["leader"] != leader
    for event in world.history()[earlier:]:
        assert event["kind"] != "availability"
        assert event["about"].get("serving", True)
        assert not event["warning"]
        assert "-> degraded" not in event["text"] or "planned work" in event["text"]


def test_status_warns_of_possible_data_loss_until_the_operator_acknowledges_it(tmp_path):
    """The warning and the acknowledgement both survive a failover, which repeats no event."""
    world = ObservedWorld(tmp_path, reseed_policy="timeout")
    world.power_off_members("etcd-1", "etcd-2")
    world.run(400.0)
    world.fail_over_scheduler()
    assert re.match("WARNING: the reseed at .* may have lost writes", world.status_lines()[1])
    assert [finding["name"] for finding in world.status()["findings"]] == ["data_loss"]
    world.scheduler.post(AcknowledgeAsked(number=1, by="alice"))
    world.fail_over_scheduler()
    assert (world.status()["data_loss"], world.status()["findings"]) == (None, [])
    texts = [event["text"] for event in world.history()]
    assert sum("reseeded from" in text for text in texts) == 1
    assert sum(text.startswith("etcd-4 is a voter") for text in texts) == 1
    assert sum("alice" in text and "acknowledged" in text for text in texts) == 1


@pytest.mark.parametrize("automatic", [True, False])
def test_event_history_names_the_right_etcd_leader_across_a_restore(tmp_path, automatic):
    """Three leader moves raise the raft term, and then all members are lost.

    The restored cluster's terms are lower, but the history must still report its leader.
    """
    world = ObservedWorld(tmp_path, keeps_sandboxes=False, restore_automatic=automatic)
    for _ in range(3):
        world.operator.move_leader()
        world.run(10.0)
    earlier, killed_at = len(world.history()), world.unix_time
    for member in world.status()["members"]:
        world.power_off_members(member["name"])
        world.mesos.mark_agent_gone(member["hostname"])
    world.run(30.0)
    world.operator.restore()
    world.run(60.0)
    no_leader, new_leader = (
        event for event in world.history()[earlier:] if event["kind"] == "leader"
    )
    assert (no_leader["about"]["member"], new_leader["about"]["member"]) == (
        "",
        world.status()["leader"],
    )
    assert parse_time(no_leader["time"]) == pytest.approx(killed_at, abs=10)
    # Only an automatic restore leaves a warning that needs an acknowledgement.
    assert bool(world.status()["data_loss"]) is automatic
    world.fail_over_scheduler()
    # The new scheduler does not repeat the event about lost data.
    assert sum("data" in event["about"] for event in world.history()) == 1


@pytest.mark.parametrize("policy", ["proven", "timeout"])
def test_status_fits_an_80_by_24_terminal_with_four_of_seven_members_down(tmp_path, policy):
    options = {"cluster_size": 7, "agents": 7, "change_log_interval": 10.0}
    world = ObservedWorld(tmp_path, reseed_policy=policy, **options)
    world.power_off_members("etcd-1", "etcd-2", "etcd-3", "etcd-4")
    world.run(100.0)
    lines = world.status_lines()
    assert sum(len(line) // 81 + 1 for line in lines) < 24  # a longer line wraps
    assert len(lines[0]) <= 80
    if policy == "timeout":
        assert len(lines[1]) <= 80
    else:
        assert lines[1].startswith("Now: first start or reconnect")
        assert any(line.endswith("run etcd-mesos-ctl reseed") for line in lines)
    assert any(line.endswith("more: run status -v") for line in lines)
    assert any("status -v shows how to skip the wait" in line for line in lines)


@pytest.mark.parametrize(
    ("function", "bug", "lost"),
    [
        ("_commits", lambda model, _: not model.record.quorum_lost_at, ("etcd-1", "etcd-2")),
        ("_without_writes", lambda *_: State.UNKNOWN, ("etcd-1", "etcd-2")),
        ("_commits", lambda model, _: model.phase == "healthy", ("etcd-1",)),
    ],
    ids=["waits for Mesos", "never says down", "takes degraded for an outage"],
)
def test_the_simulation_detects_a_deliberate_bug_in_the_reported_availability(
    world, monkeypatch, function, bug, lost
):
    """`bug` replaces a function that decides whether the status says that clients can write.

    An oracle compares that headline with the real cluster after the `lost` members lose power.
    """
    monkeypatch.setattr(availability, function, bug)
    world.power_off_members(*lost)
    with pytest.raises(Violation, match="the_headline_is_true"):
        world.run(30.0)
