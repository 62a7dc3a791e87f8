/** Extensions that Incus does not have, oldest first. */
export const OWN: readonly string[] = [
  // `revision` in lifecycle events of database changes, and `since` at /1.0/events to replay missed ones. Events without a database
  // change (exec, console, files, downloads) have no revision and are not replayed.
  'event_lifecycle_revision',
  // /1.0/metrics/targets: the members of a cluster, for Prometheus' HTTP service discovery.
  'metrics_targets',
  // `/1.0/x-plans`: where an instance would be placed, and what an evacuation would do, with reasons.
  'x_plans',
  // `x-plan` below an instance or a custom volume: what a deletion, move, restore or rebuild would do.
  'x_change_plans',
  // The keys `placement.*`, and `/1.0/x-plans/placements` for several instances.
  'x_placement_rules',
  // `x_member_config` of new storage pools and networks: what single members get, in the same request.
  'x_member_config',
  // `Cache-Control: max-stale` with a GET: without a majority it is answered from what the member has, with its `Age`.
  'x_stale_reads',
  // A server that joins a cluster (`PUT /1.0/cluster`) keeps its instances, volumes, images and storage pools.
  'x_join_with_instances',
  // `x_etcd` in `PUT /1.0/cluster`: a new cluster keeps its log in etcd.
  'x_etcd_log',
  // `/1.0/x-auth`: groups of people and programs, and their roles.
  'x_auth',
  // `/1.0/x-auth/tokens`: tokens of programs.
  'x_auth_tokens',
  // `/1.0/x-auth`: logins of browsers by link or passkey, members `user/NAME` of groups, and `self/entitlements`.
  'x_auth_logins',
  // `/1.0/x-plans/apply`: what makes objects as files describe them.
  'x_apply',
  // `/1.0/x-audit`: who changed what.
  'x_audit',
  // `/1.0/x-doctor`: what the host can do and what it lacks.
  'x_doctor',
  // `/1.0/x-operations`: operations that have ended.
  'x_operation_history',
  // `/1.0/x-instances` and `/1.0/x-instance-glances`: short forms of instances, for long tables.
  'x_instance_summaries',
  // `/1.0/x-usage`: CPU, memory, disk and network of instances and servers, for up to a year.
  'x_usage_history',
  // `/1.0/x-health`: what is wrong with the cluster or server, and how to fix it.
  'x_health',
  // `/1.0/x-verify`: where the members differ from the database.
  'x_verify',
  // The keys `healthcheck.*`, `x_health` in the state of an instance, and the events `instance-healthy` and `instance-unhealthy`.
  'x_health_checks',
  // `x_update` of a rebuild, and `/1.0/x-image-updates`.
  'x_instance_updates',
  // `/1.0/x-support-bundle`: logs and state of all members, without secrets.
  'x_support_bundle',
  // `/1.0/x-upgrade`: rolling upgrades; `x_release` of the server and of cluster members.
  'x_upgrade',
  // `/1.0/x-protection`: a dry run of failover and recovery for each instance, volume and bucket.
  'x_protection',
  // `POST /1.0/x-protection` and its `x-plan`; `replication.interval` from 2s.
  'x_protection_setup',
  // `/1.0/x-reboot`: rolling reboots.
  'x_cluster_reboot',
  // The member role `witness`, chosen by `member_config` of a join.
  'x_witness',
  // The console type `x-vnc`: the screen of a VM by VNC, for browsers.
  'x_console_vnc',
  // `/1.0/x-image-catalog`: the images of a simplestreams server, for browsers.
  'x_image_catalog',
  // `/1.0/x-backup-repositories`, `/1.0/x-backup-jobs`: backups in restic repositories.
  'x_backup_repositories',
  // `/1.0/x-replication`, and the keys `replication.*`.
  'x_replication',
  // `x_refresh_config` in the source of an instance: a refresh replaces files and configuration in one operation. Also `x_generation`.
  'x_refresh_config',
  // The move of a custom volume to a different member keeps its identity, and may also change its pool, project and name.
  'x_volume_moves',
  // `config` and `devices` in the restore of a backup.
  'x_backup_restore_overrides',
  // `x-force` in the query of an instance's deletion: it kills a running instance first.
  'x_force_delete',
  // `/1.0/x-clock/accept`: a member trusts its system time again after a jump.
  'x_clock',
  // `/1.0/x-notification-targets`: health findings and failovers by e-mail, ntfy and webhooks.
  'x_notifications',
  // Backups hold the volumes of their instance and follow renames; drills, protected backups, restores in place, `expired` and `unlock`.
  'x_backup_sets',
  // The type `bucket` of backups in repositories, and the keys `backups.*` of buckets.
  'x_backup_buckets',
  // `…/backups/ID/directory` lists a directory of a backup in a repository.
  'x_backup_directories',
  // The network type `mesh`.
  'x_mesh_networks',
  // `/1.0/x-apply` carries out a plan; `/1.0/x-stacks`; the keys and options that Compose files need.
  'x_stacks',
  // `X-Incus-write: x-replace`: an interrupted upload of a file leaves the old one.
  'x_file_replace',
  // `/1.0/x-host`: disks with SMART, interfaces, the daemon's log, and the reboot of a single server.
  'x_host',
  // `/1.0/metadata/x-drivers`, and `x-capabilities` below a pool.
  'x_drivers',
  // `/1.0/x-health/meshes` and `/1.0/x-floating-addresses`.
  'x_mesh_state',
  // `POST /1.0/instances` takes guests of Proxmox, VMware and VirtualBox; `/1.0/x-plans/import`; `io.bus` of `sata` and `e1000e`.
  'x_guest_import',
  // The key `network.manage_firewalls`, and `check` of `/1.0/x-doctor`.
  'x_manage_firewalls',
  // `/1.0/cluster/x-shutdown`, `x-mark-off` of members, and the key `cluster.cold_start_wait`.
  'x_cluster_shutdown',
  // `source` and `revision` of `/1.0/x-apply`, the revisions of stacks, and the keys `apply.*`.
  'x_stack_sources',
  // `recreate`, `no_rollback` and `wait_timeout` of `/1.0/x-apply`, and `x_wait_timeout` of a rebuild.
  'x_apply_updates',
  // `source.backup` of disks, and `data` of `/1.0/x-stack-layouts`.
  'x_stack_data',
  // `restart` of a restore in place.
  'x_stack_backups',
  'x_backup_restore_restart',
  // `POST …/backups/ID/files` of a repository.
  'x_backup_file_restore',
  // `/1.0/x-routes`, `/1.0/x-route-certificates`, `/1.0/x-route-ca`, and the keys `ingress.*`.
  'x_routes',
  // `x-forks` below an instance.
  'x_forks',
  // `x-commands` below a container.
  'x_detached_commands',
  // `x-egress` of instances, and the keys `egress.*`.
  'x_egress',
  // `POST /1.0/images` takes the archives of `docker save`, and OCI archives.
  'x_oci_archives',
  // The keys `lifetime.*`, `x-lifetime` below an instance, and the event `instance-expired`.
  'x_lifetimes',
  // `x_run` of a new instance, `x-ready` below an instance, and the key `run.ready`.
  'x_runs',
  // `restart`, `pull` and `services` of `/1.0/x-stacks/NAME`, `x_application` of an exec, and `times` of `x-output`.
  'x_stack_commands',
  // `x-count-snapshots` of `/1.0/instances`.
  'x_snapshot_counts',
  // `x-once` of `/1.0/metrics`.
  'x_metrics_once',
  // `/1.0/x-tasks`.
  'x_tasks',
  // `x-successor` in the removal of a cluster member.
  'x_member_successors',
  // `config` and `PATCH` of a stack, and `stack` of `/1.0/x-protection`.
  'x_stack_policy',
  // `/1.0/x-shares`, and `recovery-codes` and `client-tokens` below `/1.0/x-auth`.
  'x_project_sharing',
  // `x_policy` in the restore of a snapshot, and `rewind_policy` in a restore in place and the rollback of a stack.
  'x_policy_rewind',
  // The keys `ingress.routes.NAME.OPTION`, routes of the server, the check `request`, and `/1.0/x-route-log`.
  'x_route_options',
  // `/1.0/x-route-locks`, `locked_by` of a route, `becomes_public` in a plan, `password=none`, `backend_ca` and `backend_name`.
  'x_route_locks',
  // `from_file` and the action `limit-ports` of `/1.0/x-protection`.
  'x_file_ports',
  // An API token may end with the fingerprint of the server's certificate.
  'x_pinned_tokens',
  // `caches` of `x_run`, and `report` in the metadata of a run that has ended.
  'x_run_jobs',
  // `/1.0/x-instance-ends/NAME`, and `x_last_end` in the state of an instance.
  'x_instance_ends',
];
