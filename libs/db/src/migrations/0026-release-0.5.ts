import type { Migration } from './migrate.js';

// Release 0.5.0 stored the defaults that an upgraded server had. Members that replay the log must write the same rows, in this order.
const FROM_25 = `
INSERT INTO config (key, value) SELECT 'apply.rewind_all', 'true' WHERE 'apply.rewind_all' NOT IN (SELECT key FROM config);
INSERT INTO config (key, value) SELECT 'apply.separate_services', 'true' WHERE 'apply.separate_services' NOT IN (SELECT key FROM config);
INSERT INTO config (key, value) SELECT 'apply.share_routes', 'true' WHERE 'apply.share_routes' NOT IN (SELECT key FROM config);
INSERT INTO config (key, value) SELECT 'audit.max_records', '0' WHERE 'audit.max_records' NOT IN (SELECT key FROM config);
INSERT INTO config (key, value) SELECT 'instances.disk.any_options', 'true' WHERE 'instances.disk.any_options' NOT IN (SELECT key FROM config);
INSERT INTO config (key, value) SELECT 'cluster.healing_stalled_pools', 'false' WHERE 'cluster.healing_stalled_pools' NOT IN (SELECT key FROM config);
INSERT INTO config (key, value) SELECT 'health.basic_status', 'true' WHERE 'health.basic_status' NOT IN (SELECT key FROM config);
INSERT INTO config (key, value) SELECT 'ingress.private_visitors', 'false' WHERE 'ingress.private_visitors' NOT IN (SELECT key FROM config);
INSERT INTO config (key, value) SELECT 'instances.disk.later_mounts', 'true' WHERE 'instances.disk.later_mounts' NOT IN (SELECT key FROM config);
`;
const FROM_24 = `
INSERT INTO config (key, value) SELECT 'apply.down_deletes_files', 'true' WHERE 'apply.down_deletes_files' NOT IN (SELECT key FROM config);
INSERT INTO config (key, value) SELECT 'apply.keep_init', 'true' WHERE 'apply.keep_init' NOT IN (SELECT key FROM config);
INSERT INTO config (key, value) SELECT 'apply.keep_roots', 'true' WHERE 'apply.keep_roots' NOT IN (SELECT key FROM config);
INSERT INTO config (key, value) SELECT 'cluster.cold_start_wait', '0' WHERE 'cluster.cold_start_wait' NOT IN (SELECT key FROM config);
INSERT INTO config (key, value) SELECT 'instances.import.force', 'true' WHERE 'instances.import.force' NOT IN (SELECT key FROM config);
INSERT INTO config (key, value) SELECT 'instances.keep_host_paths', 'true' WHERE 'instances.keep_host_paths' NOT IN (SELECT key FROM config);
INSERT INTO config (key, value) SELECT 'notifications.always_resolved', 'true' WHERE 'notifications.always_resolved' NOT IN (SELECT key FROM config);
${FROM_25}`;
const FROM_OLDER = `
INSERT INTO config (key, value) SELECT 'apply.exact', 'true' WHERE 'apply.exact' NOT IN (SELECT key FROM config);
INSERT INTO config (key, value) SELECT 'apply.plain_names', 'true' WHERE 'apply.plain_names' NOT IN (SELECT key FROM config);
${FROM_24}`;

