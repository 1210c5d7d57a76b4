# Tests for alerts.yml. Each has a member that must alert, and members or times that must not.
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: one member is down, and then the quorum
    interval: 1m
    input_series:
      - { series: 'up{job="etcd", instance="a"}', values: 1x20 }
      - { series: 'up{job="etcd", instance="b"}', values: 1x9 0x10 }
      - { series: 'up{job="etcd", instance="c"}', values: 0x20 }
      - { series: 'up{job="web", instance="w"}', values: 0x20 }
    alert_rule_test:
      - { eval_time: 2m, alertname: QuorateMemberDown }
      - eval_time: 5m
        alertname: QuorateMemberDown
        exp_alerts:
          - exp_labels: { severity: warning, job: etcd, instance: c }
            exp_annotations: { summary: "c cannot be scraped. Restart or replace the member." }
      - { eval_time: 9m, alertname: QuorateQuorumLost }
      - eval_time: 12m
        alertname: QuorateQuorumLost
        exp_alerts:
          - exp_labels: { severity: critical, job: etcd }
            exp_annotations: { summary: "No majority of etcd is up, so writes fail. Restart the members." }

  - name: c vanishes, while b loses only one link, d restarts and e is removed
    interval: 1m
    input_series:
      - { series: 'etcd_network_active_peers{job="etcd", Local="a", Remote="c"}', values: 1 0x9 }
      - { series: 'etcd_network_active_peers{job="etcd", Local="b", Remote="c"}', values: 1 0x9 }
      - { series: 'etcd_network_active_peers{job="etcd", Local="a", Remote="b"}', values: 0x10 }
      - { series: 'etcd_network_active_peers{job="etcd", Local="d", Remote="b"}', values: 1x10 }
      - { series: 'etcd_network_active_peers{job="etcd", Local="a", Remote="d"}', values: 1 1 1 0 0 1x5 }
      - { series: 'etcd_network_active_peers{job="etcd", Local="a", Remote="e"}', values: 1 0 stale }
    alert_rule_test:
      - { eval_time: 3m, alertname: QuorateMemberUnreachable }
      - eval_time: 4m
        alertname: QuorateMemberUnreachable
        exp_alerts:
          - exp_labels: { severity: warning, job: etcd, Remote: c }
            exp_annotations: { summary: "No peer is connected to member c. Run `quorate ctl status`." }

  - name: one election is not reported, but a lost or unstable leader is
    interval: 1m
    input_series:
      - { series: 'etcd_server_has_leader{job="etcd", instance="a"}', values: 1 0 1 1 0 0 0 }
      - { series: 'etcd_server_leader_changes_seen_total{job="stable", instance="a"}', values: 1x10 2x10 }
      - { series: 'etcd_server_leader_changes_seen_total{job="etcd", instance="a"}', values: 1+1x20 }
      - { series: 'etcd_server_leader_changes_seen_total{job="etcd", instance="b"}', values: 1+1x20 }
    alert_rule_test:
      - { eval_time: 1m, alertname: QuorateNoLeader }
      - eval_time: 6m
        alertname: QuorateNoLeader
        exp_alerts:
          - exp_labels: { severity: critical, job: etcd, instance: a }
            exp_annotations: { summary: "a has no leader. Check its connections to its peers." }
      - eval_time: 20m
        alertname: QuorateFrequentLeaderChanges
        exp_alerts:
          - exp_labels: { severity: warning, job: etcd }
            exp_annotations: { summary: "etcd changes leaders often. Check disk and network latency against --election-timeout." }

  - name: slow fsyncs
    interval: 1m
    input_series:
      - { series: 'etcd_disk_wal_fsync_duration_seconds_bucket{instance="a", le="0.512"}', values: 0+90x20 }
      - { series: 'etcd_disk_wal_fsync_duration_seconds_bucket{instance="a", le="1.024"}', values: 0+100x20 }
      - { series: 'etcd_disk_wal_fsync_duration_seconds_bucket{instance="a", le="+Inf"}', values: 0+100x20 }
      - { series: 'etcd_disk_wal_fsync_duration_seconds_bucket{instance="b", le="0.008"}', values: 0+100x20 }
      - { series: 'etcd_disk_wal_fsync_duration_seconds_bucket{instance="b", le="+Inf"}', values: 0+100x20 }
    alert_rule_test:
      - eval_time: 15m
        alertname: QuorateSlowFsync
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "1% of WAL fsyncs on a take over 0.5 s. Check its disk." }

  - name: the quota, unless it is disabled
    interval: 1m
    input_series:
      - { series: 'etcd_mvcc_db_total_size_in_use_in_bytes{instance="a"}', values: 70x9 90x10 }
      - { series: 'etcd_server_quota_backend_bytes{instance="a"}', values: 100x20 }
      - { series: 'etcd_mvcc_db_total_size_in_use_in_bytes{instance="b"}', values: 90x20 }
      - { series: 'etcd_server_quota_backend_bytes{instance="b"}', values: -1x20 }
    alert_rule_test:
      - { eval_time: 9m, alertname: QuorateQuotaNearlyUsed }
      - eval_time: 16m
        alertname: QuorateQuotaNearlyUsed
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "a uses 90% of its quota. Run `quorate ctl usage`, then compact or delete keys." }

  - name: an alarm is reported once, until it is disarmed
    interval: 1m
    input_series:
      - { series: 'etcd_debugging_server_alarms{job="etcd", instance="a", alarm_type="NOSPACE", server_id="1f"}', values: 1 1 0 }
      - { series: 'etcd_debugging_server_alarms{job="etcd", instance="b", alarm_type="NOSPACE", server_id="1f"}', values: 1 1 0 }
    alert_rule_test:
      - eval_time: 1m
        alertname: QuorateAlarmRaised
        exp_alerts:
          - exp_labels: { severity: critical, job: etcd, alarm_type: NOSPACE, server_id: 1f }
            exp_annotations: { summary: "NOSPACE is raised for member 1f, so writes fail. Fix the cause, then run `quorate ctl alarm disarm`." }
      - { eval_time: 2m, alertname: QuorateAlarmRaised }

  - name: the WAL disk fills up
    interval: 1m
    input_series:
      - { series: 'quorate_disk_size_bytes{instance="a", disk="data"}', values: 100x20 }
      - { series: 'quorate_disk_writable_bytes{instance="a", disk="data"}', values: 50x20 }
      - { series: 'quorate_disk_size_bytes{instance="a", disk="wal"}', values: 100x20 }
      - { series: 'quorate_disk_writable_bytes{instance="a", disk="wal"}', values: 5x9 0x10 }
    alert_rule_test:
      - eval_time: 6m
        alertname: QuorateDiskSpaceLow
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, disk: wal }
            exp_annotations: { summary: "The wal disk of a is close to its reserve. Free disk space." }
      - { eval_time: 9m, alertname: QuorateDiskReserveReached }
      - eval_time: 12m
        alertname: QuorateDiskReserveReached
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, disk: wal }
            exp_annotations: { summary: "The wal disk of a has only its reserve left. Free disk space." }

  - name: only the server's failures count
    interval: 1m
    input_series:
      - { series: 'grpc_server_handled_total{job="etcd", instance="a", grpc_method="Put", grpc_code="OK"}', values: 0+90x20 }
      - { series: 'grpc_server_handled_total{job="etcd", instance="a", grpc_method="Put", grpc_code="Unavailable"}', values: 0+10x20 }
      - { series: 'grpc_server_handled_total{job="etcd", instance="a", grpc_method="Range", grpc_code="PermissionDenied"}', values: 0+10x20 }
      - { series: 'grpc_server_handled_total{job="etcd", instance="a", grpc_method="Watch", grpc_code="Canceled"}', values: 0+10x20 }
      - { series: 'grpc_server_handled_total{job="etcd", instance="a", grpc_method="Lock", grpc_code="DeadlineExceeded"}', values: 0+10x20 }
      - { series: 'grpc_server_handled_total{job="web", instance="w", grpc_method="Get", grpc_code="Internal"}', values: 0+10x20 }
    alert_rule_test:
      - eval_time: 15m
        alertname: QuorateRequestsFailing
        exp_alerts:
          - exp_labels: { severity: warning, job: etcd, instance: a, grpc_method: Put }
            exp_annotations: { summary: "10% of Put requests fail on a. The request log has the errors." }

  - name: response memory
    interval: 1m
    input_series:
      - { series: 'quorate_responses_waiting{instance="a"}', values: 3x20 }
      - { series: 'quorate_responses_waiting{instance="b"}', values: 0 9 9 0 0 9 9 0 }
      - { series: 'quorate_responses_canceled_total{instance="a"}', values: 0x4 1x20 }
    alert_rule_test:
      - eval_time: 6m
        alertname: QuorateResponsesWaitingForMemory
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "Responses wait for memory on a. Paginate large reads, or raise --response-memory-bytes." }
      - eval_time: 6m
        alertname: QuorateStalledResponsesCanceled
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "a canceled responses that clients did not read. Its log names the clients." }
      - { eval_time: 20m, alertname: QuorateStalledResponsesCanceled }

  - name: file descriptors
    interval: 1m
    input_series:
      - { series: 'os_fd_limit{instance="a"}', values: 1000x10 }
      - { series: 'os_fd_used{instance="a"}', values: 900x10 }
      - { series: 'quorate_network_client_connections_refused_total{instance="b"}', values: 0+5x10 }
      - { series: 'quorate_network_client_connections_refused_total{instance="c"}', values: 7x10 }
    alert_rule_test:
      - eval_time: 8m
        alertname: QuorateFileDescriptorsLow
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "a is short of file descriptors. Close connections, or raise LimitNOFILE." }
          - exp_labels: { severity: warning, instance: b }
            exp_annotations: { summary: "b is short of file descriptors. Close connections, or raise LimitNOFILE." }

  - name: a long outage of the archive is reported, but a short one is not
    interval: 1m
    input_series:
      - { series: 'quorate_backup_unarchived_age_seconds{instance="a"}', values: 0+60x10 2 }
      - { series: 'quorate_backup_unarchived_age_seconds{instance="b"}', values: 2x5 60+60x3 0 0 }
    alert_rule_test:
      - { eval_time: 5m, alertname: QuorateBackupLagging }
      - eval_time: 9m
        alertname: QuorateBackupLagging
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "a has not archived the writes of the last 9m 0s. Its log has the cause." }
      - { eval_time: 11m, alertname: QuorateBackupLagging }

  - name: a missing archive is reported until it returns
    interval: 1m
    input_series:
      - { series: 'quorate_backup_history_missing{instance="a"}', values: 0 1x5 0x9 }
    alert_rule_test:
      - { eval_time: 9m, alertname: QuorateBackupHistoryMissing }
      - eval_time: 3m
        alertname: QuorateBackupHistoryMissing
        exp_alerts:
          - exp_labels: { severity: critical, instance: a }
            exp_annotations: { summary: "a cannot find its earlier backups. Mount or restore the archive, or delete member/backup-missing in its data directory to accept the loss." }

  - name: skipped revisions are reported for an hour
    interval: 1m
    input_series:
      - { series: 'quorate_backup_skipped_revisions_total{instance="a"}', values: 0 0 26x80 }
    alert_rule_test:
      - { eval_time: 70m, alertname: QuorateBackupSkippedRevisions }
      - eval_time: 30m
        alertname: QuorateBackupSkippedRevisions
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "a has not archived some revisions. Run quorate utl archive verify to see whether another member has." }

  - name: revisions that a new Pod counts before its first scrape are reported for an hour
    interval: 1m
    input_series:
      - { series: 'quorate_backup_skipped_revisions_total{instance="a"}', values: _x5 8x80 }
      - { series: 'process_start_time_seconds{instance="a"}', values: _x5 290x80 }
    alert_rule_test:
      - { eval_time: 70m, alertname: QuorateBackupSkippedRevisions }
      - eval_time: 15m
        alertname: QuorateBackupSkippedRevisions
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "a has not archived some revisions. Run quorate utl archive verify to see whether another member has." }

  - name: lost objects are reported for an hour
    interval: 1m
    input_series:
      - { series: 'quorate_backup_lost_generations_total{instance="a"}', values: 0 0 1x80 }
    alert_rule_test:
      - { eval_time: 70m, alertname: QuorateBackupObjectsLost }
      - eval_time: 30m
        alertname: QuorateBackupObjectsLost
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "a has lost objects from its archive. Run quorate utl archive verify, and check the bucket's lifecycle rules." }

  - name: retention is reported once it keeps failing
    interval: 1m
    input_series:
      - { series: 'quorate_backup_retention_failures_total{instance="a"}', values: 0+3x60 }
    alert_rule_test:
      - { eval_time: 20m, alertname: QuorateBackupRetentionFailing }
      - eval_time: 40m
        alertname: QuorateBackupRetentionFailing
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "a cannot check or remove its old backups, so the archive may grow. Its log has the cause." }

  - name: a failed verification, during the next run and until one succeeds
    interval: 1m
    input_series:
      - { series: 'node_systemd_unit_state{instance="a", name="quorate-verify.service", state="failed"}', values: 0 1 1 stale 0 0 0 }
      - { series: 'node_systemd_unit_state{instance="a", name="quorate-verify.service", state="inactive"}', values: 0 0 0 stale 0 1 0 }
      - { series: 'node_systemd_unit_state{instance="b", name="quorate-verify.service", state="inactive"}', values: 1 0x5 }
      - { series: 'node_systemd_unit_state{instance="b", name="web.service", state="failed"}', values: 1x6 }
    alert_rule_test:
      - { eval_time: 0m, alertname: QuorateBackupVerificationFailed }
      - eval_time: 1m
        alertname: QuorateBackupVerificationFailed
        exp_alerts: &failed
          - exp_labels: { severity: critical, instance: a, name: quorate-verify.service }
            exp_annotations: { summary: "The backup archive failed its verification on a. Run `journalctl -u quorate-verify` there." }
      - { eval_time: 4m, alertname: QuorateBackupVerificationFailed, exp_alerts: *failed }
      - { eval_time: 5m, alertname: QuorateBackupVerificationFailed }
      - { eval_time: 6m, alertname: QuorateBackupVerificationFailed }

  # The timer stops on a, disappears on b, and runs on c. Host d is no longer a target.
  - name: a timer that no longer runs
    interval: 1m
    input_series:
      - { series: 'node_systemd_unit_state{instance="a", name="quorate-verify.timer", state="active"}', values: 1x4 0x30 1 }
      - { series: 'node_systemd_unit_state{instance="b", name="quorate-verify.timer", state="active"}', values: 1x4 stale _x30 1 }
      - { series: 'node_systemd_unit_state{instance="c", name="quorate-verify.timer", state="active"}', values: 1x40 }
      - { series: 'node_systemd_unit_state{instance="d", name="quorate-verify.timer", state="active"}', values: 1x4 stale }
      - { series: 'up{job="node", instance="a"}', values: 1x40 }
      - { series: 'up{job="node", instance="b"}', values: 1x40 }
      - { series: 'up{job="node", instance="c"}', values: 1x40 }
    alert_rule_test:
      - { eval_time: 15m, alertname: QuorateBackupVerificationStopped }
      - eval_time: 30m
        alertname: QuorateBackupVerificationStopped
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, name: quorate-verify.timer }
            exp_annotations: { summary: "a may no longer verify the backup archive. Check `systemctl status quorate-verify.timer` and the node exporter there." }
          - exp_labels: { severity: warning, instance: b, name: quorate-verify.timer }
            exp_annotations: { summary: "b may no longer verify the backup archive. Check `systemctl status quorate-verify.timer` and the node exporter there." }
      - { eval_time: 38m, alertname: QuorateBackupVerificationStopped }

  # The certificate expires after 28 days and 5 minutes, and is renewed after 10 minutes.
  - name: a certificate in its last 28 days, until it is renewed
    interval: 1m
    input_series:
      - { series: 'quorate_certificate_expiry_timestamp_seconds{instance="a", port="peer"}', values: 2419500x9 31536000x5 }
      - { series: 'quorate_certificate_expiry_timestamp_seconds{instance="a", port="client"}', values: 31536000x15 }
    alert_rule_test:
      - { eval_time: 4m, alertname: QuorateCertificateExpiring }
      - eval_time: 6m
        alertname: QuorateCertificateExpiring
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, port: peer }
            exp_annotations: { summary: "A certificate or CA for the peer port of a has 28 days of validity left. Renew it." }
      - { eval_time: 11m, alertname: QuorateCertificateExpiring }
