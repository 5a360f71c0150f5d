"""Runs README's commands for a production cluster, and verifies the cluster that they start."""

import json
import os
import pwd
import re
import shlex
import shutil
import uuid
from contextlib import ExitStack, closing

from etcdmesos.adapters.zookeeper.client import ZooKeeperSession, ZooKeeperUrl
from tests.deployment.commands import register_master
from tests.end_to_end import diagnosis
from tests.end_to_end.commands import execute, run
from tests.end_to_end.stand import Daemon
from tests.support import real_mesos, real_zookeeper
from tests.support.fetching import PROJECT
from tests.support.free_ports import free_port
from tests.support.real_etcd import binary
from tests.support.waiting import until


def readme_commands(**addresses):
    """Return the commands below "Run it", with the addresses of the test's own servers."""
    text = (PROJECT / "README.md").read_text().partition("**Run it**")[2].partition("![")[0]
    for flag, address in addresses.items():
        text, count = re.subn(rf"(-{flag.replace('_', '-')}=)\S+", rf"\g<1>{address}", text)
        assert count == 1
    lines = re.findall("^    (etcd-mesos-.*)", text.replace("\\\n", ""), re.MULTILINE)
    return [shlex.split(line, comments=True) for line in lines]


def follow_the_readme(folder, mesos, namespace_prefix, programs):
    """Start a cluster with the README's commands, verify it, and restore it at a second site.

    `namespace_prefix` lets a command see the installed `programs`.
    """
    url = ZooKeeperUrl.parse(real_zookeeper.shared_servers(1).url(f"/{uuid.uuid4().hex}/mesos"))
    init, check, start, proxy = readme_commands(master=url, backup_url=f"file://{folder}/backups")
    assert (init[1], check[1], start[0]) == ("init", "check", "etcd-mesos-scheduler")
    etcd, user = binary("3.5.30").parent, pwd.getpwuid(os.geteuid()).pw_name
    shell = (*namespace_prefix, "env", "-C", str(folder), f"PATH={programs}:{etcd}:/usr/bin:/bin")
    ctl, endpoint, daemons = (
        (*shell, "etcd-mesos-ctl", start[1]),
        f"http://127.0.0.1:{free_port()}",
        [],
    )
    # Other tests share this machine's ports, and only this user can enter the test's folder.
    # No agent has the memory for a second member, and there is no spare agent.
    variables = (
        *(f"ETCD_MESOS_ADMIN_PORT={free_port()}", f"ETCD_MESOS_ARTIFACT_PORT={free_port()}"),
        f"ETCD_MESOS_SERVICE_USER={user}",
        *("ETCD_MESOS_ADDRESS=127.0.0.1", "ETCD_MESOS_SANDBOX_MEM_LIMIT=3GB"),
    )

    def launch(program, *arguments):
        daemons.append(Daemon(str(programs / program), *arguments, prefix=shell))
        stack.callback(daemons[-1].end)
        return daemons[-1]

    def ctl_json(*command):
        return json.loads(run(*ctl, *command, "-output=json"))

    def election_changes():
        """Return a counter that rises whenever a scheduler joins or leaves the election."""
        znode = url.path.replace("/mesos", "/etcd-mesos-mycluster/etcd-mycluster/election")
        return session.send_request(lambda client: client.exists_async(znode)).cversion

    with closing(ZooKeeperSession(url)) as session, ExitStack() as stack:
        stack.push(
            lambda error, *_: diagnosis.print_diagnostics(daemons, folder) if error else None
        )
        register_master(session, url.path, mesos.master.address)
        off_site = json.loads(run(*shell, *variables, *init, "-output=json"))["keep_off_site"]
        assert "mycluster is new" in run(*shell, *check)
        scheduler = launch(*start)
        until(lambda: execute(*ctl, "status").returncode == 0, "the scheduler answers", pause=1.0)
        run(*ctl, "wait", "healthy")
        assert run(*ctl, "endpoints").count("https://") == 3

        launch(*proxy, f"-listen-client-urls={endpoint}")
        put = (etcd / "etcdctl", f"--endpoints={endpoint}", "put", "key", "value")
        until(lambda: execute(*put).returncode == 0, "a write through the proxy", pause=1.0)

        before = election_changes()
        report = run(*shell, *check)
        assert "mycluster exists" in report, report
        assert "members that already have one: 3" in report, report
        assert "a scheduler of this cluster is running" in report, report
        assert "-backup-keep=48" in run(*shell, *check, "-backup-keep=2")
        other_record = execute(*shell, *check, f"-zk-framework-persist=file://{folder}/other")
        assert other_record.stderr.endswith("these checks failed: cluster\n")
        assert "start the scheduler with that cluster's record" in other_record.stdout
        assert (election_changes(), scheduler.process.poll()) == (before, None)

        drill = until(lambda: next(folder.glob("backups/*/*.drill"), None), "the first drill")
        assert drill.with_suffix(".db").read_bytes().startswith(b"age-encryption.org/v1")
        scheduler.wait_for_part(f"{drill.stem} passed its restore drill")
        run(*ctl, "backup", "now", "-wait")
        run(*ctl, "backup", "verify")
        until(lambda: ctl_json("status")["findings"] == [], "no finding", pause=1.0)

        # The site is lost.  Another one has only the backups and the off-site files.
        for daemon in daemons:
            daemon.process.kill()
        mesos.stop()
        west = stack.enter_context(real_mesos.mesos(folder / "west", agents=1))
        register_master(session, f"/west{url.path}", west.master.address)
        configure_west(folder / "mycluster", off_site, url.path.removesuffix("mesos"))
        assert drill.stem in run(*ctl, "backup", "list")
        launch(*start, "-cluster-size=1", f"-restore-from=file://{folder}/backups/mycluster/latest")
        launch(*proxy, f"-listen-client-urls={endpoint}")
        get = (*put[:2], "get", "key", "--print-value-only")
        until(lambda: execute(*get).stdout == "value\n", "the restored key", pause=0.5)


def configure_west(folder, off_site, east_znode):
    """Reduce `folder` to the off-site files, and replace the addresses as the guide says."""
    texts = {name: (folder / name).read_text() for name in off_site}
    shutil.rmtree(folder)
    folder.mkdir()
    for name, text in texts.items():
        (folder / name).touch(0o600)
        (folder / name).write_text(text.replace(east_znode, f"/west{east_znode}"))
