# What an operator should hear of. `kvctl status` and `kvctl group list` say more.
# The thresholds that the doctor shares are those of node/health/rules.h.
groups:
  - name: flotilla
    rules:
      - alert: FlotillaNodeDown
        # The name of a container that has ended resolves no more: the node vanishes from `up`.
        expr: >-
          up{job="flotilla"} == 0
          or (max_over_time(up{job="flotilla"}[1d]) unless up{job="flotilla"})
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} is down or cannot be scraped"
      - alert: FlotillaNoLeader
        expr: flotilla_groups_without_leader > 0
        for: 1m
        annotations:
          summary: "{{ $value }} groups on {{ $labels.instance }} have no known leader"
      - alert: FlotillaDiskLow
        # Below the reserve others lead in the node's place, or writes fail with DISK_FULL.
        expr: >-
          flotilla_disk_free_bytes < 4 * flotilla_disk_reserve_bytes
          or increase(flotilla_errors_total{reason="DISK_FULL"}[5m]) > 0
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full: free disk space"
      - alert: FlotillaLogSyncsSlow
        expr: >-
          rate(flotilla_log_sync_seconds_total[5m]) / rate(flotilla_log_syncs_total[5m]) > 0.1
        for: 5m
        annotations:
          summary: "Raft log syncs on {{ $labels.instance }} take {{ $value | humanizeDuration }} on average"
      - alert: FlotillaReplicationLag
        expr: flotilla_groups_follower_lag_seconds_max > 30
        for: 5m
        annotations:
          summary: "A follower of a group led by {{ $labels.instance }} is {{ $value | humanizeDuration }} behind"
      - alert: FlotillaLostWrites
        expr: flotilla_lost_writes > 0
        annotations:
          summary: "{{ $labels.instance }} has saved {{ $value }} lost writes: see `kvctl lost-writes list`"
      - alert: FlotillaShardUnavailable
        expr: flotilla_shards_unavailable > 0
        for: 30s
        annotations:
          summary: "{{ $value }} groups on {{ $labels.instance }} cannot commit: see `kvctl status`"
      - alert: FlotillaReplicaStalled
        expr: flotilla_replicas_stalled > 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} reports {{ $value }} stalled replicas"
      - alert: FlotillaLinkBroken
        expr: flotilla_links_broken > 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $value }} running nodes directly"
      - alert: FlotillaReplicaDiffers
        expr: flotilla_verify_differing_replicas > 0
        annotations:
          summary: "{{ $labels.instance }} knows of {{ $value }} bad replicas: run `kvctl verify`"
      - alert: FlotillaBackupLagging
        expr: flotilla_backup_lag_seconds > 2 * flotilla_backup_period_seconds + 60
        for: 5m
        annotations:
          summary: "a continuous backup is {{ $value }} seconds behind"
      - alert: FlotillaBackupOld
        expr: flotilla_keyspace_backup_age_seconds > 26 * 3600
        for: 5m
        annotations:
          summary: "the newest backup of keyspace {{ $labels.keyspace }} is {{ $value }} seconds old"
      - alert: FlotillaRangesLost
        expr: flotilla_ranges_lost > 0
        annotations:
          summary: "{{ $value }} ranges are lost and not filled: see `kvctl doctor`"
      - alert: FlotillaFeedLagging
        expr: flotilla_feed_lag_seconds > 10
        for: 1m
        annotations:
          summary: "watches on {{ $labels.instance }} have waited {{ $value }} seconds for a shard"
      - alert: FlotillaCertificateExpiring
        expr: (flotilla_tls_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        annotations:
          summary: "the TLS certificate of {{ $labels.instance }} expires in {{ $value }} seconds"
      - alert: FlotillaDuplicateIdentity
        expr: max_over_time(flotilla_identity_conflicts[15m]) > 0
        annotations:
          summary: "{{ $labels.instance }} has refused a copy of a member's data directory"
      - alert: FlotillaUnderReplicated
        expr: flotilla_shards_degraded > 0
        for: 15m
        annotations:
          summary: "{{ $value }} shards on {{ $labels.instance }} are under-replicated"
      - alert: FlotillaWriteStall
        expr: flotilla_kv_write_stalled_groups > 0
        for: 5m
        annotations:
          summary: "RocksDB on {{ $labels.instance }} is stalling writes: compaction cannot keep up"
