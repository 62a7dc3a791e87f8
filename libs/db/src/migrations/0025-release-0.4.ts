import type { Migration } from './migrate.js';

/** Once it is applied, every member runs release 0.4.0. */
export const migration: Migration = {
  version: 25,
  sql: `
  CREATE TABLE nodes_returns (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, node_id INTEGER NOT NULL,
    UNIQUE (node_id), FOREIGN KEY (node_id) REFERENCES nodes (id) ON DELETE CASCADE);
  `,
};
