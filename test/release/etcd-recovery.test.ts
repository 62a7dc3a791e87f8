import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { TestEtcd } from '../fixtures/etcd.js';
import { freeClusterPort } from '../fixtures/free-port.js';
import { offlineCommand } from '../fixtures/offline-command.js';
import { until } from '../fixtures/until.js';

/** Claim: the procedures of docs/clusters/etcd.md work. Method: two members on fake drivers, and two real etcds with different CAs. */
let etcds: [TestEtcd, TestEtcd];
let one: TestDaemon;
let two: TestDaemon;

beforeAll(async () => {
  etcds = [await TestEtcd.start(), await TestEtcd.start()];
  one = await TestDaemon.start({ flags: ['--fake'], name: 'etcd-recovery-1' });
  two = await TestDaemon.start({ flags: ['--fake'], name: 'etcd-recovery-2' });
  one.ok(['config', 'set', `core.https_address=127.0.0.1:${await freeClusterPort()}`]);
  one.ok(['cluster', 'enable', 'm1', ...etcds[0].flags], { client: 'ours' });
  const cluster_token = one.ok(['cluster', 'add', 'm2', '--quiet']).trim().split('\n').at(-1);
  const cluster = { enabled: true, cluster_token, server_address: `127.0.0.1:${await freeClusterPort()}` };
  two.ok(['admin', 'init', '--preseed'], { input: JSON.stringify({ cluster }) });
});
afterAll(async () => {
  for (const daemon of [one, two]) await daemon.discard();
  for (const etcd of etcds) etcd.dispose();
});

const profiles = (daemon: TestDaemon): string[] =>
  daemon.incus(['profile', 'list', '-f', 'csv', '-c', 'n']).stdout.split('\n').filter(Boolean).toSorted();
const etcdFolders = ({ dir }: TestDaemon): string[] =>
  readdirSync(join(dir, 'database'))
    .filter((name) => name.startsWith('etcd-'))
    .map((name) => join(dir, 'database', name));

test('members go back to a backup of etcd when the operator says so', async () => {
  one.ok(['profile', 'create', 'saved']);
  const restore = etcds[0].backUp();
  one.ok(['profile', 'create', 'unsaved']);
  for (const daemon of [one, two]) await daemon.stop();
  await restore();
  for (const daemon of [one, two]) {
    expect(offlineCommand(daemon, 'recover-etcd', '--from', 'etcd', '--yes')).toContain('Done');
    await daemon.launch();
    expect(profiles(daemon)).toEqual(['default', 'saved']);
  }
});

test('the last recover-etcd before the start counts', async () => {
  const restore = etcds[0].backUp();
  one.ok(['profile', 'create', 'kept']);
  for (const daemon of [one, two]) await daemon.stop();
  await restore();
  for (const from of ['etcd', 'member']) expect(offlineCommand(one, 'recover-etcd', '--from', from, '-q')).toContain('Done');
  for (const daemon of [one, two]) await daemon.launch();
  await until(() => profiles(two).includes('kept'), 20_000, 'm2 to follow');
  one.ok(['profile', 'delete', 'kept']);
});

test('the cluster moves to an empty etcd, and a running member reads its new endpoint and certificates', async () => {
  await one.stop();
  await etcds[0].kill();
  const { endpoints, ca, certificate, key } = etcds[1].request;
  for (const folder of [one, two].flatMap(etcdFolders)) {
    const settings = JSON.stringify({ ...(JSON.parse(readFileSync(join(folder, 'etcd.json'), 'utf8')) as object), endpoints });
    for (const [name, text] of Object.entries({ 'etcd.json': settings, 'ca.crt': ca, 'client.crt': certificate, 'client.key': key }))
      writeFileSync(join(folder, name), text);
  }
  await until(() => two.log.includes('etcd has no log of this cluster'), 20_000, 'the refusal');
  expect(offlineCommand(one, 'recover-etcd', '--from', 'member', '-q')).toContain('Done');
  await one.launch();
  one.ok(['profile', 'create', 'moved']);
  await until(() => profiles(two).join() === 'default,moved,saved', 20_000, 'm2 to follow');
});

test('a member that was removed while it was down learns of it, and leaves', async () => {
  await two.stop();
  expect(offlineCommand(two, 'leave', '-q')).toContain('still registered');
  one.ok(['cluster', 'remove', 'm2', '--force', '--yes']);
  two.spawn();
  await until(() => two.incus(['profile', 'list']).stderr.includes('no longer a cluster member'), 20_000, 'the notice');
  await two.stop();
  expect(offlineCommand(two, 'leave', '-q')).toContain('Done');
  await two.launch();
  expect([etcdFolders(two), JSON.parse(two.ok(['query', '/1.0/cluster']))]).toMatchObject([[], { enabled: false }]);
});

test('an exported database is restored to the embedded log, but only with --force', async () => {
  const file = join(one.dir, 'export.db');
  expect(offlineCommand(one, 'export-database', file)).toContain('Written');
  await one.stop();
  await etcds[1].kill();
  expect(offlineCommand(one, 'restore-database', file, '--yes')).toContain('Stop them for good, then use --force');
  expect(offlineCommand(one, 'restore-database', file, '--yes', '--force')).toContain('now uses the embedded log');
  await one.launch();
  expect([etcdFolders(one), profiles(one)]).toEqual([[], ['default', 'moved', 'saved']]);
});
