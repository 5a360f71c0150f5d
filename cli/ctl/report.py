"""etcd-mesos-ctl report: one file with all that helps to understand a cluster, without a secret."""

import io
import os
import platform
import re
import tarfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from attrs import AttrsInstance, fields_dict

from etcdmesos import flags as f
from etcdmesos.adapters.os_errors import require_creatable
from etcdmesos.cli import config_file, scheduler_flags
from etcdmesos.cli.flags import from_environment, parse_settings
from etcdmesos.cli.settings import Setting
from etcdmesos.client import diagnostics
from etcdmesos.client.admin import Client
from etcdmesos.client.backups import list_backups
from etcdmesos.client.diagnostics import Files, json_text
from etcdmesos.client.errors import NoAnswer, Refused
from etcdmesos.client.location import RepositoryConfig
from etcdmesos.config.default_places import default_record_url
from etcdmesos.config.master import NAME, MasterConfig
from etcdmesos.config.secrets import SECRET_FILE_SUFFIXES
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.version import VERSION

from .file_settings import KEYS
from .output import Line, Output, Values

Settings = Mapping[str, Setting]

MAX_LOG_BYTES = 1024 * 1024
HIDDEN = "***"
_SECRETS = (
    # etcd-mesos logs no secrets itself, but the members' logs quote other programs.
    re.compile(r"(?<=://)[^/\s@\"']+(?=@)"),
    re.compile(r"(?<=[Bb]earer )[\w.~+/=-]+"),
    re.compile(r"(?<=[Pp]assword[=:])[^\s&,;\"']+|(?<=[Pp]assword\":\")[^\"]+"),
    # etcd logs a user's token when it rejects the token, or is slow to issue it.
    re.compile(r"(?<=\"token\":\")[^\"]+|(?<=simple_token:)[\w.-]+|(?<=invalid auth token: )\S+"),
    re.compile(r"-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(-----END [A-Z ]*PRIVATE KEY-----|\Z)", re.S),
    re.compile(r"AGE-SECRET-KEY-\w+", re.I),
)
_LOGIN_OR_QUERY = re.compile(r"(?<=://).+@|^[^:@/]+:[^/].*@|\?\w+=.+")
"""The parts of a setting that may be secret.  Its password can have any character."""


def report(client: Client, values: Values, output: Output) -> None:
    """Write a .tar.gz of all diagnostics that can be read, without secrets.  Raises BadUsage."""
    settings = {**values.from_file, **from_environment(KEYS, values["environment"])}
    settings |= {name: s for name, s in values.settings.items() if not s.file}
    contents = _Contents(settings)
    if os.path.isfile(values["config"]):  # a pipe cannot be read a second time
        with contents.reading("some settings"):
            config_file.read(KEYS, values["config"])
    try:
        status = client.get("status")
    except (NoAnswer, Refused) as error:
        contents.add_missing("status.json", error)
        cluster = _text(settings, "cluster-name")
        output.cluster_name = cluster if NAME.fullmatch(cluster) else ""
        _add_without_scheduler(contents, client, settings)
    else:
        contents.add(diagnostics.from_scheduler(client.connection, status))
    contents.add(_local_files(contents, settings))

    packed, missing, now = contents.files, contents.missing, datetime.now(UTC)
    if missing:
        packed["missing.txt"] = "".join(f"{line}\n" for line in missing)
    name = f"etcd-mesos-report-{output.cluster_name or 'unknown'}-{now:%Y%m%dT%H%M%SZ}"
    path = Path(values["file"] or f"{name}.tar.gz")
    try:
        if values["dry_run"]:
            require_creatable(path)
        else:
            with path.open("xb") as archive_file:
                path.chmod(0o600)
                archive_file.write(_archive(name, packed, now))
    except OSError as error:
        raise BadUsage(f"{path}: {error.strerror}") from None
    verb = "would have" if values["dry_run"] else "has"
    lines = [f"{path} {verb} {', '.join(packed)}", *(f"not in it: {line}" for line in missing)]
    result = {"changed": True, "file": str(path), "packed": list(packed), "missing": missing}
    output.show_result(result, map(Line, lines))


