import { execFileSync } from 'node:child_process';
import { appendFileSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { pino } from 'pino';
import { DiskReserve } from '../../apps/incusd/src/core/member/disk-reserve.js';
import { fillDisk } from '../fixtures/fill-disk.js';

const store = { isWaiting: false, acceptWhileFull: (): void => undefined };
let disk: string;
let reserve: DiskReserve;

beforeEach(async () => {
  disk = mkdtempSync(join(tmpdir(), 'incus-ts-reserve-'));
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=256m', 'incus-ts-reserve', disk]);
  reserve = new DiskReserve({ databases: disk, database: join(disk, 'db'), localDatabase: join(disk, 'local') }, pino({ level: 'silent' }));
  await reserve.refill();
});

afterEach(() => {
  execFileSync('umount', ['-l', disk]);
  rmSync(disk, { recursive: true });
});

/** One request, beside an instance that takes every freed block. @returns How many pieces of the reserve are left. */
function request(isForAdmin: boolean): number {
  const end = reserve.use(store, isForAdmin);
  for (let look = 0; look < 20; look++) {
    fillDisk(join(disk, 'ballast'));
    reserve.makeRoom();
  }
  end();
  return readdirSync(join(disk, 'reserve')).length;
}

test('restricted clients get half of the reserve in all, and each request of an administrator half of the rest', () => {
  expect([false, false, false, true, true].map(request)).toEqual([8, 8, 8, 4, 2]);
});

test('freed space goes to the write-ahead log of the database before another writer can take it', () => {
  appendFileSync(join(disk, 'db-wal'), 'x');
  fillDisk(join(disk, 'ballast'));
  reserve.makeRoom();
  fillDisk(join(disk, 'ballast'));
  expect(() => appendFileSync(join(disk, 'db-wal'), Buffer.alloc(1 << 20))).not.toThrow();
});
