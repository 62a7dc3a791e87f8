import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { sampleOf } from '../../../../test/fixtures/sample.js';
import { type Guard, GUARDS } from '../../../../test/fixtures/admission/guards.js';
import { type Cell, type Way, WAYS } from '../../../../test/fixtures/admission/ways.js';
import { Project, World } from '../../../../test/fixtures/admission/world.js';
import { PROJECT_CONFIG_CHECKS } from './project-config.js';

/** Every guard against every way in, on a running daemon. `admission-matrix.txt` has the outcomes; UPDATE_MATRIX=1 writes it. */

const FILE = join(import.meta.dirname, 'admission-matrix.txt');
const LINES = readFileSync(FILE, 'utf8').split('\n');
const IS_UPDATE = process.env['UPDATE_MATRIX'] === '1';
const rows = new Map<string, string>();

let world: World;
beforeAll(async () => {
  world = await World.start();
});
afterAll(async () => {
  await world.slice.dispose();
  if (IS_UPDATE) writeFileSync(FILE, [...LINES.filter((line) => line.startsWith('#')), ...legend(), ...rows.values(), ''].join('\n'));
});

const legend = (): string[] => WAYS.map(({ name }, column) => `${'|'.repeat(column)}+ ${name}`);

test('every limit and restriction of a project has a row', () => {
  const keys = [...Object.keys(PROJECT_CONFIG_CHECKS).filter((key) => /^(limits|restricted)\b/.test(key)), 'limits.disk.pool.*'];
  // The firewall enforces that one, and no request is refused for it.
  const covered = new Set([...GUARDS.map(({ name }) => name.split(' ')[0]), 'restricted.networks.spoofing']);
  expect(keys.filter((key) => !covered.has(key))).toEqual([]);
});

test('every file that writes an instance, profile, volume, bucket, snapshot or network belongs to a column', () => {
  const writes =
    /\b((insert|update)(Instance|Profile|StorageVolume|Network|Bucket)|insert(Instance|Volume)Snapshot|moveStorageVolume|commitMove|defineNetwork)\(tx\b/;
  const source = join(import.meta.dirname, '..');
  // The planner of `incus apply` writes only to a copy of the database.
  const writers = readdirSync(source, { recursive: true, encoding: 'utf8' }).filter(
    (file) =>
      file.endsWith('.ts') &&
      !file.endsWith('.test.ts') &&
      !file.startsWith('stacks/apply/') &&
      writes.test(readFileSync(join(source, file), 'utf8')),
  );
  expect(writers.sort()).toEqual(WAYS.flatMap((way) => way.writers).sort());
  expect(LINES.filter((line) => /^[|+]/.test(line))).toEqual(legend());
});

test.each(GUARDS)('$name holds on every way in', async (guard) => {
  const recorded = LINES.find((line) => line.endsWith(`  ${guard.name}`)) ?? '';
  const concerned = WAYS.filter((way) => way.concerns(guard));
  const sample = IS_UPDATE ? concerned : sampleOf(guard.name, concerned);
  let marks = '';
  for (const [column, way] of WAYS.entries()) {
    const known = recorded[column] ?? '.';
    if (!concerned.includes(way)) marks += '.';
    // A cell without a recorded outcome is always tried.
    else marks += sample.includes(way) || known === '.' ? await outcomeOf(guard, way) : known;
  }
  const row = `${marks}  ${guard.name}`;
  rows.set(guard.name, row);
  expect(marks).toMatch(/x/);
  expect(row).toBe(recorded);
});

async function outcomeOf(guard: Guard, way: Way): Promise<string> {
  const [home, other] = [await world.project(guard.features), await world.project(guard.features)];
  const mark = await tried({ world, guard, home, other }, way).catch((cause: unknown) => {
    throw new Error(`${way.name}: ${cause instanceof Error ? cause.message : String(cause)}`, { cause });
  });
  for (const { name } of [home, other]) await world.slice.ok('DELETE', `/1.0/projects/${name}?force=1`);
  return mark;
}

async function tried(cell: Cell, way: Way): Promise<string> {
  const { guard, home, other } = cell;
  for (const project of [home, other]) await guard.prepare?.(project);
  const attempt = await way.prepare(cell);
  await home.setRules(guard.refusing);
  await guard.take?.(home);
  if (guard.isForTenants === true) await Project.giveToTenant(world, [home, other]);
  const before = await contentsOf(home);
  const refusal = await attempt();
  if (refusal === '') return acceptedAs(cell, way);
  expect(refusal).toMatch(guard.reason);
  expect(await contentsOf(home)).toEqual(before);
  // The same request succeeds without the guard, so it was the guard that refused it.
  await home.setRules(guard.allowing);
  await guard.release?.(home);
  const control = await attempt();
  if (way.failsAnyway === true) expect(control).not.toMatch(guard.reason);
  else expect(control).toBe('');
  return 'x';
}

/** @throws Error unless accepting the subject is right */
async function acceptedAs({ guard, home, other }: Cell, way: Way): Promise<string> {
  if (way.name === 'rebuild') return 'k';
  if (guard.take === undefined) throw new Error('accepted');
  await other.attempt('DELETE', 'instances/c');
  if (guard.isCheckedAtStart === true) {
    const start = (): Promise<string> => home.attempt('PUT', 'instances/c/state', { action: 'start' });
    expect(await start()).toMatch(guard.reason);
    await guard.release?.(home);
    expect(await start()).toBe('');
    return 'd';
  }
  const starts: string[] = [];
  for (const name of ['rival', 'c']) starts.push(await home.attempt('PUT', `instances/${name}/state`, { action: 'start' }));
  expect(starts.sort()).toEqual(['', expect.stringMatching(guard.reason)]);
  return 's';
}

const contentsOf = (project: Project): Promise<unknown> =>
  Promise.all(
    ['instances', 'profiles', 'networks', 'storage-pools/pool/volumes/custom', 'storage-pools/pool/buckets'].map((kind) =>
      project.get(`${kind}?recursion=1`),
    ),
  );
