# Rules for Prometheus; `make statecharts` lists them in docs/monitoring.md.
#
# An alert pages if clients cannot write or data is at risk.  All others are tickets.
# Scrape all schedulers of a cluster as one job whose name starts with "etcd-":
#
#   scrape_configs:
#     - job_name: etcd-mycluster
#       scrape_interval: 15s
#       static_configs:
#         - targets: ["node1:23400", "node2:23400", "node3:23400"]
#
# A standby does not probe the members.  Its verdict is "unknown", and it reports no findings.
groups:
  - name: etcd-mesos
    rules:
      # Clients cannot write.
      - alert: EtcdClusterDoesNotServe
        expr: max by (job) (etcd_mesos_verdict{verdict="down"}) == 1
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: clients cannot write"
          action: "`etcd-mesos-ctl status` shows why, what happens next, and when"
      - alert: EtcdQuorumLost
        expr: max by (job) (etcd_mesos_quorum_lost_seconds) > 0
          and max by (job) (etcd_mesos_verdict{verdict="down"}) == 1
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: a majority of members is lost"
          action: "run `etcd-mesos-ctl status` and `etcd-mesos-ctl reseed -dry-run` (docs/reseeding.md)"
      - alert: EtcdWritesRefused
        expr: max by (job) (etcd_mesos_findings{name="nospace"}) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: the database has reached etcd's quota, so writes are refused"
          action: "run `etcd-mesos-ctl defrag`"
      - alert: EtcdDoesNotStart
        expr: max by (job) (etcd_mesos_verdict{verdict="starting"}) == 1
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: the cluster has not started after 15 minutes, so clients cannot write"
          action: "`etcd-mesos-ctl status` shows what the scheduler is waiting for"

      # Data is at risk.
      - alert: EtcdClusterAtRisk
        expr: max by (job) (etcd_mesos_verdict{verdict="at_risk"}) == 1
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: clients can write, but a member has been missing or damaged for 10 minutes"
          action: "`etcd-mesos-ctl status` names the member, and shows what blocks the repair"
      - alert: EtcdCorrupt
        expr: max by (job) (etcd_mesos_findings{name="corrupt"}) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: members hold different data"
          action: "`etcd-mesos-ctl status` says whether the scheduler repairs it (docs/corruption.md)"
      - alert: EtcdDataMayBeMissing
        expr: max by (job) (etcd_mesos_findings{name="data_loss"}) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: a reseed or an automatic restore may have lost writes"
          action: "read `etcd-mesos-ctl incidents`, tell the cluster's users, then run `etcd-mesos-ctl acknowledge`"
      - alert: EtcdNobodyActs
        expr: sum by (job) (etcd_mesos_role{role="leader"}) == 0
          or sum by (job) (up{job=~"etcd-.*",job!~".*-members"}) == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: no scheduler is active, so the change log has stopped, and so have backups and repairs; etcd may still serve"
          action: "check that the schedulers and ZooKeeper are running"
      - alert: EtcdVerdictUnknown
        expr: max by (job) (etcd_mesos_verdict{verdict="unknown"}
          and on (job, instance) etcd_mesos_role{role="leader"} == 1) == 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: the active scheduler cannot test writes, so it cannot detect or repair an outage"
          action: "`etcd-mesos-ctl status` says why"
      - alert: EtcdChangeLogBehind
        expr: max by (job) (etcd_mesos_change_log_unstored_seconds) > 120
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: the writes of the last two minutes or more cannot be restored"
          action: "`etcd-mesos-ctl status` says why (docs/change-log.md)"
      - alert: EtcdWritesNotBackedUp
        expr: max by (job) (etcd_mesos_backup_failures_in_a_row
          unless etcd_mesos_change_log_unstored_seconds) > 0
        for: 1h
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: backups have failed for an hour, and there is no change log"
          action: "`etcd-mesos-ctl status` says why (docs/backups.md)"
      - alert: EtcdBackupDoesNotRestore
        expr: max by (job) (etcd_mesos_findings{name="drill"}
          and on (job, instance) etcd_mesos_last_drill_passed == 0) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: a backup has failed the last restore drill"
          action: "`etcd-mesos-ctl status` says why (docs/corruption.md, restore drills)"
      - alert: EtcdProtectionWeakened
        expr: max by (job) (etcd_mesos_findings{name="protection"}) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: the active scheduler's settings weaken the backups, their encryption or the reseed policy"
          action: "restart it with the flags that `etcd-mesos-ctl status` names, or run `etcd-mesos-ctl acknowledge protection` (docs/operating.md, protections)"

      # Tickets.
      - alert: EtcdNoStandby
        expr: sum by (job) (etcd_mesos_role{role="standby"}) == 0
          and sum by (job) (etcd_mesos_role{role="leader"}) == 1
          and count by (job) (up) > 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the job lists several schedulers, but only the active one is running"
          action: "start a standby; `etcd-mesos-ctl status` lists the running schedulers"
      - alert: EtcdBackupDoesNotRestore
        expr: max by (job) (etcd_mesos_findings{name="drill"}
          unless on (job, instance) etcd_mesos_last_drill_passed == 0) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: drills cannot be run, or the last one could not use all of the change log"
          action: "`etcd-mesos-ctl status` says why (docs/corruption.md, restore drills)"
      - alert: EtcdBackupsOld
        expr: time() - max by (job) (etcd_mesos_backup_newest_timestamp_seconds) > 7200
          unless max by (job) (etcd_mesos_verdict{verdict="closed"}) == 1
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the newest backup is older than two hours"
          action: "check `etcd-mesos-ctl backup list` (docs/backups.md)"
      - alert: EtcdBackupsFail
        expr: max by (job) (etcd_mesos_findings{name="backup"}) > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: backups fail, or old ones cannot be deleted"
          action: "`etcd-mesos-ctl status` says why"
      - alert: EtcdRestored
        expr: time() - max by (job) (etcd_mesos_last_restore_timestamp_seconds
          unless etcd_mesos_last_restore_lossless == 1) < 3600
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: restored from a backup; later writes may be missing"
          action: "tell the cluster's users; `etcd-mesos-ctl status` shows the revision after which writes may be missing"
      - alert: EtcdNotComplete
        expr: max by (job) (etcd_mesos_complete
          and on (job, instance) etcd_mesos_verdict{verdict!~"unknown|uninstalled"} == 1) == 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: a member is missing, or the leader is not stable"
          action: "`etcd-mesos-ctl status` names the member"
      - alert: EtcdSchedulerRecovering
        expr: max by (job) (etcd_mesos_phase{phase="recovering"}
          and on (job, instance) etcd_mesos_role{role="leader"} == 1) == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the scheduler is waiting for Mesos or for its record, so failures are not repaired"
          action: "`etcd-mesos-ctl status` says why; check the Mesos master"
      - alert: EtcdSeveralSchedulersActive
        expr: sum by (job) (etcd_mesos_role{role="leader"}) > 1
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: several schedulers are active"
          action: "give each cluster its own job, and all its schedulers the same `-zk-framework-persist`"
      - alert: EtcdPaused
        expr: max by (job) (etcd_mesos_phase{phase="paused"}) == 1
        for: 2h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the scheduler has been paused for hours, so failures are not repaired"
          action: "check the reason with `etcd-mesos-ctl status`, then run `etcd-mesos-ctl resume`"
      - alert: EtcdClosed
        expr: max by (job) (etcd_mesos_verdict{verdict="closed"}) == 1
        for: 2h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the cluster has been closed for a move for hours"
          action: "finish the move, or run `etcd-mesos-ctl reopen` (docs/disaster-recovery.md)"
      - alert: EtcdSlowDisk
        expr: max by (job) (etcd_mesos_findings{name="slow_disk"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: a member's disk is slow"
          action: "`etcd-mesos-ctl status` names the member; repair the disk or replace the member (docs/etcd.md, slow disks)"
      - alert: EtcdNearQuota
        expr: max by (job) (etcd_mesos_findings{name="near_quota"}) > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: a database has reached 80 % of its quota"
          action: "`etcd-mesos-ctl status` shows the time left; free space or raise the quota (docs/etcd.md, the quota)"
      - alert: EtcdRefusesItsScheduler
        expr: max by (job) (etcd_mesos_findings{name="no_access"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: etcd refuses the scheduler, so no member is replaced"
          action: "configure the scheduler's etcd user (docs/etcd.md, users and roles), or the correct CA (docs/tls.md)"
      - alert: EtcdCertificatesEnd
        expr: max by (job) (etcd_mesos_findings{name="certificate"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: a CA or a member's certificate expires soon, or a certificate cannot be issued"
          action: "`etcd-mesos-ctl status` says whether to renew the CA or to run a rollout (docs/tls.md)"
      - alert: EtcdOfAnotherVersion
        expr: max by (job) (etcd_mesos_findings{name="etcd_version"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the scheduler's etcd version cannot join the cluster, so no member can be replaced"
          action: "set `-etcd-bin` to a compatible version (docs/etcd.md, upgrade etcd)"
