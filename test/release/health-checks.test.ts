/** Health checks and updates of real containers, of OCI images, and of a small VM. The tests run in order. */
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { execFileSync } from 'node:child_process';
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { InstanceHealth, InstanceState } from '@incus/api/instances/instance-state.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { machineFiles, machinesAreUsable } from '../fixtures/machine.js';
import { OciRegistry } from '../fixtures/oci-registry.js';
import { testIf } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(300_000);

let daemon: TestDaemon;
let registry: OciRegistry;
let work: string;
const ok = (line: string, ...more: string[]): string => daemon.ok([...line.split(' '), ...more], { client: 'ours' }).trim();
const refusal = (line: string): string => daemon.incus(line.split(' '), { client: 'ours' }).stderr;
const inside = (name: string, script: string): string => ok(`exec ${name} -- sh -c`, script);
const healthOf = (name: string): InstanceHealth | undefined =>
  (JSON.parse(ok(`query /1.0/instances/${name}/state`)) as InstanceState).x_health;

async function untilUnhealthy(name: string): Promise<string | undefined> {
  await until(() => healthOf(name)?.status === 'unhealthy', 10_000, `${name} to be unhealthy`, 300);
  return healthOf(name)?.last_check?.message;
}

/** Makes an image of BusyBox, changed by a script. */
function publish(alias: string, script: string): void {
  ok('launch busybox maker');
  inside('maker', `echo ${alias} >/etc/version; echo '::sysinit:/bin/busybox ip link set lo up' >/etc/inittab; ${script}`);
  ok('stop --force maker');
  ok(`publish maker --alias ${alias} --compression none`);
  ok('delete maker');
}

const SERVES = 'mkdir -p /www; echo fine >/www/ping; echo "::respawn:/bin/busybox httpd -f -p 127.0.0.1:8080 -h /www" >>/etc/inittab';

beforeAll(async () => {
  work = mkdtempSync(join(tmpdir(), 'incus-ts-health-'));
  chmodSync(work, 0o711);
  mkdirSync(join(work, 'small'));
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=64m', 'incus-ts-small', join(work, 'small')]);
  mkdirSync(join(work, 'small/pool'));
  const environment: Record<string, string> = machinesAreUsable() ? { INCUS_AGENT_PATH: machineFiles().agents } : {};
  registry = await OciRegistry.start({ user: 'ci', password: 'hunter2' });
  daemon = await TestDaemon.start({ name: 'health', environment: { ...environment, ...registry.environment } });
  ok('storage create default dir');
  ok(`storage create small dir source=${work}/small/pool`);
  ok('profile device add default root disk path=/ pool=default');
  ok('profile set default healthcheck.interval=500ms healthcheck.retries=2 boot.host_shutdown_timeout=1');
  ok('image import --alias busybox', (await busyboxImage(work, { compression: 'none' })).metadataPath);
  publish('one', SERVES);
  publish('two', SERVES);
  publish('sick', '');
  ok('launch one web -s small -c healthcheck.http=8080/ping -c healthcheck.start_period=2s -c boot.autostart=false');
});

afterAll(async () => {
  await daemon?.dispose();
  await registry?.stop();
  execFileSync('umount', ['--lazy', join(work, 'small')]);
  rmSync(work, { recursive: true, force: true });
});

test('a container is checked by HTTP, and restarted when its service fails', async () => {
  ok('wait web healthy --timeout 20');
  expect(ok('list web -f csv -c h')).toBe('HEALTHY');
  expect(daemon.ok(['info', 'web'])).toContain('Status: RUNNING');
  inside('web', 'mv /www/ping /www/gone; echo "::sysinit:/bin/mv /www/gone /www/ping" >>/etc/inittab');
  expect(await untilUnhealthy('web')).toBe('port 8080: HTTP status 404');
  expect(ok('info web')).toContain('failed: port 8080: HTTP status 404');
  expect(refusal('wait web healthy --timeout 1')).toContain('Timeout for instance web for condition: healthy (port 8080');
  ok('config set web healthcheck.restart=true');
  ok('wait web healthy --timeout 30');
});

test('a slow command is killed with its children, and so is one that floods', async () => {
  ok('launch sick slow -c healthcheck.timeout=300ms -c', 'healthcheck.command=sleep 1234 & sleep 1234');
  expect(await untilUnhealthy('slow')).toBe('timed out after 0.3 s');
  ok('config set slow healthcheck.command=yes healthcheck.timeout=20s');
  expect(await untilUnhealthy('slow')).toBe('more than 1 MiB of output');
  expect(inside('slow', 'ps')).not.toContain('sleep');
  ok('config set slow healthcheck.command= healthcheck.tcp=8080');
  expect(await untilUnhealthy('slow')).toContain('Connection refused');
  ok('delete --force slow');
});

