"""Each problem is reported as a named finding, which clears when the problem ends."""

import pytest
from attrs import evolve
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.quota import backup_size_blocker
from etcdmesos.cluster.state.elections import FLAPPING_WINDOW_SECONDS, MAX_TERM_RISES, TermHistory
from etcdmesos.cluster.state.events import TaskUpdated
from etcdmesos.cluster.state.settings import VolumeSettings
from etcdmesos.cluster.status.findings import MAX_APPLY_LAG_ENTRIES, FindingKind, findings
from etcdmesos.etcd.members import UNKNOWN_MEMBER_ID, Alarm
from etcdmesos.mesos.tasks import TaskState
from tests.cluster import make
from tests.cluster.setups import ALL_SERVE, model_and_time_after
from tests.cluster.stage import Stage


def findings_after(story: str) -> list[tuple[FindingKind, str]]:
    model, now = model_and_time_after(story)
    return [(f.kind, f.member) for f in findings(model, assess(model, now), now)]


@pytest.mark.parametrize(
    ("trouble", "kind", "member"),
    [
        ("failed etcd-2\netcd etcd-1 etcd-3\ntick 1", FindingKind.DEAD, "etcd-2"),
        ("etcd etcd-1 etcd-3\nunreachable etcd-2\ntick 20", FindingKind.OUT_OF_REACH, "etcd-2"),
        ("etcd etcd-1 etcd-3\ntick 20", FindingKind.SILENT, "etcd-2"),
        (f"{ALL_SERVE} learner=etcd-2\ntick 3", FindingKind.LEARNER, "etcd-2"),
        (f"{ALL_SERVE} leaderless=etcd-2\ntick 3", FindingKind.NO_LEADER, "etcd-2"),
        (f"{ALL_SERVE} follows-2=etcd-2\ntick 3", FindingKind.DIVERGING_LEADERS, "etcd-2"),
        (f"{ALL_SERVE} foreign=etcd-2\ntick 3", FindingKind.CLUSTER_ID_MISMATCH, "etcd-2"),
        (f"{ALL_SERVE} cluster=c9\ntick 12", FindingKind.CLUSTER_ID_MISMATCH, ""),
        (f"{ALL_SERVE} term=9\ntick 9", FindingKind.TERM_FLAPPING, ""),
        (f"{ALL_SERVE} progress=stuck\ntick 20", FindingKind.STUCK_COMMIT_INDEX, ""),
        (f"{ALL_SERVE} stuck=etcd-2\ntick 20", FindingKind.STUCK_APPLIED_INDEX, "etcd-2"),
        (f"{ALL_SERVE} nospace=etcd-2\ntick 3", FindingKind.NOSPACE, "etcd-2"),
        (f"{ALL_SERVE} corrupt=etcd-2\ntick 3", FindingKind.CORRUPT, "etcd-2"),
        (f"{ALL_SERVE} corrupt=etcd-9\ntick 3", FindingKind.CORRUPT, ""),
    ],
)
def test_each_fault_causes_exactly_one_matching_status_warning(
    trouble: str, kind: FindingKind, member: str
) -> None:
    """`etcd MEMBERS OPTIONS` sets which members answer probes, and what they report.

    An empty `member` means that the finding is about the whole cluster, or an unknown member.
    """
    assert findings_after(f"given healthy\n{trouble}") == [(kind, member)]


@pytest.mark.parametrize(
    ("others", "member", "subject"), [("", "", "a member"), (" nospace=etcd-3", "etcd-3", "etcd-3")]
)
def test_an_alarm_without_a_member_id_is_attributed_using_other_members_reports(
    others: str, member: str, subject: str
) -> None:
    """The member etcd-2 reports a NOSPACE alarm, but not which member has raised it.

    That happens if it does not know the scheduler's token.  `others` adds a report that names
    etcd-3.
    """
    model, now = model_and_time_after(f"given healthy\n{ALL_SERVE}{others}\ntick 3")
    view = model.member_view("etcd-2")
    assert view.latest is not None
    latest = evolve(view.latest, alarms=(Alarm(UNKNOWN_MEMBER_ID, "NOSPACE"),))
    model = evolve(
        model, member_views={**model.member_views, "etcd-2": evolve(view, latest=latest)}
    )
    [finding] = findings(model, assess(model, now), now)
    assert (finding.kind, finding.member) == (FindingKind.NOSPACE, member)
    assert finding.text.startswith(f"{subject} has raised NOSPACE")


@pytest.mark.parametrize("state", [TaskState.STARTING, TaskState.RUNNING])
def test_a_finding_quotes_the_executors_reason_for_a_crash_loop(
    state: TaskState,
) -> None:
    """The member etcd-2 is silent, and its executor reports the message twice.

    The message and the advice (LimitNOFILE) are shown only while the update says unhealthy.
    """
    stage = Stage()
    stage.play("given healthy\netcd etcd-1 etcd-3\ntick 20")
    exit_message = "etcd exited with status 1 (file descriptor limit of etcd process is too low)"
    for healthy, uuid in ((False, "u"), (True, "v")):
        status = make.status("etcd-2-1", state, uuid=uuid, healthy=healthy, message=exit_message)
        stage.feed(TaskUpdated(status=status))
        assert stage.model is not None
        [finding] = findings(stage.model, assess(stage.model, stage.now), stage.now)
        assert (exit_message in finding.text, "LimitNOFILE" in finding.text) == (
            not healthy,
            not healthy,
        )


