/** The Node in the Debian packages, whichever Node builds them. See decision 15. */
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { install } from '../downloads/install.mjs';
import { pinOf } from '../downloads/pins.mjs';

export const RUNTIME_MAJOR = 26;
/** Its name in pins.json. */
export const RUNTIME = `node-${RUNTIME_MAJOR}`;

export const runtimeNode = () => join(install(RUNTIME), 'bin/node');

/** The date makes a newer OpenSSL under the same Node an upgrade. */
export function runtimeVersion() {
  const { archives, date } = pinOf(RUNTIME);
  return `${archives[0].version}+${date}`;
}

/** @returns The program and the shared libraries that came with it and that it loads, relative to its installation. */
export function runtimeFiles() {
  const directory = install(RUNTIME);
  const files = new Set(['bin/node']);
  for (const file of files) {
    const headers = execFileSync('objdump', ['-p', join(directory, file)], { encoding: 'utf8' });
    for (const [, name] of headers.matchAll(/NEEDED +(\S+)/g)) if (existsSync(join(directory, `lib/${name}`))) files.add(`lib/${name}`);
  }
  return [...files];
}
