import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Duplex } from 'node:stream';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { sampleOf } from '../../../../../test/fixtures/sample.js';
import { AccessWorld, CALLERS, type CallerName, SECRET } from '../../../../../test/fixtures/access-world.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { FEATURES } from '../../daemon/daemon.module.js';
import { servedRoutes, unnamed } from '../http/served-routes.js';
import { type Upgrades, UpgradesOf } from '../http/upgrades.js';

/** Who may what, for everything that is served. `access-matrix.txt` has the answers; real connections are asked. */

interface Row {
  readonly codes: string;
  /** Method, path with placeholders, and a body where it matters. */
  readonly request: string;
  readonly method: string;
  readonly path: string;
  readonly body: string | undefined;
}

const ROWS: readonly Row[] = readFileSync(join(import.meta.dirname, 'access-matrix.txt'), 'utf8')
  .split('\n')
  .filter((line) => line !== '' && !line.startsWith('#'))
  .map((line) => {
    const [codes = '', request = ''] = line.split('  ');
    const [, method = '', path = '', body] = /^(\S+) (\S+)(?: (.*))?$/.exec(request) ?? [];
    return { codes, request, method, path, body };
  });
const isUpgrade = ({ method }: Row): boolean => ['WS', 'SFTP', 'NBD', 'TCP'].includes(method);
const plainPath = ({ path }: Row): string => path.split('?')[0] ?? '';

let slice: DaemonSlice;
let world: AccessWorld;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  world = await AccessWorld.make(slice);
});
afterAll(async () => {
  await world.close();
  await slice.dispose();
});

test('whatever is served has a row', () => {
  const covered = new Set(ROWS.map((row) => `${row.method} ${unnamed(plainPath(row))}`));
  expect(servedRoutes(FEATURES).filter((route) => !covered.has(route))).toEqual([]);
  const upgrades = ROWS.filter(isUpgrade).map(plainPath);
  const { paths } = slice.get<Upgrades>(UpgradesOf.token as never);
  expect(paths.filter((path) => !upgrades.some((known) => path.test(known)))).toEqual([]);
});

const QUERIES = [
  'project=ours&recursion=2',
  'project=theirs',
  'project=theirs&recursion=1',
  '',
  'recursion=1',
  'all-projects=true',
  'all-projects=true&recursion=2',
  'project=ours&target=none&recursion=1',
];

/** Paths at which `caller` reads about the other project, asked for in all ways there are. */
async function seen(caller: CallerName, queries: readonly string[]): Promise<string[]> {
  const reads = ROWS.filter((row) => row.method === 'GET' && !row.path.includes('?') && !row.path.startsWith('/internal/')).map(plainPath);
  const templates = new Set(reads.flatMap((path) => [path, world.others(path, 'their'), world.others(path, 'default')]));
  const found: string[] = [];
  for (const template of templates)
    await Promise.all(
      queries.map(async (query) => {
        const path = await world.path(`${template}?${query}`);
        const { status, body } = await world.ask(caller, { method: 'GET', path });
        if (status < 300 && body.includes(SECRET)) found.push(path);
      }),
    );
  return found;
}

test('who is limited to one project reads nothing about another, however it is asked for', async () => {
  expect((await seen('other', ['project=theirs'])).length).toBeGreaterThan(20);
  expect(await seen('own', sampleOf('own', QUERIES))).toEqual([]);
  expect(await seen('admin', sampleOf('admin', QUERIES))).toEqual([]);
  expect(await seen('stranger', ['project=theirs&recursion=1', 'all-projects=true&recursion=1'])).toEqual([]);
});

/** Bodies that nothing accepts: who gets as far as having one read is let in, and nothing is changed. */
const USELESS: Readonly<Record<string, string>> = { POST: '[]', PUT: '[]', PATCH: '[]' };

test('everybody gets the answers of the matrix', async () => {
  // The rows that may change something always run, because later rows depend on them.
  const harmless = ROWS.filter(({ method, body }) => method === 'GET' || (method in USELESS && body === undefined));
  const sample = sampleOf('rows', harmless);
  const rows = ROWS.filter((row) => sample.includes(row) || !harmless.includes(row));
  const answered: string[] = [];
  for (const { request, method, path, body = USELESS[method] } of rows) {
    const codes: number[] = [];
    for (const caller of CALLERS) codes.push((await world.ask(caller, { method, path: await world.path(path), body })).status);
    answered.push(`${codes.join(' ')}  ${request}`);
  }
  expect(answered).toEqual(rows.map(({ codes, request }) => `${codes}  ${request}`));
  // Thousands of connections, on a machine that may be busy.
}, 600_000);

test('a certificate that is taken away ends whatever was opened with it, at once', async () => {
  const open = async (method: string, template: string): Promise<Duplex> => {
    const { status, connection } = await world.ask('own', { method, path: await world.path(template) });
    if (connection === undefined) throw new Error(`${template}: ${status}`);
    return connection;
  };
  const connections = [
    await open('WS', '/1.0/events'),
    await open('WS', '/1.0/operations/{own-exec}/websocket?secret={secret}'),
    await open('SFTP', '/1.0/instances/{instance}/sftp'),
  ];
  const waiting = await world.begun('own', await world.path('/1.0/operations/{exec}/wait'));
  const ended = [...connections, waiting].map(
    (connection) => new Promise((resolve) => connection.resume().on('error', resolve).once('close', resolve)),
  );
  await slice.ok('DELETE', `/1.0/certificates/${world.client('own').certificate.fingerprint}`);
  await Promise.all(ended);
  expect((await world.ask('own', { method: 'GET', path: '/1.0/instances?project=ours' })).status).toBe(403);
});
