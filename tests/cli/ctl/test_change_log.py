"""The commands that read the change log at the target: fetch and verify with -at, list, changes."""

import base64
import json
import os
import shlex
import subprocess
import sys
import time
from contextlib import closing, nullcontext
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.backups.changes import Extent
from etcdmesos.backups.source import Source
from etcdmesos.cli import ctl
from etcdmesos.client.errors import BackupOverdue
from etcdmesos.cluster.state.commands import CheckBackup
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.units import iso
from tests.adapters.locator.servers import Server
from tests.adapters.restore.restore_harness import scheduler
from tests.cli.ctl import logged
from tests.cli.ctl.logged import BackupFolder, damage, iso_time_of, revision_and_keys, unix_time_of
from tests.end_to_end.json_api import keys, put
from tests.support.age_keys import Key
from tests.support.real_etcd import binary, etcd_cluster
from tests.support.waiting import LIMIT

pytestmark = pytest.mark.real
LEADER = {"role": "leader", "why": ""}


@pytest.fixture(scope="module")
def histories(tmp_path_factory):
    return logged.record_histories(tmp_path_factory.mktemp("etcds"))


@pytest.fixture
def first(histories):
    """Return the first cluster's history, which has revisions 2 to 12."""
    return histories[0]


@pytest.fixture
def backup_folder(tmp_path, first):
    backups = BackupFolder(tmp_path / "target")
    backups.add_first_cluster(first)
    return backups


@pytest.fixture
def run(capsys, backup_folder):
    """Return a function that runs a command against the target and returns its output."""

    def run_command(*words, flags=backup_folder.flags):
        capsys.readouterr()
        ctl.run([*words, *flags], {"ETCD_MESOS_YES": "true"})
        return capsys.readouterr().out

    return run_command


@pytest.fixture
def fetch(run, tmp_path):
    """Return a function that runs `backup fetch` and returns the snapshot's revision and keys."""

    def run_fetch(*words, **flags):
        file = tmp_path / "fetched.db"
        file.unlink(missing_ok=True)
        output = run("backup", "fetch", f"-to={file}", *words, **flags)
        revision, fetched_keys = revision_and_keys(file)
        assert f"at revision {revision} in {file}" in output
        return revision, fetched_keys

    return run_fetch


def error_of(command, *words, **flags):
    """Assert that `command` fails, but not with a usage error, and return the message."""
    with pytest.raises(EtcdMesosError) as raised:
        command(*words, **flags)
    assert not isinstance(raised.value, BadUsage)
    return str(raised.value)


# Moments


def test_fetch_returns_the_keys_as_of_any_revision_or_time(fetch, first):
    """The target has the change log of revisions 2 to 12, and `fetch` returns (revision, keys).

    Revision N arrived at `iso_time_of(N)`, so N + 0.5 lies between two revisions.
    """
    for revision in range(2, 13):
        expected = revision, first.states[revision]
        assert fetch(f"-at={revision}") == expected
        assert (
            fetch("-at", iso_time_of(revision + 0.5))
            == fetch(f"-at={iso_time_of(revision + 0.999)}")
            == expected
        )
    assert fetch(f"-at={iso_time_of(7)}")[0] == 7
    # The log covers the idle time after revision 12, up to this moment.
    assert fetch(f"-at={iso_time_of(20)}")[0] == 12


def test_fetching_latest_replays_the_change_log_but_fetching_a_named_backup_does_not(fetch, first):
    """The target has backups at revisions 2 and 9, and a change log of revisions 2 to 12.

    `fetch` returns (revision, keys).  With -at, a backup's name only selects the cluster's history.
    """
    assert fetch() == fetch("latest") == fetch("-at=end") == (12, first.states[12])
    assert fetch(first.backup_name(2)) == (2, first.states[2])
    assert fetch(first.backup_name(2), "-at=end") == (12, first.states[12])
    assert fetch(first.backup_name(9), f"-at={iso_time_of(4)}") == (4, first.states[4])


