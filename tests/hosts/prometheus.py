"""Runs Prometheus with the monitoring page's configuration and the project's alerts."""

import json
import shlex
import shutil
import textwrap
import time

from tests.hosts.bed import Bed
from tests.hosts.folders import PROJECT
from tests.hosts.layout import Role
from tests.hosts.manual import code_blocks, substitute
from tests.hosts.procedure import follow
from tests.hosts.services import add_service
from tests.hosts.shell import report, wait_for, write_file

_PAGE = "guide/monitoring.md"
_FOLDER = "/etc/prometheus"


def install(bed: Bed) -> None:
    machine = bed["prometheus"]
    write_file(machine.path(f"{_FOLDER}/prometheus.yml"), _configuration(bed))
    shutil.copy(PROJECT / "docs/alerts.yaml", machine.path(_FOLDER))
    machine.run("useradd --system prometheus")
    follow(bed, "guide/monitoring.md#give-prometheus-its-certificates")
    flags = f"--config.file={_FOLDER}/prometheus.yml --storage.tsdb.path=/var/lib/prometheus"
    unit = ("User=prometheus", "StateDirectory=prometheus")
    add_service(machine.path("/"), "prometheus", f"/usr/local/bin/prometheus {flags}", *unit)
    machine.run("systemctl daemon-reload; systemctl start prometheus")


def wait_for_scrapes(bed: Bed, members: int) -> None:
    """Wait for a new scrape of each running scheduler and proxy, and of this many members."""
    expected = len(bed.running(Role.SCHEDULER)) + len(bed.running(Role.PROXY)) + members
    query = f"up == 1 and timestamp(up) > {time.time()}"
    wait_for(lambda: len(_query(bed, query)) == expected, "Prometheus scrapes every target")


def wait_for_alert(bed: Bed, name: str) -> None:
    wait_for(lambda: _query(bed, f'ALERTS{{alertname="{name}", alertstate="firing"}}'), name)
    report(f"{name} fires")


def pages_since(bed: Bed, since: float) -> set[str]:
    """Return the alerts that have paged after `since`, except those that already did then."""
    pages = 'ALERTS{severity="page", alertstate="firing"}'
    period = f"{time.time() - since:.0f}s"
    query = f"max_over_time({pages}[{period}]) unless {pages} offset {period}"
    return {series["metric"]["alertname"] for series in _query(bed, query)}


def _query(bed: Bed, query: str) -> list[dict]:
    request = f"127.0.0.1:9090/api/v1/query --data-urlencode query={shlex.quote(query)}"
    return json.loads(bed["prometheus"].run(f"curl -fsS {request}"))["data"]["result"]


def _configuration(bed: Bed) -> str:
    """Return the page's three jobs with the bed's addresses, and with short intervals."""
    jobs = [code_blocks(f"{_PAGE}#{name}")[0] for name in ("the-members", "scrape-the-proxies")]
    text = code_blocks(f"{_PAGE}#alerts")[0] + textwrap.indent("".join(jobs), "  ")
    text = substitute(text, "10.0.0.1", bed["node1"].host.address)
    text = substitute(text, "10.0.0.2", bed["node2"].host.address)
    text = substitute(text, "- url:", "- refresh_interval: 10s\n        url:")
    return "global: {scrape_interval: 15s, evaluation_interval: 5s}\n" + text
