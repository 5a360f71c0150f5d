"""The systemd units of `init`, and `etcd-mesos-ctl units`, which updates them."""

import re
import shutil

import pytest

from etcdmesos.cli import ctl
from etcdmesos.errors import BadUsage
from tests.deployment.commands import CURRENT_USER_FLAG, folder_contents, init
from tests.end_to_end.commands import execute

FLAGS = ("-master=zk://zk1/mesos", "-backup-url=s3://backups/etcd", CURRENT_USER_FLAG)


def unit(folder, daemon="scheduler"):
    return folder / f"etcd-mesos-{daemon}-shop.service"


def socket_unit(folder):
    return unit(folder, "proxy").with_suffix(".socket")


def directives(path):
    return dict(re.findall(r"^(\w+)=(.*)", path.read_text(), re.MULTILINE))


def update_units(folder):
    ctl.run(["units", str(folder)], {})


@pytest.mark.parametrize("daemon", ["scheduler", "proxy"])
def test_systemd_units_have_the_expected_restart_and_reload_settings(tmp_path, daemon):
    init(tmp_path, *FLAGS)
    settings = directives(unit(tmp_path, daemon))
    # With OOMPolicy=continue, the daemon survives if the kernel kills one of its children.
    assert (settings["Type"], settings["OOMPolicy"]) == ("notify", "continue")
    assert (settings["Restart"], settings["StartLimitIntervalSec"]) == ("on-failure", "0")
    assert (
        # systemd before 230 knows the setting only under this name.
        "\nStartLimitInterval=0\n" in unit(tmp_path, daemon).read_text().partition("[Service]")[2]
    )
    # The bundled Python runs from the cache folder.
    assert settings["ExecPaths"] == f"-/var/cache/{settings['CacheDirectory']}"
    # Run the unit's ExecReload command against a shell that reports SIGHUP.
    script = f"trap 'echo reloaded' HUP; export MAINPID=$$; {settings['ExecReload']}; true"
    assert execute("sh", "-c", script).stdout == "reloaded\n"


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="needs systemd-analyze")
def test_systemd_analyze_security_rates_the_generated_units_as_ok(tmp_path):
    init(tmp_path, *FLAGS)
    for path in (unit(tmp_path), unit(tmp_path, "proxy")):
        report = execute("systemd-analyze", "security", "--offline=true", path).stdout
        assert re.search(r"Overall exposure level.* OK", report), report


@pytest.mark.parametrize(
    ("flag", "mount", "protections"),
    [
        ("-backup-url=file:///nas/a%20b", '"/nas/a b/shop"', {"ProtectSystem", "ProtectHome"}),
        ("-scratch-dir=/home/drills", "/home/drills", {"ProtectSystem"}),
        ("-zk-framework-persist=file:///etc/record", "/etc/record/etcd-shop", {"ProtectHome"}),
    ],
)
def test_the_schedulers_folders_are_mounted_and_writable(tmp_path, flag, mount, protections):
    """ProtectHome would hide /home, and ProtectSystem would make /etc read-only.

    The unit omits the protection that covers its folder.  `units` then generates the same files as
    `init`.
    """
    init(tmp_path, *FLAGS, flag)
    settings = directives(unit(tmp_path))
    assert settings["RequiresMountsFor"] == mount
    assert settings.keys() & {"ProtectSystem", "ProtectHome"} == protections
    assert "RequiresMountsFor" not in directives(unit(tmp_path, "proxy"))
    before = folder_contents(tmp_path)
    update_units(tmp_path)
    assert folder_contents(tmp_path) == before


def test_the_proxy_restarts_quickly_behind_a_socket_that_stops_with_it(tmp_path):
    """Only the service wants the socket, so systemd closes the port when the proxy is stopped."""
    # The output of `init` ends its list of the proxy's files with the socket unit.
    assert f"{socket_unit(tmp_path).name}.\nRenew" in init(tmp_path, *FLAGS)
    service, socket = directives(unit(tmp_path, "proxy")), directives(socket_unit(tmp_path))
    assert (service["Wants"], service["RestartSec"]) == (socket_unit(tmp_path).name, "500ms")
    assert service["StateDirectory"] == "etcd-mesos-proxy-shop"
    assert (socket["ListenStream"], socket["StopWhenUnneeded"]) == ("127.0.0.1:2379", "yes")
    assert "WantedBy" not in socket


def test_the_socket_unit_follows_the_config_and_units_prints_the_commands(tmp_path, capsys):
    """Each call rewrites proxy.yaml, and updates the units that the previous call left.

    It returns the suggested systemctl commands.  Only the front tcp has a socket unit.
    """

    def commands_after(settings):
        (tmp_path / "proxy.yaml").write_text(f"cluster-name: shop\n{settings}")
        update_units(tmp_path)
        return re.findall("^  systemctl (.*)", capsys.readouterr().out, re.MULTILINE)

    service, socket = unit(tmp_path, "proxy"), socket_unit(tmp_path)
    reload, restart = "daemon-reload", f"restart {service.name}"
    stop, link = f"stop {socket.name}", f"link {socket}"
    assert commands_after("front: gateway") == [reload, f"enable {service}", restart]
    assert commands_after("") == [reload, link, restart]
    assert commands_after("front: tcp") == []
    for host in ("localhost", "0.0.0.0", "[::]", "[::1]"):
        settings = f"front: tcp\nlisten-client-urls: http://{host}:2479"
        assert commands_after(settings) == [reload, stop, link, restart]
        ip = host.replace("localhost", "127.0.0.1")
        assert directives(socket)["ListenStream"] == f"{ip}:2479"
    with pytest.raises(BadUsage, match=r"proxy\.yaml:3: .*must be http://host:port"):
        commands_after("front: tcp\nlisten-client-urls: http://localhost")
    assert commands_after("front: gateway") == [reload, stop, f"disable {socket.name}", restart]
    assert not socket.exists()
    assert socket.name not in service.read_text()


def test_updating_a_systemd_unit_keeps_its_user(tmp_path):
    """The old unit is saved once as *.old, and the new one names the target of the backup link."""
    init(tmp_path, *FLAGS)
    config = tmp_path / "scheduler.yaml"
    config.write_text(config.read_text().replace("s3://backups/etcd", f"file://{tmp_path}/link"))
    (tmp_path / "link").symlink_to("/nas")
    old = "[Service]\nUser=alice\nNice=5\n"
    unit(tmp_path).write_text(old)
    update_units(tmp_path)
    update_units(tmp_path)
    settings = directives(unit(tmp_path))
    assert (settings["User"], settings["RequiresMountsFor"]) == ("alice", "/nas/shop")
    assert [path.read_text() for path in tmp_path.glob("*.old")] == [old]


def test_systemd_units_can_be_updated_from_a_proxy_config_alone_if_it_is_valid(tmp_path):
    with pytest.raises(BadUsage, match="name a folder from init"):
        update_units(tmp_path)
    (tmp_path / "proxy.yaml").write_text("cluster-nam: shop")
    with pytest.raises(BadUsage, match=r"proxy\.yaml:1: unknown key"):
        update_units(tmp_path)
    (tmp_path / "proxy.yaml").write_text("cluster-name: shop")
    update_units(tmp_path)
    assert list(tmp_path.glob("*.service*")) == [unit(tmp_path, "proxy")]
