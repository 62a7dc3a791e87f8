/**
 * A Debian disk without an agent goes from a file to a login by SSH in three commands. One format boots, and the others are compared
 * with it byte by byte; INCUS_TEST_BOOT_ALL=1 boots them all.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { converted, FORMATS, packOva } from '../fixtures/images/foreign-disks.js';
import { machineFiles } from '../fixtures/machine.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

const BOOT_MS = 900_000;
jest.setTimeout(3 * BOOT_MS);

const ADDRESS = '10.117.32.10';
const slow = { timeoutMs: BOOT_MS };
const folder = mkdtempSync(join(tmpdir(), 'incus-ts-foreign-'));
const [raw, key] = [join(folder, 'debian'), join(folder, 'key')];
const SSH = ['-F', 'none', '-i', key, '-oBatchMode=yes', '-oStrictHostKeyChecking=no', `-oUserKnownHostsFile=${folder}/hosts`];

let daemon: TestDaemon;

const ssh = (script: string, timeout = 60_000): string =>
  spawnSync('ssh', [...SSH, `debian@${ADDRESS}`, script], { encoding: 'utf8', timeout }).stdout.trim();
const answers = (script: string, expected: string): Promise<void> =>
  until(() => ssh(script) === expected, BOOT_MS, `${script} to print ${expected}`, 10 * SLOW_POLL_MS);

beforeAll(async () => {
  const disk = execFileSync(process.execPath, [join(import.meta.dirname, '../fixtures/images/debian-cloud.mjs')], { encoding: 'utf8' });
  execFileSync('qemu-img', ['convert', '-f', 'qcow2', '-O', 'raw', disk.trim(), raw]);
  execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key]);
  process.env['INCUS_AGENT_PATH'] = machineFiles().agents;
  daemon = await TestDaemon.start({ name: 'foreign-disks' });
  daemon.ok(['storage', 'create', 'default', 'dir']);
  daemon.ok(['network', 'create', 'vmbr0', 'ipv4.address=10.117.32.1/24', 'ipv6.address=none']);
  daemon.ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=default']);
  daemon.ok(['profile', 'device', 'add', 'default', 'eth0', 'nic', 'network=vmbr0', `ipv4.address=${ADDRESS}`]);
});

afterAll(async () => {
  await daemon.dispose();
  rmSync(folder, { recursive: true, force: true });
});

function fileOf(name: string): string {
  if (name === 'disk.raw.zst') execFileSync('zstd', ['-q', '-1', raw, '-o', join(folder, name)]);
  else return converted(raw, name);
  return join(folder, name);
}

/** The three commands. */
async function logIn(file: string): Promise<void> {
  const userData = `#cloud-config\nssh_authorized_keys: ["${readFileSync(`${key}.pub`, 'utf8').trim()}"]`;
  rmSync(join(folder, 'hosts'), { force: true });
  daemon.ok(['image', 'import', file, '--alias', 'deb'], slow);
  daemon.ok(['launch', 'deb', 'web', '-c', `cloud-init.user-data=${userData}`], slow);
  await answers('hostname', 'web');
}

function remove(): void {
  daemon.ok(['delete', '--force', 'web'], slow);
  daemon.ok(['image', 'delete', 'deb'], slow);
}

test.each([...Object.keys(FORMATS), 'disk.raw.zst'])('%s gives the disk that boots', async (name) => {
  const file = fileOf(name);
  if (process.env['INCUS_TEST_BOOT_ALL'] === '1') await logIn(file);
  else {
    daemon.ok(['image', 'import', file, '--alias', 'deb'], slow);
    daemon.ok(['create', 'deb', 'web'], slow);
    const disk = join(daemon.dir, 'storage-pools/default/virtual-machines/web/root.img');
    expect(execFileSync('qemu-img', ['compare', '-f', 'raw', '-F', 'raw', raw, disk], { encoding: 'utf8' })).toContain('are identical');
  }
  remove();
  rmSync(file);
});

test('an OVA boots with its memory and its second disk, and cloud-init lets the user in', async () => {
  converted(raw, 'boot.vmdk', '-O vmdk');
  const settings = { firmware: 'efi', 'bootOptions.efiSecureBootEnabled': 'true' };
  await logIn(packOva(folder, { disks: ['boot.vmdk', 64], settings, cpus: 1, memoryMib: 768 }));
  expect(ssh('lsblk -dno SIZE | grep -c 64M')).toBe('1');
  expect(Number(ssh("awk '/MemTotal/ { print int($2 / 1024) }' /proc/meminfo"))).toBeLessThan(768);
  expect(ssh('cat /var/lib/cloud/data/instance-id')).toBe(daemon.ok(['config', 'get', 'web', 'volatile.cloud-init.instance-id']).trim());
});

test('the steps in the error of "incus exec" install the agent, and cloud-init follows a new name', async () => {
  const { stderr } = daemon.incus(['exec', 'web', '--', 'true']);
  const [, onHost = '', inGuest = ''] = /run "incus ([^"]+)".*in the guest: (.*)/.exec(stderr) ?? [];
  daemon.ok(['stop', 'web', '--timeout', '300'], slow);
  daemon.ok(onHost.split(' '));
  daemon.ok(['rename', 'web', 'shop']);
  daemon.ok(['start', 'shop'], slow);
  rmSync(join(folder, 'hosts'));
  await answers('hostname', 'shop');
  expect(ssh(`sudo sh -c '${inGuest}'`, BOOT_MS)).toContain('The agent is installed');
  await until(() => daemon.incus(['exec', 'shop', '--', 'hostname']).stdout === 'shop\n', BOOT_MS, 'the agent', 10 * SLOW_POLL_MS);
});
