import type { Migration } from './migrate.js';

/** Changes no table. Once it is applied, every member runs release 0.3.0. */
export const migration: Migration = { version: 24, sql: '' };
