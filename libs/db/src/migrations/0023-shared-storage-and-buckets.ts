import type { Migration } from './migrate.js';

const ID = 'id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL';
const OF_BUCKET = 'storage_bucket_id INTEGER NOT NULL REFERENCES storage_buckets (id) ON DELETE CASCADE';

/** Part of release 0.2.0: shared storage and buckets. The tables are those of Incus, but a backup can name its member. */
export const migration: Migration = {
  version: 23,
  sql: `
  CREATE TABLE storage_buckets (${ID}, name TEXT NOT NULL,
    storage_pool_id INTEGER NOT NULL REFERENCES storage_pools (id) ON DELETE CASCADE,
    node_id INTEGER REFERENCES nodes (id) ON DELETE CASCADE, description TEXT NOT NULL,
    project_id INTEGER NOT NULL REFERENCES projects (id) ON DELETE CASCADE, UNIQUE (node_id, name));
  CREATE INDEX storage_buckets_name ON storage_buckets (name);
  CREATE TABLE storage_buckets_config (${ID}, ${OF_BUCKET}, key TEXT NOT NULL, value TEXT NOT NULL, UNIQUE (storage_bucket_id, key));
  CREATE TABLE storage_buckets_keys (${ID}, ${OF_BUCKET}, name TEXT NOT NULL, description TEXT NOT NULL, access_key TEXT NOT NULL,
    secret_key TEXT NOT NULL, role TEXT NOT NULL, UNIQUE (storage_bucket_id, name));
  CREATE INDEX storage_buckets_keys_access_key ON storage_buckets_keys (access_key);
  CREATE TABLE storage_buckets_backups (${ID}, ${OF_BUCKET}, name VARCHAR(255) NOT NULL, creation_date DATETIME, expiry_date DATETIME,
    node_id INTEGER REFERENCES nodes (id) ON DELETE CASCADE, UNIQUE (storage_bucket_id, name));
  `,
};
