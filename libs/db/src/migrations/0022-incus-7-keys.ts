import type { Migration } from './migrate.js';

/** Part of release 0.2.0. Changes no table: after this step, every member knows the keys of Incus 7.0, health checks and placement rules. */
export const migration: Migration = { version: 22, sql: '' };
