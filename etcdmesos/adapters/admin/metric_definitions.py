"""Defines the scheduler's metrics, for /metrics and for docs/reference/metrics.md.

Alerts depend on the names and labels, so those never change.
"""

from etcdmesos.adapters.http.prometheus import Group, Metric

_MEMBER = ("member", "hostname")


GROUPS = (
    Group(
        title="The cluster",
        metrics=(
            Metric(
                "verdict",
                "1 for the current verdict of the status, and 0 for the others",
                ("verdict",),
            ),
            Metric("writable", "1 while clients can write"),
            Metric("healthy", "1 while the cluster serves reads and writes, as in /healthz"),
            Metric("complete", "1 while all members serve and agree on a stable leader"),
            Metric(
                "findings", "Number of current findings of each kind; 0 on a standby", ("name",)
            ),
            Metric("phase", "1 for the cluster's phase, and 0 for the others", ("phase",)),
            Metric("phase_seconds", "Seconds since the phase began"),
            Metric("cluster_size", "The desired number of members"),
            Metric("running_servers", "Members whose task is RUNNING"),
            Metric("voters", "Voters in the current configuration"),
            Metric("serving_voters", "Voters that agree on the leader"),
            Metric(
                "quorum_lost_seconds",
                "Seconds since writes stopped; 0 until quorum loss is confirmed",
            ),
            Metric(
                "generation", "The cluster's generation, which each reseed or restore increases"
            ),
            Metric("highest_revision", "The highest revision seen"),
            Metric("cluster_livelocks_total", "Losses of quorum in the lifetime of the cluster"),
            Metric("cluster_reseeds_total", "Successful reseeds in the lifetime of the cluster"),
        ),
    ),
    Group(
        title="This scheduler",
        metrics=(
            Metric("build_info", "Always 1, with the scheduler's version", ("version",)),
            Metric(
                "role",
                "1 for this scheduler's role: leader (active), standby or suspended",
                ("role",),
            ),
            Metric("epoch", "The scheduler's epoch, which increases with each takeover"),
            Metric("launched_servers_total", "Members launched since this scheduler started"),
            Metric("failed_servers_total", "Members that failed since this scheduler started"),
            Metric("events_total", "Events since this scheduler started", ("kind",)),
        ),
    ),
    Group(
        title="Members",
        note="A member's sizes and times are absent until the scheduler has measured them.",
        metrics=(
            Metric("member_serving", "1 while the member serves", _MEMBER),
            Metric("member_db_bytes", "Size of the database file", _MEMBER),
            Metric("member_db_quota_bytes", "The quota: at this size etcd refuses writes", _MEMBER),
            Metric(
                "member_db_free_bytes", "Free pages, which a defragmentation would reclaim", _MEMBER
            ),
            Metric(
                "member_db_full_in_seconds",
                "Time until the quota is reached at the current rate; +Inf without growth",
                _MEMBER,
            ),
            Metric(
                "member_fsync_seconds",
                "Mean time of an fsync of the write-ahead log in the last four readings",
                _MEMBER,
            ),
        ),
    ),
    Group(
        title="Backups",
        note="These require `-backup-url`.  The last three are absent until a backup is known.",
        metrics=(
            Metric("backup_failures_in_a_row", "Backups that failed since the last complete one"),
            Metric("backup_count", "Complete backups; absent until the target has been read"),
            Metric("backup_newest_timestamp_seconds", "When the newest backup started"),
            Metric("backup_newest_bytes", "Size of the newest backup"),
            Metric("backup_newest_revision", "Revision of the newest backup"),
        ),
    ),
    Group(
        title="The change log",
        note="These require the change log.  All but the first also require a restorable window.",
        metrics=(
            Metric("change_log_unstored_seconds", "Seconds of writes that cannot be restored yet"),
            Metric("change_log_since_timestamp_seconds", "Start of the newest restorable window"),
            Metric("change_log_until_timestamp_seconds", "End of the newest restorable window"),
            Metric("change_log_revision", "The newest revision that can be restored"),
        ),
    ),
    Group(
        title="Comparisons and restore drills",
        note="These require that the last comparison was conclusive, or that a drill has run.",
        metrics=(
            Metric("last_comparison_timestamp_seconds", "When the members' data was last compared"),
            Metric("last_drill_timestamp_seconds", "When the last restore drill ran"),
            Metric("last_drill_passed", "1 if the last drill restored its backup"),
            Metric("last_drill_seconds", "Time to fetch the backup, restore it and start etcd"),
        ),
    ),
    Group(
        title="The last reseed",
        note="These are absent until the first reseed.",
        metrics=(
            Metric("last_reseed_timestamp_seconds", "When the last reseed happened"),
            Metric("last_reseed_generation", "The generation that the reseed started"),
            Metric(
                "last_reseed_revision", "Acknowledged writes above this revision may be missing"
            ),
            Metric("last_reseed_highest_revision", "The highest revision seen before the reseed"),
            Metric("last_reseed_recovered_revisions", "Revisions recovered with the change log"),
            Metric("last_reseed_proven", "1 if no second cluster could serve"),
        ),
    ),
    Group(
        title="The last restore",
        note="These are absent until the first restore.",
        metrics=(
            Metric("last_restore_timestamp_seconds", "When the last restore happened"),
            Metric("last_restore_backup_timestamp_seconds", "When the restored backup was taken"),
            Metric("last_restore_generation", "The generation that the restore started"),
            Metric("last_restore_revision", "Writes above this revision are missing"),
            Metric("last_restore_highest_revision", "The highest revision seen before the restore"),
            Metric("last_restore_lossless", "1 if the restore has every write of a closed cluster"),
        ),
    ),
)
