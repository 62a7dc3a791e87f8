/** Rules for the sources that the linter cannot express. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';

const ROOT = join(import.meta.dirname, '..');

/** The paths and texts of the TypeScript sources below a directory, without tests. */
const sourcesIn = (directory: string): { path: string; text: string }[] =>
  readdirSync(join(ROOT, directory), { recursive: true, encoding: 'utf8' })
    .filter((name) => /(?<!\.test)\.tsx?$/.test(name))
    .map((name) => ({ path: join(directory, name), text: readFileSync(join(ROOT, directory, name), 'utf8') }));

test('the daemon reads the time with clock.now() or clock.timestamp(), never with new Date()', () => {
  const offenders = sourcesIn('apps/incusd/src').filter(({ text }) => text.includes('new Date()'));
  expect(offenders.map(({ path }) => path)).toEqual([]);
});
