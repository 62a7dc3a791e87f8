/** `incus apply` against a cluster with fake drivers. `test/release/compose.test.ts` runs real containers. */
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { CommandResult } from '../fixtures/daemon.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';

jest.setTimeout(120_000);

let cluster: FakeCluster;

const run = (input: string, ...args: string[]): CommandResult => cluster.member(1).incus(args, { client: 'ours', input });
const ok = (...args: string[]): string => cluster.member(1).ok(args, { client: 'ours' }).trim();
const apply = (input: string, ...flags: string[]): CommandResult => run(input, 'apply', '-f', '-', '--stack', 'shop', ...flags);

/** Users first, so that the server has to order them. */
const SHOP = `kind: instance
name: web
project: shop
image: base
depends_on: [db]
config: { user.release: 12.10, placement.label: shop }
---
kind: instance
name: db
project: shop
image: base
config: { placement.label: shop }
devices:
  data: { type: disk, pool: fast, source: data, path: /data }
---
{ kind: volume, name: data, pool: fast, project: shop }
---
kind: profile
name: default
project: shop
devices:
  root: { type: disk, path: /, pool: fast }
  eth0: { type: nic, network: shopbr0 }
---
{ kind: network, name: shopbr0, config: { ipv4.address: auto, ipv6.address: none, security.acls: shop, dns.zone.forward: shop.test } }
---
{ kind: acl, name: shop, ingress: [{ action: allow, source: "$office, 10.0.0.1" }] }
---
{ kind: address-set, name: office, addresses: ["2001:DB8::1"] }
---
{ kind: zone, name: shop.test }
---
{ kind: project, name: shop, config: { features.images: false, limits.instances: 2 } }
---
{ kind: pool, name: fast, driver: dir }
`;

beforeAll(async () => {
  cluster = await FakeCluster.start('apply', 2);
  cluster.importImage('base');
}, 180_000);

afterAll(() => cluster.dispose());

test('a plan with errors names them all, also those that only the objects together have, and changes nothing', () => {
  const more = '---\n{ kind: instance, name: third, project: shop }\n---\n{ kind: profile, name: bad, config: { limits.cpu: many } }\n';
  const { status, stderr } = apply(SHOP + more);
  expect(status).toBe(1);
  expect(stderr).toMatch(
    /2 errors:\n.*standard input:\d+: profile bad: Invalid CPU limit.*\n.*instance third in project shop: .*Reached maximum number/,
  );
  expect(ok('storage', 'list', '-f', 'csv')).toBe('');
});

test('a dry run tells drift, applying creates everything in order, and applying again changes nothing', () => {
  expect(apply(SHOP, '--dry-run')).toMatchObject({ status: 2, stdout: expect.stringContaining('Plan: 9 to create, 1 to update') });
  expect(ok('storage', 'list', '-f', 'csv')).toBe('');
  expect(apply(SHOP)).toMatchObject({ status: 0, stderr: '' });
  expect(ok('list', '--project', 'shop', '-f', 'csv', '-c', 'nsL,user.release')).toBe('db,RUNNING,m1,\nweb,RUNNING,m2,12.10');
  expect(apply(SHOP, '--dry-run', '--prune')).toMatchObject({ status: 0, stdout: 'No changes, 10 unchanged\n' });
});

test.each(['default', 'shop'])('the export of project %s applies without a change', (project) => {
  const exported = ok('apply', '--export', '--project', project);
  expect(exported).toContain(project === 'shop' ? 'image: base' : 'kind: pool');
  expect(run(exported, 'apply', '-f', '-', '--dry-run')).toMatchObject({ status: 0, stderr: '' });
});

test('keys that were set by hand stay, but --exact shows them and takes them back, on any member, and the plan says what needs a restart', () => {
  ok('config', 'set', '--project', 'shop', 'web', 'user.password=secret', 'security.idmap.isolated=true');
  expect(apply(SHOP)).toMatchObject({ status: 0, stdout: 'No changes, 10 unchanged\n' });
  ok('stop', '--project', 'shop', 'db');
  const { stdout } = apply(SHOP, '--exact');
  expect(stdout).toContain('~ instance db in project shop\n    ~ state: stopped -> running\n');
  expect(stdout).toContain(
    '(needs a restart for security.idmap.isolated)\n    - config.security.idmap.isolated: true\n    - config.user.password: (hidden)\n',
  );
  expect(apply(SHOP, '--dry-run').status).toBe(0);
});

