import { expect, test } from '@jest/globals';
import { listWorkflows } from '../repositories/workflows/workflows.repository.js';
import { Connection } from '../sqlite/connection.js';
import { viewOf } from '../store/views.js';
import { migrations } from './all.js';
import { migrate } from './migrate.js';

const STACKS = `INSERT INTO applied_sets (id, project_id, name, node_id, operation, written, checkpoints) VALUES
  (1, 1, 'free', NULL, '', '{}', '{}'),
  (2, 1, 'updating', 1, 'first', '{}', '{"open":{"snapshot":"before"}}'),
  (3, 1, 'planning', 1, 'second', '{}', '{}'),
  (4, 1, 'of-removed-member', NULL, 'third', '{}', '{}')`;

/** @returns The workflows and the remaining locks after the upgrade. */
function upgraded(schema: number, ...rows: readonly string[]) {
  const connection = Connection.open(':memory:', { readonly: false });
  try {
    migrate(connection, migrations.slice(0, schema), 0);
    for (const sql of rows) connection.exec(sql);
    migrate(connection, migrations, 0);
    const locks = connection.all("SELECT name FROM applied_sets WHERE node_id IS NOT NULL OR operation <> ''");
    return { workflows: listWorkflows(viewOf(connection, 0)), locks };
  } finally {
    connection.close();
  }
}

test.each([24, 26])('a lock in the row of a stack becomes a workflow in an upgrade from schema %d', (schema) => {
  const apply = { kind: 'apply', project: 'default', nodeId: 1, step: 'change', pausesRestarts: false };
  expect(upgraded(schema, STACKS)).toEqual({
    workflows: [
      { ...apply, id: 1, operation: 'first', state: { snapshot: 'before' }, objects: [{ type: 'set', id: 2 }] },
      { ...apply, id: 2, operation: 'second', state: { snapshot: null }, objects: [{ type: 'set', id: 3 }] },
    ],
    locks: [],
  });
});

test('a stack that a workflow holds gets no second one', () => {
  const move = `INSERT INTO workflows (id, kind, node_id, operation, objects) VALUES (7, 'move', 1, 'later', '[{"type":"set","id":2}]')`;
  const { workflows, locks } = upgraded(26, STACKS, move);
  expect([workflows.map(({ operation }) => operation), locks]).toEqual([['later', 'second'], []]);
});
