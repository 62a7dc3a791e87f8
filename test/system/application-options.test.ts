import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import type { InstanceOutput } from '@incus/api/instances/instance-output.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { OciRegistry } from '../fixtures/oci-registry.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(60_000);

const IDLE = 'while :; do sleep 1 & wait; done';
const EXIT_STATUS = 'volatile.last_state.exit_status';

let registry: OciRegistry;
let daemon: TestDaemon;
let host: string;

const incus = (...args: string[]): string => daemon.ok(args, { client: 'ours', env: registry.environment });
const query = <T>(path: string): T => JSON.parse(incus('query', path)) as T;
const inside = (name: string, script: string, ...flags: string[]): string => incus('exec', name, ...flags, '--', 'sh', '-c', script);
const output = (name: string, range = ''): InstanceOutput => query(`/1.0/instances/${name}/x-output?${range}`);
const printed = (name: string, text: string): Promise<unknown> => until(() => output(name).text.includes(text), 20_000, `"${text}"`);
const configOf = (name: string): Instance['config'] => query<Instance>(`/1.0/instances/${name}`).config;
const ended = (name: string): Promise<unknown> =>
  until(() => configOf(name)['volatile.last_state.power'] === 'STOPPED', 20_000, `the end of ${name}`);
const flagsOf = (script: string, config: Record<string, string>): string[] =>
  Object.entries({ 'oci.command': `'${script}'`, ...config }).flatMap(([key, value]) => ['-c', `${key}=${value}`]);
const create = (name: string, script: string, config: Record<string, string> = {}): string =>
  incus('create', 'test:app', name, ...flagsOf(script, config));
const launch = (name: string, script: string, config: Record<string, string> = {}): string =>
  incus('launch', 'test:app', name, ...flagsOf(script, config));

beforeAll(async () => {
  registry = await OciRegistry.start();
  daemon = await TestDaemon.start({ name: 'options', environment: registry.environment });
  const preseed = `storage_pools: [{ name: default, driver: dir }]
profiles: [{ name: default, devices: { root: { type: disk, path: /, pool: default } } }]`;
  daemon.ok(['admin', 'init', '--preseed'], { client: 'ours', input: preseed });
  incus('remote', 'add', 'test', registry.url, '--protocol=oci');
  registry.publish('app', 'latest', {
    config: { Entrypoint: ['sh', '-c'], Cmd: [IDLE], Env: ['PATH=/bin', 'A=image'], WorkingDir: '/srv' },
  });
  host = mkdtempSync(join(tmpdir(), 'binds-'));
  execFileSync('mount', ['-t', 'tmpfs', 'tmpfs', host]);
}, 120_000);

afterAll(async () => {
  await daemon.dispose();
  await registry.stop();
  execFileSync('umount', ['--lazy', host]);
  rmSync(host, { recursive: true });
}, 120_000);

test('the command runs with the user, variables, files and stop signal of its keys, and so does its health check', async () => {
  const file = { path: '/run/secrets/key', content: Buffer.from('s3cret\n').toString('base64'), mode: 0o400, uid: 1000 };
  launch('user', `trap "echo got USR1; exit" USR1; id; echo "$HOME [$A] $B"; cat /run/secrets/key; ${IDLE}`, {
    ...{ 'oci.user': 'web', 'oci.groups': '44', 'oci.stop_signal': 'SIGUSR1', 'oci.shm_size': '8MiB', 'oci.files': JSON.stringify([file]) },
    ...{ 'oci.environment': '{"A":"","B":"x\\ny"}', 'healthcheck.command': 'touch /dev/shm/checked', 'healthcheck.interval': '1s' },
  });
  await printed('user', 's3cret');
  expect(output('user').text).toBe('uid=1000(web) gid=1000(web) groups=44,1000(web),1001(logs)\n/tmp [] x\ny\ns3cret\n');
  expect(inside('user', 'pwd; echo "[$A]"; grep /dev/shm /proc/mounts; ls -ln /run/secrets')).toMatch(
    /^\/srv\n\[\]\n.*size=8192k.*-r-------- +1 1000 +0 /s,
  );
  const write = 'busybox mount -o remount,bind,rw /run/secrets/key; echo more >>/run/secrets/key';
  expect(() => inside('user', write)).toThrow('Read-only file system');
  await until(() => / 1000 +1000 .*checked/.test(inside('user', 'ls -ln /dev/shm')), 20_000, 'the health check');
  incus('stop', 'user', '--timeout=30');
  expect([output('user', 'tail=1').text, configOf('user')[EXIT_STATUS]]).toEqual(['got USR1\n', undefined]);
  incus('config', 'set', 'user', 'oci.user=nobody');
  expect(() => incus('start', 'user')).toThrow('User "nobody" of oci.user is not in /etc/passwd');
});

