"""`Client` against the admin interface of a real scheduler core."""

import json
import logging
from contextlib import closing, contextmanager
from datetime import datetime, timedelta, timezone

import pytest

from etcdmesos.adapters.admin import event_log
from etcdmesos.backups.moment import END, Moment
from etcdmesos.backups.purpose import MANUAL
from etcdmesos.client.admin import Client, ClientConfig
from etcdmesos.client.errors import NoAnswer, OperationFailed, Refused, WaitTimeout
from etcdmesos.errors import BadUsage
from tests.adapters.locator.servers import Server
from tests.cli.ctl.operating import BACKED_UP, LOST, cluster_after
from tests.cli.ctl.stories import BACKUP, FINISH_RESTORE, SCHEDULER_FAILOVER, UNDO_BACKUP
from tests.client import manual
from tests.support.admin_stand import TOKEN
from tests.support.waiting import LIMIT

REPLACEMENT = """\
offers d
outcome done add
starting etcd-4
running etcd-4
etcd etcd-1 etcd-2 etcd-3 etcd-4
tick 2
outcome done promote
tick 3
outcome done remove
etcd etcd-1 etcd-3 etcd-4
tick 3"""


@contextmanager
def cluster_and_client(story, token=TOKEN):
    with cluster_after(story) as stage:
        config = ClientConfig(admin=stage.environment["ETCD_MESOS_ADMIN"], token=token)
        with Client(config) as client:
            yield stage, client


@manual.both_versions
def test_the_manuals_example_code_replaces_a_member(released, tmp_path, monkeypatch, capsys):
    """The test runs four code blocks of docs/library/client.md.

    They print the members, request the replacement of etcd-2, wait for it, and preview a reseed,
    which is refused.  REPLACEMENT plays Mesos and etcd during the replacement.
    """
    monkeypatch.chdir(tmp_path)
    (tmp_path / "token").write_text(TOKEN)
    code = manual.examples(released)
    with cluster_after("given healthy") as stage:
        connect = code["connect"].replace("127.0.0.1:23400", stage.environment["ETCD_MESOS_ADMIN"])
        names = manual.run(connect + code["request"])
        stage.play(REPLACEMENT)
        names = manual.run(code["wait"] + code["dry_run"], **names)
    *members, _accepted, result, refusal = capsys.readouterr().out.splitlines()
    assert [line.split()[0] for line in members] == ["etcd-1", "etcd-2", "etcd-3"]
    assert (result, refusal) == ("etcd-2 has been replaced", names["preview"].refused)
    assert len(stage.requests) == 1


def test_a_wait_can_be_repeated_after_a_timeout(caplog, capsys):
    """The restore only advances when the test plays FINISH_RESTORE.

    Its result names the backup that undoes it.  The client neither logs a retry nor prints
    anything.
    """
    caplog.set_level(logging.INFO, "etcdmesos.client")
    with cluster_and_client(BACKED_UP) as (stage, client):
        operation = client.restore(BACKUP, over_living=True)
        stage.play("tick 1")
        with pytest.raises(WaitTimeout):
            operation.wait(timeout=0)
        stage.play(FINISH_RESTORE)
        result = operation.wait(LIMIT)
    assert UNDO_BACKUP in result
    assert operation.wait() == result  # without a scheduler
    assert not [record for record in caplog.records if "trying again" in record.message]
    assert capsys.readouterr() == ("", "")


def test_waiting_for_a_cluster_to_become_read_only_or_healthy_respects_the_timeout():
    """ "given-logged" is a healthy cluster with a change log, and LOST has lost all members.

    The test does not advance either cluster, so both waits time out.
    """
    with cluster_and_client("given-logged") as (_, client), pytest.raises(WaitTimeout):
        client.close_cluster().wait(timeout=0)
    with cluster_and_client(LOST) as (_, client), pytest.raises(WaitTimeout, match="is gone"):
        client.wait_until_healthy(timeout=0)