def test_fetching_by_time_prints_the_time_in_utc_and_the_matching_revision(run, tmp_path, first):
    """The time, given in UTC+1, lies between revisions 7 and 8.

    The backups are at revisions 2 and 9, so the command starts from the one at 2.
    """
    output = run("backup", "fetch", f"-to={tmp_path}/a", "-at=2023-11-14 23:14:35+01:00")
    assert f"is {iso_time_of(7.5)} (UTC)" in output
    assert f"revision 7 as of {iso_time_of(7.5)}, from backup {first.backup_name(2)}" in output


@pytest.mark.parametrize("moment", [iso_time_of(1), iso_time_of(20.1), "13", "-1s"])
def test_fetch_refuses_a_time_outside_the_change_log_and_shows_the_restorable_range(
    fetch, tmp_path, moment
):
    """The change log has revisions 2 to 12, and ends at `iso_time_of(20)`, which is in 2023.

    The first moment is before the log, and the others are after it.
    """
    assert f"{iso_time_of(2.5)} to {iso_time_of(20)} (revisions 2 to 12)" in error_of(
        fetch, "-at", moment
    )
    # The failed fetch has left no file next to the backup target's folder.
    assert [path.name for path in tmp_path.iterdir()] == ["target"]


def test_fetching_by_time_picks_the_right_cluster_if_two_have_the_same_revisions(
    fetch, backup_folder, histories
):
    """The first cluster has revisions 2 to 12, and a later one repeats revisions 2 to 4.

    Revision N arrived at `iso_time_of(N)` in the first, and at `iso_time_of(100 + N)` in the
    second.  A revision number alone selects the newest cluster that has it.
    """
    first, second = histories
    backup_folder.add_backup(second, 2, (2, 4))
    assert (
        fetch(f"-at={iso_time_of(3)}")
        == fetch(first.backup_name(9), "-at=3")
        == (3, first.states[3])
    )
    assert fetch(f"-at={iso_time_of(103)}") == fetch("-at=3") == (3, second.states[3])
    assert fetch("-at=11") == (11, first.states[11])
    assert fetch() == (4, second.states[4])
    # This time lies between the two clusters' logs.
    assert "cannot be restored" in error_of(fetch, f"-at={iso_time_of(50)}")


def test_change_logs_of_two_frameworks_in_one_backup_folder_are_not_mixed(
    fetch, run, backup_folder, histories
):
    """The folder has the backups of framework production (revisions 2 to 12) and of staging.

    A command must select one of them, by -framework-name or by a backup's name.
    """
    first, staging = histories[0], evolve(histories[1], framework="staging")
    backup_folder.add_backup(staging, 2, (2, 4))  # a backup at 2, and a log up to 4
    error = error_of(fetch)
    assert f"{first.backup_name(9)} (framework production, not ended, revision 12" in error
    assert f"{staging.backup_name(2)} (framework staging, not ended, revision 4" in error
    assert fetch("-framework-name=production", "-at=3") == (3, first.states[3])
    assert fetch(staging.backup_name(2), "-at=end") == (4, staging.states[4])
    # Only staging has written this key.
    assert "/orders/new" not in run("changes", "-framework-name=production")
    timelines = json.loads(run("backup", "list", "-o=json"))["timelines"]
    ends = {line["owner"]: line["windows"][-1]["last_revision"] for line in timelines}
    assert ends == {"production": 12, "staging": 4}


def test_the_change_log_of_a_deleted_backup_is_replayed_on_top_of_the_previous_backup(
    fetch, backup_folder, first
):
    """The backup at revision 9 loses its manifest, and then also its snapshot.

    Its log stays, so the backup at revision 2 and both logs still lead to revision 12.
    """
    for suffix in (".json", ".db"):
        (backup_folder.folder / (first.backup_name(9) + suffix)).unlink()
        assert fetch() == (12, first.states[12])


