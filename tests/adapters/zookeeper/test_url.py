"""zk:// URLs: what they mean, and that no error shows a password."""

import subprocess
import sys

import pytest
from kazoo import exceptions

from etcdmesos.adapters.zookeeper.client import ZooKeeperUrl, describe_zk_error
from etcdmesos.errors import BadUsage


def test_a_url_is_parsed_and_normalized() -> None:
    """The URL has several servers, a default port, an IPv6 address and a trailing slash."""
    url = ZooKeeperUrl.parse("zk://h1:2181, h2,[::1]:3/etcd/mesos/")
    assert url.hosts == ("h1:2181", "h2:2181", "[::1]:3")
    assert (url.path, url.user, url.password) == ("/etcd/mesos", "", "")
    assert str(url) == "zk://h1:2181,h2:2181,[::1]:3/etcd/mesos"


def test_credentials_are_masked() -> None:
    """Neither str nor repr shows the password, which may contain a colon and an @."""
    url = ZooKeeperUrl.parse("zk://me:se:c@ret@h1/etcd")
    assert (url.user, url.password) == ("me", "se:c@ret")
    assert str(url) == "zk://me:***@h1:2181/etcd"
    assert "c@ret" not in repr(url)


@pytest.mark.parametrize(
    "text",
    [
        "",
        "h1:2181/path",
        "zk://",
        "zk:///path",
        "zk://h1",
        "zk://h1/",
        "zk://h1:x/path",
        "zk://h1:0/path",
        "zk://h1:70000/path",
        "zk://h1,,h2/path",
        "zk://h 1/path",
        "zk://h1:2181/a,h2:2181/a",
        "zk://h1/a/../b",
        "zk://h1/a\nb",
        "zk://@h1/path",
        "zk://me@h1/path",
        "zk://:secret@h1/path",
        "zk://me:@h1/path",
    ],
)
def test_a_malformed_url_is_rejected_in_one_line(text: str) -> None:
    with pytest.raises(BadUsage) as caught:
        ZooKeeperUrl.parse(text)
    assert "\n" not in str(caught.value)


@pytest.mark.parametrize(
    "text", ["zk://me:top/secret@h1/path", "zk://me:topsecret@h1", "zk//me:topsecret@h1/path"]
)
def test_the_error_for_a_malformed_zookeeper_url_omits_the_password(text: str) -> None:
    """This holds even if the error is a slash in the password."""
    with pytest.raises(BadUsage) as caught:
        ZooKeeperUrl.parse(text)
    assert "secret" not in str(caught.value)


def test_urls_with_the_same_servers_and_user_share_a_session() -> None:
    url = ZooKeeperUrl.parse("zk://h1,h2/etcd")
    assert url.can_share_session(ZooKeeperUrl.parse("zk://h2:2181,h1/mesos"))
    assert not url.can_share_session(ZooKeeperUrl.parse("zk://h1/mesos"))
    assert not url.can_share_session(url.with_credentials("me", "secret"))


def test_the_library_imports_with_an_older_kazoo() -> None:
    """An application may use kazoo 2.10, which lacks one of the exception classes."""
    older = "import kazoo.exceptions as known; del known.SessionClosedRequireSaslError"
    program = f"{older}; from etcdmesos import discovery"
    assert subprocess.run([sys.executable, "-c", program]).returncode == 0
    assert "access control" in describe_zk_error(exceptions.SessionClosedRequireSaslError())