test('capabilities, no new privileges and a read-only root hold for the command and for exec', async () => {
  const status = 'grep -E "^(CapEff|CapBnd|NoNewPrivs)" /proc/self/status; touch /file; touch /data/file && echo written';
  const keys = { 'oci.capabilities': 'chown,net_raw', 'oci.no_new_privileges': 'true', 'oci.readonly': 'true', 'oci.cwd': '/new/dir' };
  create('strict', `${status}; ${IDLE}`, keys);
  incus('config', 'device', 'add', 'strict', 'data', 'disk', 'source=tmpfs:', 'path=/data');
  incus('start', 'strict');
  await printed('strict', 'written');
  const expected = 'CapEff:\t0000000000002001\nCapBnd:\t0000000000002001\nNoNewPrivs:\t1\ntouch: /file: Read-only file system\nwritten\n';
  expect([output('strict').text, inside('strict', `exec 2>&1; ${status}`)]).toEqual([expected, expected]);
  incus('config', 'set', 'strict', 'oci.capabilities=none', 'oci.user=1234:logs', `oci.command='id; ${IDLE}'`);
  incus('restart', 'strict', '--timeout=30');
  await printed('strict', 'uid=1234 gid=1001(logs) groups=1001(logs)\n');
  incus('stop', 'strict', '--timeout=30');
});

test('a bind has the mounts below it, each shifted where possible, and a missing source is created', () => {
  for (const type of ['tmpfs', 'ramfs']) {
    mkdirSync(join(host, 'media', type), { recursive: true });
    execFileSync('mount', ['-t', type, type, join(host, 'media', type)]);
    writeFileSync(join(host, 'media', type, 'film'), type);
  }
  const add = (name: string, source: string, ...options: string[]): string =>
    incus('config', 'device', 'add', 'binds', name, 'disk', `source=${join(host, source)}`, `path=/${name}`, 'shift=auto', ...options);
  create('binds', IDLE);
  add('media', 'media', 'recursive=true', 'readonly=true', 'propagation=rslave');
  add('new', 'new/dir', 'recursive=true', 'source.create=true');
  add('file', 'media/tmpfs/film', 'recursive=true', 'source.create=true');
  incus('start', 'binds');
  add('live', 'media', 'recursive=true');
  add('plain', 'media/ramfs/new', 'source.create=true');
  const owners = 'busybox stat -c %u /media /media/tmpfs/film /media/ramfs/film /live/tmpfs/film /file';
  expect(inside('binds', `cat /media/*/film /file; echo; ${owners}`)).toBe('ramfstmpfstmpfs\n0\n0\n65534\n0\n0\n');
  expect(() => inside('binds', 'touch /media/tmpfs/new')).toThrow('Read-only file system');
  inside('binds', 'touch /new/file /plain/file /live/tmpfs/new');
  expect(statSync(join(host, 'new/dir/file')).uid).toBe(0);
  incus('config', 'device', 'remove', 'binds', 'live');
  incus('stop', 'binds', '--force');
  expect(readFileSync(join(host, 'media/ramfs/film'), 'utf8')).toBe('ramfs');
});

test("a file on the host gets no set-ID bit, unlike directories and files on the container's own disks", () => {
  const source = join(host, 'guarded');
  mkdirSync(source);
  create('guarded', IDLE, { 'oci.capabilities': 'chown,dac_override,fowner,fsetid,setfcap,sys_chroot' });
  incus('config', 'device', 'add', 'guarded', 'data', 'disk', `source=${source}`, 'path=/data', 'shift=auto');
  incus('config', 'device', 'add', 'guarded', 'memory', 'disk', 'source=tmpfs:', 'path=/memory');
  incus('start', 'guarded');
  const script = `busybox cp /bin/busybox /data/busybox; touch /own /memory/own /data/file /data/jailed; mkdir /data/group; busybox ln -s /data/file /link
    busybox chmod 6750 /own /memory/own /link /data/group; busybox chroot /data /busybox chmod 6750 /jailed
    busybox stat -c %a /own /memory/own /data/file /data/jailed /data/group`;
  expect(inside('guarded', script)).toBe('6750\n6750\n750\n750\n6750\n');
  expect(() => inside('guarded', 'busybox cp -p /own /data/copy')).toThrow('not permitted');
  expect(() => inside('guarded', 'busybox unshare -rm busybox mount -t tmpfs none /data')).toThrow(/permi/);
  incus('stop', 'guarded', '--force');
});

