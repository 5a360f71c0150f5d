"""The package for Debian: what it installs works together."""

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
    """The files of the package, as they would lie below /."""
    root = tmp_path_factory.mktemp("root")
    subprocess.run(["dpkg-deb", "-x", package, root], check=True, timeout=60)
    return root


def test_what_restores_snapshots_comes_with_it(package):
    """Debian has it apart from etcd; a cluster without it cannot be reseeded."""
    told = subprocess.run(
        ["dpkg-deb", "-f", package, "Recommends"], capture_output=True, text=True, timeout=30
    )
    assert "etcd-client" in told.stdout


def test_units_start_what_is_installed(installed):
    units = list((installed / "lib/systemd/system").glob("*.service"))
    assert len(units) == 3
    for unit in units:
        text = unit.read_text()
        program = re.search(r"^ExecStart=/(\S+)", text, re.MULTILINE)[1]
        shown = subprocess.run([installed / program, "-version"], capture_output=True, timeout=30)
        assert shown.returncode == 0, shown.stderr
        settings = re.search(r"^EnvironmentFile=/(\S+)", text, re.MULTILINE)[1]
        assert (installed / settings).is_file()


@pytest.mark.parametrize(("daemon", "other"), [("scheduler", "proxy"), ("proxy", "scheduler")])
def test_every_setting_is_a_flag_of_its_daemon(installed, daemon, other):
    """Also those that are only suggested.  A section without a heading applies to both daemons."""
    program = installed / f"usr/bin/etcd-mesos-{daemon}"
    usage = subprocess.run([program, "-help"], capture_output=True, text=True, timeout=30).stdout
    sections = (installed / "etc/default/etcd-mesos").read_text().split("\n\n")
    settings = "\n".join(text for text in sections if not text.startswith(f"# The {other}"))
    names = re.findall(r"^(?:# )?(ETCD_MESOS_\w+)=", settings, re.MULTILINE)
    assert len(names) > (5 if daemon == "scheduler" else 2)
    assert [name for name in names if f"${name}" not in usage] == []
