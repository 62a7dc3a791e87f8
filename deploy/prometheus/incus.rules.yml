groups:
  - name: incus-cluster
    rules:
      # A member that reboots on purpose raises no alert, until one step has taken 30 minutes.
      - record: job_member:incus_maintenance:max
        expr: |
          max by (job, member) (
            max by (job, member, phase) (incus_cluster_member_maintenance)
              unless max by (job, member, phase) (incus_cluster_member_maintenance offset 30m))
      # Votes and replicas need a moment after the last step.
      - record: job:incus_maintenance:max
        expr: max by (job) (max_over_time(job_member:incus_maintenance:max[5m]))
      - alert: IncusMemberDown
        expr: up{job="incus"} == 0 unless on (job, member) job_member:incus_maintenance:max
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
      - alert: IncusHealthFinding
        # The severity is that of the finding. The range bridges the gap when a different member takes over the series.
        # A rolling upgrade is no fault: IncusMixedVersions and IncusUpgradeNotFinalized give it more time.
        # During a reboot, the same holds for the member's absence and for the lack of its vote and its replicas.
        expr: |
          max by (job, check, severity, location, entity) (max_over_time(incus_health_findings{check!="version"}[2m])) > 0
            unless (
              max by (job, check, severity, location, entity) (max_over_time(incus_health_findings{check="member"}[2m]))
                and on (job, location) label_replace(job_member:incus_maintenance:max, "location", "$1", "member", "(.*)"))
            unless (
              max by (job, check, severity, location, entity) (
                max_over_time(incus_health_findings{check=~"quorum|replication|failover",severity!="critical"}[2m]))
                and on (job) job:incus_maintenance:max)
        for: 5m
        annotations:
          summary: "the check {{ $labels.check }} has a finding{{ with $labels.entity }} about {{ . }}{{ end }}{{ with $labels.location }} on {{ . }}{{ end }}: incus cluster health"
      - alert: IncusNoLeader
        expr: incus_raft_has_leader == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} knows no leader: nothing can be changed there"
      - alert: IncusMembersUnreachable
        expr: |
          (incus_raft_members - incus_raft_reachable_members > 0 and on (instance) incus_raft_role{role="leader"} == 1)
            unless incus_raft_members - incus_raft_reachable_members <= on (job) group_left count by (job) (job_member:incus_maintenance:max)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the leader does not hear {{ $value }} of the members"
      - alert: IncusElectionsRepeated
        # Every member counts the same elections. Each leader that reboots or is upgraded causes one.
        expr: |
          max by (job) (increase(incus_raft_elections_total[15m])) > 5
            unless on (job) max_over_time(job:incus_maintenance:max[15m])
            unless on (job) (max_over_time(incus_cluster_versions[15m]) > 1 and changes(process_start_time_seconds[20m]) > 0)
        labels: { severity: warning }
        annotations:
          summary: "leaders change again and again: look at disks and network"
      - alert: IncusApplyLag
        expr: incus_raft_apply_lag_entries > 1000
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "the database of {{ $labels.instance }} is {{ $value }} entries behind"
      - alert: IncusLogDiskSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(incus_raft_sync_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "the disk under the log of {{ $labels.instance }} takes {{ $value | humanizeDuration }} for a write"
      - alert: IncusTransactionsOvertaken
        expr: |
          sum by (instance) (rate(incus_database_transactions_total{outcome="overtaken"}[5m]))
            / sum by (instance) (rate(incus_database_transactions_total[5m])) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "a quarter of the changes on {{ $labels.instance }} have to be tried again"

      - alert: IncusDatabaseDiskFull
        expr: incus_database_disk_full == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "the disk that holds the database of {{ $labels.instance }} is full: free some space on it"

  - name: incus-daemon
    rules:
      - alert: IncusDatabaseDiskNearlyFull
        expr: incus_database_disk_avail_bytes / incus_database_disk_size_bytes < 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "the disk that holds the database of {{ $labels.instance }} has {{ $value | humanizePercentage }} left"
      - alert: IncusClockSkew
        expr: abs(incus_clock_seconds - timestamp(incus_clock_seconds)) > 5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the clocks of {{ $labels.instance }} and Prometheus differ by {{ $value | humanizeDuration }}"
      - alert: IncusCertificateExpiry
        expr: incus_certificate_expiry_seconds - time() < 14 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.file }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
      - alert: IncusApiSlow
        # Waiting for an operation and listening to events is meant to take long.
        expr: |
          histogram_quantile(0.99, sum by (instance, le) (
            rate(incus_api_request_duration_seconds_bucket{route!~".*/(wait|websocket|events|export)"}[5m]))) > 2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "one in a hundred requests to {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
      - alert: IncusEventLoopLate
        # The range bridges scrapes that time out. The first sample of a member, which may be starting, does not suffice.
        expr: min_over_time(incus_event_loop_delay_seconds[2m]) > 1
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is too busy to answer"
      - alert: IncusDescriptorsScarce
        expr: process_open_fds{job="incus"} / process_max_fds{job="incus"} > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} will soon have no file descriptors left"
      - alert: IncusWarnings
        # Those that were acknowledged or are over are silent.
        expr: incus_warnings_new > 0
        for: 10m
        labels: { severity: info }
        annotations:
          summary: "{{ $value }} warnings about {{ $labels.instance }}: incus warning list"

  # The facts of "incus cluster health". Rules that aggregate by job assume one job for each cluster.
  - name: incus-health
    rules:
      - alert: IncusNoFaultTolerance
        expr: |
          max by (job) (incus_cluster_fault_tolerance) == 0 and on (job) max by (job) (incus_raft_members) > 1
            unless on (job) job:incus_maintenance:max
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "the failure of one more voter stops the cluster: incus cluster health"
      - alert: IncusQuorumLost
        expr: max by (job) (incus_cluster_fault_tolerance) < 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "too many voters are offline or have a full disk: incus cluster health"
      - alert: IncusEtcdUnusable
        expr: incus_etcd_usable == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "etcd takes no changes from {{ $labels.instance }}: incus cluster health"
      - alert: IncusMixedVersions
        # Each member that is upgraded starts the time again.
        expr: max by (job) (incus_cluster_versions) > 1 unless on (job) changes(process_start_time_seconds[5m]) > 0
        for: 2h
        labels: { severity: warning }
        annotations:
          summary: "members run different versions: incus cluster upgrade"
      - alert: IncusUpgradeNotFinalized
        expr: min by (job) (incus_cluster_upgrade_finalized) == 0 and on (job) max by (job) (incus_cluster_versions) == 1
        for: 2h
        labels: { severity: info }
        annotations:
          summary: "the upgrade is not finalized: incus cluster upgrade --finalize"
      - alert: IncusMemberEvacuated
        expr: max by (job, member) (incus_cluster_member_status{status=~"evacuat.*|restoring"}) == 1
        for: 2h
        labels: { severity: info }
        annotations:
          summary: "member {{ $labels.member }} is still evacuated: incus cluster health"
      - alert: IncusFollowerLag
        expr: incus_raft_follower_lag_entries > 1000
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "the log of {{ $labels.follower }} is {{ $value }} entries behind"
      - alert: IncusPoolDown
        expr: incus_storage_pool_up == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "pool {{ $labels.pool }} on {{ $labels.instance }} is unavailable or hangs"
      - alert: IncusDiskSilent
        expr: incus_disk_silent_seconds >= 30
        labels: { severity: critical }
        annotations:
          summary: "a disk of {{ $labels.instance }} does not answer: {{ $labels.kind }} {{ $labels.disk }}"
      - alert: IncusPoolNearlyFull
        expr: incus_storage_pool_used_bytes / incus_storage_pool_size_bytes > 0.9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "pool {{ $labels.pool }} on {{ $labels.instance }} is {{ $value | humanizePercentage }} full"
      - alert: IncusPoolFull
        expr: incus_storage_pool_used_bytes / incus_storage_pool_size_bytes > 0.98
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "pool {{ $labels.pool }} on {{ $labels.instance }} is full"
      - alert: IncusPoolInodesScarce
        expr: incus_storage_pool_used_inodes / (incus_storage_pool_size_inodes > 0) > 0.9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "pool {{ $labels.pool }} on {{ $labels.instance }} has few inodes left"
      - alert: IncusCredentialsExpiring
        expr: max by (job, type) (incus_credentials_expiring) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} credentials of type {{ $labels.type }} expire soon or have expired: incus cluster health"
      - alert: IncusChangeNotApplied
        expr: incus_apply_failures > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} could not apply {{ $value }} objects: incus cluster health"
      - alert: IncusInstancesDown
        expr: incus_instances_down > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} instances on {{ $labels.instance }} should run and do not: incus cluster health"
      - alert: IncusInstanceUnhealthy
        # An instance with healthcheck.restart alternates between starting and unhealthy.
        expr: max_over_time(incus_healthcheck_status{status="unhealthy"}[5m]) == 1 unless ignoring (status) incus_healthcheck_status{status="healthy"} == 1
        for: 6m
        labels: { severity: warning }
        annotations:
          summary: "Instance {{ $labels.name }} in project {{ $labels.project }} fails its health check: incus info"
      - alert: IncusSnapshotsOverdue
        expr: incus_snapshot_schedules_overdue > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} scheduled snapshots are missing on {{ $labels.instance }}: incus cluster health"

  - name: incus-backups
    rules:
      # A failed job is repeated after 10 minutes. A different member takes over the series of an unreachable one.
      - alert: IncusBackupFailed
        expr: max by (job, repository, type, project, pool, name, location) (incus_backup_job_failed) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "backup job failed: {{ $labels.type }} {{ $labels.name }} in repository {{ $labels.repository }}: incus cluster health"
      - alert: IncusBackupOverdue
        expr: max by (job, repository, type, project, pool, name, location) (incus_backup_job_overdue) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "backup job overdue: {{ $labels.type }} {{ $labels.name }} in repository {{ $labels.repository }}: incus cluster health"
      - alert: IncusBackupRepositoryDamaged
        expr: max by (job, repository) (incus_backup_repository_damaged) == 1
        labels: { severity: critical }
        annotations:
          summary: "backup repository {{ $labels.repository }} is damaged: incus backup verify {{ $labels.repository }} --repair"

  - name: incus-instances
    rules:
      - alert: IncusReplicationBehind
        expr: incus_replication_current == 0 unless on (job) job:incus_maintenance:max
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A copy of {{ $labels.project }}/{{ $labels.name }} is missing or overdue: incus replication list"
      - alert: IncusFailoverBlocked
        expr: incus_protection_failover_possible == 0 unless on (job) job:incus_maintenance:max
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.project }}/{{ $labels.name }} could not fail over: incus protection list"
      - alert: IncusBackupsGone
        expr: incus_protection_restorable_timestamp_seconds == 0 and max_over_time(incus_protection_restorable_timestamp_seconds[7d]) > 0
        for: 30m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.project }}/{{ $labels.name }} can no longer be restored from {{ $labels.repository }}: incus protection list"
      - alert: IncusInstanceOutOfMemory
        expr: increase(incus_memory_OOM_kills_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.name }} ({{ $labels.project }}) ran out of memory"
      - alert: IncusInstanceDiskFull
        expr: incus_filesystem_avail_bytes / incus_filesystem_size_bytes < 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.mountpoint }} of {{ $labels.name }} ({{ $labels.project }}) is nearly full"
