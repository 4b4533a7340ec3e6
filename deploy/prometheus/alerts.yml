groups:
  - name: capstan
    rules:
      # One alert for each problem of docs/reference/problems.md. The labels `problem` and `severity` come from the
      # server, and `capstan-admin status` has the details and the remedy. The annotation `runbook` is a path below
      # /usr/share/doc/capstan or the source tree.
      - alert: CapstanNoLeader
        expr: kvstore_problem{problem="no-leader"} == 1
        for: 30s
        annotations:
          summary: "{{ $labels.instance }} knows no leader of a shard, so STRONG commands fail there."
          runbook: docs/reference/problems.md#no-leader

      - alert: CapstanRestoreIncomplete
        expr: kvstore_problem{problem="restore-incomplete"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} has an incomplete restore or copy, and refuses commands."
          runbook: docs/reference/problems.md#restore-incomplete

      - alert: CapstanImportUnfinished
        expr: kvstore_problem{problem="import-unfinished"} == 1
        for: 15m
        annotations:
          summary: "{{ $labels.instance }} has an unfinished import."
          runbook: docs/reference/problems.md#import-unfinished

      - alert: CapstanDataDamaged
        expr: kvstore_problem{problem="data-damaged"} == 1
        annotations:
          summary: "{{ $labels.instance }} has damaged data on its disk."
          runbook: docs/reference/problems.md#data-damaged

      - alert: CapstanDataFilesMissing
        expr: kvstore_problem{problem="data-files-missing"} == 1
        annotations:
          summary: "{{ $labels.instance }} runs on files that were deleted or moved."
          runbook: docs/reference/problems.md#data-files-missing

      - alert: CapstanRepairNeedsDecision
        expr: kvstore_problem{problem="replicas-diverged"} == 1
        annotations:
          summary: "{{ $labels.instance }} leads replicas that differ without a majority."
          runbook: docs/reference/problems.md#replicas-diverged

      - alert: CapstanDiskFull
        expr: kvstore_problem{problem="disk-full"} == 1
        annotations:
          summary: "{{ $labels.instance }} refuses writes because its disk is full."
          runbook: docs/reference/problems.md#disk-full

      - alert: CapstanMaxmemoryReached
        expr: kvstore_problem{problem="maxmemory-reached"} == 1
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} refuses writes because it has nothing to evict."
          runbook: docs/reference/problems.md#maxmemory-reached

      - alert: CapstanTooFewReplicas
        expr: kvstore_problem{problem="too-few-replicas"} == 1
        for: 30s
        annotations:
          summary: "{{ $labels.instance }} refuses writes because of min-replicas-to-write."
          runbook: docs/reference/problems.md#too-few-replicas

      - alert: CapstanQuorumImpossible
        expr: kvstore_problem{problem="quorum-impossible"} == 1
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} has a configured quorum that it cannot reach."
          runbook: docs/reference/problems.md#quorum-impossible

      - alert: CapstanOverloaded
        expr: kvstore_problem{problem="overloaded"} == 1
        for: 30s
        annotations:
          summary: "{{ $labels.instance }} answers writes with OVERLOADED."
          runbook: docs/reference/problems.md#overloaded

      - alert: CapstanTransactionInDoubt
        expr: kvstore_problem{problem="transaction-in-doubt"} == 1
        for: 30s
        annotations:
          summary: "A transaction in doubt keeps keys locked at {{ $labels.instance }}. See CAPSTAN TRANSACTIONS."
          runbook: docs/reference/problems.md#transaction-in-doubt

      - alert: CapstanLinkRefused
        expr: kvstore_problem{problem="link-refused"} == 1
        for: 30s
        annotations:
          summary: "Handshakes of {{ $labels.instance }} with another node fail. Check the cluster secret and TLS."
          runbook: docs/reference/problems.md#link-refused

      - alert: CapstanClientsPaused
        expr: kvstore_problem{problem="clients-paused"} == 1
        annotations:
          summary: "{{ $labels.instance }} holds commands after CLIENT PAUSE."
          runbook: docs/reference/problems.md#clients-paused

      - alert: CapstanCertificateExpired
        expr: kvstore_problem{problem="certificate-expired"} == 1
        annotations:
          summary: "{{ $labels.instance }} uses an expired certificate."
          runbook: docs/reference/problems.md#certificate-expired

      - alert: CapstanPeerUnreachable
        expr: (kvstore_problem{problem="node-down"} == 1) * on(job, instance) group_right(problem) (kvstore_peer_up == 0)
        for: 1m
        labels: {severity: warning}  # CapstanNodeDown is the critical one
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $labels.peer }}."
          runbook: docs/reference/problems.md#node-down

      - alert: CapstanReplicaCatchingUp
        expr: kvstore_problem{problem="replica-catching-up"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} has a replica that has not caught up."
          runbook: docs/reference/problems.md#replica-catching-up

      - alert: CapstanWritesUnsettled
        expr: kvstore_problem{problem="writes-unsettled"} == 1
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} may hold the only copy of some writes."
          runbook: docs/reference/problems.md#writes-unsettled

      - alert: CapstanExpiryDelayed
        expr: kvstore_problem{problem="expiry-delayed"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} delays the expiry of keys for a data centre that is away."
          runbook: docs/reference/problems.md#expiry-delayed

      - alert: CapstanHintsUndelivered
        expr: kvstore_problem{problem="hints-undelivered"} == 1
        for: 14m
        annotations:
          summary: "{{ $labels.instance }} has hints that it cannot deliver."
          runbook: docs/reference/problems.md#hints-undelivered

      - alert: CapstanNoFaultTolerance
        expr: kvstore_problem{problem="no-fault-tolerance"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} knows a shard with fewer than three voters."
          runbook: docs/reference/problems.md#no-fault-tolerance

      - alert: CapstanMoveBlocked
        expr: kvstore_problem{problem="move-blocked"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} knows a move, split or merge that waits for a failed node or for disk space."
          runbook: docs/reference/problems.md#move-blocked

      - alert: CapstanLinkRelayed
        expr: kvstore_problem{problem="link-relayed"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} reaches another node only through a relay."
          runbook: docs/reference/problems.md#link-relayed

      - alert: CapstanSecretRotationUnfinished
        expr: kvstore_problem{problem="secret-rotation-unfinished"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} still accepts the old cluster secret."
          runbook: docs/reference/problems.md#secret-rotation-unfinished

      - alert: CapstanClockSkew
        expr: kvstore_problem{problem="clock-skew"} == 1
        for: 1m
        annotations:
          summary: "The clock of {{ $labels.instance }} is behind another node's."
          runbook: docs/reference/problems.md#clock-skew

      - alert: CapstanResolveRulesDiffer
        expr: kvstore_problem{problem="resolve-rules-differ"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} and another node have different resolve rules."
          runbook: docs/reference/problems.md#resolve-rules-differ

      - alert: CapstanLimitNotEnforced
        expr: kvstore_problem{problem="limit-not-enforced"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} ignores maxmemory or min-replicas-to-write until it is confirmed."
          runbook: docs/reference/problems.md#limit-not-enforced

      - alert: CapstanBackupOverdue
        expr: kvstore_problem{problem="backup-overdue"} == 1
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} knows no complete backup within health-max-backup-age."
          runbook: docs/reference/problems.md#backup-overdue

      - alert: CapstanArchiveLagging
        expr: kvstore_problem{problem="archive-lagging"} == 1
        for: 1m
        annotations:
          summary: "The archive of {{ $labels.instance }} lags."
          runbook: docs/reference/problems.md#archive-lagging

      - alert: CapstanStandbyLagging
        expr: kvstore_problem{problem="standby-lagging"} == 1
        for: 1m
        annotations:
          summary: "The standby {{ $labels.instance }} lags behind its source."
          runbook: docs/reference/problems.md#standby-lagging

      - alert: CapstanExportLagging
        expr: kvstore_problem{problem="export-lagging"} == 1
        for: 1m
        annotations:
          summary: "An export from {{ $labels.instance }} lags."
          runbook: docs/reference/problems.md#export-lagging

      - alert: CapstanDiskLow
        expr: kvstore_problem{problem="disk-low"} == 1
        for: 1m
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full."
          runbook: docs/reference/problems.md#disk-low

      - alert: CapstanDiskSlow
        expr: kvstore_problem{problem="disk-slow"} == 1
        for: 1m
        annotations:
          summary: "Syncs on the disk of {{ $labels.instance }} are slow or hang."
          runbook: docs/reference/problems.md#disk-slow

      - alert: CapstanDiskSaturated
        expr: avg_over_time(kvstore_problem{problem="disk-saturated"}[10m]) > 0.5
        for: 5m
        annotations:
          summary: "The disk of {{ $labels.instance }} limits its throughput. Add memory, IOPS, or nodes and shards."
          runbook: docs/reference/problems.md#disk-saturated

      - alert: CapstanMemoryNearLimit
        expr: kvstore_problem{problem="memory-low"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} uses over 90 % of its memory."
          runbook: docs/reference/problems.md#memory-low

      - alert: CapstanConnectionsNearLimit
        expr: kvstore_problem{problem="connections-near-limit"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} uses over 90 % of maxclients."
          runbook: docs/reference/problems.md#connections-near-limit

      - alert: CapstanManyScripts
        expr: kvstore_problem{problem="many-scripts"} == 1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} stores over 10,000 scripts."
          runbook: docs/reference/problems.md#many-scripts

      - alert: CapstanCertificateExpiring
        expr: kvstore_problem{problem="certificate-expiring"} == 1
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires soon."
          runbook: docs/reference/problems.md#certificate-expiring

      # A node that is down reports nothing, and trends need more history than a node has.
      - alert: CapstanNodeDown
        expr: up{job="capstan"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer scrapes."
          runbook: docs/reference/monitoring.md#capstannodedown

      - alert: CapstanReplicasDiverged
        expr: increase(kvstore_consistency_violations_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} found replicas that differ after the same writes. Check disks and logs."
          runbook: docs/reference/monitoring.md#capstanreplicasdiverged

      - alert: CapstanQuorumFailures
        expr: rate(kvstore_quorum_failures_total[1m]) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Reads or writes at {{ $labels.instance }} miss their quorum."
          runbook: docs/reference/monitoring.md#capstanquorumfailures

      - alert: CapstanFrequentElections
        expr: sum without (instance, pod) (increase(kvstore_raft_unplanned_elections_total[10m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "Shard {{ $labels.shard }} had more than 5 unplanned elections in 10 minutes."
          runbook: docs/reference/monitoring.md#capstanfrequentelections

      - alert: CapstanReplicationLag
        expr: kvstore_replication_lag_entries > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.replica }} lacks {{ $value }} entries of shard {{ $labels.shard }}."
          runbook: docs/reference/monitoring.md#capstanreplicationlag

      - alert: CapstanHighLatency
        expr: histogram_quantile(0.99, rate(kvstore_operation_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 of {{ $labels.consistency_level }} operations at {{ $labels.instance }} exceeds 250 ms."
          runbook: docs/reference/monitoring.md#capstanhighlatency
