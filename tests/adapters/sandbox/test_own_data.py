"""A member's data moves from the sandbox of its previous task into that of the next one."""

import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import IO

import pytest
from attrs import evolve

from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.processes.child_process import CannotStart
from etcdmesos.adapters.sandbox import own_data
from etcdmesos.adapters.sandbox.etcd_process import EtcdProcess, prepare
from etcdmesos.adapters.sandbox.files import copy
from etcdmesos.adapters.sandbox.lock import lock_sandbox
from etcdmesos.adapters.sandbox.own_data import DataInaccessible, NoSuchData, log_damage
from etcdmesos.adapters.sandbox.seed_note import FILE as NOTE_FILE
from etcdmesos.adapters.sandbox.seed_note import write_seed_note
from etcdmesos.adapters.sandbox.wal import read_log_end
from etcdmesos.cluster.state.record import Purpose, RecordedTask
from etcdmesos.etcd.errors import is_damage_error, last_error_in_log
from etcdmesos.executor import events as ev
from etcdmesos.executor.commands import OwnData, Prepare, SignalEtcd, StartEtcd
from etcdmesos.executor.plans import member_arguments
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.protocol.sandbox import MOVED_FILE
from tests.adapters.mesos.executor_events import Posted
from tests.adapters.sandbox.etcd_helpers import file_hashes, is_serving, put_key
from tests.adapters.sandbox.wal_files import state_record, write_log
from tests.executor.world import SPEC
from tests.support.free_ports import free_port
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, binary, etcdctl
from tests.support.waiting import until

pytestmark = pytest.mark.real

NAME = "etcd-1"
DATA = f"data/{NAME}"
REPLACED_DATA = f"aside/{NAME}-2"
UNWRITTEN_SEED = "the seed before its write"


class MemberTask:
    """One task's etcd, in a sandbox of its own."""

    def __init__(self, version: str, sandbox: Path, spec: MemberSpec) -> None:
        sandbox.mkdir()
        self.sandbox = sandbox
        self.spec = spec
        self.posted = Posted()
        self.process = EtcdProcess(self.posted, sandbox=sandbox, binary=str(binary(version)))

    def prepare(self, own: OwnData | None = None) -> None:
        ports = (self.spec.peer_port, self.spec.client_port)
        self.process.submit(
            Prepare(data_directory=DATA, host="127.0.0.1", ports=ports, room_bytes=1, own_data=own)
        )

    def run(self, own: OwnData | None = None) -> str:
        """Start etcd, wait until it serves, and return its member ID."""
        self.prepare(own)
        self.posted.next(ev.EtcdPrepared)
        self.process.submit(StartEtcd(run=1, arguments=member_arguments(self.spec, DATA)))
        self.posted.next(ev.EtcdStarted)
        gateway = Gateway(self.spec.client_url, REQUEST_TIMEOUT)
        until(lambda: is_serving(gateway), "etcd serves")
        return gateway.status().member_id

    def restart(self):
        arguments = member_arguments(self.spec, DATA)
        self.process.submit(StartEtcd(run=2, arguments=arguments, needs_data=True))

    def kill(self) -> None:
        self.process.submit(SignalEtcd(run=1, signal=signal.SIGKILL))
        self.posted.exit_after_signal()


TaskFactory = Callable[..., MemberTask]


@pytest.fixture
def new_task(tmp_path: Path, spec: MemberSpec) -> Iterator[TaskFactory]:
    """Yield a factory of tasks whose processes are stopped at the end of the test."""
    tasks: list[MemberTask] = []

    def make(name: str, version: str = VERSIONS[-1], member_spec: MemberSpec = spec) -> MemberTask:
        tasks.append(MemberTask(version, tmp_path / name, member_spec))
        return tasks[-1]

    yield make
    for task in tasks:
        task.process.close()


@pytest.fixture
def spec() -> MemberSpec:
    peer, client = free_port(), free_port()
    initial_cluster = f"{NAME}=http://127.0.0.1:{peer}"
    return evolve(
        SPEC, host="127.0.0.1", peer_port=peer, client_port=client, initial_cluster=initial_cluster
    )


