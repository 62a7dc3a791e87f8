#!/usr/bin/env node
/**
 * The Debian packages of a released commit, to upgrade from: built from this clone's history once and kept in INCUS_TEST_CACHE.
 * Takes a few minutes the first time. Prints the paths, one a line.
 */
import { execFileSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { fromReleased } from '../fixtures/released-sources.mjs';

const packages = fromReleased('9d86195f8', (checkout) => {
  const out = join(checkout, '../packages');
  const args = ['tools/package/main.mjs', 'incus-ts-node', 'incus-ts-client', 'incus-ts', '--out', out];
  execFileSync(process.execPath, args, { cwd: checkout, stdio: ['ignore', 'ignore', 'inherit'] });
  return out;
});
for (const name of readdirSync(packages)) console.log(join(packages, name));
