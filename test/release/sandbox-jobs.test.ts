/** What a pipeline needs of `incus run`, as a tenant that has only a token, on real containers. */
import { execFileSync, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, statSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { connect, type Incus } from '@incus/client/index.js';
import { type CommandResult, TestDaemon } from '../fixtures/daemon.js';
import { networkedBusyboxImage } from '../fixtures/images/images.js';
import { until } from '../fixtures/until.js';
import { ROOT } from '../harness/root.js';

jest.setTimeout(180_000);

const ADDRESS = '127.0.0.1:18459';
const EATS_MEMORY = 'x=a; while :; do x=$x$x; done';

let daemon: TestDaemon;
let incus: Incus;
let env: Record<string, string>;

const admin = (line: string): string => daemon.ok(line.split(' '), { client: 'ours' }).trim();
const scratch = (): string => mkdtempSync(join(daemon.dir, 'job-'));
const text = (...path: string[]): string => readFileSync(join(...path), 'utf8');
const argsOf = (flags: string, script: string): string[] => ['run', 'tiny', ...flags.split(' '), '--', 'sh', '-c', script];
const job = (flags: string, script: string): CommandResult => daemon.incus(argsOf(flags, script), { client: 'ours', env });

function outcome(flags: string, script: string): [status: number, outcome: unknown] {
  const file = join(scratch(), 'result');
  const { status } = job(`--result ${file} ${flags}`, script);
  return [status, (JSON.parse(text(file)) as { outcome: string }).outcome];
}

beforeAll(async () => {
  daemon = await TestDaemon.start({ name: 'sandbox-jobs' });
  admin(`config set core.https_address=${ADDRESS}`);
  admin('storage create pool dir');
  admin(`image import ${(await networkedBusyboxImage(join(daemon.dir, 'image'))).metadataPath} --alias tiny`);
  admin('project create ci -c restricted=true -c features.images=false');
  admin('profile device add default root disk path=/ pool=pool --project ci');
  admin('auth group create ci');
  admin('auth role add ci operator project/ci');
  const token = admin('auth token create ci --groups ci --pin');
  env = { INCUS_URL: `https://${ADDRESS}`, INCUS_TOKEN: token, INCUS_PROJECT: 'ci', INCUS_CONF: '/proc/none' };
  incus = await connect({ url: `https://${ADDRESS}`, token, project: 'ci' });
});

afterEach(() => until(async () => (await incus.instances.list()).length === 0, 10_000, 'no instance to be left'));

afterAll(async () => {
  incus?.close();
  await daemon.dispose();
});

test('a directory goes in, and only changes come back, also after a failure', () => {
  const dir = scratch();
  mkdirSync(join(dir, 'src'));
  for (const name of ['src/kept', 'edited']) writeFileSync(join(dir, name), 'old');
  utimesSync(join(dir, 'src/kept'), 1000, 1000);
  symlinkSync('src/kept', join(dir, 'link'));
  const { ino } = statSync(join(dir, 'src/kept'));
  const script = 'cat link; printf new >edited; mkdir out; echo log >out/log; chmod 4755 out/log; exit 127';
  expect(job(`-v ${dir}:/work --cwd /work --user 1000`, script)).toMatchObject({ status: 127, stdout: 'old' });
  expect([text(dir, 'edited'), text(dir, 'out/log'), statSync(join(dir, 'src/kept')).ino]).toEqual(['new', 'log\n', ino]);
  expect(statSync(join(dir, 'out/log')).mode & 0o7777).toBe(0o755);
  expect(job(`-v ${dir}:/work:ro --copy-out /work/b:${dir}/results`, 'cd /work; touch a b').status).toBe(0);
  expect([existsSync(join(dir, 'a')), readdirSync(join(dir, 'results'))]).toEqual([false, ['b']]);
  expect(outcome(`--copy-out /absent:${dir}`, 'true')).toEqual([1, 'incomplete']);
  expect(outcome(`--copy-out /absent:${dir}`, 'exit 4')).toEqual([4, 'failed']);
});

test('a new file comes back only if the job has changed it, and results keep their times', async () => {
  const dir = scratch();
  const soon = Math.floor(Date.now() / 1000) + 600;
  for (const name of ['log', 'edited']) {
    writeFileSync(join(dir, name), 'old');
    utimesSync(join(dir, name), soon, soon);
  }
  await incus.instances.runOnce('tiny', ['sh', '-c', 'cd /work; printf new >edited; touch -r log edited made'], {
    directories: [{ local: dir, path: '/work' }],
    before: async () => writeFileSync(join(dir, 'log'), 'output'),
  });
  expect([text(dir, 'log'), text(dir, 'edited'), statSync(join(dir, 'made')).mtimeMs]).toEqual(['output', 'new', soon * 1000]);
});

test('the copy of a directory leaves out what is mounted below it', () => {
  const dir = scratch();
  for (const name of ['.git', 'modules']) {
    mkdirSync(join(dir, name));
    writeFileSync(join(dir, name, 'own'), 'old');
  }
  const flags = `-v ${dir}:/work -v ${dir}/.git:/work/.git:ro --cache modules:/work/modules --cwd /work`;
  expect(job(flags, 'ls modules; cat .git/own; echo bad >.git/own; touch modules/cached')).toMatchObject({ status: 0, stdout: 'old' });
  expect([text(dir, '.git/own'), readdirSync(join(dir, 'modules'))]).toEqual(['old', ['own']]);
});

test('links of a job lead no write out of the directory, and its files do not replace the result', () => {
  const [dir, outside] = [scratch(), scratch()];
  writeFileSync(join(outside, 'file'), 'safe');
  const links = `mkdir -p /out/sub; cd /out; ln -s ${outside} far; ln -s .. up; ln -s .. sub/top; ln -s sub/top/.. around`;
  expect(job(`--copy-out /out:${dir}`, links).stderr).toContain('leads out of the directory');
  expect([readdirSync(dir), readdirSync(join(dir, 'sub'))]).toEqual([['sub'], ['top']]);
  symlinkSync(outside, join(dir, 'dir'));
  symlinkSync(join(outside, 'file'), join(dir, 'file'));
  const script = 'mkdir -p /out/dir; cd /out; echo bad >dir/file; echo bad >file; echo forged >result; exit 2';
  job(`--copy-out /out:${dir} --result ${dir}/result`, script);
  expect([text(outside, 'file'), text(dir, 'dir/file')]).toEqual(['safe', 'bad\n']);
  expect(JSON.parse(text(dir, 'result'))).toMatchObject({ outcome: 'failed', exit_code: 2 });
});

test('a run that is refused for its arguments creates no cache, and is no failure of the job', () => {
  for (const flags of ['--lifetime soon', '-c limits.memory=much', '--cache other:/c/', '--cache other:/d:5x', '--user me'])
    expect(job(`--detailed-status --cache unused:/c ${flags}`, 'true').status).toBe(125);
  expect(job('-v unused:/c', 'true').status).toBe(1);
});

test('jobs share a cache from its first use on, whatever their user', async () => {
  const caches = [{ name: 'deps', path: '/cache' }];
  const runs = await Promise.all(
    [0, 1000, 2000].map((uid) => incus.instances.runOnce('tiny', ['touch', `/cache/${uid}`], { caches, uid })),
  );
  expect(runs.map(({ exitCode }) => exitCode)).toEqual([0, 0, 0]);
  expect(job('--cache deps:/c', 'ls /c').stdout).toBe('0\n1000\n2000\n');
  expect(job('-v deps:/c:ro', 'ls /c/0; touch /c/more')).toMatchObject({ status: 1, stdout: '/c/0\n' });
});

test('the library exchanges directories, and says what ended a job', async () => {
  const dir = scratch();
  writeFileSync(join(dir, 'in'), 'sent');
  const directories = [{ local: dir, path: '/work' }];
  const copied = await incus.instances.runOnce('tiny', ['sh', '-c', 'cp /work/in /work/out; exit 137'], { directories });
  expect([copied, text(dir, 'out')]).toEqual([{ exitCode: 137, stdout: '', stderr: '' }, 'sent']);
  expect((await incus.instances.runOnce('tiny', ['sleep', '600'], { lifetime: '8s' })).endedBy).toBe('deadline');
});

test.each([
  ['-v absent:/data', /has no volume "absent".*--cache/],
  ['-v /data', /Invalid --volume/],
  ['-v ./absent:/data:ro', /not a directory or a file/],
  ['--cache a:/c --cache b:/c', /of a different disk/],
  ['--cache a:/c:5parsecs', /Cannot create the cache "a"/],
  ['-p 8080:80', /-p names a profile.*port-forward NAME 80/],
  ['-v --cwd /absent', /directory "\/absent": No such file/],
])('%s is refused with its cause', (flags, cause) => {
  expect(job(flags, 'echo ran')).toMatchObject({ status: 1, stdout: '', stderr: expect.stringMatching(cause) });
  expect(admin('storage volume list pool --project ci -c n -f csv').split('\n')).not.toContain('a');
});

test('a failed job, a failed platform, a deadline and a memory kill differ', () => {
  expect(outcome('--detailed-status', 'exit 3')).toEqual([3, 'failed']);
  expect(outcome('--detailed-status', 'kill -9 $$')).toEqual([1, 'failed']);
  expect(outcome('--detailed-status', 'poweroff -f; sleep 600')).toEqual([1, 'failed']);
  expect(outcome('--detailed-status -c limits.cpu=many', 'true')).toEqual([125, 'error']);
  expect(outcome('--detailed-status --lifetime 8s', 'sleep 600')).toEqual([124, 'deadline']);
  expect(outcome('-c limits.memory=32MiB -c limits.cpu=1', EATS_MEMORY)).toEqual([137, 'out-of-memory']);
});

test('a job whose instance is stopped from outside is interrupted', async () => {
  const args = argsOf('--detailed-status --name stopped', 'echo up; sleep 600');
  const client = spawn(join(ROOT, 'bin/incus'), args, { env: { ...process.env, ...env } });
  const exited = once(client, 'exit');
  await once(client.stdout, 'data');
  await incus.instances.stop('stopped', { force: true });
  expect(await exited).toEqual([125, null]);
});

test('a slow reader gets all output of a script that exits with 127', () => {
  const script = `"$0" run tiny -- sh -c 'seq 500000; exit 127' | while read -r line; do last=$line; echo $last; done | tail -n 1`;
  expect(execFileSync('sh', ['-c', script, join(ROOT, 'bin/incus')], { env: { ...process.env, ...env }, encoding: 'utf8' })).toBe(
    '500000\n',
  );
});

test('a reader that begins after the job has ended gets the output that its pipe did not hold', () => {
  const reader = 'read -r first; while "$0" list late -f csv | grep -q late; do :; done; tail -n 1';
  const script = `"$0" run tiny --name late -- seq 14000 | { ${reader}; }`;
  const options = { env: { ...process.env, ...env }, encoding: 'utf8', stdio: 'pipe' } as const;
  expect(execFileSync('sh', ['-c', script, join(ROOT, 'bin/incus')], options)).toBe('14000\n');
});

test('a detached command waits for an attached reader, but not for ever', async () => {
  const size = 8 * 1024 ** 2;
  await incus.instances.launch({ name: 'box', image: 'tiny' });
  const commands = incus.instances.commands('box');
  const attached = async (gate: string, whenFirst: (id: string) => Promise<unknown>): Promise<[boolean | undefined, number]> => {
    const { id } = await commands.start(['sh', '-c', `printf .; until [ -e ${gate} ]; do sleep 0.1; done; head -c ${size} /dev/zero`]);
    let bytes = 0;
    const write = async (chunk: Buffer): Promise<void> => {
      const isFirst = bytes === 0;
      bytes += chunk.length;
      if (!isFirst) return;
      await incus.instances.run('box', ['touch', gate]);
      await whenFirst(id);
    };
    return [
      (await commands.attach(id, { stdout: Writable.fromWeb(new WritableStream({ write }), { highWaterMark: 0 }) })).truncated,
      bytes,
    ];
  };
  expect(await attached('/slow', () => Promise.resolve())).toEqual([undefined, size + 1]);
  expect(await attached('/stalled', (id) => commands.wait(id))).toEqual([true, 1024 ** 2 + 1]);
  await expect(commands.start(['true'], { cwd: '/absent' })).rejects.toThrow('"/absent"');
  await incus.instances.delete('box', { force: true });
});

test('a boot that never ends names its script', async () => {
  await incus.instances.launch({ name: 'slow', image: 'tiny' });
  const files = incus.instances.files('slow');
  await incus.instances.run('slow', ['mkdir', '-p', '/etc/init.d']);
  await files.write('/etc/init.d/rc', '#!/bin/sh\nsleep 600\n:\n', { mode: 0o755 });
  await incus.instances.commands('slow').start(['/etc/init.d/rc']);
  await expect(incus.instances.ready('slow', { timeout: 3 })).rejects.toThrow('and waits for /etc/init.d/rc');
  await incus.instances.delete('slow', { force: true });
});

test('a file server that reads from the Unix socket of its client ends with the daemon', async () => {
  await incus.instances.launch({ name: 'files', image: 'tiny' });
  const local = await connect({ socket: join(daemon.dir, 'unix.socket'), project: 'ci' });
  const sftp = await local.instances.files('files').sftp();
  const content = randomBytes(3 * 1024 ** 2);
  await pipeline([content], sftp.createWriteStream('/large'));
  expect((await incus.instances.files('files').read('/large')).equals(content)).toBe(true);
  await daemon.crash();
  await expect(sftp.stat('/large')).rejects.toThrow();
  local.close();
  await daemon.launch();
  await incus.instances.delete('files', { force: true });
});
