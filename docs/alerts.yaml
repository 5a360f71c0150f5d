# Alerting rules for Prometheus.
# docs/guide/monitoring.md#alerts has the scrape configuration that they need.
#
# A standby does not probe the members.  Its verdict is "unknown", and it reports no findings.
#
# Each runbook_url is relative to the repository.  To link to your own copy of it:
#
#   sed 's|runbook_url: |&https://git.example.com/etcd-mesos/blob/main/|' alerts.yaml >etcd-rules.yaml
groups:
  - name: etcd-mesos
    rules:
      # The alerts need these two recording rules.
      # If a target has its own label `role`, Prometheus renames the scheduler's label to `exported_role`.
      - record: instance_role:etcd_mesos_role:max
        expr: max by (job, instance, role) (label_replace(etcd_mesos_role, "role", "$1", "exported_role", "(.+)"))
      # A target that leaves service discovery has no series, not even `up`, so its job is remembered for a day.
      - record: job:etcd_mesos_role:leaders
        expr: sum by (job) (instance_role:etcd_mesos_role:max{role="leader"})
          or 0 * max by (job) (last_over_time(etcd_mesos_role[1d]))
          or max by (job) (last_over_time(up{job=~"etcd-.*",job!~".*-members|etcd-.+-proxies"}[1d])) == 0

      # Clients cannot write.
      - alert: EtcdClusterDoesNotServe
        expr: max by (job) (etcd_mesos_verdict{verdict="down"}) == 1
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: clients cannot write"
          action: "`etcd-mesos-ctl status` shows why, what happens next, and when.
            Runbook: `etcd-mesos-ctl explain EtcdClusterDoesNotServe`"
          runbook_url: docs/guide/runbooks.md#etcdclusterdoesnotserve
      - alert: EtcdQuorumLost
        expr: max by (job) (etcd_mesos_quorum_lost_seconds) > 0
          and max by (job) (etcd_mesos_verdict{verdict="down"}) == 1
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: a majority of members is lost"
          action: "run `etcd-mesos-ctl status` and `etcd-mesos-ctl reseed -dry-run`.
            Runbook: `etcd-mesos-ctl explain EtcdQuorumLost`"
          runbook_url: docs/guide/runbooks.md#etcdquorumlost
      - alert: EtcdWritesRefused
        expr: max by (job) (etcd_mesos_findings{name="nospace"}) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: the database has reached etcd's quota, so writes are refused"
          action: "run `etcd-mesos-ctl defrag`.
            Runbook: `etcd-mesos-ctl explain EtcdWritesRefused`"
          runbook_url: docs/guide/runbooks.md#etcdwritesrefused
      - alert: EtcdDoesNotStart
        expr: max by (job) (etcd_mesos_verdict{verdict="starting"}) == 1
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: the cluster has not started after 15 minutes, so clients cannot write"
          action: "`etcd-mesos-ctl status` shows what the scheduler is waiting for.
            Runbook: `etcd-mesos-ctl explain EtcdDoesNotStart`"
          runbook_url: docs/guide/runbooks.md#etcddoesnotstart

      # Data is at risk.
      - alert: EtcdClusterAtRisk
        expr: max by (job) (etcd_mesos_verdict{verdict="at_risk"}) == 1
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: clients can write, but a member has been missing, unmanaged, slow or damaged for 10 minutes"
          action: "`etcd-mesos-ctl status` names the member, and shows what blocks the repair.
            Runbook: `etcd-mesos-ctl explain EtcdClusterAtRisk`"
          runbook_url: docs/guide/runbooks.md#etcdclusteratrisk
      - alert: EtcdCorrupt
        expr: max by (job) (etcd_mesos_findings{name="corrupt"}) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: members hold different data, or have lost revisions"
          action: "`etcd-mesos-ctl status` says whether the scheduler repairs it.
            Runbook: `etcd-mesos-ctl explain EtcdCorrupt`"
          runbook_url: docs/guide/runbooks.md#etcdcorrupt
      - alert: EtcdDataMayBeMissing
        expr: max by (job) (etcd_mesos_findings{name="data_loss"}) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: a reseed or an automatic restore may have lost writes"
          action: "read `etcd-mesos-ctl incidents`, tell the cluster's users, then run `etcd-mesos-ctl acknowledge`.
            Runbook: `etcd-mesos-ctl explain EtcdDataMayBeMissing`"
          runbook_url: docs/guide/runbooks.md#etcddatamaybemissing
      # A scheduler that is active for a moment would restart `for`, so 150 s out of 6 minutes count too.
      - alert: EtcdNobodyActs
        expr: max by (job) (job:etcd_mesos_role:leaders) == 0
          or count_over_time((job:etcd_mesos_role:leaders == 0)[6m:15s]) * 15 >= 150
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: no scheduler is active, so the change log has stopped, and so have backups and repairs; etcd may still serve"
          action: "check that the schedulers and ZooKeeper are running, and that Prometheus lists the schedulers.
            Runbook: `etcd-mesos-ctl explain EtcdNobodyActs`"
          runbook_url: docs/guide/runbooks.md#etcdnobodyacts
      # This counts new processes that have ended, and targets that left without ever responding.
      # It counts by job, because a restart may change `instance`.  A rolling restart ends old processes.
      # A second rolling restart ends a new process for each target, so that many are allowed.
      - alert: EtcdSchedulerCrashLooping
        expr: count by (job) (
            (last_over_time(count_values by (job, instance)
                ("started", process_start_time_seconds{job=~"etcd-.*"} > time() - 300)[10m:15s])
              unless count_values by (job, instance) ("started", process_start_time_seconds{job=~"etcd-.*"}))
            or (max_over_time(up{job=~"etcd-.*"}[10m]) == 0 unless up{job=~"etcd-.*"})
          ) > clamp_min(max_over_time(count by (job) (up{job=~"etcd-.*"})[10m:15s]), 2)
          and job:etcd_mesos_role:leaders
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: a scheduler keeps restarting, so backups, repairs or a takeover may fail"
          action: "read the schedulers' logs to see why it exits.
            Runbook: `etcd-mesos-ctl explain EtcdSchedulerCrashLooping`"
          runbook_url: docs/guide/runbooks.md#etcdschedulercrashlooping
      - alert: EtcdVerdictUnknown
        expr: max by (job) (etcd_mesos_verdict{verdict="unknown"}
          and on (job, instance) instance_role:etcd_mesos_role:max{role="leader"} == 1) == 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: the active scheduler cannot test writes, so it cannot detect or repair an outage"
          action: "`etcd-mesos-ctl status` says why.
            Runbook: `etcd-mesos-ctl explain EtcdVerdictUnknown`"
          runbook_url: docs/guide/runbooks.md#etcdverdictunknown
      - alert: EtcdChangeLogBehind
        expr: max by (job) (etcd_mesos_change_log_unstored_seconds) > 120
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: the writes of the last two minutes or more cannot be restored"
          action: "`etcd-mesos-ctl status` says why.
            Runbook: `etcd-mesos-ctl explain EtcdChangeLogBehind`"
          runbook_url: docs/guide/runbooks.md#etcdchangelogbehind
      - alert: EtcdWritesNotBackedUp
        expr: max by (job) (etcd_mesos_backup_failures_in_a_row
          unless etcd_mesos_change_log_unstored_seconds) > 0
        for: 1h
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: backups have failed for an hour, and there is no change log"
          action: "`etcd-mesos-ctl status` says why.
            Runbook: `etcd-mesos-ctl explain EtcdWritesNotBackedUp`"
          runbook_url: docs/guide/runbooks.md#etcdwritesnotbackedup
      - alert: EtcdBackupDoesNotRestore
        expr: max by (job) (etcd_mesos_findings{name="drill"}
          and on (job, instance) etcd_mesos_last_drill_passed == 0) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: a backup has failed the last restore drill"
          action: "`etcd-mesos-ctl status` says why.
            Runbook: `etcd-mesos-ctl explain EtcdBackupDoesNotRestore`"
          runbook_url: docs/guide/runbooks.md#etcdbackupdoesnotrestore
      - alert: EtcdBackupTargetChanged
        expr: max by (job) (etcd_mesos_findings{name="backup_target"}) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: the active scheduler has another backup target than the cluster, or none"
          action: "restart it with the flags that `etcd-mesos-ctl status` names, or run `etcd-mesos-ctl acknowledge backup_target`.
            Runbook: `etcd-mesos-ctl explain EtcdBackupTargetChanged`"
          runbook_url: docs/guide/runbooks.md#etcdbackuptargetchanged

      # Tickets.
      - alert: EtcdNoStandby
        expr: sum by (job) (instance_role:etcd_mesos_role:max{role="standby"}) == 0
          and sum by (job) (instance_role:etcd_mesos_role:max{role="leader"}) == 1
          and count by (job) (up) > 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the job lists several schedulers, but only the active one is running"
          action: "start a standby; `etcd-mesos-ctl status` lists the running schedulers.
            Runbook: `etcd-mesos-ctl explain EtcdNoStandby`"
          runbook_url: docs/guide/runbooks.md#etcdnostandby
      - alert: EtcdBackupDoesNotRestore
        expr: max by (job) (etcd_mesos_findings{name="drill"}
          unless on (job, instance) etcd_mesos_last_drill_passed == 0) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: drills cannot be run, or the last one could not use all of the change log"
          action: "`etcd-mesos-ctl status` says why.
            Runbook: `etcd-mesos-ctl explain EtcdBackupDoesNotRestore`"
          runbook_url: docs/guide/runbooks.md#etcdbackupdoesnotrestore
      - alert: EtcdBackupsOld
        expr: time() - max by (job) (etcd_mesos_backup_newest_timestamp_seconds) > 7200
          unless max by (job) (etcd_mesos_verdict{verdict="closed"}) == 1
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the newest backup is older than two hours"
          action: "check `etcd-mesos-ctl backup list`.
            Runbook: `etcd-mesos-ctl explain EtcdBackupsOld`"
          runbook_url: docs/guide/runbooks.md#etcdbackupsold
      - alert: EtcdBackupsFail
        expr: max by (job) (etcd_mesos_findings{name="backup"}) > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: backups fail, or old ones cannot be deleted"
          action: "`etcd-mesos-ctl status` says why.
            Runbook: `etcd-mesos-ctl explain EtcdBackupsFail`"
          runbook_url: docs/guide/runbooks.md#etcdbackupsfail
      - alert: EtcdRestored
        expr: time() - max by (job) (etcd_mesos_last_restore_timestamp_seconds
          unless etcd_mesos_last_restore_lossless == 1) < 3600
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: restored from a backup; later writes may be missing"
          action: "tell the cluster's users; `etcd-mesos-ctl status` shows the revision after which writes may be missing.
            Runbook: `etcd-mesos-ctl explain EtcdRestored`"
          runbook_url: docs/guide/runbooks.md#etcdrestored
      - alert: EtcdNotComplete
        expr: max by (job) (etcd_mesos_complete
          and on (job, instance) etcd_mesos_verdict{verdict!~"unknown|uninstalled"} == 1) == 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: a member is missing, or the leader is not stable"
          action: "`etcd-mesos-ctl status` names the member.
            Runbook: `etcd-mesos-ctl explain EtcdNotComplete`"
          runbook_url: docs/guide/runbooks.md#etcdnotcomplete
      - alert: EtcdSchedulerRecovering
        expr: max by (job) (etcd_mesos_phase{phase="recovering"}
          and on (job, instance) instance_role:etcd_mesos_role:max{role="leader"} == 1) == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the scheduler is waiting for Mesos or for its record, so failures are not repaired"
          action: "`etcd-mesos-ctl status` says why; check the Mesos master.
            Runbook: `etcd-mesos-ctl explain EtcdSchedulerRecovering`"
          runbook_url: docs/guide/runbooks.md#etcdschedulerrecovering
      - alert: EtcdSeveralSchedulersActive
        expr: sum by (job) (instance_role:etcd_mesos_role:max{role="leader"}) > 1
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: several schedulers are active"
          action: "give each cluster its own job, and all its schedulers the same `-zk-framework-persist`.
            Runbook: `etcd-mesos-ctl explain EtcdSeveralSchedulersActive`"
          runbook_url: docs/guide/runbooks.md#etcdseveralschedulersactive
      - alert: EtcdPaused
        expr: max by (job) (etcd_mesos_phase{phase="paused"}) == 1
        for: 2h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the scheduler has been paused for hours, so failures are not repaired"
          action: "check the reason with `etcd-mesos-ctl status`, then run `etcd-mesos-ctl resume`.
            Runbook: `etcd-mesos-ctl explain EtcdPaused`"
          runbook_url: docs/guide/runbooks.md#etcdpaused
      - alert: EtcdClosed
        expr: max by (job) (etcd_mesos_verdict{verdict="closed"}) == 1
        for: 2h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the cluster has been closed for a move for hours"
          action: "finish the move, or run `etcd-mesos-ctl reopen`.
            Runbook: `etcd-mesos-ctl explain EtcdClosed`"
          runbook_url: docs/guide/runbooks.md#etcdclosed
      - alert: EtcdSlowDisk
        expr: max by (job) (etcd_mesos_findings{name="slow_disk"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: a member's disk is slow"
          action: "`etcd-mesos-ctl status` names the member; repair the disk or replace the member.
            Runbook: `etcd-mesos-ctl explain EtcdSlowDisk`"
          runbook_url: docs/guide/runbooks.md#etcdslowdisk
      - alert: EtcdSlowMember
        expr: max by (job) (etcd_mesos_findings{name="slow_member"}) > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: a member responds much later than the others"
          action: "`etcd-mesos-ctl status` names the member; check the CPU and memory of its machine.
            Runbook: `etcd-mesos-ctl explain EtcdSlowMember`"
          runbook_url: docs/guide/runbooks.md#etcdslowmember
      - alert: EtcdManyOpenFiles
        expr: max by (job) (etcd_mesos_findings{name="open_files"}) > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: a member has used 80 % of its open files"
          action: "`etcd-mesos-ctl status` names the member; find the client that leaks connections.
            Runbook: `etcd-mesos-ctl explain EtcdManyOpenFiles`"
          runbook_url: docs/guide/runbooks.md#etcdmanyopenfiles
      - alert: EtcdMajorityInOneZone
        expr: max by (job) (etcd_mesos_findings{name="zone_majority"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the loss of one zone would stop the cluster, and another zone has room"
          action: "`etcd-mesos-ctl status` names the member to replace.
            Runbook: `etcd-mesos-ctl explain EtcdMajorityInOneZone`"
          runbook_url: docs/guide/runbooks.md#etcdmajorityinonezone
      - alert: EtcdNearQuota
        expr: max by (job) (etcd_mesos_findings{name="near_quota"}) > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: a database has reached 80 % of its quota"
          action: "`etcd-mesos-ctl status` shows the time left; free space or raise the quota.
            Runbook: `etcd-mesos-ctl explain EtcdNearQuota`"
          runbook_url: docs/guide/runbooks.md#etcdnearquota
      - alert: EtcdRefusesItsScheduler
        expr: max by (job) (etcd_mesos_findings{name="no_access"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: etcd refuses the scheduler, so no member is replaced"
          action: "configure the scheduler's etcd user, or the correct CA.
            Runbook: `etcd-mesos-ctl explain EtcdRefusesItsScheduler`"
          runbook_url: docs/guide/runbooks.md#etcdrefusesitsscheduler
      - alert: EtcdCertificatesEnd
        expr: max by (job) (etcd_mesos_findings{name="certificate"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: a CA or a member's certificate expires soon, or a certificate cannot be issued or revoked"
          action: "`etcd-mesos-ctl status` says whether to renew the CA or to run a rollout.
            Runbook: `etcd-mesos-ctl explain EtcdCertificatesEnd`"
          runbook_url: docs/guide/runbooks.md#etcdcertificatesend
      - alert: EtcdOfAnotherVersion
        expr: max by (job) (etcd_mesos_findings{name="etcd_version"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: the scheduler's etcd version cannot join the cluster, so no member can be replaced"
          action: "set `-etcd-bin` to a compatible version.
            Runbook: `etcd-mesos-ctl explain EtcdOfAnotherVersion`"
          runbook_url: docs/guide/runbooks.md#etcdofanotherversion

      # Proxies.  The label `instance` says which one.
      - alert: EtcdProxyHasNoMember
        expr: min by (job, instance) (etcd_mesos_proxy_usable_members) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: a proxy has no member to use, so its clients cannot write"
          action: "run `etcd-mesos-ctl check -config=proxy.yaml` on its machine.
            Runbook: `etcd-mesos-ctl explain EtcdProxyHasNoMember`"
          runbook_url: docs/guide/runbooks.md#etcdproxyhasnomember
      - alert: EtcdProxyDown
        expr: min by (job, instance) (up{job=~"etcd-.+-proxies"}) == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }}: a proxy does not respond, so its clients may be unable to write"
          action: "check that it is running, and read its log.
            Runbook: `etcd-mesos-ctl explain EtcdProxyDown`"
          runbook_url: docs/guide/runbooks.md#etcdproxydown
      # The finding also covers proxies that Prometheus does not scrape.
      - alert: EtcdProxyNeedsCertificate
        expr: min by (job, instance) (etcd_mesos_proxy_certificate_expiry_timestamp_seconds) - time() < 30 * 86400
          or min by (job, instance) (etcd_mesos_proxy_certificate_usable) == 0
          or max by (job) (etcd_mesos_findings{name="proxy_certificate"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: a proxy has a certificate that expires within 30 days, or that it cannot use"
          action: "run `etcd-mesos-ctl check -config=proxy.yaml` on its machine, and renew the certificate.
            Runbook: `etcd-mesos-ctl explain EtcdProxyNeedsCertificate`"
          runbook_url: docs/guide/runbooks.md#etcdproxyneedscertificate
      - alert: EtcdProxyCannotReachScheduler
        expr: min by (job, instance) (etcd_mesos_proxy_scheduler_reachable) == 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: a proxy cannot reach the scheduler, so it may not follow a reseed or restore"
          action: "run `etcd-mesos-ctl check -config=proxy.yaml` on its machine.
            Runbook: `etcd-mesos-ctl explain EtcdProxyCannotReachScheduler`"
          runbook_url: docs/guide/runbooks.md#etcdproxycannotreachscheduler
