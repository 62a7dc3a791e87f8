import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { egressEntriesOf, type InstanceEgress, refusedService } from '@incus/api/instances/egress.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { networkedBusyboxImage } from '../fixtures/images/images.js';
import { INTERNET_ADDRESS, MockInternet } from '../fixtures/mock-internet.js';
import { until } from '../fixtures/until.js';
import { previousRelease } from '../fixtures/upgrade/versions.js';
import { ROOT } from '../harness/root.js';

/** The guest `job` starts under the previous release, and then gets entries for addresses and instances. Each test builds on the last. */

jest.setTimeout(300_000);
const PATIENCE_MS = 5_000;
const BRIDGE = '10.144.0.1';
const OFFICE = '10.213.0.5';
let daemon: TestDaemon;
let internet: MockInternet;
const clients: ChildProcess[] = [];

const ok = (line: string): string => daemon.ok(line.split(' '), { client: 'ours' }).trim();
const pidOf = (key: string): string => readFileSync(join(daemon.dir, 'run', key, 'init'), 'utf8').split(' ')[0] ?? '';
const sh = (key: string, script: string): string =>
  spawnSync('env', internet.asClient(pidOf(key), script), { encoding: 'utf8' }).stdout.trim();
const get = (words: string): string => sh('job', `curl -qfs -m 3 ${words}`);
const addressOf = (key: string): string => /inet ([\d.]+)/.exec(sh(key, 'ip -4 address show dev eth0'))?.[1] ?? '';
const stateOf = (): InstanceEgress => JSON.parse(ok('egress job --format json')) as InstanceEgress;
const refusals = (): string[] => egressEntriesOf(stateOf()).map((one) => `${one.destination} ${refusedService(one)} ${one.reason}`);
const untilPage = (words: string, page: string): Promise<void> => until(() => get(words) === page, PATIENCE_MS, `"${page}" from ${words}`);
const untilEnded = (client: ChildProcess): Promise<void> => until(() => client.exitCode !== null, PATIENCE_MS, 'a connection to end');

/** Waits for its first output. It ends with the test. */
async function background(key: string, command: string): Promise<ChildProcess> {
  const client = spawn('env', internet.asClient(pidOf(key), `exec ${command}`));
  clients.push(client);
  await Promise.race([once(client.stdout, 'data'), once(client, 'exit')]);
  expect(client.exitCode).toBeNull();
  return client;
}

/** On ports 80 and 5432. */
async function serve(key: string, page: string): Promise<void> {
  await until(() => addressOf(key) !== '', PATIENCE_MS, 'a lease');
  const server = `http.createServer(({ url }, reply) => (url === "/endless" ? reply.write("open") : reply.end("${page}")))`;
  await background(key, `node -e 'for (const port of [80, 5432]) ${server}.listen(port, () => port === 5432 && console.log("ready"))'`);
}

beforeAll(async () => {
  internet = await MockInternet.start(['good.test', 'other.test']);
  await internet.serveDefaults();
  daemon = await TestDaemon.start({ name: 'egress-entries', installation: previousRelease() });
  ok(`image import ${(await networkedBusyboxImage(join(internet.directory, 'image'))).metadataPath} --alias busybox`);
  ok(`config set egress.nameservers=${INTERNET_ADDRESS}`);
  ok('storage create default dir');
  ok(`network create egr2 ipv4.address=${BRIDGE}/24 ipv4.nat=true ipv6.address=none raw.dnsmasq=no-resolv`);
  ok('profile device add default root disk path=/ pool=default');
  ok('profile device add default eth0 nic network=egr2');
  ok('launch busybox job -c egress.allow=good.test,good.test:22,other.test:22');
  await untilPage('good.test', 'good.test');
});
afterEach(() => {
  for (const client of clients.splice(0)) client.kill('SIGKILL');
});
afterAll(async () => {
  internet.dispose();
  await daemon.dispose();
});

test('an upgrade keeps open connections and refusals', async () => {
  const lookUp = (): string => sh('job', 'getent ahostsv4 good.test').split(' ')[0] ?? '';
  get('unseen.test');
  const kept = await background('job', 'socat - TCP4:good.test:22');
  const removed = await background('job', 'socat - TCP4:other.test:22');
  await daemon.crash();
  daemon.installation = ROOT;
  await daemon.launch();
  await until(() => lookUp() === INTERNET_ADDRESS, PATIENCE_MS, 'the real address');
  await untilPage('https://good.test', 'good.test');
  get('unseen.test');
  expect(stateOf().refused.filter(({ destination }) => destination === 'unseen.test')).toEqual([expect.objectContaining({ count: 2 })]);
  expect(removed.exitCode).toBeNull();
  ok('config set job egress.allow=good.test,good.test:22');
  await untilEnded(removed);
  kept.stdin?.write('still\n');
  expect(String(await once(kept.stdout ?? kept, 'data'))).toBe('still\n');
});

