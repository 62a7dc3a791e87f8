import { readFile } from '../lanes/files.js';
import { change, runStep } from '../lanes/steps.js';
import { ifPresent, readSmallFile } from './if-present.js';

/** Records of what a driver has changed on the host, by which a later daemon undoes it. They need not survive a reboot: the changes do not. */

/** A crash or a full disk leaves the record that was there before. */
export async function writeRecord(path: string, record: object): Promise<void> {
  await runStep(change.writeFile(`${path}.new`, JSON.stringify(record), { mode: 0o600 }), change.rename(`${path}.new`, path));
}

/** For the daemon's own directories. @returns Undefined if the record is missing. */
export const readRecord = async <T>(path: string): Promise<T | undefined> => parseRecord(readSmallFile(path));

/** As {@link readRecord}, for a record below a pool's directory. */
export const readPoolRecord = async <T>(path: string): Promise<T | undefined> => parseRecord(await ifPresent(readFile(path, 'utf8')));

function parseRecord<T>(text = ''): T | undefined {
  // A power cut can leave a file without its content.
  return text === '' || text.startsWith('\0') ? undefined : (JSON.parse(text) as T);
}
