"""The Debian package's programs, units, settings and maintainer scripts work together."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]

pytestmark = pytest.mark.skipif(shutil.which("dpkg-deb") is None, reason="needs dpkg-deb")


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    built = tmp_path_factory.mktemp("dist")
    script = ROOT / "packaging" / "build_deb.py"
    subprocess.run([sys.executable, script, f"--into={built}"], check=True, timeout=60)
    (package,) = built.glob("*.deb")
    return package


@pytest.fixture(scope="module")
def installed(package, tmp_path_factory):
    """Extract the package, and return the root of its files.  Its scripts are in DEBIAN."""
    root = tmp_path_factory.mktemp("root")
    subprocess.run(["dpkg-deb", "--raw-extract", package, root], check=True, timeout=60)
    return root


def test_the_package_has_the_version_of_its_programs(package, installed):
    version = subprocess.check_output(["dpkg-deb", "-f", package, "Version"], text=True)
    output = subprocess.check_output([installed / "usr/bin/etcd-mesos-ctl", "-version"], text=True)
    assert output == f"etcd-mesos-ctl {version}"


def test_the_package_recommends_etcd_client(package):
    """Debian ships the restore tool in that package, and a reseed needs it."""
    result = subprocess.run(
        ["dpkg-deb", "-f", package, "Recommends"], capture_output=True, text=True, timeout=30
    )
    assert "etcd-client" in result.stdout


def test_the_systemd_units_start_installed_programs(installed):
    units = list((installed / "lib/systemd/system").glob("*.service"))
    assert len(units) == 3
    for unit in units:
        text = unit.read_text()
        program = re.search(r"^ExecStart=/(\S+)", text, re.MULTILINE)[1]
        result = subprocess.run([installed / program, "-version"], capture_output=True, timeout=30)
        assert result.returncode == 0, result.stderr
        assert "\nEnvironmentFile=/etc/default/etcd-mesos\n" in text
        assert not re.search("Protect(System|Home)", text), "that file may name any folder"
        assert ("\nStateDirectory=etcd-mesos-proxy\n" in text) == ("proxy" in unit.name)


@pytest.mark.parametrize(("daemon", "other"), [("scheduler", "proxy"), ("proxy", "scheduler")])
def test_every_variable_in_the_defaults_file_appears_in_its_daemons_help(installed, daemon, other):
    """Commented-out settings count too.  A section without a heading applies to both daemons."""
    program = installed / f"usr/bin/etcd-mesos-{daemon}"
    usage = subprocess.run([program, "-help"], capture_output=True, text=True, timeout=30).stdout
    sections = (installed / "usr/share/etcd-mesos/default").read_text().split("\n\n")
    settings = "\n".join(text for text in sections if not text.startswith(f"# The {other}"))
    names = re.findall(r"^(?:# )?(ETCD_MESOS_\w+)=", settings, re.MULTILINE)
    assert len(names) > (5 if daemon == "scheduler" else 2)
    assert [name for name in names if f"${name}" not in usage] == []


EMPTY_MACHINE = """
for folder in /etc /run /var/cache /var/lib /var/log /usr/share; do
  mount -t tmpfs test $folder
done
mkdir -p /run/systemd/system
cp -r usr/share/etcd-mesos /usr/share
printf '%s:x:0:0::/:\\n' root etcd-mesos >/etc/passwd
echo etcd-mesos:x:0: >/etc/group
adduser() { :; }
systemctl() {
  case "$*" in
    list-units*) printf 'etcd-mesos-%s.service loaded active\\n' proxy scheduler-shop proxy-pip ;;
    show*pip*) echo 'ExecStart={ path=/opt/etcd-mesos/bin/etcd-mesos-proxy ; }' ;;
    show*) echo 'ExecStart={ path=/usr/bin/etcd-mesos-proxy ; }' ;;
    *) echo "systemctl $*" ;;
  esac
}
script() (name=$1; shift; . DEBIAN/$name)
"""


@pytest.fixture
def on_an_empty_machine(installed):
    """Run shell commands with private system folders, no network, and a stand-in for systemd."""
    unshare = ("unshare", "--mount", "--net")
    if os.geteuid() != 0 or subprocess.call([*unshare, "true"]) != 0:
        pytest.skip("needs root, and namespaces")

    def run(commands):
        command = [*unshare, "sh", "-ec", EMPTY_MACHINE + commands]
        return subprocess.check_output(command, cwd=installed, text=True, timeout=60)

    return run


def test_a_new_installation_suggests_ctl_init_and_sets_the_proxy_to_tcp_mode(on_an_empty_machine):
    """`script NAME` runs one of the package's maintainer scripts.

    A failed `grep` fails the test.
    """
    assert "etcd-mesos-ctl init /etc/etcd-mesos/" in on_an_empty_machine("""
        script postinst configure
        grep -qx ETCD_MESOS_FRONT=tcp /etc/default/etcd-mesos
    """)


def test_a_new_installation_starts_a_socket_with_the_proxy(on_an_empty_machine, installed):
    output = on_an_empty_machine("script postinst configure")
    assert "systemctl enable --quiet etcd-mesos-proxy.socket" in output
    lines = (installed / "lib/systemd/system/etcd-mesos-proxy.socket").read_text().splitlines()
    assert {"ListenStream=127.0.0.1:2379", "WantedBy=etcd-mesos-proxy.service"} < set(lines)


def test_an_upgrade_keeps_the_settings_and_ctl_uses_them(on_an_empty_machine):
    """`script NAME` runs one of the package's maintainer scripts, and systemctl only echoes.

    No scheduler runs, so the error of `status` shows which address it has read.
    """
    output = on_an_empty_machine("""
        mkdir /etc/default
        printf 'ETCD_MESOS_%s\\n' MASTER=127.0.0.1:1 ADDRESS=127.0.0.7 >/etc/default/etcd-mesos
        script prerm upgrade; script postrm upgrade; script postinst configure 0.1.0
        XDG_CACHE_HOME=/var/cache usr/bin/etcd-mesos-ctl status 2>&1 || true
    """)
    assert "systemctl stop" not in output
    assert "systemctl enable" not in output
    assert "127.0.0.7:23400 does not answer" in output


def test_a_purge_stops_only_the_packages_daemons_and_keeps_the_keys(on_an_empty_machine):
    """The fake systemctl lists three units: proxy, scheduler-shop and proxy-pip.

    The last one runs a program in /opt, so it is not the package's.  `script NAME` runs a
    maintainer script.
    """
    output = on_an_empty_machine("""
        script postinst configure
        touch /etc/etcd-mesos/backup.key
        script prerm remove; script postrm remove; script postrm purge
        test -e /etc/etcd-mesos/backup.key
        test ! -e /etc/default/etcd-mesos
    """)
    for action in ("stop", "disable"):
        units = re.findall(f"systemctl {action} .*etcd-mesos-(.*).service", output)
        assert units == ["proxy", "scheduler-shop"]
    assert "systemctl disable --quiet etcd-mesos-proxy.socket" in output
