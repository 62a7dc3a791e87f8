import type { Migration } from './migrate.js';

/** Once it is applied, every member runs release 0.3.0. The indexes find the users of a custom volume: `admission/disk-volumes.ts`. */
export const migration: Migration = {
  version: 24,
  sql: `
  CREATE TABLE nodes_shutdowns (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, node_id INTEGER NOT NULL, final_marks TEXT NOT NULL,
    UNIQUE (node_id), FOREIGN KEY (node_id) REFERENCES nodes (id) ON DELETE CASCADE);
  CREATE TABLE nodes_reboots (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, node_id INTEGER NOT NULL, position INTEGER NOT NULL,
    state TEXT NOT NULL, host_boot TEXT NOT NULL, message TEXT NOT NULL,
    UNIQUE (node_id), FOREIGN KEY (node_id) REFERENCES nodes (id) ON DELETE CASCADE);
  CREATE TABLE lease_exemptions (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, node_id INTEGER NOT NULL, instance_id INTEGER NOT NULL,
    UNIQUE (instance_id, node_id), FOREIGN KEY (node_id) REFERENCES nodes (id) ON DELETE CASCADE,
    FOREIGN KEY (instance_id) REFERENCES instances (id) ON DELETE CASCADE);
  CREATE TABLE backup_series (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, instance_id INTEGER, storage_volume_id INTEGER,
    storage_bucket_id INTEGER REFERENCES storage_buckets (id) ON DELETE CASCADE,
    name TEXT NOT NULL, restored_from TEXT NOT NULL, omission TEXT NOT NULL, UNIQUE (name),
    FOREIGN KEY (instance_id) REFERENCES instances (id) ON DELETE CASCADE,
    FOREIGN KEY (storage_volume_id) REFERENCES storage_volumes (id) ON DELETE CASCADE);
  CREATE INDEX backup_series_instance_id_idx ON backup_series (instance_id);
  CREATE INDEX backup_series_storage_volume_id_idx ON backup_series (storage_volume_id);
  CREATE INDEX backup_series_storage_bucket_id_idx ON backup_series (storage_bucket_id);
  ALTER TABLE backup_jobs ADD COLUMN storage_bucket_id INTEGER REFERENCES storage_buckets (id) ON DELETE CASCADE;
  CREATE INDEX backup_jobs_storage_bucket_id_idx ON backup_jobs (storage_bucket_id);
  ALTER TABLE networks_address_sets ADD COLUMN spellings TEXT;
  ALTER TABLE instances_backups ADD COLUMN size INTEGER;
  ALTER TABLE storage_volumes_backups ADD COLUMN size INTEGER;
  ALTER TABLE storage_buckets_backups ADD COLUMN size INTEGER;
  CREATE TABLE backup_records (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, repository_id INTEGER NOT NULL, backup TEXT NOT NULL,
    subject TEXT NOT NULL, created_at DATETIME NOT NULL, series TEXT NOT NULL, final_keep TEXT,
    FOREIGN KEY (repository_id) REFERENCES backup_repositories (id) ON DELETE CASCADE);
  CREATE INDEX backup_records_series_idx ON backup_records (series);
  CREATE INDEX backup_records_repository_id_idx ON backup_records (repository_id, backup);
  CREATE INDEX instances_devices_config_source_idx ON instances_devices_config (value) WHERE key = 'source';
  CREATE INDEX profiles_devices_config_source_idx ON profiles_devices_config (value) WHERE key = 'source';
  CREATE INDEX instances_snapshots_devices_config_source_idx ON instances_snapshots_devices_config (value) WHERE key = 'source';
  CREATE TABLE projects_upgrade_names (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, project_id INTEGER NOT NULL, name TEXT NOT NULL,
    UNIQUE (project_id), FOREIGN KEY (project_id) REFERENCES projects (id) ON DELETE CASCADE);
  INSERT INTO projects_upgrade_names (project_id, name) SELECT id, name FROM projects WHERE name <> 'default' ORDER BY id;
  CREATE TABLE auth_former_users (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, name TEXT NOT NULL, departures INTEGER NOT NULL,
    UNIQUE (name));
  CREATE TABLE images_charges (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, image_id INTEGER NOT NULL, project_id INTEGER NOT NULL,
    UNIQUE (image_id), FOREIGN KEY (image_id) REFERENCES images (id) ON DELETE CASCADE,
    FOREIGN KEY (project_id) REFERENCES projects (id) ON DELETE CASCADE);
  CREATE INDEX images_charges_project_id_idx ON images_charges (project_id);
  CREATE TABLE notification_targets (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, name TEXT NOT NULL, type TEXT NOT NULL,
    description TEXT NOT NULL, config TEXT NOT NULL, secrets TEXT NOT NULL, reported TEXT NOT NULL, revision INTEGER NOT NULL,
    error TEXT NOT NULL, UNIQUE (name));
  CREATE TABLE applied_sets (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, project_id INTEGER NOT NULL, name TEXT NOT NULL,
    node_id INTEGER REFERENCES nodes (id) ON DELETE SET NULL, operation TEXT NOT NULL, written TEXT NOT NULL, checkpoints TEXT NOT NULL,
    UNIQUE (project_id, name), FOREIGN KEY (project_id) REFERENCES projects (id) ON DELETE CASCADE);
  CREATE TABLE floating_holders (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, address TEXT NOT NULL, node_id INTEGER NOT NULL,
    link TEXT NOT NULL, promised_ms INTEGER NOT NULL, UNIQUE (address), FOREIGN KEY (node_id) REFERENCES nodes (id) ON DELETE CASCADE);
  CREATE TABLE mesh_backends (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, instance_id INTEGER NOT NULL, node_id INTEGER NOT NULL,
    status TEXT NOT NULL, UNIQUE (instance_id), FOREIGN KEY (instance_id) REFERENCES instances (id) ON DELETE CASCADE,
    FOREIGN KEY (node_id) REFERENCES nodes (id) ON DELETE CASCADE);
  CREATE TABLE mesh_ports (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, network_id INTEGER NOT NULL, node_id INTEGER NOT NULL,
    instance_id INTEGER, device TEXT NOT NULL, name TEXT NOT NULL, subdomain TEXT NOT NULL, hwaddr TEXT NOT NULL, ipv4 TEXT, ipv6 TEXT,
    aliases TEXT NOT NULL DEFAULT '', UNIQUE (network_id, hwaddr), UNIQUE (network_id, ipv4), UNIQUE (network_id, ipv6),
    FOREIGN KEY (network_id) REFERENCES networks (id) ON DELETE CASCADE, FOREIGN KEY (node_id) REFERENCES nodes (id) ON DELETE CASCADE,
    FOREIGN KEY (instance_id) REFERENCES instances (id) ON DELETE CASCADE);
  CREATE INDEX mesh_ports_instance_id_idx ON mesh_ports (instance_id, network_id);
  CREATE TABLE mesh_endpoints (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, node_id INTEGER NOT NULL, address TEXT NOT NULL,
    mtu INTEGER NOT NULL, public_key TEXT NOT NULL, UNIQUE (node_id), FOREIGN KEY (node_id) REFERENCES nodes (id) ON DELETE CASCADE);
  `,
};
