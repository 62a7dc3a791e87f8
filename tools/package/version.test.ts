import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { RELEASE, releaseOfSchema } from '@incus/api/server/release.js';
import { migrations } from '@incus/db/migrations/all.js';
import { VERSION } from '../version.mjs';
import { root } from './place.mjs';

const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const manifest = (path: string) => JSON.parse(read(path)) as { version?: string; workspaces: string[] };

test('the programs, the newest schema step and the lock file have the version of package.json', () => {
  expect(RELEASE).toBe(VERSION);
  expect(releaseOfSchema(migrations.at(-1)?.version ?? 0)).toBe(VERSION);
  expect(manifest('package-lock.json').version).toBe(VERSION);
});

test('no workspace has a version of its own', () => {
  expect(manifest('package.json').workspaces.filter((path) => 'version' in manifest(`${path}/package.json`))).toEqual([]);
});

test('the changelog of the client library begins with this version', () => {
  expect(/^## (.*)/m.exec(read('libs/client/CHANGELOG.md'))?.[1]).toBe(VERSION);
});
