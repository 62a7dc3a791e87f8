import { setTimeout as pause } from 'node:timers/promises';
import { ifPresent } from '../../host/files/if-present.js';
import { type BigIntStats, open, readdir, stat, syncPath } from '../../host/lanes/files.js';

/** Longer than a step of the kernel's clock for file times, and than one of a file system that stores whole seconds. */
const TICK_MS = 25;
const COARSE_TICK_MS = 2_100;

const identityIn = (found: BigIntStats): string => (found.isBlockDevice() ? `device ${found.rdev}` : `file ${found.dev} ${found.ino}`);

/** The same for every path of one file or block device. */
export const identityOf = async (path: string): Promise<string> => identityIn(await stat(path, { bigint: true }));

/** Whether a process has this very disk open, and not one that had its path earlier. */
export async function isOpenIn(pid: number, path: string): Promise<boolean> {
  const identity = await identityOf(path);
  for (const descriptor of await readdir(`/proc/${pid}/fd`))
    if ((await ifPresent(identityOf(`/proc/${pid}/fd/${descriptor}`))) === identity) return true;
  return false;
}

/** Opens the file, because NFS may otherwise answer from its cache. */
async function freshStats(path: string): Promise<BigIntStats> {
  const file = await open(path, 'r');
  try {
    return await file.stat({ bigint: true });
  } finally {
    await file.close();
  }
}

const proofIn = (found: BigIntStats): string | undefined =>
  found.isFile() ? `${identityIn(found)} ${found.size} ${found.mtimeNs} ${found.ctimeNs}` : undefined;

/** A block device shows no trace of a write. */
export const isProvable = async (path: string): Promise<boolean> => (await stat(path)).isFile();

/** A text that no later state of the disk has. Undefined for a disk that is not provable, or is being written to. */
export async function takeProof(path: string): Promise<string | undefined> {
  if (!(await isProvable(path))) return undefined;
  // A power cut could otherwise undo writes and leave the file's times as they are.
  await syncPath(path);
  const found = await freshStats(path);
  // A write within the same step of the clock would not change the times.
  await pause(found.ctimeNs % 1_000_000_000n === 0n ? COARSE_TICK_MS : TICK_MS);
  const proof = proofIn(found);
  return (await isUntouched(path, proof)) ? proof : undefined;
}

/** @param proof From {@link takeProof}. */
export const isUntouched = async (path: string, proof: string | undefined): Promise<boolean> =>
  proof !== undefined && proofIn(await freshStats(path)) === proof;
