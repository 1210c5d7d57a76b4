# Prometheus alert rules for Quorate. They assume one scrape job per cluster, with "etcd" or
# "quorate" in its name. After a change, run `promtool test rules alerts_test.yml`.
groups:
  - name: quorate
    rules:
      - alert: QuorateMemberDown
        expr: up{job=~".*(etcd|quorate).*"} == 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped. Restart or replace the member."

      # With service discovery, a member that has vanished has no `up` series.
      - alert: QuorateMemberUnreachable
        expr: max by (job, Remote) (etcd_network_active_peers) == 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "No peer is connected to member {{ $labels.Remote }}. Run `quorate ctl status`."

      - alert: QuorateQuorumLost
        expr: avg by (job) (up{job=~".*(etcd|quorate).*"}) <= 0.5
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No majority of {{ $labels.job }} is up, so writes fail. Restart the members."

      - alert: QuorateNoLeader
        expr: etcd_server_has_leader == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no leader. Check its connections to its peers."

      - alert: QuorateFrequentLeaderChanges
        expr: max by (job) (increase(etcd_server_leader_changes_seen_total[15m])) >= 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} changes leaders often. Check disk and network latency against --election-timeout."

      - alert: QuorateSlowFsync
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "1% of WAL fsyncs on {{ $labels.instance }} take over 0.5 s. Check its disk."

      # The quota applies to the size in use. A negative quota means that there is none.
      - alert: QuorateQuotaNearlyUsed
        expr: etcd_mvcc_db_total_size_in_use_in_bytes / (etcd_server_quota_backend_bytes > 0) > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its quota. Run `quorate ctl usage`, then compact or delete keys."

      # Every member reports the alarms of the whole cluster.
      - alert: QuorateAlarmRaised
        expr: max by (job, alarm_type, server_id) (etcd_debugging_server_alarms) == 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.alarm_type }} is raised for member {{ $labels.server_id }}, so writes fail. Fix the cause, then run `quorate ctl alarm disarm`."

      - alert: QuorateDiskSpaceLow
        expr: quorate_disk_writable_bytes / quorate_disk_size_bytes < 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The {{ $labels.disk }} disk of {{ $labels.instance }} is close to its reserve. Free disk space."

      - alert: QuorateDiskReserveReached
        expr: quorate_disk_writable_bytes == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The {{ $labels.disk }} disk of {{ $labels.instance }} has only its reserve left. Free disk space."

      # Clients' mistakes are not counted. Neither are lock and election waits, which time out by design.
      - alert: QuorateRequestsFailing
        expr: |
          sum by (job, instance, grpc_method) (rate(grpc_server_handled_total{
            job=~".*(etcd|quorate).*", grpc_method!~"Lock|Campaign",
            grpc_code=~"Unknown|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m]))
          / sum by (job, instance, grpc_method) (rate(grpc_server_handled_total[5m])) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of {{ $labels.grpc_method }} requests fail on {{ $labels.instance }}. The request log has the errors."

      - alert: QuorateResponsesWaitingForMemory
        expr: quorate_responses_waiting > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Responses wait for memory on {{ $labels.instance }}. Paginate large reads, or raise --response-memory-bytes."

      - alert: QuorateStalledResponsesCanceled
        expr: increase(quorate_responses_canceled_total[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} canceled responses that clients did not read. Its log names the clients."

      - alert: QuorateFileDescriptorsLow
        expr: os_fd_used / os_fd_limit > 0.8 or increase(quorate_network_client_connections_refused_total[10m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is short of file descriptors. Close connections, or raise LimitNOFILE."

      - alert: QuorateBackupLagging
        expr: quorate_backup_unarchived_age_seconds > 300
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has not archived the writes of the last {{ $value | humanizeDuration }}. Its log has the cause."

      - alert: QuorateBackupHistoryMissing
        expr: quorate_backup_history_missing == 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot find its earlier backups. Mount or restore the archive, or delete member/backup-missing in its data directory to accept the loss."

      - alert: QuorateBackupSkippedRevisions
        # A new process can count before its first scrape, which increase() does not see.
        expr: increase(quorate_backup_skipped_revisions_total[1h]) > 0 or (quorate_backup_skipped_revisions_total > 0 and time() - process_start_time_seconds < 3600)
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has not archived some revisions. Run quorate utl archive verify to see whether another member has."

      - alert: QuorateBackupObjectsLost
        # A new process can count before its first scrape, which increase() does not see.
        expr: increase(quorate_backup_lost_generations_total[1h]) > 0 or (quorate_backup_lost_generations_total > 0 and time() - process_start_time_seconds < 3600)
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has lost objects from its archive. Run quorate utl archive verify, and check the bucket's lifecycle rules."

      - alert: QuorateBackupRetentionFailing
        expr: increase(quorate_backup_retention_failures_total[10m]) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot check or remove its old backups, so the archive may grow. Its log has the cause."

      # `quorate ctl status` has the same threshold.
      - alert: QuorateCertificateExpiring
        expr: (quorate_certificate_expiry_timestamp_seconds - time()) / 86400 < 28
        labels:
          severity: warning
        annotations:
          summary: 'A certificate or CA for the {{ $labels.port }} port of {{ $labels.instance }} has {{ $value | printf "%.0f" }} days of validity left. Renew it.'

      # These rules need the node exporter on each host, as in docs/deployment.md.
      - alert: QuorateBackupVerificationFailed
        # The next run clears the state "failed", so the alert stays until a run has succeeded.
        # The ranges bridge missed scrapes.
        expr: |
          max without (state) (last_over_time(node_systemd_unit_state{name="quorate-verify.service", state="failed"}[15m])) == 1
          or (
            max without (state) (last_over_time(node_systemd_unit_state{name="quorate-verify.service", state="inactive"}[15m])) == 0
            and on (instance) ALERTS{alertname="QuorateBackupVerificationFailed"}
          )
        labels:
          severity: critical
        annotations:
          summary: "The backup archive failed its verification on {{ $labels.instance }}. Run `journalctl -u quorate-verify` there."

      - alert: QuorateBackupVerificationStopped
        # systemd forgets a timer that is stopped and disabled, so this looks for its earlier samples.
        expr: |
          max without (state) (last_over_time(node_systemd_unit_state{name="quorate-verify.timer", state="active"}[7d]))
          and on (instance) up
          unless on (instance) node_systemd_unit_state{name="quorate-verify.timer", state="active"} == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} may no longer verify the backup archive. Check `systemctl status quorate-verify.timer` and the node exporter there."
