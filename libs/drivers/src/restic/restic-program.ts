import { dirname, join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { findProgram } from '../host/programs/find-program.js';
import { run } from '../host/programs/process.js';
import { isPresent } from '../host/lanes/files.js';

/** Before it, restic reports success after some failed restores and changes of tags. */
const OLDEST = '0.17.2';
/** Without it every new snapshot of a file system has a new device number, and restic stores all its directories again. */
const STABLE_TREES = 'device-id-for-hardlinks';

export const isAtLeast = (version: string, oldest: string): boolean => version.localeCompare(oldest, 'en', { numeric: true }) >= 0;

export interface ResticProgram {
  readonly path: string;
  readonly version: string;
  /** For `RESTIC_FEATURES`. restic refuses names that it does not know. */
  readonly features: string;
}

/**
 * The first restic that is new enough: that of `INCUS_RESTIC`, the one beside our helper program, the one in PATH.
 * @throws Fault `unavailable`
 */
export async function findRestic(sidecar: string): Promise<ResticProgram> {
  const places = [process.env['INCUS_RESTIC'], join(dirname(sidecar), 'restic'), await findProgram('restic')];
  const confinement = { user: 'root' } as const;
  const rejected: string[] = [];
  for (const path of places) {
    if (path === undefined || !(await isPresent(path))) continue;
    const version = /^restic (\d+\.\d+\S*)/.exec((await run([path, 'version'], { confinement })).stdout)?.[1];
    if (version !== undefined && isAtLeast(version, OLDEST)) {
      const isKnown = new RegExp(`^${STABLE_TREES}\\s+alpha\\b`, 'm').test((await run([path, 'features'], { confinement })).stdout);
      return { path, version, features: isKnown ? STABLE_TREES : '' };
    }
    rejected.push(`${path} is ${version === undefined ? 'not restic' : `version ${version}`}`);
  }
  const found = rejected.length === 0 ? 'this server has none' : rejected.join(', ');
  throw new Fault('unavailable', `Backups need restic ${OLDEST} or newer, and ${found}. Install it, or set INCUS_RESTIC`);
}
