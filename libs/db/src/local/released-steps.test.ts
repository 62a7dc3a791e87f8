/** A database records only the number of a schema step, so a change of a released step would never reach existing servers. */
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { RELEASE, releaseOfSchema } from '@incus/api/server/release.js';
import { migrations } from '../migrations/all.js';
import type { Migration } from '../migrations/migrate.js';
import { localMigrations } from './local-store.js';

type Digests = Readonly<Record<string, string>>;

const FILE = join(import.meta.dirname, '../../../../test/fixtures/released/schema-steps.json');
const recorded = JSON.parse(readFileSync(FILE, 'utf8')) as { readonly global: Digests; readonly local: Digests };

const isReleased = (schema: number): boolean => releaseOfSchema(schema) !== RELEASE;

function digestOf({ sql, sqlWhenFrom = {} }: Migration): string {
  const hash = createHash('sha256').update(sql);
  for (const [from, more] of Object.entries(sqlWhenFrom)) hash.update(`${from}:${more.trim().replaceAll(/\s+/g, ' ')}`);
  return hash.digest('hex').slice(0, 16);
}

const digestsOf = (steps: readonly Migration[]): Digests => Object.fromEntries(steps.map((step) => [step.version, digestOf(step)]));

test('the released steps of the global database are unchanged: put a change into the step of the coming release', () => {
  expect(digestsOf(migrations.filter(({ version }) => isReleased(version)))).toEqual(recorded.global);
});

test('the released steps of local.db are unchanged: add a step that awaits the schema of the coming release', () => {
  expect(digestsOf(localMigrations.filter(({ awaitsSchema = 0 }) => isReleased(awaitsSchema)))).toEqual(recorded.local);
});
