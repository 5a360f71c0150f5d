"""Runs the clients of go_client/main.go, and reads their results."""

import json
import os
import subprocess
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from tests.support.fetching import fetched
from tests.support.waiting import until

CLIENTS = 6
"""The proxy connects two of them to each member."""
CALLS = ("Put", "LeaseRevoke", "Mutex", "Election")


class GoClients:
    """The results of the clients that take one route to etcd."""

    def __init__(self):
        self.events = []

    def wait_until_served(self):
        """Wait until every client has succeeded twice more with each of `CALLS`.

        The first success may be that of a call that began earlier.
        """
        start = len(self.events)

        def is_served():
            successes = Counter(
                (event["client"], event["call"])
                for event in self.events[start:]
                if event["kind"] == "success"
            )
            return all(successes[n, call] >= 2 for n in range(CLIENTS) for call in CALLS)

        until(is_served, "every Go client is served", 0.2)

    def count(self, *kinds):
        """Count the events of these kinds, by call and detail."""
        events = (event for event in self.events[:] if event["kind"] in kinds)
        return Counter((event["call"], event["detail"]) for event in events)

    def __str__(self):
        kinds = ("success", "error", "reordered", "held twice", "session lost")
        totals = ", ".join(f"{kind}: {self.count(kind).total()}" for kind in kinds)
        errors = (
            f"\n    {n} x {call}: {text}" for (call, text), n in sorted(self.count("error").items())
        )
        return totals + "".join(errors)


@contextmanager
def go_clients(urls, user, *flags):
    """Run the clients during the block.  `user` is name:password, or empty."""
    command = [
        fetched("go-client") / "go-client",
        f"--endpoints={','.join(urls)}",
        f"--prefix=/go/{os.urandom(4).hex()}",
        f"--clients={CLIENTS}",
        *flags,
    ]
    clients = GoClients()
    with (
        subprocess.Popen(command, stdout=subprocess.PIPE, env={"ETCD_USER": user}) as process,
        ThreadPoolExecutor(1) as pool,
    ):
        pool.submit(clients.events.extend, map(json.loads, process.stdout))
        try:
            clients.wait_until_served()
            yield clients
        finally:
            process.kill()