test('an address or a subnet opens its ports for any protocol, and no name', async () => {
  ok(`config set job egress.allow=${INTERNET_ADDRESS}:80,203.0.113.0/24:22`);
  expect(get(INTERNET_ADDRESS)).toBe(INTERNET_ADDRESS);
  expect([get(`-k https://${INTERNET_ADDRESS}`), get('good.test')]).toEqual(['', '']);
  const client = await background('job', `socat - TCP4:${INTERNET_ADDRESS}:22`);
  ok('project set default egress.allow=203.0.113.8/29:80,203.0.113.128/25:22');
  await untilEnded(client);
  expect(stateOf().allowed.toSorted()).toEqual([`${INTERNET_ADDRESS}:80`, '203.0.113.128/25:22']);
  ok('project unset default egress.allow');
});

test('a private address needs the administrator, who thereby exempts no name', async () => {
  ok('launch busybox db');
  await serve('db', 'db');
  ok('config set job egress.allow=0.0.0.0/0:80,0.0.0.0/0:5432,office.test');
  for (const target of [OFFICE, '203.0.113.1', BRIDGE, `-m 1 ${addressOf('db')}:5432`]) expect(get(target)).toBe('');
  expect(refusals()).toEqual(expect.arrayContaining([`${OFFICE} 80/tcp private`, '203.0.113.1 80/tcp private']));
  ok(`config set egress.internal_names=${OFFICE}:80`);
  await untilPage(OFFICE, OFFICE);
  ok('config set job egress.allow=office.test');
  expect(get('office.test')).toBe('');
});

test('a job reaches the named instance by its name, on that port only, also without the daemon', async () => {
  await serve('db', 'db');
  ok('config set job egress.allow=@db:5432');
  expect(ok('exec job -- wget -qO- http://db:5432')).toBe('db');
  expect([get('db.incus:5432'), get('db:80')]).toEqual(['db', '']);
  await daemon.crash();
  expect(get('db:5432')).toBe('db');
  await daemon.launch();
  ok('config set job egress.allow=@db:5432,@db:80');
  expect(get('db')).toBe('db');
});

test('the entry follows the name through a rename, a new instance and a new address', async () => {
  ok('stop --force db');
  ok('rename db former');
  ok('start former');
  await serve('former', 'former');
  expect(get('db:5432')).toBe('');
  expect(refusals()).toContain('@db dns no-instance');
  ok('launch busybox db');
  await serve('db', 'second');
  await untilPage('db:5432', 'second');
  ok('stop --force db');
  ok('config device override db eth0 ipv4.address=10.144.0.77');
  ok('start db');
  await serve('db', 'moved');
  await untilPage('db:5432', 'moved');
});

test('a neighbour that has taken the address of the named instance is not reached', async () => {
  ok('stop --force db');
  sh('former', 'ip address add 10.144.0.77/24 dev eth0');
  await serve('former', 'former');
  spawnSync('ip', ['neighbour', 'flush', 'dev', 'egr2']);
  expect(get('db:5432')).toBe('');
  expect(refusals()).toContain('@db 5432/tcp unreachable');
  ok('delete --force former');
});

test("the project's list covers instances, and one that has left the project is closed", async () => {
  ok('start db');
  await serve('db', 'db');
  await untilPage('db:5432', 'db');
  const client = await background('job', 'curl -qfsN db/endless');
  ok('project set default egress.allow=@*:5432');
  await untilEnded(client);
  expect(stateOf().allowed).toEqual(['@db:5432']);
  expect([get('db:5432'), get('db')]).toEqual(['db', '']);
  ok('project create other -c features.profiles=false -c features.images=false');
  ok('stop --force db');
  expect(daemon.incus('move db --target-project other'.split(' '), { client: 'ours' }).stderr).toContain('loses its egress list');
  try {
    ok('start db --project other');
    await serve('other_db', 'other');
    ok('launch busybox job --project other -c egress.allow=@db:5432');
    await until(() => sh('other_job', 'curl -qfs -m 3 db:5432') === 'other', PATIENCE_MS, 'the instance of its own project');
  } finally {
    for (const name of ['job', 'db']) daemon.incus(['delete', '--force', name, '--project', 'other']);
  }
});
