"""etcd-mesos-ctl init: creates the configuration, secrets and systemd units of a cluster."""

import os
import shlex
from collections.abc import Iterator, Mapping
from pathlib import Path

from etcdmesos import flags as f
from etcdmesos.cli import scheduler_flags
from etcdmesos.cli.flags import CONFIG, parse_settings
from etcdmesos.cli.logs import BOLD
from etcdmesos.cli.settings import FlagValues, Setting
from etcdmesos.client.admin import Client
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.deployment.account import Account
from etcdmesos.deployment.config_text import FlagTexts
from etcdmesos.deployment.folder import ClusterFolder, create
from etcdmesos.deployment.plan import file_name
from etcdmesos.errors import BadUsage
from etcdmesos.units import iso

from . import PROGRAM
from .check import optional_scheduler_flags
from .output import Line, Output

FLAGS = (
    *optional_scheduler_flags(
        shown=("master", "cluster-name", "backup-url", "mesos-role", "volume-size")
    ),
    f.Flag("service-user", f.text, "", "user who runs the systemd units and owns the secrets",
           unset="etcd-mesos if it exists and you are root, otherwise you"),
)  # fmt: skip


def read_file(_path: str, overrides: Mapping[str, Setting]) -> Mapping[str, Setting]:
    """Stand in for the reader of the config file, and return no settings.

    A new cluster must not inherit another one's secrets.  So -config on the command line raises
    BadUsage, and its environment variable is ignored.
    """
    set_by = overrides[CONFIG.name].name  # "-config", or the environment variable's name
    if set_by != CONFIG.variable:
        raise BadUsage("init reads no -config: pass the settings as flags")
    return {}


def init(_client: Client, values: FlagValues, output: Output) -> None:
    """Create the cluster's folder, and print a summary and the next steps."""
    if not values["dir"]:
        raise BadUsage("DIR is empty: name the folder for the cluster's files")
    account = Account.for_services(values["service_user"])
    path, flags = Path(values["dir"]), dict(_explicit_flags(values))
    folder = create(path, flags, account, _parse_scheduler_config, dry_run=values["dry_run"])
    document = {
        "changed": folder.is_new,
        "folder": str(folder.path),
        "files": list(folder.files),
        "keep_off_site": list(folder.files),
        "proxy_files": list(folder.proxy_files),
        "record": folder.record_url,
        "reseed_policy": folder.reseed_policy,
        "service_user": account.name,
    }
    lines = [*_summary(folder, account), *_next_steps(folder, account)]
    if not folder.is_new:
        lines = [Line(f"Nothing to do: init has already created {folder.path} with these flags.")]
    elif values["dry_run"]:
        lines = [Line(f"Would create in {folder.path}: {', '.join(folder.files)}")]
    output.show(document, lines)


def _explicit_flags(values: FlagValues) -> Iterator[tuple[str, str | tuple[str, ...]]]:
    """Yield the scheduler's flags that are set, as they were typed but with absolute paths."""
    for flag in scheduler_flags.FLAGS:
        setting = values.settings.get(flag.name)
        if setting is None or flag.without_effect or flag.name == CONFIG.name:
            continue
        texts = [os.path.abspath(text) if flag.is_path else text for text in setting.texts if text]
        if texts:
            yield flag.name, tuple(texts) if flag.repeatable else texts[0]


def _parse_scheduler_config(texts: FlagTexts) -> SchedulerConfig:
    settings = {
        name: Setting(f"-{name}", (value,) if isinstance(value, str) else value)
        for name, value in texts.items()
    }
    return f.to_config(SchedulerConfig, parse_settings(scheduler_flags.FLAGS, settings))


def _summary(folder: ClusterFolder, account: Account) -> Iterator[Line]:
    """Yield the lines that say which files `init` created, and what to do with them."""
    yield Line(f"Created in {folder.path}: {', '.join(folder.files)}")
    for name, original in folder.copies.items():
        yield Line(f"{name} is a copy of {original}.  Make later changes in the copy.")
    advice = "  They need no privileges: see -service-user." if account.uid == 0 else ""
    yield Line(f"The systemd units run as {account.name}, who owns the secrets.{advice}")
    yield Line(f"The members run as {folder.members_user}, who must exist on every agent.")
    yield Line()
    yield Line("Keep a copy of all these files off site, and apart from the backups.", BOLD)
    yield Line("scheduler.yaml locates the backups.  Without backup.key, none can be restored.")
    if folder.restore_also_needs:
        yield Line(f"A restore at another site also needs {folder.restore_also_needs}.")
    yield Line()
    yield Line(f"The scheduler stores its record in {folder.record_url}.")
    if folder.record_url.startswith("zk://"):
        yield Line("For each standby, copy the folder to the same path there (rsync -a).")
    else:
        yield Line(
            "That allows no standby, so run only one scheduler.  For standbys, set "
            "zk-framework-persist to a zk:// URL before the first start.",
            BOLD,
        )
    yield Line(f"For each proxy, copy only {', '.join(folder.proxy_files)}.")
    if file_name("mesos-authentication-secret-file") in folder.copies:
        yield Line(
            "If Mesos requires a login for reading, give the proxies their own principal and "
            "secret in proxy.yaml.  It needs only view_frameworks and view_tasks."
        )
    if file_name("zk-authentication-file") in folder.copies:
        yield Line("If ZooKeeper requires a login for reading, give the proxies their own user.")
    for server, prefix in (("Mesos", "mesos"), ("ZooKeeper", "zk")):
        if file_name(f"{prefix}-key-file") in folder.copies:
            yield Line(
                f"If {server} requires a client certificate, give the proxies their own: set "
                f"{prefix}-cert-file and {prefix}-key-file in proxy.yaml."
            )
    yield Line(f"Renew proxy.crt before {iso(folder.proxy_valid_until).partition('T')[0]}.")


def _next_steps(folder: ClusterFolder, account: Account) -> Iterator[Line]:
    program, config = folder.scheduler.command
    as_user = () if account.is_current else ("runuser", "-u", account.name, "--")
    steps = {
        "Test the set-up:": (str(Path(program).with_name(PROGRAM)), "check", config),
        "Start the scheduler:": ("systemctl", "enable", "--now", str(folder.scheduler.unit_path)),
        "Or start it without systemd:": (*as_user, program, config),
    }
    yield Line()
    for heading, command in steps.items():
        yield Line(heading)
        yield Line(f"  {shlex.join(command)}", no_wrap=True)
