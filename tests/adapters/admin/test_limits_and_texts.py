"""Load balancers' checks, oversized input, and operators' text in reports."""

import json

import pytest

from etcdmesos.cli import ctl
from etcdmesos.errors import BadUsage
from tests.adapters.admin.test_dashboard import serve_dashboard
from tests.deployment.commands import INIT_FLAGS
from tests.support.admin_stand import TOKEN, Scheduler


def client_of(dashboard):
    return Scheduler(None, dashboard.url.split("/")[2])


@pytest.mark.parametrize(("story", "status"), [("given healthy", 200), ("given connected", 500)])
def test_options_gets_the_status_of_a_get(story, status):
    with serve_dashboard(story) as dashboard:
        assert client_of(dashboard).http_request("OPTIONS", "/healthz")[0] == status
        assert client_of(dashboard).http_request("OPTIONS", "/livez")[0] == 200


@pytest.mark.parametrize(
    "arguments",
    [
        ["status", "-token-file=/dev/zero"],
        ["status", "-admin-ca-file=/dev/zero"],
        ["revoke", "/dev/zero"],
        ["client-cert", "a", "-ca-cert-file=/dev/zero"],
        ["client-cert", "a", "-ca-key-file=/dev/zero"],
        ["init", "shop", *INIT_FLAGS, "-backup-private-key-file=/dev/zero"],
    ],
)
def test_an_endless_file_is_refused(arguments, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    ctl.run(["ca", "init"], {})
    with pytest.raises(BadUsage, match="/dev/zero: is larger than 4 MiB"):
        ctl.run(arguments, {"ETCD_MESOS_ADMIN": "127.0.0.1:1"})


def test_an_endless_pause_is_refused():
    with serve_dashboard("given healthy") as dashboard:
        body, headers = f'{{"seconds": {10**400}}}'.encode(), {"Authorization": f"Bearer {TOKEN}"}
        status, text = client_of(dashboard).http_request(
            "POST", "/pause", body=body, headers=headers
        )
    assert (status, "at most ten years" in text) == (409, True)


def test_an_incident_ends_with_its_last_repair_and_shows_text_as_text():
    with serve_dashboard("given healthy") as dashboard:
        dashboard.add_availability_change(60, "at_risk", cause="<b>")
        reason = "![x](https://a.example) `y` _z_ www.b.example max_txn &lt;"
        dashboard.add_event(50, "order", reason, accepted=True)
        dashboard.add_availability_change(40, "healthy")
        dashboard.add_event(39.99, "change", repair="promoted etcd-4")
        dashboard.add_event(39.9, "order", "a later command", accepted=True)
        [incident] = json.loads(dashboard.get("/v1/incidents")[1])["incidents"]
    assert [action["text"] for action in incident["actions"]] == [reason, "promoted etcd-4"]
    assert "- Cause: &lt;b&gt;" in incident["report"]
    escaped = r"!\[x\](https\://a.example) \`y\` \_z\_ www\.b.example max_txn &amp;lt;"
    assert escaped in incident["report"]
