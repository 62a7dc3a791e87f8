/**
 * Virtual machines as their users drive them: through the daemon, with the stock client and ours. One machine is booted and goes through
 * its life in order.
 */
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { createHash } from 'node:crypto';
import { execFileSync } from 'node:child_process';
import { copyFileSync, existsSync, mkdirSync, readdirSync, readFileSync, readlinkSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { type Client, stockClient, TestDaemon } from '../fixtures/daemon.js';
import { machineFiles, machineProcesses, machinesAreUsable } from '../fixtures/machine.js';
import { describeIf } from '../fixtures/skip.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

const GiB = 1024 ** 3;
/** For a guest to boot under software emulation. */
const BOOT_MS = 120_000;
jest.setTimeout(300_000);

describeIf(machinesAreUsable(), 'needs root and QEMU on x86_64')('the life of a virtual machine', () => {
  let daemon: TestDaemon;
  const stock: Client = stockClient() === undefined ? 'ours' : 'stock';
  const list = (columns: string, client: Client = 'ours'): string =>
    daemon.ok(['list', '--format', 'csv', '--columns', columns], { client }).trim();
  const volume = (name: string, ...inside: string[]): string => join(daemon.dir, 'storage-pools/default/virtual-machines', name, ...inside);
  const snapshot = (name: string, of: string): string =>
    join(daemon.dir, 'storage-pools/default/virtual-machines-snapshots', name, of, 'root.img');
  const hashOf = (path: string): string =>
    createHash('sha256')
      .update(execFileSync('head', ['-c', '40M', path], { maxBuffer: 1 << 26 }))
      .digest('hex');
  const answers = (name: string): Promise<void> =>
    until(() => daemon.incus(['exec', name, '--', 'true']).status === 0, BOOT_MS, `the agent in ${name} to answer`, SLOW_POLL_MS);

  beforeAll(async () => {
    const { image, metadata, rootfs, agents } = machineFiles();
    process.env['INCUS_AGENT_PATH'] = agents;
    daemon = await TestDaemon.start({ name: 'machines' });
    daemon.ok(['storage', 'create', 'default', 'dir']);
    daemon.ok(['network', 'create', 'vmbr0', 'ipv4.address=10.117.30.1/24', 'ipv6.address=none']);
    daemon.ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=default']);
    daemon.ok(['profile', 'device', 'add', 'default', 'eth0', 'nic', 'network=vmbr0', 'name=eth0']);
    daemon.ok(['profile', 'set', 'default', 'security.secureboot=false', 'limits.memory=256MiB']);
    daemon.ok(['image', 'import', image, '--alias', 'unified'], { client: stock });
    daemon.ok(['image', 'import', metadata, rootfs, '--alias', 'split'], { client: 'ours' });
  });

  afterAll(() => daemon.dispose());

  test('images are unpacked to raw disks with holes, and one that does not fit says so', () => {
    daemon.ok(['create', 'split', 'v2', '--vm', '-d', 'root,size=1GiB']);
    const disk = statSync(volume('v2', 'root.img'));
    expect(disk.size).toBe(GiB);
    expect(disk.blocks * 512).toBeLessThan(64 * 1024 ** 2);
    const tooSmall = daemon.incus(['create', 'split', 'v3', '--vm', '-d', 'root,size=1MiB']);
    expect(tooSmall.stderr).toMatch(/Source image size \(\d+\) exceeds specified volume size \(1048576\)/);
    expect(readdirSync(volume(''))).toEqual(['v2']);
    expect(daemon.incus(['config', 'device', 'set', 'v2', 'root', 'size=512MiB']).stderr).toContain('Block volumes cannot be shrunk');
    daemon.ok(['config', 'device', 'set', 'v2', 'root', 'size=2GiB']);
    expect(statSync(volume('v2', 'root.img')).size).toBe(2 * GiB);
    daemon.ok(['delete', 'v2']);
  });

  test.each([
    ['its interfaces are made', 'taps.json'],
    ['the socket of its agent is made', 'agent-vsock.pid'],
    ['QEMU is about to start', 'qemu.conf'],
    ['QEMU has started', 'init'],
  ])('when the daemon is killed as %s, a machine runs or leaves nothing', async (step, file) => {
    daemon.ok(['create', '--empty', '--vm', 'cut']);
    const start = daemon.incusInBackground(['start', 'cut']);
    await until(() => existsSync(join(daemon.dir, 'run/cut', file)), 30_000, step, 1);
    await daemon.crash();
    await start;
    await daemon.launch();
    const left = (): number[] => [machineProcesses(daemon.dir, 'cut').length, readdirSync('/sys/class/net/vmbr0/brif').length];
    expect([list('s'), ...left()].join(' ')).toMatch(/^(RUNNING 1 1|STOPPED 0 0)$/);
    if (list('s') === 'STOPPED') daemon.ok(['start', 'cut']);
    daemon.ok(['delete', '--force', 'cut']);
    expect(left()).toEqual([0, 0]);
  });

  test('a machine launches, is listed with its address, and shows its console', async () => {
    daemon.ok(['launch', 'unified', 'v1', '--vm'], { client: stock });
    expect(list('nst', stock)).toBe('v1,RUNNING,VIRTUAL-MACHINE');
    expect(daemon.ok(['warning', 'list']).includes('runs without KVM')).toBe(
      readFileSync(join(daemon.dir, 'run/v1/qemu.conf'), 'utf8').includes('tcg'),
    );
    await answers('v1');
    await until(() => list('4').startsWith('10.117.30.'), BOOT_MS, 'an address');
    expect(daemon.ok(['console', 'v1', '--show-log'], { client: stock })).toContain('guest ready');
    expect(daemon.ok(['exec', 'v1', '--', 'cat', '/sys/block/sda/size'], { client: stock }).trim()).toBe(`${(10 * GiB) / 512}`);
  });

  test('an empty machine boots from installation media before its disk', async () => {
    const [folder, iso] = [join(daemon.dir, 'media'), join(daemon.dir, 'install.iso')];
    mkdirSync(folder);
    copyFileSync(machineFiles().disk, join(folder, 'efi.img'));
    const sectors = `${statSync(machineFiles().disk).size / 512}`;
    execFileSync('genisoimage', ['-quiet', '-o', iso, '-b', 'efi.img', '-no-emul-boot', '-boot-load-size', sectors, folder]);
    daemon.ok(['storage', 'volume', 'import', 'default', iso, 'media', '--type=iso', '-q'], { client: stock });
    daemon.ok(['create', '--empty', '--vm', 'empty', '-d', 'root,size=100MiB'], { client: stock });
    daemon.ok(['config', 'device', 'add', 'empty', 'install', 'disk', 'pool=default', 'source=media', 'boot.priority=10'], {
      client: stock,
    });
    daemon.ok(['start', 'empty'], { client: stock });
    await until(
      () => daemon.ok(['console', 'empty', '--show-log']).includes('guest ready'),
      BOOT_MS,
      'the system on the disc to boot',
      SLOW_POLL_MS,
    );
    daemon.ok(['delete', '--force', 'empty']);
    daemon.ok(['storage', 'volume', 'delete', 'default', 'media']);
    for (const path of [folder, iso]) rmSync(path, { recursive: true });
  });

  test('its disk grows while it runs', () => {
    daemon.ok(['config', 'device', 'override', 'v1', 'root', 'size=11GiB'], { client: stock });
    expect(daemon.ok(['exec', 'v1', '--', 'cat', '/sys/block/sda/size']).trim()).toBe(`${(11 * GiB) / 512}`);
  });

  test('it outlives kill -9 of the daemon, which finds it again', async () => {
    daemon.ok(['exec', 'v1', '--', 'sh', '-c', 'echo kept > /disk/note; sync']);
    const processId = (): string => daemon.ok(['info', 'v1']).match(/PID: (\d+)/)?.[1] ?? '';
    const before = processId();
    await daemon.crash();
    await daemon.launch();
    expect(list('ns')).toBe('v1,RUNNING');
    expect(processId()).toBe(before);
    expect(readFileSync(`/proc/${before}/cmdline`, 'utf8')).toContain('qemu-system');
    expect(daemon.ok(['exec', 'v1', '--', 'cat', '/disk/note'])).toBe('kept\n');
  });

  test('one that hangs is shown so, neither delays the start of the daemon nor counts as stopped', async () => {
    const qemu = Number(daemon.ok(['info', 'v1']).match(/PID: (\d+)/)?.[1]);
    process.kill(qemu, 'SIGSTOP');
    await until(() => list('ns') === 'v1,ERROR', 30_000, 'the daemon to notice');
    await daemon.crash();
    try {
      await daemon.launch();
      expect(list('ns')).toBe('v1,ERROR');
      expect(daemon.incus(['stop', 'v1']).stderr).toContain('does not respond');
      expect(daemon.incus(['start', 'v1']).status).not.toBe(0);
    } finally {
      process.kill(qemu, 'SIGCONT');
    }
    await until(() => list('ns') === 'v1,RUNNING', 30_000, 'the daemon to ask again');
  });

  test('its snapshots, copies, images and backups hold what it wrote', () => {
    daemon.ok(['snapshot', 'create', 'v1', 's0']);
    daemon.ok(['stop', 'v1', '--timeout', '60'], { client: stock });
    expect(list('ns')).toBe('v1,STOPPED');
    const note = (name: string): string => execFileSync('mtype', ['-i', volume(name, 'root.img'), '::/note'], { encoding: 'utf8' });
    execFileSync('mdel', ['-i', volume('v1', 'root.img'), '::/note']);
    expect(() => note('v1')).toThrow();
    daemon.ok(['snapshot', 'restore', 'v1', 's0']);
    expect(note('v1')).toBe('kept\n');
    daemon.ok(['copy', 'v1/s0', 'copied'], { client: stock });
    const archive = join(daemon.dir, 'v1.tar.gz');
    daemon.ok(['export', 'v1', archive, '-q'], { client: stock });
    const names = execFileSync('tar', ['tf', archive], { encoding: 'utf8' }).split('\n');
    expect(names).toEqual(expect.arrayContaining(['backup/virtual-machine.img', 'backup/virtual-machine-snapshots/s0.img']));
    daemon.ok(['import', archive, 'imported', '-q'], { client: stock });
    const settings = readlinkSync(volume('v1', 'qemu.nvram'));
    expect(readFileSync(volume('imported', settings))).toEqual(readFileSync(volume('v1', settings)));
    daemon.ok(['publish', 'v1', '--alias', 'published', '-q'], { client: stock });
    daemon.ok(['create', 'published', 'derived'], { client: stock });
    daemon.ok(['publish', 'v1', '--alias', 'parts', '--format', 'split'], { client: 'ours' });
    daemon.ok(['snapshot', 'create', 'derived', 'kept']);
    daemon.ok(['rebuild', 'parts', 'derived']);
    expect(statSync(snapshot('derived', 'kept')).size).toBe(11 * GiB);
    for (const name of ['copied', 'imported', 'derived']) {
      expect([name, note(name), statSync(volume(name, 'root.img')).size]).toEqual([name, 'kept\n', 11 * GiB]);
      daemon.ok(['delete', name]);
    }
    rmSync(archive);
  });

  test('it travels to other servers, and a refresh brings what has changed', () => {
    daemon.ok(['config', 'set', 'core.https_address', '127.0.0.1:8443']);
    const told = daemon.ok(['config', 'trust', 'add', 'myself', '-q'], { client: stock });
    const token = told.trim().split('\n').at(-1) ?? '';
    daemon.ok(['remote', 'add', 'other', token, '--accept-certificate'], { client: 'ours' });
    const disks = (name: string): string[] => [volume(name, 'root.img'), snapshot(name, 's0')].map(hashOf);
    daemon.ok(['create', 'split', 'small', '--vm', '-d', 'root,size=40MiB']);
    daemon.ok(['snapshot', 'create', 'small', 's0']);
    execFileSync('mmd', ['-i', volume('small', 'root.img'), '::/first']);
    daemon.ok(['copy', 'small', 'other:sent'], { client: 'ours' });
    expect(disks('sent')).toEqual(disks('small'));
    execFileSync('mmd', ['-i', volume('small', 'root.img'), '::/second']);
    daemon.ok(['copy', 'small', 'other:sent', '--refresh'], { client: 'ours' });
    expect(disks('sent')).toEqual(disks('small'));
    daemon.ok(['delete', 'small']);
    daemon.ok(['delete', 'sent']);
  });

  test('it starts again with what it wrote, and goes without a trace', async () => {
    daemon.ok(['start', 'v1'], { client: stock });
    await answers('v1');
    expect(daemon.ok(['exec', 'v1', '--', 'cat', '/disk/note'])).toBe('kept\n');
    const command = daemon.incusInBackground(['exec', 'v1', '--', 'sh', '-c', 'touch /disk/begun; exec sleep 600']);
    await until(() => daemon.incus(['exec', 'v1', '--', 'test', '-e', '/disk/begun']).status === 0, 30_000, 'the command to run');
    daemon.ok(['stop', '--force', 'v1'], { client: stock });
    expect(await command).not.toBe(0);
    daemon.ok(['delete', 'v1'], { client: stock });
    expect(readdirSync(volume(''))).toEqual([]);
    for (const folder of ['run', 'logs', 'virtual-machines']) expect(readdirSync(join(daemon.dir, folder))).not.toContain('v1');
  });
});