test('a different image for a system container is not applied without a confirmation', () => {
  ok('image', 'alias', 'create', 'next', ok('image', 'list', '-f', 'csv', '-c', 'F'));
  const next = SHOP.replace('image: base', 'image: next\nstate: stopped');
  expect(apply(next).stderr).toContain('The plan deletes the data of instance web in project shop: confirm that with --yes');
  expect(apply(next, '--yes').status).toBe(0);
  expect(apply(next, '--dry-run').status).toBe(0);
});

test('pruning deletes what the set has created, and neither a copy nor what it has only changed', () => {
  ok('profile', 'create', 'older');
  expect(apply(`${SHOP}---\n{ kind: profile, name: older, description: new }\n---\n{ kind: profile, name: mine }`, '--yes').status).toBe(0);
  ok('profile', 'copy', 'mine', 'copy');
  expect(run('', 'apply', '-f', '-', '--prune').stderr).toContain('The input has no documents');
  expect(run('', 'apply', '-f', '-', '--prune', '--stack', 'other').stdout).toBe('No changes, 0 unchanged\n');
  // The default profile of the project came with it, so the set has to empty it.
  const rest = '{ kind: profile, name: default, project: shop }';
  expect(apply(rest, '--prune').stderr).toContain('confirm that with --yes');
  expect(apply(rest, '--prune', '--yes')).toMatchObject({ status: 0, stderr: '' });
  expect(ok('profile', 'list', '-f', 'csv', '-c', 'n')).toBe('copy\ndefault\nolder');
  expect([ok('storage', 'list', '-f', 'csv'), ok('project', 'list', '-f', 'csv', '-c', 'n')]).toEqual(['', 'default (current)']);
});

const pruneSet = (set: string, input: string): CommandResult => run(input, 'apply', '-f', '-', '--stack', set, '--prune', '--yes');

test('an object that has moved to a different set is pruned only by the last set that describes it', () => {
  expect(pruneSet('base', '{ kind: pool, name: slow, driver: dir }').status).toBe(0);
  const volume = (name: string): string => `---\n{ kind: volume, pool: slow, name: ${name} }\n`;
  const volumes = (): string => ok('storage', 'volume', 'list', 'slow', '-f', 'csv', '-c', 'n');
  expect(pruneSet('all', volume('logs') + volume('data')).status).toBe(0);
  for (const set of ['moved', 'brief']) expect(pruneSet(set, volume('data')).stdout).toBe('No changes, 1 unchanged\n');
  expect(pruneSet('brief', volume('logs')).status).toBe(0);
  expect(pruneSet('all', volume('logs')).stderr).toContain('volume slow/data: It stays, because stack "default/moved" describes it too');
  expect(volumes()).toBe('data\nlogs');
  expect(pruneSet('moved', volume('logs')).status).toBe(0);
  expect(volumes()).toBe('logs');
});

test('a pruned instance runs again when its successor fails to start', () => {
  const service = (name: string, config = ''): string =>
    `{ kind: instance, name: ${name}, image: base, config: { ${config} }, devices: { root: { type: disk, path: /, pool: slow } } }`;
  const instances = (): string => ok('list', '-f', 'csv', '-c', 'ns');
  expect(pruneSet('app', service('old')).status).toBe(0);
  expect(pruneSet('app', service('new', 'security.protection.start: true')).stderr).toContain(
    'Instance old was not deleted, and runs again',
  );
  expect(instances()).toBe('new,STOPPED\nold,RUNNING');
  expect(pruneSet('app', service('new')).status).toBe(0);
  expect(instances()).toBe('new,RUNNING');
});

test('a plan asks a different member for the ports of its programs', async () => {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const devices = {
    root: { type: 'disk', path: '/', pool: 'slow' },
    port: { type: 'proxy', listen: `tcp:127.0.0.1:${port}`, connect: 'tcp:127.0.0.1:80' },
  };
  const instance = { kind: 'instance', name: 'published', image: 'base', location: 'm2', devices };
  const { stderr } = run(JSON.stringify(instance), 'apply', '-f', '-', '--stack', 'ports', '--dry-run');
  server.close();
  expect(stderr).toContain(`Port ${port}/tcp of device "port" is in use by a program of the host`);
});
