"""etcd-mesos-ctl against the admin interface of a real core."""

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
from etcdmesos.client.connection import Connection, Message, normalize_addresses
from etcdmesos.client.errors import NoAnswer, Refused
from etcdmesos.cluster.state.events import Disconnected
from etcdmesos.errors import BadUsage
from tests.adapters.etcd.peers import peer
from tests.support.admin_stand import HOLDER, TOKEN, Scheduler, scheduler
from tests.support.name_servers import name_servers
from tests.support.tls_front import tls_front
from tests.support.waiting import until

CLOSED_ADDRESS = "127.0.0.1:1"


@pytest.fixture(scope="module")
def leader() -> Iterator[Scheduler]:
    with scheduler() as running:
        yield running


@pytest.fixture(scope="module")
def standby() -> Iterator[Scheduler]:
    with scheduler(standby=True) as running:
        yield running


def test_status_shows_what_the_scheduler_is_waiting_for(
    leader: Scheduler, capsys: pytest.CaptureFixture[str]
) -> None:
    """`leader` is an active scheduler of cluster c that has no Mesos master."""
    ctl.run([f"-admin={leader.address}", "status"], {})
    lines = capsys.readouterr().out.splitlines()
    assert lines[0].startswith("c: unknown.  Cannot test writes: ")
    assert lines[1].startswith("Now: waiting for the Mesos master")


def test_clusters_needs_the_master_flag_if_the_scheduler_is_disconnected(leader: Scheduler) -> None:
    with pytest.raises(BadUsage, match="not connected to Mesos: set -master"):
        ctl.run([f"-admin={leader.address}", "clusters"], {})


def test_the_active_scheduler_is_found_among_several_addresses(
    leader: Scheduler, standby: Scheduler, capsys: pytest.CaptureFixture[str]
) -> None:
    admin = ",".join([CLOSED_ADDRESS, standby.address, leader.address])
    ctl.run(["status"], {"ETCD_MESOS_ADMIN": admin})
    # Only a standby's status has this note.
    assert "only shows the stored state" not in capsys.readouterr().out


def test_a_standby_shows_the_stored_state_and_names_the_active_scheduler(
    standby: Scheduler, capsys: pytest.CaptureFixture[str]
) -> None:
    """HOLDER describes the active scheduler, which is unreachable, so the standby answers."""
    ctl.run(["status", "-admin", standby.address], {})
    output = capsys.readouterr().out
    assert HOLDER in output
    assert "only shows the stored state" in output
    with pytest.raises(Refused, match=re.escape(HOLDER)):
        ctl.run(["-admin", standby.address, "forget", "c", "-yes"], {"ETCD_MESOS_TOKEN": TOKEN})


def test_commands_follow_a_standby_to_the_active_scheduler(
    leader: Scheduler, capsys: pytest.CaptureFixture[str]
) -> None:
    """Commands that change the cluster follow too, so any one scheduler's address is enough.

    `holder` is what the standby knows of the active scheduler.
    """
    with scheduler(standby=True, holder=f"n, process 7, admin {leader.address}") as other:
        ctl.run(["status", "-admin", other.address], {})
        # Only a standby's status has this note.
        assert "only shows the stored state" not in capsys.readouterr().out
        # Only the active scheduler gives this answer.
        with pytest.raises(Refused, match="Mesos has not removed the framework"):
            ctl.run(["-admin", other.address, "forget", "c", "-yes"], {"ETCD_MESOS_TOKEN": TOKEN})


def test_a_standby_whose_host_name_starts_with_https_is_not_assumed_to_use_tls(leader, monkeypatch):
    resolve = socket.getaddrinfo
    monkeypatch.setattr(
        socket, "getaddrinfo", lambda _host, *args, **kwargs: resolve("127.0.0.1", *args, **kwargs)
    )
    with scheduler(standby=True, holder=f"n, process 7, admin {leader.address}") as standby:
        address = standby.address.replace("127.0.0.1", "https-1.localhost")
        # Only the active scheduler gives this answer.
        with pytest.raises(Refused, match="Mesos has not removed the framework"):
            ctl.run(["-admin", address, "forget", "c", "-yes"], {"ETCD_MESOS_TOKEN": TOKEN})


