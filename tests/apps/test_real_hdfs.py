"""Backups work on a real HDFS while the NameNode still sends clients to a stopped DataNode."""

import json
import uuid

import pytest

from etcdmesos.adapters.backups.target import TargetBusy, Withheld
from etcdmesos.adapters.backups.targets.datanodes import datanodes_of
from etcdmesos.contracts.backup_target import BackupTargetContract
from tests.adapters.backups.places import CLUSTER, access, target_of
from tests.apps.hdfs import DATANODES, NAMENODE, ask_namenode, live_datanodes, running_hdfs
from tests.end_to_end.clusters import running_cluster
from tests.end_to_end.restores import last_logged_revision
from tests.support.waiting import until

STOPPED = DATANODES[0]


def target(path, user="etcd"):
    return target_of(access(f"hdfs://{user}@{NAMENODE}{path}"))


def read(folder, file):
    with folder.read(file, seconds=60.0) as blocks:
        return b"".join(blocks)


def create_public_folder(path):
    ask_namenode("PUT", f"/webhdfs/v1{path}", op="MKDIRS", permission="777")
    return path


@pytest.fixture(scope="module")
def hdfs(tmp_path_factory):
    with running_hdfs(tmp_path_factory.mktemp("hdfs")) as started:
        target(create_public_folder("/earlier")).write("x.db", b"three replicas")
        started.datanodes[STOPPED].kill()
        started.datanodes[STOPPED].wait()
        yield started
        assert live_datanodes() == len(DATANODES), "the fault ended before the tests did"


@pytest.fixture(autouse=True)
def path(hdfs):
    datanodes_of.cache_clear()  # each test has to discover the stopped DataNode
    return create_public_folder(f"/{uuid.uuid4().hex}")


class TestContract(BackupTargetContract):
    @pytest.fixture
    def open_target(self, path):
        return lambda: target(path)


def test_a_file_is_read_from_another_replica_if_a_datanode_is_down(caplog):
    """The module's fixture wrote /earlier/x.db, and then killed the DataNode STOPPED.

    The NameNode still sends clients to that DataNode first.
    """
    caplog.set_level("INFO", "etcdmesos")
    assert read(target("/earlier"), "x.db") == b"three replicas"
    assert f"DataNode {STOPPED}:9864" in caplog.records[0].reason


def test_safe_mode_is_reported_as_a_temporary_failure(hdfs, path):
    with hdfs.safe_mode(), pytest.raises(TargetBusy, match="safe mode"):
        target(path).prepare_upload("x.db", size=1, seconds=60.0)
    target(path).write("x.db", b"data")


@pytest.mark.parametrize(
    "commands",
    [
        ["-chgrp -R readers", "-chmod 750"],
        ["-setfacl -R -m user:reader:r-x,default:user:reader:r-x"],
    ],
    ids=["group", "acl"],
)
def test_backups_are_private_until_they_are_shared_as_the_manual_says(hdfs, path, commands):
    """`target(path, user)` accesses HDFS as that user, by default as the owner `etcd`.

    The user `reader` is in the group `readers`.  Sharing covers both old and new files.
    """
    target(path).below("old.log").write("1.seg", b"data")
    with pytest.raises(Withheld, match="Permission denied"):
        read(target(path, "reader").below("old.log"), "1.seg")
    for command in commands:
        hdfs.dfs(*command.split(), f"{path}/{CLUSTER}")
    target(path).below("new.log").write("1.seg", b"data")
    for folder in ("old.log", "new.log"):
        assert read(target(path, "reader").below(folder), "1.seg") == b"data"
        with pytest.raises(Withheld, match="Permission denied"):
            read(target(path, "stranger").below(folder), "1.seg")


def test_a_lost_cluster_is_restored_from_its_backup_and_change_log(path, tmp_path):
    with running_cluster(tmp_path, f"-backup-url=hdfs://etcd@{NAMENODE}{path}", size=1) as cluster:
        cluster.etcdctl("put", "in-snapshot", "1")
        cluster.back_up()
        revision = json.loads(cluster.etcdctl("put", "in-log", "2", "-w=json"))["header"][
            "revision"
        ]
        until(lambda: last_logged_revision(cluster) >= revision, "the change is in HDFS", 0.5)
        assert cluster.backups()["failed"] == 0
        cluster.destroy_all_members()
        cluster.ctl("restore", "-wait")
        cluster.wait_until_healthy()
        assert (cluster.value("in-snapshot"), cluster.value("in-log")) == ("1", "2")
