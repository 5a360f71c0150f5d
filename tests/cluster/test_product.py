"""Try every event in every phase of the cluster's chart, then random sequences of events."""

import itertools
from collections.abc import Iterator
from functools import cache

import pytest
from attrs import evolve
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import initialize

from etcdmesos.backups.changes import Extent
from etcdmesos.backups.drill import Drill
from etcdmesos.backups.source import Source
from etcdmesos.change_log.model import FollowerCommand, TailState
from etcdmesos.cluster.queries.closing_alarm import closing_alarm
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.cluster_config import ClusterConfig
from etcdmesos.cluster.state.defrag import Defragmented
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.reseed import Continuation
from etcdmesos.cluster.state.restore import RestorePoint
from etcdmesos.cluster.status.why import why
from etcdmesos.errors import IllegalEvent
from etcdmesos.etcd.hashes import DataHash
from etcdmesos.etcd.members import Alarm, FoundCluster
from etcdmesos.mesos.offers import InverseOffer, MachineWindow, Unavailability
from etcdmesos.mesos.operations import OperationStatus
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.protocol.orders import ExecutorState, Report, SavedSnapshot, Sending, encode
from etcdmesos.statemachine.loop import Loop
from etcdmesos.statemachine.step import Command, Event, Exit, LoadRecord, Step
from etcdmesos.statemachine.testing import faulty_world
from etcdmesos.statemachine.triggers import event_name
from tests.cluster import backed_up, make
from tests.cluster.stage import Stage
from tests.cluster.stage_agents import Master
from tests.cluster.stage_moving import discovered_member, external_member_entry

WITHOUT_QUORUM = """\
    given healthy
    etcd etcd-1 leader=none progress=lost
    tick 20
    unreachable etcd-2 etcd-3
    running etcd-1 healthy=false"""
MEASURING = """\
    given healthy size=5
    etcd etcd-1 etcd-2 leader=none progress=lost
    failed etcd-3 etcd-4 etcd-5
    tick 2"""
HOLDING = f"""\
    {MEASURING}
    report etcd-1 unheld snapshot=9
    report etcd-2 unheld snapshot=8
    tick 0.01"""
SEEDING = f"""\
    {HOLDING}
    report etcd-1 held snapshot=9 commit=9
    report etcd-2 held snapshot=8 commit=8
    tick 0.01"""

LOST = "given healthy backups=yes\nfailed etcd-1 etcd-2 etcd-3"
RESTORING = f"""\
    {LOST}
    restore
    checked
    tick 2
    offers d e
    starting etcd-4 healthy=false
    tick 0.1"""

REPLACED = """\
    given healthy
    replace etcd-2
    offers d
    outcome done add
    starting etcd-4
    etcd etcd-1 etcd-2 etcd-3 etcd-4
    tick 1
    outcome done promote
    tick 3"""

ROLLING = """\
    given healthy
    running etcd-2 sandbox=/2
    start cpus=0.5
    record stored
    subscribed fw-1
    running etcd-1 etcd-2 etcd-3 reconciled
    state
    etcd etcd-1 etcd-2 etcd-3
    tick 20
    rollout"""

ADOPTING = """\
    start adopt=http://a:2379
    record none
    subscribed fw-1
    state"""
