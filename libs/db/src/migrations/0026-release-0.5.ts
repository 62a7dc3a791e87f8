import { keptDefaults } from './kept-defaults.js';
import type { Migration } from './migrate.js';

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
  sqlWhenFrom: keptDefaults(26),
};
