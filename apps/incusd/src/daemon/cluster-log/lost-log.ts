import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { identityIn } from '@incus/cluster/runtime/log/inspect.js';
import { listSegments } from '@incus/cluster/runtime/log/recovery.js';
import { exportDatabase } from '@incus/db/export/replica-file.js';
import { existsSync, rmSync } from '@incus/drivers/host/lanes/blocking.js';
import { type MemberPaths, type Terminal, withMember } from './recovery-commands.js';
import { restoreDatabase, type RestoreOptions } from './restore-database.js';

/** Whether there is anything to repair: without its identity nobody can read a log. */
export async function isLogLost({ raft }: MemberPaths): Promise<boolean> {
  try {
    await identityIn(raft);
  } catch (error) {
    if (error instanceof Fault) return true;
    throw error;
  }
  // The second: a repair was interrupted just before its end.
  const segments = await Promise.all(['log', 'log.repaired'].map((name) => listSegments(join(raft, name))));
  return segments.flat().length === 0;
}

/** What is damaged may be the very entry that let them vote. @throws Fault `precondition` */
export function refuseWhereOthersVote(paths: MemberPaths): void {
  if (!existsSync(paths.localDatabase)) return;
  const { nodes, address } = withMember(paths, (member) => ({ nodes: member.nodes(), address: member.address }));
  if (nodes.some((node) => node.role === 'voter' && node.address !== address))
    throw new Fault(
      'precondition',
      'Nothing was changed: the other members still have the log and send a copy when the daemon starts here. Use --force only if they are permanently lost',
    );
}

/** A new log begins with the database that is still there: the same as if that had been exported and is restored. */
export async function replaceLostLog(paths: MemberPaths, options: Omit<RestoreOptions, 'as'>, terminal: Terminal): Promise<number> {
  if (!options.isForced) refuseWhereOthersVote(paths);
  const copy = `${paths.database}.copy`;
  rmSync(copy, { force: true });
  exportDatabase(paths.database, copy);
  terminal.print('The log is missing. A new log starts from the current database');
  try {
    return await restoreDatabase(paths, copy, { ...options, as: undefined }, terminal);
  } finally {
    rmSync(copy, { force: true });
  }
}
