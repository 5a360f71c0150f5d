"""What a restore of the whole cluster says and saves about leased keys."""

import pytest

from etcdmesos.adapters.admin.leased_keys import MAX_LEASES, ClusterLeases
from etcdmesos.backups.keys import Entry
from etcdmesos.backups.leases import (
    describe_leased_changes,
    leased_changes,
    two_lock_holders_warning,
)
from etcdmesos.cli import ctl
from etcdmesos.cluster.state.codec import decode, encode
from tests.cli.ctl.operating import BACKED_UP, LOST, QUESTION, cluster_after, run_on_terminal
from tests.cli.ctl.stories import FINISH_RESTORE

PLAIN, CHANGED_PLAIN = (Entry(key=b"k", value=value) for value in (b"a", b"b"))
LOCK, CHANGED_LOCK = (Entry(key=b"k", value=value, lease=7) for value in (b"a", b"b"))


@pytest.mark.parametrize(
    ("backup", "present", "effect", "effect_without_leased"),
    [
        ([LOCK], [CHANGED_LOCK], "overwritten", "deleted"),
        ([LOCK], [CHANGED_PLAIN], "overwritten", "deleted"),
        ([PLAIN], [CHANGED_LOCK], "overwritten", "overwritten"),
        ([LOCK], [LOCK], "", "deleted"),
        ([LOCK], [Entry(key=b"k", value=b"a", lease=8)], "overwritten", "deleted"),
        ([LOCK], [PLAIN], "overwritten", "deleted"),
        ([LOCK], [], "created", ""),
        ([], [LOCK], "deleted", "deleted"),
        ([PLAIN], [CHANGED_PLAIN], "", ""),
    ],
)
def test_leased_keys_are_classified_as_overwritten_deleted_or_created(
    backup, present, effect, effect_without_leased
):
    """All entries are the same key: LOCK has a lease, and CHANGED_… has another value.

    The effect is what restoring `backup` does to the `present` keys.  It is "" if no leased key
    changes.  With `without_leased`, the backup's leased keys are left out.
    """
    for without_leased, expected in (False, effect), (True, effect_without_leased):
        changes = leased_changes(backup, present, without_leased=without_leased)
        assert "".join(name for name, keys in changes.items() if keys.count) == expected


def test_an_overwritten_lock_is_listed_ahead_of_thousands_of_other_leased_keys():
    """The restore would overwrite the lock "k", and delete 5000 other leased keys.

    Each group has a heading line, and lists at most 20 keys.
    """
    events = [Entry(key=b"event\xff\n%05d" % n, value=b"", lease=1) for n in range(5000)]
    lines = list(
        describe_leased_changes(
            leased_changes([LOCK], [*events, CHANGED_LOCK], without_leased=False)
        )
    )
    assert (lines[1], lines[3], lines[-1]) == ("  k", r"  event\xff\n00000", "  … and 4980 more")


def warning_for_ttls(*ttls):
    """Return the warning for a cluster with a plain key and one lock for each of `ttls`."""
    by_lease = dict(enumerate(ttls, 1))
    locks = [Entry(key=b"lock\n%d" % lease, value=b"", lease=lease) for lease in by_lease]
    leases = ClusterLeases()
    assert list(leases.collect([PLAIN, *locks])) == [PLAIN, *locks]
    return two_lock_holders_warning(leases.read_ttls(lambda ids: map(by_lease.get, ids)))


def test_the_warning_never_understates_how_long_a_lock_may_have_two_holders():
    """`warning_for_ttls` creates one lock for each TTL in seconds, and numbers them from 1.

    The warning names the longest TTL and its key.  With more than MAX_LEASES leases, no TTL is
    read.
    """
    assert warning_for_ttls() == warning_for_ttls(0) == ""
    assert "two holders for up to 3601s" in warning_for_ttls(15, 3601, 0)
    assert warning_for_ttls(15, 3601, 0).endswith(r"lock\n2")
    assert "up to 15s" in warning_for_ttls(*[15] * MAX_LEASES)
    assert "the longest TTL is unknown" in warning_for_ttls(*[15] * MAX_LEASES, 3600)


@pytest.mark.parametrize("story", [BACKED_UP, LOST], ids=["running", "lost"])
def test_the_dry_run_and_the_prompt_warn_that_a_lock_may_get_two_holders(story, capsys):
    command = "restore -over-living -without-leased"
    with cluster_after(story) as cluster:
        _, screen = run_on_terminal(cluster.environment, command)
        ctl.run([*command.split(), "-dry-run"], cluster.environment)
    assert QUESTION in screen
    for output in screen, capsys.readouterr().out:
        assert "two holders at the same time" in output
        assert "up to one TTL" in output


def test_restore_says_why_leased_keys_could_not_be_compared(capsys):
    """The test scheduler cannot read backups, and the dry run has no token."""
    with cluster_after(BACKED_UP) as cluster:
        _, screen = run_on_terminal(cluster.environment, "restore -over-living")
        del cluster.environment["ETCD_MESOS_TOKEN"]
        ctl.run(["restore", "-over-living", "-dry-run"], cluster.environment)
    assert QUESTION in screen
    assert "could not be compared: this scheduler does not read backups" in screen
    assert "could not be compared: this command needs the token" in capsys.readouterr().out


@pytest.mark.parametrize("without_leased", [False, True])
@pytest.mark.parametrize("story", [BACKED_UP, LOST], ids=["running", "lost"])
def test_the_option_to_drop_leased_keys_is_stored_in_scheduler_state(story, without_leased):
    """The restore of a lost cluster is stored in `record.reseed`, and that of a running one in
    `record.restore`.
    """
    with cluster_after(story) as cluster:
        ctl.run(
            ["restore", "-over-living", f"-without-leased={without_leased}"], cluster.environment
        )
        # Advance the restore until the scheduler has saved its restore point.
        cluster.play(
            "tick 1\n" + ("checked 60" if story == LOST else FINISH_RESTORE.split("report")[0])
        )
    record = decode(encode(cluster.model.record))
    point = record.reseed.restore_point if record.reseed else record.restore.point
    assert point.without_leased == without_leased
