"""Flags with the keys of encrypted backups.  Shared by the scheduler and etcd-mesos-ctl."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from attrs import evolve

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.secret_file import read_secret
from etcdmesos.errors import BadUsage

from . import flags as f

PUBLIC = f.Flag(
    "backup-public-key",
    f.text,
    (),
    "encrypt new backups with this age public key (age1…)",
    repeatable=True,
    needs="backup-url",
)
PRIVATE = f.Flag(
    "backup-private-key-file",
    f.text,
    "",
    "file with the age private keys that decrypt backups, in age-keygen's format",
)


def public_keys(values: Mapping[str, Any]) -> tuple[str, ...]:
    """The keys that new backups are encrypted for.  Raises BadUsage."""
    found = []
    for text in (one for given in values[PUBLIC.key] for one in given.split(",")):
        _reject_private_key(PUBLIC, text, "use the public key, which age-keygen -y FILE prints")
        try:
            found.append(age.public_key(text.strip()))
        except BadUsage as error:
            raise BadUsage(f"-{PUBLIC.name}={text:.70}: {error}") from None
    return tuple(dict.fromkeys(found))


def private_keys(values: Mapping[str, Any]) -> age.PrivateKeys:
    """The keys that decrypt backups.  Raises BadUsage if their file is unusable now."""
    path = values[PRIVATE.key]
    if not path:
        return age.NO_KEYS
    _reject_private_key(PRIVATE, path, "use the path of a file that contains it")
    _read(path)
    return age.PrivateKeys(read=lambda: _read(path))


def private_keys_of_scheduler(values: Mapping[str, Any]) -> age.PrivateKeys:
    """The same, with advice for an operator who reads the error elsewhere."""
    return evolve(private_keys(values), advice=f"start the scheduler with -{PRIVATE.name}")


def check(values: Mapping[str, Any]) -> None:
    """Raises BadUsage unless the scheduler can work with these flags."""
    public, private = public_keys(values), private_keys(values).read()
    if values["restore_policy"] == "auto" and public and not _decrypts(private, public):
        raise BadUsage(
            f"-restore-policy=auto needs a -{PRIVATE.name} with the private key of a -{PUBLIC.name}"
        )


def warnings(values: Mapping[str, Any]) -> list[str]:
    """What a scheduler's operator has probably not intended."""
    public, private = public_keys(values), private_keys(values).read()
    if not (private and values["backup_url"]) or _decrypts(private, public):
        return []
    if not public:
        return [f"new backups are not encrypted: -{PRIVATE.name} only decrypts; set -{PUBLIC.name}"]
    return [f"-{PRIVATE.name} cannot decrypt new backups: it has no key for any -{PUBLIC.name}"]


def _decrypts(private: Sequence[str], public: Sequence[str]) -> bool:
    return any(age.public_key_of(one) in public for one in private)


def _read(path: str) -> tuple[str, ...]:
    keys = tuple(read_secret(PRIVATE.name, path).split())
    try:
        for key in keys:
            age.public_key_of(key)
    except BadUsage as error:
        raise BadUsage(f"-{PRIVATE.name}={path}: has a line that {error}") from None
    return keys


def _reject_private_key(flag: f.Flag, text: str, advice: str) -> None:
    """Before any other check, whose error would repeat `text`."""
    if age.SECRET_PREFIX in text.upper():
        raise BadUsage(f"-{flag.name}: the value is a private key: {advice}")
