import type { Migration } from './migrate.js';

const ID = 'id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL';
const ref = (column: string, table: string): string => `FOREIGN KEY (${column}) REFERENCES ${table} (id) ON DELETE CASCADE`;

/** `config`, `secrets`, `damage` and `incomplete` are JSON. A job of neither an instance nor a volume belongs to its repository. */
const BACKUPS = `
  CREATE TABLE backup_repositories (${ID}, name TEXT NOT NULL, description TEXT NOT NULL, url TEXT NOT NULL, config TEXT NOT NULL,
    secrets TEXT NOT NULL, damage TEXT NOT NULL, incomplete TEXT NOT NULL DEFAULT '[]', UNIQUE (name));
  CREATE TABLE backup_jobs (${ID}, repository_id INTEGER NOT NULL, kind TEXT NOT NULL, instance_id INTEGER, storage_volume_id INTEGER,
    covered_until DATETIME NOT NULL, runner_id INTEGER, started_at DATETIME, succeeded_at DATETIME, failed_at DATETIME,
    error TEXT NOT NULL, backup TEXT NOT NULL DEFAULT '', ${ref('repository_id', 'backup_repositories')}, ${ref('instance_id', 'instances')},
    ${ref('storage_volume_id', 'storage_volumes')});
  CREATE INDEX backup_jobs_repository_id_idx ON backup_jobs (repository_id);
  CREATE INDEX backup_jobs_instance_id_idx ON backup_jobs (instance_id);
  CREATE INDEX backup_jobs_storage_volume_id_idx ON backup_jobs (storage_volume_id);
`;

/** `volumes` and `dropped` are JSON. A replica outlives its instance until its member has removed the files, so it has no foreign key. */
const REPLICAS = `
  CREATE TABLE replicas (${ID}, instance_id INTEGER, node_id INTEGER NOT NULL, key TEXT NOT NULL, serial INTEGER NOT NULL,
    state TEXT NOT NULL, since DATETIME NOT NULL, is_origin INTEGER NOT NULL, mark TEXT NOT NULL, taken_at DATETIME, volumes TEXT NOT NULL,
    sent_bytes INTEGER NOT NULL, duration_ms INTEGER NOT NULL, error TEXT NOT NULL, UNIQUE (instance_id, node_id), ${ref('node_id', 'nodes')});
  CREATE INDEX replicas_node_id_idx ON replicas (node_id);
  CREATE TABLE instances_failovers (${ID}, instance_id INTEGER NOT NULL, failed_over_at DATETIME NOT NULL, from_member TEXT NOT NULL,
    to_member TEXT NOT NULL, taken_at DATETIME NOT NULL, lost_ms INTEGER NOT NULL, dropped TEXT NOT NULL, snapshot TEXT NOT NULL,
    UNIQUE (instance_id), ${ref('instance_id', 'instances')});
`;

/** Has rows only while lost servers are being recovered. `content` is a JSON object. */
const RECOVERY = `CREATE TABLE backup_recovery (${ID}, kind TEXT NOT NULL, state TEXT NOT NULL, content TEXT NOT NULL);`;

/** Part of release 0.2.0. */
export const migration: Migration = {
  version: 21,
  sql: BACKUPS + REPLICAS + RECOVERY,
};
