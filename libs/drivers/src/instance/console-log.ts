import { ifPresent } from '../host/files/if-present.js';
import { open, rm, truncate } from '../host/lanes/files.js';

/** Console output kept per instance, in bytes. As with LXC's size `auto`, it is a file of half this size and one rotated file. */
export const CONSOLE_LOG_MAX = 128 * 1024;

/** The latest console output, from the rotated file and the current one. */
export async function readConsoleLog(path: string): Promise<Buffer> {
  const [older, newer] = await Promise.all([`${path}.1`, path].map((file) => ifPresent(endOf(file))));
  const whole = Buffer.concat([older ?? Buffer.alloc(0), newer ?? Buffer.alloc(0)]);
  return whole.subarray(Math.max(0, whole.length - CONSOLE_LOG_MAX));
}

/** The files of an application container are much longer. */
async function endOf(path: string): Promise<Buffer> {
  const file = await open(path);
  try {
    const position = Math.max(0, (await file.stat()).size - CONSOLE_LOG_MAX);
    const { buffer, bytesRead } = await file.read({ buffer: Buffer.alloc(CONSOLE_LOG_MAX), position });
    return buffer.subarray(0, bytesRead);
  } finally {
    await file.close();
  }
}

/** The file stays: LXC holds it open and appends to it. */
export async function clearConsoleLog(path: string): Promise<void> {
  await rm(`${path}.1`, { force: true });
  await ifPresent(truncate(path));
}
