"""`make screenshots`: writes docs/dashboard.png and the `status` example in README.md.

It runs a real cluster with backups and a client, and switches off the leader's machine.  The
example shows the cluster during that incident, and the picture shows it after the repair.
"""

import itertools
import json
import math
import re
import socket
import sys
import tempfile
import textwrap
import threading
import time
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from tests.end_to_end.commands import run
from tests.end_to_end.json_api import put
from tests.end_to_end.stand import BIN, etcd_mesos_local, get, until
from tests.support.browser import browser
from tests.support.fetching import PROJECT

README = PROJECT / "README.md"
PICTURE = PROJECT / "docs" / "dashboard.png"
BEGIN, END = "<!-- status: written by make screenshots -->", "<!-- end of status -->"
FLAGS = ("-cluster-name=demo", "-backup-interval=90s")
CALM_SECONDS = 75
"""The wait before and after the incident, so that the graphs have something to show."""
WIDTH = 1440
VISIBLE_TEXT = """
    const texts = document.createTreeWalker(document.querySelector("main"), NodeFilter.SHOW_TEXT);
    const found = [];
    while (texts.nextNode()) {
      const { data, parentElement } = texts.currentNode;
      if (parentElement.getBoundingClientRect().top < innerHeight) found.push(data);
    }
    return found.join(" ");
"""


def main(etcd: str) -> None:
    with_example(README.read_text(), "")  # fail early if the markers are missing
    print("Running a cluster and one incident.  This takes about four minutes.", flush=True)
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        flags = (*FLAGS, f"-etcd-bin={etcd}", f"-backup-url=file://{folder}/backups")
        with etcd_mesos_local(folder, *flags) as daemon:
            control = daemon.wait_for("control of Mesos: ")
            admin = daemon.wait_for("dashboard: http://").partition("/")[0]
            with client(admin):
                time.sleep(CALM_SECONDS)
                example = power_off_leader(admin, control)
                time.sleep(CALM_SECONDS)
                visible_text = take_screenshot(admin, folder)
        for private in (name, str(PROJECT), socket.gethostname()):
            if re.search(rf"(?<!\w){re.escape(private)}(?!\w)", f"{example} {visible_text}"):
                sys.exit(f"nothing was written: the output shows {private}, from this machine")
        PICTURE.write_bytes((folder / PICTURE.name).read_bytes())
    README.write_text(with_example(README.read_text(), example))
    print(f"Wrote docs/dashboard.png ({PICTURE.stat().st_size // 1000} kB) and README.md.")


def with_example(readme: str, output: str) -> str:
    """Return `readme` with the status example between its markers replaced by `output`."""
    before, _, rest = readme.partition(BEGIN)
    _, end_marker, after = rest.partition(END)
    if not end_marker:
        sys.exit(f"README.md has no place for the example: add the lines {BEGIN} and {END}")
    block = textwrap.indent(f"$ etcd-mesos-ctl status\n{output.rstrip()}", "    ")
    return f"{before}{BEGIN}\n\n{block}\n\n{END}{after}"


def status(admin: str) -> dict[str, Any]:
    return json.loads(get(admin, "/v1/status")[1])


@contextmanager
def client(admin: str) -> Iterator[None]:
    """Write to a follower during the block, at a rate that rises and falls."""
    url = next(member["client_url"] for member in status(admin)["members"] if not member["leader"])
    stopped = threading.Event()

    def write() -> None:
        for number in itertools.count():
            if stopped.wait(1 / (40 + 12 * math.sin(time.monotonic() / 20))):
                return
            with suppress(OSError):
                put(url, f"/services/{number % 500}", "x" * 400, seconds=2)

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        stopped.set()
        thread.join()


def power_off_leader(admin: str, control: str) -> str:
    """Switch off the leader's machine, and wait for the repair.

    Return what `etcd-mesos-ctl status` printed during the incident.
    """
    host = next(member["host"] for member in status(admin)["members"] if member["leader"])
    body = json.dumps({"agent": host}).encode()
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    direct.open(f"{control}/control/agent/gone", body).close()
    until(lambda: status(admin)["verdict"]["state"] == "at_risk", "the loss is noticed", 1)
    time.sleep(15)
    printed = run(BIN / "etcd-mesos-ctl", f"-admin={admin}", "status")
    until(lambda: status(admin)["verdict"]["state"] == "healthy", "the member is replaced", 1)
    return printed.replace(f" {socket.gethostname()} (", " localhost (")  # the scheduler's host


def take_screenshot(admin: str, folder: Path) -> str:
    """Save the dashboard, down to its incidents, in `folder`.  Return the text in the picture."""
    with browser(folder / "profile") as window:
        window.set_viewport(width=WIDTH)
        window.open(f"http://{admin}/")
        for selector in (".incident", ".graph canvas", ".restore path"):
            window.wait("document.querySelector(arguments[0])", selector)
        bottom = "return document.getElementById('incidents').getBoundingClientRect().bottom"
        window.set_viewport(width=WIDTH, height=round(window.run(bottom)) + 10)
        window.save_screenshot(folder / PICTURE.name, whole=False)
        return window.run(VISIBLE_TEXT)


if __name__ == "__main__":
    main(*sys.argv[1:])
