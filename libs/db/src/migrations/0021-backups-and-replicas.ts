import type { Migration } from './migrate.js';

const ID = 'id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL';
const ref = (column: string, table: string): string => `FOREIGN KEY (${column}) REFERENCES ${table} (id) ON DELETE CASCADE`;

/** `config` and `secrets` are JSON objects. A job of neither an instance nor a volume belongs to its repository. */
const BACKUPS = `
  CREATE TABLE backup_repositories (${ID}, name TEXT NOT NULL, description TEXT NOT NULL, url TEXT NOT NULL, config TEXT NOT NULL,
    secrets TEXT NOT NULL, damage TEXT NOT NULL, UNIQUE (name));
  CREATE TABLE backup_jobs (${ID}, repository_id INTEGER NOT NULL, kind TEXT NOT NULL, instance_id INTEGER, storage_volume_id INTEGER,
    covered_until DATETIME NOT NULL, runner_id INTEGER, started_at DATETIME, succeeded_at DATETIME, failed_at DATETIME,
    error TEXT NOT NULL, ${ref('repository_id', 'backup_repositories')}, ${ref('instance_id', 'instances')},
    ${ref('storage_volume_id', 'storage_volumes')});
  CREATE INDEX backup_jobs_repository_id_idx ON backup_jobs (repository_id);
  CREATE INDEX backup_jobs_instance_id_idx ON backup_jobs (instance_id);
  CREATE INDEX backup_jobs_storage_volume_id_idx ON backup_jobs (storage_volume_id);
`;

/** Part of release 0.2.0. */
export const migration: Migration = {
  version: 21,
  sql: BACKUPS,
};