def test_waiting_for_a_cancelled_operation_fails():
    with cluster_and_client("given healthy") as (_, client):
        operation = client.replace("etcd-2")
        client.replace("etcd-2", undo=True).wait(LIMIT)
        with pytest.raises(OperationFailed, match="etcd-2 stays"):
            operation.wait(LIMIT)


@pytest.mark.parametrize(
    "earlier_backup_end", ["backup sent\nbackup counted", "backup failed no room"]
)
def test_waiting_for_a_backup_ignores_one_that_started_before_the_request(earlier_backup_end):
    """An earlier backup is in progress at the request, and then succeeds or fails.

    The wait ends only with the next backup, whose reason is "manual".
    """
    with cluster_and_client("given healthy backups=yes\ncatalogue\nbackup opened") as (
        stage,
        client,
    ):
        operation = client.backup()
        stage.play(f"{earlier_backup_end}\ntick 2")
        with pytest.raises(WaitTimeout):
            operation.wait(timeout=0)
        stage.play("backup opened\nbackup sent\nbackup counted")
        backup = stage.model.backups.last
        assert operation.wait(LIMIT).startswith(f"{backup.name} is complete: ")
    assert backup.reason == MANUAL


def test_waiting_for_a_replacement_succeeds_even_if_another_member_has_since_failed():
    """etcd-4 replaces etcd-2, and etcd-3 fails right after etcd-2 is removed.

    The wait must return the result that the event history has for the operation.
    """
    with cluster_and_client("given healthy") as (stage, client):
        operation = client.replace("etcd-2")
        stage.play(REPLACEMENT.removesuffix("etcd etcd-1 etcd-3 etcd-4\ntick 3"))
        stage.play("failed etcd-3\netcd etcd-1 etcd-4\ntick 3")
        assert not client.status().healthy
        result = operation.wait(timeout=0)
        ends = [event["about"] for event in client.get("events")["events"]]
    assert [result] == [end["result"] for end in ends if "ended" in end]


@pytest.mark.parametrize("history", ["kept", "lost"])
def test_waiting_for_a_backup_fails_if_another_scheduler_takes_over(history):
    """The new scheduler does not continue the backup, whether or not it has the event history."""
    with cluster_and_client(BACKED_UP) as (stage, client):
        operation = client.backup()
        if history == "lost":
            stage.events.__init__()  # empties the event history
        stage.play(SCHEDULER_FAILOVER)
        with pytest.raises(OperationFailed, match="another scheduler has taken over"):
            operation.wait(LIMIT)


def test_waiting_for_an_operation_fails_if_its_result_has_left_the_event_history(monkeypatch):
    """The history keeps only 4 events, so six more requests push the operation out of it."""
    monkeypatch.setattr(event_log, "KEPT", 4)
    with cluster_and_client("given healthy") as (_, client):
        operation = client.replace("etcd-2")
        for _ in range(6):
            client.replace("etcd-2", undo=True)
        with pytest.raises(OperationFailed, match="no longer in the history"):
            operation.wait(LIMIT)


def test_waiting_falls_back_to_the_status_if_the_scheduler_returns_no_operation_id(monkeypatch):
    """The patch removes the ID from the response.  REPLACEMENT plays the whole replacement."""
    with cluster_and_client("given healthy") as (stage, client):
        monkeypatch.setattr(stage.events, "await_order_id", lambda *_: None)
        operation = client.replace("etcd-2")
        stage.play(REPLACEMENT)
        assert operation.wait(LIMIT) == "etcd-2 has been replaced"


def test_a_restore_point_can_be_given_as_a_revision_a_datetime_or_a_string():
    time = datetime(2020, 1, 2, 3, 4, 5, 250000, timezone(timedelta(hours=2)))
    with cluster_and_client(BACKED_UP) as (stage, client):
        for at in (7, time, "end"):
            with pytest.raises(Refused):  # the cluster is running
                client.restore(at=at)
        for at in (0, "", "10m"):
            with pytest.raises(BadUsage, match="-at: "):
                client.restore(at=at, over_living=True)
    expected = [Moment(revision=7), Moment(time=time.timestamp()), END]
    assert [request.at for request in stage.requests] == expected


