"""Members that answer probes but are slow or stuck, and slowness that must change nothing."""

import pytest
from attrs import asdict, evolve
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.cluster.health.probes import next_probe_at
from etcdmesos.cluster.state.settings import PROBE_JITTER
from etcdmesos.cluster.state.slowness import ResponseTimes
from etcdmesos.cluster.status import v1
from etcdmesos.cluster.status.verdict import verdict
from tests.cluster.setups import stage_after
from tests.cluster.stage import Stage
from tests.cluster.stage_etcd import Etcd

NAMES = ("etcd-1", "etcd-2", "etcd-3")
ALL_MEMBERS = ",".join(NAMES)


def on_all_members(option, value):
    return " ".join(f"{option}-{name}={value}" for name in NAMES)


class ProbedCluster(Stage):
    """A healthy cluster that etcd-1 leads."""

    @classmethod
    def healthy(cls, settings=""):
        cluster = cls()
        cluster.play(f"given healthy {settings}\ntick 30")
        return cluster

    def run_with(self, trouble, seconds):
        """Let the members have `trouble` for `seconds`, and return what the scheduler did."""
        return self.play(f"etcd {' '.join(NAMES)} {trouble}\ntick {seconds}")

    @property
    def status(self):
        return v1.status(self.model, self.now)

    @property
    def verdict(self):
        return self.status["verdict"]["state"]

    @property
    def findings(self):
        return {(finding["name"], finding["member"]) for finding in self.status["findings"]}

    def members_with(self, field):
        return [member["name"] for member in self.status["members"] if member[field]]


def disruptive_commands(log):
    """Return the commands in `log` that disturb the cluster."""
    verbs = ("transfer", "remove", "kill", "add", "hold", "order", "defragment")
    return [
        line.strip()
        for line in log.splitlines()
        if line.startswith("  ") and line.split()[0] in verbs
    ]


@pytest.mark.parametrize("trouble", ["stuck=etcd-2", "blocked=etcd-2"])
def test_a_follower_with_a_hung_disk_blocks_a_restart_and_is_replaced(trouble):
    """The follower etcd-2 answers probes, but applies no entries, or its database is blocked.

    The restart of etcd-3 is accepted, but waits.  After about 60 s, etcd-2 is removed.
    """
    cluster = ProbedCluster.healthy()
    # `sandbox=` reports where a member's data is, so that it can restart with that data.
    cluster.play("running etcd-3 sandbox=/3")
    cluster.run_with(trouble, 6)
    log = cluster.play("restart etcd-3\ntick 8")
    assert "answer accepted" in log
    assert (cluster.verdict, cluster.findings) == ("at_risk", {("stuck_applied_index", "etcd-2")})
    assert cluster.members_with("serving") == ["etcd-1", "etcd-3"]
    assert cluster.status["next"]["text"].startswith("replace etcd-2")
    assert disruptive_commands(log) == disruptive_commands(cluster.play("tick 45")) == []
    [removal] = disruptive_commands(cluster.play("tick 15"))
    assert removal.startswith("remove etcd-2")


def test_a_large_database_does_not_delay_the_replacement_of_a_stuck_member():
    """The follower etcd-2 applies no entries, and is removed within 80 s despite its 700 MiB."""
    [removal] = disruptive_commands(
        ProbedCluster.healthy().run_with(f"stuck=etcd-2 db={700 * 2**20}", 80)
    )
    assert removal.startswith("remove etcd-2")


def test_a_stuck_member_has_time_to_receive_a_large_snapshot():
    """The leader is sending etcd-2 a snapshot of 700 MiB, so it stays beyond the usual 60 s."""
    cluster = ProbedCluster.healthy()
    assert (
        disruptive_commands(cluster.run_with(f"stuck=etcd-2 snapshot=etcd-2 db={700 * 2**20}", 120))
        == []
    )


