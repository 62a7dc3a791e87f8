/** Makes changes of a local file system survive a power cut, before the database relies on them. */
import { dirname } from 'node:path';
import { sharedRead } from '@incus/base/shared-read.js';
import { runOk } from '../../host/programs/process.js';
import { change, runStep } from '../../host/lanes/steps.js';

/** It also waits for what other volumes of the file system have written. */
const SYNC_TIME_MS_MAX = 3_600_000;

export async function renameDurably(from: string, to: string): Promise<void> {
  await runStep(change.rename(from, to), change.sync(dirname(to)));
}

export async function syncFileSystem(path: string): Promise<void> {
  await runOk(['sync', '--file-system', '--', path], { timeoutMs: SYNC_TIME_MS_MAX });
}

const poolSyncs = new Map<string, () => Promise<void>>();

/** For a pool that is one file system. The changes that arrive during a sync share the next one. */
export function syncPool(poolPath: string): Promise<void> {
  return poolSyncs.getOrInsertComputed(poolPath, () => sharedRead(() => syncFileSystem(poolPath)))();
}
