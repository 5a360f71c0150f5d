"""The file of -admin-token-file: one token, or one for each operator."""

import os
from pathlib import Path

import pytest

from etcdmesos.adapters.admin_tokens import TokenFile, read_token, read_tokens
from etcdmesos.errors import BadUsage
from tests.support.admin_stand import scheduler

ONE, OTHER = "correct-horse-battery", "staple-battery-horse-correct"


@pytest.mark.parametrize(
    ("text", "tokens"),
    [
        (ONE, {"": ONE}),
        (f"{ONE}:b", {"": f"{ONE}:b"}),  # an unnamed token may contain a colon
        (f"alice:{ONE}\n", {"alice": ONE}),
        (f"# of the team\nalice:{ONE}\n\nbob@home:{OTHER}\n", {"alice": ONE, "bob@home": OTHER}),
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
    "text", [f"{ONE}\n{OTHER}", f"alice:{ONE}\nalice:{OTHER}", f"alice:{ONE}\nbob:short", "short"]
)
def test_an_invalid_token_file_is_refused_without_showing_tokens(tmp_path: Path, text: str) -> None:
    """Two unnamed tokens are invalid, because the history could not distinguish them."""
    file = tmp_path / "tokens"
    file.write_text(text)
    with pytest.raises(BadUsage) as caught:
        read_tokens("admin-token-file", str(file))
    said = str(caught.value)
    assert said.startswith(f"-admin-token-file={file}")
    assert not any(secret in said for secret in (ONE, OTHER, "short"))


def test_a_token_can_be_replaced_without_a_restart(tmp_path: Path) -> None:
    """Otherwise a leaked token would stay valid."""
    file = tmp_path / "tokens"
    file.write_text(ONE)
    tokens = TokenFile("admin-token-file", str(file))
    for text, known in ((f"alice:{OTHER}", [OTHER]), ("", []), (ONE, [ONE])):
        file.write_text(text)
        assert [token for _, token in tokens.items()] == known


@pytest.mark.parametrize(
    ("content", "statuses"),
    [
        (f"bob:{OTHER}", [401, 200]),
        (f"bob:{OTHER}\ncarol:short", [401, 200]),
        (f"#alice:{ONE}\nbob:{OTHER}\nmistake", [401, 200]),
        (f"#alice:{ONE}\n#bob:{OTHER}", [403, 403]),
        (f"#alice:{ONE}", [403, 403]),
        ("", [403, 403]),
        (Path.mkdir, [403, 403]),
        (os.mkfifo, [403, 403]),
        (Path.exists, [403, 403]),  # it stays missing
    ],
)
def test_a_removed_token_is_refused_even_if_the_token_file_is_now_invalid_or_missing(
    tmp_path: Path, content, statuses
) -> None:
    """A token is always required, and a repaired file works without a restart."""
    link, valid, edited = (tmp_path / name for name in ("tokens", "valid", "edited"))
    valid.write_text(f"alice:{ONE}\nbob:{OTHER}")
    if isinstance(content, str):
        edited.write_text(content)
    else:
        content(edited)
    link.symlink_to(valid)
    with scheduler(tokens=TokenFile("admin-token-file", str(link))) as running:

        def status(token: str) -> int:
            return running.asked("GET", "/v1/whoami", "", {"Authorization": f"Bearer {token}"})[0]

        for target, expected in ((edited, statuses), (valid, [200, 200])):
            link.unlink()
            link.symlink_to(target)
            assert [status(ONE), status(OTHER)] == expected
            assert {status(""), status(f"#alice:{ONE}")} <= {401, 403}


def test_a_token_file_that_becomes_invalid_is_logged_once(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    file = tmp_path / "tokens"
    file.write_text(ONE)
    tokens = TokenFile("admin-token-file", str(file))
    file.write_text(f"{ONE}\n{OTHER}")
    assert [dict(tokens.items()) for _ in range(2)] == 2 * [{"": ONE}]
    (logged,) = (vars(one) for one in caplog.records if "secret file" in one.message)
    assert logged["reason"].startswith(f"-admin-token-file={file}: each line")
    assert ONE not in str(logged)


def test_only_the_scheduler_suggests_creating_a_missing_token_file(tmp_path: Path) -> None:
    """A new token for etcd-mesos-ctl would not match the schedulers' token."""
    file = str(tmp_path / "tokens")
    with pytest.raises(BadUsage, match="create it with"):
        read_tokens("admin-token-file", file)
    with pytest.raises(BadUsage, match="a token from the schedulers' -admin-token"):
        read_token("token-file", file)
