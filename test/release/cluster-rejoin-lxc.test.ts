import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { freeClusterPort } from '../fixtures/free-port.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { until } from '../fixtures/until.js';
import { votersSeenBy } from '../fixtures/voters.js';

/** Three members with running containers lose their quorum, and become one cluster again. No container may notice. */

const NAMES = ['m1', 'm2', 'm3'] as const;
const daemons: TestDaemon[] = [];
const daemon = (at: number): TestDaemon => {
  const found = daemons[at];
  if (found === undefined) throw new RangeError(`there is no daemon ${at}`);
  return found;
};

async function joinCluster(at: number): Promise<void> {
  const token = daemon(0)
    .ok(['cluster', 'add', `m${at + 1}`, '--quiet'])
    .trim()
    .split('\n')
    .at(-1);
  const input = `cluster:\n  enabled: true\n  server_address: 127.0.0.1:${await freeClusterPort()}\n  cluster_token: ${token}\n`;
  daemon(at).ok(['admin', 'init', '--preseed'], { input });
}

/** The recovery tool, where no daemon runs. */
function tool(at: number, ...args: readonly string[]): void {
  const { status, stdout, stderr } = spawnSync(join(import.meta.dirname, '../../bin/incusd'), ['cluster', ...args], {
    env: { ...process.env, INCUS_DIR: daemon(at).dir },
    encoding: 'utf8',
  });
  if (status !== 0) throw new Error(`incusd cluster ${args.join(' ')}: ${stdout}${stderr}`);
}

beforeAll(async () => {
  for (const name of NAMES) daemons.push(await TestDaemon.start({ name: `rejoin-${name}` }));
  daemon(0).ok(['config', 'set', 'core.https_address', `127.0.0.1:${await freeClusterPort()}`]);
  daemon(0).ok(['cluster', 'enable', 'm1']);
  for (const at of [1, 2]) await joinCluster(at);
  daemon(0).ok(['storage', 'create', 'plain', 'dir']);
  daemon(0).ok(['storage', 'create', 'cow', 'btrfs']);
  daemon(0).ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=plain']);
  const image = await busyboxImage(join(daemon(0).dir, 'fixture'));
  daemon(0).ok(['image', 'import', image.metadataPath, '--alias', 'bb']);
}, 300_000);

afterAll(async () => {
  for (const each of daemons) await each.dispose();
}, 120_000);

test('containers run on while their members lose the quorum, go alone, and join again', async () => {
  for (const name of NAMES) {
    daemon(0).ok(['launch', 'bb', `plain-${name}`, '--target', name]);
    daemon(0).ok(['launch', 'bb', `cow-${name}`, '--target', name, '--storage', 'cow']);
    daemon(0).ok(['exec', `cow-${name}`, '--', 'sh', '-c', `echo ${name} > /root/note`]);
  }
  const seen = (at: number): string[] => daemon(at).ok(['list', '-f', 'csv', '-c', 'nspL']).trim().split('\n').sort();
  const before = seen(0);
  expect(before).toHaveLength(6);
  await until(() => votersSeenBy(daemon(0)).length === 3, 60_000, 'three voters');

  for (const each of daemons) await each.crash();
  tool(0, 'recover-from-quorum-loss', '-q');
  await daemon(0).launch();
  for (const name of ['m2', 'm3']) daemon(0).ok(['cluster', 'remove', name, '--force', '--yes']);
  for (const at of [1, 2]) {
    tool(at, 'leave', '-q', '--force');
    await daemon(at).launch();
    await joinCluster(at);
  }

  for (const at of [0, 1, 2]) expect(seen(at)).toEqual(before);
  for (const name of NAMES) {
    expect(daemon(1).ok(['exec', `cow-${name}`, '--', 'cat', '/root/note'])).toBe(`${name}\n`);
    // And they are the cluster's to change, not only to look at.
    daemon(1).ok(['snapshot', 'create', `cow-${name}`]);
    daemon(2).ok(['restart', '--force', `plain-${name}`]);
  }
}, 400_000);
