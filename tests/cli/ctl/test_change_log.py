"""The commands that read the change log at the target: fetch and verify with -at, list, changes."""

from __future__ import annotations

import base64
import json
import os
import shlex
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.backups.source import Source
from etcdmesos.cli import ctl
from etcdmesos.cluster.state.commands import CheckBackup
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.units import iso
from tests.adapters.locator.servers import Server
from tests.adapters.restore.restore_harness import scheduler
from tests.cli.ctl import logged
from tests.cli.ctl.logged import BackupFolder, at, damage, keys_in, when
from tests.end_to_end.json_api import keys, put
from tests.support.age_keys import Key
from tests.support.real_etcd import binary, etcd_cluster
from tests.support.waiting import LIMIT

pytestmark = pytest.mark.real
LEADER = {"role": "leader", "why": ""}


@pytest.fixture(scope="module")
def histories(tmp_path_factory):
    return logged.record(tmp_path_factory.mktemp("etcds"))


@pytest.fixture
def first(histories):
    return histories[0]


@pytest.fixture
def stored(tmp_path, first):
    made = BackupFolder(tmp_path / "target")
    made.add_first(first)
    return made


@pytest.fixture
def run(capsys, stored):
    """Return a function that runs a command against the target and returns its output."""

    def ran(*words, flags=stored.flags):
        capsys.readouterr()
        ctl.run([*words, *flags], {})
        return capsys.readouterr().out

    return ran


@pytest.fixture
def fetch(run, tmp_path):
    """Return a function that runs `backup fetch` and returns the snapshot's revision and keys."""

    def fetched(*words, **flags):
        file = tmp_path / "fetched.db"
        file.unlink(missing_ok=True)
        said = run("backup", "fetch", f"-to={file}", *words, **flags)
        revision, found = keys_in(file)
        assert f"at revision {revision} in {file}" in said
        return revision, found

    return fetched


def refusal(command, *words, **flags):
    with pytest.raises(EtcdMesosError) as raised:
        command(*words, **flags)
    assert not isinstance(raised.value, BadUsage)
    return str(raised.value)


# Moments


def test_fetch_returns_the_keys_as_of_any_revision_or_time(fetch, first):
    for revision in range(2, 13):
        wanted = revision, first.states[revision]
        assert fetch(f"-at={revision}") == wanted
        assert (
            fetch("-at", when(revision + 0.5)) == fetch(f"-at={when(revision + 0.999)}") == wanted
        )
    assert fetch(f"-at={when(7)}")[0] == 7
    assert fetch(f"-at={when(20)}")[0] == 12


def test_fetching_latest_replays_the_change_log_but_fetching_a_named_backup_does_not(fetch, first):
    assert fetch() == fetch("latest") == fetch("-at=end") == (12, first.states[12])
    assert fetch(first.name(2)) == (2, first.states[2])
    assert fetch(first.name(2), "-at=end") == (12, first.states[12])
    assert fetch(first.name(9), f"-at={when(4)}") == (4, first.states[4])


def test_fetching_by_time_prints_the_time_in_utc_and_the_matching_revision(run, tmp_path, first):
    said = run("backup", "fetch", f"-to={tmp_path}/a", "-at=2023-11-14 23:14:35+01:00")
    assert f"is {when(7.5)} (UTC)" in said
    assert f"revision 7 as of {when(7.5)}, from backup {first.name(2)}" in said


@pytest.mark.parametrize("moment", [when(1), when(20.1), "13", "-1s"])
def test_fetch_refuses_a_time_outside_the_change_log_and_shows_the_restorable_range(
    fetch, tmp_path, moment
):
    assert f"{when(2.5)} to {when(20)} (revisions 2 to 12)" in refusal(fetch, "-at", moment)
    assert [one.name for one in tmp_path.iterdir()] == ["target"]


def test_fetching_by_time_picks_the_right_cluster_if_two_have_the_same_revisions(
    fetch, stored, histories
):
    first, second = histories
    stored.add(second, 2, (2, 4))
    assert fetch(f"-at={when(3)}") == fetch(first.name(9), "-at=3") == (3, first.states[3])
    assert fetch(f"-at={when(103)}") == fetch("-at=3") == (3, second.states[3])
    assert fetch("-at=11") == (11, first.states[11])
    assert fetch() == (4, second.states[4])
    assert "cannot be restored" in refusal(fetch, f"-at={when(50)}")