/** Once it is applied, every member runs release 0.5.0. The indexes keep work on one object from reading the rows of all. */
export const migration: Migration = {
  version: 26,
  sql: `
CREATE INDEX instances_config_key_idx ON instances_config (key);
CREATE INDEX instances_devices_config_key_idx ON instances_devices_config (key, value);
CREATE INDEX instances_snapshots_expiry_idx ON instances_snapshots (julianday(expiry_date));
CREATE INDEX storage_volumes_name_idx ON storage_volumes (project_id, name, type, storage_pool_id, node_id);
CREATE INDEX storage_volumes_order_idx ON storage_volumes (storage_pool_id, type, name, project_id, node_id);
CREATE INDEX storage_volumes_project_type_idx ON storage_volumes (project_id, type);
CREATE INDEX storage_volumes_node_id_idx ON storage_volumes (node_id, type);
CREATE INDEX storage_volumes_config_key_idx ON storage_volumes_config (key);
CREATE INDEX storage_volumes_snapshots_expiry_idx ON storage_volumes_snapshots (julianday(expiry_date));
CREATE INDEX backup_jobs_runner_id_idx ON backup_jobs (runner_id) WHERE runner_id IS NOT NULL;
CREATE INDEX replicas_changing_idx ON replicas (node_id) WHERE state <> 'copy';
CREATE INDEX renamed_services_instance_id_idx ON renamed_services (instance_id);
CREATE INDEX instances_config_label_idx ON instances_config (key, value) WHERE key = 'placement.label';
CREATE INDEX instances_devices_config_port_idx ON instances_devices_config
  (key, iif(value GLOB '*[,-]*', 0, CAST(substr(value, length(rtrim(value, '0123456789')) + 1) AS INTEGER))) WHERE key = 'listen';
CREATE INDEX instances_config_route_idx ON instances_config (key, iif(value GLOB '*[^a-z0-9.*:/-]*', '', value)) WHERE key = 'ingress.routes';
CREATE INDEX instances_config_mark_idx ON instances_config (key, value) WHERE key = 'user.apply.set';
CREATE INDEX storage_volumes_config_mark_idx ON storage_volumes_config (key, value) WHERE key = 'user.apply.set';
CREATE TABLE applied_sets_config (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, set_id INTEGER NOT NULL, key TEXT NOT NULL,
  value TEXT NOT NULL, is_adopted INTEGER NOT NULL, UNIQUE (set_id, key), FOREIGN KEY (set_id) REFERENCES applied_sets (id) ON DELETE CASCADE);
CREATE INDEX applied_sets_config_key_idx ON applied_sets_config (key);
INSERT INTO applied_sets_config (set_id, key, value, is_adopted)
  SELECT id, 'volatile.upgraded', 'true', 1 FROM applied_sets WHERE name GLOB 'compose.*' ORDER BY id;
CREATE TABLE stack_series (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, set_id INTEGER NOT NULL, service TEXT NOT NULL,
  series TEXT NOT NULL, seed INTEGER NOT NULL, retention TEXT NOT NULL, jobs TEXT NOT NULL, UNIQUE (series),
  FOREIGN KEY (set_id) REFERENCES applied_sets (id) ON DELETE CASCADE);
CREATE INDEX stack_series_set_id_idx ON stack_series (set_id);
CREATE INDEX warnings_type_code_idx ON warnings (type_code, entity_id);
CREATE TABLE nodes_metrics_addresses (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, node_id INTEGER NOT NULL, address TEXT NOT NULL,
  UNIQUE (node_id), FOREIGN KEY (node_id) REFERENCES nodes (id) ON DELETE CASCADE);
CREATE TABLE nodes_survivors (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, node_id INTEGER NOT NULL, member TEXT NOT NULL,
  raft_address TEXT NOT NULL, fingerprint TEXT NOT NULL, certificate TEXT NOT NULL, recovered_by TEXT NOT NULL, last_index INTEGER NOT NULL,
  last_term INTEGER NOT NULL, commit_index INTEGER NOT NULL, UNIQUE (node_id), FOREIGN KEY (node_id) REFERENCES nodes (id) ON DELETE CASCADE);
CREATE TABLE replicas_keys (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, replica_id INTEGER NOT NULL, config TEXT NOT NULL,
  UNIQUE (replica_id), FOREIGN KEY (replica_id) REFERENCES replicas (id) ON DELETE CASCADE);
CREATE TABLE instances_ends (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, instance_id INTEGER NOT NULL, ends TEXT NOT NULL,
  output TEXT NOT NULL, UNIQUE (instance_id), FOREIGN KEY (instance_id) REFERENCES instances (id) ON DELETE CASCADE);
CREATE TABLE instances_deletions (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, project_id INTEGER NOT NULL, name TEXT NOT NULL,
  ends TEXT NOT NULL, output TEXT NOT NULL, UNIQUE (project_id, name), FOREIGN KEY (project_id) REFERENCES projects (id) ON DELETE CASCADE);
CREATE TABLE auth_colleagues (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, name TEXT NOT NULL, UNIQUE (name));
CREATE TABLE auth_recovery_codes (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, colleague_id INTEGER NOT NULL, code_hash TEXT NOT NULL,
  UNIQUE (code_hash), FOREIGN KEY (colleague_id) REFERENCES auth_colleagues (id) ON DELETE CASCADE);
CREATE TABLE auth_colleagues_clients (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, colleague_id INTEGER NOT NULL, certificate_id INTEGER,
  token_id INTEGER, FOREIGN KEY (colleague_id) REFERENCES auth_colleagues (id) ON DELETE CASCADE,
  FOREIGN KEY (certificate_id) REFERENCES certificates (id) ON DELETE CASCADE,
  FOREIGN KEY (token_id) REFERENCES certificates_tokens (id) ON DELETE CASCADE);
CREATE TABLE state_keys (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, secret TEXT NOT NULL);
ALTER TABLE instances_failovers ADD COLUMN earlier_image TEXT;
`,
  // A new database begins at 0.
  sqlWhenFrom: { ...Object.fromEntries(Array.from({ length: 23 }, (_, index) => [index + 1, FROM_OLDER])), 24: FROM_24, 25: FROM_25 },
};
