/**
 * One small virtual machine, booted once and shared by all tests here. Under software emulation that takes half a minute of processor
 * time, so the tests go through its life in order.
 */
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import {
  copyFileSync,
  createReadStream,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import type { Readable } from 'node:stream';
import { buffer, text } from 'node:stream/consumers';
import { selfSignedCertificate } from '@incus/client/self-signed.js';
import type { DiskSpec } from '@incus/drivers/instance/spec/disk.js';
import { duplexPair } from '@incus/drivers/sftp/duplex-pair.js';
import type { InstanceHandle, StopTarget } from '@incus/drivers/instance/driver.js';
import type { ExecRequest } from '@incus/drivers/instance/sessions.js';
import type { VmSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { ShareSpec } from '@incus/drivers/instance/spec/mount.js';
import type { VmNicSpec } from '@incus/drivers/instance/spec/nic.js';
import type { ProxySpec } from '@incus/drivers/instance/spec/proxy.js';
import { StockAgents } from '@incus/drivers/instance/qemu/agent/stock-agents.js';
import { ChangeRecords } from '@incus/drivers/disk/changes/change-records.js';
import { QemuDriver } from '@incus/drivers/instance/qemu/qemu.driver.js';
import { SftpClient } from '@incus/client/sftp-client.js';
import { writeBySftp } from '../fixtures/sftp-files.js';
import { machineFiles, machinesAreUsable, SerialLine, spiceHello } from '../fixtures/machine.js';
import { describeIf } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';
import { VncViewer } from '../fixtures/vnc-viewer.js';

const SIDECAR = resolve('.build/native/incus-sidecar');

/** For a guest to boot or to end by itself. */
const BOOT_MS = 60_000;
jest.setTimeout(400_000);

const never = new AbortController().signal;
const nothing = (): Promise<void> => Promise.resolve();

const PROXY: ProxySpec = {
  ...{ kind: 'nat', device: 'web', protocol: 'tcp', family: 4, listenAddress: '192.0.2.80', listenPorts: [80] },
  ...{ targetAddress: '192.0.2.9', targetPorts: [8080], hostName: 'vmtest0' },
};
const forwards = (): boolean => execFileSync('nft', ['list', 'ruleset'], { encoding: 'utf8' }).includes('dnat ip to 192.0.2.9:8080');

describeIf(machinesAreUsable(), 'needs root and QEMU on x86_64')('virtual machines on QEMU', () => {
  let base: string;
  let driver: QemuDriver;
  let spec: VmSpec;
  let handle: InstanceHandle;
  const stops: StopTarget[] = [];
  const events = { stopped: (_instance: unknown, target: StopTarget) => void stops.push(target) };
  /** @param member Whose folders it uses. */
  const newDriver = (member = 'one'): QemuDriver => {
    const folder = (name: string): string => join(base, member, name);
    const paths = { runDir: folder('run'), logDir: folder('logs'), sidecarPath: SIDECAR };
    const agents = new StockAgents({ ...paths, guestApiFolder: folder('guestapi'), agentPath: machineFiles().agents }, (name) =>
      selfSignedCertificate({ commonName: name, dnsNames: [name], usage: 'both', curve: 'prime256v1' }),
    );
    return new QemuDriver(paths, agents, new ChangeRecords(folder('changes'), console.error));
  };
  const command = (...words: string[]): ExecRequest => ({
    ...{ command: words, environment: { PATH: '/bin:/usr/bin' }, user: 0, group: 0, cwd: '/', terminal: undefined },
  });
  const run = async (...words: string[]): Promise<string> => {
    const session = await driver.exec(spec, handle, command(...words));
    session.stdin.end();
    const [output, errors, status] = await Promise.all([text(session.stdout), text(session.stderr as Readable), session.exited]);
    expect({ status, errors }).toEqual({ status: 0, errors: '' });
    return output.trim();
  };
  const ended = async (target: StopTarget = 'stop'): Promise<void> => {
    await until(() => stops.length > 0, BOOT_MS, 'the end of the machine to be reported');
    expect(stops.splice(0)).toEqual([target]);
  };
  const agentAnswers = (): Promise<void> =>
    until(async () => (await driver.state(spec, handle)).processes > 0, BOOT_MS, 'the agent to answer');
  const mebibytes = async (): Promise<number> => Number(await run('awk', '/MemTotal/ { print $2 }', '/proc/meminfo')) / 1024;
  const log = async (): Promise<string> => (await driver.consoleLog(spec)).toString('latin1');

  beforeAll(async () => {
    base = mkdtempSync(join(tmpdir(), 'incus-ts-machine-'));
    const volumePath = join(base, 'volume');
    mkdirSync(volumePath);
    copyFileSync(machineFiles().disk, join(volumePath, 'root.img'));
    spec = {
      ...{ id: 7, uuid: '0d4b9b4e-0f44-4e3c-9d39-0e2b6a4e3a11', project: 'default', name: 'v1', key: 'v1', architecture: 'x86_64' },
      type: 'virtual-machine',
      ...{ volumePath, mounts: [], nics: [], proxies: [], usbs: [], pcis: [] },
      config: { 'security.secureboot': 'false', 'limits.memory': '320MiB', 'limits.memory.hotplug': '512MiB', 'limits.cpu': '2' },
      tpms: ['tpm'],
      disks: [
        {
          ...{
            device: 'root',
            source: { path: join(volumePath, 'root.img') },
            isOwn: true,
            kind: 'disk',
            readonly: false,
            bus: 'virtio-scsi',
          },
          ...{ cache: 'none', bootPriority: 1, limits: {} },
        },
      ],
    };
    driver = newDriver();
    await driver.open(events);
    handle = await driver.start(spec, never);
  });

  afterAll(async () => {
    await driver.kill(spec);
    await driver.forget(spec);
    await driver.close();
    for (const member of ['one', 'two']) expect(readdirSync(join(base, member, 'run'))).toEqual([]);
    rmSync(base, { recursive: true, force: true });
  });

  test('QEMU runs without the rights of root, and the guest boots from its disk', async () => {
    const status = readFileSync(`/proc/${handle.pid}/status`, 'utf8');
    const rights = ['Uid', 'Groups', 'CapPrm', 'Seccomp'].map((name) => new RegExp(`^${name}:\\s+(\\w*)`, 'm').exec(status)?.[1]);
    // Its own filter of system calls is on.
    expect(rights).toEqual(['65534', '65534', '0000000000000000', '2']);
    await until(async () => (await log()).includes('guest ready'), BOOT_MS, 'the guest to boot');
    await expect(driver.start(spec, never)).rejects.toThrow('already running');
  });

  test('no log holds the commands of the monitor', async () => {
    const logs = await driver.logFiles(spec);
    expect([...logs.keys()]).toContain('qemu.log');
    expect([...logs].filter(([name, path]) => name.includes('qmp') || readFileSync(path, 'latin1').includes('"execute"'))).toEqual([]);
  });

  test('the console types into the guest, which finds the hardware of Incus', async () => {
    const line = new SerialLine(await driver.openConsole(spec));
    expect(await line.run('cat /sys/class/dmi/id/sys_vendor /sys/class/dmi/id/product_name')).toBe('Linux Containers\nIncus');
    expect(await line.run('ls /dev/virtio-ports')).toContain('org.linuxcontainers.incus');
    expect(await line.run('nproc')).toBe('2');
    expect(await line.run('cat /sys/class/tpm/tpm0/tpm_version_major')).toBe('2');
    line.close();
  });

  test('the agent runs commands, and tells of the guest', async () => {
    await agentAnswers();
    expect(await run('uname', '-n')).toBe('guest');
    const failing = await driver.exec(spec, handle, command('sh', '-c', 'cat; echo oops >&2; exit 3'));
    failing.stdin.end('typed');
    expect([await text(failing.stdout), await text(failing.stderr as Readable), await failing.exited]).toEqual(['typed', 'oops\n', 3]);
    const figures = (await driver.measure([{ spec, handle, filesystems: [] }])).get(spec.id);
    expect(figures?.cpus).toBe(2);
    expect(figures?.memoryBytes['MemTotal']).toBeGreaterThan(150 * 2 ** 20);
    const usage = await driver.readUsage(spec, true);
    expect(usage?.cpuSeconds).toBeGreaterThan(0);
    expect(usage?.readBytes?.size).toBe(1);
    const isOfGuest = async (): Promise<boolean> => {
      const [reading, { memory }] = await Promise.all([driver.readUsage(spec, true), driver.state(spec, handle)]);
      return Math.abs((reading?.memoryBytes ?? 0) - memory.usage) < memory.usage / 10;
    };
    await until(isOfGuest, BOOT_MS, 'the memory that the agent reports');
  });

  test('files go in and out, and programs in the guest ask their host', async () => {
    const files = await SftpClient.over(await driver.openFiles(spec, handle));
    await writeBySftp(files, '/run/relay', createReadStream(SIDECAR));
    await files.setStat('/run/relay', { mode: 0o755 });
    const content = await files.openReadStream('/run/relay');
    expect(await buffer(content)).toEqual(readFileSync(SIDECAR));
    files.close();
    const host = createServer((request, response) => {
      response.writeHead(200, { 'content-type': 'application/json' });
      const metadata = request.url === '/1.0' ? { api_version: '1.0', location: 'here' } : {};
      response.end(JSON.stringify({ type: 'sync', status: 'Success', status_code: 200, metadata }));
    });
    const stop = await driver.listenToGuests({
      find: (key) => (key === spec.key ? spec : undefined),
      serve: (_key, connection) => host.emit('connection', connection),
    });
    const start = (await run('cut', '-d', ' ', '-f', '22', '/proc/1/stat')).trim();
    // The guest's BusyBox does not know unix sockets.
    await run(
      '/run/relay',
      'proxy',
      '/run/relay.pid',
      '/run/relay.log',
      '1',
      start,
      'host',
      'tcp:127.0.0.1:80',
      'unix:/dev/incus/sock',
      '',
    );
    expect(JSON.parse(await run('wget', '-q', '-O', '-', 'http://127.0.0.1/1.0'))).toMatchObject({ location: 'here' });
    await stop();
  });

  test('disks, interfaces and folders come and go while the guest runs, and limits change', async () => {
    const [root] = spec.disks;
    if (root === undefined) throw new Error('there is no root disk');
    const [path, folder] = [join(base, 'data.img'), join(base, 'shared')];
    writeFileSync(path, '');
    truncateSync(path, 64 * 2 ** 20);
    mkdirSync(folder);
    writeFileSync(join(folder, 'hello'), 'from the host');
    const disk = (device: string, bus: DiskSpec['bus']): DiskSpec => ({ ...root, device, bus, source: { path }, isOwn: false });
    const nic: VmNicSpec = {
      ...{ device: 'lan', kind: 'p2p', name: 'eth0', hostName: 'vmtest0', hwaddr: '00:16:3e:00:00:01', parent: undefined, mtu: undefined },
      routes: [],
    };
    const mount: ShareSpec = {
      ...{
        device: 'shared',
        source: folder,
        target: '/mnt',
        readonly: true,
        recursive: false,
        cache: 'none',
        threads: 2,
        owners: [{ kind: 'both', hostId: 0, containerId: 1000, count: 1 }],
      },
    };
    const alone = spec;
    const change = async (parts: Partial<VmSpec>): Promise<void> => {
      const after = { ...alone, ...parts };
      await driver.update(spec, after);
      spec = after;
    };
    const sees = (command: string, expected: string): Promise<void> =>
      until(async () => (await run('sh', '-c', `${command}; true`)) === expected, 10_000, `${command} to print ${expected}`);
    await change({ disks: [root, disk('data', 'virtio-scsi')], nics: [nic], mounts: [mount], proxies: [PROXY] });
    expect(forwards()).toBe(true);
    await sees('cat /sys/block/sdb/size', '131072');
    await sees('cat /sys/class/net/eth0/address', nic.hwaddr);
    expect(existsSync('/sys/class/net/vmtest0')).toBe(true);
    expect(
      await run('sh', '-c', 'modprobe virtiofs; mount -t virtiofs incus_shared /mnt; stat -c %u /mnt/hello; cat /mnt/hello; umount /mnt'),
    ).toBe('1000\nfrom the host');
    truncateSync(path, 96 * 2 ** 20);
    await change({ disks: [root, disk('data', 'virtio-scsi')] });
    await sees('cat /sys/block/sdb/size', '196608');
    await sees('ls /sys/class/net | grep -c eth', '0');
    expect([existsSync('/sys/class/net/vmtest0'), forwards()]).toEqual([false, false]);
    const limits = { readsPerSecond: 1000 };
    await change({
      disks: [root, { ...disk('fast', 'virtio-blk'), threads: 2, limits }, { ...disk('stick', 'usb'), limits }],
      config: { ...alone.config, 'limits.memory': '264MiB', 'limits.disk.priority': '10' },
    });
    expect(execFileSync('ionice', ['-p', `${handle.pid}`], { encoding: 'utf8' })).toBe('best-effort: prio 0\n');
    await sees('ls /sys/block | tr "\\n" " "', 'sda vda');
    await expect(driver.update(spec, { ...spec, config: { ...alone.config, 'limits.memory': '1GiB' } })).rejects.toThrow('stop it first');
    const seed: DiskSpec = { ...disk('seed', 'virtio-scsi'), source: { made: 'cloud-init' }, kind: 'cdrom', readonly: true };
    await change({ disks: [root, seed] });
    await sees('mount -t iso9660 -o ro /dev/sr0 /mnt && head -c 13 /mnt/user-data; umount /mnt', '#cloud-config');
    await change({});
    await sees('ls /sys/block', 'sda');
  });

  test('it gets more memory than it booted with, which the next tests save and move', async () => {
    await run('sh', '-c', 'echo online >/sys/devices/system/memory/auto_online_blocks');
    expect(await mebibytes()).toBeLessThan(300);
    const after = { ...spec, config: { ...spec.config, 'limits.memory': '448MiB' } };
    await driver.update(spec, after);
    spec = after;
    await until(async () => (await mebibytes()) > 320, BOOT_MS, 'the guest to use the new memory');
  });

  test('new options of its root disk wait for the next start, and its memory is not saved until then', async () => {
    const after = { ...spec, disks: spec.disks.map((disk): DiskSpec => ({ ...disk, bus: 'virtio-blk' })) };
    await driver.update(spec, after);
    expect(await run('ls', '/sys/block')).toBe('sda');
    await expect(driver.saveState(after, join(base, 'state'), never, nothing)).rejects.toThrow('of the root disk. Restart the instance');
    await driver.update(after, spec);
  });

  test('a frozen guest stays frozen when its state cannot be recorded', async () => {
    await driver.freeze(spec);
    const saving = driver.saveState(spec, join(base, 'state'), never, () => Promise.reject(new Error('no quorum')));
    await expect(saving).rejects.toThrow('no quorum');
    expect([await driver.isFrozen(spec), existsSync(join(base, 'state'))]).toEqual([true, false]);
    await driver.unfreeze(spec);
    await agentAnswers();
  });

  test('its state is copied for a snapshot, and saved for the next start', async () => {
    const [copy, state] = [join(base, 'copy'), join(base, 'state')];
    // At once: a command waits for the agent that comes back.
    const mark = (): Promise<string> => run('cat', '/run/mark');
    await run('sh', '-c', 'echo one >/run/mark');
    await driver.copyState(spec, copy, never, async () => {
      copyFileSync(join(spec.volumePath, 'root.img'), join(base, 'copy.img'));
    });
    expect(await mark()).toBe('one');
    await run('sh', '-c', 'echo two >/run/mark');
    await driver.saveState(spec, state, never, nothing);
    await ended();
    await driver.release(spec);
    const changed = (config: VmSpec['config']): VmSpec => ({ ...spec, config: { ...spec.config, ...config } });
    await expect(driver.startFromState(changed({ 'security.secureboot': 'true' }), state, never)).rejects.toThrow('Undo the change');
    handle = await driver.startFromState(changed({ 'limits.memory': '320MiB' }), state, never);
    expect([await mark(), existsSync(state)]).toEqual(['two', false]);
    await until(async () => (await mebibytes()) < 300, BOOT_MS, 'the guest to follow the limit that changed while it was saved');
    await driver.kill(spec);
    await ended();
    await driver.release(spec);
    copyFileSync(join(base, 'copy.img'), join(spec.volumePath, 'root.img'));
    await expect(driver.startFromState(spec, join(base, 'copy.img'), never)).rejects.toThrow('start it without the state');
    handle = await driver.startFromState(spec, copy, never);
    expect(await mark()).toBe('one');
  });

  test('its screen speaks SPICE', async () => {
    const screen = await driver.openScreen(spec);
    screen.write(spiceHello());
    const [answer] = (await once(screen, 'data')) as [Buffer];
    expect(answer.toString('latin1', 0, 4)).toBe('REDQ');
    screen.destroy();
    expect((await driver.takeScreenshot(spec)).toString('latin1', 1, 4)).toBe('PNG');
  });

  test('its screen speaks VNC too, and the guest gets keys and absolute positions from there', async () => {
    await run('modprobe', 'virtio_input');
    const viewer = await VncViewer.connect(await driver.openVnc(spec));
    expect((await viewer.frame()).length).toBeGreaterThan(0);
    /** Repeats the input until the guest has opened the device. @returns The first event: its type, code and value. */
    const firstEvent = async (device: string, input: () => void): Promise<number[]> => {
      const node = `/dev/input/$(grep -A4 'QEMU Virtio ${device}' /proc/bus/input/devices | grep -o 'event[0-9]*')`;
      const repeating = setInterval(input, 100);
      const words = await run('sh', '-c', `timeout 30 head -c 24 ${node} | od -An -td2 -j16 -N6`).finally(() => clearInterval(repeating));
      return words.split(/\s+/).map(Number);
    };
    const [EV_KEY, KEY_A, EV_ABS, ABS_X, MIDDLE] = [1, 30, 3, 0, 16_384];
    expect((await firstEvent('Keyboard', () => viewer.press('a'))).slice(0, 2)).toEqual([EV_KEY, KEY_A]);
    let step = 0;
    // The kernel drops a position that has not changed.
    const [type, code, x = 0] = await firstEvent('Tablet', () => viewer.point(viewer.width / 2 + (step++ % 2), 0));
    expect([type, code, Math.abs(x - MIDDLE) < 100]).toEqual([EV_ABS, ABS_X, true]);
    viewer.close();
  });

  test('its memory can be read by debuggers', async () => {
    const dump = await buffer(await driver.dumpMemory(spec, 'elf'));
    expect(dump.toString('latin1', 1, 4)).toBe('ELF');
    expect(dump.length).toBeGreaterThan(256 * 2 ** 20);
    expect(await driver.isFrozen(spec)).toBe(false);
    await expect(driver.dumpMemory(spec, 'text')).rejects.toThrow('Unknown format "text" of a memory dump: use one of elf, ');
  });

  test('a frozen guest stands still', async () => {
    await driver.freeze(spec);
    expect(await driver.isFrozen(spec)).toBe(true);
    await driver.unfreeze(spec);
    expect(await driver.isFrozen(spec)).toBe(false);
  });

  test('it moves to another member while it runs', async () => {
    const other = newDriver('two');
    await other.open(events);
    const [here, there] = duplexPair();
    await run('sh', '-c', 'echo moving >/run/mark');
    // Both see the disk.
    const order = { disks: [], signal: never, onProgress: () => undefined };
    const arriving = other.receiveLive({ ...spec, proxies: [PROXY] }, async () => there, never);
    await Promise.all([arriving, driver.sendLive(spec, async () => here, order)]);
    expect(forwards()).toBe(true);
    // Nobody has decided yet where it runs: it stands still at both ends, and can go on at either.
    expect(await Promise.all([driver.isFrozen(spec), other.isFrozen(spec)])).toEqual([true, true]);
    await expect(driver.unfreeze(spec)).rejects.toThrow('The instance is being moved');
    handle = (await other.resumeLocally(spec)) as InstanceHandle;
    await driver.endLocally(spec);
    expect(stops).toEqual([]);
    await driver.forget(spec);
    await driver.close();
    driver = other;
    await agentAnswers();
    expect(await run('cat', '/run/mark')).toBe('moving');
  });

  test('the next daemon finds the machine, and hears of its clean shutdown', async () => {
    await driver.close();
    driver = newDriver('two');
    await driver.open(events);
    expect(await driver.recover(spec)).toEqual(handle);
    await agentAnswers();
    expect(await driver.state(spec, handle)).toMatchObject({ pid: handle.pid, os_info: { hostname: 'guest' } });
    await driver.requestShutdown(spec);
    await ended('poweroff');
    expect(existsSync(`/proc/${handle.pid}/exe`)).toBe(false);
  });
});
