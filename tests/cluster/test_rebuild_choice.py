"""Which cluster a rebuilt record describes, and which data it keeps beside that cluster."""

import pytest
from attrs import evolve

from etcdmesos.cluster.queries.revisions import REVISION_BUMP, revision_bump
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.record import DoubtfulVolume
from etcdmesos.etcd.hashes import Comparison
from etcdmesos.mesos.resources import Resource, as_volume
from etcdmesos.protocol.member_spec import STOP_EARLIER_TASK
from etcdmesos.protocol.orders import CopyReport, encode
from etcdmesos.protocol.seed_note import ReplacedData, SeedNote
from tests.cluster import backed_up, make
from tests.cluster.setups import REBUILD_BESIDE_QUORUM, stage_after
from tests.cluster.story_files import opening_directives

STATE = "state fw-1=etcd-1-1,etcd-2-1,etcd-3-1"
ALL = "members=etcd-1,etcd-2,etcd-3"
ALL_COPIES_READ = "\n".join(f"copy etcd-{number} {ALL}" for number in (1, 2, 3))
REBUILD_OUTDATED = "rebuild\nput-aside record-1.json\nrecord none"
QUORUM, NO_QUORUM = "etcd-1 etcd-2", ""


def rebuilding(serving, flags=""):
    """Return a stage whose scheduler has asked three running members for their data."""
    return stage_after(
        f"given healthy\netcd {serving}\nwiped\nstart {flags}\nrecord none\nrebuild",
        f"{STATE}\nsubscribed fw-1\n{STATE}",
        "running etcd-1 etcd-2 etcd-3 reconciled",
    )


def chosen_cluster(stage):
    """Return the rebuilt record's cluster, or "" if the rebuild still waits after some seconds."""
    stage.play("tick 5")
    return stage.stored.cluster_id


def deliver_master_state(stage, state):
    stage.feed(e.MasterStateRead(state=state, subscription=stage.model.mesos.subscription_number))


def backup(age=600, origin=backed_up.ORIGIN, **changes):
    return evolve(backed_up.manifest(backed_up.name_at(age, origin), age), **changes)


def list_backups(stage, *backups):
    stage.feed(e.CatalogueRead(catalogue=evolve(backed_up.catalogue(), backups=backups)))


@pytest.mark.parametrize("serving", [QUORUM, NO_QUORUM])
@pytest.mark.parametrize(("cluster_id", "chosen"), [("c1", "c1"), ("c2", "")])
def test_a_backup_of_a_later_cluster_stops_the_rebuild(serving, cluster_id, chosen):
    """The copies are all read first, so the rebuild must also wait for the list of backups."""
    stage = rebuilding(serving, "backups=yes")
    stage.play(ALL_COPIES_READ)
    assert chosen_cluster(stage) == ""
    assert stage.model.under_way(c.ReadCatalogue)
    list_backups(stage, backup(cluster_id=cluster_id, generation=2, revision=900))
    assert chosen_cluster(stage) == chosen
    assert ("copies_outdated" in stage.play("tick 40")) == (not chosen)


@pytest.mark.parametrize(
    ("old_members", "note"), [(ALL, ""), ("members=etcd-1,etcd-2", "replaces=c1")]
)
def test_a_backup_of_the_replaced_cluster_does_not_rule_out_its_seed(old_members, note):
    """The old cluster's list or the seed's note shows which of the two came later."""
    stage = rebuilding(NO_QUORUM, "backups=yes")
    list_backups(stage, backup(generation=2, revision=900))
    stage.play(f"""\
        copy etcd-1 {old_members}
        copy etcd-2 {old_members}
        copy etcd-3 cluster_id=c2 revision=50 members=etcd-3 {note}""")
    assert chosen_cluster(stage) == "c2"


