import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Bed, KINDS, type Place } from './bed.js';
import { CAPTURE_CASES } from './capture-cases.js';
import { CEPH_MEMBER_CASES } from './ceph-member-cases.js';
import { CEPHFS_CASES } from './cephfs-cases.js';
import { CONTENT_CASES } from './content-cases.js';
import { CRASHES } from './crashes.js';
import { DAMAGE_CASES } from './damage-cases.js';
import { CASES } from './driver-suite.js';
import { FAILURE_CASES } from './failure-cases.js';
import { FOREIGN_CASES } from './foreign-cases.js';
import { FOREIGN_ZFS_CASES } from './foreign-zfs-cases.js';
import { HOLE_CASES } from './hole-cases.js';
import { KEY_CASES } from './key-cases.js';
import { LVMCLUSTER_CASES } from './lvmcluster-cases.js';
import { OWNERSHIP_CASES } from './ownership-cases.js';
import { REPLICA_CASES } from './replica-cases.js';
import { STREAM_CASES } from './stream-cases.js';
import { TENANT_ZFS_CASES } from './tenant-zfs-cases.js';

/**
 * The suite as a program: `main suite '{"kinds": [...], "match": "", "sidecar": ..., "image": ...}'` writes a line of JSON for each case.
 */
interface SuiteOrder {
  readonly kinds: readonly string[];
  /** A regular expression: only cases whose name fits. */
  readonly match: string;
  readonly sidecar: string;
  readonly image: Place['image'];
}

export interface Outcome {
  readonly kind: string;
  readonly name: string;
  readonly seconds: number;
  /** Undefined: passed. */
  readonly error?: string;
}

/** Said after the last case of a kind. */
export interface End {
  readonly kind: string;
  readonly isEnd: true;
}

/** Kinds of pools have nothing in common, and mostly wait for a disk or for programs to start: all of them take their turns at once. */
async function suite({ kinds, match, sidecar, image }: SuiteOrder): Promise<void> {
  const known = kinds.map((name) => {
    const kind = KINDS[name];
    if (kind === undefined) throw new Error(`no such kind of pool: ${name}; there are ${Object.keys(KINDS).join(', ')}`);
    return { name, kind };
  });
  const work = known.map(async ({ name, kind }) => {
    const folder = await mkdtemp(join(tmpdir(), 'incus-ts-suite-'));
    const place = { folder, label: name, sidecar, image };
    const tell = async (what: string, work: () => Promise<void>): Promise<boolean> => {
      const started = performance.now();
      const error = await work().then(
        () => undefined,
        (cause: unknown) => (cause instanceof Error ? (cause.stack ?? cause.message) : String(cause)),
      );
      const seconds = Math.round((performance.now() - started) / 100) / 10;
      console.log(JSON.stringify({ kind: name, name: what, seconds, ...(error === undefined ? {} : { error }) } satisfies Outcome));
      return error === undefined;
    };
    // All cases share a pool, which takes longer to make than most of them need.
    let bed = await Bed.make(kind, place);
    let count = 1;
    const groups = [
      OWNERSHIP_CASES,
      FOREIGN_CASES,
      FOREIGN_ZFS_CASES,
      TENANT_ZFS_CASES,
      DAMAGE_CASES,
      FAILURE_CASES,
      KEY_CASES,
      LVMCLUSTER_CASES,
      HOLE_CASES,
      STREAM_CASES,
      REPLICA_CASES,
      CONTENT_CASES,
      CAPTURE_CASES,
      CEPH_MEMBER_CASES,
    ];
    const own = groups.flat().filter((one) => one.kinds?.includes(name) ?? true);
    const fitting = CASES.filter(({ needsLimits, needsDisks }) => (kind.hasLimits || !needsLimits) && (name !== 'ceph' || !needsDisks));
    const cases = [...own, ...fitting, ...CRASHES];
    for (const one of (name === 'cephfs' ? CEPHFS_CASES : cases).filter((candidate) => new RegExp(match).test(candidate.name))) {
      const passed = await tell(one.name, async () => {
        await one.run(bed);
        await bed.empty();
      });
      // What a failed case left is nobody else's problem.
      if (!passed) bed = await Bed.make(kind, place, `pool-${++count}`);
    }
    await tell('a pool goes with everything that belongs to it', async () => {
      await bed.remove();
      if (count > 1) return;
      assert.deepEqual(await readdir(join(folder, 'storage-pools')), []);
      const disks = join(folder, 'disks');
      assert.deepEqual(existsSync(disks) ? await readdir(disks) : [], []);
      await rm(folder, { recursive: true });
    });
    console.log(JSON.stringify({ kind: name, isEnd: true } satisfies End));
  });
  await Promise.all(work);
}

const [what, order = ''] = process.argv.slice(2);
if (what !== 'suite') throw new Error(`there is no ${what ?? 'order'}`);
await suite(JSON.parse(order) as SuiteOrder);
// What was killed still waits.
process.exit();
