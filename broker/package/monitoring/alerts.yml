# Alerts for Prometheus: name this file under rule_files. docs/operating/monitoring.md says more.
#
# Each cluster, and each broker that runs alone, is a job whose name begins with "weir". At severity "critical" clients are
# refused or data is in danger; a "warning" can wait for the morning.
groups:
  - name: weir-node
    rules:
      - alert: WeirDown
        expr: up{job=~"weir.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: Look whether it runs, and at its log. It answers only once its start is over.
      - alert: WeirRestarts
        expr: changes(process_start_time_seconds{job=~"weir.*"}[1h]) > 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has started {{ $value }} times within an hour"
          description: Its log, or the kernel's where it lacked memory, says why it ended.
      - alert: WeirPartitionsOutOfService
        expr: weir_partitions_out_of_service > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not serve {{ $value }} partitions"
          description: "`weir cluster health` names them, with the step that helps."
      - alert: WeirSyncFailed
        expr: increase(weir_sync_failures_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} has failed a sync"
          description: Look at the disk and the kernel's log, then restart the broker.
      - alert: WeirDamageFound
        expr: increase(weir_scrub_damages_total[1h]) + increase(weir_cleaner_damages_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has found damage in a log"
          description: A cluster makes the replica anew; a broker that runs alone needs a repair or a backup. Check the disk.
      - alert: WeirDiskLow
        expr: weir_disk_free_bytes / weir_disk_size_bytes < 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} free"
          description: Make room, or shorten the retention of the largest topics (`weir topic list`).
      - alert: WeirDiskFull
        expr: weir_disk_free_bytes < 268435456
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanize1024 }}B free"
          description: At 64 MiB records are refused. Make room; no restart is needed.
      - alert: WeirDiskFillsUp
        expr: predict_linear(weir_disk_free_bytes[6h], 24 * 3600) < 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "At this rate the disk of {{ $labels.instance }} is full within a day"
          description: Make room, or shorten the retention of the largest topics (`weir topic list`).
      - alert: WeirOpenFilesHigh
        expr: process_open_fds{job=~"weir.*"} / process_max_fds > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its limit of open files"
          description: Raise the limit (LimitNOFILE=), or find the client that opens so many connections.
      - alert: WeirTablesMemoryHigh
        expr: weir_tables_memory_bytes / weir_tables_memory_max_bytes > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Tables take {{ $value | humanizePercentage }} of their memory on {{ $labels.instance }}"
          description: At all of it rows with new keys are refused. Raise weir.tables.memory.bytes.
      - alert: WeirLimitReached
        expr: rate(weir_limit_reached_total{limit!="connections.max.idle.ms"}[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps reaching {{ $labels.limit }}"
          description: Clients wait or are refused there. docs/operating/configuration.md says what the limit is for.
      - alert: WeirProduceSlow
        expr: histogram_quantile(0.99, rate(weir_request_duration_seconds_bucket{api="Produce"}[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One produce in a hundred takes over a second on {{ $labels.instance }}"
          description: "`weir doctor` on that machine measures its disk."
      - alert: WeirRequestsFail
        expr: >-
          rate(weir_request_errors_total{api=~"Produce|Fetch|OffsetCommit"}[5m])
          / rate(weir_requests_total[5m]) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of {{ $labels.api }} requests fail on {{ $labels.instance }}"
          description: Ask `weir cluster health`; the clients' logs name the error.
      - alert: WeirUncleanablePartitions
        expr: weir_cleaner_uncleanable_partitions > 0
        for: 3h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot compact {{ $value }} partitions"
          description: They grow meanwhile. The broker's log says why.
      - alert: WeirTransactionHangs
        expr: weir_transaction_oldest_seconds > 1200
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A transaction has been open for {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          description: Readers of committed records wait for it. Ask `weir transaction list`.
      - alert: WeirGroupFallsBehind
        expr: sum by (job, group, topic) (deriv(weir_group_lag[15m])) > 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} keeps falling behind in {{ $labels.topic }}"
          description: "`weir group describe` shows its members, and which partitions lag."

  - name: weir-secured
    rules:
      - alert: WeirCertificateEndsSoon
        expr: (weir_tls_certificate_expiry_timestamp_seconds - time()) / 86400 < 30
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.listener }} on {{ $labels.instance }} ends within 30 days"
          description: Put a new one into the file of its key store; no restart is needed.
      - alert: WeirCertificateEnds
        expr: (weir_tls_certificate_expiry_timestamp_seconds - time()) / 86400 < 3
        labels: {severity: critical}
        annotations:
          summary: "The certificate of {{ $labels.listener }} on {{ $labels.instance }} ends within three days, or has ended"
          description: Put a new one into the file of its key store; no restart is needed.
      - alert: WeirLoginsRefused
        expr: rate(weir_logins_total{outcome="refused"}[5m]) > 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps refusing logins"
          description: A client has an old password, or somebody guesses. The broker's log names address and user.
      - alert: WeirAuditLinesLeftOut
        expr: increase(weir_audit_left_out_total{kind="act"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The audit log of {{ $labels.instance }} lacks acts of admins"
          description: There were more than weir.audit.lines.per.second allows. Its last lines say whose they were.

  - name: weir-cluster
    rules:
      - alert: WeirNoController
        expr: sum by (job) (weir_controller_active) != 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} controllers"
          description: No topic or setting can be changed. Bring nodes back; `weir cluster status` says which are missing.
      - alert: WeirPartitionsWithoutLeader
        expr: max by (job) (weir_partitions_without_leader) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have no leader"
          description: Nobody can read or write them. Bring nodes back; `weir cluster status` says which are missing.
      - alert: WeirPartitionsUnderMinIsr
        expr: sum by (job) (weir_partitions_under_min_isr) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} refuse acks=all"
          description: Fewer replicas are in sync than min.insync.replicas asks for. Ask `weir cluster health`.
      - alert: WeirPartitionsUnderReplicated
        expr: sum by (job) (weir_partitions_under_replicated) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} lack a replica"
          description: Stop no further node. `weir cluster status` says which one is behind.
      - alert: WeirPeerDisconnected
        expr: weir_peer_connected == 0 or weir_peer_relayed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no direct connection to node {{ $labels.node }}"
          description: If that node runs, look at the network between the two, and at both logs.
      - alert: WeirReplicaFallsBehind
        expr: sum by (job, node) (deriv(weir_replication_lag_batches[10m])) > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} of {{ $labels.job }} does not keep up"
          description: "`weir doctor` on that machine measures its disk."
      - alert: WeirElectionsGoOn
        expr: max by (job) (increase(weir_leader_elections_total[5m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Partitions of {{ $labels.job }} keep electing leaders"
          description: Unless nodes are being restarted, the network or a disk stalls.