# The directives that lead to each sample model.
STORIES: dict[str, str] = {
    "nothing known": "start",
    "record unavailable": "start\nrecord unavailable away",
    "record loaded": "start\nrecord none",
    "subscribed": "start\nrecord none\nsubscribed fw-1",
    "a standby": "start elected=true\nleader-seen http://x",
    "just elected": "start elected=true\nleadership gained",
    "suspended": "given healthy\nleadership suspended",
    "restarted beside a cluster": """\
        given healthy
        start
        record stored
        subscribed fw-1
        state""",
    "master lost": "given healthy\ndisconnected cut",
    "save failed": "given healthy\nstore unknown-written\nrunning etcd-1 sandbox=/a",
    "no offers yet": "given connected",
    "gathering": "given connected\noffers a b",
    "held back": """\
        start
        record none
        subscribed fw-1
        state fw-0=t-1
        offers a b c""",
    "launched": "given launched",
    "launch unknown": "given launched\noutcome unknown launch etcd-2",
    "started": "given started",
    "one served": "given started\nprobed etcd-1",
    "giving up": """\
        given launched
        starting etcd-1
        dropped etcd-2
        dropped etcd-3""",
    "pausing": "given started\nfailed etcd-1 etcd-2 etcd-3",
    "healthy": "given healthy",
    "healthy with a stray": "given healthy\nrunning old-1 agent=z",
    "freeing space": "given healthy\ndefrag\ntick 3",
    "one dead": "given healthy\nfailed etcd-2",
    "unreachable": """\
        given healthy
        unreachable etcd-1
        etcd etcd-2 etcd-3
        tick 20""",
    "no quorum": "given healthy\netcd\ntick 20",
    "lost": "given healthy\nfailed etcd-1 etcd-2 etcd-3",
    "lost with a stray": "given healthy\nfailed etcd-1 etcd-2 etcd-3\nrunning old-1 agent=z",
    "one member": "given healthy size=1",
    "removing": "given healthy\nfailed etcd-2",
    "adding": """\
        given healthy
        failed etcd-2
        outcome done remove
        offers d""",
    "learner launched": """\
        given healthy
        failed etcd-2
        outcome done remove
        offers d
        outcome done add""",
    "learner joining": """\
        given healthy
        failed etcd-2
        outcome done remove
        offers d
        outcome done add
        starting etcd-4
        tick 1""",
    "promoting": """\
        given healthy
        failed etcd-2
        outcome done remove
        offers d
        outcome done add
        starting etcd-4
        etcd etcd-1 etcd-3 etcd-4
        tick 1""",
    "framework removed": """\
        given healthy
        start
        record stored
        framework-refused has been removed""",
    "uninstalling": """\
        given healthy
        operator uninstall
        tick 1""",
    "all torn down": """\
        given connected
        operator uninstall
        start
        record stored
        framework-refused has been removed""",
    "nothing to tear down": """\
        start
        record none
        operator uninstall""",
    "forgetting": """\
        given healthy
        start
        record stored
        framework-refused has been removed
        operator forget""",
    "forgetting an unreadable record": "start\nrecord unreadable x\noperator forget",
    "archiving an unreadable record": "start\nrecord unreadable x\nrebuild",
    "archiving a record": "given healthy\nrebuild force",
    "rebuilding": "start\nrecord none\nrebuild",
    "rebuilding from labels": """\
        given healthy
        wiped
        start
        record none
        rebuild
        etcd
        state fw-1=etcd-1-1,etcd-2-1,etcd-3-1""",
    "paused": "given healthy\npause 60",
    "paused without a member": "given healthy\npause\nfailed etcd-2",
    "rolling": ROLLING,
    "rolling, between two tasks": f"{ROLLING}\nkilled etcd-2\ntick 1",
    "replacing": "given healthy\nreplace etcd-2\noffers d",
    "replaced": REPLACED,
    "growing": "given healthy\nresize 5\noffers d e",
    "shrinking": "given healthy size=5\nresize 3\ntick 2",
    "quorum lost": f"{WITHOUT_QUORUM}\ntick 100",
    "measuring": MEASURING,
    "holding": HOLDING,
    "copying": f"{HOLDING}\nreport etcd-1 held commit=10\ntick 0.01",
    "seeding": SEEDING,
    "verifying": f"""\
        {SEEDING}
        etcd etcd-1 leader=none
        seeded etcd-1
        report etcd-1 seeded
        tick 1""",
    "reseeded": f"""\
        {SEEDING}
        etcd etcd-1
        seeded etcd-1
        report etcd-1 seeded
        tick 1""",
    "second seed": f"{SEEDING}\nreport etcd-1 held failed=seed\ntick 0.01",
    "releasing": f"{HOLDING}\netcd etcd-1 etcd-2\ntick 2",
    "backups off": "given healthy\nbackup-now",
    "backup opening": "given healthy backups=yes\ncatalogue",
    "backup sending": "given healthy backups=yes\ncatalogue\nbackup opened",
    "backup counting": """\
        given healthy backups=yes
        catalogue
        backup opened
        backup sent""",
    "backup failed": """\
        given healthy backups=yes
        catalogue
        backup opened
        backup failed full""",
    "lost and backed up": "given healthy backups=yes\ncatalogue 100\nfailed etcd-1 etcd-2 etcd-3",
    "old backups": "given healthy backups=yes\ncatalogue 10 9000 9001 9002 9003",
    "restore to be chosen": f"{LOST}\nrestore",
    "restore to be launched": f"{LOST}\nrestore\nchecked",
    "restore fetching": f"{RESTORING}\nlent",
    "restore seeding": f"{RESTORING}\nlent\nfetched etcd-4",
    "restore verifying": f"""\
        {RESTORING}
        lent
        fetched etcd-4
        running etcd-4
        etcd etcd-4 leader=none
        report etcd-4 seeded
        tick 1""",
    "restore ending": f"{RESTORING}\nreport etcd-4 held failed=fetch reason=x",
    "restore abandoned": f"{LOST}\nrestore\ndamaged",
    "restored": f"""\
        {RESTORING}
        lent
        fetched etcd-4
        running etcd-4
        restored etcd-4
        report etcd-4 seeded
        tick 1""",
    "new from a backup": """\
        given connected backups=yes restore-from=latest
        tick 1
        checked
        offers a b c""",
    "new from none": "given connected backups=yes restore-from=latest\ntick 1\ndamaged",
    "no external member found": f"{ADOPTING}\noutcome failed find",
    "adopted": "given-outside a b c",
    "moving in": "given-outside a b c\noffers d\noutcome done add etcd-1",
    "last external member": "given-outside a",
    "moving out": "given healthy\nmove-out x=http://x:2380",
    "to be started outside": "given healthy\nmove-out x=http://x:2380\noutcome done add x",
    "closing": "given-logged\nclose",
    "closed": """\
        given-logged
        close
        stopped
        tick 3""",
    "closing for an uninstall": "given-logged\noperator uninstall",
    "reopening": """\
        given-logged
        close
        stopped
        tick 3
        reopen
        tick 1""",
    "removal unknown": "given healthy\nfailed etcd-2\noutcome unknown remove",
}


