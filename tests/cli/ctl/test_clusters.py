"""`etcd-mesos-ctl clusters`: what it lists for folders and masters, also over HTTPS."""

import json
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from etcdmesos.adapters.mesos.master_reading import Unreadable
from etcdmesos.cli import ctl
from etcdmesos.client.admin import Client, ClientConfig
from etcdmesos.cluster.state.events import Subscribed
from etcdmesos.errors import BadUsage
from tests.adapters.locator.servers import Server, task
from tests.cli.ctl.masters import framework, master_responses, write_cluster_folder
from tests.cli.ctl.operating import BACKED_UP, cluster_after
from tests.support.admin_stand import TOKEN, scheduler
from tests.support.tls_front import TlsFront, tls_front
from tests.support.waiting import LIMIT, until


@pytest.fixture
def master(tmp_path: Path) -> Iterator[TlsFront]:
    """Yield an HTTPS master whose certificate is valid only for 127.0.0.1."""
    with (
        closing(Server(master_responses())) as plain,
        tls_front(
            plain.address, tmp_path, client_cert_optional=True, places=["127.0.0.1"]
        ) as front,
    ):
        yield front


@pytest.fixture
def admin(master: TlsFront) -> Iterator[str]:
    """Yield the -admin flag of a scheduler that is subscribed to `master`."""
    with scheduler() as running:
        running.runtime.post(Subscribed(framework_id="fw-1", master=master.address))
        until(
            lambda: master.address in running.http_request("GET", "/v1/status")[1],
            "the scheduler is subscribed",
        )
        yield f"-admin={running.address}"


def test_uninstall_accepts_the_name_that_the_clusters_command_prints(
    capsys: pytest.CaptureFixture[str],
) -> None:
    """The stub master lists the framework etcd-c, whose cluster is named c.

    The cluster's name is also listed after its scheduler has stopped, when the phase is empty.
    """
    with closing(Server({})) as mesos:

        def list_clusters(*flags: str) -> str:
            ctl.run(["clusters", f"-master={mesos.address}", *flags], {})
            return capsys.readouterr().out

        with scheduler() as running:
            url = f"http://{running.address}"
            mesos.bodies = master_responses(framework(url, task(1, url)))
            name = list_clusters().splitlines()[1].split()[0]
            ctl.run(
                [f"-admin={running.address}", "uninstall", name, "-yes"],
                {"ETCD_MESOS_TOKEN": TOKEN},
            )
            assert running.runtime.model.record.uninstalling
        capsys.readouterr()
        (down,) = json.loads(list_clusters("-o=json"))["clusters"]
    assert (down["name"], down["cluster_name"], down["phase"]) == ("etcd-c", "c", "")


