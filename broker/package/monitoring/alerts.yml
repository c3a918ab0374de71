# Prometheus alerting rules: list this file under rule_files. See docs/operating/monitoring.md.
#
# Give each cluster or single broker a job whose name starts with "weir". "critical" means that client requests fail or data is
# at risk; a "warning" can wait until morning.
groups:
  - name: weir-node
    rules:
      - alert: WeirDown
        expr: up{job=~"weir.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is down"
          description: Check the process and its log. A broker does not serve metrics until startup has finished.
      - alert: WeirRestarts
        expr: changes(process_start_time_seconds{job=~"weir.*"}[1h]) > 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} restarted {{ $value }} times in the last hour"
          description: Check the broker's log for the cause, and the kernel log for out-of-memory kills.
      - alert: WeirPartitionsOutOfService
        expr: weir_partitions_out_of_service > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions are out of service on {{ $labels.instance }}"
          description: Run `weir cluster health` to see the partitions and how to restore them.
      - alert: WeirSyncFailed
        expr: increase(weir_sync_failures_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "A disk sync failed on {{ $labels.instance }}"
          description: Check the disk and the kernel log, then restart the broker.
      - alert: WeirDamageFound
        expr: increase(weir_scrub_damages_total[1h]) + increase(weir_cleaner_damages_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} found a corrupt log"
          description: Check the disk. A cluster rebuilds the replica; a single broker needs a repair or a restore from backup.
      - alert: WeirDiskLow
        expr: weir_disk_free_bytes / weir_disk_size_bytes < 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} free disk space"
          description: Free disk space, or shorten the retention of the largest topics (`weir topic list`).
      - alert: WeirDiskFull
        expr: weir_disk_free_bytes < 268435456
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of free disk space"
          description: At 64 MiB the broker rejects writes. Free disk space; no restart is needed.
      - alert: WeirDiskFillsUp
        expr: predict_linear(weir_disk_free_bytes[6h], 24 * 3600) < 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day at the current rate"
          description: Free disk space, or shorten the retention of the largest topics (`weir topic list`).
      - alert: WeirOpenFilesHigh
        expr: process_open_fds{job=~"weir.*"} / process_max_fds > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its open file limit"
          description: Raise the limit (LimitNOFILE=), or find the client that opens too many connections.
      - alert: WeirTablesMemoryHigh
        expr: weir_tables_memory_bytes / weir_tables_memory_max_bytes > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Tables use {{ $value | humanizePercentage }} of their memory limit on {{ $labels.instance }}"
          description: At the limit, tables reject new keys. Raise weir.tables.memory.bytes.
      - alert: WeirLimitNear
        expr: weir_limit_used{limit!="weir.tables.memory.bytes"} / weir_limit_max > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of the limit {{ $labels.limit }}"
          description: At the limit, clients are rejected. `weir cluster health` names the remedy.
      - alert: WeirLimitReached
        expr: rate(weir_limit_reached_total{limit!="connections.max.idle.ms"}[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps reaching the limit {{ $labels.limit }}"
          description: Clients are delayed or rejected. docs/operating/configuration.md describes the limit.
      - alert: WeirProduceSlow
        expr: histogram_quantile(0.99, rate(weir_request_duration_seconds_bucket{api="Produce"}[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 produce latency on {{ $labels.instance }} is above one second"
          description: Run `weir doctor` on that machine to measure its disk.
      - alert: WeirRequestsFail
        expr: >-
          rate(weir_request_errors_total{api=~"Produce|Fetch|OffsetCommit"}[5m])
          / rate(weir_requests_total[5m]) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of {{ $labels.api }} requests fail on {{ $labels.instance }}"
          description: Run `weir cluster health`, and check the client logs for the error.
      - alert: WeirUncleanablePartitions
        expr: weir_cleaner_uncleanable_partitions > 0
        for: 3h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot compact {{ $value }} partitions"
          description: These partitions keep growing. Check the broker's log for the cause.
      - alert: WeirTransactionHangs
        expr: weir_transaction_oldest_seconds > 1200
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A transaction has been open for {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          description: It blocks read_committed consumers. Run `weir transaction list`.
      - alert: WeirWorkStalled
        expr: weir_stalls > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Pending work on {{ $labels.instance }} does not advance"
          description: Run `weir cluster health` to see which work has stalled.
      - alert: WeirGroupFallsBehind
        # The inner max joins the series of a group's old and new coordinator.
        expr: sum by (job, group, topic) (deriv((max by (job, group, topic, partition) (weir_group_lag))[15m:])) > 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The lag of group {{ $labels.group }} on {{ $labels.topic }} keeps growing"
          description: Run `weir group describe` to see its members and the lag of each partition.

  - name: weir-secured
    rules:
      - alert: WeirCertificateEndsSoon
        expr: (weir_tls_certificate_expiry_timestamp_seconds - time()) / 86400 < 30
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.listener }} on {{ $labels.instance }} expires within 30 days"
          description: Replace the certificate in the key store file; no restart is needed.
      - alert: WeirCertificateEnds
        expr: (weir_tls_certificate_expiry_timestamp_seconds - time()) / 86400 < 3
        labels: {severity: critical}
        annotations:
          summary: "The certificate of {{ $labels.listener }} on {{ $labels.instance }} expires within 3 days, or has expired"
          description: Replace the certificate in the key store file; no restart is needed.
      - alert: WeirLoginsRefused
        expr: rate(weir_logins_total{outcome="refused"}[5m]) > 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Authentication keeps failing on {{ $labels.instance }}"
          description: A client has an outdated password, or someone is guessing passwords. The broker logs the address and user.
      - alert: WeirAuditLinesLeftOut
        expr: increase(weir_audit_left_out_total{kind="act"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The audit log of {{ $labels.instance }} dropped administrative events"
          description: The rate exceeded weir.audit.lines.per.second. The last lines of the audit log name the users.

  - name: weir-cluster
    rules:
      - alert: WeirNoController
        expr: sum by (job) (weir_controller_active) != 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} active controllers"
          description: Topics and settings cannot be changed. Restart the nodes that `weir cluster status` reports as missing.
      - alert: WeirPartitionsWithoutLeader
        expr: max by (job) (weir_partitions_without_leader) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have no leader"
          description: They cannot be read or written. Restart the nodes that `weir cluster status` reports as missing.
      - alert: WeirPartitionsUnderMinIsr
        expr: sum by (job) (weir_partitions_under_min_isr) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} reject writes with acks=all"
          description: They have fewer in-sync replicas than min.insync.replicas. Run `weir cluster health`.
      - alert: WeirPartitionsUnderReplicated
        expr: sum by (job) (weir_partitions_under_replicated) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} are under-replicated"
          description: Do not stop another node. Run `weir cluster status` to see which node is behind.
      - alert: WeirPeerDisconnected
        expr: weir_peer_connected == 0 or weir_peer_relayed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no direct connection to node {{ $labels.node }}"
          description: If that node is running, check the network between the two nodes and both logs.
      - alert: WeirReplicaFallsBehind
        expr: deriv((sum by (job, node) (weir_replication_lag_batches))[10m:]) > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The replication lag of node {{ $labels.node }} in {{ $labels.job }} keeps growing"
          description: Run `weir doctor` on that machine to measure its disk.
      - alert: WeirGroupLagStale
        expr: weir_group_stale_lags > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot measure {{ $value }} lags of its groups"
          description: Partition leaders do not respond to it, so the lag may be higher than reported. Run `weir cluster health`.
      - alert: WeirElectionsGoOn
        expr: max by (job) (increase(weir_leader_elections_total[5m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Partitions of {{ $labels.job }} keep electing leaders"
          description: Unless nodes are being restarted, the network or a disk is stalling.

  - name: weir-tiered
    rules:
      - alert: WeirRemoteStorageFails
        expr: sum by (job) (weir_remote_partitions_failing) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "Uploads or remote reads fail for {{ $value }} replicas of {{ $labels.job }}"
          description: Disks fill, or consumers of old records wait. Run `weir remote status` to see the cause.
      - alert: WeirRemoteStoreUnusable
        expr: max by (job) (weir_remote_store_failing) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The controller of {{ $labels.job }} cannot use the remote store"
          description: The store is unreachable, or it or its key is the wrong one. Run `weir remote status` to see the cause.
      - alert: WeirRemoteUploadLags
        expr: max by (job, topic) (weir_remote_upload_lag_seconds) > 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Uploads of {{ $labels.topic }} are {{ $value | humanizeDuration }} behind"
          description: Records stay on the disk until they are uploaded. Check the bandwidth to the store, and `weir remote status`.