def test_change_logs_of_two_frameworks_in_one_backup_folder_are_not_mixed(
    fetch, run, stored, histories
):
    first, staging = histories[0], evolve(histories[1], framework="staging")
    stored.add(staging, 2, (2, 4))
    error = refusal(fetch)
    assert f"{first.name(9)} (framework production, not ended, revision 12" in error
    assert f"{staging.name(2)} (framework staging, not ended, revision 4" in error
    assert fetch("-framework-name=production", "-at=3") == (3, first.states[3])
    assert fetch(staging.name(2), "-at=end") == (4, staging.states[4])
    assert "/orders/new" not in run("changes", "-framework-name=production")
    timelines = json.loads(run("backup", "list", "-o=json"))["timelines"]
    ends = {line["owner"]: line["windows"][-1]["last_revision"] for line in timelines}
    assert ends == {"production": 12, "staging": 4}


def test_the_change_log_of_a_deleted_backup_is_replayed_on_top_of_the_previous_backup(
    fetch, stored, first
):
    for suffix in (".json", ".db"):
        (stored.folder / (first.name(9) + suffix)).unlink()
        assert fetch() == (12, first.states[12])


def test_fetch_asks_the_scheduler_for_the_framework_and_the_latest_restorable_time(
    fetch, stored, histories, tmp_path
):
    first = histories[0]
    stored.add(evolve(histories[1], framework="staging"), 2, (2, 4))
    window = {"cluster_id": first.cluster_id, "last_revision": 12, "until": iso(at(30))}
    log = {"windows": [window], "failure": "", "unstored_seconds": 0}
    status = {
        "cluster_name": logged.CLUSTER,
        "framework_id": first.framework,
        "cluster_id": first.cluster_id,
        "serving": False,
        "members": [],
        "backups": {"change_log": log, "target": f"file://{stored.folder.parent}"},
    }
    backups = {"target": f"file://{stored.folder.parent}"}
    with closing(Server({"/stats": LEADER, "/v1/status": status, "/v1/backups": backups})) as one:
        flags = [f"-admin={one.address}"]
        assert fetch(flags=flags) == (12, first.states[12])
        assert fetch(f"-at={when(29)}", flags=flags) == (12, first.states[12])
        assert fetch(f"-at={when(10.7)}", flags=flags) == (10, first.states[10])
        assert f"to {when(30)}" in refusal(fetch, f"-at={when(31)}", flags=flags)
        # A target in the file of -config does not bypass the scheduler, but works without it.
        file = tmp_path / "s.yaml"
        file.write_text(f"backup-url: {backups['target']}/\ncluster-name: {logged.CLUSTER}")
        assert fetch(f"-at={when(29)}", f"-config={file}", flags=flags)[0] == 12
    assert fetch(first.name(2), flags=[f"-config={file}", "-admin=127.0.0.1:1"])[0] == 2


def test_a_number_is_read_as_a_revision_unless_an_at_sign_marks_it_as_a_unix_time(run, fetch):
    seconds = int(at(11))
    assert numbers(listed(run, f"-since=@{seconds}")) == numbers(listed(run, f"-since={when(11)}"))
    for flag in (f"-since={seconds}", f"-until={seconds}", f"-since={seconds}000"):
        error = refusal(run, "changes", flag)
        assert error.endswith(f"revision 12; for the Unix time {iso(seconds)}, write @{seconds}")
    assert f"write @{seconds}" in refusal(fetch, f"-at={seconds}")
    assert listed(run, "-since=13") == []
    assert "revision 14 is beyond the change log" in refusal(run, "changes", "-since=14")


# Damage


@pytest.mark.parametrize("spoil", [damage, Path.unlink])
@pytest.mark.parametrize("moment", ["end", "12", when(11.2)])
def test_error_for_a_bad_change_log_file_suggests_a_command_that_fetches_the_intact_part(
    fetch, stored, first, tmp_path, spoil, moment
):
    spoil(*stored.segments(10, 12))
    said = refusal(fetch, "-at", moment)
    assert f"{first.name(9)}.log/10-12-" in said
    assert ("is damaged" if spoil is damage else "is missing") in said
    assert f"revision 10, as of {when(10.5)}" in said
    program, *words = shlex.split(said.partition("run: ")[2])
    assert program == ctl.PROGRAM
    ctl.run(words, {})
    assert keys_in(tmp_path / "fetched.db") == (10, first.states[10])


@pytest.mark.parametrize("copy", [0, 1])
def test_fetch_tolerates_a_damaged_change_log_file_if_another_has_the_same_revisions(
    fetch, stored, first, copy
):
    damage(stored.segments(8, 10)[copy])
    damage(*stored.segments(12, 12))
    assert fetch(f"-at={when(10.2)}") == (10, first.states[10])
    assert fetch(f"-at={when(15)}") == fetch() == (12, first.states[12])