@pytest.mark.parametrize(
    ("restored_origin", "has_continued", "chosen"),
    [(backed_up.ORIGIN, False, ""), (backed_up.ORIGIN, True, "c1"), ("99999999", False, "c1")],
)
def test_disks_are_not_used_after_another_framework_has_restored_their_cluster(
    restored_origin, has_continued, chosen
):
    """If this cluster has a later backup, that restore was only a rehearsal."""
    source = backup(900, restored_origin)
    successor = backup(600, "0123abcd", cluster_id="c7", restored_from=source.name)
    stage = rebuilding(NO_QUORUM, "backups=yes")
    list_backups(stage, *[backup(300, revision=20)] * has_continued, successor, source)
    stage.play(ALL_COPIES_READ)
    assert chosen_cluster(stage) == chosen


def test_a_quorum_is_chosen_beside_its_backups_although_no_copy_can_be_read():
    stage = rebuilding(QUORUM, "backups=yes")
    list_backups(stage, backup())
    stage.play("tick 30")
    assert chosen_cluster(stage) == "c1"


@pytest.mark.parametrize(("revision", "members"), [(5, 2), (6, 3)])
def test_a_removed_members_list_counts_only_if_its_data_is_newer(revision, members):
    stage = rebuilding(NO_QUORUM)
    stage.play(f"copy etcd-3 {ALL} revision={revision}")
    for name in ("etcd-1", "etcd-2"):
        stage.play(f"copy {name} members=etcd-1,etcd-2 revision=5")
    stage.play("tick 30")
    assert len(stage.stored.members) == members


@pytest.mark.parametrize(("serving", "warns"), [(QUORUM, False), (NO_QUORUM, True)])
def test_a_rebuild_warns_if_it_has_neither_a_quorum_nor_all_copies(serving, warns):
    stage = rebuilding(serving, "reseed_policy=timeout reseed_timeout=20")
    stage.play(f"copy etcd-1 {ALL}\ncopy etcd-2 {ALL}\ntick 35")
    assert (stage.stored.cluster_id, bool(stage.stored.doubtful_rebuild_at)) == ("c1", warns)


def test_a_seed_with_a_second_member_is_never_taken_for_abandoned():
    """The old cluster has dropped the seed's member and has newer writes, but clients have left."""
    stage = rebuilding(NO_QUORUM)
    stage.play("""\
        copy etcd-1 revision=500 members=etcd-1
        copy etcd-2 cluster_id=c2 members=etcd-2,etcd-3 replaces=c1@100
        copy etcd-3 cluster_id=c2 members=etcd-2,etcd-3""")
    assert chosen_cluster(stage) == "c2"


def test_a_seeds_note_outranks_the_higher_member_numbers_of_the_old_cluster():
    stage = rebuilding(NO_QUORUM)
    stage.play("""\
        copy etcd-1 cluster_id=c2 members=etcd-1 replaces=c1@100
        copy etcd-2 members=etcd-2,etcd-3
        copy etcd-3 members=etcd-2,etcd-3""")
    assert chosen_cluster(stage) == "c2"


def test_a_seed_is_chosen_if_no_copy_of_the_replaced_cluster_has_a_member_list():
    stage = rebuilding(NO_QUORUM)
    stage.play("""\
        copy etcd-1 revision=500
        copy etcd-2 revision=500
        copy etcd-3 cluster_id=c2 members=etcd-3 replaces=c1@100""")
    assert chosen_cluster(stage) == "c2"


@pytest.mark.parametrize(("seed", "chosen"), [(3, "c2"), (2, "c1")])
def test_a_restores_seed_was_abandoned_only_if_the_old_cluster_has_a_later_member(seed, chosen):
    """Such a seed was never a member of the old cluster, so that list always lacks it."""
    stage = rebuilding(NO_QUORUM)
    names = [f"etcd-{number}" for number in (1, 2, 3) if number != seed]
    for name in names:
        stage.play(f"copy {name} members={','.join(names)}")
    report = CopyReport(
        task_id=f"etcd-{seed}-1",
        epoch=1,
        generation=2,
        cluster_id="c2",
        revision=50,
        members=(make.listed(stage.stored.leftover(f"etcd-{seed}").member),),
        seed_note=SeedNote(generation=2, revision=40, replaced={"c1": ReplacedData()}),
    )
    stage.feed(e.ExecutorSaid(agent_id="a", executor_id=report.task_id, data=encode(report)))
    assert chosen_cluster(stage) == chosen


