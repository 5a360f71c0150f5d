"""The file of -admin-token-file: one token, or one for each operator."""

import os
from pathlib import Path

import pytest

from etcdmesos.adapters.admin_tokens import TokenFile, read_token, read_tokens
from etcdmesos.errors import BadUsage
from tests.support.admin_stand import scheduler

TOKEN, OTHER_TOKEN = "correct-horse-battery", "staple-battery-horse-correct"


@pytest.mark.parametrize(
    ("text", "tokens"),
    [
        (TOKEN, {"": TOKEN}),
        (f"{TOKEN}:b", {"": f"{TOKEN}:b"}),  # an unnamed token may contain a colon
        (f"alice:{TOKEN}\n", {"alice": TOKEN}),
        (
            f"# of the team\nalice:{TOKEN}\n\nbob@home:{OTHER_TOKEN}\n",
            {"alice": TOKEN, "bob@home": OTHER_TOKEN},
        ),
    ],
)
def test_the_admin_token_file_accepts_an_optional_name_before_each_token(
    tmp_path: Path, text: str, tokens: dict[str, str]
) -> None:
    """The history uses the name to show which operator sent a request."""
    file = tmp_path / "tokens"
    file.write_text(text)
    assert read_tokens("admin-token-file", str(file)) == tokens


@pytest.mark.parametrize(
    "text",
    [
        f"{TOKEN}\n{OTHER_TOKEN}",
        f"alice:{TOKEN}\nalice:{OTHER_TOKEN}",
        f"alice:{TOKEN}\nbob:short",
        "short",
    ],
)
def test_an_invalid_token_file_is_refused_without_showing_tokens(tmp_path: Path, text: str) -> None:
    """Two unnamed tokens are invalid, because the history could not distinguish them."""
    file = tmp_path / "tokens"
    file.write_text(text)
    with pytest.raises(BadUsage) as caught:
        read_tokens("admin-token-file", str(file))
    message = str(caught.value)
    assert message.startswith(f"-admin-token-file={file}")
    assert not any(secret in message for secret in (TOKEN, OTHER_TOKEN, "short"))


def test_a_token_can_be_replaced_without_a_restart(tmp_path: Path) -> None:
    """Otherwise a leaked token would stay valid."""
    file = tmp_path / "tokens"
    file.write_text(TOKEN)
    tokens = TokenFile("admin-token-file", str(file))
    for text, valid_tokens in ((f"alice:{OTHER_TOKEN}", [OTHER_TOKEN]), ("", []), (TOKEN, [TOKEN])):
        file.write_text(text)
        assert [token for _, token in tokens.items()] == valid_tokens


@pytest.mark.parametrize(
    ("content", "statuses"),
    [
        (f"bob:{OTHER_TOKEN}", [401, 200]),
        (f"bob:{OTHER_TOKEN}\ncarol:short", [401, 200]),
        (f"#alice:{TOKEN}\nbob:{OTHER_TOKEN}\nmistake", [401, 200]),
        (f"#alice:{TOKEN}\n#bob:{OTHER_TOKEN}", [401, 401]),
        (f"#alice:{TOKEN}", [401, 401]),
        ("", [401, 401]),
        (Path.mkdir, [401, 401]),
        (os.mkfifo, [401, 401]),
        (Path.exists, [401, 401]),  # it stays missing
    ],
)
def test_a_removed_token_is_refused_even_if_the_token_file_is_now_invalid_or_missing(
    tmp_path: Path, content, statuses
) -> None:
    """alice's token is removed, and `statuses` are the responses to alice and to bob.

    `content` is the file's new text, or a function that creates something else at its path.  The
    repaired file works without a restart.
    """
    link, valid, edited = (tmp_path / name for name in ("tokens", "valid", "edited"))
    valid.write_text(f"alice:{TOKEN}\nbob:{OTHER_TOKEN}")
    if isinstance(content, str):
        edited.write_text(content)
    else:
        content(edited)
    link.symlink_to(valid)
    with scheduler(tokens=TokenFile("admin-token-file", str(link))) as running:

        def status(token: str) -> int:
            return running.http_request(
                "GET", "/v1/whoami", "", {"Authorization": f"Bearer {token}"}
            )[0]

        for target, expected in ((edited, statuses), (valid, [200, 200])):
            link.unlink()
            link.symlink_to(target)
            assert [status(TOKEN), status(OTHER_TOKEN)] == expected
            assert {status(""), status(f"#alice:{TOKEN}")} == {401}


def test_a_token_file_that_becomes_invalid_is_logged_once(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Two unnamed tokens make the file invalid.  The old token is still in it, and stays valid."""
    file = tmp_path / "tokens"
    file.write_text(TOKEN)
    tokens = TokenFile("admin-token-file", str(file))
    file.write_text(f"{TOKEN}\n{OTHER_TOKEN}")
    assert [dict(tokens.items()) for _ in range(2)] == 2 * [{"": TOKEN}]
    (logged,) = (vars(record) for record in caplog.records if "secret file" in record.message)
    assert logged["reason"].startswith(f"-admin-token-file={file}: each line")
    assert TOKEN not in str(logged)


def test_only_the_scheduler_suggests_creating_a_missing_token_file(tmp_path: Path) -> None:
    """-admin-token-file is the scheduler's flag, and -token-file is that of etcd-mesos-ctl.

    A new token for etcd-mesos-ctl would not match the schedulers' token.
    """
    file = str(tmp_path / "tokens")
    with pytest.raises(BadUsage, match="create it with"):
        read_tokens("admin-token-file", file)
    with pytest.raises(BadUsage, match="a token from the schedulers' -admin-token"):
        read_token("token-file", file)
