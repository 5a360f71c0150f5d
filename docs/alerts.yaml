# Rules for Prometheus; `make statecharts` lists them in docs/monitoring.md.  All schedulers of one cluster
# are scraped as one job, and the rules take the best answer, because standbys know less.
#
#   scrape_configs:
#     - job_name: etcd-mycluster
#       static_configs:
#         - targets: ["node1:23400", "node2:23400", "node3:23400"]
groups:
  - name: etcd-mesos
    rules:
      - alert: EtcdClusterDoesNotServe
        expr: max by (job) (etcd_mesos_healthy) == 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: reads and writes fail"
          action: "`etcd-mesos-ctl status` shows what happens next, and when"
      - alert: EtcdQuorumLost
        expr: max by (job) (etcd_mesos_quorum_lost_seconds) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: a majority of members is lost"
          action: "run `etcd-mesos-ctl status` and `etcd-mesos-ctl reseed -dry-run` (docs/reseeding.md)"
      - alert: EtcdDataMayBeMissing
        expr: max by (job) (etcd_mesos_findings{name="data_loss"}) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: a reseed or an automatic restore may have lost writes"
          action: "read `etcd-mesos-ctl incidents`, tell the cluster's users, then run `etcd-mesos-ctl acknowledge`"
      - alert: EtcdRestored
        expr: max by (job) (time() - etcd_mesos_last_restore_timestamp_seconds) < 3600
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: restored from a backup; later writes are missing"
          action: "tell the cluster's users; `etcd-mesos-ctl status` shows the revision after which writes may be missing"
      - alert: EtcdNobodyActs
        expr: sum by (job) (etcd_mesos_role{role="leader"}) != 1
          or sum by (job) (up{job=~"etcd-.*",job!~".*-members"}) == 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: no scheduler is active, or several are, so failures are not repaired"
          action: "check that the schedulers and ZooKeeper are running"
      - alert: EtcdNotComplete
        expr: max by (job) (etcd_mesos_complete) == 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: a member is missing, or the leader is not stable"
          action: "`etcd-mesos-ctl status` names the member"
      - alert: EtcdPaused
        expr: max by (job) (etcd_mesos_phase{phase="paused"}) == 1
        for: 2h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the scheduler has been paused for hours, so failures are not repaired"
          action: "check the reason with `etcd-mesos-ctl status`, then run `etcd-mesos-ctl resume`"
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
      - alert: EtcdWritesRefused
        expr: max by (job) (etcd_mesos_findings{name="nospace"}) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: the database has reached etcd's quota, so writes are refused"
          action: "run `etcd-mesos-ctl defrag`"
      - alert: EtcdCorrupt
        expr: max by (job) (etcd_mesos_findings{name="corrupt"}) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: members hold different data"
          action: "`etcd-mesos-ctl status` says whether the scheduler repairs it (docs/corruption.md)"
      - alert: EtcdBackupsOld
        expr: time() - max by (job) (etcd_mesos_backup_newest_timestamp_seconds) > 7200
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
      - alert: EtcdChangeLogBehind
        expr: max by (job) (etcd_mesos_change_log_unstored_seconds) > 120
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the writes of the last two minutes or more cannot be restored"
          action: "`etcd-mesos-ctl status` says why (docs/change-log.md)"
      - alert: EtcdBackupDoesNotRestore
        expr: max by (job) (etcd_mesos_findings{name="drill"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the last restore drill has failed, or drills cannot be run"
          action: "`etcd-mesos-ctl status` says why (docs/corruption.md, restore drills)"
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
          summary: "{{ $labels.job }}: the CA expires soon, or cannot issue a member's certificate"
          action: "replace the CA (docs/tls.md)"
      - alert: EtcdOfAnotherVersion
        expr: max by (job) (etcd_mesos_findings{name="etcd_version"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the scheduler's etcd version cannot join the cluster, so no member can be replaced"
          action: "set `-etcd-bin` to a compatible version (docs/etcd.md, upgrade etcd)"
