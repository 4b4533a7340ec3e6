groups:
  - name: capstan
    rules:
      # One alert for each problem of docs/reference/monitoring.md. The labels `problem` and `severity` come from the
      # server, and `capstan-admin status` has the details and the remedy.
      - alert: CapstanNoLeader
        expr: kvstore_problem{problem="no-leader"} == 1
        for: 30s
        annotations:
          summary: "{{ $labels.instance }} knows no leader of a shard, so STRONG commands fail there."

      - alert: CapstanRestoreIncomplete
        expr: kvstore_problem{problem="restore-incomplete"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} has an incomplete restore or copy, and refuses commands."

      - alert: CapstanImportUnfinished
        expr: kvstore_problem{problem="import-unfinished"} == 1
        for: 15m
        annotations:
          summary: "{{ $labels.instance }} has an unfinished import."

      - alert: CapstanDataDamaged
        expr: kvstore_problem{problem="data-damaged"} == 1
        annotations:
          summary: "{{ $labels.instance }} has damaged data on its disk."

      - alert: CapstanDataFilesMissing
        expr: kvstore_problem{problem="data-files-missing"} == 1
        annotations:
          summary: "{{ $labels.instance }} runs on files that were deleted or moved."

      - alert: CapstanRepairNeedsDecision
        expr: kvstore_problem{problem="replicas-diverged"} == 1
        annotations:
          summary: "{{ $labels.instance }} leads replicas that differ without a majority."

      - alert: CapstanDiskFull
        expr: kvstore_problem{problem="disk-full"} == 1
        annotations:
          summary: "{{ $labels.instance }} refuses writes because its disk is full."

      - alert: CapstanMaxmemoryReached
        expr: kvstore_problem{problem="maxmemory-reached"} == 1
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} refuses writes because it has nothing to evict."

      - alert: CapstanTooFewReplicas
        expr: kvstore_problem{problem="too-few-replicas"} == 1
        for: 30s
        annotations:
          summary: "{{ $labels.instance }} refuses writes because of min-replicas-to-write."

      - alert: CapstanQuorumImpossible
        expr: kvstore_problem{problem="quorum-impossible"} == 1
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} has a configured quorum that it cannot reach."

      - alert: CapstanOverloaded
        expr: kvstore_problem{problem="overloaded"} == 1
        for: 30s
        annotations:
          summary: "{{ $labels.instance }} answers writes with OVERLOADED."

      - alert: CapstanTransactionInDoubt
        expr: kvstore_problem{problem="transaction-in-doubt"} == 1
        for: 30s
        annotations:
          summary: "A transaction in doubt keeps keys locked at {{ $labels.instance }}. See CAPSTAN TRANSACTIONS."

      - alert: CapstanLinkRefused
        expr: kvstore_problem{problem="link-refused"} == 1
        for: 30s
        annotations:
          summary: "Handshakes of {{ $labels.instance }} with another node fail. Check the cluster secret and TLS."

      - alert: CapstanClientsPaused
        expr: kvstore_problem{problem="clients-paused"} == 1
        annotations:
          summary: "{{ $labels.instance }} holds commands after CLIENT PAUSE."

      - alert: CapstanCertificateExpired
        expr: kvstore_problem{problem="certificate-expired"} == 1
        annotations:
          summary: "{{ $labels.instance }} uses an expired certificate."

      - alert: CapstanPeerUnreachable
        expr: (kvstore_problem{problem="node-down"} == 1) * on(job, instance) group_right(problem) (kvstore_peer_up == 0)
        for: 1m
        labels: {severity: warning}  # CapstanNodeDown is the critical one
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $labels.peer }}."

      - alert: CapstanReplicaCatchingUp
        expr: kvstore_problem{problem="replica-catching-up"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} has a replica that has not caught up."

      - alert: CapstanWritesUnsettled
        expr: kvstore_problem{problem="writes-unsettled"} == 1
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} may hold the only copy of some writes."

      - alert: CapstanExpiryDelayed
        expr: kvstore_problem{problem="expiry-delayed"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} delays the expiry of keys for a data centre that is away."

      - alert: CapstanHintsUndelivered
        expr: kvstore_problem{problem="hints-undelivered"} == 1
        for: 14m
        annotations:
          summary: "{{ $labels.instance }} has hints that it cannot deliver."

      - alert: CapstanNoFaultTolerance
        expr: kvstore_problem{problem="no-fault-tolerance"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} knows a shard with fewer than three voters."

      - alert: CapstanMoveBlocked
        expr: kvstore_problem{problem="move-blocked"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} knows a move, split or merge that waits for a failed node or for disk space."

      - alert: CapstanLinkRelayed
        expr: kvstore_problem{problem="link-relayed"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} reaches another node only through a relay."

      - alert: CapstanSecretRotationUnfinished
        expr: kvstore_problem{problem="secret-rotation-unfinished"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} still accepts the old cluster secret."

      - alert: CapstanClockSkew
        expr: kvstore_problem{problem="clock-skew"} == 1
        for: 1m
        annotations:
          summary: "The clock of {{ $labels.instance }} is behind another node's."

      - alert: CapstanResolveRulesDiffer
        expr: kvstore_problem{problem="resolve-rules-differ"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} and another node have different resolve rules."

      - alert: CapstanLimitNotEnforced
        expr: kvstore_problem{problem="limit-not-enforced"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} ignores maxmemory or min-replicas-to-write until it is confirmed."

      - alert: CapstanBackupOverdue
        expr: kvstore_problem{problem="backup-overdue"} == 1
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} knows no complete backup within health-max-backup-age."

      - alert: CapstanArchiveLagging
        expr: kvstore_problem{problem="archive-lagging"} == 1
        for: 1m
        annotations:
          summary: "The archive of {{ $labels.instance }} lags."

      - alert: CapstanStandbyLagging
        expr: kvstore_problem{problem="standby-lagging"} == 1
        for: 1m
        annotations:
          summary: "The standby {{ $labels.instance }} lags behind its source."

      - alert: CapstanExportLagging
        expr: kvstore_problem{problem="export-lagging"} == 1
        for: 1m
        annotations:
          summary: "An export from {{ $labels.instance }} lags."

      - alert: CapstanDiskLow
        expr: kvstore_problem{problem="disk-low"} == 1
        for: 1m
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full."

      - alert: CapstanDiskSlow
        expr: kvstore_problem{problem="disk-slow"} == 1
        for: 1m
        annotations:
          summary: "Syncs on the disk of {{ $labels.instance }} are slow or hang."

      - alert: CapstanDiskSaturated
        expr: avg_over_time(kvstore_problem{problem="disk-saturated"}[10m]) > 0.5
        for: 5m
        annotations:
          summary: "The disk of {{ $labels.instance }} limits its throughput. Add memory, IOPS, or nodes and shards."

      - alert: CapstanMemoryNearLimit
        expr: kvstore_problem{problem="memory-low"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} uses over 90 % of its memory."

      - alert: CapstanConnectionsNearLimit
        expr: kvstore_problem{problem="connections-near-limit"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} uses over 90 % of maxclients."

      - alert: CapstanManyScripts
        expr: kvstore_problem{problem="many-scripts"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} stores over 10,000 scripts."

      - alert: CapstanCertificateExpiring
        expr: kvstore_problem{problem="certificate-expiring"} == 1
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires soon."

      # A node that is down reports nothing, and trends need more history than a node has.
      - alert: CapstanNodeDown
        expr: up{job="capstan"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer scrapes."

      - alert: CapstanReplicasDiverged
        expr: increase(kvstore_consistency_violations_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} found replicas that differ after the same writes. Check disks and logs."

      - alert: CapstanQuorumFailures
        expr: rate(kvstore_quorum_failures_total[1m]) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Reads or writes at {{ $labels.instance }} miss their quorum."

      - alert: CapstanFrequentElections
        expr: sum without (instance, pod) (increase(kvstore_raft_unplanned_elections_total[10m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "Shard {{ $labels.shard }} had more than 5 unplanned elections in 10 minutes."

      - alert: CapstanReplicationLag
        expr: kvstore_replication_lag_entries > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.replica }} lacks {{ $value }} entries of shard {{ $labels.shard }}."

      - alert: CapstanHighLatency
        expr: histogram_quantile(0.99, rate(kvstore_operation_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 of {{ $labels.consistency_level }} operations at {{ $labels.instance }} exceeds 250 ms."
