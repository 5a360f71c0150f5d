"""The admin port lists the proxies that ask it, and trusts nothing in their reports."""

import json
from contextlib import contextmanager

import pytest

from etcdmesos.adapters.admin.proxy_connections import MAX_PROXIES
from etcdmesos.adapters.admin.recent_proxies import LISTED_SECONDS
from etcdmesos.certificates.contents import DAY
from etcdmesos.cli import ctl
from etcdmesos.client.admin import Client, ClientConfig
from etcdmesos.units import iso
from tests.adapters.admin.proxy_reports import proxy_header, report_as_proxies
from tests.cli.ctl.read_only_admin import (
    HEALTHY,
    ONE_DEAD,
    ctl_terminal_output,
    serve_admin_for_models,
)
from tests.cluster.documented import status_validator
from tests.cluster.setups import model_and_time_after
from tests.support.admin_stand import Scheduler, scheduler


def get_json(admin, path="/v1/status"):
    return json.loads(admin.http_request("GET", path)[1])


def proxy_hosts(admin):
    return [proxy["host"] for proxy in get_json(admin)["proxies"]]


@contextmanager
def admin_after(story):
    """Yield the admin port at the end of `story`, and the Unix time at which its clock stands."""
    model, now = model_and_time_after(story)
    with serve_admin_for_models([(model, now)]) as address:
        yield Scheduler(None, address), model.unix_time(now)


def status_text(capsys, admin, *flags):
    ctl.run([f"-admin={admin.address}", "status", *flags], {})
    return capsys.readouterr().out


@pytest.mark.parametrize(
    ("remaining", "state", "phrase", "reasons"),
    [
        (30 * DAY + 1, "valid", "valid until", []),
        (30 * DAY, "expiring", "expires at", ["proxy_certificate_expires"]),
        (0, "expired", "expired at", ["proxy_certificate_expired"]),
    ],
)
def test_status_warns_from_30_days_before_a_proxys_certificate_expires_until_renewal(
    capsys, remaining, state, phrase, reasons
):
    """A proxy reports its certificate in a header, by default as host app-1 with version 0.1.0.

    The warning appears in the API, the metrics, `status` and `explain`, but the cluster stays
    healthy.  A report of a renewed certificate clears it.
    """
    with admin_after(HEALTHY) as (admin, now):
        expiry = iso(now + remaining)
        report_as_proxies(
            admin, proxy_header(certificate_expiry=now + remaining, added_by_a_later_version=1)
        )
        status = Client(ClientConfig(admin=admin.address)).status()
        status_validator().validate(status.document)
        [proxy] = status.proxies
        assert (proxy.certificate, proxy.certificate_expires_at) == (state, expiry)
        assert status.healthy
        findings = get_json(admin, "/v1/findings")["findings"]
        assert [finding["reason"] for finding in findings] == reasons
        assert status.document["findings"] == findings
        metrics = admin.http_request("GET", "/metrics")[1]
        assert f'etcd_mesos_findings{{name="proxy_certificate"}} {len(reasons)}.0' in metrics
        assert "app-1" not in metrics
        text = status_text(capsys, admin)
        assert f"app-1 (127.0.0.1), version 0.1.0, certificate {phrase} {expiry}" in text
        assert text.count("proxy_certificate: ") == len(reasons)
        ctl.run([f"-admin={admin.address}", "explain"], {})
        assert capsys.readouterr().out.count("lists the proxies") == len(reasons)

        report_as_proxies(admin, proxy_header(certificate_expiry=now + 365 * DAY))
        assert (proxy_hosts(admin), get_json(admin)["findings"]) == (["app-1"], [])


def test_a_proxy_is_not_listed_if_its_header_is_malformed_or_names_another_framework():
    """`proxy_header` returns a valid report for the framework etcd-c, with the given changes."""
    bad_values = ("", "\x1b[2J", "a\n", "run this", "\u202e", "\ud800", "x" * 101, 7, None, ["a"])
    bad_times = ("soon", True, -1, 1e300, 10**400, float("nan"), float("inf"), [])
    with admin_after(HEALTHY) as (admin, _):
        report_as_proxies(admin, "", "{", "{}", "[]", "null", '"host"', "\xff", "[" * 4000)
        report_as_proxies(
            admin, proxy_header(framework="staging"), proxy_header(padding="x" * 5000)
        )
        for field in ("framework", "host", "listen", "version"):
            report_as_proxies(admin, *(proxy_header(**{field: value}) for value in bad_values))
        report_as_proxies(admin, *(proxy_header(certificate_expiry=time) for time in bad_times))
        assert proxy_hosts(admin) == []


def test_a_proxy_is_listed_in_the_status_until_it_stops_polling_the_scheduler():
    model, now = model_and_time_after(HEALTHY)
    snapshots = [(model, now)]
    with serve_admin_for_models(snapshots) as address:
        admin = Scheduler(None, address)
        report_as_proxies(admin, proxy_header(host="running"), proxy_header(host="stopped"))
        snapshots.append((model, now + LISTED_SECONDS - 1))
        report_as_proxies(admin, proxy_header(host="running"))
        assert proxy_hosts(admin) == ["running", "stopped"]
        snapshots.append((model, now + LISTED_SECONDS + 1))
        assert proxy_hosts(admin) == ["running"]


def test_a_flood_of_proxies_with_expired_certificates_is_capped_and_causes_one_warning(capsys):
    """The list is capped at MAX_PROXIES, and the proxy that came first keeps its place.

    The flood changes no other response, and adds at most three lines to `status` without -v.
    """
    paths = ("/stats", "/healthz", "/events", "/v1/incidents")
    with admin_after(HEALTHY) as (admin, now):
        responses = [admin.http_request("GET", path) for path in paths]
        status = get_json(admin)
        line_count = status_text(capsys, admin).count("\n")
        report_as_proxies(admin, proxy_header(host="real"))
        report_as_proxies(
            admin,
            *(proxy_header(host=f"x{n}", certificate_expiry=now) for n in range(MAX_PROXIES + 5)),
        )
        report_as_proxies(admin, proxy_header(host="real", version="0.2.0"))

        flooded = get_json(admin)
        assert len(flooded["proxies"]) == MAX_PROXIES
        assert flooded["proxies"][-1]["version"] == "0.2.0"
        [finding] = flooded["findings"]
        assert f"{MAX_PROXIES - 1} proxies" in finding["text"]
        assert flooded | {"proxies": [], "findings": []} == status
        assert [admin.http_request("GET", path) for path in paths] == responses
        assert status_text(capsys, admin).count("\n") <= line_count + 3
        assert status_text(capsys, admin, "-v").count("Proxy: ") == MAX_PROXIES


def test_ctl_status_fits_the_screen_despite_long_proxy_names():
    """The status of a cluster whose etcd-2 is dead must fit a terminal of 24 lines."""
    with admin_after(ONE_DEAD) as (admin, _):
        report_as_proxies(
            admin, *(proxy_header(host=letter * 100, version="9" * 100) for letter in "abc")
        )
        screen = ctl_terminal_output(f"-admin={admin.address}", "status", NO_COLOR="1")
    assert "etcd-2 is dead" in screen
    assert len(screen.splitlines()) < 24


def test_a_standby_scheduler_does_not_warn_about_an_expired_proxy_certificate():
    """The standby lists the proxy (app-1), whose certificate expired in 1970, without a finding."""
    with scheduler(standby=True) as standby:
        report_as_proxies(standby, proxy_header(certificate_expiry=0))
        assert (proxy_hosts(standby), get_json(standby)["findings"]) == (["app-1"], [])
