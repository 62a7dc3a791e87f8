/** `formats.json` records the versions of formats whose own files have no room for one. Releases up to 0.2.0 ignore it. */
import { join } from 'node:path';
import { z } from 'zod';
import { Fault } from '@incus/base/fault.js';
import { FIRST_VERSION, requireFormat, type StoredFormat } from '@incus/base/stored-formats.js';
import { isNoSpace, replaceFile } from '@incus/cluster/runtime/log/files.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { readFile } from '@incus/drivers/host/lanes/files.js';
import type { Log } from '../log.js';
import type { Paths } from './settings.js';

export const FORMAT_FILE = 'formats.json';

/** Those in the file of the directory `database`. */
const MEMBER_FORMATS: readonly StoredFormat[] = ['operation-history', 'usage-history', 'audit-journal', 'changed-blocks', 'member-files'];

type Versions = Readonly<Record<string, unknown>>;

/** @param text Undefined without the file. @throws as {@link requireFormat} */
export function checkFormatFile(text: string | undefined, formats: readonly StoredFormat[], subject: string): Versions {
  const versions = versionsIn(text ?? '{}', subject);
  for (const format of formats) requireFormat(format, versions[format], subject);
  return versions;
}

export const writeFormatFile = (directory: string, versions: Versions): Promise<void> =>
  replaceFile(join(directory, FORMAT_FILE), `${JSON.stringify(versions, undefined, 2)}\n`);

/**
 * Runs before the daemon reads or sweeps a file of the member. Entries that only a newer release knows are kept.
 * @throws as {@link requireFormat}
 */
export async function openMemberFormats({ dir, databases }: Pick<Paths, 'dir' | 'databases'>, log: Pick<Log, 'warn'>): Promise<void> {
  const text = await ifPresent(readFile(join(databases, FORMAT_FILE), 'utf8'));
  const versions = checkFormatFile(text, MEMBER_FORMATS, `The state directory "${dir}"`);
  const missing = MEMBER_FORMATS.filter((format) => versions[format] === undefined);
  if (missing.length === 0) return;
  try {
    await writeFormatFile(databases, { ...versions, ...Object.fromEntries(missing.map((format) => [format, FIRST_VERSION])) });
  } catch (error) {
    // A missing entry means the same, and the daemon must start on a full disk.
    if (!isNoSpace(error)) throw error;
    log.warn({ err: error }, `could not write ${FORMAT_FILE}; retrying at the next start`);
  }
}

function versionsIn(text: string, subject: string): Versions {
  try {
    return z.record(z.string(), z.unknown()).parse(JSON.parse(text));
  } catch (cause) {
    const remedy = 'Restore the file, or delete it if no newer release has used the data';
    throw new Fault('precondition', `${subject} has an invalid ${FORMAT_FILE}. ${remedy}`, {}, { cause });
  }
}
