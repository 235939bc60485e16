# Prometheus rules for kv, files and the drivers. Each group of nodes is one job, whose name is
# `kv`, `files` or `raft`, perhaps with a suffix such as `-shard-1`. See README.md.
groups:
  - name: consensus
    rules:
      - alert: NoLeader
        # A dead process exports nothing, and service discovery may even drop its `up`.
        expr: group by (job) (last_over_time(up{job=~"(kv|files|raft)([-_/.:0-9].*)?"}[1d])) unless on (job) raft_is_leader == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has no leader that Prometheus can reach."
          action: Start or reconnect a majority of the voters. Recover from a survivor only if a majority is lost for good.
      - alert: CannotCommit
        expr: min by (job) (raft_can_commit and raft_is_leader == 1) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has a leader without a sound majority, or a host with a stopped member."
          action: Check the disks and the states of the members that are not ready, and restart no other node.
      - alert: NoRedundancy
        expr: min by (job) (raft_failure_tolerance and raft_is_leader == 1 unless raft_voters < 3) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} stops if one more voter fails."
          action: Bring the missing voter back or replace it, and restart no other node until then.
      - alert: NodeDown
        expr: up{job=~"(kv|files|raft)([-_/.:0-9].*)?"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."
          action: Start the process. If it has exited by itself, the last line of its log says what to do.
      - alert: MemberDown
        # A member that has never answered has no `raft_member_ready`.
        expr: max by (job, member) ((raft_member_ready or 0 * raft_member_voter) and on (job, instance) raft_is_leader == 1) == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Member {{ $labels.member }} of {{ $labels.job }} is unreachable from its leader, or not ready."
          action: If it runs, read its log for refused connections. If its disk is lost, remove it and let it join again.
      - alert: MemberLags
        expr: raft_peer_lag_entries > 10000 or raft_member_lag > 10000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Member {{ $labels.peer }}{{ $labels.member }} of {{ $labels.job }} lacks {{ $value }} entries."
          action: Check its disk and its link to the leader, or lower the rate of writes.
      - alert: FrequentElections
        expr: max by (job) (increase(raft_leader_changes_total[15m])) > 10
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The leader of {{ $labels.job }} keeps changing."
          action: Look for slow syncs, starved CPUs and lost packets.
      - alert: SlowDisk
        expr: rate(kv_sync_seconds_sum[5m]) / rate(kv_sync_seconds_count[5m]) > 0.1 or rate(raft_journal_microseconds_total[5m]) / rate(raft_journal_writes_total[5m]) / 1e6 > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A journal sync takes {{ $value | humanizeDuration }} on {{ $labels.instance }}."
          action: Move other work off that disk, or give the node a faster one.
      - alert: SnapshotsFail
        expr: increase(raft_snapshots_total{kind="failed"}[15m]) > 2 or increase(raft_snapshots_failed_total[15m]) > 2
        labels: { severity: warning }
        annotations:
          summary: "Snapshots keep failing on {{ $labels.instance }}."
          action: Its log says why. Usually the disk lacks room for a second copy of the state.
      - alert: DriverOverloaded
        expr: max_over_time(raft_backlog_seconds[5m]) >= 1 and rate(raft_calls_refused_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} gets more commands than it can apply, and refuses some."
          action: Lower the load, or speed up the state machine; see docs/operations.md.
      - alert: DriverAlarm
        expr: raft_alarm == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has raised the alarm {{ $labels.alarm }}."
          action: Follow the advice in its log, or the table of alarms in docs/debugging.md.
      - alert: CertificateExpires
        expr: (kv_certificate_expiry_timestamp_seconds or files_certificate_expiry_timestamp_seconds or raft_certificate_expiry_timestamp_seconds) - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within 14 days."
          action: Replace its files. The node reads them without a restart.

  - name: hosts
    rules:
      - alert: HostLacksLeaders
        expr: raft_host_replicas - raft_host_replicas_ready > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} groups take no calls on {{ $labels.instance }}."
          action: Bring back the hosts that are down. `Host::groups` says why a member waits or has stopped.
      - alert: HostAlarms
        expr: raft_host_replicas_alarmed > 0 unless on (job, instance) raft_alarm == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} members have an alarm on {{ $labels.instance }}."
          action: Find them with `Host::groups`, and see the table of alarms in docs/debugging.md.
      - alert: HostDown
        expr: min by (job, host) (raft_host_up) == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Host {{ $labels.host }} of {{ $labels.job }} is not heard by all others, or waits for its disk."
          action: Start or reconnect it. If its disk is lost, replace it as docs/many-groups.md says.
      - alert: HostNotReady
        expr: raft_host_ready * raft_host_catalog_ready == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} takes no part in its cluster, or cannot change the catalog."
          action: See `has_joined`, `catalog` and `stop` in its status.
      - alert: HostGroupsUnsettled
        expr: min by (job) (raft_host_groups_unsettled) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} groups of {{ $labels.job }} wait for a member."
          action: Find them with `Host::groups`, and check the hosts to which they move.
      - alert: HostOverloaded
        expr: max by (job) (raft_host_slowdown) > 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} notices failures {{ $value }} times later than its settings say."
          action: Add hosts, and rebalance.

  - name: kv
    rules:
      - alert: KvCannotStore
        expr: kv_write_error == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot store writes."
          action: Make room on its disk, or find why that hangs. The node then catches up by itself.
      - alert: KvClockIsWrong
        expr: abs(kv_clock_skew_seconds) > 2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The wall clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} from its group's."
          action: Correct it while the node runs. After a full stop, the wall clocks decide which keys have expired.
      - alert: KvNearQuota
        expr: kv_memory_used_bytes / kv_memory_max_bytes > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory quota."
          action: Delete keys or raise --max-memory, before writes are refused with OOM.
      - alert: KvRefusesScripts
        expr: increase(kv_script_refusals_total[5m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps refusing scripts or transactions that exceed a bound."
          action: Its log names the script and the bound. A job queue may be stuck; see servers/kv/docs/queues.md.

  - name: files
    rules:
      - alert: FilesChunksAtRisk
        expr: files_chunks{copies=~"0|1"} > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} chunks of {{ $labels.job }} have {{ $labels.copies }} live copies."
          action: Bring back the servers that `files status` shows as down, and wipe no disk.
      - alert: FilesServerDown
        expr: max by (job, server) (files_server_up and on (job, instance) raft_is_leader == 1) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Server {{ $labels.server }} of {{ $labels.job }} does not answer the leader."
          action: Start or reconnect it. If its disk is lost, run `files drain` for it.
      - alert: FilesRepairIsLate
        expr: files_chunks{copies="2"} > 0
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "Chunks of {{ $labels.job }} have lacked their third copy for six hours."
          action: See the leader's log. Raise --repair-rate, or add a server that has room.
      - alert: FilesDiskFills
        expr: files_disk_free_bytes / files_disk_bytes < 0.15 or files_disk_free_inodes / files_disk_inodes < 0.15
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its bytes or inodes left."
          action: Add a server or delete objects. A fuller disk drops the trash early, and then takes no chunks.
      - alert: FilesDiskReadOnly
        expr: files_disk_writable == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} takes no chunks."
          action: Make room. After a failed sync, check the disk and restart the server.
      - alert: FilesBadCopies
        expr: increase(files_bad_copies_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has found damaged or missing copies."
          action: They are repaired. The server that held them names the files in its log; drain it if that recurs.
      - alert: FilesSweepIsLate
        expr: files_sweep_age_seconds > 6 * 3600
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has deleted no garbage for six hours."
          action: See in its log whether it cannot reach the names, or cannot list a folder.
      - alert: FilesS3CertificateExpires
        expr: files_s3_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The S3 certificate of {{ $labels.instance }} expires within 14 days."
          action: Replace the files of --s3-cert and --s3-key.
