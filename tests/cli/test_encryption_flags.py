"""Parsing and validation of the key flags for encrypted backups."""

from __future__ import annotations

from pathlib import Path

import pytest

from etcdmesos.adapters.backups import age
from etcdmesos.errors import BadUsage
from tests.cli.scheduler_setups import setup_of
from tests.support.age_keys import Key

KEY, OTHER = Key.new(), Key.new()
PUBLIC, PRIVATE = "-backup-public-key=", "-backup-private-key-file="


@pytest.fixture(autouse=True)
def files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    KEY.saved(Path("key"))
    Path("public").write_text(KEY.public)
    Path("typo").write_text(KEY.private[:-1])


def parsed(*arguments: str, **environment: str):
    return setup_of(["-master=m:5050", "-backup-url=s3://b", *arguments], environment).backups


def test_several_public_keys_may_be_given() -> None:
    for backups in (
        parsed(PUBLIC + KEY.public, PUBLIC + OTHER.public, PUBLIC + KEY.public),
        parsed(f"{PUBLIC}{KEY.public}, {OTHER.public}"),
        parsed(ETCD_MESOS_BACKUP_PUBLIC_KEY=f"{KEY.public} {OTHER.public}"),
    ):
        assert backups.public_keys == (KEY.public, OTHER.public)


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        ([PUBLIC], "is not an age public key"),
        ([PUBLIC + KEY.public[:-1]], "is not an age public key"),
        ([PUBLIC + KEY.private], "is a private key: use the public key"),
        ([PRIVATE + KEY.private], "is a private key: use the path"),
        ([PRIVATE + "nothing"], "No such file"),
        ([PRIVATE + "public"], "is not an age private key"),
        ([PRIVATE + "typo"], "is not an age private key"),
        ([PUBLIC + KEY.public, "-restore-policy=auto"], "auto needs a -backup-private-key-file"),
        ([PUBLIC + OTHER.public, PRIVATE + "key", "-restore-policy=auto"], "auto needs"),
    ],
    ids=range(9),
)
def test_bad_keys_are_refused_at_the_start_and_never_shown(arguments: list[str], said: str) -> None:
    with pytest.raises(BadUsage, match=said) as raised:
        parsed(*arguments)
    assert KEY.private[16:40] not in str(raised.value)


def test_a_backup_private_key_without_its_public_key_gets_a_warning() -> None:
    def warned(*arguments: str) -> str:
        return "".join(parsed(*arguments).warnings())

    assert "set -backup-public-key to encrypt" in warned(PRIVATE + "key")
    assert "cannot decrypt new backups" in warned(PRIVATE + "key", PUBLIC + OTHER.public)
    assert warned(PRIVATE + "key", PUBLIC + OTHER.public, PUBLIC + KEY.public) == ""
    assert warned(PUBLIC + KEY.public) == ""


def test_the_file_of_private_keys_is_read_again_for_each_use() -> None:
    keys = parsed(PRIVATE + "key").private_keys
    stored = b"".join(age.encrypt([b"data"], 4, [OTHER.public])[1])
    Path("key").write_text(f"{KEY.private}\n\n# the new one\n{OTHER.private}\n")
    assert list(age.decrypt([stored], keys, "x")) == [b"data"]
    Path("key").unlink()
    with pytest.raises(age.NoKey, match="-backup-private-key-file=key: No such file"):
        list(age.decrypt([stored], keys, "x"))
