import type { Migration } from './migrate.js';

// Step 26 stored a wait of 0, with which healing starts an older replica while the newest one still boots.
const FORMER_DEFAULTS = `
DELETE FROM config WHERE key IN ('apply.down_deletes_files', 'apply.exact', 'apply.keep_init', 'apply.keep_roots', 'apply.plain_names',
  'apply.rewind_all', 'apply.separate_services', 'apply.share_routes', 'health.basic_status', 'ingress.private_visitors',
  'instances.disk.any_options', 'instances.import.force', 'instances.keep_host_paths', 'notifications.always_resolved');
DELETE FROM config WHERE key = 'cluster.cold_start_wait' AND value = '0';
`;

/** Release 0.3.0 locked a stack in the stack's own row. A lock that a crash has left becomes a workflow, which its member recovers. */
export const LOCKS_TO_WORKFLOWS = `
  INSERT INTO workflows (kind, project_id, node_id, operation, step, state, objects)
    SELECT 'apply', project_id, node_id, operation, 'change', json_object('snapshot', checkpoints ->> '$.open.snapshot'),
      json_array(json_object('type', 'set', 'id', id))
    FROM applied_sets WHERE node_id IS NOT NULL AND id NOT IN
      (SELECT held.value ->> 'id' FROM workflows w, json_each(w.objects) held WHERE held.value ->> 'type' = 'set')
    ORDER BY id;
  UPDATE applied_sets SET node_id = NULL, operation = '' WHERE node_id IS NOT NULL OR operation <> '';
`;

/** A year beyond 9999 was stored with a plus sign. Clients in Go fail on a whole list that has one. */
const FAR_DATES = `
UPDATE images SET creation_date = '9999-12-31T23:59:59Z' WHERE creation_date GLOB '+*';
UPDATE images SET creation_date = '0001-01-01T00:00:00Z' WHERE creation_date GLOB '-*';
UPDATE images SET expiry_date = '9999-12-31T23:59:59Z' WHERE expiry_date GLOB '+*';
UPDATE instances_snapshots SET expiry_date = '9999-12-31T23:59:59Z' WHERE expiry_date GLOB '+*';
UPDATE storage_volumes_snapshots SET expiry_date = '9999-12-31T23:59:59Z' WHERE expiry_date GLOB '+*';
UPDATE instances_backups SET expiry_date = '9999-12-31T23:59:59Z' WHERE expiry_date GLOB '+*';
UPDATE storage_volumes_backups SET expiry_date = '9999-12-31T23:59:59Z' WHERE expiry_date GLOB '+*';
`;

const FORMER_ROUTES = `
CREATE TABLE former_routes (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, project_id INTEGER NOT NULL, host TEXT NOT NULL,
  path TEXT NOT NULL, allow TEXT NOT NULL, password TEXT NOT NULL, is_removed INTEGER NOT NULL, is_of_server INTEGER NOT NULL,
  UNIQUE (host, path, project_id), FOREIGN KEY (project_id) REFERENCES projects (id) ON DELETE CASCADE);
CREATE INDEX former_routes_project_id_idx ON former_routes (project_id);
`;

const FORMER_NAMES = `
CREATE TABLE former_names (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, type TEXT NOT NULL, project TEXT NOT NULL, name TEXT NOT NULL,
  new_project TEXT, new_name TEXT);
`;

/**
 * Release 0.5.0 backed up stacks and instances without the server's own state. One of their repositories gets its backups, unless a tenant has it too.
 * Rules for them would delete those that the user has made by hand.
 */
const SERVER_BACKUPS = `
UPDATE backup_repositories AS r SET config = json_patch(config, json_object('server.schedule', '@hourly', 'server.keep',
    ifnull(config ->> '$."server.keep"', iif(EXISTS (SELECT 1 FROM backup_jobs WHERE repository_id = r.id AND kind = 'server'), NULL, '24h,7d,4w,12m'))))
  WHERE NOT EXISTS (SELECT 1 FROM backup_repositories WHERE config ->> '$."server.schedule"' IS NOT NULL)
    AND id = (SELECT min(o.id) FROM backup_repositories o
      WHERE o.name IN (SELECT value FROM applied_sets_config WHERE key = 'backups.repository'
          UNION SELECT value FROM instances_config WHERE key = 'backups.repository'
          UNION SELECT value FROM profiles_config WHERE key = 'backups.repository')
        AND NOT EXISTS (SELECT 1 FROM projects_config WHERE key = 'restricted.backups.repositories'
        AND instr(',' || replace(value, ' ', '') || ',', ',' || o.name || ',') > 0));
`;

/** Once it is applied, every member runs release 0.6.0. */
export const migration: Migration = {
  version: 27,
  sql: FORMER_DEFAULTS + LOCKS_TO_WORKFLOWS + FAR_DATES + FORMER_ROUTES + FORMER_NAMES + SERVER_BACKUPS,
};
