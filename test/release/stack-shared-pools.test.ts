/** A stack with disks in a shared and a local pool stays on one member, in a cluster with fake drivers. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { powerOff } from '../fixtures/fence.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(240_000);

const source = mkdtempSync(join(tmpdir(), 'incus-ts-stack-shared-'));
let cluster: FakeCluster;

const ok = (line: string, input?: string): string => cluster.member(1).ok(line.split(' '), { client: 'ours', input }).trim();
const refusal = (line: string): string => cluster.member(1).incus(line.split(' '), { client: 'ours' }).stderr;
/** Such as `RUNNING,m2`, once for all services that agree. */
const places = (): string[] => [...new Set(ok('list shop- -f csv -c sL').split('\n'))];
const failoverOf = (name: string): string => ok('protection list -f csv -c nf').match(new RegExp(`^${name},(.*)$`, 'm'))?.[1] ?? '';

interface Service {
  readonly root: 'local' | 'shared';
  /** It mounts the volume `data` of the local pool. */
  readonly hasData?: true;
}

/** As the client translates a Compose file. The stack ends up on `m2`. */
function apply(services: Readonly<Record<string, Service>>): void {
  const instances = Object.entries(services).map(([service, { root, hasData }]) => ({
    kind: 'instance',
    name: `shop-${service}`,
    image: 'base',
    location: 'm2',
    config: { 'user.compose.service': service },
    devices: {
      root: { type: 'disk', pool: root, path: '/' },
      ...(hasData && { data: { type: 'disk', pool: 'local', source: 'data', path: '/data' } }),
    },
  }));
  const documents = [{ kind: 'volume', name: 'data', pool: 'local', location: 'm2' }, ...instances];
  ok('apply -f - --stack compose.shop --prune --yes', documents.map((one) => `--- ${JSON.stringify(one)}`).join('\n'));
}

const MIXED = { db: { root: 'local', hasData: true }, files: { root: 'local', hasData: true }, web: { root: 'shared' } } as const;
const TIED = { cache: { root: 'local' }, db: { root: 'shared', hasData: true }, web: { root: 'shared' } } as const;

beforeAll(async () => {
  cluster = await FakeCluster.start('stack-shared', 3);
  cluster.importImage('base');
  ok('storage create local dir');
  ok(`storage create shared dir dir.shared=true ${['m1', 'm2', 'm3'].map((name) => `--member-config ${name}:source=${source}`).join(' ')}`);
  ok('config set cluster.offline_threshold=11 cluster.healing_threshold=11 cluster.cold_start_wait=0');
});

afterEach(() => void ok('stack down shop --volumes --yes'));

afterAll(async () => {
  await cluster.dispose();
  rmSync(source, { recursive: true, force: true });
});

test.each([
  ['both pools', MIXED],
  ['the shared pool', { db: { root: 'shared' }, web: { root: 'shared' } }],
] as const)('a stack with root disks in %s moves, is evacuated and returns as one', (_, services) => {
  apply(services);
  ok('stack move shop --target m3');
  expect(places()).toEqual(['RUNNING,m3']);
  ok('cluster evacuate m3 --force');
  expect(places()).toEqual([expect.stringMatching(/^RUNNING,m[12]$/)]);
  ok('cluster restore m3 --force');
  expect(places()).toEqual(['RUNNING,m3']);
  ok('stack move shop --target m2');
});

test('one service moves away from its stack only with a label of its own', () => {
  apply({ db: { root: 'local' }, web: { root: 'local' } });
  ok('stop shop-web --force');
  expect(refusal('move shop-web --target m3')).toContain('cannot be placed on member "m3"');
  ok('config set shop-web placement.label=web');
  ok('move shop-web --target m3');
  expect(places()).toEqual(['RUNNING,m2', 'STOPPED,m3']);
  ok('move shop-web --target m1');
});

test('a local volume of a service on the shared pool keeps the whole stack on its member, and each command says so', async () => {
  apply(TIED);
  expect(refusal('stack move shop --target m3')).toMatch(/Nothing was changed.*Volume "data" is in the local pool "local"/);
  expect(places()).toEqual(['RUNNING,m2']);
  ok('cluster evacuate m2 --force');
  expect(places()).toEqual(['STOPPED,m2']);
  ok('cluster restore m2 --force');
  expect(places()).toEqual(['RUNNING,m2']);

  ok('stack set shop replication.members=m2,m3');
  await until(() => failoverOf('shop-cache').startsWith('MANUAL'), 60_000, 'the replica');
  expect(ok('protection list -f json')).toContain('cannot follow a root disk in a shared pool');
  expect(failoverOf('shop-web')).not.toContain('AUTOMATIC');
});

test('a protected stack in both pools fails over as one, by hand and after a power cut, with its stopped service', async () => {
  apply({ ...MIXED, job: { root: 'shared' } });
  ok('stop shop-job');
  ok('stack set shop replication.members=m2,m3');
  const untilAutomatic = (): Promise<unknown> =>
    until(() => ['shop-db', 'shop-files', 'shop-web'].every((name) => failoverOf(name).startsWith('AUTOMATIC')), 15_000, 'the replicas');
  await untilAutomatic();
  ok('replication failover shop-db');
  expect(places().sort()).toEqual(['RUNNING,m3', 'STOPPED,m3']);

  await untilAutomatic();
  await powerOff(cluster.member(3));
  await until(() => places().sort().join(' ') === 'RUNNING,m2 STOPPED,m2', 90_000, 'the failover');
  await cluster.member(3).launch();
});

test('a service on the shared pool does not fail over without a replicated one that has no replica', async () => {
  apply({ db: { root: 'local', hasData: true }, web: { root: 'shared' } });
  // A volume of the same name keeps the replica from being made.
  ok('storage volume create local data --target m3');
  ok('stack set shop replication.members=m2,m3');
  await until(() => ['shop-db', 'shop-web'].every((name) => failoverOf(name).startsWith('BLOCKED')), 20_000, 'both to be blocked');
  ok('storage volume delete local data --target m3');
});

test('a stopped service that cannot leave does not keep healing from the rest of a stack on the shared pool', async () => {
  apply({ job: { root: 'shared' }, web: { root: 'shared' } });
  ok('config set shop-job cluster.evacuate=stop');
  ok('stop shop-job');
  await until(() => failoverOf('shop-web').startsWith('AUTOMATIC'), 10_000, 'an automatic failover');
  expect(failoverOf('shop-job')).toContain('NONE');
});