test('the mounts below a volume stay in view when it comes, goes or is refused', () => {
  create('nest', IDLE, { 'oci.files': JSON.stringify([{ path: '/site/given', content: btoa('given\n') }]) });
  incus('storage', 'volume', 'create', 'default', 'nest');
  incus('config', 'device', 'add', 'nest', 'memory', 'disk', 'source=tmpfs:', 'path=/site/memory');
  incus('start', 'nest');
  inside('nest', 'echo kept >/site/memory/file');
  const attach = ['config', 'device', 'add', 'nest', 'site', 'disk', 'pool=default', 'source=nest', 'path=/site'];
  const seen = (): string => inside('nest', 'cat /site/given /site/memory/file; grep -c " /site" /proc/mounts');
  expect(() => incus(...attach, 'readonly=true')).toThrow('Read-only file system');
  expect(seen()).toBe('given\nkept\n2\n');
  incus(...attach);
  expect(seen()).toBe('given\nkept\n3\n');
  incus('restart', 'nest', '--force');
  inside('nest', 'echo new >/site/memory/file');
  incus('config', 'device', 'remove', 'nest', 'site');
  expect(seen()).toBe('given\nnew\n2\n');
});

test('edits of /etc/hosts and resolv.conf outlast a new address, and have a limit', async () => {
  launch('edits', `echo 192.0.2.7 mine >>/etc/hosts; echo nameserver 192.0.2.8 >/etc/resolv.conf; echo edited; ${IDLE}`);
  await printed('edits', 'edited');
  incus('network', 'create', 'editsbr0', 'ipv4.address=10.139.0.1/24', 'ipv6.address=none');
  incus('config', 'device', 'add', 'edits', 'eth0', 'nic', 'network=editsbr0');
  await until(() => inside('edits', 'cat /etc/hosts').includes('10.139.0.'), 20_000, 'the address');
  expect(inside('edits', 'cat /etc/hosts /etc/resolv.conf')).toMatch(/\tedits\n192.0.2.7 mine\nnameserver 192.0.2.8\n$/);
  expect(() => inside('edits', 'busybox dd if=/dev/zero of=/etc/hostname bs=1M count=2')).toThrow('No space left');
  incus('delete', 'edits', '--force');
  incus('network', 'delete', 'editsbr0');
});

test('as process 1 and without a terminal, a short command leaves its status and its last output', async () => {
  launch('brief', 'busybox seq 50000; echo $$ >&2; exit 3', { 'oci.init': 'false', 'oci.tty': 'false', 'oci.log.size': '4KiB' });
  await ended('brief');
  expect(configOf('brief')[EXIT_STATUS]).toBe('3');
  expect(output('brief').text).toMatch(/^[^]{4000,12288}\n50000\n1\n$/);
});

test('a command outlasts a stalled writer of its log, and a killed reader', async () => {
  launch('piped', IDLE, { 'oci.init': 'false', 'oci.tty': 'false' });
  const reader = Number.parseInt(readFileSync(join(daemon.dir, 'run/piped/output.pid'), 'utf8'));
  const writer = Number.parseInt(execFileSync('pgrep', ['-P', String(reader)], { encoding: 'utf8' }));
  process.kill(writer, 'SIGSTOP');
  try {
    inside('piped', 'busybox seq 200000 >/proc/1/fd/1');
  } finally {
    process.kill(writer, 'SIGCONT');
  }
  process.kill(reader, 'SIGKILL');
  inside('piped', 'echo still here >/proc/1/fd/1');
  await until(() => output('piped', 'tail=1').text.includes('still here'), 20_000, 'the last line');
});

test.each([
  ['has no handler', 'echo up; exec sleep 1000', '500'],
  ['ignores it', `trap "" TERM; echo up; ${IDLE}`, '1'],
])('a stop signal ends a process 1 that %s', async (_title, script, seconds) => {
  const name = `first${seconds}`;
  launch(name, script, { 'oci.init': 'false', 'boot.host_shutdown_timeout': seconds });
  await printed(name, 'up');
  incus('stop', name);
  expect(query<Instance>(`/1.0/instances/${name}`).status).toBe('Stopped');
});

