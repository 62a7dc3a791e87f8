import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { existsSync } from '../lanes/blocking.js';

/** That of `INCUS_SIDECAR`, or one in a directory above this code: where packages install it, or where the build leaves it. Empty: none. */
export function findSidecar(environment: Readonly<Record<string, string | undefined>>): string {
  if (environment['INCUS_SIDECAR']) return resolve(environment['INCUS_SIDECAR']);
  for (let folder = dirname(fileURLToPath(import.meta.url)); ; folder = dirname(folder)) {
    const places = [join(folder, 'incus-sidecar'), join(folder, '.build/native/incus-sidecar')];
    const found = places.find((path) => existsSync(path));
    if (found !== undefined || folder === dirname(folder)) return found ?? '';
  }
}