class _Contents:
    """The files of a report, and why others are missing, both without secrets."""

    def __init__(self, settings: Settings) -> None:
        self.files: dict[str, str] = {}
        self.missing: list[str] = []
        self._replacements = dict(_secret_parts(settings))

    def add(self, files: Files) -> None:
        for name, read in files:
            with self.reading(name):
                # The patterns go first, because a replacement could break one.
                self.files[name] = self.masked(without_secrets(read()))

    def add_missing(self, name: str, error: Exception) -> None:
        self.missing.append(self.masked(f"{name}: {error}"))

    @contextmanager
    def reading(self, name: str) -> Iterator[None]:
        """List the file `name` as missing if the block fails."""
        try:
            yield
        except (EtcdMesosError, OSError) as error:
            self.add_missing(name, error)

    def masked(self, text: str) -> str:
        for secret, replacement in self._replacements.items():
            text = text.replace(secret, replacement)
        return without_secrets(text)


def _secret_parts(settings: Settings) -> Iterator[tuple[str, str]]:
    """Yield each text in `settings` that may be secret, with its replacement."""
    for name, setting in settings.items():
        is_secret_file = name.replace("-", "_").endswith(SECRET_FILE_SUFFIXES)
        if is_secret_file and setting.text and not os.path.exists(setting.text):
            yield setting.text, HIDDEN  # it may be the secret instead of its path
        for text in setting.texts:
            for part in _LOGIN_OR_QUERY.findall(text):
                yield part, f"{HIDDEN}@" if part.endswith("@") else f"?{HIDDEN}"


def _add_without_scheduler(contents: _Contents, client: Client, settings: Settings) -> None:
    """Add what Mesos, the record's store and the backup target have."""
    with contents.reading("mesos.json"):
        if not _text(settings, "master"):
            raise BadUsage("the master is unknown: set -config to the scheduler's file")
        contents.add(diagnostics.from_mesos(_config(MasterConfig, settings)))
    if (url := f.address(_text(settings, "zk-framework-persist"))) or _text(settings, "master"):
        with contents.reading("record.json"):
            config = _config(MasterConfig, settings)
            url = url or default_record_url(config, _text(settings, "state-dir"))
            contents.add(diagnostics.from_store(config, url))
    if _text(settings, "backup-url"):
        with contents.reading("backups.json"):
            backups = list_backups(client.connection, _config(RepositoryConfig, settings))
            contents.add([("backups.json", partial(json_text, backups))])


def _local_files(contents: _Contents, settings: Settings) -> Files:
    """Yield this machine's versions and settings, and the end of its scheduler's log."""
    programs = {"etcd-mesos-ctl": VERSION, "python": platform.python_version()}
    yield "versions.json", partial(json_text, {**programs, "platform": platform.platform()})
    described = {
        name: {"values": list(map(contents.masked, setting.texts)), "from": setting.origin()}
        for name, setting in sorted(settings.items())
    }
    yield "settings.json", partial(json_text, described)
    if folder := _text(settings, "log_dir"):
        yield "logs/scheduler.log", partial(_tail, Path(folder, f"{scheduler_flags.PROGRAM}.log"))


def _tail(path: Path) -> str:
    with path.open("rb") as file:
        if (excess := path.stat().st_size - MAX_LOG_BYTES) > 0:
            file.seek(excess)
            file.readline()  # a part of a line could begin within a secret
        return file.read().decode(errors="replace")


def _text(settings: Settings, name: str) -> str:
    return settings[name].text if name in settings else ""


def _config[C: AttrsInstance](config_class: type[C], settings: Settings) -> C:
    """Parse only the settings of `config_class`, so that other mistakes do not matter."""
    flags = [flag for flag in KEYS if flag.key in fields_dict(config_class)]
    return f.to_config(config_class, parse_settings(flags, settings))


def without_secrets(text: str) -> str:
    """Replace everything that looks like a password, a token or a private key with `***`."""
    for secret in _SECRETS:
        text = secret.sub(HIDDEN, text)
    return text


def _archive(folder: str, files: Mapping[str, str], now: datetime) -> bytes:
    """Return a .tar.gz archive that has `files` in `folder`."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w:gz") as archive:
        for name, text in files.items():
            data = text.encode(errors="replace")
            entry = tarfile.TarInfo(f"{folder}/{name}")
            entry.size = len(data)
            entry.mtime = int(now.timestamp())
            entry.mode = 0o600
            archive.addfile(entry, io.BytesIO(data))
    return buffer.getvalue()
