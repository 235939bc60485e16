# promtool test rules alerts.test.yml
# The mishap `majority-hangs` checks the alerts about health on real scrapes.
rule_files: [alerts.yml]
tests:
  - name: only the jobs that are meant raise alerts
    interval: 1m
    input_series:
      - { series: 'up{job="kv-shard-1", instance="a"}', values: 1x20 }
      - { series: 'up{job="kv-shard-1", instance="c"}', values: 1x9 0x10 }
      - { series: 'raft_is_leader{job="kv-shard-1", instance="a"}', values: 1x20 }
      - { series: 'up{job="kvm-exporter", instance="z"}', values: 0x20 }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 9m, exp_samples: [] }
      - expr: &firing count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{ labels: '{alertname="NodeDown"}', value: 1 }]

  - name: refusals are an overload only where work waits
    interval: 1m
    input_series:
      - { series: 'raft_backlog_seconds{job="raft", instance="a"}', values: 2x20 }
      - { series: 'raft_calls_refused_total{job="raft", instance="a"}', values: 0+100x20 }
      - { series: 'raft_backlog_seconds{job="raft", instance="b"}', values: 0x20 }
      - { series: 'raft_calls_refused_total{job="raft", instance="b"}', values: 0+100x20 }
      - { series: 'raft_is_leader{job="raft", instance="a"}', values: 1x20 }
    promql_expr_test:
      - { expr: *firing, eval_time: 20m, exp_samples: [{ labels: '{alertname="DriverOverloaded"}', value: 1 }] }

  - name: a group whose series have all vanished has no leader
    interval: 1m
    input_series:
      - { series: 'up{job="files", instance="a"}', values: 1x4 stale }
      - { series: 'raft_is_leader{job="files", instance="a"}', values: 1x4 stale }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 4m, exp_samples: [] }
      - { expr: *firing, eval_time: 30m, exp_samples: [{ labels: '{alertname="NoLeader"}', value: 1 }] }

  - name: a learner that never answered is down, and two voters lack no redundancy
    interval: 1m
    input_series:
      - { series: 'raft_is_leader{job="raft", instance="a"}', values: 1x20 }
      - { series: 'raft_voters{job="raft", instance="a"}', values: 2x20 }
      - { series: 'raft_failure_tolerance{job="raft", instance="a"}', values: 0x20 }
      - { series: 'raft_member_voter{job="raft", instance="a", member="3"}', values: 0x20 }
    promql_expr_test:
      - { expr: *firing, eval_time: 20m, exp_samples: [{ labels: '{alertname="MemberDown", member="3"}', value: 1 }] }

  - name: hosts of many groups raise nothing until one is cut off
    interval: 1m
    input_series:
      - { series: 'up{job="raft", instance="a"}', values: 1x80 }
      - { series: 'raft_is_leader{job="raft", instance="a"}', values: 1x80 }
      - { series: 'raft_host_replicas_alarmed{job="raft", instance="a"}', values: 0x9 1x70 }
      - { series: 'raft_host_groups_unsettled{job="raft", instance="a"}', values: 0x9 4x70 }
      - { series: 'raft_host_slowdown{job="raft", instance="a"}', values: 1x9 2x70 }
      - { series: 'raft_host_up{job="raft", instance="a", host="2"}', values: 1x9 0x70 }
      - { series: 'raft_host_ready{job="raft", instance="b"}', values: 1x80 }
      - { series: 'raft_host_catalog_ready{job="raft", instance="b"}', values: 1x9 0x70 }
      - { series: 'raft_host_replicas{job="raft", instance="b"}', values: 9x80 }
      - { series: 'raft_host_replicas_ready{job="raft", instance="b"}', values: 9x9 0x70 }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 9m, exp_samples: [] }
      - expr: *firing
        eval_time: 80m
        exp_samples:
          - { labels: '{alertname="HostAlarms"}', value: 1 }
          - { labels: '{alertname="HostDown"}', value: 1 }
          - { labels: '{alertname="HostNotReady"}', value: 1 }
          - { labels: '{alertname="HostLacksLeaders"}', value: 1 }
          - { labels: '{alertname="HostGroupsUnsettled"}', value: 1 }
          - { labels: '{alertname="HostOverloaded"}', value: 1 }

  - name: thresholds, with one alert for the two names of a files server's certificate
    interval: 1m
    input_series:
      - { series: 'kv_memory_used_bytes{instance="a"}', values: 95x10 }
      - { series: 'kv_clock_skew_seconds{instance="a"}', values: -600x10 }
      - { series: 'kv_clock_skew_seconds{instance="b"}', values: 1x10 }
      - { series: 'kv_memory_max_bytes{instance="a"}', values: 100x10 }
      - { series: 'kv_script_refusals_total{instance="a"}', values: 0+1x10 }
      - { series: 'kv_script_refusals_total{instance="b"}', values: 3x10 }
      - { series: 'kv_memory_used_bytes{instance="no quota"}', values: 95x10 }
      - { series: 'files_certificate_expiry_timestamp_seconds{instance="b"}', values: 86400x10 }
      - { series: 'raft_certificate_expiry_timestamp_seconds{instance="b"}', values: 86400x10 }
      - { series: 'files_chunks{copies="0"}', values: 0x10 }
      - { series: 'files_chunks{copies="1"}', values: 7x10 }
      - { series: 'files_chunks{copies="3"}', values: 70x10 }
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="KvClockIsWrong"}', value: 1 }
          - { labels: '{alertname="KvNearQuota"}', value: 1 }
          - { labels: '{alertname="KvRefusesScripts"}', value: 1 }
          - { labels: '{alertname="CertificateExpires"}', value: 1 }
          - { labels: '{alertname="FilesChunksAtRisk"}', value: 1 }
