import { rename, writeFile } from '../lanes/files.js';
import { readSmallFile } from './if-present.js';

/** Records of what a driver has changed on the host, by which a later daemon undoes it. They need not survive a reboot: the changes do not. */

/** A crash or a full disk leaves the record that was there before. */
export async function writeRecord(path: string, record: object): Promise<void> {
  await writeFile(`${path}.new`, JSON.stringify(record), { mode: 0o600 });
  await rename(`${path}.new`, path);
}

/** @returns Undefined where there is none. */
export async function readRecord<T>(path: string): Promise<T | undefined> {
  const text = readSmallFile(path) ?? '';
  // A power cut can leave a file without its content.
  return text === '' || text.startsWith('\0') ? undefined : (JSON.parse(text) as T);
}
