"""Parsing of Go-style flags, from the command line and from the environment."""

from typing import Any

import pytest

from etcdmesos import flags as f
from etcdmesos.cli.flags import parse as parse_flags
from etcdmesos.errors import BadUsage

FLAGS = (
    f.Flag("master", f.text, "", "the master"),
    f.Flag("cluster-size", f.whole_number, 3, "members"),
    f.Flag("log_dir", f.text, "", "logs"),
    f.Flag("limit", f.number, 1.5, "a limit, 100% of it"),
    f.Flag("single", f.boolean, True, "one each"),
    f.Flag("option", f.text, (), "an option", repeatable=True),
)


def parse(*arguments: str, **environment: str) -> dict[str, Any]:
    return parse_flags("program", "Does things.", FLAGS, arguments, environment)


def test_unset_flags_have_their_defaults() -> None:
    """`parse` uses six sample flags, which this file defines with these defaults."""
    assert parse() == {
        "master": "",
        "cluster_size": 3,
        "log_dir": "",
        "limit": 1.5,
        "single": True,
        "option": (),
    }


@pytest.mark.parametrize(
    "arguments",
    [
        ("-cluster-size=5",),
        ("--cluster-size=5",),
        ("-cluster-size", "5"),
        ("--cluster-size", "5"),
    ],
)
def test_a_flag_takes_one_or_two_dashes_and_an_equals_sign_or_a_space(
    arguments: tuple[str, ...],
) -> None:
    assert parse(*arguments)["cluster_size"] == 5


def test_a_flag_name_may_contain_an_underscore() -> None:
    """The original etcd-mesos spells `-log_dir` this way."""
    assert parse("-log_dir=/x")["log_dir"] == "/x"


def test_a_value_may_be_empty_or_contain_equals_signs_spaces_and_dashes() -> None:
    assert parse("-master=a=b c --d")["master"] == "a=b c --d"
    assert parse("-master=")["master"] == ""
    assert parse("-option=--x=1")["option"] == ("--x=1",)


def test_flags_are_read_from_prefixed_environment_variables() -> None:
    values = parse(
        ETCD_MESOS_CLUSTER_SIZE="5", ETCD_MESOS_LOG_DIR="/y", ETCD_MESOS_SINGLE="false", OTHER="x"
    )
    assert (values["cluster_size"], values["log_dir"], values["single"]) == (5, "/y", False)


def test_quotes_and_whitespace_around_a_variables_value_are_stripped() -> None:
    """`env $(cat FILE)` keeps CR, and `docker run --env-file` also keeps quotation marks."""
    values = parse(
        ETCD_MESOS_MASTER="m:5050\r",
        ETCD_MESOS_LOG_DIR='"/var/log/x" \r',
        ETCD_MESOS_OPTION="'a=1 b=2'",
        ETCD_MESOS_CLUSTER_SIZE=" 5 ",
    )
    assert (values["master"], values["log_dir"]) == ("m:5050", "/var/log/x")
    assert (values["option"], values["cluster_size"]) == (("a=1", "b=2"), 5)


def test_a_flag_overrides_its_variable_even_if_the_variable_is_invalid() -> None:
    assert parse("-cluster-size=1", ETCD_MESOS_CLUSTER_SIZE="many")["cluster_size"] == 1


def test_a_flag_that_is_given_twice_has_its_last_value() -> None:
    assert parse("-cluster-size=1", "--cluster-size", "7")["cluster_size"] == 7


def test_a_repeatable_flag_collects_its_values_in_order() -> None:
    """In a variable, spaces separate the values.  The command line replaces all of those."""
    assert parse("-option=a=1", "--option", "b=2")["option"] == ("a=1", "b=2")
    assert parse(ETCD_MESOS_OPTION="a=1  b=2")["option"] == ("a=1", "b=2")
    assert parse("-option=c=3", ETCD_MESOS_OPTION="a=1 b=2")["option"] == ("c=3",)