@pytest.mark.parametrize(
    ("trouble", "finding"),
    [
        ("delay-etcd-1=200", "slow_member"),
        ("fsync-etcd-1=200", "slow_disk"),
        ("fsync-etcd-1=900 progress=slow", "slow_disk"),
        ("stuck=etcd-1", "stuck_applied_index"),
    ],
)
def test_a_slow_leader_loses_its_leadership(trouble, finding):
    """The leader etcd-1 responds late, has slow fsyncs (both in ms), or applies no entries."""
    cluster = ProbedCluster.healthy()
    assert disruptive_commands(cluster.run_with(trouble, 35)) == ["transfer leadership to etcd-2"]
    assert (cluster.verdict, cluster.findings) == ("at_risk", {(finding, "etcd-1")})


def test_leadership_does_not_keep_moving_if_the_load_makes_every_leader_slow():
    """Whichever member leads responds 200 ms late, for 35 minutes.

    The scheduler makes only three transfers, at least 600 s apart, and replaces no member.
    """
    cluster = ProbedCluster.healthy("probe_interval=4")
    leader = "etcd-1"
    transfer_times = []
    while cluster.now < 2100:
        for action in disruptive_commands(
            cluster.run_with(f"leader={leader} term=3 delay-{leader}=200", 20)
        ):
            leader = action.removeprefix("transfer leadership to ")
            cluster.play("outcome done transfer")
            transfer_times.append(cluster.now)
    first, second, third = transfer_times
    assert min(second - first, third - second) >= 600
    assert cluster.members_with("leaving") == []


def test_a_slow_etcd_leader_loses_leadership_even_right_after_a_manual_leader_transfer():
    """The operator moves leadership to etcd-2, which then responds 200 ms late for 35 s."""
    cluster = ProbedCluster.healthy()
    cluster.play("move-leader etcd-2\noutcome done transfer")
    log = cluster.run_with("leader=etcd-2 term=3 delay-etcd-2=200", 35)
    assert disruptive_commands(log) == ["transfer leadership to etcd-1"]


def test_clients_are_drained_from_a_slow_follower_until_it_recovers():
    """The follower etcd-2 responds 200 ms late, and is marked for replacement after 300 s more.

    `run_with("", 30)` ends the trouble for 30 s.
    """
    cluster = ProbedCluster.healthy()
    assert disruptive_commands(cluster.run_with("delay-etcd-2=200", 30)) == []
    assert cluster.members_with("draining") == cluster.members_with("slow") == ["etcd-2"]
    assert cluster.status["verdict"]["text"].endswith("3 of 3 members up, but etcd-2 is slow.")
    cluster.play("tick 300")
    assert cluster.members_with("leaving") == ["etcd-2"]
    cluster.run_with("", 30)
    assert cluster.members_with("draining") == cluster.members_with("leaving") == []
    assert (cluster.verdict, cluster.findings) == ("healthy", set())


@pytest.mark.parametrize(
    ("responding", "seconds", "leaving"),
    [
        pytest.param("etcd-1 etcd-3", 10, ["etcd-2"], id="it misses probes"),
        pytest.param(" ".join(NAMES), 30, [], id="it recovers"),
        pytest.param("", 70, [], id="the scheduler is cut off"),
    ],
)
def test_a_brief_gap_in_probe_responses_does_not_delay_replacing_a_slow_member(
    responding, seconds, leaving
):
    """The follower etcd-2 is slow for 200 s and then 130 s, and is replaced after 300 s in all.

    In between, only `responding` members answer, and quickly.  A recovery resets the timer, and so
    does a silence of over 60 s.
    """
    cluster = ProbedCluster.healthy()
    cluster.run_with("delay-etcd-2=200", 200)
    cluster.play(f"etcd {responding}\ntick {seconds}")
    assert cluster.members_with("slow") == []
    cluster.run_with("delay-etcd-2=200", 130)
    assert cluster.members_with("leaving") == leaving


