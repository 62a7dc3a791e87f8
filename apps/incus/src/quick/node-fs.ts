import { QuickBuffer, textOf } from './bytes.js';
import { host, needNode } from './host.js';

/** `node:fs` as far as commands need it that print what a server has. */
export const constants = { F_OK: 0, X_OK: 1, W_OK: 2, R_OK: 4, O_RDONLY: 0, O_NOCTTY: 0o400, O_NOFOLLOW: 0o400000 };

export function existsSync(path: string): boolean {
  try {
    host.access(path, constants.F_OK);
    return true;
  } catch {
    return false;
  }
}

export const accessSync = (path: string, mode = constants.F_OK): void => host.access(path, mode);
export const lstatSync = (path: string): { readonly mode: number } => ({ mode: host.mode(path, false) });

export function readFileSync(path: unknown, encoding?: unknown): QuickBuffer | string {
  if (typeof path !== 'string') return needNode('reading from descriptors');
  const bytes = new QuickBuffer(host.readFile(path));
  return encoding === undefined ? bytes : textOf(bytes);
}

export const openSync = (path: string, flags: unknown): number =>
  typeof flags === 'number' ? host.open(path, flags) : needNode('writing files');
export const closeSync = (fd: number): void => host.close(fd);

export function writeSync(fd: number, bytes: Uint8Array, offset = 0): number {
  host.write(fd, bytes.buffer as ArrayBuffer, bytes.byteOffset + offset, bytes.length - offset);
  return bytes.length - offset;
}

/** Commands that read standard input run here only if it is empty. */
export const readSync = (fd: number): number => (fd === 0 && host.inputEnded() ? 0 : needNode('standard input'));