def play_story(story: str) -> Stage:
    stage = Stage()
    stage.now = 1.0  # in the record, the time 0 means never
    stage.play(story)
    return stage


@cache
def model_and_time_of(name: str) -> tuple[Model, float]:
    """Return the model and the time at the end of the story `name`."""
    stage = play_story(STORIES[name])
    assert stage.model is not None
    return stage.model, stage.now


def sample_commands(model: Model) -> Iterator[Command]:
    """Yield commands of each kind.  They refer to a recorded member if there is one."""
    member = next((m for m in model.record.members if m.tasks), make.member(1, "a"))
    task = member.tasks[0]
    yield c.Subscribe(framework_id="")
    yield c.Teardown()
    yield c.PutRecordAside()
    yield c.ReadMasterState(subscription=model.mesos.subscription_number)
    yield c.Decline(offer_ids=("x-1",), refuse_seconds=1)
    yield c.ReadMaintenance()
    yield c.FindOutsiders(client_urls=("http://a:2379",))
    ended = make.status(task.id, TaskState.FAILED)
    yield c.ReadLastWords(member=member.name, status=ended, framework_id="fw-1")
    yield c.ListSandbox(task_id=task.id, agent_id=task.agent_id, path="/a")
    yield c.AcceptInverseOffers(offer_ids=("i-1",))
    yield c.Suppress()
    yield c.Revive()
    yield c.Acknowledge(status=make.status(task.id, TaskState.RUNNING, uuid="u"))
    yield c.Reconcile(tasks=())
    yield c.Reconcile(tasks=((task.id, task.agent_id),))
    yield c.Kill(task_id=task.id, agent_id=task.agent_id)
    yield c.Shutdown(executor_id=task.executor_id, agent_id=task.agent_id)
    yield c.ProbeMember(member=member.name, client_url="")
    yield c.ProbeProgress(member=member.name, client_url="")
    yield c.ListMembers(client_url="")
    yield c.SendMessage(executor_id=task.executor_id, agent_id=task.agent_id, data=b"")
    yield c.AddLearner(member=member.name, peer_url=member.peer_url, client_url="")
    yield c.PromoteLearner(member=member.name, id=member.id, client_url="")
    yield c.RemoveMember(member=member.name, id=member.id, client_url="")
    yield c.MoveLeader(member=member.name, id=member.id, client_url="")
    yield c.Defragment(member=member.name, client_url="", revision=1)
    yield c.DisarmAlarm(member=member.name, client_url="", alarm=Alarm("id-77", "NOSPACE"))
    yield c.StopWrites(member=member.name, client_url="", alarm=closing_alarm("c1"))
    yield c.AllowWrites(member=member.name, client_url="", alarm=closing_alarm("c1"))
    yield c.ReadCatalogue()
    yield c.CheckRestorable(origin=backed_up.ORIGIN)
    yield c.MarkUninstalled(origin="0123abcd")
    yield c.ListLogs(backups=(BACKUP,))
    yield c.PrepareUpload(origin="0a0b0c0d", generation=1, epoch=1, size=1, seconds=1)
    for name in (BACKUP, backed_up.name_at(1)):
        manifest = backed_up.manifest(name)
        yield c.VerifyBackup(manifest=manifest, way=backed_up.UPLOAD_TARGET, tags=(), seconds=1)
        yield c.AbandonBackup(name=name, way=backed_up.UPLOAD_TARGET)
        yield c.DeleteBackup(name=name)
    yield c.CheckBackup(source=Source(), origin="", refused=(), seconds=1)
    yield c.PublishSnapshot(point=POINT, seconds=1)
    yield c.UnpublishSnapshot()
    yield c.AnswerOperator(number=1, accepted=True, text="")
    yield c.AnswerOperator(number=1, accepted=False, text="")


