import { AsyncLocalStorage } from 'node:async_hooks';
import { type ChildProcess, spawn as spawnNow, type SpawnOptions } from 'node:child_process';
import { EventEmitter } from 'node:events';
import { basename } from 'node:path';
import { spawnBesideCeph } from './ceph-tools-client.js';

/**
 * Takes the place of Node's `spawn` below the drivers. A daemon that is killed does nothing any more; so what stands for one here waits
 * for ever as soon as it wants to start the program at which it ends. That costs nothing, where a process of its own takes seconds
 * in an emulated machine.
 */
interface Life {
  programsLeft: number;
  readonly end: () => void;
  readonly files: object[];
}
const lives = new AsyncLocalStorage<Life>();
/** A killed driver never closes its files, and Node ends the process if it collects a file that is open. */
const killedLives = new Set<Life>();

/** What only looks changes nothing: between that and the program before there is no moment of its own. */
const LOOKING = /^(list|get|version|ls|info|status|children|diff|du|snap ls|lock info) /;
const CHANGING = new Set([
  ...['btrfs', 'zfs', 'zpool', 'lvcreate', 'lvremove', 'lvrename', 'lvchange', 'lvextend', 'lvreduce', 'mkfs.ext4', 'resize2fs', 'tune2fs'],
  ...['mkdir', 'rmdir', 'install', 'mv', 'ln', 'setfattr', 'rbd', 'rados'],
  ...['mount', 'umount', 'sync', 'cp', 'rm', 'tar', 'chattr', 'incus-sidecar', 'blkdiscard', 'flock'],
]);

/** The commands that change a pool's objects. `rbd rm` runs in the background. */
const POOL_CHANGE = /^(rbd (?!device |rm )|zfs |lv(create|remove|rename) )/;
const outages = new AsyncLocalStorage<{ commandsLeft: number; failuresLeft: number; failures: number }>();

export function spawn(program: string, argv: readonly string[], options: SpawnOptions): ChildProcess {
  const life = lives.getStore();
  const isKillPoint = CHANGING.has(basename(program)) && !LOOKING.test(`${argv.join(' ')} `);
  if (life !== undefined && (isKillPoint || life.programsLeft === 0)) {
    if (life.programsLeft > 0) life.programsLeft--;
    if (life.programsLeft === 0) {
      killedLives.add(life);
      life.end();
      return new EventEmitter() as ChildProcess;
    }
  }
  const outage = isKillPoint && POOL_CHANGE.test([basename(program), ...argv].join(' ')) ? outages.getStore() : undefined;
  if (outage !== undefined && --outage.commandsLeft <= 0 && outage.failuresLeft-- > 0) {
    outage.failures++;
    return spawnNow('false', [], options);
  }
  return spawnBesideCeph(program, argv) ?? spawnNow(program, argv, options);
}

/** Whether what asks belongs to one that was killed. */
export const isKilled = (): boolean => lives.getStore()?.programsLeft === 0;

/** Keeps a file from the garbage collector if the driver that opened it is killed. */
export const keepIfKilled = (file: object): void => void lives.getStore()?.files.push(file);

/** Runs `work` as if the daemon were killed when it starts the program of this number, from 1. @returns whether it came to that */
export async function killedAt(program: number, work: () => Promise<void>): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const life = { programsLeft: program, end: () => resolve(true), files: [] };
    lives.run(life, work).then(() => resolve(false), reject);
  });
}

/** Runs `work`, in which up to `count` commands fail without an effect, from the one of this number on. */
export async function failingAt(command: number, count: number, work: () => Promise<void>): Promise<{ failures: number; error: unknown }> {
  const outage = { commandsLeft: command, failuresLeft: count, failures: 0 };
  const error = await outages.run(outage, work).catch((cause: unknown) => cause);
  outage.failuresLeft = 0;
  return { failures: outage.failures, error };
}
