"""Reading members' logs through the admin port, and who may do so."""

import pytest
from attrs import evolve

from etcdmesos.adapters.http.client import Limits, request
from tests.adapters.admin.logs_endpoint import LISTED, PROBE_LOG_LINE, TOKEN, get_json, serve_logs


def test_a_members_log_is_read_from_its_agent():
    """The stand-in agent serves the 14 bytes "what it wrote" and a newline for task etcd-1-1."""
    with serve_logs() as url:
        body = {"task": "etcd-1-1", "text": "what it wrote\n", "end": 14}
        assert get_json(f"{url}?member=etcd-1&of=etcd") == (200, body)
        assert get_json(f"{url}?member=etcd-1&offset=5")[1]["text"] == "it wrote\n"


ANONYMOUS_PROBE_LOG_LINE = (
    b'{"level":"error","ts":"2026-12-23T01:45:45.581957Z","caller":"auth/store.go:867","msg":'
    b'"cannot find a user for permission check","user-name":"","stacktrace":"go.etcd.io/etcd/"}\n'
)


@pytest.mark.parametrize("probe", [PROBE_LOG_LINE, ANONYMOUS_PROBE_LOG_LINE])
def test_log_lines_caused_by_probes_are_filtered_out(probe):
    """etcd logs a probe every few seconds.  With authentication it also logs proxies' probes."""
    with serve_logs(log=b"elected etcd-2\n" + 200 * probe + b"a slow disk\n" + 200 * probe) as url:
        body = get_json(f"{url}?member=etcd-1&of=etcd")[1]
        assert body["text"] == "elected etcd-2\na slow disk\n"
        assert get_json(f"{url}?member=etcd-1&of=etcd&offset={body['end'] - len(probe)}")[1] == {
            **body,
            "text": "",
        }


def test_the_plain_text_logs_endpoint_returns_both_log_files_of_a_member():
    """The stand-in agent serves the same line as the executor's log and as etcd's."""
    with (
        serve_logs() as url,
        request(
            "GET", url.replace("/v1/logs", "/logs?member=etcd-1"), limits=Limits(total=60)
        ) as response,
    ):
        text = response.body(10_000).decode()
    assert text.count("what it wrote\n") == 2


@pytest.mark.parametrize(
    ("query", "status", "reason"),
    [
        ("", 400, "'member' is missing"),
        ("member=etcd-1&of=/etc/passwd", 400, "must be executor or etcd"),
        ("member=etcd-1&offset=-1", 400, "must be a number of bytes"),
        ("member=etcd-1&before=true", 404, "knows of no earlier task of 'etcd-1'"),
        ("member=../etcd-1", 404, "there is no member ../etcd-1; the members are: etcd-1"),
        ("member=a", 404, "a is an external member: read its logs on its machine"),
        ("member=b", 404, "b is an external member: read its logs on its machine"),
    ],
)
def test_an_invalid_log_query_is_rejected_with_a_reason(query, status, reason):
    """etcd-1 runs its first task on Mesos.  a and b are members outside Mesos, and b is dead."""
    with serve_logs() as url:
        actual_status, body = get_json(f"{url}?{query}")
    assert actual_status == status
    assert reason in body["detail"]


def test_logs_that_mesos_protects_need_the_admin_token():
    with serve_logs(guarded=True) as url:
        assert get_json(f"{url}?member=etcd-1")[0] == 401
        assert get_json(f"{url}?member=etcd-1", Authorization=f"Bearer {TOKEN}")[0] == 200


def with_tls_in_the_record(model):
    first, *others = model.record.members
    members = (evolve(first, scheme="https"), *others)
    return evolve(model, record=evolve(model.record, members=members))


def with_member_list(listing):
    return lambda model: evolve(model, membership=evolve(model.membership, member_list=listing))


@pytest.mark.parametrize(
    "change",
    [
        with_tls_in_the_record,
        with_member_list(evolve(LISTED, refusal="user name is empty")),
        with_member_list(None),
        lambda model: evolve(model, write_probe=evolve(model.write_probe, committed_at=100.0)),
    ],
    ids=["tls", "users", "users-unknown", "not-listed-lately"],
)
def test_logs_need_the_token_if_members_may_use_tls_or_users_that_no_flag_shows(change):
    with serve_logs(change=change) as url:
        assert get_json(f"{url}?member=etcd-1")[0] == 401
        plain = url.replace("/v1/logs", "/logs?member=etcd-1")
        with request("GET", plain, limits=Limits(total=60)) as response:
            assert response.status == 401
        assert get_json(f"{url}?member=etcd-1", Authorization=f"Bearer {TOKEN}")[0] == 200
