import { readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { type Answer, DaemonSlice } from '../../../test/fixtures/daemon-slice.js';
import { archive, METADATA, sha256 } from '../../../test/fixtures/images-slice.js';
import { Steps } from '../../../test/fixtures/steps.js';
import { until } from '../../../test/fixtures/until.js';
import { DescriptionKeeper } from './instances/exports/description-keeper.js';
import { type InstanceDrivers, InstanceDriversOf } from './drivers/instance-drivers.port.js';
import { type NetworkDrivers, NetworkDriversOf } from './networks/network-drivers.port.js';

/**
 * Everything that takes several steps, interrupted once at each of them: by a failure, and by the death of the daemon.
 * Afterwards it is done or undone, doing it again succeeds, and when all is taken back nothing is left over.
 */

let slice: DaemonSlice;
let steps: Steps;
let backup: Buffer;
let volumeBackup: Buffer;

type Method = 'POST' | 'PUT' | 'DELETE';
/** One request. @returns Its error; empty: it succeeded. */
type Work = () => Promise<string>;
const work =
  (method: Method, path: string, body?: unknown, headers: Readonly<Record<string, string>> = {}): Work =>
  async () => {
    const answer: Answer = await slice.ask(method, path, body, headers);
    return answer.status === 202 ? slice.outcome(answer) : answer.error;
  };
const I = '/1.0/instances';
const V = '/1.0/storage-pools/pool/volumes/custom';
const make = (path: string, body: object): Work => work('POST', path, body);
const remove = (path: string): Work => work('DELETE', path);
const raw = { 'content-type': 'application/octet-stream' };
const exists = async (path: string): Promise<boolean> => (await slice.ask('GET', path)).status === 200;

/** Something that can be done and taken back, with things of its own. */
interface Deed {
  /** What must be there first, and how it goes away in the end. */
  readonly base?: readonly (readonly [Work, Work])[];
  readonly forth: Work;
  readonly back?: Work;
  readonly isDone?: () => Promise<boolean>;
}

const instance = (name: string): readonly [Work, Work] => [make(I, { name, source: { type: 'none' } }), remove(`${I}/${name}`)];
const snapshot = (of: string): readonly [Work, Work] => [make(`${of}/snapshots`, { name: 's' }), remove(`${of}/snapshots/s`)];
const volume = (name: string): readonly [Work, Work] => [make(V, { name }), remove(`${V}/${name}`)];
const pool = (name: string): readonly [Work, Work] => [
  make('/1.0/storage-pools', { name, driver: 'dir' }),
  remove(`/1.0/storage-pools/${name}`),
];
const made = (path: string, forth: Work): Deed => ({ forth, back: remove(path), isDone: () => exists(path) });
const renamed = (folder: string, from: string, to: string): Deed => ({
  forth: make(`${folder}/${from}`, { name: to }),
  back: make(`${folder}/${to}`, { name: from }),
  isDone: () => exists(`${folder}/${to}`),
});
/** What is known of an instance and its volume; its files stay, as after the loss of a database. */
async function lose(name: string): Promise<string> {
  await slice.get(DescriptionKeeper).settled();
  for (const table of ['instances', 'storage_volumes']) {
    const query = `PRAGMA foreign_keys=ON; DELETE FROM ${table} WHERE name = '${name}'`;
    await slice.ok('POST', '/internal/sql', { database: 'global', query });
  }
  rmSync(join(slice.dir, 'containers', name), { force: true });
  return '';
}
const image = (key: string): Buffer => archive({ 'metadata.yaml': METADATA, 'rootfs/etc/motd': key });

/** By name; `k` is part of the names of everything a deed makes. */
const DEEDS: Readonly<Record<string, (k: string) => Deed>> = {
  'create an instance': (k) => made(`${I}/${k}`, instance(k)[0]),
  'create an instance from an image': (k) => made(`${I}/${k}`, make(I, { name: k, source: { type: 'image', alias: 'image' } })),
  'copy an instance': (k) => ({
    base: [instance(k), snapshot(`${I}/${k}`)],
    ...made(`${I}/${k}x`, make(I, { name: `${k}x`, source: { type: 'copy', source: k } })),
  }),
  'rename an instance': (k) => ({ base: [instance(k), snapshot(`${I}/${k}`)], ...renamed(I, k, `${k}x`) }),
  'move an instance to another pool': (k) => ({
    base: [instance(k), snapshot(`${I}/${k}`)],
    forth: make(`${I}/${k}`, { name: k, migration: true, pool: 'other' }),
    back: make(`${I}/${k}`, { name: k, migration: true, pool: 'pool' }),
    isDone: () => exists(`/1.0/storage-pools/other/volumes/container/${k}`),
  }),
  'move an instance to another project': (k) => ({
    base: [instance(k), snapshot(`${I}/${k}`)],
    forth: make(`${I}/${k}`, { name: k, migration: true, project: 'elsewhere' }),
    back: make(`${I}/${k}?project=elsewhere`, { name: k, migration: true, project: 'default' }),
    isDone: () => exists(`${I}/${k}?project=elsewhere`),
  }),
  'rebuild an instance': (k) => ({ base: [instance(k)], forth: make(`${I}/${k}/rebuild`, { source: { type: 'none' } }) }),
  'take a snapshot': (k) => ({ base: [instance(k)], ...made(`${I}/${k}/snapshots/s`, snapshot(`${I}/${k}`)[0]) }),
  'rename a snapshot': (k) => ({ base: [instance(k), snapshot(`${I}/${k}`)], ...renamed(`${I}/${k}/snapshots`, 's', 't') }),
  'restore a snapshot': (k) => ({ base: [instance(k), snapshot(`${I}/${k}`)], forth: work('PUT', `${I}/${k}`, { restore: 's' }) }),
  'publish an instance': (k) => ({
    base: [instance(k)],
    forth: make('/1.0/images', { source: { type: 'instance', name: k }, aliases: [{ name: k }], properties: { k } }),
    back: async () => {
      const { target }: { target: string } = await slice.ok('GET', `/1.0/images/aliases/${k}`);
      return remove(`/1.0/images/${target}`)();
    },
    isDone: () => exists(`/1.0/images/aliases/${k}`),
  }),
  'back up an instance': (k) => ({ base: [instance(k)], ...made(`${I}/${k}/backups/b`, make(`${I}/${k}/backups`, { name: 'b' })) }),
  'import an instance': (k) => made(`${I}/${k}`, work('POST', I, backup, { ...raw, 'x-incus-name': k })),
  'import an image': (k) => made(`/1.0/images/${sha256(image(k))}`, work('POST', '/1.0/images', image(k), raw)),
  'create a volume': (k) => made(`${V}/${k}`, volume(k)[0]),
  'copy a volume': (k) => ({
    base: [volume(k), snapshot(`${V}/${k}`)],
    ...made(`${V}/${k}x`, make(V, { name: `${k}x`, source: { type: 'copy', pool: 'pool', name: k } })),
  }),
  'rename a volume': (k) => ({ base: [volume(k), snapshot(`${V}/${k}`)], ...renamed(V, k, `${k}x`) }),
  'move a volume to another pool': (k) => ({
    base: [volume(k), snapshot(`${V}/${k}`)],
    forth: make(`${V}/${k}`, { name: k, pool: 'other' }),
    back: make(`${V.replace('/pool/', '/other/')}/${k}`, { name: k, pool: 'pool' }),
    isDone: () => exists(`${V.replace('/pool/', '/other/')}/${k}`),
  }),
  'move a volume to another project': (k) => ({
    base: [volume(k), snapshot(`${V}/${k}`)],
    forth: make(`${V}/${k}`, { name: k, project: 'elsewhere' }),
    back: make(`${V}/${k}?project=elsewhere`, { name: k, project: 'default' }),
    isDone: () => exists(`${V}/${k}?project=elsewhere`),
  }),
  'take a snapshot of a volume': (k) => ({ base: [volume(k)], ...made(`${V}/${k}/snapshots/s`, snapshot(`${V}/${k}`)[0]) }),
  'rename a snapshot of a volume': (k) => ({ base: [volume(k), snapshot(`${V}/${k}`)], ...renamed(`${V}/${k}/snapshots`, 's', 't') }),
  'restore a volume': (k) => ({ base: [volume(k), snapshot(`${V}/${k}`)], forth: work('PUT', `${V}/${k}`, { restore: 's' }) }),
  'back up a volume': (k) => ({ base: [volume(k)], ...made(`${V}/${k}/backups/b`, make(`${V}/${k}/backups`, { name: 'b' })) }),
  'import a volume': (k) => made(`${V}/${k}`, work('POST', V, volumeBackup, { ...raw, 'x-incus-name': k })),
  'recover an instance': (k) => ({
    base: [
      pool(k),
      [make(I, { name: k, source: { type: 'none' }, devices: { root: { type: 'disk', path: '/', pool: k } } }), remove(`${I}/${k}`)],
      snapshot(`${I}/${k}`),
      [() => lose(k), () => Promise.resolve('')],
    ],
    forth: make('/internal/recover/import', { pools: [{ name: k }] }),
    isDone: () => exists(`${I}/${k}`),
  }),
  'create a network': (k) =>
    made(`/1.0/networks/${k}`, make('/1.0/networks', { name: k, config: { 'ipv4.address': 'none', 'ipv6.address': 'none' } })),
  'create a pool': (k) => made(`/1.0/storage-pools/${k}`, pool(k)[0]),
};

/** A deed, or the taking back of one, as something to interrupt. */
interface Case {
  readonly before: readonly Work[];
  readonly run: Work;
  /** Undefined: it can always be done again. */
  readonly isDone: (() => Promise<boolean>) | undefined;
  readonly after: readonly Work[];
}

/** Ends the names of cases in which a deed is taken back. */
const BACK = ', taken back';

function caseOf(name: string, key: string): Case {
  const deed = DEEDS[name.replace(BACK, '')]?.(key);
  if (deed === undefined) throw new Error(`no deed ${name}`);
  const { base = [], forth, back, isDone } = deed;
  const before = base.map(([first]) => first);
  const after = base.map(([, second]) => second).reverse();
  if (!name.endsWith(BACK) || back === undefined || isDone === undefined)
    return { before, run: forth, isDone, after: [...(back === undefined ? [] : [back]), ...after] };
  // What was taken back can be done again: its name is free.
  return { before: [...before, forth], run: back, isDone: async () => !(await isDone()), after: [forth, back, ...after] };
}

async function start(dir?: string): Promise<void> {
  slice = await DaemonSlice.start(dir);
  steps = new Steps();
  steps.watch('database', slice.store, ['transaction']);
  for (const contract of ['pools', 'volumes', 'snapshots', 'images', 'transfers'] as const) steps.watch(contract, slice.pools[contract]);
  steps.watch('network', slice.get<NetworkDrivers>(NetworkDriversOf.token as never).get('bridge') ?? {});
  steps.watch('instance', slice.get<InstanceDrivers>(InstanceDriversOf.token as never).get('container') ?? {});
}

beforeAll(async () => {
  await start();
  for (const name of ['pool', 'other']) await slice.ok('POST', '/1.0/storage-pools', { name, driver: 'dir' });
  const root = { devices: { root: { type: 'disk', path: '/', pool: 'pool' } } };
  await slice.ok('PUT', '/1.0/profiles/default', root);
  await slice.ok('POST', '/1.0/projects', { name: 'elsewhere', config: { 'features.images': 'false' } });
  await slice.ok('PUT', '/1.0/profiles/default?project=elsewhere', root);
  await must([work('POST', '/1.0/images', image('base'), { ...raw, 'x-incus-aliases': 'alias=image' })]);
  await must([...[instance('c'), snapshot(`${I}/c`), volume('v'), snapshot(`${V}/v`)].map(([first]) => first)]);
  await must([make(`${I}/c/backups`, { name: 'b' }), make(`${V}/v/backups`, { name: 'b' })]);
  backup = readFileSync(join(slice.dir, 'backups/instances/c/b'));
  volumeBackup = readFileSync(join(slice.dir, 'backups/custom/pool/default_v/b'));
});
afterAll(() => slice.dispose());

async function must(works: readonly Work[]): Promise<void> {
  for (const one of works) {
    const error = await one();
    if (error !== '') throw new Error(error);
  }
}

/** All files but the daemon's own, the number of rows of each table, and what is noted as under way. */
function everything(): string[] {
  const own = /^(database|logs|run)(\/|$)|^[^/]*\.(crt|key|socket)$|backup\.yaml$/;
  const files = (readdirSync(slice.dir, { recursive: true }) as string[]).filter((path) => !own.test(path));
  const rows = slice.store.readNow((view) =>
    view
      .all<{ name: string }>("SELECT name FROM sqlite_schema WHERE type = 'table' AND sql NOT LIKE '%VIRTUAL%'")
      .filter(({ name }) => !['warnings', 'commits', 'sqlite_sequence', 'operations', 'id_blocks', 'refusals', 'audit_log'].includes(name))
      .map(({ name }) => `${name}: ${view.get<{ count: number }>(`SELECT count(*) AS count FROM "${name}"`)?.count ?? 0}`),
  );
  return [...files, ...rows, ...slice.local.journal.list().map((intent) => JSON.stringify(intent))].sort();
}

type Interruption = 'failure' | 'crash';

/** Whoever neither ends nor comes to the step waits for what another one holds that was stopped. */
const STUCK_MS = 30_000;

/** @returns The step it was interrupted at; undefined: it has fewer. */
async function interrupt(one: Case, step: number, by: Interruption): Promise<string | undefined> {
  if (by === 'failure') steps.failAt(step);
  const frozen = by === 'crash' ? steps.freezeAt(step) : new Promise<void>(() => undefined);
  const stuck = delay(STUCK_MS, 'stuck', { ref: false });
  if ((await Promise.race([one.run().catch(() => ''), frozen, stuck])) === 'stuck') throw new Error('it waits for something else');
  return steps.disarm();
}

/** Interrupts each at the same step: one death of the daemon is enough for all. @returns Those that have so many. */
async function round(names: readonly string[], step: number, by: Interruption): Promise<string[]> {
  const cases = names.map((name, index) => ({
    name,
    one: caseOf(name, `${by.slice(0, 1)}${step}n${index}${name.endsWith(BACK) ? 'b' : 'f'}`),
  }));
  await Promise.all(cases.map(({ one }) => must(one.before)));
  const under: { readonly one: Case; readonly name: string; readonly at: string | undefined }[] = [];
  // One after the other: steps are counted for one of them at a time.
  for (const { name, one } of cases) {
    const at = await interrupt(one, step, by).catch((cause: Error) => {
      throw new Error(`${name}, ${by} at step ${step}: ${cause.message}`, { cause });
    });
    under.push({ name, one, at });
  }
  if (by === 'crash') {
    steps.kill();
    await slice.crash();
    await start(slice.dir);
    // Moves are settled while the daemon already serves.
    await until(() => slice.local.journal.list().length === 0, 10_000, 'the start to finish what was interrupted');
  }
  await Promise.all(
    under.map(async ({ one, name, at }) => {
      const told = `${name}, ${by} at step ${step} (${at ?? 'none'})`;
      if (one.isDone === undefined || !(await one.isDone())) {
        const error = await one.run();
        if (error !== '') wrong.push(`${told}, again: ${error}`);
      }
      await must(one.after).catch((error: Error) => wrong.push(`${told}, taken back: ${error.message}`));
    }),
  );
  return under.filter(({ at }) => at !== undefined).map(({ name }) => name);
}

let wrong: string[] = [];

test.each(['crash', 'failure'] as const)(
  'a %s at any step leaves nothing half done',
  async (by) => {
    wrong = [];
    const before = everything();
    const all = Object.keys(DEEDS);
    // Apart: who is frozen may hold what the taking back of the same waits for.
    for (const group of [all, all.filter((name) => DEEDS[name]?.('').back !== undefined).map((name) => `${name}${BACK}`)]) {
      let names = group;
      for (let step = 1; names.length > 0; step++) names = await round(names, step, by);
    }
    // What could not be removed goes with the next start at the latest.
    await slice.stop();
    await start(slice.dir);
    const after = everything();
    wrong.push(...after.filter((line) => !before.includes(line)).map((line) => `left over: ${line}`));
    wrong.push(...before.filter((line) => !after.includes(line)).map((line) => `gone: ${line}`));
    expect(wrong).toEqual([]);
  },
  300_000,
);
