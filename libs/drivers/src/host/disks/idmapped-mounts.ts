import { Fault } from '@incus/base/fault.js';
import { run, runOk } from '../programs/process.js';

const UNSUPPORTED = 3;

/**
 * Unprivileged containers see the owners of their files through a mount that maps them, which not every file system has.
 * @returns Name of the file system at `path` when it has no such mounts; undefined when it has
 * @throws Fault `internal` when that cannot be found out
 */
export async function withoutIdmappedMounts(sidecarPath: string, path: string): Promise<string | undefined> {
  const { exitCode, stderr } = await run([sidecarPath, 'idmap', path]);
  if (exitCode === 0) return undefined;
  if (exitCode !== UNSUPPORTED) throw new Fault('internal', `Failed to try idmapped mounts on "${path}": ${stderr.trim()}`);
  return (await runOk(['stat', '--file-system', '--format=%T', path])).trim();
}

/** What to do about a file system without idmapped mounts. */
export const idmappedMountsAdvice = (fileSystem: string): string =>
  `the file system (${fileSystem}) has no idmapped mounts. Use a storage pool on a different file system, such as ext4, xfs or btrfs, or set security.privileged=true`;