def test_fetch_asks_the_scheduler_for_the_framework_and_the_latest_restorable_time(
    fetch, backup_folder, histories, tmp_path
):
    """The scheduler says which of two frameworks is meant, and how long etcd has been idle.

    The stored log ends with revision 12 at `iso_time_of(20)`.  The stub scheduler reports that
    there was no further write until `iso_time_of(30)`.
    """
    first = histories[0]
    backup_folder.add_backup(evolve(histories[1], framework="staging"), 2, (2, 4))
    window = {"cluster_id": first.cluster_id, "last_revision": 12, "until": iso(unix_time_of(30))}
    log = {"windows": [window], "failure": "", "unstored_seconds": 0}
    status = {
        "cluster_name": logged.CLUSTER,
        "framework_id": first.framework,
        "cluster_id": first.cluster_id,
        "serving": False,
        "members": [],
        "backups": {"change_log": log, "target": f"file://{backup_folder.folder.parent}"},
    }
    backups = {"target": f"file://{backup_folder.folder.parent}"}
    with closing(
        Server({"/stats": LEADER, "/v1/status": status, "/v1/backups": backups})
    ) as server:
        flags = [f"-admin={server.address}"]
        assert fetch(flags=flags) == (12, first.states[12])
        assert fetch(f"-at={iso_time_of(29)}", flags=flags) == (12, first.states[12])
        assert fetch(f"-at={iso_time_of(10.7)}", flags=flags) == (10, first.states[10])
        assert f"to {iso_time_of(30)}" in error_of(fetch, f"-at={iso_time_of(31)}", flags=flags)
        # A target in the file of -config does not bypass the scheduler, but works without it.
        file = tmp_path / "s.yaml"
        file.write_text(f"backup-url: {backups['target']}/\ncluster-name: {logged.CLUSTER}")
        assert fetch(f"-at={iso_time_of(29)}", f"-config={file}", flags=flags)[0] == 12
    assert fetch(first.backup_name(2), flags=[f"-config={file}", "-admin=127.0.0.1:1"])[0] == 2


def test_a_number_is_read_as_a_revision_unless_an_at_sign_marks_it_as_a_unix_time(run, fetch):
    """The log ends at revision 12, so a Unix time without @ is a revision far beyond it."""
    seconds = int(unix_time_of(11))
    assert revisions_in(listed_changes(run, f"-since=@{seconds}")) == revisions_in(
        listed_changes(run, f"-since={iso_time_of(11)}")
    )
    for flag in (f"-since={seconds}", f"-until={seconds}", f"-since={seconds}000"):
        error = error_of(run, "changes", flag)
        assert error.endswith(f"revision 12; for the Unix time {iso(seconds)}, write @{seconds}")
    assert f"write @{seconds}" in error_of(fetch, f"-at={seconds}")
    # The next revision is a valid start, but has no changes yet.
    assert listed_changes(run, "-since=13") == []
    assert "revision 14 is beyond the change log" in error_of(run, "changes", "-since=14")


# Damage


@pytest.mark.parametrize("break_file", [damage, Path.unlink])
@pytest.mark.parametrize("moment", ["end", "12", iso_time_of(11.2)])
def test_error_for_a_bad_change_log_file_suggests_a_command_that_fetches_the_intact_part(
    fetch, backup_folder, first, tmp_path, break_file, moment
):
    """The log file with revisions 11 and 12 is damaged or missing, and each moment needs it.

    The test runs the suggested command, which must fetch revision 10 into the same file.
    """
    break_file(*backup_folder.segments(10, 12))
    error = error_of(fetch, "-at", moment)
    assert f"{first.backup_name(9)}.log/10-12-" in error
    assert ("is damaged" if break_file is damage else "is missing") in error
    assert f"revision 10, as of {iso_time_of(10.5)}" in error
    program, *words = shlex.split(error.partition("run: ")[2])
    assert program == ctl.PROGRAM
    ctl.run(words, {})
    assert revision_and_keys(tmp_path / "fetched.db") == (10, first.states[10])