def test_revisions_after_a_damaged_change_log_file_can_be_fetched_from_a_later_backup(
    fetch, stored, first
):
    damage(*stored.segments(2, 5))
    assert "is damaged" in refusal(fetch, "-at=7")
    assert fetch(first.name(9), "-at=7") == (7, first.states[7])


def test_backup_verify_checks_only_the_change_log_that_follows_the_chosen_backup(
    run, stored, first
):
    assert "undamaged up to revision 12" in run("backup", "verify")
    tools = ("-restore", f"-etcd-bin={binary(logged.VERSION)}")
    assert "revision 7 can be restored" in run("backup", "verify", "-at=7", *tools)
    damage(*stored.segments(5, 8))
    assert "undamaged up to revision 12" in run("backup", "verify")
    assert ".log/5-8-" in refusal(run, "backup", "verify", first.name(2))
    assert ".log/5-8-" in refusal(run, "backup", "verify", "-at=7")


def test_backup_verify_fails_if_the_replayed_data_does_not_match_the_members_hash(run, stored):
    for log in stored.folder.glob("*.log"):
        (log / "11-0-1234.hash").touch()
    verify = ("backup", "verify", "-restore", f"-etcd-bin={binary(logged.VERSION)}")
    assert "a majority reported 1234" in refusal(run, *verify)
    assert "a majority reported 1234" in refusal(run, *verify, "-at=end")


def test_backup_list_shows_the_restorable_time_and_revision_ranges(run, stored, capsys):
    stored.segments(5, 8)[0].unlink()
    windows = json.loads(run("backup", "list", "-o=json"))["windows"]
    assert [(one["first_revision"], one["last_revision"]) for one in windows] == [(2, 5), (9, 12)]
    ctl.run(["backup", "list", *stored.flags], {})
    assert f"restorable: {when(9)} to {when(20)} (revisions 9 to 12)" in capsys.readouterr().err


# Restoring selected keys


def test_keys_are_restored_to_their_values_at_a_point_in_time(run, stored, first, tmp_path):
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
            file = f"file://{stored.folder}/{first.name(9)}.db"
            plain = tmp_path / "plain.db"
            plain.write_bytes(first.snapshots[9])
            for revision, *given in [
                (4, f"-at={when(4)}"),
                (9, "latest"),
                (6, file, f"-at={when(6)}"),
                (3, f"file://{plain}", "-at=3"),
            ]:
                said = run(*words, *given)
                found = {k.encode(): v.encode() for k, v in keys(url, "/").items()}
                assert found == {k: v for k, v in first.states[revision].items() if k != b"/config"}
                assert f"revision {revision}" in said
                assert ("without -at" in said) == (given == ["latest"])
            assert "specify a revision" in refusal(run, *words, f"file://{plain}", "-at=-1m")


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
def port(stored):
    with scheduler(lambda: DirectoryTarget(stored.folder)) as made:
        yield made


def test_a_restore_can_fall_back_to_the_last_revision_before_a_damaged_change_log_file(
    port, stored
):
    assert port.sound().revision == 12
    damage(*stored.segments(10, 12))
    refused = port.checks()
    assert (".log/10-12-" in refused.name, refused.sound_until) == (True, 10)
    assert port.sound(None, refused.name).revision == 10
    stored.segments(10, 12)[0].unlink()
    assert port.sound(None, port.checks().name).revision == 10


def test_if_the_newest_backup_is_damaged_an_older_one_plus_the_log_restores_all_writes(
    port, stored, first
):
    damage(stored.folder / f"{first.name(9)}.db")
    point = port.sound(None, port.checks().name)
    assert (point.name, point.revision) == (first.name(2), 12)


def test_a_restore_without_the_change_log_chooses_the_newest_snapshot(port, first):
    asked = CheckBackup(source=Source(), origin="", refused=(), seconds=LIMIT, with_log=False)
    point = port.asks(asked).point
    assert (point.name, point.revision, point.moment) == (first.name(9), 9, None)


@pytest.mark.parametrize("more", [(), ("-dry-run",)])
def test_a_point_in_time_restore_is_refused_if_the_scheduler_is_too_old(run, more):
    restore = {"name": "restore", "parameters": {"properties": {"source": {}, "older": {}}}}
    with closing(Server({"/stats": LEADER, "/v1/operations": {"operations": [restore]}})) as old:
        said = refusal(run, "restore", "-at=5", *more, flags=[f"-admin={old.address}"])
    assert "too old for -at" in said


