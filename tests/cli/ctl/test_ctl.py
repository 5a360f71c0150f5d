"""etcd-mesos-ctl against the admin interface of a real core."""

from __future__ import annotations

import re
import socket
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdmesos.cli import ctl
from etcdmesos.cli.ctl.status import MEMBER_COLUMNS
from etcdmesos.cli.table import table
from etcdmesos.client import connection as admin_connection
from etcdmesos.client.connection import Connection, Message, addresses
from etcdmesos.client.errors import NoAnswer, Refused
from etcdmesos.cluster.state.events import Disconnected
from etcdmesos.errors import BadUsage
from tests.adapters.etcd.peers import peer
from tests.support.admin_stand import HOLDER, TOKEN, Scheduler, scheduler
from tests.support.tls_front import tls_front
from tests.support.waiting import until

NOBODY = "127.0.0.1:1"


@pytest.fixture(scope="module")
def leader() -> Iterator[Scheduler]:
    with scheduler() as running:
        yield running


@pytest.fixture(scope="module")
def standby() -> Iterator[Scheduler]:
    with scheduler(standby=True) as running:
        yield running


def test_status_says_what_it_awaits(leader: Scheduler, capsys: pytest.CaptureFixture[str]) -> None:
    ctl.run([f"-admin={leader.address}", "status"], {})
    said = capsys.readouterr().out.splitlines()
    assert said[0].startswith("c: unknown.  Cannot test writes: ")
    assert said[1].startswith("Now: waiting for the Mesos master")


def test_clusters_of_a_mesos_that_nobody_knows_yet(leader: Scheduler) -> None:
    """The scheduler that is asked follows no master at the moment."""
    with pytest.raises(BadUsage, match="not connected to Mesos: set -master"):
        ctl.run([f"-admin={leader.address}", "clusters"], {})


def test_the_holder_is_found_among_several(
    leader: Scheduler, standby: Scheduler, capsys: pytest.CaptureFixture[str]
) -> None:
    """Whichever of them is down, or stands by."""
    admin = ",".join([NOBODY, standby.address, leader.address])
    ctl.run(["status"], {"ETCD_MESOS_ADMIN": admin})
    assert "only shows the stored state" not in capsys.readouterr().out


def test_a_standby_alone_is_named_as_one(
    standby: Scheduler, capsys: pytest.CaptureFixture[str]
) -> None:
    """What it shows is from the record, and it says who holds the cluster."""
    ctl.run(["status", "-admin", standby.address], {})
    said = capsys.readouterr().out
    assert HOLDER in said
    assert "only shows the stored state" in said
    with pytest.raises(Refused, match=re.escape(HOLDER)):
        ctl.run(["-admin", standby.address, "forget", "c"], {"ETCD_MESOS_TOKEN": TOKEN})


def test_a_standby_leads_to_the_leader(
    leader: Scheduler, capsys: pytest.CaptureFixture[str]
) -> None:
    """For changes, too: who knows one scheduler's port need not find out which one acts."""
    with scheduler(standby=True, holder=f"n, process 7, admin {leader.address}") as other:
        ctl.run(["status", "-admin", other.address], {})
        assert "only shows the stored state" not in capsys.readouterr().out
        with pytest.raises(Refused, match="Mesos has not removed framework"):
            ctl.run(["-admin", other.address, "forget", "c"], {"ETCD_MESOS_TOKEN": TOKEN})


def test_addresses_are_taken_as_they_are_shown(
    leader: Scheduler, capsys: pytest.CaptureFixture[str]
) -> None:
    """The dashboard's is a link."""
    ctl.run([f"-admin=HTTP://{leader.address}/", "status"], {})
    assert capsys.readouterr().out.startswith("c: ")
    assert addresses("[::1]:1, https://[::1]:2/") == "[::1]:1,https://[::1]:2"