@pytest.mark.parametrize("copy", [0, 1])
def test_fetch_tolerates_a_damaged_change_log_file_if_another_has_the_same_revisions(
    fetch, backup_folder, first, copy
):
    """The logs of both backups have a copy of revisions 9 and 10, and one copy is damaged.

    `segments(a, b)` lists the files with the revisions after a, up to b.
    """
    damage(backup_folder.segments(8, 10)[copy])
    # This file has no revision.  It only records the idle time after revision 12.
    damage(*backup_folder.segments(12, 12))
    assert fetch(f"-at={iso_time_of(10.2)}") == (10, first.states[10])
    assert fetch(f"-at={iso_time_of(15)}") == fetch() == (12, first.states[12])


def test_revisions_after_a_damaged_change_log_file_can_be_fetched_from_a_later_backup(
    fetch, backup_folder, first
):
    """The file with revisions 3 to 5 is damaged, so the backup at 2 cannot reach revision 7.

    The snapshot at revision 9 still has revision 7 in its history.
    """
    damage(*backup_folder.segments(2, 5))
    assert "is damaged" in error_of(fetch, "-at=7")
    assert fetch(first.backup_name(9), "-at=7") == (7, first.states[7])


def test_backup_verify_checks_only_the_change_log_that_follows_the_chosen_backup(
    run, backup_folder, first
):
    """The backups are at revisions 2 and 9, and `verify` takes the newest by default.

    The damaged file has revisions 6 to 8, so only the backup at revision 2 needs it.
    """
    assert "undamaged up to revision 12" in run("backup", "verify")
    tools = ("-restore", f"-etcd-bin={binary(logged.VERSION)}")
    assert "revision 7 can be restored" in run("backup", "verify", "-at=7", *tools)
    damage(*backup_folder.segments(5, 8))
    assert "undamaged up to revision 12" in run("backup", "verify")
    assert ".log/5-8-" in error_of(run, "backup", "verify", first.backup_name(2))
    assert ".log/5-8-" in error_of(run, "backup", "verify", "-at=7")


def test_backup_verify_fails_if_the_replayed_data_does_not_match_the_members_hash(
    run, backup_folder
):
    for log in backup_folder.folder.glob("*.log"):
        # The name of this empty file says that the members had the hash 1234 at revision 11.
        (log / "11-0-1234.hash").touch()
    verify = ("backup", "verify", "-restore", f"-etcd-bin={binary(logged.VERSION)}")
    assert "a majority reported 1234" in error_of(run, *verify)
    assert "a majority reported 1234" in error_of(run, *verify, "-at=end")


def test_backup_list_shows_the_restorable_time_and_revision_ranges(run, backup_folder, capsys):
    """The backups are at revisions 2 and 9, and the log ends at revision 12.

    Without the file of revisions 6 to 8, the log covers two separate ranges.
    """
    backup_folder.segments(5, 8)[0].unlink()
    windows = json.loads(run("backup", "list", "-o=json"))["windows"]
    assert [(window["first_revision"], window["last_revision"]) for window in windows] == [
        (2, 5),
        (9, 12),
    ]
    ctl.run(["backup", "list", *backup_folder.flags], {})
    assert (
        f"restorable: {iso_time_of(9)} to {iso_time_of(20)} (revisions 9 to 12)"
        in capsys.readouterr().err
    )


# Restoring selected keys