@pytest.mark.parametrize("spelling", ["true", "True", "1", "t", "T"])
def test_go_spellings_of_true_are_accepted(spelling: str) -> None:
    assert parse(f"-single={spelling}")["single"] is True


@pytest.mark.parametrize("spelling", ["false", "FALSE", "0", "f"])
def test_go_spellings_of_false_are_accepted(spelling: str) -> None:
    assert parse(f"-single={spelling}")["single"] is False


def test_a_boolean_flag_without_a_value_is_true() -> None:
    """`-single` is short for `-single=true`."""
    assert parse("-single", ETCD_MESOS_SINGLE="false")["single"] is True


@pytest.mark.parametrize(
    ("arguments", "environment", "error"),
    [
        (("-unknown=1",), {}, "-unknown"),
        (("--cluster-siz=1",), {}, "--cluster-siz"),
        (("-clus",), {}, "-clus"),
        (("-hello",), {}, "-hello"),
        (("-host=x",), {}, "-host"),
        (("stray",), {}, "stray"),
        (("-cluster-size",), {}, "-cluster-size"),
        (("-cluster-size=three",), {}, "-cluster-size: 'three' is not a whole number"),
        (("-cluster-size=3.5",), {}, "-cluster-size: '3.5' is not a whole number"),
        (("-cluster-size=",), {}, "-cluster-size: '' is not a whole number"),
        (("-limit=x",), {}, "-limit: 'x' is not a number"),
        (("-limit=nan",), {}, "-limit: 'nan' is not a finite number"),
        (("-limit=inf",), {}, "-limit: 'inf' is not a finite number"),
        (("-single=maybe",), {}, "-single: 'maybe' is neither true nor false"),
        ((), {"ETCD_MESOS_CLUSTER_SIZE": "x"}, "ETCD_MESOS_CLUSTER_SIZE: 'x' is not a whole"),
        ((), {"ETCD_MESOS_SINGLE": ""}, "ETCD_MESOS_SINGLE: '' is neither true nor false"),
    ],
)
def test_a_usage_error_is_one_line_that_names_the_flag_or_variable(
    arguments: tuple[str, ...], environment: dict[str, str], error: str
) -> None:
    with pytest.raises(BadUsage) as caught:
        parse(*arguments, **environment)
    assert error in str(caught.value)
    assert "\n" not in str(caught.value)


@pytest.mark.parametrize("spelling", ["-h", "-help", "--help"])
def test_help_lists_the_flags(spelling: str, capsys: pytest.CaptureFixture[str]) -> None:
    """Help names every flag with its default and its variable, and ends with status 0."""
    with pytest.raises(SystemExit) as caught:
        parse(spelling)
    assert caught.value.code == 0
    text = capsys.readouterr().out
    for flag in FLAGS:
        assert f"-{flag.name}" in text
    # A percent sign in a flag's description is printed as it is.
    assert "100% of it" in text
    assert "(default: 3)" in text
    assert "(default: true)" in text
    # An empty default is not shown.
    assert "the master\n" in text
    assert "$ETCD_MESOS_CLUSTER_SIZE" in text


def test_help_lists_flags_under_one_heading_per_group(capsys: pytest.CaptureFixture[str]) -> None:
    """A default duration is shown in a form that the flag accepts."""
    flags = (
        *f.group("Cluster", f.Flag("size", f.whole_number, 3, "members")),
        *f.group("Times", f.Flag("timeout", f.duration, 240.0, "how long")),
        *f.group("Cluster", f.Flag("name", f.text, "", "its name", unset="that of the host")),
    )
    with pytest.raises(SystemExit):
        parse_flags("program", "Does things.", flags, ["-help"], {})
    text = capsys.readouterr().out
    expected = ("Cluster:", "-size=NUMBER", "-name=", "that of the host", "Times:", "(default: 4m)")
    positions = [text.index(part) for part in expected]
    assert positions == sorted(positions)
    assert text.count("Cluster:") == 1
