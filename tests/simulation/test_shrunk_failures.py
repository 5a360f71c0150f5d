"""Failures that random runs have found, as `etcd-mesos-sim` has shrunk them."""

from etcdmesos.simulation import schedule
from etcdmesos.simulation.faults import registered
from etcdmesos.simulation.options import Options


def test_a_move_out_may_end_in_the_step_that_stops_a_former_member():
    """The last member on Mesos gets a new address, and is removed and kept."""
    options = Options(
        seed=8400725,
        agents=6,
        zones=3,
        ping_timeout=2.0,
        keeps_sandboxes=True,
        write_pause=0.7,
        outsiders=3,
        proxy=True,
        proxy_has_admin_urls=True,
        constraints="half:LIKE:a",
        session_timeout=10.0,
        probe_interval=5.0,
        bootstrap_limit=10.0,
        reseed_timeout=40.0,
        reseed_policy="timeout",
        compare_interval=300.0,
        snapshot_count=10,
        backup_interval=300.0,
        backup_keep=2,
        change_log_interval=10.0,
        tail_bytes=3410,
        restore_automatic=True,
    )
    faults = [
        (5.0, registered()["FlagForgotten"](pick=8400725, seconds=1.0)),
        (67.90992958242913, registered()["MovedOut"](pick=62968, seconds=1.203)),
        (68.49609184486967, registered()["AddressesChanged"](pick=25300, seconds=0.011)),
    ]
    script = schedule.Script(faults, end=70.80331793032974)
    assert schedule.run(options, script=script).violation == ""


def test_a_rebuilding_scheduler_does_not_call_members_healthy_that_it_no_longer_probes():
    """etcd raises CORRUPT while the rebuild waits for agents."""
    options = Options(
        seed=8400503,
        agents=5,
        etcd_version="3.4.23",
        keeps_sandboxes=True,
        write_pause=15.0,
        restore_answered=True,
        backup_partial=True,
        volume_size=1024.0,
        elected=False,
        session_timeout=40.0,
        probe_interval=30.0,
        bootstrap_limit=10.0,
        reseed_timeout=10.0,
        compare_interval=60.0,
        backup_interval=60.0,
        backup_keep=2,
        change_log_interval=60.0,
        tail_bytes=3720,
        restore_automatic=True,
        restore_older=True,
    )
    faults = [
        (21.749524661286227, registered()["TargetFailsRestore"](pick=53903, seconds=1.298)),
        (36.775472432061754, registered()["RecordLostInPowerCut"](pick=29872, seconds=0.98)),
        (111.93521843655861, registered()["RecordLostInPowerCut"](pick=27890, seconds=0.03)),
        (330.6819234355004, registered()["RecordRolledBack"](pick=60790, seconds=0.139)),
        (371.14015633926545, registered()["RecordRolledBack"](pick=8729, seconds=2.238)),
        (404.61110945949946, registered()["DataDiffers"](pick=51979, seconds=0.221)),
    ]
    script = schedule.Script(faults, end=507.0)
    assert schedule.run(options, script=script).violation == ""


def test_a_damaged_member_is_not_launched_again_while_a_restore_waits_for_its_exit():
    """The only member of a restored cluster loses its data, and the operator restores again."""
    options = Options(
        seed=8420940,
        agents=5,
        zones=3,
        write_pause=0.8,
        backup_partial=True,
        frameworks_hidden=True,
        single_instance=False,
        session_timeout=10.0,
        probe_jitter=0.25,
        backup_interval=300.0,
        backup_keep=2,
        change_log_interval=15.0,
        restore_automatic=True,
        restore_older=True,
        reseed_policy="timeout",
    )
    faults = [
        (12.847395695413477, registered()["EverybodyKilled"](pick=41390, seconds=1.124)),
        (22.624341421427197, registered()["SchedulerCrashesAtLaunch"](pick=5444, seconds=16.785)),
        (28.29164590973373, registered()["DataDestroyed"](pick=13674, seconds=6.513)),
        (31.549997092878606, registered()["SchedulerCutFromMaster"](pick=41898, seconds=4.121)),
    ]
    script = schedule.Script(faults, end=38.957127932157285)
    assert schedule.run(options, script=script).violation == ""


def test_the_status_does_not_advise_releasing_volumes_that_a_restore_will_search_again():
    """The disks are mounted after the operator has requested the restore."""
    options = Options(
        seed=8431231,
        agents=3,
        ping_timeout=2.0,
        keeps_sandboxes=True,
        one_volume_per_agent=True,
        write_pause=1.2,
        static_reservations=("cpus mem disk ports", "cpus mem disk ports", "cpus mem disk ports"),
        static_clients=True,
        restore_answered=True,
        frameworks_hidden=True,
        volume_size=4096.0,
        session_timeout=20.0,
        bootstrap_limit=10.0,
        reseed_timeout=40.0,
        reseed_policy="timeout",
        tls=True,
        compare_interval=60.0,
        backup_interval=60.0,
        backup_keep=1,
    )
    faults = [
        (21.11620845255815, registered()["DisksMountedLate"](pick=50294, seconds=1.643)),
        (42.951282111770254, registered()["BareMountPoint"](pick=20705, seconds=0.422)),
    ]
    script = schedule.Script(faults, end=57.49810046124716)
    assert schedule.run(options, script=script).violation == ""


