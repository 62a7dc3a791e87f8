import { dirname, join } from 'node:path';
import { Fault, messageOf } from '@incus/base/fault.js';
import { runSql } from '@incus/db/store/admin-sql.js';
import type { Store } from '@incus/db/store/store.js';
import { existsSync } from '@incus/drivers/host/lanes/blocking.js';
import { copySmallTree } from '@incus/drivers/host/lanes/copy-tree.js';
import { readFile, rename, rm } from '@incus/drivers/host/lanes/files.js';
import type { Paths } from '../core/config/settings.js';
import type { Log } from '../core/log.js';

/**
 * Runs `patch.global.sql`, which an operator put beside the database, once: as one change, on all members. What was there
 * before is kept as `global.bak`. It stays, and the daemon does not start, when it fails.
 * @throws Fault `internal`
 */
export async function applyGlobalPatch({ databases, database }: Paths, store: Store, log: Log): Promise<void> {
  const path = join(databases, 'patch.global.sql');
  if (!existsSync(path)) return;
  const sql = await readFile(path, 'utf8');
  await backUp(dirname(database), join(databases, 'global.bak'), store);
  try {
    await store.adminSql((connection) => runSql(connection, sql));
  } catch (error) {
    throw new Fault('internal', `${path} failed; the database was not changed: ${messageOf(error)}`, {}, { cause: error });
  }
  await rm(path);
  log.info({ path }, 'applied patch.global.sql');
}

async function backUp(folder: string, to: string, store: Store): Promise<void> {
  store.checkpoint();
  await rm(`${to}.new`, { recursive: true, force: true });
  await copySmallTree(folder, `${to}.new`);
  await rm(to, { recursive: true, force: true });
  await rename(`${to}.new`, to);
}