def sample_member_lists(model: Model) -> Iterator[Event]:
    """Yield member lists: as recorded, with unknown members, of another cluster, and empty."""
    entries = tuple(make.listed(m) for m in model.record.members)
    yield e.MembersListed(members=make.listing(*entries))
    for name in ("", "stranger"):
        stranger = make.listed(make.member(99, "y"), id="id-99", name=name)
        yield e.MembersListed(members=make.listing(*entries, stranger))
        yield e.MembersListed(members=make.listing(*entries, evolve(stranger, learner=True)))
    yield e.MembersListed(members=make.listing(*entries, cluster_id="c9"))
    yield e.MembersListed(members=make.listing())


def sample_reports(model: Model) -> Iterator[Event]:
    """Yield executor reports for this attempt and for others, with and without a snapshot."""
    record = model.record
    recovery = record.reseed or record.restore
    attempt = recovery.generation if recovery else 1
    saved = SavedSnapshot(sha256="s", size=1, revision=9, applied_index=9, path="p")
    attempts = ((attempt, record.epoch), (0, 0), (attempt + 7, 99))
    outcomes = ((None, ""), (saved, "seed"), (None, "measure"))
    # Cycle through the pairs of attempt and outcome.  Combining each pair with every member and
    # state would give nine times as many events.
    turns = itertools.cycle(itertools.product(attempts, outcomes))
    for member in ("etcd-1", "etcd-2", "etcd-4", "old"):
        for standing in ExecutorState:
            (generation, epoch), (snapshot, failed) = next(turns)
            report = Report(
                task_id=f"{member}-1",
                epoch=epoch,
                generation=generation,
                standing=standing,
                commit_index=9,
                snapshot=snapshot,
                failed=failed,
            )
            yield e.ExecutorSaid(agent_id="a", executor_id=f"{member}-1", data=encode(report))


BACKUP = backed_up.name_at(0)
"""The name of the backup in progress, in the stories that have one."""

POINT = RestorePoint(name=BACKUP, revision=9, taken_at=1.0, size=3, sha256="ab")

HASHES = {
    f"etcd-{n}": DataHash(revision=1, compact_revision=0, value=value)
    for n, value in enumerate((7, 7, 8), 1)
}
ALARMS = {"alarms": (Alarm(make.member_id("etcd-1"), "CORRUPT"), Alarm("id-77", "NOSPACE"))}