def test_clients_stay_if_the_slowness_has_followed_them():
    """Clients are drained from the slow etcd-2, and then etcd-3 becomes slow instead.

    The clients' load is the likely cause, so etcd-3 is neither drained nor replaced.
    """
    cluster = ProbedCluster.healthy()
    cluster.run_with("delay-etcd-2=200", 30)
    assert cluster.members_with("draining") == ["etcd-2"]
    cluster.run_with("delay-etcd-3=200", 400)
    assert cluster.members_with("slow") == ["etcd-3"]
    assert cluster.members_with("draining") == cluster.members_with("leaving") == []


def test_clients_are_moved_off_slow_members_only_three_times():
    """The followers take turns in responding 200 ms late, and the fourth turn causes no drain."""
    cluster = ProbedCluster.healthy()
    drained = []
    for name in ("etcd-2", "etcd-3") * 2:
        cluster.run_with(f"delay-{name}=200", 110)
        drained += cluster.members_with("draining")
    assert drained == ["etcd-2", "etcd-3", "etcd-2"]


@pytest.mark.parametrize(
    ("leader_cpus", "follower_cpus", "slow"),
    [(0.9, 0.1, []), (0.1, 0.05, ["etcd-1"]), (0.3, 0.6, ["etcd-1"])],
)
def test_a_leader_that_responds_late_is_slow_only_if_it_gets_little_cpu(
    leader_cpus, follower_cpus, slow
):
    """The leader responds 200 ms late, and the parameters are the CPUs that the members use.

    A leader that uses at least 0.25 CPUs, and no less than its followers, is merely busy.
    """
    cluster = ProbedCluster.healthy()

    class WorkingEtcd(Etcd):
        def _fsyncs(self, probe):
            cpus = leader_cpus if probe.member == "etcd-1" else follower_cpus
            totals = super()._fsyncs(probe)
            return totals and evolve(totals, cpu_seconds=cpus * (cluster.now - started_at))

    started_at = cluster.now
    cluster.etcd = WorkingEtcd(**asdict(cluster.etcd, recurse=False))
    log = cluster.run_with("delay-etcd-1=200", 35)
    assert cluster.members_with("slow") == cluster.members_with("draining") == slow
    assert len(disruptive_commands(log)) == len(slow)


def test_only_two_replacements_are_started_while_members_keep_being_slow():
    """Each follower in turn is slow for over 300 s, and the operator cancels its replacement.

    A third slow member, etcd-1, is then no longer marked as leaving.
    """
    cluster = ProbedCluster.healthy()
    for name in ("etcd-2", "etcd-3"):
        cluster.run_with(f"delay-{name}=200", 340)
        assert cluster.members_with("leaving") == [name]
        cluster.play(f"replace {name} undo\ntick 10")
        assert cluster.members_with("leaving") == []
    cluster.run_with("leader=etcd-2 term=3 delay-etcd-1=200", 400)
    assert (cluster.members_with("slow"), cluster.members_with("leaving")) == (["etcd-1"], [])


def test_a_slow_member_is_not_drained_or_replaced_while_another_is_slow_too():
    cluster = ProbedCluster.healthy()
    assert disruptive_commands(cluster.run_with("delay-etcd-2=200 fsync-etcd-3=200", 400)) == []
    assert cluster.members_with("leaving") == cluster.members_with("draining") == []


