"""Enabling or disabling etcd's authentication does not disrupt a running cluster."""

from __future__ import annotations

from contextlib import AbstractContextManager, suppress
from pathlib import Path

import pytest

from etcdmesos.etcd.errors import is_access_denied
from tests.end_to_end.clusters import Cluster, local_cluster
from tests.end_to_end.credentials import CHEAP_LOGINS, user_flag
from tests.end_to_end.schedulers import PROBES, SLOW_POLL_SECONDS
from tests.end_to_end.stand import destroy, get, on_each_etcd, until
from tests.end_to_end.writer import lost_revisions
from tests.support.real_etcd import PATIENCE, VERSIONS, enable_users, etcd_cluster, etcdctl

PASSWORD = "a-password-that-stands-nowhere-else"
ROOT = f"root:{PASSWORD}"
RESEED_TIMEOUT = 5.0
QUIET = 2 * RESEED_TIMEOUT
"""Seconds within which the scheduler would certainly react to a lost quorum."""


def impatient_cluster(folder: Path, version: str, *flags: str) -> AbstractContextManager[Cluster]:
    """Return a cluster whose scheduler reacts quickly to members that seem to have failed."""
    return local_cluster(
        folder,
        f"-backup-url=file://{folder}/backups",
        f"-reseed-timeout={RESEED_TIMEOUT:g}",
        *("-member-timeout=10", PROBES, CHEAP_LOGINS, *flags),
        version=version,
    )


def stays_healthy(here: Cluster) -> None:
    """Wait until the cluster has been healthy for QUIET seconds.  Assert no livelock or reseed."""

    def quiet() -> bool:
        now = here.stats()
        return now["phase"] == "healthy" and now["phase_seconds"] > QUIET

    until(quiet, "it stays healthy", SLOW_POLL_SECONDS)
    now = here.stats()
    assert (now["cluster_livelocks"], now["cluster_reseeds"]) == (0, 0)


@on_each_etcd
def test_switching_authentication_on_and_off_restarts_no_member(
    version: str, tmp_path: Path
) -> None:
    """No write is lost, healing and backups keep working, and the password is not leaked."""
    with impatient_cluster(tmp_path, version, user_flag(tmp_path, ROOT)) as here:
        before = here.etcds()
        with here.writing(user=ROOT, timeout=PATIENCE, rate=10) as writer:
            here.enable_users(ROOT)
            here.back_up()
            stays_healthy(here)
            here.etcdctl("auth", "disable")
            here.back_up()
            here.etcdctl("auth", "enable", user="")
            stays_healthy(here)
        # etcd itself refuses a client that asked for a token just before users were enabled.
        assert [failure for failure in writer.failures if not is_access_denied(failure.error)] == []
        assert here.etcds() == before
        until(lambda: not here.scheduler.findings(), "nothing is found wrong")
        here.destroy("etcd-1")
        here.healthy(without=["etcd-1"])
        assert lost_revisions([writer], *here.endpoints()) == []
        assert places_of_the_password(here) == []


def places_of_the_password(here: Cluster) -> list[str]:
    """Return where the password appears, other than in its own file and in etcd's data."""
    told = {
        path: get(here.scheduler.admin, path)[1] for path in ("/stats", "/events", "/metrics", "/")
    }
    told["Mesos"] = get(here.stand.master, "/state")[1]
    for entry in Path("/proc").iterdir():
        with suppress(OSError):  # the process may have exited
            told[f"process {entry.name}"] = (entry / "cmdline").read_text(errors="replace")
    for path in here.folder.rglob("*"):
        if path.name == "etcd-user" or {"data", "lost"} & set(path.parts):
            continue
        with suppress(OSError):  # a folder, or a file that was just replaced
            told[str(path)] = path.read_bytes().decode("latin-1")
    return [place for place, text in told.items() if PASSWORD in text]


@on_each_etcd
def test_no_member_is_replaced_if_etcd_authentication_locks_the_scheduler_out(
    version: str, tmp_path: Path
) -> None:
    """/healthz reports success and names the missing flag.  No member is stopped or replaced."""
    with impatient_cluster(tmp_path, version) as here:
        before = here.etcds()
        here.enable_users(ROOT)
        until(lambda: "no_access" in here.scheduler.findings(), "it is told what is missing")
        stays_healthy(here)
        status, line = get(here.scheduler.admin, "/healthz")
        assert (status, "-etcd-credentials-file" in line) == (200, True)
        assert here.etcds() == before


@pytest.mark.long
def test_a_reseed_keeps_the_keys_and_the_users(tmp_path: Path) -> None:
    with impatient_cluster(tmp_path, VERSIONS[-1], user_flag(tmp_path, ROOT)) as here:
        here.etcdctl("put", "key", "kept", user="")
        here.enable_users(ROOT)
        here.back_up()
        destroy(tmp_path, "etcd-1", "etcd-2")
        until(lambda: here.stats()["cluster_reseeds"] == 1, "it is reseeded")
        until(lambda: here.stats()["phase"] == "healthy", "it is whole again")
        assert here.value("key") == "kept"


@pytest.mark.long
@on_each_etcd
def test_a_new_cluster_starts_from_a_snapshot_that_has_authentication_enabled(
    version: str, tmp_path: Path
) -> None:
    """The new cluster has the snapshot's users, so the credentials file must name one of them."""
    saved = tmp_path / "saved.db"
    with etcd_cluster(version, 1, tmp_path / "before") as before:
        url = before.members[0].client_url
        etcdctl(version, url, "put", "key", "kept")
        enable_users(version, url, ROOT)
        etcdctl(version, url, "snapshot", "save", str(saved), user=ROOT)
    with impatient_cluster(
        tmp_path, version, user_flag(tmp_path, ROOT), f"-restore-from=file://{saved}"
    ) as here:
        here.user = ROOT
        assert here.value("key") == "kept"
        assert len(here.stats()["members"]) == 3
        assert set(here.scheduler.findings()) <= {"backup"}
