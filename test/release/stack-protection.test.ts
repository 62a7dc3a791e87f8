/** The protection and the member of a Compose stack, in a cluster with fake drivers. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import type { NetworkForward } from '@incus/api/networks/network-forward.js';
import type { CommandResult } from '../fixtures/daemon.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { quickRepository } from '../fixtures/restic-repository.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(180_000);

const repository = mkdtempSync(join(tmpdir(), 'incus-ts-stack-repository-'));
let cluster: FakeCluster;

const run = (line: string): CommandResult => cluster.member(1).incus(line.split(' '), { client: 'ours' });
const ok = (line: string, input?: string): string => cluster.member(1).ok(line.split(' '), { client: 'ours', input }).trim();
const membersOfShop = (): string[] => [...new Set(ok('list shop- -f csv -c L').split('\n'))];
const replicated = (): string[] => ok('replication list -f csv -c n').split('\n').filter(Boolean).sort();

/** As the client translates a Compose file. Only `db` has a volume. */
function apply(...services: readonly string[]): void {
  const instances = services.map((service) => ({
    kind: 'instance',
    name: `shop-${service}`,
    image: 'base',
    restart: true,
    config: { 'user.compose.service': service, 'backups.volumes': 'stack', 'boot.autostart': 'false' },
    devices: service === 'db' ? { data: { type: 'disk', pool: 'default', source: 'data', path: '/data' } } : {},
  }));
  const documents = [{ kind: 'volume', name: 'data', pool: 'default' }, ...instances];
  ok('apply -f - --stack compose.shop --prune --yes', documents.map((one) => `--- ${JSON.stringify(one)}`).join('\n'));
}

const untilAutomatic = (count: number): Promise<unknown> =>
  until(() => ok('protection list -f csv -c nf').match(/^shop-.*AUTOMATIC/gm)?.length === count, 60_000, 'the replicas');

beforeAll(async () => {
  cluster = await FakeCluster.start('stack-protection', 3);
  cluster.importImage('base');
  ok('storage create default dir');
  ok('profile device add default root disk path=/ pool=default');
  const password = join(cluster.member(1).dir, 'password');
  writeFileSync(password, 'secret\n');
  await quickRepository(repository, 'secret');
  ok(`backup repository create offsite ${repository} --password-file ${password}`);
});

afterEach(() => void ok('stack down shop --volumes --yes'));

afterAll(async () => {
  await cluster.dispose();
  rmSync(repository, { recursive: true });
});

test('services without placement keys stay together, and come up beside their volume', () => {
  apply('cache', 'db', 'web');
  expect(membersOfShop()).toHaveLength(1);
  const other = membersOfShop()[0] === 'm3' ? 'm2' : 'm3';
  ok(`stack move shop --target ${other}`);
  ok('stack down shop');
  apply('cache', 'db', 'web');
  expect(membersOfShop()).toEqual([other]);

  ok(`cluster evacuate ${other} --force`);
  expect(membersOfShop()).toHaveLength(1);
  expect(ok('list shop- -f csv -c s')).toBe('RUNNING\nRUNNING\nRUNNING');
  ok(`cluster restore ${other} --force`);
});

test('one command gives a stack replicas and backups, which later services get too', async () => {
  apply('db');
  expect(ok('protection enable shop')).toContain('Back up stack "shop" to "offsite"');
  expect(ok('protection enable shop --dry-run')).toContain('Nothing to change');
  apply('db', 'web');
  await untilAutomatic(2);
  expect(ok('config get shop-web backups.schedule --expanded')).toBe('@daily');
  expect(run('protection disable shop-web').stderr).toContain('is replicated by its stack');

  expect(ok('protection disable shop')).toContain('Its backups go on');
  await until(() => replicated().length === 0, 60_000, 'the replicas to go');
  expect(ok('stack get shop backups.repository')).toBe('offsite');
});

