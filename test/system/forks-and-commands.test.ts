/** Forks and detached commands of real containers. */
import { execFileSync } from 'node:child_process';
import { PassThrough } from 'node:stream';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { connect, type DetachedCommands, type Incus } from '@incus/client/index.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(90_000);

const MIB = 1024 ** 2;

let daemon: TestDaemon;
let incus: Incus;
let commands: DetachedCommands;

const ok = (...args: string[]): string => daemon.ok(args, { client: 'ours' }).trim();
const attempt = (...args: string[]) => daemon.incus(args, { client: 'ours' });
const detach = async (script: string): Promise<string> => (await commands.start(['sh', '-c', script])).id;
const inside = async (name: string, script: string): Promise<string> => (await incus.instances.run(name, ['sh', '-c', script])).stdout;
const afterFile = (name: string): string => `until [ -e /${name} ]; do sleep 0.05; done`;

/** The supervisor and the recorder. */
function helpersOf(id: string): number[] {
  const lines = execFileSync('ps', ['-eww', '-o', 'pid=,args='], { encoding: 'utf8' }).split('\n');
  return lines.filter((line) => line.includes(`/commands/${id}/`)).map((line) => Number.parseInt(line, 10));
}

beforeAll(async () => {
  daemon = await TestDaemon.start({ name: 'forks' });
  ok('storage', 'create', 'pool', 'dir');
  ok('image', 'import', (await busyboxImage(daemon.dir, { compression: 'gz' })).metadataPath, '--alias', 'tiny');
  ok('launch', 'tiny', 'jobs', '--storage', 'pool');
  incus = await connect({ socket: `${daemon.dir}/unix.socket` });
  commands = incus.instances.commands('jobs');
});

afterAll(async () => {
  incus?.close();
  await daemon.dispose();
});

test('the client starts, lists, attaches, awaits and deletes a command', () => {
  const id = ok(
    'exec',
    'jobs',
    '--detach',
    '--env=A=b',
    '--user=1000',
    '--',
    'sh',
    '-c',
    'echo $A $(id -u); echo bad >/dev/stderr; exit 3',
  );
  expect(attempt('command', 'attach', 'jobs', id)).toMatchObject({ status: 3, stdout: 'b 1000\n', stderr: 'bad\n' });
  expect(attempt('command', 'wait', 'jobs', id)).toMatchObject({ status: 3, stdout: '' });
  expect(JSON.parse(ok('command', 'list', 'jobs', '-f', 'json'))).toMatchObject([{ id, status: 'Exited', exit_code: 3 }]);
  expect(attempt('command', 'signal', 'jobs', id).stderr).toContain('has already ended');
  ok('command', 'delete', 'jobs', id);
  expect(ok('command', 'list', 'jobs', '-f', 'csv')).toBe('');
});

test('a missing program has status 127, and a start that fails leaves nothing', async () => {
  await expect(commands.start(['true'], { uid: 4_000_000_000 })).rejects.toThrow('change user');
  expect(await commands.list()).toEqual([]);
  expect(await commands.wait((await commands.start(['missing'])).id)).toMatchObject({ exit_code: 127 });
  await expect(commands.delete('../commands')).rejects.toMatchObject({ code: 'not-found' });
});

test.each(['crash', 'stop'] as const)('commands, their output and an attached client outlast a %s of the daemon', async (end) => {
  const ending = await detach(`echo before; ${afterFile(end)}; echo after; exit 7`);
  const staying = await detach('sleep 1000 & wait');
  const stdout = new PassThrough();
  const attached = commands.attach(ending, { stdout });
  await until(() => stdout.readableLength > 0, 5_000, 'the first line');
  await daemon[end]();
  execFileSync('touch', [`${daemon.dir}/containers/jobs/rootfs/${end}`]);
  await until(() => helpersOf(ending).length === 0, 5_000, 'the end of the command');
  await daemon.launch();
  expect([(await attached).exit_code, String(stdout.read(stdout.readableLength))]).toEqual([7, 'before\nafter\n']);
  await expect(commands.delete(staying)).rejects.toThrow('still running');
  await expect(commands.signal(staying, 'NONE')).rejects.toThrow('Invalid signal');
  await commands.signal(staying);
  expect(await commands.wait(staying)).toMatchObject({ status: 'Exited', exit_code: 143 });
  await until(() => helpersOf(staying).length === 0, 5_000, 'the end of its process group');
});

test('the log keeps the last MiB, and a reader that falls behind gets no wrong byte', async () => {
  const expected = execFileSync('seq', ['900000'], { maxBuffer: 8 * MIB });
  const id = await detach('seq 900000');
  const droppedBytes = async (): Promise<number> => {
    let [position, dropped, isRight] = [0, 0, true];
    const stdout = new PassThrough().on('data', (bytes: Buffer) => {
      isRight &&= bytes.equals(expected.subarray(position, position + bytes.length));
      position += bytes.length;
    });
    const onDropped = (bytes: number): void => {
      position += bytes;
      dropped += bytes;
    };
    await commands.attach(id, { stdout, onDropped });
    expect([position, isRight]).toEqual([expected.length, true]);
    return dropped;
  };
  await droppedBytes();
  expect(await droppedBytes()).toBe(expected.length - MIB);
});

test('a command whose supervisor is killed ends, and is lost', async () => {
  const id = await detach('exec sleep 1234');
  for (const pid of helpersOf(id)) process.kill(pid, 'SIGKILL');
  expect(await commands.wait(id)).toMatchObject({ status: 'Lost', exit_code: null });
  await until(async () => !/sleep 1234/.test(await inside('jobs', 'ps')), 5_000, 'the end of the command');
});

test('forks of a writing container have root and volume of one instant, and none of its commands', async () => {
  ok('storage', 'volume', 'create', 'pool', 'data');
  ok('storage', 'volume', 'attach', 'pool', 'data', 'jobs', '/data');
  const writer = await detach('while :; do echo >>/count; echo >>/data/count; done');
  await inside('jobs', afterFile('data/count'));
  const forks = ok('fork', 'jobs', '--count', '3').split('\n');
  await commands.signal(writer, 'KILL');
  const counts = await Promise.all(forks.map((name) => inside(name, 'wc -l </count; wc -l </data/count')));
  const [root = 0, data = 0] = counts[0]!.split('\n').map(Number);
  expect([counts.length, new Set(counts).size, root > 0]).toEqual([3, 1, true]);
  expect([0, 1]).toContain(root - data);
  for (const name of forks) {
    expect([await inside(name, 'hostname'), await incus.instances.commands(name).list()]).toEqual([`${name}\n`, []]);
    await incus.instances.delete(name, { force: true });
  }
  expect(ok('storage', 'volume', 'list', 'pool', 'type=custom', '-f', 'csv', '-c', 'n')).toBe('data');
});

test('ended commands make room for 32 running ones, which a stop ends and a rename keeps', async () => {
  const ids = await Promise.all(Array.from({ length: 32 }, () => detach('exec sleep 1000')));
  await expect(detach('true')).rejects.toThrow('already runs 32');
  ok('pause', 'jobs');
  ok('stop', '--force', 'jobs');
  ok('rename', 'jobs', 'renamed');
  for (const id of ids) expect(await incus.instances.commands('renamed').wait(id)).toMatchObject({ status: 'Exited', exit_code: 137 });
  ok('delete', 'renamed');
  ok('create', 'tiny', 'renamed', '--storage', 'pool');
  expect(await incus.instances.commands('renamed').list()).toEqual([]);
});