def test_a_quorum_that_lacks_the_task_of_the_latest_generation_is_not_chosen():
    """etcd-3 was launched for a later cluster, and its data has no note."""
    stage = rebuilding(NO_QUORUM)
    state = stage.model.mesos.master_state
    (framework,) = state.frameworks
    *old_tasks, task = framework.tasks
    labels = {**task.labels, "etcd-mesos/generation": "2", "etcd-mesos/token": "c-fw-1-2"}
    framework = evolve(framework, tasks=(*old_tasks, evolve(task, labels=labels)))
    deliver_master_state(stage, evolve(state, frameworks=(framework,)))
    stage.play(f"""\
        by-hand remove etcd-3
        etcd {QUORUM}
        tick 5
        copy etcd-1 members=etcd-1,etcd-2
        copy etcd-2 members=etcd-1,etcd-2
        copy etcd-3 cluster_id=c2 members=etcd-3""")
    assert chosen_cluster(stage) == "c2"


def test_the_running_members_are_asked_for_their_list_before_that_of_a_disk_is_used():
    """The first request fails.  The disks still list etcd-3, which the quorum has removed."""
    stage = rebuilding(NO_QUORUM)
    stage.play(f"{ALL_COPIES_READ}\nby-hand remove etcd-3\netcd {QUORUM}")
    assert chosen_cluster(stage) == "c1"
    assert [member.name for member in stage.stored.members] == ["etcd-1", "etcd-2"]


def test_a_policy_that_demands_proof_needs_no_consent_once_all_copies_are_read():
    stage = rebuilding(NO_QUORUM)
    stage.play(ALL_COPIES_READ)
    assert chosen_cluster(stage) == "c1"


def test_each_copy_that_is_read_extends_the_wait_for_the_others():
    stage = rebuilding(NO_QUORUM, "reseed_timeout=20 reseed_policy=timeout")
    stage.play(f"tick 14\ncopy etcd-1 {ALL}\ntick 10")
    assert chosen_cluster(stage) == ""
    stage.play("tick 5")
    assert stage.stored.cluster_id == "c1"


def test_a_task_that_appears_during_the_rebuild_is_read_too():
    early = "state fw-1=etcd-1-1,etcd-2-1"
    stage = stage_after(
        "given healthy\netcd\nwiped\nstart\nrecord none\nrebuild",
        f"{early}\nsubscribed fw-1\n{early}\nrunning etcd-1 etcd-2 reconciled",
    )
    assert "read the master's state" in stage.play("running etcd-3 agent=c")
    stage.play(STATE)
    assert stage.stored.leftover("etcd-3")


@pytest.mark.parametrize(("single", "chosen"), [("true", ""), ("false", "c1")])
def test_members_that_share_an_agent_are_rebuilt_only_if_the_flags_allow_that(single, chosen):
    stage = stage_after(
        "given connected single_instance_per_agent=false\noffers a:cpus=16\ntick 30",
        f"running etcd-1 etcd-2 etcd-3\netcd {QUORUM}\ntick 1\nwiped",
        f"start single_instance_per_agent={single}\nrecord none\nrebuild",
        REBUILD_BESIDE_QUORUM,
    )
    assert chosen_cluster(stage) == chosen


def test_a_late_subscription_does_not_give_the_rebuilt_record_another_framework():
    """The scheduler is still subscribing as fw-9, which it registered after the record was lost."""
    state = f"{STATE} fw-9="
    stage = stage_after(f"given healthy\nwiped\nstart\nrecord none\nsubscribed fw-9\n{state}")
    stage.play(f"start\nrecord stored\nrebuild\ntick 2\n{state}")
    assert "subscribe as fw-1" in stage.play(f"subscribed fw-9\n{state}\ntick 1")
    assert stage.stored.framework_id == "fw-1"


def test_a_rebuild_with_a_larger_size_keeps_that_size():
    stage = rebuilding(QUORUM, "size=5")
    stage.play(ALL_COPIES_READ)
    assert (len(stage.stored.members), stage.stored.target_size) == (3, 5)