def sample_events(model: Model) -> Iterator[Event]:
    """Yield events of every class, about known and unknown objects, and with extreme values."""
    yield e.TimerFired()
    yield e.RecordLoaded(record=None)
    yield e.RecordLoaded(record=make.record())
    yield e.RecordLoaded(record=make.record(make.member(1, "a"), size=3))
    yield e.RecordLoaded(record=make.record(size=5))
    yield e.RecordLoaded(record=make.record(epoch=99))
    yield e.RecordUnavailable(reason="x", unreadable=False)
    yield e.RecordUnavailable(reason="x", unreadable=True)
    yield e.RecordUnavailable(reason="x", unreadable=True, too_new=True)
    yield e.RecordPutAside(name="x")
    yield e.SaveFailed(reason="x", conflict=False)
    yield e.SaveFailed(reason="x", conflict=True)
    yield e.LeadershipGained()
    yield e.LeadershipSuspended(reason="x")
    yield e.LeadershipLost(reason="x")
    yield e.LeaderSeen(holder="http://x")
    yield e.LeaderSeen(holder="")
    yield e.SchedulersSeen(schedulers=())
    yield e.Subscribed(framework_id="fw-1", master="m:1")
    yield e.Subscribed(framework_id="fw-2", master="m:2")
    yield e.Disconnected(reason="x")
    yield e.FrameworkRefused(message="x")
    yield e.FrameworkRefused(message="Framework has been removed")
    yield e.OffersReceived(offers=())
    yield e.OffersReceived(offers=tuple(make.offer(f"{a}-77") for a in "abcdef"))
    yield e.OffersReceived(offers=(make.offer("a-78", cpus=0.1), make.offer("a-79", ports=())))
    yield e.OfferRescinded(offer_id="a-1")
    for task in ("etcd-1-1", "etcd-77-1"):
        ended = make.status(task, TaskState.FAILED)
        yield e.LastWordsRead(member="etcd-1", status=ended, text="no room")
        yield e.SandboxListed(task_id=task, entries=("stderr",))
    yield e.AgentLost(agent_id="a")
    for agent, end in (("a", 0.0), ("a", 1e12), ("unknown-agent", 1e12)):
        window = Unavailability(start=0.0, end=end)
        offer = InverseOffer(id="i-1", agent_id=agent, window=window)
        yield e.InverseOffersReceived(offers=(offer,))
        yield e.MaintenanceRead(machines=(MachineWindow(hostname=f"host-{agent}", window=window),))
    yield e.InverseOfferRescinded(offer_id="i-1")
    yield e.ExecutorLost(agent_id="a", executor_id="x", wait_status=9)
    yield e.ExecutorSaid(agent_id="a", executor_id="x", data=b"\xff")
    own_framework: dict[str, tuple[str, ...]] = {model.record.framework_id: ()}
    states = (own_framework, own_framework | {"fw-0": ("t",)}, {})
    for master in (make.master_state(2 * ("fw-0" in others), others) for others in states):
        for subscription in (model.mesos.subscription_number, model.mesos.subscription_number - 1):
            yield e.MasterStateRead(state=master, subscription=subscription)
    for reregistered_at in (0.0, 99.0):
        agent = evolve(Master().listed("a"), reregistered_at=reregistered_at)
        read = {"agent_ids": ("a",), "subscription": model.mesos.subscription_number, "after": ""}
        yield e.AgentsRead(**read, agents=(agent,), master_time=100.0)
    for state in ("OPERATION_FINISHED", "OPERATION_DROPPED"):
        yield e.OperationUpdated(status=OperationStatus(id="destroy-a-1", state=state, uuid="u"))
    yield e.ProgressMade(member="etcd-1")
    yield e.StopAsked()
    yield from sample_reports(model)
    yield e.BackupAsked(number=1)
    yield e.RestoreKeysAsked(number=1, prefix="/a/")
    yield e.RestoreKeysAsked(number=1, prefix="/a/", result="done")
    yield e.CloseAsked(number=1)
    yield e.ReopenAsked(number=1)
    yield e.ReopenAsked(number=1, force=True)
    for cluster_id, revision in (("c1", 1), ("c1", 99), ("c9", 9)):
        yield e.WritesStopped(cluster_id=cluster_id, revision=revision)
    yield e.DefragAsked(number=1)
    yield e.PauseAsked(number=1, seconds=60, reason="switches")
    yield e.ResumeAsked(number=1)
    yield e.RevokeAsked(number=1, serial="abc")
    yield e.AcknowledgeAsked(number=1)
    yield e.AcknowledgeAsked(number=1, finding="backup_target")
    for action in ("start", "pause", "resume", "stop", "nonsense"):
        yield e.RolloutAsked(number=1, action=action)
    yield e.ApplyConfigAsked(number=1, settings=ClusterConfig(cluster_size=1, compare_interval=0.0))
    yield e.ApplyConfigAsked(number=1, settings=ClusterConfig(cluster_size=5, sandbox_cpu_limit=2))
    yield e.SetConfigAsked(number=1, settings=ClusterConfig(member_timeout=90.0))
    yield e.UnsetConfigAsked(
        number=1, names=("volume-size",), settings=ClusterConfig(), version="0"
    )
    yield e.ResetConfigAsked(number=1)
    for size in (1, 3, 5, 8):
        yield e.ResizeAsked(number=1, size=size)
    for reason in ("", "/x: no"):
        yield e.RecordExposed(reason=reason)
    yield e.EndingsRead(origins=frozenset({"0123abcd"}))
    for task in ("etcd-1-1", "etcd-77-1"):
        yield e.CertificateSigned(task_id=task, certificate="c", authorities="a", until=9e9)
    for name in ("etcd-1", "etcd-77"):
        sizes = Defragmented(member=name, before=2, after=1, quota=1)
        yield e.MembersHashed(cluster_id="c1", hashes=HASHES)
        yield e.MemberDefragmented(sizes=sizes)
    for name in (BACKUP, backed_up.name_at(1)):
        yield e.UploadPrepared(name=name, taken_at=1.0, way=backed_up.UPLOAD_TARGET)
        yield e.BackupVerified(manifest=backed_up.manifest(name))
        yield e.BackupDrilled(drill=Drill(backup=name, at=1.0, seconds=1.0, failure="is damaged"))
        yield e.CatalogueRead(catalogue=backed_up.catalogue(name))
        for sending in Sending:
            report = backed_up.report(name, sending, task_id="etcd-2-1")
            yield e.ExecutorSaid(agent_id="a", executor_id="etcd-2-1", data=encode(report))
    yield e.CatalogueRead(catalogue=backed_up.catalogue())
    tail = TailState(after=1, last=9, stored=1, unstored_bytes=9, until=1.0, users=None)
    yield e.ChangesRead(cluster_id="former", tail=tail)
    yield e.ChangesDiscarded(cluster_id="former")
    yield e.ChangesMissed(cluster_id="former", tail=tail)
    yield e.ReadingFailed(cluster_id="former", tail=tail, reason="no answer")
    for stored in (False, True):
        continuation = Continuation(after=1, last=9, end=9, size=9, stored=stored)
        yield e.ChangesFound(cluster_id="c1", found=continuation)
    yield e.ChangesPublished(after=1, last=9, url="http://planted")
    yield e.LogsListed(logs={BACKUP: ()})
    yield e.RestorableChecked(catalogue=backed_up.catalogue())
    yield e.LogOpened(cluster_id="former", backup=BACKUP, logs={}, segments=0)
    extent = Extent(after=1, last=9, since=1.0, until=2.0)
    yield e.SegmentStored(cluster_id="former", backup=BACKUP, extent=extent, tail=tail)
    for source in (Source(), Source(name=BACKUP), Source(path="/x")):
        yield e.BackupChecked(source=source, point=POINT)
        yield e.BackupDamaged(source=source, name=BACKUP, reason="is damaged")
        yield e.RestoreAsked(number=1, source=str(source), older=True)
    yield e.RestoreAsked(number=1, source="nonsense")
    for point in (POINT, evolve(POINT, sha256="cd"), evolve(POINT, name="x")):
        yield e.SnapshotPublished(point=point, url="http://planted")
    yield e.MoveInAsked(number=1)
    for text in ("", "x=http://x:2380", "x=nonsense", "nonsense"):
        yield e.MoveOutAsked(number=1, member=text)
    for names in ((), ("a",), ("a", "b", "c")):
        members = tuple(discovered_member(external_member_entry(name), "a") for name in names)
        yield e.OutsidersFound(cluster=FoundCluster(cluster_id="c1", members=members))
    for member in ("", "etcd-1", "etcd-77"):
        yield e.ReseedAsked(number=1, member=member)
        yield e.MoveLeaderAsked(number=1, member=member)
        yield e.ReplaceAsked(number=1, member=member)
        yield e.ReplaceAsked(number=1, member=member, undo=True)
        yield e.RestartAsked(number=1, member=member)
        yield e.DeclareDeadAsked(number=1, members=(member,))
        yield e.ReleaseAsked(number=1, members=(member,))
    yield e.CancelRestoreAsked(number=1)
    for name in (model.settings.cluster_name, "another"):
        yield e.UninstallAsked(number=1, cluster=name)
        yield e.UninstallAsked(number=1, cluster=name, without_backup=True)
        yield e.ForgetAsked(number=1, cluster=name)
    yield e.RebuildAsked(number=1)
    yield e.RebuildAsked(number=1, force=True)
    yield e.RebuildAsked(number=1, without=("etcd-1", "backups"))
    yield from sample_member_lists(model)
    for state in TaskState:
        for task in ("etcd-1-1", "old-1"):
            yield e.TaskUpdated(status=make.status(task, state, uuid="u"))
            yield e.TaskUpdated(status=make.status(task, state, data="bm9uc2Vuc2U="))
    for member in ("etcd-1", "etcd-77"):
        for changes in ({}, {"learner": True}, {"cluster_id": "c9"}, ALARMS):
            yield e.MemberProbed(member=member, health=make.health(member, **changes))
        yield e.MemberProbed(member=member, health=make.health(member, leader=""))
    for command in sample_commands(model):
        yield e.CommandDone(command=command)
        yield e.CommandFailed(command=command, reason="x")
        yield e.CommandUnknown(command=command, reason="x")


