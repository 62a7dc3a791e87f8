/** Calls on files that may be missing. Every other error, such as EIO or EACCES, is reported. */

import { readFileSync, statSync } from '../lanes/blocking.js';
import { isMissing, isPresent } from '../lanes/files.js';

export { isMissing, isPresent };

/** The result of a call on a file; undefined if the file is missing. */
export async function ifPresent<T>(found: Promise<T>): Promise<T | undefined> {
  try {
    return await found;
  } catch (error) {
    if (isMissing(error)) return undefined;
    throw error;
  }
}

/** The result of running a program; undefined if it is not installed. A timeout and every other failure are reported. */
export async function ifInstalled<T>(ran: Promise<T>): Promise<T | undefined> {
  try {
    return await ran;
  } catch (error) {
    if (isMissing((error as Error).cause)) return undefined;
    throw error;
  }
}

/** For a record in the daemon's own directories, which is often missing: an error costs more than the read. @returns Undefined if it is */
export function readSmallFile(path: string): string | undefined {
  try {
    return statSync(path, { throwIfNoEntry: false }) === undefined ? undefined : readFileSync(path, 'utf8');
  } catch (error) {
    if (isMissing(error)) return undefined;
    throw error;
  }
}