# Tasks that return after the rebuild

FOREIGN_COPY = "copy etcd-5 cluster_id=c2 members=etcd-4,etcd-5"


def with_returned_tasks():
    """Return a stage with a rebuilt record of generation 201, and strays etcd-4 and etcd-5."""
    return stage_after(opening_directives("stray_with_another_clusters_data", 2))


def test_a_returned_task_with_another_clusters_data_is_kept_at_its_own_address():
    stage = with_returned_tasks()
    stage.play(f"{FOREIGN_COPY}\ntick 1")
    (leftover,) = stage.stored.leftovers
    assert (leftover.name, leftover.member.sandbox) == ("etcd-5", "/sandbox/etcd-5-1")
    assert leftover.member.host == make.offer("", "e").address


def test_a_returned_task_that_the_current_generation_has_stopped_is_killed():
    stage = with_returned_tasks()
    assert "kill etcd-5-1" in stage.play(f"{FOREIGN_COPY} generation=201\ntick 1")
    assert not stage.stored.leftovers


def test_a_returned_task_does_not_take_the_place_of_the_task_that_keeps_its_members_data():
    stage = with_returned_tasks()
    stage.play(f"{FOREIGN_COPY}\ntick 1\nrunning etcd-5-2 agent=e")
    stage.play("copy etcd-5-2 cluster_id=c2 members=etcd-5\ntick 1")
    assert [leftover.task.id for leftover in stage.stored.leftovers] == ["etcd-5-1"]


def test_a_returned_task_with_the_name_of_a_member_does_not_become_a_leftover():
    stage = with_returned_tasks()
    stage.play("running etcd-3-0 agent=c\ncopy etcd-3-0 cluster_id=c2 members=etcd-3\ntick 1")
    assert not stage.stored.leftovers


def test_a_returned_task_is_not_kept_at_the_address_of_another_member():
    stage = with_returned_tasks()
    stage.play("copy etcd-5 cluster_id=c2 members=etcd-4\ntick 1")
    assert not stage.stored.leftovers


def test_a_returned_task_is_not_kept_again_after_the_operator_has_released_it():
    stage = with_returned_tasks()
    stage.play(f"{FOREIGN_COPY}\ntick 1\nrelease etcd-5\ntick 5")
    assert not stage.stored.leftovers


def test_a_task_that_was_unreachable_is_asked_for_its_data_when_it_returns():
    stage = stage_after(opening_directives("stray_with_another_clusters_data", 1))
    assert "kill" not in stage.play("unreachable etcd-5 agent=e\nrunning etcd-5 agent=e\ntick 1")
    stage.play(f"{FOREIGN_COPY}\ntick 1")
    assert stage.stored.leftover("etcd-5")


# Tasks that only read a member's data


def with_a_reader_beside_an_unreachable_task():
    """etcd-3's agent has a new ID, so its task may still run.  Another is to read its data."""
    stage = rebuilding(NO_QUORUM)
    stage.play("unreachable etcd-3\noffers c:id=c2\ntick 1")
    return stage


def stops_earlier_task(stage):
    launch = next(x for x in reversed(stage.issued_commands) if isinstance(x, c.Launch))
    return STOP_EARLIER_TASK in launch.tasks[0].environment


def test_a_rebuild_does_not_stop_a_member_whose_agent_has_a_new_id():
    assert not stops_earlier_task(with_a_reader_beside_an_unreachable_task())


def test_a_former_member_whose_agent_has_a_new_id_is_stopped_by_the_task_that_keeps_its_data():
    stage = stage_after(opening_directives("leftover_after_a_partition", 1))
    assert "launch etcd-2-2" in stage.play("offers b:id=b2\ntick 1")
    assert stops_earlier_task(stage)