COMMAND_CLASSES = {
    kind for kind in vars(c).values() if isinstance(kind, type) and issubclass(kind, Command)
} | {LoadRecord, Exit, *FollowerCommand.__subclasses__()}
IMPOSSIBLE = {
    (state, entry.trigger)
    for entry in make.CONTROLLER.chart.definition.impossible
    for state in entry.source
}


TWO_STORIES_PER_PHASE = (
    *("nothing known", "subscribed", "launched", "one served", "healthy", "adopted"),
    *("unreachable", "no quorum", "removing", "promoting", "measuring", "seeding", "paused"),
    *("paused without a member", "lost", "lost with a stray", "restore to be chosen"),
    *("restore fetching", "uninstalling", "nothing to tear down", "closing", "closed"),
)


def test_the_sample_models_cover_every_cluster_phase_at_least_twice() -> None:
    phases = [model_and_time_of(name)[0].phase for name in TWO_STORIES_PER_PHASE]
    assert set(phases) == set(make.CONTROLLER.chart.definition.states)
    assert all(phases.count(phase) >= 2 for phase in phases)


def test_the_sample_events_cover_every_event_of_the_cluster_statechart() -> None:
    model, _ = model_and_time_of("healthy")
    definition = make.CONTROLLER.chart.definition
    tried = {event_name(type(event)) for event in sample_events(model)}
    assert tried == set(definition.events) - definition.automatic