def test_volumes_are_searched_for_a_restore_only_after_their_agent_has_settled():
    """Otherwise a disk is mounted between the search and the destruction of its volume."""
    options = Options(
        seed=8610571,
        agents=1,
        etcd_version="3.4.23",
        ping_timeout=1.0,
        keeps_sandboxes=True,
        one_volume_per_agent=True,
        write_pause=5.25,
        static_reservations=("cpus mem disk ports", "", "cpus mem disk ports"),
        frameworks_hidden=True,
        cluster_size=1,
        volume_size=4096.0,
        session_timeout=10.0,
        probe_interval=5.0,
        probe_jitter=0.25,
        bootstrap_limit=60.0,
        reseed_timeout=10.0,
        reseed_policy="timeout",
        backup_interval=60.0,
        backup_keep=3,
        restore_automatic=True,
    )
    faults = [
        (307.3007734762481, registered()["DisksMountedLate"](pick=50815, seconds=1.719)),
    ]
    script = schedule.Script(faults, end=394.00653935861567)
    assert schedule.run(options, script=script).violation == ""


def test_an_agent_does_not_abort_after_master_and_record_have_both_forgotten_a_reservation():
    """Only the agent's own list shows it."""
    options = Options(
        seed=8101295,
        agents=7,
        keeps_sandboxes=True,
        write_pause=15.0,
        static_reservations=("disk",),
        restore_answered=True,
        backup_partial=True,
        restore_from=True,
        cluster_size=7,
        volume_size=1024.0,
        elected=False,
        session_timeout=40.0,
        probe_interval=30.0,
        bootstrap_limit=10.0,
        reseed_timeout=40.0,
        reseed_policy="timeout",
        backup_interval=1800.0,
        change_log_interval=60.0,
        restore_automatic=True,
        restore_older=True,
    )
    faults = [
        (251.8976639430252, registered()["AgentDeafAtOperation"](pick=28170, seconds=0.094)),
        (296.2491406233397, registered()["AddressesChanged"](pick=53357, seconds=0.267)),
        (959.0342240466628, registered()["RecordRolledBack"](pick=51869, seconds=0.272)),
    ]
    script = schedule.Script(faults, end=961.2269477774627)
    assert schedule.run(options, script=script).violation == ""


def test_no_member_is_added_while_a_running_comparison_shows_different_data():
    """The addition had already waited for an earlier comparison."""
    options = Options(
        seed=8730008,
        agents=7,
        ping_timeout=7.5,
        keeps_sandboxes=True,
        collects_at_once=True,
        write_pause=1.875,
        database_keys=3000000,
        database_bytes=300000000,
        cluster_size=7,
        single_instance=False,
        elected=False,
        session_timeout=15.0,
        probe_interval=7.5,
        bootstrap_limit=10.0,
        reseed_timeout=10.0,
        compare_interval=300.0,
        snapshot_count=10,
    )
    faults = [
        (28.2578039821275, registered()["DrainedAgentsReboot"](pick=27627, seconds=60.561)),
        (34.60378419167493, registered()["SchedulerPaused"](pick=15330, seconds=19.265)),
        (78.44927960658755, registered()["DataDiffers"](pick=25576, seconds=40.245)),
    ]
    script = schedule.Script(faults, end=91.10657461103048)
    assert schedule.run(options, script=script).violation == ""


def test_no_release_is_advised_while_an_agent_with_room_may_be_registering():
    """The volumes only look empty, because their disks are mounted late."""
    options = Options(
        seed=8661179,
        etcd_version="3.4.23",
        ping_timeout=1.0,
        keeps_sandboxes=True,
        one_volume_per_agent=True,
        write_pause=3.75,
        volume_size=4096.0,
        session_timeout=10.0,
        probe_jitter=0.25,
        bootstrap_limit=60.0,
        reseed_timeout=10.0,
        reseed_policy="timeout",
        backup_interval=60.0,
        backup_keep=2,
        change_log_interval=5.0,
        restore_automatic=True,
    )
    faults = [
        (82.80130019339792, registered()["RecordLost"](pick=24793, seconds=16.691)),
        (85.0092706405395, registered()["DisksMountedLate"](pick=36526, seconds=22.66)),
        (89.53471210282626, registered()["PowerCut"](pick=60197, seconds=34.526)),
    ]
    script = schedule.Script(faults, end=167.78994835354942)
    assert schedule.run(options, script=script).violation == ""
