"""The alerts page if and only if clients cannot write, or data is at risk."""

import json

import pytest
from attrs import evolve

from etcdmesos.cluster.state.availability import State
from tests.adapters.admin.metric_samples import PHASES
from tests.alerts.cases import CASES, page_shows_state
from tests.alerts.prometheus import RULE_FILE, Job, assert_alerts, assert_result, promtool
from tests.alerts.proxy_cases import PROXY_CASES
from tests.alerts.restart_cases import RESTART_CASES, scrape_timelines
from tests.docs.documented_alerts import rules

RULES = rules()
SEVERAL_ACTIVE = "EtcdSeveralSchedulersActive"


@pytest.mark.ci
def test_prometheus_accepts_the_rules():
    promtool("check", "rules", "--lint-fatal", str(RULE_FILE))


@pytest.mark.parametrize("name", CASES)
def test_each_scenario_fires_exactly_its_expected_alerts(name):
    """Each case scrapes a simulated cluster, and promtool evaluates the rules on its metrics.

    `case.pages` and `case.tickets` name the alerts of each severity.
    """
    case = CASES[name]
    job = case.scrape()
    assert_alerts(job, pages=case.pages, tickets=case.tickets)
    # A page here is one response of /metrics.  One must show the state that the case is about.
    pages = (page for pages in job.scrapes.values() for page in pages)
    assert any(page_shows_state(page, case.verdict, case.phase) for page in pages)


@pytest.mark.parametrize("name", PROXY_CASES)
def test_each_proxy_scenario_fires_only_its_expected_alerts(name):
    """The rules also see the metrics of healthy schedulers, which must get no alert."""
    case = PROXY_CASES[name]
    schedulers = CASES["active_and_standby"].scrape()
    assert_alerts(case.scrape(), schedulers, pages=case.pages, tickets=case.tickets)


@pytest.mark.parametrize("changing_instance", [False, True], ids=["fixed", "changing"])
@pytest.mark.parametrize("name", RESTART_CASES)
def test_crashes_page_within_ten_minutes_and_planned_restarts_do_not(name, changing_instance):
    """A timeline has one character for each scrape of a scheduler: A active, S standby, "." exited.

    The `other` cluster has a planned restart of both schedulers, and must not alert.
    """
    case = RESTART_CASES[name]
    job = scrape_timelines(*case.timelines, changing_instance=changing_instance)
    other = evolve(scrape_timelines("AAA.S", "S.SSA"), name="etcd-blog")
    assert_alerts(job, other, pages=case.pages, tickets=case.tickets)


def test_schedulers_export_the_process_start_time_metric():
    """The crash loop alert needs this metric.

    `pages` has one scheduler's responses of /metrics.
    """
    for pages in CASES["takeover"].scrape().scrapes.values():
        assert "\nprocess_start_time_seconds " in pages[0]


def test_the_crash_loop_alert_fires_even_if_the_schedulers_address_changes():
    """One scheduler stays active ("A").

    Its standby ("S") comes back ten times under a new address.  Each time it leaves service
    discovery (" "), and is listed again without ever responding (".").
    """
    job = scrape_timelines("A", "S" + " ." * 10, changing_instance=True)
    assert_alerts(job, pages="EtcdSchedulerCrashLooping")


@pytest.mark.parametrize("name", ["etcd-shop-members", "etcd-shop-proxies", "etcd-other", "web"])
def test_no_alert_fires_when_a_program_of_another_job_restarts_or_disappears(name):
    """The program has a new start time at each of ten scrapes, and then leaves service discovery.

    `assert_alerts` without any names asserts that no alert fires.
    """
    pages = [f"process_start_time_seconds {30 * index}" for index in range(10)]
    assert_alerts(Job(scrapes={"a": pages + [None] * 10}, start=0.0, interval=30, name=name))