def test_keys_are_restored_to_their_values_at_a_point_in_time(run, backup_folder, first, tmp_path):
    """Four restores in a row write into one etcd, each from another kind of source.

    -delete-newer removes what the previous restore left, so /orders/ must equal its state at
    `revision`.  /config is outside the prefix.
    """
    with etcd_cluster(logged.VERSION, 1, tmp_path / "etcd") as cluster:
        url = cluster.members[0].client_url
        status = {
            **LEADER,
            "cluster_name": logged.CLUSTER,
            "framework_id": first.framework,
            "cluster_id": first.cluster_id,
            "backups": None,
            "members": [{"client_url": url, "serving": True}],
        }
        with closing(Server({"/stats": LEADER, "/v1/status": status})) as leader:
            words = ("restore", "-prefix=/orders/", "-delete-newer", f"-admin={leader.address}")
            assert "add -without-backup" in error_of(run, *words)
            words += ("-without-backup",)
            file = f"file://{backup_folder.folder}/{first.backup_name(9)}.db"
            plain = tmp_path / "plain.db"
            plain.write_bytes(first.snapshots[9])
            # A named backup without -at gives its snapshot, and the latest one is at revision 9.
            for revision, *source_flags in [
                (4, f"-at={iso_time_of(4)}"),
                (9, "latest"),
                (6, file, f"-at={iso_time_of(6)}"),
                (3, f"file://{plain}", "-at=3"),
            ]:
                output = run(*words, *source_flags)
                restored = {k.encode(): v.encode() for k, v in keys(url, "/").items()}
                assert restored == {
                    k: v for k, v in first.states[revision].items() if k != b"/config"
                }
                assert f"revision {revision}" in output
                assert ("without -at" in output) == (source_flags == ["latest"])
            # A plain snapshot file has no change log, so it knows no times.
            assert "specify a revision" in error_of(run, *words, f"file://{plain}", "-at=-1m")


def test_the_lost_writes_command_omits_writes_recovered_from_the_change_log(run, first, tmp_path):
    """The former member stopped at revision 2, and the cluster was restored at revision 3."""
    (tmp_path / "former.db").write_bytes(first.snapshots[2])
    leftover = {"member": "etcd-1", "revision": 2, "base_revision": 3, "backup": ""}
    with etcd_cluster(logged.VERSION, 1, tmp_path / "etcd") as cluster:
        url = cluster.members[0].client_url
        for key, value in first.states[3].items():
            put(url, key.decode(), value.decode())
        members = [{"client_url": url, "serving": True}]
        status = {
            **LEADER,
            "cluster_name": logged.CLUSTER,
            "framework_id": first.framework,
            "cluster_id": first.cluster_id,
            "backups": None,
            "members": members,
            "leftovers": [leftover],
        }
        with closing(Server({"/stats": LEADER, "/v1/status": status})) as leader:
            flags = [f"-admin={leader.address}", f"-snapshot={tmp_path}/former.db"]
            assert json.loads(run("lost-writes", "etcd-1", "-o=json", flags=flags))["writes"] == []


# The scheduler's choice of a restore point


@pytest.fixture
def port(backup_folder):
    with scheduler(lambda: DirectoryTarget(backup_folder.folder)) as restore_port:
        yield restore_port


def test_a_restore_can_fall_back_to_the_last_revision_before_a_damaged_change_log_file(
    port, backup_folder
):
    """`port` is the scheduler's adapter that checks backups, and the log ends at revision 12.

    The file with revisions 11 and 12 is first damaged, then missing.  Each time the check names the
    file, and a second check that skips it succeeds at revision 10.
    """
    assert port.assert_restorable().revision == 12
    damage(*backup_folder.segments(10, 12))
    refused = port.check_backup()
    assert (".log/10-12-" in refused.name, refused.sound_until) == (True, 10)
    assert port.assert_restorable(None, refused.name).revision == 10
    backup_folder.segments(10, 12)[0].unlink()
    assert port.assert_restorable(None, port.check_backup().name).revision == 10


def test_if_the_newest_backup_is_damaged_an_older_one_plus_the_log_restores_all_writes(
    port, backup_folder, first
):
    """The backups are at revisions 2 and 9, and the log ends at revision 12.

    The first check names the damaged backup, and the second check skips that one.
    """
    damage(backup_folder.folder / f"{first.backup_name(9)}.db")
    point = port.assert_restorable(None, port.check_backup().name)
    assert (point.name, point.revision) == (first.backup_name(2), 12)


