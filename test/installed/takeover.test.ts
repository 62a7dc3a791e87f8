import { execFileSync } from 'node:child_process';
import { chmodSync, existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { hasProgram } from '../../tools/has-program.mjs';
import { builtPackages } from '../fixtures/debian-packages.mjs';
import { networkedBusyboxImage } from '../fixtures/images/images.js';
import { describeIf } from '../fixtures/skip.js';
import { BootedSystem } from './booted-system.js';

/** Our packages on a Debian with its own Incus: they take the place of Debian's, then `lxd-to-incus` that of the server. */

const ROOT = join(import.meta.dirname, '../..');
const STOCK = join(process.env['INCUS_TEST_CACHE'] ?? '/var/cache/incus-ts-tests', 'backports/debs');
const WANTED = /^(incus-base|incus-client|libcowsql0|libraft0)_/;
const stock = existsSync(STOCK) ? readdirSync(STOCK).filter((name) => WANTED.test(name)) : [];
const isUsable = process.getuid?.() === 0 && stock.length === 4 && ['debootstrap', 'dpkg-shlibdeps', 'lxc-start'].every(hasProgram);
const script = (...args: readonly string[]): string[] =>
  execFileSync(process.execPath, args, { cwd: ROOT, encoding: 'utf8' }).trim().split('\n');

jest.setTimeout(600_000);

describeIf(isUsable, 'needs root, debootstrap and the packages of stock Incus')('on a Debian with its own Incus', () => {
  let system: BootedSystem;
  let ours: readonly string[];
  let work = '';
  const running = (): string => system.shell('incus list --format csv --columns ns');
  const unitOfIncus = (): string => system.shell('systemctl show --property Id --value incus');

  beforeAll(async () => {
    work = mkdtempSync(join(tmpdir(), 'incus-ts-installed-'));
    chmodSync(work, 0o755);
    system = await BootedSystem.boot(script('test/installed/base.mjs')[0] ?? '');
    ours = system.bring(builtPackages());
    const [image = ''] = system.bring([(await networkedBusyboxImage(work)).metadataPath]);
    // Debian's unit does not start in a container.
    system.shell(`mkdir /etc/systemd/system/lxc-net.service.d
      printf '[Unit]\\nConditionVirtualization=\\n' >/etc/systemd/system/lxc-net.service.d/container.conf`);
    system.install(['dnsmasq-base', ...system.bring(stock.map((name) => join(STOCK, name)))]);
    system.shell(`incus admin init --minimal
      incus image import ${image} --alias tiny
      incus launch tiny web
      incus exec web -- sh -c 'echo data >/root/file'`);
  });

  afterAll(() => {
    system?.remove();
    if (work !== '') rmSync(work, { recursive: true, force: true });
  });

  test('its server goes on after its packages gave way, and can still start instances', () => {
    expect(system.install(ours)).toContain("'lxd-to-incus' does it");
    expect(running()).toBe('web,RUNNING\n');
    expect(unitOfIncus()).toBe('incus.service\n');
    system.shell('incus restart --force web');
  });

  test('LXC came with our packages, and its bridge stays off until it has a container', () => {
    expect(system.shell('systemctl start lxc-net; ls /sys/class/net')).not.toContain('lxcbr0');
    system.shell('mkdir /var/lib/lxc/own; systemctl start lxc-net; test -e /sys/class/net/lxcbr0; rmdir /var/lib/lxc/own');
  });

  test('it comes over, and goes back without its packages', () => {
    system.ok('lxd-to-incus', '--yes');
    expect(system.shell('systemctl is-active incusd.service; incus exec web -- cat /root/file')).toBe('active\ndata\n');
    expect(unitOfIncus()).toBe('incusd.service\n');
    expect(system.shell('systemctl restart incus; systemctl is-active incus.service incus.socket')).toBe('active\nactive\n');
    expect(system.ok('lxd-to-incus', '--back')).toContain('install it again before the next reboot');
    expect(unitOfIncus()).toBe('incus.service\n');
    expect(running()).toBe('web,RUNNING\n');
  });

  test('what its packages left can be purged afterwards', () => {
    system.shell('lxd-to-incus --yes; lxd-to-incus --commit; dpkg --purge incus-base');
    expect(system.shell('test ! -e /usr/libexec/incus/incusd; incus exec web -- cat /root/file')).toBe('data\n');
    expect(system.shell('systemctl --failed --quiet')).toBe('');
  });
});