@pytest.fixture
def other_file_system() -> Iterator[Path]:
    """Yield a folder on another file system than the sandboxes."""
    if not Path("/dev/shm").is_dir():
        pytest.skip("there is no second file system")
    folder = Path(tempfile.mkdtemp(dir="/dev/shm"))
    yield folder
    shutil.rmtree(folder)


@pytest.mark.parametrize("version", VERSIONS)
def test_the_next_task_restarts_with_the_data_of_a_killed_one(
    new_task: TaskFactory, spec: MemberSpec, version: str
) -> None:
    """The member ID stays the same.  The old sandbox keeps only a note of the new location."""
    first = new_task("first", version)
    member_id = first.run()
    etcdctl(version, spec.client_url, "put", "key", "value")
    first.kill()
    second = new_task("second", version)
    own = OwnData(sandbox=str(first.sandbox), member_id=member_id)
    assert second.run(own) == member_id
    assert etcdctl(version, spec.client_url, "get", "key", "--print-value-only") == "value\n"
    assert not (first.sandbox / DATA).exists()
    assert (first.sandbox / MOVED_FILE).read_text() == f"{second.sandbox}\n"
    second.kill()
    # A task that knows only the first sandbox finds the data through the note.
    third = new_task("third", version)
    assert third.run(own) == member_id


def test_data_is_moved_across_file_systems(
    new_task: TaskFactory, other_file_system: Path, spec: MemberSpec
) -> None:
    """The original is deleted, or a later task might start from it."""
    version = VERSIONS[-1]
    first = new_task("first", version)
    member_id = first.run()
    etcdctl(version, spec.client_url, "put", "key", "value")
    first.kill()
    second = new_task(str(other_file_system / "second"))
    second.run(OwnData(sandbox=str(first.sandbox), member_id=member_id))
    assert etcdctl(version, spec.client_url, "get", "key", "--print-value-only") == "value\n"
    assert not any((first.sandbox / "data").iterdir())


