import type { Migration } from './migrate.js';

/** Once it is applied, every member runs release 0.4.0. */
export const migration: Migration = {
  version: 25,
  sql: `
  CREATE TABLE nodes_declared_off (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, node_id INTEGER NOT NULL,
    UNIQUE (node_id), FOREIGN KEY (node_id) REFERENCES nodes (id) ON DELETE CASCADE);
  CREATE TABLE nodes_awaited (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, node_id INTEGER NOT NULL, ends_at TEXT NOT NULL,
    UNIQUE (node_id), FOREIGN KEY (node_id) REFERENCES nodes (id) ON DELETE CASCADE);
  CREATE TABLE cluster_shutdown_members (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, node_id INTEGER NOT NULL, state TEXT NOT NULL,
    power_off INTEGER NOT NULL, daemon_boot TEXT NOT NULL, message TEXT NOT NULL,
    UNIQUE (node_id), FOREIGN KEY (node_id) REFERENCES nodes (id) ON DELETE CASCADE);
  CREATE TABLE nodes_returns (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, node_id INTEGER NOT NULL,
    UNIQUE (node_id), FOREIGN KEY (node_id) REFERENCES nodes (id) ON DELETE CASCADE);
  CREATE TABLE nodes_restarts (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, node_id INTEGER NOT NULL,
    UNIQUE (node_id), FOREIGN KEY (node_id) REFERENCES nodes (id) ON DELETE CASCADE);
  CREATE TABLE nodes_tentative_fences (id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, node_id INTEGER NOT NULL, token TEXT NOT NULL,
    UNIQUE (node_id), FOREIGN KEY (node_id) REFERENCES nodes (id) ON DELETE CASCADE);
  `,
};
