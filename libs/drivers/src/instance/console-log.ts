import { readFile, rm, truncate } from 'node:fs/promises';
import { ifPresent } from '../host/if-present.js';

/** Console output kept per instance, in bytes: a file of half of it and the one before, as LXC's file size limit `auto` has it. */
export const CONSOLE_LOG_MAX = 128 * 1024;

/** The end of what the console printed, over the rotation of its file. */
export async function readConsoleLog(path: string): Promise<Buffer> {
  const [older, newer] = await Promise.all([`${path}.1`, path].map((file) => ifPresent(readFile(file))));
  const whole = Buffer.concat([older ?? Buffer.alloc(0), newer ?? Buffer.alloc(0)]);
  return whole.subarray(Math.max(0, whole.length - CONSOLE_LOG_MAX));
}

/** The file stays: LXC holds it open and appends to it. */
export async function clearConsoleLog(path: string): Promise<void> {
  await rm(`${path}.1`, { force: true });
  await ifPresent(truncate(path));
}