def test_data_that_an_etcd_has_open_is_not_moved(
    tmp_path: Path, new_task: TaskFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Two etcds of one member would each forget what the other one promised."""
    monkeypatch.setattr(own_data, "LET_GO_WITHIN", 0.1)
    task = new_task("first")
    member_id = task.run()
    (tmp_path / "second").mkdir()
    own = OwnData(sandbox=str(task.sandbox), member_id=member_id)
    command = Prepare(data_directory=DATA, host="127.0.0.1", ports=(), room_bytes=1, own_data=own)
    with pytest.raises(CannotStart, match="an etcd is still using"):
        prepare(command, tmp_path / "second")
    assert (task.sandbox / DATA / "member").is_dir()


@pytest.mark.parametrize("executor_kind", ["with a lock", "older, without a lock"])
def test_data_of_a_running_executor_is_not_moved(
    tmp_path: Path, new_task: TaskFactory, monkeypatch: pytest.MonkeyPatch, executor_kind: str
) -> None:
    """The executor's etcd has just crashed, and will be started again.

    A current executor locks its sandbox.  An older one is recognized by its working directory.  The
    data is moved once the executor is gone.
    """
    monkeypatch.setattr(own_data, "LET_GO_WITHIN", 0.1)
    task = new_task("first")
    member_id = task.run()
    task.kill()
    (tmp_path / "second").mkdir()
    own = OwnData(sandbox=str(task.sandbox), member_id=member_id)
    command = Prepare(data_directory=DATA, host="127.0.0.1", ports=(), room_bytes=1, own_data=own)
    if executor_kind == "with a lock":
        executor: IO[bytes] | subprocess.Popen[bytes] = lock_sandbox(task.sandbox)
    else:
        executor = subprocess.Popen(["sleep", "1000"], cwd=task.sandbox)
    with pytest.raises(CannotStart, match="an executor is still using"):
        prepare(command, tmp_path / "second")
    if isinstance(executor, subprocess.Popen):
        executor.kill()
        executor.wait()
    else:
        executor.close()
    prepare(command, tmp_path / "second")
    assert (tmp_path / "second" / DATA / "member").is_dir()


def test_data_with_another_member_id_is_not_used(tmp_path: Path, new_task: TaskFactory) -> None:
    """The write-ahead log identifies the owner of the data.

    A wrong ID finds nothing, and neither does a deleted sandbox ("collected").  An empty ID accepts
    any member's data.
    """
    task = new_task("first")
    member_id = task.run()
    task.kill()
    for own in (
        OwnData(sandbox=str(task.sandbox), member_id="00000000000000a1"),
        OwnData(sandbox=str(tmp_path / "collected"), member_id=member_id),
    ):
        with pytest.raises(NoSuchData, match=f"{own.sandbox} has no data for {NAME}"):
            own_data.find_member_data(own, tmp_path, NAME)
    assert own_data.find_member_data(
        OwnData(sandbox=str(task.sandbox), member_id=""), tmp_path, NAME
    )


def test_a_member_finds_its_data_directory_after_an_interrupted_reseed_renamed_it(
    new_task: TaskFactory, spec: MemberSpec
) -> None:
    """A power cut during a reseed leaves another cluster's data in the data directory.

    The member's own data was moved to aside/NAME-GENERATION, and is found by its member ID.
    """
    version = VERSIONS[-1]
    first = new_task("first", version)
    member_id = first.run()
    first.kill()
    aside = first.sandbox / "aside" / f"{NAME}-2"
    aside.parent.mkdir()
    (first.sandbox / DATA).rename(aside)
    seed = new_task("seed", version, evolve(spec, token="another"))
    seed.run()
    seed.kill()
    (seed.sandbox / DATA).rename(first.sandbox / DATA)
    own = OwnData(sandbox=str(first.sandbox), member_id=member_id)
    assert own_data.find_member_data(own, seed.sandbox, NAME) == aside
    # Without a member id: the seed's data if it is complete, or else what was set aside last.
    unknown = evolve(own, member_id="")
    assert own_data.find_member_data(unknown, seed.sandbox, NAME) == first.sandbox / DATA
    for generation in (1, 10):
        shutil.copytree(aside, aside.with_name(f"{NAME}-{generation}"))
    shutil.rmtree(first.sandbox / DATA / "member/wal")
    assert own_data.find_member_data(unknown, seed.sandbox, NAME) == aside.with_name(f"{NAME}-10")


def test_a_member_on_a_volume_gets_its_original_data_back_after_an_abandoned_reseed(
    tmp_path: Path, new_task: TaskFactory, spec: MemberSpec
) -> None:
    """The previous sandbox may be gone, but the volume holds both data directories.

    The reseed moved the original to "aside", and started a new cluster ("seed").  The next task
    moves the original back, and keeps the seed's data as "failed-2".
    """
    volume, version = tmp_path / "volume", VERSIONS[-1]
    volume.mkdir()

    @contextmanager
    def run(name: str, member_spec: MemberSpec = spec, own: OwnData | None = None) -> Iterator[str]:
        """Run a task with the volume attached, and yield its member ID."""
        task = new_task(name, version, member_spec)
        (task.sandbox / "volume").symlink_to(volume)
        with own_data.attach_volume(task.sandbox, task.sandbox / "volume"):
            yield task.run(own)
            task.kill()

    with run("first") as member_id:
        pass
    (volume / DATA).rename(volume / "aside" / f"{NAME}-2")
    with run("seed", evolve(spec, token="another")) as seed_id:
        assert seed_id != member_id
    own = OwnData(sandbox=str(tmp_path / "collected"), member_id=member_id)
    with run("after", own=own) as restarted_id:
        assert restarted_id == member_id
    assert [path.name for path in (volume / "aside").iterdir()] == ["failed-2"]


def make_seed(new_task: TaskFactory, version: str, spec: MemberSpec, folder: Path) -> str:
    """Put a seed with one write in `folder`, and the data that it replaced in its "aside".

    Return the member ID in the replaced data.
    """
    original = new_task(f"{folder.name}-original", version, spec)
    member_id = original.run()
    original.kill()
    seed = new_task(f"{folder.name}-seed", version, evolve(spec, token=f"{spec.token}/2"))
    seed.run()
    write_seed_note(seed.sandbox / DATA, original.sandbox / DATA, 2, lost_cluster_id="")
    shutil.copytree(seed.sandbox / DATA, folder / UNWRITTEN_SEED)
    put_key(spec.client_url, "acknowledged")
    seed.kill()
    shutil.copytree(original.sandbox / DATA, folder / REPLACED_DATA)
    shutil.copytree(seed.sandbox / DATA, folder / DATA)
    return member_id


@pytest.mark.parametrize("version", VERSIONS)
def test_a_restart_that_asks_for_the_replaced_member_takes_only_a_written_seed_that_names_it(
    version: str, tmp_path: Path, new_task: TaskFactory, spec: MemberSpec
) -> None:
    """A record from before the reseed asks for the member ID that only "aside" has."""
    seeded, foreign = tmp_path / "seeded", tmp_path / "foreign"
    member_id = make_seed(new_task, version, spec, seeded)
    make_seed(new_task, version, evolve(spec, token="another cluster"), foreign)
    seed, original = file_hashes(seeded / DATA), file_hashes(seeded / REPLACED_DATA)

    def taken_data(case: str, source: Path, change: Callable[[Path], object] = str):
        """Restart beside a copy of `source`, on a volume and in a sandbox.  Return the data."""
        volume, old_sandbox, new_sandbox = (tmp_path / case / name for name in ("v", "old", "new"))
        for folder in (volume, old_sandbox):
            shutil.copytree(seeded / REPLACED_DATA, folder / REPLACED_DATA)
            shutil.copytree(source, folder / DATA)
            change(folder / DATA / NOTE_FILE)
        (new_sandbox / "data").mkdir(parents=True)
        own = OwnData(sandbox=str(old_sandbox), member_id=member_id)
        own_data.take_over(own, new_sandbox, new_sandbox / DATA)
        own_data.take_over(evolve(own, sandbox=str(tmp_path / "collected")), volume, volume / DATA)
        assert file_hashes(volume / DATA) == file_hashes(new_sandbox / DATA)
        hashes = file_hashes(volume / DATA)
        shutil.rmtree(tmp_path / case)
        return hashes

    assert taken_data("written", seeded / DATA) == seed
    assert taken_data("unwritten", seeded / UNWRITTEN_SEED) == original
    assert taken_data("another cluster", foreign / DATA) == original
    assert taken_data("no note", seeded / DATA, Path.unlink) == original
    for damage in (b'{"generation": 2, "rev', b"\xff\x00", b"[]", b'{"generation": 2}'):
        write_damage = partial(Path.write_bytes, data=damage)
        assert taken_data("damaged note", seeded / DATA, write_damage) == original


@pytest.mark.parametrize("version", VERSIONS)
def test_a_restart_follows_a_written_seed_to_its_later_sandbox_past_the_data_that_it_replaced(
    version: str, tmp_path: Path, new_task: TaskFactory, spec: MemberSpec
) -> None:
    """The seed has moved on, and "aside" has stayed.  An outdated record names that sandbox."""
    first = tmp_path / "first"
    own = OwnData(sandbox=str(first), member_id=make_seed(new_task, version, spec, first))
    second = new_task("second", version)
    seed_id = second.run(evolve(own, member_id=read_log_end(first / DATA).member_id))
    second.kill()
    assert new_task("third", version).run(own) == seed_id != own.member_id
    assert (first / REPLACED_DATA).is_dir()


def test_a_new_task_finds_the_previous_tasks_data_without_knowing_its_container_id(
    tmp_path: Path, new_task: TaskFactory, spec: MemberSpec
) -> None:
    """Mesos keeps all sandboxes of an agent in one tree, and a link to the last run of each."""
    runs = "slaves/S1/frameworks/fw/executors/{}/runs"
    for name in ("etcd-1-1", "etcd-1-2"):
        (tmp_path / runs.format(name)).mkdir(parents=True)
    first = new_task(f"{runs.format('etcd-1-1')}/a")
    (first.sandbox.parent / "latest").symlink_to(first.sandbox)
    member_id = first.run()
    first.kill()
    second = new_task(f"{runs.format('etcd-1-2')}/b")
    relative_sandbox = RecordedTask(
        id="etcd-1-1", purpose=Purpose.SERVER, agent_id="S1", executor_id="etcd-1-1"
    ).sandbox("fw")
    assert second.run(OwnData(sandbox=relative_sandbox, member_id="")) == member_id


def test_a_members_data_is_reported_as_missing_if_its_previous_sandbox_is_gone(
    tmp_path: Path, new_task: TaskFactory
) -> None:
    """The sandbox "collected" does not exist.  The event DataMissing prevents useless retries."""
    task = new_task("first")
    task.prepare(OwnData(sandbox=str(tmp_path / "collected"), member_id=""))
    assert str(tmp_path / "collected") in task.posted.next(ev.DataMissing).reason


@pytest.mark.parametrize("damage", [lambda file: os.truncate(file, 0), os.remove])
def test_data_with_a_damaged_log_is_taken_over_but_etcd_is_not_started(new_task, damage):
    """The new task keeps the database, which an operator may still rescue."""
    first = new_task("first")
    own = OwnData(sandbox=str(first.sandbox), member_id=first.run())
    first.kill()
    for file in (first.sandbox / DATA / "member/wal").glob("*.wal"):
        damage(file)
    second = new_task("second")
    for _ in range(2):  # The second time, the data is already in place, as on a volume.
        second.prepare(own)
        second.posted.next(ev.EtcdPrepared)
    second.restart()
    assert is_damage_error(second.posted.next(ev.CommandFailed).reason)
    assert (second.sandbox / DATA / "member/snap/db").exists()


def test_etcd_is_not_restarted_after_its_data_was_moved_aside(tmp_path, new_task):
    """The restart needs existing data.

    It reports an exit without data, and creates no empty member.
    """
    task = new_task("first")
    task.run()
    task.kill()
    (task.sandbox / DATA).rename(tmp_path / "aside")
    task.restart()
    assert not task.posted.next(ev.EtcdExited).data_kept
    assert not (task.sandbox / DATA).exists()


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("first_page", [0, 2])
def test_the_error_of_etcd_on_a_damaged_database_is_recognized(new_task, version, first_page):
    """Zeros overwrite the database from its meta pages (0), or from the pages after them (2)."""
    task = new_task("first", version)
    task.run()
    task.kill()
    with open(task.sandbox / DATA / "member/snap/db", "r+b") as database:
        database.seek(first_page * 4096)
        database.write(bytes(64 * 4096))
    task.restart()
    task.posted.next(ev.EtcdStarted)
    assert is_damage_error(last_error_in_log(task.posted.next(ev.EtcdExited).log_tail))


def test_a_sandbox_hidden_by_a_container_image_is_inaccessible_not_missing(tmp_path: Path) -> None:
    """The task cannot see the agent's tree of sandboxes, so the data may still exist.

    Only if its own sandbox ("ours") is in that tree does a missing sandbox mean that the data is
    gone.
    """
    own = OwnData(sandbox=f"{tmp_path}/slaves/S1/frameworks/fw/executors/e/runs/c", member_id="")
    with pytest.raises(DataInaccessible, match="applies a default image"):
        own_data.find_member_data(own, tmp_path, NAME)
    (tmp_path / "slaves").mkdir()  # an agent may create a missing mount as an empty directory
    with pytest.raises(DataInaccessible, match="-container-image"):
        own_data.find_member_data(own, tmp_path, NAME)
    with pytest.raises(NoSuchData):
        own_data.find_member_data(own, Path(own.sandbox).with_name("ours"), NAME)


def test_an_empty_volume_is_reported_as_having_no_member_data(
    tmp_path: Path,
) -> None:
    """Without a volume, this invisible old sandbox would raise DataInaccessible instead."""
    own = OwnData(sandbox=f"{tmp_path}/slaves/S1/frameworks/fw/executors/e/runs/c", member_id="")
    (tmp_path / "volume").mkdir()
    with own_data.attach_volume(tmp_path, tmp_path / "volume"), pytest.raises(NoSuchData):
        own_data.find_member_data(own, tmp_path, NAME)


def test_data_is_found_after_the_agents_work_directory_has_moved(tmp_path: Path) -> None:
    """The stored paths still name the old location, for example a smaller disk.

    The task e-3 looks for the data of e-1, where MOVED_FILE says that e-2 has taken it.  Both are
    found once they exist under the new work directory.
    """
    runs = "slaves/S1/frameworks/fw/executors/{}/runs/c"
    before, now = tmp_path / "before", tmp_path / "now"
    first, second, own_sandbox = (now / runs.format(name) for name in ("e-1", "e-2", "e-3"))
    own = OwnData(sandbox=str(before / runs.format("e-1")), member_id="")
    own_sandbox.mkdir(parents=True)
    with pytest.raises(DataInaccessible, match=f"not under .*, {now}: move"):
        own_data.find_member_data(own, own_sandbox, NAME)
    first.mkdir(parents=True)
    (first / MOVED_FILE).write_text(f"{before / runs.format('e-2')}\n")
    write_log(second / DATA, [state_record(1, 0)])
    assert own_data.find_member_data(own, own_sandbox, NAME) == second / DATA


def test_data_is_copied_without_copy_file_range(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The Python builds of uv and conda use an old C library that lacks it."""
    monkeypatch.delattr(os, "copy_file_range", raising=False)
    (tmp_path / "old").mkdir()
    (tmp_path / "old/db").write_bytes(b"data")
    copy(tmp_path / "old", tmp_path / "new", lambda: None)
    assert (tmp_path / "new/db").read_bytes() == b"data"


def test_an_unusable_file_on_a_volume_is_named_with_its_path_there(tmp_path):
    sandbox, volume = tmp_path / "sandbox", tmp_path / "volume"
    write_log(volume / DATA, [state_record(1, 0)])
    database = volume / DATA / "member/snap/db"
    database.mkdir(parents=True)  # not even root can open this
    sandbox.mkdir()
    (sandbox / "data").symlink_to(volume / "data")
    own = OwnData(sandbox=str(tmp_path / "former"), member_id="")
    command = Prepare(data_directory=DATA, host="127.0.0.1", ports=(), room_bytes=1, own_data=own)
    with pytest.raises(CannotStart, match=f"taken over: Is a directory: {database}$"):
        prepare(command, sandbox)


def test_a_volume_counts_as_empty_until_a_file_outside_lost_and_found_has_data(tmp_path):
    volume = tmp_path / "volume"
    (volume / "lost+found").mkdir(parents=True)
    (volume / "lost+found/#12").write_text("recovered")
    with own_data.attach_volume(tmp_path, volume):
        assert own_data.volume_content(volume) == "empty"
        (volume / "data/orders.db").write_text("paid")
        assert own_data.volume_content(volume) == "files"


def test_a_log_that_may_not_be_read_does_not_count_as_damaged():
    """A WAL without read permission raises PermissionError, instead of being treated as damage."""
    user = os.geteuid()
    with tempfile.TemporaryDirectory() as folder:
        sandbox = Path(folder)
        sandbox.chmod(0o755)
        write_log(sandbox / DATA, [state_record(1, 0)])
        next(sandbox.rglob("*.wal")).chmod(0)
        os.seteuid(user or 65534)  # root may read every file
        try:
            with pytest.raises(PermissionError):
                own_data.take_over(OwnData(sandbox=folder, member_id=""), sandbox, sandbox / DATA)
        finally:
            os.seteuid(user)


def test_a_data_directory_that_cannot_be_examined_does_not_count_as_empty(tmp_path):
    (tmp_path / "member").symlink_to("member")  # an error that root gets, too
    with pytest.raises(OSError, match="symbolic links"):
        log_damage(tmp_path)
    assert log_damage(tmp_path / "missing") == ""