@pytest.mark.parametrize(
    ("fsync", "symptoms", "state", "ending"),
    [
        (1500, "progress=slow", "at_risk", "but the disks are slow."),
        (5000, "progress=stuck stuck=etcd-2", "down", "the disks are too slow."),
        (20000, "progress=stuck leader=none", "down", "the disks are too slow."),
    ],
)
def test_slow_disks_on_all_members_are_reported_but_trigger_no_repair_or_reseed(
    fsync, symptoms, state, ending
):
    """All members have fsyncs of `fsync` ms and blocked databases for 100 s.

    That is well beyond the reseed timeout of 30 s.
    """
    cluster = ProbedCluster.healthy("reseed_timeout=30")
    cluster.play("\n".join(f"running {name} healthy=false" for name in NAMES))
    assert (
        disruptive_commands(
            cluster.run_with(
                f"{on_all_members('fsync', fsync)} blocked={ALL_MEMBERS} {symptoms}", 100
            )
        )
        == []
    )
    assert cluster.model.record.reseed is None
    assert cluster.verdict == state
    assert cluster.status["verdict"]["text"].endswith(ending)
    assert {("slow_disk", name) for name in NAMES} <= cluster.findings
    assert "declare-dead" not in str(cluster.status)


def test_an_alarm_is_not_forgotten_while_it_cannot_be_read():
    """With `blocked` databases, the members' Status calls time out, so they report no alarms."""
    cluster = ProbedCluster.healthy()
    cluster.run_with("nospace=etcd-1", 4)
    cluster.run_with(f"nospace=etcd-1 blocked={ALL_MEMBERS}", 4)
    assert ("nospace", "etcd-1") in cluster.findings


@pytest.mark.parametrize(
    ("trouble", "seconds"),
    [
        pytest.param(on_all_members("delay", 400), 100, id="slow scheduler"),
        pytest.param("delay-etcd-1=30", 100, id="small difference"),
        pytest.param("delay-etcd-1=400 fsync-etcd-1=400", 14, id="burst of writes"),
        pytest.param(
            "defragmenting=etcd-1 stuck=etcd-1 delay-etcd-1=400 fsync-etcd-1=400", 100, id="defrag"
        ),
    ],
)
def test_harmless_slowness_causes_no_finding_and_no_action(trouble, seconds):
    """The delays and fsyncs are in ms.

    The trouble lasts `seconds`, and 34 s without any follow.
    """
    cluster = ProbedCluster.healthy()
    for behaviour, duration in ((trouble, seconds), ("", 4), ("", 30)):
        assert disruptive_commands(cluster.run_with(behaviour, duration)) == []
        assert (cluster.verdict, cluster.findings) == ("healthy", set())


@pytest.mark.parametrize("trouble", ["stuck=etcd-2", "delay-etcd-1=200", "fsync-etcd-2=200"])
def test_with_repairs_disabled_a_slow_member_is_reported_but_left_alone(trouble):
    cluster = ProbedCluster.healthy("repair_slow_members=false")
    assert disruptive_commands(cluster.run_with(trouble, 360)) == []
    assert cluster.members_with("leaving") == cluster.members_with("draining") == []
    assert cluster.verdict == "at_risk"


@pytest.fixture(scope="module")
def model_with_jitter():
    model = ProbedCluster.healthy().model
    return evolve(model, settings=evolve(model.settings, probe_jitter=PROBE_JITTER))


@given(start=st.floats(100, 1e7), phase=st.floats(0, 0.5))
def test_probes_do_not_stay_in_step_with_a_throttled_process(model_with_jitter, start, phase):
    """The process runs only for the last 50 of every 500 ms, and its peers respond in 1 ms.

    Probes at a fixed interval could always arrive while it runs.  With jitter, it is found to be
    slow.
    """
    responses = ResponseTimes()
    now = start
    while now < start + 35:
        now = next_probe_at(model_with_jitter, "etcd-1", now)
        responses = responses.with_delay(max(0.0, 0.45 - (now + phase) % 0.5), [0.001, 0.001])
    assert responses.slow


def test_clients_can_still_write_while_a_short_interval_outruns_a_slow_probe():
    stage = stage_after("given healthy probe_interval=1\ntick 10")
    stage.etcd = None  # The next probes have neither an answer nor a timeout yet.
    stage.play("tick 4\noffers d")
    assert verdict(stage.model, stage.now)["writable"] is True
    stage.play("tick 6\noffers d")
    assert verdict(stage.model, stage.now)["writable"] is not True
