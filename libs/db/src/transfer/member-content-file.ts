import { migrations } from '../migrations/all.js';
import { migrate } from '../migrations/migrate.js';
import { listNodes, type NodeRecord } from '../repositories/cluster/nodes.repository.js';
import { Connection } from '../sqlite/connection.js';
import type { View } from '../store/store.js';
import { viewOf } from '../store/views.js';

/**
 * Reads about one member in a copy of its cluster's database. The copy is brought to this program's schema.
 * @param fingerprint Of the member's certificate. @returns Undefined: the database does not know it.
 */
export function readMemberIn<T>(
  path: string,
  fingerprint: string,
  nowMs: number,
  read: (view: View, node: NodeRecord) => T,
): T | undefined {
  const connection = Connection.open(path, { readonly: false });
  try {
    migrate(connection, migrations, nowMs);
    const view = viewOf(connection, 0);
    const node = listNodes(view).find(({ identity }) => identity?.fingerprint === fingerprint);
    return node === undefined ? undefined : read(view, node);
  } finally {
    connection.close();
  }
}