def test_a_healthy_cluster_has_no_findings() -> None:
    """This also holds after an hour, which is longer than any observation window."""
    assert findings_after("given healthy") == []
    assert findings_after("given healthy\ntick 3600") == []


def test_status_warns_of_a_member_whose_applied_index_lags_too_far() -> None:
    """The member makes progress, but lags more than etcd itself tolerates."""
    model, now = model_and_time_after("given healthy\ntick 10")
    latest = model.member_view("etcd-2").latest
    assert latest is not None
    for lag, warned in ((MAX_APPLY_LAG_ENTRIES, False), (MAX_APPLY_LAG_ENTRIES + 1, True)):
        slow = evolve(latest, commit_index=99999, applied_index=99999 - lag)
        views = {**model.member_views, "etcd-2": evolve(model.member_view("etcd-2"), latest=slow)}
        lagging = evolve(model, member_views=views)
        kinds = [
            f.kind for f in findings(lagging, assess(lagging, now), now) if f.member == "etcd-2"
        ]
        assert kinds == ([FindingKind.STUCK_APPLIED_INDEX] if warned else [])


@pytest.mark.parametrize(
    ("volumes", "flag"),
    [(None, "-sandbox-disk-limit"), (VolumeSettings(size=9.0, role="etcd"), "-volume-size")],
)
def test_the_advice_for_a_small_quota_names_the_matching_disk_flag(
    volumes: VolumeSettings | None, flag: str
) -> None:
    """The quota is a quarter of the volume, or of the sandbox if there is no volume."""
    model, now = model_and_time_after("given healthy")
    small = evolve(model, settings=evolve(model.settings, quota_bytes=2, volumes=volumes))
    [finding] = findings(small, assess(small, now), now)
    assert finding.kind is FindingKind.QUOTA
    for text in (finding.text, str(backup_size_blocker(small, "latest", 20480))):
        assert text.endswith(
            f"larger quota-backend-bytes, and set {flag} to at least four times the quota"
        )


def test_a_reconnected_member_is_not_immediately_reported_as_stuck() -> None:
    """The member etcd-2 applies no entries, and is silent for 40 s.

    The 5 s after which a member counts as stuck begin only when it responds again.
    """
    silent = "given healthy\netcd etcd-1 etcd-3 stuck=etcd-2\ntick 40"
    back = f"{silent}\n{ALL_SERVE} stuck=etcd-2"
    assert findings_after(f"{back}\ntick 5") == []
    assert findings_after(f"{back}\ntick 8") == [(FindingKind.STUCK_APPLIED_INDEX, "etcd-2")]


@given(st.lists(st.tuples(st.floats(0, 300), st.integers(0, 3)), min_size=1, max_size=30))
def test_frequent_raft_term_changes_within_the_window_count_as_flapping(
    readings: list[tuple[float, int]],
) -> None:
    """Compare TermHistory with a naive count over all readings."""
    terms, now, term, all_rises = TermHistory(), 0.0, 0, []
    for wait, rise in readings:
        now, before, term = now + wait, term, term + rise
        terms = terms.with_term(term, now)
        all_rises += [now] * (term - before) if before else []
        assert terms.is_flapping(now) is (
            sum(now - at <= FLAPPING_WINDOW_SECONDS for at in all_rises) > MAX_TERM_RISES
        )


def test_an_older_raft_term_from_a_lagging_member_is_not_counted_as_a_term_change() -> None:
    """A member that lags behind names an older term."""
    terms = TermHistory().with_term(5, 0.0).with_term(3, 1.0).with_term(5, 2.0)
    assert terms == TermHistory().with_term(5, 0.0)


def test_a_task_restart_clears_the_warning_about_frequent_raft_elections() -> None:
    """The term jumps from 2 to 9, which counts as flapping.

    A real status update of a task explains the elections.  A reconciliation response does not.
    """
    flaps = f"{ALL_SERVE} term=9\ntick 9"
    assert findings_after(f"given healthy\n{flaps}\nrunning etcd-1 reconciled") == [
        (FindingKind.TERM_FLAPPING, "")
    ]
    assert findings_after(f"given healthy\n{flaps}\nrunning etcd-1") == []


def test_the_identifiers_of_status_warnings_never_change() -> None:
    """Operators' tools depend on them.  A new one needs no entry here until it is released."""
    assert {kind.value for kind in FindingKind} >= {
        *("dead", "out_of_reach", "silent", "starting", "learner", "no_leader", "closed"),
        *("diverging_leaders", "term_flapping", "cluster_id_mismatch"),
        *("scheduler_path", "catching_up", "open_files", "unmanaged", "configuration"),
        *("stuck_commit_index", "stuck_applied_index", "nospace", "corrupt", "backup", "no_access"),
        *("principal", "etcd_version", "quota", "record_exposed", "lost_writes", "certificate"),
        *("no_quorum", "role", "memory", "mixed_versions", "data_loss", "backup_target"),
        *("near_quota", "slow_disk", "drill", "change_log", "not_compared"),
        "reseed_space",
        "auth_tokens",
        "slow_member",
        "proxy_certificate",
        "earlier_cluster",
    }