test('a restricted project creates sources only below its paths, and never gets them shifted', () => {
  const [allowed, outside] = [join(host, 'allowed'), join(host, 'outside')];
  for (const directory of [allowed, outside]) mkdirSync(directory);
  chmodSync(allowed, 0o755);
  symlinkSync(outside, join(allowed, 'link'));
  const keys = ['features.images=false', 'restricted=true', 'restricted.devices.disk=allow', `restricted.devices.disk.paths=${allowed}`];
  incus('project', 'create', 'tenant', ...keys.flatMap((key) => ['-c', key]));
  const tenant = (...args: string[]): string => incus(...args, '--project=tenant');
  tenant('launch', 'test:app', 'app', '--storage=default');
  const add = (source: string): string =>
    tenant('config', 'device', 'add', 'app', 'data', 'disk', `source=${source}`, 'path=/data', 'shift=auto', 'source.create=true');
  expect(() => add(join(outside, 'new'))).toThrow('not allowed');
  expect(() => add(join(allowed, 'link/new'))).toThrow('symbolic link');
  expect(existsSync(join(outside, 'new'))).toBe(false);
  add(join(allowed, 'new'));
  tenant('restart', 'app', '--force');
  inside('app', 'touch /data/file', '--project=tenant');
  expect(statSync(join(allowed, 'new/file')).uid).not.toBe(0);
  expect(() => tenant('config', 'set', 'app', 'oci.log.size=1GiB')).toThrow('oci.log.size');
  tenant('delete', 'app', '--force');
});

test('on-failure restarts up to its limit, and the exit status and all output are kept', async () => {
  const policy = { 'boot.autorestart': 'true', 'boot.autorestart.policy': 'on-failure:2' };
  launch('fails', 'echo run; exit 3', policy);
  launch('works', 'echo run', policy);
  await Promise.all([ended('fails'), ended('works')]);
  const results = ['fails', 'works'].map((name) => [output(name).text.match(/^run$/gm)?.length, configOf(name)[EXIT_STATUS]]);
  expect(results).toEqual([
    [3, '3'],
    [1, '0'],
  ]);
});

test('output and exit status are kept while the daemon is down, and the log stays within its limits', async () => {
  const flood = 'until [ -e /go/on ]; do sleep 0.1; done; busybox seq 20000';
  create('flood', flood, { 'oci.log.size': '16KiB', 'boot.autorestart': 'true', 'boot.autorestart.policy': 'on-failure' });
  incus('config', 'device', 'add', 'flood', 'go', 'disk', `source=${join(host, 'go')}`, 'path=/go', 'source.create=true');
  incus('start', 'flood');
  const monitor = readFileSync(join(daemon.dir, 'run/flood/init'), 'utf8').split(' ')[2];
  await daemon.crash();
  writeFileSync(join(host, 'go/on'), '');
  await until(
    () => !/\) [^Z]/.test(existsSync(`/proc/${monitor}`) ? readFileSync(`/proc/${monitor}/stat`, 'utf8') : ''),
    20_000,
    'the end',
  );
  await daemon.launch();
  await ended('flood');
  const { text, cursor } = output('flood', 'after=0');
  expect([configOf('flood')[EXIT_STATUS], text.slice(-12), output('flood', `after=${cursor}`).text]).toEqual(['0', '19999\n20000\n', '']);
  expect(text.length).toBeLessThan(3 * 16 * 1024);
});

test('the error of an update that is rolled back quotes the new version, whose output stays in the log', () => {
  registry.publish('app', 'bad', { config: { Cmd: ['sh', '-c', 'echo a setting is missing; exit 1'], Env: ['PATH=/bin'] } });
  incus('launch', 'test:app', 'updated');
  expect(() => incus('rebuild', 'test:app:bad', 'updated', '--force')).toThrow(/runs again\. Last output.*\n {2}a setting is missing/);
  expect(output('updated').text).toContain('a setting is missing\n');
});

test('a restart that fails is tried again, also by the next daemon', async () => {
  const source = join(host, 'late');
  const policy = { 'boot.autorestart': 'true', 'boot.autorestart.policy': 'always', 'boot.autostart': 'false' };
  mkdirSync(source);
  create('retried', 'echo run; until [ -e /late/end ]; do sleep 0.1; done; exit 7', policy);
  incus('config', 'device', 'add', 'retried', 'late', 'disk', `source=${source}`, 'path=/late');
  incus('start', 'retried');
  renameSync(source, `${source}.away`);
  writeFileSync(`${source}.away/end`, '');
  await until(() => incus('query', '/1.0/warnings?recursion=1').includes('Missing source path'), 20_000, 'the warning');
  expect(configOf('retried')[EXIT_STATUS]).toBe('7');
  await daemon.crash();
  mkdirSync(source);
  await daemon.launch();
  await printed('retried', 'status 7\nrun\n');
  expect(configOf('retried')[EXIT_STATUS]).toBeUndefined();
  incus('stop', 'retried', '--force');
});
