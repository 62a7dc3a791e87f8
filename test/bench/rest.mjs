/** Measures the CPU time of an idle server, and how much a small change writes to its disk. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { cpus } from 'node:os';
import { basename, join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';

/**
 * The CPU time of all threads, in nanoseconds.
 * @param {number} pid
 */
export function processorTime(pid) {
  return readdirSync(`/proc/${pid}/task`).reduce(
    (sum, thread) => sum + Number(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8').split(' ')[0]),
    0,
  );
}

/**
 * Measures each process over the same interval, in percent of one core.
 * @param {readonly number[]} pids Idle daemons.
 */
export async function processorAtRest(pids, { settleMs = 25_000, measureMs = 30_000 } = {}) {
  await pause(settleMs);
  const starts = pids.map((pid) => ({ pid, before: processorTime(pid) }));
  await pause(measureMs);
  return starts.map(({ pid, before }) => ((processorTime(pid) - before) / 1e6 / measureMs) * 100);
}

/**
 * Waits for the background work that an earlier measurement has left, such as deletions and spare copies; at most half a minute.
 * @returns The idle share of the CPU time in the last half second.
 */
export async function untilQuiet() {
  const idleMs = () => cpus().reduce((sum, { times }) => sum + times.idle, 0);
  spawnSync('sync');
  let idle = 0;
  for (let tries = 0; tries < 60 && idle <= 0.85; tries++) {
    const before = idleMs();
    await pause(500);
    idle = (idleMs() - before) / (500 * cpus().length);
  }
  return Math.min(idle, 1);
}

/** A loop device in memory. The kernel's counters show how much a real disk would have to write. */
export class CountedDisk {
  constructor() {
    this.folder = mkdtempSync('/dev/shm/incus-bench-');
    this.mount = join(this.folder, 'disk');
    const image = join(this.folder, 'image');
    writeFileSync(image, '');
    truncateSync(image, 1 << 30);
    mkdirSync(this.mount);
    run('mkfs.ext4', '-q', '-E', 'lazy_itable_init=0,lazy_journal_init=0', image);
    run('mount', '-o', 'loop', image, this.mount);
    this.device = basename(run('findmnt', '-no', 'SOURCE', this.mount).trim());
  }

  writtenBytes() {
    run('sync', '-f', this.mount);
    return Number(readFileSync(`/sys/block/${this.device}/stat`, 'utf8').trim().split(/\s+/)[6]) * 512;
  }

  dispose() {
    run('umount', '-l', this.mount);
    rmSync(this.folder, { recursive: true, force: true });
  }
}

/**
 * @param {CountedDisk} disk
 * @param {{ name: string, call(method: string, path: string, body?: unknown): Promise<{ status_code: number, error: string }> }} daemon
 * @param {number} clients
 * @returns kB that reach the disk for each change.
 */
export async function writtenPerChange(disk, daemon, clients, changes = 400) {
  const names = Array.from({ length: clients }, (_, at) => `client${at}`);
  for (const name of names) await daemon.call('POST', '/1.0/profiles', { name });
  const before = disk.writtenBytes();
  await Promise.all(
    names.map(async (name) => {
      for (let at = 0; at < changes / clients; at++) {
        const reply = await daemon.call('PATCH', `/1.0/profiles/${name}`, { description: `${at}` });
        if (reply.status_code !== 200) throw new Error(`${daemon.name}: ${reply.error}`);
      }
    }),
  );
  const written = disk.writtenBytes() - before;
  for (const name of names) await daemon.call('DELETE', `/1.0/profiles/${name}`);
  return written / changes / 1000;
}

/** @param {string} program @param {...string} args */
function run(program, ...args) {
  const { status, stdout, stderr } = spawnSync(program, args, { encoding: 'utf8' });
  if (status !== 0) throw new Error(`${program}: ${stderr}`);
  return stdout;
}
