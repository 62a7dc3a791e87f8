import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { findProgram } from '../host/find-program.js';
import { run } from '../host/process.js';

/** The first with exit codes for its errors, sparse restores of any file, and REST over a Unix socket. */
const OLDEST_MINOR = 17;
/** Without it every new snapshot of a file system has a new device number, and restic stores all its directories again. */
const STABLE_TREES = 'device-id-for-hardlinks';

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
  const rejected: string[] = [];
  for (const path of places) {
    if (path === undefined || !existsSync(path)) continue;
    const [, version, major, minor] = /^restic ((\d+)\.(\d+)\S*)/.exec((await run([path, 'version'])).stdout) ?? [];
    if (version !== undefined && (Number(major) > 0 || Number(minor) >= OLDEST_MINOR)) {
      const isKnown = new RegExp(`^${STABLE_TREES}\\s+alpha\\b`, 'm').test((await run([path, 'features'])).stdout);
      return { path, version, features: isKnown ? STABLE_TREES : '' };
    }
    rejected.push(`${path} is ${version === undefined ? 'not restic' : `version ${version}`}`);
  }
  const found = rejected.length === 0 ? 'this server has none' : rejected.join(', ');
  throw new Fault('unavailable', `Backups need restic 0.${OLDEST_MINOR} or newer, and ${found}. Install it, or set INCUS_RESTIC`);
}