# changes


def listed(run, *words, **flags):
    return [json.loads(line) for line in run("changes", "-o=json", *words, **flags).splitlines()]


def numbers(items):
    return [one.get("revision") if "key" in one else one["type"] for one in items]


def raw(change, name):
    coded = change.get(f"{name}_base64")
    return base64.b64decode(coded) if coded else change[name].encode()


def test_replaying_the_listed_changes_reproduces_every_revision(run, first):
    start, *changes = listed(run, "-values")
    state = dict(first.states[start["revision"]])
    for one, following in zip(changes, [*changes[1:], {}], strict=True):
        if one["type"] == "put":
            state[raw(one, "key")] = raw(one, "value")
        else:
            del state[raw(one, "key")]
        assert one["time"] == when(one["revision"])
        if following.get("revision") != one["revision"]:
            assert state == first.states[one["revision"]]
    assert state == first.states[12]


def test_the_changes_command_filters_by_key_prefix_revision_time_and_limit(run):
    assert numbers(listed(run, "-prefix=/config")) == ["start", 9, 12]
    assert numbers(listed(run, "-prefix=/orders/", "-since=8", "-until=10")) == [8, 10]
    assert numbers(listed(run, f"-since={when(5)}", f"-until={when(6.1)}")) == [5, 6]
    assert numbers(listed(run, "-since=10", "-limit=3")) == [10, 11, 11]
    assert listed(run, "-since=1h") == listed(run, "-since=end") == []
    with pytest.raises(BadUsage, match="before -since"):
        run("changes", "-since=1h", "-until=2h")


def test_values_are_shown_only_on_request_and_are_escaped(run):
    assert "secret" not in run("changes") + run("changes", "-o=json") + run("changes", "-o=yaml")
    said = run("changes", "-values")
    assert "/orders/3 = secret-3" in said
    assert r"/orders/\xff\x1b[2J = \x00\xfe\n" in said
    assert said.replace("\n", "").isprintable()


def test_the_changes_command_marks_missing_revisions_and_the_start_of_a_new_cluster(
    run, stored, histories
):
    stored.add(histories[1], 2, (2, 4))
    stored.segments(2, 5)[0].unlink()
    damage(*stored.segments(10, 12))
    damage(stored.segments(8, 10)[0])
    items = listed(run)
    assert numbers(items) == ["start", "gap", 6, 7, 8, 9, 10, "gap", "new_cluster", 3, 4]
    missing, damaged = (one for one in items if one["type"] == "gap")
    assert (missing["first_revision"], missing["last_revision"], missing["damage"]) == (3, 5, "")
    assert (damaged["first_revision"], damaged["last_revision"]) == (11, 12)
    assert ".log/10-12-" in damaged["damage"]
    assert numbers(listed(run, f"-since={when(6)}", f"-until={when(10)}")) == [6, 7, 8, 9, 10]
    assert "lacks revisions 11 to 12" in run("changes", f"-since={when(11)}")


@pytest.mark.parametrize("last", [4, 11])
def test_the_changes_command_suggests_a_restore_to_just_before_the_last_listed_change(
    run, fetch, stored, histories, last
):
    first, second = histories
    stored.add(second, 2, (2, 4))
    said = run("changes", "-prefix=/orders/", f"-until={when(last)}")
    *_, hint = said.partition("etcd-mesos-ctl restore ")
    words = [word for word in shlex.split(hint) if word not in ("-prefix=/orders/", "-dry-run")]
    assert fetch(*words) == (last - 1, first.states[last - 1])


def test_reading_an_encrypted_change_log_needs_the_private_key(run, fetch, first, tmp_path):
    key = Key.new()
    secret = BackupFolder(tmp_path / "secret", [key.public])
    secret.add_first(first)
    assert "needs a private key" in refusal(run, "changes", flags=secret.flags)
    flags = (*secret.flags, f"-backup-private-key-file={key.saved(tmp_path / 'key')}")
    assert listed(run, flags=flags) == listed(run)
    assert fetch(f"-at={when(7)}", flags=flags) == (7, first.states[7])


def test_the_changes_command_exits_cleanly_if_its_output_pipe_is_closed(stored):
    reading, writing = os.pipe()
    os.close(reading)
    command = [Path(sys.executable).parent / ctl.PROGRAM, "changes", *stored.flags]
    with open(writing, "wb") as pipe:
        done = subprocess.run(command, stdout=pipe, stderr=subprocess.PIPE, timeout=LIMIT)
    assert (done.returncode, done.stderr) == (0, b"")