def test_a_restore_without_the_change_log_chooses_the_newest_snapshot(port, first):
    """The backups are at revisions 2 and 9.  With the log, the restore would reach 12."""
    command = CheckBackup(source=Source(), origin="", refused=(), seconds=LIMIT, with_log=False)
    point = port.execute(command).point
    assert (point.name, point.revision, point.moment) == (first.backup_name(9), 9, None)


# changes


def listed_changes(run, *words, **flags):
    return [json.loads(line) for line in run("changes", "-o=json", *words, **flags).splitlines()]


def revisions_in(items):
    """Return the revision of each change, and the type of each marker such as "gap"."""
    return [item.get("revision") if "key" in item else item["type"] for item in items]


def bytes_of(change, name):
    encoded = change.get(f"{name}_base64")
    return base64.b64decode(encoded) if encoded else change[name].encode()


def test_replaying_the_listed_changes_reproduces_every_revision(run, first):
    """`first.states` has the keys of a real etcd at each revision up to 12.

    One revision can have several changes, so the test compares after the last change of each.
    """
    start, *changes = listed_changes(run, "-values")
    state = dict(first.states[start["revision"]])
    for change, following in zip(changes, [*changes[1:], {}], strict=True):
        if change["type"] == "put":
            state[bytes_of(change, "key")] = bytes_of(change, "value")
        else:
            del state[bytes_of(change, "key")]
        assert change["time"] == iso_time_of(change["revision"])
        if following.get("revision") != change["revision"]:
            assert state == first.states[change["revision"]]
    assert state == first.states[12]


def test_the_changes_command_filters_by_key_prefix_revision_time_and_limit(run):
    """The log starts at revision 2, and its times are in 2023.

    Revisions 9 and 12 write /config.  Revisions 3 to 8 and 10 write keys below /orders/, and
    revision 11 deletes them all, with one change for each key.
    """
    assert revisions_in(listed_changes(run, "-prefix=/config")) == ["start", 9, 12]
    assert revisions_in(listed_changes(run, "-key=/config")) == ["start", 9, 12]
    assert revisions_in(listed_changes(run, "-key=/conf")) == ["start"]
    with pytest.raises(BadUsage, match="cannot be used with -prefix"):
        run("changes", "-key=/config", "-prefix=/")
    assert revisions_in(listed_changes(run, "-prefix=/orders/", "-since=8", "-until=10")) == [8, 10]
    assert revisions_in(
        listed_changes(run, f"-since={iso_time_of(5)}", f"-until={iso_time_of(6.1)}")
    ) == [5, 6]
    assert revisions_in(listed_changes(run, "-since=10", "-limit=3")) == [10, 11, 11]
    assert listed_changes(run, "-since=1h") == listed_changes(run, "-since=end") == []
    with pytest.raises(BadUsage, match="before -since"):
        run("changes", "-since=1h", "-until=2h")


def test_values_are_shown_only_on_request_and_are_escaped(run):
    """The log has values such as "secret-3", and a key and a value with control characters."""
    assert "secret" not in run("changes") + run("changes", "-o=json") + run("changes", "-o=yaml")
    output = run("changes", "-values")
    assert "/orders/3 = secret-3" in output
    assert r"/orders/\xff\x1b[2J = \x00\xfe\n" in output
    assert output.replace("\n", "").isprintable()


def test_the_changes_command_marks_missing_revisions_and_the_start_of_a_new_cluster(
    run, backup_folder, histories
):
    """The first cluster has revisions 2 to 12, and a second cluster repeats 2 to 4."""
    backup_folder.add_backup(histories[1], 2, (2, 4))
    backup_folder.segments(2, 5)[0].unlink()  # revisions 3 to 5
    damage(*backup_folder.segments(10, 12))  # revisions 11 and 12
    damage(backup_folder.segments(8, 10)[0])  # no gap, because there is a second copy
    items = listed_changes(run)
    assert revisions_in(items) == ["start", "gap", 6, 7, 8, 9, 10, "gap", "new_cluster", 3, 4]
    missing, damaged = (item for item in items if item["type"] == "gap")
    assert (missing["first_revision"], missing["last_revision"], missing["damage"]) == (3, 5, "")
    assert (damaged["first_revision"], damaged["last_revision"]) == (11, 12)
    assert ".log/10-12-" in damaged["damage"]
    assert revisions_in(
        listed_changes(run, f"-since={iso_time_of(6)}", f"-until={iso_time_of(10)}")
    ) == [6, 7, 8, 9, 10]
    assert "lacks revisions 11 to 12" in run("changes", f"-since={iso_time_of(11)}")


