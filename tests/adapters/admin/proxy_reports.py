"""Sends the header with which a proxy reports itself to the admin port."""

import json


def proxy_header(**changes):
    """Return the header as released proxies send it."""
    fields = {
        "framework": "etcd-c",
        "host": "app-1",
        "listen": "127.0.0.1:2379",
        "version": "0.1.0",
        "certificate_expiry": None,
    }
    return json.dumps(fields | changes)


def report_as_proxies(admin, *headers):
    """Request /stats once with each of `headers`, as proxies do."""
    for header in headers:
        assert admin.http_request("GET", "/stats", headers={"Etcd-Mesos-Proxy": header})[0] == 200
