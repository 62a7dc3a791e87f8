import type { Migration } from './migrate.js';

// Step 26 stored a wait of 0, with which healing starts an older replica while the newest one still boots.
const FORMER_DEFAULTS = `
DELETE FROM config WHERE key IN ('apply.down_deletes_files', 'apply.exact', 'apply.keep_init', 'apply.keep_roots', 'apply.plain_names',
  'apply.rewind_all', 'apply.separate_services', 'apply.share_routes', 'health.basic_status', 'ingress.private_visitors',
  'instances.disk.any_options', 'instances.import.force', 'instances.keep_host_paths', 'notifications.always_resolved');
DELETE FROM config WHERE key = 'cluster.cold_start_wait' AND value = '0';
`;

/** Once it is applied, every member runs release 0.6.0. */
export const migration: Migration = {
  version: 27,
  sql: FORMER_DEFAULTS,
};