def test_changes_need_the_admin_token_but_status_and_dry_runs_do_not():
    with cluster_and_client(BACKED_UP, token="") as (stage, client):
        status = client.status()
        assert not client.dry_run.defrag().refused
        with pytest.raises(BadUsage, match="set token or token_file"):
            client.defrag()
    assert (status.healthy, status.serving, status.leader) == (True, True, "etcd-1")
    # Names sort by time, and BACKUP is the older of the cluster's two backups.
    assert status.newest_backup > BACKUP
    assert status.endpoints() == [member.client_url for member in status.members]
    assert not stage.requests


NO_STEP = {"under_way": None}
NEXT_STEP = {"under_way": {"what": "work", "steps": [{"state": "now", "text": "a step"}]}}
NO_REASONS = NO_STEP | {"reasons": []}


@pytest.mark.parametrize(
    ("call", "before", "after"),
    [
        (
            lambda client: client.replace("m"),
            NEXT_STEP | {"members": [{"name": "m", "leaving": "replaced"}]},
            NO_STEP | {"members": []},
        ),
        (
            lambda client: client.restart("m"),
            {"members": [{"name": "m", "task": "m-1"}]},
            {"members": [{"name": "m", "task": "m-2"}]},
        ),
        (
            lambda client: client.resize(1),
            NEXT_STEP | {"cluster_size": 1, "members": []},
            NO_STEP | {"cluster_size": 1, "members": [{}]},
        ),
        (
            lambda client: client.move_in(),
            NEXT_STEP | {"outside": {"stage": "in"}},
            NO_STEP | {"outside": None},
        ),
        (
            lambda client: client.rollout("undo"),
            NEXT_STEP | {"reasons": [{"reason": "rolling", "text": ""}]},
            NO_REASONS,
        ),
        (
            lambda client: client.reseed(),
            NEXT_STEP | {"phase": "reseeding", "reseed": {}, "reseeds": []},
            {"reseeds": [{"text": "reseeded"}]},
        ),
        (
            lambda client: client.uninstall("c"),
            NEXT_STEP | {"phase": "uninstalling", "reasons": [{"reason": "stopping"}]},
            {"reasons": [{"reason": "uninstalled"}]},
        ),
    ],
)
def test_a_wait_needs_only_the_fields_that_released_clients_read(call, before, after):
    """Users test their programs against a stub of the API, such as this one for a09f743."""
    common = {"role": "leader", "phase": "healthy", "why": ""}
    with closing(Server({"/stats": common, "/v1/status": common | before})) as scheduler:
        scheduler.on_call = lambda peer: peer.answer("202 Accepted", b'{"text": "accepted"}')
        with Client(ClientConfig(admin=scheduler.address, token=TOKEN)) as client:
            operation = call(client)
            with pytest.raises(WaitTimeout):
                operation.wait(timeout=0)
            scheduler.bodies["/v1/status"] = common | after
            operation.wait(timeout=0)
            assert not operation.pending


@pytest.mark.parametrize(("code", "error"), [(409, Refused), (504, NoAnswer)])
def test_a_gateway_timeout_leaves_a_requests_outcome_unknown_but_a_rejection_does_not(code, error):
    problem = json.dumps({"title": "", "status": code, "detail": "the reason"}).encode()
    with closing(Server({"/stats": {"role": "leader", "why": ""}})) as scheduler:
        scheduler.on_call = lambda peer: peer.answer(f"{code} Error", problem)
        with pytest.raises(error, match="the reason") as caught:
            Client(ClientConfig(admin=scheduler.address, token=TOKEN)).resize(5)
    assert caught.value.certain == (error is Refused)


def test_the_client_configs_repr_hides_the_token_and_the_zookeeper_password():
    assert TOKEN not in repr(ClientConfig(admin=f"zk://user:{TOKEN}@host:2181/etcd", token=TOKEN))


def test_an_operation_that_the_scheduler_lacks_is_refused():
    with cluster_and_client("given healthy") as (_, client):
        refusal = "there is no /v1/operations/future"
        with pytest.raises(Refused, match=refusal):
            client.connection.post("future", {})
