/** A copy of a real VM's disks is updated only by their changed blocks. The daemon runs in this process. The tests run in order. */
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { chmodSync, existsSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { connectToSocket } from '@incus/drivers/host/sockets/unix-connection.js';
import { SOCKETS } from '@incus/drivers/instance/qemu/command-line/qemu-config.js';
import { QmpClient } from '@incus/drivers/instance/qemu/monitor/qmp-client.js';
import { DaemonSlice } from '../fixtures/daemon-slice.js';
import { machineFiles, machineProcesses, machinesAreUsable } from '../fixtures/machine.js';
import { DiskViewReader } from '../fixtures/disk-view-reader.js';
import { describeIf } from '../fixtures/skip.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

jest.setTimeout(400_000);

const [BLOCK, MIB] = [64 * 1024, 2 ** 20];
const VM = '/1.0/instances/v1';
const VOLUME = '/1.0/storage-pools/pool/volumes/custom';
/** The guest names its disks in any order, so it finds this one by its 16 MiB. */
const DATA = '/dev/$(grep -lx 32768 /sys/block/sd?/size | cut -d/ -f4)';
const KNOWN = expect.any(Number);

describeIf(machinesAreUsable(), 'needs root and QEMU on x86_64')('the changed blocks of a VM', () => {
  let dir: string;
  let slice: DaemonSlice;
  const reader = new DiskViewReader(() => slice, ['virtual-machine/v1', 'custom/data']);
  const files = (): string[] =>
    ['virtual-machines/v1', 'custom/default_data'].map((name) => join(dir, 'storage-pools/pool', name, 'root.img'));
  const soon = (condition: () => boolean | Promise<boolean>, what: string): Promise<void> => until(condition, 180_000, what, SLOW_POLL_MS);

  async function startDaemon(): Promise<void> {
    const environment = { INCUS_FAKE: '0', INCUS_AGENT_PATH: machineFiles().agents, INCUS_SIDECAR: resolve('.build/native/incus-sidecar') };
    slice = await DaemonSlice.start(dir, environment);
  }
  async function ok(...request: Parameters<DaemonSlice['ask']>): Promise<void> {
    const answer = await slice.ask(...request);
    expect(answer.status === 202 ? (await slice.ask('GET', `${answer.operation}/wait`)).metadata['err'] : answer.error).toBe('');
  }
  const power = (action: string, more = {}): Promise<void> => ok('PUT', `${VM}/state`, { action, timeout: 120, ...more });
  async function guest(script: string): Promise<boolean> {
    const { status, operation } = await slice.ask('POST', `${VM}/exec`, { command: ['sh', '-c', script] });
    return status === 202 && (await slice.ask('GET', `${operation}/wait`)).metadata?.['metadata']?.['return'] === 0;
  }
  const booted = (): Promise<void> => soon(() => guest(`test -b ${DATA}`), 'the agent');
  async function askQemu<T>(command: string, args = {}): Promise<T> {
    const monitor = await QmpClient.open(await connectToSocket(join(dir, 'run/v1'), SOCKETS.files));
    return monitor.run<T>(command, args).finally(() => monitor.close());
  }
  /** Through the device of `data`, as the guest would, but without waiting for its boot. */
  async function qemuIo(command: string): Promise<void> {
    expect(await askQemu('human-monitor-command', { 'command-line': `qemu-io -d dev-incus_data "${command}"` })).toBe('');
  }
  const ownBitmaps = async (): Promise<number> => JSON.stringify(await askQemu('query-named-block-nodes')).split('"incus/').length - 1;
  /** The guest is paused for the comparison. */
  async function update(): Promise<unknown[]> {
    const isRunning = existsSync(join(dir, 'run/v1/init'));
    if (isRunning) await power('freeze');
    const changes = await reader.update();
    expect(files().map((file, index) => reader.copies[index]?.equals(readFileSync(file)))).toEqual([true, true]);
    if (isRunning) await power('unfreeze');
    return changes;
  }

  beforeAll(async () => {
    dir = mkdtempSync(join(tmpdir(), 'incus-ts-disk-views-'));
    chmodSync(dir, 0o711);
    await startDaemon();
    await slice.addPool();
    await ok('POST', VOLUME, { name: 'data', content_type: 'block', config: { size: '16MiB' } });
    await ok('POST', '/1.0/instances', {
      ...{ name: 'v1', type: 'virtual-machine', source: { type: 'none' } },
      config: { 'security.secureboot': 'false', 'limits.memory': '384MiB', 'migration.stateful': 'true', 'boot.autostart': 'false' },
      devices: { root: { type: 'disk', path: '/', pool: 'pool', size: '32MiB' }, data: { type: 'disk', pool: 'pool', source: 'data' } },
    });
    writeFileSync(files()[0] ?? '', readFileSync(machineFiles().disk), { flag: 'r+' });
    await ok('POST', `${VM}/snapshots`, { name: 'new' });
  });

  afterAll(async () => {
    for (const pid of machineProcesses(dir, 'v1')) process.kill(Number(pid), 'SIGKILL');
    await soon(() => !existsSync(join(dir, 'run/v1')), 'the VM to be released');
    await slice.dispose();
  });

  test('a mark on a stopped VM lasts into its run, and quiescing flushes the guest', async () => {
    expect(await update()).toEqual(['unknown', 'unknown']);
    await power('start');
    await booted();
    expect(await guest(`dd if=/dev/urandom of=${DATA} bs=4k seek=100 count=1 conv=fsync; echo "not yet flushed" > /disk/note`)).toBe(true);
    expect(await reader.update({ quiesce: true })).toEqual([KNOWN, BLOCK]);
    expect(reader.copies[0]?.includes('not yet flushed')).toBe(true);
    expect(await update()).toEqual([KNOWN, 0]);
  });

  test('a view does not see later writes or discards, which the next one lists even after a failure', async () => {
    await qemuIo('write -P 1 1M 1M');
    const failed = reader.read(async ([, data]) => {
      await qemuIo('discard 1M 1M');
      await qemuIo('write -P 2 4M 64k');
      expect(await guest('true')).toBe(true);
      expect((await data?.read(MIB, 4 * MIB))?.equals(Buffer.alloc(4 * MIB).fill(1, 0, MIB))).toBe(true);
      const ends: number[] = [];
      for await (const { end } of data?.data() ?? []) ends.push(end);
      expect(ends.at(-1)).toBe(2 * MIB);
      throw new Error('the reader has failed');
    });
    await expect(failed).rejects.toThrow('the reader has failed');
    expect(await update()).toEqual([KNOWN, MIB + BLOCK]);
    expect(await ownBitmaps()).toBe(4);
  });

  test('users neither see nor change these bitmaps', async () => {
    const path = `${VOLUME}/data/bitmaps`;
    const [name = ''] = /incus\/[\w-]+/.exec(JSON.stringify(await askQemu('query-named-block-nodes'))) ?? [];
    expect(await slice.ok('GET', path)).toEqual([]);
    expect((await slice.ask('DELETE', `${path}/${encodeURIComponent(name)}`)).status).toBe(404);
    expect((await slice.ask('POST', path, { name })).error).toContain('Invalid bitmap name');
  });

  test('they survive a restart of the daemon, and a reboot into a new QEMU', async () => {
    await qemuIo('write -P 3 5M 64k');
    await slice.stop();
    await qemuIo('write -P 3 6M 64k');
    await startDaemon();
    expect(await update()).toEqual([KNOWN, 2 * BLOCK]);
    await qemuIo('write -P 4 7M 64k');
    const [before] = machineProcesses(dir, 'v1');
    await guest('(sleep 1; reboot -f) > /dev/null 2>&1 &');
    await soon(() => machineProcesses(dir, 'v1').some((pid) => pid !== before), 'a new QEMU');
    await booted();
    expect(await update()).toEqual([KNOWN, BLOCK]);
  });

  test('they survive a stateful stop, which interrupts a reader', async () => {
    await qemuIo('write -P 5 8M 64k');
    await reader.read(async ([root]) => {
      await power('stop', { stateful: true });
      await expect(root?.read(0, 512)).rejects.toThrow('a request to stop it');
    });
    await power('start', { stateful: true });
    await booted();
    expect(await update()).toEqual([KNOWN, BLOCK]);
  });

  test('they survive a clean stop, which ends the reads', async () => {
    await qemuIo('write -P 6 9M 64k');
    await reader.read(async ([root]) => {
      await power('stop');
      await expect(root?.read(0, 512)).rejects.toThrow('stopped while its disks were being read');
    });
    expect(await update()).toEqual([KNOWN, BLOCK]);
    expect(await update()).toEqual([0, 0]);
  });

  test('they survive a power-off while the daemon is away', async () => {
    await power('start');
    await booted();
    await qemuIo('write -P 7 10M 64k');
    await slice.stop();
    await askQemu('system_powerdown');
    await soon(async () => (await askQemu<{ status: string }>('query-status')).status === 'shutdown', 'the guest to power off');
    await startDaemon();
    expect(machineProcesses(dir, 'v1')).toEqual([]);
    expect(await update()).toEqual([KNOWN, BLOCK]);
  });

  test('they are unknown after a kill, a restore, a resize and a hot-plug', async () => {
    await power('start');
    await qemuIo('write -P 8 11M 64k');
    await reader.read(async ([root]) => {
      await power('stop', { force: true });
      await expect(root?.read(0, 512)).rejects.toThrow('stopped while its disks were being read');
    });
    expect(await update()).toEqual(['unknown', 'unknown']);
    await ok('PUT', VM, { restore: 'new' });
    await power('start');
    expect(await update()).toEqual(['unknown', 0]);
    await ok('PATCH', `${VOLUME}/data`, { config: { size: '24MiB' } });
    expect(await update()).toEqual([KNOWN, 'unknown']);
    for (const attached of ['false', 'true'])
      await ok('PATCH', VM, { devices: { data: { type: 'disk', pool: 'pool', source: 'data', attached } } });
    expect(await update()).toEqual([KNOWN, 'unknown']);
  });

  test('forget removes the bitmaps', async () => {
    for (const volume of reader.volumes) await reader.port.forget(volume, 'backup');
    expect(await ownBitmaps()).toBe(0);
  });

  test('a disk with an I/O thread is read only from a QEMU that survives it', async () => {
    await ok('PATCH', VM, { devices: { data: { type: 'disk', pool: 'pool', source: 'data', 'io.bus': 'virtio-blk', 'io.threads': '2' } } });
    const { qemu } = await askQemu<{ qemu: { major: number } }>('query-version');
    if (qemu.major < 9) return expect(reader.update()).rejects.toThrow('Unset io.threads');
    expect(await update()).toEqual(['unknown', 'unknown']);
    expect(await update()).toEqual([KNOWN, 0]);
  });
});