def test_who_forgets_about_tls_is_told(
    leader: Scheduler, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """On either side: the first error alone would say that a connection was cut."""
    with tls_front(leader.address, tmp_path, anybody=True) as front:
        ctl.run([f"-admin={front.address}", f"-admin-ca-file={front.ca_file}", "status"], {})
        assert capsys.readouterr().out.startswith("c: ")
        for address in (front.address, f"https://{front.address}"):
            with pytest.raises(NoAnswer, match="-admin-ca-file=FILE"):
                ctl.run([f"-admin={address}", "status"], {})
        with pytest.raises(NoAnswer, match="omit -admin-ca-file"):
            ctl.run([f"-admin={leader.address}", f"-admin-ca-file={front.ca_file}", "status"], {})


def test_help_comes_before_or_behind_a_command(capsys: pytest.CaptureFixture[str]) -> None:
    """As other programs have it."""
    told = []
    for arguments in (["help", "resize"], ["resize", "-help"]):
        with pytest.raises(SystemExit):
            ctl.run(arguments, {})
        told.append(capsys.readouterr().out)
    assert told[0] == told[1]
    assert told[0].startswith("usage: etcd-mesos-ctl resize")


def test_events_are_lines_in_their_order(
    leader: Scheduler, capsys: pytest.CaptureFixture[str]
) -> None:
    """A mark stands where somebody should look."""
    leader.runtime.post(Disconnected(reason="the master went silent"))

    def told() -> list[str]:
        ctl.run([f"-admin={leader.address}", "events"], {})
        return capsys.readouterr().out.splitlines()

    until(
        lambda: any(
            "! master       disconnected: the master went silent" in line for line in told()
        ),
        "the event is told",
    )
    times = [line.split()[0] for line in told()]
    assert times == sorted(times)


def test_who_follows_events_hears_the_next_scheduler_too() -> None:
    """That the first one ended is said; what both know of is told once."""

    def told(messages: Iterator[Message], text: str) -> list[Message]:
        passed = []
        for message in messages:
            passed.append(message)
            if message.kind == "event" and text in message.body["text"]:
                return passed
        raise AssertionError

    with scheduler() as second:
        second.runtime.post(Disconnected(reason="long ago"))
        until(lambda: "long ago" in second.asked("GET", "/events")[1], "it is told")
        with scheduler() as first:
            messages = Connection(f"{first.address},{second.address}").follow("event")
            first.runtime.post(Disconnected(reason="the first goes"))
            told(messages, "the first goes")
        second.runtime.post(Disconnected(reason="the second goes on"))
        passed = told(messages, "the second goes on")
    assert "cut" in [message.kind for message in passed]
    assert "long ago" not in str(passed)


def test_members_are_a_table(leader: Scheduler, capsys: pytest.CaptureFixture[str]) -> None:
    """With nobody in it there are its heads."""
    ctl.run([f"-admin={leader.address}", "members"], {})
    assert capsys.readouterr().out.split() == list(MEMBER_COLUMNS)


def test_a_table_is_aligned() -> None:
    """Each column as wide as its widest cell; what is empty is a dash."""
    rows = [
        {"name": "etcd-1", "up": True, "alarms": ["NOSPACE", "CORRUPT"]},
        {"name": "etcd-10", "up": False, "alarms": []},
    ]
    assert table(rows, {"NAME": "name", "UP": "up", "ALARMS": "alarms", "X": "x"}).split("\n") == [
        "NAME      UP    ALARMS             X",
        "etcd-1    yes   NOSPACE, CORRUPT   -",
        "etcd-10   no    -                  -",
    ]


def test_nothing_that_others_say_is_obeyed(
    leader: Scheduler, capsys: pytest.CaptureFixture[str]
) -> None:
    """An escape sequence could hide what follows, or pretend another line."""
    leader.runtime.post(Disconnected(reason="gone\x1b[2K\x9b1A\u202e"))

    def told() -> str:
        ctl.run([f"-admin={leader.address}", "events"], {})
        return capsys.readouterr().out

    until(lambda: r"gone\x1b[2K\x9b1A\u202e" in told(), "the event is told")
    lines = table([{"name": "etcd-1\n\x1b[8m"}], {"NAME": "name"}).split("\n")
    assert lines == ["NAME", r"etcd-1 \x1b[8m"]


@pytest.mark.parametrize("head", [b"", b"HTTP/1.1 200 OK\r\nContent-Length: 9999\r\n\r\n"])
def test_a_scheduler_that_answers_too_slowly(head: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    """The limit is for the whole answer, its head and its body, not for each byte."""

    def dribble(connection: socket.socket) -> None:
        connection.sendall(head or b"HTTP/1.1 200 OK\r\nX: ")
        for _ in range(1200):
            connection.sendall(b"x")
            time.sleep(0.05)

    monkeypatch.setattr(admin_connection, "SECONDS", 0.5)
    with peer(dribble) as url, pytest.raises(NoAnswer, match=r"within 0\.5 s$"):
        ctl.run([f"-admin={url.removeprefix('http://')}", "status"], {})


@pytest.mark.parametrize("before", [True, False])
def test_the_operators_word_is_carried_with_the_token(
    leader: Scheduler, tmp_path: Path, before: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    """From a file or the environment; flags stand where one likes.  A refusal is the scheduler's
    own line."""
    file = tmp_path / "token"
    file.write_text(TOKEN + "\n")
    flags = [f"-token-file={file}", f"-admin={leader.address}"]
    with pytest.raises(Refused, match="Mesos has not removed framework"):
        ctl.run([*flags, "forget", "c"] if before else ["forget", *flags, "c"], {})
    with pytest.raises(Refused, match="the token is wrong: ETCD_MESOS_TOKEN does not match"):
        ctl.run(["forget", "c", *flags[1:]], {"ETCD_MESOS_TOKEN": TOKEN + "x"})
    with pytest.raises(BadUsage, match="needs the token"):
        ctl.run(["forget", "c", *flags[1:]], {})
    assert capsys.readouterr().out == ""


def test_who_may_not_read_the_token_may_still_look(
    leader: Scheduler, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The environment names its file for all commands, and only some need it."""
    environment = {"ETCD_MESOS_TOKEN_FILE": str(tmp_path), "ETCD_MESOS_ADMIN": leader.address}
    ctl.run(["status"], environment)
    assert "c: unknown" in capsys.readouterr().out
    with pytest.raises(BadUsage, match=rf"-token-file={tmp_path}: Is a directory"):
        ctl.run(["forget", "c"], environment)


def test_a_file_that_is_not_there_is_not_restored(leader: Scheduler, tmp_path: Path) -> None:
    """It is refused at once; a restore would begin, and be given up."""
    # Quoted, as Docker hands on what stands in a file.
    environment = {"ETCD_MESOS_TOKEN": f'"{TOKEN}"', "ETCD_MESOS_ADMIN": leader.address}
    with pytest.raises(Refused, match=r"/.*/nope does not exist on this scheduler's host"):
        ctl.run(["restore", f"file://{tmp_path}/nope"], environment)
    (tmp_path / "last week" / "prod").mkdir(parents=True)
    for found in ("last week", "last%20week", "last%20week/prod/latest"):
        with pytest.raises(Refused, match="not now"):
            ctl.run(["restore", f"file://{tmp_path}/{found}"], environment)


def test_a_cluster_is_uninstalled(capsys: pytest.CaptureFixture[str]) -> None:
    """What the scheduler answers is printed."""
    with scheduler() as running:
        environment = {"ETCD_MESOS_TOKEN": TOKEN, "ETCD_MESOS_ADMIN": running.address}
        ctl.run(["uninstall", "c"], environment)
        assert running.runtime.model.record.uninstalling
    assert capsys.readouterr().out.startswith("uninstalling cluster c: ")


@pytest.mark.parametrize("arguments", [["-dry-run", "etcd-1", "etcd-2"], ["etcd-1", "-dry-run"]])
def test_members_are_declared_dead_by_name(
    leader: Scheduler, arguments: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    """A dry run needs no token; whom the scheduler does not know it does not take for dead."""
    environment = {"ETCD_MESOS_ADMIN": leader.address}
    ctl.run(["declare-dead", *arguments], environment)
    refused = "there is no member etcd-1; the members are: none"
    assert capsys.readouterr().out == f"nothing would be done: {refused}\n"
    with pytest.raises(BadUsage, match="needs the token"):
        ctl.run(["declare-dead", "etcd-1"], environment)
    with pytest.raises(Refused, match="not now: waiting for the Mesos master|" + refused):
        ctl.run(["declare-dead", "etcd-1"], {**environment, "ETCD_MESOS_TOKEN": TOKEN})


def test_cancelling_needs_a_restore_in_progress(leader: Scheduler) -> None:
    environment = {"ETCD_MESOS_ADMIN": leader.address, "ETCD_MESOS_TOKEN": TOKEN}
    with pytest.raises(Refused, match=r"not now: waiting for the Mesos|no restore of a lost"):
        ctl.run(["restore", "-cancel"], environment)


def test_nobody_answers() -> None:
    """One line that names every address asked; people write a space after a comma."""
    with pytest.raises(NoAnswer, match=r"127.0.0.1:1 .*; 127.0.0.1:2 "):
        ctl.run(["-admin=127.0.0.1:1, 127.0.0.1:2", "status"], {})


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        ([], "a command is missing (-help lists them)"),
        (["resise", "5"], "there is no command 'resise'; did you mean resize?"),
        (["help", "resise"], "there is no command 'resise'; did you mean resize?"),
        (["-admin=::1:23400", "status"], "an IPv6 address needs brackets"),
        (["-admin=ftp://x:1", "status"], "'ftp://x:1' is not host:port"),
        (["-admin=nonsense", "status"], "'nonsense' is not host:port"),
        (["-admin=x:0", "status"], "'x:0' is not host:port"),
        (["-admin=x y:1", "status"], "'x y:1' is not host:port"),
        (["uninstall"], "NAME"),
        (["restore", "-cancel", "-dry-run"], "-cancel cannot be used with -dry-run"),
        (["restore", "-cancel", "latest"], "-cancel takes no SOURCE"),
        (["declare-dead", "-dry-run"], "NAME"),
        (["uninstall", "a", "b"], "b"),
        (["status", "-token-file=/nonexistent/token"], "a token from the schedulers'"),
        (["status", "-no-such-flag"], "no-such-flag"),
    ],
)
def test_what_makes_no_sense_is_refused(arguments: list[str], says: str) -> None:
    """Before anybody is asked for anything."""
    with pytest.raises(BadUsage) as caught:
        ctl.run(arguments, {})
    assert says in str(caught.value)


def test_acknowledge_is_harmless_without_a_loss(leader, capsys):
    ctl.run([f"-admin={leader.address}", "acknowledge"], {ctl.TOKEN_VARIABLE: TOKEN})
    assert capsys.readouterr().out == "there is no data loss to acknowledge\n"
