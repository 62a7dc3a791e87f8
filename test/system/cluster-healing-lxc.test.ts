import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { freeClusterPort } from '../fixtures/free-port.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { until } from '../fixtures/until.js';
import { enableCluster } from '../fixtures/log-engine.js';
import { silenceHost } from '../fixtures/fence.js';

/** Two members with real containers on a directory that both see; one is lost. */

const HEALED_MS = 120_000;

let one: TestDaemon;
let two: TestDaemon;
const folder = mkdtempSync(join(tmpdir(), 'incus-ts-healed-'));
const source = join(folder, 'shared');

beforeAll(async () => {
  mkdirSync(source, { mode: 0o711 });
  one = await TestDaemon.start({ name: 'healed-1' });
  two = await TestDaemon.start({ name: 'healed-2' });
  one.ok(['config', 'set', 'core.https_address', `127.0.0.1:${await freeClusterPort()}`]);
  await enableCluster(one, 'm1');
  one.ok(['storage', 'create', 'shared', 'dir', `source=${source}`, 'dir.shared=true']);
  one.ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=shared']);
  const token = one.ok(['cluster', 'add', 'm2', '--quiet']).trim().split('\n').at(-1);
  const keys = `  member_config:\n  - entity: storage-pool\n    name: shared\n    key: source\n    value: ${source}\n`;
  const input = `cluster:\n  enabled: true\n  server_address: 127.0.0.1:${await freeClusterPort()}\n  cluster_token: ${token}\n${keys}`;
  two.ok(['admin', 'init', '--preseed'], { input });
  const image = await busyboxImage(join(one.dir, 'fixture'));
  one.ok(['image', 'import', image.metadataPath, '--alias', 'bb']);
}, 300_000);

afterAll(async () => {
  await two.dispose();
  await one.dispose();
  rmSync(folder, { recursive: true, force: true });
}, 120_000);

test('a container whose host is cut off ends without its daemon, and runs on the other member with what it had written', async () => {
  one.ok(['launch', 'bb', 'c1', '--target', 'm2']);
  one.ok(['exec', 'c1', '--', 'sh', '-c', 'echo kept > /root/note']);
  one.ok(['config', 'set', 'cluster.offline_threshold=11', 'cluster.healing_threshold=11']);
  const state = (): string => one.ok(['list', '--format', 'csv', '--columns', 'sL']).trim();
  const promised = (): string => one.ok(['admin', 'sql', 'global', 'SELECT name FROM nodes JOIN nodes_leases ON node_id = nodes.id']);
  await until(() => promised().includes('m2'), HEALED_MS, 'the member to have promised to end it');
  await two.crash();
  silenceHost(two.dir);
  await until(() => state() === 'RUNNING,m1', HEALED_MS, 'it to run on the other member');
  expect(one.ok(['exec', 'c1', '--', 'cat', '/root/note'])).toBe('kept\n');

  await two.launch();
  one.ok(['cluster', 'restore', 'm2', '--force']);
  await until(() => state() === 'RUNNING,m2', HEALED_MS, 'it to be back');
  expect(one.ok(['exec', 'c1', '--', 'cat', '/root/note'])).toBe('kept\n');
  one.ok(['delete', '--force', 'c1']);
}, 400_000);
