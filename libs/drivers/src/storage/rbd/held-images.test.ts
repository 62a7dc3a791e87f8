import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import type { ProcessResult } from '../../host/programs/process.js';
import { CephClient } from '../ceph/ceph-client.js';
import type { PoolSpec } from '../contract/specs.js';
import { type Claim, HeldImages } from './held-images.js';
import { OsdPool } from './osd-pool.js';

const directory = mkdtempSync(join(tmpdir(), 'incus-ts-held-'));
const FOREIGN = { name: 'client.other', cookie: '2', description: '10.0.0.2:0/1' };
const ALIVE: Claim = { patienceMs: 60_000, askAbout: () => Promise.resolve({ name: 'two', isLost: false }) };

/** By image. An image's name is also its ID and the number of its device. */
const locks = new Map<string, typeof FOREIGN>();
let commands: string[];
let afterRefusal: () => void;
let held: HeldImages;

/** Stands in for Ceph and the kernel. */
function answer(args: readonly string[]): Partial<ProcessResult> {
  const command = args.slice(1, args[0] === 'osd' ? 3 : 2).join(' ');
  const image = /\d+$/.exec(args[2] ?? '')?.[0] ?? '';
  const [device, address] = [join(directory, 'devices', image), `10.0.0.1:0/${image}`];
  commands.push(command);
  switch (command) {
    case 'map':
      mkdirSync(device, { recursive: true });
      writeFileSync(join(device, 'image_id'), image);
      writeFileSync(join(device, 'client_addr'), address);
      return { stdout: `/dev/rbd${image}` };
    case 'unmap':
      rmSync(device, { recursive: true });
      return {};
    case 'get':
      if (locks.has(image)) {
        afterRefusal();
        return { exitCode: 1, stderr: '(16) Device or resource busy' };
      }
      locks.set(image, { name: 'client.own', cookie: '1', description: address });
      return {};
    case 'info':
      return { stdout: JSON.stringify({ lockers: locks.has(image) ? [locks.get(image)] : [] }) };
    case 'break':
      if (locks.get(image)?.name !== args[4]) return { exitCode: 1, stderr: '(2) No such file or directory' };
      locks.delete(image);
      return {};
    default:
      return {};
  }
}

async function holdForAMinute(...images: readonly string[]): Promise<void> {
  for (const image of images) await held.claim(image, ALIVE);
  jest.spyOn(performance, 'now').mockReturnValue(performance.now() + 60_000);
  commands = [];
}

beforeEach(async () => {
  process.env['INCUS_RBD_BUS'] = directory;
  locks.clear();
  commands = [];
  afterRefusal = () => undefined;
  jest
    .spyOn(CephClient.prototype, 'run')
    .mockImplementation((_, args) => Promise.resolve({ exitCode: 0, stdout: '', stderr: '', ...answer(args) } as ProcessResult));
  const pool = { name: 'shared', driver: 'ceph', path: mkdtempSync(join(directory, 'pool-')), member: '1', config: {} } as PoolSpec;
  held = new HeldImages(pool, new OsdPool(pool), (what) => void commands.push(what));
  await held.load();
});

afterEach(() => void jest.restoreAllMocks());
afterAll(() => {
  delete process.env['INCUS_RBD_BUS'];
  rmSync(directory, { recursive: true });
});

test('a holder that lets go soon is not asked about', async () => {
  locks.set('1', FOREIGN);
  afterRefusal = () => locks.clear();
  await held.claim('1', ALIVE);
  expect(commands).toEqual(['map', 'get', 'get']);
});

test('a holder that answers keeps its lock', async () => {
  locks.set('1', FOREIGN);
  await expect(held.claim('1', { ...ALIVE, patienceMs: 0 })).rejects.toThrow('still in use on "two"');
  expect(locks.get('1')).toBe(FOREIGN);
});

test('a lost holder is blocklisted before its lock is broken', async () => {
  locks.set('1', FOREIGN);
  await held.claim('1', { ...ALIVE, askAbout: () => Promise.resolve({ name: 'two', isLost: true }) });
  expect(commands.slice(commands.indexOf('info'))).toEqual(['info', 'blocklist add', 'break', 'unmap', 'map', 'get']);
});

test('a release queries each lock once, and drops it after the unmap', async () => {
  await holdForAMinute('1', '2');
  await Promise.all([held.requireAnswer('1'), held.requireAnswer('2')]);
  await held.release('1');
  await held.release('2');
  expect(commands).toEqual(['info', 'unmap', 'break', 'unmap', 'info', 'break']);
  expect(locks.size).toBe(0);
});

test("a holder that was fenced after its last check leaves the blocklist, and its successor's lock stays", async () => {
  await holdForAMinute('1');
  await held.isStillLocked('1');
  locks.set('1', FOREIGN);
  await held.release('1');
  expect(commands).toEqual(['info', 'unmap', 'break', 'blocklist rm']);
  expect(locks.get('1')).toBe(FOREIGN);
});

test('after a failed command, an unmount needs a new answer from Ceph', async () => {
  await holdForAMinute('1');
  await held.isStillLocked('1');
  held.distrust('1');
  jest.spyOn(CephClient.prototype, 'run').mockRejectedValue(new Error('Ceph did not answer'));
  await expect(held.requireAnswer('1')).rejects.toThrow('did not answer');
});
