import { execFileSync } from 'node:child_process';
import { chmodSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { HostCheck } from '@incus/api/host/doctor.js';
import { hasProgram } from '../../tools/has-program.mjs';
import { builtPackages } from '../fixtures/debian-packages.mjs';
import { debianImage, networkedBusyboxImage } from '../fixtures/images/images.js';
import { describeIf } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';
import { BootedSystem } from './booted-system.js';

/**
 * The packages as their users have them: in a whole Debian with systemd as its first process, installed by apt, upgraded from the
 * released ones, rebooted, removed. INCUS_TEST_RELEASES names other releases than Debian 12.
 */
const ROOT = join(import.meta.dirname, '../..');
const usable = process.getuid?.() === 0 && ['debootstrap', 'dpkg-shlibdeps', 'lxc-start'].every(hasProgram);
const releases = (process.env['INCUS_TEST_RELEASES'] ?? 'bookworm').split(',');
const script = (...args: readonly string[]): string[] =>
  execFileSync(process.execPath, args, { cwd: ROOT, encoding: 'utf8' }).trim().split('\n');

/** Boots, installs packages or stops instances. */
jest.setTimeout(600_000);

let work = '';

beforeAll(() => {
  if (!usable) return;
  work = mkdtempSync(join(tmpdir(), 'incus-ts-installed-'));
  chmodSync(work, 0o755);
});

afterAll(() => {
  if (work !== '') rmSync(work, { recursive: true, force: true });
});

describeIf(usable, 'needs root, debootstrap, dpkg-dev and LXC').each(releases)('the packages on Debian "%s"', (release) => {
  let system: BootedSystem;
  let ours: readonly string[];
  const incus = (...args: readonly string[]): string => system.ok('incus', ...args);
  const initOf = (name: string): string => incus('query', `/1.0/instances/${name}/state`).match(/"pid": (\d+)/)?.[1] ?? '';
  const addressOf = (name: string): string => incus('list', name, '--format', 'csv', '--columns', '4').replace(/ .*\s/, '');
  /** On a busy machine it says meanwhile that it waits. */
  const patientList = 'incus list --format csv --columns ns 2>/dev/null';
  const isActive = (unit: string): boolean => system.run('systemctl', 'is-active', unit).status === 0;
  const leaseStatus = (): string | undefined =>
    (JSON.parse(incus('query', '/1.0/x-doctor')) as HostCheck[]).find(({ name }) => name === 'lease')?.status;
  const processes = (pattern: string): string => system.run('pgrep', '-af', pattern).output;
  /** What everything on the machine said since a mark. */
  const journal = (since: string): string => system.ok('journalctl', '-q', '-o', 'cat', `--after-cursor=${since}`);
  const mark = (): string => /^-- cursor: (.*)$/m.exec(system.ok('journalctl', '-n', '0', '--show-cursor'))?.[1] ?? '';

  beforeAll(async () => {
    const [base = ''] = script('test/installed/base.mjs', release);
    system = await BootedSystem.boot(base);
    ours = system.bring(builtPackages());
    const [tiny, debian] = [await networkedBusyboxImage(work), await debianImage({ compression: 'gz' })];
    system.bring([tiny.metadataPath, debian.metadataPath]);
    system.shell(`mv /packages/image.tar.xz /root/tiny.tar.xz; mv /packages/debian-*.tar* /root/debian.tar.gz`);
  });

  afterAll(() => system?.remove());

  /** dpkg's record is all that tells the packages which release they replace. */
  const claimRelease = (version: string): string =>
    system.shell(`sed -i '/^Package: incus-ts$/,/^$/s/^Version: .*/Version: ${version}/' /var/lib/dpkg/status`);
  const versions = (): string => system.ok('dpkg-query', '--show', '--showformat=${Package} ${Version} ${Status}\\n', 'incus-ts*');

  test('the packages refuse to replace a running server of a release before 0.5.0, and name both ways', () => {
    system.install(system.bring(script('test/installed/released.mjs')));
    // The released package of Node has the same file name as ours while the pin is the same.
    system.bring(builtPackages());
    incus('admin', 'init', '--auto');
    incus('network', 'set', 'incusbr0', 'ipv4.address=10.112.0.1/24', 'ipv6.address=none');
    incus('image', 'import', '/root/tiny.tar.xz', '--alias', 'tiny');
    incus('launch', 'tiny', 'old');
    claimRelease('0.4.0');
    const before = versions();
    const init = initOf('old');
    const attempt = (): unknown => system.run('apt-get', 'install', '-y', '-q', '--no-install-recommends', '--allow-downgrades', ...ours);
    const refusal = { status: 100, output: expect.stringMatching(/it has release 0\.4\.0.*Without an outage.*With one stop/s) };
    expect(attempt()).toMatchObject(refusal);
    // Its instances still run.
    system.ok('systemctl', 'stop', 'incusd.socket', 'incusd.service');
    expect(attempt()).toMatchObject(refusal);
    system.ok('systemctl', 'start', 'incusd.socket', 'incusd.service');
    expect([versions(), initOf('old')]).toEqual([before, init]);
    claimRelease('0.5.0');
    // As in a cluster whose members all have 0.5.0, before its schema step.
    const unfinalized = { finalize: 'manual', members: [{ schema: 26 }], release: '0.4.0', schema: 25 };
    system.shell(
      `printf '#!/bin/sh\\ncat <<END\\n%s\\nEND\\n' '${JSON.stringify(unfinalized, undefined, '\t')}' >/usr/local/bin/incus; chmod +x /usr/local/bin/incus`,
    );
    const result = system.run('sh', '-c', 'PATH=/usr/local/bin:$PATH dpkg --unpack "$@"', 'sh', ...ours);
    system.ok('rm', '/usr/local/bin/incus');
    expect(result).toMatchObject({ status: 1, output: expect.stringContaining('its upgrade to 0.5.0 is not finalized') });
    expect(versions()).toBe(before.replace('0.4.0', '0.5.0'));
  });

  test('an upgrade from the previous release leaves instances running', async () => {
    incus('config', 'device', 'override', 'old', 'eth0', 'ipv4.address=10.112.0.77');
    const init = initOf('old');
    // The released packages have this host's Node, which may be newer than the pinned one.
    expect(system.install(['--allow-downgrades', ...ours])).not.toMatch(/incusd\.(service|socket) (failed|is)/);
    expect(initOf('old')).toBe(init);
    expect(isActive('incusd.service') && isActive('incusd.socket')).toBe(true);
    incus('restart', '--force', 'old');
    await until(() => addressOf('old') === '10.112.0.77', 20_000, 'the fixed address');
  });

  test('a stopped server of a release before 0.5.0 takes the packages, and starts its instances after the reboot', async () => {
    claimRelease('0.4.0');
    system.shell('systemctl stop incusd.socket; incus admin shutdown');
    await until(() => !isActive('incusd.service'), 60_000, 'the daemon to end');
    expect(system.install(ours)).toContain('Next: reboot');
    expect(isActive('incusd.service')).toBe(false);
    await system.reboot();
    await until(() => system.shell(patientList) === 'old,RUNNING\n', 60_000, 'the instance');
  });

  test('the units and the process have the names of stock Incus', () => {
    system.shell(`systemd-run --unit own --remain-after-exit --property 'After=incus.service incus.socket' true`);
    const before = system.ok('pgrep', '-x', 'incusd');
    system.shell('systemctl restart incus; systemctl enable incus');
    const daemon = system.ok('pgrep', '-x', 'incusd');
    expect(daemon).not.toBe(before);
    expect(system.shell('systemctl show --property MainPID --value incus')).toBe(daemon);
    expect(system.shell('systemctl is-active incus.service incus.socket')).toBe('active\nactive\n');
    expect(system.shell('systemctl show --property After own')).toContain('incusd.service');
  });

  test('first steps: containers work for all their users, and the state is not for those of the host', async () => {
    incus('launch', 'tiny', 'web', '-d', 'eth0,security.ipv4_filtering=true', '-d', 'eth0,ipv4.address=10.112.0.78');
    expect(incus('exec', 'web', '--', 'hostname')).toBe('web\n');
    await until(() => addressOf('web') === '10.112.0.78', 20_000, 'the address behind the filter');
    incus('exec', 'web', '--', 'ping', '-c1', '-w5', '10.112.0.1');
    system.shell('mkdir /srv/shared; incus config device add web data disk source=/srv/shared path=/mnt/deep/down');
    incus('restart', '--force', 'web');
    expect(incus('exec', 'web', '--', 'stat', '-c', '%a', '/mnt/deep')).toBe('755\n');
    expect(incus('exec', 'web', '--', 'grep', 'Umask', '/proc/1/status')).toBe('Umask:\t0022\n');
    const readable = system.shell(`setpriv --reuid=65534 --regid=65534 --clear-groups \
      find /var/lib/incus /var/log/incus -type f -readable 2>/dev/null || true`);
    expect(readable.split('\n').filter((path) => !/^(\/var\/lib\/incus\/networks\/incusbr0\/dnsmasq\.\S+)?$/.test(path))).toEqual([]);
  });

  test('the daemon serves the web console and the manual, and the licences of their libraries and fonts are installed', () => {
    const script = `require('node:http').get({ socketPath: '/var/lib/incus/unix.socket', path: process.argv[1] }, (reply) => {
      process.exitCode = Number(reply.statusCode !== 200);
      reply.pipe(process.stdout);
    })`;
    const get = (path: string): string => system.ok('/usr/lib/incus-ts/bin/node', '-e', script, path);
    for (const page of ['/ui/instances', '/documentation/start/installing.html']) {
      const [, asset = ''] = /<script [^>]*src="([^"]+)"/.exec(get(page)) ?? [];
      expect(asset).toContain('/assets/');
      expect(get(asset)).toContain('document');
    }
    const licensed = system.shell(
      `grep -E '^(react|@novnc/novnc|@xterm/xterm|@fontsource-variable/inter) [0-9]' /usr/share/doc/incus-ts/third-parties.txt`,
    );
    expect(licensed.trim().split('\n')).toHaveLength(4);
    expect(system.ok('cat', '/usr/share/doc/incus-ts/novnc/docs/LICENSE.MPL-2.0')).toContain('Mozilla Public License');
  });

  test('a restart of the service leaves instances running, clients waiting, and nothing that looks like a crash', () => {
    const init = initOf('web');
    const before = mark();
    incus('config', 'device', 'add', 'web', 'port', 'proxy', 'listen=tcp:127.0.0.1:8080', 'connect=tcp:127.0.0.1:80');
    expect(system.shell(`systemctl restart --no-block incusd.service; ${patientList}`)).toBe('old,RUNNING\nweb,RUNNING\n');
    system.ok('systemctl', 'restart', 'incusd.service');
    expect(initOf('web')).toBe(init);
    expect(journal(before)).not.toMatch(/left-over|remains running|unclean/);
  });

  test('HTTPS clients wait during a restart, and the address can be changed afterwards', () => {
    incus('config', 'set', 'core.https_address=127.0.0.1:8443');
    const inode = (): string => /ino:(\d+)/.exec(system.ok('ss', '-Hltne', 'sport = :8443'))?.[1] ?? 'closed';
    const before = inode();
    system.ok('systemctl', 'restart', 'incusd.service');
    expect([inode(), before === 'closed']).toEqual([before, false]);
    incus('config', 'set', 'core.https_address=:8443');
    incus('config', 'unset', 'core.https_address');
    expect(inode()).toBe('closed');
    expect(incus('cluster', 'upgrade', '--dry-run')).toContain('apt-get install --yes --only-upgrade');
  });

  test('a daemon that cannot start fails at once, and says why', () => {
    const before = mark();
    system.shell('echo INCUS_SIDECAR=/none >/etc/default/incusd');
    // Where it is waited for, that ends after ten minutes.
    expect(system.run('timeout', '300', 'systemctl', 'restart', 'incusd.service').status).toBe(1);
    expect(journal(before)).toContain('The program incus-sidecar is missing');
    system.shell('rm /etc/default/incusd; systemctl reset-failed incusd.service incusd.socket; systemctl start incusd.service');
  });

  test('the first client starts a daemon that was stopped', () => {
    system.shell('systemctl stop incusd.service');
    expect(isActive('incusd.service')).toBe(false);
    expect(system.shell(patientList)).toBe('old,RUNNING\nweb,RUNNING\n');
    expect(isActive('incusd.service')).toBe(true);
    expect(system.ok('stat', '-c', '%G %a', '/var/lib/incus/unix.socket')).toBe('incus-admin 660\n');
  });

  test('a dnsmasq of the host serves beside those of the networks', () => {
    system.install(['dnsmasq']);
    expect(isActive('dnsmasq.service')).toBe(true);
    incus('network', 'create', 'incusbr1', 'ipv4.address=10.113.0.1/24', 'ipv6.address=none');
    system.ok('systemctl', 'restart', 'dnsmasq.service');
    incus('network', 'set', 'incusbr1', 'ipv4.address=10.114.0.1/24');
    incus('network', 'delete', 'incusbr1');
    // One with another way to bind, when our packages are configured.
    system.shell('rm /etc/dnsmasq.d/incus-ts; echo bind-dynamic >/etc/dnsmasq.d/own; /var/lib/dpkg/info/incus-ts.postinst configure 0.1');
    expect(isActive('dnsmasq.service')).toBe(true);
    system.shell('rm /etc/dnsmasq.d/own /etc/dnsmasq.d/incus-ts; ln -s ../dnsmasq.d-available/incus-ts /etc/dnsmasq.d/incus-ts');
    system.shell('apt-get purge -y -q dnsmasq');
  });

  test('with healing the lease is in memory, and on the disk while that is full', async () => {
    const isOnDisk = (): boolean => system.run('realpath', '/var/lib/incus/run/lease').output.startsWith('/var/');
    incus('config', 'set', 'core.https_address=127.0.0.1:8443');
    incus('cluster', 'enable', 'one');
    system.shell('cd /var/lib/incus/run; mount -t tmpfs -o size=16k full lease.memory; fallocate -l 16K lease.memory/filler');
    incus('config', 'set', 'cluster.healing_threshold=20');
    await until(() => processes('sidecar fence') !== '', 20_000, 'the fence');
    expect([isOnDisk(), leaseStatus()]).toEqual([true, 'warning']);
    system.shell('rm /run/incus-ts/*/filler');
    await until(() => !isOnDisk(), 20_000, 'the next renewal');
  });

  test('a reboot stops instances cleanly and starts them again', async () => {
    incus('image', 'import', '/root/debian.tar.gz', '--alias', 'debian');
    incus('launch', 'debian', 'guest');
    const unit = '[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\nExecStop=/bin/touch /root/stopped-cleanly\n';
    system.shell(`printf '${unit.replaceAll('\n', '\\n')}' | incus file push - guest/etc/systemd/system/witness.service`);
    const startsWitness = (): boolean => system.run('incus', 'exec', 'guest', '--', 'systemctl', 'start', 'witness.service').status === 0;
    await until(startsWitness, 60_000, 'systemd in the guest');
    await system.reboot();
    const running = 'guest,RUNNING\nold,RUNNING\nweb,RUNNING\n';
    await until(() => incus('list', '--format', 'csv', '--columns', 'ns') === running, 60_000, 'the instances to run again');
    incus('exec', 'guest', '--', 'test', '-e', '/root/stopped-cleanly');
    expect(isActive('incus.service')).toBe(true);
    expect(leaseStatus()).toBe('ok');
  });

  test('a removal with a stopped daemon ends the proxies, and leaves running instances their fence and DHCP', async () => {
    const proxies = (): string => processes('haproxy .*/var/lib/incus|incusd-resolver');
    system.install(['haproxy']);
    incus('config', 'set', 'ingress.address=127.0.0.1');
    incus('config', 'set', 'web', 'egress.allow=example.test');
    await until(
      () => ['ingress.proxy', 'egress.member', 'incusd-resolver'].every((name) => proxies().includes(name)),
      20_000,
      'the proxies',
    );
    const kept = (): string[] => ['sidecar fence', 'dnsmasq .*incusbr0', '/etc/haproxy'].map(processes);
    system.shell('systemctl stop incusd.service');
    const before = kept();
    expect(system.shell('/var/lib/dpkg/info/incus-ts.prerm remove')).toContain('Instances keep running');
    await until(() => proxies() === '', 5_000, 'the proxies to end');
    expect(kept()).toEqual(before);
    system.shell('systemctl start incusd.socket incusd.service');
  });

  test('a removal stops everything; a purge keeps instances, and nothing when there are none', () => {
    const left = (): string => processes('lxc monitor|dnsmasq|incus-ts|/var/lib/incus');
    system.ok('apt-get', 'remove', '-y', '-q', 'incus-ts');
    expect(left()).toBe('');
    expect(system.shell('systemctl show --property LoadState --value incus')).toBe('not-found\n');
    expect(system.ok('apt-get', 'purge', '-y', '-q', 'incus-ts')).toContain('/var/lib/incus is kept');
    const installed = system.install(ours);
    expect(installed).toContain("Next: 'incus admin init'");
    // LXC was there before this installation, so its bridge is left alone.
    expect(system.shell('systemctl cat lxc-net')).not.toContain('incus-ts');
    expect(incus('list', '--format', 'csv', '--columns', 'n')).toBe('guest\nold\nweb\n');
    // One that starts with the daemon is neither stopped nor running yet.
    incus('admin', 'waitready');
    incus('delete', '--force', 'guest', 'old', 'web');
    // Its helpers outlive it, as does the one that watches a floating address.
    system.shell('systemctl stop incusd.service');
    const sidecar = processes('sidecar fence').split(' ')[1];
    expect(system.shell(`echo watch eth0 10.111.0.9 0 | ${sidecar} floating /var/lib/incus/run`)).toBe('ok\n');
    system.ok('apt-get', 'purge', '-y', '-q', 'incus-ts', 'incus-ts-client', 'incus-ts-node');
    expect(system.shell('ip -o -4 address show eth0').match(/inet [\d.]+/g)).toEqual(['inet 10.111.0.2']);
    expect(left()).toBe('');
    const traces =
      '/var/lib/incus /var/log/incus /var/cache/incus /usr/lib/incus-ts /etc/dnsmasq.d/incus-ts /etc/dnsmasq.d-available/incus-ts';
    expect(system.shell(`ls -d ${traces} /run/incus-ts 2>/dev/null || true; find /etc/systemd -name 'incusd*'`)).toBe('');
  });
});