test('a stack whose instances were protected by their names protects a new one, until they are disabled', async () => {
  apply('db', 'web');
  ok('protection enable shop-db shop-web');
  expect(ok('config get shop-db replication.members')).toBe(ok('stack get shop replication.members'));
  apply('db', 'web', 'search');
  await untilAutomatic(3);
  expect(ok('protection disable shop-db shop-web')).toContain('the replicas of "shop-search" are deleted too');
  await until(() => replicated().length === 0, 60_000, 'the replicas to go');
});

test('the command neither weakens the stack for the keys of one service, nor promises backups that those prevent', () => {
  apply('db');
  ok('config set shop-db backups.schedule=@never');
  expect(run('protection enable shop').stderr).toContain('Unset backups.schedule of instance "shop-db"');
  apply('db', 'web');
  ok('stack set shop backups.repository=offsite backups.schedule=@never replication.members=m1,m2,m3 replication.interval=1m');
  ok('config set shop-web replication.interval=1h');
  const plan = ok('protection enable shop --dry-run');
  expect(plan).toContain('backups.schedule=@daily');
  expect(plan).not.toContain('replication.interval');
});

test('a stack whose data is in a host path comes up on the member that has it', () => {
  const data = { type: 'disk', source: mkdtempSync(join(cluster.member(1).dir, '..', 'data-')), path: '/data' };
  const up = (location = ''): void => {
    const documents = ['cache', 'db'].map((service) => ({
      ...{ kind: 'instance', name: `shop-${service}`, image: 'base', location },
      config: { 'user.compose.service': service },
      devices: service === 'db' ? { 'disk-data': data } : {},
    }));
    ok('apply -f - --stack compose.shop --prune --yes', documents.map((one) => `--- ${JSON.stringify(one)}`).join('\n'));
  };
  // The scheduler would choose a member without instances.
  ok('init base neighbour --target m3');
  up('m3');
  ok('stack down shop');
  up();
  expect(membersOfShop()).toEqual(['m3']);
  ok('delete neighbour');
});

test('the address of a stack follows a changed port, network and service, and takes no port of a different instance', () => {
  const mesh = (name: string, net: number): object => ({
    kind: 'network',
    name,
    type: 'mesh',
    config: { 'ipv4.address': `10.9.${net}.1/24`, 'ipv6.address': 'none' },
  });
  const nic = (network: string, address: string): object => ({ type: 'nic', network, 'ipv4.address': address });
  const service = (name: string, devices: object): object => ({
    ...{ kind: 'instance', name: `shop-${name}`, image: 'base', devices },
    config: { 'user.compose.service': name },
  });
  const documents = [
    ...[mesh('front', 0), mesh('back', 1)],
    service('db', { eth0: nic('front', '10.9.0.10') }),
    service('web', { eth0: nic('back', '10.9.1.11'), eth1: nic('front', '10.9.0.11') }),
  ];
  ok('apply -f - --stack compose.shop --yes', documents.map((one) => `--- ${JSON.stringify(one)}`).join('\n'));
  const enable = 'protection enable shop --no-backups --address 192.0.2.7 --port';
  const targets = (): string[] =>
    (JSON.parse(ok('query /1.0/networks/front/forwards/192.0.2.7')) as NetworkForward).ports.map(
      (port) => `${port.listen_port} ${port.target_address}:${port.target_port}`,
    );
  ok('network forward create front 192.0.2.7');
  ok('network forward port add front 192.0.2.7 tcp 80 10.9.0.11 8080');
  ok('network forward port add front 192.0.2.7 tcp 25 10.9.0.12 25');

  ok(`${enable} 80:9090`);
  expect(targets()).toEqual(['25 10.9.0.12:25', '80 10.9.0.11:9090']);
  expect(run(`${enable} 25`).stderr).toContain('a different target');
  ok('init base neighbour --network front --device eth0,ipv4.address=10.9.0.12');
  expect(run(`${enable} 25 --service db`).stderr).toContain('a different target');
  ok('delete neighbour');
  ok(`${enable} 80:81 --port 25:26 --service db`);
  expect(targets()).toEqual(['80 10.9.0.10:81', '25 10.9.0.10:26']);
});
