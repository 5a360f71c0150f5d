"""Clients of kube-apiserver, and checks of what they see against what etcd stores."""

import json
import re
from contextlib import closing, suppress

from tests.apps.apiserver import CONFIG_MAPS, ERRORS, revision
from tests.apps.background import Writes
from tests.support.waiting import until

PREFIX = "/registry/configmaps/default/"
CACHED_LISTS = re.compile(
    r'^apiserver_watch_cache_consistent_read_total\{fallback="false",.*resource="/?secrets",'
    r'success="true"\} (\d+)',
    re.MULTILINE,
)


def revisions(listing):
    return {item["metadata"]["name"]: revision(item) for item in listing["items"]}


class Informer:
    """Follows the ConfigMaps like a controller.  It lists them again only after `410 Gone`, so a
    missed event is never repaired."""

    def __init__(self, server):
        self.server = server
        self.objects = {}
        self.revision = None
        self.lists = 0

    def step(self):
        with suppress(*ERRORS), closing(self.server.connect()) as connection:
            if self.revision is None:
                listing = self.server.get(CONFIG_MAPS)
                self.objects, self.revision = revisions(listing), revision(listing)
                self.lists += 1
            path = f"{CONFIG_MAPS}?watch=true&resourceVersion={self.revision}"
            for line in self.server.send(connection, "GET", path):
                event = json.loads(line)
                self._apply(event["type"], event["object"])

    def _apply(self, kind, item):
        if kind == "ERROR":
            if item["code"] == 410:
                self.revision = None
            return
        assert revision(item) >= self.revision, "the watch went back in time"
        self.revision = revision(item)
        if kind == "DELETED":
            del self.objects[item["metadata"]["name"]]
        else:
            self.objects[item["metadata"]["name"]] = self.revision


class Kubernetes:
    def __init__(self, server, etcd):
        self.server = server
        self.etcd = etcd
        self.informer = Informer(server)
        self.writes = Writes(lambda number: server.create(f"write-{number}"), ERRORS)

    def stored(self):
        """Return the revision of each ConfigMap in etcd, by name."""
        return {name: entry["mod_revision"] for name, entry in self.etcd.read(PREFIX).items()}

    def allow_loss(self, report):
        """Stop expecting the old cluster's writes after the revision of a reseed or restore."""
        after, before = report["revision"], report["revision"] + report["bump"]
        with self.writes.paused:
            written = self.writes.acknowledged.items()
            self.writes.acknowledged = {n: at for n, at in written if not after < at < before}

    def assert_working(self):
        """Assert that the original server accepts writes, lost none, and serves nothing stale."""
        until(self.server.ready, "kube-apiserver is ready", 0.5, ERRORS)
        self.writes.wait_for_more()
        with self.writes.paused:
            written = {(f"write-{n}", at) for n, at in self.writes.acknowledged.items()}
            assert not (lost := written - self.stored().items()), f"lost objects: {lost}"
            self._wait_until_matches_etcd(
                "the watch cache", lambda: self._list("?resourceVersion=0")
            )
            self._wait_until_matches_etcd("a consistent list", self._list)
            self._wait_until_matches_etcd("the watch", lambda: self.informer.objects)
        until(self._lists_from_cache, "etcd answers watch progress requests", 0.5, ERRORS)

    def _list(self, query=""):
        return revisions(self.server.get(CONFIG_MAPS + query))

    def _wait_until_matches_etcd(self, name, view):
        until(lambda: view() == self.stored(), f"{name} matches etcd", 0.5, ERRORS)

    def _lists_from_cache(self):
        """Return whether kube-apiserver serves a consistent list of Secrets from its cache.

        No Secret ever changes, so only a progress response shows that the cache is current.
        Without it, kube-apiserver waits 3 s and then reads from etcd.
        """
        before = CACHED_LISTS.findall(self.server.request("GET", "/metrics"))
        self.writes.wait_for_more()
        self.server.get("/api/v1/secrets")
        return CACHED_LISTS.findall(self.server.request("GET", "/metrics")) != before
