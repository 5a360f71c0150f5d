"""The file that etcd-mesos-ctl report makes, to be attached to a bug report."""

import json
import tarfile

import pytest

from etcdmesos.cli import ctl
from etcdmesos.cli.ctl.status import without_secrets
from etcdmesos.errors import BadUsage
from tests.support.admin_stand import TOKEN, TOKENS, scheduler


def packed(path):
    """Return the text of each file in the archive, by its name without the top folder."""
    with tarfile.open(path) as archive:
        return {
            name.partition("/")[2]: archive.extractfile(name).read().decode()
            for name in archive.getnames()
        }


def test_a_report_contains_the_clusters_state_but_no_token(tmp_path):
    """Only its owner can read it.  It lists each missing part with the reason."""
    with scheduler() as running:
        flag = f"-admin={running.address}"
        ctl.run([flag, "report", str(tmp_path / "all")], {"ETCD_MESOS_TOKEN": TOKEN})
        ctl.run([flag, "report", str(tmp_path / "less")], {})
        with pytest.raises(BadUsage, match="less: File exists"):
            ctl.run([flag, "report", str(tmp_path / "less")], {})
    found = packed(tmp_path / "all")
    assert (tmp_path / "all").stat().st_mode & 0o777 == 0o600
    assert json.loads(found["record.json"])["record"]["cluster_name"] == "c"
    assert {"versions.json", "status.json", "events.json", "metrics.txt"} < found.keys()
    assert not any(token in text for token in TOKENS.values() for text in found.values())
    less = packed(tmp_path / "less")
    assert "record.json" not in less
    assert less["missing.txt"].startswith("record.json: a token is needed")


@pytest.mark.parametrize(
    ("text", "left"),
    [
        ("zk://etcd:geheim@zk1:2181/x", "zk://***@zk1:2181/x"),
        ("Authorization: Bearer abc.def-1 sent", "Authorization: Bearer *** sent"),
        ('"password":"geheim"', '"password":"***"'),
        ("?password=geheim&user=a", "?password=***&user=a"),
        # These formats appear in etcd's logs.
        (
            '"msg":"invalid auth token","token":"kTaQ.12"}',
            '"msg":"invalid auth token","token":"***"}',
        ),
        (
            "authenticate:<name:root simple_token:kTaQ >",
            "authenticate:<name:root simple_token:*** >",
        ),
        ("auth: invalid auth token: kTaQ.12", "auth: invalid auth token: ***"),
        ("a\n-----BEGIN EC PRIVATE KEY-----\nMHc\n-----END EC PRIVATE KEY-----\nb", "a\n***\nb"),
        ("http://10.0.0.1:2379 and etcd@home", "http://10.0.0.1:2379 and etcd@home"),
    ],
)
def test_text_that_looks_like_a_secret_is_masked(text, left):
    assert without_secrets(text) == left
