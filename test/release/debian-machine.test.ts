/** A full Debian with Secure Boot, systemd and cloud-init. It boots once; the stock client and ours then drive it by the same script. */
import { execFileSync } from 'node:child_process';
import { chownSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import type { InstanceState } from '@incus/api/instances/instance-state.js';
import { type Client, stockClient, TestDaemon } from '../fixtures/daemon.js';
import { machineFiles, spiceHello } from '../fixtures/machine.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

/** For two boots under software emulation: the agent reboots the guest after it has seeded cloud-init. */
const BOOT_MS = 900_000;
jest.setTimeout(2 * BOOT_MS);

const USER_DATA = '#cloud-config\nruncmd:\n  - echo configured >>/root/cloud-init';
const CLIENTS: readonly Client[] = stockClient() === undefined ? ['ours'] : ['stock', 'ours'];

let daemon: TestDaemon;

const inGuest = (script: string): string => daemon.incus(['exec', 'web', '--', 'sh', '-c', script]).stdout.trim();
const sees = (script: string, expected: string, withinMs = 60_000): Promise<void> =>
  until(() => inGuest(script) === expected, withinMs, `${script} to print ${expected}`, SLOW_POLL_MS);

beforeAll(async () => {
  const made = execFileSync(process.execPath, [join(import.meta.dirname, '../fixtures/images/debian-machine.mjs')], { encoding: 'utf8' });
  const { metadata, rootfs } = JSON.parse(made) as { readonly metadata: string; readonly rootfs: string };
  process.env['INCUS_AGENT_PATH'] = machineFiles().agents;
  daemon = await TestDaemon.start({ name: 'debian-machine', within: ['sh', '-c', 'umask 077; exec "$@"', 'sh'] });
  daemon.ok(['storage', 'create', 'default', 'dir']);
  daemon.ok(['network', 'create', 'vmbr0', 'ipv4.address=10.117.31.1/24', 'ipv6.address=none']);
  daemon.ok(['image', 'import', metadata, rootfs, '--alias', 'debian']);
  daemon.ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=default', 'size=3GiB']);
  daemon.ok(['profile', 'set', 'default', 'migration.stateful=true', 'raw.idmap=both 1000 0', `cloud-init.user-data=${USER_DATA}`]);
  daemon.ok(['launch', 'debian', 'web', '--vm', '--network', 'vmbr0']);
  await sees('cat /root/cloud-init', 'configured', BOOT_MS);
});

afterAll(() => daemon.dispose());

test('it has booted with Secure Boot, and has its name, its address and all of its disk', () => {
  expect(inGuest('dmesg | grep -o "Secure boot .*abled"')).toBe('Secure boot enabled');
  expect(Number(inGuest('df -m --output=size / | tail -1'))).toBeGreaterThan(2800);
  const { os_info: system, network } = JSON.parse(daemon.ok(['query', '/1.0/instances/web/state'])) as InstanceState;
  expect(system).toMatchObject({ hostname: 'web', os: expect.stringContaining('Debian') });
  expect(network?.['enp5s0']?.addresses[0]?.address).toMatch(/^10\.117\.31\./);
});

describe.each(CLIENTS)('with the client: %s', (client) => {
  const incus = (line: string, input = ''): string => daemon.ok(line.split(' '), { client, input, timeoutMs: BOOT_MS }).trim();

  test('commands, files and the console', () => {
    incus('file push - web/root/note', client);
    expect([incus('exec web -- cat /root/note'), incus('file pull web/root/note -')]).toEqual([client, client]);
    expect(incus('info web')).toContain('Hostname: web');
    inGuest(`echo hello ${client} >/dev/ttyS0`);
    expect(incus('console web --show-log')).toContain(`hello ${client}`);
  });

  test('a viewer reaches the screen', () => {
    const folder = join(daemon.dir, `viewer-${client}`);
    mkdirSync(folder);
    writeFileSync(join(folder, 'hello'), spiceHello());
    const viewer = `#!/bin/sh\ncd ${folder}; socat -t 20 - "unix:\${1#spice+unix://},shut-none,readbytes=4" <hello >answer\n`;
    writeFileSync(join(folder, 'remote-viewer'), viewer, { mode: 0o755 });
    daemon.ok(['console', 'web', '--type=vga'], { client, env: { PATH: `${folder}:${process.env['PATH']}` } });
    expect(readFileSync(join(folder, 'answer'), 'latin1')).toBe('REDQ');
  });

  test('the agent mounts a new folder, in which root of the guest is a user of the host', async () => {
    const folder = join(daemon.dir, `shared-${client}`);
    mkdirSync(folder);
    chownSync(folder, 1000, 1000);
    incus(`config device add web source disk source=${folder} path=/srv/source io.cache=none io.threads=2`);
    await sees('findmnt -no FSTYPE /srv/source', 'virtiofs');
    inGuest('echo written >/srv/source/file; umount /srv/source');
    incus('config device remove web source');
    expect([readFileSync(join(folder, 'file'), 'utf8'), statSync(join(folder, 'file')).uid]).toEqual(['written\n', 1000]);
  });

  test.each(['virtio-scsi', 'virtio-blk io.threads=2', 'nvme', 'usb'])('a disk with limits comes and goes on %s', async (bus) => {
    incus('storage volume create default data --type=block size=64MiB');
    incus(`config device add web data disk pool=default source=data limits.max=500iops io.bus=${bus}`);
    await sees('lsblk -dno SIZE | grep -c 64M', '1');
    incus('config device remove web data');
    await sees('lsblk -dno SIZE | grep -c 64M', '0');
    incus('storage volume delete default data');
  });

  test.each(['virtio', 'usb'])('an interface comes and goes on %s', async (bus) => {
    const buses =
      'for nic in $(ls /sys/class/net | grep -vx -e lo -e enp5s0); do basename $(readlink /sys/class/net/$nic/device/subsystem); done';
    incus(`config device add web second nic nictype=p2p io.bus=${bus}`);
    await sees(buses, bus).finally(() => incus('config device remove web second'));
    await sees('ls /sys/class/net | wc -l', '2');
  });

  test('memory grows, and a stateful stop keeps it', async () => {
    const mebibytes = 1280 + 256 * CLIENTS.indexOf(client);
    const hasGrown = `awk '/MemTotal/ { print ($2 > ${(mebibytes - 200) * 1024}) }' /proc/meminfo`;
    expect(inGuest(hasGrown)).toBe('0');
    incus(`config set web limits.memory=${mebibytes}MiB`);
    await sees(hasGrown, '1');
    inGuest(`echo ${client} >/run/mark`);
    incus('stop web --stateful');
    incus('start web');
    await sees('cat /run/mark', client);
  });
});

test('a stateful snapshot comes back from a backup', async () => {
  const [archive, slow] = [join(daemon.dir, 'web.tar'), { timeoutMs: BOOT_MS }];
  inGuest('echo snapshot >/run/mark');
  daemon.ok(['snapshot', 'create', 'web', 'full', '--stateful'], slow);
  daemon.ok(['stop', 'web', '--timeout', '300'], slow);
  daemon.ok(['export', 'web', archive, '--compression', 'none', '-q'], slow);
  daemon.ok(['delete', 'web']);
  daemon.ok(['import', archive, '-q'], slow);
  rmSync(archive);
  daemon.ok(['snapshot', 'restore', 'web', 'full', '--stateful'], slow);
  await sees('cat /run/mark', 'snapshot');
});

test('a reboot in the guest applies what was changed, and cloud-init does not run again', async () => {
  daemon.ok(['config', 'set', 'web', 'security.secureboot=false']);
  expect(daemon.ok(['list', 'web', '--format', 'csv', '--columns', 's'])).toBe('RUNNING\n');
  inGuest('reboot');
  await sees('dmesg | grep -o "Secure boot .*abled"', 'Secure boot disabled', BOOT_MS);
  await sees('test -e /run/cloud-init/result.json && cat /root/cloud-init', 'configured', BOOT_MS);
});
