"""The example playbook manages a real cluster.  A shell script stands in for systemd."""

import json
import os
import re
import signal
import subprocess
import sys
from contextlib import suppress

import pytest

from tests.deployment.commands import CURRENT_USER_FLAG, folder_contents
from tests.docs.manual_pages import ROOT
from tests.end_to_end.commands import ctl
from tests.end_to_end.schedulers import VERSION, running_stand
from tests.end_to_end.stand import BIN
from tests.support.fetching import fetched
from tests.support.free_ports import free_port
from tests.support.real_etcd import binary

SYSTEMCTL = """#!/bin/bash
cd "$(dirname "$0")"
runs() { grep -qs '^State:.[^Z]' "/proc/$(cat pid || echo none)/status"; }
case $1 in
    is-active) runs ;;
    enable) env -i PATH="$PATH" STATE_DIRECTORY="$PWD/state" \\
        setsid $(sed -n 's/^ExecStart=//p' "$3") </dev/null &>>scheduler.log & echo $! >pid ;;
    disable) kill "$(cat pid)"; while runs; do sleep 0.1; done; rm pid ;;
esac
"""


@pytest.mark.timeout(1200)
def test_the_playbook_creates_checks_changes_removes_and_creates_again(tmp_path):
    ansible, folder, system = fetched("ansible"), tmp_path / "shop", tmp_path / "system"
    (tmp_path / "backups").mkdir()
    system.mkdir()
    (system / "systemctl").write_text(SYSTEMCTL)
    (system / "systemctl").chmod(0o755)
    settings = {"cluster-size": 1, "volume-size": "1GB", "sandbox-disk-limit": "512MB"}
    other_settings = {**settings, "cluster-size": 3, "etcd-option": ["max-txn-ops=256"]}

    def play(*flags, **variables):
        """Run the playbook, and return the names of the tasks that report a change."""
        init_flags = [CURRENT_USER_FLAG, "-cluster-size=1", "-volume-size=1GB", *ports]
        variables = {
            "master": stand.master,
            "backup_url": f"file://{tmp_path}/backups",
            "folder": str(folder),
            "init_flags": [*init_flags, f"-etcd-bin={binary(VERSION)}", f"-artifact-dir={system}"],
            "settings": settings,
            "ansible_python_interpreter": sys.executable,
            "ansible_remote_tmp": str(tmp_path / "ansible"),
            **variables,
        }
        command = [ansible / "ansible-playbook", "-i", "localhost,", "-c", "local", *flags]
        command += [ROOT / "examples/ansible/cluster.yaml", "-e", json.dumps(variables)]
        path = f"{system}:{BIN}:{os.environ['PATH']}"
        environment = {"PATH": path, "HOME": str(tmp_path), "LANG": "C.UTF-8"}
        result = subprocess.run(
            command, env=environment, input="", capture_output=True, text=True, check=False
        )
        assert result.returncode == 0, result.stdout + result.stderr
        tasks = re.findall(r"TASK \[(.*?)\](.*?)(?=\nTASK|\nPLAY RECAP)", result.stdout, re.DOTALL)
        return [name.split(",")[0] for name, output in tasks if "\nchanged:" in output]

    def status():
        return json.loads(ctl(f"-config={folder}/scheduler.yaml", "status", "-o=json"))

    ports = (f"-admin-port={free_port()}", f"-artifact-port={free_port()}")
    with running_stand(tmp_path / "mesos") as stand:
        try:
            assert (play("--check"), folder.exists()) == (["Create the folder"], False)
            created = ["Create the folder", "Start the scheduler", "Create the teams' certificates"]
            assert play() == created
            files, first = folder_contents(folder / "teams"), status()
            assert play() == []

            change = {"settings": other_settings, "revoked_teams": ["billing"]}
            changed = ["Give the members the settings", "Take access away"]
            assert play("--check", **change) == changed
            assert play("--check", state="absent") == ["Uninstall it"]
            assert (play(), folder_contents(folder / "teams")) == ([], files)

            assert play(**change) == changed
            now = status()
            assert (len(now["members"]), now["rollout"], now["phase"]) == (3, "none", "healthy")
            assert play(**change) == []

            assert play(state="absent") == ["Uninstall it", "Free its name"]
            assert (stand.framework_ids(), play(state="absent")) == ([], [])

            assert play() == ["Start the scheduler"]
            again = status()
            assert again["cluster_id"] != first["cluster_id"]
            assert again["security"]["revoked"] == now["security"]["revoked"] != []
        finally:
            with suppress(OSError):
                os.kill(int((system / "pid").read_text()), signal.SIGKILL)