@pytest.mark.parametrize(
    ("reader", "task_ids"),
    [
        ("failed etcd-3-2", ["etcd-3-1", "etcd-3-2"]),
        ("starting etcd-3-2", ["etcd-3-2"]),
        ("failed etcd-3-2\nstate fw-1=etcd-1-1,etcd-2-1,-etcd-3-1,-etcd-3-2", ["etcd-3-2"]),
    ],
)
def test_a_failed_reader_does_not_prove_that_the_members_own_task_has_exited(reader, task_ids):
    stage = with_a_reader_beside_an_unreachable_task()
    stage.play(f"{reader}\netcd {QUORUM}\ncopies\ntick 35")
    assert [task.id for task in stage.stored.member("etcd-3").tasks] == task_ids


def test_consent_to_omit_a_copy_is_not_asked_for_while_one_reader_is_still_unreported():
    stage = rebuilding(NO_QUORUM)
    stage.play(f"copy etcd-1 {ALL}\nunreachable etcd-3\noffers c:id=c2")
    assert "reading_copies(members=etcd-2+etcd-3)" in stage.play("tick 35")


def test_the_data_of_an_unlisted_member_is_kept_although_its_reader_has_failed():
    stage = with_a_reader_beside_an_unreachable_task()
    stage.play(f"failed etcd-3-2\nby-hand remove etcd-3\netcd {QUORUM}\ncopies\ntick 35")
    assert stage.stored.cluster_id == "c1"
    assert stage.stored.leftover("etcd-3")


def test_the_generation_of_a_second_rebuild_is_above_that_of_the_first():
    """etcd-3 has restarted after the first rebuild.  Its labels have only the epoch of that."""
    stage = stage_after("given healthy\nwiped\nstart\nrecord none\nrebuild")
    stage.play(REBUILD_BESIDE_QUORUM)
    stage.play("running etcd-1 etcd-2 etcd-3 reconciled\nrunning etcd-3 sandbox=/c\ntick 3")
    stage.play(f"etcd {QUORUM}\nfailed etcd-3\ntick 1\noffers c")
    first = stage.stored
    restarted = first.member("etcd-3").tasks[-1].id
    stage.play(f"wiped\nstart\nrecord none\nrebuild\nstate fw-1=etcd-1-1,etcd-2-1,{restarted}")
    assert stage.stored.generation > first.generation


def test_a_seed_after_a_rebuild_starts_above_the_revisions_of_all_earlier_generations():
    stage = rebuilding(QUORUM)
    stage.play(ALL_COPIES_READ)
    generation = stage.stored.generation
    assert revision_bump(stage.model, 100, generation + 1) + 100 >= REVISION_BUMP * generation


# The data of members that etcd no longer lists


def rebuilt_without_the_third(flags="size=2"):
    stage = rebuilding(NO_QUORUM, flags)
    stage.play(f"by-hand remove etcd-3\netcd {QUORUM}\ncopies\ntick 5")
    stage.play("running etcd-1 etcd-2 etcd-3 reconciled\ntick 5")
    return stage


@pytest.mark.parametrize(("task", "is_kept"), [("etcd-3-1", True), ("-etcd-3-1", False)])
def test_an_unlisted_members_unread_data_is_kept_unless_its_task_exited_long_ago(task, is_kept):
    state = f"state fw-1=etcd-1-1,etcd-2-1,{task}"
    stage = stage_after(
        f"given healthy\nby-hand remove etcd-3\netcd {QUORUM}\nwiped\nstart",
        f"record none\nrebuild\n{state}\nsubscribed fw-1\n{state}",
        "running etcd-1 etcd-2 reconciled\ncopies\ntick 35",
    )
    assert stage.stored.cluster_id == "c1"
    assert bool(stage.stored.leftover("etcd-3")) == is_kept


@pytest.mark.parametrize(
    ("cluster_id", "is_disputed", "is_kept"),
    [("c1", False, False), ("c1", True, True), ("c2", False, True)],
)
def test_unknown_data_is_discarded_only_if_the_cluster_certainly_has_it(
    cluster_id, is_disputed, is_kept
):
    """If the two members' data differs, the third may have the last correct copy."""
    stage = rebuilt_without_the_third()
    if is_disputed:
        result = Comparison(conflicts=(("etcd-1", "etcd-2"),))
        stage.model = evolve(
            stage.model, comparison=evolve(stage.model.comparison, last_result=result)
        )
    output = stage.play(f"report etcd-3 held commit=10 snapshot=10 cluster_id={cluster_id}\ntick 1")
    assert ("kill etcd-3-1" not in output) == is_kept