def test_the_clusters_command_contacts_the_master_over_https_if_given_a_mesos_ca_file(
    master: TlsFront, admin: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """`master` serves only HTTPS, and lists no framework.

    Without -master, the command gets the master's address from the scheduler that `admin` names.
    """
    for master_flags in ([], [f"-master={master.address}"], [f"-master=https://{master.address}"]):
        ctl.run([admin, "clusters", f"-mesos-ca-file={master.ca_file}", *master_flags], {})
        assert capsys.readouterr().out == "no cluster runs there\n"


def test_the_error_for_an_untrusted_master_certificate_suggests_the_mesos_ca_file_flag(
    master: TlsFront, admin: str
) -> None:
    """`master` serves HTTPS with a private CA, and `admin` names a scheduler that uses it."""
    for master_flags in ([], [f"-master=https://{master.address}"]):
        with pytest.raises(Unreadable, match=r"not trusted: .*set -mesos-ca-file"):
            ctl.run([admin, "clusters", *master_flags], {})


def test_a_master_certificate_for_another_host_is_reported_as_a_name_mismatch(
    master: TlsFront,
) -> None:
    """The master's certificate is valid only for 127.0.0.1, and not for localhost."""
    flags = [f"-master=localhost:{master.port}", f"-mesos-ca-file={master.ca_file}"]
    with pytest.raises(Unreadable, match="must be issued for this name"):
        ctl.run(["clusters", *flags], {})


def test_a_cluster_with_its_own_ca_is_listed_with_what_the_master_knows(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The command does not have the scheduler's CA, so it cannot read the status.

    The row then counts the master's tasks, of which two are running.
    """
    with (
        scheduler() as running,
        tls_front(running.address, tmp_path, client_cert_optional=True) as front,
    ):
        url = f"https://{front.address}"
        tasks = [task(1, url), task(2, url), task(3, url, state="TASK_STAGING")]
        with closing(Server(master_responses(framework(url, *tasks)))) as mesos:
            ctl.run(["clusters", f"-master={mesos.address}"], {})
    row = " ".join(capsys.readouterr().out.splitlines()[1].split())
    assert row.startswith("c ")
    assert f"{url} 2 members running, scheduler connected; it has its own CA" in row
    assert "not trusted" not in row


def test_the_admin_flag_outranks_the_master_in_a_variable(master: TlsFront, admin: str) -> None:
    """The command asks the master of the scheduler that -admin names, and never `other`."""
    with closing(Server({})) as other:
        environment = {"ETCD_MESOS_MASTER": other.address}
        ctl.run([admin, "clusters", f"-mesos-ca-file={master.ca_file}"], environment)
        assert other.asked == []


def listed_clusters(capsys: pytest.CaptureFixture[str], *arguments: str) -> list[dict]:
    ctl.run(["clusters", "-o=json", *arguments], {})
    return json.loads(capsys.readouterr().out)["clusters"]


def test_each_folder_is_asked_with_its_own_ca(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Two folders lead to the same cluster c, through TLS proxies with different CAs.

    Environment variables describe a single cluster, so they must not apply to the folders.
    """
    folders = []
    with cluster_after(BACKED_UP) as stage, ExitStack() as fronts:
        for name in ("first", "second"):
            (ca_folder := tmp_path / f"{name}-ca").mkdir()
            admin = stage.environment["ETCD_MESOS_ADMIN"]
            front = fronts.enter_context(tls_front(admin, ca_folder, client_cert_optional=True))
            tls = ("admin-tls: true", f"ca-cert-file: {front.ca_file}")
            folders.append(write_cluster_folder(tmp_path / name, front.address, "c", *tls))
        ctl.run(["clusters", *folders], {"ETCD_MESOS_CLUSTER_NAME": "other"})
        header, *lines = (line.split() for line in capsys.readouterr().out.splitlines())
        first, second = listed_clusters(capsys, folders[0], f"{folders[1]}/scheduler.yaml")
        with Client(ClientConfig(admin=admin)) as client:
            newest = client.status().newest_backup
    assert header[:7] == ["NAME", "STATUS", "SERVING", "VERSION", "ETCD", "ROLLOUT", "BACKUP"]
    assert [line[:5] for line in lines] == [["c", "healthy", "3", "of", "3"]] * 2
    assert (first["folder"], first["verdict"], second["verdict"]) == (folders[0], *["healthy"] * 2)
    assert first["newest_backup"] == newest
    # The time of the backup begins with a year.
    assert (first["backups"], first["newest_backup_at"][:2]) == ("on", "20")


OUTDATED = """\
given healthy
start cpus=2
failover
tick 6"""


CHANGED_DURING_ROLLOUT = f"""\
{OUTDATED}
rollout start
start cpus=3
failover
tick 6"""


@pytest.mark.parametrize(
    ("story", "state"),
    [
        ("given healthy", "none"),
        (OUTDATED, "pending"),
        (f"{OUTDATED}\nrollout start", "running"),
        (f"{OUTDATED}\nrollout start\nrollout pause", "paused"),
        (CHANGED_DURING_ROLLOUT, "stopped"),
    ],
)
def test_the_list_shows_the_state_of_the_rollout(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], story: str, state: str
) -> None:
    """In OUTDATED, the scheduler has restarted with a CPU limit that the members do not have.

    In CHANGED_DURING_ROLLOUT, it restarts with yet another limit during the rollout.
    """
    with cluster_after(story) as stage:
        (row,) = listed_clusters(
            capsys, write_cluster_folder(tmp_path / "c", stage.environment["ETCD_MESOS_ADMIN"])
        )
    assert (row["rollout"], row["backups"]) == (state, "off")


def test_a_bad_folder_gets_a_row_and_an_error_but_hides_no_other_cluster(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Four folders have one mistake each, and the fifth is correct.

    "same-port" is for cluster d, but has the address of the scheduler of c.  An empty phase means
    that no status was read.
    """
    with cluster_after("given healthy") as stage:
        admin = stage.environment["ETCD_MESOS_ADMIN"]
        folders = (
            str(tmp_path / "missing"),
            write_cluster_folder(tmp_path / "typo", admin, "c", "admin-tsl: true"),
            write_cluster_folder(
                tmp_path / "no-ca", admin, "c", "admin-tls: true", "ca-cert-file: ca.crt"
            ),
            write_cluster_folder(tmp_path / "same-port", admin, "d"),
            write_cluster_folder(tmp_path / "good", admin),
        )
        with pytest.raises(BadUsage, match=r"missing/scheduler\.yaml: name a folder from init"):
            ctl.run(["clusters", "-o=json", *folders], {})
    *failed, good = json.loads(capsys.readouterr().out)["clusters"]
    problems = ("cannot find", "did you mean admin-tls", "ca.crt", "manages another cluster: c")
    for row, problem in zip(failed, problems, strict=True):
        assert (row["phase"], problem in row["why"]) == ("", True), row
    assert good["verdict"] == "healthy"


def test_fifty_schedulers_are_asked_at_the_same_time_and_without_a_token(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """No stub scheduler answers before all 50 have been asked, so serial requests would fail."""
    all_asked = threading.Barrier(50, timeout=LIMIT)

    def answer_when_all_have_asked(peer) -> None:
        all_asked.wait()
        peer.answer("503 Service Unavailable", b"")

    with ExitStack() as stack:
        servers = [stack.enter_context(closing(Server({}))) for _ in range(50)]
        for server in servers:
            server.on_get = answer_when_all_have_asked
        folders = [
            write_cluster_folder(tmp_path / f"c{n}", s.address, f"c{n}")
            for n, s in enumerate(servers)
        ]
        ctl.run(["clusters", "-o=json", *folders], {"ETCD_MESOS_TOKEN": TOKEN})
    listed = json.loads(capsys.readouterr().out)["clusters"]
    assert [row["cluster_name"] for row in listed] == [f"c{n}" for n in range(50)]
    assert all("answered 503" in row["why"] for row in listed)
    assert not any(TOKEN in repr(server.requests) for server in servers)


def test_a_cluster_is_not_listed_with_the_status_of_another_that_took_its_port(
    capsys: pytest.CaptureFixture[str],
) -> None:
    """Two frameworks have the same scheduler URL, and the scheduler there manages fw-1.

    The row of fw-2 must therefore have no phase.
    """
    with cluster_after("given healthy") as stage:
        url = f"http://{stage.environment['ETCD_MESOS_ADMIN']}"
        frameworks = (framework(url, task(1, url)), framework(url, task(1, url), id="fw-2"))
        with closing(Server(master_responses(*frameworks))) as mesos:
            listed = listed_clusters(capsys, f"-master={mesos.address}")
    assert [row["phase"] for row in listed] == ["healthy", ""]