RECORD_EVENTS = (e.RecordLoaded, e.RecordUnavailable)


def assert_valid_step(event: Event, step: Step, now: float) -> None:
    """Assert the properties that every step must have."""
    assert step.model.phase in make.CONTROLLER.chart.definition.states
    assert {type(command) for command in step.commands} <= COMMAND_CLASSES
    assert step.wake_at is None or step.wake_at > now
    if step.save is not None:
        assert step.save == step.model.record
        assert step.model.store.loaded or isinstance(event, e.RecordLoaded)
    if isinstance(event, e.TaskUpdated) and event.status.uuid:
        at_once = step.commands.count(c.Acknowledge(status=event.status))
        assert at_once + (event.status in step.model.mesos.unacknowledged_updates.values()) == 1
    if isinstance(event, e.OperatorAsked):
        assert sum(isinstance(command, c.AnswerOperator) for command in step.commands) == 1
    assert why(step.model, now).strip()


@pytest.mark.parametrize("name", TWO_STORIES_PER_PHASE)
def test_every_event_is_handled_in_every_phase_unless_the_chart_forbids_it(name: str) -> None:
    """A forbidden event raises IllegalEvent and leaves the model unchanged.

    The controller is level-triggered, so a repeated observation launches and kills nothing.  `name`
    selects a story that leads to a sample model, two for each phase.
    """
    model, now = model_and_time_of(name)
    before = make.CONTROLLER.step(model, e.TimerFired(), now)
    repeatable = (e.TaskUpdated, e.MemberProbed, e.ProgressMade, e.OfferRescinded, e.AgentLost)
    for event in sample_events(model):
        if (model.phase, event_name(type(event))) in IMPOSSIBLE:
            with pytest.raises(IllegalEvent):
                make.CONTROLLER.step(model, event, now)
            continue
        if isinstance(event, RECORD_EVENTS) and not model.under_way(LoadRecord):
            continue  # these events occur only in response to LoadRecord
        step = make.CONTROLLER.step(model, event, now)
        assert_valid_step(event, step, now)
        if isinstance(event, repeatable):
            twice = make.CONTROLLER.step(step.model, event, now)
            assert not [x for x in twice.commands if isinstance(x, c.Launch | c.Kill | c.Shutdown)]
            assert evolve(twice.model.record, sequence=0) == evolve(step.model.record, sequence=0)
    assert make.CONTROLLER.step(model, e.TimerFired(), now) == before


