"""HDFS with failing DataNodes, safe mode and other users."""

import pytest

from etcdmesos.adapters.backups.target import TargetBusy, TargetFailed, Withheld
from etcdmesos.adapters.backups.targets.datanodes import datanodes_of
from etcdmesos.adapters.backups.targets.trial_write import try_writing
from etcdmesos.adapters.backups.upload import UploadFailed, send
from tests.adapters.backups.hdfs_cluster import HOSTS, hdfs_cluster
from tests.adapters.backups.places import CLUSTER, LIMITS, target_of

pytestmark = pytest.mark.usefixtures("quick_retries")

NEAREST = HOSTS[0]


@pytest.fixture
def hdfs(tmp_path):
    datanodes_of.cache_clear()  # an earlier test may have used the same port
    with hdfs_cluster(tmp_path) as cluster:
        yield cluster


def write(hdfs):
    target_of(hdfs.access).write("x.db", b"data")


def read(hdfs):
    """Read the file that `write` stores, and assert that it is intact."""
    with target_of(hdfs.access).read("x.db", seconds=60.0) as blocks:
        assert b"".join(blocks) == b"data"


def upload(hdfs):
    target = target_of(hdfs.access)
    prepared = target.prepare_upload("x.db", size=4, seconds=60.0)
    try:
        send(iter([b"data"]), 4, prepared, LIMITS)
    except UploadFailed:
        target.abandon("x.db", prepared)
        raise


@pytest.mark.parametrize("operation", [read, write, upload])
def test_a_stopped_datanode_is_tried_only_once_and_its_address_is_logged(hdfs, operation, caplog):
    """The NameNode redirects to the DataNode NEAREST ("localhost") unless a client excludes it.

    It does so even after that node has stopped.  Once all DataNodes are stopped, the operation
    fails.
    """
    caplog.set_level("INFO", "etcdmesos")
    write(hdfs)
    hdfs.redirects.clear()
    hdfs.stop(NEAREST)
    operation(hdfs)
    read(hdfs)
    assert hdfs.redirects.count(NEAREST) == 1
    [logged] = caplog.records
    assert "DataNode localhost:" in logged.reason

    for host in HOSTS[1:]:
        hdfs.stop(host)
    with pytest.raises(TargetBusy, match=r"x.db at DataNode [\w.]+:\d+: connection refused$"):
        operation(hdfs)


@pytest.mark.parametrize("operation", [read, write, upload])
@pytest.mark.parametrize("name", ["127.0.1.1", "x" * 70], ids=["another address", "no address"])
def test_the_local_datanode_is_avoided_whatever_its_name_resolves_to(hdfs, operation, name):
    """The NameNode redirects to the stopped local DataNode under `name`, but excludes only by IP.

    The operation must still succeed.  Debian maps a machine's own name to 127.0.1.1, and the long
    name never reaches DNS.
    """
    write(hdfs)
    hdfs.names[NEAREST] = name
    hdfs.stop(NEAREST)
    operation(hdfs)


def test_uploads_avoid_the_datanode_of_a_failed_upload(hdfs):
    """NEAREST is the NameNode's first choice, and rejects uploads.  Later uploads must succeed."""
    hdfs.datanodes[NEAREST].faults.refuse = 500
    with pytest.raises(UploadFailed):
        upload(hdfs)
    upload(hdfs)
    # The NameNode now picks that DataNode twice more, although the client excludes it.
    hdfs.random_choices = iter([NEAREST, NEAREST])
    upload(hdfs)


def test_datanodes_that_failed_earlier_are_retried_when_no_other_is_left(hdfs):
    """All DataNodes fail during the first read.  Then all but the stopped NEAREST recover."""
    write(hdfs)
    hdfs.stop(NEAREST)
    hdfs.errors["DataNode"] = "IOException", "planted"
    with pytest.raises(TargetBusy):
        read(hdfs)
    hdfs.errors.clear()
    read(hdfs)


@pytest.mark.parametrize(
    ("where", "exception", "message", "expected"),
    [
        ("OPEN", "SafeModeException", "Name node is in safe mode.", TargetBusy),
        ("DataNode", "RemoteException", "Name node is in safe mode.", TargetBusy),
        ("OPEN", "IOException", "No active nodes contain this block", TargetBusy),
        ("OPEN", "InvalidToken", "token is expired", TargetFailed),
        ("OPEN", "AccessControlException", "Permission denied", Withheld),
    ],
)
def test_a_403_marks_a_file_as_unreadable_only_if_hdfs_says_that_access_is_denied(
    hdfs, where, exception, message, expected
):
    """Listings and checks mark a backup as damaged if one of its files is Withheld.

    The NameNode's OPEN or the DataNode answers 403 with this exception.  TargetBusy is transient.
    """
    write(hdfs)
    hdfs.errors[where] = exception, message
    with pytest.raises(TargetFailed, match=message) as caught:
        read(hdfs)
    assert caught.type is expected


@pytest.mark.parametrize("existing", [{}, {"/etcd/demo": "755"}])
def test_new_files_and_folders_are_private(hdfs, existing):
    """/etcd/demo is the cluster's folder.  If it already exists, it keeps its mode."""
    hdfs.modes |= existing
    target_of(hdfs.access).below("x.log").write("1.seg", b"data")
    upload(hdfs)
    assert hdfs.modes == {
        "/": "755",
        "/etcd": "755",
        "/etcd/demo": "700",
        "/etcd/demo/x.db": "640",
        "/etcd/demo/x.log": "750",
        "/etcd/demo/x.log/1.seg": "640",
        **existing,
    }


def test_checking_write_access_creates_no_folder_for_the_cluster(hdfs):
    """`hdfs.modes` has every path that was created.  The cluster's folder would be /etcd/demo."""
    try_writing(hdfs.access, CLUSTER)
    assert "/etcd/demo" not in hdfs.modes
