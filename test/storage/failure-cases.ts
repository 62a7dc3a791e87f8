import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { Fault } from '@incus/base/fault.js';
import type { VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { type Bed, never, refOf } from './bed.js';
import type { Case } from './driver-suite.js';
import { failingAt } from './mortal-spawn.js';

const VM: VolumeSpec = { type: 'virtual-machine', diskName: 'v', config: { size: '16MiB', 'size.state': '16MiB' } };
const RENAMED: VolumeSpec = { ...VM, diskName: 'renamed' };

type Change = Readonly<Record<'run' | 'undo', (bed: Bed) => Promise<void>>>;

const restore: Change = {
  run: ({ driver, pool }) => driver.snapshots.restore(pool, refOf(VM, 's'), never),
  undo: ({ driver, pool }) => driver.volumes.undoRestore(pool, VM),
};
const replace: Change = { ...restore, run: ({ driver, pool }) => driver.volumes.replace(pool, VM, { pool, from: refOf(VM, 's') }, never) };
const rename: Change = {
  run: ({ driver, pool }) => driver.volumes.rename(pool, VM, RENAMED),
  undo: ({ driver, pool }) => driver.volumes.finishRename(pool, RENAMED, VM),
};

/** Unlike a crash, a failed command leaves the daemon running, so no mount of the pool repairs a VM whose two parts disagree. */
export const FAILURE_CASES: readonly Case[] = [
  ...[1, Infinity].flatMap((count): Case[] => {
    const title = `failures: ${count === 1 ? 'one command fails' : 'all further commands fail'} at any moment`;
    return [
      { name: `${title}: restore a VM and undo that`, kinds: ['ceph', 'lvm', 'zfs'], run: (bed) => failEverywhere(bed, restore, count) },
      { name: `${title}: rename a VM and undo that`, kinds: ['ceph', 'lvm', 'zfs'], run: (bed) => failEverywhere(bed, rename, count) },
      // Other pools restore by replacing.
      { name: `${title}: replace a VM and undo that`, kinds: ['ceph'], run: (bed) => failEverywhere(bed, replace, count) },
    ];
  }),
  { name: 'failures: a deleted VM takes the former content of its unfinished restore along', run: deletion },
];

async function write(bed: Bed, text: string): Promise<void> {
  await bed.write(VM, text);
  await writeFile(bed.pathOf(VM, 'metadata.yaml'), text);
}

async function requireContent(bed: Bed, text: string): Promise<void> {
  await bed.driver.volumes.activate(bed.pool, VM);
  assert.deepEqual([await bed.read(VM), await readFile(bed.pathOf(VM, 'metadata.yaml'), 'utf8')], [text, text]);
}

async function prepare(bed: Bed): Promise<void> {
  await bed.make(VM);
  await bed.set(VM, {});
  await write(bed, 'old');
  await bed.snapshot(VM, 's');
}

async function failEverywhere(bed: Bed, { run, undo }: Change, count: number): Promise<void> {
  await prepare(bed);
  await bed.snapshot(VM, 't');
  let text = '';
  for (let at = 1, hasFailed = true; hasFailed; at++) {
    text = `round ${at}`;
    await write(bed, text);
    // Whether the daemon would still have its note of the change.
    const note = { isKept: false };
    const attempt = async (): Promise<void> => {
      await run(bed);
      note.isKept = true;
      await undo(bed);
      note.isKept = false;
    };
    const { failures, error } = await failingAt(at, count, attempt);
    hasFailed = failures > 0;
    try {
      if (!hasFailed) assert.ifError(error);
      if (note.isKept || (error instanceof Fault && error.detail['leftBehind'] !== undefined)) await undo(bed);
      await requireContent(bed, text);
      if (run === rename.run) assert.equal(await bed.readSnapshot(VM, 's'), 'old');
    } catch (cause) {
      throw new Error(`after "${String(error)}" at command ${at}: ${cause instanceof Error ? cause.stack : String(cause)}`, { cause });
    }
    await bed.driver.settled(bed.pool);
  }
  await bed.restart({ reboot: true });
  await requireContent(bed, text);
  for (const snapshot of ['s', 't']) assert.equal(await bed.readSnapshot(VM, snapshot), 'old');
}

async function deletion(bed: Bed): Promise<void> {
  await prepare(bed);
  await restore.run(bed);
  await bed.removeVolume(VM);
  await bed.restart({ reboot: false });
  assert.deepEqual(await bed.driver.volumes.list(bed.pool), []);
}