@pytest.mark.parametrize(("hours", "firing"), [(23, True), (25, False)])
def test_the_alert_for_missing_schedulers_lasts_for_a_day(hours, firing):
    """The only scheduler is active at the first hourly scrape, then leaves service discovery."""
    job = evolve(scrape_timelines("A ", length=hours + 1), interval=3600)
    samples = [{"labels": '{alertname="EtcdNobodyActs"}', "value": 1}] if firing else []
    assert_result('max by (alertname) (ALERTS{alertstate="firing"})', samples, job)


@pytest.mark.parametrize("role", ["database", "leader"])
def test_a_target_label_named_role_changes_no_alert(role):
    """Prometheus renames the metric's own label `role`, which the rules must still read.

    Each argument of `job` is a scheduler: "A" is active, "S" is a standby, and "." has exited.
    """

    def job(*timelines):
        return evolve(scrape_timelines(*timelines), target_labels={"role": role})

    healthy = evolve(job("A", "S"), name="etcd-blog")
    assert_alerts(job("S", "S"), healthy, pages="EtcdNobodyActs")
    assert_alerts(job("A", "."), tickets="EtcdNoStandby")


def test_no_alert_rule_filters_the_role_metric_by_label():
    """A target label named `role` would replace the metric's own, and break such a filter."""
    assert not [rule["alert"] for rule in RULES if "etcd_mesos_role{" in rule["expr"]]


@pytest.mark.ci
def test_the_alert_scenarios_cover_every_health_state_and_cluster_phase():
    assert {case.verdict for case in CASES.values()} == {state.value for state in State}
    assert {case.phase for case in CASES.values()} == set(PHASES)


@pytest.mark.ci
def test_every_alert_rule_fires_in_at_least_one_test_scenario():
    tested = {("ticket", SEVERAL_ACTIVE)}  # this alert has a test of its own
    for case in (*CASES.values(), *PROXY_CASES.values(), *RESTART_CASES.values()):
        tested |= {("page", name) for name in case.pages.split()}
        tested |= {("ticket", name) for name in case.tickets.split()}
    assert tested == {(rule["labels"]["severity"], rule["alert"]) for rule in RULES}


@pytest.mark.parametrize("name", ["majority_lost", "zookeeper_down", "all_schedulers_down"])
@pytest.mark.ci
def test_alerts_of_two_clusters_are_independent(name):
    """A healthy second cluster must neither hide the broken cluster's alerts nor get any."""
    case, healthy = CASES[name], evolve(CASES["active_and_standby"].scrape(), name="etcd-blog")
    assert_alerts(case.scrape(), healthy, pages=case.pages, tickets=case.tickets)


def test_an_alert_fires_if_two_clusters_share_a_prometheus_job():
    """The scrapes of two clusters are merged into one job, which then has two active schedulers."""
    job, other = CASES["takeover"].scrape(), CASES["rollout"].scrape()
    renamed = {f"other-{instance}": pages for instance, pages in other.scrapes.items()}
    assert_alerts(evolve(job, scrapes={**job.scrapes, **renamed}), tickets=SEVERAL_ACTIVE)


def test_the_alert_for_no_active_scheduler_says_that_the_change_log_has_stopped():
    (rule,) = (rule for rule in RULES if rule["alert"] == "EtcdNobodyActs")
    assert "the change log has stopped" in rule["annotations"]["summary"]


@pytest.mark.parametrize(
    ("name", "text"),
    [("takeover", "served"), ("quota_reached", "failing"), ("zookeeper_down", "unknown")],
)
def test_grafana_shows_whether_clients_can_write(name, text):
    """The first panel's query must return the number that the panel displays as `text`.

    `name` is a simulated scenario.  A target label named `role` must not break the query.
    """
    job = evolve(CASES[name].scrape(), target_labels={"role": "database"})
    panel = json.loads(RULE_FILE.with_name("grafana.json").read_text())["panels"][0]
    options = panel["fieldConfig"]["defaults"]["mappings"][0]["options"]
    (value,) = (int(value) for value, option in options.items() if option["text"] == text)
    query = panel["targets"][0]["expr"].replace("$job", job.name)
    assert_result(query, [{"labels": "{}", "value": value}], job)
