/** A Compose file that release 0.2.0 has applied, in real containers. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { OciRegistry } from '../fixtures/oci-registry.js';
import { until } from '../fixtures/until.js';
import { released } from '../fixtures/upgrade/versions.js';
import { ROOT } from '../harness/root.js';

jest.setTimeout(300_000);

let registry: OciRegistry;
let daemon: TestDaemon;

const run = (...args: string[]) => daemon.incus(args, { client: 'ours' });
const ok = (...args: string[]): string => daemon.ok(args, { client: 'ours' }).trim();
const data = (): string => ok('exec', 'db', '--', 'cat', '/data/rows', '/state/rows');

function applyAsReleased(...args: string[]): string {
  const env = { ...process.env, INCUS_DIR: daemon.dir, INCUS_CONF: join(daemon.dir, 'client-released') };
  return execFileSync(join(released('0.2.0'), 'bin/incus'), ['apply', ...args], { env, encoding: 'utf8' });
}

function file(tag: string): string {
  const [directory, host] = [join(daemon.dir, 'shop'), new URL(registry.url).host];
  mkdirSync(directory, { recursive: true });
  const services = `{ db: { image: "${host}/db:${tag}", volumes: ["data:/data"] }, web: { image: "${host}/web", depends_on: [db] } }`;
  writeFileSync(join(directory, 'compose.yaml'), `services: ${services}\nvolumes: { data: }\n`);
  return directory;
}

beforeAll(async () => {
  registry = await OciRegistry.start();
  daemon = await TestDaemon.start({ name: 'compose-upgrade', installation: released('0.2.0'), environment: registry.environment });
  for (const tag of ['1', '2']) registry.publish('db', tag, { files: { 'state/tag': tag }, config: { Volumes: { '/state': {} } } });
  registry.publish('web', 'latest');
  ok('storage', 'create', 'default', 'dir');
  ok('network', 'create', 'composebr2', 'ipv4.address=10.135.0.1/24', 'ipv6.address=none');
  ok('profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=default');
  ok('profile', 'device', 'add', 'default', 'eth0', 'nic', 'network=composebr2');
  applyAsReleased('-f', file('1'));
  ok('exec', 'db', '--', 'sh', '-c', 'echo named >/data/rows; echo unnamed >/state/rows');
  ok('storage', 'volume', 'set', 'default', 'shop_data', 'snapshots.schedule=@daily');
  await daemon.stop();
  daemon.installation = ROOT;
  await daemon.launch();
});

afterAll(async () => {
  run('stack', 'down', 'shop', '--volumes', '--yes');
  await daemon.dispose();
  await registry.stop();
});

test('it is a stack, which does not go down while its data is on a root disk', () => {
  expect(ok('stack', 'list', '-f', 'csv')).toBe('shop,RUNNING,2/2,');
  expect(run('stack', 'down', 'shop').stderr).toContain('keeps data in /state');
});

test('it keeps its instances, names, data and schedules through an apply and a new image', async () => {
  const ids = (): string => ok('list', '-f', 'csv', '-c', 'n,volatile.uuid');
  const before = ids();
  for (const tag of ['1', '2']) {
    ok('apply', '-f', file(tag));
    expect([ids(), data()]).toEqual([before, 'named\nunnamed']);
  }
  expect(ok('storage', 'volume', 'get', 'default', 'shop_data', 'snapshots.schedule')).toBe('@daily');
  await until(() => run('exec', 'web', '--', 'ping', '-c1', '-W1', 'db').status === 0, 20_000, 'web to reach db by its name');
});

test('the client of that release still applies it', () => {
  applyAsReleased('-f', file('2'));
  expect(data()).toBe('named\nunnamed');
});

test('the server keeps the defaults of that release', () => {
  ok('stack', 'down', 'shop');
  ok('apply', '-f', file('2'));
  ok('config', 'set', 'web', 'limits.cpu=1');
  expect([[], ['--merge']].map((flags) => run('apply', '-f', file('2'), '--dry-run', ...flags).status)).toEqual([2, 0]);
});

test('it changes over to networks of its own with its data', () => {
  ok('config', 'unset', 'apply.plain_names');
  ok('stack', 'down', 'shop');
  ok('apply', '-f', file('2'));
  expect(ok('exec', 'shop-db', '--', 'cat', '/data/rows', '/state/rows')).toBe('named\nunnamed');
});
