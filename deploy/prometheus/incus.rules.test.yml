# promtool test rules incus.rules.test.yml
rule_files: [incus.rules.yml]
evaluation_interval: 15s

tests:
  - name: a healthy cluster alerts nobody
    interval: 15s
    input_series:
      - { series: 'up{job="incus",instance="a"}', values: "1x120" }
      - { series: 'incus_raft_has_leader{instance="a"}', values: "1x120" }
      - { series: 'incus_raft_members{instance="a"}', values: "3x120" }
      - { series: 'incus_raft_reachable_members{instance="a"}', values: "3x120" }
      - { series: 'incus_raft_role{role="leader",instance="a"}', values: "1x120" }
      # Two elections, which all members count.
      - { series: 'incus_raft_elections_total{job="incus",instance="a"}', values: "1x80 3x40" }
      - { series: 'incus_raft_elections_total{job="incus",instance="b"}', values: "1x80 3x40" }
      - { series: 'incus_raft_elections_total{job="incus",instance="c"}', values: "1x80 3x40" }
      - { series: 'incus_raft_apply_lag_entries{instance="a"}', values: "3x120" }
      - { series: 'incus_event_loop_delay_seconds{instance="a"}', values: "0.02x120" }
      - { series: 'process_open_fds{job="incus",instance="a"}', values: "50x120" }
      - { series: 'process_max_fds{job="incus",instance="a"}', values: "1000x120" }
      - { series: 'incus_warnings_total{instance="a"}', values: "3x120" }
      - { series: 'incus_warnings_new{instance="a"}', values: "0x120" }
      - { series: 'incus_database_disk_full{instance="a"}', values: "0x120" }
      - { series: 'incus_database_disk_avail_bytes{instance="a"}', values: "50x120" }
      - { series: 'incus_database_disk_size_bytes{instance="a"}', values: "100x120" }
      # promtool's time begins at 0.
      - { series: 'incus_clock_seconds{instance="a"}', values: "1+15x120" }
      - { series: 'incus_certificate_expiry_seconds{instance="a",file="server.crt"}', values: "31536000x120" }
      - { series: 'incus_memory_OOM_kills_total{name="c",project="p"}', values: "2x120" }
      - { series: 'incus_filesystem_avail_bytes{name="c",project="p",mountpoint="/"}', values: "50x120" }
      - { series: 'incus_filesystem_size_bytes{name="c",project="p",mountpoint="/"}', values: "100x120" }
      - { series: 'incus_database_transactions_total{outcome="committed",instance="a"}', values: "0+10x120" }
      - { series: 'incus_database_transactions_total{outcome="overtaken",instance="a"}', values: "0+1x120" }
      - { series: 'incus_raft_sync_duration_seconds_bucket{instance="a",le="0.01"}', values: "0+10x120" }
      - { series: 'incus_raft_sync_duration_seconds_bucket{instance="a",le="+Inf"}', values: "0+10x120" }
      - { series: 'incus_api_request_duration_seconds_bucket{instance="a",route="/1.0",le="0.01"}', values: "0+10x120" }
      - { series: 'incus_api_request_duration_seconds_bucket{instance="a",route="/1.0",le="+Inf"}', values: "0+10x120" }
      - { series: 'incus_api_request_duration_seconds_bucket{instance="a",route="/1.0/operations/:id/wait",le="+Inf"}', values: "0+10x120" }
    alert_rule_test:
      - { eval_time: 25m, alertname: IncusMemberDown, exp_alerts: [] }
      - { eval_time: 25m, alertname: IncusNoLeader, exp_alerts: [] }
      - { eval_time: 25m, alertname: IncusMembersUnreachable, exp_alerts: [] }
      - { eval_time: 25m, alertname: IncusElectionsRepeated, exp_alerts: [] }
      - { eval_time: 25m, alertname: IncusApplyLag, exp_alerts: [] }
      - { eval_time: 25m, alertname: IncusLogDiskSlow, exp_alerts: [] }
      - { eval_time: 25m, alertname: IncusTransactionsOvertaken, exp_alerts: [] }
      - { eval_time: 25m, alertname: IncusApiSlow, exp_alerts: [] }
      - { eval_time: 25m, alertname: IncusEventLoopLate, exp_alerts: [] }
      - { eval_time: 25m, alertname: IncusDescriptorsScarce, exp_alerts: [] }
      - { eval_time: 25m, alertname: IncusWarnings, exp_alerts: [] }
      - { eval_time: 25m, alertname: IncusInstanceOutOfMemory, exp_alerts: [] }
      - { eval_time: 25m, alertname: IncusInstanceDiskFull, exp_alerts: [] }
      - { eval_time: 25m, alertname: IncusDatabaseDiskFull, exp_alerts: [] }
      - { eval_time: 25m, alertname: IncusDatabaseDiskNearlyFull, exp_alerts: [] }
      - { eval_time: 25m, alertname: IncusClockSkew, exp_alerts: [] }
      - { eval_time: 25m, alertname: IncusCertificateExpiry, exp_alerts: [] }

  - name: each trouble alerts somebody
    interval: 15s
    input_series:
      - { series: 'up{job="incus",instance="a"}', values: "0x120" }
      - { series: 'incus_raft_has_leader{instance="a"}', values: "0x120" }
      - { series: 'incus_raft_members{instance="a"}', values: "3x120" }
      - { series: 'incus_raft_reachable_members{instance="a"}', values: "2x120" }
      - { series: 'incus_raft_role{role="leader",instance="a"}', values: "1x120" }
      - { series: 'incus_raft_elections_total{job="incus",instance="a"}', values: "0+1x120" }
      - { series: 'incus_raft_apply_lag_entries{instance="a"}', values: "5000x120" }
      - { series: 'incus_event_loop_delay_seconds{instance="a"}', values: "2x120" }
      - { series: 'process_open_fds{job="incus",instance="a"}', values: "900x120" }
      - { series: 'process_max_fds{job="incus",instance="a"}', values: "1000x120" }
      - { series: 'incus_warnings_new{instance="a"}', values: "2x120" }
      - { series: 'incus_database_disk_full{instance="a"}', values: "1x120" }
      - { series: 'incus_database_disk_avail_bytes{instance="a"}', values: "5x120" }
      - { series: 'incus_database_disk_size_bytes{instance="a"}', values: "100x120" }
      - { series: 'incus_clock_seconds{instance="a"}', values: "30+15x120" }
      - { series: 'incus_certificate_expiry_seconds{instance="a",file="server.crt"}', values: "86400x120" }
      - { series: 'incus_memory_OOM_kills_total{name="c",project="p"}', values: "0+1x120" }
      - { series: 'incus_filesystem_avail_bytes{name="c",project="p",mountpoint="/"}', values: "5x120" }
      - { series: 'incus_filesystem_size_bytes{name="c",project="p",mountpoint="/"}', values: "100x120" }
      - { series: 'incus_database_transactions_total{outcome="committed",instance="a"}', values: "0+10x120" }
      - { series: 'incus_database_transactions_total{outcome="overtaken",instance="a"}', values: "0+10x120" }
      - { series: 'incus_raft_sync_duration_seconds_bucket{instance="a",le="0.1"}', values: "0x120" }
      - { series: 'incus_raft_sync_duration_seconds_bucket{instance="a",le="0.5"}', values: "0+10x120" }
      - { series: 'incus_raft_sync_duration_seconds_bucket{instance="a",le="+Inf"}', values: "0+10x120" }
      - { series: 'incus_api_request_duration_seconds_bucket{instance="a",route="/1.0",le="2.5"}', values: "0x120" }
      - { series: 'incus_api_request_duration_seconds_bucket{instance="a",route="/1.0",le="5"}', values: "0+10x120" }
      - { series: 'incus_api_request_duration_seconds_bucket{instance="a",route="/1.0",le="+Inf"}', values: "0+10x120" }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="IncusMemberDown",alertstate="firing"})', eval_time: 25m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusNoLeader",alertstate="firing"})', eval_time: 25m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusMembersUnreachable",alertstate="firing"})', eval_time: 25m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusElectionsRepeated",alertstate="firing"})', eval_time: 25m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusApplyLag",alertstate="firing"})', eval_time: 25m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusLogDiskSlow",alertstate="firing"})', eval_time: 25m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusTransactionsOvertaken",alertstate="firing"})', eval_time: 25m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusApiSlow",alertstate="firing"})', eval_time: 25m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusEventLoopLate",alertstate="firing"})', eval_time: 25m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusDescriptorsScarce",alertstate="firing"})', eval_time: 25m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusWarnings",alertstate="firing"})', eval_time: 25m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusInstanceOutOfMemory",alertstate="firing"})', eval_time: 25m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusInstanceDiskFull",alertstate="firing"})', eval_time: 25m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusDatabaseDiskFull",alertstate="firing"})', eval_time: 25m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusDatabaseDiskNearlyFull",alertstate="firing"})', eval_time: 25m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusClockSkew",alertstate="firing"})', eval_time: 25m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusCertificateExpiry",alertstate="firing"})', eval_time: 25m, exp_samples: [{ value: 1 }] }

  - name: a member that is away for a moment alerts nobody
    interval: 15s
    input_series:
      - { series: 'up{job="incus",instance="a"}', values: "1x10 0x5 1x20" }
      - { series: 'incus_raft_has_leader{instance="a"}', values: "1x10 0x1 1x20" }
    alert_rule_test:
      - { eval_time: 4m, alertname: IncusMemberDown, exp_alerts: [] }
      - { eval_time: 3m, alertname: IncusNoLeader, exp_alerts: [] }

  - name: a member that is busy when it is first scraped alerts nobody
    interval: 15s
    input_series:
      - { series: 'incus_event_loop_delay_seconds{instance="a"}', values: "2x1 0.02x40" }
    promql_expr_test:
      - { expr: 'count_over_time(ALERTS{alertstate="firing"}[10m])', eval_time: 9m, exp_samples: [] }

  - name: a member that is too busy for some scrapes still raises its alert
    interval: 1m
    input_series:
      - { series: 'incus_event_loop_delay_seconds{instance="a"}', values: "2 stale 2 stale 2 stale" }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="IncusEventLoopLate",alertstate="firing"})', eval_time: 5m, exp_samples: [{ value: 1 }] }

  - name: healthy members, pools and schedules raise no alert
    interval: 1m
    input_series:
      - { series: 'incus_cluster_fault_tolerance{job="three",instance="a"}', values: "1x130" }
      - { series: 'incus_raft_members{job="three",instance="a"}', values: "3x130" }
      - { series: 'incus_cluster_fault_tolerance{job="one",instance="a"}', values: "0x130" }
      - { series: 'incus_raft_members{job="one",instance="a"}', values: "1x130" }
      - { series: 'incus_cluster_versions{job="three",instance="a"}', values: "1x130" }
      - { series: 'incus_cluster_upgrade_finalized{job="three",instance="a"}', values: "1x130" }
      - { series: 'incus_cluster_member_status{job="three",instance="a",status="online"}', values: "1x130" }
      - { series: 'incus_cluster_member_status{job="three",instance="a",status="evacuated"}', values: "0x130" }
      - { series: 'incus_raft_follower_lag_entries{job="three",instance="a",follower="b"}', values: "3x130" }
      - { series: 'incus_storage_pool_up{job="three",instance="a",pool="p"}', values: "1x130" }
      - { series: 'incus_storage_pool_used_bytes{job="three",instance="a",pool="p"}', values: "90x130" }
      - { series: 'incus_storage_pool_size_bytes{job="three",instance="a",pool="p"}', values: "100x130" }
      - { series: 'incus_storage_pool_used_inodes{job="three",instance="a",pool="p"}', values: "5x130" }
      - { series: 'incus_storage_pool_size_inodes{job="three",instance="a",pool="p"}', values: "0x130" }
      - { series: 'incus_credentials_expiring{job="three",instance="a",type="token"}', values: "0x130" }
      - { series: 'incus_apply_failures{job="three",instance="a"}', values: "0x130" }
      - { series: 'incus_instances_down{job="three",instance="a"}', values: "0x130" }
      - { series: 'incus_snapshot_schedules_overdue{job="three",instance="a"}', values: "0x130" }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 125m, exp_samples: [] }

  - name: each finding of the health check raises its alert once
    interval: 1m
    input_series:
      - { series: 'incus_cluster_fault_tolerance{job="mixed",instance="a"}', values: "0x130" }
      - { series: 'incus_raft_members{job="mixed",instance="a"}', values: "3x130" }
      - { series: 'incus_cluster_versions{job="mixed",instance="a"}', values: "2x130" }
      - { series: 'incus_cluster_upgrade_finalized{job="mixed",instance="a"}', values: "0x130" }
      - { series: 'incus_cluster_fault_tolerance{job="lost",instance="a"}', values: "-1x130" }
      - { series: 'incus_etcd_usable{job="etcd",instance="a"}', values: "1x130" }
      - { series: 'incus_etcd_usable{job="etcd",instance="b"}', values: "0x130" }
      - { series: 'incus_cluster_versions{job="lost",instance="a"}', values: "1x130" }
      - { series: 'incus_cluster_upgrade_finalized{job="lost",instance="a"}', values: "0x130" }
      - { series: 'incus_cluster_member_status{job="lost",instance="a",status="evacuated"}', values: "1x130" }
      - { series: 'incus_raft_follower_lag_entries{job="lost",instance="a",follower="b"}', values: "5000x130" }
      - { series: 'incus_storage_pool_up{job="lost",instance="a",pool="gone"}', values: "0x130" }
      - { series: 'incus_storage_pool_used_bytes{job="lost",instance="a",pool="p"}', values: "99x130" }
      - { series: 'incus_storage_pool_size_bytes{job="lost",instance="a",pool="p"}', values: "100x130" }
      - { series: 'incus_storage_pool_used_inodes{job="lost",instance="a",pool="p"}', values: "95x130" }
      - { series: 'incus_storage_pool_size_inodes{job="lost",instance="a",pool="p"}', values: "100x130" }
      - { series: 'incus_credentials_expiring{job="lost",instance="a",type="token"}', values: "1x130" }
      - { series: 'incus_credentials_expiring{job="lost",instance="b",type="token"}', values: "1x130" }
      - { series: 'incus_replication_current{job="lost",instance="a",project="default",name="web"}', values: "0x130" }
      - { series: 'incus_apply_failures{job="lost",instance="a"}', values: "1x130" }
      - { series: 'incus_instances_down{job="lost",instance="a"}', values: "2x130" }
      - { series: 'incus_snapshot_schedules_overdue{job="lost",instance="a"}', values: "1x130" }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="IncusNoFaultTolerance",alertstate="firing"})', eval_time: 125m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusQuorumLost",alertstate="firing"})', eval_time: 125m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusEtcdUnusable",alertstate="firing"})', eval_time: 125m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusMixedVersions",alertstate="firing"})', eval_time: 125m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusUpgradeNotFinalized",alertstate="firing"})', eval_time: 125m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusMemberEvacuated",alertstate="firing"})', eval_time: 125m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusFollowerLag",alertstate="firing"})', eval_time: 125m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusPoolDown",alertstate="firing"})', eval_time: 125m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusPoolNearlyFull",alertstate="firing"})', eval_time: 125m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusPoolFull",alertstate="firing"})', eval_time: 125m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusPoolInodesScarce",alertstate="firing"})', eval_time: 125m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusCredentialsExpiring",alertstate="firing"})', eval_time: 125m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusReplicationBehind",alertstate="firing"})', eval_time: 125m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusChangeNotApplied",alertstate="firing"})', eval_time: 125m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusInstancesDown",alertstate="firing"})', eval_time: 125m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusSnapshotsOverdue",alertstate="firing"})', eval_time: 125m, exp_samples: [{ value: 1 }] }

  - name: a blocked failover and vanished backups alert, and an instance that waits for its first backup does not
    interval: 1m
    input_series:
      - { series: 'incus_protection_failover_possible{name="web"}', values: "1x10 0x50" }
      - { series: 'incus_protection_restorable_timestamp_seconds{name="web"}', values: "5x10 0x50" }
      - { series: 'incus_protection_restorable_timestamp_seconds{name="new"}', values: "0x60" }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="IncusFailoverBlocked",alertstate="firing"})', eval_time: 55m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="IncusBackupsGone",alertstate="firing"})', eval_time: 55m, exp_samples: [{ value: 1 }] }

  - name: an unhealthy instance alerts also while it is restarted, and not after it has recovered or stopped
    interval: 1m
    input_series:
      - { series: 'incus_healthcheck_status{name="loops",status="unhealthy"}', values: "1 0 1 0 1 0 1 0 1" }
      - { series: 'incus_healthcheck_status{name="loops",status="healthy"}', values: "0x8" }
      - { series: 'incus_healthcheck_status{name="recovered",status="unhealthy"}', values: "1x6 0 0" }
      - { series: 'incus_healthcheck_status{name="recovered",status="healthy"}', values: "0x6 1 1" }
      - { series: 'incus_healthcheck_status{name="stopped",status="unhealthy"}', values: "1 stale" }
    promql_expr_test:
      - expr: 'count by (name) (ALERTS{alertname="IncusInstanceUnhealthy",alertstate="firing"})'
        eval_time: 7m
        exp_samples: [{ labels: '{name="loops"}', value: 1 }]

  - name: a backup job alerts once while its series changes members, and not if its retry succeeds
    interval: 1m
    input_series:
      - { series: 'incus_backup_job_failed{job="j",instance="a",repository="r",type="container",name="web"}', values: "1x8 stale" }
      - { series: 'incus_backup_job_failed{job="j",instance="b",repository="r",type="container",name="web"}', values: "_x8 1x20" }
      - { series: 'incus_backup_job_failed{job="j",instance="a",repository="r",type="container",name="retried"}', values: "0x5 1x11 0x10" }
      - { series: 'incus_backup_job_overdue{job="j",instance="a",repository="r",type="custom",name="data"}', values: "1x30" }
      - { series: 'incus_backup_job_overdue{job="j",instance="a",repository="r",type="prune"}', values: "0x30" }
      - { series: 'incus_backup_repository_damaged{job="j",instance="a",repository="r"}', values: "1x30" }
      - { series: 'incus_backup_repository_damaged{job="j",instance="a",repository="sound"}', values: "0x30" }
    promql_expr_test:
      - expr: 'count by (alertname, name, repository) (ALERTS{alertstate="firing"})'
        eval_time: 17m
        exp_samples:
          - { labels: '{alertname="IncusBackupFailed",name="web",repository="r"}', value: 1 }
          - { labels: '{alertname="IncusBackupOverdue",name="data",repository="r"}', value: 1 }
          - { labels: '{alertname="IncusBackupRepositoryDamaged",repository="r"}', value: 1 }

  - name: a silent share alerts, and a disk that spins up does not
    interval: 1m
    input_series:
      - { series: 'incus_disk_silent_seconds{instance="a",kind="mount",disk="/nas"}', values: "10+60x5" }
      - { series: 'incus_disk_silent_seconds{instance="a",kind="pool",disk="archive"}', values: "10x5" }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="IncusDiskSilent",alertstate="firing"})', eval_time: 2m, exp_samples: [{ value: 1 }] }

  - name: a rolling upgrade raises no alert
    interval: 1m
    input_series:
      - { series: 'incus_cluster_fault_tolerance{job="three",instance="a"}', values: "1x5 0x5 1x30" }
      - { series: 'incus_raft_members{job="three",instance="a"}', values: "3x42" }
      - { series: 'incus_cluster_versions{job="three",instance="a"}', values: "1x5 2x30 1x5" }
      - { series: 'incus_cluster_upgrade_finalized{job="three",instance="a"}', values: "1x5 0x30 1x5" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 11m, exp_samples: [] }
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 36m, exp_samples: [] }

  - name: a finding alerts once, whichever member serves it, and a short one or an upgrade does not
    interval: 1m
    input_series:
      - {
          series: 'incus_health_findings{job="j",instance="a",check="mesh",severity="critical",location="b",entity="/1.0/networks/n"}',
          values: "1x3 stale",
        }
      - {
          series: 'incus_health_findings{job="j",instance="b",check="mesh",severity="critical",location="b",entity="/1.0/networks/n"}',
          values: "_x5 1x4 stale",
        }
      - { series: 'incus_health_findings{job="j",instance="a",check="member",severity="warning",location="c"}', values: "1x1 stale" }
      - { series: 'incus_health_findings{job="j",instance="a",check="version",severity="warning"}', values: "1x15" }
    alert_rule_test:
      - eval_time: 6m
        alertname: IncusHealthFinding
        exp_alerts:
          - exp_labels: { job: j, check: mesh, severity: critical, location: b, entity: /1.0/networks/n }
            exp_annotations: { summary: "the check mesh has a finding about /1.0/networks/n on b: incus cluster health" }
      - { eval_time: 13m, alertname: IncusHealthFinding, exp_alerts: [] }

  - name: a rolling reboot of nearly three hours alerts nobody
    interval: 1m
    input_series:
      - { series: 'incus_cluster_member_maintenance{job="incus",member="a",phase="evacuating"}', values: "_x10 1x19 stale" }
      - { series: 'incus_cluster_member_maintenance{job="incus",member="a",phase="rebooting"}', values: "_x30 1x7 stale" }
      - { series: 'incus_cluster_member_maintenance{job="incus",member="a",phase="restoring"}', values: "_x38 1x11 stale" }
      - { series: 'up{job="incus",member="a"}', values: "1x30 0x6 1x200" }
      - { series: 'incus_cluster_member_status{job="incus",member="a",status="evacuated"}', values: "0x10 1x38 0x200" }
      - { series: 'incus_health_findings{job="incus",check="member",severity="warning",location="a"}', values: "_x10 1x39 stale" }
      - { series: 'incus_cluster_member_maintenance{job="incus",member="b",phase="evacuating"}', values: "_x50 1x19 stale" }
      - { series: 'incus_cluster_member_maintenance{job="incus",member="b",phase="rebooting"}', values: "_x70 1x7 stale" }
      - { series: 'incus_cluster_member_maintenance{job="incus",member="b",phase="restoring"}', values: "_x78 1x11 stale" }
      - { series: 'up{job="incus",member="b"}', values: "1x70 0x6 1x200" }
      - { series: 'incus_cluster_member_status{job="incus",member="b",status="evacuated"}', values: "0x50 1x38 0x200" }
      - { series: 'incus_health_findings{job="incus",check="member",severity="warning",location="b"}', values: "_x50 1x39 stale" }
      - { series: 'incus_cluster_member_maintenance{job="incus",member="c",phase="evacuating"}', values: "_x90 1x19 stale" }
      - { series: 'incus_cluster_member_maintenance{job="incus",member="c",phase="rebooting"}', values: "_x110 1x7 stale" }
      - { series: 'incus_cluster_member_maintenance{job="incus",member="c",phase="restoring"}', values: "_x118 1x11 stale" }
      - { series: 'up{job="incus",member="c"}', values: "1x110 0x6 1x200" }
      - { series: 'incus_cluster_member_status{job="incus",member="c",status="evacuated"}', values: "0x90 1x38 0x200" }
      - { series: 'incus_health_findings{job="incus",check="member",severity="warning",location="c"}', values: "_x90 1x39 stale" }
      - { series: 'incus_cluster_member_maintenance{job="incus",member="d",phase="evacuating"}', values: "_x130 1x19 stale" }
      - { series: 'incus_cluster_member_maintenance{job="incus",member="d",phase="rebooting"}', values: "_x150 1x7 stale" }
      - { series: 'incus_cluster_member_maintenance{job="incus",member="d",phase="restoring"}', values: "_x158 1x11 stale" }
      - { series: 'up{job="incus",member="d"}', values: "1x150 0x6 1x200" }
      - { series: 'incus_cluster_member_status{job="incus",member="d",status="evacuated"}', values: "0x130 1x38 0x200" }
      - { series: 'incus_health_findings{job="incus",check="member",severity="warning",location="d"}', values: "_x130 1x39 stale" }
      - { series: 'incus_health_findings{job="incus",check="quorum",severity="warning"}', values: "_x30 1x135 stale" }
      - { series: 'incus_raft_members{job="incus",instance="e"}', values: "5x200" }
      - { series: 'incus_raft_reachable_members{job="incus",instance="e"}', values: "5x30 4x6 5x32 4x6 5x32 4x6 5x32 4x6 5x50" }
      - { series: 'incus_raft_role{job="incus",instance="e",role="leader"}', values: "1x200" }
      - { series: 'incus_raft_elections_total{job="incus",instance="e"}', values: "0x30 0+1x130 130x50" }
      - { series: 'incus_cluster_fault_tolerance{job="incus",instance="e"}', values: "1x30 0x135 1x50" }
      - { series: 'incus_replication_current{job="incus",name="web"}', values: "1x30 0x140 1x50" }
      - { series: 'incus_protection_failover_possible{job="incus",name="web"}', values: "1x30 0x140 1x50" }
    promql_expr_test:
      - { expr: 'count_over_time(ALERTS{alertstate="firing"}[200m])', eval_time: 195m, exp_samples: [] }

  - name: a reboot hides neither a different member nor one that does not return
    interval: 1m
    input_series:
      - { series: 'incus_cluster_member_maintenance{job="incus",member="a",phase="rebooting"}', values: "_x5 1x60" }
      - { series: 'up{job="incus",member="a"}', values: "1x5 0x60" }
      - { series: 'up{job="incus",member="b"}', values: "1x5 0x60" }
      - { series: 'incus_health_findings{job="incus",check="member",severity="warning",location="b"}', values: "_x5 1x60" }
      - { series: 'incus_raft_members{job="incus",instance="c"}', values: "5x65" }
      - { series: 'incus_raft_reachable_members{job="incus",instance="c"}', values: "5x5 3x60" }
      - { series: 'incus_raft_role{job="incus",instance="c",role="leader"}', values: "1x65" }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing"})', eval_time: 20m, exp_samples: [{ value: 3 }] }
      - { expr: 'count(ALERTS{alertname="IncusMemberDown",alertstate="firing"})', eval_time: 40m, exp_samples: [{ value: 2 }] }

  - name: an upgrade alerts nobody while it makes progress
    interval: 1m
    input_series:
      - { series: 'incus_cluster_versions{job="incus",instance="a"}', values: "2x400" }
      - { series: 'process_start_time_seconds{job="incus",instance="a"}', values: "0x10 600x90 6000x90 12000x200" }
      - { series: 'incus_raft_elections_total{job="incus",instance="a"}', values: "0x11 7x400" }
    promql_expr_test:
      - { expr: 'count_over_time(ALERTS{alertstate="firing"}[300m])', eval_time: 300m, exp_samples: [] }
      - { expr: 'count(ALERTS{alertname="IncusMixedVersions",alertstate="firing"})', eval_time: 330m, exp_samples: [{ value: 1 }] }