def test_the_admin_flag_accepts_urls(leader: Scheduler, capsys: pytest.CaptureFixture[str]) -> None:
    """The dashboard's address is shown as a URL, which operators paste."""
    ctl.run([f"-admin=HTTP://{leader.address}/", "status"], {})
    assert capsys.readouterr().out.startswith("c: ")
    assert normalize_addresses("[::1]:1, https://[::1]:2/") == "[::1]:1,https://[::1]:2"


def test_a_tls_mismatch_names_the_flag_to_set_or_omit(
    leader: Scheduler, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The underlying error would only say that the connection was closed."""
    with tls_front(leader.address, tmp_path, client_cert_optional=True) as front:
        ctl.run([f"-admin={front.address}", f"-admin-ca-file={front.ca_file}", "status"], {})
        assert capsys.readouterr().out.startswith("c: ")
        for address in (front.address, f"https://{front.address}"):
            with pytest.raises(NoAnswer, match="-admin-ca-file=FILE"):
                ctl.run([f"-admin={address}", "status"], {})
        with pytest.raises(NoAnswer, match="omit -admin-ca-file"):
            ctl.run([f"-admin={leader.address}", f"-admin-ca-file={front.ca_file}", "status"], {})


def test_an_alias_that_the_certificate_lacks_does_not_blame_the_ca(leader, tmp_path, monkeypatch):
    with (
        tls_front(leader.address, tmp_path, client_cert_optional=True) as front,
        name_servers(monkeypatch, alias=["127.0.0.1"]),
        pytest.raises(NoAnswer, match=r"Hostname mismatch[^;]*; set -admin to .* an alias$"),
    ):
        ctl.run([f"-admin=alias:{front.port}", f"-admin-ca-file={front.ca_file}", "status"], {})


def test_a_refusal_at_debians_address_for_the_own_host_name_is_explained(leader, monkeypatch):
    with (
        name_servers(monkeypatch, own=["127.0.1.1"]),
        pytest.raises(NoAnswer, match=r"refused; here, own is 127\.0\.1\.1: set -admin to"),
    ):
        ctl.run([f"-admin={leader.address.replace('127.0.0.1', 'own')}", "status"], {})


def test_help_is_the_same_before_and_after_the_command_name(
    capsys: pytest.CaptureFixture[str],
) -> None:
    help_texts = []
    for arguments in (["help", "resize"], ["resize", "-help"]):
        with pytest.raises(SystemExit):
            ctl.run(arguments, {})
        help_texts.append(capsys.readouterr().out)
    assert help_texts[0] == help_texts[1]
    assert help_texts[0].startswith("usage: etcd-mesos-ctl resize")


def test_events_are_printed_in_time_order_with_warnings_marked(
    leader: Scheduler, capsys: pytest.CaptureFixture[str]
) -> None:
    leader.runtime.post(Disconnected(reason="the master went silent"))

    def event_lines() -> list[str]:
        ctl.run([f"-admin={leader.address}", "events"], {})
        return capsys.readouterr().out.splitlines()

    until(
        lambda: any(
            "! master       disconnected: the master went silent" in line for line in event_lines()
        ),
        "the event is listed",
    )
    times = [line.split()[0] for line in event_lines()]
    assert times == sorted(times)


def test_following_events_continues_with_the_next_scheduler() -> None:
    """The stream moves to the second scheduler when the first one stops.

    It reports the break as a "cut" message, and does not replay the second scheduler's old events.
    The `Disconnected` events only serve as marked entries in each history.
    """

    def read_until(messages: Iterator[Message], text: str) -> list[Message]:
        received = []
        for message in messages:
            received.append(message)
            if message.kind == "event" and text in message.body["text"]:
                return received
        raise AssertionError

    with scheduler() as second:
        second.runtime.post(Disconnected(reason="long ago"))
        until(lambda: "long ago" in second.http_request("GET", "/events")[1], "the event is listed")
        with scheduler() as first:
            messages = Connection(f"{first.address},{second.address}").follow("event")
            first.runtime.post(Disconnected(reason="the first goes"))
            read_until(messages, "the first goes")
        second.runtime.post(Disconnected(reason="the second goes on"))
        received = read_until(messages, "the second goes on")
    assert "cut" in [message.kind for message in received]
    assert "long ago" not in str(received)


def test_members_prints_only_the_header_for_an_empty_cluster(
    leader: Scheduler, capsys: pytest.CaptureFixture[str]
) -> None:
    ctl.run([f"-admin={leader.address}", "members"], {})
    assert capsys.readouterr().out.split() == list(MEMBER_COLUMNS)


def test_table_columns_are_aligned_and_empty_cells_show_a_dash() -> None:
    rows = [
        {"name": "etcd-1", "up": True, "alarms": ["NOSPACE", "CORRUPT"]},
        {"name": "etcd-10", "up": False, "alarms": []},
    ]
    assert table(rows, {"NAME": "name", "UP": "up", "ALARMS": "alarms", "X": "x"}).split("\n") == [
        "NAME      UP    ALARMS             X",
        "etcd-1    yes   NOSPACE, CORRUPT   -",
        "etcd-10   no    -                  -",
    ]


def test_control_characters_in_events_and_tables_are_escaped(
    leader: Scheduler, capsys: pytest.CaptureFixture[str]
) -> None:
    """An escape sequence could hide the following text or fake a line."""
    leader.runtime.post(Disconnected(reason="gone\x1b[2K\x9b1A\u202e"))

    def events_output() -> str:
        ctl.run([f"-admin={leader.address}", "events"], {})
        return capsys.readouterr().out

    until(lambda: r"gone\x1b[2K\x9b1A\u202e" in events_output(), "the event is listed")
    lines = table([{"name": "etcd-1\n\x1b[8m"}], {"NAME": "name"}).split("\n")
    assert lines == ["NAME", r"etcd-1 \x1b[8m"]


@pytest.mark.parametrize("head", [b"", b"HTTP/1.1 200 OK\r\nContent-Length: 9999\r\n\r\n"])
def test_a_response_that_trickles_in_times_out(
    head: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The timeout covers the whole response, headers and body, not each byte."""

    def send_slowly(connection: socket.socket) -> None:
        connection.sendall(head or b"HTTP/1.1 200 OK\r\nX: ")
        for _ in range(1200):
            connection.sendall(b"x")
            time.sleep(0.05)

    monkeypatch.setattr(admin_connection, "SECONDS", 0.5)
    with peer(send_slowly) as url, pytest.raises(NoAnswer, match=r"within 0\.5 s$"):
        ctl.run([f"-admin={url.removeprefix('http://')}", "status"], {})


@pytest.mark.parametrize("flags_first", [True, False])
def test_a_mutating_command_sends_the_admin_token_from_a_file_or_the_environment(
    leader: Scheduler, tmp_path: Path, flags_first: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    """Flags may precede or follow the command, and `flags[1:]` omits the token file.

    "Mesos has not removed the framework" is the scheduler's answer to `forget`, so it shows that
    the token was accepted.
    """
    file = tmp_path / "token"
    file.write_text(TOKEN + "\n")
    flags = [f"-token-file={file}", f"-admin={leader.address}"]
    with pytest.raises(Refused, match="Mesos has not removed the framework"):
        ctl.run(
            [*flags, "forget", "c", "-yes"] if flags_first else ["forget", *flags, "c", "-yes"], {}
        )
    with pytest.raises(Refused, match="the token is wrong: ETCD_MESOS_TOKEN does not match"):
        ctl.run(["forget", "c", "-yes", *flags[1:]], {"ETCD_MESOS_TOKEN": TOKEN + "x"})
    with pytest.raises(BadUsage, match="needs the token"):
        ctl.run(["forget", "c", "-yes", *flags[1:]], {})
    assert capsys.readouterr().out == ""


def test_status_works_even_if_the_token_file_is_unreadable(
    leader: Scheduler, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The environment sets the token file for all commands, but only some need it."""
    environment = {"ETCD_MESOS_TOKEN_FILE": str(tmp_path), "ETCD_MESOS_ADMIN": leader.address}
    ctl.run(["status"], environment)
    assert "c: unknown" in capsys.readouterr().out
    with pytest.raises(BadUsage, match=rf"-token-file={tmp_path}: Is a directory"):
        ctl.run(["forget", "c", "-yes"], environment)


def test_restoring_a_missing_file_is_refused_at_once(leader: Scheduler, tmp_path: Path) -> None:
    """Otherwise the restore would start and then be abandoned."""
    # The token is quoted, because Docker keeps the quotes of an environment file.
    environment = {"ETCD_MESOS_TOKEN": f'"{TOKEN}"', "ETCD_MESOS_ADMIN": leader.address}
    with pytest.raises(Refused, match=r"/.*/nope does not exist on this scheduler's host"):
        ctl.run(["restore", "-yes", f"file://{tmp_path}/nope"], environment)
    (tmp_path / "last week" / "prod").mkdir(parents=True)
    for path in ("last week", "last%20week", "last%20week/prod/latest"):
        # These paths pass the check.  The scheduler refuses only because it has no Mesos master.
        with pytest.raises(Refused, match="not now"):
            ctl.run(["restore", "-yes", f"file://{tmp_path}/{path}"], environment)


def test_uninstall_starts_and_prints_the_schedulers_response(
    capsys: pytest.CaptureFixture[str],
) -> None:
    with scheduler() as running:
        environment = {"ETCD_MESOS_TOKEN": TOKEN, "ETCD_MESOS_ADMIN": running.address}
        ctl.run(["uninstall", "c", "-yes"], environment)
        assert running.runtime.model.record.uninstalling
    assert capsys.readouterr().out.startswith("cluster c:\nuninstalling cluster c: ")


@pytest.mark.parametrize("arguments", [["-dry-run", "etcd-1", "etcd-2"], ["etcd-1", "-dry-run"]])
def test_declare_dead_refuses_an_unknown_member(
    leader: Scheduler, arguments: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    """The scheduler has no members and no Mesos master, so it may refuse for either reason.

    Only the dry run works without a token.
    """
    environment = {"ETCD_MESOS_ADMIN": leader.address}
    refused = "there is no member etcd-1; the members are: none"
    with pytest.raises(Refused, match=refused):
        ctl.run(["declare-dead", *arguments], environment)
    assert capsys.readouterr().out == f"cluster c:\nnothing would be done: {refused}\n"
    with pytest.raises(BadUsage, match="needs the token"):
        ctl.run(["declare-dead", "etcd-1", "-yes"], environment)
    with pytest.raises(Refused, match="not now: waiting for the Mesos master|" + refused):
        ctl.run(["declare-dead", "etcd-1", "-yes"], {**environment, "ETCD_MESOS_TOKEN": TOKEN})


def test_cancelling_a_restore_is_refused_if_none_is_in_progress(leader: Scheduler) -> None:
    """The test scheduler also has no Mesos master, so it may refuse for that reason first."""
    environment = {"ETCD_MESOS_ADMIN": leader.address, "ETCD_MESOS_TOKEN": TOKEN}
    with pytest.raises(Refused, match=r"not now: waiting for the Mesos|no restore of a lost"):
        ctl.run(["restore", "-cancel"], environment)


def test_the_error_names_every_address_if_no_scheduler_responds() -> None:
    """A space after the comma is allowed."""
    with pytest.raises(NoAnswer, match=r"127.0.0.1:1 .*; 127.0.0.1:2 "):
        ctl.run(["-admin=127.0.0.1:1, 127.0.0.1:2", "status"], {})


@pytest.mark.parametrize(
    ("arguments", "error"),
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
        (["restore", "-cancel", "-older"], "-cancel cannot be used with -older"),
        (["restore", "-cancel", "latest"], "-cancel takes no SOURCE"),
        (["declare-dead", "-dry-run"], "NAME"),
        (["uninstall", "a", "b"], "b"),
        (["status", "-token-file=/nonexistent/token"], "a token from the schedulers'"),
        (["status", "-no-such-flag"], "no-such-flag"),
    ],
)
def test_invalid_arguments_are_refused_with_a_usage_error(arguments: list[str], error: str) -> None:
    with pytest.raises(BadUsage) as caught:
        ctl.run(arguments, {})
    assert error in str(caught.value)


def test_the_acknowledge_command_says_so_if_there_is_no_data_loss_to_acknowledge(leader, capsys):
    ctl.run([f"-admin={leader.address}", "acknowledge"], {ctl.TOKEN_VARIABLE: TOKEN})
    assert capsys.readouterr().out == "cluster c:\nthere is no data loss to acknowledge\n"