RESPONSE_EVENTS = (
    *(e.CommandDone, e.CommandFailed, e.CommandUnknown, e.SaveFailed),
    *(e.RecordLoaded, e.RecordUnavailable, e.RecordPutAside),
)
"""Events that occur only in response to a pending command."""
ANY_EVENT = st.deferred(
    lambda: st.sampled_from(
        [
            x
            for x in sample_events(model_and_time_of("healthy")[0])
            if not isinstance(x, RESPONSE_EVENTS)
        ]
    )
)


REPEATABLE_COMMANDS = (
    *(c.Acknowledge, c.AnswerOperator, c.Decline, c.Kill, c.Reconcile, c.SendMessage, c.Shutdown),
    *(c.AbandonBackup, c.ReadLastWords, c.Revive, c.SignCertificate, c.Suppress),
    *(c.AcceptInverseOffers, c.AcknowledgeOperation, c.ListSandbox, c.UnpublishSnapshot),
)
"""Commands that may repeat, on a timer or in response to a repeated event."""


class AnyEvents(
    faulty_world(
        make.CONTROLLER, lambda _, now: make.CONTROLLER.start(make.settings(), now), [ANY_EVENT]
    )
):
    """Random events after any story, with failed or late commands, failed saves and crashes.

    This checks each step.  The simulation checks that the cluster recovers in the end.
    """

    faults_stop = None

    @initialize(story=st.sampled_from(sorted(STORIES)))
    def start_after_story(self, story):
        model, self.now = model_and_time_of(story)
        self.record = model.record if model.store.loaded else None
        self.loop = Loop(make.CONTROLLER.step, model, self.check, self.fail)
        pending = [entry.command for entry in model.commands_asked if entry.under_way]
        # The runtime answers these itself, and never with a plain CommandDone from a port.
        record_commands = (c.LoadRecord, c.PutRecordAside)
        self.under_way = [
            command for command in pending if not isinstance(command, record_commands)
        ]
        self.asked_while = [model.phase for _ in self.under_way]
        for command in pending:
            if isinstance(command, record_commands):
                self.do(command)
        self.take(e.TimerFired())

    def answer(self, command):
        model = self.loop.model
        match command:
            case c.Subscribe():
                yield e.Subscribed(framework_id=command.framework_id or "fw-1", master="m:1")
            case c.ReadMasterState():
                state = make.master_state(0, {model.record.framework_id: ()})
                yield e.MasterStateRead(state=state, subscription=command.subscription)
            case c.ProbeMember():
                yield e.MemberProbed(member=command.member, health=make.health(command.member))
            case c.ProbeProgress():
                yield e.ProgressMade(member=command.member)
            case c.ListMembers():
                entries = [make.listed(m) for m in model.record.members]
                yield e.MembersListed(members=make.listing(*entries))
            case FollowerCommand():  # its adapter never answers with CommandDone
                yield e.CommandFailed(command=command, reason="no response")
            case _:
                yield e.CommandDone(command=command)

    def hear(self, event):
        """The tester cannot see that an observation completes a command of the nested follower."""
        for command in list(self.under_way):
            if isinstance(command, FollowerCommand) and isinstance(command, event.ends):
                self.forget(command)
        super().hear(event)

    def submit(self, command):
        # Until the record is reloaded, the invariants allow only queries.
        self.unsaved = False
        if isinstance(command, REPEATABLE_COMMANDS):
            self.failed.clear()
            if command in self.under_way:
                return
        super().submit(command)

    def check(self, event, before, step):
        super().check(event, before, step)
        assert_valid_step(event, step, self.now)


TestAnyEvents = pytest.mark.ci(AnyEvents.TestCase)
# Start from many stories, and take few steps from each.
TestAnyEvents.settings = settings(max_examples=3 * settings().max_examples, stateful_step_count=12)
