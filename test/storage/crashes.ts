import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import type { SnapshotRef, VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { type Bed, never, refOf } from './bed.js';
import { killedAt } from './mortal-spawn.js';

/**
 * What a driver does is done by programs that it starts. Each step is killed as it starts the first program that changes something,
 * then the second, and so on until it gets through. After each the pool has to be as before the step or as after it.
 */
interface Step {
  /** With a volume that says "old" in its snapshot `s` and "new" itself. @param other One that is not there. */
  readonly run: (bed: Bed, volume: VolumeSpec, other: VolumeSpec) => Promise<void>;
  /** What the next start of the daemon does, which knows what was under way. */
  readonly recover?: (bed: Bed, volume: VolumeSpec, other: VolumeSpec) => Promise<void>;
  /** @returns whether the step happened. @throws where it happened in part */
  readonly happened: (bed: Bed, volume: VolumeSpec, other: VolumeSpec) => Promise<boolean>;
}

const STEPS: Readonly<Record<string, Step>> = {
  make: {
    run: (bed, _volume, other) => bed.make(other),
    happened: async (bed, _volume, other) => {
      const isDone = await bed.driver.volumes.exists(bed.pool, other);
      if (isDone) await bed.write(other, 'mine');
      return isDone;
    },
  },
  snapshot: {
    run: (bed, volume) => bed.snapshot(volume, 't'),
    happened: async (bed, volume) => {
      const isDone = (await bed.driver.snapshots.list(bed.pool, volume)).includes('t');
      if (isDone) assert.equal(await bed.readSnapshot(volume, 't'), 'new');
      return isDone;
    },
  },
  copy: {
    run: (bed, volume, other) => bed.driver.volumes.copy(bed.pool, other, { pool: bed.pool, from: refOf(volume, 's') }, never),
    happened: async (bed, _volume, other) => {
      const isDone = await bed.driver.volumes.exists(bed.pool, other);
      if (isDone) assert.equal(await bed.read(other), 'old');
      return isDone;
    },
  },
  restore: {
    run: async (bed, volume) => {
      await bed.driver.snapshots.restore(bed.pool, refOf(volume, 's'), never);
      await bed.driver.volumes.finishRestore(bed.pool, volume);
    },
    recover: (bed, volume) => bed.driver.volumes.undoRestore(bed.pool, volume),
    happened: async (bed, volume) => (await bed.read(volume)) === 'old',
  },
  rename: {
    run: (bed, volume, other) => bed.driver.volumes.rename(bed.pool, volume, other),
    recover: (bed, volume, other) => bed.driver.volumes.finishRename(bed.pool, other, volume),
    happened: () => Promise.resolve(false),
  },
  delete: {
    run: (bed, volume) => bed.removeVolume(volume),
    recover: async (bed, volume) => {
      if (await bed.driver.volumes.exists(bed.pool, volume)) await bed.removeVolume(volume);
    },
    happened: async (bed, volume) => !(await bed.driver.volumes.exists(bed.pool, volume)),
  },
};

const SUBJECTS: readonly { readonly what: string; readonly volume: VolumeSpec }[] = [
  { what: 'a container', volume: { type: 'container', diskName: 'c', config: {} } },
  { what: 'a virtual machine', volume: { type: 'virtual-machine', diskName: 'v', config: { size: '16MiB', 'size.state': '16MiB' } } },
];

/** Each step with one kind of volume. */
export const crashesOf = ({ what, volume }: (typeof SUBJECTS)[number]) =>
  Object.entries(STEPS).map(([name, step]) => ({
    name: `killed at any moment: ${name} ${what}`,
    run: (bed: Bed): Promise<void> => crashEverywhere(bed, step, volume),
  }));

export const CRASHES = SUBJECTS.flatMap(crashesOf);

/** How often the machine starts again, too. */
const REBOOT_EVERY = 4;

/** Kills a step at each of its moments. */
async function crashEverywhere(bed: Bed, step: Step, volume: VolumeSpec): Promise<void> {
  const other = { ...volume, diskName: `other-${volume.diskName}` };
  for (let at = 1, killed = true; killed; at++) {
    await prepare(bed, volume);
    // Background work that began earlier would outlive the kill.
    await bed.driver.settled(bed.pool);
    killed = await killedAt(at, () => step.run(bed, volume, other).then(() => bed.driver.settled(bed.pool)));
    await bed.restart({ reboot: at % REBOOT_EVERY === 0, isKilled: killed });
    try {
      await check(bed, step, { volume, other, killed });
    } catch (error) {
      throw new Error(`killed at program ${at}: ${error instanceof Error ? error.stack : String(error)}`, { cause: error });
    }
    if (await bed.driver.volumes.exists(bed.pool, other)) await bed.removeVolume(other);
  }
}

/** What an earlier round has left as it was is used again. */
async function prepare(bed: Bed, volume: VolumeSpec): Promise<void> {
  if (await bed.driver.volumes.exists(bed.pool, volume)) {
    const extra: SnapshotRef = refOf(volume, 't');
    if (existsSync(bed.driver.snapshots.path(bed.pool, extra))) await bed.driver.snapshots.delete(bed.pool, extra);
    if ((await bed.read(volume)) === 'new') return;
    await bed.removeVolume(volume);
  }
  await bed.make(volume);
  await bed.write(volume, 'old');
  await bed.snapshot(volume, 's');
  await bed.write(volume, 'new');
}

interface Round {
  readonly volume: VolumeSpec;
  readonly other: VolumeSpec;
  readonly killed: boolean;
}

async function check(bed: Bed, { recover, happened }: Step, { volume, other, killed }: Round): Promise<void> {
  const isRename = recover !== undefined && happened === STEPS['rename']?.happened;
  if (killed || isRename) await recover?.(bed, volume, other);
  const isDone = await happened(bed, volume, other);
  assert.ok(isDone || killed || isRename, 'the step came to its end and did nothing');
  if (!(await bed.driver.volumes.exists(bed.pool, volume))) return assert.equal(happened, STEPS['delete']?.happened);
  assert.equal(await bed.readSnapshot(volume, 's'), 'old');
  if (happened !== STEPS['restore']?.happened || !isDone) assert.equal(await bed.read(volume), 'new');
}
