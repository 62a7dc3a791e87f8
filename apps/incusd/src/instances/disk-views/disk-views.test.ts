import { afterAll, afterEach, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { copyFileSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { DiskView } from '@incus/drivers/disk/disk-view.js';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { listRanges, DiskViewReader } from '../../../../../test/fixtures/disk-view-reader.js';
import { until } from '../../../../../test/fixtures/until.js';
import { InstanceRuntime } from '../core/instance-runtime.js';

const VOLUMES = '/1.0/storage-pools/pool/volumes/custom';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterEach(() => void jest.restoreAllMocks());
afterAll(() => slice.dispose());

async function result(...request: Parameters<DaemonSlice['ask']>): Promise<string> {
  const answer = await slice.ask(...request);
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
}
const power = (name: string, action: string): Promise<string> => result('PUT', `/1.0/instances/${name}/state`, { action, force: true });
const rootFile = (name: string): string => join(slice.dir, 'storage-pools/pool/virtual-machines', name, 'root.img');
const driver = (): FakeDriver => slice.get(InstanceRuntime).driver('virtual-machine') as FakeDriver;
const readFirst = async ([view]: readonly DiskView[]): Promise<unknown> => view?.read(0, 1);

async function volume(name: string, config = {}): Promise<DiskViewReader> {
  expect(await result('POST', VOLUMES, { name, content_type: 'block', config: { size: '1MiB', ...config } })).toBe('');
  return new DiskViewReader(() => slice, [`custom/${name}`]);
}

async function vm(name: string, ...attached: string[]): Promise<DiskViewReader> {
  const devices = {
    root: { type: 'disk', path: '/', pool: 'pool', size: '1MiB' },
    ...Object.fromEntries(attached.map((source) => [source, { type: 'disk', pool: 'pool', source }])),
  };
  expect(await result('POST', '/1.0/instances', { name, type: 'virtual-machine', source: { type: 'none' }, devices })).toBe('');
  return new DiskViewReader(() => slice, [`virtual-machine/${name}`, ...attached.map((source) => `custom/${source}`)]);
}

describe('disks at rest', () => {
  test('have no changes the second time, and unknown ones after a write or a restore', async () => {
    await volume('rest-data');
    const reader = await vm('rest', 'rest-data');
    expect(await result('POST', '/1.0/instances/rest/snapshots', { name: 'before' })).toBe('');
    expect(await reader.update()).toEqual(['unknown', 'unknown']);
    expect(await reader.update()).toEqual([0, 0]);
    writeFileSync(rootFile('rest'), 'written', { flag: 'r+' });
    expect(await reader.update()).toEqual(['unknown', 0]);
    expect(reader.copies[0]?.equals(readFileSync(rootFile('rest')))).toBe(true);
    const [ranges] = await reader.read((views) => Promise.all(views.map((view) => listRanges(view.data()))));
    expect(ranges?.[0]?.end).toBeLessThan(2 ** 20);
    expect(await result('PUT', '/1.0/instances/rest', { restore: 'before' })).toBe('');
    expect(await reader.update()).toEqual(['unknown', 0]);
  });

  test('lose their records by forget, and with their volume', async () => {
    const reader = await volume('gone');
    const record = join(slice.dir, 'disk-changes', `${reader.volumes[0]?.id}`);
    await reader.update();
    for (const one of reader.volumes) await reader.port.forget(one, 'backup');
    expect(await reader.update()).toEqual(['unknown']);
    expect(existsSync(record)).toBe(true);
    expect(await result('DELETE', `${VOLUMES}/gone`)).toBe('');
    await until(() => !existsSync(record), 10_000, 'the record to be removed');
  });

  test('refuse reads outside the disk, and after the view has ended', async () => {
    const views = await (await volume('bounds')).read(async (given) => {
      await expect(given[0]?.read(2 ** 20, 1)).rejects.toThrow('Cannot read 1 bytes at offset 1048576');
      return given;
    });
    await expect(readFirst(views)).rejects.toThrow('after its view had ended');
  });

  test('are read from a clone where the pool has one, and the VM may start', async () => {
    const reader = await vm('cloned');
    const disk = join(slice.dir, 'clone.img');
    jest.spyOn(slice.pools.snapshots, 'capture').mockImplementation((async () => {
      copyFileSync(rootFile('cloned'), disk);
      return { path: slice.dir, disk, release: async () => rmSync(disk) };
    }) as never);
    await reader.read(async (views) => {
      expect(await power('cloned', 'start')).toBe('');
      writeFileSync(rootFile('cloned'), 'written', { flag: 'r+' });
      expect(await readFirst(views)).toEqual(Buffer.alloc(1));
    });
    expect(existsSync(disk)).toBe(false);
  });
});

test('urgent work interrupts a reader, snapshots run beside it, and other work is refused', async () => {
  const [started, deleted, renamed, stopped] = [await vm('started'), await vm('deleted'), await vm('renamed'), await vm('stopped')];
  const [attached, removed] = [await volume('attached'), await volume('removed')];
  await vm('user', 'attached');
  for (const name of ['renamed', 'stopped']) expect(await power(name, 'start')).toBe('');
  const interrupts = (reader: DiskViewReader, action: () => Promise<string>, message: string): Promise<void> =>
    reader.read(async (views) => {
      expect(await action()).toBe('');
      await expect(readFirst(views)).rejects.toMatchObject({ kind: 'conflict', message: expect.stringContaining(message) });
    });
  // In parallel, because each waits for its reader first.
  await Promise.all([
    interrupts(started, () => power('started', 'start'), 'a request to start it'),
    interrupts(deleted, () => result('DELETE', '/1.0/instances/deleted'), 'a request to delete it'),
    interrupts(stopped, () => power('stopped', 'stop'), 'Instance "stopped" stopped while'),
    interrupts(attached, () => power('user', 'start'), 'a request to attach it'),
    interrupts(
      removed,
      async () => (await result('POST', `${VOLUMES}/removed/snapshots`, { name: 'beside' })) || result('DELETE', `${VOLUMES}/removed`),
      'a request to delete it',
    ),
    renamed.read(async (views) => {
      expect(await result('POST', '/1.0/instances/renamed/snapshots', { name: 'beside' })).toBe('');
      expect(await result('PUT', '/1.0/instances/renamed', { restore: 'beside' })).toContain('is being read by "backup"');
      expect(await readFirst(views)).toEqual(Buffer.alloc(1));
    }),
  ]);
});

test('readers of one VM wait for each other, and a waiting one can be cancelled', async () => {
  const data = await volume('queued-data');
  const reader = await vm('queued', 'queued-data');
  expect(await power('queued', 'start')).toBe('');
  const steps: string[] = [];
  const [second] = await reader.read(async () => {
    const waiting = data.read(async () => steps.push('second'));
    const cancel = new AbortController();
    const cancelled = reader.read(async () => steps.push('cancelled'), { signal: cancel.signal });
    await slice.ok('GET', '/1.0/instances/queued');
    cancel.abort(new Error('cancelled'));
    await expect(cancelled).rejects.toThrow('cancelled');
    steps.push('first');
    return [waiting];
  });
  await second;
  await reader.read(async () => steps.push('third'));
  expect(steps).toEqual(['first', 'second', 'third']);
});

test('a failed flush does not prevent the view, and a failed atInstant frees the VM', async () => {
  const reader = await vm('flushed');
  expect(await power('flushed', 'start')).toBe('');
  const flush = jest.spyOn(driver().diskViews, 'flushGuest').mockRejectedValue(new Error('no answer'));
  await expect(reader.update({ quiesce: true, atInstant: () => Promise.reject(new Error('no NVRAM')) })).rejects.toThrow('no NVRAM');
  expect(await reader.update({ quiesce: true })).toEqual(['unknown']);
  expect(flush).toHaveBeenCalledTimes(2);
});

test('the error names a volume that one VM has twice', async () => {
  await volume('doubled');
  const reader = await vm('twice', 'doubled');
  await slice.ok('PATCH', '/1.0/instances/twice', { devices: { again: { type: 'disk', pool: 'pool', source: 'doubled' } } });
  expect(await power('twice', 'start')).toBe('');
  await expect(reader.update()).rejects.toThrow('has it as several disks');
});

test('a disk that QEMU cannot export, or that two VMs use, needs a pool with clones', async () => {
  const shared = await volume('shared', { 'security.shared': 'true' });
  await shared.update();
  expect(await shared.update()).toEqual(['unknown']);
  const [first] = [await vm('one', 'shared'), await vm('two', 'shared')];
  for (const name of ['one', 'two']) expect(await power(name, 'start')).toBe('');
  await expect(shared.update()).rejects.toThrow('other instances use it');
  expect(await power('two', 'stop')).toBe('');
  jest.spyOn(driver().diskViews, 'open').mockResolvedValue(undefined);
  await expect(first.update()).rejects.toThrow('Unset io.threads');
  const wasFrozen: boolean[] = [];
  jest.spyOn(slice.pools.snapshots, 'capture').mockImplementation((async () => {
    wasFrozen.push(await driver().isFrozen({ id: 0, key: 'one' }));
    return { path: slice.dir, disk: rootFile('one'), release: async () => undefined };
  }) as never);
  expect(await first.update()).toEqual(['unknown', 'unknown']);
  expect([...wasFrozen, await driver().isFrozen({ id: 0, key: 'one' })]).toEqual([true, true, false]);
});
