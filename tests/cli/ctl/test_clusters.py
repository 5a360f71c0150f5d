"""`etcd-mesos-ctl clusters`: the names that it prints, and masters that use HTTPS."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from etcdmesos.adapters.mesos.master_reading import Unreadable
from etcdmesos.cli import ctl
from etcdmesos.cluster.state.events import Subscribed
from tests.adapters.locator.servers import STATE, Server, task
from tests.support.admin_stand import TOKEN, scheduler
from tests.support.tls_front import TlsFront, tls_front
from tests.support.waiting import until


@pytest.fixture
def master(tmp_path: Path) -> Iterator[TlsFront]:
    """Yield an HTTPS master whose certificate is valid only for 127.0.0.1."""
    with (
        closing(Server({STATE: {"frameworks": []}})) as plain,
        tls_front(plain.address, tmp_path, anybody=True, places=["127.0.0.1"]) as front,
    ):
        yield front


@pytest.fixture
def admin(master: TlsFront) -> Iterator[str]:
    """Yield the -admin flag of a scheduler that is subscribed to `master`."""
    with scheduler() as running:
        running.runtime.post(Subscribed(framework_id="fw-1", master=master.address))
        until(lambda: master.address in running.asked("GET", "/v1/status")[1], "it is subscribed")
        yield f"-admin={running.address}"


def test_uninstall_accepts_the_name_that_the_clusters_command_prints(
    capsys: pytest.CaptureFixture[str],
) -> None:
    """The name is also listed for a cluster whose scheduler is down."""
    with closing(Server({})) as mesos:

        def listed(*flags: str) -> str:
            ctl.run(["clusters", f"-master={mesos.address}", *flags], {})
            return capsys.readouterr().out

        with scheduler() as running:
            url = f"http://{running.address}"
            framework = {"name": "etcd-c", "webui_url": url, "tasks": [task(1, url)]}
            mesos.bodies[STATE] = {"frameworks": [framework]}
            name = listed().splitlines()[1].split()[0]
            ctl.run([f"-admin={running.address}", "uninstall", name], {"ETCD_MESOS_TOKEN": TOKEN})
            assert running.runtime.model.record.uninstalling
        capsys.readouterr()
        (down,) = json.loads(listed("-o=json"))["clusters"]
    assert (down["name"], down["cluster_name"], down["phase"]) == ("etcd-c", "c", "")


def test_the_clusters_command_contacts_the_master_over_https_if_given_a_mesos_ca_file(
    master: TlsFront, admin: str, capsys: pytest.CaptureFixture[str]
) -> None:
    for given in ([], [f"-master={master.address}"], [f"-master=https://{master.address}"]):
        ctl.run([admin, "clusters", f"-mesos-ca-file={master.ca_file}", *given], {})
        assert capsys.readouterr().out == "no cluster runs there\n"


def test_the_error_for_an_untrusted_master_certificate_suggests_the_mesos_ca_file_flag(
    master: TlsFront, admin: str
) -> None:
    for given in ([], [f"-master=https://{master.address}"]):
        with pytest.raises(Unreadable, match=r"not trusted: .*set -mesos-ca-file"):
            ctl.run([admin, "clusters", *given], {})


def test_a_master_certificate_for_another_host_is_reported_as_a_name_mismatch(
    master: TlsFront,
) -> None:
    flags = [f"-master=localhost:{master.port}", f"-mesos-ca-file={master.ca_file}"]
    with pytest.raises(Unreadable, match="must be issued for this name"):
        ctl.run(["clusters", *flags], {})


def test_a_cluster_with_its_own_ca_is_listed_with_what_the_master_knows(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with scheduler() as running, tls_front(running.address, tmp_path, anybody=True) as front:
        url = f"https://{front.address}"
        tasks = [task(1, url), task(2, url), task(3, url, state="TASK_STAGING")]
        framework = {"name": "etcd-c", "webui_url": url, "connected": True, "tasks": tasks}
        with closing(Server({STATE: {"frameworks": [framework]}})) as mesos:
            ctl.run(["clusters", f"-master={mesos.address}"], {})
    row = " ".join(capsys.readouterr().out.splitlines()[1].split())
    assert row.startswith("c ")
    assert f"{url} 2 members running, scheduler connected; it has its own CA" in row
    assert "not trusted" not in row


def test_the_admin_flag_outranks_the_master_in_a_variable(master: TlsFront, admin: str) -> None:
    with closing(Server({})) as other:
        environment = {"ETCD_MESOS_MASTER": other.address}
        ctl.run([admin, "clusters", f"-mesos-ca-file={master.ca_file}"], environment)
        assert other.asked == []