function expectVersion(version: string): void {
  ok('wait web healthy --timeout 30');
  expect(inside('web', 'cat /etc/version /data/kept')).toBe(`${version}\nkept`);
  expect(ok('list web -f csv -c f')).toBe(ok(`image list ${version} -f csv -c f`));
  expect(readdirSync(join(work, 'small/pool/containers'))).toEqual(['web']);
}

test('an unhealthy version is replaced by the old one, and a healthy one stays', () => {
  ok('storage volume create default data');
  ok('storage volume attach default data web /data');
  inside('web', 'echo kept >/data/kept; touch /own');
  expect(refusal('rebuild sick web --force')).toMatch(/the new version is unhealthy: .*refused\. The previous version runs again/);
  expectVersion('one');
  inside('web', 'test -f /own');
  ok('rebuild two web --force');
  expectVersion('two');
});

test('the old version comes back after a crash of the daemon', async () => {
  ok('config set web healthcheck.start_period=10m');
  const client = daemon.incusInBackground(['rebuild', 'sick', 'web', '--force']);
  const version = (): string => daemon.incus(['exec', 'web', '--', 'cat', '/etc/version'], { client: 'ours' }).stdout;
  await until(() => version() === 'sick\n', 20_000, 'the new version', 300);
  await daemon.crash();
  await client;
  await daemon.launch();
  expectVersion('two');
});

test('a pool that fills up during the exchange loses nothing', () => {
  const imageBytes = Number(execFileSync('du', ['-sB1', join(work, 'small/pool/containers/web')], { encoding: 'utf8' }).split('\t')[0]);
  const { bavail, bsize } = statfsSync(join(work, 'small'));
  writeFileSync(join(work, 'small/filler'), Buffer.alloc(bavail * bsize - Math.round(1.5 * imageBytes)));
  expect(refusal('rebuild one web --force')).toMatch(/space.*The previous version runs again/is);
  expectVersion('two');
});

test('an application is updated from a private registry, keeps the keys of the user, and survives a bad image', () => {
  const release = (version: string, Env: string[], Cmd = ['httpd', '-f', '-p', '8080', '-h', '/www']): void => {
    const Healthcheck = { Test: ['CMD-SHELL', `test "$VERSION $(id -u)" = "${version} 1000"`] };
    const config = { Env: ['PATH=/bin', `VERSION=${version}`, ...Env], User: 'web', Cmd, Healthcheck };
    registry.publish('app', 'latest', { files: { 'www/index.html': version }, config });
  };
  const keys = (): string[] => ['VERSION', 'MODE', 'OLD'].map((name) => ok(`config get app environment.${name}`));
  release('1', ['MODE=image', 'OLD=yes']);
  daemon.ok(['remote', 'add', 'test', registry.url.replace('://', '://ci:hunter2@'), '--protocol=oci'], { client: 'ours' });
  ok('launch test:app app -c healthcheck.http=8080');
  ok('config set app environment.MODE=mine');
  ok('wait app healthy --timeout 10');
  expect([ok('list -f csv -c nI'), ok('rebuild app --update')]).toEqual(['app,CURRENT\nweb,', expect.stringContaining('already has')]);
  release('2', ['MODE=other']);
  expect(ok('list app -f csv -c I')).toBe('AVAILABLE');
  ok('rebuild app --update');
  expect([...keys(), ok('list app -f csv -c hI')]).toEqual(['2', 'mine', '', 'HEALTHY,CURRENT']);
  release('3', ['OLD=again'], ['false']);
  expect(refusal('rebuild app --update')).toMatch(/the new version (exited|did not start).*The previous version runs again/);
  ok('wait app healthy --timeout 10');
  expect([...keys(), inside('app', 'cat /www/index.html')]).toEqual(['2', 'mine', '', '2']);
  expect(ok('config show app') + ok('query /1.0/x-image-updates')).not.toContain('hunter2');
});

testIf(machinesAreUsable(), 'needs root and QEMU on x86_64')(
  'a VM is checked through its agent, and comes back after a failed update',
  async () => {
    ok(`image import ${machineFiles().image} --alias tiny`);
    ok('launch tiny v1 --vm -c security.secureboot=false -c limits.memory=384MiB -c healthcheck.interval=2s');
    ok('wait v1 agent --timeout 200');
    inside('v1', 'busybox ip link set lo up; mkdir -p /tmp/www; echo fine >/tmp/www/ping; busybox httpd -p 127.0.0.1:8080 -h /tmp/www');
    ok('config set v1 healthcheck.tcp=8080 healthcheck.http=8080/ping healthcheck.command=true');
    ok('wait v1 healthy --timeout 60');
    ok('config set v1 healthcheck.tcp=8081');
    expect(await untilUnhealthy('v1')).toMatch(/connect/);
    const generation = ok('config get v1 volatile.uuid.generation');
    expect(refusal('rebuild tiny v1 --force')).toMatch(/the new version is unhealthy: .*The previous version runs again/);
    expect([ok('list v1 -f csv -c s'), ok('config get v1 volatile.uuid.generation')]).toEqual(['RUNNING', generation]);
  },
);
