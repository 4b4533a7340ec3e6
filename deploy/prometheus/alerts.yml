groups:
  - name: capstan
    rules:
      - alert: CapstanNodeDown
        expr: up{job="capstan"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer scrapes."

      - alert: CapstanNoLeader
        expr: kvstore_raft_has_leader == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows no leader of shard {{ $labels.shard }}, so STRONG commands fail there."

      - alert: CapstanReplicasDiverged
        expr: increase(kvstore_consistency_violations_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} found replicas that differ after the same writes. Check disks and logs."

      - alert: CapstanDataDamaged
        expr: kvstore_damaged_shards > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has damaged data on its disk."

      - alert: CapstanDiskFull
        expr: kvstore_journal_disk_full > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses writes because its disk is full."

      - alert: CapstanTransactionInDoubt
        expr: kvstore_oldest_in_doubt_seconds > 10
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "A transaction in doubt keeps keys locked at {{ $labels.instance }}. See CAPSTAN TRANSACTIONS."

      - alert: CapstanPeerUnreachable
        expr: kvstore_peer_up == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $labels.peer }}."

      - alert: CapstanQuorumFailures
        expr: rate(kvstore_quorum_failures_total[1m]) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Reads or writes at {{ $labels.instance }} miss their quorum."

      - alert: CapstanFrequentElections
        expr: delta(kvstore_raft_term[10m]) > 10
        labels: {severity: warning}
        annotations:
          summary: "Shard {{ $labels.shard }} had more than 10 elections in 10 minutes."

      - alert: CapstanReplicationLag
        expr: kvstore_replication_lag_entries > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.replica }} lacks {{ $value }} entries of shard {{ $labels.shard }}."

      - alert: CapstanHintsUndelivered
        expr: kvstore_hints > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has stored hints for 15 minutes."

      - alert: CapstanHighLatency
        expr: histogram_quantile(0.99, rate(kvstore_operation_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 of {{ $labels.consistency_level }} operations at {{ $labels.instance }} exceeds 250 ms."

      - alert: CapstanMemoryNearLimit
        expr: kvstore_memory_used_bytes / (kvstore_memory_limit_bytes > 0) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses over 90 % of its memory."

      - alert: CapstanConnectionsNearLimit
        expr: kvstore_connections / kvstore_connections_limit > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses over 90 % of maxclients."
