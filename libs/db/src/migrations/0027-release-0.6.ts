import type { Migration } from './migrate.js';

/** Once it is applied, every member runs release 0.6.0. */
export const migration: Migration = {
  version: 27,
  sql: '',
};
