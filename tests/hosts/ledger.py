"""The writes that etcd has acknowledged to the applications, and whether it still has them."""

import base64
import json
import time
from itertools import pairwise

from tests.hosts.machine import Machine
from tests.hosts.services import add_service
from tests.hosts.shell import report, wait_for

PREFIX = "/ledger/"
UNLOGGED_SECONDS = 12
"""The change log may lack the writes of the last 10 s, and a segment takes time to store."""
LOGIN_FILE = "/etc/etcd-login.json"
"""If an application has this file, it logs in to etcd with the `name` and `password` in it."""
_FILE = "/var/lib/ledger"
_WRITER = "/usr/local/bin/python3.15 /media/writer.py"


class Ledger:
    """Runs a writer on each application's machine.  A writer starts again after a reboot."""

    def __init__(self, apps: list[Machine]) -> None:
        self._apps = apps
        self._given_up: set[str] = set()
        for app in apps:
            app.path(_FILE).touch()
            command = f"{_WRITER} {PREFIX}{app.name}/ {_FILE} {LOGIN_FILE}"
            add_service(app.path("/"), "writer", command)
            app.run("systemctl daemon-reload; systemctl start writer")

    def acknowledged(self) -> dict[str, float]:
        """Return the key of every acknowledged write, and when it was sent."""
        return {key: sent_at for app in self._apps for key, sent_at in _entries(app).items()}

    def wait_for_writes(self, apps: list[Machine] | None = None) -> None:
        """Wait until each of `apps` has made a new write.  The default is all that are on."""
        since = time.time()
        for app in apps or [app for app in self._apps if app.is_on]:
            wait_for(
                lambda app=app: max(_entries(app).values(), default=0) > since, f"{app} writes"
            )

    def longest_pause(self, since: float) -> float:
        """Return the longest time after `since` in which no application made a write."""
        sent = sorted(self.acknowledged().values())
        since = max(since, sent[0])  # a story may include the installation
        times = [sent_at for sent_at in sent if sent_at > since]
        return max(after - before for before, after in pairwise([since, *times, time.time()]))

    def missing(self) -> list[str]:
        """Return the acknowledged keys that any running application cannot read back."""
        expected = self.acknowledged().keys() - self._given_up
        readers = [app for app in self._apps if app.is_on]
        assert readers, "no application is on"
        return sorted({key for app in readers for key in expected - _stored_keys(app)})

    def give_up(self, since: float, until: float) -> list[str]:
        """Accept the loss of writes that were sent between these times, and return their keys."""
        sent_at = self.acknowledged()
        lost = [key for key in self.missing() if since <= sent_at[key] <= until]
        report(f"{len(lost)} writes are lost, as the manual announces")
        self._given_up.update(lost)
        return lost


def call_etcd(app: Machine, method: str, request: dict) -> dict:
    """Call etcd's JSON API, such as "kv/range", through the proxy on `app`."""
    curl = "curl -sS --fail-with-body --max-time 30 http://127.0.0.1:2379/v3"
    command = f"{curl}/{method} -d @-"
    if app.path(LOGIN_FILE).exists():
        token = json.loads(app.run(f"{curl}/auth/authenticate -d @{LOGIN_FILE}"))["token"]
        command += f" -H 'Authorization: {token}'"
    return json.loads(app.run(command, stdin=json.dumps(request)))


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def _entries(app: Machine) -> dict[str, float]:
    lines = app.path(_FILE).read_text().split("\n")[:-1]  # the last line may be incomplete
    return {key: float(sent_at) for sent_at, key in map(str.split, lines)}


def _stored_keys(app: Machine) -> set[str]:
    """Return the ledger's keys that etcd has with the right value."""
    request = {"key": encode(PREFIX), "range_end": encode(f"{PREFIX}~")}
    response = wait_for(lambda: call_etcd(app, "kv/range", request), f"{app} reads")
    pairs = response.get("kvs", [])
    return {base64.b64decode(kv["key"]).decode() for kv in pairs if kv.get("value") == kv["key"]}