@pytest.mark.parametrize("last", [4, 11])
def test_the_changes_command_suggests_a_restore_to_just_before_the_last_listed_change(
    run, fetch, backup_folder, histories, last
):
    """The test fetches the restore point that the hint names, to see which data it selects.

    A second cluster repeats revisions 2 to 4, so a revision number alone could select the wrong
    one.
    """
    first, second = histories
    backup_folder.add_backup(second, 2, (2, 4))
    output = run("changes", "-prefix=/orders/", f"-until={iso_time_of(last)}")
    *_, hint = output.partition("etcd-mesos-ctl restore ")
    words = [word for word in shlex.split(hint) if word not in ("-prefix=/orders/", "-dry-run")]
    assert fetch(*words) == (last - 1, first.states[last - 1])


@pytest.mark.parametrize(
    ("flag", "scope"),
    [
        ("-until=9", "-key=/config"),
        ("-until=11", "-prefix=/orders/"),
        ("-key=/orders/3", "-key=/orders/3"),
    ],
)
def test_the_suggested_restore_covers_only_the_keys_of_the_last_listed_change(run, flag, scope):
    """Revision 9 writes /config, and revision 11 deletes all keys below /orders/."""
    assert f" {scope} -dry-run" in run("changes", flag)


def test_reading_an_encrypted_change_log_needs_the_private_key(run, fetch, first, tmp_path):
    key = Key.new()
    encrypted = BackupFolder(tmp_path / "secret", [key.public])
    encrypted.add_first_cluster(first)
    assert "needs a private key" in error_of(run, "changes", flags=encrypted.flags)
    flags = (*encrypted.flags, f"-backup-private-key-file={key.saved(tmp_path / 'key')}")
    assert listed_changes(run, flags=flags) == listed_changes(run)
    assert fetch(f"-at={iso_time_of(7)}", flags=flags) == (7, first.states[7])


def test_the_changes_command_exits_cleanly_if_its_output_pipe_is_closed(backup_folder):
    reading, writing = os.pipe()
    os.close(reading)
    command = [Path(sys.executable).parent / ctl.PROGRAM, "changes", *backup_folder.flags]
    with open(writing, "wb") as pipe:
        process = subprocess.run(command, stdout=pipe, stderr=subprocess.PIPE, timeout=LIMIT)
    assert (process.returncode, process.stderr) == (0, b"")


@pytest.mark.parametrize(
    ("intervals", "closed", "name", "overdue"),
    [
        (1.9, False, "", False),
        (2.1, False, "", True),
        (2.1, True, "", False),
        (2.1, False, 2, False),
    ],
)
def test_verify_fails_if_the_newest_backup_is_overdue(
    tmp_path, first, capsys, intervals, closed, name, overdue
):
    """The backup is `intervals` times as old as the backup interval that it has stored."""
    folder, age = BackupFolder(tmp_path / "other"), time.time() - unix_time_of(2)
    folder.add_backup(first, 2, settings={"config": {"backup_interval": age / intervals}})
    times = {"since": unix_time_of(2), "until": unix_time_of(6)}
    folder.add_segment(first, 2, Extent(after=2, last=5, closed=closed, **times))
    named = [first.backup_name(name)] if name else []
    with pytest.raises(BackupOverdue) if overdue else nullcontext():
        ctl.run(["backup", "verify", *named, "-o=json", *folder.flags], {})
    result = json.loads(capsys.readouterr().out)
    assert (result["taken_at"], result["overdue"]) == (iso(unix_time_of(2)), overdue)
