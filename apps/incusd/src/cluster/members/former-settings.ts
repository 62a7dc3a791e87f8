import { dirname, join } from 'node:path';
import { Fault, messageOf } from '@incus/base/fault.js';
import { listFormerNodes } from '@incus/db/repositories/cluster/former-nodes.repository.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Tx } from '@incus/db/store/store.js';
import { type MemberSettings, restoreMemberSettings } from '@incus/db/transfer/member-settings.js';
import { existsSync } from '@incus/drivers/host/lanes/blocking.js';
import { readFile, rm, writeFile } from '@incus/drivers/host/lanes/files.js';
import type { Paths } from '../../core/config/settings.js';
import { rejoinNotices } from './settings-notices.js';

/** A server that left its cluster keeps the settings it had as a member in this file, until it joins again. */
const fileOf = ({ database }: Pick<Paths, 'database'>): string => join(dirname(database), 'member-settings.json');

export const keepFormerSettings = (paths: Paths, settings: MemberSettings): Promise<void> =>
  writeFile(fileOf(paths), JSON.stringify(settings), { mode: 0o600, flush: true });

export const dropFormerSettings = (paths: Paths): Promise<void> => rm(fileOf(paths), { force: true });

/** @returns Undefined for a server that has not left a cluster. @throws Fault `precondition` */
export async function readFormerSettings(paths: Paths): Promise<MemberSettings | undefined> {
  const file = fileOf(paths);
  if (!existsSync(file)) return undefined;
  try {
    return JSON.parse(await readFile(file, 'utf8')) as MemberSettings;
  } catch (error) {
    const message = `Cannot read the former member settings of this server (${file}): ${messageOf(error)}. To join without them, delete that file`;
    throw new Fault('precondition', message, {}, { cause: error });
  }
}

/**
 * In the last transaction of a join. Only the cluster that this server was removed from gets the settings.
 * @returns What the operator still has to do.
 */
export function applyFormerSettings(tx: Tx, nodeId: number, former: MemberSettings): string[] {
  const node = findNodeById(tx, nodeId);
  if (node === undefined || !listFormerNodes(tx).some(({ fingerprint }) => fingerprint === node.identity?.fingerprint)) return [];
  return rejoinNotices(tx, node, former, restoreMemberSettings(tx, node, former));
}
