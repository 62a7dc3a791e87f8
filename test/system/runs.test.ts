/** `incus run` with real containers. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { connect, type Incus } from '@incus/client/index.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { networkedBusyboxImage } from '../fixtures/images/images.js';
import { until } from '../fixtures/until.js';
import { ROOT } from '../harness/root.js';

jest.setTimeout(90_000);

let daemon: TestDaemon;
let incus: Incus;

const ok = (line: string): string => daemon.ok(line.split(' '), { client: 'ours' }).trim();
const attempt = (line: string) => daemon.incus(line.split(' '), { client: 'ours' });
const names = async (): Promise<string[]> => (await incus.instances.list()).map(({ name }) => name);

/** Resolves when the script has printed something. */
async function begin(script: string) {
  const env = { ...process.env, INCUS_DIR: daemon.dir, INCUS_CONF: join(daemon.dir, 'run-conf') };
  const client = spawn(join(ROOT, 'bin/incus'), ['run', 'tiny', '--', 'sh', '-c', script], { env });
  const exited = once(client, 'exit');
  await once(client.stdout, 'data');
  return { client, exited };
}

/** Of two instances that are kept ready, the older has booted, because they are launched one after the other. */
async function keptReady(without: readonly string[] = []): Promise<string[]> {
  await until(async () => (await names()).filter((name) => !without.includes(name)).length === 2, 5_000, 'two ready instances');
  return names();
}

beforeAll(async () => {
  daemon = await TestDaemon.start({ name: 'runs' });
  ok('storage create pool dir');
  ok('network create runs0 ipv4.address=10.117.74.1/24 ipv6.address=none');
  ok('profile device add default root disk path=/ pool=pool');
  ok('profile device add default eth0 nic network=runs0 name=eth0');
  ok(`image import ${(await networkedBusyboxImage(join(daemon.dir, 'image'))).metadataPath} --alias tiny`);
  incus = await connect({ socket: `${daemon.dir}/unix.socket` });
});

afterEach(async () => {
  ok('project set default run.ready= limits.instances=');
  const directories = (): string[] => readdirSync(join(daemon.dir, 'containers'));
  await until(async () => [...(await names()), ...directories()].length === 0, 4_000, 'nothing to be left');
});

afterAll(async () => {
  incus?.close();
  await daemon.dispose();
});

test('a command has its input, a network and an exit status, and the instance is gone when the client ends', async () => {
  const script = 'cat; ip route | grep -o default; grep -o nameserver /etc/resolv.conf; echo bad >&2; exit 3';
  const result = daemon.incus(['run', 'tiny', '--', 'sh', '-c', script], { client: 'ours', input: 'in\n' });
  expect(result).toMatchObject({ status: 3, stdout: 'in\ndefault\nnameserver\n', stderr: 'bad\n' });
  expect(await names()).toEqual([]);
  expect(ok('run tiny -t -- tty')).toContain('/dev/pts/');
  expect(attempt('run tiny -- missing').status).toBe(127);
});

test('the library pushes a file before the command', async () => {
  const before = (name: string) => incus.instances.files(name).write('/tmp/job', 'pushed');
  expect(await incus.instances.runOnce('tiny', ['cat', '/tmp/job'], { before })).toEqual({ exitCode: 0, stdout: 'pushed', stderr: '' });
});

test('a failed start and a guest without an address are reported', () => {
  expect(attempt('run tiny -c security.protection.start=true -- true').stderr).toContain('startup protection');
  expect(attempt('run tiny -d eth0,name=other --ready-timeout 1 -- true').stderr).toContain('did not become ready');
});

test('a run that reaches its deadline says so', () => {
  expect(attempt('run tiny --no-wait --lifetime 3s -- sleep 600').stderr).toContain('expired during the run');
});

test('a signal reaches the command', async () => {
  const { client, exited } = await begin('trap "exit 7" TERM; echo up; sleep 600 & wait');
  client.kill('SIGTERM');
  expect(await exited).toEqual([7, null]);
});

test('the server deletes the instance of a killed client', async () => {
  const { client } = await begin('echo up; sleep 600');
  expect(ok('list -c E -f csv')).toBe('after its run');
  client.kill('SIGKILL');
});

test('the next daemon deletes the instance of a killed daemon', async () => {
  const { exited } = await begin('echo up; sleep 600');
  await daemon.crash();
  expect(await exited).toEqual([1, null]);
  await daemon.launch();
});

test('an instance that is kept ready serves one plain run, and follows its profile and the quota', async () => {
  ok('project set default run.ready=tiny=2');
  const first = await keptReady();
  expect(attempt(`file pull ${first[0]}/etc/hostname -`).stderr).toContain('kept ready');
  expect(first).not.toContain(ok('run tiny -c limits.processes=50 -- hostname'));
  const runs = await Promise.all([1, 2, 3].map(() => incus.instances.runOnce('tiny', ['hostname'], { lifetime: '1h' })));
  const used = new Set(runs.map(({ stdout }) => stdout.trim()));
  expect(used.size).toBe(3);
  expect(first.filter((name) => used.has(name))).not.toEqual([]);

  const second = await keptReady([...used]);
  ok('profile set default user.changed=true');
  expect(second).not.toContain(ok('run tiny -- hostname'));
  const third = await keptReady(second);
  ok('project set default limits.instances=2 run.ready=tiny=3');
  await until(() => /limit of instances leaves no room/.test(daemon.log + daemon.output), 3_000, 'the refusal');
  expect(third).toContain(ok('run tiny -- hostname'));
});

test('a warning says why no instance is ready, until one is', async () => {
  const isWarned = (): boolean => ok('warning list -f csv').includes('Too few instances are kept ready');
  ok('project set default run.ready=later=1');
  await until(isWarned, 2_000, 'the warning');
  expect(ok('warning list -f json')).toMatch(/later.* of run.ready: .*not found/);
  ok(`image alias create later ${ok('image list -c F -f csv')}`);
  await until(() => !isWarned(), 4_000, 'the end of the warning');
});

test('an import does not bring the deadline of its export', () => {
  const file = join(daemon.dir, 'old.tar');
  expect(attempt('create tiny old --lifetime 1h').stderr).toMatch(/Expires: .* \(delete\)/);
  ok('extend old 2h');
  ok(`export old ${file} --compression none`);
  expect(attempt(`import ${file} new`).stderr).toContain('without its deadline');
  expect(ok('info old')).toContain('Expires');
  expect(ok('config show new')).not.toContain('lifetime');
  ok('delete old new');
});

test("a user's alias named run wins", () => {
  ok('alias add run version');
  expect(ok('run')).toContain('Client version');
});
