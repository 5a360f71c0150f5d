"""Parsing and validation of the key flags for encrypted backups."""

from pathlib import Path

import pytest

from etcdmesos.adapters.backups import age
from etcdmesos.errors import BadUsage
from tests.cli.scheduler_setups import setup_of
from tests.support.age_keys import Key

KEY, OTHER = Key.new(), Key.new()
PUBLIC_KEY_FLAG, PRIVATE_KEY_FLAG = "-backup-public-key=", "-backup-private-key-file="


@pytest.fixture(autouse=True)
def files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    KEY.saved(Path("key"))
    Path("public").write_text(KEY.public)
    Path("typo").write_text(KEY.private[:-1])


def parse_backup_flags(*arguments: str, **environment: str):
    return setup_of(["-master=m:5050", "-backup-url=s3://b", *arguments], environment).backups


def test_several_public_keys_may_be_given() -> None:
    for backups in (
        parse_backup_flags(
            PUBLIC_KEY_FLAG + KEY.public,
            PUBLIC_KEY_FLAG + OTHER.public,
            PUBLIC_KEY_FLAG + KEY.public,
        ),
        parse_backup_flags(f"{PUBLIC_KEY_FLAG}{KEY.public}, {OTHER.public}"),
        parse_backup_flags(ETCD_MESOS_BACKUP_PUBLIC_KEY=f"{KEY.public} {OTHER.public}"),
    ):
        assert backups.public_keys == (KEY.public, OTHER.public)


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ([PUBLIC_KEY_FLAG], "is not an age public key"),
        ([PUBLIC_KEY_FLAG + KEY.public[:-1]], "is not an age public key"),
        ([PUBLIC_KEY_FLAG + KEY.private], "is a private key: use the public key"),
        ([PRIVATE_KEY_FLAG + KEY.private], "is a private key: use the path"),
        ([PRIVATE_KEY_FLAG + "nothing"], "No such file"),
        ([PRIVATE_KEY_FLAG + "public"], "is not an age private key"),
        ([PRIVATE_KEY_FLAG + "typo"], "is not an age private key"),
        (
            [PUBLIC_KEY_FLAG + KEY.public, "-restore-policy=auto"],
            "auto needs a -backup-private-key-file",
        ),
        (
            [PUBLIC_KEY_FLAG + OTHER.public, PRIVATE_KEY_FLAG + "key", "-restore-policy=auto"],
            "auto needs",
        ),
    ],
    ids=range(9),
)
def test_bad_keys_are_refused_at_the_start_and_never_shown(
    arguments: list[str], error: str
) -> None:
    """KEY and OTHER are two key pairs.

    The file "key" has the private key of KEY, "public" its public key, and "typo" a truncated
    private key.  An automatic restore needs a private key that matches a public key.
    """
    with pytest.raises(BadUsage, match=error) as raised:
        parse_backup_flags(*arguments)
    assert KEY.private[16:40] not in str(raised.value)


def test_a_backup_private_key_without_its_public_key_gets_a_warning() -> None:
    """The file "key" has the private key of KEY.  OTHER is another key pair."""

    def warnings_for(*arguments: str) -> str:
        return "".join(parse_backup_flags(*arguments).warnings())

    assert "set -backup-public-key to encrypt" in warnings_for(PRIVATE_KEY_FLAG + "key")
    assert "cannot decrypt new backups" in warnings_for(
        PRIVATE_KEY_FLAG + "key", PUBLIC_KEY_FLAG + OTHER.public
    )
    assert (
        warnings_for(
            PRIVATE_KEY_FLAG + "key", PUBLIC_KEY_FLAG + OTHER.public, PUBLIC_KEY_FLAG + KEY.public
        )
        == ""
    )
    assert warnings_for(PUBLIC_KEY_FLAG + KEY.public) == ""


def test_the_file_of_private_keys_is_read_again_for_each_use() -> None:
    """The file "key" has only the private key of KEY when the flags are parsed."""
    keys = parse_backup_flags(PRIVATE_KEY_FLAG + "key").private_keys
    stored = b"".join(age.encrypt([b"data"], 4, [OTHER.public])[1])
    Path("key").write_text(f"{KEY.private}\n\n# the new one\n{OTHER.private}\n")
    assert list(age.decrypt([stored], keys, "x")) == [b"data"]
    Path("key").unlink()
    with pytest.raises(age.NoKey, match="-backup-private-key-file=key: No such file"):
        list(age.decrypt([stored], keys, "x"))