def test_a_former_member_is_filed_under_the_cluster_that_its_executor_reports():
    """It was the seed of an attempt that failed."""
    stage = stage_after(opening_directives("leftover_after_a_partition", 2))
    stage.play("report etcd-2 held commit=47 snapshot=47 cluster_id=c7")
    assert stage.stored.leftover("etcd-2").cluster_id == "c7"


def test_an_unlisted_members_volume_is_kept_although_its_task_exited_long_ago():
    flags = "role=etcd volume=512"
    stage = stage_after(f"given healthy {flags}\nby-hand remove etcd-3\netcd {QUORUM}")
    disk = Resource(name="disk", amount=512, tags={"role": "etcd"})
    volume = as_volume(disk, stage.stored.claim_of("etcd-3"), "")
    stage.play(f"wiped\nstart {flags}\nrecord none\nrebuild")
    stage.play("state fw-1=etcd-1-1,etcd-2-1,-etcd-3-1")
    agent = evolve(make.offer("c"), resources=(volume,))
    state = evolve(stage.model.mesos.master_state, idle_volumes=(agent,))
    stage.play("subscribed fw-1")
    deliver_master_state(stage, state)
    stage.play("running etcd-1 etcd-2 reconciled\ncopies\ntick 35")
    assert stage.stored.cluster_id == "c1"
    assert stage.stored.leftover("etcd-3")


def test_a_rebuild_does_not_rely_on_reports_from_before_it_began():
    """They were requested without the seeds' notes."""
    stage = stage_after("given healthy\nstart\nrecord stored")
    stage.play(f"subscribed fw-1\n{STATE}\nrunning etcd-1 etcd-2 etcd-3 reconciled\ntick 1")
    stage.play(f"{ALL_COPIES_READ}\netcd\nrunning etcd-9\n{REBUILD_OUTDATED}")
    stage.play(f"tick 2\n{STATE}\ntick 2\n{STATE}")
    assert stage.stored.generation > 1
    assert chosen_cluster(stage) == ""


def test_a_rebuild_keeps_the_doubt_about_a_volume():
    """The old record is outdated, but still readable."""
    stage = stage_after("given healthy")
    doubtful = DoubtfulVolume(member="etcd-3", hostname="host-c", disk="/mnt/1")
    stage.stored = evolve(stage.stored, doubtful_volumes=(doubtful,))
    stage.play(f"start\nrecord stored\nsubscribed fw-1\nrunning etcd-9\n{REBUILD_OUTDATED}")
    stage.play(f"tick 2\n{STATE}")
    assert stage.stored.generation > 1
    assert stage.stored.doubtful_volume("etcd-3") == doubtful
    assert stage.stored.doubtful_volume("etcd-2") is None


# Advice while no copy has been read


@pytest.mark.parametrize(
    ("flags", "story", "advises_uninstall"),
    [
        ("", "", True),
        ("", f"{STATE} outstanding=1", False),
        ("backups=yes", "", False),
        ("backups=yes", "catalogue 600", False),
    ],
)
def test_giving_up_is_not_advised_while_an_agent_or_a_backup_may_have_the_data(
    flags, story, advises_uninstall
):
    stage = rebuilding(NO_QUORUM, f"reseed_timeout=10 {flags}")
    assert ("cluster=c" in stage.play(f"tick 11\n{story}".strip())) == advises_uninstall


def test_a_copy_that_may_be_the_newest_is_read_however_often_its_agent_gets_a_new_id():
    """No reader reports its exit, because each vanishes with its agent."""
    stage = rebuilding(NO_QUORUM)
    stage.play(f"copy etcd-1 {ALL}\nunreachable etcd-3")
    for number in range(2, 7):
        stage.play(f"tick 60\noffers c:id=c{number}")
    assert stage.stored.leftover("etcd-3").member.agent_id == "c6"
