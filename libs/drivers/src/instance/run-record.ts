import { join } from 'node:path';
import type { ProcessIdentity } from '../host/kernel/detached.js';
import { readSmallFile } from '../host/files/if-present.js';
import { renameSync, writeFileSync } from '../host/lanes/blocking.js';

/** The processes of a running instance. For a container, `incus-sidecar hook … start` records them. */
export interface RunRecord {
  readonly init: ProcessIdentity;
  readonly monitor: ProcessIdentity;
}

/** @returns undefined when the container was never started or has been released. */
export async function readRunRecord(runDir: string, key: string): Promise<RunRecord | undefined> {
  const text = readSmallFile(join(runDir, key, 'init')) ?? '';
  const match = /^(\d+) (\d+) (\d+) (\d+)\n$/.exec(text);
  if (match === null) return undefined;
  const [, init, initStart = '', monitor, monitorStart = ''] = match;
  return { init: { pid: Number(init), startTicks: initStart }, monitor: { pid: Number(monitor), startTicks: monitorStart } };
}

/**
 * Records an instance, so that `incus-sidecar fence` can kill it. The write is synchronous, to keep the time short in which the process runs
 * without a record. @param monitor Default: the instance is a single process.
 */
export function writeRunRecord(runDir: string, key: string, init: ProcessIdentity, monitor = init): void {
  const path = join(runDir, key, 'init');
  writeFileSync(`${path}.new`, `${init.pid} ${init.startTicks} ${monitor.pid} ${monitor.startTicks}\n`, { mode: 0o600 });
  renameSync(`${path}.new`, path);
}
