import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { copyFileSync, existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { hasProgram } from '../../tools/has-program.mjs';
import { builtPackages } from '../fixtures/debian-packages.mjs';
import { describeIf, testIf } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';

/**
 * The packages, installed by apt into a root of their own: this machine's, with everything that is written to it going into
 * memory, in a mount namespace that ends with the test. The daemon in it runs on fake drivers.
 */
const ROOT = join(import.meta.dirname, '../..');
const usable = process.getuid?.() === 0 && ['apt-get', 'dpkg-shlibdeps', 'unshare'].every(hasProgram);
const stockPackages = join(process.env['INCUS_TEST_CACHE'] ?? '/var/cache/incus-ts-tests', 'backports/debs');
const stockClientPackage = (existsSync(stockPackages) ? readdirSync(stockPackages) : []).find((name) => name.startsWith('incus-client_'));

/** Mounts the root and stays, so that the namespace does. */
const SCRATCH = `
  set -e
  cd "$0"
  mount -t tmpfs -o mode=755 tmpfs memory
  mkdir memory/upper memory/work
  mount -t overlay overlay -o lowerdir=/,upperdir=memory/upper,workdir=memory/work root
  mount -t proc proc root/proc
  mount --rbind /sys root/sys
  mount --rbind /dev root/dev
  for folder in run tmp; do mount -t tmpfs -o mode=755 tmpfs root/$folder; done
  mkdir root/tmp/packages
  mount --bind packages root/tmp/packages
  rm -rf root/var/lib/incus root/etc/subuid root/etc/subgid
  # Otherwise each run of apt would index all manual pages and, on a Docker image, all package lists.
  rm -f root/var/lib/man-db/auto-update root/etc/apt/apt.conf.d/docker-clean
  echo ready
  exec sleep infinity
`;

let work = '';
let scratch: ChildProcess | undefined;
const daemons: ChildProcess[] = [];
const packages = { first: [] as string[], second: [] as string[] };

const inside = (...command: string[]): string[] => ['-t', String(scratch?.pid), '-m', 'chroot', join(work, 'root'), ...command];
const env = { PATH: '/usr/sbin:/usr/bin:/sbin:/bin', HOME: '/root', LC_ALL: 'C', DEBIAN_FRONTEND: 'noninteractive' };
function run(...command: string[]): { readonly status: number | null; readonly output: string } {
  const { status, stdout, stderr } = spawnSync('nsenter', inside(...command), { env, encoding: 'utf8', timeout: 280_000 });
  // apt runs dpkg in a terminal.
  return { status, output: `${stdout}${stderr}`.replaceAll('\r', '') };
}
function ok(...command: string[]): string {
  const { status, output } = run(...command);
  if (status !== 0) throw new Error(`${command.join(' ')}: exit status ${status}\n${output}`);
  return output;
}
const isThere = (path: string): boolean => run('test', '-e', path).status === 0;
const install = (paths: readonly string[]): string => ok('apt-get', 'install', '-y', '--no-install-recommends', ...paths);

function pack(version: string, ...names: string[]): string[] {
  const args = ['tools/package/main.mjs', ...names, '--quickjs-optional', '--out', join(work, 'packages'), '--version', version];
  const paths = execFileSync(process.execPath, args, { cwd: ROOT, encoding: 'utf8' }).trim().split('\n');
  return paths.map((path) => path.replace(work, '/tmp'));
}

/** @returns The path of the package in the scratch root. */
function bring(path: string): string {
  copyFileSync(path, join(work, 'packages', basename(path)));
  return join('/tmp/packages', basename(path));
}

async function startDaemon(): Promise<ChildProcess> {
  // The launcher becomes the daemon, and so does nsenter.
  const daemon = spawn('nsenter', inside('incusd', '--fake', '--group', 'incus-admin', '--logfile', '/tmp/incusd.log'), {
    env,
    stdio: 'ignore',
  });
  daemons.push(daemon);
  ok('incus', 'admin', 'waitready', '--timeout=60');
  return daemon;
}

describeIf(usable, 'needs root and dpkg-dev')('Debian packages', () => {
  beforeAll(async () => {
    work = mkdtempSync(join(tmpdir(), 'incus-ts-packages-'));
    for (const name of ['memory', 'root', 'packages']) mkdirSync(join(work, name));
    const built = builtPackages().map(bring);
    const isNode = (path: string): boolean => path.includes('/incus-ts-node_');
    packages.first = [...built.filter(isNode), ...pack('0.1.0+1', 'incus-ts-client', 'incus-ts')];
    packages.second = built.filter((path) => !isNode(path));
    scratch = spawn('unshare', ['--mount', '--propagation', 'private', 'sh', '-c', SCRATCH, work], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    let said = '';
    scratch.stdout?.on('data', (chunk: Buffer) => (said += chunk.toString()));
    await until(() => said.includes('ready') || scratch?.exitCode !== null, 20_000, 'the scratch root');
    expect(scratch.exitCode).toBeNull();
  }, 300_000);

  afterAll(async () => {
    for (const daemon of daemons) daemon.kill('SIGKILL');
    scratch?.kill('SIGKILL');
    await until(
      () => [scratch, ...daemons].every((child) => child === undefined || child.exitCode !== null || child.signalCode !== null),
      10_000,
      'the end',
    );
    rmSync(work, { recursive: true, force: true });
  }, 30_000);

  test('need LXC, unless the package for a witness is installed with them', () => {
    const onEmptyHost = (paths: readonly string[]): string =>
      ok('apt-get', 'install', '--simulate', '--no-install-recommends', '-o', 'Dir::State::status=/tmp/no-packages', ...paths);
    ok('touch', '/tmp/no-packages');
    expect(onEmptyHost(packages.first)).toMatch(/^Inst lxc /m);
    expect(onEmptyHost([...packages.first, ...pack('0.1.0+1', 'incus-witness')])).not.toMatch(/^Inst (lxc|liblxc|qemu|dnsmasq|nftables)/m);
  }, 300_000);

  test('are installed with all they need: group, ids, unit', () => {
    install(packages.first);
    expect(ok('getent', 'group', 'incus-admin')).toMatch(/^incus-admin:/);
    for (const file of ['/etc/subuid', '/etc/subgid']) expect(ok('cat', file)).toBe('root:1000000:1000000000\n');
    expect(ok('dpkg', '--verify', 'incus-ts', 'incus-ts-client', 'incus-ts-node')).toBe('');
    expect(ok('/usr/lib/incus-ts/restic', 'version')).toMatch(/^restic /);
    expect(ok('cat', '/usr/share/doc/incus-ts/restic.txt')).toContain('Redistribution and use');
    expect(ok('bash', '-c', '. /usr/share/bash-completion/completions/incus; complete -p incus')).toContain('incus');
    expect(isThere('/etc/systemd/system/multi-user.target.wants/incusd.service')).toBe(true);
    expect(run('systemd-analyze', 'verify', '/lib/systemd/system/incusd.service').output).not.toMatch(/incusd\.service:\d+|not executable/);
  }, 300_000);

  testIf(stockClientPackage !== undefined, 'needs the package of the stock client')('conflict with the stock client', () => {
    const simulated = run('dpkg', '--dry-run', '-i', join(stockPackages, stockClientPackage ?? ''));
    expect(simulated.output).toMatch(/conflict/);
    expect(simulated.status).not.toBe(0);
  });

  test('a daemon without its helper program says so', () => {
    const { status, output } = run('env', 'INCUS_SIDECAR=/none', 'incusd');
    expect(status).toBe(1);
    expect(output).toBe('The program incus-sidecar is missing. Reinstall the package, or set INCUS_SIDECAR to its path\n');
  });

  test('the installed daemon works, also when it is upgraded under its feet', async () => {
    const daemon = await startDaemon();
    ok('incus', 'admin', 'init', '--auto');
    ok('incus', 'create', '--empty', 'c1');
    ok('incus', 'start', 'c1');
    expect(ok('stat', '-c', '%G %a', '/var/lib/incus/unix.socket')).toBe('incus-admin 660\n');
    install(packages.second);
    expect(ok('incus', 'list', '--format', 'csv', '--columns', 'ns')).toBe('c1,RUNNING\n');
    daemon.kill('SIGTERM');
    await until(() => daemon.exitCode !== null, 20_000, 'the old daemon to end');
    await startDaemon();
    expect(ok('incus', 'list', '--format', 'csv', '--columns', 'n')).toBe('c1\n');
  }, 300_000);

  test('a removal ends the daemon; a purge keeps instances, and nothing else', async () => {
    ok('apt-get', 'remove', '-y', 'incus-ts');
    await until(() => daemons.every(({ exitCode }) => exitCode !== null), 20_000, 'the daemon to end');
    expect(isThere('/var/lib/incus/database')).toBe(true);
    const volume = '/var/lib/incus/storage-pools/default/containers/c1';
    ok('mkdir', '-p', volume);
    expect(ok('apt-get', 'purge', '-y', 'incus-ts')).toContain(
      `/var/lib/incus is kept, as there are instances or volumes in it:\n${volume}`,
    );
    expect(isThere(volume)).toBe(true);
    install(packages.second);
    ok('rm', '-r', volume);
    ok('apt-get', 'purge', '-y', 'incus-ts', 'incus-ts-client', 'incus-ts-node');
    for (const path of [
      '/var/lib/incus',
      '/var/log/incus',
      '/var/cache/incus',
      '/usr/lib/incus-ts',
      '/usr/bin/incus',
      '/etc/logrotate.d/incus-ts',
    ])
      expect([path, isThere(path)]).toEqual([path, false]);
    expect(ok('find', '/etc/systemd', '-name', 'incusd*')).toBe('');
  }, 300_000);
});
