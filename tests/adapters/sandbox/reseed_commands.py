"""The commands with which an executor reseeds from the member m0."""

from etcdmesos.executor import events as ev
from etcdmesos.executor.commands import PutBack, RestoreSeed, RunCopy
from etcdmesos.protocol.orders import Tool
from tests.support.real_etcd import EtcdProcess

DATA_DIRECTORY = "m0/data"
ASIDE_DIRECTORY = "aside/m0-2"
RUN_COPY = RunCopy(
    generation=2,
    data_directory=DATA_DIRECTORY,
    copy_directory="reseed/2/copy",
    name="m0",
    applied_index=77,
    path="reseed/2/copy.db",
)
PUT_BACK = PutBack(
    data_directory=DATA_DIRECTORY, aside=ASIDE_DIRECTORY, failed="aside/failed-2", remove=()
)


def restore_seed_command(saved: ev.SnapshotSaved, tool: Tool, member: EtcdProcess) -> RestoreSeed:
    return RestoreSeed(
        generation=2,
        tool=tool,
        snapshot=saved.snapshot.path,
        sha256=saved.snapshot.sha256,
        data_directory=DATA_DIRECTORY,
        aside=ASIDE_DIRECTORY,
        name="m0",
        peer_url=member.peer_url,
        token="demo/f/2",
        bump_revision=0,
    )
